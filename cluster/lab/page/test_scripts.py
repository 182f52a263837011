"""What a researcher does with the Python package and the OpenAPI document."""

import contextlib
import filecmp
import json
import shutil
import sys
import warnings
from pathlib import Path

import numpy as np
import pandas as pd
import pydicom
import pytest
import sfmedir

from cluster.lab.harness import (
    COMMAND_SECONDS,
    run,
)

PACKAGE = Path(sfmedir.__file__).parents[1]


@pytest.mark.short
def test_the_notebook_of_the_python_package_gives_the_right_results(hospital, monkeypatch):
    folder, seen = hospital.folder / "notebook", {}
    for name, seed in [("archive", 5), ("queries", 6)]:
        hospital.cluster.sfmedir(
            "dev", "phantom", "--archive", "--out", folder / name, "--count", 4, "--seed", seed)
    monkeypatch.setenv("SFMEDIR_URL", hospital.url)
    monkeypatch.setenv("SFMEDIR_TOKEN", hospital.token())
    with contextlib.chdir(folder), warnings.catch_warnings(action="error", category=UserWarning):
        warnings.filterwarnings("ignore", ".* have no embedding")
        warnings.filterwarnings("ignore", "brain:1: ")
        for cell in json.loads((PACKAGE / "tour.ipynb").read_text())["cells"]:
            # The check 'datasets' has PyTorch, and runs all cells.
            if cell["cell_type"] == "code" and "torch" not in cell["metadata"].get("tags", []):
                exec("".join(cell["source"]), seen)
    db, hits = seen["db"], seen["hits"]
    assert set(seen["gliomas"].diagnosis) == {"glioma"} and len(hits) > 4
    assert "data:image/jpeg" in hits[hits["rank"] == 1]._repr_html_()
    cohort = seen["data"].cases
    assert set(cohort.groupby("person").split.nunique()) == {1} and cohort.split.nunique() == 2
    assert list(seen["features"].index) == list(cohort.id)
    db.datasets.delete("brain:1")
    db.export(seen["gliomas"], folder / "gliomas")
    originals = {path.read_bytes() for path in (folder / "archive/S5-1002").iterdir()}
    assert originals <= {path.read_bytes() for path in (folder / "gliomas").glob("*/*/*/*")}
    hospital.cluster.command("export", folder / "same", "--text", "ring enhancement")
    assert filecmp.cmp(folder / "same/manifest.csv", folder / "gliomas/manifest.csv", shallow=False)
    hospital.cluster.command("lists", "notebook", "--add", seen["gliomas"].id[0][:12])
    exported = hospital.cluster.command("export", folder / "listed", "--list", "notebook")
    assert exported[-1]["exported"] == 5
    again = db.upload(folder / "archive")
    assert again.outcome.value_counts().to_dict() == {"already_stored": 20, "skipped": 1}
    assert np.array_equal(db.pixels(again.id[0]), pydicom.dcmread(again.path[0]).pixel_array)
    assert db.cases(text="unheard").diagnosis.empty
    for options, finds_itself in [([], True), (["--other-patients"], False)]:
        found = hospital.cluster.command("query", again.path[0], *options)
        assert (again.id[0] in [line.get("file_id") for line in found]) == finds_itself
    db.label(pd.DataFrame({"path": [again.path[0]], "grade": [2]}))
    assert list(db.cases(label={"grade": 2}).accession) == ["S5-1001"]
    with warnings.catch_warnings(record=True, action="always") as raised:
        mixed = db.search([again.path[0], folder / "archive/labels.csv", again.id[5]], k=1)
    assert len(mixed) == 2 and len(mixed.attrs["problems"]) == len(raised) == 1


@pytest.mark.timeout(3600)
def test_python_finds_blood_cells_as_well_as_the_benchmark(options, encoder, new_hospital):
    data = options.blood or pytest.skip("needs a data set: set ARGUMENTS=--blood=FOLDER")
    hospital = new_hospital("--encoder", encoder)
    cluster = hospital.cluster
    db = hospital.db
    manifest = pd.read_csv(data / "manifest.csv", dtype=str)
    manifest["path"] = [str(data / path) for path in manifest.path]
    train, test = (manifest[manifest.split == split] for split in ["train", "test"])
    labels = train.rename(columns={"class": "diagnosis", "group": "patient"})
    db.upload(train.path, labels=labels[["path", "diagnosis", "patient"]])
    cluster.command("upload", train.path.iloc[0], "--wait")
    cluster.command("status")
    hits = db.search(test.path, k=10).query("rank == 1")
    precision = (hits.diagnosis == hits["query"].map(dict(zip(test.path, test["class"])))).mean()
    bench = cluster.sfmedir("bench", "search", "--data", data, "--encoder", encoder,
                            program="sfmedir-learn")[0]
    print(f"  right first results of {len(test)} queries: {precision:.3f}; "
          f"bench search: {bench['first_right']:.3f}")
    first = train["class"].iloc[0]
    cohort = db.export(db.cases(label={"diagnosis": first}), hospital.folder / "cohort")
    wanted = train.path[train["class"] == first]
    assert ({(hospital.folder / "cohort" / path).read_bytes() for path in cohort.path}
            == {Path(path).read_bytes() for path in wanted})
    seconds = {"HTTP": 0, "RPC": 0}
    for start in range(0, 90, 15):
        part = list(test.path[start:start + 15])
        for way in seconds:
            before = cluster.processor_seconds()
            if way == "HTTP":
                db.search(part, k=10)
            else:
                for path in part:
                    cluster.command("query", path, "-k", 10)
            seconds[way] += cluster.processor_seconds() - before
    ratio = seconds["HTTP"] / seconds["RPC"]
    print(f"  {len(cohort)} exported files are identical. Processor time of the daemons for a "
          f"query: {1000 * seconds['HTTP'] / 90:.0f} ms, {ratio:.2f} of that through the RPC")
    assert abs(precision - bench["first_right"]) <= 0.01 and ratio <= 1.15


@pytest.mark.timeout(3600)
def test_all_answers_conform_to_the_schema(new_hospital):
    # Random requests change labels and lists, which other tests read.
    hospital = new_hospital()
    hospital.query
    program = shutil.which("schemathesis", path=Path(sys.executable).parent)
    if not program:
        run(sys.executable, "-m", "pip", "install", "-q", "schemathesis", seconds=COMMAND_SECONDS)
    client = hospital.session()
    cookie = "; ".join(f"{name}={value}" for name, value in client.cookies.items())
    # Random ids name nothing, so half of the requests get real ones.
    known = {
        "files": hospital.db.cases(modality="CT", limit=1).id[0],
        "lists": client.post("lists", json={"name": "schema"}).json()["id"],
        "queries": client.post("queries", content=hospital.query.read_bytes()).json()["id"]}
    real = "".join(
        f'[[operations]]\ninclude-path-regex = "^/api/{path}/"\nparameters = {{ id = "{value}" }}\n'
        for path, value in (known | {"cases": known["files"]}).items())
    for settings in [real, ""]:
        config = hospital.folder / "schemathesis.toml"
        bearer = client.headers["Authorization"]
        config.write_text(f'[headers]\nCookie = "{cookie}"\nAuthorization = "{bearer}"\n{settings}')
        run(sys.executable, "-m", "schemathesis.cli", "--config-file", config, "run",
            f"{hospital.url}/api/openapi.yaml", "--max-examples", "25", "--request-timeout", "120",
            "--exclude-operation-id", "logOut", "--phases", "examples,coverage,fuzzing",
            "--checks", "not_a_server_error,status_code_conformance,content_type_conformance,"
            "response_schema_conformance", cwd=hospital.folder, seconds=1500, stdout=None)

"""Other wording at each door, with the real sentence model: `make check WHAT=search`."""

import os
import re
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
from playwright.sync_api import expect

from cluster.lab.harness import PROGRAMS, noise_png, run, wait_for
from cluster.lab.page.hospital import Hospital, settle
from cluster.lab.search.stored import Site, read_table
from cluster.lab.search.test_words import site_settings, store

FETCH = [PROGRAMS / "sfmedir", "admin", "model", "fetch", "--sentences"]
REPORTS = {
    "match": "The aorta is winding.",
    "suspected": "Possibly a winding aorta.",
    "unknown": "Aorta winding uitgesloten hierbij.",
    "related": "Tortuous aorta. The lungs are clear.",
    "denied": "No winding aorta. Unfolded aortic arch.",
    "other": "Old fracture of the left clavicle.",
}


@pytest.fixture(scope="session")
def model(tmp_path_factory):
    """A setting that leads to the model, and to no encoder of pictures."""
    path = tmp_path_factory.mktemp("model") / "sentences.safetensors"
    if given := os.environ.get("SFMEDIR_SENTENCE_MODEL"):
        path.symlink_to(Path(given).resolve())
    else:
        run(*FETCH, "--out", path, seconds=900)
    return f'encoder = "{path.parent}/absent"\n'


def embedded(db, text):
    return wait_for(
        "the embedded reports",
        lambda: db.apart(text=text),
        until=lambda found: found.attrs["unembedded"] == 0,
        pause=1,
        seconds=600,
    )


@pytest.mark.parametrize("engine", ["embedded", "postgresql"])
def test_each_door_lists_other_wording_apart(lab, model, engine, chromium, options):
    settings = model + site_settings(lab, engine)
    hospital = Hospital(lab, chromium(), options, "--encoder", "none", mu=settings)
    db, cluster = hospital.db, hospital.cluster
    folder = lab.folder()
    paths = [noise_png(folder / f"{name}.png", 64) for name in REPORTS]
    cluster.command("upload", *paths)
    db.label(pd.DataFrame({"path": paths, "patient": list(REPORTS), "report": REPORTS.values()}))
    reasons = ["suspected", "unknown", "related"]

    apart = embedded(db, "winding aorta")
    assert list(apart.reason) == list(apart.patient) == reasons
    assert list(apart.clauses)[-1] == ["Tortuous aorta"]
    assert list(db.cases(text="winding aorta").patient) == ["match"]
    assert list(db.cases(text="winding aorta", verdict="Suspected").verdicts) == [["suspected"]]
    assert list(db.apart(text="gewundene Hauptschlagader Aorta").reason)[:1] == ["related"]
    with pytest.warns(UserWarning, match="apart"):
        assert db.cases(text="uitgesloten").empty

    lines = cluster.command("ls", "--text", "winding aorta")
    assert [line["patient"] for line in lines if line["type"] == "series"] == ["match"]
    assert [line["reason"] for line in lines if line["type"] == "apart"] == reasons
    words = ["--text", "winding aorta", "--config", cluster.config]
    shown = run(PROGRAMS / "sfmedir", "ls", *words).stdout
    print(shown)
    assert re.search('Only suspected.*suspected: "Possibly.*Related by.*"Tortuous', shown, re.S)
    done = run(PROGRAMS / "sfmedir", "export", folder / "cohort", *words)
    assert "left out: 2 series" in done.stderr
    assert len(list((folder / "cohort").rglob("*.png"))) == 1
    for command in (["export", folder / "cohort"], ["query", paths[0]]):
        summary = cluster.command(*command, "--text", "winding aorta")[-1]
        assert summary["apart"] == {"suspected": 1, "unknown": 1}

    page = hospital.page()
    page.goto(f"{hospital.url}/#library?find=winding+aorta")
    expect(page.locator(".apart h2")).to_have_count(3)
    expect(page.locator("#apart-related q")).to_have_text("Tortuous aorta")
    expect(page.locator(".apart input")).to_have_count(0)
    settle(page)
    page.screenshot(path=options.out / "search-apart.png", full_page=True)
    page.locator("#apart-suspected .heading a").click()
    expect(page.locator(".quote").first).to_have_text("Suspected: Possibly a winding aorta")

    cluster.command("admin", "study", "withhold", "--patient", "related")
    assert "related" not in list(db.apart(text="winding aorta").reason)


def test_a_damaged_model_is_refused_and_a_missing_one_is_not(lab):
    folder = lab.folder()
    for name in ("sentencepiece.bpe.model", "sentences.safetensors"):
        (folder / name).write_bytes(b"damaged")
    done = run(*FETCH, folder, "--out", folder / "out", check=False)
    assert done.returncode == 65 and "SHA-256" in done.stderr and not (folder / "out").exists()
    models = lab.folder()
    site = Site(lab, "none", mu=f'encoder = "{models}/absent"\n')
    store(site, lab.folder(), [{"report": "Possible effusion."}])
    apart = site.db.apart(text="effusion")
    assert list(apart.reason) == ["suspected"] and not apart.attrs["has_sentence_model"]
    (folder / "sentences.safetensors").rename(models / "sentences.safetensors")
    configuration = site.cluster.folder / "config/mu-1.toml"
    done = run(PROGRAMS / "sfmedir-mu", "--check", "--config", configuration, check=False)
    assert done.returncode != 0 and "fetch --sentences" in done.stderr


def test_other_wording_finds_the_real_reports(data, lab, model):
    """The settings were chosen with the train queries, on the reports with even numbers."""
    rows = read_table(data / "reports/reports.csv")
    site = Site(lab, "none", mu=model)
    store(site, lab.folder(), rows)
    embedded(site.db, "heart")
    figures = {}
    for query in read_table(Path(__file__).with_name("other_wording.csv")):
        matches = list(site.db.cases(text=query["text"], limit=10).file_id)
        apart = site.db.apart(text=query["text"])
        related = list(apart[apart.reason == "related"].file_id)
        shares = [
            sum(bool(re.search(query["codes"], site.stored[file]["codes"])) for file in files) / 10
            for files in (matches, (matches + related)[:10])
        ]
        print(f"  {query['kind']} {query['text']}: {shares}")
        figures.setdefault(query["kind"], []).append(shares)
    for kind, shares in figures.items():
        print(f"  {kind}: P@10 of the words, and with related {np.mean(shares, 0).round(3)}")
    assert np.mean(figures["test"], 0)[1] >= 0.55

"""The data belong to a site, and neither to its daemons nor to its cluster."""

import csv

import pytest

from cluster.lab.dicom.objects import encoded, tiny_series
from cluster.lab.dicom.sites import Sites
from cluster.lab.harness import PROGRAMS, noise_png, run, wait_for


@pytest.mark.short
def test_the_second_daemons_of_a_site_stand_in_for_the_first(lab):
    sites = Sites(lab, "--owners", 2, "--users", 2, "--no-web")
    command = sites.cluster.command
    slices = tiny_series(4, PatientID="ANNA")
    ids = sites.upload(slices)
    command("lists", "teaching", "--add", ids[0], "--note", "ring")
    for node in ("mo-1", "mu-1"):
        sites.cluster.dev("down", "--kill", node)

    assert [sites.get(file) for file in ids] == [encoded(one) for one in slices]
    assert sites.lines("entry", "lists", "teaching")[0]["note"] == "ring"
    command("label", ids[0], "diagnosis=glioma")
    command("rm", ids[1])
    assert sites.get(ids[1]) is None
    assert sites.upload(slices) == ids
    ids += sites.upload(tiny_series(1, PatientID="ANNA"))
    command("admin", "study", "withhold", "--patient", "ANNA")
    files = sites.lines("file", "ls", "--files")
    assert sorted(file["file_id"] for file in files) == sorted(ids)
    assert all(file["withheld"] for file in files)
    assert [file["file_id"] for file in files if "diagnosis" in file["labels"]] == ids[:1]


@pytest.mark.short
def test_the_status_counts_lost_files_like_stored_ones(lab):
    sites = Sites(lab, "--no-web")
    sites.upload(tiny_series(30))
    for number in (1, 2, 3):
        sites.cluster.dev("down", "--kill", f"scs-{number}")

    def status():
        done = run(PROGRAMS / "sfmedir", "status", "--config", sites.cluster.config, check=False)
        return done.stdout + done.stderr

    text = wait_for("the loss", status, until=lambda text: "cannot be restored" in text, pause=1)
    assert "30 files cannot be restored" in text


def _export(sites, folder):
    """Returns the rows of the manifest by the bytes of their files, and the other tables."""
    sites.cluster.command("export", folder, "--all")
    with open(folder / "manifest.csv", encoding="utf-8", newline="") as manifest:
        # Each cluster has its own ids, and paths can contain them.
        own = dict.fromkeys(["id", "case", "path", "patient_id"])
        files = {(folder / row["path"]).read_bytes(): row | own for row in csv.DictReader(manifest)}
    names = ["labels", "objections", "lists", "patients", "findings"]
    return files, {name: (folder / f"{name}.csv").read_text() for name in names}


def test_a_site_leaves_with_all_files_labels_objections_and_lists(lab, sites):
    command = sites.cluster.command
    slices = tiny_series(3) + tiny_series(3, PatientID="OBJECTS")
    photo = noise_png(lab.root / "photo.png", 32).read_bytes()
    ids = sites.upload(slices, "--label", "diagnosis=глиома", "--label", "grade=-1")
    sites.upload({"photo.png": photo}, "--label", "patient=OBJECTS")
    # A correction reaches only one slice of the study.
    slices[2].PatientID = "CORRECTED"
    sites.upload(slices[2:3])
    command("label", ids[0], "--level", "patient", "smoker=yes", "grade=overridden")
    command("label", ids[0], "--level", "study", 'report==1+1, "quoted"\nsecond line')
    command("label", ids[1], "finding=nodule", "finding=effusion", "--box", "1,2,3,4")
    command("lists", "teaching", "--add", ids[1], "--note", "ring")
    command("findings", "ring", "--text", "ring enhancement")
    command("findings", "sternotomy", "--delete")
    command("admin", "study", "withhold", "--patient", "OBJECTS")
    assert sites.run("admin", "study", "withhold", "--patient", "NOT-YET")[0] == 66

    files, tables = _export(sites, lab.root / "first")
    assert {photo, *map(encoded, slices)} <= set(files)
    assert [one for one in slices if files[encoded(one)]["former_patient"]] == slices[:2]
    for name, texts in {
        "labels": ["глиома", "smoker", "overridden", "second line", "nodule", "1,2,3,4"],
        "objections": ["OBJECTS", "NOT-YET"], "lists": ["teaching", "ring"],
        "findings": ["ring,ring enhancement", "sternotomy,,"],
    }.items():
        assert all(text in tables[name] for text in texts), tables[name]

    empty = Sites(lab, "--no-web")
    summary = empty.cluster.command("import", lab.root / "first")[-1]
    assert _export(empty, lab.root / "second") == (files, tables)
    empty.cluster.wait_until_working()
    withheld = empty.lines("file", "ls", "--files", "--patient", "OBJECTS")
    assert [file["withheld"] for file in withheld] == [True] * 4
    print(f"  both exports have the same files ({len(files)}), labels ({summary['labels']}),"
          f" objections ({summary['objections']}) and lists ({summary['lists']})")

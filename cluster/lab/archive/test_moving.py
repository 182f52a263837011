"""What a cluster keeps out stays out of the cluster that imports its export."""

import re

import pytest

from cluster.lab.dicom.objects import changed, encoded, scan, tiny_series
from cluster.lab.dicom.sites import Archive, Sites
from cluster.lab.harness import noise_png


def fate(sites, content, *options):
    [path] = sites.write({"file": content})
    line = sites.run("upload", path, *options)[1][0]
    return line.get("reason") or line["status"], line


def exported(sites, folder):
    sites.cluster.command("export", folder, "--all")
    return (folder / "kept_out.csv").read_text()


def test_erasures_corrections_and_removals_move_with_an_export(lab):
    old = Sites(lab, "--no-web")
    her = {"PatientID": "100", "PatientName": "Albers^Anna", "PatientBirthDate": "19580714"}
    erased, wrong, gone = scan(**her), scan(), scan()
    right = changed(wrong, StudyDescription="corrected")
    kept, removed, late = tiny_series(3)
    gone_late = changed(gone, SOPInstanceUID=gone.SOPInstanceUID[:-2] + ".7")
    picture = noise_png(lab.folder() / "photo.png").read_bytes()
    lines = [fate(old, one)[1] for one in (erased, picture, wrong, right, kept, removed, gone)]
    old.cluster.command("rm", lines[5]["file_id"], lines[6]["study_id"])
    old.cluster.command("admin", "study", "withhold", "--patient", "100")
    old.cluster.command("rm", "--erase", "--wait", lines[0]["patient_id"], lines[1]["file_id"])
    table = exported(old, lab.root / "all")
    assert "100" not in (lab.root / "all/objections.csv").read_text() and "Albers" not in table
    slaves = old.cluster.folder.glob("state/scs-*")
    old.cluster.sfmedir("restore", *slaves, "--key", old.cluster.sheet, "--files", lab.root / "r")
    assert (lab.root / "r/main/kept_out.csv").read_text() == table
    old.cluster.dev("down")

    new = Sites(lab, "--no-web")
    uploader = new.cluster.admit("ulla", "uploader")
    new.cluster.command("import", lab.root / "all", config=uploader, refusal="admin")
    for _ in range(2):
        new.cluster.command("import", lab.root / "all")
    assert exported(new, lab.root / "again") == table

    other_encoding = changed(wrong)
    other_encoding.file_meta.ImplementationVersionName = "OTHER"
    for content in (erased, picture, scan(**her), wrong, other_encoding):
        assert re.search("former cluster|erased this file", fate(new, content)[1]["remark"])
    archive = Archive(lab, new.gateway)
    assert archive.send([erased, wrong, removed, gone, gone_late, late]) == 6 * [0]
    new.gateway.drain()
    new.cluster.command("export", lab.root / "stored", "--all")
    stored = [path.read_bytes() for path in (lab.root / "stored").glob("*/*/*/*")]
    assert len(stored) == 3 and encoded(right) in stored and encoded(kept) in stored
    assert new.get(lines[3]["file_id"]) is None, "the new cluster has its own ids"
    assert fate(new, removed)[0] == "stored"

    reason, line = fate(new, undated := scan(**her, StudyDate=""))
    assert reason == "ErasureInDoubt"
    new.cluster.command(*re.search("'sfmedir (.*?)'", line["error"])[1].split())
    for content in (undated, scan(**her, StudyDate="20990101")):
        reason, line = fate(new, content)
        assert reason == "stored"
        [file] = new.lines("file", "ls", line["file_id"], "--files")
        assert file["withheld"]


@pytest.mark.parametrize("row", ["00,00,erased,,,,", f"{32 * 'ab'},{16 * 'ab'},lost,,,,"])
def test_an_invalid_table_imports_nothing(lab, row):
    sites = Sites(lab, "--no-web")
    sites.upload([scan()])
    sites.cluster.command("export", lab.root / "all", "--all")
    assert not (table := lab.root / "all/kept_out.csv").exists()
    table.write_text(f"key,name,kind,time,erasure,file,version\n{row}\n")
    code, _, message = sites.run("import", lab.root / "all")
    assert code == 65 and "kept_out.csv line 2" in message

"""After any export into a folder, its tables describe that folder."""

import csv

import pytest

from cluster.lab.dicom.objects import encoded, scan
from cluster.lab.dicom.sites import Sites
from cluster.lab.harness import wait_for


@pytest.fixture(scope="module")
def archive(shared_lab):
    return Sites(shared_lab)


def contents(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def is_described(folder):
    with (folder / "manifest.csv").open(newline="") as file:
        listed = {folder / row["path"] for row in csv.DictReader(file)}
    return listed == set(folder.glob("*/*/*/*"))


def refused(archive, folder, *words):
    """Returns the paths that the export names as left over. It must change nothing."""
    before = contents(folder)
    code, lines, messages = archive.run("export", folder, *words)
    assert code == 74 and contents(folder) == before, messages
    return [line["path"] for line in lines if line["type"] == "leftover"]


def test_a_selection_may_grow_but_leaves_no_file_or_table_over(lab, archive):
    first, second = archive.upload([scan(), scan()])
    folder = lab.folder()
    (folder / "notes.txt").write_text("mine")
    [line] = archive.lines("file", "export", folder, first)
    assert refused(archive, folder, second) == [line["path"]]
    for words in ([first], [first, second], ["--all"], ["--all"]):
        archive.cluster.command("export", folder, *words)
        assert is_described(folder)
    assert "labels.csv" in refused(archive, folder, "--site", "main")
    assert (folder / "notes.txt").read_text() == "mine"


def test_originals_and_pseudonymised_files_never_share_a_folder(lab, archive):
    [file] = archive.upload([one := scan()])
    plain, coded, loose = lab.folder(), lab.folder(), lab.folder()
    archive.cluster.command("export", plain, file)
    for _ in range(2):
        archive.cluster.command("export", coded, file, "--pseudonymised")
    (loose / "copy").write_bytes(encoded(one))
    assert refused(archive, coded, file) and refused(archive, coded, "--all")
    assert refused(archive, plain, file, "--pseudonymised")
    assert refused(archive, loose, file, "--pseudonymised") == ["copy"]
    # The empty folders still have the Patient ID.
    next(plain.glob("*/*/*/*")).unlink()
    assert refused(archive, plain, file, "--pseudonymised")


@pytest.mark.parametrize("name", ["labels.csv", "manifest.csv"])
def test_a_table_of_a_person_is_not_replaced(lab, archive, name):
    archive.upload([scan()])
    folder = lab.folder()
    (folder / name).write_text("accession,diagnosis\nA1,cyst\n")
    assert refused(archive, folder, "--all") == []


def test_python_reads_each_text_of_the_manifest_unchanged(lab, archive):
    names = ["=1+1.dcm", "'=1.dcm", "json:1.dcm", 'json:"a".dcm', "'a.dcm", "@a,b;c.dcm"]
    ids = archive.upload({name: scan() for name in names})
    assert sorted(archive.python.export(ids, lab.root / "out").file_name) == sorted(names)


def test_a_repeated_restore_moves_out_what_its_manifest_lacks(lab):
    sites = Sites(lab, "--no-web")
    removed, kept = sites.upload([one := scan(), scan()])
    out, coded = lab.folder(), lab.folder()
    sites.cluster.command("export", out / "main", "--all")
    sites.cluster.command("export", coded / "main", kept, "--pseudonymised")
    sites.cluster.command("rm", removed)
    slaves = sorted((sites.cluster.folder / "state").glob("scs-*"))

    def restore(folder, **options):
        words = ("restore", *slaves, "--key", sites.cluster.sheet, "--force", "--files", folder)
        sites.cluster.sfmedir(*words, **options)
        return sum(len(path.read_text().splitlines()) - 1 for path in folder.glob("*/manifest.csv"))

    wait_for("the removal in the journal", lambda: restore(lab.folder(), check=False) == 1)
    sites.cluster.dev("down")
    assert restore(out) == 1 and is_described(out / "main")
    assert list(contents(out / "main.unlisted").values()) == [encoded(one)]
    before = contents(coded / "main")
    restore(coded, refusal="another export")
    assert contents(coded / "main") == before

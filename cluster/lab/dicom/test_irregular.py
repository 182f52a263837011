"""Irregular UIDs, ages and file names, as devices and old systems write them."""

import io
import os
import tarfile
import zipfile
from urllib.parse import quote

import pydicom
import pytest
from pydicom import uid

from cluster.lab.dicom.objects import attributes, decoded, encoded, scan
from cluster.lab.dicom.sites import Archive
from cluster.lab.dicom.web import http, stow, uids
from cluster.lab.dicom.workstation import Workstation, counts, naming
from cluster.lab.harness import wait_for
from cluster.lab.pacs.gateway import ANY_SENDER

KEYWORDS = ("StudyInstanceUID", "SeriesInstanceUID", "SOPInstanceUID")
FORMS = {
    "long": lambda: uid.generate_uid().ljust(70, "7"),
    "longest": lambda: uid.generate_uid().ljust(256, "7"),
    "letters": lambda: f"1.2.840.{os.urandom(8).hex()}_Ab-c",
    "signs": lambda: f"1.2..{os.urandom(8).hex()}+a b%41#",
}
LATIN = os.fsdecode("Müller".encode("latin-1"))

pytestmark = pytest.mark.filterwarnings("ignore::UserWarning")


@pytest.fixture(autouse=True)
def lenient(monkeypatch):
    monkeypatch.setattr(pydicom.config.settings, "reading_validation_mode", pydicom.config.IGNORE)
    monkeypatch.setattr(pydicom.config.settings, "writing_validation_mode", pydicom.config.IGNORE)


def irregular(form, keywords=KEYWORDS):
    return scan(**{keyword: FORMS[form]() for keyword in keywords})


@pytest.mark.parametrize("form", FORMS)
def test_an_irregular_uid_works_in_dicomweb(sites, form):
    one = irregular(form)
    assert stow(sites.home, [encoded(one)]) == 1
    study, series, instance = uids(one)
    place = "studies/{}/series/{}/instances/{}".format(*(quote(part) for part in uids(one)))
    with http(*sites.home) as client:
        for keys in ({"PatientID": one.PatientID}, *({key: one.get(key)} for key in KEYWORDS)):
            [found] = client.get("instances", params=keys).json()
            assert found["00080018"]["Value"] == [instance]
        accept = {"Accept": 'multipart/related; type="application/dicom"; transfer-syntax=*'}
        assert one.PixelData in client.get(place, headers=accept).content
        keys = {"requestType": "WADO", "contentType": "application/dicom"}
        keys |= {"studyUID": study, "seriesUID": series, "objectUID": instance}
        assert one.PixelData in client.get("wado", params=keys).content


@pytest.mark.parametrize("form", ["longest", "letters"])
def test_an_irregular_uid_works_in_commands_and_python(lab, sites, form):
    sites.upload([scan()])
    [file] = sites.upload([one := irregular(form)])
    study, series, instance = uids(one)
    for words in (("--study", study), ("--study", f" {series}\n"), ("--find", study)):
        assert [line["file_id"] for line in sites.lines("series", "ls", *words)] == [file]
    assert len(sites.python.cases(uid=study)) == 1
    assert sites.run("query", series)[0] == 0
    [line] = sites.lines("file", "export", lab.root / "out", "--study", study, "--pseudonymised")
    assert all(part.is_valid for part in uids(pydicom.dcmread(lab.root / "out" / line["path"])))
    sites.cluster.command("rm", instance)
    assert sites.get(file) is None


# pynetdicom sends no command with an instance UID above 64 characters.
def test_an_irregular_uid_is_stored_and_committed_by_the_gateway(lab, sites):
    archive = Archive(lab, sites.gateway, ANY_SENDER)
    one = irregular("longest", KEYWORDS[:2])
    one.SOPInstanceUID = FORMS["letters"]()
    assert archive.send([one, scan(SeriesInstanceUID="1.2/3")]) == [0, 0xC000]
    assert archive.commitment(one) == 0


def test_a_workstation_finds_and_moves_an_irregular_uid(lab, sites):
    station = Workstation(lab, sites.gateway)
    sites.gateway.let_read("PACS", "irregular-station")
    sites.upload([one := irregular("longest", KEYWORDS[:2])])
    query = attributes(QueryRetrieveLevel="STUDY", PatientID=one.PatientID, StudyInstanceUID="")
    assert [found.StudyInstanceUID for found in station.find(query)[1]] == [one.StudyInstanceUID]
    assert counts(station.move(naming(one, "SERIES"))[0]) == (0, 1, 0, 0)
    assert uids(decoded(station.received[0])) == uids(one)


@pytest.mark.parametrize("keyword", KEYWORDS)
def test_a_uid_that_no_request_can_name_is_refused(sites, keyword):
    for text in ("1.2/3", "1.2,3", "1.2.*", "1." + "2" * 255):
        one = scan(**{keyword: text})
        code, lines, _ = sites.run("upload", *sites.write([one]))
        assert code != 0 and f"Instance UID '{text[:80]}'" in lines[0]["error"]
        assert stow(sites.home, [encoded(one)]) == 0


def test_ids_may_have_capitals_and_blanks_around_them(sites):
    [file] = sites.upload([one := scan()])
    typed = f"\N{NO-BREAK SPACE}{file.upper()} "
    assert sites.get(typed) == encoded(one)
    assert len(sites.lines("series", "ls", "--patient", f" {one.PatientID} ")) == 1
    assert len(sites.python.cases(within=typed)) == 1
    assert sites.api("GET", f"cases/{quote(typed)}") == sites.api("GET", f"cases/{file}")


def test_an_age_is_read_in_any_spelling_and_leaves_in_that_of_dicom(lab, sites):
    ages = {"42Y": "042Y", "42": "042Y", "042y": "042Y", "42 Y": "042Y", "6M": "006M", "97": "097Y"}
    for written, age in ages.items():
        sites.upload([one := scan(PatientAge=written)])
        years = int(age[:3]) if age.endswith("Y") else 0
        [line] = sites.lines("series", "ls", "--patient", one.PatientID, "--age", years)
        assert line["age"] == age
        folder = lab.folder()
        sites.cluster.command("export", folder, line["series_id"], "--pseudonymised")
        assert pydicom.dcmread(next(folder.rglob("*.dcm"))).PatientAge == min(age, "090Y")


def test_commands_take_names_that_are_not_utf8(lab, sites):
    same = {"PatientID": "LATIN-1"}
    other = os.fsdecode("Möller".encode("latin-1"))
    files = {f"{LATIN}/{name}.dcm": scan(**same) for name in (LATIN, other)}
    first, _ = sites.write(files)
    ids = [line["file_id"] for line in sites.lines("file", "upload", first.parent.parent)]
    assert len(set(ids)) == 2
    sites.cluster.command("label", first, "grade=2")
    assert len(sites.lines("series", "ls", "--patient", "LATIN-1", "--label", "grade=2")) == 1
    assert sites.run("query", first)[0] == 0
    contents = {encoded(one) for one in files.values()}
    sites.cluster.command("get", ids[0], "-o", lab.root / f"{LATIN}.dcm")
    assert (lab.root / f"{LATIN}.dcm").read_bytes() in contents
    sites.cluster.command("export", lab.root / LATIN, "--patient", "LATIN-1")
    assert {path.read_bytes() for path in (lab.root / LATIN).rglob("*.dcm")} == contents


def test_python_takes_names_that_are_not_utf8(lab, sites):
    sites.upload([scan()])
    [path] = sites.write({f"{LATIN}/{LATIN}.dcm": (one := scan())})
    table = sites.python.upload(path.parent.parent)
    assert list(table.outcome) == ["stored"]
    assert len(sites.python.search(path)) > 0
    [name] = sites.python.export(table.id[0], lab.root / LATIN).path
    assert (lab.root / LATIN / name).read_bytes() == encoded(one)


@pytest.mark.parametrize("kind", ["tar", "zip"])
def test_an_archive_may_have_names_that_are_not_utf8(sites, kind):
    names = [b"M\xfcller/\xe4.dcm", b"M\xfcller/\xf6.dcm", b"\xe4" * 200 + b".dcm"]
    packed = io.BytesIO()
    if kind == "tar":
        with tarfile.open(fileobj=packed, mode="w", format=tarfile.GNU_FORMAT) as archive:
            for name in names:
                entry = tarfile.TarInfo(os.fsdecode(name))
                entry.size = len(content := encoded(scan()))
                archive.addfile(entry, io.BytesIO(content))
        content = packed.getvalue()
    else:
        # zipfile writes only ASCII and UTF-8, so the names are replaced afterwards.
        marks = [str(number).ljust(len(name), "~") for number, name in enumerate(names)]
        with zipfile.ZipFile(packed, "w") as archive:
            for mark in marks:
                archive.writestr(mark, encoded(scan()))
        content = packed.getvalue()
        for mark, name in zip(marks, names, strict=True):
            content = content.replace(mark.encode(), name)
    lines = sites.lines("file", "upload", *sites.write({f"old.{kind}": content}))
    ids = {line["file_id"] for line in lines if "file_id" in line}
    assert len(ids) == len(names)
    wait_for("the files", lambda: all(map(sites.get, ids)))

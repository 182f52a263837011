"""Media with a DICOMDIR, as DCMTK, Orthanc, pydicom and a browser read them."""

import collections
import io
import os
import re
import signal
import zipfile
from pathlib import Path

import numpy as np
import pydicom
import pytest
from playwright.sync_api import expect
from pydicom import uid
from pydicom.fileset import FileSet

import sfmedir
from cluster.lab.dicom.objects import attributes, document, encoded, patient, picture, scan
from cluster.lab.dicom.sites import Sites
from cluster.lab.harness import run
from cluster.lab.mirror.archives import Orthanc

MARKUP = "<img src=x onerror=document.title='broken'></p><script>document.title='broken'</script>"
FILE_ID = re.compile(r"([A-Z0-9_]{1,8}/){0,7}[A-Z0-9_]{1,8}")


@pytest.fixture(scope="module")
def clinic(module_lab):
    return Sites(module_lab)


def person(name="Müller^Jörg"):
    """A new patient with one study, which has all keys that a DICOMDIR needs."""
    keys = {"StudyTime": "0930", "StudyID": "1", "SeriesNumber": 1, "StudyDate": "20260301"}
    return patient() | keys | {"SpecificCharacterSet": "ISO_IR 100", "PatientName": name}


def series_of(who, number):
    return who | {"SeriesInstanceUID": uid.generate_uid(), "SeriesNumber": number}


def slices(who, count, **values):
    places = {"ImageOrientationPatient": [1, 0, 0, 0, 1, 0]} | who | values
    return [
        scan(picture(128), InstanceNumber=at + 1, ImagePositionPatient=[0, 0, at], **places)
        for at in range(count)
    ]


def documents(who):
    """A report, a PDF, a presentation state, a plan and a structure set."""
    code = attributes(CodeValue="18748-4", CodingSchemeDesignator="LN", CodeMeaning="Report")
    text = attributes(RelationshipType="CONTAINS", ValueType="TEXT", TextValue="No free fluid.")
    dated = {"InstanceNumber": 1, "ContentDate": "20260301", "ContentTime": "1000"}
    shown = attributes(SeriesInstanceUID=who["SeriesInstanceUID"])
    kinds = {
        uid.BasicTextSRStorage: {
            "Modality": "SR",
            "CompletionFlag": "COMPLETE",
            "VerificationFlag": "VERIFIED",
            "VerifyingObserverSequence": [attributes(VerificationDateTime="20260302")],
            "ConceptNameCodeSequence": [code],
            "ContentSequence": [text],
        },
        uid.EncapsulatedPDFStorage: {
            "Modality": "DOC",
            "EncapsulatedDocument": b"%PDF-1.4\n%%EOF",
            "MIMETypeOfEncapsulatedDocument": "application/pdf",
        },
        uid.GrayscaleSoftcopyPresentationStateStorage: {
            "Modality": "PR",
            "ContentLabel": "VIEW",
            "PresentationCreationDate": "20260301",
            "PresentationCreationTime": "1000",
            "ReferencedSeriesSequence": [shown],
        },
        uid.RTPlanStorage: {"Modality": "RTPLAN", "RTPlanLabel": "BOOST"},
        uid.RTStructureSetStorage: {"Modality": "RTSTRUCT", "StructureSetLabel": "LUNG"},
    }
    return [
        document(kind, **series_of(who, 10 + at) | dated | values)
        for at, (kind, values) in enumerate(kinds.items())
    ]


def store(sites, objects):
    """Returns the id of the study."""
    return sites.lines("file", "upload", *sites.write(objects))[0]["study_id"]


def unpacked(lab, file):
    folder = lab.folder()
    with zipfile.ZipFile(file) as archive:
        assert archive.testzip() is None
        archive.extractall(folder)
    return folder


def media(lab, sites, *words):
    file = lab.folder() / "study.zip"
    sites.cluster.command("export", file, *words, "--media")
    return file


def referenced(folder):
    """Reads the DICOMDIR by its offsets, and checks that it names each file truly."""
    found = {}
    for instance in FileSet(folder / "DICOMDIR"):
        data = pydicom.dcmread(instance.path, stop_before_pixels=True)
        meta = data.file_meta
        assert instance.SOPInstanceUID == data.SOPInstanceUID == meta.MediaStorageSOPInstanceUID
        assert instance.TransferSyntaxUID == meta.TransferSyntaxUID
        assert instance.SeriesInstanceUID == data.SeriesInstanceUID
        found[data.SOPInstanceUID] = instance.path
    files = [path for path in (folder / "DICOM").rglob("*") if path.is_file()]
    assert len(files) == len(found)
    assert all(FILE_ID.fullmatch(str(path.relative_to(folder))) for path in files)
    return found


def records(path):
    """The records of a DICOMDIR without their offsets, by what they stand for."""
    found = {}
    for record in pydicom.dcmread(path).DirectoryRecordSequence:
        names = ["ReferencedSOPInstanceUIDInFile", "SeriesInstanceUID", "StudyInstanceUID"]
        name = next((record[one].value for one in names if one in record), "patient")
        keys = [one for one in record if "Offset" not in one.keyword]
        found[name] = {one.keyword: one.value or None for one in keys}
    return found


def dcmtk_finds(folder, paths):
    """DCMTK loads the DICOMDIR by its offsets. Returns how many files have a record there."""
    assert run("dcmdump", folder / "DICOMDIR").stderr == ""
    options = ["--append", "-Nxc", "-Nec", "-Nrc", "--invent", "--invent-patient-id"]
    files = [Path(path).relative_to(folder) for path in paths.values()]
    remarks = run("dcmmkdir", *options, *files, cwd=folder, check=False).stderr
    assert "DICOMDIR" not in remarks.replace("no good files: DICOMDIR not created", "")
    return remarks.count("directory record for this SOP instance already exists")


def is_unknown_to_dcmtk(path):
    """Whether dcmmkdir cannot look the file up: its UIDs have the type UN, or it has no patient."""
    data = pydicom.dcmread(path, stop_before_pixels=True)
    return data.get_item("SOPClassUID").VR == "UN" or not data.get("PatientID")


def test_dcmtk_makes_the_same_records_and_orthanc_imports_the_zip(lab, clinic):
    who = person()
    images = slices(who, 3)
    syntaxes = [uid.ImplicitVRLittleEndian, uid.ExplicitVRBigEndian, uid.RLELossless]
    syntaxes += [uid.DeflatedExplicitVRLittleEndian]
    images += [scan(syntax=one, **series_of(who, 2 + at)) for at, one in enumerate(syntaxes)]
    images += [scan(np.stack([picture(), picture()]), **series_of(who, 7))]
    objects = images + documents(who)
    bare = scan(**series_of(who, 8))
    content = io.BytesIO()
    pydicom.dcmwrite(content, pydicom.Dataset(dict(bare)), implicit_vr=False, little_endian=True)
    file = media(lab, clinic, store(clinic, [*objects, content.getvalue()]))
    folder = unpacked(lab, file)
    paths = referenced(folder)
    assert paths.keys() == {one.SOPInstanceUID for one in [*objects, bare]}
    for one in images:
        assert (pydicom.dcmread(paths[one.SOPInstanceUID]).pixel_array == one.pixel_array).all()
    with open(paths[images[0].SOPInstanceUID], "rb") as original:
        assert original.read() == encoded(images[0])

    ours = records(folder / "DICOMDIR")
    for profile in ["--general-purpose", "--usb-and-flash-jpeg"]:
        theirs = lab.folder() / "DICOMDIR"
        options = [profile, "--abort-inconsist-file", "--recurse", "--output-file", theirs]
        run("dcmmkdir", *options, "DICOM", cwd=folder)
        expected = records(theirs)
        assert expected.keys() == ours.keys()
        for name, keys in expected.items():
            assert {key: ours[name].get(key, "absent") for key in keys} == keys
    assert dcmtk_finds(folder, paths) == len(paths)
    assert records(folder / "DICOMDIR") == ours

    pacs = Orthanc(lab, "PACS")
    answer = pacs.http.post("instances", content=file.read_bytes()).raise_for_status().json()
    assert [one["Status"] for one in answer] == ["Success"] * len(paths)
    [imported] = pacs.http.get("patients?expand").json()
    assert imported["MainDicomTags"]["PatientName"] == "Müller^Jörg"


@pytest.mark.short
def test_the_index_needs_no_server_and_shows_markup_as_text(lab, clinic, chromium, options):
    who = person(f"{MARKUP[:40]}^Eva") | {"StudyDescription": MARKUP[:60]}
    study = store(clinic, slices(who, 12, SeriesDescription='"><b>Abdomen'))
    clinic.cluster.command("label", study, f"report={MARKUP}", "secret=internal")
    file = clinic.python.handover.media(study, lab.folder() / "study.zip")
    folder = unpacked(lab, file)
    assert len(referenced(folder)) == 12
    browser = chromium()
    for has_scripts in [False, True]:
        page = browser.new_context(offline=True, java_script_enabled=has_scripts).new_page()
        page.goto((folder / "index.html").as_uri())
        for text in [MARKUP, MARKUP[:40], '"><b>Abdomen']:
            expect(page.locator("main")).to_contain_text(text)
        assert page.title() == "Medical images"
        assert "internal" not in page.content()
    page.get_by_role("button", name="Next").click()
    expect(page.locator("output")).to_have_text("Picture 8 of 12")
    assert page.locator("img").evaluate("image => image.naturalWidth") == 128
    browser.close()
    # The pictures of the page are no new cases.
    assert clinic.cluster.command("upload", file)[-1]["stored"] == 0


def test_media_are_of_one_person_and_include_a_withheld_one(lab, clinic):
    eva, ida = person("Lang^Eva"), person("Roth^Ida")
    second = eva | {"StudyInstanceUID": uid.generate_uid(), "SeriesInstanceUID": uid.generate_uid()}
    studies = [store(clinic, slices(who, 2)) for who in (eva, second, ida)]
    file = lab.folder() / "study.zip"
    export = ["export", file, "--media"]
    clinic.cluster.command(*export, *studies, refusal="several people")
    with pytest.raises(sfmedir.Error, match="several people"):
        clinic.python.handover.media(studies, file)
    assert list(file.parent.iterdir()) == []

    nameless = unpacked(lab, media(lab, clinic, *studies, "--pseudonymised"))
    assert len(referenced(nameless)) == 6
    everything = b"".join(path.read_bytes() for path in nameless.rglob("*") if path.is_file())
    assert not re.search(rb"Lang\^|Lang,|Roth|20260301|March", everything)

    clinic.cluster.command("admin", "study", "withhold", "--patient", eva["PatientID"])
    folder = unpacked(lab, media(lab, clinic, "--patient", eva["PatientID"]))
    assert len(referenced(folder)) == len(list(folder.rglob("*.jpg"))) == 4
    clinic.cluster.command("patient", "move", studies[1], "--to", ida["PatientID"], "--yes")
    clinic.cluster.command(*export, studies[1], refusal="still name the former one")
    assert not file.exists()


def test_media_name_a_damaged_file_and_are_not_written_without_a_lost_one(lab):
    sites = Sites(lab, mu="cache_bytes = 0\n")
    whole, cut = slices(person(), 2)
    study = store(sites, [whole])
    sites.cluster.command("upload", *sites.write([encoded(cut)[:-999]]), check=False)
    file = lab.folder() / "study.zip"
    assert sites.cluster.command("export", file, study, "--media")[-1]["damaged"] == 1
    folder = unpacked(lab, file)
    assert list(referenced(folder)) == [whole.SOPInstanceUID]
    assert [path.read_bytes() for path in folder.glob("OTHER/*")] == [encoded(cut)[:-999]]
    assert "already damaged" in (folder / "index.html").read_text()
    sites.cluster.command("export", file, study, "--media", refusal="exists")
    file.unlink()
    for slave in ["scs-1", "scs-2", "scs-3"]:
        os.kill(sites.cluster.pid(slave), signal.SIGKILL)
    assert sites.run("export", file, study, "--media")[0] != 0
    assert list(file.parent.iterdir()) == []


def test_real_files_make_media_that_dcmtk_and_orthanc_accept(lab, data):
    sites = Sites(lab)
    sites.cluster.command("upload", data, check=False)
    stored = collections.Counter()
    for series in sites.lines("series", "ls", "--all"):
        stored[series["study_id"]] += series["files"]
    pacs = Orthanc(lab, "PACS", OverwriteInstances=True, SyncStorageArea=False)
    counts = {"media": 0, "files": 0, "found by DCMTK": 0, "imported": 0, "others": 0}
    for study in sorted(stored):
        file = media(lab, sites, study)
        folder = unpacked(lab, file)
        others = len(list(folder.glob("OTHER/*")))
        paths = referenced(folder) if (folder / "DICOMDIR").exists() else {}
        assert len(paths) + others == stored[study]
        counts["others"] += others
        if not paths:
            continue
        found = dcmtk_finds(folder, paths)
        assert found >= len(paths) - sum(map(is_unknown_to_dcmtk, paths.values()))
        counts["found by DCMTK"] += found
        answer = pacs.http.post("instances", content=file.read_bytes()).raise_for_status().json()
        counts["media"] += 1
        counts["files"] += len(paths)
        counts["imported"] += len(answer)
    print(counts)
    assert counts["imported"] >= counts["files"] > 0

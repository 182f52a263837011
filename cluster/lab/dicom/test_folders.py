"""Folders and tables mean the same to the command line and to Python."""

import csv
import gzip
import io
import zipfile
from pathlib import Path
from unittest import mock

import pandas as pd
import pytest
import sfmedir
from PIL import Image
from pydicom import uid

from cluster.lab.dicom.objects import document, encoded, patient, picture, scan
from cluster.lab.dicom.web import stow

pytestmark = pytest.mark.short


def _jpeg():
    file = io.BytesIO()
    Image.fromarray((picture() // 16).astype("u1")).save(file, "JPEG")
    return file.getvalue()


def _zip(files):
    archive = io.BytesIO()
    with zipfile.ZipFile(archive, "w", zipfile.ZIP_DEFLATED) as writer:
        for name, content in files.items():
            writer.writestr(name, encoded(content))
    return archive.getvalue()


def _upload_by_command(sites, folder):
    code, lines, _ = sites.run("upload", folder)
    assert code == 1
    return {line["path"]: line["status"].replace("no_picture", "skipped")
            for line in lines if line["type"] == "file"}


def _upload_by_python(sites, folder):
    with pytest.raises(sfmedir.IncompleteUpload, match=": 3 of") as raised:
        sites.python.upload(folder)
    table = raised.value.table.replace("dropped", "skipped")
    return dict(table[table.outcome != "unpacked"][["path", "outcome"]].values)


@pytest.mark.parametrize("upload", [_upload_by_command, _upload_by_python])
def test_no_picture_of_a_folder_is_left_out_silently(sites, upload):
    packed = gzip.compress(encoded(scan()))
    expected = {
        "stored": {"photo.jpg": _jpeg(), "cd/DICOM/IM1": scan(),
                   "raw": document(uid.RawDataStorage, Rows=112, Columns=112)},
        "skipped": {"cd/DICOMDIR": document(uid.MediaStorageDirectoryStorage),
                    "cd/IHE_PDI/IM1.JPG": _jpeg(), "cd/VIEWER/logo.bmp": b"BM logo",
                    "notes.xlsx": b"PK\3\4 sheet", "notes.txt": b"words"},
        "failed": {"study": b"PK\3\4" + bytes(1 << 20), "cut.gz": packed[:-100],
                   "scan.bmp": b"BM scan"}}
    folder = sites.write({
        name: file for files in expected.values() for name, file in files.items()})[0].parent
    (folder / "cd/IM2.gz").write_bytes(packed)
    (folder / "portal.zip").write_bytes(_zip({"DICOM/IM1": scan(), "readme.txt": b"words"}))
    (folder / "linked").symlink_to(sites.write([scan()])[0].parent)
    (folder / "loop").symlink_to(folder)
    seen = {str(Path(path).relative_to(folder)): outcome
            for path, outcome in upload(sites, folder).items()}
    assert seen == {"linked/0.dcm": "stored", "cd/IM2.gz/IM2": "stored",
                    "portal.zip/DICOM/IM1": "stored", "portal.zip/readme.txt": "skipped"} | {
        name: outcome for outcome, files in expected.items() for name in files}


def test_an_objection_covers_all_of_a_zipped_cd(sites):
    one = scan()
    [path] = sites.write({"cd.zip": _zip({
        "IHE_PDI/IM1.JPG": _jpeg(), "VIEWER/logo.jpg": _jpeg(), "DICOM/IM1": one,
        "DICOMDIR": document(uid.MediaStorageDirectoryStorage)})})
    sites.cluster.command("upload", path, "--label", "medium=cd")
    sites.cluster.command("admin", "study", "withhold", "--patient", one.PatientID)
    [file] = sites.lines("file", "ls", "--files", "--label", "medium=cd")
    assert file["withheld"]


def test_raw_data_without_pixels_are_intact(sites):
    classes = [uid.RawDataStorage, "1.3.46.670589.11.0.0.12.2"]
    files = [encoded(document(kind, Modality="MR", Rows=112, Columns=112)) for kind in classes]
    assert stow(sites.home, files) == 2


def test_python_fails_with_a_damaged_file(sites):
    with pytest.raises(sfmedir.IncompleteUpload) as raised:
        sites.python.upload(sites.write([encoded(scan())[:-100]]))
    assert list(raised.value.table.outcome) == ["damaged"]


def test_a_damaged_file_does_not_hide_a_failure_of_labels(sites):
    with mock.patch.object(sfmedir.Archive, "_label", side_effect=sfmedir.Error("no labels")):
        with pytest.warns(UserWarning, match="damaged"):
            with pytest.raises(sfmedir.Error, match="no labels"):
                table = pd.DataFrame({"accession": ["A1"], "grade": [1]})
                sites.python.upload(sites.write([encoded(scan())[:-100]]), labels=table)


def test_a_table_may_have_a_row_for_each_finding(sites):
    findings = ["nodule", "effusion", "cardiomegaly"]
    for accession, label in [("F1", sites.python.label),
                             ("F2", lambda path: sites.cluster.command("label", "--import", path))]:
        [file] = sites.upload([scan(AccessionNumber=accession)])
        rows = "".join(f"{accession},{finding}\n" for finding in findings)
        label(*sites.write({"labels.csv": f"accession,finding\n{rows}".encode()}))
        assert sites.lines("series", "ls", file)[0]["labels"]["finding"] == findings
    assert len(sites.lines("series", "ls", "--label", "finding=effusion")) == 2


@pytest.mark.parametrize(
    "text, codec", [("Crohn’s", "cp1252"), ("глиома", "cp1251"), ("胶质瘤", "gbk")])
def test_a_table_in_a_code_page_is_refused_with_its_line(sites, text, codec):
    rows = f"A2;{text}".encode(codec)
    [path] = sites.write({"labels.csv": b"accession;finding\r\nA1;nodule\r\n" + rows})
    code, lines, messages = sites.run("label", "--import", path)
    assert code == 65 and "line 3: " in f"{lines}{messages}"
    with pytest.raises(sfmedir.Error, match="Line 3: "):
        sites.python.label(path)


def test_an_export_has_the_labels_of_each_file(sites, lab):
    same, values = patient(), ["normal", "глиома", "-1", "=1+1", ""]
    ids = sites.upload([scan(InstanceNumber=number, **same) for number in range(len(values))])
    text = "".join(f"{image}\t{value}\r\n" for image, value in zip(ids, values))
    sites.python.label(*sites.write({"labels.txt": f"id\tdiagnosis\r\n{text}".encode("utf-16")}))
    series = sites.lines("series", "ls", ids[0])[0]["series_id"]
    sites.python.label(pd.DataFrame({"id": [series], "grade": [2.0]}))
    manifest = sites.python.export(series, lab.root / "python")
    assert list(manifest.diagnosis) == values and manifest.labels.str.contains('"2"').all()
    sites.lines("file", "export", lab.root / "command", "--patient", same["PatientID"])
    with open(lab.root / "command/manifest.csv", encoding="utf-8", newline="") as file:
        assert [row["diagnosis"] for row in csv.DictReader(file)] == [*values[:3], "'=1+1", ""]
    sites.cluster.command("label", "--export", lab.root / "labels.csv")
    assert "'=1+1" in (lab.root / "labels.csv").read_text()


def test_an_export_keeps_the_ending_of_a_long_name(sites, lab):
    [file] = sites.upload({"long-" * 30 + ".jpg": _jpeg()})
    assert sites.lines("file", "export", lab.root / "out", file)[0]["path"].endswith(".jpg")


def test_python_names_a_damaged_file_of_an_export(sites, lab):
    [path] = sites.write({"cut.dcm": encoded(scan())[:-100]})
    with pytest.raises(sfmedir.IncompleteUpload) as upload:
        sites.python.upload(path)
    [file] = upload.value.table.id
    with pytest.warns(UserWarning, match=f"damaged.*{file}"):
        assert list(sites.python.export(file, lab.root / "damaged").attrs["damaged"]) == [file]

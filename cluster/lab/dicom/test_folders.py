"""Folders and tables mean the same to the command line and to Python."""

import csv
import gzip
import io
from pathlib import Path

import pandas as pd
import pytest
import sfmedir
from PIL import Image
from pydicom import uid

from cluster.lab.dicom.objects import document, encoded, patient, picture, scan

pytestmark = pytest.mark.short


def _jpeg():
    file = io.BytesIO()
    Image.fromarray((picture() // 16).astype("u1")).save(file, "JPEG")
    return file.getvalue()


def _upload_by_command(sites, folder):
    code, lines, _ = sites.run("upload", folder)
    assert code == 1
    return {line["path"]: line["status"].replace("not_an_image", "skipped")
            for line in lines if line["type"] == "file"}


def _upload_by_python(sites, folder):
    with pytest.warns(UserWarning, match="3 files have failed"):
        return dict(sites.python.upload(folder)[["path", "outcome"]].values)


@pytest.mark.parametrize("upload", [_upload_by_command, _upload_by_python])
def test_no_picture_of_a_folder_is_left_out_silently(sites, upload):
    expected = {
        "stored": {"photo.jpg": _jpeg(), "cd/DICOM/IM1": scan(),
                   "raw": document(uid.RawDataStorage, Rows=112, Columns=112)},
        "skipped": {"cd/DICOMDIR": document(uid.MediaStorageDirectoryStorage),
                    "cd/IHE_PDI/IM1.JPG": _jpeg(), "cd/VIEWER/logo.bmp": b"BM logo",
                    "notes.xlsx": b"PK\3\4 sheet", "notes.txt": b"words"},
        "failed": {"study": b"PK\3\4" + bytes(1 << 20), "cd/IM2.gz": gzip.compress(encoded(scan())),
                   "scan.bmp": b"BM scan"}}
    folder = sites.write({
        name: file for files in expected.values() for name, file in files.items()})[0].parent
    (folder / "linked").symlink_to(sites.write([scan()])[0].parent)
    (folder / "loop").symlink_to(folder)
    seen = {str(Path(path).relative_to(folder)): outcome
            for path, outcome in upload(sites, folder).items()}
    assert seen == {"linked/0.dcm": "stored"} | {
        name: outcome for outcome, files in expected.items() for name in files}


def test_python_warns_of_a_damaged_file(sites):
    with pytest.warns(UserWarning, match="damaged"):
        table = sites.python.upload(sites.write([encoded(scan())[:-100]]))
    assert list(table.outcome) == ["damaged"]


@pytest.mark.parametrize("rows", ["A2;глиома".encode("cp1251"), b"A1;effusion"])
def test_an_ambiguous_table_is_refused_with_its_line(sites, rows):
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
    sites.python.label(pd.DataFrame({"id": ids[:1], "grade": [2.0]}))
    manifest = sites.python.export(ids[0], lab.root / "python")
    assert list(manifest.diagnosis) == values and manifest.labels.str.contains('"2"').all()
    sites.lines("image", "export", lab.root / "command", "--patient", same["PatientID"])
    with open(lab.root / "command/manifest.csv", encoding="utf-8", newline="") as file:
        assert [row["diagnosis"] for row in csv.DictReader(file)] == [*values[:3], "'=1+1", ""]

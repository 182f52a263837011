"""With default settings, no name and no face leaves in pixels (docs/design/site.md#the-gate).

The tests hold with and without the weights of the text detector.
"""

import csv
import io
import os
import signal
import warnings

import numpy as np
import pydicom
import pytest
from PIL import Image, ImageDraw, ImageFont
from pydicom import uid

from cluster.lab.dicom.objects import patient, picture, scan
from cluster.lab.dicom.sites import Sites
from cluster.lab.harness import wait_for

NAME_AREA = np.s_[:30, :230]


def with_name():
    image = Image.fromarray((picture(320) // 16).astype(np.uint8))
    ImageDraw.Draw(image).text((6, 5), "QUENDEL, IDA 77120034", 255, ImageFont.load_default(17))
    return np.asarray(image)


def head(slices=40, side=96):
    """Axial slices with skin, skull, nose and ears, 200 mm in each direction."""
    up, back, left = np.mgrid[-1 : 1 : slices * 1j, -1 : 1 : side * 1j, -1 : 1 : side * 1j]

    def inside(centre, radii):
        parts = zip((left, back, up), centre, radii, strict=True)
        return sum(((axis - at) / radius) ** 2 for axis, at, radius in parts) < 1

    skin = inside((0, 0.08, 0), (0.7, 0.83, 1.1)) | inside((0, -0.74, -0.25), (0.11, 0.2, 0.24))
    for ear in (-0.71, 0.71):
        skin |= inside((ear, 0.12, -0.15), (0.07, 0.13, 0.22))
    skull = inside((0, 0.08, 0.1), (0.64, 0.76, 0.9)) & ~inside((0, 0.08, 0.1), (0.56, 0.68, 0.8))
    noise = np.random.default_rng().integers(0, 8, skin.shape)
    return (100 * skin + 140 * skull + noise).astype(np.uint8)


def as_png(pixels):
    Image.fromarray(pixels).save(file := io.BytesIO(), "PNG")
    return file.getvalue()


def pixels_of(path):
    if path.suffix == ".dcm":
        return pydicom.dcmread(path).pixel_array
    return np.array(Image.open(path))


class Doors:
    def __init__(self, lab):
        self.lab = lab
        self.sites = Sites(lab, checks_pixels=True)
        self.rita = self.sites.cluster.admit("rita", "researcher")

    def status(self):
        lines = self.sites.run("status")[1]
        return next(line for line in lines if "series_to_check" in line)

    def export(self, *words, config=None):
        """Returns the pixels of the exported files by their ids, and the rows of omissions.csv."""
        folder = self.lab.folder()
        words = ("export", folder, "--site", "main", *words)
        code, _, messages = self.sites.run(*words, config=config)
        assert code == 0, messages
        files = {path.name[:32]: pixels_of(path) for path in folder.glob("*/*/*/*")}
        table = folder / "omissions.csv"
        text = table.read_text() if table.exists() else ""
        assert "QUENDEL" not in text.upper()
        return files, list(csv.DictReader(io.StringIO(text)))

    def all(self, clean):
        """Returns what leaves through each door, once the other site has the file `clean`."""
        exports = [self.export("--pseudonymised"), self.export(config=self.rita)]
        assert all(clean in files for files, _ in exports), "an export has not waited for the check"
        wait_for("the harmless scan", lambda: self.sites.get(clean, config=self.sites.north))
        return [*exports, self.export(config=self.sites.north)]


@pytest.fixture(scope="module")
def doors(module_lab):
    return Doors(module_lab)


@pytest.mark.short
def test_a_name_in_the_pixels_leaves_through_no_door(doors):
    pictures = [with_name() for _ in range(3)]
    derived = ["DERIVED", "SECONDARY"]
    files = {
        "capture.dcm": scan(pictures[0].astype("<u2") * 16, ImageType=derived),
        "radiograph.dcm": scan(
            pictures[1].astype("<u2") * 16,
            SOPClassUID=uid.ComputedRadiographyImageStorage,
            Modality="CR",
        ),
        "picture.png": as_png(pictures[2]),
        "clean.dcm": scan(),
    }
    *named, clean = doors.sites.share(files)
    reader, researcher, north = doors.all(clean)
    assert not set(named) & set(north[0])
    has_weights = bool(doors.status()["text_detector"])
    assert bool(doors.status()["pixel_limitation"]) != has_weights
    for files, table in [reader, researcher]:
        outcomes = {(row["outcome"], row["reason"]) for row in table if row["id"] in named}
        assert outcomes == {("painted", "text") if has_weights else ("left_out", "no_detector")}
        assert len(set(named) & set(files)) == (3 if has_weights else 0)
        for file, original in zip(named, pictures, strict=True):
            if file in files:
                assert np.ptp(files[file][NAME_AREA][original[NAME_AREA] == 255]) == 0
    assert doors.sites.get(named[2]) == as_png(pictures[2])
    with warnings.catch_warnings(action="ignore"):
        doors.sites.python.export([*named, clean], folder := doors.lab.folder(), pseudonymised=True)
    assert all(file in (folder / "omissions.csv").read_text() for file in named)


def test_a_head_stays_whatever_its_descriptions_say(doors):
    same = patient() | {
        "BodyPartExamined": "",
        "StudyDescription": "Trauma Thorax Abdomen",
        "ImageOrientationPatient": [1, 0, 0, 0, 1, 0],
        "PixelSpacing": [2.1, 2.1],
    }
    slices = [
        scan(one.astype("<u2"), InstanceNumber=at + 1, ImagePositionPatient=[0, 0, 5 * at], **same)
        for at, one in enumerate(head())
    ]
    volume = doors.sites.share(slices)
    pictures = doors.sites.share({f"{at}.png": as_png(one) for at, one in enumerate(head()[10:24])})
    [clean] = doors.sites.share([scan()])
    reader, researcher, north = doors.all(clean)
    for files, _ in [reader, researcher, north]:
        assert not set(volume + pictures) & set(files)
    for _, table in [reader, researcher]:
        assert {row["reason"] for row in table if row["id"] in volume} == {"head"}
    code, lines, _ = doors.sites.run("admin", "collection", "move", "research", *volume)
    assert code != 0 and "allow_faces" in str(lines)


def test_the_check_goes_on_after_a_kill(doors):
    cluster = doors.sites.cluster
    files = doors.sites.share([scan() for _ in range(20)])
    os.kill(cluster.pid("mo-1"), signal.SIGKILL)
    cluster.dev("up", "--restart", "mo-1")
    for file in files:
        wait_for("a shared file", lambda file=file: doors.sites.get(file, config=doors.sites.north))
    wait_for("an empty backlog", lambda: doors.status()["series_to_check"] == 0)

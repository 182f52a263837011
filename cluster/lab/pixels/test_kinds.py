"""Text of each kind, in files of each kind, does not leave; all other pixels do."""

import io
import random

import numpy as np
import pydicom
import pytest
from PIL import Image
from pydicom import uid

from cluster.lab.pixels.pictures import (
    KINDS,
    NAMES,
    decoded,
    dicom,
    encoded,
    letters_of,
    stamped,
    trunk,
)


def assert_painted(copy, original, letters):
    """The letters have one colour, and most of the picture is as before."""
    assert isinstance(copy, bytes), f"the file stays, because of: {copy}"
    after, before = decoded(copy), decoded(original)
    assert len(np.unique(after[letters], axis=0)) == 1
    assert (after[letters] != before[letters]).mean() > 0.5
    assert (after == before).mean() > 0.6


def reason_for(site, name, content):
    """Why a file stays. An export has its table only if another file leaves."""
    outcomes = site.leaving({name: content, "clean.dcm": encoded(dicom(trunk(9, side=64)))})
    assert isinstance(outcomes["clean.dcm"], bytes)
    return outcomes[name]


def name_at(top, shape=(256, 256)):
    mask = Image.new("L", shape[::-1])
    mask.paste(letters_of(NAMES[1], "DejaVuSans.ttf", 15), (60, top))
    return np.asarray(mask) > 100


def test_a_name_of_each_kind_is_painted(site):
    stamps = {f"{kind}.dcm": stamped(trunk(1), kind, random.Random(kind)) for kind in KINDS}
    files = {name: encoded(dicom(stamp.pixels)) for name, stamp in stamps.items()}
    for name, copy in site.leaving(files).items():
        assert_painted(copy, files[name], stamps[name].letters)


@pytest.mark.short
def test_a_name_is_painted_but_a_side_marker_stays(site):
    letters, marked = name_at(8), trunk(2)
    marker = np.asarray(letters_of("L", "DejaVuSans.ttf", 24)) > 100
    marked[8 : 8 + len(marker), 20 : 20 + marker.shape[1]][marker] = 2000
    named = encoded(dicom(np.where(letters, 2000, trunk(3)).astype("u2")))
    copies = site.leaving({"marked.dcm": encoded(dicom(marked)), "named.dcm": named})
    assert np.array_equal(decoded(copies["marked.dcm"]), marked)
    assert_painted(copies["named.dcm"], named, letters)
    header = pydicom.dcmread(io.BytesIO(copies["named.dcm"]))
    assert header.BurnedInAnnotation == "NO"
    assert "113101" in [code.CodeValue for code in header.DeidentificationMethodCodeSequence]


def test_a_name_is_painted_in_each_format(site):
    letters, files = name_at(8), {}
    for number, syntax in enumerate([uid.RLELossless, uid.JPEGLSLossless, uid.JPEG2000Lossless]):
        data = dicom(np.where(letters, 2000, trunk(10 + number)).astype("u2"))
        data.compress(syntax)
        files[f"{syntax.keyword}.dcm"] = encoded(data)
    grey = np.where(letters, 255, trunk(4) // 8).astype("u1")
    # These letters have the brightness of their background.
    colour = np.stack([trunk(5) // 16 + 60] * 3, axis=-1).astype("u1")
    colour[letters] = (200, 0, 30)
    files |= {
        "grey.png": encoded(grey),
        "grey.jpg": encoded(grey, "JPEG"),
        "colour.png": encoded(colour),
        "colour.dcm": encoded(dicom(colour, "RGB")),
    }
    for name, copy in site.leaving(files).items():
        assert_painted(copy, files[name], letters)


def test_a_name_that_viewers_hide_does_not_leave(site):
    letters = name_at(8)
    faint = np.where(letters, 110, trunk(6)).astype("u2")
    overlaid = dicom((trunk(7) | letters << 15).astype("u2"), BitsStored=12, HighBit=11)
    grey = np.where(letters, 255, trunk(8) // 8)
    transparent = np.stack([grey, np.where(np.indices(grey.shape)[0] < 40, 0, 255)], axis=-1)
    files = {
        "window.dcm": encoded(dicom(faint, WindowCenter=1300, WindowWidth=400)),
        "overlay.dcm": encoded(overlaid),
        "transparent.png": encoded(transparent.astype("u1")),
    }
    copies = site.leaving(files)
    for name in ("window.dcm", "transparent.png"):
        assert_painted(copies[name], files[name], letters)
    samples = pydicom.dcmread(io.BytesIO(copies["overlay.dcm"])).PixelData
    assert np.frombuffer(samples, "<u2").max() < 4096


def test_a_name_in_one_frame_or_slice_is_painted_only_there(site):
    frames = np.stack([trunk(seed) for seed in range(20, 36)])
    letters = np.zeros(frames.shape, bool)
    letters[11] = name_at(120)
    frames[letters] = 2000
    loop = encoded(dicom(frames))
    assert_painted(copy := site.leaving({"loop.dcm": loop})["loop.dcm"], loop, letters)
    assert np.array_equal(np.delete(decoded(copy), 11, 0), np.delete(frames, 11, 0))
    same = {"StudyInstanceUID": uid.generate_uid(), "SeriesInstanceUID": uid.generate_uid()}
    files = {
        f"{number}.dcm": encoded(dicom(frame, InstanceNumber=number + 1, **same))
        for number, frame in enumerate(frames)
    }
    copies = site.leaving(files)
    assert_painted(copies.pop("11.dcm"), files["11.dcm"], letters[11])
    assert all(np.array_equal(decoded(copy), decoded(files[name])) for name, copy in copies.items())


def test_a_name_over_all_frames_of_a_noisy_loop_is_painted_in_each(site):
    letters = np.stack([name_at(120)] * 24)
    # Only the first frame is without speckle.
    speckle = (
        np.random.default_rng(1).normal(0, 1, letters.shape) * np.arange(24)[:, None, None] * 4
    )
    frames = (np.stack([trunk(seed) for seed in range(50, 74)]) + speckle).clip(0)
    loop = encoded(dicom(np.where(letters, 1900, frames).astype("u2")))
    copy = decoded(site.leaving({"speckled.dcm": loop})["speckled.dcm"])
    assert [len(np.unique(frame[letters[0]])) for frame in copy] == [1] * 24
    assert not (copy[letters] == 1900).any()


def test_a_scanned_form_stays(site):
    page = Image.fromarray(np.random.default_rng(0).normal(235, 4, (600, 440)).astype("u1"))
    for row, text in enumerate(["Request for imaging", *NAMES, "Signature of the patient"]):
        page.paste(30, (40, 50 + 80 * row), letters_of(text, "DejaVuSerif.ttf", 18, 2))
    assert reason_for(site, "form.png", encoded(np.asarray(page))) == "text"


def test_a_frame_that_the_header_does_not_count_keeps_its_file_inside(site):
    frames = np.stack([trunk(44), np.where(name_at(8), 2000, trunk(45))]).astype("u2")
    for syntax in (uid.RLELossless, uid.JPEGLSLossless):
        data = dicom(frames)
        data.compress(syntax)
        del data.NumberOfFrames
        assert reason_for(site, "uncounted.dcm", encoded(data)) == "not_pseudonymised"


def test_a_frame_that_cannot_be_decoded_keeps_its_file_inside(site):
    data = dicom(np.stack([trunk(seed) for seed in range(40, 43)]))
    data.compress(uid.RLELossless)
    frames = list(pydicom.encaps.generate_frames(data.PixelData, number_of_frames=3))
    data.PixelData = pydicom.encaps.encapsulate([*frames[:2], frames[2][:2000]])
    assert reason_for(site, "cut.dcm", encoded(data)) in ("check_failed", "not_pseudonymised")

"""Each door shows the greys that the file states, and the page measures only what is known."""

import collections
import contextlib
import functools
import json
from pathlib import Path

import numpy as np
import pydicom
import pytest
from playwright.sync_api import expect
from pydicom import uid

from cluster.lab.dicom.objects import attributes, encoded, picture, scan
from cluster.lab.dicom.web import http, path, real_files
from cluster.lab.page.hospital import Hospital, press, settle
from cluster.lab.priors.renderers import (
    by_dcmtk,
    by_page,
    by_pydicom,
    decoded,
    difference,
    stretched,
)

RAMP = np.tile(np.arange(256, dtype="<u2") * 16, (256, 1))
CURVE = np.round((np.arange(4096) / 4095) ** 0.4 * 4095).astype("<u2")
FILM = {"SOPClassUID": uid.DigitalXRayImageStorageForPresentation, "Modality": "DX"}
WINDOW = {"WindowCenter": 2048, "WindowWidth": 4096}
ULTRASOUND = {"SOPClassUID": uid.UltrasoundImageStorage, "Modality": "US"}


class Doors(Hospital):
    @functools.cached_property
    def api(self):
        return self.session()

    @functools.cached_property
    def web(self):
        return http(f"{self.url}/dicomweb", self.token())

    def store(self, *objects):
        """Returns the line of the first file."""
        folder = self.lab.folder()
        for number, one in enumerate(objects):
            (folder / f"{number}.dcm").write_bytes(encoded(one))
        lines = self.cluster.command("upload", folder)
        return next(line for line in lines if line.get("path", "").endswith("/0.dcm"))

    def values(self, file_id, **query):
        answer = self.api.get(f"files/{file_id}/values", params=query).raise_for_status()
        return json.loads(answer.headers["Frame"]), answer.content

    def rendered(self, one, index=0, **query):
        url = f"{path(one)}/frames/{index + 1}/rendered"
        answer = self.web.get(url, params={"accept": "image/png"} | query)
        return decoded(answer.raise_for_status().content)

    def open(self, *objects, width=1600):
        page = self.page(width)
        page.goto(f"{self.url}/#case/{self.store(*objects)['series_id']}")
        expect(page.locator(".diagnosis")).to_be_visible()
        settle(page)
        return page


@pytest.fixture(scope="module")
def shared_doors(module_lab, chromium, options):
    return Doors(module_lab, chromium(), options, "--masters", 1, "--encoder", "none")


@pytest.fixture
def doors(shared_doors):
    yield shared_doors
    assert shared_doors.close_pages(None) == []


@pytest.fixture(scope="module")
def blank_page(shared_doors):
    """A page that is logged in, and outlasts a test."""
    page = shared_doors.browser.new_page()
    page.goto(shared_doors.link())
    expect(page.locator("#logout")).to_be_visible()
    yield page
    page.close()


def table(entries, first=0):
    item = pydicom.Dataset()
    item.add_new("LUTDescriptor", "US", [len(entries), first, 12])
    item.add_new("LUTData", "OW", entries.tobytes())
    return [item]


def region(box, centimetres, spatial_format=1):
    names = [f"RegionLocation{end}" for end in ("MinX0", "MinY0", "MaxX1", "MaxY1")]
    return attributes(
        **dict(zip(names, box, strict=True)),
        RegionSpatialFormat=spatial_format,
        RegionDataType=1,
        RegionFlags=0,
        PhysicalUnitsXDirection=3 if spatial_format == 1 else 4,
        PhysicalUnitsYDirection=3 if spatial_format == 1 else 7,
        PhysicalDeltaX=centimetres,
        PhysicalDeltaY=centimetres,
    )


def measure(page, side, start, end):
    """Drags the ruler between two pixels of a square picture, and returns its text."""
    press(page, "Ruler")
    box = page.locator(".viewer canvas").bounding_box()
    unit = min(box["width"], box["height"]) / side
    middle = np.array([box["x"] + box["width"] / 2, box["y"] + box["height"] / 2])
    page.mouse.move(*(middle + (np.array(start) - side / 2) * unit))
    page.mouse.down()
    page.mouse.move(*(middle + (np.array(end) - side / 2) * unit))
    page.mouse.up()
    return page.locator(".value").inner_text()


@pytest.mark.short
def test_the_values_have_the_calibration_and_the_table_of_the_file(doors):
    def width(**stated):
        file_id = doors.store(scan(picture(128), **stated))["file_id"]
        return doors.values(file_id)[0]["width_millimetres"]

    assert width(PixelSpacing=[0.5, 0.5]) == 64
    calibrated = ULTRASOUND | {"SequenceOfUltrasoundRegions": [region([0, 0, 127, 127], 0.03)]}
    assert width(**calibrated) == width(**calibrated, PixelSpacing=[1, 1]) == 38.4
    for stated, right in [
        (WINDOW, RAMP / 4096),
        ({"VOILUTSequence": table(CURVE)}, CURVE[RAMP] / 4095),
    ]:
        file_id = doors.store(scan(RAMP, **FILM, **stated))["file_id"]
        frame, content = doors.values(file_id)
        values = (
            np.frombuffer(content, "<u2").reshape(256, 256) * frame["slope"] + frame["intercept"]
        )
        shown = (values - frame["window_center"]) / frame["window_width"] + 0.5
        assert np.abs(shown.clip(0, 1) - right).max() * 255 <= 1
        assert np.array_equal(doors.db.pixels(file_id), RAMP)


@pytest.mark.parametrize(
    "stated, option",
    [
        ({"WindowCenter": 1000, "WindowWidth": 40}, "+Wi"),
        (WINDOW | {"VOILUTFunction": "SIGMOID"}, "+Wi"),
        (WINDOW | {"PhotometricInterpretation": "MONOCHROME1"}, "+Wi"),
        (WINDOW | {"PresentationLUTShape": "INVERSE"}, "+Wi"),
        (WINDOW | {"ModalityLUTSequence": table(CURVE)}, "+Wi"),
        ({"VOILUTSequence": table(CURVE[:2000], first=500)}, "+Wl"),
        ({"VOILUTSequence": table(CURVE), "PhotometricInterpretation": "MONOCHROME1"}, "+Wl"),
    ],
)
def test_page_and_dicomweb_agree_with_dcmtk(doors, blank_page, stated, option):
    one = scan(np.arange(4096, dtype="<u2").reshape(64, 64), **FILM, **stated)
    line = doors.store(one)
    right = by_dcmtk(Path(line["path"]), 0, option, "1")
    assert difference(doors.rendered(one), right) <= 1
    assert difference(by_page(blank_page, line["file_id"], 0), right) <= 1
    function = stated.get("VOILUTFunction", "LINEAR").lower()
    options = ["+Ww", "2000", "80", "+Wfs" if function == "sigmoid" else "+Wfl"]
    right = by_dcmtk(Path(line["path"]), 0, *options)
    assert difference(doors.rendered(one, window=f"2000,80,{function}"), right) <= 1
    assert difference(by_page(blank_page, line["file_id"], 0, (2000, 80)), right) <= 1


def test_padding_and_shutter_cover_each_door_but_the_review(doors, blank_page):
    pixels = np.full((128, 128), 1024, "<u2")
    pixels[60:70, 60:70], pixels[40:50] = 3000, 0
    one = scan(
        pixels,
        **FILM,
        **WINDOW,
        PhotometricInterpretation="MONOCHROME1",
        ShutterShape=["RECTANGULAR", "CIRCULAR"],
        ShutterLeftVerticalEdge=21,
        ShutterRightVerticalEdge=128,
        ShutterUpperHorizontalEdge=1,
        ShutterLowerHorizontalEdge=100,
        CenterOfCircularShutter=[64, 70],
        RadiusOfCircularShutter=55,
        ShutterPresentationValue=0x4040,
    )
    one.add_new("PixelPaddingValue", "US", 0)
    y, x = np.mgrid[1:129, 1:129]
    radius = np.hypot(x - 70, y - 64)
    greys = np.where(pixels == 0, 0, np.round(255 - pixels / 4095 * 255))
    right = np.where((radius <= 55) & (x >= 21) & (y <= 100), greys, 64)
    file_id = doors.store(one)["file_id"]
    assert difference(doors.rendered(one)[..., 0], right) <= 1
    # The page smooths the circle's edge.
    clear = abs(radius - 55) > 1
    assert difference(by_page(blank_page, file_id, 0)[..., 0][clear], right[clear]) <= 1
    thumbnail = doors.web.get(f"{path(one)}/thumbnail").content
    raw = doors.api.get(f"files/{file_id}/preview?raw=true").content
    corners = [decoded(file)[4, 4, 0] for file in (doors.db.preview(file_id), thumbnail, raw)]
    assert corners == pytest.approx([64, 64, 191], abs=2)
    assert doors.api.get(f"files/{file_id}/preview?raw=true&window=1,2").status_code == 400


def test_the_ruler_measures_within_one_region_of_an_ultrasound(doors):
    regions = [
        region([0, 0, 63, 79], 0.05),
        region([10, 10, 30, 30], 0.05),
        region([64, 0, 127, 79], 0.02),
        region([100, 50, 127, 79], 0.01),
        region([0, 80, 127, 127], 0.3, spatial_format=3),
    ]
    stated = ULTRASOUND | {"SequenceOfUltrasoundRegions": regions, "PixelSpacing": [1, 1]}
    page = doors.open(scan(picture(128), **stated))
    for start, end, wanted in [
        ((20, 20), (50, 60), "25.0 mm"),
        ((70, 5), (110, 35), "10.0 mm"),
        ((50, 20), (80, 60), "50 pixels (not within one region)"),
        ((105, 55), (125, 70), "25 pixels (regions overlap)"),
        ((20, 90), (60, 120), "50 pixels (no spacing)"),
    ]:
        assert measure(page, 128, start, end) == wanted


def test_a_mosaic_is_scrolled_tile_by_tile(doors):
    tiles = np.kron(100 * np.arange(1, 10).reshape(3, 3), np.ones((32, 32))).astype("<u2")
    first = scan(
        tiles,
        SOPClassUID=uid.MRImageStorage,
        Modality="MR",
        ImageType=["ORIGINAL", "PRIMARY", "M", "MOSAIC"],
        ImagesInAcquisition=7,
        PixelSpacing=[2, 2],
    )
    page = doors.open(first)
    expect(page.locator(".slice")).to_have_text("4 of 7")
    page.locator(".viewer canvas").hover()
    expect(page.locator(".value")).to_contain_text("400 at")
    page.keyboard.press("ArrowDown")
    expect(page.locator(".slice")).to_have_text("5 of 7")
    page.mouse.wheel(0, 1)
    expect(page.locator(".slice")).to_have_text("6 of 7")
    assert measure(page, 32, (4, 4), (16, 20)) == "40.0 mm"


@pytest.mark.parametrize(
    "stated, steps",
    [
        ({"FrameTime": 40}, 25),
        ({"CineRate": 100}, 100),
        ({"FrameTimeVector": [0, *[25, 75] * 5, 25]}, 21),
    ],
)
def test_a_loop_plays_at_its_frame_rate(doors, stated, steps):
    """The page's clock is simulated."""
    loop = {"SOPClassUID": uid.UltrasoundMultiFrameImageStorage, "Modality": "US"}
    page = doors.page()
    page.clock.install()
    line = doors.store(scan(np.stack([picture(32) for _ in range(12)]), **loop, **stated))
    page.evaluate(
        """async (source) => {
          const { Viewer } = await import("/viewer.js");
          const { Stack, values } = await import("/stack.js");
          const slices = Array.from({ length: 12 }, (_, at) => ({ source, frame: at + 1 }));
          await Promise.all(slices.map(values));
          window.viewer = new Viewer("Loop", null);
          document.body.append(viewer.element);
          const shown = new Promise((resolve) => viewer.on("Picture", resolve));
          viewer.start(slices[0]);
          viewer.setStack(new Stack(slices));
          viewer.wake();
          await shown;
          window.steps = 0;
          let last = 0;
          viewer.on("Scroll", ({ index }) => {
            steps += (index - last + 12) % 12;
            last = index;
          });
        }""",
        f"files/{line['file_id']}",
    )
    page.clock.pause_at(page.evaluate("Date.now()") / 1000 + 60)
    page.evaluate("viewer.play(true)")
    page.clock.run_for(4000)
    assert page.evaluate("steps") == pytest.approx(4 * steps, abs=3)


def with_new_uid(file, number):
    """Many real files are one instance in several transfer syntaxes."""
    old = pydicom.dcmread(file, stop_before_pixels=True).get("SOPInstanceUID", "").encode()
    return file.read_bytes().replace(old, old[:-5] + b"%05d" % (10000 + number)) if old else b""


def own_window(frame):
    """The window that the archive has chosen, as linear-exact."""
    step = frame["window_function"] == "linear"
    return frame["window_center"] - step / 2, frame["window_width"] - step


def references(file, index, window):
    """Yields the name and the picture of each program that can decode the file."""
    one = pydicom.dcmread(file)
    with contextlib.suppress(RuntimeError, ValueError):
        yield "pydicom", by_pydicom(one, index, window)
    options = ["+Wi", "1"] if "WindowCenter" in one else []
    if window:
        options = ["+Ww", str(window[0] + 0.5), str(window[1] + 1)]
    if (right := by_dcmtk(file, index, *options)) is not None:
        yield "DCMTK", right


def errors_of(rendered, on_page, right):
    """The references keep oblong pixels, which DICOMweb makes square."""
    return difference(rendered, stretched(right, like=rendered)), difference(on_page, right)


@pytest.mark.timeout(3600)
def test_real_files_agree_with_pydicom_or_dcmtk(doors, blank_page, data):
    """Without a window in the file, the references get the archive's."""
    folder = doors.lab.folder()
    files = real_files(data)
    for number, file in enumerate(files):
        (folder / f"{number}.dcm").write_bytes(with_new_uid(file, number))
    counts, faults = collections.Counter(), []
    for line in doors.cluster.command("upload", folder, check=False, seconds=1800):
        if line.get("type") != "file":
            continue
        file = Path(line["path"])
        name = files[int(file.stem)].relative_to(data)
        answer = line.get("file_id") and doors.api.get(f"files/{line['file_id']}/values")
        if not answer or not answer.is_success:
            print(f"  no picture: {name}")
            with contextlib.suppress(Exception):
                pydicom.pixels.pixel_array(file)
                faults.append(f"{name}: only pydicom can show it")
            continue
        frame, one = json.loads(answer.headers["Frame"]), pydicom.dcmread(file)
        index = frame["frame"] - 1
        has_window = frame["channels"] == 3 or frame["table"] or "Window Center" in str(one)
        ours = doors.rendered(one, index), by_page(blank_page, line["file_id"], index)
        errors = {}
        for judge, right in references(file, index, None if has_window else own_window(frame)):
            errors[judge] = errors_of(*ours, right)
            if max(errors[judge]) <= 1:
                counts[judge, "the file's window" if has_window else "the archive's window"] += 1
                break
        else:
            faults.append(f"{name}: DICOMweb and page differ by {errors}")
    print(
        *(f"  {count} agree with {key[0]}, by {key[1]}" for key, count in counts.items()), sep="\n"
    )
    assert counts and not faults, "\n".join(faults)

"""A cluster with cases, a login provider and a browser."""

import functools

import numpy as np
import pydicom
import sfmedir
from playwright.sync_api import expect
from pydicom.uid import CTImageStorage, ExplicitVRLittleEndian, generate_uid

from cluster.lab.harness import wait_for
from cluster.lab.page.provider import CLIENT_SECRET, Provider

SECONDS = 120
REPORT = "Calcified plaque in the aorta. No nodule."


def write_ct(path, patient, number, side=96, **attributes):
    """A synthetic slice with air, lung, soft tissue, bone and noise."""
    y, x = np.mgrid[-1:1:side * 1j, -1:1:side * 1j]
    random = np.random.default_rng([patient, number])
    units = np.where(x ** 2 + (1.3 * y) ** 2 < 0.8, 40, -1000) + random.integers(-20, 20, x.shape)
    lung = 0.04 + number % 60 / 2000 + patient % 7 / 500
    units[(abs(x) - 0.4) ** 2 + (0.6 * y) ** 2 < lung] -= 850
    units[x ** 2 + (y - 0.4) ** 2 < 0.012] += 900
    scan = pydicom.Dataset()
    scan.file_meta = pydicom.dataset.FileMetaDataset()
    scan.file_meta.TransferSyntaxUID = ExplicitVRLittleEndian
    scan.update({
        "SOPClassUID": CTImageStorage, "SOPInstanceUID": generate_uid(), "Modality": "CT",
        "PatientID": f"CT-{patient}", "PatientName": f"Example^{patient}", "PatientSex": "F",
        "PatientAge": "061Y", "StudyDate": "20200304", "AccessionNumber": f"C{patient}",
        "StudyInstanceUID": f"2.25.1{patient}", "SeriesInstanceUID": f"2.25.2{patient}",
        "BodyPartExamined": "CHEST", "SeriesDescription": "Thorax", "InstanceNumber": number + 1,
        "ImageOrientationPatient": [1, 0, 0, 0, 1, 0], "ImagePositionPatient": [0, 0, number],
        "PixelSpacing": [1, 1], "RescaleIntercept": -1024, "RescaleSlope": 1,
        "WindowCenter": -600, "WindowWidth": 1500, "Rows": side, "Columns": side,
        "SamplesPerPixel": 1, "PhotometricInterpretation": "MONOCHROME2", "BitsAllocated": 16,
        "BitsStored": 12, "HighBit": 11, "PixelRepresentation": 0,
        "PixelData": (units + 1024).astype("<u2").tobytes(),
    } | attributes)
    path.parent.mkdir(parents=True, exist_ok=True)
    scan.save_as(path, enforce_file_format=True)
    return path


class Hospital:
    """`query` is a slice of the whole CT series under another patient. It is not stored."""

    def __init__(self, lab, browser, options, *cluster_options, **tables):
        self.lab = lab
        self.browser = browser
        self.options = options
        self.folder = lab.folder()
        self.cluster = lab.cluster("--slaves", 4, *cluster_options, **tables)
        self.session = self.cluster.session
        self.url = self.link().split("/#")[0]
        self._script_errors = []
        self._contexts = []
        expect.set_options(timeout=1000 * SECONDS)

    @functools.cached_property
    def query(self):
        """Stores the cases at its first use."""
        self.store_phantoms(8)
        series = self.options.series or self.folder / "ct1"
        for patient, count in [(1, 64), (2, 2), (3, 2)]:
            for number in range(count):
                write_ct(self.folder / f"ct{patient}/{number}.dcm", patient, number)
        others = [self.options.data] if self.options.data else self.folder.glob("ct[23]")
        slices = sorted(filter(pydicom.misc.is_dicom, series.iterdir()))
        scan = pydicom.dcmread(slices[len(slices) // 2])
        self.series = series
        self.series_uid = scan.SeriesInstanceUID
        self.cluster.command("upload", series, *others, "--wait", check=False)
        self.cluster.command("label", self.series_uid, f"report={REPORT}")
        scan.PatientID, scan.StudyInstanceUID = "QUERY", generate_uid()
        # A copy would reveal the patient, whom the page then leaves out.
        scan.PixelData = np.roll(scan.pixel_array, scan.Rows // 12, axis=0)[:, ::-1].tobytes()
        scan.save_as(self.folder / "query.dcm")
        return self.folder / "query.dcm"

    def store_phantoms(self, count):
        archive = self.folder / "phantoms"
        self.cluster.sfmedir("dev", "phantom", "--archive", "--out", archive, "--count", count)
        self.cluster.command("upload", archive, "--wait")
        self.cluster.command("label", "--import", archive / "labels.csv")

    @functools.cached_property
    def provider(self):
        provider = Provider(self.lab, self.url)
        (self.folder / "secret").write_text(CLIENT_SECRET + "\n")
        self.cluster.command(
            "admin", "web", "admit", provider.issuer, "--client", "sfmedir", "--claim", "groups",
            "--reader", "radiology", "--uploader", "radiology", "--scopes", "",
            "--secret-file", self.folder / "secret")
        return provider

    def link(self, config=None):
        return self.cluster.command("login", "--browser", config=config)[0]["link"]

    def page(self, width=1600, logged_in=True, **options):
        """A new browser profile."""
        context = self.browser.new_context(
            viewport={"width": width, "height": 1000 if width > 1000 else 1180}, **options)
        context.set_default_timeout(1000 * SECONDS)
        context.on("weberror", lambda error: (
            "//localhost" in error.page.url or self._script_errors.append(str(error.error))))
        self._contexts.append(context)
        page = context.new_page()
        page.goto(self.link() if logged_in else self.url)
        expect(page.locator("#logout" if logged_in else ".login")).to_be_visible()
        return page

    def close_pages(self, screenshot):
        """Returns the errors of their scripts."""
        for number, context in enumerate(self._contexts):
            if screenshot and context.pages:
                context.pages[0].screenshot(path=self.options.out / f"{screenshot}-{number}.png")
            context.close()
        self._contexts.clear()
        errors = self._script_errors
        self._script_errors = []
        return errors

    def token(self, roles=("reader", "uploader")):
        return self.cluster.token(roles)[1]

    @functools.cached_property
    def db(self):
        return sfmedir.connect(self.url, self.token())


def drop(page, *paths):
    """Drops files or folders on the page, as the operating system does."""
    session = page.context.new_cdp_session(page)
    data = {"items": [], "files": [str(path) for path in paths], "dragOperationsMask": 1}
    for kind in ["dragEnter", "dragOver", "drop"]:
        session.send("Input.dispatchDragEvent", {"type": kind, "x": 400, "y": 400, "data": data})
    session.detach()


def press(page, name):
    page.get_by_role("button", name=name, exact=True).last.click()


def settle(page):
    """Waits until nothing on the screen is loading."""
    expect(page.locator(".spinner")).to_have_count(0)
    wait_for("the thumbnails", lambda: not page.evaluate("""() =>
      [...document.querySelectorAll('[aria-busy=true]')].some((node) => {
        const box = node.getBoundingClientRect();
        return box.top < innerHeight && box.bottom > 0 && box.left < innerWidth && box.right > 0;
      })"""))
    page.evaluate("new Promise(requestAnimationFrame)")


def search_with(page, path):
    drop(page, path)
    press(page, "Find similar cases")
    expect(page.locator(".strip .card").first).to_be_visible()
    settle(page)


def type_at(page, selector, *keys):
    """Reaches a control with the Tab key, and presses keys there."""
    target = page.locator(selector).first
    expect(target).to_be_visible()
    next_key = """node => node === document.activeElement ? "" :
      node.compareDocumentPosition(document.activeElement) & 2 ? "Tab" : "Shift+Tab"
    """
    for _ in range(1000):
        if not (step := target.evaluate(next_key)):
            break
        page.keyboard.press(step)
    else:
        raise AssertionError(f"Tab does not reach {selector}")
    for key in keys:
        page.keyboard.press(key)

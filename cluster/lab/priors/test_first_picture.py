"""The time to a prior's first picture, beside OHIF with a local Orthanc. SERIES is a real CT."""

import json
import statistics

import pytest
from playwright.sync_api import expect

from cluster.lab.bench.doors.sides import Orthanc
from cluster.lab.dicom.objects import encoded
from cluster.lab.dicom.ohif import serve_ohif
from cluster.lab.dicom.sites import Sites
from cluster.lab.harness import free_port, run, wait_for
from cluster.lab.priors import scans
from cluster.lab.viewing.wan import Wan

ROUNDS = 3
DELAY_SECONDS = 0.04
GOAL = 0.5
# Clicks an element. Returns the seconds until the last of so many canvases has shades of grey.
TIME = """async ([element, selector, count]) => {
  const probe = new OffscreenCanvas(16, 16).getContext("2d", { willReadFrequently: true });
  const start = performance.now();
  element.click();
  for (;;) {
    await new Promise(requestAnimationFrame);
    const canvas = document.querySelectorAll(selector)[count - 1];
    if (!canvas?.width || !canvas.height) continue;
    probe.drawImage(canvas, 0, 0, 16, 16);
    const reds = probe.getImageData(0, 0, 16, 16).data.filter((_, at) => at % 4 === 0);
    if (new Set(reds).size > 20) return (performance.now() - start) / 1000;
  }
}"""


def ohif_settings(root):
    source = {"qidoRoot": root, "wadoRoot": root, "imageRendering": "wadors"}
    source |= {"thumbnailRendering": "wadors", "enableStudyLazyLoad": True}
    namespace = "@ohif/extension-default.dataSourcesModule.dicomweb"
    settings = {
        "routerBasename": "/ohif/",
        "showStudyList": True,
        "extensions": [],
        "modes": [],
        "investigationalUseDialog": {"option": "never"},
        "defaultDataSourceName": "orthanc",
        "dataSources": [{"namespace": namespace, "sourceName": "orthanc", "configuration": source}],
    }
    return f"window.config = {json.dumps(settings)};"


def visit(volume, number, date):
    who = {"PatientID": f"P{number}", "PatientName": f"Patient^Number{number}"}
    return scans.series(volume, StudyDate=date, BodyPartExamined="CHEST", **who)


def cache_bytes(sites):
    counted = run("du", "--bytes", "--summarize", sites.cluster.folder / "state/mu-1", check=False)
    return int(counted.stdout.split()[0])


def time_ohif(page, address, number):
    """The application has started, and lists the study."""
    page.goto(f"{address}?mrn=P{number}")
    page.get_by_text(f"P{number}", exact=True).first.click()
    button = page.get_by_role("button", name="Basic Viewer").element_handle()
    return page.evaluate(TIME, [button, "[data-cy=viewport-pane] canvas", 1])


def time_page(page, address, patient):
    """The page shows the patient's time line. Both series load, and the prior's picture counts."""
    page.goto("about:blank")
    page.goto(f"{address}#patient/{patient}")
    link = page.get_by_role("link", name="Compare with prior").element_handle()
    return page.evaluate(TIME, [link, ".viewer canvas", 2])


def test_a_prior_appears_in_half_of_the_time_of_ohif(lab, options, chromium):
    volume = scans.from_dicom(options.series or pytest.skip("needs a real CT: set SERIES"))
    sites, orthanc = Sites(lab, mu="arrival_bytes = 0"), Orthanc(lab, free_port())
    for number in range(ROUNDS):
        prior = visit(volume, number, "20250301")
        ids = sites.upload(prior)
        # An object that has lost a file is no arrival, although it was stored a moment ago.
        lost = {*ids[::40], ids[-1]}
        sites.python.remove(lost)
        for one in prior:
            orthanc.request("POST", "instances", body=encoded(one))
    # The priors are only in the clouds, and the daemon fetches arrivals from now on.
    settings = sites.cluster.folder / "config/mu-1.toml"
    settings.write_text(settings.read_text().replace("arrival_bytes = 0", ""))
    series_bytes = 2 * volume.values.size
    wan = Wan(lab, sites.cluster)

    # OHIF and Orthanc have two origins here.
    browser = chromium(
        "--use-angle=swiftshader", "--enable-unsafe-swiftshader", "--disable-web-security"
    )
    lab.callback(browser.close)
    context = browser.new_context(viewport={"width": 1600, "height": 950})
    context.set_default_timeout(180_000)
    page = context.new_page()
    link = sites.cluster.command("login", "--browser")[0]["link"]
    page.goto(link)
    expect(page.locator("#logout")).to_be_visible()
    wan.hospital.seconds = DELAY_SECONDS
    ours = []
    for number in range(ROUNDS):
        cached = cache_bytes(sites)
        assert cached < (2 * number + 0.1) * series_bytes, "the prior is in the cache too early"
        sites.upload(visit(volume, number, "20260301"))
        enough = cached + (2 - len(lost) / len(ids)) * series_bytes
        wait_for("both series in the cache", lambda n=enough: cache_bytes(sites) > n, pause=1)
        patient = sites.api("GET", f"cases?patient=P{number}")["cases"][0]["patient_id"]
        ours.append(time_page(page, link.split("#")[0], patient))
    sites.cluster.dev("down")
    address = serve_ohif(lab, ohif_settings(orthanc.root))
    # The first round loads the code of OHIF's viewer.
    theirs = [time_ohif(page, address, number) for number in (0, *range(ROUNDS))][1:]
    page.screenshot(path=options.out / "priors-ohif.png")
    ratio = statistics.median(ours) / statistics.median(theirs)
    print("  the page:", *(f"{one:.2f}" for one in ours), end=" s; ")
    print("OHIF:", *(f"{one:.2f}" for one in theirs), f"s; ratio {ratio:.2f}, goal {GOAL}")
    assert ratio <= GOAL

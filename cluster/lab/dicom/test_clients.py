"""The programs of docs/use/dicomweb.md, set up with the texts of that page."""

import contextlib
import json
import os
import re
import sys
from pathlib import Path

import httpx
import pydicom
import pytest
from playwright.sync_api import expect

from cluster.lab.dicom import web
from cluster.lab.dicom.objects import decoded, encoded, patient, scan
from cluster.lab.dicom.ohif import serve_ohif
from cluster.lab.harness import HOST, ROOT, run, wait_for
from cluster.lab.harness.orthanc import start_orthanc


def _documented(language, sites):
    """The block of the page in this language, with the address and the token of this cluster."""
    page = (ROOT / "docs/use/dicomweb.md").read_text()
    block = re.search(f"```{language}\n(.*?)```", page, re.DOTALL)[1]
    root, token = sites.home
    site = root.removesuffix("/dicomweb")
    return block.replace("https://cases.example.org", site).replace("YOUR-TOKEN", token)


@pytest.fixture
def files(sites, options):
    """The paths of the slices of a CT."""
    if not options.series:
        same = patient() | {"ImageOrientationPatient": [1, 0, 0, 0, 1, 0], "PixelSpacing": [1, 1]}
        return sites.write([scan(**same, InstanceNumber=n + 1, ImagePositionPatient=[0, 0, n])
                            for n in range(40)])
    return web.real_files(options.series)


@pytest.mark.short
def test_the_example_in_python_stores_and_fetches_a_scan(sites):
    [file] = sites.write({"scan.dcm": scan(PatientID="4711")})
    done = run(sys.executable, "-c", _documented("python", sites), cwd=file.parent,
               environment={"SFMEDIR_TOKEN": sites.home[1], "no_proxy": HOST})
    assert "(64, 64)" in done.stdout, done


@pytest.fixture
def orthanc(lab, sites):
    """A client of its REST API."""
    trust = {"HttpsCACertificates": os.environ.get("SSL_CERT_FILE", "")}
    _, url = start_orthanc(lab, lab.folder(), json.loads(_documented("json", sites)) | trust)
    return httpx.Client(base_url=url, trust_env=False, timeout=600)


@pytest.mark.short
def test_orthanc_sends_a_study_and_fetches_it_back(sites, orthanc, files, options):
    client = orthanc
    same = patient()
    objects = [pydicom.dcmread(file) for file in files[:30 if options.series else 3]]
    for one in objects:
        one.update(same | {"SOPInstanceUID": pydicom.uid.generate_uid()})
        study = client.post("instances", content=encoded(one)).json()["ParentStudy"]
    send, fetch = _documented("sh", sites).replace("\\\n", "").splitlines()

    def follow(line):
        line = line.replace("http://localhost:8042", str(client.base_url))
        line = line.replace("ORTHANC-ID", study).replace("STUDY-UID", same["StudyInstanceUID"])
        run("sh", "-c", line, seconds=600, environment={"no_proxy": HOST})

    follow(send)
    client.delete(f"studies/{study}").raise_for_status()
    follow(fetch)
    back = [decoded(client.get(f"instances/{one}/file").content)
            for one in client.get("instances").json()]
    # pydicom does not write group lengths.
    sent = [decoded(encoded(one)) for one in objects]
    assert {one.SOPInstanceUID: one for one in back} == {one.SOPInstanceUID: one for one in sent}
    print(f"  Orthanc has sent {len(objects)} slices, and has fetched them back with equal values")


def _slave_bytes(sites):
    pids = [pid for node, pid in sites.cluster.pids().items() if node.startswith("scs")]
    return sum(int(Path(f"/proc/{pid}/io").read_text().split()[1]) for pid in pids)


def test_metadata_reads_a_small_part_of_a_series(sites, files, options):
    sites.run("upload", *files)
    url = "studies/{}/series/{}/metadata".format(*web.uids(pydicom.dcmread(files[0])))
    client, before = web.http(*sites.home), _slave_bytes(sites)
    assert len(client.get(url).json()) == len(files)
    read, size = _slave_bytes(sites) - before, sum(file.stat().st_size for file in files)
    print(f"  the slaves have read {read / 1e6:.2f} MB for {size / 1e6:.0f} MB")
    if not options.series:
        pytest.skip("the metadata is complete, but its cost counts only for a real CT: set SERIES")
    assert read < size / 20


@pytest.fixture
def ohif(lab, sites):
    """The viewer's address. Only app-config.js is changed."""
    return serve_ohif(lab, _documented("js", sites))


def test_ohif_opens_by_a_link_and_scrolls_a_series(lab, sites, ohif, files, chromium, options):
    sites.run("upload", *files)
    one, failed = pydicom.dcmread(files[0]), []
    # Public series have slices that are cut off.
    damaged = [line["dicom"]["instance_uid"] for line in sites.lines("file", "ls", "--all")
               if "damage" in line]
    browser = chromium("--use-angle=swiftshader", "--enable-unsafe-swiftshader")
    lab.callback(browser.close)
    expect.set_options(timeout=180_000)
    sites.cluster.set("web-1", viewer_url=ohif)
    context = browser.new_context(viewport={"width": 1400, "height": 900})
    context.set_default_timeout(180_000)
    home = context.new_page()
    home.goto(link := sites.cluster.command("login", "--browser")[0]["link"])
    expect(home.locator("#logout")).to_be_visible()
    study = sites.python.cases(uid=one.StudyInstanceUID).study_id[0]
    home.goto(f"{link.split('#')[0]}#study/{study}")
    with context.expect_page() as opened:
        home.get_by_role("button", name="Open in OHIF").click()
    page = opened.value
    lab.callback(lambda: page.screenshot(path=options.out / "ohif-series.png"))
    page.on("response", lambda answer: "/dicomweb/" in answer.url and answer.status >= 400
            and not any(uid in answer.url for uid in damaged)
            and failed.append((answer.status, answer.url)))
    expect(page.locator("[data-cy=viewport-pane]")).to_contain_text(re.compile(r"\(1/\d+\)"))
    assert "login" not in page.url
    home.screenshot(path=options.out / "ohif-link.png")
    page.goto(ohif)
    expect(page.locator("[data-cy^=studyRow]").first).to_be_visible()
    page.screenshot(path=options.out / "ohif-studies.png")
    page.locator("[data-cy=input-mrn]").fill(one.PatientID)
    expect(page.locator("[data-cy^=studyRow]")).to_have_count(1)
    page.get_by_text(one.PatientID, exact=True).first.click()
    page.get_by_role("button", name="Basic Viewer").click()
    viewport = page.locator("[data-cy=viewport-pane]")
    expect(viewport).to_contain_text(re.compile(r"\(1/\d+\)"))
    page.get_by_text("Confirm and Hide").click()
    with contextlib.suppress(Exception):
        page.get_by_text("Skip all").click(timeout=10_000)
    viewport.hover(force=True)
    pictures = set()

    def drawn():
        return viewport.locator("canvas").evaluate("(canvas) => canvas.toDataURL()")

    for number in range(2, 32):
        page.mouse.wheel(0, 100)
        expect(viewport).to_contain_text(f"({number}/")
        if number % 10 == 0:
            pictures.add(wait_for(
                f"the picture of slice {number}", drawn, until=lambda new: new not in pictures))
    assert not failed

"""The summary picture that a PACS gets, and its link to the page."""

import subprocess

import pydicom
from hospital import settle
from PIL import Image
from playwright.sync_api import expect
from provider import listens, wait_until

GATEWAY_PORT, PACS_PORT = 11112, 4242


def link(hospital):
    """The picture has the link only as pixels, so its id comes from the user's folder."""
    query, answers = hospital.query, hospital.folder / "answers"
    answers.mkdir()

    def kept():
        return {path.name.split(".")[0] for path in
                (hospital.cluster.folder / "state/mu-1").rglob("queries/*")}

    before = kept()
    scan = pydicom.dcmread(query)
    scan.PatientID = "FROM-PACS"
    scan.save_as(hospital.folder / "from-pacs.dcm")
    pacs = subprocess.Popen(["storescp", "-aet", "PACS", str(PACS_PORT)], cwd=answers)
    try:
        wait_until("the PACS", lambda: listens(PACS_PORT))
        subprocess.run(
            ["storescu", "-aec", "SIMILAR", "127.0.0.1", str(GATEWAY_PORT),
             hospital.folder / "from-pacs.dcm"], check=True, timeout=120)
        wait_until("the answer", lambda: any(answers.iterdir()))
        [search] = kept() - before
        page = hospital.page()
        page.goto(f"{hospital.url}/#q/{search}")
        expect(page.locator(".strip .card").first).to_be_visible()
        settle(page)
    finally:
        pacs.kill()
        pacs.wait()
    picture = pydicom.dcmread(next(answers.iterdir())).pixel_array
    Image.fromarray(picture).save(hospital.options.out / "summary.png")
    print(f"  summary.png must name {hospital.url}/#q/{search}")

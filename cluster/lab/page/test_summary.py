"""The summary picture that a PACS gets, and its link to the page."""

import pydicom
from PIL import Image
from playwright.sync_api import expect

from cluster.lab.harness import listens, wait_for
from cluster.lab.pacs.gateway import dcmtk
from cluster.lab.page.hospital import settle

GATEWAY_PORT, PACS_PORT = 11112, 4242


def test_the_link_of_a_summary_picture_opens_its_search(lab, new_hospital):
    """The picture has the link only as pixels, so its id comes from the user's folder."""
    hospital = new_hospital("--pacs")
    query = hospital.query
    answers = lab.folder()

    def kept():
        return {path.name.split(".")[0] for path in
                (hospital.cluster.folder / "state/mu-1").rglob("queries/*")}

    before = kept()
    scan = pydicom.dcmread(query)
    scan.PatientID = "FROM-PACS"
    scan.save_as(hospital.folder / "from-pacs.dcm")
    lab.start("/usr/bin/storescp", "-aet", "PACS", PACS_PORT, cwd=answers,
              ready=lambda: listens(PACS_PORT))
    dcmtk("storescu", GATEWAY_PORT, hospital.folder / "from-pacs.dcm", title="SIMILAR")
    wait_for("the answer", lambda: any(answers.iterdir()))
    [search] = kept() - before
    page = hospital.page()
    page.goto(f"{hospital.url}/#q/{search}")
    expect(page.locator(".strip .card").first).to_be_visible()
    settle(page)
    picture = pydicom.dcmread(next(answers.iterdir())).pixel_array
    Image.fromarray(picture).save(hospital.options.out / "summary.png")
    print(f"  summary.png must name {hospital.url}/#q/{search}")

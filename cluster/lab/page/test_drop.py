"""Folders that a reader drops on the page."""

import numpy as np
import pydicom
from PIL import Image
from playwright.sync_api import expect

from cluster.lab.page.hospital import drop, press, search_with, write_ct


def test_a_patients_cd_is_stored_without_its_copies_and_searched_by_its_middle(new_hospital):
    hospital = new_hospital()
    top = hospital.folder / "cd"
    # The middle name belongs to the outermost slice.
    paths = {depth: write_ct(top / f"DICOM/IM{name}", 300, 20 * depth)
             for name, depth in enumerate([2, 1, 0, 3, 4])}
    (top / "DICOMDIR").write_bytes(b"an index")
    (top / "prior.zip").write_bytes(b"PK\3\4" + bytes(8 << 20))
    (top / "cut.dcm").write_bytes(write_ct(top / "cut.dcm", 301, 0).read_bytes()[:-100])
    Image.fromarray(np.uint8(pydicom.dcmread(paths[2]).pixel_array // 8)).save(top / "copy.jpg")
    page = hospital.page()
    drop(page, top)
    press(page, "Store")
    expect(page.locator(".summary")).to_have_text(
        "5 stored · 2 no picture · 1 damaged · 1 failed")
    page.screenshot(path=hospital.options.out / "upload-cd.png")
    press(page, "Done")
    # The page ignores a drop until the dialog is gone.
    expect(page.locator("dialog")).to_have_count(0)
    drop(page, top)
    with page.expect_response("**/api/queries") as answer:
        press(page, "Find similar cases")
    query = {"queries": [{"query": answer.value.json()["id"]}]}
    [first] = hospital.session(hospital.link()).post("search", json=query).json()["searches"]
    assert first["results"][0]["slice"] == 3


def test_the_undo_of_an_upload_counts_all_its_cases_first(hospital):
    top = hospital.folder / "regretted"
    for patient, number in [(310, 0), (311, 0), (311, 1)]:
        write_ct(top / f"{patient}-{number}.dcm", patient, number)
    patients = ["CT-310", "CT-311"]
    page = hospital.page()
    effects = page.locator(".effects")
    drop(page, top)
    press(page, "Store")
    press(page, "Undo…")
    expect(effects).to_contain_text("This removes 3 files of 2 series.")
    page.screenshot(path=hospital.options.out / "upload-undo.png")
    press(page, "Cancel")
    assert len(hospital.db.cases(patient=patients)) == 2

    other = hospital.page()
    other.goto(f"{hospital.url}/#case/{hospital.db.cases(patient='CT-310').id.iloc[0]}")
    press(other, "History")
    expect(other.locator("dialog")).to_contain_text("stored 1 file")
    press(other, "Undo…")
    expect(other.locator(".effects")).to_contain_text("This removes 3 files of 2 series.")

    press(page, "Undo…")
    press(page, "Undo")
    expect(page.locator("#notice")).to_contain_text("Undone")
    expect(page.locator("dialog")).to_have_count(0)
    assert hospital.db.cases(patient=patients).empty


def test_store_counts_only_the_cases_that_the_library_lists(hospital):
    top = hospital.folder / "with-localizer"
    write_ct(top / "slice.dcm", 312, 0)
    write_ct(top / "localizer.dcm", 312, 1, SeriesInstanceUID="2.25.3312",
             ImageType=["ORIGINAL", "PRIMARY", "LOCALIZER"])
    page = hospital.page()
    drop(page, top)
    press(page, "Store")
    expect(page.locator(".totals")).to_contain_text(
        "1 patient, 1 study, 1 case, 2 files. The library leaves out 1 further series")
    page.screenshot(path=hospital.options.out / "upload-localizer.png")
    command = page.locator(".totals").inner_text().split()[-1]
    press(page, "Done")
    page.goto(f"{hospital.url}/#library?find=CT-312")
    expect(page.locator("h1")).to_have_text("1 case")
    hospital.db.undo(command)


def test_a_search_names_the_pictures_without_a_modality(hospital):
    page = hospital.page()
    search_with(page, hospital.query)
    expect(page.get_by_text("Compared only with")).to_contain_text("no modality, such as JPEG")

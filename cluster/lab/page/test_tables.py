"""Tables on the page: the preview of an import, and cohorts."""

import pytest
from playwright.sync_api import expect

from cluster.lab.page.hospital import drop, press, write_ct


@pytest.fixture
def folder(hospital, lab):
    """Has the stored files of two patients."""
    folder = lab.folder()
    for patient in (81, 82):
        write_ct(folder / f"scans/{patient}.dcm", patient, 0)
    uploaded = hospital.cluster.command("upload", folder)[-1]
    yield folder
    hospital.cluster.command("undo", uploaded["command_id"], "--yes")


def values(hospital, key):
    cases = hospital.db.cases(patient=["CT-81", "CT-82"]).sort_values("patient")
    return list(cases[key].fillna("")) if key in cases else []


def shoot(hospital, page, name):
    page.screenshot(path=hospital.options.out / f"table-{name}.png")


@pytest.mark.short
def test_an_import_first_shows_what_it_will_change(hospital, folder):
    hospital.cluster.command("label", "C81", "finding=ganglion")
    table = "Knees\nAccession;Finding;Grade\nC81;<b>Ödem</b>;NA\nC82;cyst;2\nC99;tear;1\n"
    (folder / "knees.csv").write_bytes(table.encode("cp1252"))
    page = hospital.page()
    drop(page, folder / "knees.csv")
    dialog = page.locator("dialog")
    expect(dialog.get_by_role("alert")).to_contain_text("Line 3: the text is not in the character")
    page.get_by_label("Character set").fill("windows-1252")
    page.keyboard.press("Enter")
    expect(dialog).to_contain_text("finding=<b>Ödem</b>Replaces finding=ganglion")
    expect(dialog).to_contain_text("no stored study has the accession number C99")
    expect(dialog).to_contain_text("'NA' counts as an empty cell")
    shoot(hospital, page, "preview")
    assert values(hospital, "finding") == ["ganglion", ""]
    press(page, "Import 2 rows")
    expect(page.locator("#notice")).to_contain_text("Imported 2 rows; 1 row not imported.")
    assert values(hospital, "finding") == ["<b>Ödem</b>", "cyst"]
    press(page, "Undo")
    expect(page.locator("#notice")).to_contain_text("Undone")
    assert values(hospital, "finding") == ["ganglion", ""]


def test_an_ambiguous_table_cannot_be_imported(hospital, folder):
    (folder / "t.csv").write_text("accession,patient_id,side\nC81,CT-81,left\nC82,CT-81,right\n")
    page = hospital.page(width=820)
    with page.expect_file_chooser() as chooser:
        press(page, "Open a table…")
    chooser.value.set_files(folder / "t.csv")
    expect(page.locator("dialog")).to_contain_text("1 row cannot be imported")
    expect(page.get_by_role("button", name="Import 1 row")).to_be_disabled()
    shoot(hospital, page, "refused")


def test_paths_are_found_in_a_chosen_folder(hospital, folder):
    (folder / "t.csv").write_text("path,level,side\nscans\\81.dcm,series,left\n")
    page = hospital.page()
    drop(page, folder / "t.csv")
    with page.expect_file_chooser() as chooser:
        press(page, "Choose their folder…")
    chooser.value.set_files(folder)
    press(page, "Import 1 row")
    expect(page.locator("#notice")).to_contain_text("Imported 1 row.")
    assert values(hospital, "side") == ["left", ""]


def test_a_cohort_becomes_a_list(hospital, folder):
    (folder / "t.csv").write_text("Patient ID\nCT-82\nCT-99\n")
    page = hospital.page()
    drop(page, folder / "t.csv")
    expect(page.locator("dialog")).to_contain_text("1 case in 1 of 2 rows")
    shoot(hospital, page, "cohort")
    press(page, "Add to a list")
    expect(page.locator("dialog h2")).to_have_text("Add 1 case to a list")

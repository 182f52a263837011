"""The page makes its filters from the attributes that the server declares."""

from playwright.sync_api import expect

from cluster.lab.page.hospital import press, write_ct


def test_a_reader_filters_by_institution_and_by_physician(hospital, lab):
    folder = lab.folder()
    for patient, name in [(71, "Weber^Ute"), (72, "Roth^Ida")]:
        values = {"InstitutionName": "<b>North</b>", "ReferringPhysicianName": name}
        write_ct(folder / f"{patient}.dcm", patient, 0, **values)
    uploaded = hospital.cluster.command("upload", folder)[-1]
    page = hospital.page()
    page.get_by_title("<b>North</b>").click()
    expect(page.locator("h1")).to_have_text("2 cases")
    press(page, "Age, date, patient…")
    page.get_by_label("Referring physician").fill("ute weber")
    press(page, "Apply")
    expect(page.locator("h1")).to_have_text("1 case")
    expect(page.get_by_title("Weber Ute")).to_be_visible()
    hospital.cluster.command("undo", uploaded["command_id"], "--yes")

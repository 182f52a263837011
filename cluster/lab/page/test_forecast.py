"""The charts of Health, and a legal hold on the page."""

from playwright.sync_api import expect

from cluster.lab.page.hospital import press, write_ct


def test_health_draws_the_growth_and_a_held_case_says_why_it_stays(new_hospital):
    hospital = new_hospital("--masters", 1)
    for patient, modality in enumerate(["CT", "CT", "MR"]):
        write_ct(hospital.folder / f"in/{patient}.dcm", patient, 0, Modality=modality)
    hospital.cluster.command("upload", hospital.folder / "in")
    hospital.cluster.command("admin", "hold", "--patient", "CT-2", "--reason", "<b>claim</b> 7")
    page = hospital.page()
    page.locator("#select-all").check()
    press(page, "Remove")
    page.locator("dialog .primary").click()
    expect(page.locator("#notice")).to_contain_text("Removed 2 of 3 cases")
    expect(page.locator("#notice")).to_contain_text("(<b>claim</b> 7)")

    page.get_by_role("link", name="Health").click()
    expect(page.locator(".month")).to_have_count(12)
    expect(page.locator(".legend span")).to_contain_text(["MR 18."])
    expect(page.locator(".time-left")).to_contain_text("scs-4")

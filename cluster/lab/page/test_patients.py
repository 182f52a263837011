"""Staff decide on the page who is who."""

import pytest
from playwright.sync_api import expect

from cluster.lab.page.hospital import press, settle, write_ct

PEOPLE = [
    ("4711", "Albers^Anna", "19580714", "F"),
    ("4711", "Albers^Anna", "19580717", "F"),
    ("5020", "Brandt^Bernd", "19911120", "M"),
    ("5020", "<b>Conrad</b>^Clara", "19700102", "F"),
]


@pytest.mark.short
def test_staff_decide_doubts_by_keyboard_and_move_a_study(new_hospital):
    hospital = new_hospital("--masters", 1)
    for number, (id, name, born, sex) in enumerate(PEOPLE, 1):
        traits = {"PatientID": id, "PatientName": name, "PatientBirthDate": born, "PatientSex": sex}
        traits |= {"StudyDate": f"202{number}0304", "StudyDescription": "Thorax"}
        hospital.cluster.command(
            "upload", write_ct(hospital.folder / f"{number}.dcm", number, 0, **traits)
        )

    def look(name):
        for width in (820, 1600):
            page.set_viewport_size({"width": width, "height": 1000})
            settle(page)
            assert page.evaluate("document.documentElement.scrollWidth") <= width
            page.screenshot(path=hospital.options.out / f"patients-{name}-{width}.png")

    page = hospital.page()
    count, cards = page.locator("#doubt-count"), page.locator(".doubt")
    expect(count).to_have_text("2")
    page.locator("#to-patients").click()
    anna = cards.filter(has_text="Albers")
    expect(anna.locator("mark")).to_have_text(["17", "14"])
    expect(cards.filter(has_text="Brandt")).to_contain_text("<b>Conrad</b>, Clara")
    expect(cards.first).to_be_focused()
    look("doubts")
    if "Albers" not in cards.first.inner_text():
        page.keyboard.press("j")
    page.keyboard.press("s")
    expect(anna.locator("mark")).to_have_text(["14", "17"])
    page.keyboard.press("o")
    expect(count).to_have_text("1")
    expect(page.locator("#notice")).to_contain_text("one person")
    expect(cards.first).to_be_focused()
    page.keyboard.press("d")
    expect(page.locator("main")).to_contain_text("No decision waits")
    look("decided")
    page.keyboard.press("Control+z")
    expect(cards).to_contain_text(["Brandt"])
    assert len(hospital.db.patients.show("4711")) == 2

    cards.get_by_role("link", name="CT · Thorax").last.click()
    expect(page.locator("h1")).to_have_text("Brandt, Bernd")
    press(page, "Move to another patient…")
    page.keyboard.type("alb")
    page.get_by_label("Albers, Anna").check()
    look("move")
    press(page, "Move")
    expect(page.locator("h1")).to_have_text("Albers, Anna")
    assert list(hospital.db.patients.show("4711").birth_date) == ["19580714"] * 3


def test_a_study_in_doubt_has_a_banner_until_staff_decide(new_hospital):
    hospital = new_hospital("--masters", 1)
    for number, (id, name, born, sex) in enumerate([PEOPLE[0], PEOPLE[0], PEOPLE[2]], 1):
        traits = {"PatientID": id, "PatientName": name, "PatientBirthDate": born, "PatientSex": sex}
        hospital.cluster.command(
            "upload", write_ct(hospital.folder / f"{number}.dcm", number, 0, **traits)
        )
    study = hospital.db.patients.show("4711").study_id[0]
    hospital.cluster.command("label", study, "report=A lesion of 5 mm.")
    hospital.db.patients.move(study, to="5020")

    page = hospital.page()
    expect(page.locator("#doubt-count")).to_have_text("1")
    page.evaluate(f"location.hash = 'study/{study}'")
    expect(page.locator(".in-doubt")).to_contain_text("about another patient")
    page.screenshot(path=hospital.options.out / "patients-banner.png")
    page.locator(".in-doubt").get_by_role("link", name="Decide").click()
    card = page.locator(".doubt")
    expect(card).to_contain_text("A lesion of 5 mm.")
    expect(card).to_be_focused()
    page.screenshot(path=hospital.options.out / "patients-study-in-doubt.png")
    page.keyboard.press("r")
    expect(page.locator("main")).to_contain_text("No decision waits")

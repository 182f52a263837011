"""Staff review on the page what leaves without names."""

import numpy as np
import pydicom
import pytest
from playwright.sync_api import expect

import sfmedir
from cluster.lab.harness import wait_for
from cluster.lab.page.hospital import press, settle, type_at, write_ct

DEVICE = "<img src=x> Sono"
DIAGNOSIS = "<b>Zwackelmann</b> lesion"
ULTRASOUND = {"SOPClassUID": "1.2.840.10008.5.1.4.1.1.6.1", "Modality": "US"}


def upload(hospital, patient):
    db = hospital.db
    path = hospital.folder / f"{patient}.dcm"
    write_ct(path, patient, 0, side=100, ManufacturerModelName=DEVICE, **ULTRASOUND)
    stored = hospital.cluster.command("upload", path, "--label", f"diagnosis={DIAGNOSIS}")[0]
    wait_for("the check", lambda: db.review.pictures(stored["file_id"]).device_id[0])
    return stored["file_id"]


def exported(hospital, file):
    folder = hospital.lab.folder()
    [row] = hospital.db.export(file, folder, pseudonymised=True).itertuples()
    omissions = (folder / "omissions.csv").read_text()
    return pydicom.dcmread(folder / row.path).pixel_array, row.diagnosis, omissions


def look(hospital, page, name):
    for width in (820, 1600):
        page.set_viewport_size({"width": width, "height": 1000})
        settle(page)
        assert page.evaluate("document.documentElement.scrollWidth") <= width
        page.screenshot(path=hospital.options.out / f"review-{name}-{width}.png")


def decide(page, key, notice):
    page.keyboard.press(key)
    expect(page.locator("#notice")).to_contain_text(notice)
    settle(page)


def mistype_release_unpainted(page, file):
    """U asks first. It needs found text, which this cluster cannot find."""

    def with_text(route):
        answer = route.fetch().json()
        box = {"box": [2, 2, 30, 9], "frame": 0, "frame_width": 100, "frame_height": 100}
        answer["pictures"][0]["found"] = [box]
        route.fulfill(json=answer)

    page.route(f"**/review/pictures/{file}", with_text, times=1)
    page.reload()
    expect(page.locator(".stays")).to_be_visible()
    page.keyboard.press("u")
    expect(page.locator("dialog")).to_contain_text("all found text readable", timeout=20_000)
    page.keyboard.press("Enter")
    expect(page.locator("dialog")).to_have_count(0)


def test_staff_review_pictures_and_diagnoses_by_keyboard(new_hospital, monkeypatch):
    # Without the detector's weights, an ultrasound picture is held back.
    monkeypatch.setenv("SFMEDIR_TEXT_DETECTOR", "none")
    hospital = new_hospital("--masters", 1, checks_pixels=True)
    db = hospital.db
    first = upload(hospital, 1)
    page = hospital.page()
    count = page.locator("#review-count")
    expect(count).to_have_text("2")
    type_at(page, "#to-review", "Enter")
    expect(page.locator(".device h2")).to_have_text(f"US: {DEVICE}")
    expect(page.locator(".diagnoses td").first).to_have_text(DIAGNOSIS)
    look(hospital, page, "overview")
    type_at(page, ".diagnoses button")
    decide(page, "Enter", "approved")
    expect(count).to_have_text("1")

    type_at(page, ".device h2 a", "Enter")
    expect(page.locator(".gallery .card")).to_be_focused()
    page.keyboard.press("Enter")
    expect(page.locator(".stays")).to_be_visible()
    mistype_release_unpainted(page, first)
    decide(page, "r", "released")
    expect(count).to_be_hidden()
    type_at(page, "[name=scope]:checked", "ArrowUp")
    for key in ["b", "ArrowDown", "Shift+ArrowRight", "Control+ArrowRight"]:
        page.keyboard.press(key)
    decide(page, "Enter", "added a box")
    look(hospital, page, "picture")
    pixels, diagnosis, omissions = exported(hospital, first)
    original = pydicom.dcmread(hospital.folder / "1.dcm").pixel_array
    assert diagnosis == DIAGNOSIS and "diagnosis" not in omissions
    approval = db.review.approve(DIAGNOSIS, False)
    _, diagnosis, omissions = exported(hospital, first)
    assert diagnosis != DIAGNOSIS and "unlabelled,diagnosis" in omissions
    db.undo(approval)
    assert len(np.unique(pixels[2:11, 1:28])) == 1
    assert (pixels[16:] == original[16:]).all()
    later = upload(hospital, 2)
    assert [box["box"] for box in db.review.pictures(later).painted[0]] == [[1, 2, 27, 9]]

    type_at(page, ".box.is-added")
    decide(page, "Delete", "removed a box")
    expect(page.locator(".box")).to_have_count(0)
    page.keyboard.press("Control+z")
    expect(page.locator(".box.is-added")).to_have_count(1)
    decide(page, "x", "blocked")
    assert list(db.review.pictures(first).state) == ["blocked"]
    page.keyboard.press("h")
    expect(page.locator("dialog tbody tr")).to_have_count(8)
    look(hospital, page, "history")
    type_at(page, "dialog tbody button", "Enter")
    expect(page.locator("figcaption .is-painted")).to_be_visible()
    page.get_by_role("radio", name="The device").check()
    page.keyboard.press("x")
    press(page, "Block")
    expect(page.locator("figcaption .is-blocked")).to_be_visible()
    [group] = hospital.cluster.command("admin", "review")[:1]
    assert (group["blocked"], group["decision"]["verdict"]) == (2, "block")

    for roles in (["researcher"], ["researcher", "uploader"], ["reader"]):
        with pytest.raises(sfmedir.Error, match="role"):
            sfmedir.connect(hospital.url, hospital.token(roles)).review.groups()

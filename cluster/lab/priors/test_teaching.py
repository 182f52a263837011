"""Lists that keep a view, and their export as pages."""

import re

import numpy as np
import pytest
from PIL import Image
from playwright.sync_api import expect

from cluster.lab.dicom.sites import Sites
from cluster.lab.harness import wait_for
from cluster.lab.priors.test_media import MARKUP, person, slices, unpacked

LUNG = {"RescaleSlope": 1, "RescaleIntercept": -1024, "WindowCenter": -600, "WindowWidth": 1500}


@pytest.fixture(scope="module")
def clinic(shared_lab):
    return Sites(shared_lab)


def saved_list(sites, name, entries):
    made = sites.api("POST", "lists", json={"name": name})["id"]
    sites.api("PATCH", f"lists/{made}", json={"put": entries})
    return made


def drag(page, canvas, start, end):
    """Both ends are shares of the canvas."""
    box = canvas.bounding_box()
    for (x, y), press in [(start, page.mouse.down), (end, page.mouse.up)]:
        page.mouse.move(box["x"] + x * box["width"], box["y"] + y * box["height"], steps=3)
        press()


def test_the_page_keeps_slice_window_zoom_boxes_and_order(lab, clinic, chromium):
    files = clinic.upload(slices(person(), 5, **LUNG))
    [other] = clinic.upload(slices(person(), 1))
    made = saved_list(clinic, "Course", [{"id": other}])
    browser = chromium()
    page = browser.new_context(viewport={"width": 1600, "height": 1000}).new_page()
    page.goto(clinic.cluster.command("login", "--browser")[0]["link"])
    expect(page.locator("#logout")).to_be_visible()
    page.evaluate("id => location.hash = `case/${id}`", files[2])
    expect(page.locator(".slice")).to_have_text("3 of 5")
    for key in ["ArrowDown", "3", "+", "i"]:
        page.locator(".stage canvas").press(key)
    expect(page.locator(".slice")).to_have_text("4 of 5")
    page.get_by_role("button", name="Save to a list").click()
    editor = page.locator("dialog")
    expect(editor.locator(".window")).to_have_text("W 1800 L 400 · 125%")
    editor.get_by_role("button", name="Box", exact=True).click()
    drag(page, editor.locator("canvas"), (0.3, 0.3), (0.4, 0.4))
    drag(page, editor.locator("canvas"), (0.5, 0.5), (0.7, 0.7))
    editor.get_by_role("button", name="Save").click()
    expect(page.locator("#notice")).to_contain_text("Saved")

    page.evaluate("id => location.hash = `list/${id}`", made)
    page.get_by_role("button", name="Move case 2 up").click()
    expect(page.locator(".entry a").first).to_have_attribute("href", re.compile(files[3]))
    # A new note from the command line keeps the view.
    clinic.cluster.command("lists", made, "--add", files[3], "--note", "Rib fracture")
    entry = clinic.api("GET", f"lists/{made}")["entries"][0]
    view = entry["view"]
    assert (view["window"], view["zoom"], view["inverted"]) == ([400, 1800], 1.25, True)
    assert len(view["boxes"]) == 2 and entry["note"] == "Rib fracture"
    page.locator(".entry a").first.click()
    expect(page.locator(".window")).to_have_text("W 1800 L 400 · 125%")
    expect(page.locator(".slice")).to_have_text("4 of 5")
    browser.close()

    moved = Sites(lab)
    folder = lab.folder() / "site"
    clinic.cluster.command("export", folder, "--all")
    moved.cluster.command("import", folder)
    assert [one["view"] for one in moved.lines("entry", "lists", made)] == [view, None]


def test_pages_have_the_views_in_order_and_nothing_that_names_anybody(lab, clinic, chromium):
    scans = slices(person("Albers^Anna") | {"PatientAge": "067Y"}, 3, **LUNG)
    files = clinic.upload(scans)
    [plain] = clinic.upload(slices(person("Lang^Eva"), 1))
    [head] = clinic.upload(slices(person(), 1, BodyPartExamined="HEAD"))
    [stamped] = clinic.upload(slices(person(), 1, BurnedInAnnotation="YES"))
    clinic.cluster.command("label", files[0], "diagnosis=pneumonia", "report=Mrs Albers coughs.")
    view = {"window": [400, 1800], "zoom": 2, "x": 0.25, "boxes": [[10, 20, 30, 40]]}
    entries = [
        {"id": head},
        {"id": plain, "label": "Sister of Mrs ALBERS", "note": MARKUP},
        {"id": stamped},
        {"id": files[0], "view": view, "label": "Rib fracture", "note": "Seen on 1 March 2026"},
    ]
    made = saved_list(clinic, "Anna Albers and others", entries)
    file = lab.folder() / "course.zip"
    summary = clinic.cluster.command("export", file, "--list", made, "--pages")[-1]
    assert (summary["left_out_cases"], summary["left_out_notes"]) == (2, 4)
    with pytest.warns(UserWarning, match="2 cases, and 3 titles"):
        approved = clinic.python.handover.pages(made, lab.folder() / "course.zip", notes=True)
    wait_for(
        "the approval in the audit",
        lambda: f"notes of the list {made}" in str(clinic.run("admin", "audit")[1]),
    )
    for folder in [unpacked(lab, file), unpacked(lab, approved)]:
        assert sorted({path.suffix for path in folder.rglob("*.*")}) == [".html", ".jpg"]
        text = "".join(path.read_text() for path in folder.glob("*.html"))
        assert not re.search(r"(?i)albers|anna|\beva\b|2026|coughs", text)
        assert not any(one[:12] in text for one in [*files, plain])

    browser = chromium()
    page = browser.new_context(offline=True).new_page()
    page.goto((folder / "index.html").as_uri())
    page.get_by_role("link", name="Case 1").click()
    page.get_by_text("Show the answer").click()
    expect(page.locator("details .text")).to_have_text(MARKUP)
    page.get_by_role("link", name="Next case").click()
    expect(page.locator("output")).to_have_text("Picture 1 of 3")
    expect(page.locator("details")).to_contain_text("Rib fracture")
    expect(page.locator("details")).to_contain_text("pneumonia")
    stage, box = (page.locator(one).bounding_box() for one in (".stage", "svg path"))
    unit = 2 * stage["width"] / 128
    left = stage["x"] + stage["width"] / 2 + (10 - 64 + 0.25 * 128) * unit
    assert box["x"] + box["width"] / 2 == pytest.approx(left + 15 * unit, abs=2)
    shown = np.asarray(Image.open(folder / page.locator("img").get_attribute("src")))
    expected = ((scans[0].pixel_array - 1024.0 - 400) / 1800 + 0.5).clip(0, 1) * 255
    assert abs(shown - expected).mean() < 2
    page.get_by_role("button", name="Next").click()
    expect(page.locator("svg")).to_be_hidden()
    browser.close()

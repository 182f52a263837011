"""Finding patients, measuring, and changing many cases, in the browser alone."""

import functools
import re
import zipfile

import numpy as np
import pandas as pd
import pydicom
import pytest
from playwright.sync_api import expect

from cluster.lab.page.hospital import press, search_with, settle, type_at, write_ct


def measure(page, scan, spacing):
    """Drags the ruler of the first viewer. Returns its text, and the length by this spacing."""
    viewer = page.locator(".viewer").first
    viewer.get_by_role("button", name="Ruler").click()
    box = viewer.locator("canvas").bounding_box()
    height, width = np.multiply([scan.Rows, scan.Columns], spacing)
    x, y = round(box["x"] + box["width"] / 2), round(box["y"] + box["height"] / 2)
    page.mouse.move(x - 100, y - 70)
    page.mouse.down()
    page.mouse.move(x + 100, y + 80)
    page.mouse.up()
    expect(viewer.locator(".value")).to_contain_text(re.compile("mm|pixels"))
    unit = min(round(box["width"]) / width, round(box["height"]) / height)
    return viewer.locator(".value").inner_text(), 250 / unit


@pytest.mark.short
def test_a_name_leads_to_a_study_and_results_follow_the_window_of_the_query(hospital):
    scan = pydicom.dcmread(hospital.query)
    case = hospital.db.cases(uid=hospital.series_uid).iloc[0]
    page = hospital.page()
    keys = functools.partial(type_at, page)
    # A public CT may have no name.
    named = hospital.db.cases(searchable=True).query("patient_name.str.len() > 6").iloc[-1]
    keys("#words", *named.patient_name[:4].lower(), "Enter")
    expect(page).to_have_url(re.compile("find="))
    expect(page.locator("h1")).to_contain_text("case")
    keys(f"a[href='#patient/{named.patient_id}']", "Enter")
    expect(page.locator(".sheet h1")).to_contain_text(named.patient_name[:4])
    page.goto(f"{hospital.url}/#library?find={case.patient[:-1]}")
    keys(f"a[href='#study/{case.study_id}']", "Enter")
    expect(page.locator(".visit .report")).to_contain_text("Calcified")
    keys(f".card[href='#case/{case.id}']", "Enter")
    expect(page.locator(".slice")).to_contain_text(" of ")
    text, length = measure(page, scan, np.float64(scan.PixelSpacing))
    print(f"  the ruler says {text}; by pydicom's spacing it is {length:.2f} mm")
    assert text == f"{length:.1f} mm"
    keys("canvas[role]", "m")
    expect(page.locator(".value")).to_have_text(f"{scan.Columns * scan.PixelSpacing[1] / 5:.1f} mm")
    with page.expect_response("**/preview?size=256*window=-600,1500"):
        keys("canvas[role]", "1", "Enter")
    expect(page.locator(".window")).to_have_text(["W 1500 L -600"] * 2)
    settle(page)
    measure(page, scan, scan.PixelSpacing)
    page.screenshot(path=hospital.options.out / "compare-lung-1600.png")
    keys("#link-Zoom", "Space")
    with page.expect_response("**/preview?size=256*window=400,1800"):
        keys("canvas[role]", "3", "+")
    expect(page.locator(".window")).to_have_text(["W 1800 L 400 · 125%"] * 2)
    keys("#link-Window", "Space")
    keys("canvas[role]", "4")
    expect(page.locator(".window")).to_contain_text(["W 80 L 40", "W 1800 L 400"])


def test_a_dropped_series_scrolls_together_with_its_result(hospital):
    hospital.query
    page = hospital.page()
    search_with(page, hospital.series)
    with page.expect_response("**/api/search?*"):
        page.locator("#chip-same_patient-true").click()
    expect(page.locator(".slice")).to_contain_text(["query", "best match"])
    before = [int(text.split()[0]) for text in page.locator(".slice").all_inner_texts()]
    page.locator("#link-Scroll").click()
    type_at(page, "canvas[role]", *["ArrowDown"] * 9)
    expect(page.locator(".slice")).to_contain_text([f"{number + 9} of" for number in before])


@pytest.mark.parametrize("patient, stated, spacing, wanted", [
    (410, {"PixelSpacing": [2, 0.5]}, [2, 0.5], "{:.1f} mm"),
    (411, {"PixelSpacing": None}, [1, 1], "{:.0f} pixels (no spacing)"),
    (412, {"PixelSpacing": None, "ImagerPixelSpacing": [3, 3]}, [3, 3],
     "{:.1f} mm (at the detector)")])
def test_the_ruler_states_no_false_millimetres(hospital, patient, stated, spacing, wanted):
    path = write_ct(hospital.folder / "spacing.dcm", patient, 0, **stated)
    stored = hospital.db.upload(path)
    page = hospital.page()
    page.goto(f"{hospital.url}/#case/{stored.id[0]}")
    expect(page.locator(".diagnosis")).to_be_visible()
    settle(page)
    text, length = measure(page, pydicom.dcmread(path), spacing)
    assert text == wanted.format(length)
    hospital.db.undo(stored)


@pytest.mark.short
def test_a_selection_is_labelled_listed_exported_and_removed_with_undo(hospital):
    """With DATA it takes 50 of the real cases."""
    hospital.query
    db = hospital.db
    total = len(db.cases(searchable=True))
    count = min(50, total - 1)
    page = hospital.page()
    keys = functools.partial(type_at, page)
    notice = page.locator("#notice")

    def act(name, *typed):
        keys(f".selection button:text-is('{name}')", "Enter")
        expect(page.locator("dialog")).to_be_visible()
        for key in typed:
            page.keyboard.press(key)
        keys("dialog .primary", "Enter")
        expect(page.locator("dialog")).to_have_count(0)

    page.locator(".of-series").first.click()
    page.locator(".of-series").nth(count - 1).click(modifiers=["Shift"])
    act("Add to a list", *"Many")
    expect(notice).to_contain_text(f"Added {count} cases to Many.")
    page.keyboard.press("Control+z")
    expect(notice).to_contain_text("Undone")
    assert "Many" not in hospital.session().get("lists").text
    act("Label", *"cohort", "Tab", "a")
    expect(notice).to_contain_text(f"Labelled {count} cases")
    assert len(db.cases(label="cohort=a")) == count
    settle(page)
    page.screenshot(path=hospital.options.out / "library-undo-1600.png")
    keys("#undo", "Enter")
    expect(notice).to_have_text(f"Undone: {count} changes.")
    assert db.cases(label="cohort").empty

    case = db.cases(uid=hospital.series_uid).iloc[0]
    page.goto(f"{hospital.url}/#library?find={case.id[:12]}")
    expect(page.locator("h1")).to_have_text("1 case")
    keys("#select-all", "Space")
    with page.expect_download() as download:
        act("Export")
    with zipfile.ZipFile(download.value.path()) as archive:
        assert len(archive.namelist()) == case.files + 2
        seen = b"".join(name.encode() + archive.read(name) for name in archive.namelist())
    assert not any(text.encode() in seen for text in [case.patient, case.date, "Calcified"])
    act("Remove")
    expect(page.locator("h1")).to_have_text("0 cases")
    keys("#undo", "Enter")
    expect(page.locator("h1")).to_have_text("1 case")
    assert db.cases(within=case.id[:12]).files[0] == case.files
    print(f"  {count} of {total} cases labelled, {case.files} files exported and removed; undone")


def test_the_second_of_two_people_is_warned_and_cannot_undo_the_first(hospital):
    stored = hospital.db.upload(write_ct(hospital.folder / "both.dcm", 413, 0))
    config = hospital.cluster.admit("bert", "reader,uploader")
    page = hospital.page(logged_in=False)
    page.goto(hospital.link(config))
    expect(page.locator("#logout")).to_be_visible()
    page.goto(f"{hospital.url}/#case/{stored.id[0]}")
    expect(page.locator(".report")).to_have_text("No report.")
    press(page, "Label")
    first = hospital.db.label(pd.DataFrame({"id": stored.series_id, "diagnosis": "cyst"}))
    bert = hospital.session(hospital.link(config))
    assert bert.post("undo", json={"command": first.attrs["command_id"]}).status_code == 404
    page.get_by_label("Diagnosis", exact=True).fill("mass")
    press(page, "Save")
    expect(page.locator("dialog .problem")).to_contain_text("changed diagnosis to “cyst”")
    press(page, "Save")
    expect(page.locator(".diagnosis")).to_have_text("mass")
    with pytest.warns(UserWarning, match="stay"):
        assert hospital.db.undo(first).undone == 0
    press(page, "History")
    press(page, "Undo…")
    expect(page.locator(".effects")).to_contain_text("This takes back 1 change,")
    press(page, "Undo")
    expect(page.locator(".diagnosis")).to_have_text("cyst")
    hospital.db.remove(stored)


def test_a_list_follows_a_corrected_diagnosis(hospital):
    stored = hospital.db.upload(write_ct(hospital.folder / "listed.dcm", 414, 0))
    hospital.db.label(pd.DataFrame({"id": stored.series_id, "diagnosis": "cyst"}))
    client = hospital.session()
    made = client.post("lists", json={"name": "Corrected"}).json()["id"]
    page = hospital.page()
    page.goto(f"{hospital.url}/#case/{stored.id[0]}")
    expect(page.locator(".diagnosis")).to_have_text("cyst")
    settle(page)
    press(page, "Save to a list")
    page.locator("dialog select").first.select_option(made)
    expect(page.get_by_label("Title", exact=True)).to_have_value("")
    press(page, "Save")
    expect(page.locator("#notice")).to_have_text("Saved to Corrected.")
    hospital.db.label(pd.DataFrame({"id": stored.series_id, "diagnosis": "mass"}))
    page.goto(f"{hospital.url}/#list/{made}")
    expect(page.locator(".entry b")).to_have_text("mass")
    client.delete(f"lists/{made}")
    hospital.db.remove(stored)


def test_the_page_sends_50000_cases_as_one_command(hospital):
    """The test answers instead of the server, and refuses the last request."""
    hospital.query
    [case] = hospital.session().get("cases?limit=1").json()["cases"]
    page = hospital.page()
    sent = {}

    def listing(route):
        start = int(route.request.url.partition("after=")[2] or 0)
        cases = [case | {"id": f"e{start + at:031}"} for at in range(500)]
        route.fulfill(json={"cases": cases, "next": start + 500 if start < 49_500 else None})

    def labelling(route):
        changes = route.request.post_data_json["changes"]
        sent.update({change["id"]: route.request.url for change in changes})
        route.fulfill(status=200 if len(sent) < 50_000 else 403,
                      json={"results": [{}] * len(changes), "status": 403, "detail": "Refused."})

    page.route("**/api/cases?*limit=500*", listing)
    page.route("**/api/labels?*", labelling)
    page.locator("#select-all").check()
    press(page, "Label")
    page.keyboard.type("cohort\n")
    expect(page.locator("#notice:has(#undo)")).to_contain_text("Labelled 49,750 of 50,000 cases")
    assert len(set(sent.values())) == 1


def test_health_shows_a_killed_slave_and_its_return(hospital):
    hospital.query
    page = hospital.page()
    type_at(page, "#to-health", "Enter")
    row = page.locator("tr:has-text('scs-2')")
    expect(row).to_contain_text("ok")
    hospital.cluster.dev("down", "--kill", "scs-2")
    expect(page.locator(".fault:has-text('scs-2: unreachable')")).to_contain_text("start it")
    page.screenshot(path=hospital.options.out / "health-fault-1600.png")
    hospital.cluster.dev("up", "--restart", "scs-2")
    expect(row).to_contain_text("ok")

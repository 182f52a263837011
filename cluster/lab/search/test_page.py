"""A reader steers a search in a real browser. The screenshots are in OUT."""

import pandas as pd
from playwright.sync_api import expect

from cluster.lab.harness import wait_for
from cluster.lab.page.hospital import Hospital, press, settle
from cluster.lab.search.stored import read_set


def test_a_reader_uses_words_groups_examples_and_boxes(data, lab, chromium, encoder, options):
    hospital = Hospital(lab, chromium(), options, "--encoder", encoder)
    db = hospital.db
    rows = pd.DataFrame(read_set(data / "blood", "test")).groupby("class").head(14)
    hospital.cluster.command("upload", *rows.path, "--wait")
    labelled = rows.groupby("class").head(12)
    db.label(pd.DataFrame({"path": labelled.path, "diagnosis": labelled["class"]}))
    reports = ["Heart normal. Small left pneumothorax.", "No pneumothorax.", "Pas de pneumothorax."]
    db.label(pd.DataFrame({"path": labelled.path[:3], "report": reports}))
    cases = db.cases()
    results = wait_for("groups", lambda: db.search(cases[cases.diagnosis.isna()]),
                       until=lambda found: found.group.any())
    query = results.groupby("query").group.nunique().idxmax()
    page = hospital.page()

    def look(name, view=None):
        if view:
            page.goto(f"{hospital.url}/#{view}")
            page.reload()
        expect(page.locator(".card").first).to_be_visible()
        settle(page)
        page.screenshot(path=options.out / f"search-{name}.png")

    look("words", "library?text=pneumothorax")
    assert page.locator(".card q").all_inner_texts() == ["Small left pneumothorax"]

    look("groups", f"search?id={query}")
    shown = results[results["query"] == query]
    assert page.locator(".strip h3").all_text_contents() == [
        group or "By appearance" for group in shown.group.unique()]
    press(page, "More like this")
    expect(page.locator(".chip .thumbnail")).to_have_count(1)
    press(page, "Not like this")
    expect(page.locator(".chip .thumbnail")).to_have_count(2)
    look("examples", page.url.split("#")[1])
    rejected = db.search(query, like=shown[:1])[:1]
    assert f"case={db.search(query, like=shown[:1], unlike=rejected).id[0]}" in page.url

    other = shown.file_id.iloc[1]
    for box, value in [("10,10,20,20", "debris"), ("30,30,60,60", "nucleus")]:
        look("box", f"search?id={other}&region={box}")
        press(page, "Save the box…")
        page.get_by_label("Its value").fill(value)
        press(page, "Save")
        expect(page.locator("#notice")).to_contain_text("saved")
    look("finding", f"search?id={query}&region=32,32,56,56")
    expect(page.locator(".strip .card b").first).to_have_text("finding nucleus")
    assert db.search(query, region=(10, 10, 18, 18)).matched_box[0] == [10, 10, 20, 20]
    assert hospital.close_pages(None) == []

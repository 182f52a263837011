"""Screenshots of each view and state, for people to look at."""

import json

import pytest
from playwright.sync_api import expect

from cluster.lab.page.hospital import drop, press, search_with, settle

FAILURE = {
    "status": 502, "detail": "A server of SFMedIR does not answer.",
    "advice": "Try again. If it lasts, tell your administrator."}
# The controls that are cut by the window or by their parent. Only the strip scrolls sideways.
CUT_OFF = """() => [...document.querySelectorAll('button, a, input, select, h1, h2, .viewer')]
  .filter((node) => !node.closest('.strip, details:not([open])') && node.checkVisibility())
  .filter((node) => {
    const parent = node.parentElement.closest('.viewer, .details, dialog') ?? document.body;
    const [box, frame] = [node, parent].map((one) => one.getBoundingClientRect());
    return box.left < frame.left - 1 || box.right > frame.right + 1;
  }).map((node) => node.outerHTML.slice(0, 80))"""


@pytest.mark.parametrize("width", [1600, 820])
def test_no_view_cuts_off_a_control(hospital, width):
    Tour(hospital, width).run()


class Tour:
    def __init__(self, hospital, width):
        self.hospital, self.width, self.query = hospital, width, hospital.query
        hospital.provider
        self.page = hospital.page(width, logged_in=False, has_touch=width < 1000)

    def shoot(self, name, waits=True):
        if waits:
            settle(self.page)
        self.page.screenshot(path=self.hospital.options.out / f"{name}-{self.width}.png")
        assert not (cut := self.page.evaluate(CUT_OFF)), (name, self.width, cut)

    def go(self, view, wanted):
        self.page.goto("about:blank")
        self.page.goto(f"{self.hospital.url}/#{view}")
        expect(self.page.locator(wanted).first).to_be_visible()

    def states(self, name, view, path, empty):
        """Shows a view while its request hangs, has failed, or finds nothing."""
        answers = {
            "loading": (lambda route: None, ".spinner"),
            "failed": (lambda route: route.fulfill(status=502, json=FAILURE), ".state h2"),
            "empty": (lambda route: route.fulfill(body=json.dumps(empty)), ".state h2")}
        for state, (answer, wanted) in answers.items():
            if state == "empty" and empty is None:
                continue
            self.page.route(f"**/api/{path}", answer)
            self.go(view, f"main:has(.bar, .sheet) {wanted}")
            self.shoot(f"{name}-{state}", waits=state != "loading")
            self.page.unroute_all(behavior="ignoreErrors")

    def run(self):
        page = self.page
        self.shoot("login")
        page.goto(self.hospital.link())
        expect(page.locator(".card").first).to_be_visible()
        self.shoot("library")
        self.go("library?text=unheard&modality=CT", ".state h2")
        self.shoot("library-no-match")
        self.states("library", "library", "cases?*", {"cases": [], "total": 0, "counts": []})
        self.go("library", ".card")
        drop(page, self.query)
        expect(page.locator("dialog")).to_be_visible()
        self.shoot("drop")
        page.keyboard.press("Escape")
        self.studies()
        self.compare()
        self.lists()
        self.go("tokens", "h1")
        press(page, "New token")
        page.get_by_label("Name", exact=True).fill("notebook")
        self.shoot("token-form")
        page.get_by_label("(reader)").check()
        press(page, "Make")
        press(page, "Done")
        self.shoot("tokens")

    def studies(self):
        page = self.page
        self.go("library?table=true&sort=patient", "table")
        for box in page.locator("tbody input").all()[:3]:
            box.check()
        self.shoot("library-table")
        for name in ["Label", "Add to a list", "Export", "Remove"]:
            press(page, name)
            expect(page.locator("dialog")).to_be_visible()
            self.shoot(f"selection-{name.split()[0].lower()}")
            press(page, "Cancel")
        cases = self.hospital.db.cases()
        self.go(f"patient/{cases.groupby('patient_id').study_id.nunique().idxmax()}", ".visit")
        self.shoot("patient")
        study = cases[cases.series_uid == self.hospital.series_uid].study_id.item()
        self.go(f"study/{study}", ".visit")
        self.shoot("study")
        page.locator(".card").first.click()
        press(page, "History")
        expect(page.locator("dialog")).to_be_visible()
        self.shoot("history")
        self.go("health", ".answer")
        self.shoot("health")

    def compare(self):
        page = self.page
        search_with(page, self.query)
        self.shoot("compare")
        view = page.url.split("#")[1]
        if self.width < 1000:
            page.locator(".viewer canvas").first.tap()
            expect(page.locator(".value").first).to_contain_text("HU at")
        page.locator("#filters").click()
        expect(page.locator(".panel .chip").first).to_be_visible()
        self.shoot("compare-filters")
        self.states("compare", view, "search?*", None)
        self.go(f"{view}&text=unheard", ".found .state h2")
        self.shoot("compare-empty")
        cases = self.hospital.db.cases(searchable=True)
        for kind, case in cases.drop_duplicates(["modality", "format"]).iterrows():
            self.go(f"case/{case.id}", ".diagnosis")
            page.locator(".viewer canvas").hover()
            expect(page.locator(".window")).to_contain_text("W ")
            self.shoot(f"case-{case.modality or case.format}")

    def lists(self):
        client, cases = self.hospital.session(), self.hospital.db.cases(text="synthetic", limit=4)
        made = client.post("lists", json={"name": f"Tumours, seminar {self.width}"}).json()
        put = [{"id": case.id, "label": case.diagnosis, "note": case.report}
               for case in cases.itertuples()]
        client.patch(f"lists/{made['id']}", json={"put": put}).raise_for_status()
        for name, view in [("lists", "lists"), ("list", f"list/{made['id']}")]:
            self.go(view, "h1")
            self.shoot(name)
        self.page.locator("#hide").click()
        expect(self.page.locator(".entry b").first).to_have_text("Case 1")
        self.shoot("list-hidden")
        self.page.locator(".entry a").first.click()
        expect(self.page.locator("#reveal")).to_be_visible()
        self.shoot("list-case")
        assert cases.diagnosis[0] not in self.page.content()
        self.states("lists", "lists", "lists", {"lists": []})
        self.states("list", f"list/{made['id']}", "lists/*", made | {"entries": []})


def test_the_search_for_the_readme_shows_synthetic_cases(encoder, new_hospital):
    """With OUT=docs/use this writes the picture of the README."""
    hospital = new_hospital("--encoder", encoder)
    hospital.store_phantoms(44)
    page = hospital.page()
    page.set_viewport_size({"width": 1520, "height": 860})
    page.goto(f"{hospital.url}/#search?id={hospital.db.cases(uid='S1-1002').id[0]}")
    expect(page.locator(".report").last).to_contain_text("synthetic")
    settle(page)
    page.screenshot(path=hospital.options.out / "page.png")

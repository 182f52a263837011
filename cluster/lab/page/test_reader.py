"""What a radiologist does on the page."""

import csv
import functools
import io
import re
import struct
import time
import zipfile
from collections import Counter

import pydicom
import pytest
from playwright.sync_api import expect

from cluster.lab.page.hospital import drop, press, search_with, settle, type_at, write_ct


@pytest.mark.short
def test_the_work_of_a_day_outlasts_a_restart_and_is_in_the_audit(hospital):
    query, provider = hospital.query, hospital.provider
    page = hospital.page(logged_in=False)
    page.get_by_role("link", name="Log in with your account").click()
    provider.log_in(page, "anna")
    expect(page.locator("#person")).to_have_text("Anna Meier")
    page.locator("#words").fill("calcified")
    page.keyboard.press("Enter")
    for chip in ["modality-CT", "plane-axial"]:
        page.locator(f"#chip-{chip}").click()
        expect(page.locator(f"#chip-{chip}")).to_have_attribute("aria-pressed", "true")
    expect(page.locator("h1")).to_have_text("1 case")

    began = time.monotonic()
    drop(page, query)
    press(page, "Find similar cases")
    expect(page.locator(".strip .card").first).to_be_visible()
    print(f"  from the drop to the first result: {time.monotonic() - began:.2f} s")
    settle(page)
    first_search = page.url
    read_hounsfield_units(page, query)
    draw_box(page)
    page.locator("#from-here").click()
    expect(page).to_have_url(re.compile(r"id=.*case="))
    page.go_back()
    expect(page).to_have_url(re.compile(r"region=.*case="))
    settle(page)

    press(page, "Label")
    page.get_by_label("Diagnosis", exact=True).fill("aortic sclerosis")
    press(page, "Save")
    expect(page.locator(".diagnosis")).to_have_text("aortic sclerosis")
    list_url = save_and_export(page)
    hospital.cluster.dev("down")
    hospital.cluster.up()
    links = {list_url: ".entry:has-text('For the seminar')", first_search: ".strip .card"}
    for url, wanted in links.items():
        page.goto("about:blank")
        page.goto(url)
        expect(page.locator(wanted).first).to_be_visible()
    entries = hospital.cluster.command("admin", "audit", check=False)
    actions = {entry.get("action") for entry in entries if "/anna-" in entry.get("person", "")}
    print(f"  in the audit under Anna's name: {sorted(actions)}")
    assert actions >= {
        "logged in", "listed", "searched", "viewed", "labelled", "changed a list", "opened"}
    press(page, "Log out")
    page.get_by_role("link", name="Log in with your account").click()
    expect(page.locator("#password")).to_be_visible()


def test_a_dropped_query_outlasts_the_loss_of_its_daemon(new_hospital):
    hospital = new_hospital("--users", 2)
    query = hospital.query
    page = hospital.page()
    drop(page, query)
    press(page, "Find similar cases")
    expect(page.locator(".strip .card").first).to_be_visible()
    settle(page)
    hospital.cluster.dev("down", "--kill", "mu-1")
    draw_box(page)


def read_hounsfield_units(page, query):
    viewer, scan = page.locator(".viewer").first, pydicom.dcmread(query)
    viewer.get_by_label("Query window").select_option("Bone")
    expect(viewer.locator(".window")).to_have_text("W 1800 L 400")
    units = pydicom.pixels.apply_rescale(scan.pixel_array, scan)
    box, seen = viewer.locator("canvas").bounding_box(), []
    unit = min(box["width"] / scan.Columns, box["height"] / scan.Rows)
    for across, down in [(0.5, 0.5), (0.3, 0.5), (0.5, 0.78), (0.1, 0.1)]:
        column, row = int(across * scan.Columns), int(down * scan.Rows)
        page.mouse.move(
            box["x"] + box["width"] / 2 + unit * (column + 0.5 - scan.Columns / 2),
            box["y"] + box["height"] / 2 + unit * (row + 0.5 - scan.Rows / 2))
        expect(viewer.locator(".value")).to_have_text(
            f"{units[row, column]:.0f} HU at {column}, {row}")
        seen.append(round(units[row, column]))
    print(f"  HU under the pointer, equal to pydicom's: {seen}")


def draw_box(page):
    viewer = page.locator(".viewer").first
    viewer.get_by_role("button", name="Box").click()
    box = viewer.locator("canvas").bounding_box()
    x, y = box["x"] + box["width"] / 2, box["y"] + box["height"] / 2
    page.mouse.move(x - 60, y - 60)
    page.mouse.down()
    page.mouse.move(x + 60, y + 60, steps=3)
    page.mouse.up()
    expect(page).to_have_url(re.compile(r"region=.*case="))
    settle(page)


def save_and_export(page):
    press(page, "Save to a list")
    page.get_by_label("Name of the new list").fill("Teaching")
    page.get_by_label("Note").fill("For the seminar")
    press(page, "Save")
    expect(page.locator("#notice")).to_have_text("Saved to Teaching.")
    page.get_by_role("link", name="Lists").click()
    page.get_by_role("link", name="Teaching").click()
    expect(page.locator(".entry")).to_have_count(1)
    press(page, "Export")
    page.get_by_label("With names").check()
    with page.expect_download() as download:
        press(page, "Download")
    with zipfile.ZipFile(download.value.path()) as archive:
        rows = list(csv.DictReader(io.TextIOWrapper(archive.open("manifest.csv"))))
        assert archive.testzip() is None and len(archive.namelist()) == len(rows) + 1 > 1
        assert {(row["list_note"], row["problem"]) for row in rows} == {("For the seminar", "")}
    return page.url


def test_the_keyboard_reaches_every_step_of_a_search(hospital):
    hospital.query
    page = hospital.page()
    keys = functools.partial(type_at, page)
    keys("#words", *"calcified", "Enter")
    expect(page.locator("h1")).to_have_text("1 case")
    keys("#chip-modality-CT", "Space")
    expect(page.locator("#chip-modality-CT[aria-pressed=true]")).to_be_focused()
    keys(".card", "Enter")
    expect(page.locator(".slice")).to_contain_text(" of ")
    start = int(page.locator(".slice").inner_text().split()[0])
    keys("canvas[role]", "ArrowDown", "ArrowDown", "3", "+")
    expect(page.locator(".slice")).to_contain_text(f"{start + 2} of")
    expect(page.locator(".window")).to_have_text("W 1800 L 400 · 125%")
    keys("canvas[role]", "b", "ArrowLeft", "Shift+ArrowDown")
    expect(page.locator(".value")).to_contain_text("HU at")
    page.keyboard.press("Enter")
    expect(page).to_have_url(re.compile(r"region=.*case="))
    page.keyboard.press("ArrowRight")
    expect(page.locator("figcaption b").last).to_contain_text("Case 2 of")
    keys("#save", "Enter")
    keys("dialog .primary", "Escape")
    expect(page.locator("#save")).to_be_focused()
    keys("#filters", "Enter")
    keys(".panel #chip-plane-axial", "Enter")
    expect(page).to_have_url(re.compile("plane=axial"))
    keys("#logout", "Enter")
    expect(page.locator(".login")).to_be_visible()


class Traffic:
    """The requests of a page, as Chromium counts them."""

    def __init__(self, page):
        self.urls, self.connections, self.bytes = Counter(), set(), 0
        session = page.context.new_cdp_session(page)
        session.on("Network.responseReceived", self._received)
        session.on("Network.loadingFinished", self._finished)
        session.send("Network.enable")

    def _received(self, event):
        self.urls[event["response"]["url"]] += 1
        self.connections.add(event["response"]["connectionId"])

    def _finished(self, event):
        self.bytes += event["encodedDataLength"]


@pytest.mark.short
def test_a_slice_reaches_the_page_compressed_and_unchanged(hospital):
    path = write_ct(hospital.folder / "packed.dcm", 431, 0, side=255)
    stored = hospital.db.upload(path)
    plain = hospital.session().get(f"files/{stored.id[0]}/values").content
    page = hospital.page()
    with page.expect_response("**/values?*") as answer:
        samples = page.evaluate("""async (source) => {
          const { values } = await import("/stack.js");
          return [...(await values({ source, frame: 0 })).samples];
        }""", f"files/{stored.id[0]}")
    hospital.db.undo(stored)
    assert struct.pack(f"<{len(samples)}H", *samples) == plain and len(samples) == 255 ** 2
    fields = answer.value.all_headers()
    assert fields["content-encoding"] == "zstd" and int(fields["content-length"]) < len(plain) / 2


def test_the_first_screen_causes_little_traffic_and_slices_load_once(hospital):
    hospital.query
    cases = hospital.db.cases(searchable=True)
    largest = cases.loc[(cases.width * cases.height * cases.modality.isin(["CR", "DX"])).idxmax()]
    page = hospital.page()
    searches = {
        f"{largest.modality} of {largest.width} x {largest.height}":
            f"id={largest.id}&any_kind=true",
        "CT": f"series={hospital.series_uid}"}
    for name, parameters in searches.items():
        page.goto("about:blank")
        seen = Traffic(page)
        page.goto(f"{hospital.url}/#search?{parameters}")
        expect(page.locator(".strip .card").first).to_be_visible()
        settle(page)
        count = page.locator(".strip .card").count()
        print(f"  first screen with {count} results for a {name}: {seen.bytes / 1e6:.2f} MB")
        assert seen.bytes <= 1.5e6

    viewer, seen = page.locator(".viewer").first, Traffic(page)
    viewer.locator("input").fill("0")
    viewer.locator("canvas").hover()
    began = time.monotonic()
    for position in [*range(2, 62), *range(60, 0, -1)]:
        shown = int(viewer.locator("input").input_value()) + 1
        page.mouse.wheel(0, 100 * (position - shown))
        expect(viewer.locator(".slice")).to_have_text(re.compile(f"^{position} of"))
    slices = [count for url, count in seen.urls.items() if "/values" in url]
    print(f"  60 slices and back in {time.monotonic() - began:.1f} s: {len(slices)} slices, "
          f"{sum(slices)} requests, {len(seen.connections)} connections")
    assert len(slices) > 60 and max(slices) == 1 and len(seen.connections) <= 6
    search_with(page, hospital.query)

"""The priors of a series at each door: API, Python, command line, page and gateway."""

import re

import httpx
import numpy as np
import pytest
from playwright.sync_api import expect
from pydicom import uid

import sfmedir
from cluster.lab.dicom.objects import attributes
from cluster.lab.dicom.sites import Archive, Sites
from cluster.lab.harness import wait_for
from cluster.lab.pacs.gateway import Gateway
from cluster.lab.priors import scans

MARKUP = "<img src=x onerror=document.title='broken'>"
SHOWN = re.compile(r"(\d+) of \d+")


@pytest.fixture(scope="module")
def clinic(module_lab):
    return Sites(module_lab)


@pytest.fixture(scope="module")
def body():
    return scans.phantom()


def person(name="Roth^Ute"):
    """Another one at each call."""
    number = uid.generate_uid()[-7:]
    return {"PatientID": number, "PatientName": name, "PatientBirthDate": "19610203"}


def study(volume, date, who, **values):
    chest = {"BodyPartExamined": "CHEST", "StudyDescription": "CT chest"}
    return scans.series(volume, StudyDate=date, **chest | who | values)


def thick(volume, step, shift=0):
    """Each `step`th slice, in coordinates whose origin is `shift` mm lower."""
    affine = volume.affine @ np.diag([1, 1, step, 1])
    affine[2, 3] += shift
    return scans.Volume(volume.values[::step], affine, volume.modality)


def case_of(sites, slices):
    [case] = sites.api("GET", f"cases?uid={slices[0].SeriesInstanceUID}&priors=true")["cases"]
    return case


@pytest.mark.short
def test_each_door_names_the_same_prior_and_never_a_namesake(clinic, body):
    ute, namesake = person("Lang^Eva"), person("Lang^Eva")
    prior = study(thick(body, 8, -412), "20240105", ute)
    current = study(thick(body.cut(0.2, 0.9), 5), "20260301", ute)
    knee = study(thick(body, 50), "20250101", ute, BodyPartExamined="KNEE", StudyDescription="")
    other = study(thick(body, 50), "20251201", namesake)
    clinic.upload(prior + current + knee + other)
    prior, current, knee, other = (case_of(clinic, one) for one in (prior, current, knee, other))
    assert [one["id"] for one in current["priors"]] == [prior["id"]] and current["open_doubt"]
    assert [one["no_prior"]["reason"] for one in (prior, knee)] == ["first_study", "nothing_fits"]
    table = clinic.python.priors(current["study_id"])
    assert list(table.id) == [prior["id"]] and abs(table.level_offset_millimetres[0] + 412) < 5
    assert table.level_sure[0] and table.level_distance_millimetres[0] <= 8
    [line] = clinic.lines("series", "ls", current["id"], "--priors")
    assert line["priors"] == current["priors"]
    with pytest.warns(UserWarning, match="No earlier series fits"):
        assert clinic.python.priors(knee["id"]).empty
    with pytest.raises(sfmedir.Error, match="different patients"):
        clinic.python.priors(current["id"], others=other["id"])

    merge = clinic.python.patients.merge(current["patient_id"], other["patient_id"])
    assert list(clinic.python.priors(current["id"]).id) == [other["id"], prior["id"]]
    clinic.python.undo(merge)
    clinic.python.remove(prior["id"])
    with pytest.warns(UserWarning, match="no fitting prior"):
        assert clinic.python.priors(current["id"]).empty


def test_wrong_requests_and_researchers_are_refused(clinic, body):
    slices = study(thick(body, 50), "20260301", person("Falk^Ida"))
    clinic.upload(slices)
    case = case_of(clinic, slices)
    path = f"cases/{case['id']}/priors"
    researcher = clinic.login(clinic.cluster.admit("rita", "researcher"), ["researcher"])
    for query, login, status in [
        (f"?with={case['study_id']}", None, 400),
        ("?with=e1", None, 400),
        (f"?with=e{'0' * 31}", None, 404),
        ("?frame=2", None, 404),
        ("", researcher, 403),
    ]:
        with pytest.raises(httpx.HTTPStatusError) as refusal:
            clinic.api("GET", path + query, login)
        assert refusal.value.response.status_code == status, query


def test_levels_follow_frames_tilts_maps_and_ranges(clinic, body):
    who = person("Vogel^Mia")
    brain = scans.Volume(body.values, body.affine, "MR")

    def visit(date, shift):
        """Returns a diffusion series and its map."""
        same = {"StudyInstanceUID": uid.generate_uid(), "FrameOfReferenceUID": uid.generate_uid()}
        derived = {"ImageType": ["DERIVED", "PRIMARY", "DIFFUSION", "ADC"]}
        volume = thick(brain, 8, shift)
        return (
            study(volume, date, who | same, SeriesDescription="DWI"),
            study(volume, date, who | same | derived, SeriesDescription="ADC"),
        )

    def level(one, other):
        first, second = (case_of(clinic, slices)["id"] for slices in (one, other))
        return clinic.api("GET", f"cases/{first}/priors?with={second}")["compared"][0]["level"]

    (current, own_map), (prior, prior_map) = visit("20260301", -1000), visit("20250301", 77)
    same = who | {key: current[0][key].value for key in ("StudyInstanceUID", "FrameOfReferenceUID")}
    # The same pictures around the same middle, tilted by 15 degrees.
    tilted = thick(brain, 8, -1000)
    middle = tilted.centre(0.5)
    tilted.affine[:3, :3] = scans.rotation(0, 15) @ tilted.affine[:3, :3]
    tilted.affine[:3, 3] += middle - tilted.centre(0.5)
    turned = study(tilted, "20260301", same, SeriesDescription="DWI")
    low = study(thick(brain.cut(0, 0.3), 4, -1000), "20260301", same, SeriesDescription="DWI")
    clinic.upload(current + own_map + prior + prior_map + turned + low)
    assert level(current, own_map)["basis"] == "positions"
    assert abs(level(own_map, prior_map)["offset_millimetres"] - 1077) < 5
    wanted = scans.level(tilted, middle) - middle[2]
    assert abs(wanted) > 10 and abs(level(current, turned)["offset_millimetres"] - wanted) < 5
    beyond = level(current, low)
    assert beyond["distance_millimetres"] > 40 and "file_id" not in beyond


class Reader:
    """A person in Chromium."""

    def __init__(self, lab, sites, chromium):
        browser = chromium()
        lab.callback(browser.close)
        expect.set_options(timeout=60_000)
        self.page = browser.new_page(viewport={"width": 1600, "height": 950})
        self.errors = []
        self.page.on("pageerror", lambda error: self.errors.append(error))
        link = sites.cluster.command("login", "--browser")[0]["link"]
        self.home = link.split("#")[0]
        self.page.goto(link)
        expect(self.page.locator("#words")).to_be_visible()

    def pane(self, number):
        return self.page.locator(".viewer").nth(number)

    def level(self, number, slices):
        """The level of the slice that a pane shows, as soon as it has caught up with its slider."""
        at = int(self.pane(number).locator("input[type=range]").input_value())
        expect(self.pane(number).locator(".slice")).to_have_text(re.compile(f"^{at + 1} of "))
        return float(slices[at].ImagePositionPatient[2])

    def scroll(self, number, steps):
        self.pane(number).locator("canvas").focus()
        for _ in range(abs(steps)):
            self.page.keyboard.press("ArrowDown" if steps > 0 else "ArrowUp")

    def photograph(self, folder, name):
        for width, height in ((820, 1180), (1600, 950)):
            self.page.set_viewport_size({"width": width, "height": height})
            self.page.evaluate("new Promise((done) => setTimeout(done, 200))")
            self.page.screenshot(path=folder / f"priors-{name}-{width}.png")
            assert self.page.evaluate("document.querySelector('main').scrollWidth") <= width


def test_three_actions_lead_from_a_name_to_both_series_at_one_level(
    lab, clinic, body, chromium, options
):
    volume = scans.from_dicom(options.series) if options.series else body
    step = round(6 / volume.steps[2])
    who = person("Neumann^Greta")
    current = study(thick(volume.cut(0.1, 1), max(1, step // 3)), "20260301", who)
    earlier = [
        study(thick(volume.cut(0, 0.8), step, 250), "20250110", who, SeriesDescription="6 mm"),
        study(thick(volume, 2 * step, -90), "20230607", who, SeriesDescription=MARKUP),
        study(thick(volume, 2 * step, 31), "20210607", who, ContrastBolusAgent="Iomeprol"),
    ]
    clinic.upload(current + [one for slices in earlier for one in slices])
    texts = ["The nodule has grown to 12 mm.", "A nodule of 8 mm.", MARKUP]
    changes = [
        {"uid": slices[0].StudyInstanceUID, "labels": {"report": text, "diagnosis": "R91.1"}}
        for slices, text in zip([current, *earlier], texts, strict=False)
    ]
    clinic.api("PATCH", "labels", json={"changes": changes})
    reader = Reader(lab, clinic, chromium)
    page = reader.page

    page.locator("#words").fill("Neumann")
    page.keyboard.press("Enter")
    expect(page.locator("a.patient")).to_have_count(4)
    page.locator("a.patient").first.click()
    expect(page.locator(".visit").last).to_contain_text("No prior. No study of the patient")
    expect(page.locator(".visit").first).to_contain_text("R91.1")
    expect(page.locator(".thumbnail canvas").first).to_be_visible()
    reader.photograph(options.out, "time-line")
    page.get_by_role("link", name="Compare with prior").first.click()

    def gap():
        return reader.level(1, earlier[0]) - reader.level(0, current) - 250

    expect(reader.pane(1).locator(".banner")).to_have_text("Same level, by the pictures")
    assert abs(gap()) <= 6
    expect(page.locator(".report")).to_have_text(texts[:2])
    reader.photograph(options.out, "two")
    reader.scroll(0, -20)
    assert abs(gap()) <= 6
    before = gap()
    page.keyboard.down("l")
    reader.scroll(1, 4)
    page.keyboard.up("l")
    expect(reader.pane(1).locator(".banner")).to_have_text("Same level, set by you")
    reader.scroll(0, 9)
    assert abs(gap() - before - 24) <= 3
    page.reload()
    expect(reader.pane(1).locator(".banner")).to_have_text("Same level, set by you")
    page.keyboard.press("Shift+L")
    assert abs(gap()) <= 6
    reader.pane(0).locator("input[type=range]").fill(str(len(current) - 1))
    expect(reader.pane(1).locator(".banner")).to_contain_text("mm before this level")
    reader.pane(0).locator("input[type=range]").fill(str(len(current) // 2))

    for count in (3, 4):
        page.get_by_label("Add a series").select_option(index=1)
        expect(page.locator(".slice")).to_have_text([SHOWN] * count)
    assert abs(reader.level(2, earlier[1]) - reader.level(0, current) + 90) <= 10
    expect(page.locator(".facts")).to_contain_text("Differs: with contrast")
    expect(page.locator(".facts")).to_contain_text(MARKUP)
    reader.photograph(options.out, "four")
    page.goto(f"{reader.home}#priors/{case_of(clinic, earlier[2])['id']}")
    expect(page.locator(".prior-none")).to_contain_text("is known to be earlier")
    expect(page.locator(".slice")).to_have_text([SHOWN])
    reader.photograph(options.out, "none")
    assert not reader.errors and not page.locator("main img").count()


def test_a_gap_is_named_and_a_correction_spares_exact_links(lab, clinic, body, chromium):
    who = person("Berg^Lea")
    same = who | {"StudyInstanceUID": uid.generate_uid(), "FrameOfReferenceUID": uid.generate_uid()}
    current, whole = (study(thick(body, step), "20260301", same) for step in (3, 4))
    slabs, prior = whole[:10] + whole[28:], study(thick(body, 3, 40), "20250301", who)
    ids = clinic.upload(current + slabs + prior)
    others = "&".join(f"with={case_of(clinic, one)['id']}" for one in (slabs, prior))
    reader = Reader(lab, clinic, chromium)
    reader.page.goto(f"{reader.home}#priors/{ids[25]}?{others}")
    banners = [reader.pane(number).locator(".banner") for number in (1, 2)]
    expect(banners[0]).to_have_text("No slice within 74 mm")
    reader.scroll(0, -20)
    reader.page.keyboard.down("l")
    reader.scroll(0, 3)
    reader.page.keyboard.up("l")
    expect(banners[1]).to_have_text("Same level, set by you")
    expect(banners[0]).to_have_text("Same level, by the positions")
    assert reader.level(1, slabs) == reader.level(0, current) and not reader.errors


# The middle of a pane's box, as shares of its square picture.
BOX = """(canvas) => {
  const { width, height } = canvas;
  const { data } = canvas.getContext("2d").getImageData(0, 0, width, height);
  const [xs, ys] = [[], []];
  for (let at = 0; at < data.length; at += 4) {
    if (data[at + 1] - data[at] < 60) continue;
    xs.push((at / 4) % width);
    ys.push(Math.floor(at / 4 / width));
  }
  const side = Math.min(width, height);
  const middle = (all, size) => ((Math.min(...all) + Math.max(...all)) / 2 - size / 2) / side + 0.5;
  return xs.length ? [middle(xs, width), middle(ys, height)] : null;
}"""


def test_a_measurement_is_kept_and_found_in_a_prone_prior(lab, clinic, body, chromium, options):
    who = person("Okafor^Ada")
    moved = np.roll(body.values, (10, -8), axis=(1, 2))[::2, ::-1, ::-1]
    prone = scans.Volume(moved, body.affine @ np.diag([-1, -1, 2, 1]), "CT")
    current, prior = study(body, "20260301", who), study(prone, "20250301", who)
    ids = clinic.upload(current + prior)
    reader = Reader(lab, clinic, chromium)
    page = reader.page
    page.goto(f"{reader.home}#priors/{ids[scans.BALL[2] // 2]}")
    expect(page.locator(".slice")).to_have_text([SHOWN] * 2)
    reader.pane(0).get_by_role("button", name="Ruler").click()
    frame = reader.pane(0).locator("canvas").bounding_box()
    side = min(frame["width"], frame["height"])

    def point(x, y):
        return (
            frame["x"] + frame["width"] / 2 + side * (x - 160) / 320,
            frame["y"] + frame["height"] / 2 + side * (y - 160) / 320,
        )

    page.mouse.move(*point(scans.BALL[0] - 6, scans.BALL[1]))
    page.mouse.down()
    page.mouse.move(*point(scans.BALL[0] + 6, scans.BALL[1]))
    page.mouse.up()
    page.keyboard.press("k")
    page.get_by_label("Name (optional)").fill(MARKUP)
    page.keyboard.press("Enter")
    expect(page.locator(".prior-mark")).to_contain_text(f"{MARKUP}: 12.0 mm")

    page.goto(f"{reader.home}#case/{ids[0]}")
    expect(page.locator(".marks")).to_contain_text("12.0 mm")
    page.locator(".marks .chip").click()
    expect(page.locator(".slice")).to_contain_text(f"{scans.BALL[2] // 2 + 1} of")
    reader.photograph(options.out, "case")
    page.get_by_role("link", name="Find in prior").click()
    expect(reader.pane(1).locator(".banner")).to_contain_text("the most similar place")
    assert abs(reader.level(1, prior) - scans.BALL[2]) <= 4
    found = wait_for("the box", lambda: reader.pane(1).locator("canvas").evaluate(BOX))
    wanted = [320 - (scans.BALL[0] - 16), 320 - (scans.BALL[1] + 20)]
    assert np.abs(320 * np.array(found) - wanted).max() <= 4
    reader.photograph(options.out, "found")
    page.get_by_role("button", name=re.compile("^Remove")).click()
    expect(page.locator(".prior-mark")).to_have_count(0)
    assert not reader.errors and not page.locator("main img").count()


def test_a_query_and_its_result_scroll_by_millimetres(lab, chromium):
    sites = Sites(lab)
    thin = study(scans.phantom(2), "20260301", person())
    coarse = study(thick(scans.phantom(3), 5), "20260301", person("B"))
    ids = sites.upload(thin + coarse)
    reader = Reader(lab, sites, chromium)
    reader.page.goto(f"{reader.home}#search?id={ids[75]}")
    expect(reader.page.locator(".slice")).to_have_text([SHOWN] * 2)
    reader.page.locator("#link-Scroll").click()
    before = reader.level(1, coarse)
    direction = 1 if before < 150 else -1
    reader.scroll(0, 10 * direction)
    assert reader.level(1, coarse) - before == 20 * direction


def test_a_pacs_gets_the_priors_that_it_lacks_under_the_right_patient(lab, body):
    sites, who = Sites(lab), person()
    gateway = Gateway(sites.cluster)
    best, older, former_id, knee, stranger, current = (
        study(thick(body, 30), "20250301", who),
        study(thick(body, 30), "20240301", who),
        study(thick(body, 30), "20230301", person()),
        study(thick(body, 30), "20250601", who, BodyPartExamined="KNEE", StudyDescription=""),
        study(thick(body, 30), "20251001", person()),
        study(thick(body, 30), "20260301", who),
    )
    sites.upload(best + older + former_id + knee + stranger)
    sites.python.patients.merge(*(case_of(sites, one)["patient_id"] for one in (best, former_id)))

    def find(event):
        if event.identifier.SeriesInstanceUID == older[0].SeriesInstanceUID:
            for one in older[:2]:
                yield 0xFF00, attributes(SOPInstanceUID=one.SOPInstanceUID)

    pacs = Archive(lab, gateway, C_FIND=find)
    gateway.start(lab, pacs_settings='mirror = "send priors"')
    pacs.send(current)
    wait_for("the missing certificate in the status", lambda: "join file" in str(gateway.status()))
    assert not pacs.received
    gateway.let_read("PACS", "pacs")
    wait_for("the series that stays", lambda: "name another patient" in str(gateway.status()))
    assert [one.SOPInstanceUID for one in pacs.received] == [
        one.SOPInstanceUID for one in best + older[2:]
    ]
    assert pacs.received[0].PixelData == best[0].PixelData

    # A PACS that forwards all it gets must not start a loop.
    count = len(pacs.received)
    next_one = study(thick(body, 30), "20260401", who, BodyPartExamined="KNEE", StudyDescription="")
    pacs.send(best + next_one)
    wait_for("the next study's prior", lambda: len(pacs.received) >= count + len(knee))
    assert {one.StudyInstanceUID for one in pacs.received[count:]} == {knee[0].StudyInstanceUID}

"""What viewing costs. `SERIES` is a real CT, and times are processor time of all daemons."""

import io
import statistics

import pydicom
import pytest
from PIL import Image
from playwright.sync_api import expect
from pydicom import encaps, uid

from cluster.lab.bench.series import slices
from cluster.lab.bench.series.meter import Meter, compare
from cluster.lab.dicom.objects import picture, scan
from cluster.lab.dicom.sites import Sites
from cluster.lab.dicom.web import http, path
from cluster.lab.harness import timed, wait_for
from cluster.lab.viewing.viewer import FRAME, open_series, view
from cluster.lab.viewing.wan import Wan

ROUNDS = 5
SLICES = 275
# Turns the wheel as soon as a slice is shown.
SCROLL = """async ([canvas, count]) => {
  const label = canvas.closest(".viewer").querySelector(".slice");
  for (let next = 2; next <= count; next++) {
    canvas.dispatchEvent(new WheelEvent("wheel", { deltaY: 100, bubbles: true }));
    do await new Promise(requestAnimationFrame);
    while (!label.textContent.startsWith(`${next} of`));
  }
}"""


@pytest.fixture
def new_series(lab, options):
    """Writes the real slices as a new patient. Returns the paths."""
    sources = slices.real(options.series or pytest.skip("needs a real CT: set SERIES"))
    size = max(source.stat().st_size for source in sources)
    # Public series have slices that are cut off.
    whole = [source for source in sources if source.stat().st_size > 0.99 * size]
    return lambda count=SLICES, first=0: slices.write(whole[first:], lab.folder() / "ct", count)


def check(rounds, **goals):
    """Each round has our cost and the peer's for each goal."""
    costs, missed = list(zip(*rounds)), []
    for number, (name, goal) in enumerate(goals.items()):
        ratio, detail = compare(*costs[2 * number:2 * number + 2])
        print(f"  {name}: {ratio:.2f}, goal {goal} {detail}")
        missed += [name] * (not 0 < ratio <= goal)
    assert not missed


def api(sites):
    root, token = sites.home
    return http(root.replace("/dicomweb", "/api"), token)


def test_calls_and_bytes_on_the_wan(lab, new_series):
    sites = Sites(lab, mu="arrival_bytes = 0")
    viewed, exported = ([pydicom.dcmread(file) for file in new_series()] for _ in range(2))
    sites.upload(viewed + exported)
    wan, client = Wan(lab, sites.cluster), http(*sites.home)
    # Those bytes belong to the upload.
    wait_for("the site's check of the new objects", lambda: wan.calls("SampleObjects"))

    def cost(work):
        calls, before = wan.calls(), wan.hospital.bytes
        work()
        moved = wan.hospital.bytes - before
        return (wan.calls() - calls) / SLICES, moved

    first, again = (cost(lambda: (open_series(client, viewed), view(client, viewed)))
                    for _ in range(2))
    export = f"export?uid={exported[0].SeriesInstanceUID}"
    zipped = cost(lambda: api(sites).post(export).raise_for_status())
    print(f"  calls for a frame: {first[0]:.3f}, again {again[0]:.3f}; in a ZIP {zipped[0]:.3f}")
    print(f"  bytes of the first view: {first[1]:,}; of the second: {again[1]:,}")
    assert max(first[0], zipped[0]) <= 0.25 and again[1] <= 0.02 * first[1]


def test_scrolling_over_delayed_links(lab, new_series, chromium):
    sites = Sites(lab, mu="arrival_bytes = 0")
    ids = [sites.lines("file", "upload", *new_series())[0]["file_id"] for _ in range(2 * ROUNDS)]
    wan, page = Wan(lab, sites.cluster), chromium().new_page()
    link = sites.cluster.command("login", "--browser")[0]["link"]
    page.goto(link)
    expect(page.locator("#logout")).to_be_visible()

    def scroll(delay):
        page.goto("about:blank")
        wan.hospital.seconds = wan.slaves.seconds = delay
        page.goto(f"{link.split('#')[0]}#case/{ids.pop()}")
        page.locator(".viewer input").fill("0")
        expect(page.locator(".slice")).to_contain_text(f"1 of {SLICES}")
        return timed(page.evaluate, SCROLL, [page.query_selector(".viewer canvas"), SLICES])[0]

    rounds = [(scroll(0.03), scroll(0)) for _ in range(ROUNDS)]
    ratio = statistics.median(far / near for far, near in rounds)
    print(f"  with 30 ms on both links: {ratio:.2f};", *(f"{a:.1f} : {b:.1f} s" for a, b in rounds))
    assert wan.slaves.bytes > wan.hospital.bytes / 2 and ratio <= 1.3


def test_a_stored_key_slice_needs_no_encoder(lab, new_series, encoder):
    sites = Sites(lab, "--encoder", encoder)
    paths = [new_series(1, 7 * number)[0] for number in range(ROUNDS * 8)]
    lines = sites.lines("file", "upload", "--wait", *paths)
    sites.cluster.command("query", paths[0])
    # The site checks the new objects meanwhile, which must not count as its idle cost.
    meter = min((Meter(sites.cluster.pids()) for _ in range(5)),
                key=lambda one: sum(one.idle.values()))

    def cost(some, key):
        return meter.by_role(lambda: [sites.cluster.command("query", one[key]) for one in some], 8)

    check([[cost(lines[turn::ROUNDS], key) for key in ("file_id", "path")]
           for turn in range(ROUNDS)], stored=0.2)


@pytest.mark.parametrize("tables", [{}, dict.fromkeys(["mu", "mo"], "whole_file_bytes = 1048576")],
                         ids=["whole", "in_parts"])
def test_a_tile_costs_the_same_in_a_larger_slide(lab, tables):
    sites, tiles = Sites(lab, **tables), []
    for _ in range(7):
        Image.fromarray((picture(32) >> 4).astype("u1")).save(file := io.BytesIO(), "JPEG")
        tiles.append(file.getvalue())
    client, slides = http(*sites.home), []
    # Both slides must be read in the same way.
    for count in (60_000, 3000 if tables else 100):
        slide = scan(
            picture(32), SOPClassUID=uid.VLWholeSlideMicroscopyImageStorage, Modality="SM",
            NumberOfFrames=count, BitsAllocated=8, BitsStored=8, HighBit=7,
            PixelData=encaps.encapsulate([tiles[at % 7] for at in range(count)]))
        slide.file_meta.TransferSyntaxUID = uid.JPEGBaseline8Bit
        sites.upload([slide])
        slides.append(slide)

    def fetch(slide):
        for at in range(0, slide.NumberOfFrames, slide.NumberOfFrames // 100):
            answer = client.get(f"{path(slide)}/frames/{at + 1}", headers=FRAME)
            assert tiles[at % 7] in answer.content

    for slide in slides:
        fetch(slide)
    meter = Meter(sites.cluster.pids())
    check([[meter.by_role(lambda: fetch(one), 100) for one in slides] for _ in range(ROUNDS)],
          tile=2)

"""A PACS that cuts its lists, corrects, grows and goes away, and what users see of it."""

import datetime
import os
import re
import time

import pytest
from playwright.sync_api import expect
from pydicom import Dataset, uid
from pynetdicom import evt, sop_class

from cluster.lab.harness import HOST, Lab, free_port, wait_for
from cluster.lab.mirror.archives import Archive, Orthanc, Site, as_file, new_study, scan, studies
from cluster.lab.pacs.gateway import application

TODAY = f"{datetime.date.today():%Y%m%d}"


class SilentArchive(Archive):
    """Ends each list after 16 matches with success. An empty value matches no range."""

    def __init__(self, lab, gateway):
        self.port, self.objects, self._gateway = free_port(), [], gateway
        peer = application("PACS")
        peer.add_supported_context(sop_class.StudyRootQueryRetrieveInformationModelFind)
        peer.add_supported_context(sop_class.StudyRootQueryRetrieveInformationModelMove)
        peer.add_requested_context(uid.MRImageStorage, uid.ExplicitVRLittleEndian)
        handlers = [(evt.EVT_C_FIND, self._find), (evt.EVT_C_MOVE, self._move)]
        server = peer.start_server((HOST, self.port), block=False, evt_handlers=handlers)
        lab.callback(server.shutdown)

    def _matching(self, query):
        def fits(key, value):
            if key.VR in ("DA", "TM") and "-" in str(key.value):
                first, last = str(key.value).split("-")
                return value and first <= value <= (last or value)
            patterns = key.value if key.VM > 1 else [key.value]
            return any(
                re.fullmatch(re.escape(str(one)).replace(r"\*", ".*"), value) for one in patterns
            )

        keys = [key for key in query if key.VM and key.keyword != "QueryRetrieveLevel"]
        return [
            one
            for one in self.objects
            if all(fits(key, str(one.get(key.keyword, ""))) for key in keys)
        ]

    def _find(self, event):
        # Each study has one object, so all levels have the same matches.
        for one in self._matching(event.identifier)[:16]:
            match = Dataset()
            match.update({key.keyword: one.get(key.keyword) for key in event.identifier})
            yield 0xFF00, match

    def _move(self, event):
        found = self._matching(event.identifier)
        yield HOST, self._gateway.port
        yield len(found)
        yield from ((0xFF00, one) for one in found)


@pytest.mark.short
def test_the_mirror_copies_a_pacs_by_itself_and_proves_it(lab: Lab) -> None:
    site = Site(lab, "--no-web")
    files = [as_file(scan(new_study(), 1, StudyDate=day)) for day in (TODAY, "20200105")]
    site.start(Orthanc.limited(lab, files))
    assert site.wait_for_round(1)[0]["state"] == "complete" and site.files() == 2
    code, [proof] = site.pacs("proof")
    assert (code, proof["verdict"], proof["compared_objects"]) == (0, "complete", 2)


def test_sync_finds_undated_studies_and_more_of_one_time_than_the_pacs_lists(lab):
    site = Site(lab, "--no-web")
    pacs = SilentArchive(lab, site.gateway)
    site.start(pacs, mirror="off")
    pacs.objects = [scan(new_study(), 1, StudyTime="000000") for _ in range(20)]
    pacs.objects.append(scan(new_study(), 1, StudyDate="", StudyTime=""))
    code, lines = site.pacs("sync", "--since", "2020-01-05")
    assert (code, lines[-1]["fetched"], site.files()) == (0, 21, 21)


def test_the_mirror_follows_a_merge_and_brings_back_nothing_that_was_taken_out(lab):
    site = Site(lab, "--no-web")
    command = site.cluster.command
    merged, removed, erased, large = (new_study() for _ in range(4))

    def files(study, count=2, **values):
        return [as_file(scan(study, at + 1, StudyDate=TODAY, **values)) for at in range(count)]

    old = files(merged, PatientID="EMERGENCY-1", PatientName="Doe^John")
    past = [as_file(scan(erased, 1, PatientID="K-ERASED"))]
    # Orthanc cuts the list of this series.
    pacs = Orthanc.limited(lab, old + files(removed) + past + files(large, 120))
    site.start(pacs, seconds=1)
    assert site.wait_for_round(1)[0]["state"] == "complete" and site.files() == 125
    command("rm", removed)
    command("rm", "--erase", "--patient", "K-ERASED")
    received = site.gateway.status()["received"]

    for file in old:
        pacs.delete(file)
    pacs.add(files(merged, PatientID="K-4711", PatientName="Albers^Mia"))
    pacs.add(files(removed, 3)[2:] + files(large, 121)[120:])
    pacs.add([as_file(scan(new_study(), 1, PatientID="K-ERASED", StudyDate="20190101"))])
    assert site.wait_for_round(site.mirrors()[0]["rounds"] + 2)[0]["state"] == "complete"
    assert command("ls", "--patient", "K-4711")[-1]["files"] == 2 and site.files() == 123
    assert site.gateway.status()["received"] == received + 3
    code, [proof] = site.pacs("proof")
    assert (code, proof["objects_by_cause"]) == (0, {"erased": 2, "removed": 3})
    assert proof["listed"]["objects"] == 128 and erased not in str(proof)
    assert (proof["verdict"], proof["compared_objects"]) == ("complete", 123)
    code, [proof] = site.pacs("proof", "--quick")
    assert (code, proof["verdict"], proof["complete"]) == (0, "lists_agree", False)

    for slave in ("scs-1", "scs-2"):
        site.cluster.dev("down", "--kill", slave)
    code, [proof] = site.pacs("proof")
    assert code == 1 and proof["interruption"]


def test_fetching_keeps_to_the_rate_and_a_proof_reads_the_bytes(lab):
    site = Site(lab, "--no-web")
    study = new_study()
    objects = [
        scan(study, at, Rows=1024, Columns=1024, PixelData=os.urandom(1 << 20)) for at in range(8)
    ]
    pacs = Orthanc.limited(lab, list(map(as_file, objects)))
    site.start(pacs, mirror="off at 1 MiB/s")
    began = time.monotonic()
    assert site.pacs("sync")[1][-1]["fetched"] == 8
    assert time.monotonic() - began > 7
    assert site.pacs("proof")[0] == 0

    for segment in site.cluster.folder.glob("state/scs-*/**/*.segment"):
        size = len(segment.read_bytes().rstrip(b"\0"))
        if size > 1 << 20:
            with segment.open("r+b") as file:
                file.seek(size // 2)
                file.write(os.urandom(size // 4))
    code, [proof] = site.pacs("proof")
    assert code == 1 and [one["cause"] for one in proof["differences"]] == ["unreadable"]
    assert 0 < proof["readable"]["objects"] < 8


def test_health_shows_the_calendar_and_a_mirror_that_falls_behind(lab, chromium, options):
    site = Site(lab)
    pacs = Orthanc.limited(lab, list(studies(100, seed=5)))
    pacs.path(pacs.files[0]).unlink()
    site.start(pacs, seconds=1)
    site.wait_for_round(1)
    browser = chromium()
    lab.callback(browser.close)
    page = browser.new_page()
    page.goto(site.cluster.command("login", "--browser")[0]["link"])
    page.get_by_role("link", name="Health").click(timeout=120_000)
    expect.set_options(timeout=120_000)
    expect(page.get_by_text("Not complete: 1 day, 1 object")).to_be_visible()
    expect(page.get_by_role("img", name=re.compile("^2025: .* 1 day incomplete"))).to_be_visible()
    expect(page.get_by_text("Without a date: 1 study, complete")).to_be_visible()
    page.set_viewport_size({"width": 1280, "height": 1700})
    page.screenshot(path=options.out / "mirror-incomplete.png", full_page=True)

    away = Archive()
    away.port = free_port()
    site.start(away, seconds=1)
    expect(page.get_by_text("Behind", exact=True)).to_be_visible()
    page.screenshot(path=options.out / "mirror-behind.png", full_page=True)
    wait_for("an unhealthy status", lambda: site.cluster.attempt("status")[0] == 1)
    code, [proof] = site.pacs("proof")
    assert code == 1 and proof["interruption"]

"""A selection of 50,000 stored series, in the browser."""

import contextlib
import re
import time
import zipfile

import pytest
from playwright.sync_api import expect

from cluster.lab.bench.machine import resident_kib
from cluster.lab.page.hospital import press, write_ct

COUNT = 50_000
# The owner's default for a person of the web server.
REMOVALS_PER_DAY = 2000
STEP_MILLISECONDS = 1800_000


class Curator:
    def __init__(self, hospital):
        self.hospital = hospital
        self.page = hospital.page()

    @contextlib.contextmanager
    def step(self, name):
        began = time.monotonic()
        yield
        memory = ", ".join(f"{node} {resident_kib(self.hospital.cluster.pid(node)) >> 10}"
                           for node in ("web-1", "mo-1", "mu-1"))
        print(f"  {name}: {time.monotonic() - began:.0f} s; MiB afterwards: {memory}", flush=True)

    def choose(self, action):
        self.page.reload()
        expect(self.page.locator("h1")).to_contain_text("cases")
        self.page.locator("#select-all").check()
        press(self.page, action)

    def outcome(self):
        text = self.page.locator("#notice:visible, dialog .problem:visible").filter(has_text=" ")
        return text.first.inner_text(timeout=STEP_MILLISECONDS)

    def undo(self, count):
        with self.step("its undo"):
            with self.page.expect_response("**/api/undo", timeout=STEP_MILLISECONDS) as answer:
                self.page.locator("#undo").click()
            assert answer.value.ok, answer.value.text()
            expect(self.page.locator("#notice")).to_have_text(f"Undone: {count:,} changes.")

    def label(self):
        self.choose("Label")
        with self.step("a label"):
            self.page.keyboard.type("cohort")
            self.page.get_by_label("Its value").fill("a")
            press(self.page, "Save")
            assert f"Labelled {COUNT:,} cases" in (text := self.outcome()), text
        assert len(self.hospital.db.cases(label="cohort=a")) == COUNT
        self.undo(COUNT)
        assert self.hospital.db.cases(label="cohort").empty

    def remove(self):
        self.choose("Remove")
        with self.step("a removal"):
            press(self.page, "Remove")
            print(f"  {(text := self.outcome())}")
            assert f"Removed {REMOVALS_PER_DAY:,} of {COUNT:,} cases" in text
        self.undo(REMOVALS_PER_DAY)
        assert len(self.hospital.db.cases()) == COUNT

    def export(self):
        self.choose("Export")
        with self.step("the start of an export without names"):
            with self.page.expect_download(timeout=STEP_MILLISECONDS) as download:
                press(self.page, "Download")
                assert "has begun" in (text := self.outcome()), text
        print(f"  {text.splitlines()[0]}", flush=True)
        left_out = re.search(r"([\d,]+) files? cannot", text)
        wanted = COUNT - int(left_out[1].replace(",", "") if left_out else 0)
        with self.step("its download"):
            download.value.save_as(path := self.hospital.folder / "export.zip")
        with zipfile.ZipFile(path) as archive:
            names = set(archive.namelist())
            assert len(names) - 2 == wanted > 0.99 * COUNT, f"{len(names) - 2} files"
            assert not any(b"Example^" in archive.read(name) for name in names), "a name"


@pytest.mark.timeout(3 * 3600)
def test_50000_series_are_labelled_removed_and_exported(new_hospital):
    hospital = new_hospital()
    for number in range(COUNT):
        write_ct(hospital.folder / f"all/{number // 1000}/{number}.dcm", number, 0, side=32)
    hospital.cluster.command("upload", hospital.folder / "all", seconds=3600)
    curator = Curator(hospital)
    curator.label()
    curator.remove()
    curator.export()

"""A change of many files raises an alarm, and one command takes it back."""

import pytest

from cluster.lab.archive.intruders import InfectedPacs, Token, Uploader
from cluster.lab.dicom.objects import encoded, tiny_series
from cluster.lab.harness import timed, wait_for

ALARM_SECONDS = 60
INTRUDERS = {"uploader": Uploader, "token": Token, "gateway": InfectedPacs}


class Cohort:
    """Shared series with labels. The other site has its own copy of the first one."""

    def __init__(self, lab, sites, series, slices):
        self._lab = lab
        self._sites = sites
        self.series = [tiny_series(slices) for _ in range(series)]
        contents = [encoded(one) for one_series in self.series for one in one_series]
        labels = ["--label=diagnosis=carcinoma", "--label=report=a spiculated mass",
                  "--label=grade=4"]
        self.files = dict(zip(sites.share(contents, *labels), contents))
        sites.cluster.command("label", *list(self.files)[::slices], "finding=nodule")
        sites.cluster.command(
            "upload", *sites.write(self.series[0]), *labels, config=sites.north)

    def lists(self):
        """All that each site lists, by the listing and the owning site."""
        found = {}
        for reader, config in {"main": None, "north": self._sites.north}.items():
            for file in self._sites.lines("file", "ls", "--files", "--all", config=config):
                found.setdefault((reader, file["site"]), {})[file["file_id"]] = file
        return found

    def fetch(self):
        lines = self._sites.lines(
            "file", "get", *(slices[0].StudyInstanceUID for slices in self.series),
            "-o", folder := self._lab.folder())
        return {line["file_id"]: (folder / line["path"]).read_bytes() for line in lines}


@pytest.fixture(scope="module")
def few_files(shared_lab, sites):
    """Enough series for an alarm."""
    return Cohort(shared_lab, sites, series=25, slices=1)


@pytest.fixture(scope="module")
def many_files(shared_lab, sites):
    """Too few series for an alarm, so the files must count."""
    return Cohort(shared_lab, sites, series=10, slices=100)


def _change_and_undo(sites, cohort, intruder, way):
    """Returns the lists from before the change."""
    def has_alarm():
        return any(line["type"] == "alarm" and line["action"] == "mass change"
                   and f"{intruder.name} has" in line["detail"] for line in sites.run("status")[1])

    before = cohort.lists()
    assert not has_alarm()
    changing, _ = timed(getattr(intruder, way))
    waiting, _ = timed(wait_for, "the alarm", has_alarm, seconds=ALARM_SECONDS, pause=1)
    after = cohort.lists()
    assert after["north", "north"] == before["north", "north"]
    old, new = before["main", "main"], after.get(("main", "main"), {})
    changed = sum(old.get(file) != new.get(file) for file in old | new)
    assert changed >= len(cohort.files)

    undoing, lines = timed(sites.cluster.command, "undo", "--person", intruder.name, "--yes")
    print(f"  {changed} files changed, added or removed in {changing:.1f} s; status shows the alarm"
          f" {waiting:.1f} s later; {lines[-1]['undone']} changes undone in {undoing:.1f} s")
    return before


def _expect_restored(cohort, before):
    after = cohort.lists()
    for view, files in before.items():
        assert after[view] == files, view
    assert cohort.fetch() == cohort.files


@pytest.mark.parametrize("way", ["label_series", "forge"])
def test_a_token_changes_25_series(lab, sites, few_files, way):
    token = Token(lab, sites, few_files.series)
    _expect_restored(few_files, _change_and_undo(sites, few_files, token, way))


@pytest.mark.parametrize("who, way", [
    (who, way) for who, kind in INTRUDERS.items() for way in (*kind.WAYS, "all_ways")
    if (who, way) != ("gateway", "change_patient")])
def test_one_undo_restores_1000_files(lab, sites, many_files, who, way):
    intruder = INTRUDERS[who](lab, sites, many_files.series)
    _expect_restored(many_files, _change_and_undo(sites, many_files, intruder, way))


def test_a_pacs_gives_300_patients_another_id(lab, shared_lab, sites):
    """The corrections of a PACS count by patients, and fewer ones are routine."""
    cohort = Cohort(shared_lab, sites, series=300, slices=1)
    pacs = InfectedPacs(lab, sites, cohort.series)
    _expect_restored(cohort, _change_and_undo(sites, cohort, pacs, "change_each_patient"))


def test_false_objections_for_1000_files_need_a_release(lab, sites, many_files):
    uploader = Uploader(lab, sites, many_files.series)
    before = _change_and_undo(sites, many_files, uploader, "withhold")
    assert many_files.lists().get(("north", "main"), {}).keys().isdisjoint(many_files.files)
    studies = [slices[0].StudyInstanceUID for slices in many_files.series]
    sites.cluster.command("admin", "study", "release", *studies)
    sites.cluster.command("admin", "collection", "move", "research", *studies)
    _expect_restored(many_files, before)

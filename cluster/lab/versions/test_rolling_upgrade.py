"""Upgrades a cluster of the last release while people work (docs/design/upgrades.md).

SFMEDIR_RELEASED is a folder with the programs of that release. Without it, they are built in
.build-versions, which needs the repository's history.
"""

import contextlib
import itertools
import json
import os
import pathlib
import sqlite3
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from cluster.lab.dicom.objects import changed, decoded, encoded, picture, scan, tiny_series
from cluster.lab.dicom.sites import Archive
from cluster.lab.harness import PROGRAMS, ROOT, DevCluster, free_port, kill, run, wait_for
from cluster.lab.pacs.gateway import Gateway

RELEASE = "69a3c003"
NODES = "scs-1 scs-2 scs-3 scs-4 mo-1 mu-1 witness-1 mcs-2 web-1 gateway-1 kce-1 mcs-1 mo-2 mu-2"
RECORDS = [("ls", "--all", "--files"), ("lists", "kept"), ("history", "--all"), ("admin", "audit")]


@pytest.fixture
def released():
    if folder := os.environ.get("SFMEDIR_RELEASED"):
        return pathlib.Path(folder)
    source = ROOT / ".build-versions" / RELEASE
    if not source.exists():
        run("git", "clone", "--quiet", "--no-checkout", ROOT, source)
    run("git", "checkout", "--quiet", RELEASE, cwd=source)
    run("swift", "build", cwd=source, stdout=None, seconds=3000)
    return source / ".build/debug"


class People:
    """Store, label, list, find and fetch without a pause, and repeat each call that fails."""

    def __init__(self, cluster, folder):
        self.cluster = cluster
        self.originals = {}
        self.calls = 0
        # For each call that failed, the seconds from its first start to its success.
        self.outages = []
        self.slowest = 0
        self._folder = folder
        self._numbers = itertools.count(1)

    def call(self, *words):
        start = time.monotonic()
        attempts = []

        def attempt():
            attempts.append(self.cluster.attempt(*words))
            return attempts[-1]

        lines = wait_for(f"sfmedir {words[0]}", attempt, until=lambda done: done[0] == 0)[1]
        seconds = time.monotonic() - start
        self.calls += 1
        self.slowest = max(self.slowest, seconds)
        if len(attempts) > 1:
            self.outages.append(seconds)
            print(f"{words[0]} failed for {seconds:.1f} s: {attempts[0][2].strip()[-200:]}")
        return lines

    def work_once(self):
        number = next(self._numbers)
        path = self._folder / f"{number}.dcm"
        ids = {"StudyInstanceUID": f"2.25.{number}", "SeriesInstanceUID": f"2.25.{number}.1"}
        path.write_bytes(encoded(scan(picture(16), PatientID=f"P{number}", **ids)))
        file = self.call("upload", path)[0]["file_id"]
        self.call("label", file, f"number={number}")
        self.originals[file] = path
        self.call("lists", "kept", "--add", file)
        self.call("query", path)
        self.expect_original(file)

    def expect_original(self, file):
        copy = self._folder / "copy"
        self.call("get", file, "-o", copy, "--force")
        assert copy.read_bytes() == self.originals[file].read_bytes()

    @contextlib.contextmanager
    def working(self):
        is_over = threading.Event()

        def work():
            while not is_over.is_set():
                self.work_once()

        with ThreadPoolExecutor(1) as pool:
            running = pool.submit(work)
            try:
                yield
            finally:
                is_over.set()
            running.result()

    def records(self):
        """Returns the lines that must outlast an upgrade, without the summaries."""
        lines = [line for words in RECORDS for line in self.call(*words)]
        # Only the released command line shows the first of the two audit entries of a change.
        lines = [line for line in lines if line.get("outcome") != "BEGUN"]
        for line in lines:
            # It has no words for newer methods either.
            if line["type"] == "entry":
                line.pop("action", None)
            # It changes with the file's pseudonymised form.
            line.pop("sealed_bytes", None)
        return [line for line in lines if line["type"] not in ("summary", "list", "daemon")]

    def verify(self, earlier):
        """Expects all earlier records, and each acknowledged file with its label."""
        now = self.records()
        missing = [old for old in earlier if not any(old.items() <= new.items() for new in now)]
        assert not missing, json.dumps(missing[:3])
        labels = {line.get("file_id"): line.get("labels") for line in now if "labels" in line}
        for file, path in self.originals.items():
            assert labels[file] == {"number": path.stem}
            self.expect_original(file)
        wait_for(
            "equal states of the masters",
            lambda: state(self.cluster, "mcs-1") == state(self.cluster, "mcs-2"),
        )
        return now


def state(cluster, master):
    path = cluster.folder / "state" / master / "state.sqlite"
    local = ('INSERT INTO "outbox"', 'INSERT INTO "block_checksums"')
    with contextlib.closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True)) as database:
        return sorted(line for line in database.iterdump() if not line.startswith(local))


def install(cluster, programs, nodes, refusal=None):
    """Kills each node, and starts it from these programs."""
    for node in nodes:
        cluster.dev("down", "--kill", node)
        DevCluster(programs, cluster.folder).dev("up", "--restart", node, refusal=refusal)
        if not refusal:
            cluster.wait_until_working()


def status(cluster):
    return cluster.command("status", "--wait", 120, check=False)[-1]


@pytest.mark.timeout(2 * 3600)
def test_a_released_cluster_is_upgraded_under_load_and_can_return_until_the_switch(lab, released):
    options = ("--slaves", 4, "--owners", 2, "--users", 2, "--pacs", "--wait", 300)
    cluster = lab.enter_context(DevCluster(released, lab.folder(), *options))
    people = People(cluster, lab.folder())
    for _ in range(10):
        people.work_once()
    records = people.records()
    released_keys = {(line["type"], key) for line in records for key in line}
    *first, last = NODES.split()
    DevCluster(PROGRAMS, cluster.folder).command("admin", "upgrade", refusal="an older version")

    with people.working():
        install(cluster, PROGRAMS, first)
        # The old command line must not raise the level too early either.
        cluster.command("admin", "upgrade", refusal=last)
        cluster.programs = PROGRAMS
        assert status(cluster)["upgrade_awaits"] == [last]
        install(cluster, PROGRAMS, [last])
    records = people.verify(records)

    with people.working():
        cluster.programs = released
        install(cluster, released, NODES.split())
    # The release does not print the keys that this version has added.
    records = people.verify(
        {key: value for key, value in line.items() if (line["type"], key) in released_keys}
        for line in records
    )

    with people.working():
        cluster.programs = PROGRAMS
        install(cluster, PROGRAMS, reversed(NODES.split()))
        assert (status(cluster)["upgrade_unfinished"], status(cluster)["level"]) == (True, 1)
        people.call("admin", "upgrade")
        install(cluster, PROGRAMS, ["mcs-1", "mcs-2", "kce-1"])
        assert (status(cluster)["upgrade_unfinished"], status(cluster)["level"]) == (False, 2)
    people.verify(records)

    install(cluster, released, ["mcs-1"], refusal="the cluster is at level 2")
    slaves = sorted(cluster.folder.glob("state/scs-*"))
    reading = ("check", *slaves, "--key", cluster.sheet)
    DevCluster(released, cluster.folder).sfmedir(*reading, refusal="the archive has format 2")
    assert cluster.sfmedir(*reading)[-1]["files"] == len(people.originals)
    figures = {"files": len(people.originals), "calls": people.calls, "slowest": people.slowest}
    print(json.dumps(figures | {"failed": len(people.outages), "outages": people.outages}))


@pytest.mark.timeout(2 * 3600)
def test_corrections_and_removals_of_the_release_stay_in_force(lab, released):
    options = ("--slaves", 3, "--masters", 1, "--wait", 300)
    cluster = lab.enter_context(DevCluster(released, lab.folder(), *options))

    def upload(*objects):
        folder = lab.folder()
        for number, one in enumerate(objects):
            (folder / f"{number}.dcm").write_bytes(encoded(one))
        return cluster.attempt("upload", folder)[1][-1]

    def recoded(one):
        return changed(one, RetrieveAETitle="PACS")

    def expect_in_force(number):
        assert upload(recoded(right))["already_stored"] == 1
        assert upload(recoded(wrong))["dropped_by_reason"] == {"InstanceReplaced": 1}
        unseen = changed(series[0], SOPInstanceUID=f"2.25.{number}")
        assert Archive(lab, gateway).send([series[0], unseen]) == [0, 0]
        assert gateway.drain(received=2)["dropped_by_reason"] == {"InstanceRemoved": 2}
        gateway.pacs_port = free_port()

    series = tiny_series(2)
    upload(wrong := scan(Laterality="L"), plain := scan(PatientWeight=7), *series)
    upload(right := changed(wrong, Laterality="R"))
    cluster.command("rm", series[0].StudyInstanceUID)
    cluster.dev("down")
    cluster.programs = PROGRAMS
    cluster.up()
    gateway = Gateway(cluster)
    assert upload(changed(plain, PatientWeight=70))["stored"] == 1
    expect_in_force(1)

    cluster.command("admin", "upgrade")
    wait_for("the tombstones", lambda: tombstones(cluster) == 4)
    (cluster.folder / "config/mcs.add.toml").write_text("undo_days = 0\n")
    client = cluster.config.read_text()
    cluster.dev("down")
    cluster.up(check=False)
    cluster.config.write_text(client)
    wait_for("the expiry", lambda: cluster.attempt("ls", "--removed")[1][-1].get("files", 0) == 0)
    expect_in_force(2)
    assert upload(plain)["dropped_by_reason"] == {"InstanceReplaced": 1}


@pytest.mark.timeout(2 * 3600)
def test_forms_of_the_release_wait_until_they_are_made_again(lab, released):
    options = ("--slaves", 3, "--masters", 1, "--wait", 300)
    cluster = lab.enter_context(DevCluster(released, lab.folder(), *options))

    def exported(*words):
        folder = lab.folder() / "export"
        cluster.attempt("export", folder, series, *words)
        return sorted(path.read_bytes() for path in folder.rglob("*.dcm"))

    def identities(files):
        names = "PatientID PatientName StudyDate StudyInstanceUID SOPInstanceUID".split()
        return sorted([str(one.get(name)) for name in names] for one in map(decoded, files))

    folder = lab.folder()
    slices = tiny_series(3, SeriesDescription="CHEST W/O CONTRAST", SeriesNumber=260301)
    for number, one in enumerate(slices):
        (folder / f"{number}.dcm").write_bytes(encoded(one))
    series = cluster.command("upload", folder)[0]["series_id"]
    before = exported("--pseudonymised")
    assert [decoded(file).SeriesDescription for file in before] == ["CHEST CONTRAST"] * 3
    cluster.dev("down")
    cluster.programs = PROGRAMS
    cluster.up()
    assert not exported("--pseudonymised")

    cluster.command("admin", "upgrade")
    after = wait_for("the new forms", lambda: exported("--pseudonymised"))
    assert identities(after) == identities(before)
    for one in map(decoded, after):
        assert (one.SeriesDescription, one.SeriesNumber) == ("CHEST W/O CONTRAST", None)
    assert exported() == sorted(map(encoded, slices))
    assert status(cluster)["healthy"]


def tombstones(cluster):
    """The number of rows of the type 3."""
    return sum("typed_keys" in line and "X'0300000003'" in line for line in state(cluster, "mcs-1"))


@pytest.mark.timeout(2 * 3600)
def test_the_spool_of_the_release_is_taken_over_and_stops_a_return_until_it_is_empty(lab, released):
    options = ("--slaves", 3, "--masters", 1, "--wait", 300)
    cluster = lab.enter_context(DevCluster(released, lab.folder(), *options))
    gateway = Gateway(cluster)
    gateway.programs = released
    pacs = Archive(lab, gateway)
    her, other = scan(PatientName="Albers^Anna"), scan(PatientName="Albers^Bea")
    assert pacs.send([her, changed(her, PixelData=picture().tobytes()[::-1])]) == [0, 0]
    assert gateway.drain(received=2)["refused"] == 1
    cluster.dev("down", "--kill", "mo-1")
    assert pacs.send([other]) == [0]
    assert gateway.files_with(b"Albers")

    gateway.programs = PROGRAMS
    gateway.start(lab)
    assert not gateway.files_with(b"Albers")
    kill(gateway.process)
    refusal = run(released / "sfmedir-pacs", "--config", gateway.config, check=False)
    assert refusal.returncode == 74 and "the-spool-is-encrypted" in refusal.stderr

    # The older owner has no key for the spool, and still gets its objects.
    gateway.start(lab)
    cluster.dev("up", "--restart", "mo-1")
    assert gateway.drain()["stored"] == 1
    cluster.programs = PROGRAMS
    # The refused object keeps the cluster from being healthy.
    for node in ["mo-1", "kce-1"]:
        cluster.dev("down", "--kill", node)
        cluster.dev("up", "--restart", node)
    wait_for("sealed keys", lambda: not list(gateway.folder.rglob("*.bare")))
    cluster.command("rm", "--erase", "--patient", her.PatientID, "--receipt", lab.folder() / "r")
    assert gateway.status()["refused"] == 0

    gateway.programs = released
    gateway.start(lab)
    assert pacs.send([scan()]) == [0]
    assert gateway.drain(received=1)["stored"] == 1

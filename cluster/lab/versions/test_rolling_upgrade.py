"""Upgrades a cluster of the last release while people work."""

import contextlib
import itertools
import json
import sqlite3
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from cluster.lab.dicom.objects import encoded, picture, scan
from cluster.lab.harness import PROGRAMS, DevCluster, wait_for

CLOUD = ["scs-1", "scs-2", "scs-3", "scs-4", "witness-1", "mcs-2", "kce-1", "mcs-1"]
# The site's two machines, one after the other. The command line is on the first.
SITE = ["mo-1", "mu-1", "web-1", "gateway-1", "mo-2", "mu-2"]
RECORDS = [("ls", "--all", "--files"), ("lists", "kept"), ("history", "--all"), ("admin", "audit")]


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
        for line in lines:
            # One version has no words for the methods of the other.
            if line["type"] == "entry":
                line.pop("action", None)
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
    tables = ("outbox", "block_checksums", "replaced_files", "replaced_count")
    local = tuple(f'INSERT INTO "{table}"' for table in tables)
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
def test_a_released_cluster_is_upgraded_under_load_and_can_return(lab, released):
    options = ("--slaves", 4, "--owners", 2, "--users", 2, "--pacs", "--wait", 300)
    cluster = lab.enter_context(DevCluster(released, lab.folder(), *options))
    people = People(cluster, lab.folder())
    for _ in range(10):
        people.work_once()
    records = people.records()
    released_keys = {(line["type"], key) for line in records for key in line}

    with people.working():
        install(cluster, PROGRAMS, CLOUD)
        cluster.programs = PROGRAMS
        install(cluster, PROGRAMS, SITE)
    records = people.verify(records)

    with people.working():
        cluster.programs = released
        install(cluster, released, SITE + CLOUD)
    # The release does not print the keys that this version has added.
    records = people.verify(
        {key: value for key, value in line.items() if (line["type"], key) in released_keys}
        for line in records
    )

    with people.working():
        cluster.programs = PROGRAMS
        install(cluster, PROGRAMS, SITE + CLOUD[::-1])
        people.call("admin", "upgrade")
        assert (status(cluster)["upgrade_unfinished"], status(cluster)["level"]) == (False, 3)
    people.verify(records)

    reading = ("check", *sorted(cluster.folder.glob("state/scs-*")), "--key", cluster.sheet)
    DevCluster(released, cluster.folder).sfmedir(*reading, refusal="the archive has format 3")
    lines = DevCluster(PROGRAMS, cluster.folder).sfmedir(*reading)
    assert lines[-1]["files"] == len(people.originals)
    figures = {"files": len(people.originals), "calls": people.calls, "slowest": people.slowest}
    print(json.dumps(figures | {"failed": len(people.outages), "outages": people.outages}))

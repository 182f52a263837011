"""Measures the time without writes after the leader is killed, for SFMedIR's masters and for etcd.

The time runs from SIGKILL to the first acknowledged write that began after it. etcd runs with its
default timers (heartbeat 100 ms, election 1,000 ms) and with short ones (20 and 200 ms). Its four
writers retry after 100 to 250 ms, which adds about 40 ms to its times. A killed process closes its
connections at once, but etcd waits for its timer. `make chaos` tests networks that are cut.

The last line of standard output is a JSON object:
  first_write_ms_p50, first_write_ms_p99   SFMedIR's times over all kills
  transfer_ms_p50                          transfers of the leadership without a kill
  lost                                     acknowledged writes that are gone
  elections_under_load                     elections without a kill
  etcd_default_ms_p50, etcd_fast_ms_p50    etcd's times; also with _max. etcd_ms has each kill

Exits with 1 if a system could not be measured. Its figures are null then.
"""

import argparse
import base64
import http.client
import json
import queue
import random
import sys
import threading
import time

from cluster.lab.bench.masters import etcd, measuring
from cluster.lab.bench.masters.measuring import median, rounded, shown
from cluster.lab.harness import Failure, join

TIMERS = {"default": (100, 1000), "fast": (20, 200)}
GOALS = {
    "first_write_ms_p50": 300,
    "first_write_ms_p99": 700,
    "transfer_ms_p50": 50,
    "lost": 0,
    "elections_under_load": 0,
}
OURS = [*GOALS, "kills"]
WRITERS_FOR_EACH_SURVIVOR = 2
# A put to the killed leader may never get a reply, so writers retry after a timeout. It is random,
# because the kill would otherwise synchronize all writers.
PUT_SECONDS = (0.1, 0.25)
PAUSE_SECONDS = 0.005
# A longer outage counts as a failure.
LIMIT_SECONDS = 60


class Writer(threading.Thread):
    """Writes through one member without pause.

    Adds start and end of each successful put to `acknowledged`.
    """

    def __init__(self, port, name, acknowledged):
        super().__init__(daemon=True)
        self._port, self._acknowledged, self._stopped = port, acknowledged, threading.Event()
        key, value = (base64.b64encode(text.encode()).decode() for text in (name, "v" * 64))
        self._body = json.dumps({"key": key, "value": value}).encode()

    def run(self):
        connection = http.client.HTTPConnection(
            "127.0.0.1", self._port, timeout=random.uniform(*PUT_SECONDS)
        )
        while not self._stopped.is_set():
            began = time.monotonic()
            try:
                connection.request("POST", "/v3/kv/put", body=self._body)
                reply = connection.getresponse()
                reply.read()
                done = reply.status == 200
            except (OSError, http.client.HTTPException):
                # The next request reconnects.
                connection.close()
                connection.timeout = random.uniform(*PUT_SECONDS)
                done = False
            if done:
                self._acknowledged.put((began, time.monotonic()))
            else:
                time.sleep(PAUSE_SECONDS)
        connection.close()

    def stop(self):
        self._stopped.set()
        join("the writer", self)


def first_put_after_kill(cluster):
    """Returns the milliseconds from the kill of the leader to the first successful put.

    Counts only puts that began after the kill.
    """
    leader = cluster.wait_until_healthy()
    acknowledged = queue.SimpleQueue()
    writers = [
        Writer(port, f"writer-{index}-{number}", acknowledged)
        for index, port in enumerate(cluster.ports)
        if index != leader
        for number in range(WRITERS_FOR_EACH_SURVIVOR)
    ]
    for writer in writers:
        writer.start()
    try:
        # Kill at a random time between two heartbeats, after some load.
        time.sleep(0.5 + random.random() * 0.5)
        if acknowledged.empty():
            raise Failure("no write succeeded before the kill")
        killed = time.monotonic()
        cluster.kill(leader)
        # The old leader has ended, so it cannot acknowledge a put that begins later.
        dead = time.monotonic()
        while True:
            try:
                began, ended = acknowledged.get(
                    timeout=max(0.001, killed + LIMIT_SECONDS - time.monotonic())
                )
            except queue.Empty:
                raise Failure(
                    f"no write succeeded within {LIMIT_SECONDS} s after a kill"
                ) from None
            if began > dead:
                break
    finally:
        for writer in writers:
            writer.stop()
    cluster.start(leader)
    return (ended - killed) * 1000


def etcd_failovers(options, folder, name, failures):
    """Returns the milliseconds of each kill. A failure ends the series."""
    heartbeat, election = TIMERS[name]
    times = []
    try:
        with etcd.Cluster(folder, heartbeat, election) as cluster:
            for number in range(options.etcd_kills):
                print(
                    f"bench-failover: etcd {name}, kill {number + 1} of {options.etcd_kills}",
                    file=sys.stderr,
                )
                times.append(first_put_after_kill(cluster))
            # The cluster must also recover from the last kill.
            cluster.wait_until_healthy()
    except (Failure, OSError) as problem:
        failures.append(f"etcd {name}: {problem}")
    return times


def our_failovers(options, folder, failures):
    print(f"bench-failover: ours, {options.kills} kills", file=sys.stderr)
    try:
        measured = measuring.ours(
            options.program,
            ["bench", "failover", "--json", "--kills", str(options.kills)],
            folder,
            600 + 30 * options.kills,
        )
    except measuring.ProgramFailed as problem:
        failures.append(f"ours: {problem}")
        measured = {}
    else:
        failures += [
            f"ours: no {key}" for key in OURS if not isinstance(measured.get(key), (int, float))
        ]
    return {key: None for key in OURS} | measured


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    measuring.add_options(parser)
    parser.add_argument(
        "--kills", type=int, default=20, help="kills of SFMedIR's leader; default 20"
    )
    parser.add_argument(
        "--etcd-kills", type=int, default=7, help="kills of etcd's leader for each timer; default 7"
    )
    options = parser.parse_args()
    failures = []
    with measuring.folder_on_disk(options) as folder:
        surroundings = measuring.Surroundings(folder)
        line = our_failovers(options, folder, failures)
        theirs = {name: etcd_failovers(options, folder, name, failures) for name in TIMERS}
        record = surroundings.record()

    for name, times in theirs.items():
        line[f"etcd_{name}_ms_p50"] = rounded(median(times))
        line[f"etcd_{name}_ms_max"] = rounded(max(times, default=None))
    line["goals"] = {
        key: {"goal": goal, "met": isinstance(line[key], (int, float)) and line[key] <= goal}
        for key, goal in GOALS.items()
    }
    line |= {
        "etcd_kills": options.etcd_kills,
        "etcd_ms": {name: [rounded(one) for one in times] for name, times in theirs.items()},
        "failures": failures,
        **record,
    }
    rows = [("SFMedIR", line["kills"], line["first_write_ms_p50"], line["first_write_ms_p99"])]
    for name, (heartbeat, election) in TIMERS.items():
        rows.append(
            (
                f"etcd, heartbeat {heartbeat}, election {election}",
                len(theirs[name]),
                line[f"etcd_{name}_ms_p50"],
                line[f"etcd_{name}_ms_max"],
            )
        )
    print(
        f"{'':<34} {'kills':>6} {'p50 ms':>8} {'worst':>8}   from the kill to the first write; "
        "SFMedIR's worst is p99"
    )
    for name, kills, middle, worst in rows:
        print(f"{name:<34} {shown(kills, 6)} {shown(middle, 8)} {shown(worst, 8)}")
    print(
        f"SFMedIR: transfer {shown(line['transfer_ms_p50'], 1, 1)} ms, "
        f"lost {shown(line['lost'], 1)}, "
        f"elections under load {shown(line['elections_under_load'], 1)}"
    )
    return measuring.report("bench-failover", line, failures)


if __name__ == "__main__":
    measuring.run(main)

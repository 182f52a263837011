"""Measures how long a master with many files takes to serve after a restart.

Stores one file in a new cluster, adds many like it to the master's tables while the cluster is
stopped, and restarts the cluster several times. The last line of standard output is a JSON object
with records, runs, state_bytes and medians: serving_after_log_open_s (goal 1),
searching_after_log_open_s, and log_open_s and serving_s from the start of the process."""

import argparse
import datetime
import pathlib
import re
import sys
import time

from cluster.lab.bench.masters import measuring
from cluster.lab.harness import DevCluster, Failure

GOAL_SECONDS = 1.0
FIGURES = {
    "log_open_s": "the log is open after",
    "serving_s": "serving after",
    "serving_after_log_open_s": "serving, from the log's being open",
    "searching_after_log_open_s": "searching, from the log's being open",
}


def say(text):
    print(f"bench-restart: {text}", file=sys.stderr)


def seconds(line):
    return datetime.datetime.fromisoformat(line.split(" ")[0].replace("Z", "+00:00")).timestamp()


def moments(lines):
    """Returns the times of the relevant lines of a master's log, in seconds."""
    found = {}
    for line in lines:
        for what in ["log opened", "search index ready", "serving"]:
            if re.match(rf"\S+ \w+ +{what}( |$)", line):
                found[what] = seconds(line)
    return found


def restart(cluster):
    """Starts the stopped cluster. Returns the seconds until the log is open, calls are served and
    files can be searched."""
    log = cluster.folder / "logs/mcs-1.log"
    before = len(log.read_text().splitlines())
    # The user's daemon may need longer for its index than the command waits.
    cluster.up(check=False)
    deadline = time.monotonic() + 300
    while len(found := moments(lines := log.read_text().splitlines()[before:])) < 3:
        if time.monotonic() > deadline:
            raise Failure("the master does not serve calls")
        time.sleep(0.05)
    # The master starts after the key control entity, at the time of its first log line.
    began = next(seconds(line) for line in lines if line[:2] == "20")
    opened = found["log opened"]
    return {
        "log_open_s": opened - began,
        "serving_s": found["serving"] - began,
        "serving_after_log_open_s": found["serving"] - opened,
        "searching_after_log_open_s": found["search index ready"] - opened,
    }


def restarts(options, folder):
    """Returns the figures of each restart, and the size of the state file."""
    settings = "--slaves 3 --masters 1 --no-repair --wait 300".split()
    with DevCluster(pathlib.Path(options.program).parent, folder / "cluster", *settings) as cluster:
        picture = cluster.sfmedir("dev", "phantom", "--out", folder, "--count", 1)[0]["path"]
        cluster.command("upload", picture)
        say(f"making {options.records:,} files")
        cluster.sfmedir(
            "bench", "fill", "--dir", cluster.folder, "--series", options.records,
            program="sfmedir-lab", seconds=7200)
        size = (cluster.folder / "state/mcs-1/state.sqlite").stat().st_size
        runs = []
        for number in range(options.runs):
            runs.append(restart(cluster))
            say(
                f"restart {number + 1} of {options.runs}: "
                f"serving {runs[-1]['serving_after_log_open_s']:.2f} s, "
                f"searching {runs[-1]['searching_after_log_open_s']:.2f} s after the log was open"
            )
            # Slaves have no shadows of the added files.
            found = cluster.command("query", "-k", 5, "--by-code", picture, check=False)
            if sum(line["type"] == "result" for line in found) != 5:
                raise Failure("a query did not find 5 files")
            cluster.dev("down")
        return runs, size


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    measuring.add_options(parser)
    parser.add_argument(
        "--records", type=int, default=1_000_000, help="files in the master's tables"
    )
    parser.add_argument("--runs", type=int, default=3, help="restarts")
    options = parser.parse_args()
    failures, runs, size = [], [], None
    with measuring.folder_on_disk(options) as folder:
        surroundings = measuring.Surroundings(folder)
        try:
            runs, size = restarts(options, folder)
        except (Failure, OSError) as problem:
            failures.append(str(problem))
        record = surroundings.record()
    line = {key: measuring.rounded(measuring.median([one[key] for one in runs])) for key in FIGURES}
    print(f"{options.records:,} files, medians of {len(runs)} restarts")
    for key, text in FIGURES.items():
        print(f"  {text:<38} {measuring.shown(line[key], 8, 3)} s")
    reached = line["serving_after_log_open_s"]
    line |= {
        "records": options.records,
        "runs": runs,
        "state_bytes": size,
        "goals": {
            "serving_after_log_open_s": {
                "goal": GOAL_SECONDS,
                "met": reached is not None and reached <= GOAL_SECONDS,
            }
        },
        "failures": failures,
        **record,
    }
    return measuring.report("bench-restart", line, failures)


if __name__ == "__main__":
    measuring.run(main)

"""Compares our shadows with zfec, ISA-L and the paper's algorithms in numpy, on one core.

The cases are (r, s) = (3, 5) and (6, 10), with secrets of 512 KiB and 64 MiB; numpy uses the first
8 MiB of the larger one. Our times include the MACs of all shadows. The peers have no MACs, and zfec
and ISA-L hide nothing.

The last line of standard output is a JSON object:
  bai_split_mbps, bai_join_mbps, bai_repair_mbps   MB/s of secret in the slowest case
  vs_zfec_split, vs_numpy_split                    our speed divided by the peer's, at worst
  cells, goals                                     all medians, and the project's goals

Exits with 1 if a program could not be measured. Its figures are null then.
"""

import argparse
import datetime
import itertools
import json
import os
import pathlib
import statistics
import subprocess
import sys

from cluster.lab.bench import machine

HERE = pathlib.Path(__file__).resolve().parent
SHARINGS = [(3, 5), (6, 10)]
SIZES = [512 << 10, 64 << 20]
CELLS = list(itertools.product(SHARINGS, SIZES))
PEERS = ["zfec", "isal", "numpy"]
GOALS = {
    "bai_split_mbps": 250,
    "bai_join_mbps": 300,
}


def ours(program, cell, seconds):
    (threshold, shadows), byte_count = cell
    line = subprocess.run(
        [
            program,
            "bench",
            "shadows",
            "--json",
            "-r",
            str(threshold),
            "-s",
            str(shadows),
            "--bytes",
            str(byte_count),
            "--seconds",
            str(seconds),
        ],
        check=True,
        capture_output=True,
        text=True,
        timeout=600,
    ).stdout.splitlines()[-1]
    measured = json.loads(line)["cells"][0]
    return {
        key.removesuffix("_mbps"): value for key, value in measured.items() if key.endswith("_mbps")
    }


def theirs(peer, cell, seconds, failures):
    (threshold, shadows), byte_count = cell
    arguments = f"{peer!r}, {byte_count}, {threshold}, {shadows}, {seconds}"
    code = f"import json, peers; print(json.dumps(peers.measure({arguments})))"
    # Use Debian's Python, because the libraries come from Debian's packages.
    done = subprocess.run(
        ["/usr/bin/python3", "-c", code],
        cwd=HERE,
        capture_output=True,
        text=True,
        timeout=600,
        env={**os.environ, "OPENBLAS_NUM_THREADS": "1", "OMP_NUM_THREADS": "1"},
    )
    if done.returncode == 0:
        return json.loads(done.stdout)
    why = done.stderr.strip().splitlines()[-1:] or ["no reason given"]
    failures[peer] = why[0]
    return None


def median(values):
    known = [value for value in values if value is not None]
    return statistics.median(known) if known else None


def rounded(value):
    return None if value is None else float(f"{value:.4g}")


def parse_options():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    program = str(HERE.parents[3] / ".build/release/sfmedir-lab")
    parser.add_argument("--program", default=program, help="the program sfmedir-lab")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument(
        "--seconds", type=float, default=0.5, help="minimum duration of each measurement"
    )
    return parser.parse_args()


def measure(options, failures):
    """Returns {(cell, name): figures of each round}."""
    rounds = {}
    for number, cell in itertools.product(range(options.rounds), CELLS):
        print(
            f"bench-shadows: round {number + 1} of {options.rounds}, "
            f"{cell[0]}, {cell[1] >> 10} KiB",
            file=sys.stderr,
        )
        figures = ours(options.program, cell, options.seconds)
        rounds.setdefault((cell, "bai"), []).append(figures)
        for peer in PEERS:
            figures = theirs(peer, cell, options.seconds, failures)
            rounds.setdefault((cell, peer), []).append(figures)
    return rounds


def figures_of(rounds, cell, name, what):
    return [one and one.get(what) for one in rounds[(cell, name)]]


def table(rounds):
    """Prints the medians. Returns them for the JSON object."""
    columns = {"split": 8, "split_without_tags": 10, "join": 8, "repair": 8}
    print(
        f"{'':<10} {'r, s':>6} {'size':>9} {'split':>8} {'no tags':>10} "
        f"{'join':>8} {'repair':>8}   medians, MB/s of secret"
    )
    rows = []
    for cell, name in itertools.product(CELLS, ["bai", *PEERS]):
        (threshold, shadows), size = cell
        row = {what: rounded(median(figures_of(rounds, cell, name, what))) for what in columns}
        keys = {"name": name, "threshold": threshold, "shadows": shadows, "bytes": size}
        rows.append(keys | row)
        text = [
            f"{'-' if row[what] is None else format(row[what], ',.0f'):>{width}}"
            for what, width in columns.items()
        ]
        print(f"{name:<10} {threshold:>2}, {shadows:>2} {size >> 10:>5} KiB {' '.join(text)}")
    return rows


def summary(rounds):
    """Returns the lowest throughput and ratio of all cells for the JSON object."""

    def ratio(cell, left, right):
        pairs = zip(*(figures_of(rounds, cell, name, "split") for name in (left, right)))
        return median([a / b for a, b in pairs if a and b])

    line = {}
    for what in ("split", "join", "repair"):
        medians = [median(figures_of(rounds, cell, "bai", what)) for cell in CELLS]
        line[f"bai_{what}_mbps"] = rounded(min(medians))
    for peer in ("zfec", "numpy"):
        ratios = [ratio(cell, "bai", peer) for cell in CELLS]
        line[f"vs_{peer}_split"] = None if None in ratios else rounded(min(ratios))
    line["goals"] = {key: {"goal": goal, "met": line[key] >= goal} for key, goal in GOALS.items()}
    return line


def main():
    options = parse_options()
    core = machine.use_cores(1)
    facts = machine.facts(core)
    busy, own, began = machine.busy_seconds(core), machine.own_seconds(), datetime.datetime.now()
    failures = {}
    rounds = measure(options, failures)
    elapsed = (datetime.datetime.now() - began).total_seconds()
    others = max(0.0, machine.busy_seconds(core) - busy - (machine.own_seconds() - own)) / elapsed
    cells = table(rounds)
    line = summary(rounds) | {
        "rounds": options.rounds,
        "cells": cells,
        "failures": failures,
        "others_cpu_percent": round(100 * others, 1),
        "machine": facts,
        "date": datetime.datetime.now().astimezone().isoformat(timespec="seconds"),
    }
    print(json.dumps(line))
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())

"""Compares writes and linearizable reads of SFMedIR's masters with etcd, in alternating rounds.

Both sides have three voters on loopback, and flush each write. Clients share the cores with the
servers. etcd runs without TLS, which favours etcd. The witness keeps no state, so SFMedIR applies a
write twice and etcd three times, which favours SFMedIR. etcd also keeps old revisions of each key.
etcd is measured in two ways: with all calls at the leader, and with calls at all voters in turn.
Ratios use the better way of the same round.

The last line of standard output is a JSON object. N is the number of callers:
  vs_etcd_puts_N, vs_etcd_reads_N   our calls per second divided by etcd's; median of the rounds
  our_puts_per_s_N, our_puts_p50_us_N, our_puts_p99_us_N   medians; also for reads, and for etcd
  ratios, cells                     each round, and both ways for etcd
  goals, machine, failures          the goals that are met, the machine, and what went wrong
  others_cpu_percent                the processor time of other work

Exits with 1 if a system could not be measured. Its figures are null then.
"""

import argparse
import itertools
import subprocess
import sys

from cluster.lab.bench.masters import etcd, measuring
from cluster.lab.bench.masters.measuring import median, rounded, shown
from cluster.lab.harness import Failure

LOAD = measuring.HERE / ".build-etcd-load/etcd-load"
CALLERS = [1, 16, 64]
KINDS = {"puts": "put", "reads": "range"}
FIGURES = ["calls_per_s", "p50_us", "p99_us"]
GOALS = {"vs_etcd_puts_1": 1.2, "vs_etcd_puts_16": 2.0, "vs_etcd_puts_64": 2.5}
ROWS = {"ours": "ours", "leader": "etcd, at the leader", "spread": "etcd, spread"}


def our_round(options, folder, failures):
    """Returns {(kind, callers): figures}, without what could not be measured."""
    cells = {}
    try:
        measured = measuring.ours(
            options.program,
            [
                "bench",
                "metadata",
                "--json",
                "--callers",
                ",".join(map(str, CALLERS)),
                "--seconds",
                f"{options.seconds:g}",
            ],
            folder,
            300 + 20 * options.seconds,
        )
        for kind in KINDS:
            for cell in measured[kind]:
                if cell["errors"] or not cell["calls_per_s"]:
                    failures.append(f"ours: {kind} by {cell['callers']}: {cell['errors']} errors")
                else:
                    cells[kind, cell["callers"]] = {figure: cell[figure] for figure in FIGURES}
    except measuring.ProgramFailed as problem:
        failures.append(f"ours: {problem}")
    except (KeyError, TypeError) as problem:
        failures.append(f"ours: the last line has an unexpected format: {problem!r}")
    for kind in KINDS:
        failures += [
            f"ours: no {kind} by {count}"
            for count in CALLERS
            if cells and (kind, count) not in cells
        ]
    return cells


def load(options, kind, ports, callers, connections):
    """Runs the load generator for etcd. Returns its figures."""
    done = subprocess.run(
        [
            LOAD,
            KINDS[kind],
            "--ports",
            ",".join(map(str, ports)),
            "--callers",
            str(callers),
            "--connections",
            str(connections),
            "--seconds",
            str(options.seconds),
            "--warmup",
            str(options.warmup),
            "--key-bytes",
            str(options.key_bytes),
            "--value-bytes",
            str(options.value_bytes),
        ],
        capture_output=True,
        text=True,
        timeout=60 + options.seconds + options.warmup,
    )
    figures = measuring.last_object(done.stdout, "etcd-load") if done.returncode == 0 else None
    if figures is None or figures["errors"] or not figures["calls"]:
        why = done.stderr.strip().splitlines()[-1:] or ["no reason given"]
        raise measuring.ProgramFailed(f"{kind} by {callers}: {why[0]}")
    return {figure: figures[figure] for figure in FIGURES}


def etcd_round(options, folder, failures):
    """Returns {(side, kind, callers): figures}. Each round starts with an empty cluster."""
    cells = {}
    try:
        with etcd.Cluster(folder) as cluster:
            for kind in KINDS:
                for callers in CALLERS:
                    leader = cluster.wait_until_healthy()
                    cells["leader", kind, callers] = load(
                        options, kind, [cluster.ports[leader]], callers, min(callers, 4)
                    )
                    if cluster.leader() != leader:
                        failures.append(f"etcd: another member led after {kind} by {callers}")
                    cells["spread", kind, callers] = load(
                        options, kind, cluster.ports, callers, etcd.MEMBERS
                    )
    except (
        Failure,
        measuring.ProgramFailed,
        OSError,
        subprocess.TimeoutExpired,
    ) as problem:
        failures.append(f"etcd: {problem}")
    return cells


def one_round(options, folder, number, failures):
    """Measures both systems. The order alternates, because the first may influence the second."""
    cells = {}
    for side in ["ours", "etcd"] if number % 2 == 0 else ["etcd", "ours"]:
        print(f"bench-metadata: round {number + 1} of {options.rounds}, {side}", file=sys.stderr)
        if side == "etcd":
            cells |= etcd_round(options, folder, failures)
        else:
            cells |= {
                ("ours", *key): figures
                for key, figures in our_round(options, folder, failures).items()
            }
    for kind in KINDS:
        for callers in CALLERS:
            both = [
                cells[side, kind, callers]
                for side in ["leader", "spread"]
                if (side, kind, callers) in cells
            ]
            # The better one is known only if both were measured.
            if len(both) == 2:
                cells["best", kind, callers] = max(both, key=lambda figures: figures["calls_per_s"])
    return cells


def parse_options():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    measuring.add_options(parser)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument(
        "--seconds", type=float, default=3, help="duration of each measurement; default 3"
    )
    parser.add_argument(
        "--warmup", type=float, default=1, help="seconds before each measurement of etcd; default 1"
    )
    parser.add_argument("--key-bytes", type=int, default=16, help="size of etcd's keys; default 16")
    parser.add_argument(
        "--value-bytes",
        type=int,
        default=64,
        help="size of etcd's values; default 64, as in SFMedIR's writes",
    )
    return parser.parse_args()


def compare(rounds):
    """Prints the table of medians. Returns the figures for the JSON object."""

    def medians(side, kind, callers):
        found = [cells[side, kind, callers] for cells in rounds if (side, kind, callers) in cells]
        return {figure: rounded(median([one[figure] for one in found])) for figure in FIGURES}

    line, ratios, table = {}, {}, []
    print(
        f"{'':<20} {'':<5} {'callers':>7} {'calls/s':>9} {'p50 us':>9} {'p99 us':>9} "
        f"{'ours/best':>10}   medians of {len(rounds)} rounds"
    )
    for kind, callers in itertools.product(KINDS, CALLERS):
        pairs = [
            (cells.get(("ours", kind, callers)), cells.get(("best", kind, callers)))
            for cells in rounds
        ]
        ratios[f"{kind}_{callers}"] = [
            rounded(a["calls_per_s"] / b["calls_per_s"]) for a, b in pairs if a and b
        ]
        ratio = line[f"vs_etcd_{kind}_{callers}"] = rounded(median(ratios[f"{kind}_{callers}"]))
        for side, name in ROWS.items():
            row = medians(side, kind, callers)
            table.append({"side": side, "kind": kind, "callers": callers, **row})
            numbers = " ".join(shown(row[figure], 9) for figure in FIGURES)
            print(
                f"{name:<20} {kind:<5} {callers:>7} {numbers}"
                + (f" {shown(ratio, 10, 2)}" if side == "ours" else "")
            )
        for prefix, side in [("our", "ours"), ("etcd", "best")]:
            row = medians(side, kind, callers)
            line |= {
                f"{prefix}_{kind}_{figure.replace('calls_', '')}_{callers}": row[figure]
                for figure in FIGURES
            }
    return line | {"ratios": ratios, "cells": table}


def main():
    options = parse_options()
    failures = []
    with measuring.folder_on_disk(options) as folder:
        surroundings = measuring.Surroundings(folder)
        rounds = [one_round(options, folder, number, failures) for number in range(options.rounds)]
        record = surroundings.record()

    line = compare(rounds)
    line["goals"] = {
        key: {"goal": goal, "met": line[key] is not None and line[key] >= goal}
        for key, goal in GOALS.items()
    }
    line |= {
        "rounds": options.rounds,
        "seconds": options.seconds,
        "key_bytes": options.key_bytes,
        "value_bytes": options.value_bytes,
        "failures": failures,
        **record,
    }
    return measuring.report("bench-metadata", line, failures)


if __name__ == "__main__":
    measuring.run(main)

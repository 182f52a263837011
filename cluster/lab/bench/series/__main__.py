"""Measures what a series costs. STEPS='minio sizes' chooses steps:

  minio      storing and first fetching 300 slices, beside MinIO
  queries    a search by code with 5 originals, beside ONNX Runtime and FAISS on one server
  sizes      the bytes at 20 slaves and at a master
  master     the bytes at a master, with the encoder
  singly     the objects of a series that was sent file by file; waits ten minutes for the merge
  rebuild    the bytes that `sfmedir restore --master` reads
  repair     rebuilding the shadows of one of five slaves
  large      the memory of each daemon for a file of 4 GiB, and the reads for one of its frames
  precision  P@10 with key slices, and with all slices
  hospital   a master and a user's daemon with 400,000 synthetic series of 250 slices;
             the slices of SERIES must be below 250 KB
  journal    the journal of one day with these series, and a restore of the master;
             needs disk for four times the master's state
  library    the first page and searches by name, with 400,000 synthetic series of three slices
  kills      kills owner, leader or slave before each fsync, and fails if a file is harmed

The steps repeat the slices of SERIES under new UIDs. Costs are the processor time of all servers
and their children, without clients and without the idle load. Both sides take turns. A ratio is
the median of the rounds, followed by the lowest and the highest. The last line of standard output
is a JSON object with all figures. The benchmark needs root.
"""

import argparse
import dataclasses
import json
import os
import pathlib
import shutil
import sys
import tempfile

from cluster.chaos import isolation
from cluster.lab.bench import machine
from cluster.lab.bench.series import hospital, kills, large, precision, queries, storage
from cluster.lab.harness import PROGRAMS, DevCluster, Failure

STEPS = {
    step.__name__: step
    for step in (
        storage.minio, queries.queries, storage.sizes, storage.singly, storage.rebuild,
        storage.repair, large.large, precision.precision, hospital.hospital,
        hospital.library, hospital.journal, kills.kills, storage.master)
}


@dataclasses.dataclass
class Run:
    """What a step gets. `scratch` is empty at its start."""

    options: argparse.Namespace
    scratch: pathlib.Path
    figures: dict

    def cluster(self, *options, web=False):
        options = (*["--no-web"] * (not web), "--wait", 300, *options)
        return DevCluster(PROGRAMS, self.scratch / "cluster", *options)

    def report(self, key, text, value, goal=None, detail=""):
        """All goals are upper limits."""
        self.figures[key] = float(f"{value:.3g}")
        verdict = "" if goal is None else f"goal {goal:g}" + (", missed" if value > goal else "")
        print(f"{text:<58} {self.figures[key]:>7g}  {verdict:<17} {detail}".rstrip(), flush=True)


def arguments():
    parser = argparse.ArgumentParser(
        prog="make bench WHAT=series", description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("steps", nargs="*", metavar="STEP", help=", ".join(STEPS))
    parser.add_argument("--series", required=True, help="a folder with uncompressed slices")
    parser.add_argument("--data", help="the folder with tmri and flair")
    parser.add_argument("--encoder", help="the encoder's file, to measure with it too")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--gib", type=float, default=4, help="the size of the large file")
    parser.add_argument("--hospital", type=int, default=400_000, help="the number of its series")
    parser.add_argument("--victim", choices=("mo-1", "leader", "scs-1"), help="kill only this one")
    parser.add_argument("--dir", default=".", help="a folder on the disk to use")
    options = parser.parse_args()
    options.steps = options.steps or list(STEPS)
    if unknown := set(options.steps) - set(STEPS):
        parser.error(f"there is no step {min(unknown)}")
    if not os.path.isdir(options.series):
        parser.error("SERIES must be a folder with the slices of one series")
    if {"queries", "precision"} & set(options.steps) and not options.data:
        parser.error("the steps queries and precision need DATA, the folder with tmri and flair")
    if {"precision", "master"} & set(options.steps) and not options.encoder:
        parser.error("precision and master need --encoder; see 'sfmedir admin model fetch'")
    if "minio" in options.steps and not shutil.which("minio"):
        parser.error(
            "the step minio needs the program minio on the PATH. With micromamba"
            " (mamba.readthedocs.io): micromamba create -p DIR -c conda-forge minio-server")
    return options


def main(options):
    figures, facts = {}, machine.facts(os.sched_getaffinity(0))
    for name in options.steps:
        with tempfile.TemporaryDirectory(prefix="bench-series-", dir=options.dir) as folder:
            try:
                STEPS[name](Run(options, pathlib.Path(folder).resolve(), figures))
            except (Failure, OSError) as problem:
                print(f"bench-series: {name}: {problem}", file=sys.stderr)
                return 1
    print(json.dumps(figures | {"machine": facts}), flush=True)
    return 0


if __name__ == "__main__":
    chosen = arguments()
    try:
        sys.exit(isolation.run_alone(lambda: main(chosen)))
    except isolation.Impossible as impossible:
        sys.exit(f"bench-series: {impossible}")

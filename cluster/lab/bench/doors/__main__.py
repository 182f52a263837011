"""Measures each door of a default cluster beside Orthanc, and small files beside restic.

Both sides get the same requests in turn, and each answer is compared with the files. The last line
of standard output is a JSON object with ratios of ours to the peer's, as medians of the rounds:
DOOR for the processor time of all daemons above their idle load, and DOOR_wall for the client's
wait. DOOR_again repeats the requests at once. Each reading door gets a series that nobody has read.
The doors of --mixed and --pictures have one round. With --before, the peer of all doors is that
build of SFMedIR.

The steps near, far and buckets have no peer. They time about 120 commands, routes, DICOM services
and Python methods in that setting, and print a table. The exit code is 1 if one of them fails."""

import argparse
import json
import os
import sys
import tempfile
import warnings
from pathlib import Path

import pydicom
from pydicom import Dataset

from cluster.lab.bench.doors.jobs import Jobs
from cluster.lab.bench.doors.scales import Scales
from cluster.lab.bench.doors.sides import Orthanc, Ours, Side
from cluster.lab.bench.series import slices
from cluster.lab.bench.sweep.site import SETTINGS
from cluster.lab.bench.sweep.table import sweep_all
from cluster.lab.dicom.web import real_files
from cluster.lab.harness import ENCODER, Failure, Lab

OF_SERIES = ["frame", "series", "move", "zip", "volume"]
DOORS = [*OF_SERIES, "large_frame", "mixed", "small_files"]
SMALL_FILES = 300
LARGE_FILE_BYTES = 200 << 20


def read(paths: list[Path]) -> list[Dataset]:
    """Returns one object for each instance UID."""
    return list({one.SOPInstanceUID: one for one in map(pydicom.dcmread, paths)}.values())


def measure(lab: Lab, options: argparse.Namespace) -> Scales:
    sources = slices.real(options.series)
    whole = slices.whole(sources)

    def new_series(count: int = len(sources)) -> list[Dataset]:
        objects = read(slices.write(whole, lab.folder() / "series", count))
        # Otherwise a side would flush these files, and pay for it.
        os.sync()
        return objects

    ours = Ours(lab, options.encoder)
    if options.before:
        earlier = lab.enter_context(Lab(lab.root, programs=Path(options.before).resolve()))
        sides: tuple[Side, Side] = (ours, Ours(earlier, options.encoder))
    else:
        sides = (ours, Orthanc(lab, ours.station_port))
    scales = Scales(*sides)
    jobs = Jobs(lab, scales)
    # The first pictures start the readers, and load the models.
    send = jobs.sender(new_series(3))
    for side in sides:
        send(side)
        side.finish()
    scales.tare()
    if options.mixed and "mixed" in options.doors:
        mixed = read(real_files(Path(options.mixed)))
        jobs.store("store_mixed", mixed, sides)
        jobs.queries(mixed)
        jobs.thumbnail(mixed)
    for _ in range(options.rounds):
        for door in (door for door in OF_SERIES if door in options.doors):
            jobs.store("store", series := new_series(), sides)
            getattr(jobs, door)(series)
        if "large_frame" in options.doors:
            slices.write_frames(whole, file := lab.folder() / "large.dcm", LARGE_FILE_BYTES)
            os.sync()
            jobs.store("store_large", large := read([file]), sides)
            jobs.large_frame(large[0])
    if options.pictures and "small_files" in options.doors:
        files = sorted(Path(options.pictures).rglob("*.jp*g"))
        distinct = list({file.read_bytes(): file for file in files}.values())
        jobs.small_files(distinct[:SMALL_FILES], sides)
    return scales


def parse() -> argparse.Namespace:
    steps = [*DOORS, *(f"{name} ({text})" for name, text in SETTINGS.items())]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("steps", nargs="*", default=DOORS, help=f"some of {', '.join(steps)}")
    parser.add_argument("--series", required=True, help="a folder with one uncompressed CT")
    parser.add_argument("--mixed", help="a folder with DICOM files of many patients and kinds")
    parser.add_argument("--pictures", help="a folder with small JPEG files")
    parser.add_argument("--before", help="a folder with the programs of an earlier commit")
    parser.add_argument("--only", default="", help="a regular expression for the jobs of a setting")
    parser.add_argument("--encoder", type=Path, default=ENCODER)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    options.doors = [step for step in options.steps if step in DOORS]
    options.settings = [step for step in options.steps if step in SETTINGS]
    if unknown := set(options.steps) - {*DOORS, *SETTINGS}:
        parser.error(f"there is no step '{min(unknown)}'")
    if not options.series:
        parser.error("name a real CT: SERIES=folder")
    if options.settings and not options.mixed:
        parser.error(f"the step '{options.settings[0]}' needs mixed files with an MR: DATA=folder")
    if not options.encoder.exists():
        parser.error("the encoder is missing; run 'sfmedir admin model fetch'")
    return options


def main() -> int:
    options = parse()
    # Real files break many rules of DICOM, and the package warns of what it leaves out.
    warnings.simplefilter("ignore")
    try:
        with tempfile.TemporaryDirectory(prefix="sfmedir-doors-") as root:
            failures = options.settings and sweep_all(Path(root), options.settings, options)
            if options.doors:
                with Lab(Path(root)) as lab:
                    scales = measure(lab, options)
                print(*scales.table(), json.dumps(scales.figures()), sep="\n")
    except Failure as problem:
        print(f"bench-doors: {problem}", file=sys.stderr)
        return 1
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())

"""Measures each door of a default cluster beside Orthanc, and small files beside restic.

Both sides get the same requests in turn, and each answer is compared with the files. The last line
of standard output is a JSON object with ratios of ours to the peer's, as medians of the rounds:
DOOR for the processor time of all daemons above their idle load, and DOOR_wall for the client's
wait. DOOR_again repeats the requests at once. Each reading door gets a series that nobody has read.
The doors of --mixed and --pictures have one round."""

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
from cluster.lab.bench.doors.sides import Orthanc, Ours
from cluster.lab.bench.series import slices
from cluster.lab.dicom.web import real_files
from cluster.lab.harness import Failure, Lab

OF_SERIES = ["frame", "series", "move", "zip", "volume"]
DOORS = [*OF_SERIES, "large_frame", "mixed", "small_files"]
SMALL_FILES = 300
LARGE_FILE_BYTES = 200 << 20


def read(paths: list[Path]) -> list[Dataset]:
    """Returns one object for each instance UID."""
    return list({one.SOPInstanceUID: one for one in map(pydicom.dcmread, paths)}.values())


def measure(lab: Lab, options: argparse.Namespace) -> Scales:
    sources = slices.real(options.series)
    # Public series have slices that are cut off.
    size = max(file.stat().st_size for file in sources)
    whole = [file for file in sources if file.stat().st_size > 0.99 * size]

    def new_series(count: int = len(sources)) -> list[Dataset]:
        objects = read(slices.write(whole, lab.folder() / "series", count))
        # Otherwise a side would flush these files, and pay for it.
        os.sync()
        return objects

    ours = Ours(lab, options.encoder)
    sides = (ours, Orthanc(lab, ours.station_port))
    scales = Scales(*sides)
    jobs = Jobs(lab, ours, scales)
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
        jobs.small_files(distinct[:SMALL_FILES])
    return scales


def main() -> int:
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("doors", nargs="*", default=DOORS, help=f"some of {', '.join(DOORS)}")
    parser.add_argument("--series", required=True, help="a folder with one uncompressed CT")
    parser.add_argument("--mixed", help="a folder with DICOM files of many patients and kinds")
    parser.add_argument("--pictures", help="a folder with small JPEG files")
    parser.add_argument("--encoder", type=Path, default=cache / "sfmedir/encoder.safetensors")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    if unknown := set(options.doors) - set(DOORS):
        parser.error(f"there is no door '{min(unknown)}'")
    if not options.series:
        parser.error("name a real CT: SERIES=folder")
    if not options.encoder.exists():
        parser.error("the encoder is missing; run 'sfmedir admin model fetch'")
    # Real files break many rules of DICOM.
    warnings.filterwarnings("ignore", module="pydicom")
    try:
        with tempfile.TemporaryDirectory(prefix="sfmedir-doors-") as root, Lab(Path(root)) as lab:
            scales = measure(lab, options)
    except Failure as problem:
        print(f"bench-doors: {problem}", file=sys.stderr)
        return 1
    print(*scales.table(), json.dumps(scales.figures()), sep="\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())

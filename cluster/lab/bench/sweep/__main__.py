"""Times the commands, routes, DICOM services and Python methods on small and large real inputs.

There is no peer: the table shows which job is slow, and whether its size, a bucket or the distance
makes it so. Each cell has the client's wait and the daemons' processor time, in milliseconds. A
second table has the memory of each role. The exit code is 1 if a job has failed."""

import argparse
import os
import re
import sys
import tempfile
import warnings
from collections.abc import Iterator
from pathlib import Path

from cluster.lab.bench.sweep import commands, dicom, python, routes
from cluster.lab.bench.sweep.inputs import Input, make_inputs
from cluster.lab.bench.sweep.site import SETTINGS, Job, Site
from cluster.lab.harness import Failure, Lab

JOBS = [*commands.JOBS, *routes.JOBS, *dicom.JOBS, *python.JOBS, *commands.LAST, *dicom.LAST]
Cells = dict[tuple[str, str], dict[str, str]]


def sweep(site: Site, jobs: list[Job], inputs: list[Input], cells: Cells) -> int:
    """Fills one column, and returns the number of failures."""
    failures = 0

    def measure(job: Job, one: Input) -> None:
        nonlocal failures
        name = one.name if job.inputs else ""
        try:
            cell = "{:7.0f} {:6.0f}".format(*site.time(job, one))
        except Exception as problem:
            failures += 1
            cell = "failed"
            print(f"'{job.name}' has failed: {str(problem)[-400:]}", file=sys.stderr)
        print(f"{site.setting}: {job.name} {name}: {cell}", file=sys.stderr, flush=True)
        cells.setdefault((job.name, name), {})[site.setting] = cell

    for one in inputs:
        measure(commands.UPLOAD, one)
        site.settle()
    site.prepare_reading()
    for job in jobs:
        if job.reads:
            site.forget_files()
        for one in [one for one in inputs if one.name in job.inputs] if job.inputs else inputs[:1]:
            measure(job, one)
        if job.stores:
            site.settle()
    return failures


def table(cells: Cells, settings: list[str]) -> Iterator[str]:
    yield f"{'wait and processor time, ms':52}" + "".join(f"{name:>16}" for name in settings)
    for (job, name), row in cells.items():
        yield f"{job:44}{name:8}" + "".join(f"{row.get(one, ''):>16}" for one in settings)


def parse() -> argparse.Namespace:
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("settings", nargs="*", help="; ".join(map(": ".join, SETTINGS.items())))
    parser.add_argument("--series", required=True, help="a folder with one uncompressed CT")
    parser.add_argument("--mixed", required=True, help="DICOM files of many patients, with an MR")
    parser.add_argument("--only", default="", help="a regular expression for the names of jobs")
    parser.add_argument("--encoder", type=Path, default=cache / "sfmedir/encoder.safetensors")
    options = parser.parse_args()
    options.settings = options.settings or list(SETTINGS)
    if unknown := set(options.settings) - set(SETTINGS):
        parser.error(f"there is no setting '{min(unknown)}'")
    if not (options.series and options.mixed):
        parser.error("name real files: SERIES=folder DATA=folder")
    if not options.encoder.exists():
        parser.error("the encoder is missing; run 'sfmedir admin model fetch'")
    return options


def main() -> int:
    options = parse()
    # Real files break many rules of DICOM, and the package warns of what it leaves out.
    warnings.simplefilter("ignore")
    jobs = [job for job in JOBS if re.search(options.only, job.name)]
    cells: Cells = {}
    memory = [f"{'memory, MiB':18}{'start':>8}{'peak':>8}{'reader':>8}"]
    failures = 0
    try:
        with tempfile.TemporaryDirectory(prefix="sfmedir-sweep-") as root:
            inputs = make_inputs(Path(root), Path(options.series), Path(options.mixed))
            for setting in options.settings:
                with tempfile.TemporaryDirectory(dir=root) as folder, Lab(Path(folder)) as lab:
                    site = Site(lab, setting, options.encoder)
                    failures += sweep(site, jobs, inputs, cells)
                    memory += [f"{setting:8}{line}" for line in site.processes.memory()]
    except Failure as problem:
        print(f"bench-sweep: {problem}", file=sys.stderr)
        return 1
    print(*table(cells, options.settings), "", *memory, sep="\n")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())

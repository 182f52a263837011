"""Times the commands, routes, DICOM services and Python methods on small and large real inputs.

There is no peer: the table shows which job is slow, and whether its size, a bucket or the distance
makes it so. Each cell has the client's wait and the daemons' processor time, in milliseconds. A
second table has the memory of each role."""

import argparse
import re
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from cluster.lab.bench.sweep import commands, dicom, python, routes
from cluster.lab.bench.sweep.inputs import Input, make_inputs
from cluster.lab.bench.sweep.site import Job, Site
from cluster.lab.harness import Lab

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


def sweep_all(root: Path, settings: list[str], options: argparse.Namespace) -> int:
    """Prints both tables, and returns the number of jobs that have failed."""
    jobs = [job for job in JOBS if re.search(options.only, job.name)]
    cells: Cells = {}
    memory = [f"{'memory, MiB':18}{'start':>8}{'peak':>8}{'reader':>8}"]
    failures = 0
    inputs = make_inputs(root, Path(options.series), Path(options.mixed))
    for setting in settings:
        with tempfile.TemporaryDirectory(dir=root) as folder, Lab(Path(folder)) as lab:
            site = Site(lab, setting, options.encoder)
            failures += sweep(site, jobs, inputs, cells)
            memory += [f"{setting:8}{line}" for line in site.processes.memory()]
    print(*table(cells, settings), "", *memory, sep="\n")
    return failures

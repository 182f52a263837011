"""Measures what each module takes to compile, and each suite of Swift tests to run.

The step `modules` builds all targets in an empty folder, with the options of `make test`. It
samples the compilers, so the rest of the processor time belongs to very short processes. The step
`suites` runs the suites of that build one after another. Their processor time is that of the whole
machine, because daemons leave their parents. The last line of standard output is a JSON object with
all seconds."""

import argparse
import collections
import contextlib
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from cluster.lab.bench import machine
from cluster.lab.harness import ROOT, Failure, run, timed
from cluster.lab.harness.usage import process_status

STEPS = ["modules", "suites"]
SAMPLE_SECONDS = 0.25
SUITE_SECONDS = 3600
COMPILERS = ("swift-frontend", "clang", "ld")
# Swift's compiler is told the module. Clang writes into the module's folder.
MODULE = re.compile(r"\0-module-name\0(\w+)|\0-o\0[^\0]*/([\w-]+)\.build/")
Seconds = dict[str, float]


def _compilers(folder: Path) -> Iterator[tuple[tuple[str, str], float]]:
    """Yields an id with the module, and the seconds, of each process that works in the folder."""
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if not (process / "comm").read_text().startswith(COMPILERS):
                continue
            command = (process / "cmdline").read_text(errors="replace")
            if str(folder) in command:
                status = process_status(int(process.name))
                found = MODULE.search(command)
                module = (found[1] or found[2]) if found else "(linking)"
                ticks = int(status[11]) + int(status[12])
                yield (f"{process.name} {status[19]}", module), ticks / os.sysconf("SC_CLK_TCK")


def modules(folder: Path, options: list[str]) -> Seconds:
    shutil.rmtree(folder, ignore_errors=True)
    command = ["swift", "build", "--build-tests", "--scratch-path", str(folder), *options]
    processes: dict[tuple[str, str], float] = {}
    before = machine.own_seconds() - time.process_time()
    with subprocess.Popen(command, cwd=ROOT, stdout=sys.stderr) as build:
        while build.poll() is None:
            processes.update(_compilers(folder))
            time.sleep(SAMPLE_SECONDS)
    if build.returncode:
        raise Failure("the build has failed")
    seconds: Seconds = collections.defaultdict(float)
    for (_, module), used in processes.items():
        seconds[module] += used
    seconds["(rest)"] = (
        machine.own_seconds() - time.process_time() - before - sum(processes.values())
    )
    return seconds


def suites(folder: Path, only: str) -> tuple[Seconds, Seconds]:
    """Returns the processor time and the duration of each suite."""
    program = folder / "debug/SFMedIRPackageTests.xctest"
    if not program.exists():
        raise Failure(f"{folder} has no tests; run the step modules first, or give --build .build")
    command = (program, "--testing-library", "swift-testing")
    tests = run(*command, "--list-tests").stdout.splitlines()
    cores = os.sched_getaffinity(0)
    busy: Seconds = {}
    durations: Seconds = {}
    for suite in sorted({test.split("/")[0] for test in tests if re.search(only, test)}):
        before = machine.busy_seconds(cores)
        choice = ("--filter", f"^{re.escape(suite)}/")
        durations[suite], _ = timed(run, *command, *choice, cwd=ROOT, seconds=SUITE_SECONDS)
        busy[suite] = machine.busy_seconds(cores) - before
        print(f"bench-build: {suite}: {durations[suite]:.1f} s", file=sys.stderr)
    return busy, durations


def _ranked(seconds: Seconds) -> Seconds:
    return {name: round(used, 1) for name, used in collections.Counter(seconds).most_common()}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("steps", nargs="*", default=STEPS, help=" or ".join(STEPS))
    parser.add_argument("--options", default="", help="those of 'swift build'")
    parser.add_argument("--only", default="", help="a regular expression for the suites")
    parser.add_argument("--build", type=Path, help="time the suites of this build, such as .build")
    options = parser.parse_args()
    if unknown := set(options.steps) - set(STEPS):
        parser.error(f"there is no step '{min(unknown)}'")
    folder = ROOT / ".build-lab/times"
    figures: dict[str, Seconds] = {}
    try:
        if "modules" in options.steps:
            figures["modules"] = _ranked(modules(folder, shlex.split(options.options)))
        if "suites" in options.steps:
            times = suites((options.build or folder).resolve(), options.only)
            figures["suites"], figures["suites_wall"] = map(_ranked, times)
    except Failure as problem:
        print(f"bench-build: {problem}", file=sys.stderr)
        return 1
    for step in (step for step in STEPS if step in figures):
        print(f"\n{sum(figures[step].values()):8.1f}  processor seconds of all {step}")
        for name, used in figures[step].items():
            wall = f" (lasts {figures['suites_wall'][name]} s)" if step == "suites" else ""
            print(f"{used:8.1f}  {name}{wall}")
    print(json.dumps(figures))
    return 0


if __name__ == "__main__":
    sys.exit(main())

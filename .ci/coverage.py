#!/usr/bin/env python3
"""Compares the line coverage of each module with .ci/coverage.txt.

Usage: .ci/coverage.py BUILD_FOLDER [--update]
'make check WHAT=coverage' builds and runs the tests first. --update writes the measured values.
"""

import collections
import json
import pathlib
import re
import shutil
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parent.parent
THRESHOLDS = ROOT / ".ci/coverage.txt"
# Percentage points below the measured value: timing decides whether some lines run.
MARGIN = 2
# The core and the features of a daemon count as that daemon.
FEATURE = re.compile(r"^(Owner|User)\w+")
# Their generators have tests.
GENERATED = re.compile(r"Messages/Generated/|\.pb-c\.|Wire/registry\.c$")


def tool(name):
    """LLVM's tools stand beside the compiler, often outside of PATH."""
    beside = pathlib.Path(shutil.which("swift") or "").resolve().parent / name
    path = str(beside) if beside.exists() else shutil.which(name)
    return path or sys.exit(f"coverage: {name} is missing; it is part of Swift's toolchain")


def measure(build):
    """Returns the percentage of covered lines for each module."""
    raw = sorted(map(str, (build / "profiles").glob("*.profraw")))
    if not raw:
        sys.exit(f"coverage: no profiles in {build}/profiles; run 'make check WHAT=coverage'")
    merged = build / "all.profdata"
    # A process that is killed during its exit leaves a truncated profile, which only warns.
    merge = [tool("llvm-profdata"), "merge", "-sparse", "--failure-mode=all"]
    subprocess.run([*merge, *raw, "-o", merged], check=True)
    tests = next((build / "debug").glob("*PackageTests.xctest"))
    report = subprocess.run(
        [tool("llvm-cov"), "export", "-summary-only", "-instr-profile", merged, tests],
        check=True,
        stdout=subprocess.PIPE,
    ).stdout
    lines = collections.defaultdict(lambda: [0, 0])
    for file in json.loads(report)["data"][0]["files"]:
        path = pathlib.Path(file["filename"])
        if not path.is_relative_to(ROOT / "Sources") or GENERATED.search(str(path)):
            continue
        counts = lines[FEATURE.sub(r"Image\1", path.relative_to(ROOT / "Sources").parts[1])]
        counts[0] += file["summary"]["lines"]["covered"]
        counts[1] += file["summary"]["lines"]["count"]
    if not lines:
        sys.exit(f"coverage: the report has no file of {ROOT}/Sources; build {build} again")
    return {module: 100 * covered / max(count, 1) for module, (covered, count) in lines.items()}


def main():
    if len(sys.argv) not in (2, 3) or sys.argv[2:] not in ([], ["--update"]):
        sys.exit(__doc__)
    text = THRESHOLDS.read_text().splitlines()
    comments = [line for line in text if line.startswith("#")]
    limits = {
        module: float(limit)
        for module, limit in (line.split() for line in text if line and not line.startswith("#"))
    }
    measured = measure(pathlib.Path(sys.argv[1]).resolve())
    if sys.argv[2:]:
        values = {name: max(0, int(percent) - MARGIN) for name, percent in measured.items()}
        values["other"] = limits["other"]
        THRESHOLDS.write_text(
            "\n".join(comments + [f"{name} {values[name]:g}" for name in sorted(values)]) + "\n"
        )
    failed = 0
    for module, percent in sorted(measured.items()):
        limit = limits.get(module, limits["other"])
        is_low = percent < limit and not sys.argv[2:]
        failed += is_low
        print(f"{module:20} {percent:5.1f} % {f'below {limit:g} %: add tests' if is_low else ''}")
    sys.exit(1 if failed else 0)


main()

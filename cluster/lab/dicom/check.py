#!/usr/bin/env python3
"""Tests DICOM with real peers: `make check WHAT=dicom`. README.md describes the steps."""

import argparse
import contextlib
import os
import signal
import sys
import tempfile
import time
import traceback
import warnings
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[1]))
warnings.simplefilter("ignore")

import clients  # noqa: E402
import leaks  # noqa: E402
import rules  # noqa: E402
import web  # noqa: E402
from sites import Sites, Skipped  # noqa: E402

STEPS = {step.__name__: step for step in [*rules.STEPS, *leaks.STEPS, *web.STEPS, *clients.STEPS]}


def arguments():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("steps", nargs="*", help=f"some of: {' '.join(STEPS)}")
    parser.add_argument("--data", type=Path, help="a folder with real DICOM files")
    parser.add_argument("--series", type=Path, help="a folder with a whole CT series")
    parser.add_argument("--out", type=Path, default=Path(".build-dicom"), help="for screenshots")
    options = parser.parse_args()
    if unknown := set(options.steps) - set(STEPS):
        parser.error(f"there is no step {min(unknown)}")
    options.out.mkdir(parents=True, exist_ok=True)
    return options


def main(options):
    programs = Path(os.environ.get("SFMEDIR_BIN", ".build/release")).resolve()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    verdicts = []
    with contextlib.ExitStack() as cleanup:
        folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="sfmedir-dicom")))
        sites = Sites(programs, folder, options, cleanup)
        for name in options.steps or STEPS:
            began, verdict = time.monotonic(), "ok"
            try:
                with contextlib.ExitStack() as sites.step:
                    STEPS[name](sites)
            except Skipped as reason:
                verdict = f"SKIPPED ({reason})"
            except Exception:
                traceback.print_exc()
                verdict = "FAILED"
            verdicts.append(verdict)
            print(f"dicom: {name}: {verdict} in {time.monotonic() - began:.0f} s", flush=True)
    return "FAILED" in verdicts


if __name__ == "__main__":
    sys.exit(main(arguments()))

#!/usr/bin/env python3
"""Tests the page, the HTTP API and the Python package with real daemons and a real browser.

`make check WHAT=page` runs it. Without --data it uses synthetic pictures and no encoder.
"""

import argparse
import contextlib
import os
import sys
import tempfile
import time
import traceback
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path[1:1] = [str(HERE.parent), str(HERE.parents[2] / "Clients/python")]

import faults  # noqa: E402
import hostile  # noqa: E402
import reader  # noqa: E402
import screens  # noqa: E402
import scripts  # noqa: E402
import summary  # noqa: E402
from hospital import Hospital  # noqa: E402

STEPS = {
    "day": reader.working_day, "keyboard": reader.keyboard, "traffic": reader.traffic,
    "screens": screens.all_views, "markup": hostile.markup, "logins": hostile.logins,
    "grants": hostile.grants, "tls": hostile.tls, "python": scripts.python_package,
    "folder": faults.folder, "clients": faults.broken_clients, "restarts": faults.restarts,
    "summary": summary.link, "memory": faults.memory, "blood": scripts.blood,
    "schema": scripts.schema, "readme": screens.readme,
}
SHORT = ["day", "markup", "logins", "python", "clients"]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("steps", nargs="*", help=f"some of: {' '.join(STEPS)}; or 'short'")
    parser.add_argument("--data", type=Path, help="a folder of real files; it must have an X-ray")
    parser.add_argument("--series", type=Path, help="a folder with a CT series of over 60 slices")
    parser.add_argument("--blood", type=Path, help="a data set with manifest.csv")
    parser.add_argument("--out", type=Path, default=Path(".build-page"), help="for the screenshots")
    options = parser.parse_args()
    names = SHORT if options.steps == ["short"] else options.steps or [*STEPS][:-1]
    options.steps = names
    if unknown := set(names) - set(STEPS):
        parser.error(f"there is no step {unknown.pop()}")
    programs = Path(os.environ.get("SFMEDIR_BIN", ".build/release")).resolve()
    options.out.mkdir(parents=True, exist_ok=True)
    failed = []
    with contextlib.ExitStack() as cleanup:
        folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="sfmedir-page")))
        hospital = Hospital(programs, folder, options, cleanup)
        for name in names:
            began = time.monotonic()
            try:
                STEPS[name](hospital)
                assert not hospital.script_errors, hospital.script_errors
            except Exception:
                traceback.print_exc()
                failed.append(name)
            hospital.close_pages(f"failed-{name}" if name in failed else None)
            verdict = "FAILED" if name in failed else "ok"
            print(f"page: {name}: {verdict} in {time.monotonic() - began:.0f} s", flush=True)
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main())

"""The verdict of .ci/run, with stand-ins for the programs that it calls."""

import os
import shutil

import pytest

from cluster.lab.harness import ROOT, run

pytestmark = pytest.mark.short

MAKE = """#!/bin/sh
echo "$*" >>calls
[ "${2:-$1}" != "$FAILING" ] && [ "$2" != "WHAT=$FAILING" ]
"""
PYTHON = """#!/bin/sh
[ "$2" = cluster.lab.ci ] || exit "$CHAOS"
printf '%s\\n' 'dicom test_a.py test_b.py' 'chaos run.py' 'page test_c.py' 'pacs test_d.py'
"""


def ci(folder, failing="nothing", chaos=0):
    """Returns the exit code, and the arguments of each call of make."""
    (folder / ".ci").mkdir()
    shutil.copy(ROOT / ".ci/run", folder / ".ci")
    for name, text in [("make", MAKE), ("python3", PYTHON)]:
        (folder / name).write_text(text)
        (folder / name).chmod(0o755)
    settings = {"PATH": f"{folder}:{os.environ['PATH']}", "FAILING": failing, "CHAOS": str(chaos)}
    done = run(folder / ".ci/run", environment=settings, check=False)
    return done.returncode, (folder / "calls").read_text().splitlines()


def test_lint_all_tests_and_the_chosen_files_run(tmp_path):
    status, calls = ci(tmp_path)
    assert status == 0
    assert {"lint", "test", "check WHAT=dicom STEPS=short test_a.py test_b.py"} < set(calls)


@pytest.mark.parametrize("failing", ["packages", "lint", "debug", "test", "dicom", "pacs"])
def test_each_step_can_fail_the_run(tmp_path, failing):
    assert ci(tmp_path, failing)[0] == 1


def test_a_failed_check_stops_no_other(tmp_path):
    assert "check WHAT=pacs STEPS=short test_d.py" in ci(tmp_path, "dicom")[1]


@pytest.mark.parametrize(("chaos", "status"), [(1, 1), (2, 0), (64, 1)])
def test_chaos_may_only_lack_namespaces(tmp_path, chaos, status):
    assert ci(tmp_path, chaos=chaos)[0] == status

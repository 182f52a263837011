"""The simulations of Raft and of the secure sum find each bug of planted.py."""

import json
import os
import shlex
import subprocess

import pytest

from cluster.lab.harness import source_copy

from . import planted

SEEDS = 300
BUILD_SECONDS = 3600
pytestmark = pytest.mark.timeout(900, func_only=True)


@pytest.fixture(scope="module")
def programs():
    folder = source_copy.ROOT / ".build-lab/sim"
    source_copy.write(planted.sources(), folder)
    command = ["swift", "build", "--build-tests", *shlex.split(os.environ.get("BUILD_OPTIONS", ""))]
    settings = {"SFMEDIR_PART": f"{planted.PROGRAM},RaftTests", "SFMEDIR_WARNINGS": ""}
    subprocess.run(
        command, cwd=folder, env=os.environ | settings, check=True, timeout=BUILD_SECONDS
    )
    return folder / ".build/debug"


def run(bug, *command, **settings):
    environment = os.environ | settings | {"SFMEDIR_PLANTED": bug}
    return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=800)


def violations(programs, simulation, bug, first=1, seeds=SEEDS):
    options = ["--from", str(first), "--seeds", str(seeds), "--json"]
    result = run(bug, programs / planted.PROGRAM, simulation, *options)
    assert result.stdout, result.stderr
    return json.loads(result.stdout)["violations"]


@pytest.mark.parametrize("bug", planted.RAFT | planted.SUM)
def test_the_simulation_finds_a_planted_bug(programs, bug):
    simulation = "run" if bug in planted.RAFT else "sum"
    checks = (planted.RAFT | planted.SUM)[bug].checks
    found = violations(programs, simulation, bug)
    seeds = [violation["seed"] for violation in found if violation["kind"] in checks]
    print(f"found in {len(seeds)} of {SEEDS} seeds")
    assert seeds
    assert not violations(programs, simulation, "", seeds[0], 1), "it also fails without the bug"


@pytest.mark.parametrize("bug", planted.RAFT)
def test_the_random_schedules_of_raft_find_a_planted_bug(programs, bug):
    tests = [programs / "SFMedIRPackageTests.xctest", "--testing-library", "swift-testing"]
    result = run(bug, *tests, "--filter", "randomSchedulesKeep", SFMEDIR_RAFT_SEEDS="3000")
    assert "SFMEDIR_RAFT_SEED=" in result.stdout + result.stderr, result.stdout + result.stderr

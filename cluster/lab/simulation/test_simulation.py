"""The whole cluster in simulated time (docs/design/rpc.md#simulation)."""

import os
import subprocess

import pytest

from cluster.lab.sim import planted as protocol_bugs

from . import instrumented
from .instrumented import run
from .planted import FAULTS, PAIR_FAULTS

# The simulator ends each seed that makes no progress.
pytestmark = pytest.mark.timeout(0)
SEEDS_FOR_A_FAULT = 200
CHECKS = ["erased bytes", "get", "ls", "query", "repair", "restore", "status", "view"]


@pytest.fixture(scope="module")
def simulator():
    return instrumented.build(instrumented.ROOT / ".build-lab/simulator")


@pytest.mark.short
def test_each_fault_fits_the_sources():
    instrumented.sources()
    protocol_bugs.sources()


def test_all_promises_hold(simulator, options, tmp_path):
    text, violations = run(
        simulator, "--seeds", options.seeds, "--keep-going", profiles=tmp_path, echoes=True
    )
    for module, (reached, count) in instrumented.reached_lines(simulator, tmp_path).items():
        print(f"{module}: {reached} of {count} lines, {reached / count:.0%}")
    assert not violations, f"the program is {simulator}"
    counted = text.split("checks:")[-1].split("commands:")[0]
    assert options.seeds < 50 or all(f"  {name}\n" in counted for name in CHECKS), "a check is idle"


def test_no_pair_of_features_breaks_a_rule(simulator, options):
    _, violations = run(simulator, "pairs", "--seeds", options.seeds, "--keep-going", echoes=True)
    assert not violations, f"the program is {simulator}"


def test_traces_are_equal_beside_busy_loops(simulator):
    # The loops end with this process.
    loop = ["sh", "-c", "while kill -0 $PPID; do :; done"]
    loops = [subprocess.Popen(["nice", "-n", "5", *loop]) for _ in range(os.cpu_count())]
    try:
        text, violations = run(simulator, "--seeds", 100, "--twice")
    finally:
        for process in loops:
            process.kill()
            process.wait()
    assert not violations, text
    print(text.splitlines()[-1])


@pytest.mark.parametrize("fault", FAULTS | PAIR_FAULTS)
def test_a_planted_fault_is_found(simulator, fault):
    scenario = "pairs" if fault in PAIR_FAULTS else "random"
    _, violations = run(simulator, scenario, "--seeds", SEEDS_FOR_A_FAULT, fault=fault)
    assert violations, f"no violation in {SEEDS_FOR_A_FAULT} seeds"
    seed = min(violations)
    print(f"seed {seed}: {violations[seed][:200]}")
    assert not violations[seed].startswith("crash")
    assert not run(simulator, scenario, "--from", seed)[1], "the seed also fails without the fault"

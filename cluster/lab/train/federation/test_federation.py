"""Five sites train together, and are broken and attacked. ../README.md describes the steps."""

import fcntl
import json

import pytest

from cluster.lab.train.federation.consortium import Consortium
from cluster.lab.train.federation.cost import cost, uploads
from cluster.lab.train.federation.faults import faults
from cluster.lab.train.federation.figures import table
from cluster.lab.train.federation.learning import accuracy, equality
from cluster.lab.train.federation.pictures import Pictures
from cluster.lab.train.federation.poison import median, veto
from cluster.lab.train.federation.programs import DAY_SECONDS
from cluster.lab.train.federation.secrecy import secrecy
from cluster.lab.train.federation.switch import switch


@pytest.fixture(scope="module")
def out(options):
    """The folder for what outlasts a run."""
    folder = options.out / "federation"
    folder.mkdir(exist_ok=True)
    with open(folder / "lock", "w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            pytest.fail(f"another run uses {folder}")
        yield folder


@pytest.fixture(scope="module")
def pictures(data, out):
    return Pictures(data, out)


def check(step, consortium, out):
    figures = []
    try:
        figures.extend(step(consortium))
    finally:
        print(table(figures))
        (out / f"{step.__name__}.json").write_text(json.dumps(figures, indent=2) + "\n")
    assert [str(ending) for node in consortium.nodes for ending in node.endings] == []
    assert [one["name"] for one in figures if one["met"] is False] == []


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("step", [equality, faults, secrecy, cost, uploads, veto, median, switch])
def test_step(step, lab, pictures, out):
    check(step, Consortium(lab, lab.folder(), pictures), out)


@pytest.mark.timeout(DAY_SECONDS)
def test_accuracy(lab, pictures, out):
    """Its cluster is in `out`, so that the campaign continues after an interruption."""
    check(accuracy, Consortium(lab, out / "accuracy", pictures), out)

"""Five sites train together, and are broken and attacked. ../README.md describes the steps."""

import fcntl

import pytest

from cluster.lab.train.federation.consortium import Consortium
from cluster.lab.train.federation.pictures import Pictures


@pytest.fixture(scope="session")
def lasting(options):
    """The folder for what outlasts a run."""
    folder = options.out / "federation"
    folder.mkdir(exist_ok=True)
    with open(folder / "lock", "w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            pytest.fail(f"another run uses {folder}")
        yield folder


@pytest.fixture(scope="session")
def pictures(data, lasting):
    return Pictures(data, lasting)


@pytest.fixture
def consortium(lab, pictures):
    """Five sites whose daemons have not started yet. None may end by itself."""
    created = Consortium(lab, lab.folder(), pictures)
    yield created
    assert [str(ending) for node in created.nodes for ending in node.endings] == []

"""Five sites train together, and are broken and attacked.

DATA is the folder tmri, or a folder with tmri or tmri.tar. Most tests take a minute or two. The
tests in test_load.py need an idle machine. The test of accuracy takes 35 minutes on two cores plus
a pooled training, and continues after an interruption. Its terms are accuracy.json, unless
SFMEDIR_TERMS names another file.

The daemons have no test hooks. A preloaded library stops a daemon at a line of its log, and lets
the test read its memory. To copy or change updates, a script stands between daemon and trainer.
"""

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

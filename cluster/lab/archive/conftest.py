import pytest

from cluster.lab.dicom.sites import Sites
from cluster.lab.harness import HOST, ROOT, free_port, run


@pytest.fixture(scope="session")
def master_metrics():
    """The address of the metrics of the only master of `sites`."""
    return f"{HOST}:{free_port()}"


@pytest.fixture(scope="session")
def sites(shared_lab, master_metrics):
    return Sites(shared_lab, mcs=f'[metrics]\nlisten = "{master_metrics}"\n')


@pytest.fixture
def set_date(lab, monkeypatch):
    """A function that shifts the date of all programs that start afterwards."""
    library = lab.root / "clock.so"
    run("cc", "-shared", "-fPIC", "-o", library, ROOT / "cluster/lab/alerts/past_clock.c")
    monkeypatch.setenv("LD_PRELOAD", str(library))
    return lambda years: monkeypatch.setenv("PAST_CLOCK_DAYS", str(-int(years * 365)))

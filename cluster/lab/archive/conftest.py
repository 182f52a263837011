import pytest

from cluster.lab.dicom.sites import Sites
from cluster.lab.harness import HOST, free_port


@pytest.fixture(scope="session")
def master_metrics():
    """The address of the metrics of the only master of `sites`."""
    return f"{HOST}:{free_port()}"


@pytest.fixture(scope="session")
def sites(shared_lab, master_metrics):
    return Sites(shared_lab, mcs=f'[metrics]\nlisten = "{master_metrics}"\n')

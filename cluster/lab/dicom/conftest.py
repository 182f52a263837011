import pytest

from cluster.lab.dicom.sites import Sites


@pytest.fixture(scope="session")
def sites(shared_lab):
    return Sites(shared_lab)

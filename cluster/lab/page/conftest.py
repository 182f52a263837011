import pytest

from cluster.lab.page.hospital import Hospital


@pytest.fixture(scope="session")
def browser(chromium):
    return chromium()


@pytest.fixture(scope="session")
def shared_hospital(request, shared_lab, browser, options):
    """Without DATA it has synthetic pictures and no encoder."""
    encoder = request.getfixturevalue("encoder") if options.data else "none"
    return Hospital(shared_lab, browser, options, "--masters", 1, "--encoder", encoder)


@pytest.fixture
def watch_pages(request, lab):
    """Closes a hospital's pages after the test. If it has failed, saves screenshots first."""
    failures = request.session.testsfailed

    def close(hospital):
        has_failed = request.session.testsfailed > failures
        script_errors = hospital.close_pages(request.node.name if has_failed else None)
        assert script_errors == []

    def watch(hospital):
        lab.callback(close, hospital)
        return hospital

    return watch


@pytest.fixture
def hospital(shared_hospital, watch_pages):
    return watch_pages(shared_hospital)


@pytest.fixture
def new_hospital(lab, browser, options, watch_pages):
    """Starts an empty hospital with further options of `sfmedir dev up`."""
    return lambda *words, **tables: watch_pages(Hospital(lab, browser, options, *words, **tables))

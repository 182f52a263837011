"""The options and fixtures of all checks. docs/lab.md describes the suite."""

import os
import shutil
import signal
import socket
import tempfile
from pathlib import Path

import pytest

from cluster.chaos import isolation
from cluster.lab.harness import COMMAND_SECONDS, ENCODER, ROOT, Lab, certificate

# In these folders a fetch must prove that the slaves have the file.
WITHOUT_CACHE = ("alerts", "archive", "buckets", "restore")
# Chromium loads its address bar as two pages for each profile, which takes seconds. This list
# replaces that of Playwright, so it repeats what affects pages or calls other hosts.
UNUSED_FEATURES = (
    "WebUIOmniboxPopup,WebUIOmniboxAimPopup,WebUIOmniboxFullPopup,PreloadTopChromeWebUI,"
    "InitialWebUI,WebUIReloadButton,SpareRendererForSitePerProcess,"
    "AvoidUnnecessaryBeforeUnloadCheckSync,DestroyProfileOnBrowserClose,HttpsUpgrades,"
    "HttpsFirstBalancedModeAutoEnable,LensOverlay,MediaRouter,PaintHolding,Translate,"
    "ThirdPartyStoragePartitioning,AvoidCorsURLLoaderRestartOnRedirect,OptimizationHints,"
    "NetworkTimeServiceQuerying,AimEnabled,PreconnectToSearch"
)
# Otherwise Chromium emulates a GPU, and draws each frame of a spinner with it.
WITHOUT_GPU = ("--disable-gpu", "--disable-gpu-rasterization", "--force-prefers-reduced-motion")


def absolute(text):
    return Path(text).resolve()


def existing(text):
    if not os.path.exists(text):
        raise pytest.UsageError(f"there is no file or folder {text}")
    return absolute(text)


def pytest_addoption(parser):
    add = parser.getgroup("SFMedIR").addoption
    add("--data", type=existing, help="a folder with real files; docs/lab.md says which")
    add("--series", type=existing, help="dicom, mirror, page, viewing: a CT of over 60 slices")
    add("--out", type=absolute, default=ROOT / ".build-lab/out", help="for screenshots and results")
    add("--vendors", type=existing, help="archive, datasets, dicom: whole exports of scanners")
    add("--blood", type=existing, help="datasets, page: a data set with manifest.csv")
    add("--hostile", type=existing, action="append", default=[], help="pacs: a hostile file")
    add("--pictures", type=int, default=1_000_000, help="postgresql: the size of the recall test")
    add("--shards", type=int, default=0, help="postgresql: the shards for the Swift tests")
    add("--seeds", type=int, default=20, help="restore, simulation: the number of workloads")
    add("--studies", type=int, default=5000, help="mirror: the size of the PACS")
    add("--frozen", type=int, default=100_000, help="datasets: the series of the larger set")
    add("--stamps", type=int, default=101, help="pixels: the seed of the stamped names")
    add("--calls", type=int, default=150, help="restore: the steps of each workload")
    add("--packages", type=existing, help="machines, ec2: the folder with the Debian packages")
    add("--six-machines", action="store_true", help="machines: several nodes share a machine")
    add("--nginx", action="store_true", help="dicom, page: put nginx with TLS in front")
    add("--keep", action="store_true", help="keep the folders of tests that pass, too")


def pytest_configure():
    # The deadline of libraries that set none.
    socket.setdefaulttimeout(COMMAND_SECONDS)
    # Stop the clusters after these signals too. nohup asks to ignore SIGHUP.
    for number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler)


def is_short_run(config):
    return config.option.markexpr == "short"


def pytest_ignore_collect(collection_path, config):
    """A short run imports no file whose tests are all long."""
    if is_short_run(config) and collection_path.match("test_*.py"):
        return "mark.short" not in collection_path.read_text("utf-8") or None
    return None


def pytest_runtest_call():
    # Begin the figures on a new line, below the test's name.
    print(flush=True)


def pytest_sessionfinish(session):
    """pytest itself exits with 0 if it has skipped every test."""
    reporter = session.config.pluginmanager.get_plugin("terminalreporter")
    has_run = session.testscollected and not session.config.option.collectonly
    if session.exitstatus == pytest.ExitCode.OK and has_run and not reporter.stats.get("passed"):
        reporter.write_line("\nnothing was tested: every test was skipped", red=True)
        session.exitstatus = pytest.ExitCode.NO_TESTS_COLLECTED


def print_ends_of_logs(root):
    """CI keeps only the output."""
    for pattern in ("*/*.log", "*/logs/*.log", "*/members/*.log"):
        for log in sorted(root.glob(pattern)):
            lines = log.read_text(errors="replace").splitlines()
            print(f"\n{log.relative_to(root)}:", *lines[-8:], sep="\n  ")


def open_lab(request):
    """The cluster fixture, a `Lab`. Its folder stays if a test fails."""
    # The folders of pytest are too long for the paths of sockets. /tmp may be in memory.
    root = Path(tempfile.mkdtemp(prefix="sfmedir-", dir=os.environ.get("TMPDIR", "/var/tmp")))
    root.chmod(0o711)
    failures = request.session.testsfailed
    first_test = request.session.items[0] if request.scope == "session" else request.node
    tls = request.config.option.nginx and request.getfixturevalue("trusted_tls")
    caches = first_test.path.parent.name not in WITHOUT_CACHE
    with Lab(root, caches, tls, slow_elections=is_short_run(request.config)) as opened:
        yield opened
        has_failed = request.session.testsfailed > failures
        if has_failed:
            print_ends_of_logs(root)
    if has_failed or request.config.option.keep:
        print(f"\nthe logs and files are in {root}")
    else:
        shutil.rmtree(root)


lab = pytest.fixture(open_lab, name="lab")
# For a cluster that serves all tests of a file. It stops after them, since idle daemons cost time.
module_lab = pytest.fixture(open_lab, name="module_lab", scope="module")
# For a cluster that serves all tests of a folder.
shared_lab = pytest.fixture(open_lab, name="shared_lab", scope="session")


@pytest.fixture(scope="session")
def options(pytestconfig):
    """The options of `pytest_addoption`."""
    pytestconfig.option.out.mkdir(parents=True, exist_ok=True)
    return pytestconfig.option


@pytest.fixture(scope="session")
def trusted_tls(tmp_path_factory):
    """A key and its certificate, which all clients in Python trust besides the usual ones."""
    key, public = certificate(tmp_path_factory.mktemp("tls"))
    bundle = public.with_name("bundle.crt")
    bundle.write_text(Path("/etc/ssl/certs/ca-certificates.crt").read_text() + public.read_text())
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("certifi.where", lambda: str(bundle))
        patch.setattr("requests.adapters.DEFAULT_CA_BUNDLE_PATH", str(bundle))
        for name in ("SSL_CERT_FILE", "REQUESTS_CA_BUNDLE"):
            patch.setenv(name, str(bundle))
        yield key, public


@pytest.fixture(scope="session")
def data(options):
    """The folder with real files, for a test that cannot do without."""
    return options.data or pytest.skip("needs real files: set DATA")


@pytest.fixture(scope="session")
def encoder():
    return ENCODER if ENCODER.exists() else pytest.skip("needs the encoder: 'make demo' fetches it")


@pytest.fixture(scope="session")
def packages(options):
    """The files of the Debian packages."""
    folder = options.packages or ROOT / ".build-deb"
    return sorted(folder.glob("*.deb")) or pytest.skip(f"{folder} has no packages: run 'make deb'")


@pytest.fixture(scope="session")
def namespaces():
    """Skips the test unless this machine lets it create namespaces."""
    try:
        isolation.shell("unshare", "--mount", "--net", "ip", "link", "add", "hub", "type", "bridge")
    except isolation.Impossible as problem:
        pytest.skip(f"needs root, namespaces and iproute2: {problem}")


@pytest.fixture(scope="session")
def chromium():
    """A function that starts the browser with further arguments, or else without a GPU."""
    # The environments of 'ec2' and 'paper' do not have this package.
    from playwright.sync_api import sync_playwright

    with sync_playwright() as playwright:
        yield lambda *arguments: playwright.chromium.launch(
            executable_path=shutil.which("chromium"),
            args=["--no-proxy-server", "--ignore-certificate-errors",
                  f"--disable-features={UNUSED_FEATURES}", *(arguments or WITHOUT_GPU)])

"""Follows the tutorial and the guides of docs/use in order, on one practice cluster.

The test runs each block of the languages sh and python. A block of the language text shows lines of
the output of the block before it. Examples that need other servers have the language bash.
cluster/lab/dicom/test_clients.py runs the examples of docs/use/dicomweb.md.
"""

import contextlib
import io
import itertools
import re

import pytest

from cluster.lab.dicom.objects import encoded, scan
from cluster.lab.harness import COMMAND_SECONDS, DEFAULT_MODEL, PROGRAMS, ROOT, DevCluster, run

TUTORIAL = ROOT / "docs/start/tutorial.md"
# Each guide begins with the state that the earlier ones have left.
NAMES = ("page", "search", "findings", "priors", "handover", "research", "undo-and-leave")
GUIDES = [ROOT / f"docs/use/{name}.md" for name in NAMES]
# Their examples in Python need an id that the reader chooses.
WITH_OWN_IDS = ("priors", "handover")
PATIENTS = ROOT / "docs/use/patients.md"
PYTHON_README = ROOT / "Clients/python/README.md"

BLOCK = re.compile(r"^```(\w+)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
ID = r"\b[0-9a-f]{12}\b"
# Parts of a shown line that differ between runs: times, ports, and text that "..." leaves out.
VARYING = re.compile(r"\d{4}-\d\d-\d\d [\d:]{8}Z|(?<=127\.0\.0\.1:)\d+|\w*\.\.\.")


def _examples(page):
    """Yields the language, the code and the shown output of each block."""
    blocks = [*BLOCK.findall(page.read_text()), ("", "")]
    for (language, code), (next_language, next_text) in itertools.pairwise(blocks):
        yield language, code, next_text if next_language == "text" else ""


def _pattern(line):
    """Returns a regular expression for a shown line, with a group for each id."""
    parts = VARYING.split(" ".join(line.split()))
    return ".*".join(re.sub(ID, f"({ID})".replace("\\", r"\\"), re.escape(part)) for part in parts)


class Reader:
    """Types the examples into one shell and one Python session, in an empty folder."""

    def __init__(self, folder, encoder):
        self._folder = folder
        self._environment = {"SFMEDIR_MODEL": str(DEFAULT_MODEL), "SFMEDIR_ENCODER": str(encoder)}
        self._variables = {}
        # For each id of the pages, the id in this run.
        self._ids = {}
        # The tutorial puts this folder into the PATH.
        (folder / ".build").mkdir()
        (folder / ".build/debug").symlink_to(PROGRAMS)
        (folder / "exports").touch()

    def follow(self, page, languages=("sh", "python")):
        for language, code, shown in _examples(page):
            if language in languages:
                code = re.sub(ID, lambda match: self._ids[match[0]], code)
                output = self.shell(code) if language == "sh" else self._python(code)
                print(f"{code}\n{output}")
                self._compare(page, shown, output)

    def shell(self, code):
        script = f"exec 2>&1\n. ./exports\n{code}\nexport -p >exports"
        return run("bash", "-ec", script, cwd=self._folder, environment=self._environment,
                   seconds=COMMAND_SECONDS).stdout

    def _python(self, code):
        with contextlib.chdir(self._folder), contextlib.redirect_stdout(io.StringIO()) as output:
            exec(code, self._variables)
        return output.getvalue()

    def _compare(self, page, shown, output):
        """Skips indented lines. Most are ranked results, and near ties may change places."""
        lines = [" ".join(line.split()) for line in output.splitlines()]
        for expected in shown.splitlines():
            if expected.startswith(" "):
                continue
            matches = [match for line in lines if (match := re.fullmatch(_pattern(expected), line))]
            assert matches, f"{page.name} shows this line, but the output lacks it: {expected}"
            self._ids.update(zip(re.findall(ID, VARYING.sub("", expected)), matches[0].groups()))


def _use_token(cluster, monkeypatch, *roles):
    """Does what the page's view Tokens does, and sets the variables that it shows."""
    url, token = cluster.token(roles)
    monkeypatch.setenv("SFMEDIR_TOKEN", token)
    monkeypatch.setenv("SFMEDIR_URL", url)


@pytest.mark.short
def test_a_test_follows_each_guide_that_has_commands():
    guides = {page for page in ROOT.glob("docs/use/*.md") if "```sh\n" in page.read_text()}
    assert guides == {*GUIDES, PATIENTS, ROOT / "docs/use/dicomweb.md"}


def test_the_guides_work_as_they_are_written(lab, encoder, monkeypatch):
    folder = lab.folder()
    cluster = DevCluster(PROGRAMS, folder / "sfmedir-dev")
    lab.callback(cluster.dev, "down", check=False)
    reader = Reader(folder, encoder)

    reader.follow(TUTORIAL)
    reader.shell("sfmedir dev up")
    _use_token(cluster, monkeypatch, "researcher")
    for guide in GUIDES:
        reader.follow(guide, ("sh",) if guide.stem in WITH_OWN_IDS else ("sh", "python"))
    _use_token(cluster, monkeypatch, "reader", "uploader")
    reader.follow(PYTHON_README, languages=("python",))


def test_the_guide_to_patients_works_as_it_is_written(lab, monkeypatch):
    cluster, folder = lab.cluster("--masters", 1, "--slaves", 3), lab.folder()
    for number, name, born, sex, date in [
        ("4711", "Example^Anna", "19580714", "F", "20240304"),
        ("4711", "Example^Anna", "19580717", "F", "20260113"),
        ("5020", "Sample^Ben", "19911120", "M", "20250101"),
        ("ER-0815", "Emergency^Male", "", "M", "20260201"),
        ("6100", "Model^Clara", "19700102", "F", "20260220"),
    ]:
        one = scan(PatientID=number, PatientName=name, PatientBirthDate=born, PatientSex=sex,
                   StudyDate=date, AccessionNumber=f"A{date[:4]}-{date[4:]}")
        (folder / "scan.dcm").write_bytes(encoded(one))
        cluster.command("upload", folder / "scan.dcm")
    _use_token(cluster, monkeypatch, "reader", "uploader")
    reader = Reader(lab.folder(), "none")
    reader.shell(f"export PATH={PROGRAMS}:$PATH SFMEDIR_CONFIG={cluster.config}")
    reader.follow(PATIENTS)
    assert len(cluster.command("patient", "show", "ER-0815")[0]["studies"]) == 2

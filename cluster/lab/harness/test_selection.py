"""Which short checks .ci/run chooses for a change."""

import pytest

from cluster.lab.ci import changes
from cluster.lab.ci.selection import ALWAYS, TURNS, choose
from cluster.lab.harness import ROOT, run

pytestmark = pytest.mark.short

SHORT = "import pytest\npytestmark = pytest.mark.short\n"
TREE = {
    "Sources/Core/CBase/include/base.h": "",
    "Sources/Core/CWire/include/wire.h": '#include "base.h"',
    "Sources/Roles/Owner/Owner.swift": "@_exported import CWire\nimport Glibc",
    "Sources/Roles/Gateway/Gateway.swift": "",
    "Sources/Roles/Web/Web.swift": "",
    "Sources/Learning/Training/Training.swift": "",
    "Sources/Programs/sfmedir-mo/Main.swift": "import Owner",
    "Sources/Programs/sfmedir-pacs/Main.swift": "import struct Gateway.Spool",
    "Sources/Programs/sfmedir-web/Main.swift": "import Web",
    "Sources/Learning/sfmedir-trainer/Main.swift": "import Training",
    "Sources/Lab/sfmedir-lab/Main.swift": "",
    "Clients/python/sfmedir/__init__.py": "",
    "cluster/chaos/run.py": "CHECKER = 'sfmedir-lab'",
    "cluster/lab/pacs/gateway.py": "PROGRAM = 'sfmedir-pacs'",
    "cluster/lab/pacs/test_store.py": SHORT + "from . import gateway",
    "cluster/lab/pacs/test_long.py": "from . import gateway",
    "cluster/lab/page/conftest.py": "import sfmedir\ndef browser(chromium): pass",
    "cluster/lab/page/test_view.py": SHORT + "GUIDE = 'docs/use/page.md'",
    "cluster/lab/page/test_send.py": SHORT + "from cluster.lab.pacs.gateway import PROGRAM",
    "cluster/lab/archive/test_old.py": SHORT + "USED = 'Tests/Golden', 'Clients/reader/read.py'",
}
PAGE = {"test_view.py", "test_send.py"}
ALL = {"run.py", "test_store.py", "test_old.py", *PAGE}


def write(root, files):
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    return root


def in_turns(root, changed):
    """Returns the chosen files of each turn."""
    return [
        {file for choice in choose(root, changed, turn) for file in choice.files}
        for turn in range(TURNS)
    ]


@pytest.mark.parametrize(
    ("path", "reached"),
    [
        ("Sources/Roles/Owner/Owner.swift", ALL),
        ("Sources/Core/CBase/base.c", ALL),
        ("Sources/Roles/Deleted/Deleted.swift", ALL),
        ("Sources/Roles/Gateway/Gateway.swift", {"test_store.py", "test_send.py"}),
        ("Sources/Roles/Web/Web.swift", ALL - {"run.py"}),
        ("Sources/Roles/Web/Page/app.js", PAGE),
        ("Sources/Learning/Training/Training.swift", set()),
        ("Sources/Lab/sfmedir-lab/Main.swift", {"run.py"}),
        ("Package.swift", ALL),
        (".ci/run", ALL),
        ("cluster/lab/check.mk", ALL),
        ("cluster/lab/conftest.py", ALL),
        ("cluster/lab/pacs/gateway.py", {"test_store.py", "test_send.py"}),
        ("cluster/lab/pacs/test_long.py", set()),
        ("cluster/lab/page/conftest.py", PAGE),
        ("cluster/chaos/scenarios/new.scenario", {"run.py"}),
        ("Clients/python/tour.ipynb", PAGE),
        ("Clients/reader/decoding.py", {"test_old.py"}),
        ("Tests/Golden/format-1/sheet.txt", {"test_old.py"}),
        ("Tests/Roles/OwnerTests/OwnerTests.swift", set()),
        ("docs/use/page.md", {"test_view.py"}),
        ("README.md", set()),
    ],
)
def test_a_change_always_runs_what_it_can_reach_and_the_rest_in_turn(tmp_path, path, reached):
    turns = in_turns(write(tmp_path, TREE), [path])
    assert set.intersection(*turns) == reached
    assert set.union(*turns) == ALL


def test_everything_runs_if_the_changes_are_unknown(tmp_path):
    assert in_turns(write(tmp_path, TREE), None) == [ALL] * TURNS


def test_the_sources_of_this_repository_are_understood():
    def reached(path):
        return {one.check for one in choose(ROOT, [path], 0) if one.reason.startswith(path)}

    checks = {choice.check for choice in choose(ROOT, None, 0)}
    assert reached("Sources/Core/CSystem/system.c") == checks - set(ALWAYS)
    assert "page" in reached("Clients/python/sfmedir/__init__.py")
    assert "page" in reached("Sources/Roles/WebServer/Page/app.js")
    assert "chaos" not in reached("Sources/Roles/Gateway/Gateway.swift")


def git(root, *words, hour=0):
    date = f"2020-01-01T{hour:02}:00:00Z"
    person = ("-c", "user.name=Anna", "-c", "user.email=anna@example.org")
    settings = {"GIT_COMMITTER_DATE": date, "GIT_CONFIG_GLOBAL": "/dev/null"}
    run("git", *person, *words, cwd=root, environment=settings)


def commit(root, name, hour):
    git(write(root, {name: name}), "add", ".")
    git(root, "commit", "-m", name, hour=hour)


@pytest.fixture
def origin(tmp_path):
    git(tmp_path, "init", "origin")
    for name, hour in [("first", 0), ("old", 1), ("recent", 19), ("last", 20)]:
        commit(tmp_path / "origin", name, hour)
    return tmp_path / "origin"


@pytest.fixture
def clone(origin):
    git(origin.parent, "clone", origin, "clone")
    return origin.with_name("clone")


def test_a_fresh_clone_answers_for_the_recent_commits(clone):
    assert changes.find(clone, "").paths == ["last", "recent"]


def test_a_branch_answers_for_its_commits_and_its_uncommitted_files(origin, clone):
    commit(origin, "of others", 21)
    git(clone, "fetch")
    commit(clone, "own", 22)
    git(clone, "mv", "old", "moved")
    write(clone, {"first": "edited", "neu ä": ""})
    assert changes.find(clone, "").paths == ["first", "moved", "neu ä", "old", "own"]


def test_a_given_base_comes_first(clone):
    assert changes.find(clone, "HEAD~3").paths == ["last", "old", "recent"]


def test_any_file_may_have_changed_without_a_base(origin, clone, tmp_path):
    git(tmp_path, "clone", "--depth", 1, origin.as_uri(), "shallow")
    assert changes.find(tmp_path / "shallow", "").paths is None
    assert changes.find(clone, "0" * 40).paths is None
    assert changes.find(tmp_path, "").paths is None

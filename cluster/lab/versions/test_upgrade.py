"""Upgrades and downgrades a running cluster, as docs/design/membership.md describes.

The next version is this source tree with one more log command, which `admin quota` uses. It
is built in .build-versions. SFMEDIR_BIN is the folder with the programs of this version (default:
.build/release).
"""

import contextlib
import pathlib
import re
import shutil
import sqlite3

import pytest

from cluster.lab.harness import PROGRAMS, ROOT, DevCluster, run, wait_for

NEXT = ROOT / ".build-versions"
OLD = PROGRAMS
NEW = NEXT / "programs"
VOTERS = ["witness-1", "mcs-2", "mcs-1"]
LEVEL = 1000
STATE = "Sources/Roles/MasterState"
# File, pattern and replacement of each edit that makes the next version.
EDITS = [
    ("Sources/Core/Base/Build.swift", r'(let version = \[)"[^"]+"', r'\1"99.0.0"'),
    ("Protos/raft.proto", r"oneof command \{", r"\g<0>\n    SetQuota next_quota = 1000;"),
    (f"{STATE}/ClusterLevel.swift", r"(highest: UInt32 =) \d+", rf"\1 {LEVEL}"),
    (f"{STATE}/ClusterLevel.swift", r"switch command \{", rf"\g<0> case .nextQuota: {LEVEL}"),
    (f"{STATE}/StateMachine.swift", r"\.setQuota\(let quota\)", r"\g<0>, .nextQuota(let quota)"),
    (
        "Sources/Roles/MasterCloud/Calls/OperatorCalls.swift",
        r"propose\(\.setQuota",
        "propose(.nextQuota",
    ),
]


@pytest.fixture
def next_version():
    for folder in ("Protos", "Sources", "Tests"):
        shutil.rmtree(NEXT / folder, ignore_errors=True)
        shutil.copytree(ROOT / folder, NEXT / folder)
    shutil.copy2(ROOT / "Package.swift", NEXT)
    for name, pattern, replacement in EDITS:
        text, count = re.subn(pattern, replacement, (NEXT / name).read_text())
        assert count == 1, f"{name} matches {pattern} {count} times; correct EDITS"
        (NEXT / name).write_text(text)
    for command in (["Protos/generate.sh"], ["swift", "build", "--product", "sfmedir-mcs"]):
        run(*command, cwd=NEXT, stdout=None, seconds=3000)
    # 'sfmedir dev up --restart' starts the daemon that lies beside it.
    NEW.mkdir(exist_ok=True)
    for program in (OLD / "sfmedir", NEXT / ".build/debug/sfmedir-mcs"):
        shutil.copy2(program, NEW)


def install(cluster, programs, nodes, refusal=None):
    for node in nodes:
        DevCluster(programs, cluster.folder).dev("up", "--restart", node, refusal=refusal)
        if not refusal:
            cluster.command("status", "--wait", 60)


def verify(cluster, files, step):
    """Stores pictures under each leader, then compares all pictures and both states."""
    for leader in ("mcs-1", "mcs-2"):
        cluster.command("node", "transfer", leader)
        seed = len(files) + 1
        folder = cluster.folder.with_name(f"pictures-{seed}")
        cluster.sfmedir("dev", "phantom", "--out", folder, "--count", 2, "--seed", seed)
        lines = cluster.command("upload", folder)
        files |= {line["file_id"]: line["path"] for line in lines if "path" in line}
    original = cluster.folder.with_name("original")
    for image, path in files.items():
        cluster.command("get", image, "-o", original, "--force")
        assert original.read_bytes() == pathlib.Path(path).read_bytes(), f"{step}: {path} differs"
    wait_for(f"equal states of the masters ({step})",
             lambda: state(cluster, "mcs-1") == state(cluster, "mcs-2"), seconds=30)
    status = cluster.command("status", "--wait", 60)
    versions = {line.get("node"): line.get("version") for line in status}
    row(step, *map(versions.get, VOTERS), status[-1]["level"], len(files), "equal")


def state(cluster, master):
    path = cluster.folder / "state" / master / "state.sqlite"
    with contextlib.closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True)) as database:
        return sorted(database.iterdump())


def row(step, *cells):
    print(f"{step:26}" + "".join(f" {cell:>11}" for cell in cells), flush=True)


@pytest.mark.timeout(2 * 3600)
def test_a_cluster_can_be_downgraded_until_its_level_is_raised(lab, next_version):
    cluster = lab.cluster()
    files, new_command = {}, ["quota", "main", "1GiB"]
    row("step", *VOTERS, "level", "pictures", "states")
    verify(cluster, files, "before")
    install(cluster, NEW, ["witness-1", "mcs-2"])
    cluster.command("node", "transfer", "mcs-2")
    cluster.command(*new_command, refusal=f"this needs level {LEVEL}")
    cluster.command("admin", "upgrade", refusal="the version of mcs-1 does not support")
    verify(cluster, files, "mixed; new command refused")
    install(cluster, NEW, ["mcs-1"])
    verify(cluster, files, "all voters upgraded")
    install(cluster, OLD, VOTERS)
    verify(cluster, files, "downgraded")
    install(cluster, NEW, VOTERS)
    cluster.command("admin", "upgrade")
    cluster.command(*new_command)
    verify(cluster, files, "raised; new command used")
    install(cluster, OLD, ["mcs-1"], refusal=f"the cluster is at level {LEVEL}")
    install(cluster, NEW, ["mcs-1"])
    verify(cluster, files, "late downgrade refused")

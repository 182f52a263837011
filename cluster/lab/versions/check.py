#!/usr/bin/env python3
"""Upgrades and downgrades a running cluster, as docs/design/membership.md describes.

The next version is this source tree with one more log command, which `admin quota set` uses. It
is built in .build-versions. SFMEDIR_BIN is the folder with the programs of this version (default:
.build/release).

Exit status: 0 ok, 1 a step failed.
"""

import contextlib
import json
import os
import pathlib
import re
import shutil
import sqlite3
import subprocess
import sys
import tempfile
import time

ROOT = pathlib.Path(__file__).resolve().parents[3]
NEXT = ROOT / ".build-versions"
OLD = pathlib.Path(os.environ.get("SFMEDIR_BIN") or ROOT / ".build/release").resolve()
NEW = NEXT / "programs"
VOTERS = ["witness-1", "mcs-2", "mcs-1"]
LEVEL = 1000
STATE = "Sources/Roles/MasterState"
# File, pattern and replacement of each edit that makes the next version.
EDITS = [
    ("Sources/Core/Base/Build.swift", r'"\d+\.\d+\.\d+"', '"99.0.0"'),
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


def build_next_version():
    for folder in ("Protos", "Sources", "Tests"):
        shutil.rmtree(NEXT / folder, ignore_errors=True)
        shutil.copytree(ROOT / folder, NEXT / folder)
    shutil.copy2(ROOT / "Package.swift", NEXT)
    for name, pattern, replacement in EDITS:
        text, count = re.subn(pattern, replacement, (NEXT / name).read_text())
        if count != 1:
            sys.exit(f"versions: {name} matches {pattern} {count} times; correct EDITS")
        (NEXT / name).write_text(text)
    for command in (["Protos/generate.sh"], ["swift", "build", "--product", "sfmedir-mcs"]):
        subprocess.run(command, cwd=NEXT, check=True, stdout=sys.stderr)
    # 'sfmedir dev restart' starts the daemon that lies beside it.
    NEW.mkdir(exist_ok=True)
    for program in (OLD / "sfmedir", NEXT / ".build/debug/sfmedir-mcs"):
        shutil.copy2(program, NEW)


class Cluster:
    """A development cluster whose voters can run either version."""

    def __init__(self, folder):
        self._folder = folder
        self._files = {}

    def run(self, command, programs=OLD, refusal=None):
        """Returns the command's JSON lines. It must succeed, or fail with the text `refusal`."""
        done = subprocess.run(
            [programs / "sfmedir", *command.split(), "--json"],
            cwd=self._folder,
            env=os.environ | {"SFMEDIR_CONFIG": f"{self._folder}/sfmedir-dev/cli.toml"},
            capture_output=True,
            text=True,
            check=False,
            timeout=300,
        )
        if bool(done.returncode) != bool(refusal) or (refusal or "") not in done.stderr:
            sys.exit(f"versions: 'sfmedir {command}' exited with {done.returncode}: {done.stderr}")
        return [json.loads(line) for line in done.stdout.splitlines()]

    def install(self, programs, nodes):
        for node in nodes:
            self.run(f"dev restart {node}", programs)
            self.run("status --wait 60")

    def verify(self, step):
        """Stores pictures under each leader, then compares all pictures and both states."""
        for leader in ("mcs-1", "mcs-2"):
            self.run(f"node transfer {leader}")
            seed = len(self._files) + 1
            self.run(f"dev phantom --out pictures-{seed} --count 2 --seed {seed}")
            lines = self.run(f"upload pictures-{seed}")
            self._files |= {line["image_id"]: line["path"] for line in lines if "path" in line}
        for image, path in self._files.items():
            self.run(f"get {image} -o original --force")
            if (self._folder / "original").read_bytes() != (self._folder / path).read_bytes():
                sys.exit(f"versions: {step}: the original of {path} differs")
        deadline = time.monotonic() + 30
        while self._rows("mcs-1") != self._rows("mcs-2"):
            if time.monotonic() > deadline:
                sys.exit(f"versions: {step}: the states of the masters differ")
            time.sleep(0.1)
        status = self.run("status --wait 60")
        versions = {line.get("node"): line.get("version") for line in status}
        row(step, *map(versions.get, VOTERS), status[-1]["level"], len(self._files), "equal")

    def _rows(self, master):
        path = self._folder / "sfmedir-dev/state" / master / "state.sqlite"
        with contextlib.closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True)) as database:
            return sorted(database.iterdump())


def row(step, *cells):
    print(f"{step:26}" + "".join(f"{cell:>10}" for cell in cells), flush=True)


def upgrade_and_downgrade(cluster):
    new_command = "quota set mo-1 1GiB"
    row("step", *VOTERS, "level", "pictures", "states")
    cluster.verify("before")
    cluster.install(NEW, ["witness-1", "mcs-2"])
    cluster.run("node transfer mcs-2")
    cluster.run(new_command, refusal=f"this needs level {LEVEL}")
    cluster.run("admin upgrade", refusal="the version of mcs-1 does not support")
    cluster.verify("mixed; new command refused")
    cluster.install(NEW, ["mcs-1"])
    cluster.verify("all voters upgraded")
    cluster.install(OLD, VOTERS)
    cluster.verify("downgraded")
    cluster.install(NEW, VOTERS)
    cluster.run("admin upgrade")
    cluster.run(new_command)
    cluster.verify("raised; new command used")
    cluster.run("dev restart mcs-1", OLD, refusal=f"the cluster is at level {LEVEL}")
    cluster.install(NEW, ["mcs-1"])
    cluster.verify("late downgrade refused")


def main():
    if sys.argv[1:]:
        sys.exit(__doc__)
    build_next_version()
    with tempfile.TemporaryDirectory(prefix="sfmedir-versions-") as name:
        folder = pathlib.Path(name)
        shutil.copy(ROOT / "Models/default.safetensors", folder)
        cluster = Cluster(folder)
        cluster.run("dev up --model default.safetensors --encoder none")
        try:
            upgrade_and_downgrade(cluster)
        finally:
            cluster.run("dev down")


if __name__ == "__main__":
    main()

"""Follows docs/operate/compose.md. `make check WHAT=containers` runs it inside podman.sh."""

import os
import re
import shutil
import sys
from pathlib import Path

import httpx
import pytest

from cluster.lab.harness import COMMAND_SECONDS, ROOT, run
from cluster.lab.machines.guide import script

GUIDE = ROOT / "docs/operate/compose.md"

OPERATOR = ["podman-compose", "--profile", "tools", "run", "--rm", "-T"]


@pytest.fixture
def folder(lab, monkeypatch):
    """A copy, because the folder may have the recovery sheet of a real cluster."""
    if os.environ.get("SFMEDIR_IMAGE") != "localhost/sfmedir-check":
        pytest.skip("needs the image and the Podman of 'make check WHAT=containers'")
    copy = shutil.copytree(
        ROOT / "cluster/containers", lab.root / "containers",
        ignore=shutil.ignore_patterns("pictures", "recovery-sheet.txt", ".*"))
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)
    monkeypatch.chdir(copy)
    return copy


@pytest.mark.timeout(2400)
def test_the_cluster_of_the_guide_finds_a_picture_and_accepts_a_link(folder):
    run("install", "-d", "-o", 10001, "pictures")
    volume = f"{folder}/pictures:/pictures"
    run("podman", "run", "--rm", "--network", "none", "--volume", volume,
        os.environ["SFMEDIR_IMAGE"], "sfmedir", "dev", "phantom", "--out", "/pictures",
        "--count", 1)
    run("bash", "-euo", "pipefail", "-c", script(GUIDE, "## On one host"),
        seconds=900, stdout=None, stderr=None)
    assert "6:" in (folder / "recovery-sheet.txt").read_text()
    run(*OPERATOR, "--volume", f"{volume}:ro", "operator", "bash", "-euc",
        "cd; sfmedir query /pictures/* -k 1 --out found; cmp found/* /pictures/*",
        seconds=COMMAND_SECONDS)
    for node in "mcs-1", "mo-1", "mu-1":
        names = run("podman-compose", "exec", "-T", node, "ls", f"/nodes/{node}/state").stdout
        assert "identity" in names and "seal" not in names, f"{node} has keys on its volume"

    login = run(*OPERATOR, "operator", "sfmedir", "login", "--browser").stdout
    url, secret = re.search(r"(https://.*)/#login/([0-9a-f]+)", login).groups()
    answer = httpx.post(f"{url}/api/session", headers={"Authorization": f"Bearer {secret}"},
                        verify=False, trust_env=False, timeout=60)
    assert answer.is_success, answer.text

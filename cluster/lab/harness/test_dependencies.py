"""The checks of cluster/install-dependencies.sh."""

import os

import pytest

from cluster.lab.harness import ROOT, run

pytestmark = pytest.mark.short


@pytest.mark.parametrize(
    ("version", "status"), [("7.81.0", 69), ("7.9.8", 69), ("7.85.0", 0), ("8.14.1", 0)]
)
def test_an_old_libcurl_stops_the_installation_with_one_sentence(tmp_path, version, status):
    for name, text in [("curl-config", f"libcurl {version}"), ("swift", "Swift version 99.0")]:
        (tmp_path / name).write_text(f"#!/bin/sh\necho '{text}'\n")
        (tmp_path / name).chmod(0o755)
    settings = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "SFMEDIR_DEPENDENCIES": "skip"}
    done = run(ROOT / "cluster/install-dependencies.sh", environment=settings, check=False)
    assert done.returncode == status
    assert [version in line for line in done.stderr.splitlines()] == ([True] if status else [])

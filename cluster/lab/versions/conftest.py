"""The programs of earlier versions.

SFMEDIR_RELEASED is a folder with the programs of the last release, and SFMEDIR_FIRST_RELEASE one
with those that wrote format 1. If neither is set, both are built in .build-versions, which needs
the repository's history. If one is set, the tests that need the other are skipped.
"""

import os
import pathlib

import pytest

from cluster.lab.harness import ROOT, run

COMMITS = {"SFMEDIR_RELEASED": "eb0d12f2", "SFMEDIR_FIRST_RELEASE": "69a3c003"}


def programs(variable):
    if folder := os.environ.get(variable):
        return pathlib.Path(folder)
    if any(map(os.environ.get, COMMITS)):
        pytest.skip(f"{variable} is not set")
    source = ROOT / ".build-versions" / COMMITS[variable]
    if not source.exists():
        run("git", "clone", "--quiet", "--no-checkout", ROOT, source)
    run("git", "checkout", "--quiet", COMMITS[variable], cwd=source)
    run("swift", "build", cwd=source, stdout=None, seconds=3000)
    return source / ".build/debug"


@pytest.fixture
def released():
    return programs("SFMEDIR_RELEASED")


@pytest.fixture
def first_release():
    return programs("SFMEDIR_FIRST_RELEASE")

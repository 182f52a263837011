"""The promises on which all other checks rely."""

import itertools
import os
import sys

import pytest

from cluster.lab.harness import ROOT, Failure, Lab, is_empty, run, wait_for

pytestmark = pytest.mark.short
SKIPS = "def test_skips(data): pass\n"


def test_a_wait_says_what_it_waited_for_and_what_it_saw():
    with pytest.raises(Failure, match=r"waited 0.2 s for all slaves; last seen: \['scs-3'\]"):
        wait_for("all slaves", lambda: ["scs-3"], until=is_empty, seconds=0.2)


def test_a_lasting_wait_refuses_a_condition_that_flickers():
    values = itertools.cycle([True, False])
    with pytest.raises(Failure):
        wait_for("a steady light", lambda: next(values), seconds=0.3, lasting=60)


def test_a_program_that_hangs_is_named():
    with pytest.raises(Failure, match="for the end of 'sleep 600'"):
        run("sleep", 600, seconds=0.1)


def test_a_server_that_ends_at_its_start_shows_its_log(lab):
    with pytest.raises(Failure, match="status 3:\nno port"):
        lab.start("sh", "-c", "echo no port; exit 3", ready=lambda: False)


def test_servers_end_with_their_lab(tmp_path):
    with Lab(tmp_path) as lab:
        server = lab.start("sleep", 600)
    with pytest.raises(ProcessLookupError):
        os.kill(server.pid, 0)


@pytest.mark.parametrize(
    "tests, status", [(SKIPS, 5), (SKIPS + "def test_passes(): pass\n", 0)], ids=["all", "some"])
def test_skips_are_visible_and_are_no_success_on_their_own(tmp_path, tests, status):
    (tmp_path / "test_it.py").write_text(tests)
    done = run(sys.executable, "-m", "pytest", "-c", "cluster/lab/pytest.ini", "--noconftest",
               "-p", "cluster.lab.conftest", tmp_path / "test_it.py", cwd=ROOT, check=False)
    assert done.returncode == status, done
    assert "needs real files: set DATA" in done.stdout

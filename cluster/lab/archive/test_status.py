"""Each daemon dies or falls silent in turn, and `status` names it."""

import os
import signal

import pytest

from cluster.lab.archive.test_disks import NODES
from cluster.lab.dicom.sites import Sites


@pytest.mark.timeout(1800)
def test_the_status_names_each_dead_or_silent_daemon(lab):
    cluster = Sites(lab, "--masters", 2, "--slaves", 5, "--pacs", "--training").cluster

    def assert_named(node):
        code, lines, _ = cluster.attempt("status", "--timeout", 3)
        # The name of the key control entity is known only from its answer.
        failing = [line["node"] or f"{line['role']}-1" for line in lines
                   if line.get("state") == "unreachable"]
        assert code == 1 and node in failing, f"{node} is not among {failing}"

    for node in NODES + ["participant-1"]:
        cluster.wait_until_working()
        pid = cluster.pid(node)
        os.kill(pid, signal.SIGSTOP)
        try:
            assert_named(node)
        finally:
            os.kill(pid, signal.SIGCONT)
        cluster.dev("kill", node)
        assert_named(node)
        cluster.dev("restart", node)
    cluster.wait_until_working()

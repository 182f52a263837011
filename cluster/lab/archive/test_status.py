"""Each daemon dies, falls silent or is cut off in turn, and `status` names it."""

import contextlib
import os
import signal
import tomllib

import pytest

from cluster.lab.archive.test_disks import NODES
from cluster.lab.dicom.sites import Sites
from cluster.lab.harness import run


@contextlib.contextmanager
def dead(cluster, node):
    cluster.dev("down", "--kill", node)
    yield
    cluster.dev("up", "--restart", node)


@contextlib.contextmanager
def frozen(cluster, node):
    os.kill(cluster.pid(node), signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(cluster.pid(node), signal.SIGCONT)


@contextlib.contextmanager
def cut_off(cluster, node):
    """Drops the packets to its port. The daemon still reports that it is well."""
    listen = tomllib.loads((cluster.folder / f"config/{node}.toml").read_text())["listen"]
    table = f"table inet sfmedir{os.getpid()}"
    rule = f"type filter hook input priority 0; tcp dport {listen.rpartition(':')[2]} drop;"
    if run("nft", f"{table} {{ chain cut {{ {rule} }}; }}", check=False).returncode:
        pytest.skip("needs root and nftables")
    try:
        yield
    finally:
        run("nft", f"delete {table}")


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("fault", [dead, frozen, cut_off])
def test_the_status_names_each_daemon_that_fails(lab, fault):
    cluster = Sites(lab, "--masters", 2, "--slaves", 5, "--pacs", "--training").cluster
    for node in NODES + ["participant-1"]:
        cluster.wait_until_working()
        with fault(cluster, node):
            code, lines, _ = cluster.attempt("status", "--timeout", 3)
        # The name of the key control entity is known only from its answer.
        failing = [line["node"] or f"{line['role']}-1" for line in lines
                   if line.get("state") == "unreachable"]
        assert code == 1 and node in failing, f"{node} is not among {failing}"
    cluster.wait_until_working()

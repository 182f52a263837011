"""Reads and fills the database of a cluster's first master."""

import contextlib
import sqlite3
from typing import Any

from cluster.lab.harness import DevCluster, wait_for

# Filling and restoring take longer than other commands may.
LONG_SECONDS = 7200


def _opened(cluster: DevCluster) -> contextlib.closing[sqlite3.Connection]:
    return contextlib.closing(sqlite3.connect(cluster.folder / "state/mcs-1/state.sqlite"))


def ask(cluster: DevCluster, selection: str) -> Any:
    with _opened(cluster) as state:
        return state.execute(f"SELECT {selection}").fetchone()[0]


def _change(cluster: DevCluster, statement: str) -> None:
    with _opened(cluster) as state:
        state.execute(statement)
        state.commit()


def written_since(cluster: DevCluster, sequence: int) -> float:
    return float(ask(cluster, f"total(size) FROM blocks WHERE sequence > {sequence}"))


def checkpoint(cluster: DevCluster) -> float:
    """Makes a checkpoint due, waits until the slaves have it, and returns its bytes."""
    cluster.dev("down")
    last = ask(cluster, "max(sequence) FROM blocks")
    _change(cluster, "REPLACE INTO meta VALUES ('unchecked_blocks', 1000000)")
    cluster.up()
    cluster.dev("down", "--kill", "mu-1")
    is_done = (
        f"count(*) FROM meta WHERE key = 'forgotten_through' AND value >= {last}"
        " AND NOT EXISTS (SELECT 1 FROM outbox)"
    )
    wait_for("the checkpoint", lambda: ask(cluster, is_done), pause=2, seconds=LONG_SECONDS)
    return written_since(cluster, last)


def fill(cluster: DevCluster, series: int) -> None:
    """Stops a cluster with one master and one object, and gives it so many synthetic series."""
    words = ["bench", "fill", "--dir", cluster.folder, "--series", series]
    cluster.sfmedir(*words, program="sfmedir-lab", seconds=LONG_SECONDS)
    # The master would distrust real slaves, because they lack the synthetic shadows.
    _change(
        cluster,
        "UPDATE placements SET slave = replace(slave, 'scs', 'off')"
        " WHERE object_id != (SELECT object_id FROM objects WHERE number = 1)",
    )
    checkpoint(cluster)
    cluster.dev("down")

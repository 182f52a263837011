"""Takes servers away from a store of pictures, and times reading and repair."""

import concurrent.futures
import contextlib
import os
import pathlib
import queue
import signal
import threading
import time

from cluster.lab.eval.paper.calls import CALL_ERRORS, connect, schemas
from cluster.lab.eval.paper.running import Failure
from cluster.lab.harness.waiting import PAUSE_SECONDS, WAIT_SECONDS, wait_for

READERS = 8
DEADLINE_SECONDS = 30


def list_slaves(cluster):
    return [line for line in cluster.command("node", "list") if line["type"] == "slave"]


class Store:
    """SFMedIR as a store of pictures. `peers.tahoe.Grid` is the other one."""

    name = "SFMedIR"

    def __init__(self, cluster):
        self.servers = [line["node"] for line in list_slaves(cluster)]
        # The bytes of each stored picture, by the key that reads it.
        self.originals = {}
        self.connect, self.pid = lambda: connect(cluster), cluster.pid
        self._cluster = cluster
        self._request = schemas().message("GetFileRequest")

    def upload(self, paths):
        for line in self._cluster.command("upload", *paths)[:-1]:
            self.originals[line["file_id"]] = pathlib.Path(line["path"]).read_bytes()

    def read(self, connection, key, seconds):
        """Returns the picture, or None after an error."""
        request = self._request(file_id=bytes.fromhex(key))
        try:
            call = connection.get("sfmedir.v1.ImageUser/GetFile", request, seconds)
            content = connection.receive_bulk(call, connection.receive_message(call).file_bytes)
            connection.finish(call)
        except CALL_ERRORS:
            return None
        return content

    def leader(self):
        return self._cluster.command("node", "list")[-1]["leader"]

    def revive(self, killed):
        """Starts killed nodes again, and waits until all nodes are in use."""
        if killed:
            self._cluster.dev("up", check=False)
        self._cluster.command("status", "--wait", WAIT_SECONDS)

    def add_servers(self, count):
        """Adds empty servers."""
        known = len(list_slaves(self._cluster))
        self._cluster.dev("up", "--slaves", known + count)
        self.revive([])
        self.servers += [f"scs-{known + 1 + index}" for index in range(count)]

    def repair(self, lost, _for_each):
        """Rebuilds what the lost servers had. Returns whether all pictures are complete."""
        for node in lost:
            self.servers.remove(node)
            self._cluster.command("node", "replace", node)

        def is_done():
            slaves = list_slaves(self._cluster)
            return not any(line["placed_shadows"] for line in slaves if line["node"] in lost)

        wait_for("the repair", is_done)
        return self._cluster.command("why", check=False)[-1]["files"] == 0


def read_all(store, killed=(), silenced=(), retries=True):
    """Loses nodes, reads each picture at once, and compares it with its original.

    `seconds` counts from the first signal. Silenced nodes continue afterwards.
    """
    def read(connection, key, seconds):
        content = store.read(connection, key, seconds)
        if content not in (None, store.originals[key]):
            raise Failure(f"{store.name} returned wrong bytes for a picture; report this defect")
        return content is not None

    with _connections(store) as connections:
        began = time.monotonic()
        try:
            _signal(store, killed, signal.SIGKILL)
            _signal(store, silenced, signal.SIGSTOP)
            waits = _for_each(store, connections, read, DEADLINE_SECONDS, retries)
            seconds = time.monotonic() - began
        finally:
            _signal(store, silenced, signal.SIGCONT)
    return {"read": len(waits), "seconds": seconds, "longest": max(waits, default=None)}


def repair(store, lost):
    """Kills servers for good. Returns the seconds until all that they had is rebuilt."""
    with _connections(store) as connections:
        def for_each(action):
            return len(_for_each(store, connections, action, WAIT_SECONDS)) == len(store.originals)

        began = time.monotonic()
        _signal(store, lost, signal.SIGKILL)
        if not store.repair(lost, for_each):
            raise Failure(f"{store.name} did not repair all pictures; try again on a quiet machine")
        return time.monotonic() - began


def _signal(store, nodes, number):
    for node in nodes:
        os.kill(store.pid(node), number)


@contextlib.contextmanager
def _connections(store):
    """A queue with a connection for each reader."""
    with contextlib.ExitStack() as stack:
        connections = queue.SimpleQueue()
        for _ in range(READERS):
            connections.put(stack.enter_context(contextlib.closing(store.connect())))
        yield connections


def _for_each(store, connections, action, seconds, retries=True):
    """Returns the time of each picture for which the action succeeded before the deadline."""
    deadline = time.monotonic() + seconds
    cancelled = threading.Event()

    def timed(key):
        connection, began = connections.get(), time.monotonic()
        try:
            while (left := deadline - time.monotonic()) > 0:
                if action(connection, key, left):
                    return time.monotonic() - began
                if not retries or cancelled.wait(PAUSE_SECONDS):
                    break
            return None
        finally:
            connections.put(connection)

    pool = concurrent.futures.ThreadPoolExecutor(READERS)
    try:
        return [wait for wait in pool.map(timed, store.originals) if wait is not None]
    finally:
        # After Ctrl-C, do not wait for calls that a silent server blocks.
        cancelled.set()
        pool.shutdown(wait=False, cancel_futures=True)

"""A cluster whose master is behind relays that count, delay or swallow bytes."""

import contextlib
import ctypes
import queue
import re
import socket
import struct
import threading
import time

import httpx

from cluster.lab.harness import HOST, free_port

SO_ATTACH_FILTER, SO_DETACH_FILTER = 26, 27
# A socket filter with the one instruction "return 0".
DROP_ALL = ctypes.create_string_buffer(struct.pack("HBBI", 6, 0, 0, 0))


class Link:
    """`seconds` is the time of a round trip. While `is_cut`, the peers hear nothing at all,
    but TCP acknowledges their bytes, as for a stopped process."""

    def __init__(self, lab):
        self.seconds, self.is_cut, self.bytes = 0, False, 0
        self._lab = lab
        self._near = set()

    def drop_packets(self, drops=True):
        """Cuts or repairs the link as a cable does: not even TCP answers."""
        self.is_cut = drops
        program = struct.pack("HP", 1, ctypes.addressof(DROP_ALL))
        option = SO_ATTACH_FILTER if drops else SO_DETACH_FILTER
        for near in list(self._near):
            with contextlib.suppress(OSError):
                near.setsockopt(socket.SOL_SOCKET, option, program)

    def relay(self, port):
        """Returns a port that leads to the given one."""
        listener = self._lab.enter_context(socket.create_server((HOST, free_port())))
        listener.settimeout(None)
        self._near.add(listener)
        _start(self._accept, listener, int(port))
        return listener.getsockname()[1]

    def _accept(self, listener, port):
        while True:
            _start(self._connect, listener.accept()[0], port)

    def _connect(self, near, port):
        self._near.add(near)
        with near, socket.create_connection((HOST, port)) as far:
            _start(self._forward, near, far)
            self._forward(far, near)

    def _forward(self, source, target):
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        pieces = queue.SimpleQueue()
        _start(self._receive, source, pieces)
        for due, piece in iter(pieces.get, None):
            while self.is_cut:
                time.sleep(0.05)
            time.sleep(max(0, due - time.monotonic()))
            target.sendall(piece)
            self.bytes += len(piece)
        target.shutdown(socket.SHUT_RDWR)

    def _receive(self, source, pieces):
        try:
            while piece := source.recv(1 << 20):
                pieces.put((time.monotonic() + self.seconds / 2, piece))
        finally:
            pieces.put(None)


def _start(work, *arguments):
    def run():
        with contextlib.suppress(OSError):
            work(*arguments)

    threading.Thread(target=run, daemon=True).start()


class Wan:
    """Puts `hospital` between the site and its single master, and `slaves` behind the master."""

    def __init__(self, lab, cluster):
        self.hospital, self.slaves = Link(lab), Link(lab)
        self._metrics = f"{HOST}:{free_port()}"
        master = cluster.folder / "config/mcs-1.toml"
        text = re.sub(rf'("scs-\d+"\naddress = "{HOST}:)(\d+)',
                      lambda found: f"{found[1]}{self.slaves.relay(found[2])}", master.read_text())
        master.write_text(f'{text}\n[metrics]\nlisten = "{self._metrics}"\n')
        port = re.search(r'listen = ".*:(\d+)"', text)[1]
        relay = self.hospital.relay(port)
        for name in ("config/mo-1.toml", "config/mu-1.toml", "cli.toml"):
            file = cluster.folder / name
            file.write_text(file.read_text().replace(f':{port}"', f':{relay}"'))
        for node in ("mcs-1", "mo-1", "mu-1"):
            cluster.dev("up", "--restart", node)
        cluster.wait_until_working()

    def calls(self, method=""):
        """All calls that the site has made to the master, also those of an idle one."""
        # The master keeps its page of metrics for a second.
        time.sleep(1.1)
        page = httpx.get(f"http://{self._metrics}/metrics", trust_env=False).text
        line = rf"sfmedir_rpc_calls_total\{{.*MasterCloud/{method}.*\}} (\d+)"
        return sum(map(int, re.findall(line, page)))

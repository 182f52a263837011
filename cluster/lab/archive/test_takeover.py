"""A stand-in continues an answer that has broken off."""

import contextlib
import re
import socket
import subprocess
import threading

import pytest

from cluster.lab.dicom.objects import tiny_series
from cluster.lab.dicom.sites import Sites
from cluster.lab.harness import COMMAND_SECONDS, HOST, PROGRAMS, noise_png

pytestmark = pytest.mark.short


class BreakingRelay:
    """Forwards one connection, and closes it after `limit` bytes of the server."""

    def __init__(self, port, limit):
        self._listener = socket.create_server((HOST, 0))
        self.port = self._listener.getsockname()[1]
        self.relayed = 0
        threading.Thread(target=self._serve, args=(port, limit), daemon=True).start()

    def _serve(self, port, limit):
        with self._listener:
            client = self._listener.accept()[0]
        with client, socket.create_connection((HOST, port)) as server, contextlib.suppress(OSError):
            requests = threading.Thread(target=self._copy, args=(client, server), daemon=True)
            requests.start()
            while self.relayed < limit and (piece := server.recv(min(4096, limit - self.relayed))):
                self.relayed += len(piece)
                client.sendall(piece)
            client.shutdown(socket.SHUT_WR)
            requests.join()

    @staticmethod
    def _copy(source, target):
        with contextlib.suppress(OSError):
            while piece := source.recv(1 << 16):
                target.sendall(piece)


def test_a_command_prints_everything_once_if_its_daemon_is_lost_halfway(lab):
    sites = Sites(lab, "--users", 2, "--no-web")
    pictures = [noise_png(lab.root / f"{number}.png", 600) for number in range(4)]
    ids = sites.upload({path.name: path.read_bytes() for path in pictures})
    notes = [word for key in "abcdefgh" for word in ("--label", f"{key}={'x' * 1000}")]
    sites.upload([tiny_series(1)[0] for _ in range(100)], *notes)
    text = sites.cluster.config.read_text()
    port = int(re.search(r"image_user\b.*?:(\d+)", text)[1])
    config = sites.cluster.config.with_name("relayed.toml")

    def output(words, limit):
        relay = BreakingRelay(port, limit)
        config.write_text(text.replace(f":{port}", f":{relay.port}"))
        printed = subprocess.check_output(
            [PROGRAMS / "sfmedir", *words, "--config", config], timeout=COMMAND_SECONDS)
        printed = re.sub(rb'"seconds":[\d.]+', b"", printed)
        # Each daemon has its own order for series of the same date. Files must follow their series.
        return sorted(re.split(rb'(?={"type":"(?:series|summary)")', printed)), relay.relayed

    for words in (["get", ids[0], "-o", "-"], ["ls", "--json"],
                  ["query", pictures[0], "-k", "4", "--out", lab.folder(), "--json"]):
        whole, size = output(words, 1 << 40)
        assert output(words, size * 9 // 10) == (whole, size * 9 // 10), words

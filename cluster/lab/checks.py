"""What the checks with real servers share: steps, waiting, ports and pictures."""

import argparse
import contextlib
import os
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import time
import traceback
import zlib
from pathlib import Path

from devcluster import DevCluster, Failure


def require(condition, text):
    if not condition:
        raise Failure(text)


def wait_for(what, condition, seconds=120):
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        require(time.monotonic() < deadline, f"no {what} after {seconds} s")
        time.sleep(0.1)
    return result


def free_port():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


def certificate(folder):
    """Makes a key and a certificate for 127.0.0.1, which is its own authority."""
    key, public = folder / "private.key", folder / "public.crt"
    subprocess.run(
        ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256",
         "-nodes", "-days", "2", "-subj", "/CN=127.0.0.1", "-addext",
         "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", public],
        check=True, capture_output=True)
    return key, public


def noise_png(path, side=128):
    """Writes a picture of random pixels, which nothing can compress."""
    def chunk(body):
        return struct.pack(">I", len(body) - 4) + body + struct.pack(">I", zlib.crc32(body))

    rows = b"".join(b"\0" + os.urandom(side) for _ in range(side))
    path.write_bytes(
        b"\x89PNG\r\n\x1a\n" + chunk(b"IHDR" + struct.pack(">IIB4x", side, side, 8))
        + chunk(b"IDAT" + zlib.compress(rows)) + chunk(b"IEND"))
    return path


class Run:
    """One step. All that it starts ends with it."""

    def __init__(self, options, cleanup):
        self.options, self.cleanup = options, cleanup
        self.programs = Path(os.environ.get("SFMEDIR_BIN", ".build/release")).resolve()
        self._root = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="sfmedir")))
        self._root.chmod(0o711)

    def folder(self):
        return Path(tempfile.mkdtemp(dir=self._root))

    def cluster(self, *options, **additions):
        """`additions` has the tables of each role, such as scs="[bucket] ..."."""
        cluster = DevCluster(self.programs, self.folder(), "--no-web", *options)
        (cluster.folder / "config").mkdir()
        for role, text in additions.items():
            (cluster.folder / f"config/{role}.add.toml").write_text(text)
        return self.cleanup.enter_context(cluster)

    def pictures(self, cluster):
        """The folder of --data, or else synthetic pictures."""
        if self.options.data:
            return self.options.data
        folder = self.folder()
        cluster.sfmedir("dev", "phantom", "--out", folder, "--count", 24)
        return folder

    def fetch(self, cluster, images):
        """Returns the contents of these images, sorted."""
        folder = self.folder()
        for image in images:
            cluster.command("get", image, "--output", folder / image)
        return sorted(path.read_bytes() for path in folder.iterdir())

    def check_configuration(self, cluster, node):
        """Returns what the daemon's --check prints."""
        done = subprocess.run(
            [self.programs / f"sfmedir-{node.rsplit('-', 1)[0]}", "--check", "--config",
             cluster.folder / f"config/{node}.toml"], capture_output=True, text=True, check=False)
        return done.stdout + done.stderr


def main(name, steps, short, add_options=lambda parser: None):
    """Runs the steps that the command line names, and exits."""
    steps = {step.__name__: step for step in steps}
    parser = argparse.ArgumentParser(description=sys.modules["__main__"].__doc__)
    parser.add_argument("steps", nargs="*", help=f"short, or some of: {' '.join(steps)}")
    parser.add_argument("--data", type=Path, help="a folder with real pictures")
    add_options(parser)
    options = parser.parse_args()
    options.is_short = options.steps == ["short"]
    names = short if options.is_short else options.steps or list(steps)
    if unknown := set(names) - set(steps):
        parser.error(f"there is no step {min(unknown)}")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    has_failed = False
    for step in names:
        began, verdict = time.monotonic(), "ok"
        try:
            with contextlib.ExitStack() as cleanup:
                steps[step](Run(options, cleanup))
        except Exception:
            traceback.print_exc()
            verdict, has_failed = "FAILED", True
        print(f"{name}: {step}: {verdict} in {time.monotonic() - began:.0f} s", flush=True)
    sys.exit(has_failed)

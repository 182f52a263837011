"""Connections to the user's daemon of a development cluster."""

import functools
import pathlib
import sys
import tomllib

from paper.running import ROOT

sys.path.append(str(ROOT / "Tests/Interop"))

from sfmedir_frames import RPCError, Schemas  # noqa: E402
from sfmedir_wire import Connection, tls_context  # noqa: E402

# The errors of a call on a connection. OSError includes timeouts.
CALL_ERRORS = (RPCError, OSError)


@functools.cache
def schemas():
    return Schemas(ROOT / "Protos")


def connect(cluster):
    """Opens a connection for one thread. The caller closes it."""
    settings = tomllib.loads((cluster.folder / "cli.toml").read_text())
    identity = pathlib.Path(settings["state_directory"]) / "identity"
    files = [identity / f"{name}.pem" for name in ("authority", "certificate", "key")]
    host, port = settings["image_user"].split(":")
    return Connection((host, int(port)), tls_context(*files), schemas(), settings["cluster"], "mu")

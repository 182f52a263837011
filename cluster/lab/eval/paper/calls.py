"""Connections to the user's daemon of a development cluster."""

import functools
import pathlib
import tomllib

from sfmedir_frames import RPCError, Schemas
from sfmedir_wire import Connection, tls_context

from cluster.lab.eval.paper.running import ROOT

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

"""Ports for servers on this machine."""

import random
import socket

from .waiting import Failure

HOST = "127.0.0.1"
# Below the ports of development clusters and of outgoing connections. Either could take a port
# while its server is down. The frozen state of `make test` has ports from 17398 on.
PORTS = range(12000, 17000)


def free_port():
    """Returns a port that no other check gets until this process ends."""
    for port in random.SystemRandom().sample(PORTS, 200):
        with socket.socket(socket.AF_UNIX) as claim, socket.socket() as probe:
            try:
                claim.bind(f"\0sfmedir-lab-port-{port}")
                probe.bind(("", port))
            except OSError:
                continue
            claim.detach()
            return port
    raise Failure(f"there is no free port from {PORTS[0]} to {PORTS[-1]}")


def listens(port, host=HOST):
    with socket.socket() as probe:
        probe.settimeout(5)
        return probe.connect_ex((host, port)) == 0

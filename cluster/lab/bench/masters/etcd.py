"""Runs a cluster of three etcd members on this machine, with fsync."""

import contextlib
import http.client
import json
import os
import pathlib
import random
import shutil
import socket
import subprocess
import tempfile

from cluster.lab.harness import Failure, wait_for

PROGRAM = "/usr/bin/etcd"
MEMBERS = 3
# A member starts within two seconds. A loaded machine needs more.
_START_SECONDS = 60
_ANSWER_SECONDS = 2


def _free_ports(count):
    """Returns free ports below the range of outgoing connections.

    An outgoing connection could take the port of a member while the member is down.
    """
    lowest = int(pathlib.Path("/proc/sys/net/ipv4/ip_local_port_range").read_text().split()[0])
    candidates = list(range(max(1024, lowest - 12_000), lowest)) or list(range(20_000, 32_000))
    random.shuffle(candidates)
    found = []
    for port in candidates:
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port))
            found.append(port)
        if len(found) == count:
            return found
    raise Failure("there are no free ports")


class Cluster:
    """A running cluster. A `with` statement stops the members and removes their files."""

    def __init__(self, folder, heartbeat_ms=100, election_ms=1000):
        self._parent = folder
        self._timers = [
            "--heartbeat-interval",
            str(heartbeat_ms),
            "--election-timeout",
            str(election_ms),
        ]
        ports = _free_ports(2 * MEMBERS)
        self.ports, self._peer_ports = ports[:MEMBERS], ports[MEMBERS:]
        self._members = [None] * MEMBERS

    def __enter__(self):
        self._folder = pathlib.Path(tempfile.mkdtemp(prefix="etcd-", dir=self._parent))
        try:
            for index in range(MEMBERS):
                self.start(index)
            self.wait_until_healthy()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *problem):
        for member in filter(None, self._members):
            member.kill()
            member.wait(_START_SECONDS)
        shutil.rmtree(self._folder, ignore_errors=True)

    def start(self, index):
        """Starts a member, with its earlier data if there is any."""
        client, peer = (
            f"http://127.0.0.1:{ports[index]}" for ports in (self.ports, self._peer_ports)
        )
        everyone = ",".join(
            f"member{number}=http://127.0.0.1:{port}"
            for number, port in enumerate(self._peer_ports)
        )
        command = [
            # The kernel kills the member if this process is killed.
            "setpriv",
            "--pdeathsig",
            "KILL",
            PROGRAM,
            "--name",
            f"member{index}",
            "--data-dir",
            str(self._folder / f"member{index}"),
            "--listen-client-urls",
            client,
            "--advertise-client-urls",
            client,
            "--listen-peer-urls",
            peer,
            "--initial-advertise-peer-urls",
            peer,
            "--initial-cluster",
            everyone,
            "--initial-cluster-token",
            self._folder.name,
            # The default quota of 2 GiB is too small for long runs.
            "--quota-backend-bytes",
            str(8 << 30),
            "--logger",
            "zap",
            "--log-level",
            "error",
            *self._timers,
        ]
        # etcd reads options from variables with this prefix.
        environment = {
            name: value for name, value in os.environ.items() if not name.startswith("ETCD_")
        }
        with open(self._log(index), "ab") as log:
            self._members[index] = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
                env=environment,
            )

    def kill(self, index):
        """Kills a member and waits until it has ended."""
        self._members[index].kill()
        self._members[index].wait(_START_SECONDS)

    def leader(self):
        """Returns the leader, or None if the members do not agree."""
        statuses = [self._ask(index, "POST", "/v3/maintenance/status") for index in range(MEMBERS)]
        names = [status and status["header"]["member_id"] for status in statuses]
        leaders = {status and status.get("leader") for status in statuses}
        leader = leaders.pop() if len(leaders) == 1 else None
        return names.index(leader) if leader and leader in names else None

    def wait_until_healthy(self):
        """Waits until every member serves linearizable reads. Returns the leader."""
        def healthy_leader():
            for index, member in enumerate(self._members):
                if member.poll() is not None:
                    raise Failure(
                        f"member {index} exited with {member.returncode}: {self._last_line(index)}"
                    )
            leader = self.leader()
            # For /health the member makes a linearizable read.
            healthy = [self._ask(index, "GET", "/health") for index in range(MEMBERS)]
            if leader is not None and all(one and one.get("health") == "true" for one in healthy):
                return leader
            return self._last_line(0)

        return wait_for("a healthy etcd", healthy_leader, until=lambda seen: isinstance(seen, int),
                        seconds=_START_SECONDS, pause=0.05)

    def _ask(self, index, method, path):
        """Returns a reply of the JSON gateway, or None. Unlike urllib, this uses no proxy."""
        connection = http.client.HTTPConnection(
            "127.0.0.1", self.ports[index], timeout=_ANSWER_SECONDS
        )
        try:
            connection.request(method, path, body=b"{}" if method == "POST" else None)
            reply = connection.getresponse()
            return json.loads(reply.read()) if reply.status == 200 else None
        except (OSError, http.client.HTTPException, ValueError):
            return None
        finally:
            connection.close()

    def _log(self, index):
        return self._folder / f"member{index}.log"

    def _last_line(self, index):
        lines = self._log(index).read_text(errors="replace").strip().splitlines()
        return lines[-1] if lines else "no reason given"

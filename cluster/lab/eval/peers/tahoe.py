"""A Tahoe-LAFS grid on this machine: storage servers and one gateway.

The gateway has a list of the servers. With an introducer, each server would also poll all others
every second, and this load would slow down the reading.
"""

import base64
import configparser
import contextlib
import hashlib
import http.client
import json
import pathlib
import random
import socket
import subprocess

from cluster.lab.eval.paper.running import ROOT, Failure
from cluster.lab.harness.waiting import WAIT_SECONDS, wait_for

# The script bin/tahoe has an absolute path in its first line, so it fails in a moved clone.
PYTHON = ROOT / "cluster/lab/eval/peers/.build-tahoe/bin/python"
EPHEMERAL_PORTS = pathlib.Path("/proc/sys/net/ipv4/ip_local_port_range")
HOST = "127.0.0.1"
PROTOCOLS = ("HTTPS", "Foolscap")


class Grid:
    """A store like `paper.outages.Store`. `add_servers` starts it, and `close` ends it."""

    name = "Tahoe-LAFS"

    def __init__(self, folder, needed, total):
        if not PYTHON.exists():
            raise Failure(f"{PYTHON} is missing; run 'make paper', which installs Tahoe-LAFS")
        self.servers, self.originals = [], {}
        self._folder = folder
        self._shares = {"shares.needed": needed, "shares.happy": total, "shares.total": total}
        self._processes, self._ports = {}, {}
        self._protocol = PROTOCOLS[0]

    def close(self):
        for node in list(self._processes):
            self._stop(node)

    def use(self, protocol):
        """Sets the protocol between gateway and servers."""
        if protocol != self._protocol:
            self._protocol = protocol
            self._restart_gateway()

    def version(self):
        return self._connected()[0]["version"]

    def upload(self, paths):
        with contextlib.closing(self.connect()) as connection:
            for path in paths:
                content = path.read_bytes()
                if not (key := _request(connection, "PUT", "/uri", body=content)):
                    raise Failure(f"Tahoe-LAFS did not store {path}; check the free disk space")
                self.originals[key.decode()] = content

    def connect(self):
        return http.client.HTTPConnection(HOST, self._port("gateway"))

    def read(self, connection, key, seconds):
        return _request(connection, "GET", f"/uri/{key}", seconds)

    def pid(self, node):
        return self._processes[node].pid

    def revive(self, killed):
        for node in killed:
            self._stop(node)
            self._launch(node)
        self._wait_for_servers()

    def add_servers(self, count):
        for _ in range(count):
            node = f"storage-{len(self._ports)}"
            port = self._port(node)
            self._configure(node, {"node": {
                "tub.port": f"tcp:{port}:interface={HOST}", "tub.location": f"tcp:{HOST}:{port}"}})
            self._launch(node)
            self.servers.append(node)
        self._restart_gateway()

    def repair(self, lost, for_each):
        def check_and_repair(connection, key, seconds):
            path = f"/uri/{key}?t=check&repair=true&output=JSON"
            reply = _request(connection, "POST", path, seconds)
            return reply and json.loads(reply)["post-repair-results"]["results"]["healthy"]

        for node in lost:
            self._stop(node)
            self.servers.remove(node)
        return for_each(check_and_repair)

    def _restart_gateway(self):
        self._stop("gateway")
        servers = {node: {"ann": self._announcement(node)} for node in self.servers}
        web = f"tcp:{self._port('gateway')}:interface={HOST}"
        self._configure("gateway", {
            "node": {"web.port": web, "tub.port": "disabled", "tub.location": "disabled"},
            "client": self._shares | {"force_foolscap": self._protocol == "Foolscap"},
            "storage": {"enabled": False}})
        (self._folder / "gateway/private/servers.yaml").write_text(json.dumps({"storage": servers}))
        self._launch("gateway")
        self._wait_for_servers()

    def _announcement(self, node):
        """A server's addresses. The one for HTTPS has the digest of its public key."""
        path = self._folder / node / "private/storage.furl"
        self._wait_for("addresses", lambda: path.exists() and path.read_text())
        foolscap = path.read_text().strip()
        key = subprocess.check_output(
            ["openssl", "pkey", "-in", path.with_name("node.pem"), "-pubout", "-outform", "DER"],
            timeout=WAIT_SECONDS)
        digest = base64.urlsafe_b64encode(hashlib.sha256(key).digest()).decode().rstrip("=")
        https = f"pb://{digest}@{foolscap.partition('@tcp:')[2]}#v=1"
        return {"nickname": node, "anonymous-storage-FURL": foolscap,
                "anonymous-storage-NURLs": [https]}

    def _port(self, node):
        if node not in self._ports:
            self._ports[node] = _free_port(self._ports.values())
        return self._ports[node]

    def _configure(self, node, settings):
        """Writes the files of `tahoe create-node`, which would take two seconds for each node."""
        folder = self._folder / node
        (folder / "private").mkdir(parents=True, exist_ok=True)
        (folder / "tahoe-client.tac").touch()
        parser = configparser.ConfigParser()
        parser.read_dict(settings)
        with open(folder / "tahoe.cfg", "w") as file:
            parser.write(file)

    def _launch(self, node):
        # A node ends when its standard input closes, so it does not outlive this process.
        with open(self._folder / f"{node}.log", "w") as log:
            self._processes[node] = subprocess.Popen(
                [PYTHON, "-m", "allmydata", "run", self._folder / node], stdin=subprocess.PIPE,
                stdout=log, stderr=log, process_group=0)

    def _stop(self, node):
        if process := self._processes.pop(node, None):
            process.kill()
            process.communicate(timeout=WAIT_SECONDS)

    def _connected(self):
        with contextlib.closing(self.connect()) as connection:
            reply = _request(connection, "GET", "/?t=json")
        servers = json.loads(reply)["servers"] if reply else []
        return [one for one in servers if one["connection_status"].lower().startswith("connected")]

    def _wait_for_servers(self):
        self._wait_for(
            "servers", lambda: {one["nickname"] for one in self._connected()} == set(self.servers))

    def _wait_for(self, what, condition):
        def checked():
            for node, process in self._processes.items():
                if process.poll() is not None:
                    log = (self._folder / f"{node}.log").read_text()
                    raise Failure(f"Tahoe-LAFS: {node} has ended: {log[-1000:]}")
            return condition()

        wait_for(f"the {what} of Tahoe-LAFS", checked)


def _free_port(reserved):
    """Avoids ephemeral ports, which an outgoing connection could take while a node is down."""
    lowest = int(EPHEMERAL_PORTS.read_text().split()[0])
    # On some machines all unprivileged ports are ephemeral.
    ports = range(1024, max(lowest, 2048))
    for port in random.sample(ports, len(ports)):
        if port not in reserved:
            with contextlib.suppress(OSError), socket.create_server((HOST, port)):
                return port
    raise Failure(f"no port below {ports.stop} is free; stop programs that listen there")


def _request(connection, method, path, seconds=WAIT_SECONDS, body=None):
    """Returns the body of the reply, or None after an error. The connection stays usable."""
    connection.timeout = seconds
    try:
        connection.request(method, path, body)
        connection.sock.settimeout(seconds)
        reply = connection.getresponse()
        content = reply.read()
    except (OSError, http.client.HTTPException):
        connection.close()
        return None
    return content if reply.status == http.HTTPStatus.OK else None

"""Compares SFMedIR's RPC with gRPC on this machine: unary echo, mutual TLS 1.3, loopback.

All servers run at the same time. Each round runs the load generator of each program once, in a
rotating order. Ratios are computed for each round, because the load of the machine may change.
`make bench WHAT=rpc` builds all programs.

A call echoes raw bytes, so the gRPC peers use no protobuf. Client and server share the cores. Each
caller sends its next call when the last one has returned, and all callers share one connection.
MB/s counts the payload in both directions. The memory of an idle connection is the growth of the
server's resident memory over 1,000 connections, without the kernel's buffers.

Prints a table and, as the last line, a JSON object. Its keys vs_PEER_* are medians of our value
divided by the peer's, and `ratios` has the lowest and highest of them. `peers` has the medians of
each peer, and `goals` says which goals are met.

Exit status: 0, or 1 if a selected program failed or is not built.
"""

import argparse
import contextlib
import dataclasses
import json
import os
import pathlib
import signal
import sys
import tempfile

from cluster.lab.bench import machine
from cluster.lab.bench.rpc import certificates, peers, report


@dataclasses.dataclass(frozen=True)
class Cell:
    """A kind of load: payload in bytes and number of concurrent calls on one connection."""

    name: str
    payload: int
    concurrency: int


CELLS = (
    Cell("1KiB_1", 1024, 1),
    Cell("1KiB_8", 1024, 8),
    Cell("1KiB_64", 1024, 64),
    Cell("1MiB_1", 1 << 20, 1),
    Cell("1MiB_8", 1 << 20, 8),
)


def positive(kind):
    """Returns a parser of positive numbers for argparse."""

    def parse(text):
        number = kind(text)
        if not 0 < number < 1e6:
            raise argparse.ArgumentTypeError(f"{text} is not above zero")
        return number

    return parse


def parse_arguments():
    parser = argparse.ArgumentParser(
        description=__doc__.split("\n\n")[0],
        epilog="peers: " + "; ".join(f"{peer.name}: {peer.what}" for peer in peers.ALL.values()),
    )
    parser.add_argument("--rounds", type=positive(int), default=5, help="default 5")
    parser.add_argument(
        "--seconds",
        type=positive(float),
        default=1.0,
        help="duration of a run after the warm-up; default 1",
    )
    parser.add_argument("--warmup", type=positive(float), default=0.3, help="default 0.3 s")
    parser.add_argument(
        "--peers",
        default=",".join(peers.DEFAULT),
        help="names separated by commas; default " + ",".join(peers.DEFAULT),
    )
    parser.add_argument(
        "--cells",
        default=",".join(cell.name for cell in CELLS),
        help="PAYLOAD_CALLS separated by commas; default all",
    )
    parser.add_argument(
        "--idle-connections",
        type=positive(int),
        default=1000,
        help="connections for the measurement of idle memory; default 1000",
    )
    parser.add_argument(
        "--cores", type=positive(int), default=2, help="number of cores for all programs; default 2"
    )
    parser.add_argument("--json", action="store_true", help="print only the JSON object")
    arguments = parser.parse_args()
    arguments.peers = pick(parser, arguments.peers, peers.ALL)
    arguments.cells = pick(parser, arguments.cells, {cell.name: cell for cell in CELLS})
    return arguments


def pick(parser, names, known):
    chosen = {}
    for name in names.split(","):
        if name not in known:
            parser.error(f"unknown name '{name}'; names: {', '.join(known)}")
        chosen[name] = known[name]
    return list(chosen.values())


class Run:
    """A run of the comparison."""

    def __init__(self, arguments, folder):
        self.arguments = arguments
        self.certificates = folder
        self.peers = []
        self.rounds = {}
        self.idle = {}
        self.tls = {}
        self.failures = []
        for peer in arguments.peers:
            if os.access(peer.program, os.X_OK):
                self.peers.append(peer)
            else:
                self.fail(f"SKIPPED {peer.name}: {peer.program} is not built")

    def say(self, text):
        if not self.arguments.json:
            print(text, file=sys.stderr, flush=True)

    def fail(self, reason):
        self.failures.append(str(reason))
        print(f"bench-rpc: {reason}", file=sys.stderr, flush=True)

    def measure(self):
        self.measure_idle()
        with contextlib.ExitStack() as stack:
            servers = []
            for peer in self.peers:
                try:
                    servers.append(stack.enter_context(peers.Server(peer, self.certificates)))
                except peers.PeerFailed as problem:
                    self.fail(f"SKIPPED {peer.name}: {problem}")
            self.check_tls(servers)
            for cell in self.arguments.cells:
                self.rounds[cell.name] = [
                    self.one_round(servers, cell, number) for number in range(self.arguments.rounds)
                ]

    def measure_idle(self):
        """Uses new servers, because memory that earlier calls freed would be reused."""
        for peer in self.peers:
            self.say(f"idle connections: {peer.name}")
            try:
                with peers.Server(peer, self.certificates) as server:
                    self.idle[peer.name] = server.idle_kib(self.arguments.idle_connections)
            except (peers.PeerFailed, OSError) as problem:
                self.fail(f"{peer.name}: cannot measure idle connections: {problem}")

    def check_tls(self, servers):
        for server in servers:
            name = server.peer.name
            try:
                self.tls[name] = agreed = server.agreed_tls(CELLS[0])
            except (peers.PeerFailed, OSError) as problem:
                self.fail(f"{name}: cannot check TLS: {problem}")
                continue
            if agreed["version"] != "TLS 1.3" or not agreed["mutual"]:
                self.fail(f"{name}: expected mutual TLS 1.3, found {agreed}")

    def one_round(self, servers, cell, number):
        """Runs each program once, in rotating order. Returns {name: figures}."""
        self.say(f"{cell.name}: round {number + 1} of {self.arguments.rounds}")
        first = number % max(1, len(servers))
        row = {}
        for server in servers[first:] + servers[:first]:
            try:
                row[server.peer.name] = server.load(
                    cell, self.arguments.seconds, self.arguments.warmup
                )
            except (peers.PeerFailed, OSError) as problem:
                self.fail(f"{cell.name}, round {number + 1}: {problem}")
        return row


def main():
    arguments = parse_arguments()
    # Handle SIGTERM like Ctrl-C, so that `with` statements stop the servers.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    cores = machine.use_cores(arguments.cores)
    machine.allow_descriptors(2 * arguments.idle_connections + 1000)
    facts = machine.facts(cores)
    facts["grpc_cpp"] = machine.first_line(["pkg-config", "--modversion", "grpc++"])
    busy, own = machine.busy_seconds(cores), machine.own_seconds()
    wall = os.times().elapsed
    with tempfile.TemporaryDirectory(prefix="sfmedir-bench-rpc-") as folder:
        certificates.make(folder)
        run = Run(arguments, pathlib.Path(folder))
        run.measure()
    wall = os.times().elapsed - wall
    # The servers have ended, so their CPU time is included in that of child processes.
    others = machine.busy_seconds(cores) - busy - (machine.own_seconds() - own)
    facts["others_cpu_percent"] = round(max(0.0, 100 * others / (len(cores) * wall)), 1)
    facts["wall_seconds"] = round(wall, 1)

    record = report.summary(run.rounds, run.idle, run.tls, [peer.name for peer in arguments.peers])
    record.update(
        rounds=arguments.rounds,
        seconds=arguments.seconds,
        warmup=arguments.warmup,
        machine=facts,
        failures=run.failures,
    )
    if not arguments.json:
        print("\n".join(report.table(record)))
        print(
            f"\n{facts['processor']}, {len(cores)} cores; others used "
            f"{facts['others_cpu_percent']} % of them; {arguments.rounds} rounds of "
            f"{arguments.seconds:g} s\n",
            flush=True,
        )
    print(json.dumps(record), flush=True)
    return 1 if run.failures else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)

"""A cluster made by `sfmedir dev up`, with each node in its own network namespace."""

import contextlib
import json
import os
import pathlib
import shutil
import time

from cluster.chaos.daemons import Daemon
from cluster.chaos.delays import VARIABLE, Delays
from cluster.chaos.disks import Disk
from cluster.chaos.network import Network
from cluster.lab.harness import COMMAND_SECONDS, Failure, is_empty, run, wait_for

CLIENTS = "clients"
SMALL_DISK_MEBIBYTES = 48
VOTERS = ("mcs", "witness")


class Programs:
    """The tested programs and the checker, which is None if no history is checked."""

    def __init__(self, folder, checker, model):
        self.folder = pathlib.Path(folder)
        self.checker = checker and pathlib.Path(checker)
        self.environment = {
            "SFMEDIR_SYNTHETIC": "1",
            "SFMEDIR_ENCODER": "none", **os.environ, "NO_COLOR": "1", "SFMEDIR_MODEL": str(model)
        }
        for program in (self.checker, self["sfmedir"], self["sfmedir-mcs"]):
            if program and not os.access(program, os.X_OK):
                raise Failure(
                    f"cannot run {program}; set SFMEDIR_BIN to the folder with the programs"
                )

    def __getitem__(self, name):
        return self.folder / name

    def run(self, name, *arguments):
        done = run(self[name], *arguments, environment=self.environment, seconds=COMMAND_SECONDS)
        return done.stdout


class Template:
    """Keys, certificates and configurations. Each scenario starts with a copy."""

    def __init__(self, programs, folder, slaves, options=()):
        self.programs = programs
        self.folder = pathlib.Path(folder)
        # A fetch must prove that the slaves have the file.
        (self.folder / "config").mkdir(parents=True)
        (self.folder / "config/mu.add.toml").write_text("cache_bytes = 0\n")
        programs.run("sfmedir", "dev", "up", "--dir", self.folder, "--no-web", "--slaves", slaves,
                     *options)
        programs.run("sfmedir", "dev", "down", "--dir", self.folder)
        plan = json.loads((self.folder / "cluster.json").read_text())
        self.nodes = [(node["node"], node["role"], node["port"]) for node in plan["nodes"]]
        self.commands = {
            node["node"]: (node["program"], node["arguments"]) for node in plan["nodes"]
        }

    def copy(self, folder, addresses):
        """Copies the template for nodes with these addresses. Voters and slaves start empty."""
        shutil.copytree(self.folder, folder)
        for file in [*folder.glob("config/*.toml"), folder / "cli.toml"]:
            text = file.read_text().replace(f"{self.folder}/", f"{folder}/")
            for node, _, port in self.nodes:
                text = text.replace(f'"127.0.0.1:{port}"', f'"{addresses[node]}:{port}"')
            file.write_text(text)
        for node, role, _ in self.nodes:
            # The log has the addresses of voters, and slaves know the last index of the masters'
            # log.
            if role in VOTERS or role == "scs":
                forget(folder / "state" / node)


def forget(state):
    """Removes the state of a node except its identity."""
    for entry in state.iterdir():
        if entry.is_dir() and entry.name != "identity":
            shutil.rmtree(entry)
        elif not entry.is_dir():
            entry.unlink()


class Cluster:
    def __init__(self, template, folder, has_small_disks=False, slow_fsync=None):
        self.programs = template.programs
        self.commands = template.commands
        self.folder = pathlib.Path(folder)
        self.roles = {node: role for node, role, _ in template.nodes}
        self.ports = {node: port for node, _, port in template.nodes}
        self.daemons = {}
        self.disks = {}
        self._leader = self.of_role("mcs")[0]
        self.network = Network([*self.roles, CLIENTS])
        try:
            self.delays = Delays(self.folder, self.network.addresses)
            template.copy(self.folder / "cluster", self.network.addresses)
            for node, role in self.roles.items():
                self._lay_out(node, role, has_small_disks, slow_fsync)
        except BaseException:
            self.remove()
            raise

    def _lay_out(self, node, role, has_small_disks, slow_fsync):
        base = self.folder / "cluster"
        disk = self.disks[node] = Disk(base / "state" / node, self.folder / f"{node}.slow")
        name, arguments = self.commands[node]
        program = self.programs[name]
        words = ["--config", base / "config" / f"{node}.toml", *arguments]
        environment = {**self.programs.environment, VARIABLE: str(self.delays.file(node))}
        if role in VOTERS:
            if has_small_disks:
                disk.make_small(SMALL_DISK_MEBIBYTES)
            self._initialise(program, words)
            if slow_fsync is not None:
                environment |= {"LD_PRELOAD": str(slow_fsync), "SLOW_FSYNC_FILE": str(disk.control)}
        self.daemons[node] = Daemon(
            node, (program, words), base / "logs" / f"{node}.log", environment
        )

    def _initialise(self, program, words):
        self.programs.run(program.name, *words, "--initialize")

    def erase_at_once(self):
        """Otherwise no removed file expires during a scenario, and no shadow is deleted."""
        for node in self.of_role("mcs"):
            file = self.folder / "cluster" / "config" / f"{node}.toml"
            file.write_text("undo_days = 0\n" + file.read_text())

    def wipe(self, node):
        """Deletes the state of a stopped node."""
        forget(self.disks[node].folder)
        if self.roles[node] in VOTERS:
            self._initialise(*self.daemons[node].program)

    def remove(self):
        for daemon in self.daemons.values():
            daemon.kill()
        for disk in self.disks.values():
            disk.remove()
        self.network.remove()

    def of_role(self, *roles):
        return [node for node, role in self.roles.items() if role in roles]

    def start(self, seconds):
        for node in self.of_role("kce"):
            self.daemons[node].start()
        # The other daemons fetch their keys at the start.
        time.sleep(0.3)
        for daemon in self.daemons.values():
            daemon.start()
        self.wait_until_well(seconds)

    # Status

    def client(self, *words, program="sfmedir"):
        """Returns the command line of a client."""
        return [
            *Network.inside(CLIENTS),
            str(self.programs[program]),
            *map(str, words),
            "--config",
            str(self.folder / "cluster" / "cli.toml"),
        ]

    def _attempt(self, *words):
        command = self.client(*words)
        return run(*command, environment=self.programs.environment, check=False, seconds=15)

    def status(self):
        """Returns the lines of `status --json`, or none after a timeout."""
        try:
            done = self._attempt("status", "--json", "--timeout", 1)
        except Failure:
            return []
        lines = []
        for line in done.stdout.splitlines():
            try:
                lines.append(json.loads(line))
            except ValueError:
                pass
        return lines

    def leader(self, seconds=5):
        """Returns the leader of the highest known term, or the last leader if there is none."""
        def leaders():
            return [line for line in self.status() if line.get("leads")]

        with contextlib.suppress(Failure):
            found = wait_for("a leader", leaders, seconds=seconds)
            self._leader = max(found, key=lambda line: line["term"])["node"]
        return self._leader

    def let_lead(self, node, seconds=10):
        """Transfers the leadership to this node."""
        def transfer():
            leader = self.leader()
            if leader != node:
                address = f"{self.network.addresses[leader]}:{self.ports[leader]}"
                self._attempt(
                    "rpc", "call", "Consensus/TransferLeadership", "--address", address,
                    "--role", "mcs", "--json-in", json.dumps({"to": node}), "--timeout", 2)
                leader = self.leader()
            return leader

        wait_for(f"{node} to lead", transfer, until=lambda leader: leader == node, seconds=seconds)

    def other_master(self):
        leader = self.leader()
        return next(node for node in self.of_role("mcs") if node != leader)

    def term(self):
        return max((line.get("term", 0) for line in self.status()), default=0)

    def wait_until_well(self, seconds):
        wait_for("a healthy cluster", lambda: self._problem(self.status()), until=is_empty,
                 seconds=seconds, pause=0.2)

    def _problem(self, lines):
        """Returns why the cluster is not healthy yet, or None."""
        voters = [line for line in lines if line.get("role") in VOTERS
                  and line["state"] != "unused"]
        expected = self.of_role(*VOTERS)
        for node in expected:
            line = next((line for line in voters if line.get("node") == node), None)
            if line is None:
                return f"{node} does not answer"
            if line["state"] != "ok":
                return f"{node}: {line['problem'] or line['state']}"
        for key in ("leader", "term", "commit_index"):
            values = {line["node"]: line[key] for line in voters}
            if len(set(values.values())) != 1:
                return f"the voters do not agree on {key}: {values}"
        if sum(line["leads"] for line in voters) != 1:
            return "there is not exactly one leader"
        for line in voters:
            if line["role"] == "mcs" and line["applied_index"] != line["commit_index"]:
                return f"{line['node']} has not applied all entries"
        silent = [
            line["node"]
            for line in lines
            if line["type"] == "slave" and not (line["reachable"] and not line["read_only"])
        ]
        if silent or len([line for line in lines if line["type"] == "slave"]) == 0:
            return f"unreachable or read-only slaves: {silent or 'all'}"
        for line in lines:
            if line["type"] == "daemon" and line["state"] not in ("ok", "unused"):
                return f"{line['role']}: {line['problem'] or line['state']}"
        return None

"""A cluster with five sites. Each has an owner's daemon and an administrator."""

import fnmatch
import os
import pathlib
import re
import shlex
import shutil
import signal
import sys

from daemons import Daemon
from disks import compile_library
from peers import HOST, Failure, free_ports, listens, wait_for
from pictures import sample
from programs import DEFAULT_MODEL, HERE, PROGRAMS, sfmedir

OWNERS = ["mo-1", "north/mo-2", "east/mo-3", "south/mo-4", "west/mo-5"]


def process_status(pid):
    """The fields of /proc/PID/stat after the name: state, parent, and so on."""
    return pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()


def cpu_seconds(pid):
    return sum(map(int, process_status(pid)[11:13])) / os.sysconf("SC_CLK_TCK")


def with_setting(text, key, value):
    return re.sub(rf"^{key} = .*", lambda _: f'{key} = "{value}"', text, count=1, flags=re.M)


class Node(Daemon):
    """A daemon that can be frozen at a line of its log."""

    def __init__(self, name, cluster):
        short = name.rpartition("/")[2]
        self.config = cluster / f"config/{short}.toml"
        self.state = cluster / "state" / short
        self.port = int(re.search(r'^listen = ".*:(\d+)"', self.config.read_text(), re.M)[1])
        self.pattern_file = cluster / f"{short}.stop"
        program = PROGRAMS / f"sfmedir-{short.partition('-')[0]}", ["--config", self.config]
        environment = {"LD_PRELOAD": "stop_at_line.so", "STOP_AT_LINE_FILE": str(self.pattern_file)}
        # LD_PRELOAD cannot have a path with spaces.
        folders = [str(cluster), os.environ.get("LD_LIBRARY_PATH")]
        environment["LD_LIBRARY_PATH"] = ":".join(filter(None, folders))
        super().__init__(name, program, cluster / f"logs/{short}.log", environment, False)

    def wait_until_ready(self):
        wait_for(f"{self.node} to listen", lambda: listens(self.port))

    def logged(self, pattern):
        return fnmatch.filter(self.log.read_text().splitlines(), f"*{pattern}*")

    def wait_for_line(self, pattern):
        wait_for(f"{self.node} to log '{pattern}'", lambda: self.logged(pattern), pause=0.03)

    def freeze_at(self, pattern):
        self.pattern_file.write_text(f"*{pattern}*")

    def is_frozen(self):
        return process_status(self.pid)[0] == "T"

    def wait_until_frozen(self):
        wait_for(f"{self.node} to reach its step", self.is_frozen)

    def thaw(self):
        os.kill(self.pid, signal.SIGCONT)

    def crash(self):
        """Sends SIGKILL and starts the daemon. Returns the round and step at which it resumes."""
        self.kill()
        before = len(self.logged(" resumes "))
        self.start()
        line = wait_for(f"{self.node} to resume", lambda: self.logged(" resumes ")[before:])[0]
        return int(re.search(r"round=(\d+)", line)[1]), re.search(r"step=(\w+)", line)[1]


class Site(Node):
    """An owner's daemon, with the command line of its administrator."""

    def __init__(self, number, cluster, pictures):
        super().__init__(OWNERS[number], cluster)
        self.number, self._pictures = number, pictures
        self.folder = cluster / f"site-{number + 1}"
        self._person = self.folder / "cli.toml" if number else cluster / "cli.toml"

    def call(self, *words):
        return sfmedir(*words, "--config", self._person)

    def give(self, rows):
        self._pictures.copy(rows, self.folder / "pictures")
        self.set_training(True)

    def set_training(self, is_on):
        """Takes effect at the next start."""
        text = self.config.read_text().partition("[training]")[0]
        if is_on:
            text += f'[training]\npictures = "{self.folder}/pictures"\n'
            text += f'seed = "{self._pictures.seeds[self.number]}"\n'
        self.config.write_text(text)

    def replace_trainer(self, boost_from=0):
        """From the next start on, the daemon finds false_trainer.py as its trainer."""
        self.command[0] = shutil.copy(PROGRAMS / "sfmedir-mo", self.folder)
        shutil.copy(PROGRAMS / "sfmedir-reader", self.folder)
        words = [sys.executable, HERE / "false_trainer.py", PROGRAMS / "sfmedir-trainer",
                 self.folder / "update", boost_from]
        script = self.folder / "sfmedir-trainer"
        script.write_text(f"#!/bin/sh\nexec {shlex.join(map(str, words))}\n")
        script.chmod(0o700)

    def trainer(self):
        """The process id of the trainer. The other children of the daemon are readers."""
        for entry in filter(str.isdigit, os.listdir("/proc")):
            try:
                name = pathlib.Path(f"/proc/{entry}/comm").read_text().strip()
                if int(process_status(entry)[1]) == self.pid and name != "sfmedir-reader":
                    return int(entry)
            except OSError:
                continue
        raise Failure(f"{self.node} has no trainer")


class Consortium:
    """Creates the cluster unless the folder has one. Its daemons end with the `with` block."""

    def __init__(self, folder, pictures):
        self.folder, self.pictures = folder, pictures
        self._cluster = cluster = folder / "cluster"
        if not (cluster / "complete").exists():
            shutil.rmtree(cluster, ignore_errors=True)
            self._create()
        compile_library(HERE / "stop_at_line.c", cluster)
        self.coordinator = Node("coordinator-1", cluster)
        self.sites = [Site(number, cluster, pictures) for number in range(len(OWNERS))]
        others = [Node(name, cluster) for name in ("scs-1", "scs-2", "scs-3", "mcs-1", "mu-1")]
        self.nodes = [Node("kce-1", cluster), self.coordinator, *others, *self.sites]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for node in reversed(self.nodes):
            node.kill()

    def _create(self):
        try:
            sfmedir("dev", "up", "--dir", self._cluster, "--masters", 1, "--slaves", 3, "--model",
                    DEFAULT_MODEL, "--encoder", "none", "--training")
            for number, port in enumerate(free_ports(len(OWNERS) - 1), 1):
                self._add_site(number, f"{HOST}:{port}")
        finally:
            sfmedir("dev", "down", "--dir", self._cluster, check=False)
        (self._cluster / "complete").touch()

    def _add_site(self, number, address):
        cluster, owner = self._cluster, OWNERS[number]
        site, short = owner.split("/")
        token = cluster / f"join/{short}.join"
        self.call("member", "add", owner, "--role", "mo", "--out", token)
        text = (cluster / "config/mo-1.toml").read_text().partition("\n")[2]
        settings = {"node": owner, "listen": address, "join_file": token,
                    "state_directory": cluster / "state" / short}
        for key, value in settings.items():
            text = with_setting(text, key, value)
        (cluster / f"config/{short}.toml").write_text(text)

        token, person = cluster / f"join/{site}.join", cluster / f"site-{number + 1}/cli.toml"
        self.call("member", "add", f"{site}/admin", "--role", "admin,uploader", "--out", token)
        sfmedir("login", token, "--no-passphrase", "--config", person)
        person.write_text(f'image_owner = "{address}"\n{person.read_text()}')

    def call(self, *words):
        """Runs a command as the officer."""
        return sfmedir(*words, "--config", self._cluster / "cli.toml")

    def give_pictures(self, training=None, held_out=None):
        for site in self.sites:
            site.give(self.pictures.of_site(site.number, training, held_out))

    def start(self):
        """Starts the daemons that do not run."""
        for group in (self.nodes[:1], self.nodes[1:]):
            for node in group:
                node.start()
            for node in group:
                node.wait_until_ready()
        self.call("status", "--wait", 120)

    def publish(self, model):
        """Returns the version."""
        public = self.folder / "public"
        if not public.exists():
            columns = ("path", "class", "group", "split")
            self.pictures.copy(sample(self.pictures.all, 1000), public, columns)
        return self.call("model", "publish", model, "--data", public, "--attack-queries", 0,
                         "--current", DEFAULT_MODEL)[-1]["version"]

"""A cluster with five sites. Each has an owner, a participant and an administrator."""

import fnmatch
import json
import os
import pathlib
import re
import shlex
import shutil
import signal
import sys
import tomllib

from cluster.chaos.daemons import Daemon
from cluster.chaos.disks import compile_library
from cluster.lab.harness import HOST, PROGRAMS, Failure, free_port, listens, wait_for
from cluster.lab.harness.usage import process_status
from cluster.lab.train.federation.programs import HERE, sfmedir

# The prefixes of their participants' names. The first is the site "main".
SITES = ["", "north/", "east/", "south/", "west/"]


def cpu_seconds(pid):
    return sum(map(int, process_status(pid)[11:13])) / os.sysconf("SC_CLK_TCK")


class Node(Daemon):
    """A daemon that can be frozen at a line of its log."""

    def __init__(self, name, cluster):
        short = name.rpartition("/")[2]
        self.config = cluster / ("members" if "/" in name else "config")
        self.config /= f"{name.replace('/', '-')}.toml"
        settings = tomllib.loads(self.config.read_text())
        self.state = pathlib.Path(settings["state_directory"])
        self.port = int(settings["listen"].rpartition(":")[2])
        self.pattern_file = cluster / f"{short}.stop"
        program = PROGRAMS / f"sfmedir-{short.partition('-')[0]}", ["--config", self.config]
        environment = {"LD_PRELOAD": "stop_at_line.so", "STOP_AT_LINE_FILE": str(self.pattern_file)}
        # LD_PRELOAD cannot have a path with spaces.
        folders = [str(cluster), os.environ.get("LD_LIBRARY_PATH")]
        environment["LD_LIBRARY_PATH"] = ":".join(filter(None, folders))
        super().__init__(name, program, cluster / f"logs/{short}.log", environment, False)

    def wait_until_ready(self):
        wait_for(f"{self.node} to listen", lambda: listens(self.port))

    def restart_with(self, key, value):
        text = re.sub(f"(?m)^{key} = .*", "", self.config.read_text())
        self.config.write_text(f"{key} = {json.dumps(value)}\n{text}")
        self.stop()
        self.start()
        self.wait_until_ready()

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
    """A participant, with the owner and the command line of its site."""

    def __init__(self, number, cluster, pictures):
        super().__init__(f"{SITES[number]}participant-{number + 1}", cluster)
        self.owner = Node(f"{SITES[number]}mo-{number + 1}", cluster)
        self.number, self._pictures = number, pictures
        self.folder = cluster / f"site-{number + 1}"
        self._person = cluster / (f"members/{SITES[number][:-1]}-admin.toml" if number
                                  else "cli.toml")

    def call(self, *words):
        return sfmedir(*words, "--config", self._person)

    def give(self, rows):
        self._pictures.copy(rows, self.folder / "pictures")
        text = self.config.read_text().partition("[training]")[0]
        text += f'[training]\npictures = "{self.folder}/pictures"\n'
        text += f'seed = "{self._pictures.seeds[self.number]}"\n'
        self.config.write_text(text)

    def replace_trainer(self, boost_from=0):
        """From the next start on, the daemon finds false_trainer.py as its trainer."""
        self.command[0] = shutil.copy(PROGRAMS / "sfmedir-participant", self.folder)
        words = [sys.executable, HERE / "false_trainer.py", PROGRAMS / "sfmedir-trainer",
                 self.folder / "update", boost_from]
        script = self.folder / "sfmedir-trainer"
        script.write_text(f"#!/bin/sh\nexec {shlex.join(map(str, words))}\n")
        script.chmod(0o700)

    def trainer(self):
        """The process id of the trainer."""
        for entry in filter(str.isdigit, os.listdir("/proc")):
            try:
                if int(process_status(entry)[1]) == self.pid:
                    return int(entry)
            except OSError:
                continue
        raise Failure(f"{self.node} has no trainer")


class Consortium:
    """Creates the cluster unless the folder has one. Its daemons end with the lab."""

    def __init__(self, lab, folder, pictures):
        self.folder, self.pictures = folder, pictures
        self._cluster = cluster = folder / "cluster"
        if not (cluster / "complete").exists():
            shutil.rmtree(cluster, ignore_errors=True)
            self._create(lab)
        compile_library(HERE / "stop_at_line.c", cluster)
        self.key_control = Node("kce-1", cluster)
        self.coordinator = Node("coordinator-1", cluster)
        self.user = Node("mu-1", cluster)
        self.sites = [Site(number, cluster, pictures) for number in range(len(SITES))]
        clouds = [Node(name, cluster) for name in ("scs-1", "scs-2", "scs-3", "mcs-1")]
        owners = [site.owner for site in self.sites]
        self.nodes = [self.key_control, self.coordinator, *clouds, self.user, *owners, *self.sites]
        for node in self.nodes:
            lab.callback(node.kill)

    def _create(self, lab):
        cluster = lab.cluster("--masters", 1, "--slaves", 3, "--training", "--no-web",
                              folder=self._cluster)
        for number, site in enumerate(SITES[1:], 2):
            owner, participant = f"{site}mo-{number}", f"{site}participant-{number}"
            of_owner = {"image_owner": f"{HOST}:{free_port()}", "image_owner_node": owner}
            address = f"{HOST}:{free_port()}"
            cluster.admit(owner, "mo", "config/mo-1.toml", node=owner,
                          listen=of_owner["image_owner"])
            cluster.admit(participant, "participant", "config/participant-1.toml",
                          node=participant, listen=address, **of_owner)
            cluster.admit(f"{site}admin", "admin,uploader", participant=address,
                          participant_node=participant, **of_owner)
        # The steps start the daemons again, with the library that freezes them.
        cluster.dev("down")
        (self._cluster / "complete").touch()

    def call(self, *words, check=True):
        """Runs a command as the officer."""
        return sfmedir(*words, "--config", self._cluster / "cli.toml", check=check)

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

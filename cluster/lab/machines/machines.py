"""Boots small Debian machines: systemd as first process, and an address of its own.

Machines share a read-only file system. Each machine writes to a folder of its own. A loss of
power kills its processes, but keeps writes that they did not flush.
"""

import contextlib
import os
import pathlib
import shlex
import shutil
import signal
import subprocess

from cluster.chaos.isolation import own_network, shell
from cluster.lab.harness import Failure, run, wait_for

SUBNET = "10.78.0"
HUB = "hub"
DOMAINS = ["", ".example", ".hospital.internal"]
BOOT_SECONDS = 120
END_SECONDS = 120
# The hierarchies in which a process may need a group of its own, depending on the host.
CGROUPS = [pathlib.Path("/sys/fs/cgroup") / name for name in ("systemd", "unified", "")]
ENVIRONMENT = [
    "HOME=/root",
    "LANG=C.UTF-8",
    "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
]
REPORT_FAILURE = """trap 'echo "failed: $BASH_COMMAND" >&2' ERR\n"""


class Machine:
    """One machine. Create them all with `Machines`."""

    def __init__(self, name, address, folder, base):
        self.name = name
        self.address = address
        self._folder = folder / name
        # Outside of the folder, so that deleting that does not descend into the whole system.
        self._root = pathlib.Path("/run/machines") / name
        self.home = self._root / "root"
        self._base = base
        self._process = None

    def write(self, path, text, mode=0o644):
        """Writes a file to the disk of a machine that is down."""
        file = self._folder / "disk" / path
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        file.chmod(mode)

    def boot(self):
        """Starts the machine and does not wait."""
        root, disk, work = self._root, self._folder / "disk", self._folder / "work"
        for part in (root, disk, work):
            part.mkdir(parents=True, exist_ok=True)
        layers = f"lowerdir={self._base},upperdir={disk},workdir={work}"
        shell("mount", "-t", "overlay", "overlay", "-o", layers, str(root))
        # systemd-nspawn creates the machine's group below its own one.
        groups = [group / self.name for group in _control_groups(self._folder.parent)]
        shell("mkdir", "-p", *map(str, groups))
        join = "".join(f"echo 0 >{shlex.quote(str(group))}/cgroup.procs; " for group in groups)
        command = [
            "systemd-nspawn",
            "--quiet",
            "--boot",
            "--register=no",
            "--keep-unit",
            "--console=read-only",
            f"--machine={self.name}",
            f"--directory={root}",
            f"--network-namespace-path=/run/netns/{self.name}",
            "--resolv-conf=off",
            "--timezone=off",
            "--link-journal=no",
            # Daemons lock their keys in memory.
            "--system-call-filter=@memlock",
        ]
        with open(self._folder / "console", "ab") as console:
            self._process = subprocess.Popen(  # pylint: disable=consider-using-with
                ["sh", "-c", f'{join}exec "$@"', "sh", *command],
                stdin=subprocess.DEVNULL,
                stdout=console,
                stderr=console,
                start_new_session=True,
            )

    def wait_until_up(self):
        def state():
            if self._process.poll() is not None:
                raise Failure(f"systemd-nspawn ended:\n{self.console()}")
            if not self._first_process():
                return self.console()
            return self.run("systemctl is-system-running", check=False).stdout.strip()

        wait_for(f"{self.name} to boot", state, until=lambda seen: seen in ("running", "degraded"),
                 seconds=BOOT_SECONDS)

    def console(self):
        """Returns the last lines that the machine printed."""
        lines = (self._folder / "console").read_text(errors="replace").splitlines()
        return "\n".join(lines[-20:])

    def _first_process(self):
        """Returns the process id of the machine's systemd as this namespace sees it."""
        if self._process is None or self._process.poll() is not None:
            return None
        # At first systemd-nspawn has another child, which is not inside the machine.
        done = run("pgrep", "--parent", self._process.pid, "--exact", "systemd", check=False)
        return done.stdout.split()[0] if done.stdout else None

    def command(self, script):
        """Returns the command that runs a bash script as root on the machine."""
        first = self._first_process()
        if not first:
            raise Failure(f"{self.name} is down")
        enter = ["nsenter", "--target", first, "--all", "--wdns=/root", "env", "-i", *ENVIRONMENT]
        return [*enter, "bash", "-Eeuo", "pipefail", "-c", REPORT_FAILURE + script]

    def run(self, script, check=True, seconds=600):
        """Runs a bash script as root. Raises Failure if it fails or takes too long."""
        try:
            return run(*self.command(script), check=check, seconds=seconds)
        except Failure as problem:
            raise Failure(f"{self.name}: {script!r:.200}: {problem}") from None

    def retry(self, what, script, seconds=120, pause=0.2):
        """Repeats a script until it succeeds."""
        def attempt():
            done = self.run(script, check=False, seconds=seconds)
            return done.returncode, done.stderr

        wait_for(what, attempt, until=lambda seen: seen[0] == 0, seconds=seconds, pause=pause)

    def put(self, *files):
        """Copies files into the home folder of the running machine."""
        for file in files:
            shutil.copy(file, self.home)

    def pull_plug(self):
        """Ends the machine so that no connection is closed, and no packet gets a reply."""
        run("ip", "-n", self.name, "link", "set", "eth0", "down")
        self.cut_power()
        self.wait_until_down()

    def plug_in(self):
        run("ip", "-n", self.name, "link", "set", "eth0", "up")
        self.boot()
        self.wait_until_up()

    def cut_power(self):
        """Kills all processes and does not wait."""
        if first := self._first_process():
            os.kill(int(first), signal.SIGKILL)
        elif self._process:
            self._process.terminate()

    def wait_until_down(self):
        if self._process is None:
            return
        wait_for(f"{self.name} to end", lambda: self._process.poll() is not None,
                 seconds=END_SECONDS)
        self._process = None
        run("umount", self._root)


class Machines:
    """A network of machines. Create it with `network_of_machines`."""

    def __init__(self, plan, folder):
        self.all = []
        self._by_name = {}
        # systemd-nspawn keeps its locks below /run.
        os.makedirs("/run/lock")
        shell("ip", "link", "add", HUB, "type", "bridge")
        shell("ip", "link", "set", HUB, "up")
        lines = ["127.0.0.1 localhost"]
        for number, (names, base) in enumerate(plan, 1):
            self._connect(names[0], number)
            machine = Machine(names[0], f"{SUBNET}.{number}", folder, base)
            self.all.append(machine)
            self._by_name |= dict.fromkeys(names, machine)
            lines += [f"{machine.address} {name}{domain}" for name in names for domain in DOMAINS]
        for machine in self.all:
            machine.write("etc/hostname", f"{machine.name}\n")
            machine.write("etc/hosts", "\n".join(lines) + "\n")
            machine.write("etc/resolv.conf", "")

    @staticmethod
    def _connect(name, number):
        port = f"port{number}"
        shell("ip", "netns", "add", name)
        shell("ip", "link", "add", port, "type", "veth", "peer", "name", "eth0", "netns", name)
        shell("ip", "link", "set", port, "master", HUB, "up")
        batch = f"link set lo up\naddress add {SUBNET}.{number}/24 dev eth0\nlink set eth0 up\n"
        shell("ip", "-n", name, "-batch", "-", text=batch)

    def __getitem__(self, name):
        return self._by_name[name]

    def boot(self):
        """Boots all machines and waits until they are up."""
        for machine in self.all:
            machine.boot()
        for machine in self.all:
            machine.wait_until_up()

    def cut_power(self):
        """Cuts the power of all machines at once."""
        for machine in self.all:
            machine.cut_power()
        for machine in self.all:
            machine.wait_until_down()

    def remove(self, machine):
        """Cuts the power of a machine for good. Packets to its address get no reply."""
        machine.pull_plug()
        self.all.remove(machine)

    def print_logs(self, command):
        for machine in self.all:
            with contextlib.suppress(Failure):
                print(f"log of {machine.name}:\n{machine.run(command).stdout}")


@contextlib.contextmanager
def network_of_machines(lab, plan, logs="journalctl --quiet --lines=15 --unit='sfmedir-*'"):
    """Yields `Machines` that are not booted yet. After a failure, runs `logs` on each.

    The plan has a pair for each machine: its names, and the folder of its system.
    """
    folder = lab.folder()
    lab.callback(os.umask, os.umask(0o022))
    lab.callback(_remove_control_groups, folder)
    lab.enter_context(own_network())
    machines = Machines(plan, folder)
    lab.callback(machines.cut_power)
    try:
        yield machines
    except Exception:
        machines.print_logs(logs)
        raise


def _remove_control_groups(folder):
    for top in _control_groups(folder):
        for group, _, _ in os.walk(top, topdown=False):
            with contextlib.suppress(OSError):
                os.rmdir(group)


def _control_groups(folder):
    """Returns the groups of one run. They have its folder's name, so runs can overlap."""
    return [top / folder.name for top in CGROUPS if (top / "cgroup.procs").exists()]

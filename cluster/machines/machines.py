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
import sys
import tempfile
import time

from isolation import Impossible, run_alone, shell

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


class MachineFailed(Exception):
    """A machine did not boot or end, or a command failed on it."""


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
        deadline = time.monotonic() + BOOT_SECONDS
        while time.monotonic() < deadline:
            if self._process.poll() is not None:
                raise Impossible(f"systemd-nspawn ended:\n{self.console()}")
            if self._first_process():
                state = self.run("systemctl is-system-running", check=False).stdout.strip()
                if state in ("running", "degraded"):
                    return
            time.sleep(0.1)
        raise MachineFailed(f"{self.name} did not boot:\n{self.console()}")

    def console(self):
        """Returns the last lines that the machine printed."""
        lines = (self._folder / "console").read_text(errors="replace").splitlines()
        return "\n".join(lines[-20:])

    def _first_process(self):
        """Returns the process id of the machine's systemd as this namespace sees it."""
        # At first systemd-nspawn has another child, which is not inside the machine.
        command = ["pgrep", "--parent", str(self._process.pid), "--exact", "systemd"]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        return done.stdout.split()[0] if done.stdout else None

    def command(self, script):
        """Returns the command that runs a bash script as root on the machine."""
        first = self._first_process()
        if not first:
            raise MachineFailed(f"{self.name} is down")
        enter = ["nsenter", "--target", first, "--all", "--wdns=/root", "env", "-i", *ENVIRONMENT]
        return [*enter, "bash", "-Eeuo", "pipefail", "-c", REPORT_FAILURE + script]

    def run(self, script, check=True, seconds=600):
        """Runs a bash script as root. Raises MachineFailed if it fails or takes too long."""
        try:
            done = subprocess.run(
                self.command(script),
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                check=False,
                timeout=seconds,
            )
        except subprocess.TimeoutExpired:
            raise MachineFailed(f"{self.name}: {script!r} took more than {seconds} s") from None
        if check and done.returncode != 0:
            raise MachineFailed(
                f"{self.name}: a script exited with {done.returncode}:\n"
                f"{done.stdout[-2000:]}{done.stderr[-2000:]}"
            )
        return done

    def put(self, *files):
        """Copies files into the home folder of the running machine."""
        for file in files:
            shutil.copy(file, self.home)

    def cut_power(self):
        """Kills all processes and does not wait."""
        os.kill(int(self._first_process()), signal.SIGKILL)

    def wait_until_down(self):
        try:
            self._process.wait(END_SECONDS)
        except subprocess.TimeoutExpired:
            raise MachineFailed(f"{self.name} did not end") from None
        subprocess.run(["umount", self._root], check=True)


class Machines:
    """A network of machines. Create it with `run_machines`."""

    def __init__(self, plan, folder):
        self.all = []
        self._by_name = {}
        self._has_booted = False
        # systemd-nspawn keeps its locks below /run.
        shell("mount", "-t", "tmpfs", "tmpfs", "/run")
        os.makedirs("/run/netns")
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
        try:
            for machine in self.all:
                machine.boot()
            for machine in self.all:
                machine.wait_until_up()
        except Impossible as problem:
            # Only a failure of the first boot is a reason to skip a test.
            if self._has_booted:
                raise MachineFailed(str(problem)) from None
            raise
        self._has_booted = True

    def cut_power(self):
        """Cuts the power of all machines at once."""
        for machine in self.all:
            machine.cut_power()
        for machine in self.all:
            machine.wait_until_down()

    def remove(self, machine):
        """Cuts the power of a machine for good. Packets to its address get no reply."""
        subprocess.run(["ip", "-n", machine.name, "link", "set", "eth0", "down"], check=True)
        machine.cut_power()
        self.all.remove(machine)

    def print_logs(self, command="journalctl --quiet --lines=15 --unit='sfmedir-*'"):
        for machine in self.all:
            with contextlib.suppress(MachineFailed):
                say(f"log of {machine.name}:\n{machine.run(command).stdout}")


def say(text):
    print(f"machines: {text}", file=sys.stderr, flush=True)


def check_namespaces():
    """Raises Impossible if namespaces or tools are missing."""
    shell("unshare", "--mount", "--net", "--pid", "--fork", "--mount-proc", "true")
    shell("systemd-nspawn", "--version")
    shell("mmdebstrap", "--version")


def run_machines(plan, body, keep=False):
    """Calls `body` with `Machines` in new namespaces, and returns its exit status.

    The plan has a pair for each machine: its names, and the folder of its system.
    """
    os.umask(0o022)
    folder = pathlib.Path(tempfile.mkdtemp(prefix="sfmedir-machines-", dir="/var/tmp"))
    try:
        return run_alone(lambda: body(Machines(plan, folder)))
    finally:
        for top in _control_groups(folder):
            for group, _, _ in os.walk(top, topdown=False):
                with contextlib.suppress(OSError):
                    os.rmdir(group)
        if keep:
            say(f"the machines' disks are in {folder}")
        else:
            shutil.rmtree(folder, ignore_errors=True)


def _control_groups(folder):
    """Returns the groups of one run. They have its folder's name, so runs can overlap."""
    return [top / folder.name for top in CGROUPS if (top / "cgroup.procs").exists()]

"""A daemon of the cluster, which runs in its namespace and is restarted when it exits."""

import dataclasses
import os
import signal
import subprocess
import threading
import time

from cluster.chaos.network import Network
from cluster.lab.harness import kill

RESTART_SECONDS = 0.5
GRACE_SECONDS = 8


@dataclasses.dataclass
class Ending:
    """An exit of a process that was not requested."""

    node: str
    status: int
    seconds: float

    @property
    def is_crash(self):
        """Whether a signal ended the process, such as SIGSEGV or SIGABRT."""
        return self.status < 0

    def __str__(self):
        how = (
            f"was ended by {signal.Signals(-self.status).name}"
            if self.is_crash
            else f"exited with {self.status}"
        )
        return f"{self.node} {how} at {self.seconds:.1f} s"


class Daemon:
    def __init__(self, node, program, log, environment=None, has_namespace=True):
        self.node = node
        self.program = program
        path, words = program
        prefix = Network.inside(node) if has_namespace else []
        self.command = prefix + [str(path), *map(str, words)]
        self.log = log
        self.environment = {**os.environ, **(environment or {})}
        self.endings = []
        self.is_paused = False
        self._process = None
        self._wanted = False
        self._lock = threading.Lock()
        self._began = time.monotonic()

    @property
    def is_up(self):
        with self._lock:
            return self._wanted

    @property
    def pid(self):
        with self._lock:
            return self._process.pid

    def start(self):
        with self._lock:
            if self._wanted:
                return
            self._wanted = True
            process = self._spawn()
        threading.Thread(target=self._watch, args=(process,), daemon=True).start()

    def _spawn(self):
        with open(self.log, "ab") as log:
            self._process = subprocess.Popen(
                self.command,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env=self.environment,
                start_new_session=True,
            )
        return self._process

    def _watch(self, process):
        """Restarts the process as a service manager does."""
        while True:
            status = process.wait()
            with self._lock:
                if not self._wanted or process is not self._process:
                    return
                self.endings.append(Ending(self.node, status, time.monotonic() - self._began))
            time.sleep(RESTART_SECONDS)
            with self._lock:
                if not self._wanted or process is not self._process:
                    return
                process = self._spawn()

    def _end(self, number, seconds):
        with self._lock:
            self._wanted = False
            process = self._process
        if process is None or process.poll() is not None:
            return True
        process.send_signal(number)
        try:
            process.wait(seconds)
        except subprocess.TimeoutExpired:
            kill(process)
            return False
        return True

    def kill(self):
        """Kills the process. It is not restarted before `start`."""
        self.is_paused = False
        self._end(signal.SIGKILL, GRACE_SECONDS)

    def stop(self):
        """Returns False if the process had to be killed."""
        self.resume()
        return self._end(signal.SIGTERM, GRACE_SECONDS)

    def _signal(self, number):
        with self._lock:
            if self._process is not None and self._process.poll() is None:
                self._process.send_signal(number)

    def pause(self):
        self.is_paused = True
        self._signal(signal.SIGSTOP)

    def resume(self):
        if self.is_paused:
            self.is_paused = False
            self._signal(signal.SIGCONT)

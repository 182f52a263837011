"""Clients that upload, fetch, list, search, remove and erase files with the command line."""

import filecmp
import json
import random
import subprocess
import threading
import time

from cluster.lab.harness import Failure, join

# Percentages of the operations. Removals are rare, so that most files exist most of the time.
MIX = {"upload": 36, "remove": 18, "get": 22, "list": 8, "query": 8, "series": 8}
CALL_SECONDS = 4
NOT_AVAILABLE = 69
# One call stores all files before the first fault.
FIRST_UPLOAD_SECONDS = 60
# An upload retries after temporary errors. A call hangs if it exceeds its timeout by this time.
GRACE_SECONDS = 21
OWN, SHARED = 2, 4
# No client writes these again, so no later call can hide their loss.
UNTOUCHED = 1
# Each is uploaded at once. Then one slice is removed, and officers erase another one.
SERIES = 4
# The outcome of `rm` by its exit status and the status of its line.
REMOVALS = {(0, "removed"): "removed", (0, "unchanged"): "absent", (66, "not_found"): "absent"}


class File:
    def __init__(self, path, prefix=""):
        self.path = path
        self.name = prefix + path.name
        self.id = None
        # According to the last call that wrote the file.
        self.is_stored = False


class Workload:
    def __init__(self, cluster, history, folder, seed):
        self.cluster = cluster
        self.history = history
        self.folder = folder
        self.seed = seed
        self.call_seconds = CALL_SECONDS
        self.files = []
        self.series = []
        self._clients = []
        self._stop = threading.Event()

    def start(self, count):
        self.cluster.programs.run(
            "sfmedir",
            "dev",
            "phantom",
            "--out",
            self.folder / "images",
            "--count",
            count * OWN + SHARED + UNTOUCHED,
            "--seed",
            self.seed + 1,
            "--side",
            64,
        )
        self.files = [File(path) for path in sorted((self.folder / "images").iterdir())]
        Caller(self, 0).upload_all()
        self.cluster.programs.run(
            "sfmedir", "dev", "phantom", "--out", self.folder / "series", "--archive",
            "--count", SERIES, "--seed", self.seed + 1, "--side", 64,
        )
        for folder in sorted((self.folder / "series").glob("*/")):
            slices = [File(path, f"{folder.name}-") for path in sorted(folder.glob("*.dcm"))]
            self.series += [slices] if slices else []
        shared = self.files[:SHARED]
        for number in range(1, count + 1):
            own = self.files[SHARED + (number - 1) * OWN : SHARED + number * OWN]
            caller = Caller(self, number)
            thread = threading.Thread(target=self._run, args=(caller, own, shared), daemon=True)
            thread.start()
            self._clients.append(thread)

    def _run(self, caller, own, shared):
        chance = random.Random(f"{self.seed}/{caller.number}")
        kinds, weights = list(MIX), list(MIX.values())
        try:
            while not self._stop.is_set():
                file = chance.choice(own if chance.random() < 0.5 else shared)
                kind = chance.choices(kinds, weights)[0]
                if kind in ("upload", "remove") and file in own:
                    # 'writes go on' needs calls that change something.
                    kind = "remove" if file.is_stored else "upload"
                getattr(caller, kind)(file)
        except Exception as problem:  # pylint: disable=broad-except
            # A missing client would weaken the test.
            self.history.odd.append(f"client {caller.number} ended: {problem!r}")

    def stop(self):
        self._stop.set()
        for thread in self._clients:
            join("a client", thread)
        self._clients = []

    def fetch_all(self):
        """Fetches all files. Returns the problems and the acknowledged files that are lost."""
        stored = self.history.surely_stored()
        caller = Caller(self, 0)
        problems, lost = [], []
        for file in self.files:
            for _ in range(3):
                outcome, text = caller.get(file)
                if outcome is not None:
                    break
            else:
                problems.append(f"cannot fetch {file.name}: {text}")
            if file.name in stored and outcome != "found":
                lost.append(file.name)
        if caller.list(None) is None:
            problems.append("cannot list the files")
        return problems, lost


class Caller:
    """Calls the command line and records the outcomes."""

    def __init__(self, workload, number):
        self.workload = workload
        self.number = number
        self.history = workload.history
        self._steps = self._life_of_series()

    def _call(self, *words, seconds=None):
        """Returns exit status (None if the call hung), JSON lines, error text, start and end."""
        seconds = seconds or self.workload.call_seconds
        command = self.workload.cluster.client(*words, "--json", "--timeout", seconds)
        invoked = time.monotonic_ns()
        try:
            done = subprocess.run(
                command,
                env=self.workload.cluster.programs.environment,
                check=False,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                timeout=seconds + GRACE_SECONDS,
            )
        except subprocess.TimeoutExpired as hung:
            text = f"no result after {hung.timeout:.0f} s: {hung.stderr or b''!r}"
            return None, [], text, invoked, time.monotonic_ns()
        completed = time.monotonic_ns()
        lines = []
        for line in done.stdout.splitlines():
            try:
                lines.append(json.loads(line))
            except ValueError:
                pass
        text = done.stderr.decode(errors="replace").strip()
        text = text or next((line["error"] for line in lines if "error" in line), "")
        # During an outage the user's daemon answers from its earlier state, and says so
        # (docs/design/site.md#the-cache). Such an answer proves nothing about the present state.
        if done.returncode == 0 and any("as_of_milliseconds" in line for line in lines):
            return NOT_AVAILABLE, [], "the answer states an earlier time", invoked, completed
        return done.returncode, lines, text, invoked, completed

    def _record(self, kind, call, effects):
        status, _, text, invoked, completed = call
        self.history.add(self.number, kind, invoked, completed, (status, text), effects)
        return status, text

    def upload(self, file):
        call = self._call("upload", file.path)
        line = next((line for line in call[1] if line.get("type") == "file"), {})
        is_stored = call[0] == 0 and line.get("status") in ("stored", "already_stored")
        if is_stored:
            file.id = line["file_id"]
            file.is_stored = True
        if line.get("reason") == "InstanceRemoved":
            # Another client has removed the file during this upload.
            call = (75, *call[1:])
        return self._record(
            f"upload {line.get('status')}",
            call,
            [(file.name, "upload", "stored" if is_stored else None)],
        )

    def upload_all(self):
        """Uploads all files before the first fault, so that their ids are known."""
        files = {str(file.path): file for file in self.workload.files}
        call = self._call("upload", self.workload.folder / "images", seconds=FIRST_UPLOAD_SECONDS)
        for line in call[1]:
            # The repetition of a call finds what its first attempt has stored.
            if line.get("status") in ("stored", "already_stored"):
                files[line["path"]].id = line["file_id"]
                files[line["path"]].is_stored = True
        missing = [file.name for file in self.workload.files if file.id is None]
        if missing:
            raise Failure(f"cannot upload files before any fault: {missing}; {call[2]}")
        self._record(
            "upload all", call, [(file.name, "upload", "stored") for file in self.workload.files]
        )

    def series(self, _):
        next(self._steps, None)

    def _life_of_series(self):
        """Makes one call in each step."""
        while self.workload.series:
            try:
                slices = self.workload.series.pop()
            except IndexError:
                return
            while not all(file.id for file in slices):
                yield self._upload_slices(slices)
            self.workload.files += slices
            yield self.remove(slices[0])
            # The masters erase it when they get the order, so the time is unknown.
            call = self._call("rm", "--erase", slices[1].id)
            effects = [(slices[1].name, "remove", None)]
            yield self._record("erase", (call[0] or 75, *call[1:]), effects)
            yield self.get(slices[2])

    def _upload_slices(self, slices):
        call = self._call("upload", *[file.path for file in slices])
        lines = {line.get("path"): line for line in call[1]}
        effects = []
        for file in slices:
            line = lines.get(str(file.path), {})
            is_stored = line.get("status") in ("stored", "already_stored")
            file.id = line["file_id"] if is_stored else file.id
            effects.append((file.name, "upload", "stored" if is_stored else None))
        # Exit status 1 says that only some files are stored.
        return self._record("upload series", (75 if call[0] == 1 else call[0], *call[1:]), effects)

    def remove(self, file):
        call = self._call("rm", file.id)
        line = next((line for line in call[1] if line.get("type") == "target"), {})
        outcome = REMOVALS.get((call[0], line.get("status")))
        if outcome is not None:
            file.is_stored = False
        return self._record("rm", call, [(file.name, "remove", outcome)])

    def get(self, file):
        target = self.workload.folder / f"fetched-{self.number}"
        target.unlink(missing_ok=True)
        call = self._call("get", file.id, "-o", target)
        outcome = None
        if call[0] == 0:
            is_same = filecmp.cmp(target, file.path, shallow=False)
            outcome = "found" if is_same else "altered"
        elif call[0] == 66 and "NOT_FOUND" in call[2]:
            outcome = "absent"
        _, text = self._record("get", call, [(file.name, "read", outcome)])
        return outcome, text

    def list(self, _):
        files = list(self.workload.files)
        call = self._call("ls", "--files")
        if call[0] != 0:
            self._record("ls", call, [(self.workload.files[0].name, "read", None)])
            return None
        ids = {line["file_id"] for line in call[1] if line.get("type") == "file"}
        self._record(
            "ls",
            call,
            [
                (file.name, "read", "found" if file.id in ids else "absent")
                for file in files
            ],
        )
        return ids

    def query(self, file):
        call = self._call("query", file.path, "-k", 5)
        if call[0] != 0:
            return self._record("query", call, [(file.name, "read", None)])
        ids = {line["file_id"] for line in call[1] if line.get("type") == "result"}
        # A file that is missing in the result may exist and be less similar.
        return self._record(
            "query",
            call,
            [(file.name, "read", "found") for file in self.workload.files if file.id in ids],
        )

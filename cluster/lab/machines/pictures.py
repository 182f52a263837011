"""Stores pictures in a cluster, and checks later that it still has them."""

import json
import shlex
import threading
import time

from cluster.lab.harness import COMMAND_SECONDS, Failure, join

# The operator may not store or open pictures.
CLINICIAN = "HOME=/srv/anna sfmedir"
QUERY = f"{CLINICIAN} query pictures/1/*-0001-* -k 1"


class Pictures:
    """The pictures whose upload the cluster has acknowledged."""

    def __init__(self, admin):
        self._admin = admin
        self._seed = 0
        self.paths = {}  # by image id

    def store(self, count=1):
        """Makes new pictures and uploads them."""
        self._seed += 1
        folder = f"pictures/{self._seed}"
        done = self._admin.run(
            f"sfmedir dev phantom --out {folder} --count {count} --seed {self._seed} >/dev/null\n"
            f"{CLINICIAN} upload {folder} --json"
        )
        lines = [json.loads(line) for line in done.stdout.splitlines()]
        stored = {line["file_id"]: line["path"] for line in lines if "file_id" in line}
        if len(stored) != count:
            raise Failure(f"{len(stored)} of {count} pictures were stored:\n{done.stdout}")
        self.paths |= stored

    def query(self):
        self._admin.run(QUERY)

    def is_intact(self, image):
        """Fetches a picture and compares it with its file."""
        path = shlex.quote(self.paths[image])
        script = f"rm -f original; {CLINICIAN} get {image} -o original; cmp original {path}"
        return self._admin.run(script, check=False).returncode == 0

    def check_comparison(self):
        """Deletes a picture, to show that the comparison detects a loss."""
        image = next(iter(self.paths))
        self._admin.run(f"{CLINICIAN} rm {image}")
        if self.is_intact(image):
            raise Failure(f"the comparison accepts the deleted picture {image}")


class Load:
    """Stores new pictures and searches old ones until it ends, and counts calls and failures."""

    def __init__(self, pictures):
        self._pictures = pictures
        self._ends = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self.calls, self.failures = 0, []
        self.longest_seconds = 0

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *problem):
        self._ends.set()
        join("the load", self._thread, 2 * COMMAND_SECONDS)

    def _run(self):
        while not self._ends.is_set():
            for call in (self._pictures.store, self._pictures.query):
                self.calls += 1
                began = time.monotonic()
                try:
                    call()
                except (Failure, KeyError, ValueError) as failure:
                    self.failures.append(str(failure))
                self.longest_seconds = max(self.longest_seconds, time.monotonic() - began)

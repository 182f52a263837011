"""The step that kills a daemon at each durable step of storing a series and of erasing a slice."""

import contextlib
import itertools
import mmap
import pathlib
import shutil
import struct
import sys

import pydicom

from cluster.chaos.disks import compile_library
from cluster.lab.bench.series import slices
from cluster.lab.erasures import NO_DELAY, finish_erasures
from cluster.lab.harness import Failure

SLICES = 6
# So few that each has a shadow of each object.
SLAVES = 3
# The layout of the plan in kill_at_sync.c.
PLAN = struct.Struct("ii")


def _require(condition, text):
    if not condition:
        raise Failure(text)


class _Trial:
    def __init__(self, run, cluster):
        self._cluster, self._scratch = cluster, run.scratch
        self._sources, path = slices.real(run.options.series), run.scratch / "plan"
        path.write_bytes(bytes(PLAN.size))
        with path.open("r+b") as file:
            self._plan = mmap.mmap(file.fileno(), PLAN.size)
        library = compile_library(pathlib.Path(__file__).with_name("kill_at_sync.c"), run.scratch)
        self._environment = {"LD_PRELOAD": str(library), "KILL_AT_SYNC_FILE": str(path)}
        self._shadow_limit = float("inf")
        cluster.dev("down")
        (cluster.folder / "config/scs.add.toml").write_text(NO_DELAY)
        self._heal()

    def _start(self):
        self._cluster.up(environment=self._environment, check=False)

    def _heal(self):
        self._start()
        self._cluster.wait_until_working("erased", "mass removal")

    def _interrupted(self, victim, step, *words):
        """Returns the command's lines, and whether it has lasted until this step."""
        if victim == "leader":
            status = self._cluster.command("status", check=False)
            victim = next(line["node"] for line in status if line.get("leads"))
        PLAN.pack_into(self._plan, 0, step, self._cluster.pid(victim))
        lines = self._cluster.command(*words, "--timeout", 5, check=False)
        if "--erase" in words:
            finish_erasures(self._cluster, meanwhile=self._start)
        left, _ = PLAN.unpack(self._plan)
        self._plan[:4] = bytes(4)
        self._heal()
        return lines, left <= 0

    def _new_series(self):
        shutil.rmtree(self._scratch / "series", ignore_errors=True)
        return slices.write(self._sources, self._scratch / "series", SLICES, random_pixels=True)

    def _stored(self, paths):
        """Returns the paths whose files are listed. Each must come back identical, once."""
        patient, out = pydicom.dcmread(paths[0]).PatientID, self._scratch / "fetched"
        lines = self._cluster.command("ls", "--files", "--patient", patient, check=False)
        if not (count := sum(line["type"] == "file" for line in lines)):
            return set()
        self._cluster.command("get", "--patient", patient, "--out", out)
        fetched = [path.read_bytes() for path in out.iterdir()]
        shutil.rmtree(out)
        found = {path for path in paths if path.read_bytes() in fetched}
        _require(len(found) == len(fetched) == count, "a listed file is wrong or repeated")
        return found

    def store(self, victim, step):
        paths = self._new_series()
        lines, was_killed = self._interrupted(victim, step, "upload", *paths)
        acknowledged = {pathlib.Path(line["path"]) for line in lines if line.get("file_id")}
        _require(acknowledged <= self._stored(paths), "an acknowledged file is lost")
        self._cluster.command("upload", *paths)
        _require(self._stored(paths) == set(paths), "a repeated upload leaves files out")
        return was_killed

    def _segments(self):
        """Reads again if a slave has compacted its files meanwhile."""
        for _ in range(10):
            with contextlib.suppress(FileNotFoundError):
                paths = self._cluster.folder.glob("state/scs-*/segments/*")
                return {path: path.read_bytes() for path in paths if not path.is_dir()}
        raise Failure("the segments keep changing")

    def _store_and_watch(self):
        """Returns the paths of a new series, the lines of its upload, and its shadows."""
        for _ in range(5):
            paths, before = self._new_series(), self._segments()
            lines = self._cluster.command("upload", *paths)
            added = (now[len(before.get(path, b"")) :] for path, now in self._segments().items())
            shadows = sorted(added, key=len)[-SLAVES:]
            # A compaction adds the bytes of older objects.
            if len(shadows[-1]) < min(1.5 * len(shadows[0]), self._shadow_limit):
                self._shadow_limit = 1.5 * len(shadows[0])
                return paths, lines, shadows
        raise Failure(f"the shadows are not found; segments grew by {list(map(len, shadows))}")

    def erase(self, victim, step):
        paths, lines, shadows = self._store_and_watch()

        def pieces_left(number):
            """Random pixels give all slices the same share of a shadow."""
            stored = b"".join(self._segments().values())
            middle = int(len(shadows[0]) * (number + 0.5) / SLICES)
            return sum(shadow[middle : middle + 32] in stored for shadow in shadows)

        erased = str(paths.pop(2))
        [image] = (line["file_id"] for line in lines if line.get("path") == erased)
        _require(pieces_left(2) == SLAVES, "the bytes of the slice are not found")
        _, was_killed = self._interrupted(victim, step, "rm", "--erase", image)
        _require(not pieces_left(2), "a slave has erased bytes")
        _require(self._stored(paths) == set(paths), "an erasure has changed other files")
        return was_killed


def kills(run):
    with run.cluster("--slaves", SLAVES).without_cache() as cluster:
        trial = _Trial(run, cluster)
        for work in (trial.erase, trial.store):
            for victim in ("mo-1", "leader", "scs-1"):
                if run.options.victim not in (None, victim):
                    continue
                for step in itertools.count(1):
                    place = f"{work.__name__}, {victim}, step {step}"
                    if step % 10 == 0:
                        print(f"kills: {place}", file=sys.stderr, flush=True)
                    try:
                        if not work(victim, step):
                            break
                    except Failure as problem:
                        raise Failure(f"{place}: {problem}") from None
                text = f"kills of {victim} without harm, {work.__name__}"
                run.report(f"kills_{work.__name__}_{victim}", text, step - 1)

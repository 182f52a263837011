"""Random changes while daemons are killed, and a model of what they must leave."""

import collections
import csv
import hashlib
import random
import threading

from cluster.lab.dicom.objects import encoded, tiny_series
from cluster.lab.harness import COMMAND_SECONDS, in_background

VICTIMS = ["mcs-1", "mcs-2", "witness-1", "mo-1", "mu-1", "kce-1", "scs-1", "scs-2"]
# The exit codes of a command that has met a dead daemon.
OUTAGES = (1, 69, 75)

File = collections.namedtuple("File", "id patient")


def _table(path):
    with path.open(encoding="utf-8", newline="") as file:
        return list(csv.DictReader(file))


def _digest(path):
    return hashlib.sha256(path.read_bytes()).hexdigest()


class Workload:
    """The seed chooses calls and victims. Their timing differs between runs."""

    def __init__(self, lab, cluster, seed):
        self._lab = lab
        self._cluster = cluster
        self._seed = seed
        self._random = random.Random(seed)
        # The acknowledged files that are not erased, by their SHA-256.
        self._files = {}
        # The possible values by kind and subject. A failed call may or may not have taken effect.
        self._facts = collections.defaultdict(lambda: {None})
        self.counts = collections.Counter()

    def run(self, steps):
        changes = [self._upload, self._label, self._label, self._remove, self._undo, self._list]
        actions = 2 * changes + [self._withhold, self._rotate, self._erase]
        is_done = threading.Event()
        killer = in_background(self._kill_until, is_done)
        try:
            for step in range(steps):
                # It ends early only with a failure.
                if killer.done():
                    break
                visible = [one for one in self._files if self._facts["file", one] == {True}]
                action = self._random.choice(actions) if visible else self._upload
                action(self._random.choice(visible or [None]), f"v{step}")
        finally:
            is_done.set()
            killer.result(COMMAND_SECONDS)
        self._cluster.up()
        # The caller destroys the cluster right after this acknowledgement.
        self._upload()

    def _kill_until(self, is_done):
        chance = random.Random(f"kills {self._seed}")
        while not is_done.wait(chance.uniform(1, 3)):
            for node in chance.sample(VICTIMS, chance.choice([1, 1, 2, 3])):
                self._cluster.dev("down", "--kill", node)
                self.counts["kills"] += 1
            self._cluster.up()

    def _call(self, name, *words):
        """Returns whether the command has succeeded, and its lines."""
        code, lines, messages = self._cluster.attempt(*words)
        assert code == 0 or code in OUTAGES, f"{words} ended with {code}: {messages} {lines}"
        self.counts["failed calls" if code else name] += 1
        return code == 0, lines

    def _note(self, fact, value, is_certain):
        self._facts[fact] = {value} | (set() if is_certain else self._facts[fact])

    def _change(self, fact, value, name, *words):
        self._note(fact, value, self._call(name, *words)[0])

    def _upload(self, *_):
        folder = self._lab.folder()
        slices = tiny_series(self._random.randint(1, 5), PatientID=folder.name)
        for number, one in enumerate(slices):
            (folder / f"{number}.dcm").write_bytes(encoded(one))
        _, lines = self._call("uploads", "upload", folder)
        ids = {line["path"]: line["file_id"] for line in lines
               if line.get("status") in ("stored", "already_stored")}
        for path in sorted(folder.iterdir()):
            self._note(("file", _digest(path)), True, str(path) in ids)
            if str(path) in ids:
                self._files[_digest(path)] = File(ids[str(path)], folder.name)

    def _label(self, digest, value):
        file = self._files[digest]
        self._change(("label", digest), value, "labels", "label", file.id, f"mark={value}")

    def _remove(self, digest, _):
        self._change(("file", digest), None, "removals", "rm", self._files[digest].id)

    def _undo(self, *_):
        if removed := [one for one in self._files if None in self._facts["file", one]]:
            digest = self._random.choice(removed)
            self._change(("file", digest), True, "undos", "rm", "--undo", self._files[digest].id)

    def _list(self, digest, value):
        if True in self._facts["objection", self._files[digest].patient]:
            return
        words = ("lists", "cases", "--add", self._files[digest].id, "--note", value)
        self._change(("note", digest), value, "entries", *words)

    def _withhold(self, digest, _):
        patient = self._files[digest].patient
        words = ("admin", "study", "withhold", "--patient", patient)
        self._change(("objection", patient), True, "objections", *words)

    def _rotate(self, *_):
        kind = self._random.choice(["image", "index", "threshold"])
        self._call("rotations", "admin", "keys", "rotate", kind)
        if self._random.random() < 0.5:
            self._call("rewraps", "admin", "keys", "rewrap")

    def _erase(self, digest, _):
        """Erases the file or its patient."""
        file = self._files[digest]
        target, erased = [file.id], [digest]
        if self._random.random() < 0.5:
            target = ["--patient", file.patient]
            erased = [one for one, other in self._files.items() if other.patient == file.patient]
        is_ordered, _ = self._call("erasures", "rm", "--erase", *target)
        for one in erased:
            del self._files[one]
            self._note(("file", one), None, is_ordered)
        if all(other.patient != file.patient for other in self._files.values()):
            # The purge takes the Patient ID out of the objection.
            self._note(("objection", file.patient), None, False)

    def differences(self, export):
        """Returns each fact of an export that the model forbids, with the allowed values."""
        found = {("file", _digest(path)): True for path in export.glob("*/*/*/*")}
        found |= {("label", row["sha256"]): row["value"] for row in _table(export / "labels.csv")}
        found |= {("note", row["sha256"]): row["note"]
                  for row in _table(export / "lists.csv") if row["sha256"]}
        found |= {("objection", row["patient"]): True for row in _table(export / "objections.csv")}
        wrong = []
        for fact in {*found, *self._facts}:
            kind, subject = fact
            is_hidden = kind in ("label", "note") and ("file", subject) not in found
            allowed = {None} if is_hidden else self._facts[fact]
            if found.get(fact) not in allowed:
                wrong.append((fact, found.get(fact), allowed))
        return wrong

"""The tumour pictures, divided as `model train --clients 5 --hold-out 0.1` divides them."""

import csv
import json
import pathlib
import shutil
import tempfile

from cluster.lab.harness import Failure, run
from cluster.lab.train.federation.programs import train

CLIENTS = 5


def find(data, out):
    for folder in (data, data / "tmri", out / "tmri"):
        if (folder / "manifest.csv").exists():
            return folder
    if not (data / "tmri.tar").exists():
        raise Failure(f"{data} has neither manifest.csv nor tmri nor tmri.tar")
    with tempfile.TemporaryDirectory(dir=out) as scratch:
        run("tar", "-xf", data / "tmri.tar", "-C", scratch)
        return (pathlib.Path(scratch) / "tmri").rename(out / "tmri")


class Pictures:
    """Each picture is a row of the manifest."""

    def __init__(self, data, out):
        self.folder = find(data, out)
        with open(self.folder / "manifest.csv", newline="") as file:
            self.all = list(csv.DictReader(file))
        clients = self._clients(out / "clients.jsonl")
        rest = {row["path"]: row for row in self.all if row["random_split"] == "train"}
        self.seeds = [client["seed"] for client in clients]
        self.training = [[rest.pop(path) for path in client["pictures"]] for client in clients]
        self.held_out = [list(rest.values())[number::CLIENTS] for number in range(CLIENTS)]
        self.test = [row for row in self.all if row["random_split"] == "test"]

    def _clients(self, path):
        if not path.exists():
            with tempfile.TemporaryDirectory(dir=path.parent) as scratch:
                # The list exists before the first batch, so the training stops at once.
                lines = train(self.folder, scratch, "--clients", CLIENTS, "--minutes", 0.01,
                              check=False)
                written = pathlib.Path(scratch) / path.name
                if not written.exists():
                    raise Failure(f"'model train' has not divided the pictures: {lines}")
                written.rename(path)
        return [json.loads(line) for line in path.read_text().splitlines()]

    def of_site(self, number, training=None, held_out=None):
        """A client's pictures and a fifth of the held-out ones, or only so many of them."""
        return sample(self.training[number], training) + sample(self.held_out[number], held_out)

    def copy(self, rows, folder):
        columns = ("path", "class", "group")
        for row in rows:
            target = folder / row["path"]
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(self.folder / row["path"], target)
        with open(folder / "manifest.csv", "w", newline="") as file:
            writer = csv.DictWriter(file, columns, extrasaction="ignore", lineterminator="\n")
            writer.writeheader()
            writer.writerows(rows)
        return folder


def sample(rows, count):
    return sorted(rows, key=lambda row: row["sha256"])[:count]

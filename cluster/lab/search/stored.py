"""A cluster that stores a data set, and asks through the HTTP API."""

import csv

import pandas as pd
import pytest
import sfmedir

from cluster.lab.harness import wait_for


def read_table(path):
    if not path.exists():
        pytest.skip(f"needs {path}")
    with path.open(newline="") as file:
        return list(csv.DictReader(file))


def read_set(folder, split=None):
    """The rows of the manifest of `sfmedir-learn bench search`."""
    return [row | {"path": folder / row["path"]} for row in read_table(folder / "manifest.csv")
            if split in (None, row["split"])]


def precision(query, results):
    return sum(row["class"] == query["class"] for row in results) / 10


class Site:
    def __init__(self, lab, encoder, **tables):
        self.cluster = lab.cluster("--slaves", 3, "--masters", 1, "--encoder", encoder, **tables)
        self.db = sfmedir.connect(*self.cluster.token())
        self.stored = {}

    def store(self, rows):
        """Notes the id in each row, and waits for the embeddings."""
        by_path = {str(row["path"]): row for row in rows}
        for line in self.cluster.command("upload", *by_path, "--wait", seconds=3000):
            if line["type"] == "file":
                self.stored[line["file_id"]] = by_path[line["path"]]
                by_path[line["path"]]["id"] = line["file_id"]
        if "group" in rows[0]:
            self.label(rows, patient="group")

    def label(self, rows, **columns):
        once = {row["id"]: row for row in rows}.values()
        self.db.label(pd.DataFrame(
            {"id": row["id"]} | {key: row[name] for key, name in columns.items()} for row in once))

    def wait_for_head(self, pictures):
        def fitted():
            lines = self.cluster.command("status", check=False)
            return [head["pictures"] for line in lines for head in line.get("heads", [])]
        wait_for("the head", fitted, until=lambda counts: pictures in counts, pause=1)

    def search(self, query, **options):
        """The rows of the results."""
        return [self.stored[file] for file in self.db.search(query, **options).file_id]

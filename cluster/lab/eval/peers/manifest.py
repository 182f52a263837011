"""Reads the manifest.csv of a data set."""

import csv
import hashlib

SPLIT_COLUMNS = {"random": "random_split", "group": "split"}
COLUMNS = ("path", "class", *SPLIT_COLUMNS.values())


def digest(folder):
    """Identifies the pictures and both splits. Our manifest has a checksum of each picture."""
    return hashlib.sha256((folder / "manifest.csv").read_bytes()).hexdigest()[:16]


def entries(folder, split, side):
    """Returns the class of each picture on the side "train" or "test", sorted by path."""
    rows = sorted(_rows(folder), key=lambda row: row["path"])
    return {folder / row["path"]: row["class"] for row in rows if row[SPLIT_COLUMNS[split]] == side}


def problem(folder):
    """Returns why the data set cannot be used, or None."""
    try:
        rows = _rows(folder)
    except (OSError, UnicodeError, csv.Error) as error:
        return f"cannot be read: {error}"
    if not rows or not all(row.get(column) for row in rows for column in COLUMNS):
        return f"needs rows with the columns {', '.join(COLUMNS)}"
    missing = [row["path"] for row in rows if not (folder / row["path"]).is_file()]
    return f"lists pictures that do not exist, such as {missing[0]}" if missing else None


def _rows(folder):
    with open(folder / "manifest.csv", newline="") as file:
        return list(csv.DictReader(file))

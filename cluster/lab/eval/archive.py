#!/usr/bin/env python3
"""Stores a folder of real files in a new cluster, fetches them, and searches with its CT slices.

  archive.py DIR

DIR/manifest.csv has the columns path, group (the patient), modality, plane and region. Each CT
slice with the region "trunk" is a query. The figure is the share of the five nearest other patients
that have its modality, plane and region. A slice outside the manifest counts like its series, and
any other file as a wrong result.
SFMEDIR_BIN names the folder of the programs.
"""

import csv
import json
import os
import pathlib
import subprocess
import sys
import tempfile

PROGRAM = pathlib.Path(os.environ.get("SFMEDIR_BIN", ".build/release")).resolve() / "sfmedir"
KIND = ("modality", "plane", "region")
NEAREST = 5


def sfmedir(*words, check=True):
    program = f"{PROGRAM}-learn" if words[0] in ("bench", "campaign", "federation") else PROGRAM
    done = subprocess.run([program, *map(str, words), "--json"], capture_output=True, timeout=3600)
    if check and done.returncode != 0:
        sys.exit(f"sfmedir {words[0]} failed: {done.stdout[-2000:]} {done.stderr}")
    return [json.loads(line) for line in done.stdout.splitlines()]


def store(folder):
    """Returns the path of each file id."""
    lines = sfmedir("upload", "--wait", folder)
    paths = {line["file_id"]: pathlib.Path(line["path"]) for line in lines if "file_id" in line}
    identical = 0
    for image, path in paths.items():
        sfmedir("get", image, "-o", "fetched", "--force")
        identical += pathlib.Path("fetched").read_bytes() == path.read_bytes()
    left = [line["path"] for line in lines if line["type"] == "file" and "file_id" not in line]
    print(f"{len(paths)} files are stored, {identical} come back identical")
    print("not stored:", " ".join(os.path.relpath(path, folder) for path in left))
    return paths


def describe_series(rows, paths):
    """Returns a row of the manifest for each Series Instance UID."""
    files = [line for line in sfmedir("ls") if "dicom" in line and paths[line["file_id"]] in rows]
    return {line["dicom"]["series_uid"]: rows[paths[line["file_id"]]] for line in files}


def search(rows, known, *options):
    right = wanted = first = lonely = 0
    for path, row in rows.items():
        if (row["modality"], row["region"]) != ("CT", "trunk"):
            continue
        lines = sfmedir("query", path, "-k", NEAREST + 3, *options)
        found = [known.get(line.get("dicom", {}).get("series_uid"), {})
                 for line in lines if "rank" in line]
        others = [one for one in found if one.get("group") != row["group"]][:NEAREST]
        right += sum(all(one.get(key) == row[key] for key in KIND) for one in others)
        wanted += NEAREST
        own = next(line for line in lines if "rank" in line)
        first += found[0].get("group") == row["group"]
        lonely += "nothing_alike" in remarks(own["file_id"], options)
    count = wanted // NEAREST
    print(f"{' '.join(options) or 'default':10}  {count} queries: {right / wanted:.3f}; "
          f"own patient first: {first / count:.2f}; nothing alike without it: {lonely / count:.2f}")


def remarks(image, options):
    """A stored image as a query is compared only with other patients."""
    return [word for line in sfmedir("query", image, *options) for word in line.get("remarks", [])]


def main(folder):
    with open(folder / "manifest.csv", newline="") as file:
        rows = {folder / row["path"]: row for row in csv.DictReader(file)}
    with tempfile.TemporaryDirectory() as work:
        os.chdir(work)
        os.environ["SFMEDIR_CONFIG"] = f"{work}/sfmedir-dev/cli.toml"
        sfmedir("dev", "up")
        try:
            known = describe_series(rows, store(folder))
            search(rows, known)
            search(rows, known, "--any-kind")
        finally:
            sfmedir("dev", "down")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(pathlib.Path(sys.argv[1]).resolve())

"""Measures heads with real daemons, on a folder with the manifest of `sfmedir-learn bench search`.

python3 -m cluster.lab.eval.heads ...
  labels DIR   one site stores all pictures, and imports the classes of the train part
  sites DIR    four sites share the train part, and fit a head in a campaign (needs numpy)

Both print how often the first result is right. SFMEDIR_BIN names the folder of the programs.
"""

import csv
import json
import os
import pathlib
import re
import struct
import sys
import tempfile

from cluster.lab.eval.archive import sfmedir
from cluster.lab.harness import PROGRAMS, DevCluster, Lab, wait_for

SITES = ("main", "north", "south", "west")


def write_table(path, rows):
    with open(path, "w", newline="") as file:
        table = csv.DictWriter(file, rows[0])
        table.writeheader()
        table.writerows(rows)
    return path


def store(rows, *options):
    """Uploads the pictures of each patient, and notes their ids."""
    for group in {row["group"] for row in rows}:
        own = {row["path"]: row for row in rows if row["group"] == group}
        for line in sfmedir("upload", *own, "--label", f"patient={group}", *options):
            if "file_id" in line:
                own[line["path"]]["id"] = line["file_id"]
    sfmedir("upload", rows[0]["path"], "--wait", *options)


def status():
    """The exit code does not count, because so many labels raise an alarm."""
    return sfmedir("status", check=False)


def label(rows, *options):
    labels = [{"path": row["path"], "diagnosis": row["class"]} for row in rows]
    sfmedir("label", "--import", write_table("labels.csv", labels), *options)


def measure(title, rows, stored):
    by_id = {row["id"]: row for row in stored}
    shares, heads = [], set()
    for row in rows:
        lines = sfmedir("query", row["path"], "-k", 11)
        found = [by_id[line["file_id"]] for line in lines if "rank" in line]
        others = [one for one in found if one["group"] != row["group"]][:10]
        shares.append(others[0]["class"] == row["class"])
        heads |= {line["head"] for line in lines if line.get("head")}
    print(f"{title}: first right {sum(shares) / len(shares):.3f}, {len(shares)} queries, "
          f"heads: {' '.join(heads) or 'none'}", flush=True)


def one_site(train, test, _):
    store(train + test)
    measure("no labels", test, train + test)
    label(train)
    wait_for("a head", lambda: any(head["pictures"] for line in status()
                                   for head in line.get("heads", [])))
    measure("labels", test, train + test)


def approve_head():
    """Approves the campaign at the first owner. Later owners copy its configuration."""
    obstacle = sfmedir("federation", "check", "heads", check=False)[0]["obstacle"]
    config = pathlib.Path("sfmedir-dev/config/mo-1.toml")
    config.write_text(re.search(r'approved_head = "\w+"', obstacle)[0] + "\n" + config.read_text())
    sfmedir("dev", "up", "--restart", "mo-1")


def add_site(site, lab):
    """Starts an owner and a participant, and returns the options of the site's administrator."""
    cluster = DevCluster(PROGRAMS, lab.root / "sfmedir-dev")
    owner, participant = f"{site}/mo-1", f"{site}/participant-1"
    of_owner = {"image_owner": lab.add_node(cluster, owner, "mo")[0], "image_owner_node": owner}
    address, _ = lab.add_node(cluster, participant, "participant", **of_owner)
    return "--config", cluster.admit(f"{site}/admin", "admin,uploader", participant=address,
                                     participant_node=participant, **of_owner)


def pooled_weights(train, classes):
    """The ridge regression of docs/design/search.md on all pictures in one place."""
    import numpy
    parts = []
    for number, name in enumerate(classes):
        folder = pathlib.Path(f"class-{number}")
        folder.mkdir()
        paths = [row["path"] for row in train if row["class"] == name]
        for at, path in enumerate(paths):
            (folder / str(at)).symlink_to(path)
        rows = [{"path": at, "split": "train"} for at in range(len(paths))]
        write_table(folder / "manifest.csv", rows)
        sfmedir("bench", "search", "--data", folder, "--cache", folder / "cache")
        files = folder.glob("cache/*")
        part = numpy.array([numpy.fromfile(path, "i1", 768) for path in files], float)
        parts.append(part / numpy.linalg.norm(part, axis=1, keepdims=True))
    x = numpy.concatenate(parts)
    y = numpy.repeat(numpy.eye(len(parts)), [len(part) for part in parts], axis=0)
    variance = sum(((part - part.mean(0)) ** 2).sum() for part in parts) / len(x)
    x -= x.mean(0)
    return numpy.linalg.solve(x.T @ x + 0.15 * variance * numpy.eye(768), x.T @ y).T


def compare(file, pooled):
    import numpy
    size = struct.unpack_from("<Q", file)[0]
    start, end = json.loads(file[8:8 + size])["weights"]["data_offsets"]
    weights = numpy.frombuffer(file[8 + size:][start:end], "<f4").reshape(pooled.shape)
    error = numpy.linalg.norm(weights - pooled) / numpy.linalg.norm(pooled)
    print(f"relative difference from the pooled weights: {error:.1e}")


def four_sites(train, test, lab):
    classes, groups = (sorted({row[key] for row in train}) for key in ("class", "group"))
    encoder = next(line["encoder_version"] for line in status() if "encoder" in line)
    terms = json.loads((pathlib.Path(__file__).parents[1] / "train/head-terms.json").read_text())
    terms |= {"name": "heads", "classes": classes,
              "head": {"label": "diagnosis", "encoder": encoder},
              "participants": ["participant-1"] + [f"{site}/participant-1" for site in SITES[1:]]}
    pathlib.Path("terms.json").write_text(json.dumps(terms))
    sfmedir("campaign", "start", "terms.json")
    approve_head()
    people = [()] + [add_site(site, lab) for site in SITES[1:]]
    for number, person in enumerate(people):
        rows = [row for row in train if groups.index(row["group"]) % len(SITES) == number]
        store(rows, *person)
        label(rows, *person)
    store(test)
    stored = [row for row in train if groups.index(row["group"]) % len(SITES) == 0] + test
    measure("head of one site", test, stored)
    for person in people:
        code = sfmedir("federation", "show", "heads", *person)[0]["code"]
        sfmedir("federation", "accept", "heads", "--code", code, *person)
    wait_for("the closing round", lambda: any(line.get("outcome") == "checked"
                                              for line in sfmedir("campaign", "status", "heads")))
    sfmedir("campaign", "export", "heads", "--out", ".")
    config = pathlib.Path("sfmedir-dev/config/mu-1.toml")
    head = pathlib.Path("head.safetensors").resolve()
    config.write_text(f'pooled_heads = ["{head}"]\n' + config.read_text())
    sfmedir("dev", "up", "--restart", "mu-1")
    wait_for("the user's index",
             lambda: any(line.get("index_complete_milliseconds") for line in status()))
    measure("head of four sites", test, stored)
    compare(pathlib.Path("head.safetensors").read_bytes(), pooled_weights(train, classes))


def main(run, folder):
    with open(folder / "manifest.csv", newline="") as file:
        rows = [row | {"path": str(folder / row["path"])} for row in csv.DictReader(file)]
    with tempfile.TemporaryDirectory() as work, Lab(pathlib.Path(work)) as lab:
        os.chdir(work)
        os.environ["SFMEDIR_CONFIG"] = f"{work}/sfmedir-dev/cli.toml"
        sfmedir("dev", "up", "--training")
        lab.callback(sfmedir, "dev", "down")
        run(*([row for row in rows if row["split"] == part] for part in ("train", "test")), lab)


if __name__ == "__main__":
    RUNS = {"labels": one_site, "sites": four_sites}
    if len(sys.argv) != 3 or sys.argv[1] not in RUNS:
        sys.exit(__doc__)
    main(RUNS[sys.argv[1]], pathlib.Path(sys.argv[2]).resolve())

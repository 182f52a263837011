"""Makes a data set from folders of pictures, one for each class: SOURCE FOLDER.

Exits with 64 after wrong arguments, and with 65 if the pictures cannot be used."""

import csv
import hashlib
import os
import pathlib
import random
import sys

import numpy
import scipy.sparse.csgraph
from PIL import Image

from cluster.lab.eval.paper.running import Failure, Run
from cluster.lab.eval.peers import manifest, pictures

USAGE = "make paper FROM=DOWNLOAD DATA=DIR"
SUFFIXES = (".jpg", ".jpeg", ".png")
TEST_SHARE = 0.2
THUMBNAIL_SIDE = 32
# Pictures are near duplicates if their thumbnails correlate by this much.
CORRELATION, FLIPPED_CORRELATION = 0.95, 0.97


def prepare(source, folder):
    """Writes grey PNG files and manifest.csv. Returns the manifest's rows."""
    found = _read(source)
    classes = [name for name, _ in found.values()]
    if len(set(classes)) < 2:
        raise Failure(f"{source} needs a folder of JPEG or PNG files for each of several classes")
    groups = near_duplicates([pixels for _, pixels in found.values()])
    sides = zip(split(classes, groups), split(classes, range(len(classes))))
    rows = []
    for (digest, (name, pixels)), (group_side, random_side) in zip(found.items(), sides):
        path = f"{name}/{digest[:16]}.png"
        (folder / name).mkdir(parents=True, exist_ok=True)
        Image.fromarray(pixels).save(folder / path)
        rows.append({"path": path, "class": name, "split": group_side, "random_split": random_side})
    with open(folder / "manifest.csv", "w", newline="") as file:
        writer = csv.DictWriter(file, manifest.COLUMNS)
        writer.writeheader()
        writer.writerows(rows)
    return rows


def near_duplicates(canvases):
    """Returns a number for each picture. A chain of near duplicates has one number."""
    block = pictures.CANVAS // THUMBNAIL_SIDE
    shape = (-1, THUMBNAIL_SIDE, block, THUMBNAIL_SIDE, block)
    small = numpy.stack(canvases).reshape(shape).mean((2, 4), dtype=numpy.float32)
    small -= small.mean((1, 2), keepdims=True)
    small /= numpy.linalg.norm(small, axis=(1, 2), keepdims=True) + 1e-6
    plain = small.reshape(len(small), -1)
    linked = plain @ plain.T >= CORRELATION
    for axes in (1, 2, (1, 2)):
        linked |= plain @ numpy.flip(small, axes).reshape(plain.shape).T >= FLIPPED_CORRELATION
    return scipy.sparse.csgraph.connected_components(linked, directed=False)[1].tolist()


def split(classes, groups):
    """Returns "train" or "test" for each picture. A group stays on one side."""
    members = {}
    for name, group in zip(classes, groups):
        members.setdefault(group, []).append(name)
    room = {name: round(TEST_SHARE * classes.count(name)) for name in set(classes)}
    tested = set()
    for group, names in random.Random(1).sample(list(members.items()), len(members)):
        if all(names.count(name) <= room[name] for name in set(names)):
            tested.add(group)
            for name in names:
                room[name] -= 1
    return ["test" if group in tested else "train" for group in groups]


def _read(source):
    """Returns class and pixels by the digest of the pixels, which removes exact duplicates."""
    found = {}
    for path in sorted(source.rglob("*")):
        if path.suffix.lower() in SUFFIXES:
            try:
                pixels = pictures.fitted(path)
            except (OSError, ValueError, Image.DecompressionBombError) as error:
                raise Failure(f"cannot read {path} ({error}); remove it") from error
            found.setdefault(hashlib.sha256(pixels).hexdigest(), (path.parent.name, pixels))
    return found


def main(source, data):
    folder = pathlib.Path(data).expanduser() / "tmri"
    if not source or not data or folder.exists():
        Run.say(f"FROM must name the download, and DATA a folder without tmri\nusage: {USAGE}")
        return os.EX_USAGE
    try:
        rows = prepare(pathlib.Path(source).expanduser(), folder)
    except (Failure, OSError) as failure:
        Run.say(failure)
        return os.EX_DATAERR
    tested = sum(row["split"] == "test" for row in rows)
    print(f"Wrote {len(rows):,} pictures to {folder}; {tested:,} of them are test pictures.")
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))

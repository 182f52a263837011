"""Measures how long a master with many images takes to serve after a restart.

Stores one image in a new cluster, copies it many times in the master's tables while the cluster is
stopped, and restarts the cluster several times. The last line of standard output is a JSON object
with records, runs, state_bytes and medians: serving_after_log_open_s (goal 1),
searching_after_log_open_s, and log_open_s and serving_s from the start of the process."""

import argparse
import datetime
import pathlib
import random
import re
import sqlite3
import sys
import time

from cluster.lab.bench.masters import measuring
from cluster.lab.harness import DevCluster, Failure

GOAL_SECONDS = 1.0
FIGURES = {
    "log_open_s": "the log is open after",
    "serving_s": "serving after",
    "serving_after_log_open_s": "serving, from the log's being open",
    "searching_after_log_open_s": "searching, from the log's being open",
}
IMAGE_ID_FIELD, PICTURES_FIELD, CODES_FIELD, BITS_FIELD, CODE_FIELD = 1, 3, 2, 3, 4


def say(text):
    print(f"bench-restart: {text}", file=sys.stderr)


def varint(value):
    out = bytearray()
    while value > 127:
        out.append(value & 127 | 128)
        value >>= 7
    return bytes(out + bytearray([value]))


def fields(message):
    """Yields number, wire type and value (an integer or bytes) of a protobuf message's fields."""
    position = 0

    def number():
        nonlocal position
        value = shift = 0
        while True:
            byte = message[position]
            position += 1
            value |= (byte & 127) << shift
            shift += 7
            if byte < 128:
                return value

    while position < len(message):
        tag = number()
        if tag & 7 == 0:
            yield tag >> 3, 0, number()
            continue
        count = {1: lambda: 8, 2: number, 5: lambda: 4}[tag & 7]()
        yield tag >> 3, tag & 7, message[position : position + count]
        position += count


def changed(message, replace):
    """Returns the message with some fields replaced."""
    out = b""
    for number, kind, value in fields(message):
        if number in replace:
            value = replace[number](value)
        out += varint(number << 3 | kind)
        out += varint(value) if kind == 0 else (varint(len(value)) if kind == 2 else b"") + value
    return out


class Copier:
    """Copies the only image in a master's tables, with new ids, codes and shadow names."""

    def __init__(self, database, seed):
        self.database = database
        self.random = random.Random(seed)
        self.image = database.execute("SELECT * FROM images").fetchone()
        names = [column[1] for column in database.execute("PRAGMA table_info(images)")]
        self.at = {name: place for place, name in enumerate(names)}
        key = (self.image[self.at["image_id"]],)
        self.placements = database.execute(
            "SELECT shadow, slave FROM placements WHERE image_id = ?", key
        ).fetchall()
        (self.described,) = database.execute(
            "SELECT record FROM pictures WHERE image_id = ?", key
        ).fetchone()
        code = self.described
        for wanted in (PICTURES_FIELD, CODES_FIELD, BITS_FIELD):
            code = next(value for number, _, value in fields(code) if number == wanted)
        self.bits = code

    def new_pictures(self):
        def new_code(code):
            bits = self.random.getrandbits(self.bits)
            return changed(code, {CODE_FIELD: lambda _: bits.to_bytes(8, "little")})

        def new_picture(picture):
            return changed(picture, {CODES_FIELD: new_code})

        return changed(self.described, {PICTURES_FIELD: new_picture})

    def new_image(self, image_id):
        row = list(self.image)
        row[self.at["image_id"]] = image_id
        record = self.image[self.at["record"]]
        row[self.at["record"]] = changed(record, {IMAGE_ID_FIELD: lambda _: image_id})
        return row

    def insert(self, ids):
        epoch = self.image[self.at["epoch"]]
        marks = ", ".join("?" * len(self.image))
        placements = [
            (image_id, epoch, shadow, slave, self.random.randbytes(16))
            for image_id in ids
            for shadow, slave in self.placements
        ]
        pictures = [(image_id, self.new_pictures()) for image_id in ids]
        insert = self.database.executemany
        with self.database:
            insert(f"INSERT INTO images VALUES ({marks})", map(self.new_image, ids))
            insert("INSERT INTO pictures VALUES (?, 0, ?)", pictures)
            insert("INSERT INTO epochs VALUES (?, ?, 0)", [(image_id, epoch) for image_id in ids])
            insert("INSERT INTO placements VALUES (?, ?, ?, ?, ?)", placements)


def fill(path, count, seed):
    """Copies the stored image until there are `count`. Returns the size of the file."""
    database = sqlite3.connect(path)
    database.execute("PRAGMA synchronous = OFF")
    copier = Copier(database, seed)
    # Inserting in order is fastest for tables without row ids.
    ids = sorted(copier.random.randbytes(16) for _ in range(count - 1))
    for start in range(0, len(ids), 10_000):
        copier.insert(ids[start : start + 10_000])
    size = copier.image[copier.at["sealed_bytes"]]
    with database:
        database.execute("UPDATE owners SET images = ?, bytes = ?", (count, count * size))
        database.execute("UPDATE collections SET images = ?", (count,))
        database.execute("UPDATE key_usage SET records = records * ?", (count,))
        shadows = count * len(copier.placements)
        database.execute("UPDATE meta SET value = ? WHERE key = 'shadows'", (shadows,))
    database.execute("PRAGMA wal_checkpoint(TRUNCATE)")
    database.close()
    return pathlib.Path(path).stat().st_size


def seconds(line):
    return datetime.datetime.fromisoformat(line.split(" ")[0].replace("Z", "+00:00")).timestamp()


def moments(lines):
    """Returns the times of the relevant lines of a master's log, in seconds."""
    found = {}
    for line in lines:
        for what in ["log opened", "search index ready", "serving"]:
            if re.match(rf"\S+ \w+ +{what}( |$)", line):
                found[what] = seconds(line)
    return found


def restart(cluster):
    """Starts the stopped cluster. Returns the seconds until the log is open, calls are served and
    images can be searched."""
    log = cluster.folder / "logs/mcs-1.log"
    before = len(log.read_text().splitlines())
    # It fails, because the user's daemon cannot open the copies.
    cluster.up(check=False)
    deadline = time.monotonic() + 300
    while len(found := moments(lines := log.read_text().splitlines()[before:])) < 3:
        if time.monotonic() > deadline:
            raise Failure("the master does not serve calls")
        time.sleep(0.05)
    # The master starts after the key control entity, at the time of its first log line.
    began = next(seconds(line) for line in lines if line[:2] == "20")
    opened = found["log opened"]
    return {
        "log_open_s": opened - began,
        "serving_s": found["serving"] - began,
        "serving_after_log_open_s": found["serving"] - opened,
        "searching_after_log_open_s": found["search index ready"] - opened,
    }


def restarts(options, folder):
    """Returns the figures of each restart, and the size of the state file."""
    settings = "--slaves 3 --masters 1 --no-repair --wait 300".split()
    with DevCluster(pathlib.Path(options.program).parent, folder / "cluster", *settings) as cluster:
        picture = cluster.sfmedir("dev", "phantom", "--out", folder, "--count", 1)[0]["path"]
        cluster.command("upload", picture)
        cluster.dev("down")
        say(f"making {options.records:,} images")
        size = fill(cluster.folder / "state/mcs-1/state.sqlite", options.records, options.seed)
        runs = []
        for number in range(options.runs):
            runs.append(restart(cluster))
            say(
                f"restart {number + 1} of {options.runs}: "
                f"serving {runs[-1]['serving_after_log_open_s']:.2f} s, "
                f"searching {runs[-1]['searching_after_log_open_s']:.2f} s after the log was open"
            )
            # It fails, because the tags of the copies are sealed for the original.
            found = cluster.command("query", "-k", 5, "--by-code", picture, check=False)
            if sum(line["type"] == "result" for line in found) != 5:
                raise Failure("a query did not find 5 images")
            cluster.dev("down")
        return runs, size


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    measuring.add_options(parser)
    parser.add_argument(
        "--records", type=int, default=1_000_000, help="images in the master's tables"
    )
    parser.add_argument("--runs", type=int, default=3, help="restarts")
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    failures, runs, size = [], [], None
    with measuring.folder_on_disk(options) as folder:
        surroundings = measuring.Surroundings(folder)
        try:
            runs, size = restarts(options, folder)
        except (Failure, OSError) as problem:
            failures.append(str(problem))
        record = surroundings.record()
    line = {key: measuring.rounded(measuring.median([one[key] for one in runs])) for key in FIGURES}
    print(f"{options.records:,} images, medians of {len(runs)} restarts")
    for key, text in FIGURES.items():
        print(f"  {text:<38} {measuring.shown(line[key], 8, 3)} s")
    reached = line["serving_after_log_open_s"]
    line |= {
        "records": options.records,
        "runs": runs,
        "state_bytes": size,
        "goals": {
            "serving_after_log_open_s": {
                "goal": GOAL_SECONDS,
                "met": reached is not None and reached <= GOAL_SECONDS,
            }
        },
        "failures": failures,
        **record,
    }
    return measuring.report("bench-restart", line, failures)


if __name__ == "__main__":
    measuring.run(main)

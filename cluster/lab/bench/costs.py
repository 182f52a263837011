"""Measures whether an erasure, `history` and `check --part` cost more in a larger archive.

For each size, fills a new cluster with so many patients of one small series, and erases the one in
the middle. The slaves have no undo days, so the erasure runs through all its stages. The last line
of standard output is a JSON object with the figures of each size, and `ratio`: what the erasure
writes in the largest archive, divided by that in the smallest. The ratio leaves out one rewrite of
each segment that held the patient, which `held_segments` lists. The exit code is 1 if the ratio is
above 2. `check_part_s` is the mean of all ten parts."""

import argparse
import collections
import json
import resource
import shutil
import sys
import tempfile
import time
from pathlib import Path

from cluster.lab.bench.holders import Patient, rewritten_bytes, segments, survivors
from cluster.lab.dicom.objects import encoded, tiny_series
from cluster.lab.erasures import NO_DELAY, erase_fully, written_bytes
from cluster.lab.harness import COMMAND_SECONDS, DevCluster, Failure, Lab, run, wait_for

GOAL = 2.0
SERIES_IN_UPLOAD = 500
PARTS = 10


def fill(cluster: DevCluster, folder: Path, count: int) -> str:
    """Uploads the series, and returns the id of the patient in the middle."""
    patients: list[str] = []
    for start in range(0, count, SERIES_IN_UPLOAD):
        folder.mkdir()
        for number in range(start, min(count, start + SERIES_IN_UPLOAD)):
            for place, one in enumerate(tiny_series(2)):
                (folder / f"{number:06}-{place}.dcm").write_bytes(encoded(one))
            patients.append(one.PatientID)
        cluster.command("upload", folder)
        shutil.rmtree(folder)
        print(f"bench-costs: {len(patients)} of {count} series", file=sys.stderr)
    return str(cluster.command("ls", "--patient", patients[count // 2])[0]["patient_id"])


def wait_until_quiet(cluster: DevCluster) -> None:
    """Waits for the checkpoints and compactions that the uploads have made due."""

    def is_quiet() -> bool:
        before = sum(written_bytes(cluster).values())
        # Slaves look for work every 30 s.
        time.sleep(35)
        return bool(sum(written_bytes(cluster).values()) - before < 200_000)

    wait_for("daemons that write little", is_quiet, seconds=900)


def processor_seconds(cluster: DevCluster, *words: object) -> float:
    """Runs a command, and returns the time that it and all daemons have computed meanwhile."""

    def total() -> float:
        children = resource.getrusage(resource.RUSAGE_CHILDREN)
        daemons: float = 0 if words[0] == "check" else cluster.processor_seconds()
        return children.ru_utime + children.ru_stime + daemons

    before = total()
    run(cluster.programs / "sfmedir", *words, seconds=COMMAND_SECONDS)
    return round(total() - before, 2)


def erasure(cluster: DevCluster, patient: str) -> dict[str, object]:
    holders = Patient(cluster, patient).holders()
    files = segments(cluster)
    before = written_bytes(cluster)
    erase_fully(cluster, patient)
    roles: collections.Counter[str] = collections.Counter()
    for node, count in written_bytes(cluster).items():
        roles[node.rsplit("-", 1)[0]] += count - before[node]
    after = segments(cluster)
    if left := survivors(cluster, holders):
        raise Failure(f"the erasure has left the patient in {left}")
    held = {path: rewritten_bytes(path, files, after) for path in sorted(holders)}
    state = cluster.folder / "state"
    return {
        "written_bytes": dict(roles),
        "held_segments": {str(path.relative_to(state)): count for path, count in held.items()},
        "held_segment_bytes": sum(held.values()),
        "other_rewritten_segments": sum(
            path not in holders
            and new.generation > (files[path].generation if path in files else 0)
            for path, new in after.items()
        ),
        "other_bytes": sum(roles.values()) - sum(held.values()),
    }


def measure(root: Path, count: int, options: list[str]) -> dict[str, object]:
    with Lab(root) as lab:
        cluster = lab.cluster("--no-web", *options, scs=NO_DELAY)
        patient = fill(cluster, lab.folder() / "series", count)
        wait_until_quiet(cluster)
        slaves = sorted(cluster.folder.glob("state/scs-*"))
        check = ["check", *slaves, "--key", cluster.sheet, "--work", lab.folder()]
        parts = [
            processor_seconds(cluster, *check, "--part", f"{number + 1}/{PARTS}")
            for number in range(PARTS)
        ]
        figures: dict[str, object] = {
            "series": count,
            "history_s": processor_seconds(cluster, "history", "--config", cluster.config),
            "check_s": processor_seconds(cluster, *check),
            "check_part_s": round(sum(parts) / PARTS, 2),
        }
        return figures | erasure(cluster, patient)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--series", type=int, nargs="+", default=[3000, 30000], metavar="COUNT")
    parser.add_argument("--slaves", default="5")
    parser.add_argument("--masters", default="2")
    parser.add_argument("--dir", help="a folder on a real disk; tmpfs counts no writes")
    arguments = parser.parse_args()
    options = ["--slaves", arguments.slaves, "--masters", arguments.masters]
    sizes = []
    for count in sorted(arguments.series):
        with tempfile.TemporaryDirectory(prefix="sfmedir-costs-", dir=arguments.dir) as root:
            sizes.append(measure(Path(root), count, options))
        print(f"bench-costs: {json.dumps(sizes[-1])}", file=sys.stderr)
    smallest, largest = (float(str(size["other_bytes"])) for size in (sizes[0], sizes[-1]))
    if smallest <= 0:
        parser.error("this file system counts no writes; name another one with --dir")
    print(json.dumps({"sizes": sizes, "ratio": round(largest / smallest, 2)}))
    return int(largest / smallest > GOAL)


if __name__ == "__main__":
    sys.exit(main())

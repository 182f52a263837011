"""The step that measures a master and a user's daemon with the records of a whole hospital."""

import statistics
import time

from cluster.lab.bench import machine
from cluster.lab.bench.series import slices
from cluster.lab.eval.paper.calls import connect
from cluster.lab.harness import wait_for

SLICES = 250
QUERIES = 9
# Filling and backup take longer than other commands may.
LONG_SECONDS = 7200


def _seconds(work):
    began = time.monotonic()
    work()
    return time.monotonic() - began


def _ranking_ms(connection, picture, **options):
    """Stops at the summary, because slaves do not have the results."""
    call = connection.open("sfmedir.v1.ImageUser/QueryImages", 120)
    call.send(call.method.request(count=10, file_bytes=len(picture), **options))
    call.send_bulk(picture, end=True)
    milliseconds = 1000 * _seconds(lambda: connection.receive_message(call))
    while connection.receive(call):
        pass
    return milliseconds


def _start(run, cluster, key, text):
    def is_complete():
        counts = [line.get("indexed_images") for line in cluster.command("status", check=False)]
        return SLICES * run.options.hospital in counts

    def start():
        cluster.up()
        wait_for("a complete index", is_complete, pause=5, seconds=LONG_SECONDS)

    run.report(key, f"seconds until the user has all series, {text}", _seconds(start))


def hospital(run):
    sources = slices.real(run.options.series)
    # A nearly empty slice at the end would go into a second object.
    paths = slices.write(sources[len(sources) // 2 :][:1], run.scratch / "series", SLICES)
    with run.cluster("--masters", 1, "--no-repair") as cluster:
        cluster.command("upload", *paths)
        cluster.sfmedir(
            "bench", "fill", "--dir", cluster.folder, "--series", run.options.hospital,
            program="sfmedir-lab", seconds=LONG_SECONDS)
        size = (cluster.folder / "state/mcs-1/state.sqlite").stat().st_size
        run.report("state_gb", f"GB of a master with {run.options.hospital:,} series", size / 1e9)
        (cluster.folder / "state/mu-1/pictures.index").unlink()
        _start(run, cluster, "listing_seconds", "from the master")
        cluster.dev("down")
        _start(run, cluster, "start_seconds", "from its disk")
        picture = slices.write(paths, run.scratch / "query", 1)[0].read_bytes()
        kinds = {
            "by_code": {"by_code": True}, "all": {"any_kind": True}, "own_kind": {},
            "filtered": {"filter": {"body_parts": ["BRAIN"], "sexes": ["F"], "text": "lesion"}},
        }
        with connect(cluster) as connection:
            for key, options in kinds.items():
                times = [_ranking_ms(connection, picture, **options) for _ in range(QUERIES)]
                text = f"ms until the ranking, {key.replace('_', ' ')}"
                run.report(f"{key}_ms", text, statistics.median(times))
        for node, name in (("mcs-1", "master"), ("mu-1", "user")):
            mib = machine.resident_kib(cluster.pid(node)) / 1024
            run.report(f"{name}_mib", f"MiB of the {name}", mib)
        key = run.scratch / "safe.key"
        cluster.command("admin", "backup", "--make-key", key)
        run.report("backup_seconds", "seconds for a backup", _seconds(lambda: cluster.command(
            "admin", "backup", "--out", run.scratch / "backup", "--to", f"{key}.pub",
            seconds=LONG_SECONDS)))

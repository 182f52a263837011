"""Steps that store whole series."""

import contextlib
import shutil
import sqlite3

from cluster.lab.bench.series import slices
from cluster.lab.bench.series.meter import Meter, compare, nodes
from cluster.lab.bench.series.object_store import ObjectStore
from cluster.lab.harness import Failure, wait_for

SLICES = 300


def _fetch(cluster, paths, out):
    cluster.command("get", slices.study_of(paths[0]), "--out", out)
    if {path.read_bytes() for path in out.iterdir()} != {path.read_bytes() for path in paths}:
        raise Failure("the fetched series is not the stored one")
    shutil.rmtree(out)


def minio(run):
    sources, out = slices.real(run.options.series), run.scratch / "fetched"
    with run.cluster() as cluster, ObjectStore(run.scratch / "minio") as peer:
        warm = slices.write(sources, run.scratch / "warm", 20)
        cluster.command("upload", *warm)
        _fetch(cluster, warm, out)
        peer.store(warm)
        peer.fetch(warm)
        ours, theirs, rounds = Meter(nodes(cluster)), Meter(peer.pids), []
        for number in range(run.options.rounds):
            paths = slices.write(sources, run.scratch / f"series-{number}", SLICES)
            rounds.append([
                ours.by_role(lambda: cluster.command("upload", *paths), SLICES),
                theirs.by_role(lambda: peer.store(paths), SLICES),
                ours.by_role(lambda: _fetch(cluster, paths, out), SLICES),
                theirs.by_role(lambda: peer.fetch(paths), SLICES),
            ])
    costs = list(zip(*rounds))
    ratio, detail = compare(*costs[:2])
    run.report("store_vs_minio", "store a series, to MinIO", ratio, 0.6, detail)
    ratio, detail = compare(*costs[2:])
    run.report("fetch_vs_minio", "fetch it for the first time, to MinIO", ratio, 0.5, detail)


def _slaves(cluster, key):
    lines = cluster.command("status", check=False)
    return {line["node"]: line[key] for line in lines if line["type"] == "slave"}


def _ask(cluster, selection):
    with contextlib.closing(sqlite3.connect(cluster.folder / "state/mcs-1/state.sqlite")) as state:
        return state.execute(f"SELECT {selection}").fetchone()[0]


def _state_bytes(cluster):
    return _ask(
        cluster, "(page_count - freelist_count) * page_size"
        " FROM pragma_page_count, pragma_freelist_count, pragma_page_size")


def _store_series(run, cluster, *options, **kind):
    """Returns the bytes of the files."""
    sources, total = slices.real(run.options.series), 0
    for _ in range(run.options.rounds):
        paths = slices.write(sources, run.scratch / "series", SLICES, **kind)
        cluster.command("upload", *options, *paths)
        total += sum(path.stat().st_size for path in paths)
        shutil.rmtree(run.scratch / "series")
    return total


def sizes(run):
    count = SLICES * run.options.rounds
    with run.cluster("--slaves", 20) as cluster:
        state = _state_bytes(cluster)
        for key, text, goal in (("real", "real slices", 0.7), ("random", "random pixels", 1.7)):
            before = sum(_slaves(cluster, "stored_bytes").values())
            total = _store_series(run, cluster, random_pixels=key == "random")
            stored = sum(_slaves(cluster, "stored_bytes").values()) - before
            run.report(f"stored_{key}", f"stored bytes for each byte, {text}", stored / total, goal)
        each = (_state_bytes(cluster) - state) / (2 * count)
        run.report("master_bytes", "a master's bytes for each slice", each, 300)
    if not run.options.encoder:
        return
    with run.cluster("--encoder", run.options.encoder) as cluster:
        state, meter = _state_bytes(cluster), Meter(nodes(cluster))
        cost = meter.by_role(lambda: _store_series(run, cluster, "--wait"), count)
        run.report("encoder_ms", "ms to store a slice, with the encoder", sum(cost.values()))
        each = (_state_bytes(cluster) - state) / count
        run.report("master_bytes_encoder", "a master's bytes for each slice, with it", each, 300)


def _repair(run, before):
    """Returns the costs for each slice that has lost a shadow."""
    with run.cluster("--repair-after", 5, before=before) as cluster:
        _store_series(run, cluster)
        shadows = _slaves(cluster, "shadows")
        victim = max(shadows, key=shadows.get)
        slices_of_shadow = SLICES * run.options.rounds / _ask(cluster, "count(*) FROM epochs")
        meter = Meter({node: pid for node, pid in nodes(cluster).items() if node != victim})

        def repaired():
            now = _slaves(cluster, "shadows")
            return sum(now.values()) - now[victim] >= sum(shadows.values())

        def lose():
            cluster.dev("kill", victim)
            wait_for("the end of the repair", repaired, pause=8, seconds=900)

        return meter.by_role(lose, shadows[victim] * slices_of_shadow)


def repair(run):
    now = _repair(run, before=False)
    run.report("repair_ms", "ms to repair a slice", sum(now.values()))
    if run.options.before:
        ratio, detail = compare([now], [_repair(run, before=True)])
        run.report("repair_vs_before", "the same, to before", ratio, 0.1, detail)

"""Steps that store whole series."""

import os
import pathlib
import shutil
import signal
import sys

from cluster.lab.bench.series import slices
from cluster.lab.bench.series.master_state import ask
from cluster.lab.bench.series.meter import Meter, compare
from cluster.lab.bench.series.object_store import ObjectStore
from cluster.lab.harness import Failure, json_lines, processes, timed, wait_for

SLICES = 300
# A process of its own, because the kernel keeps only the largest peak of all children.
PRINT_PEAK_KIB = """import resource, subprocess, sys
subprocess.run(sys.argv[1:], check=True)
print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)"""


def _fetch(cluster, paths, out):
    cluster.command("get", slices.study_of(paths[0]), "--out", out)
    if {path.read_bytes() for path in out.iterdir()} != {path.read_bytes() for path in paths}:
        raise Failure("the fetched series is not the stored one")
    shutil.rmtree(out)


def minio(run):
    sources, out = slices.real(run.options.series), run.scratch / "fetched"
    with run.cluster().without_arrivals() as cluster, ObjectStore(run.scratch / "minio") as peer:
        warm = slices.write(sources, run.scratch / "warm", 20)
        cluster.command("upload", *warm)
        _fetch(cluster, warm, out)
        peer.store(warm)
        peer.fetch(warm)
        ours, theirs, rounds = Meter(cluster.pids()), Meter(peer.pids), []
        for number in range(run.options.rounds):
            paths = slices.write(sources, run.scratch / f"series-{number}", SLICES)
            rounds.append([
                ours.by_role(lambda: cluster.command("upload", *paths), SLICES),
                theirs.by_role(lambda: peer.store(paths), SLICES),
                ours.by_role(lambda: _fetch(cluster, paths, out), SLICES),
                theirs.by_role(lambda: peer.fetch(paths), SLICES),
            ])
    costs = list(zip(*rounds))
    goals = (0.7, 0.7) if "sha_ni" in pathlib.Path("/proc/cpuinfo").read_text() else (1.2, 1.0)
    ratio, detail = compare(*costs[:2])
    run.report("store_vs_minio", "store a series, to MinIO", ratio, goals[0], detail)
    ratio, detail = compare(*costs[2:])
    run.report("fetch_vs_minio", "fetch it for the first time, to MinIO", ratio, goals[1], detail)


def _slaves(cluster, key):
    lines = cluster.command("status", check=False)
    return {line["node"]: line[key] for line in lines if line["type"] == "slave"}


def state_bytes(cluster):
    return ask(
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
        state = state_bytes(cluster)
        for key, text, goal in (("real", "real slices", 0.7), ("random", "random pixels", 1.7)):
            before = sum(_slaves(cluster, "stored_bytes").values())
            total = _store_series(run, cluster, random_pixels=key == "random")
            stored = sum(_slaves(cluster, "stored_bytes").values()) - before
            run.report(f"stored_{key}", f"stored bytes for each byte, {text}", stored / total, goal)
        each = (state_bytes(cluster) - state) / (2 * count)
        run.report("master_bytes", "a master's bytes for each slice", each, 300)


def master(run):
    """The first series fills the first pages of the tables, so it does not count."""
    sources, sizes = slices.real(run.options.series), []
    with run.cluster("--encoder", run.options.encoder) as cluster:
        for _ in range(run.options.rounds + 1):
            paths = slices.write(sources, run.scratch / "series", len(sources))
            cluster.command("upload", "--wait", *paths)
            shutil.rmtree(run.scratch / "series")
            wait_for("the journal", lambda: not ask(cluster, "count(*) FROM outbox"))
            sizes.append(state_bytes(cluster))
        embedded = ask(cluster, "sum(size - regions_start) / 2141 FROM features") / len(sizes)
    run.report("master_bytes_encoder", "a master's bytes for each slice, with the encoder",
               (sizes[-1] - sizes[0]) / run.options.rounds / len(sources), 130,
               f"{embedded:.0f} key slices in {len(sources)}")


def singly(run):
    paths = slices.write(slices.real(run.options.series), run.scratch / "series", SLICES)
    with run.cluster() as cluster:
        for path in paths:
            cluster.command("upload", path)
        # The owner merges a series when it has been quiet for ten minutes.
        objects = wait_for("the merge", lambda: ask(cluster, "count(*) FROM objects"),
                           until=lambda count: count < SLICES, lasting=120, seconds=1800, pause=5)
        _fetch(cluster, paths, run.scratch / "fetched")
        run.report("objects", f"objects of {SLICES} slices that came one by one", objects, 5)


def rebuild_master(cluster, **limit):
    """Restores a deleted master. Returns the summary, with `seconds` and `mib`."""
    cluster.dev("down")
    shutil.rmtree(cluster.folder / "state/mcs-1")
    seconds, done = timed(
        processes.run, sys.executable, "-c", PRINT_PEAK_KIB, cluster.programs / "sfmedir",
        "restore", *cluster.folder.glob("state/scs-*"), "--key", cluster.sheet, "--json",
        "--master", cluster.folder / "config/mcs-1.toml", **limit)
    *_, summary, kib = json_lines(done.stdout)
    return summary | {"seconds": seconds, "mib": kib / 1024}


def rebuild(run):
    with run.cluster("--encoder", run.options.encoder or "none") as cluster:
        _store_series(run, cluster, "--wait")
        stored = sum(_slaves(cluster, "stored_bytes").values())
        summary = rebuild_master(cluster)
        if summary["files"] != SLICES * run.options.rounds:
            raise Failure(f"the restored master has {summary['files']} files")
        read = summary["read_bytes"]
        run.report("rebuild_percent", "% of the stored bytes that a restore of the masters reads",
                   100 * read / stored, 1, f"{read:,} of {stored:,}")


def repair(run):
    with run.cluster("--repair-after", 5) as cluster:
        _store_series(run, cluster)
        shadows = _slaves(cluster, "shadows")
        victim = max(shadows, key=shadows.get)
        slices_of_shadow = SLICES * run.options.rounds / ask(cluster, "count(*) FROM epochs")
        meter = Meter({node: pid for node, pid in cluster.pids().items() if node != victim})

        def repaired():
            now = _slaves(cluster, "shadows")
            return sum(now.values()) - now[victim] >= sum(shadows.values())

        def lose():
            os.kill(cluster.pid(victim), signal.SIGKILL)
            wait_for("the end of the repair", repaired, pause=8, seconds=900)

        costs = meter.by_role(lose, shadows[victim] * slices_of_shadow)
    run.report("repair_ms", "ms to repair a slice that has lost a shadow", sum(costs.values()))

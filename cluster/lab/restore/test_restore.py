"""Four of five slaves and the recovery sheet return everything: `make check WHAT=restore`."""

import os
import shutil
import signal

from cluster.chaos.disks import compile_library
from cluster.lab.buckets.servers import Server
from cluster.lab.harness import ROOT, wait_for
from cluster.lab.restore.workload import Workload

SLAVES = [f"scs-{number}" for number in range(1, 6)]
EMPTY_SEGMENT_BYTES = 64


def pytest_generate_tests(metafunc):
    if "seed" in metafunc.fixturenames:
        metafunc.parametrize("seed", range(1, metafunc.config.option.seeds + 1))


def work(lab, options, seed, **tables):
    cluster = lab.cluster("--no-web", **tables)
    workload = Workload(lab, cluster, seed)
    workload.run(options.calls)
    print(" ", ", ".join(f"{count} {name}" for name, count in sorted(workload.counts.items())))
    return cluster, workload


def kill_all(cluster, except_for=()):
    for file in cluster.folder.glob("run/*.json"):
        if file.stem not in except_for:
            os.kill(cluster.pid(file.stem), signal.SIGKILL)


def destroy(cluster, except_for=()):
    """Deletes the seal key, and the state of nodes and people."""
    cluster.dev("down")
    (cluster.folder / "secrets/kce-1.seal").unlink()
    for state in cluster.folder.glob("state/*"):
        if state.name not in except_for:
            shutil.rmtree(state)


def keep_four_slaves(cluster, seed):
    """Returns their folders."""
    kept = [slave for slave in SLAVES if slave != SLAVES[seed % len(SLAVES)]]
    kill_all(cluster)
    destroy(cluster, except_for=kept)
    return [cluster.folder / "state" / slave for slave in kept]


def assert_restores(lab, cluster, workload, sources, environment=None):
    """One command writes plain files and a cluster. Both must agree with the model."""
    out = lab.folder()
    summary = cluster.sfmedir(
        "restore", *sources, "--key", cluster.sheet, "--files", out,
        "--kce", cluster.folder / "config/kce-1.toml",
        "--master", cluster.folder / "config/mcs-1.toml", environment=environment)[-1]
    assert workload.differences(out / "main") == []
    cluster.up(environment=environment)
    cluster.command("export", out / "exported", "--all", environment=environment)
    assert workload.differences(out / "exported") == []
    print(f"  {summary['files']} files agree with the model, also in the restored cluster")


def test_folders_return_all_that_was_acknowledged_and_nothing_erased(lab, options, seed):
    cluster, workload = work(lab, options, seed)
    assert_restores(lab, cluster, workload, keep_four_slaves(cluster, seed))


def test_the_same_holds_thirty_years_later(lab, options):
    cluster, workload = work(lab, options, seed=0)
    library = compile_library(ROOT / "cluster/lab/alerts/past_clock.c", lab.folder())
    later = {"LD_PRELOAD": str(library), "PAST_CLOCK_DAYS": str(-30 * 366)}
    assert_restores(lab, cluster, workload, keep_four_slaves(cluster, seed=0), later)


def test_the_same_holds_for_buckets_without_any_disk(lab, options):
    table = Server(lab, "seaweedfs").settings(upload_after_seconds=10, keep_local_seconds=0)
    cluster, workload = work(lab, options, seed=0, scs=table)
    kill_all(cluster, except_for=SLAVES)

    def is_uploaded():
        try:
            files = list(cluster.folder.glob("state/scs-*/segments/**/*.segment"))
            return all(file.stat().st_size == EMPTY_SEGMENT_BYTES for file in files)
        except FileNotFoundError:
            return False

    wait_for("the upload to the buckets", is_uploaded)
    destroy(cluster)
    sources = [cluster.folder / f"config/{slave}.toml" for slave in SLAVES[1:]]
    assert_restores(lab, cluster, workload, sources)

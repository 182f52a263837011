#!/usr/bin/env python3
"""Tests slaves with buckets against real S3 servers: `make check WHAT=buckets`."""

import itertools
import os
import shutil
import signal
import statistics
import sys
import time
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[1]))

from checks import main, noise_png, require, wait_for  # noqa: E402
from servers import Proxy, Server, metadata_service  # noqa: E402

AT_ONCE = {"upload_after_seconds": 1, "keep_local_seconds": 0}
# Each slave has a shadow of each image, and repair cannot hide a loss.
NO_SPARE = ("--slaves", 3, "--threshold", 2, "--shadows", 3, "--no-repair", "--masters", 1)


def kinds(run):
    return ["seaweedfs"] if run.options.is_short else ["seaweedfs", "minio"]


def slaves(cluster):
    return [line for line in cluster.command("status", check=False) if line["type"] == "slave"]


def wait_until_uploaded(cluster, **limit):
    """Until each slave has only an empty segment on its disk."""
    def is_uploaded():
        try:
            files = list(cluster.folder.glob("state/scs-*/segments/*.segment"))
            return all(file.stat().st_size == 64 for file in files)
        except FileNotFoundError:
            return False

    wait_for("upload to the bucket", is_uploaded, **limit)


def upload(cluster, *paths):
    """Returns the ids of the images that are stored afterwards."""
    cluster.command("upload", *paths, check=False)
    return [line["image_id"] for line in cluster.command("ls", "--files") if "image_id" in line]


def add_picture(run, cluster):
    path = noise_png(run.folder() / f"{os.urandom(4).hex()}.png")
    return cluster.command("upload", path)[0]["image_id"], path.read_bytes()


def require_all(run, cluster, stored):
    require(run.fetch(cluster, stored) == sorted(stored.values()), "a file has changed")
    for line in slaves(cluster):
        require(not line["bad_shadows"] and "damaged" not in line["message"], f"damage: {line}")


def require_no_secret(cluster, server):
    for log in cluster.folder.glob("logs/*"):
        require(server.secret not in log.read_text(), f"{log.name} has the secret key")


def rebuild(run):
    for kind in kinds(run):
        server = Server(run, kind)
        cluster = run.cluster(scs=server.settings(**AT_ONCE))
        folder = run.pictures(cluster)
        originals = {path.read_bytes() for path in folder.rglob("*") if path.is_file()}
        images = upload(cluster, folder)
        before = run.fetch(cluster, images)
        require(len(before) == len(images) > 0 and originals.issuperset(before), "files differ")
        wait_until_uploaded(cluster)
        for line in slaves(cluster):
            cluster.dev("kill", line["node"])
            shutil.rmtree(cluster.folder / "state" / line["node"])
        began = time.monotonic()
        cluster.up()
        cluster.command("status", "--wait", 60)
        rebuilt = time.monotonic()
        require(run.fetch(cluster, images) == before, "a file has changed")
        print(f"  {kind}: {len(images)} files, {sum(map(len, before)) / 1e6:.1f} MB; five slaves "
              f"rebuilt in {rebuilt - began:.1f} s, "
              f"all fetched in {time.monotonic() - rebuilt:.1f} s")
        require_no_secret(cluster, server)
        cluster.dev("down")
    shutil.rmtree(cluster.folder / "state/scs-1/segments")
    cluster.up(refusal="is empty; mount it")


def latency(run):
    server = Server(run, "seaweedfs")
    proxy = Proxy(run, server)
    remote, local = run.cluster(scs=server.settings(proxy.port, **AT_ONCE)), run.cluster()
    folder = run.pictures(local)
    for cluster in (remote, local):
        upload(cluster, folder)
    wait_until_uploaded(remote)
    proxy.delay_seconds, differences, counts = 0.05, [], []
    files = sorted(path for path in folder.rglob("*") if path.is_file())
    for query in files[:: max(1, len(files) // 30)]:
        seconds, proxy.requests = [], []
        for cluster in (remote, local):
            began = time.monotonic()
            lines = cluster.command(
                "query", query, "-k", 10, "--any-kind", "--out", run.folder(), check=False)
            seconds.append(time.monotonic() - began)
        if sum(line["type"] == "result" for line in lines) == 10:
            differences.append(1000 * (seconds[0] - seconds[1]))
            counts.append(len(proxy.requests))
    median = statistics.median(differences)
    print(f"  {len(counts)} queries with ten originals: {median:.0f} ms longer "
          f"({min(differences):.0f} to {max(differences):.0f}), "
          f"{statistics.median(counts):.0f} requests")
    require(median <= 200, "the goal is 200 ms")


def requests(run):
    """Stores a GB that cannot be compressed. Segments are full or two minutes old."""
    server = Server(run, "seaweedfs")
    cluster = run.cluster(scs=server.settings(upload_after_seconds=120, keep_local_seconds=0))
    folder = run.folder()
    size = sum(noise_png(folder / f"{n}.png", side=2000).stat().st_size for n in range(250))
    before = sum(line["bucket"]["requests"] for line in slaves(cluster))
    cluster.command("upload", folder, seconds=1800)
    wait_until_uploaded(cluster, seconds=600)
    count = sum(line["bucket"]["requests"] for line in slaves(cluster)) - before
    print(f"  {count / size * 1e9:.0f} requests of five slaves for each stored GB")


def faults(run):
    server = Server(run, "seaweedfs")
    proxy = Proxy(run, server)
    cluster = run.cluster(*NO_SPARE, scs=server.settings(proxy.port, **AT_ONCE))
    stored = dict([add_picture(run, cluster)])
    texts = {
        (503, "SlowDown"): "503 SlowDown", "short bodies": "remaining", "no ranges": "range",
        (403, "RequestTimeTooSkewed"): "clock", (400, "ExpiredToken"): "renew",
        (404, "NoSuchBucket"): "create the bucket", "silence": "too slow", "secret": "credentials",
    }
    for fault, text in list(texts.items())[: 1 if run.options.is_short else None]:
        wait_until_uploaded(cluster)
        proxy.fault = fault
        server.write_credentials("wrong" if fault == "secret" else server.secret)
        if fault == "secret":
            cluster.dev("down")
            cluster.up(check=False)
        lines = cluster.command("get", min(stored), "-o", run.folder() / "file", check=False)
        require(not any("path" in line for line in lines), f"{fault} has no effect")
        stored.update([add_picture(run, cluster)])
        wait_for(f"'{text}' in the status", lambda: all(
            text in line["bucket"]["problem"] for line in slaves(cluster)))
        require(text in run.check_configuration(cluster, "scs-1"), f"--check misses {fault}")
        proxy.fault = None
        server.write_credentials(server.secret)
        cluster.command("status", "--wait", 120)
        wait_until_uploaded(cluster)
        require_all(run, cluster, stored)
    require_no_secret(cluster, server)


def settings(run):
    server = Server(run, "minio")
    os.environ["AWS_EC2_METADATA_SERVICE_ENDPOINT"] = metadata_service(run, server)
    run.cleanup.callback(os.environ.pop, "AWS_EC2_METADATA_SERVICE_ENDPOINT")
    cluster = run.cluster(*NO_SPARE, scs=server.settings(has_file=False, **AT_ONCE))
    stored = dict([add_picture(run, cluster)])
    wait_until_uploaded(cluster)
    require_all(run, cluster, stored)
    file = cluster.folder / "config/scs-1.toml"
    start = file.read_text().split("[bucket]")[0]
    for table, text in [
        (server.settings(), ": ok"), (server.settings(bucket="other"), "NoSuchBucket"),
        (server.settings(port=1), "connect"), (server.settings(prefix="scs-2"), "belongs to"),
        (server.settings(prefix="other"), "check the url and the prefix"),
        (server.settings().replace("authority_file", "#"), "certificate"),
    ]:
        file.write_text(start + table)
        found = run.check_configuration(cluster, "scs-1")
        require(text in found, f"--check says '{found}' instead of '{text}'")


def add_and_watch(run, cluster, server):
    """Stores a picture, and returns its id and a piece of each shadow."""
    wait_until_uploaded(cluster)
    before = server.contents()
    image, _ = add_picture(run, cluster)
    wait_until_uploaded(cluster)
    pieces = [body[2000:2032] for name, body in server.contents().items()
              if name not in before and name[0].endswith(".segment") and len(body) > 4000]
    require(pieces, "the bucket has no shadow")
    return image, pieces


def require_erased(server, pieces):
    for (key, _), body in server.contents().items():
        require(not any(piece in body for piece in pieces), f"{key} has erased bytes")


def erasure(run):
    for kind in kinds(run):
        server = Server(run, kind)
        cluster = run.cluster(*NO_SPARE, scs=server.settings(**AT_ONCE))
        stored = dict([add_picture(run, cluster)])
        image, pieces = add_and_watch(run, cluster, server)
        cluster.command("rm", "--erase", "--wait", image)
        require_erased(server, pieces)
        require_all(run, cluster, stored)
        cluster.dev("down")


def lock(run):
    for kind in kinds(run):
        server = Server(run, kind, is_locked=True)
        cluster = run.cluster(*NO_SPARE, scs=server.settings(**AT_ONCE))
        image, _ = add_and_watch(run, cluster, server)
        receipt = str(cluster.command("rm", "--erase", "--wait", image, check=False))
        tomorrow = time.strftime("%Y-%m-%d", time.gmtime(time.time() + 86_400))
        require(f"keeps deleted shadows until {tomorrow}" in receipt, f"{kind}: {receipt}")
        cluster.dev("down")


def kills(run):
    """Kills a slave after each of its requests, before it has the answer."""
    server = Server(run, "minio")
    proxy = Proxy(run, server)
    cluster = run.cluster(*NO_SPARE, scs=server.settings(proxy.port, **AT_ONCE))
    stored = {}

    def interrupted(step, work):
        counter, pid, killed = itertools.count(1), cluster.pid("scs-1"), []

        def kill(path):
            if "scs-1" in path and next(counter) == step:
                os.kill(pid, signal.SIGKILL)
                killed.append(cluster.dev("restart", "scs-1", check=False))

        proxy.before_answer = kill
        work()
        wait_until_uploaded(cluster)
        proxy.before_answer = lambda path: None
        was_killed = next(counter) > step
        wait_for("restart", lambda: killed or not was_killed)
        cluster.command("status", "--wait", 120)
        # Without scs-3, each image needs the shadow of scs-1.
        cluster.dev("kill", "scs-3")
        require_all(run, cluster, stored)
        cluster.up()
        cluster.command("status", "--wait", 120)
        return was_killed

    def store(step):
        return interrupted(step, lambda: stored.update([add_picture(run, cluster)]))

    def erase(step):
        # Both pictures share a segment, so its compaction must keep one.
        wait_until_uploaded(cluster)
        before, paths = server.contents(), [noise_png(run.folder() / f"{n}.png") for n in (1, 2)]
        lines = cluster.command("upload", *paths)
        images = {Path(line["path"]): line["image_id"] for line in lines if "image_id" in line}
        stored[images[paths[0]]] = paths[0].read_bytes()
        wait_until_uploaded(cluster)
        pieces = [body[start:start + 32] for name, body in server.contents().items()
                  if name not in before and name[0].startswith("scs-1/")
                  for start in range(2000, len(body) - 2000, 7000)]
        was_killed = interrupted(
            step, lambda: cluster.command("rm", "--erase", "--wait", images[paths[1]]))
        left = b"".join(server.contents().values())
        require(sum(piece in left for piece in pieces) < len(pieces), "nothing is erased")
        return was_killed

    for work in (store, erase):
        count = next(step for step in itertools.count(1) if not work(step)) - 1
        print(f"  {work.__name__}: {count} kills without harm")


def backups(run):
    server, cluster, folder = Server(run, "seaweedfs"), run.cluster("--masters", 1), run.folder()
    add_picture(run, cluster)
    config, key = cluster.folder / "cli.toml", folder / "safe.key"
    config.write_text(config.read_text() + server.settings())
    cluster.command("admin", "backup", "--make-key", key)
    [line] = cluster.command("admin", "backup", "--folder", folder, "--to", f"{key}.pub")
    for name, words in {"file": [line["path"]], "bucket": ["latest", "--bucket", config]}.items():
        cluster.sfmedir("admin", "restore", *words, "--key", key, "--out", folder / name)
    restored = [{path.name: path.read_bytes() for path in (folder / name).iterdir()}
                for name in ("file", "bucket")]
    require(restored[0] == restored[1] != {}, "the bucket has another backup")


if __name__ == "__main__":
    main("buckets", [rebuild, latency, requests, faults, settings, erasure, lock, kills, backups],
         short=["rebuild", "erasure"])

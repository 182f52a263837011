"""Slaves with buckets against real S3 servers: `make check WHAT=buckets`."""

import contextlib
import itertools
import os
import re
import shutil
import signal
import sqlite3
import statistics
import struct
import time
from pathlib import Path

import pytest

from cluster.lab.buckets.servers import Proxy, Server, metadata_service
from cluster.lab.dicom.objects import scan
from cluster.lab.dicom.sites import Archive, Sites
from cluster.lab.erasures import NO_DELAY, erase_fully, finish_erasures, pass_days
from cluster.lab.harness import noise_png, wait_for

AT_ONCE = {"upload_after_seconds": 1, "keep_local_seconds": 0}
# Each slave has a shadow of each image, and repair cannot hide a loss.
NO_SPARE = (
    "--no-web", "--slaves", 3, "--threshold", 2, "--shadows", 3, "--no-repair", "--masters", 1)
KINDS = [pytest.param("seaweedfs", marks=pytest.mark.short), "minio"]


def pictures(lab, cluster, options, count=24):
    """The folder DATA, or else synthetic pictures."""
    if options.data:
        return options.data
    folder = lab.folder()
    cluster.sfmedir("dev", "phantom", "--out", folder, "--count", count)
    return folder


def fetch(lab, cluster, images):
    """Returns the contents of these images, sorted."""
    folder = lab.folder()
    for image in images:
        cluster.command("get", image, "--output", folder / image)
    return sorted(path.read_bytes() for path in folder.iterdir())


def slaves(cluster):
    return [line for line in cluster.command("status", check=False) if line["type"] == "slave"]


def wait_until_uploaded(cluster, **limit):
    """Until each slave has only empty segments on its disk."""
    def is_uploaded():
        try:
            files = list(cluster.folder.glob("state/scs-*/segments/**/*.segment"))
            return all(file.stat().st_size == 64 for file in files)
        except FileNotFoundError:
            return False

    wait_for("the upload to the bucket", is_uploaded, **limit)


def upload(cluster, *paths):
    """Returns the ids of the images that are stored afterwards."""
    cluster.command("upload", *paths, check=False)
    lines = cluster.command("ls", "--files")
    return [line["file_id"] for line in lines if line["type"] == "file"]


def add_picture(lab, cluster):
    path = noise_png(lab.folder() / f"{os.urandom(4).hex()}.png")
    return cluster.command("upload", path)[0]["file_id"], path.read_bytes()


def assert_all(lab, cluster, stored):
    assert fetch(lab, cluster, stored) == sorted(stored.values()), "a file has changed"
    for line in slaves(cluster):
        assert not line["bad_shadows"] and "damaged" not in line["message"], f"damage: {line}"


def assert_no_secret(cluster, server):
    for log in cluster.folder.glob("logs/*"):
        assert server.secret not in log.read_text(), f"{log.name} has the secret key"


@pytest.mark.parametrize("kind", KINDS)
def test_slaves_without_disks_rebuild_themselves_from_the_bucket(lab, options, kind):
    server = Server(lab, kind)
    cluster = lab.cluster("--no-web", "--masters", 1, scs=server.settings(**AT_ONCE))
    folder = pictures(lab, cluster, options, count=4)
    originals = {path.read_bytes() for path in folder.rglob("*") if path.is_file()}
    images = upload(cluster, folder)
    before = fetch(lab, cluster, images)
    assert len(before) == len(images) > 0 and originals.issuperset(before), "files differ"
    listed = slaves(cluster)
    # The audit reaches the slaves through the KCE. A late block would be lost with all disks.
    cluster.dev("down", "--kill", "kce-1")
    wait_for("quiet slaves", lambda: not wait_until_uploaded(cluster), lasting=3)
    for line in listed:
        cluster.dev("down", "--kill", line["node"])
        shutil.rmtree(cluster.folder / "state" / line["node"])
    began = time.monotonic()
    cluster.up()
    cluster.command("status", "--wait", 60)
    rebuilt = time.monotonic()
    assert fetch(lab, cluster, images) == before, "a file has changed"
    print(f"  {kind}: {len(images)} files, {sum(map(len, before)) / 1e6:.1f} MB; five slaves "
          f"rebuilt in {rebuilt - began:.1f} s, "
          f"all fetched in {time.monotonic() - rebuilt:.1f} s")
    assert_no_secret(cluster, server)
    cluster.dev("down")
    shutil.rmtree(cluster.folder / "state/scs-1/segments")
    cluster.up(refusal="is empty; mount it")


def test_a_distant_bucket_adds_little_latency_to_a_query(lab, options):
    server = Server(lab, "seaweedfs")
    proxy = Proxy(lab, server)
    remote = lab.cluster("--no-web", scs=server.settings(proxy.port, **AT_ONCE))
    local = lab.cluster("--no-web")
    folder = pictures(lab, local, options)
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
                "query", query, "-k", 10, "--any-kind", "--out", lab.folder(), check=False)
            seconds.append(time.monotonic() - began)
        if sum(line["type"] == "result" for line in lines) == 10:
            differences.append(1000 * (seconds[0] - seconds[1]))
            counts.append(len(proxy.requests))
    median = statistics.median(differences)
    print(f"  {len(counts)} queries with ten originals: {median:.0f} ms longer "
          f"({min(differences):.0f} to {max(differences):.0f}), "
          f"{statistics.median(counts):.0f} requests")
    assert median <= 200, "the goal is 200 ms"


@pytest.mark.timeout(3600)
def test_a_gigabyte_reaches_the_bucket_and_its_requests_are_counted(lab):
    """Stores a GB that cannot be compressed. Segments are full or two minutes old."""
    server = Server(lab, "seaweedfs")
    cluster = lab.cluster(
        "--no-web", scs=server.settings(upload_after_seconds=120, keep_local_seconds=0))
    folder = lab.folder()
    size = sum(noise_png(folder / f"{n}.png", side=2000).stat().st_size for n in range(250))
    before = sum(line["bucket"]["requests"] for line in slaves(cluster))
    cluster.command("upload", folder, seconds=1800)
    wait_until_uploaded(cluster, seconds=600)
    count = sum(line["bucket"]["requests"] for line in slaves(cluster)) - before
    print(f"  {count / size * 1e9:.0f} requests of five slaves for each stored GB")
    assert count > 0


def test_the_buckets_of_one_server_have_what_is_committed(lab):
    server = Server(lab, "seaweedfs")
    sites = Sites(lab, "--no-web", scs=server.settings(upload_after_seconds=20))
    pacs = Archive(lab, sites.gateway)
    pacs.send([one := scan()])
    assert pacs.commitment(one) == 0
    folder = sites.cluster.folder
    for slave in "scs-1", "scs-2", "scs-3":
        sites.cluster.dev("down", "--kill", slave)
        shutil.rmtree(folder / "state" / slave)
    lines = sites.cluster.sfmedir("restore", *folder.glob("config/scs-[12].toml"),
                                  "--key", sites.cluster.sheet, "--files", lab.folder())
    assert (lines[-1]["files"], lines[-1]["lost_files"]) == (1, 0)


def test_a_bucket_that_says_slow_down_is_asked_again(lab):
    server = Server(lab, "seaweedfs")
    proxy = Proxy(lab, server)
    cluster = lab.cluster(*NO_SPARE, scs=server.settings(proxy.port))
    cluster.dev("down")
    healthy = cluster.check_configuration("scs-1")
    proxy.refusals = [(429, "SlowDown"), (503, "SlowDown"), (429, "SlowDown")]
    assert cluster.check_configuration("scs-1") == healthy and not proxy.refusals
    proxy.refusals = [(503, "SlowDown")]
    proxy.fields = {"Retry-After": 2}
    began = time.monotonic()
    assert cluster.check_configuration("scs-1") == healthy and time.monotonic() - began >= 2


@pytest.mark.timeout(3600)
def test_faults_of_the_bucket_are_named_and_lose_nothing(lab):
    server = Server(lab, "seaweedfs")
    proxy = Proxy(lab, server)
    cluster = lab.cluster(*NO_SPARE, scs=server.settings(proxy.port, **AT_ONCE))
    stored = dict([add_picture(lab, cluster)])
    texts = {
        (503, "SlowDown"): "503 SlowDown", "short bodies": "remaining", "no ranges": "range",
        (403, "RequestTimeTooSkewed"): "clock", (400, "ExpiredToken"): "renew",
        (404, "NoSuchBucket"): "create the bucket", "silence": "too slow", "secret": "credentials",
    }
    for fault, text in texts.items():
        wait_until_uploaded(cluster)
        proxy.fault = fault
        server.write_credentials("wrong" if fault == "secret" else server.secret)
        if fault == "secret":
            cluster.dev("down")
            cluster.up(check=False)
        lines = cluster.command("get", min(stored), "-o", lab.folder() / "file", check=False)
        assert not any("path" in line for line in lines), f"{fault} has no effect"
        stored.update([add_picture(lab, cluster)])
        wait_for(f"'{text}' in the status", lambda: all(
            text in line["bucket"]["problem"] for line in slaves(cluster)))
        assert text in cluster.check_configuration("scs-1"), f"--check misses {fault}"
        proxy.fault = None
        server.write_credentials(server.secret)
        cluster.command("status", "--wait", 120)
        wait_until_uploaded(cluster)
        assert_all(lab, cluster, stored)
    assert_no_secret(cluster, server)


def test_a_role_gives_credentials_and_wrong_settings_are_explained(lab, monkeypatch):
    server = Server(lab, "minio")
    monkeypatch.setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", metadata_service(lab, server))
    cluster = lab.cluster(*NO_SPARE, scs=server.settings(has_file=False, **AT_ONCE))
    stored = dict([add_picture(lab, cluster)])
    wait_until_uploaded(cluster)
    assert_all(lab, cluster, stored)
    file = cluster.folder / "config/scs-1.toml"
    start = file.read_text().split("[bucket]")[0]
    for table, text in [
        (server.settings(), ": ok"), (server.settings(bucket="other"), "NoSuchBucket"),
        (server.settings(port=1), "connect"), (server.settings(prefix="scs-2"), "belongs to"),
        (server.settings(prefix="other"), "check the url and the prefix"),
        (server.settings().replace("authority_file", "#"), "certificate"),
    ]:
        file.write_text(start + table)
        found = cluster.check_configuration("scs-1")
        assert text in found, f"--check says '{found}' instead of '{text}'"


@pytest.mark.parametrize("kind", ["seaweedfs", "minio"])
def test_a_scrub_finds_one_rotten_byte_in_two_buckets(lab, kind):
    server = Server(lab, kind)
    cluster = lab.cluster(*NO_SPARE, scs=server.settings(**AT_ONCE))
    folder = lab.folder()
    for number in range(30):
        noise_png(folder / f"{number}.png", side=400 if number == 15 else 48)
    cluster.command("upload", folder)
    wait_until_uploaded(cluster)
    cluster.command("status", "--wait", 120)
    for (key, version), body in server.contents().items():
        if not re.fullmatch(r"scs-[12]/[^/]*\.segment", key):
            continue
        for record in re.finditer(b"SFMR\x01\x01", body):
            if struct.unpack_from("<I", body, record.start() + 16)[0] > 50_000:
                rotten = bytearray(body)
                rotten[record.start() + 30_000] ^= 1
                server.overwrite(key, rotten)
                # Otherwise the slave would read its own version.
                server.delete(key, version)
    for slave in ("scs-1", "scs-2"):
        cluster.command("admin", "node", "scrub", slave)
        log = cluster.folder / f"logs/{slave}.log"
        wait_for(f"the finding of {slave}", lambda: "scrubbing found damage" in log.read_text())
    wait_for("the damage in the status",
             lambda: [line["bad_shadows"] for line in slaves(cluster)] == [1, 1, 0])
    assert cluster.attempt("status")[0] == 1


@pytest.mark.parametrize("kind", ["seaweedfs", "minio"])
def test_a_slave_extends_the_locks_of_shadows_and_journal(lab, kind):
    server = Server(lab, kind, is_locked=True)
    cluster = lab.cluster(*NO_SPARE, scs=server.settings(**AT_ONCE))
    add_picture(lab, cluster)
    wait_until_uploaded(cluster)
    keys = {key for key, _ in server.contents() if re.fullmatch(r"scs-1/.*\.(segment|hint)", key)}
    assert {"/journal/" in key for key in keys} == {True, False}
    # The test may pass midnight.
    days = {time.strftime("%Y-%m-%d", time.gmtime(time.time() + 14 * 86_400 + later))
            for later in (0, 600)}
    cluster.dev("up", "--restart", "scs-1")
    wait_for("the longer locks", lambda: {server.end_of_lock(key) for key in keys} <= days)


def add_and_watch(lab, cluster, server):
    """Stores a picture, and returns its id and a piece of each shadow."""
    wait_until_uploaded(cluster)
    before = server.contents()
    image, _ = add_picture(lab, cluster)
    wait_until_uploaded(cluster)
    pieces = [body[2000:2032] for name, body in server.contents().items()
              if name not in before and name[0].endswith(".segment") and len(body) > 4000]
    assert pieces, "the bucket has no shadow"
    return image, pieces


def assert_erased(server, pieces):
    for (key, _), body in server.contents().items():
        assert not any(piece in body for piece in pieces), f"{key} has erased bytes"


@pytest.mark.parametrize("kind", KINDS)
def test_an_erasure_leaves_no_byte_in_any_version(lab, kind):
    server = Server(lab, kind)
    cluster = lab.cluster(*NO_SPARE, scs=NO_DELAY + server.settings(**AT_ONCE))
    stored = dict([add_picture(lab, cluster)])
    image, pieces = add_and_watch(lab, cluster, server)
    erase_fully(cluster, image)
    assert_erased(server, pieces)
    assert_all(lab, cluster, stored)


@pytest.mark.parametrize("kind", ["seaweedfs", "minio"])
def test_erased_bytes_can_be_restored_on_day_13_and_are_gone_on_day_15(lab, kind):
    server = Server(lab, kind)
    cluster = lab.cluster(*NO_SPARE, scs=server.settings(**AT_ONCE))
    stored = dict([add_picture(lab, cluster)])
    image, pieces = add_and_watch(lab, cluster, server)
    with contextlib.closing(sqlite3.connect(cluster.folder / "state/mcs-1/state.sqlite")) as state:
        salt = f"SELECT substr(names, -16) FROM files WHERE instr(names, x'{image}')"
        pieces += state.execute(salt).fetchone()
    before = int(1000 * time.time())

    def restore(*options):
        lines = cluster.sfmedir(
            "restore", *cluster.folder.glob("config/scs-?.toml"), "--key", cluster.sheet,
            "--files", lab.folder(), *options, check=False)
        return lines[-1] if lines else {}

    def is_waiting():
        return cluster.command("admin", "erasure")[0]["state"] == "waiting"

    cluster.command("rm", "--erase", image)
    wait_for("the deletion", is_waiting)
    cluster.command("admin", "acknowledge")
    pass_days(cluster, 13)
    # Slaves look at their trash every 30 s.
    wait_for("an erasure that still waits", is_waiting, lasting=35, pause=5)
    assert restore()["files"] == restore("--before", before)["files"] == 1
    assert restore("--before", before, "--undo-erasure", "all")["files"] == 2
    pass_days(cluster, 2)
    finish_erasures(cluster)
    assert_all(lab, cluster, stored)
    cluster.dev("down")
    earlier = restore("--before", before, "--undo-erasure", "all")
    assert earlier.get("files", 0) + earlier.get("lost_files", 0) < 2, "the journal has the file"
    assert_erased(server, pieces)
    for path in filter(Path.is_file, cluster.folder.rglob("*")):
        assert not any(piece in path.read_bytes() for piece in pieces), f"{path} has erased bytes"


@pytest.mark.parametrize("kind", ["seaweedfs", "minio"])
def test_a_receipt_names_the_end_of_an_object_lock(lab, kind):
    server = Server(lab, kind, is_locked=True)
    cluster = lab.cluster(*NO_SPARE, scs=NO_DELAY + server.settings(**AT_ONCE))
    image, _ = add_and_watch(lab, cluster, server)
    receipt = erase_fully(cluster, image)
    tomorrow = time.strftime("%Y-%m-%d", time.gmtime(time.time() + 86_400))
    assert f"keeps deleted shadows until {tomorrow}" in receipt, f"{kind}: {receipt}"


@pytest.mark.timeout(3600)
def test_kills_between_requests_lose_nothing(lab):
    """Kills a slave before each answer during an upload, and each fifth during an erasure."""
    server = Server(lab, "minio")
    proxy = Proxy(lab, server)
    cluster = lab.cluster(*NO_SPARE, scs=NO_DELAY + server.settings(proxy.port, **AT_ONCE))
    stored = {}

    def interrupted(step, work):
        """Returns the number of requests. With step 0, nothing is killed."""
        counter, pid, killed = itertools.count(1), cluster.pid("scs-1"), []

        def kill(path):
            if "scs-1" in path and next(counter) == step:
                os.kill(pid, signal.SIGKILL)
                killed.append(cluster.dev("up", "--restart", "scs-1", check=False))

        proxy.before_answer = kill
        work()
        wait_until_uploaded(cluster)
        proxy.before_answer = lambda path: None
        requests = next(counter) - 1
        wait_for("the restart of scs-1", lambda: killed or not 0 < step <= requests)
        cluster.wait_until_working("erased")
        # Without scs-3, each image needs the shadow of scs-1.
        cluster.dev("down", "--kill", "scs-3")
        assert_all(lab, cluster, stored)
        cluster.up()
        cluster.wait_until_working("erased")
        return requests

    def store(step):
        return interrupted(step, lambda: stored.update([add_picture(lab, cluster)]))

    def erase(step):
        # Both pictures share a segment, so its compaction must keep one.
        wait_until_uploaded(cluster)
        before, paths = server.contents(), [noise_png(lab.folder() / f"{n}.png") for n in (1, 2)]
        lines = cluster.command("upload", *paths)
        images = {Path(line["path"]): line["file_id"] for line in lines if "file_id" in line}
        stored[images[paths[0]]] = paths[0].read_bytes()
        wait_until_uploaded(cluster)
        pieces = [body[start:start + 32] for name, body in server.contents().items()
                  if name not in before and name[0].startswith("scs-1/")
                  for start in range(2000, len(body) - 2000, 7000)]
        requests = interrupted(step, lambda: erase_fully(cluster, images[paths[1]]))
        left = b"".join(server.contents().values())
        assert sum(piece in left for piece in pieces) < len(pieces), "nothing is erased"
        return requests

    # Each attempt takes half a minute. Later ones make more requests, because the audit keeps
    # adding segments, so a first run without a kill sets the number of attempts.
    for work, stride in (store, 1), (erase, 5):
        steps = range(1, work(0) + 1, stride)
        count = sum(work(step) >= step for step in steps)
        print(f"  {work.__name__}: {count} kills without harm")

"""Slaves, `restore` and `check` against the habits of providers: `make check WHAT=buckets`."""

import json
import re
import shutil
import threading
import time

import pytest

from cluster.lab.buckets.provider import DAY, Provider, refusal
from cluster.lab.buckets.servers import Server
from cluster.lab.buckets.test_buckets import (
    AT_ONCE,
    NO_SPARE,
    add_picture,
    assert_all,
    slaves,
    wait_until_uploaded,
)
from cluster.lab.erasures import NO_DELAY, finish_erasures
from cluster.lab.harness import PROGRAMS, is_empty, run, wait_for

SLAVES = ["scs-1", "scs-2", "scs-3"]
SHADOWS = r"scs-\d/[^/]*\.segment"


class Site:
    """A cluster with two pictures, whose slaves keep all in one bucket."""

    def __init__(self, lab, table, settings=""):
        self.lab = lab
        self.cluster = lab.cluster(*NO_SPARE, scs=settings + table)
        self.stored = {}
        self.add()
        self.add()
        # Configurations without a state folder, so that only the bucket is read.
        self.sources = [lab.folder() / f"{slave}.toml" for slave in SLAVES]
        for source in self.sources:
            source.write_text(f'node = "{source.stem}"\n{table}')

    def add(self):
        image, content = add_picture(self.lab, self.cluster)
        self.stored[image] = content
        wait_until_uploaded(self.cluster)
        return image

    def stop(self):
        wait_for("quiet slaves", lambda: not wait_until_uploaded(self.cluster), lasting=2)
        self.cluster.dev("down")

    def restart(self, slave="scs-1"):
        self.cluster.dev("up", "--restart", slave, check=False)

    def read(self, command):
        """Returns the exit code, all output, and the summary of `restore` or `check`."""
        folder = self.lab.folder()
        options = ["--files" if command == "restore" else "--work", folder]
        words = [command, *self.sources, "--key", self.cluster.sheet, *options, "--json"]
        done = run(PROGRAMS / "sfmedir", *words, check=False)
        lines = [json.loads(line) for line in done.stdout.splitlines()]
        summary = next((line for line in lines if line["type"] == "summary"), {})
        summary["contents"] = sorted(path.read_bytes() for path in folder.rglob("*.png"))
        return done.returncode, done.stdout + done.stderr, summary

    def assert_restored(self, code=0):
        found, text, summary = self.read("restore")
        assert found == code and summary["contents"] == sorted(self.stored.values()), text
        return text

    def wait_for_slave(self, what, condition):
        return wait_for(
            what, lambda: slaves(self.cluster)[0], until=lambda line: condition(line["bucket"])
        )

    def status(self):
        words = ["status", "--config", self.cluster.config]
        done = run(PROGRAMS / "sfmedir", *words, check=False)
        return done.returncode, done.stdout


def start(lab, settings="", **habits):
    provider = Provider(lab.folder(), **habits)
    lab.callback(provider.close)
    return provider, Site(lab, provider.settings(), settings)


def day(seconds):
    return time.strftime("%Y-%m-%d", time.gmtime(seconds))


def assert_survives_hiding(site, hide):
    site.stop()
    hide()
    assert "somebody has deleted or overwritten" in site.assert_restored()
    code, text, summary = site.read("check")
    assert (code, summary["files"], summary["lost_files"]) == (1, 2, 0), text
    assert "hidden objects" in text and "damage" not in text
    # Without scs-3, each picture needs a slave that has kept its disk and one that is rebuilt.
    shutil.rmtree(site.cluster.folder / "state/scs-2")
    site.cluster.up(check=False)
    site.cluster.wait_until_working("objects hidden")

    def alarms():
        lines = site.cluster.command("status", check=False)
        return sorted({line["node"] for line in lines if line.get("action") == "objects hidden"})

    wait_for("an alarm of each slave", alarms, until=SLAVES.__eq__)
    site.add()
    site.cluster.dev("down", "--kill", "scs-3")
    assert_all(site.lab, site.cluster, site.stored)


@pytest.mark.parametrize("cover", ["marker", "overwrite"])
def test_minio_keeps_a_hidden_archive_and_its_locks_are_extended(lab, cover):
    server = Server(lab, "minio", is_locked=True)
    site = Site(lab, server.settings(**AT_ONCE))
    own = {}

    def hide():
        own.update(server.contents())
        for key, body in {key: body for (key, _), body in own.items()}.items():
            if cover == "marker":
                server.delete(key)
            else:
                server.overwrite(key, bytes(len(body)))

    assert_survives_hiding(site, hide)
    shadows = [name for name in own if re.fullmatch(SHADOWS, name[0]) and len(own[name]) > 64]
    assert len(shadows) >= 6
    wait_for(
        "longer locks on the slaves' own versions",
        lambda: [
            name for name in shadows if server.end_of_lock(*name) < day(time.time() + 13 * DAY)
        ],
        until=is_empty,
    )


def test_minio_locks_segments_from_before_the_default_retention(lab):
    server = Server(lab, "minio", is_locked=True)
    server.set_default_retention(False)
    site = Site(lab, server.settings(**AT_ONCE))
    site.restart()
    line = site.wait_for_slave("the lack", lambda bucket: "no default" in bucket["lock_problem"])
    assert line["bucket"]["unlocked_bytes"] > 0
    early = [name for name in server.contents() if re.fullmatch(r"scs-1/[^/]*\.segment", name[0])]
    server.set_default_retention(True)
    site.restart()
    wait_for(
        "the locks",
        lambda: min(server.end_of_lock(*name) for name in early) >= day(time.time() + 13 * DAY),
    )
    site.wait_for_slave("a status without a lack", lambda bucket: not bucket["lock_problem"])


@pytest.mark.parametrize("is_google", [False, True])
def test_an_archive_whose_objects_are_all_deleted_comes_back(lab, is_google):
    provider, site = start(lab, retention_days=None if is_google else 14, is_google=is_google)
    assert_survives_hiding(
        site, lambda: [provider.put(key, None) for key in {one.key for one in provider.entries()}]
    )


@pytest.mark.short
def test_a_refusal_is_no_loss_and_all_pages_are_read(lab):
    provider, site = start(lab)
    site.cluster.wait_until_working()
    assert re.search("scs-1: .* not locked: the bucket has no Object Lock", site.status()[1])
    site.stop()
    provider.page_entries = 3
    for provider.is_google in (True, False):
        site.assert_restored()
        assert "answers" in site.cluster.check_configuration("scs-1")
    for refused, right, unread in [
        (lambda call: not call.key, "s3:ListBucketVersions", None),
        (lambda call: call.key, "s3:GetObject", None),
        (lambda call: call.key and "/journal/" not in call.key, "s3:GetObject", 2),
        (lambda call: call.key and call.headers.get("range", "bytes=0-")[6] != "0", "403", None),
    ]:
        provider.interfere = lambda call, refused=refused: (
            refusal(403, "AccessDenied") if refused(call) else None
        )
        for command in ("restore", "check"):
            code, text, summary = site.read(command)
            assert code == 69 and right in text, text
            assert not re.search("no segments|damage|files? lost|no source has the", text), text
            assert (summary.get("lost_files", 0), summary.get("unread_files")) == (0, unread)
    provider.interfere = lambda call: refusal(403, "AccessDenied") if "scs-1" in call.key else None
    site.assert_restored(code=69)
    master = site.cluster.folder / "config/mcs-1.toml"
    words = ["restore", *site.sources, "--key", site.cluster.sheet, "--master", master, "--force"]
    done = run(PROGRAMS / "sfmedir", *words, check=False)
    assert done.returncode == 69 and "nothing was installed" in done.stdout
    assert not (site.cluster.folder / "state/mcs-1/recovery.old").exists()


def test_a_restore_outlasts_busy_and_silent_answers(lab):
    provider, site = start(lab)
    site.stop()
    faults = [refusal(503, "SlowDown")] * 8 + [refusal(500, "InternalError")] * 4
    faults += [refusal(400, "RequestTimeout"), None]
    ended = threading.Event()
    lab.callback(ended.set)

    def interfere(call):
        if call.key or not faults:
            return None
        return faults.pop() or (ended.wait(120) and None)

    provider.interfere = interfere
    site.assert_restored()
    assert not faults


def test_a_sweep_at_google_deletes_only_old_versions(lab):
    provider, site = start(lab, is_google=True)
    assert len(provider.entries("scs-1/owner")) > 1
    site.restart()
    wait_for(
        "the sweep", lambda: [one.is_live for one in provider.entries("scs-1/owner")] == [True]
    )
    site.add()
    assert_all(lab, site.cluster, site.stored)


def test_a_picture_is_uploaded_during_a_sweep_that_skips_locked_versions(lab):
    provider, site = start(lab, retention_days=14)
    claim = provider.entries("scs-1/owner")[-1].body
    old = [provider.put("scs-1/owner", claim) for _ in range(3000)]
    provider.pass_days(15)
    young = [provider.put("scs-1/owner", claim) for _ in range(100)]
    is_slow = True
    provider.interfere = lambda call: time.sleep(0.2 * is_slow * (call.method == "DELETE"))
    provider.calls.clear()
    site.restart()
    wait_for("the sweep", lambda: old[0] not in provider.entries())
    site.add()
    assert old[-1] in provider.entries(), "the upload has waited for the sweep"
    is_slow = False
    wait_for("the end of the sweep", lambda: old[-1] not in provider.entries(), lasting=2)
    asked = {call.query.get("versionId") for call in provider.calls if call.method == "DELETE"}
    assert asked.isdisjoint(f"v+/{one.number}" for one in young)


@pytest.mark.parametrize(("retention_days", "days"), [(None, 15), (14, 30), (30, 46)])
def test_the_first_receipt_names_a_day_after_the_end_of_the_locks(lab, retention_days, days):
    _, site = start(lab, retention_days=retention_days)
    wait_for(
        "the rules", lambda: all(one["bucket"]["lock_is_known"] for one in slaves(site.cluster))
    )
    site.cluster.command("rm", "--erase", min(site.stored))
    [erasure] = wait_for(
        "the receipt",
        lambda: site.cluster.command("admin", "erasure"),
        until=lambda lines: lines[0]["receipt"],
    )
    due = erasure["due_at_milliseconds"] / 1000
    assert round((due - time.time()) / DAY) == days and f"by {day(due)}" in erasure["receipt"]
    assert ("Object Lock" in erasure["receipt"]) == bool(retention_days)


def test_a_denied_deletion_after_the_end_of_a_lock_holds_the_erasure(lab):
    provider, site = start(lab, NO_DELAY, retention_days=1)
    earlier = provider.entries(SHADOWS)
    image = site.add()
    shadows = set(provider.entries(SHADOWS)) - set(earlier)
    provider.pass_days(10)
    provider.interfere = lambda call: (
        refusal(403, "AccessDenied") if call.method == "DELETE" else None
    )
    site.cluster.command("rm", "--erase", image)
    site.cluster.command("admin", "acknowledge")
    site.wait_for_slave("the refusal", lambda bucket: "DeleteObjectVersion" in bucket["problem"])
    assert site.status()[0] == 1
    assert site.cluster.command("admin", "erasure")[0]["state"] != "finished"
    provider.interfere = lambda call: None
    receipt = finish_erasures(site.cluster)
    assert shadows and shadows.isdisjoint(provider.entries())
    assert all(end >= day(time.time()) for end in re.findall(r"until (\d\S{9})", receipt))


def test_all_segments_are_locked_or_the_status_fails(lab):
    provider, site = start(lab, retention_days=0)
    early = provider.entries(r"scs-1/[^/]*\.segment")

    def short():
        return [one for one in early if one.locked_until < time.time() + 13 * DAY]

    provider.retention_days = 14
    provider.interfere = lambda call: (
        refusal(403, "AccessDenied")
        if "retention" in call.query and call.key == early[0].key
        else None
    )
    site.restart()
    line = site.wait_for_slave("the failure", lambda bucket: bucket["locking_fails"])
    assert short() == early[:1] and line["bucket"]["unlocked_bytes"] == len(early[0].body)
    code, text = site.status()
    assert code == 1 and "s3:PutObjectRetention" in text and "bucket unlocked" in text
    provider.interfere = lambda call: None
    provider.shows_retentions = False
    provider.pass_days(5)
    site.restart()
    wait_for("the locks", short, until=is_empty)

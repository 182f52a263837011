"""The audit outlives the site, and a full disk of the key server locks nobody out."""

import shutil
import time

import pytest
from cryptography import x509

from cluster.lab.archive.test_disks import full, move_to_own_disk
from cluster.lab.harness import kill, noise_png, wait_for


def read_as_anna(lab, cluster, purpose):
    """Stores a file, and lets a new reader fetch it. Returns the file's id."""
    file = cluster.command("upload", noise_png(lab.folder() / "scan.png"))[0]["file_id"]
    anna = cluster.admit(f"anna-{purpose}", "reader")
    cluster.command("get", file, "-o", lab.folder() / "copy", "--purpose", purpose, config=anna)
    return file


def entries(cluster, *options):
    return [line for line in cluster.command("admin", "audit", *options) if line["type"] == "entry"]


def wait_until_kept(cluster):
    """Waits until the slaves have all entries so far, and returns these."""
    before = entries(cluster)
    needed = {entry["node"].rsplit("/", 1)[1]: entry["time_milliseconds"] for entry in before}

    def is_kept():
        lines = cluster.command("admin", "audit", "verify", check=False)
        kept = {
            line["node"]: line.get("until_milliseconds") for line in lines if "kept_entries" in line
        }
        return all(kept.get(node, 0) >= time for node, time in needed.items())

    wait_for("the audit on the slaves", is_kept, pause=1)
    return before


def lose_all_but_the_slaves(cluster, *options):
    cluster.dev("down")
    for node in (cluster.folder / "state").iterdir():
        if node.name.startswith(("mcs", "kce")):
            shutil.rmtree(node)
        elif not node.name.startswith("scs"):
            shutil.rmtree(node / "audit", ignore_errors=True)
    for tips in cluster.folder.rglob("audit-tips"):
        shutil.rmtree(tips)
    config = cluster.folder / "config"
    cluster.sfmedir(
        *("restore", *sorted(cluster.folder.glob("state/scs-*")), "--key", cluster.sheet),
        *("--kce", config / "kce-1.toml", "--master", config / "mcs-1.toml", *options),
    )
    cluster.up(check=False)


@pytest.mark.short
def test_a_restore_returns_the_audit_and_verify_names_the_gaps(lab):
    cluster = lab.cluster("--masters", 1, "--slaves", 3)
    file = read_as_anna(lab, cluster, "curiosity")
    before = wait_until_kept(cluster)
    assert entries(cluster)[: len(before)] == before
    lose_all_but_the_slaves(cluster)

    after = entries(cluster, "--since", "2020-01-01")
    assert [entry for entry in before if entry not in after] == []
    readings = [
        entry for entry in entries(cluster, "--id", file) if entry["purpose"] == "curiosity"
    ]
    assert {entry["node"].rsplit("/", 1)[1] for entry in readings} >= {"mu-1"}
    for path in cluster.folder.glob("state/[sm]cs-*/**/*"):
        if path.is_file() and path.parent.name != "audit":
            assert b"curiosity" not in path.read_bytes(), path

    code, lines, _ = cluster.attempt("admin", "audit", "verify")
    gaps = {line["node"] for line in lines if line["type"] == "gap"}
    assert code == 1
    assert {"kce-1", "mcs-1"} <= gaps and not any(node.startswith("scs") for node in gaps)
    cluster.command("admin", "audit", "verify", "--accept-gaps")
    lines = cluster.command("admin", "audit", "verify")
    assert {line["node"] for line in lines if line["type"] == "gap"} == gaps


def test_the_audit_outlasts_new_keys_an_erasure_and_a_return_to_an_earlier_time(lab):
    cluster = lab.cluster("--masters", 1, "--slaves", 3)
    file = read_as_anna(lab, cluster, "first")
    wait_until_kept(cluster)
    cluster.command("rm", "--erase", file)
    cluster.command("admin", "keys", "rotate", "threshold")
    cluster.command("admin", "keys", "rewrap")
    wait_for(
        "the retirement",
        lambda: cluster.attempt("admin", "keys", "retire", "threshold", 1)[0] == 0,
        pause=1,
    )
    wait_until_kept(cluster)
    moment = int(time.time() * 1000)
    read_as_anna(lab, cluster, "later")
    before = wait_until_kept(cluster)
    lose_all_but_the_slaves(cluster, "--before", moment)

    assert cluster.command("ls", check=False)[-1].get("files", 0) == 0
    after = entries(cluster)
    assert [entry for entry in before if entry not in after] == []
    assert {"first", "later"} <= {entry["purpose"] for entry in after}


def test_an_idle_cluster_writes_nothing_to_the_slaves(lab):
    cluster = lab.cluster("--masters", 1, "--slaves", 3)
    read_as_anna(lab, cluster, "curiosity")
    wait_until_kept(cluster)

    def sizes():
        segments = cluster.folder.glob("state/scs-*/segments/journal/*.segment")
        return {path: path.stat().st_size for path in segments}

    def stays_the_same():
        before = sizes()
        # The user's daemon samples an object every 30 s, which the master records.
        time.sleep(40)
        return before and sizes() == before

    assert any(stays_the_same() for _ in range(3))


def test_people_log_in_a_day_after_the_key_servers_disk_has_filled(lab, set_date):
    set_date(-1.5 / 365)
    cluster = lab.cluster("--masters", 1, "--slaves", 3)
    anna = cluster.admit("anna", "reader")
    cluster.command("login", config=anna)
    cluster.dev("down")
    folder = cluster.folder / "state/kce-1"
    move_to_own_disk(lab, folder)
    set_date(0)
    store = (folder / "key-store").read_bytes()
    with full(folder):
        cluster.up(check=False)
        cluster.command("login", config=anna)
        assert cluster.attempt("ls", config=anna)[0] == 0
        # These entries need more room than the journal's last page has.
        for _ in range(30):
            cluster.command("admin", "member", "list")
        cluster.dev("up", "--restart", "kce-1", "--wait", 5, check=False)
        recorded = entries(cluster)
        assert sum(entry["action"] == "listed members" for entry in recorded) >= 30
        assert any(entry["action"] == "renewed" and "anna" in entry["detail"] for entry in recorded)
        code, lines, _ = cluster.attempt("status")
        assert code == 1 and "is full" in str(lines)
        assert (folder / "key-store").read_bytes() == store
    cluster.wait_until_working()
    cluster.command("admin", "audit", "verify")


def test_long_certificates_are_renewed_for_30_days_while_the_key_servers_disk_is_full(
    lab, set_date
):
    set_date(-70.5 / 365)
    cluster = lab.cluster("--masters", 1, "--slaves", 3, kce="certificate_days = 90")
    cluster.dev("down")
    folder = cluster.folder / "state/kce-1"
    move_to_own_disk(lab, folder)
    set_date(0)

    def days_left():
        text = (cluster.folder / "state/mo-1/identity/certificate.pem").read_bytes()
        end = x509.load_pem_x509_certificate(text).not_valid_after_utc
        return round((end.timestamp() - time.time()) / 86_400)

    assert days_left() == 20
    with full(folder):
        cluster.up(check=False)
        assert wait_for("the renewal", days_left, until=lambda days: days != 20) == 30


def test_verify_names_a_daemon_that_lost_its_disk_after_a_stop_and_a_start(lab):
    cluster = lab.cluster("--masters", 1, "--slaves", 3)
    read_as_anna(lab, cluster, "first")
    wait_until_kept(cluster)
    cluster.dev("down")
    # Entries of a start without the key server never reach the slaves.
    user = lab.daemon("sfmedir-mu", cluster.folder / "config/mu-1.toml")
    kill(user)
    shutil.rmtree(cluster.folder / "state/mu-1/audit")
    for tips in cluster.folder.rglob("audit-tips"):
        shutil.rmtree(tips)
    cluster.up()
    wait_until_kept(cluster)
    code, lines, _ = cluster.attempt("admin", "audit", "verify")
    gaps = {line["node"]: line["problem"] for line in lines if line["type"] == "gap"}
    assert code == 1 and list(gaps) == ["mu-1"] and "may have run again" in gaps["mu-1"]

"""The cache and a site without its masters: `make check WHAT=viewing`."""

import os
import shutil
import signal
import time

import pytest
import sfmedir
from playwright.sync_api import expect

from cluster.lab.dicom.objects import encoded, patient, scan
from cluster.lab.dicom.sites import Archive, Sites
from cluster.lab.dicom.web import http
from cluster.lab.harness import PROGRAMS, in_background, run, timed, wait_for
from cluster.lab.page.hospital import settle
from cluster.lab.viewing.viewer import frame, open_series, view
from cluster.lab.viewing.wan import Wan


def series(count=12):
    same = patient() | {"ImageOrientationPatient": [1, 0, 0, 0, 1, 0]}
    return [scan(InstanceNumber=number, ImagePositionPatient=[0, 0, number], **same)
            for number in range(1, count + 1)]


def cached(sites):
    return list(sites.cluster.folder.glob("state/mu-1/cache/*/*"))


@pytest.mark.short
def test_the_cache_has_nothing_plain_and_follows_each_change(lab):
    # The folder must not change while it is read and copied.
    sites = Sites(lab, mu="arrival_bytes = 0")
    slices = series()
    ids = sites.upload(slices)
    client = http(*sites.home)
    open_series(client, slices)
    view(client, slices)
    client.get(f"studies/{slices[0].StudyInstanceUID}/thumbnail").raise_for_status()
    kept = b"".join(path.read_bytes() + bytes(path) for path in cached(sites))
    assert len(cached(sites)) > len(slices)
    for text in ("Erika", "JFIF", slices[0].PatientID, slices[0].StudyInstanceUID):
        assert text.encode() not in kept
    assert not any(one.PixelData[4000:4016] in kept for one in slices)

    old = shutil.copytree(cached(sites)[0].parents[1], lab.folder() / "old")
    shutil.rmtree(folder := cached(sites)[0].parents[1])
    view(client, slices)
    sites.cluster.command("rm", ids[3])
    assert [frame(client, one).status_code for one in slices[2:5]] == [200, 404, 200]
    sites.cluster.command("admin", "study", "withhold", "--patient", slices[0].PatientID)
    assert frame(client, slices[0]).status_code == 404
    wait_for("an empty cache", lambda: not cached(sites))
    shutil.copytree(old, folder, dirs_exist_ok=True)
    sites.cluster.dev("up", "--restart", "mu-1")
    assert frame(client, slices[0]).status_code == 404
    wait_for("the removal of the old copy", lambda: not cached(sites))


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root, to mount a small disk")
def test_full_disks_under_cache_and_index_cost_only_time(lab):
    sites = Sites(lab)
    folders = [sites.cluster.folder / "state/mu-1" / name for name in ("cache", "index")]
    for folder in folders:
        folder.mkdir(exist_ok=True)
        run("mount", "-t", "tmpfs", "-o", "size=1g,mode=700", "none", folder)
        lab.callback(run, "umount", "--lazy", folder)
    sites.cluster.dev("up", "--restart", "mu-1")
    client = http(*sites.home)
    early, late = series(), series()
    ids = sites.upload(early)
    view(client, early)
    assert cached(sites)
    for folder in folders:
        run("mount", "-o", f"remount,size={max(4096, shutil.disk_usage(folder).used)}", folder)
    ids += sites.upload(late)
    view(client, early + late)
    sites.cluster.command("rm", "--erase", "--wait", ids[0])
    sites.cluster.dev("up", "--restart", "mu-1", "--wait", 10, check=False)
    assert frame(client, early[0]).status_code == 404
    view(client, early[1:] + late)
    assert len(sites.python.cases()) == 2 and sites.run("query", ids[-1])[0] == 0


def test_another_site_is_audited_and_loses_its_cache_with_the_grant(lab):
    sites = Sites(lab)
    ids = sites.share(series())
    root, token = sites.away
    client = http(root.replace("/dicomweb", "/api"), token)
    wait_for("the case", lambda: client.get(f"cases/{ids[0]}").is_success)
    for file in ids:
        client.get(f"files/{file}/values").raise_for_status()

    def reports():
        lines = sites.cluster.command("admin", "audit", "--id", ids[-1])
        return [line for line in lines if "from the cache" in line.get("detail", "")]

    wait_for("the master's entry", reports)
    assert "nora" in reports()[0]["person"]
    sites.cluster.command("admin", "grant", "withdraw", "research", "north")
    seconds, _ = timed(wait_for, "the refusal",
                       lambda: client.get(f"files/{ids[0]}/values").status_code == 404)
    print(f"  a cached slice is refused {seconds:.1f} s after the end of its grant")
    assert seconds < 5
    wait_for("an empty cache", lambda: not list(sites.cluster.folder.glob("members/*/cache/*/*")))


def test_a_slow_master_and_a_short_cut_cause_no_stale_answer_and_no_failure(lab):
    sites = Sites(lab, mu="arrival_bytes = 0")
    link = Wan(lab, sites.cluster).hospital
    slices = series()
    ids = sites.upload(slices)

    def is_stale():
        return any(line.get("as_of_milliseconds") for line in sites.cluster.command("ls"))

    master = sites.cluster.pid("mcs-1")
    lab.callback(os.kill, master, signal.SIGCONT)
    os.kill(master, signal.SIGSTOP)
    listing = in_background(is_stale)
    time.sleep(1.8)
    os.kill(master, signal.SIGCONT)
    assert not listing.result(60)

    link.drop_packets()
    download = in_background(sites.get, ids[3])
    assert is_stale()
    link.drop_packets(False)
    assert download.result(60) == encoded(slices[3])
    assert not is_stale()


def test_a_site_works_while_its_link_is_down(lab, chromium, options):
    sites = Sites(lab, mu="arrival_bytes = 0")
    link = Wan(lab, sites.cluster).hospital
    seen, unseen, sent = series(), series(), series()
    ids = sites.upload(seen + unseen)
    pacs = Archive(lab, sites.gateway)
    client = http(*sites.home)
    open_series(client, seen)
    view(client, seen)
    short = sites.cluster.command("ls")[0]["series_id"][:12]
    link.drop_packets()
    seconds, (_, lines, _) = timed(sites.run, "ls")
    print(f"  the first list after the cut takes {seconds:.1f} s")
    assert seconds < 2
    assert lines[-1]["series"] == 2 and lines[-1]["omitted_files"] == len(unseen)
    assert set(pacs.send(sent)) == {0}
    sites.cluster.dev("up", "--restart", "mu-1", "--wait", 10, check=False)
    wait_for("a list after the restart", lambda: sites.run("ls")[0] == 0)
    # A download outwaits a short cut.
    assert sites.run("get", ids[-1], "-o", lab.root / "unseen")[0] == 69
    wait_for("the owner's outage", lambda: "no leading master" in sites.run(
        "label", ids[0], "a=b", "--timeout", 2)[2])

    [query] = sites.write([unseen[1]])
    for works, *words in [
        (True, "ls"), (True, "ls", "--max-age", 3600), (True, "query", query),
        (True, "query", ids[0][:12]), (True, "get", ids[0][:12], "-o", lab.root / "seen"),
        (True, "ls", short), (True, "get", seen[0].StudyInstanceUID, "--out", lab.root / "study"),
        (False, "get", ids[-1], "-o", lab.root / "unseen"), (False, "upload", query),
        (False, "label", ids[0], "a=b"), (False, "export", lab.root / "out", "--all"),
        (False, "query", query, "--by-code"), (False, "lists"),
    ]:
        seconds, done = timed(lambda: run(
            PROGRAMS / "sfmedir", *words, "--config", sites.cluster.config, check=False))
        code, messages = done.returncode, done.stderr
        print(f"  {words[0]}: exit code {code} after {seconds:.1f} s: {messages.strip()}")
        assert (code == 0) == works and seconds < 2, messages
        assert ("as they were at" if works else "no leading master") in messages
    assert (lab.root / "seen").read_bytes() == encoded(seen[0])
    seconds, (code, _, _) = timed(sites.run, "status")
    print(f"  status: exit code {code} after {seconds:.1f} s")
    assert code == 1 and seconds < 2

    open_series(client, seen)
    view(client, seen)
    assert frame(client, unseen[0]).json()["reason"] == "MastersUnreachable"
    assert "as they were at" in client.get("studies").headers["Warning"]
    with pytest.warns(RuntimeWarning, match="link"):
        assert len(sfmedir.connect(*sites.home).cases()) == 2
    page = chromium().new_page()
    page.goto(sites.cluster.command("login", "--browser")[0]["link"])
    expect(page.locator("#outage")).to_contain_text("as of")
    settle(page)
    page.screenshot(path=options.out / "link-down.png")

    link.drop_packets(False)
    sites.cluster.wait_until_working()
    wait_for("the gateway's series", lambda: sites.cluster.command("ls")[-1]["files"] == 36)
    view(client, unseen + sent)
    page.reload()
    expect(page.locator(".card")).to_have_count(3)
    expect(page.locator("#outage")).to_be_hidden()

"""Large and broken uploads, slow clients, and daemons that restart."""

import hashlib
import re
import socket
import ssl
import time

import httpx
import pytest
from playwright.sync_api import expect

from cluster.lab.harness import (
    COMMAND_SECONDS,
    in_background,
    kill,
    peak_mebibytes,
    timed,
    wait_for,
)
from cluster.lab.page.hospital import drop, press, search_with, write_ct


@pytest.mark.timeout(1800)
def test_a_dropped_folder_is_stored_although_the_owner_restarts(new_hospital):
    """2,000 files are dropped. The owner's daemon is killed meanwhile."""
    # As results of searches, these tiny slices would flatter the figures of other tests.
    hospital = new_hospital()
    top = hospital.folder / "dropped"
    for number in range(2000):
        path = write_ct(top / f"{number // 200}/{number}.dcm", 100 + number // 200, number, side=32)
        if number % 100 == 7:
            path.write_bytes(b"no image" if number % 200 == 7 else b"\x89PNG\r\n\x1a\n" + bytes(99))
    page, began = hospital.page(), time.monotonic()
    drop(page, top)
    press(page, "Store")
    expect(page.locator(".summary")).to_contain_text(re.compile(r"^\d{3} stored"))
    page.screenshot(path=hospital.options.out / "upload-1600.png")
    hospital.cluster.dev("down", "--kill", "mo-1")
    hospital.cluster.dev("up", "--restart", "mo-1")
    expect(page.get_by_role("button", name="Done")).to_be_visible(timeout=900_000)
    summary = page.locator(".summary").inner_text()
    print(f"  {summary}, in {time.monotonic() - began:.0f} s")
    assert summary.endswith("20 failed")
    assert page.locator(".outcomes p").count() == 2000
    assert hospital.db.cases(patient=[f"CT-{100 + at}" for at in range(10)]).files.sum() == 1980


@pytest.mark.short
def test_broken_and_slow_clients_store_nothing_and_block_nobody(hospital):
    token, address = hospital.token(), httpx.URL(hospital.url)
    tls = ssl.create_default_context()

    def connect(head):
        client = socket.create_connection((address.host, address.port), timeout=120)
        if address.scheme == "https":
            client = tls.wrap_socket(client, server_hostname=address.host)
        client.sendall(head)
        return client

    def upload(size):
        return (f"POST /api/files?name=cut.dcm HTTP/1.1\r\nHost: a\r\nContent-Length: {size}\r\n"
                f"Authorization: Bearer {token}\r\n\r\n").encode()

    file = write_ct(hospital.folder / "cut.dcm", 92, 0).read_bytes()
    connect(upload(len(file)) + file[:-1]).close()
    assert hospital.db.cases(patient="CT-92").empty
    with connect(upload(1 << 41) + file) as client:
        assert client.recv(12) == b"HTTP/1.1 413"
    slow = [connect(b"GET /api/cases HTTP/1.1\r\nHost:") for _ in range(800)]
    slow += [connect(upload(len(file)) + file[:99]) for _ in range(8)]
    began = time.monotonic()
    assert hospital.db.upload(hospital.folder / "cut.dcm").outcome[0] == "stored"
    print(f"  an upload beside {len(slow)} slow clients: {time.monotonic() - began:.2f} s")
    for client in slow:
        client.close()


def test_searches_outlast_restarts_and_an_absent_daemon_is_reported(new_hospital):
    # The shared hospital has no second master that could take over.
    hospital = new_hospital("--encoder", "none")
    query, cluster = hospital.query, hospital.cluster
    page = hospital.page()
    search_with(page, query)
    leader = cluster.command("node", "list")[-1]["leader"]
    for node in [leader, "mu-1", "web-1"]:
        searches = in_background(hospital.db.search, [query] * 40, k=3)
        with page.expect_request("**/api/search?*"):
            page.locator("#chip-any_kind-true").click()
        cluster.dev("down", "--kill", node)
        cluster.dev("up", "--restart", node)
        expect(page.locator(".strip .card").first).to_be_visible()
        assert len(searches.result(COMMAND_SECONDS)) == 120
    cluster.dev("down", "--kill", "mu-1")
    page.get_by_role("link", name="Library").click()
    expect(page.locator("[role=alert]")).to_contain_text("does not answer")
    page.screenshot(path=hospital.options.out / "library-without-daemon-1600.png")
    cluster.dev("up", "--restart", "mu-1")
    press(page, "Try again")
    expect(page.locator(".card").first).to_be_visible()


def test_a_large_file_needs_little_memory_in_the_web_server(hospital):
    """A file of 400 MB goes in, out, and out again in a ZIP file."""
    cluster, db = hospital.cluster, hospital.db
    frames = 400_000_000 // (2 * 512 * 512) + 1
    one = write_ct(hospital.folder / "large.dcm", 93, 0, side=512).read_bytes()[-2 * 512 * 512:]
    path = write_ct(
        hospital.folder / "large.dcm", 93, 0, side=512, NumberOfFrames=frames,
        PixelData=one * frames)
    cluster.dev("up", "--restart", "web-1")

    def peak():
        return peak_mebibytes(cluster.pid("web-1"))

    before, stored, digest = peak(), db.upload(path), hashlib.sha256()
    assert stored.outcome[0] == "stored", stored.detail[0]
    with hospital.session().stream("GET", f"files/{stored.id[0]}") as response:
        for piece in response.iter_bytes():
            digest.update(piece)
    assert db.export(stored, hospital.folder / "large").sha256[0] == digest.hexdigest()
    assert digest.digest() == hashlib.sha256(path.read_bytes()).digest()
    print(f"  {path.stat().st_size / 1e6:.0f} MB, three times: the peak of resident memory rose "
          f"from {before:.1f} to {peak():.1f} MiB")
    assert peak() <= 64
    cluster.command("rm", stored.id[0])


def test_the_status_names_a_dead_login_provider(new_hospital):
    hospital = new_hospital()
    provider, cluster = hospital.provider, hospital.cluster
    cluster.wait_until_working()
    kill(provider.process)
    seconds, (_, lines, _) = timed(
        wait_for, "a failing status", lambda: cluster.attempt("status"),
        until=lambda done: done[0], pause=1)
    assert any(line.get("node") == "web-1" and "provider" in str(line) for line in lines), lines
    print(f"  the status names the provider after {seconds:.0f} s")


def test_a_replaced_version_is_counted_and_named_first(new_hospital):
    hospital = new_hospital()
    old = write_ct(hospital.folder / "again/2.dcm", 1, 1, SOPInstanceUID="2.25.7", Laterality="L")
    new = write_ct(hospital.folder / "new.dcm", 1, 1, SOPInstanceUID="2.25.7", Laterality="R")
    for path in (old, new):
        hospital.cluster.command("upload", path)
    write_ct(old.with_name("1-other.dcm"), 1, 2)
    page = hospital.page()
    drop(page, old.parent)
    press(page, "Store")
    expect(page.locator(".summary")).to_contain_text(re.compile("^1 stored.*1 dropped$"))
    expect(page.locator(".outcomes p").first).to_contain_text("a correction has replaced")
    page.screenshot(path=hospital.options.out / "upload-dropped.png")

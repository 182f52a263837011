"""Busy and broken servers, behind nginx."""

import concurrent.futures
import os
import signal

import httpx
import pytest

from cluster.lab.dicom.objects import patient, picture, scan, tiny_series
from cluster.lab.dicom.sites import Sites
from cluster.lab.dicom.web import http, path
from cluster.lab.harness import COMMAND_SECONDS, in_background, wait_for
from cluster.lab.harness.nginx import start_nginx


@pytest.mark.parametrize("without", [
    pytest.param("", id="shipped"),
    pytest.param("proxy_http_version 1.1;", id="HTTP 1.0", marks=pytest.mark.short)])
def test_a_broken_download_looks_broken_and_python_outlasts_a_restart(lab, trusted_tls, without):
    # The study must not fit into the buffers of the sockets. Black pixels are cheap to store.
    sites, same, pixels = Sites(lab), patient(), picture(512) * 0
    start_nginx(lab, sites.cluster, *trusted_tls, without)
    sites.upload([scan(pixels, **same, InstanceNumber=number) for number in range(80)])
    client, study = http(*sites.home), f"studies/{same['StudyInstanceUID']}"
    db = sites.python
    for node in ("mu-1", "web-1"):
        assert client.get(study).content.count(b"Content-Type: application/dicom") == 80
        with client.stream("GET", study) as answer:
            sites.cluster.dev("down", "--kill", node)
            with pytest.raises(httpx.TransportError):
                answer.read()
        listing = in_background(db.cases)
        sites.cluster.dev("up", "--restart", node)
        assert list(listing.result(COMMAND_SECONDS).files) == [80]


@pytest.mark.short
def test_the_server_queues_before_it_refuses(sites):
    sites.upload(slices := tiny_series(2))
    root, token = sites.home
    client = httpx.Client(base_url=root, headers={"Authorization": f"Bearer {token}"},
                          limits=httpx.Limits(max_keepalive_connections=0), trust_env=False,
                          timeout=COMMAND_SECONDS)
    url = f"{path(slices[0])}/frames/1"
    client.get(url).raise_for_status()
    user = sites.cluster.pid("mu-1")
    with concurrent.futures.ThreadPoolExecutor(257) as pool:
        os.kill(user, signal.SIGSTOP)
        try:
            answers = [pool.submit(client.get, url) for _ in range(257)]
            wait_for("a full queue", lambda: any(answer.done() for answer in answers))
        finally:
            os.kill(user, signal.SIGCONT)
    assert sorted(answer.result().status_code for answer in answers) == [200] * 256 + [429]

"""Installs the chart as its guide says, and drains and upgrades it under load.

`make check WHAT=kubernetes` runs it inside cluster.sh.
"""

import contextlib
import json
import os
import select
import shutil
import socket
import socketserver
import ssl
import threading
import time
from pathlib import Path

import httpx
import pytest
import sfmedir

from cluster.lab.harness import COMMAND_SECONDS, ROOT, join, noise_png, run, wait_for
from cluster.lab.machines.guide import script

HOST = "localhost"
URL = f"https://{HOST}:7480"
ROLES = "kce voter scs mo mu web gateway coordinator operator".split()
# The roles that the guide leaves out.
MORE_ROLES = {
    "coordinator": {"replicas": 1},
    "gateway": {"replicas": 2, "serviceType": "ClusterIP",
                "tables": '[[senders]]\ntitle = "CT"\nfrom = ["10.96.0.1"]'},
}


def shell(text):
    return run("bash", "-euo", "pipefail", "-c", text, seconds=1500).stdout


def timed(text, commands):
    began = time.monotonic()
    shell(commands)
    shell("kubectl wait --for=condition=Ready --timeout=10m pods --all")
    count = len(shell("kubectl get pods --no-headers").splitlines())
    print(f"  {text}: {count} pods are ready after {time.monotonic() - began:.0f} s",
          flush=True)


@pytest.fixture
def chart(request, lab, monkeypatch):
    """Works in a copy of the chart. After a failure, prints the state of the pods."""
    # The test drains all nodes, so it must never use the developer's own cluster.
    if "SFMEDIR_TEST_KUBECONFIG" not in os.environ:
        pytest.skip("needs the Kubernetes that 'make check WHAT=kubernetes' starts")
    monkeypatch.setenv("KUBECONFIG", os.environ["SFMEDIR_TEST_KUBECONFIG"])
    monkeypatch.setenv("IMAGE", "localhost/sfmedir-check")
    monkeypatch.setenv("URL", URL)
    monkeypatch.chdir(shutil.copytree(ROOT / "cluster/helm", lab.folder() / "chart"))
    failures = request.session.testsfailed
    yield
    if request.session.testsfailed > failures:
        run("sh", "-c",
            "kubectl get pods -o wide; kubectl get events --field-selector type=Warning | tail;"
            "kubectl logs --selector app=sfmedir --all-containers --prefix --tail 5",
            stdout=None, check=False)


class WebService(socketserver.BaseRequestHandler):
    """Passes a connection to a ready pod of the service `web`, as kube-proxy would."""

    def handle(self):
        slices = json.loads(shell(
            "kubectl get endpointslices --selector kubernetes.io/service-name=web --output json"))
        ready = [one["addresses"][0] for part in slices["items"] for one in part["endpoints"]
                 if one["conditions"]["ready"]]
        with contextlib.suppress(OSError), socket.create_connection((ready[0], 7480)) as pod:
            other = {pod: self.request, self.request: pod}
            while piece := (source := select.select(other, [], [])[0][0]).recv(1 << 16):
                other[source].sendall(piece)


def install():
    shell(f"""openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=web \\
        -addext subjectAltName=DNS:{HOST} -keyout web.key -out web.crt
        helm lint . --strict --set image.repository=$IMAGE,web.url=$URL""")
    # These nodes cannot limit memory.
    values = {role: MORE_ROLES.get(role, {}) | {"memory": ["64Mi"]} for role in ROLES}
    Path("../roles.json").write_text(json.dumps(values))
    commands = script(ROOT / "docs/operate/kubernetes.md", "## Install")
    timed("helm install", commands.replace("helm install", "helm install --values ../roles.json"))


def connect():
    link = json.loads(shell("kubectl exec operator-1 -- sfmedir login --browser --json"))["link"]
    trust = ssl.create_default_context(cafile="web.crt")
    with httpx.Client(base_url=f"{URL}/api/", verify=trust, timeout=60) as client:
        def post(path, secret, **options):
            reply = client.post(path, headers={"Authorization": f"Bearer {secret}"}, **options)
            return reply.raise_for_status().json()["token"]

        wish = {"name": "check", "roles": ["reader", "uploader"], "days": 1}
        token = post("tokens", post("session", link.split("/#login/")[1]), json=wish)
    return sfmedir.connect(URL, token, authority="web.crt")


class Load(threading.Thread):
    """Stores a picture, finds it and fetches it, again and again, with the Python package."""

    def __init__(self, archive, folder):
        super().__init__(daemon=True)
        self.archive, self.folder, self.stopping = archive, folder, threading.Event()
        self.seconds, self.failures, self.stored = [], [], {}

    def call(self, work):
        began = time.monotonic()
        try:
            work()
        except Exception as problem:
            self.failures.append(problem)
            print(f"  a call has failed: {problem!r}", flush=True)
        self.seconds.append(time.monotonic() - began)

    def store(self, path):
        row = self.archive.upload(path).iloc[0]
        assert row["outcome"] in ("stored", "already_stored"), f"upload: {row['detail']}"
        self.stored[path] = row["id"]

    def find(self, path):
        found = self.archive.search(path, k=1)
        assert list(found["file_id"]) == [self.stored[path]], f"search: {found.attrs}"

    def fetch(self, path):
        folder = path.with_suffix("")
        shutil.rmtree(folder, ignore_errors=True)
        [name] = self.archive.export(self.stored[path], folder)["path"]
        assert (folder / name).read_bytes() == path.read_bytes(), "the file has changed"

    def run(self):
        while not self.stopping.wait(1):
            path = noise_png(self.folder / f"{len(self.seconds)}.png")
            for work in (self.store, self.find, self.fetch):
                self.call(lambda work=work: work(path))


@pytest.mark.timeout(3 * 3600)
def test_no_call_fails_while_nodes_are_drained_and_the_chart_is_upgraded(lab, chart):
    install()
    service = socketserver.ThreadingTCPServer(("127.0.0.1", 7480), WebService)
    service.daemon_threads = True
    threading.Thread(target=service.serve_forever, daemon=True).start()
    lab.callback(service.shutdown)
    load = Load(connect(), lab.folder())
    lab.callback(load.stopping.set)
    load.start()
    wait_for("the first picture", lambda: len(load.seconds) >= 3)
    assert not load.failures, "the first picture is not stored or found"
    for node in shell("kubectl get nodes --output name").split():
        timed(f"drain of {node}", f"kubectl drain {node} --timeout 10m; kubectl uncordon {node}")
        print(f"  the longest call so far: {max(load.seconds):.1f} s")
    longest_in_drains = max(load.seconds)
    before = set(shell("kubectl get pods --output 'jsonpath={..metadata.uid}'").split())
    timed("helm upgrade", "helm upgrade sfmedir . --wait --timeout 20m --reset-then-reuse-values "
                          "--set image.tag=next")
    after = shell("kubectl get pods --output 'jsonpath={..metadata.uid}'").split()
    assert before.isdisjoint(after), "the upgrade has left a pod out"
    load.stopping.set()
    join("the load", load, COMMAND_SECONDS)
    for path in load.stored:
        load.fetch(path)
    shell("kubectl exec operator-1 -- sfmedir status --wait 120")
    shell("test -s recovery-sheet.txt")
    for pod in "voter-1", "mo-1", "mu-1":
        assert not shell(f"kubectl exec {pod} -- find /var/lib/sfmedir -name seal.key "
                         "-o -name keys.sealed"), f"{pod} has keys on its volume"
    print(f"  {len(load.seconds)} calls, {len(load.failures)} failed; "
          f"{sum(seconds > 5 for seconds in load.seconds)} waited more than 5 s, "
          f"the longest {max(load.seconds):.0f} s")
    assert load.failures == [] and longest_in_drains <= 5

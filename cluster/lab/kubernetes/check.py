#!/usr/bin/env python3
"""Installs the chart as its README says, and drains and upgrades it under load.

`make check WHAT=kubernetes` runs it inside cluster.sh. The argument is an empty folder.
"""

import json
import os
import shutil
import ssl
import subprocess
import sys
import threading
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
sys.path[1:1] = [str(ROOT / part) for part in ("cluster/lab", "cluster/machines", "Clients/python")]

import httpx  # noqa: E402
import sfmedir  # noqa: E402
from checks import noise_png, require, wait_for  # noqa: E402
from steps import script  # noqa: E402

HOST = "web-1.sfmedir.sfmedir.svc.cluster.local"
URL = f"https://{HOST}:7480"
ROLES = "kce voter scs mo mu web gateway coordinator operator backup".split()
# The roles that the README leaves out.
MORE_ROLES = {
    "coordinator": {"replicas": 1},
    "gateway": {"replicas": 1, "serviceType": "ClusterIP",
                "tables": '[[senders]]\ntitle = "CT"\nfrom = ["10.96.0.1"]'},
}


def shell(text):
    done = subprocess.run(
        ["bash", "-euo", "pipefail", "-c", text], stdin=subprocess.DEVNULL, capture_output=True,
        text=True, timeout=1500, check=False)
    require(not done.returncode, f"{text}:\n{done.stdout[-2000:]}{done.stderr[-2000:]}")
    return done.stdout


def timed(text, commands):
    began = time.monotonic()
    shell(commands)
    shell("kubectl wait --for=condition=Ready --timeout=10m pods --all")
    count = len(shell("kubectl get pods --no-headers").splitlines())
    print(f"kubernetes: {text}: {count} pods are ready after {time.monotonic() - began:.0f} s",
          flush=True)


def install(folder):
    shutil.copytree(ROOT / "cluster/helm", folder / "chart")
    os.chdir(folder / "chart")
    os.environ.update(IMAGE="localhost/sfmedir-check", URL=URL)
    shell(f"""openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=web \\
        -addext subjectAltName=DNS:{HOST} -keyout web.key -out web.crt
        helm lint . --strict --set image.repository=$IMAGE,web.url=$URL""")
    # These nodes cannot limit memory.
    values = {role: MORE_ROLES.get(role, {}) | {"memory": ["64Mi"]} for role in ROLES}
    Path("../roles.json").write_text(json.dumps(values))
    commands = script(Path("README.md"), "## Install")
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
            print(f"kubernetes: a call has failed: {problem!r}", flush=True)
        self.seconds.append(time.monotonic() - began)

    def store(self, path):
        row = self.archive.upload(path).iloc[0]
        require(row["outcome"] in ("stored", "already_stored"), f"upload: {row['detail']}")
        self.stored[path] = row["id"]

    def find(self, path):
        found = self.archive.search(path, k=1)
        require(list(found["id"]) == [self.stored[path]], f"search: {found.attrs}")

    def fetch(self, path):
        folder = path.with_suffix("")
        shutil.rmtree(folder, ignore_errors=True)
        [name] = self.archive.export(self.stored[path], folder)["path"]
        require((folder / name).read_bytes() == path.read_bytes(), "the file has changed")

    def run(self):
        while not self.stopping.wait(1):
            path = noise_png(self.folder / f"{len(self.seconds)}.png")
            for work in (self.store, self.find, self.fetch):
                self.call(lambda work=work: work(path))


def main(folder):
    install(folder)
    load = Load(connect(), folder)
    load.start()
    wait_for("first picture", lambda: len(load.seconds) >= 3)
    require(not load.failures, "the first picture is not stored or found")
    for node in shell("kubectl get nodes --output name").split():
        timed(f"drain of {node}", f"kubectl drain {node} --timeout 10m; kubectl uncordon {node}")
    before = set(shell("kubectl get pods --output 'jsonpath={..metadata.uid}'").split())
    timed("helm upgrade", "helm upgrade sfmedir . --wait --timeout 20m --reset-then-reuse-values "
                          "--set image.tag=next")
    after = shell("kubectl get pods --output 'jsonpath={..metadata.uid}'").split()
    require(before.isdisjoint(after), "the upgrade has left a pod out")
    load.stopping.set()
    load.join()
    for path in load.stored:
        load.fetch(path)
    shell("kubectl exec operator-1 -- sfmedir status --wait 120")
    require(".backup" in shell("kubectl exec backup-1 -- ls /home/operator/backups"), "no backup")
    print(f"kubernetes: {len(load.seconds)} calls, {len(load.failures)} failed; "
          f"{sum(seconds > 5 for seconds in load.seconds)} waited more than 5 s, "
          f"the longest {max(load.seconds):.0f} s")
    return bool(load.failures)


if __name__ == "__main__":
    try:
        sys.exit(main(Path(sys.argv[1])))
    except Exception:
        subprocess.run(
            "kubectl get pods -o wide; kubectl get events --field-selector type=Warning | tail;"
            "kubectl logs --selector app=sfmedir --all-containers --prefix --tail 5",
            shell=True, check=False)
        raise

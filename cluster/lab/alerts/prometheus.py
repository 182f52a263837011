"""A real Prometheus that scrapes a test cluster and evaluates the shipped rules."""

import http.client
import json
import re
import urllib.parse

import yaml

from cluster.lab.harness import ROOT

FOLDER = ROOT / "cluster/monitoring"
RULES = FOLDER / "sfmedir.rules.yml"
PORT = 9090
METRICS_PORT = 9464
FOR_SECONDS = 3
WINDOW_SECONDS = 20


def shortened_rules():
    """Returns the shipped rules with shorter `for` durations and range windows."""
    rules = yaml.safe_load(RULES.read_text())
    for group in rules["groups"]:
        for rule in group["rules"]:
            rule["expr"] = re.sub(r"\[\d+[mhd]\]", f"[{WINDOW_SECONDS}s]", rule["expr"])
            if "for" in rule:
                rule["for"] = f"{FOR_SECONDS}s"
    return rules


class Prometheus:
    def __init__(self, lab, cluster):
        folder = cluster.folder
        settings = yaml.safe_load((FOLDER / "prometheus.yml").read_text())
        settings["global"] = {"scrape_interval": "1s", "evaluation_interval": "1s"}
        settings["scrape_configs"][0]["static_configs"] = [
            {
                "targets": [f"{cluster.network.addresses[node]}:{METRICS_PORT}"],
                "labels": {"cluster": "test", "role": role, "node": node},
            }
            for node, role in cluster.roles.items()
        ]
        (folder / "prometheus.yml").write_text(yaml.safe_dump(settings))
        (folder / RULES.name).write_text(yaml.safe_dump(shortened_rules()))
        lab.start("prometheus", f"--config.file={folder}/prometheus.yml",
                  f"--storage.tsdb.path={folder}/samples",
                  f"--web.listen-address=127.0.0.1:{PORT}", ready=self.is_ready)

    @staticmethod
    def _get(path):
        connection = http.client.HTTPConnection("127.0.0.1", PORT, timeout=15)
        try:
            connection.request("GET", path)
            reply = connection.getresponse()
            body = reply.read()
        finally:
            connection.close()
        if reply.status != 200:
            raise OSError(f"Prometheus answered {path} with {reply.status}: {body!r}")
        return body

    def is_ready(self):
        try:
            return bool(self._get("/-/ready"))
        except OSError:
            return False

    def series(self, expression):
        """Returns the labels of each series of an expression."""
        body = self._get(f"/api/v1/query?query={urllib.parse.quote(expression)}")
        return [series["metric"] for series in json.loads(body)["data"]["result"]]

    def alerts(self, states=("pending", "firing")):
        """Returns the alerts as "NAME NODE", or as "NAME" if they concern the whole cluster."""
        found = set()
        for alert in json.loads(self._get("/api/v1/alerts"))["data"]["alerts"]:
            labels = alert["labels"]
            if alert["state"] in states:
                node = labels.get("voter") or labels.get("slave") or labels.get("node", "")
                found.add(f"{labels['alertname']} {node}".strip())
        return found

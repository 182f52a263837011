#!/usr/bin/env python3
"""Checks rules, dashboard and runbooks against each other and against the daemons' sources.

Needs promtool (Debian: prometheus) and python3-yaml. Exit status 0: no problems.
"""

import json
import pathlib
import re
import subprocess
import sys
import tempfile

import yaml

FOLDER = pathlib.Path(__file__).resolve().parent
ROOT = FOLDER.parent.parent
RULES = FOLDER / "sfmedir.rules.yml"
TESTS = FOLDER / "sfmedir.rules.test.yml"
# Pages about planned work, or about failures that no metric tells apart.
WITHOUT_ALERT = {
    "README",
    "add-or-remove",
    "addresses-changed",
    "failures",
    "hand-over",
    "kce-sealed",
    "key-stolen",
    "quorum-lost",
    "seal-key-command",
    "unknown-shadows",
    "voter-stolen",
}
# Samples of one histogram or summary.
SUFFIXES = re.compile(r"_(bucket|sum|count)$")


def metrics_in(text):
    """The names of this project's metrics in a text, without suffixes of histograms."""
    return {SUFFIXES.sub("", name) for name in re.findall(r"\bsfmedir_[a-z_]+", text)}


def check_expressions(dashboard):
    """True if promtool accepts all expressions of the dashboard."""
    rules = [
        {"record": "shown", "expr": target["expr"].replace("$cluster", "hospital")}
        for panel in dashboard["panels"]
        for target in panel["targets"]
    ]
    with tempfile.NamedTemporaryFile("w", suffix=".yml") as file:
        yaml.safe_dump({"groups": [{"name": "dashboard", "rules": rules}]}, file)
        file.flush()
        command = ["promtool", "check", "rules", "--lint=none", file.name]
        return subprocess.run(command, stdout=subprocess.DEVNULL, check=False).returncode == 0


def main():
    problems = []
    for command in (["check", "rules", RULES], ["test", "rules", TESTS]):
        if subprocess.run(["promtool", *command], check=False).returncode:
            problems.append(f"promtool {command[0]} rules failed")
    groups = yaml.safe_load(RULES.read_text())["groups"]
    rules = [rule for group in groups for rule in group["rules"]]
    tests = yaml.safe_load(TESTS.read_text())["tests"]
    cases = [case for test in tests for case in test["alert_rule_test"]]
    tested = {case["alertname"] for case in cases if case.get("exp_alerts")}
    untested = [rule["alert"] for rule in rules if rule["alert"] not in tested]
    problems += [f"no test makes {alert} fire" for alert in untested]

    runbooks = {page.stem for page in (ROOT / "cluster/runbooks").glob("*.md")}
    named = {rule["labels"]["runbook"] for rule in rules}
    problems += [f"there is no runbook {name}.md" for name in sorted(named - runbooks)]
    problems += [f"no alert names {name}.md" for name in sorted(runbooks - named - WITHOUT_ALERT)]

    sources = "\n".join(page.read_text() for page in (ROOT / "Sources").rglob("*.swift"))
    exported = set(re.findall(r'"(sfmedir_[a-z_]+)"', sources))
    dashboard = json.loads((FOLDER / "dashboard.json").read_text())
    if not check_expressions(dashboard):
        problems.append("dashboard.json has an expression that is not valid")
    shown = " ".join(target["expr"] for panel in dashboard["panels"] for target in panel["targets"])
    used = metrics_in(shown) | metrics_in(" ".join(rule["expr"] for rule in rules))
    problems += [f"no daemon exports {name}" for name in sorted(used - exported)]

    for problem in problems:
        print(f"check.py: {problem}", file=sys.stderr)
    print(f"{len(rules)} alerts, {len(exported)} metrics, {len(problems)} problems")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())

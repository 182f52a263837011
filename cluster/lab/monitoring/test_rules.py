"""Checks rules, dashboard and runbooks against each other and against the daemons' sources."""

import json
import re

import pytest
import yaml

from cluster.lab.alerts.faults import SCENARIOS
from cluster.lab.alerts.prometheus import FOLDER, RULES
from cluster.lab.harness import ROOT, run

TESTS = FOLDER / "sfmedir.rules.test.yml"
# Pages about planned work, or about failures that no metric tells apart.
WITHOUT_ALERT = {
    "README",
    "add-or-remove",
    "addresses-changed",
    "kce-sealed",
    "key-stolen",
    "seal-key-command",
    "unknown-shadows",
    "voter-stolen",
    "wrong-change",
}
# Samples of one histogram or summary.
SUFFIXES = re.compile(r"_(bucket|sum|count)$")


def metrics_in(text):
    """The names of this project's metrics in a text, without suffixes of histograms."""
    return {SUFFIXES.sub("", name) for name in re.findall(r"\bsfmedir_[a-z_]+", text)}


@pytest.fixture
def rules():
    groups = yaml.safe_load(RULES.read_text())["groups"]
    return [rule for group in groups for rule in group["rules"]]


@pytest.fixture
def dashboard_expressions():
    panels = json.loads((FOLDER / "dashboard.json").read_text())["panels"]
    return [target["expr"] for panel in panels for target in panel["targets"]]


def test_the_rules_are_valid_and_pass_their_tests():
    run("promtool", "check", "rules", RULES)
    run("promtool", "test", "rules", TESTS)


def test_each_alert_fires_in_a_test_of_the_rules(rules):
    tests = yaml.safe_load(TESTS.read_text())["tests"]
    cases = [case for test in tests for case in test["alert_rule_test"]]
    tested = {case["alertname"] for case in cases if case.get("exp_alerts")}
    assert {rule["alert"] for rule in rules} <= tested


def test_each_alert_has_a_real_fault(rules):
    faults = [fault for scenario in SCENARIOS.values() for fault in scenario]
    fired = {alert.split()[0] for fault in faults for alert in fault.alerts}
    assert {rule["alert"] for rule in rules} == fired


def test_each_alert_has_a_runbook_and_each_runbook_an_alert(rules):
    runbooks = {page.stem for page in (ROOT / "docs/runbooks").glob("*.md")}
    named = {rule["labels"]["runbook"] for rule in rules}
    assert named <= runbooks
    assert runbooks - WITHOUT_ALERT <= named


def test_the_expressions_of_the_dashboard_are_valid(dashboard_expressions, tmp_path):
    records = [{"record": "shown", "expr": text.replace("$cluster", "hospital")}
               for text in dashboard_expressions]
    file = tmp_path / "dashboard.yml"
    file.write_text(yaml.safe_dump({"groups": [{"name": "dashboard", "rules": records}]}))
    run("promtool", "check", "rules", "--lint=none", file)


def test_the_daemons_export_each_metric_that_is_used(rules, dashboard_expressions):
    sources = "\n".join(page.read_text() for page in (ROOT / "Sources").rglob("*.swift"))
    exported = set(re.findall(r'"(sfmedir_[a-z_]+)"', sources))
    used = metrics_in(" ".join(dashboard_expressions + [rule["expr"] for rule in rules]))
    print(f"  {len(rules)} alerts, {len(exported)} metrics")
    assert used <= exported

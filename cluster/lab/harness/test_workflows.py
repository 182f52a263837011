"""A check that nothing runs stops working unnoticed."""

import re

import pytest

from cluster.lab.harness import ROOT, run

pytestmark = pytest.mark.short


def test_a_workflow_runs_each_listed_check_and_no_other():
    listed = run("make", "--no-print-directory", "-f", "cluster/lab/check.mk", "list", cwd=ROOT)
    workflows = "".join(path.read_text() for path in ROOT.glob(".github/workflows/*.yml"))
    names = re.compile(r"WHAT=([\w-]+)")
    assert set(names.findall(workflows)) == set(names.findall(listed.stdout))


def test_a_check_runs_each_folder_with_tests():
    lab = ROOT / "cluster/lab"
    folders = {path.relative_to(lab).parts[0] for path in lab.glob("[!.]*/**/test_*.py")}
    recipes = (lab / "check.mk").read_text()
    assert folders == set(re.findall(r"\$\(PYTEST\).* cluster/lab/(\w+)", recipes))

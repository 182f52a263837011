"""The findings of `bench theorems` become sections. Swift tests check their verdicts."""

import json
from unittest import mock

import pytest

from cluster.lab.eval.paper import theorems
from cluster.lab.eval.paper.page import Curves, Panel, Picture, Row, Table
from cluster.lab.eval.paper.running import Failure, Run

SOURCE = {"date": "today"}
PANEL = {"title": "t", "x_label": "x", "y_label": "y", "lines": {"a": [[1], [2]]}, "log_y": True}
FINDING = {
    "theorem": 4, "title": "availability", "claim": "Claim.", "verdict": "Holds: reason.",
    "method": ["Method."], "tables": [{"caption": "Table.", "header": ["p"], "rows": [["1"]]}],
    "curves": {"caption": "Curves.", "panels": [PANEL]},
    "picture": {"caption": "Picture.", "path": "/page/theorem-4.png"},
}


def measure(folder, script):
    program = folder / "sfmedir-lab"
    program.write_text(f"#!/bin/sh\n{script}\n")
    program.chmod(0o755)
    with mock.patch.object(Run, "say"):
        return theorems.measure(Run(*[folder] * 4)) | {"source": SOURCE}


def test_every_part_of_a_finding_reaches_the_page(tmp_path):
    section = theorems.sections(measure(tmp_path, f"echo '{json.dumps(FINDING)}'"))[0]
    assert section.title == "Theorem 4: availability"
    assert section.blocks == [
        "Method.", Table("Table.", ["p"], [Row(["1"], SOURCE)]),
        Curves("theorem-4", "Curves.", [Panel(**PANEL)]), Picture("theorem-4.png", "Picture."),
    ]


def test_a_failure_names_the_theorem_and_the_reason(tmp_path):
    with pytest.raises(Failure, match="theorems 1 ended with status 3: no data"):
        measure(tmp_path, "echo no data >&2; exit 3")


def test_a_program_that_takes_too_long_may_clean_up(tmp_path):
    with mock.patch.object(theorems, "THEOREM_SECONDS", 0.5), pytest.raises(Failure):
        measure(
            tmp_path, """trap 'touch "$TMPDIR/clean"; exit' TERM; while sleep 0.1; do :; done""")
    assert (tmp_path / "clean").exists()

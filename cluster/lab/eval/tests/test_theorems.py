"""The findings of `bench theorems` become sections. Swift tests check their verdicts."""

import json
import pathlib
import tempfile
import unittest
from unittest import mock

from paper import theorems
from paper.page import Curves, Panel, Picture, Row, Table
from paper.running import Failure, Run

SOURCE = {"date": "today"}
PANEL = {"title": "t", "x_label": "x", "y_label": "y", "lines": {"a": [[1], [2]]}, "log_y": True}
FINDING = {
    "theorem": 4, "title": "availability", "claim": "Claim.", "verdict": "Holds: reason.",
    "method": ["Method."], "tables": [{"caption": "Table.", "header": ["p"], "rows": [["1"]]}],
    "curves": {"caption": "Curves.", "panels": [PANEL]},
    "picture": {"caption": "Picture.", "path": "/page/theorem-4.png"},
}


class TheoremTests(unittest.TestCase):
    def measure(self, script):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        program = self.folder / "sfmedir-lab"
        program.write_text(f"#!/bin/sh\n{script}\n")
        program.chmod(0o755)
        with mock.patch.object(Run, "say"):
            return theorems.measure(Run(*[self.folder] * 4)) | {"source": SOURCE}

    def test_every_part_of_a_finding_reaches_the_page(self):
        section = theorems.sections(self.measure(f"echo '{json.dumps(FINDING)}'"))[0]
        self.assertEqual(section.title, "Theorem 4: availability")
        self.assertEqual(section.blocks, [
            "Method.", Table("Table.", ["p"], [Row(["1"], SOURCE)]),
            Curves("theorem-4", "Curves.", [Panel(**PANEL)]), Picture("theorem-4.png", "Picture."),
        ])

    def test_a_failure_names_the_theorem_and_the_reason(self):
        with self.assertRaisesRegex(Failure, "theorems 1 ended with status 3: no data"):
            self.measure("echo no data >&2; exit 3")

    def test_a_program_that_takes_too_long_may_clean_up(self):
        with mock.patch.object(theorems, "THEOREM_SECONDS", 0.5), self.assertRaises(Failure):
            self.measure("""trap 'touch "$TMPDIR/clean"; exit' TERM; while sleep 0.1; do :; done""")
        self.assertTrue((self.folder / "clean").exists())

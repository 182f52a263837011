"""Tests of the page and of the arguments of `make paper`."""

import pathlib
import subprocess
import sys
import tempfile
import unittest

from paper import page

SOURCE = {"date": "2026-01-02", "command": "make it", "machine": "a laptop"}


class Page(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))

    def written(self, block):
        page.write([page.Section("Table 1", "Fast.", "Holds: it is.", [block])], self.folder, {})
        return [(self.folder / name).read_text() for name in ("index.html", "README.md")]

    def test_each_row_leads_to_its_date_command_and_machine(self):
        rows = [page.Row(["a"], SOURCE), page.Row(["> 30 s"], SOURCE | {"machine": "a server"})]
        html, text = self.written(page.Table("Times.", ["time"], rows))
        self.assertIn("| > 30 s | [2](#runs) |", text)
        self.assertIn("| 2 | 2026-01-02 | `make it` | a server |", text)
        self.assertRegex(html, '&gt; 30 s.*href="#run-2"')
        self.assertRegex(html, 'id="run-2".*a server')

    def test_a_row_with_a_missing_cell_is_refused(self):
        table = page.Table("Times.", ["a", "b"], [page.Row(["1"], SOURCE)])
        self.assertRaises(ValueError, self.written, table)

    def test_pictures_of_patients_stay_out_of_the_markdown(self):
        (self.folder / "scan.png").write_bytes(b"pixels")
        html, text = self.written(page.Picture("scan.png", "A scan."))
        self.assertIn("base64,cGl4ZWxz", html)
        self.assertNotIn("scan", text)

    def test_wrong_arguments_are_refused_with_a_reason(self):
        (self.folder / "tmri.tar").touch()
        for arguments, reason in [
            ([], "DATA must name"),
            (["--data", self.folder, "--out", self.folder], "has other files"),
            (["--data", self.folder / "none"], "neither tmri/manifest.csv nor tmri.tar"),
            (["--train", "lenet"], "choose from vgg16-"),
            (["--train", "1", "--only", "recovery"], "TRAIN has no effect"),
        ]:
            command = [sys.executable, "-m", "paper", "--check", *arguments]
            done = subprocess.run(command, capture_output=True, text=True, timeout=60)
            self.assertEqual(done.returncode, 64)
            self.assertIn(reason, done.stderr)

"""Tests of the page and of the arguments of `make paper`."""

import re
import sys

import pytest

from cluster.lab.eval.paper import page
from cluster.lab.harness import ROOT, run

SOURCE = {"date": "2026-01-02", "command": "make it", "machine": "a laptop"}


def written(folder, block):
    page.write([page.Section("Table 1", "Fast.", "Holds: it is.", [block])], folder, {})
    return [(folder / name).read_text() for name in ("index.html", "README.md")]


def test_each_row_leads_to_its_date_command_and_machine(tmp_path):
    rows = [page.Row(["a"], SOURCE), page.Row(["> 30 s"], SOURCE | {"machine": "a server"})]
    html, text = written(tmp_path, page.Table("Times.", ["time"], rows))
    assert "| > 30 s | [2](#runs) |" in text
    assert "| 2 | 2026-01-02 | `make it` | a server |" in text
    assert re.search('&gt; 30 s.*href="#run-2"', html)
    assert re.search('id="run-2".*a server', html)


def test_a_row_with_a_missing_cell_is_refused(tmp_path):
    table = page.Table("Times.", ["a", "b"], [page.Row(["1"], SOURCE)])
    with pytest.raises(ValueError):
        written(tmp_path, table)


def test_pictures_of_patients_stay_out_of_the_markdown(tmp_path):
    (tmp_path / "scan.png").write_bytes(b"pixels")
    html, text = written(tmp_path, page.Picture("scan.png", "A scan."))
    assert "base64,cGl4ZWxz" in html
    assert "scan" not in text


def test_wrong_arguments_are_refused_with_a_reason(tmp_path):
    (tmp_path / "tmri.tar").touch()
    for arguments, reason in [
        ([], "DATA must name"),
        (["--data", tmp_path, "--out", tmp_path], "has other files"),
        (["--data", tmp_path / "none"], "neither tmri/manifest.csv nor tmri.tar"),
        (["--train", "lenet"], "choose from vgg16-"),
        (["--train", "1", "--only", "recovery"], "TRAIN has no effect"),
    ]:
        done = run(sys.executable, "-m", page.__package__, "--check", *arguments, cwd=ROOT,
                   check=False)
        assert done.returncode == 64
        assert reason in done.stderr

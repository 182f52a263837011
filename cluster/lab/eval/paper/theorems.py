"""Theorems 1 to 5: the findings of `sfmedir-lab bench theorems`."""

import json
import os
import pathlib
import subprocess

from cluster.lab.eval.paper.page import Curves, Panel, Picture, Row, Section, Table
from cluster.lab.eval.paper.running import ROOT, Failure

THEOREMS = (1, 2, 3, 4, 5)
THEOREM_SECONDS = 1800
# Less than the time that __main__.py gives this process to clean up.
CLEANUP_SECONDS = 60


def measure(run):
    return {"findings": [_finding(run, number) for number in THEOREMS]}


def sections(result):
    return [_section(finding, result["source"]) for finding in result["findings"]]


def _finding(run, number):
    run.say(f"testing theorem {number}")
    name = f"sfmedir-lab bench theorems {number}"
    command = [
        run.bin / "sfmedir-lab", "bench", "theorems", str(number), "--json",
        "--data", run.data, "--pictures", run.out, "--models", ROOT / "cluster/lab/models/tmri",
        "--model", ROOT / "Models/default.safetensors",
    ]
    try:
        status, line, errors = _execute(command, run.scratch)
    except OSError as problem:
        raise Failure(f"{name}: {problem}; build the release programs") from problem
    except subprocess.TimeoutExpired as problem:
        raise Failure(f"{name} took over {THEOREM_SECONDS} s; use a quiet machine") from problem
    if status:
        raise Failure(f"{name} ended with status {status}: {errors[-1000:].strip()}")
    finding = json.loads(line)
    run.say(finding["verdict"])
    if picture := finding["picture"]:
        picture["path"] = pathlib.Path(picture["path"]).name
    return finding


def _execute(command, scratch):
    # The program stops its daemons only after exactly one signal. A session of its own keeps
    # the terminal's Ctrl-C from becoming a second one.
    with subprocess.Popen(
        command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
        text=True, env=os.environ | {"TMPDIR": str(scratch)}, start_new_session=True,
    ) as process:
        try:
            line, errors = process.communicate(timeout=THEOREM_SECONDS)
        finally:
            process.terminate()
            try:
                process.wait(CLEANUP_SECONDS)
            except subprocess.TimeoutExpired:
                process.kill()
    return process.returncode, line, errors


def _section(finding, source):
    number = finding["theorem"]
    blocks = list(finding["method"])
    for table in finding["tables"]:
        rows = [Row(cells, source) for cells in table["rows"]]
        blocks.append(Table(table["caption"], table["header"], rows))
    if curves := finding["curves"]:
        panels = [Panel(**panel) for panel in curves["panels"]]
        blocks.append(Curves(f"theorem-{number}", curves["caption"], panels))
    if picture := finding["picture"]:
        blocks.append(Picture(picture["path"], picture["caption"]))
    title = f"Theorem {number}: {finding['title']}"
    return Section(title, finding["claim"], finding["verdict"], blocks)

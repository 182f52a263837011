"""What all parts of the page need while they measure."""

import dataclasses
import datetime
import json
import os
import pathlib
import sys
import time

from cluster.lab.bench import machine
from cluster.lab.harness import Failure  # noqa: F401

ROOT = pathlib.Path(__file__).resolve().parents[4]
RELEASED_MODEL = "cluster/lab/models/tmri-group-adversarial.safetensors"
# The rows in cluster/lab/eval/results, the longest first. A third part of a name is another seed.
TRAININGS = [
    f"{backbone}-{split}"
    for backbone in ("vgg16", "densenet201", "densenet121", "convnext", "alexnet", "sfmedir")
    for split in ("random", "group")
] + ["alexnet-random-2", "alexnet-group-2"]


@dataclasses.dataclass(frozen=True)
class Run:
    """The folders of one part's measurement."""

    # The tumour pictures. The other sets are beside them, if the user has them.
    data: pathlib.Path
    bin: pathlib.Path
    out: pathlib.Path
    # Empty at the start, and deleted afterwards.
    scratch: pathlib.Path
    root: pathlib.Path = ROOT
    # The names of the trainings to repeat.
    train: tuple = ()

    @staticmethod
    def say(text):
        print(f"paper: {text}", file=sys.stderr, flush=True)


def source(command):
    """Returns date, command and machine for figures that are measured now."""
    facts = machine.facts(os.sched_getaffinity(0))
    return {
        "date": datetime.date.today().isoformat(),
        "command": command,
        "machine": f"{facts['processor']}, {facts['cores']} cores",
    }


def is_busy():
    """Returns whether other programs use more than a quarter of our cores. Takes two seconds."""
    cores, seconds = os.sched_getaffinity(0), 2
    before = machine.busy_seconds(cores)
    time.sleep(seconds)
    return machine.busy_seconds(cores) - before > seconds * len(cores) / 4


def save(result, path):
    """Writes JSON under a new name first, so that an interruption leaves no partial file."""
    path.parent.mkdir(parents=True, exist_ok=True)
    partial = path.with_suffix(".partial")
    partial.write_text(json.dumps(result) + "\n")
    partial.replace(path)

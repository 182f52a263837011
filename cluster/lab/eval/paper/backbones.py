"""Collects the figures of Tables 5 to 10: from committed results, or from new trainings."""

import concurrent.futures
import json
import os
import shutil
import subprocess
import sys

import torch

from cluster.lab.eval import models
from cluster.lab.eval.paper import backbone_row, running
from cluster.lab.eval.paper.backbone_sections import SETS, TOLERANCE, largest_difference, sections
from cluster.lab.eval.peers import manifest, networks, pictures, scoring

__all__ = ["measure", "sections"]

TRAINING_BYTES = 3 << 30
DEADLINE_SECONDS = 48 * 3600
# Without these settings, glibc returns the activations to the kernel after every batch.
KEEP_MEMORY = {"MALLOC_TRIM_THRESHOLD_": str(1 << 32), "MALLOC_MMAP_MAX_": "0"}
ONE_THREAD = {"OMP_NUM_THREADS": "1", "OPENBLAS_NUM_THREADS": "1"}
# Wider vectors round sums differently, and a training amplifies that like another seed.
SAME_KERNELS = {"ONEDNN_MAX_CPU_ISA": "AVX2", "ATEN_CPU_CAPABILITY": "avx2"}


def measure(run):
    committed = committed_rows()
    if stale := [name for name in running.TRAININGS if name not in (*committed, *run.train)]:
        raise running.Failure(f"no result has the current settings; add TRAIN='{' '.join(stale)}'")
    # This folder survives an interruption, so that the same command continues.
    work = run.out / "training"
    retrained = _train_rows(run, [name for name in run.train if name != "models"], work)
    for name, row in retrained.items():
        running.save(row, run.out / "results" / f"{name}.json")
    released = models.committed()
    result = {
        "rows": committed | retrained,
        "replaced": {name: row for name, row in committed.items() if name in retrained},
        "models": _train_models(run, work / "models") if "models" in run.train else released,
        "control": _control(run, released),
    }
    result["remarks"] = list(_remarks(result, manifest.digest(run.data)))
    for name in run.train:
        shutil.rmtree(work / name)
    return result


def committed_rows():
    """Returns the committed results by name, without those that had other settings."""
    paths = sorted(running.ROOT.glob("cluster/lab/eval/results/*.json"))
    rows = {path.stem: json.loads(path.read_text()) for path in paths}
    return {name: row for name, row in rows.items() if row == row | backbone_row.plan(name)}


def _remarks(result, digest):
    if any(row["pictures"] != digest for row in result["rows"].values()):
        yield "Warning: the committed trainings used other pictures than those in DATA."
    control = result["control"]
    if any(abs(a - b) > TOLERANCE for a, b in zip(control["peers"], control["product"])):
        yield "Warning: the peers' evaluation does not reproduce the released model's figures."
    for name, row in result["replaced"].items():
        difference = largest_difference(result["rows"][name], row)
        yield (
            f"{name} was trained again. Its mAP differs from the committed one by at most"
            f" {difference:.4f}: {'within' if difference <= TOLERANCE else 'NOT within'}"
            f" {TOLERANCE}."
        )


def _control(run, released):
    """Evaluates a model of the product with the peers' code, to compare both evaluations."""
    run.say(f"evaluating {running.RELEASED_MODEL} as the peers are evaluated")
    # Several threads wait for each other, which takes minutes on a busy machine.
    torch.set_num_threads(1)
    network = networks.load_convnext(run.root / running.RELEASED_MODEL, networks.BITS)
    scores = scoring.evaluate(network, *pictures.read(run.data, "group"))
    product = [released["figures"][f"tmri group adversarial {kind} 100 16"] for kind in scores]
    return {
        "model": running.RELEASED_MODEL,
        "peers": [score["map"]["100"] for score in scores.values()],
        "product": product,
        "product_source": released["source"],
    }


def _train_rows(run, names, work):
    """Trains one row on each core, which is faster than one row on all cores."""

    def train(name):
        command = [sys.executable, "-m", backbone_row.__name__, name, run.data, work / name]
        _call(f"the training {name}", [*command, run.bin])
        return json.loads((work / name / "result.json").read_text())

    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    workers = min(len(os.sched_getaffinity(0)), max(1, memory // TRAINING_BYTES))
    with concurrent.futures.ThreadPoolExecutor(workers) as pool:
        return dict(zip(names, pool.map(train, names)))


def _train_models(run, work):
    sets = run.data.parent
    folder = run.out / "Models"
    _call("the training of the models", [run.root / "cluster/lab/train/models.sh", sets, work])
    shutil.copytree(work / "Models", folder, dirs_exist_ok=True)
    for name in SETS:
        command = [run.bin / "sfmedir-lab", "model", "eval"]
        command += [*folder.glob(f"{name}-*.safetensors")]
        command += ["--data", sets / name, "--figures", folder / f"{name}.json"]
        _call(f"the evaluation of {name}", command)
    source = running.source("make paper DATA=DIR ONLY=backbones TRAIN=models")
    return {"figures": models.figures_of(models.read_evaluations(folder)), "source": source}


def _call(what, command):
    environment = os.environ | KEEP_MEMORY | ONE_THREAD
    if torch.backends.cpu.get_cpu_capability() == "AVX512":
        environment |= SAME_KERNELS
    done = subprocess.run(command, env=environment, stdout=sys.stderr, timeout=DEADLINE_SECONDS)
    if done.returncode:
        raise running.Failure(f"{what} failed; the same command continues from its checkpoint")

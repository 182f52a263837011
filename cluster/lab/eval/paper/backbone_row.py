"""Trains and evaluates one backbone on one split, with one thread: NAME DATA FOLDER BIN.

FOLDER gets a checkpoint after each epoch, and result.json at the end. An interrupted training
continues, and gives the same figures."""

import dataclasses
import pathlib
import subprocess
import sys

import torch

from cluster.lab.bench import machine
from cluster.lab.eval.paper import running
from cluster.lab.eval.peers import manifest, networks, pictures, scoring, training

STAGES = ("clean", "adversarial")
# Shares of the published channels that give about as many parameters as our ConvNeXt has.
WIDTHS = {"alexnet": 0.75, "vgg16": 0.25, "densenet121": 0.375, "densenet201": 0.25}
# Attacks defeat undefended networks so clearly that a sample is enough. None means all queries.
ATTACKED_QUERIES = {"clean": 256, "adversarial": None}
PRODUCT_DEADLINE_SECONDS = 3 * 3600


def plan(name):
    """Returns the settings of a training. `name` is BACKBONE-SPLIT or BACKBONE-SPLIT-SEED."""
    backbone, split, seed, *_ = *name.split("-"), 1
    return {
        "backbone": backbone,
        "split": split,
        "width": WIDTHS.get(backbone),
        "recipe": dataclasses.asdict(training.Recipe(seed=int(seed))),
        "attack": scoring.ATTACK,
    }


def train_peer(name, settings, database, queries, folder):
    """Returns the scores of both stages, the losses, the parameter count and the CPU seconds."""
    recipe = training.Recipe(**settings["recipe"])
    torch.manual_seed(recipe.seed)
    network = networks.create(settings["backbone"], settings["width"])
    optimizers = {stage: training.create_optimizer(network, recipe) for stage in STAGES}
    parts = {"network": network} | optimizers
    result = {"losses": {stage: [] for stage in STAGES}, "scores": {}, "seconds": 0}
    path = folder / "checkpoint.pt"
    if path.exists() and (saved := torch.load(path))["settings"] == settings:
        result = saved["result"]
        for key, part in parts.items():
            part.load_state_dict(saved[key])
    earlier_seconds = result["seconds"]

    def checkpoint():
        result["seconds"] = round(earlier_seconds + machine.own_seconds())
        state = {key: part.state_dict() for key, part in parts.items()}
        torch.save(state | {"settings": settings, "result": result}, path.with_suffix(".partial"))
        path.with_suffix(".partial").replace(path)

    for stage, optimizer in optimizers.items():
        losses, epochs = result["losses"][stage], recipe.epochs_of(stage)
        for epoch in range(len(losses), epochs):
            loss = training.train_epoch(network, optimizer, database, recipe, stage, epoch)
            losses.append(round(loss, 4))
            checkpoint()
            running.Run.say(f"{name}: {stage} epoch {epoch + 1} of {epochs}, loss {loss:.3f}")
        if stage not in result["scores"]:
            count = ATTACKED_QUERIES[stage]
            result["scores"][stage] = scoring.evaluate(network, database, queries, count)
            checkpoint()
    return result | {"parameters": sum(tensor.numel() for tensor in network.parameters())}


def train_product(program, data, settings, database, queries, folder):
    """Trains ConvNeXt with the product, and evaluates it like the peers.

    After an interruption, the seconds count only the last attempt."""
    options = training.Recipe(**settings["recipe"]).options()
    command = [program, "model", "train", "--data", data, "--split", settings["split"], *options]
    command += ["--threads=1", "--resume", "--out", folder]
    subprocess.run(command, stdout=sys.stderr, check=True, timeout=PRODUCT_DEADLINE_SECONDS)
    scores = {}
    for stage in STAGES:
        path = folder / f"{stage}-{networks.BITS}.safetensors"
        network = networks.load_convnext(path, networks.BITS)
        scores[stage] = scoring.evaluate(network, database, queries, ATTACKED_QUERIES[stage])
    parameters = sum(tensor.numel() for tensor in network.parameters())
    return {"scores": scores, "seconds": round(machine.own_seconds()), "parameters": parameters}


def main(name, data, folder, programs):
    torch.set_num_threads(1)
    torch.set_flush_denormal(True)
    folder.mkdir(parents=True, exist_ok=True)
    settings = plan(name) | {"pictures": manifest.digest(data)}
    sets = pictures.read(data, settings["split"])
    if settings["backbone"] == "sfmedir":
        result = train_product(programs / "sfmedir-learn", data, settings, *sets, folder)
    else:
        result = train_peer(name, settings, *sets, folder)
    source = running.source(f"make paper DATA=DIR ONLY=backbones TRAIN={name}")
    running.save(settings | result | {"source": source}, folder / "result.json")


if __name__ == "__main__":
    main(sys.argv[1], *map(pathlib.Path, sys.argv[2:]))

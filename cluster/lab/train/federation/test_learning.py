"""Compares campaigns with training in one process."""

import json
import os
import pathlib

import pytest

from cluster.lab.harness import Failure, wait_for
from cluster.lab.train.federation.campaign import TERMS, Campaign, fraction_bits, short_terms
from cluster.lab.train.federation.consortium import Consortium
from cluster.lab.train.federation.figures import figure, text
from cluster.lab.train.federation.programs import (
    DAY_SECONDS, evaluate, of_type, read_model, say, train,
)

STAGES = ("clean", "adversarial")
ROUND_SECONDS = 3600


def test_equality_of_a_round_with_training_in_one_process(consortium):
    # The closing order attacks each held-out picture, which takes longer than the round.
    consortium.give_pictures(held_out=8)
    consortium.start()
    terms = short_terms("equality", {"rounds": 1, "local_epochs": 1}, norm_bound=1024)
    campaign = Campaign(consortium, terms)
    first = campaign.run_through(2)[0]
    pictures, out = consortium.pictures, consortium.folder / "clients"
    train(pictures.folder, out, "--clients", 5, "--epochs", 1, "--adversarial-epochs", 0)
    real, simulated = read_model(campaign.export())[1], read_model(out / "clean-16.safetensors")[1]
    difference = max(abs(one - other) for name in simulated
                     for one, other in zip(real[name][1], simulated[name][1], strict=True))
    weight = sum(map(len, pictures.training))
    error = 5 * terms["weight_cap"] / (2 ** (fraction_bits(terms) + 1) * weight)
    assert figure("pictures in the sum", first["weight"]) == weight
    assert figure("clipped updates", first["clipped"]) == 0
    figure("mean norm of an update", first["norm"])
    # Both sides also round to float32. That matters: if only weight decay moves a parameter, all
    # participants have the same error, and it reaches the bound.
    spacing = 2**-23 * max(max(map(abs, values)) for _, values in simulated.values())
    figure("error of the encoding, and of float32", [error, spacing])
    assert figure("largest difference of a parameter", difference) <= error + spacing


def follow(campaign):
    """Reports each round until the campaign has finished."""
    shown = 0

    def has_news(lines):
        is_over = lines[0]["state"] in ("finished", "halted", "stopped")
        return is_over or any(one["round"] > shown for one in of_type("round", lines))

    if campaign.call("status")[0]["state"] in ("paused", "halted"):
        campaign.call("resume")
    while True:
        lines = wait_for(f"the end of round {shown + 1}", lambda: campaign.call("status"),
                         until=has_news, seconds=ROUND_SECONDS, pause=15)
        for one in of_type("round", lines):
            if one["round"] > shown:
                shown = one["round"]
                say(f"round {shown} {one['outcome']}: {len(one['counted'])} participants, held-out "
                    f"mAP@100 {text(one['map_at_100'])}, loss {text(one['loss'])}, norm "
                    f"{text(one['norm'])}, {one['clipped']} clipped {one['reason']}")
        if lines[0]["state"] == "finished":
            return of_type("round", lines)
        if lines[0]["state"] in ("halted", "stopped"):
            raise Failure(f"the campaign is {lines[0]['state']}: {lines[0]['reason']}")


@pytest.mark.timeout(DAY_SECONDS)
def test_five_sites_reach_the_accuracy_of_pooled_training(lab, pictures, lasting):
    # The campaign continues after an interruption.
    consortium = Consortium(lab, lasting / "accuracy", pictures)
    terms = json.loads(pathlib.Path(os.environ.get("SFMEDIR_TERMS") or TERMS).read_text())
    consortium.give_pictures()
    consortium.start()
    campaign = Campaign(consortium, terms)
    rounds = follow(campaign)
    exported = {stage: campaign.export(stage) for stage in STAGES}
    lost = sum(one["outcome"] in ("failed", "rolled back") for one in rounds)
    figure("rounds applied", sum(one["outcome"] == "applied" for one in rounds))
    figure("rounds failed or rolled back", lost)
    figure("objections", sum(len(one["objectors"]) for one in rounds))

    data, out = pictures.folder, lasting / "pooled"
    pooled = {stage: out / f"{stage}-16.safetensors" for stage in STAGES}
    if not all(path.exists() for path in pooled.values()):
        say(f"training on pooled pictures; {out}/log.jsonl shows the progress")
        train(data, out, "--epochs", 60, "--adversarial-epochs", 80, "--adversarial-rate", 1.5e-3,
              "--average-decay", 0.999, "--resume")
    for stage in STAGES:
        say(f"evaluating the {stage} models")
        pair = evaluate(data, pooled[stage], exported[stage], attacks=stage == "adversarial")
        (consortium.folder / f"eval-{stage}.json").write_text(json.dumps(pair))
        goals = [("mAP@100", "map_at_100", 0.02)]
        if stage == "adversarial":
            goals.append(("under attack", "adversarial_map_at_100", 0.03))
        for name, key, limit in goals:
            figure(f"{stage} stage, {name}: pooled, five sites", [one[key] for one in pair])
            assert figure("  loss", pair[0][key] - pair[1][key]) <= limit

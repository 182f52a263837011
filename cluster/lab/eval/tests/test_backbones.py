"""Tests of the backbones' training, their scores and the verdicts of Tables 5 to 10."""

import math
import pathlib
import re
import tempfile
from unittest import mock

import pytest
import torch

from cluster.lab.eval.paper import backbone_row, backbone_sections, backbones, running
from cluster.lab.eval.peers import networks, pictures, scoring, training


def stripes(count):
    """Returns noisy pictures of two classes: horizontal and vertical stripes."""
    pattern = (torch.arange(64) // 8 % 2).expand(64, 64) * 0.5
    labels = torch.arange(count) % 2
    noise = torch.rand(count, 1, 64, 64, generator=torch.Generator().manual_seed(count)) * 0.3
    return pictures.Pictures(torch.stack([pattern, pattern.T])[labels, None] + noise, labels)


def row(name, maps):
    """Returns the result of a training. `maps` has the mAP by backbone; the default is 0.5."""
    plan = backbone_row.plan(name)

    def score():
        value = maps.get(plan["backbone"], 0.5)
        return {"map": {str(k): value for k in scoring.CUTS}, "error": {"100": 0.01}}

    scores = {stage: {"normal": score(), "attacked": score()} for stage in backbone_row.STAGES}
    return plan | {"scores": scores}


@pytest.fixture(autouse=True)
def one_thread():
    torch.set_num_threads(1)


def train(folder):
    settings = backbone_row.plan("alexnet-group") | {"width": 0.125}
    settings["recipe"] |= {"epochs": 5, "adversarial_epochs": 2, "batch": 8}
    path = pathlib.Path(folder)
    return backbone_row.train_peer("test", settings, stripes(32), stripes(8), path)


def test_a_training_learns_and_an_interruption_changes_no_figure():
    with tempfile.TemporaryDirectory() as first, tempfile.TemporaryDirectory() as second:
        whole = train(first)
        with mock.patch.object(running.Run, "say", side_effect=[None, InterruptedError]):
            with pytest.raises(InterruptedError):
                train(second)
        with mock.patch.object(running.Run, "say") as epochs:
            resumed = train(second)
    assert epochs.call_count == 5
    assert whole | {"seconds": 0} == resumed | {"seconds": 0}
    assert whole["losses"]["clean"][-1] < whole["losses"]["clean"][0] / 2


def test_the_peers_keep_all_published_convolutions():
    published = {"alexnet": 5, "vgg16": 13, "densenet121": 120, "densenet201": 200}
    for name, count in published.items():
        layers = networks.create(name, backbone_row.WIDTHS[name]).modules()
        assert sum(isinstance(layer, torch.nn.Conv2d) for layer in layers) == count


def test_class_codes_are_repeated_rows_of_a_hadamard_matrix():
    rows = [[1, 1, 1], [-1, 1, -1], [1, -1, -1], [-1, -1, 1]]
    assert training.class_codes(4).tolist() == [(row * 6)[:16] for row in rows]


def test_the_loss_has_all_four_terms():
    ones, recipe = torch.ones(2, 16), training.Recipe(phi=0.5)
    expected = math.log1p(math.exp(-2)) + math.log(2) + 0.5 + 0.1 * math.tanh(1) ** 2
    loss = training.total_loss(ones, 0 * ones, ones, recipe)
    assert loss.item() == pytest.approx(expected, abs=5e-6)


def test_an_attack_climbs_to_the_radius_and_keeps_pixels_valid():
    pixels, slopes = torch.tensor([0.5, 0.5, 1, 0]), torch.tensor([1.0, -1, 1, -1])
    moved = training.attack(torch.nn.Identity(), pixels, lambda x, _: x @ slopes, 20, 2, 8)
    torch.testing.assert_close(moved, torch.tensor([0.5 + 8 / 255, 0.5 - 8 / 255, 1, 0]))


def test_average_precision_divides_by_the_hits():
    stored = torch.ones(6, 6).triu() * 2 - 1
    labels = torch.tensor([0, 1, 0, 1, 1, 0])
    scores = scoring.scores(torch.ones(2, 6), torch.zeros(2), stored, labels)
    assert scores["map"]["5"] == pytest.approx((1 + 2 / 3) / 2, abs=5e-4)
    assert scores["precision"]["5"] == pytest.approx(0.4, abs=5e-8)


def test_equal_codes_score_as_chance_in_a_sorted_database():
    codes = torch.ones(400, 16)
    scores = scoring.scores(codes, torch.zeros(400), codes, torch.arange(400) // 100)
    assert scores["precision"]["100"] == pytest.approx(0.25, abs=0.02)


def test_results_with_other_settings_are_not_used():
    with mock.patch.dict(scoring.ATTACK, steps=1):
        assert backbones.committed_rows() == {}


def test_convnext_is_best_only_with_a_lead_beyond_queries_and_seeds():
    for ours, twin, ahead, behind in [
        (0.9, 0.9, True, 0),
        (0.81, 0.81, False, 0),
        (0.9, 0.75, False, 0),
        (0.7, 0.7, False, 2),
    ]:
        maps = {"convnext": ours, "sfmedir": twin, "vgg16": 0.8}
        rows = {name: row(name, maps) for name in running.TRAININGS}
        checks, sentence = backbone_sections.ranking_verdict(rows, ["clean"], "normal")
        assert checks == [ahead, ahead]
        assert re.search(f"behind in {behind} .* 0.800 of VGG16", sentence)


def test_each_split_is_compared_with_the_paper():
    figures = {
        "tmri random adversarial attacked 100 16": 0.899,
        "tmri group adversarial attacked 100 16": 0.89,
    }
    checks, _ = backbone_sections.level_verdict(figures, "tmri", 9, ["adversarial"], "attacked")
    assert checks == [True, False]


def test_a_network_below_raw_pixels_is_named():
    keys = [f"amri {split} clean normal 100 16" for split in ("random", "group")]
    figures = dict(zip(keys, (0.99, 0.45))) | {"amri group pixels normal 100 16": 0.48}
    _, sentence = backbone_sections.level_verdict(figures, "amri", 5, ["clean"], "normal")
    assert re.search(r"\(0.990\).*\(0.450, less than the 0.480 of raw pixels\)", sentence)


def test_a_repeated_training_is_judged_by_its_worst_figure():
    first, second = (row("alexnet-random", {}) for _ in range(2))
    second["scores"]["adversarial"]["attacked"]["map"]["500"] += 0.03
    assert backbone_sections.largest_difference(first, second) == pytest.approx(0.03, abs=5e-8)

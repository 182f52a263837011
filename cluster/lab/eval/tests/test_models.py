"""Tests of the recorded figures of the paper's models."""

from cluster.lab.eval import models


def evaluation(stage, value):
    cuts = [{"k": 50, "map": 1}, {"k": 100, "map": value}]
    return {
        "dataset": "kct", "protocol": "group", "stage": stage, "bits": 16,
        "cuts": cuts, "pixel_cuts": [{"k": 100, "map": 0.4}], "shuffled_cuts": cuts,
        "adversarial_map_at_100": 0.2, "nontargeted_map_at_100": 0.1, "model_sha256": "",
    }


def test_the_page_shows_the_committed_figures():
    tables = models.TABLE.findall(models.PAGE.read_text())
    assert tables == [models.table(models.committed()["figures"])]


def test_the_baselines_come_from_the_adversarial_model():
    figures = models.figures_of([evaluation("adversarial", 0.5197), evaluation("clean", 0.6)])
    assert figures["kct group clean normal 100 16"] == 0.6
    assert figures["kct group clean attacked 100 16"] == 0.2
    assert figures["kct group chance normal 100 16"] == 0.52
    assert "kct group clean normal 50 16" not in figures


def test_the_evaluation_of_another_model_is_refused():
    assert "the evaluated model is not" in models.problem(evaluation("clean", 0.6))

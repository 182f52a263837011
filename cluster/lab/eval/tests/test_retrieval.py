"""Verdicts, load and checks of Tables 11 and 12."""

import itertools
import time
from unittest import mock

import pytest

from cluster.lab.eval.paper import retrieval_page as page
from cluster.lab.eval.paper.retrieval_load import (
    RESULTS,
    Answer,
    ServerClient,
    Workload,
    saturate,
    timing,
)
from cluster.lab.eval.paper.running import Failure


def system(*milliseconds):
    """Returns the figures of a system with this time for a query in each round."""
    offered = {f"load_{rate}": rate for rate in page.LOADS}
    jobs = [*offered, *(f"set_{size}" for size in page.SET_SIZES), "without_files", "saturation"]
    return {
        job: [
            dict.fromkeys(("total_ms", "p50_ms", "ms_per_answer"), ms)
            | {"per_second": min(1000 / ms, offered.get(job, 1e9))}
            for ms in milliseconds
        ]
        for job in jobs
    }


def systems(*milliseconds):
    return {"texture": system(2, 2), "hashing": system(4, 4), "by_code": system(*milliseconds)}


def expect(grade, figures):
    for verdict in (page.latency_verdict, page.throughput_verdict):
        assert verdict(figures).partition(":")[0] == grade


def test_the_claims_hold_if_the_cluster_leads_as_far_as_claimed():
    expect("Holds", systems(0.9, 0.9))


def test_a_smaller_lead_than_claimed_holds_in_part():
    expect("Holds in part", systems(3.6, 3.6) | {"texture": system(9, 9)})


def test_the_claims_hold_in_part_if_it_beats_one():
    expect("Holds in part", systems(3, 3))


def test_a_tie_or_one_lucky_round_is_no_win():
    expect("Does not hold", systems(3.9, 3.9))
    expect("Does not hold", systems(1, 5))


def test_the_summary_names_only_gains_of_a_peer():
    summary = page.single_server_summary(systems(3, 3))
    assert "Colour and texture: 1.5 times with pictures" in summary
    assert "Deep hashing: nowhere" in summary


class SlowServer:
    def search(self, *_):
        time.sleep(0.01)
        return [], [], []


def test_overload_raises_latency_and_lowers_throughput():
    now = time.monotonic()
    times = [now + number / 1000 for number in range(10)]
    figures = timing(ServerClient(SlowServer()).on_schedule(range(10), times), 0.01)
    assert figures["p95_ms"] > 80
    assert figures["per_second"] <= 100


def test_saturation_repeats_the_queries_until_it_lasts_long_enough():
    def at_saturation(queries):
        return [Answer(query, 0, len(queries) / 5000, [], [], []) for query in queries]

    answers = saturate(mock.Mock(at_saturation=at_saturation), "abc", 1.5)
    assert timing(answers)["total_ms"] >= 1500


def test_saturation_does_not_hide_a_changed_answer_to_the_same_query():
    files = ([number] for number in itertools.count())
    server = mock.Mock(search=lambda *_: ([], [], next(files)))
    answers = ServerClient(server).at_saturation(["query"] * 1000)
    assert answers[0].files != answers[1].files


def test_throughput_never_exceeds_the_offered_load():
    answers = [Answer(None, due, due + 0.001, [], [], []) for due in (0.4, 0.5)]
    assert timing(answers, least_seconds=1)["per_second"] == 2


@pytest.fixture
def pictures(tmp_path):
    lines = ["path,class,split", "query,0,test"]
    for number in range(RESULTS):
        (tmp_path / str(number)).write_bytes(bytes([number]))
        lines.append(f"{number},{number},train")
    (tmp_path / "manifest.csv").write_text("\n".join(lines))
    return Workload(tmp_path)


@pytest.fixture
def answer(tmp_path, pictures):
    return Answer(tmp_path / "query", 0, 1, range(RESULTS), [], pictures.files)


def test_precision_counts_results_in_the_class_of_the_query(pictures, answer):
    assert pictures.precision(pictures.check([answer])) == 1 / RESULTS


def test_wrong_missing_or_repeated_pictures_fail_the_run(pictures, answer):
    files = answer.files
    repeated = {"numbers": [0] * RESULTS, "files": files[:1] * RESULTS}
    for change in ({"files": files[::-1]}, {"files": []}, repeated):
        with pytest.raises(Failure):
            pictures.check([answer._replace(**change)])

"""The verdicts of Tables 13 and 14, and the reading that they rest on."""

import io
import random
import re
from unittest import mock

import pytest

from cluster.lab.eval.paper import outages, recovery
from cluster.lab.eval.paper.recovery import ONE_KILLED, OURS, PEER, SEVERAL_KILLED
from cluster.lab.eval.paper.running import Failure


def readings(*seconds, read=100, longest=0.1):
    return [{"read": read, "seconds": value, "longest": longest} for value in seconds]


def sections(ours=None, peer=None, restored=(100, 100, 100, 100, 0)):
    cases = (recovery.NO_LOSS, *recovery.LOSSES)
    peer_cases = [loss for loss in cases if not loss.hits_leader]
    rows = [{"lost": lost, "read": read} for lost, read in enumerate(restored, 1)]
    return recovery.sections({
        "pictures": 100, "mean_bytes": 8000, "readers": 8, "deadline_seconds": 30, "source": {},
        "threshold": {"rows": rows, "read_after_return": 100},
        "tahoe": {"version": "1", "protocol_seconds": {"HTTPS": 1}},
        "readings": {
            OURS: {loss.name: readings(1) for loss in cases} | (ours or {}),
            PEER: {loss.name: readings(2) for loss in peer_cases} | (peer or {}),
        },
        "repair": {},
    })


def test_both_claims_hold_with_good_figures():
    for section in sections():
        assert re.search("^Holds:", section.verdict)


def test_one_picture_too_few_or_too_many_refutes_table_13():
    for restored in ((100, 100, 100, 99, 0), (100, 100, 100, 100, 1)):
        assert re.search("^Does not hold", sections(restored=restored)[0].verdict)


def test_a_faster_peer_is_named():
    verdict = sections(peer={"4 servers silent": readings(0.5)})[1].verdict
    assert re.search("^Holds in part.*is faster with 4 servers silent", verdict)


def test_a_case_beyond_the_papers_time_is_named():
    verdict = sections({"the leading master silent": readings(3, longest=3)})[1].verdict
    assert re.search("^Holds in part.*exceeded with the leading master silent", verdict)


def test_the_papers_time_is_for_one_picture():
    section = sections({"the leading master silent": readings(9)})[1]
    assert re.search("^Holds:", section.verdict)


def test_fast_reading_does_not_hide_a_longer_delay():
    verdict = sections({"4 servers silent": readings(1.5, 1.6)})[1].verdict
    assert re.search("^Holds in part.*delayed less with 4 servers silent", verdict)


def test_a_delay_within_the_noise_does_not_count():
    ours, peer = {ONE_KILLED.name: readings(1.5)}, {ONE_KILLED.name: readings(2, 2, 3)}
    section = sections(ours, peer)[1]
    assert re.search("^Holds:", section.verdict)


def test_missing_both_times_refutes_table_14():
    slow = {loss.name: readings(7, longest=7) for loss in (ONE_KILLED, SEVERAL_KILLED)}
    assert re.search("^Does not hold", sections(slow)[1].verdict)


def test_the_median_does_not_hide_an_unread_picture():
    section = sections({ONE_KILLED.name: readings(1, 1) + readings(30, read=99)})[1]
    assert re.search("^Does not hold", section.verdict)
    assert "only 99 pictures in 30 s" in section.blocks[0].rows[-1].cells


def test_a_loss_adds_the_difference_of_the_medians():
    row = sections({ONE_KILLED.name: readings(9, 1, 1.5)})[1].blocks[2].rows[1]
    assert row.cells[1:3] == ["1.50 (1.00 to 9.00)", "+0.50"]


def store(*replies):
    return mock.Mock(
        originals={"key": b"picture"}, connect=io.BytesIO, read=mock.Mock(side_effect=replies))


def test_wrong_bytes_end_the_measurement():
    with pytest.raises(Failure):
        outages.read_all(store(b"other"))


def test_the_time_of_a_picture_includes_its_retries():
    reading = outages.read_all(store(None, b"picture"))
    assert reading["longest"] >= outages.PAUSE_SECONDS


def test_a_picture_that_stays_unread_fails_the_controls(monkeypatch):
    grid = store()
    grid.servers = list(range(10))
    monkeypatch.setattr(outages, "read_all", mock.Mock(return_value={"read": 0}))
    monkeypatch.setattr(outages, "repair", mock.Mock(return_value=1))
    with pytest.raises(Failure, match="0 of 1 pictures after"):
        recovery._lose_one_by_one(mock.Mock(), grid, random.Random(1))
    with pytest.raises(Failure, match="0 of 1 pictures from its rebuilt"):
        recovery._repair(mock.Mock(), grid)


def test_an_unconfirmed_repair_of_the_peer_shows_no_time(monkeypatch):
    grid = store()
    grid.name, grid.servers = PEER, list(range(10))
    monkeypatch.setattr(outages, "read_all", mock.Mock(return_value={"read": 0}))
    monkeypatch.setattr(outages, "repair", mock.Mock(return_value=1))
    result = {"repair": {PEER: recovery._repair(mock.Mock(), grid)}, "pictures": 1}
    [row] = recovery._repair_blocks(result | {"source": {}})[0].rows
    assert row.cells == [PEER, "not confirmed", "not confirmed", "0 of 1"]


def test_retries_end_at_the_deadline():
    with mock.patch.object(outages, "DEADLINE_SECONDS", 0.01):
        assert outages.read_all(store(None, b"picture"))["read"] == 0

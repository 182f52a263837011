"""Measures the HL7 port of a default cluster, with `mllp_send` on one connection.

It sends the day of `make check WHAT=hl7`, and then only results. For both it prints the messages
a second up to the last acknowledgement, and until all are applied. Then it times how long after
its acknowledgement a search by words finds a report, when idle and at the end of a burst. The last
line of standard output is a JSON object with the figures. The exit code is 1 if a goal is missed.
"""

import argparse
import itertools
import json
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from cluster.lab.harness import Lab, timed, wait_for
from cluster.lab.hl7.clinic import Clinic
from cluster.lab.hl7.day import EVENING, FULL_SIZE, Day
from cluster.lab.hl7.messages import Message, Result
from cluster.lab.hl7.model import Model
from cluster.lab.hl7.sender import send

GOAL_MESSAGES_A_SECOND = 200
GOAL_SECONDS = 5
SEARCHES = 20
BURST = 200


def word_of(message_number: int) -> str:
    """Returns a word that only the report of this message has."""
    return "zebra" + f"{message_number:06}".translate(str.maketrans("0123456789", "bcfghklmnp"))


def new_results(model: Model) -> Iterator[Message]:
    """Yields further final reports of the stored studies. Each control id is its report's word."""
    studies = {name: one.present for one in model.patients.values() for name in one.studies}
    for number, (accession, person) in enumerate(itertools.cycle(sorted(studies.items()))):
        word, now = word_of(number), EVENING + number
        text = f"There is a small {word} in the left upper lobe. The heart is of normal size."
        result = Result(now, person, accession, f"B{number}", "F", text)
        yield Message(word, now, result, "UNICODE UTF-8")


def apply(clinic: Clinic, model: Model, messages: list[Message]) -> tuple[float, float]:
    """Returns the seconds until all messages are acknowledged, and until all are applied."""
    acknowledged, _ = timed(send, clinic.lab, clinic.port, messages)
    further, _ = timed(clinic.drain, pause=0.05)
    for message in messages:
        model.receive(message.event)
    return acknowledged, acknowledged + further


def rates(count: int, seconds: list[tuple[float, float]]) -> dict[str, float]:
    acknowledged, applied = map(sum, zip(*seconds, strict=True))
    return {"acknowledged": round(count / acknowledged), "applied": round(count / applied)}


def seconds_until_found(clinic: Clinic, messages: list[Message]) -> float:
    """Returns the time from the last acknowledgement until a search finds that report."""
    times: list[float] = []
    send(clinic.lab, clinic.port, messages, lambda _: times.append(time.monotonic()))
    wait_for("the report", lambda: clinic.cases(text=messages[-1].control_id), pause=0.02)
    return time.monotonic() - times[-1]


def delays(clinic: Clinic, results: Iterator[Message], burst: int) -> dict[str, float]:
    seconds = []
    for _ in range(SEARCHES):
        seconds.append(seconds_until_found(clinic, list(itertools.islice(results, burst + 1))))
        clinic.drain()
    return {"median": round(statistics.median(seconds), 2), "worst": round(max(seconds), 2)}


def measure(clinic: Clinic, day: Day, result_count: int) -> dict[str, dict[str, float]]:
    model, seconds = Model(), []
    for shift in day.shifts:
        if shift.messages:
            seconds.append(apply(clinic, model, shift.messages))
        clinic.store(shift.pictures)
        model.store(shift.pictures)
        clinic.expect(model, day)
    results = new_results(model)
    alone = apply(clinic, model, list(itertools.islice(results, result_count)))
    clinic.expect(model, day)
    return {
        "day_per_s": rates(len(day.outbox), seconds),
        "results_per_s": rates(result_count, [alone]),
        "found_idle_s": delays(clinic, results, 0),
        "found_after_burst_s": delays(clinic, results, BURST),
    }


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--results", type=int, default=2000, help="the results that are sent alone")
    parser.add_argument("--slaves", default="5")
    parser.add_argument("--masters", default="2")
    parser.add_argument("--dir", default="/var/tmp", help="a folder on a real disk")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="sfmedir-", dir=arguments.dir) as root:
        with Lab(Path(root)) as lab:
            clinic = Clinic(lab, "--slaves", arguments.slaves, "--masters", arguments.masters)
            figures = measure(clinic, Day(FULL_SIZE, seed=2), arguments.results)
    print(json.dumps(figures))
    slowest = min(one["applied"] for one in figures.values() if "applied" in one)
    latest = max(one.get("worst", 0) for one in figures.values())
    return int(slowest < GOAL_MESSAGES_A_SECOND or latest > GOAL_SECONDS)


if __name__ == "__main__":
    sys.exit(main())

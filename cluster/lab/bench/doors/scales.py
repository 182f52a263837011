"""Weighs the same work at both sides: the wait, and the processor time."""

import collections
import resource
import statistics
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import TypeVar

from cluster.lab.bench.doors.sides import Ours, Side
from cluster.lab.bench.series.meter import Meter
from cluster.lab.harness import COMMAND_SECONDS, Failure, wait_for

Answer = TypeVar("Answer")

# Longer than the pause between two runs of the daemons' frequent jobs.
IDLE_SECONDS = 30
# The user's daemon opens new objects within this time (docs/design/archive.md, "Health").
OPENING_SECONDS = 10
# A side is quiet while it uses less than a tenth of a core.
QUIET_MILLISECONDS = 100


@dataclass(frozen=True)
class Weight:
    """Milliseconds for each file or query."""

    wait: float
    roles: dict[str, float]

    @property
    def processor(self) -> float:
        return sum(self.roles.values())


def _client_milliseconds() -> float:
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return 1000 * (time.process_time() + children.ru_utime + children.ru_stime)


class Scales:
    """Keeps our weight and the peer's for each door and round."""

    def __init__(self, ours: Side, peer: Side) -> None:
        self._sides = (ours, peer)
        self._meters = [Meter(side.pids, 1) for side in self._sides]
        self._rounds: dict[str, list[list[Weight]]] = collections.defaultdict(list)
        self.ratios: dict[str, float] = {}

    def tare(self) -> None:
        """Measures the idle load, which all later weights leave out."""
        self._settle(0, OPENING_SECONDS)
        self._meters = [Meter(side.pids, IDLE_SECONDS) for side in self._sides]
        ours, theirs = (sum(meter.idle.values()) for meter in self._meters)
        self.ratios["idle"] = ours / theirs

    def weigh(
        self,
        door: str,
        count: int,
        work: Callable[[Side], Answer],
        is_right: Callable[[Side, Answer], bool],
        *,
        stores: bool = False,
        with_client: bool = False,
    ) -> None:
        """Runs `work` for `count` files or queries, at one side after the other.

        With `stores`, the processor time lasts until each picture can be found."""

        def at(number: int, side: Side) -> Weight:
            answers: list[tuple[Answer, float, float]] = []

            def complete() -> None:
                client = _client_milliseconds()
                began = time.monotonic()
                answer = work(side)
                seconds = time.monotonic() - began
                answers.append((answer, 1000 * seconds, _client_milliseconds() - client))
                self._settle(number, 0)
                if stores:
                    side.finish()
                    self._settle(number, OPENING_SECONDS if isinstance(side, Ours) else 0)

            roles = self._meters[number].by_role(complete, count)
            [(answer, wait, client)] = answers
            if not is_right(side, answer):
                raise Failure(f"{side.title} has given a wrong answer at the door '{door}'")
            return Weight(wait / count, roles | ({"client": client / count} if with_client else {}))

        self._rounds[door].append([at(*one) for one in enumerate(self._sides)])

    def _settle(self, number: int, least_seconds: float) -> None:
        time.sleep(least_seconds)
        pause = 0.5

        def load() -> float:
            return float(
                sum(self._meters[number].by_role(lambda: time.sleep(pause), pause).values())
            )

        wait_for(
            "a quiet side",
            load,
            until=lambda used: used < QUIET_MILLISECONDS,
            seconds=COMMAND_SECONDS,
            pause=0,
        )

    def figures(self) -> dict[str, float]:
        """Returns the median ratios: DOOR for the processor time, and DOOR_wall for the wait."""
        figures = dict(self.ratios)
        for door, rounds in self._rounds.items():
            figures[door] = statistics.median(a.processor / b.processor for a, b in rounds)
            figures[f"{door}_wall"] = statistics.median(a.wait / b.wait for a, b in rounds)
        return {key: round(value, 2) for key, value in figures.items()}

    def table(self) -> Iterator[str]:
        yield f"{'ms for each':16}{'wait':>8}{'peer':>8}{'processor':>11}{'peer':>8}  our roles"
        for door, rounds in self._rounds.items():
            sides: Sequence[Sequence[Weight]] = list(zip(*rounds, strict=True))
            waits = [statistics.median(one.wait for one in side) for side in sides]
            costs = [statistics.median(one.processor for one in side) for side in sides]
            roles = {
                role: statistics.median(one.roles[role] for one in sides[0])
                for role in sides[0][0].roles
            }
            large = [f"{role} {ms:.2f}" for role, ms in roles.items() if ms > costs[0] / 20]
            yield (
                f"{door:16}{waits[0]:8.2f}{waits[1]:8.2f}{costs[0]:11.2f}{costs[1]:8.2f}"
                f"  {', '.join(large)}"
            )

"""Processor time of servers, without what they use when idle."""

import statistics
import time

from cluster.lab.harness import processor_seconds

IDLE_SECONDS = 3


class Meter:
    """`pids` maps names to processes. Names that differ only after a last hyphen are one role."""

    def __init__(self, pids, idle_seconds=IDLE_SECONDS):
        self._pids, self.idle = pids, {}
        self.idle = self.by_role(lambda: time.sleep(idle_seconds), idle_seconds)

    def _totals(self):
        totals = {}
        for name, pid in self._pids.items():
            role = name.rsplit("-", 1)[0]
            totals[role] = totals.get(role, 0) + 1000 * processor_seconds(pid)
        return totals

    def by_role(self, work, count):
        """Returns the milliseconds for each of the `count` things that `work` does."""
        began, before = time.monotonic(), self._totals()
        work()
        seconds, after = time.monotonic() - began, self._totals()
        return {
            role: (after[role] - before[role] - seconds * self.idle.get(role, 0)) / count
            for role in after
        }


def compare(ours, theirs):
    """Takes results of `by_role` for each round. Returns the median ratio, and a text."""
    totals = [[sum(one.values()) for one in side] for side in (ours, theirs)]
    ratios = [one / other for one, other in zip(*totals)]
    medians = [f"{statistics.median(side):.2f}" for side in totals]
    roles = {role: statistics.median(one[role] for one in ours) for role in ours[0]}
    parts = ", ".join(f"{role} {ms:.2f}" for role, ms in roles.items() if ms >= 0.05)
    text = f"({min(ratios):.2f} to {max(ratios):.2f}) {medians[0]} : {medians[1]} ms; {parts}"
    return statistics.median(ratios), text

"""Processor time of servers, without what they use when idle."""

import contextlib
import pathlib
import statistics
import time

IDLE_SECONDS = 3


def nodes(cluster):
    """Returns the process id of each daemon."""
    names = (path.stem for path in sorted((cluster.folder / "run").glob("*-*.json")))
    return {name: cluster.pid(name) for name in names}


def _milliseconds(pid):
    """Includes children, because the daemons decode pictures in processes of their own."""
    total = 0
    with contextlib.suppress(OSError):
        # The clock of clock_getcpuclockid(3), which Python lacks.
        total = time.clock_gettime_ns(~pid << 3 | 2) / 1e6
        ended = pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[13:15]
        total += 10 * sum(map(int, ended))
    return total


def _family(pid):
    family = [pid]
    for stat in pathlib.Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            if stat.read_text().rpartition(")")[2].split()[1] == str(pid):
                family.append(int(stat.parent.name))
    return family


class Meter:
    """`pids` maps names to processes. Names that differ only after a last hyphen are one role."""

    def __init__(self, pids, idle_seconds=IDLE_SECONDS):
        self._pids, self.idle = pids, {}
        self.idle = self.by_role(lambda: time.sleep(idle_seconds), idle_seconds)

    def _totals(self):
        totals = {}
        for name, pid in self._pids.items():
            role = name.rsplit("-", 1)[0]
            totals[role] = totals.get(role, 0) + sum(map(_milliseconds, _family(pid)))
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

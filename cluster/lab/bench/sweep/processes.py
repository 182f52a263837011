"""The processor time and the memory of daemons, with the processes that read pictures for them."""

import collections
import contextlib
import re
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from cluster.lab.harness import peak_mebibytes
from cluster.lab.harness.usage import family


def _proportional_mebibytes(pid: int) -> float:
    """The resident memory of a process, with only its share of the pages that others map too."""
    sizes = re.findall(r"Pss: +(\d+)", Path(f"/proc/{pid}/smaps_rollup").read_text())
    return int(sizes[0]) / 1024


class Processes:
    def __init__(self, pids: Callable[[], dict[str, int]]) -> None:
        """`pids` returns the present process of each daemon."""
        self._pids = pids
        self._peaks: dict[tuple[str, bool], float] = collections.defaultdict(float)
        self._at_start = {
            name.rsplit("-", 1)[0]: sum(map(_proportional_mebibytes, family(pid)))
            for name, pid in pids().items()
        }

    def sample(self) -> dict[int, float]:
        """Notes the peaks of memory. Returns the processor milliseconds of each process."""
        used = {}
        for name, daemon in self._pids().items():
            for pid in family(daemon):
                # A reader may end at any time.
                with contextlib.suppress(OSError, TypeError):
                    # The clock of clock_getcpuclockid(3), which Python lacks.
                    used[pid] = time.clock_gettime_ns(~pid << 3 | 2) / 1e6
                    key = (name.rsplit("-", 1)[0], pid == daemon)
                    self._peaks[key] = max(self._peaks[key], peak_mebibytes(pid))
        return used

    def milliseconds_since(self, before: dict[int, float]) -> float:
        return sum(used - before.get(pid, 0) for pid, used in self.sample().items())

    def memory(self) -> Iterator[str]:
        """Yields for each role the share of a new daemon with its readers, and the highest peaks of
        a daemon and of a reader."""
        for role, share in self._at_start.items():
            reader = f"{self._peaks[role, False]:8.0f}" if self._peaks[role, False] else ""
            yield f"{role:10}{share:8.0f}{self._peaks[role, True]:8.0f}{reader}"

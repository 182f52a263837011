"""The processor time of running programs."""

import contextlib
import os
import time
from pathlib import Path


def process_status(pid: int) -> list[str]:
    """The fields of /proc/PID/stat after the name: state, parent, and so on."""
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()


def family(*pids: int) -> list[int]:
    """These processes, and their children."""
    found = list(pids)
    for folder in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if int(process_status(int(folder.name))[1]) in pids:
                found.append(int(folder.name))
    return found


def own_seconds(pid: int) -> float:
    """The time of a process and of its children that have ended, or 0 if it has ended itself."""
    try:
        ended = sum(map(int, process_status(pid)[13:15])) / os.sysconf("SC_CLK_TCK")
        # The clock of clock_getcpuclockid(3), which Python lacks.
        return ended + time.clock_gettime_ns(~pid << 3 | 2) / 1e9
    except OSError:
        return 0


def processor_seconds(*pids: int) -> float:
    """Includes children, because the daemons decode pictures in processes of their own."""
    return sum(map(own_seconds, family(*pids)))

"""Describes the machine of a benchmark and its load, from /proc."""

import os
import pathlib
import platform
import resource
import subprocess

_TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")


def use_cores(count):
    """Restricts this process and its children to `count` cores. Returns these cores."""
    available = sorted(os.sched_getaffinity(0))
    os.sched_setaffinity(0, available[:count])
    return available[:count]


def allow_descriptors(count):
    """Raises the soft limit of open files, for processes with many connections."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = count if hard == resource.RLIM_INFINITY else min(count, hard)
    if soft != resource.RLIM_INFINITY and soft < wanted:
        resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))


def busy_seconds(cores):
    """Returns the busy seconds of `cores` since the machine started, including steal time."""
    names = {f"cpu{core}" for core in cores}
    ticks = 0
    for line in pathlib.Path("/proc/stat").read_text().splitlines():
        name, *fields = line.split()
        if name in names:
            # user nice system idle iowait irq softirq steal. Later fields are part of these.
            numbers = [int(field) for field in fields[:8]]
            ticks += sum(numbers) - numbers[3] - numbers[4]
    return ticks / _TICKS_PER_SECOND


def own_seconds():
    """Returns the CPU time of this process and of its finished children."""
    usages = [resource.getrusage(who) for who in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN)]
    return sum(usage.ru_utime + usage.ru_stime for usage in usages)


def resident_kib(pid):
    """Returns the resident memory of a process. /proc/PID/status would be less exact."""
    for line in pathlib.Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines():
        if line.startswith("Rss:"):
            return int(line.split()[1])
    raise RuntimeError(f"no Rss in /proc/{pid}/smaps_rollup")


def first_line(command):
    """Returns the first line that a program prints, or None if it fails."""
    try:
        done = subprocess.run(command, capture_output=True, text=True, timeout=60)
    except (OSError, subprocess.TimeoutExpired):
        return None
    lines = done.stdout.splitlines()
    return lines[0].strip() if done.returncode == 0 and lines else None


def _processor_model():
    for line in pathlib.Path("/proc/cpuinfo").read_text().splitlines():
        name, _, value = line.partition(":")
        if name.strip() == "model name":
            return value.strip()
    return platform.machine()


def facts(cores):
    """Returns processor, kernel and versions for the report."""
    return {
        "processor": _processor_model(),
        "cores": len(cores),
        "cores_of_machine": os.cpu_count(),
        "kernel": platform.release(),
        "swift": first_line(["swift", "--version"]),
        "openssl": first_line(["openssl", "version"]),
        "python": platform.python_version(),
        "load_average_before": os.getloadavg()[0],
    }

"""Functions that metadata.py, failover.py and restart.py share."""

import contextlib
import datetime
import json
import os
import pathlib
import signal
import statistics
import subprocess
import sys
import tempfile
import time

from cluster.lab.bench import machine
from cluster.lab.bench.masters import etcd

HERE = pathlib.Path(__file__).resolve().parent
# The time in which `sfmedir` must stop its masters and remove its files.
_END_SECONDS = 30


class ProgramFailed(Exception):
    """`sfmedir` or the load generator for etcd failed."""


def add_options(parser):
    parser.add_argument(
        "--program",
        default=str(HERE.parents[3] / ".build/release/sfmedir"),
        help="the program sfmedir, with sfmedir-lab beside it",
    )
    parser.add_argument(
        "--dir",
        default=".",
        help="a folder on the disk to use; default: the current one",
    )


@contextlib.contextmanager
def folder_on_disk(options):
    """A temporary folder for all data, which is always removed."""
    # Handle SIGTERM like Ctrl-C, so that `with` statements stop all processes.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    with tempfile.TemporaryDirectory(
        prefix="bench-masters-", dir=os.path.abspath(options.dir)
    ) as folder:
        yield pathlib.Path(folder)


def ours(program, arguments, folder, seconds):
    """Runs `sfmedir` with its data in `folder`. Returns the JSON object of its last line."""
    name = " ".join(arguments[:2])
    output, errors = folder / "ours.out", folder / "ours.err"
    with open(output, "wb") as out, open(errors, "wb") as err:
        try:
            # A process group of its own, so that all its daemons can be killed.
            process = subprocess.Popen(
                [f"{program}-lab", *arguments],
                stdin=subprocess.DEVNULL,
                stdout=out,
                stderr=err,
                process_group=0,
                env={**os.environ, "TMPDIR": str(folder)},
            )
        except OSError as problem:
            raise ProgramFailed(f"{name}: {problem}") from problem
    try:
        status = process.wait(seconds)
    except subprocess.TimeoutExpired as problem:
        raise ProgramFailed(f"{name} did not end within {seconds:g} s") from problem
    finally:
        _end(process)
    said = errors.read_text(errors="replace").strip().splitlines()
    if status != 0:
        raise ProgramFailed(
            f"{name} ended with status {status}: {said[-1] if said else 'no reason given'}"
        )
    return last_object(output.read_text(errors="replace"), name)


def _end(process):
    if process.poll() is None:
        process.send_signal(signal.SIGINT)
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(_END_SECONDS)
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait(_END_SECONDS)


def last_object(text, name):
    lines = text.splitlines()
    try:
        found = json.loads(lines[-1])
    except (IndexError, ValueError):
        found = None
    if not isinstance(found, dict):
        raise ProgramFailed(f"the last line of {name} is not a JSON object")
    return found


class Surroundings:
    """The machine, its disk, and the load of other processes."""

    def __init__(self, folder):
        self._cores = machine.use_cores(os.cpu_count())
        self._facts = machine.facts(self._cores)
        self._facts |= {
            "etcd": machine.first_line([etcd.PROGRAM, "--version"]),
            "fdatasync_us": rounded(_fdatasync_microseconds(folder)),
        }
        self._busy, self._own, self._began = (
            machine.busy_seconds(self._cores),
            machine.own_seconds(),
            time.monotonic(),
        )

    def record(self):
        """Returns the record. All child processes must have ended, to count their CPU time."""
        capacity = len(self._cores) * (time.monotonic() - self._began)
        others = (
            machine.busy_seconds(self._cores) - self._busy - (machine.own_seconds() - self._own)
        )
        return {
            "others_cpu_percent": round(100 * max(0.0, others) / capacity, 1),
            "machine": self._facts,
            "date": datetime.datetime.now().astimezone().isoformat(timespec="seconds"),
        }


def _fdatasync_microseconds(folder):
    """Returns the median time of a small append with fdatasync, the minimum for a durable write."""
    times = []
    with tempfile.TemporaryFile(dir=folder) as file:
        for _ in range(100):
            start = time.perf_counter()
            os.write(file.fileno(), bytes(256))
            os.fdatasync(file.fileno())
            times.append(time.perf_counter() - start)
    return statistics.median(times) * 1e6


def median(values):
    known = [value for value in values if value is not None]
    return statistics.median(known) if known else None


def rounded(value):
    return None if value is None else float(f"{value:.4g}")


def shown(value, width, places=0):
    return f"{'-' if value is None else format(value, f',.{places}f'):>{width}}"


def report(name, line, failures):
    """Prints the failures and the JSON object. Returns the exit status."""
    for failure in failures:
        print(f"{name}: {failure}", file=sys.stderr)
    print(json.dumps(line))
    return 1 if failures else 0


def run(main):
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)

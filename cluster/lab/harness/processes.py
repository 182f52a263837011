"""Other programs, with deadlines."""

import os
import re
import subprocess
from pathlib import Path

from .waiting import WAIT_SECONDS, Failure


def run(*command, check=True, seconds=WAIT_SECONDS, environment=None, text=True, **options):
    """Runs a program, and returns its `CompletedProcess` with the output.

    `environment` has additional variables. `options` are those of `subprocess.run`.
    """
    words = [str(word) for word in command]
    name = " ".join([Path(words[0]).name, *words[1:4]])
    defaults = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    if options.get("input") is None:
        defaults["stdin"] = subprocess.DEVNULL
    try:
        done = subprocess.run(
            words, timeout=seconds, check=False, env=os.environ | (environment or {}),
            errors="replace" if text else None, **defaults | options)
    except subprocess.TimeoutExpired as late:
        raise Failure(f"waited {seconds:g} s for the end of '{name}'{_output(late)}") from None
    except OSError as problem:
        raise Failure(f"cannot run {words[0]}: {problem}") from None
    if check and done.returncode:
        raise Failure(f"'{name}' ended with status {done.returncode}{_output(done)}")
    return done


def _output(process):
    return "".join(f"\n{stream[-2000:]}" for stream in (process.stdout, process.stderr) if stream)


def kill(process):
    """Sends SIGKILL to a `Popen`, and waits for its end."""
    process.kill()
    process.wait(WAIT_SECONDS)


def peak_mebibytes(pid):
    """The largest resident memory that a process has had."""
    status = Path(f"/proc/{pid}/status").read_text()
    return int(re.search(r"VmHWM:\s*(\d+)", status)[1]) / 1024

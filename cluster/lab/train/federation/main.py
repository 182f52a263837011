"""Runs the steps of federation.sh. Each has a cluster of its own, and yields its figures."""

import fcntl
import json
import pathlib
import shutil
import signal
import subprocess
import sys

from consortium import Consortium
from cost import cost, uploads
from faults import faults
from figures import figure, table
from learning import accuracy, equality
from peers import Failure
from pictures import Pictures
from poison import median, veto
from programs import say
from rollout import rollout
from secrecy import secrecy

STEPS = {step.__name__: step
         for step in (equality, faults, secrecy, cost, uploads, veto, median, rollout, accuracy)}
SIGNALS = (signal.SIGHUP, signal.SIGINT, signal.SIGTERM)
ERRORS = (Failure, OSError, subprocess.SubprocessError)
USAGE = 64


def interrupt(number, _):
    # A second signal must not interrupt the clean-up.
    for other in SIGNALS:
        signal.signal(other, lambda *_: None)
    sys.exit(128 + number)


def run_step(step, folder, pictures):
    say(f"{step.__name__}: {step.__doc__}")
    if step is not accuracy and (folder / "cluster").exists():
        shutil.rmtree(folder)
    folder.mkdir(exist_ok=True)
    figures = []
    try:
        with Consortium(folder, pictures) as consortium:
            figures.extend(step(consortium))
            if endings := [str(ending) for node in consortium.nodes for ending in node.endings]:
                raise Failure("; ".join(endings))
    except ERRORS as error:
        say(f"{step.__name__} failed: {error}; the logs are in {folder}/cluster/logs")
        figures.append(figure("the step", "failed", "completes", False) | {"error": str(error)})
    return figures


def run_steps(names, data, out):
    pictures, path = Pictures(data, out), out / "federation.json"
    results = json.loads(path.read_text()) if path.exists() else {}
    for name in names:
        results[name] = run_step(STEPS[name], out / name, pictures)
        path.write_text(json.dumps(results, indent=2) + "\n")
    print(table({name: results[name] for name in names}))
    verdicts = [one["met"] for name in names for one in results[name]]
    print(f"\ngoals: {verdicts.count(True)} met, {verdicts.count(False)} missed; see {path}")
    return int(False in verdicts)


def main():
    data, out = (pathlib.Path(word).resolve() for word in sys.argv[1:3])
    names = sys.argv[3:] or list(STEPS)
    if set(names) - set(STEPS):
        print(f"federation.sh: the steps are {' '.join(STEPS)}", file=sys.stderr)
        return USAGE
    for number in SIGNALS:
        # nohup has asked to ignore SIGHUP.
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, interrupt)
    try:
        out.mkdir(parents=True, exist_ok=True)
        with open(out / "lock", "w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return run_steps(names, data, out)
    except BlockingIOError:
        return f"federation.sh: another run uses {out}"
    except ERRORS as error:
        return f"federation.sh: {error}"


if __name__ == "__main__":
    sys.exit(main())

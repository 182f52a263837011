"""Measures the paper's comparisons, and writes one page. `make paper` runs this program.

Exits with 1 if a part failed, 64 after wrong arguments, 130 after a signal."""

import argparse
import contextlib
import fcntl
import importlib
import json
import multiprocessing
import os
import pathlib
import signal
import subprocess
import sys
import tempfile
import textwrap
import time

from cluster.lab.eval.paper import running
from cluster.lab.eval.peers import manifest

PARTS = {
    "backbones": "Tables 5 to 10",
    "retrieval": "Tables 11 and 12",
    "recovery": "Tables 13 and 14",
    "theorems": "Theorems 1 to 5",
}
TIMED_PARTS = ("retrieval", "recovery")
USAGE = "make paper DATA=DIR [OUT=DIR] [ONLY='PART ...'] [TRAIN=1 | TRAIN='NAME ...']"
PART_DEADLINE_SECONDS = 3600
CLEANUP_SECONDS = 90
# Marks a folder whose files may be replaced.
LOCK_FILE = ".paper.lock"
say = running.Run.say


def parse_options():
    parser = argparse.ArgumentParser(usage=USAGE, description=__doc__)
    for name in ("--data", "--out", "--only", "--train"):
        parser.add_argument(name, default="")
    parser.add_argument("--check", action="store_true", help="only check the arguments")
    options = parser.parse_args()
    trainings = [*running.TRAININGS, "models"]
    train = {"0": "", "1": " ".join(trainings)}.get(options.train, options.train)
    options.train = chosen("TRAIN", train, trainings)
    options.only = chosen("ONLY", options.only, PARTS) or list(PARTS)
    if options.train and "backbones" not in options.only:
        refuse("TRAIN has no effect unless ONLY includes backbones")
    if not options.data:
        refuse("DATA must name a folder with the data sets; see cluster/lab/eval/README.md")
    options.data = pathlib.Path(options.data).expanduser().resolve()
    options.out = pathlib.Path(options.out or "eval/paper").expanduser().resolve()
    options.sets = ["tmri", "amri", "kct"] if "models" in options.train else ["tmri"]
    for name in options.sets:
        forms = (f"{name}/manifest.csv", f"{name}.tar")
        if not any((options.data / form).is_file() for form in forms):
            refuse(f"{options.data} has neither {' nor '.join(forms)};"
                   " see cluster/lab/eval/README.md")
    return options


def lock(out):
    """Creates the page's folder, and locks it until this process ends."""
    try:
        out.mkdir(parents=True, exist_ok=True)
        if any(out.iterdir()) and not (out / LOCK_FILE).exists():
            refuse(f"{out} has other files, which the page could replace; choose a new folder")
        descriptor = os.open(out / LOCK_FILE, os.O_CREAT | os.O_WRONLY, 0o666)
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        refuse(f"another run writes to {out}; wait for it, or choose another folder")
    except OSError as error:
        refuse(f"cannot write to {out}: {error.strerror}")


def chosen(variable, text, known):
    names = text.replace(",", " ").split()
    for name in names:
        if name not in known:
            refuse(f"{variable} has no '{name}'; choose from {', '.join(known)}")
    return [name for name in known if name in names]


def refuse(reason):
    say(f"{reason}\nusage: {USAGE}")
    sys.exit(os.EX_USAGE)


def gather(data, names, folder):
    """Links or unpacks the data sets into `folder`."""
    for name in names:
        archive = data / f"{name}.tar"
        if (data / name / "manifest.csv").is_file():
            (folder / name).symlink_to(data / name)
        elif subprocess.run(["tar", "-C", folder, "-xf", archive, name], timeout=600).returncode:
            refuse(f"cannot unpack the folder {name} from {archive}")
        if problem := manifest.problem(folder / name):
            refuse(f"{name}/manifest.csv {problem}")


def measure(part, run):
    """The main function of a part's process."""
    os.setsid()
    try:
        if was_busy := part in TIMED_PARTS and running.is_busy():
            say("WARNING: other programs keep this machine busy, so times will be too long")
        result = importlib.import_module(f"{__package__}.{part}").measure(run)
    except running.Failure as failure:
        sys.exit(f"paper: {part} FAILED: {failure}")
    except KeyboardInterrupt:
        sys.exit(130)
    result["source"] = running.source(f"make paper DATA=DIR ONLY={part}")
    if was_busy:
        result["source"]["machine"] += ", busy with other programs"
    running.save(result, run.out / f"{part}.json")


def measure_apart(part, run):
    """Returns whether the part succeeded. Its threads and children cannot slow the next part."""
    process = multiprocessing.get_context("fork").Process(target=measure, args=(part, run))
    process.start()
    try:
        # Trainings have their own deadlines.
        process.join(None if part == "backbones" and run.train else PART_DEADLINE_SECONDS)
        if process.is_alive():
            say(f"{part} FAILED: it did not finish in {PART_DEADLINE_SECONDS} s")
    finally:
        for number in (signal.SIGTERM, signal.SIGKILL):
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, number)
            process.join(CLEANUP_SECONDS)
        # Daemons have their own sessions, so they survive a crash of the part.
        for settings in list(run.scratch.rglob("cli.toml")):
            command = [run.bin / "sfmedir", "dev", "down", "--dir", settings.parent]
            subprocess.run(command, stdout=sys.stderr, timeout=CLEANUP_SECONDS)
    return process.exitcode == 0


def write_page(out):
    """Writes the page from the latest result of each part in `out`, and prints the verdicts."""
    # The check of the arguments runs before the page's libraries are installed.
    from cluster.lab.eval.paper import page

    sections, missing, remarks = [], {}, []
    for part, title in PARTS.items():
        if (path := out / f"{part}.json").exists():
            result = json.loads(path.read_text())
            sections += importlib.import_module(f"{__package__}.{part}").sections(result)
            remarks += result.get("remarks", [])
        else:
            missing[title] = f"Not measured: run `make paper DATA=DIR ONLY={part}`."
    page.write(sections, out, missing)
    for title, verdict in ({part.title: part.verdict for part in sections} | missing).items():
        print(f"\n{title}\n{textwrap.indent(textwrap.fill(verdict, 96), '  ')}", flush=True)
    for remark in remarks:
        print(f"\n{textwrap.fill(remark, 98)}")


def interrupt(*_):
    """Raises KeyboardInterrupt once, so that a second signal cannot stop the cleanup."""
    on_signals(lambda *_: None)
    raise KeyboardInterrupt


def on_signals(handler):
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, handler)


def main():
    options = parse_options()
    lock(options.out)
    if options.check:
        return 0
    on_signals(interrupt)
    began, failed = time.monotonic(), []
    programs = pathlib.Path(os.environ.get("SFMEDIR_BIN") or ".build/release").resolve()
    # /tmp may be in memory, but the servers should use a disk.
    with tempfile.TemporaryDirectory(prefix="sfmedir-paper-", dir="/var/tmp") as name:
        folder = pathlib.Path(name)
        gather(options.data, options.sets, folder)
        data = folder / "tmri"
        for number, part in enumerate(options.only, 1):
            say(f"part {number} of {len(options.only)}: {part} ({PARTS[part]})")
            (folder / part).mkdir()
            run = running.Run(data, programs, options.out, folder / part, train=options.train)
            if not measure_apart(part, run):
                failed.append(part)
                (options.out / f"{part}.json").unlink(missing_ok=True)
    write_page(options.out)
    print(f"\nWrote {options.out / 'index.html'} in {(time.monotonic() - began) / 60:.1f} minutes.")
    if failed:
        say(f"FAILED: the page is incomplete; repeat with ONLY='{' '.join(failed)}'")
    return 1 if failed else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        say("interrupted; finished parts and checkpoints of trainings are kept")
        sys.exit(130)

"""Records the operations of clients for people and for the checker."""

import dataclasses
import json
import math
import pathlib
import threading

from cluster.lab import harness

# Expected exit codes for operations of unknown outcome.
CLEAR = {69: "not available", 75: "try again"}
# A query exits with 1 if the masters refuse all originals, as if some were missing.
REFUSED = "(StateOutdated)"


class History:
    """The operations of all clients."""

    def __init__(self, folder):
        self.folder = pathlib.Path(folder)
        self.operations = 0
        self.unknown = 0
        self.odd = []
        self.altered = []
        self._lines = []
        self._writes = []
        self._lock = threading.Lock()
        # Write each line at once, so that the log is complete after a crash.
        self._log = open(self.folder / "operations.jsonl", "w", buffering=1, encoding="utf-8")

    def add(self, client, kind, invoked, completed, outcome, effects):
        """Adds a call of a client and its effects: file, input and output of each."""
        status, text = outcome
        with self._lock:
            if self._log.closed:
                # The run was interrupted, and some clients have not stopped yet.
                return
            self.operations += 1
            if any(output is None for _, _, output in effects):
                self.unknown += 1
                # The status is None if the call hung.
                if status not in CLEAR and REFUSED not in text:
                    self.odd.append(f"client {client}: {kind} ended with {status}: {text[:300]}")
            if kind == "upload stored" or any(output == "removed" for _, _, output in effects):
                self._writes.append(invoked)
            for file, takes, output in effects:
                if output == "altered":
                    self.altered.append(file)
                self._lines.append(
                    {
                        "image": file,
                        "client": client,
                        "input": takes,
                        "output": output,
                        "invoked": invoked,
                        "completed": completed,
                    }
                )
            self._log.write(
                json.dumps(
                    {
                        "client": client,
                        "kind": kind,
                        "invoked": invoked,
                        "completed": completed,
                        "status": status,
                        "effects": effects,
                        "text": text,
                    }
                )
                + "\n"
            )

    def answers_since(self, nanoseconds):
        """Returns how many operations that began later have a known outcome."""
        with self._lock:
            return len(
                {
                    (line["client"], line["invoked"])
                    for line in self._lines
                    if line["invoked"] >= nanoseconds and line["output"] is not None
                }
            )

    def writes_since(self, nanoseconds):
        """Returns how many of these operations changed a file."""
        with self._lock:
            return sum(invoked >= nanoseconds for invoked in self._writes)

    def surely_stored(self):
        """Returns the files whose last upload was acknowledged and cannot have been undone."""
        uploads, removals = {}, {}
        with self._lock:
            for line in self._lines:
                file, takes, output = line["image"], line["input"], line["output"]
                if takes == "upload" and output == "stored":
                    uploads[file] = max(line["invoked"], uploads.get(file, 0))
                elif takes == "remove" and output in ("removed", None):
                    # Without a reply the removal may take effect at any time.
                    end = math.inf if output is None else line["completed"]
                    removals[file] = max(end, removals.get(file, 0))
        return {file for file, invoked in uploads.items() if removals.get(file, 0) < invoked}

    def close(self):
        """Closes the log and writes the input file of the checker."""
        with self._lock:
            self._log.close()
            path = self.folder / "history.jsonl"
            path.write_text("".join(json.dumps(line) + "\n" for line in self._lines))
        return path


class CheckFailed(Exception):
    """The checker failed or printed an invalid result."""


@dataclasses.dataclass
class Findings:
    """The verdicts of the checker."""

    violated: list
    # The violated histories that are linearizable if calls may take effect twice before their
    # reply.
    doubled: list
    # The checker gave up on these.
    undecided: list
    # The report for people.
    lines: list


def check(checker, path):
    """Runs the checker. Raises CheckFailed if its result is not valid."""
    files = {json.loads(line)["image"] for line in path.read_text().splitlines()}
    if not files:
        raise CheckFailed("the history is empty")

    def run(*options):
        done = harness.run(checker, "simulate", "check", path, "--json", *options, check=False,
                           seconds=harness.COMMAND_SECONDS)
        if done.returncode not in (0, 1):
            raise CheckFailed(f"the checker exited with {done.returncode}: {done.stderr.strip()}")
        try:
            findings = {line["image"]: line for line in map(json.loads, done.stdout.splitlines())}
            is_clean = all(line["verdict"] == "linearizable" for line in findings.values())
        except (ValueError, KeyError) as problem:
            raise CheckFailed(f"cannot parse the output of the checker: {problem!r}") from None
        if set(findings) != files or is_clean != (done.returncode == 0):
            raise CheckFailed(
                f"the checker exited with {done.returncode} and verdicts for {len(findings)} of "
                f"{len(files)} files"
            )
        return findings

    strict = run()
    violated = [file for file, line in strict.items() if line["verdict"] == "violated"]
    undecided = [file for file, line in strict.items() if line["verdict"] == "undecided"]
    lenient = run("--repeats") if violated else {}
    doubled = [file for file in violated if lenient[file]["verdict"] == "linearizable"]
    lines = []
    for file in violated + undecided:
        lines.append(
            f"{file}: {strict[file]['verdict']}, {strict[file]['operations']} operations, "
            f"{strict[file]['unknown']} of unknown outcome"
        )
        lines += [
            f"  client {line['client']}: {line['input']}, {line.get('output', 'no reply')}, "
            f"{line['invoked']} to {line['completed']}"
            for line in strict[file]["unplaced"]
        ]
    return Findings(violated, doubled, undecided, lines)

"""Runs a scenario. Each kind of sentence has a method."""

import dataclasses
import threading
import time
import traceback

from cluster.chaos.cluster import CLIENTS, VOTERS, Cluster
from cluster.chaos.delays import require_support
from cluster.chaos.history import CheckFailed, History, check
from cluster.chaos.isolation import Impossible
from cluster.chaos.network import EVERYTHING
from cluster.chaos.scenario import has, node_phrases
from cluster.chaos.workload import Workload
from cluster.lab.harness import Failure, join, wait_for

# After the loss of the second voter, running operations may finish and a lease may still be valid.
SILENCE_AFTER_SECONDS = 1.0
START_SECONDS = 30
SETTLE_SECONDS = 45


@dataclasses.dataclass
class Result:
    name: str
    operations: int = 0
    unknown: int = 0
    elections: int = 0
    # The number of files whose history is not linearizable, and of those that were acknowledged
    # but do not exist at the end.
    linearizability_violations: int = 0
    acknowledged_images_lost: int = 0
    seconds: float = 0.0
    # Reasons for a failure.
    problems: list = dataclasses.field(default_factory=list)
    # Other observations.
    remarks: list = dataclasses.field(default_factory=list)

    @property
    def verdict(self):
        return "FAILED" if self.problems else "ok"


class Play:
    def __init__(self, name, sentences, stage, folder, seed):
        self.result = Result(name)
        self.sentences = sentences
        self.stage = stage
        self.folder = folder
        self.seed = seed
        self.cluster = None
        self.history = None
        self.workload = None
        self.first_term = 0
        self.them = []
        self.lost = []
        self.must_fail = False
        self.restarts = []
        self._began = time.monotonic()

    def run(self):
        try:
            for step in (self._perform_all, self._end_clients, self._judge, self._end_cluster):
                self._attempt(step)
        finally:
            # Close the history after an interruption too.
            if self.history is not None:
                self.history.close()
        self.result.seconds = time.monotonic() - self._began
        return self.result

    def _attempt(self, step):
        """Records every error as a problem, so that the results so far are still checked."""
        try:
            step()
        except (Failure, CheckFailed, Impossible) as problem:
            self.result.problems.append(str(problem))
        except Exception:  # pylint: disable=broad-except
            self.result.problems.append(traceback.format_exc().strip())

    def _perform_all(self):
        for sentence in self.sentences:
            self.perform(sentence)

    def perform(self, sentence):
        if sentence.verb not in ("after", "repeat"):
            self.note(sentence.text)
        method = getattr(self, sentence.verb)
        if sentence.body:
            method(*sentence.arguments, body=sentence.body)
        else:
            method(*sentence.arguments)

    def note(self, text):
        line = f"{time.monotonic() - self._began:7.2f} {time.monotonic_ns()} {text}"
        with open(self.folder / "events.log", "a", encoding="utf-8") as log:
            log.write(line + "\n")
        self.stage.trace(line)

    def _end_clients(self):
        # A restart in the background must not start a daemon after the cluster was stopped.
        self.restarted()
        if self.workload is not None:
            self.workload.stop()

    def _end_cluster(self):
        if self.cluster is not None:
            endings = [end for daemon in self.cluster.daemons.values() for end in daemon.endings]
            self.result.problems += [str(end) for end in endings if end.is_crash]
            self.result.remarks += [str(end) for end in endings if not end.is_crash]
            self.cluster.remove()

    def _judge(self):
        if self.history is None:
            return
        result, history = self.result, self.history
        result.operations, result.unknown = history.operations, history.unknown
        result.problems += [
            f"{file} was fetched with other content" for file in history.altered
        ] + history.odd
        findings = check(self.stage.programs.checker, history.close())
        if self.must_fail:
            # Count only certain losses, not undecided histories or calls that took effect twice.
            seen = {*findings.violated} - {*findings.doubled} | {*self.lost}
            if seen:
                result.remarks.append(f"the expected loss was detected: {len(seen)} files")
            else:
                result.problems += ["the expected loss was not detected", *findings.lines]
            return
        result.acknowledged_images_lost = len(self.lost)
        result.problems += [f"{file} was acknowledged and is lost" for file in self.lost]
        is_repetition = findings.violated and findings.violated == findings.doubled
        if is_repetition and self.stage.allows_repeats and not findings.undecided:
            result.remarks.append("a call took effect twice before its reply")
            return
        result.linearizability_violations = len(findings.violated)
        if is_repetition:
            result.problems.append("not linearizable, unless a call took effect twice:")
        result.problems += findings.lines

    # Nodes

    def nodes(self, text):
        found = []
        for phrase in node_phrases(text):
            found += self._named(phrase)
        for node in found:
            if node != CLIENTS and node not in self.cluster.roles:
                raise Failure(f"there is no node {node}")
        self.them = list(dict.fromkeys(found))
        self.note(f"  {text}: {', '.join(self.them)}")
        return self.them

    def _named(self, phrase):
        of_role = self.cluster.of_role
        match phrase:
            case "it" | "them":
                return self.them
            case "the leader":
                return [self.cluster.leader()]
            case "the other master":
                return [self.cluster.other_master()]
            case "the witness":
                return of_role("witness")
            case "the owner":
                return of_role("mo")
            case "the user":
                return of_role("mu")
            case "every master":
                return of_role("mcs")
            case "every voter":
                return of_role(*VOTERS)
            case "every slave":
                return of_role("scs")
            case "everybody":
                return list(self.cluster.roles)
        return [phrase]

    def _daemons(self, text):
        return [self.cluster.daemons[node] for node in self.nodes(text)]

    # Start

    def begin(self, slaves, small, undo):
        library = self.stage.slow_fsync() if has(self.sentences, "slow") else None
        self.cluster = Cluster(
            self.stage.template(int(slaves)), self.folder, small is not None, library
        )
        if undo is None:
            self.cluster.erase_at_once()
        self.cluster.start(self._scaled(START_SECONDS))
        self.first_term = self.cluster.term()
        self.history = History(self.folder)

    def run_clients(self, count, seconds):
        self.workload = Workload(self.cluster, self.history, self.folder, self.seed)
        if seconds:
            self.workload.call_seconds = int(seconds)
        self.workload.start(int(count))

    # Time

    def wait(self, seconds):
        time.sleep(float(seconds))

    def after(self, seconds, body):
        self.wait(seconds)
        for sentence in body:
            self.perform(sentence)

    def repeat(self, times, body):
        for _ in range(int(times)):
            for sentence in body:
                self.perform(sentence)

    def let_lead(self, node):
        self.cluster.let_lead(*self.nodes(node))

    # Links

    def cut(self, left, right):
        self._lose(EVERYTHING, self.nodes(left), self.nodes(right))

    def cut_one_way(self, sender, receiver):
        senders, receivers = self.nodes(sender), self.nodes(receiver)
        self.cluster.network.lose(
            EVERYTHING, [(a, b) for a in senders for b in receivers if a != b]
        )

    def isolate(self, nodes):
        alone = self.nodes(nodes)
        others = [node for node in [*self.cluster.roles, CLIENTS] if node not in alone]
        self._lose(EVERYTHING, alone, others)

    def lose(self, percent, left, right):
        self._lose(int(percent), self.nodes(left), self.nodes(right))

    def lose_everywhere(self, percent):
        everybody = [*self.cluster.roles, CLIENTS]
        self._lose(int(percent), everybody, everybody)

    def _lose(self, percent, left, right):
        pairs = {(a, b) for a in left for b in right if a != b}
        self.cluster.network.lose(percent, sorted(pairs | {(b, a) for a, b in pairs}))

    # Delays. The senders are resolved last, so that 'it' means them.

    def delay_one_way(self, sender, receiver, milliseconds, more):
        receivers = self.nodes(receiver)
        self._delay(self.nodes(sender), receivers, milliseconds, more)

    def delay(self, left, right, milliseconds, more):
        left, right = self.nodes(left), self.nodes(right)
        self._delay(left, right, milliseconds, more)
        self._delay(right, left, milliseconds, more)

    def delay_everywhere(self, milliseconds, more):
        senders = list(self.cluster.roles)
        self._delay(senders, [*senders, CLIENTS], milliseconds, more)

    def _delay(self, senders, receivers, milliseconds, more):
        if CLIENTS in senders:
            raise Failure("clients cannot delay what they send, only daemons can")
        require_support(self.stage.programs.folder, Failure)
        links = [(a, b) for a in senders for b in receivers if a != b]
        self.cluster.delays.hold(int(milliseconds), int(more or 0), links)

    def heal(self):
        """Heals links, delays and disks, and resumes paused daemons. Starts no daemon."""
        self.cluster.network.heal()
        self.cluster.delays.heal()
        for disk in self.cluster.disks.values():
            disk.mend()
        for daemon in self.cluster.daemons.values():
            daemon.resume()

    # Processes

    def kill(self, nodes):
        for daemon in self._daemons(nodes):
            daemon.kill()

    def start(self, nodes):
        for daemon in self._daemons(nodes):
            daemon.start()

    def restart(self, nodes):
        """Restarts each daemon in the background, because a shutdown may take seconds."""
        for daemon in self._daemons(nodes):
            thread = threading.Thread(target=self._restart, args=(daemon,), daemon=True)
            thread.start()
            self.restarts.append(thread)

    def _restart(self, daemon):
        began = time.monotonic()
        if not daemon.stop():
            self.result.problems.append(f"{daemon.node} did not stop and was killed")
        self.note(f"  {daemon.node} has stopped after {time.monotonic() - began:.2f} s")
        daemon.start()

    def restarted(self):
        for thread in self.restarts:
            join("a restart", thread)
        self.restarts = []

    def wipe(self):
        """Deletes the archive, to test that the checks detect the loss."""
        # Voters come first. Otherwise a master would answer a list without its slaves.
        nodes = self.cluster.of_role("mcs", "witness") + self.cluster.of_role("scs")
        daemons = [self.cluster.daemons[node] for node in nodes]
        # Stop all of them first: a running voter would restore the state of the others.
        for daemon in daemons:
            daemon.kill()
        for daemon in daemons:
            self.cluster.wipe(daemon.node)
        for daemon in daemons:
            daemon.start()

    def pause(self, nodes):
        for daemon in self._daemons(nodes):
            daemon.pause()

    def resume(self, nodes):
        for daemon in self._daemons(nodes):
            daemon.resume()

    # Disks

    def slow(self, nodes, milliseconds):
        for node in self.nodes(nodes):
            self.cluster.disks[node].slow(int(milliseconds))

    def fill(self, nodes):
        for node in self.nodes(nodes):
            self.cluster.disks[node].fill()

    def mend(self, nodes):
        for node in self.nodes(nodes):
            self.cluster.disks[node].mend()

    # Expectations

    def _scaled(self, seconds):
        return float(seconds) * self.stage.patience

    def _expect(self, what, look, seconds, **options):
        """The scenario continues after a missed expectation."""
        began = time.monotonic()
        try:
            wait_for(what, look, seconds=self._scaled(seconds), **options)
        except Failure as problem:
            self.result.problems.append(str(problem))
        else:
            self.note(f"  {what} after {time.monotonic() - began:.2f} s")

    def expect_answers(self, seconds):
        """Waits for the acknowledgement of a write that began after this sentence."""
        began = time.monotonic_ns()
        self._expect(
            "an acknowledged write", lambda: self.history.writes_since(began), seconds, pause=0.02)

    def expect_other_leader(self, nodes, seconds):
        before = self.nodes(nodes)
        self._expect(
            "another leader", self.cluster.leader, seconds, until=lambda node: node not in before)

    def expect_silence(self, seconds):
        """Checks that no operation succeeds without a quorum."""
        time.sleep(SILENCE_AFTER_SECONDS)
        began = time.monotonic_ns()
        time.sleep(float(seconds))
        count = self.history.answers_since(began)
        if count:
            self.result.problems.append(f"{count} operations got a reply without a quorum")

    def settle(self):
        self.heal()
        self.restarted()
        for daemon in self.cluster.daemons.values():
            daemon.start()
        self.workload.stop()
        began = time.monotonic()
        self.cluster.wait_until_well(self._scaled(SETTLE_SECONDS))
        self.note(f"  all agree after {time.monotonic() - began:.2f} s")
        self.result.elections = self.cluster.term() - self.first_term

    def nothing_lost(self):
        problems, self.lost = self.workload.fetch_all()
        self.result.problems += problems

    def something_lost(self):
        """Expects a loss, in a scenario that breaks the cluster's assumptions."""
        _, self.lost = self.workload.fetch_all()
        self.must_fail = True

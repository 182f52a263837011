"""Sends queries to a single server or to the cluster, and checks and times the answers.

Both clients have the same three loads. Each takes paths of queries and returns their `Answer`s:
`in_sequence`, `on_schedule` (open loop) and `at_saturation`."""

import collections
import hashlib
import math
import multiprocessing
import os
import random
import signal
import time

import numpy

from cluster.lab.eval.paper.calls import connect
from cluster.lab.eval.paper.running import Failure
from cluster.lab.eval.peers import manifest
from cluster.lab.harness import COMMAND_SECONDS

RESULTS = 5
CORES = len(os.sched_getaffinity(0))
OPEN_CALLS_AT_SATURATION = min(8 * CORES, 128)
DEADLINE_SECONDS = 120

# `due` and `end` are monotonic times; `numbers` are positions in `Workload.stored`.
Answer = collections.namedtuple("Answer", "query due end numbers distances files")


class Workload:
    """The training pictures of the group split are stored; its test pictures are the queries."""

    def __init__(self, folder):
        train, test = (manifest.entries(folder, "group", side) for side in ("train", "test"))
        self.stored, self.queries, self.classes = list(train), list(test), train | test
        # FAISS breaks ties by position, and the paths are sorted by class.
        random.Random(1).shuffle(self.stored)
        self.files = [path.read_bytes() for path in self.stored]
        self.numbers = {hashlib.sha256(file).digest(): at for at, file in enumerate(self.files)}

    def check(self, answers, with_files=True):
        """Returns the answers if each has different pictures with the stored bytes."""
        for answer in answers:
            expected = [self.files[number] for number in answer.numbers] if with_files else []
            if len(set(answer.numbers)) != RESULTS or answer.files != expected:
                raise Failure(f"the answer to {answer.query} lacks {RESULTS} intact pictures")
        return answers

    def precision(self, answers):
        hits = sum(
            self.classes[self.stored[number]] == self.classes[answer.query]
            for answer in answers
            for number in answer.numbers
        )
        return hits / (RESULTS * len(answers))


def timing(answers, least_seconds=0):
    """Returns latencies and throughput. A load lasts until its last answer has arrived."""
    latencies = [1000 * (answer.end - answer.due) for answer in answers]
    seconds = max(answer.end for answer in answers) - min(answer.due for answer in answers)
    return {
        "total_ms": 1000 * seconds,
        "ms_per_answer": 1000 * seconds / len(answers),
        "per_second": len(answers) / max(seconds, least_seconds),
        "p50_ms": float(numpy.percentile(latencies, 50)),
        "p95_ms": float(numpy.percentile(latencies, 95)),
    }


def saturate(client, queries, least_seconds):
    """Returns the answers of a saturation of at least this time. Shorter ones serve as trials."""
    count = 4 * max(OPEN_CALLS_AT_SATURATION, CORES)
    while True:
        answers = client.at_saturation([queries[at % len(queries)] for at in range(count)])
        seconds = timing(answers)["total_ms"] / 1000
        if seconds >= least_seconds:
            return answers
        # Aim higher, because a short trial underestimates the rate.
        count = math.ceil(1.3 * count * least_seconds / seconds)


class ServerClient:
    """Calls a single server in this process, without a network."""

    def __init__(self, server):
        self._server = server

    def in_sequence(self, queries, with_files=True):
        return [self._ask(query, time.monotonic(), with_files) for query in queries]

    def on_schedule(self, queries, times):
        answers = []
        for query, due in zip(queries, times):
            if (pause := due - time.monotonic()) > 0:
                time.sleep(pause)
            answers.append(self._ask(query, due, True))
        return answers

    def at_saturation(self, queries):
        """Uses a process for each core, because threads would share Python's lock."""
        context = multiprocessing.get_context("fork")
        ready = context.Barrier(CORES, timeout=DEADLINE_SECONDS)
        with context.Pool(CORES, _start_worker, (self, ready)) as pool:
            shares = [queries[first::CORES] for first in range(CORES)]
            try:
                return sum(pool.map_async(_work, shares, 1).get(DEADLINE_SECONDS), [])
            except multiprocessing.TimeoutError:
                raise Failure(f"a peer did not answer within {DEADLINE_SECONDS} s") from None

    def _ask(self, query, due, with_files):
        found = self._server.search(query, RESULTS, with_files)
        return Answer(query, due, time.monotonic(), *found)


_worker = {}


def _start_worker(client, ready):
    # After Ctrl-C the parent ends its workers with SIGTERM.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    _worker.update(client=client, ready=ready)


def _work(queries):
    # The first queries after a fork copy pages.
    _worker["client"].in_sequence(queries[:20])
    _worker["ready"].wait(COMMAND_SECONDS)
    answers, first = [], {}
    for query in queries:
        [answer] = _worker["client"].in_sequence([query])
        # Equal answers share their files. Otherwise a fast peer would fill gigabytes.
        files = first.setdefault(query, answer.files)
        answers.append(answer._replace(files=files) if files == answer.files else answer)
    return answers


class ClusterClient:
    """Calls the user's daemon. All calls of a load share one connection."""

    def __init__(self, cluster, pictures, by_code):
        self._cluster, self._pictures, self._by_code = cluster, pictures, by_code

    def in_sequence(self, queries, with_files=True):
        return self._run(queries, 1, with_files=with_files)

    def on_schedule(self, queries, times):
        return self._run(queries, len(queries), times)

    def at_saturation(self, queries):
        return self._run(queries, OPEN_CALLS_AT_SATURATION)

    def _run(self, queries, most_calls, times=None, with_files=True):
        finished, calls, sent = [], {}, 0
        with connect(self._cluster) as connection:
            most_calls = min(most_calls, connection.session.peer.maximum_streams)
            while len(finished) < len(queries):
                now = time.monotonic()
                due = now + DEADLINE_SECONDS
                if sent < len(queries) and len(calls) < most_calls:
                    due = times[sent] if times else now
                if due <= now:
                    calls[self._send(connection, queries[sent], with_files)] = queries[sent], due
                    sent += 1
                    continue
                connection.step(due)
                for call in [call for call in calls if call.over]:
                    if call.error:
                        raise call.error
                    parts = [call.take() for _ in range(len(call.parts))]
                    finished.append((*calls.pop(call), time.monotonic(), parts))
        return [self._answer(*call) for call in finished]

    def _send(self, connection, query, with_files):
        file = query.read_bytes()
        call = connection.open("sfmedir.v1.ImageUser/QueryImages", DEADLINE_SECONDS)
        options = {"with_files": with_files, "by_code": self._by_code}
        call.send(call.method.request(count=RESULTS, file_bytes=len(file), **options))
        call.send_bulk(file, end=True)
        return call

    def _answer(self, query, due, end, parts):
        ranked, stored = parts[0].summary.ranked_files, len(self._pictures.stored)
        if not self._by_code and ranked != stored:
            raise Failure(f"the cluster searched {ranked} of {stored} pictures; run this again")
        answer = Answer(query, due, end, [], [], [])
        for part in parts[1:]:
            if isinstance(part, bytes):
                answer.files[-1] += part
                continue
            if part.result.problem:
                raise Failure(f"a result for {query} is missing: {part.result.problem}")
            answer.numbers.append(self._pictures.numbers[part.result.metadata.file_digest])
            answer.distances.append(part.result.distance)
            if part.result.file_bytes:
                answer.files.append(b"")
        return answer

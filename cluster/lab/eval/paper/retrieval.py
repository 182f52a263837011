"""Tables 11 and 12: latency and throughput of a running cluster and of two single servers."""

import functools
import random
import time

from cluster.lab.eval.paper.calls import CALL_ERRORS
from cluster.lab.eval.paper.retrieval_costs import CostMeter
from cluster.lab.eval.paper.retrieval_load import (
    OPEN_CALLS_AT_SATURATION,
    RESULTS,
    ClusterClient,
    ServerClient,
    Workload,
    saturate,
    timing,
)
from cluster.lab.eval.paper.retrieval_page import LOADS, SET_SIZES, sections
from cluster.lab.eval.paper.running import RELEASED_MODEL, ROOT, Failure
from cluster.lab.harness import DevCluster

__all__ = ["measure", "sections"]

SLAVES = 5
ROUNDS = 3
LOAD_SECONDS = 3
SHORT_SET = 100
SATURATION_SECONDS = 1.5
# A schedule begins after the client has connected.
CONNECT_SECONDS = 0.05
# Rounding differs between runtimes, so an output near 0 can give another bit.
LEAST_AGREEMENT = 0.98


def measure(run):
    # PyTorch takes seconds to load, and `sections` does not need it.
    from cluster.lab.eval.peers.single_server import BITS, ColourAndTexture, DeepHashing

    pictures = Workload(run.data)
    if len(pictures.queries) < max(SET_SIZES):
        raise Failure(f"{run.data} has fewer than {max(SET_SIZES)} test pictures; use all of tmri")
    queries = random.Random(1).sample(pictures.queries, max(SET_SIZES))
    run.say(f"indexing {len(pictures.stored)} pictures in each system")
    model = run.scratch / "model.safetensors"
    cluster = DevCluster(run.bin, run.scratch / "cluster", "--slaves", SLAVES, "--model", model)
    cluster.without_cache()
    options = ("--bits", BITS, "--single", "--data", run.data, "--out", model)
    cluster.sfmedir("model", "compact", ROOT / RELEASED_MODEL, *options, program="sfmedir-learn")
    hashing = DeepHashing(pictures.stored, ROOT / RELEASED_MODEL)
    clients = {
        "texture": ServerClient(ColourAndTexture(pictures.stored)),
        "hashing": ServerClient(hashing),
        "by_code": ClusterClient(cluster, pictures, by_code=True),
        "default": ClusterClient(cluster, pictures, by_code=False),
    }
    with cluster:
        cluster.command("upload", "--parallel", 16, *pictures.stored)
        try:
            figures = _compare(run, clients, pictures, queries)
            run.say("measuring the costs of network, TLS and decryption")
            meter = CostMeter(cluster, pictures, run.scratch)
            clients["by_code"].in_sequence(queries[:SHORT_SET])
            costs = [meter.measure(clients["by_code"], queries[:SHORT_SET]) for _ in range(ROUNDS)]
        except CALL_ERRORS as problem:
            raise Failure(f"the retrieval benchmark failed: {problem}") from problem
    return figures | {
        "costs": costs,
        "runtime_ms": hashing.runtime_ms,
        "model": RELEASED_MODEL,
        "bits": BITS,
        "stored": len(pictures.stored),
        "mean_bytes": sum(map(len, pictures.files)) / len(pictures.files),
        "results": RESULTS,
        "slaves": SLAVES,
        "rounds": ROUNDS,
        "load_seconds": LOAD_SECONDS,
        "saturation_seconds": SATURATION_SECONDS,
        "open_calls": OPEN_CALLS_AT_SATURATION,
    }


def _compare(run, clients, pictures, queries):
    systems = {name: {} for name in clients}
    names, first = list(clients), {}
    for number in range(ROUNDS):
        generator = random.Random(number)
        queries = generator.sample(queries, len(queries))
        run.say(f"round {number + 1} of {ROUNDS}: sets of queries")
        for name in names:
            answers = pictures.check(clients[name].in_sequence(queries))
            first.setdefault(name, answers)
            for size in SET_SIZES:
                systems[name].setdefault(f"set_{size}", []).append(timing(answers[:size]))
        run.say(f"round {number + 1} of {ROUNDS}: loads")
        for job, perform in _jobs(pictures, queries, generator).items():
            for name in names:
                # No verdict uses the default search, so one round of its loads is enough.
                if name == "default" and number > 0 and job != "without_files":
                    continue
                systems[name].setdefault(job, []).append(perform(clients[name]))
        names = names[1:] + names[:1]
    for name, answers in first.items():
        found = {number for answer in answers for number in answer.numbers}
        systems[name].update(precision=pictures.precision(answers), different_results=len(found))
    return {"systems": systems, "agreement": _agreement(first["hashing"], first["by_code"])}


def _agreement(peer, cluster):
    """Returns the share of queries for which both found the same Hamming distances."""
    share = sum(one.distances == other.distances for one, other in zip(peer, cluster)) / len(peer)
    if share < LEAST_AGREEMENT:
        raise Failure(
            f"the peer and the cluster find the same Hamming distances for only {share:.0%} "
            "of the queries; check that peers/networks.py computes the product's network"
        )
    return share


def _jobs(pictures, queries, generator):
    """Returns a function for each short job of a round, which measures it with a client."""

    def without_files(client):
        answers = client.in_sequence(queries[:SHORT_SET], with_files=False)
        return timing(pictures.check(answers, with_files=False))

    def saturation(client):
        return timing(pictures.check(saturate(client, queries, SATURATION_SECONDS)))

    def load(offsets, client):
        began = time.monotonic() + CONNECT_SECONDS
        times = [began + offset for offset in offsets]
        answers = client.on_schedule(queries[: len(times)], times)
        return timing(pictures.check(answers), LOAD_SECONDS)

    jobs = {"without_files": without_files, "saturation": saturation}
    for rate in LOADS:
        # Uniform times are Poisson arrivals with a fixed count.
        offsets = [generator.uniform(0, LOAD_SECONDS) for _ in range(int(rate * LOAD_SECONDS))]
        jobs[f"load_{rate}"] = functools.partial(load, sorted(offsets))
    return jobs

"""Measures what the network, TLS and decryption add to a query of the cluster."""

import struct
import time

from cluster.chaos import delays
from cluster.chaos.disks import compile_library
from cluster.lab.eval.paper.retrieval_load import RESULTS, timing
from cluster.lab.eval.paper.running import ROOT, Failure
from cluster.lab.harness import processor_seconds

METER = ROOT / "cluster/lab/eval/paper/transport_meter.c"
# The layout of the counters in transport_meter.c.
COUNTERS = struct.Struct("3Q")
DELAY_MS = 1
DELAYED_QUERIES = 30
# Daemons read their file of delays every 0.1 s.
RELOAD_SECONDS = 0.2


class CostMeter:
    """Restarts the cluster with instruments. They must not slow the other measurements."""

    def __init__(self, cluster, pictures, scratch):
        self._cluster, self._pictures = cluster, pictures
        self._counters, self._delays = scratch / "counters", scratch / "delays"
        delays.require_support(cluster.programs)
        self._counters.write_bytes(bytes(COUNTERS.size))
        environment = {
            "LD_PRELOAD": str(compile_library(METER, scratch)),
            "TRANSPORT_METER_FILE": str(self._counters),
            delays.VARIABLE: str(self._delays),
        }
        cluster.dev("down")
        lines = cluster.dev("up", environment=environment)
        self._pids = [line["pid"] for line in lines if line["type"] == "node"]

    def measure(self, client, queries):
        """Returns the costs of one query."""
        before = self._totals()
        answers = client.in_sequence(queries)
        costs = {key: (total - before[key]) / len(queries) for key, total in self._totals().items()}
        self._pictures.check(answers)
        size = sum(len(file) for answer in answers for file in answer.files) / len(queries)
        if costs["sent_bytes"] < size or not costs["tls_ms"]:
            raise Failure("transport_meter.c missed traffic; adapt it to COpenSSL/tls.c")
        [cipher] = self._cluster.sfmedir(
            "bench", "cipher", "--bytes", round(size / RESULTS), program="sfmedir-lab")
        costs["decryption_ms"] = size / cipher["decrypt_mb_per_second"] / 1000
        costs["picture_bytes"] = size
        costs["p50_ms"] = timing(answers)["p50_ms"]
        self._delay(f"* {DELAY_MS} 0\n")
        delayed = self._pictures.check(client.in_sequence(queries[:DELAYED_QUERIES]))
        self._delay("")
        return costs | {"delay_ms": DELAY_MS, "delayed_p50_ms": timing(delayed)["p50_ms"]}

    def _totals(self):
        sockets, tls, sent = COUNTERS.unpack(self._counters.read_bytes())
        return {
            "network_ms": sockets / 1e6,
            "tls_ms": tls / 1e6,
            "sent_bytes": sent,
            "daemons_ms": 1000 * processor_seconds(*self._pids),
            "client_ms": 1000 * time.thread_time(),
        }

    def _delay(self, rules):
        self._delays.write_text(rules)
        time.sleep(RELOAD_SECONDS)

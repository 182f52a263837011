"""What a campaign costs a site: bytes, seconds, and the speed of its uploads."""

import contextlib
import socket
import statistics
import threading

from cluster.lab.harness import HOST, Failure, wait_for
from cluster.lab.train.federation.campaign import Campaign, short_terms
from cluster.lab.train.federation.consortium import cpu_seconds
from cluster.lab.train.federation.figures import figure
from cluster.lab.train.federation.pictures import sample
from cluster.lab.train.federation.programs import say

ROUNDS = 5
PAIRS = 10
FILES = 250


class Relay:
    """Counts the bytes of each TCP connection to the coordinator, with TLS."""

    def __init__(self, target):
        self._target, self._listener = target, socket.create_server((HOST, 0))
        self.address = f"{HOST}:{self._listener.getsockname()[1]}"
        self.sent, self.received = [], []
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                participant = self._listener.accept()[0]
                coordinator = socket.create_connection((HOST, self._target))
                sent, received = [], []
                self.sent.append(sent)
                self.received.append(received)
                for way in ((participant, coordinator, sent), (coordinator, participant, received)):
                    threading.Thread(target=self._copy, args=way, daemon=True).start()

    @staticmethod
    def _copy(source, target, lengths):
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while piece := source.recv(1 << 18):
                lengths.append(len(piece))
                target.sendall(piece)
            target.shutdown(socket.SHUT_WR)


def test_the_cost_of_a_round_is_one_model_each_way(consortium):
    consortium.give_pictures(training=200, held_out=8)
    relay, config = Relay(consortium.coordinator.port), consortium.coordinator.config
    original = config.read_text()
    config.write_text(f'public_address = "{relay.address}"\n{original}')
    consortium.start()
    config.write_text(original)
    campaign = Campaign(consortium, short_terms("cost"))
    for lengths in relay.sent + relay.received:
        lengths.clear()
    rounds = campaign.run_through(ROUNDS)
    model_bytes = 4 * campaign.call("status")[0]["parameter_count"]
    assert figure("rounds with five participants",
                  sum(len(one["counted"]) == 5 for one in rounds)) == ROUNDS
    for way in ("sent", "received"):
        # The officer's connections carry little.
        counts = sorted(sum(one) // ROUNDS for one in getattr(relay, way))[-len(consortium.sites):]
        if min(counts) < model_bytes:
            raise Failure(f"a relay has counted only {min(counts)} bytes")
        assert figure(f"bytes {way} by a participant in a round",
                      max(counts)) <= int(1.01 * model_bytes)
    seconds = [one["session_seconds"] for one in rounds]
    figure("seconds of the secure sum, median", statistics.median(seconds))
    assert figure("seconds of the secure sum, longest", max(seconds)) <= 3


def wait_for_training(site):
    """Returns the trainer's process id when it is in a round and uses the processor."""
    def trains():
        return site.call("federation", "status")[0]["activity"].startswith("training")

    wait_for(f"{site.node} to train", trains, pause=0.5)
    trainer = site.trainer()
    before = cpu_seconds(trainer)
    wait_for("the trainer to work", lambda: cpu_seconds(trainer) > before + 0.2)
    return trainer


def upload_rate(site, paths):
    summary = site.call("upload", *paths)[-1]
    if summary["stored"] != len(paths):
        raise Failure(f"not all files were new: {summary}")
    return len(paths) / summary["seconds"]


def test_training_does_not_slow_uploads(consortium):
    site, pictures = consortium.sites[0], consortium.pictures
    # Otherwise the budget of a person's calls would set the speed.
    config = site.owner.config
    config.write_text(config.read_text() + "[audit]\ncalls_per_second = 10000\n")
    consortium.give_pictures(training=200, held_out=8)
    consortium.start()
    campaign = Campaign(consortium, short_terms("uploads", {"local_steps": 100_000}, hours=720))
    # The other hospitals would train on their own machines.
    for other in consortium.sites[1:]:
        other.stop()
    campaign.call("resume")
    paths = [pictures.folder / row["path"] for row in sample(pictures.all, 2 * PAIRS * FILES)]
    rates, used = {False: [], True: []}, []
    for turn in range(2 * PAIRS):
        # On, off, off, on: a drift of the machine then favours neither.
        is_on = turn % 4 in (0, 3)
        site.stop()
        if is_on:
            site.start()
            site.wait_until_ready()
            trainer = wait_for_training(site)
            before = cpu_seconds(trainer)
        rates[is_on].append(upload_rate(site, paths[turn :: 2 * PAIRS]))
        if is_on:
            used.append(cpu_seconds(trainer) - before)
    ratios = [on / off for on, off in zip(rates[True], rates[False])]
    say(f"ratios of the pairs: {' '.join(f'{ratio:.2f}' for ratio in ratios)}")
    figure("uploads per second without and with training",
           [statistics.median(rates[is_on]) for is_on in (False, True)])
    figure(f"trainer's CPU seconds during {FILES} uploads", statistics.median(used))
    figure("ratio, lowest and highest", [min(ratios), max(ratios)])
    assert figure(f"ratio, median of {PAIRS} pairs", statistics.median(ratios)) >= 0.95
    assert figure("the same trainer continues after the uploads",
                  "yes" if wait_for_training(site) == trainer else "no") == "yes"

"""The step that measures queries with originals."""

import contextlib
import itertools
import multiprocessing
import pathlib
import random
import socket
import ssl

from cluster.lab.bench.series.meter import Meter, compare
from cluster.lab.bench.series.object_store import certificate
from cluster.lab.eval.paper.calls import connect
from cluster.lab.eval.peers import manifest
from cluster.lab.harness import ROOT, Failure, join

STORED, QUERIES, REPEATS = 500, 40, 5
HOST = "127.0.0.1"


def _send(stream, message):
    stream.write(len(message).to_bytes(4, "big") + message)
    stream.flush()


def _receive(stream):
    return stream.read(int.from_bytes(stream.read(4), "big"))


def _serve(listener, folder, stored):
    """Deep hashing on one server. It answers a picture with the five nearest files."""
    # PyTorch takes seconds to load, and the other steps do not need it.
    from cluster.lab.eval.peers.single_server import DeepHashing

    hashing = DeepHashing(stored, ROOT / "Models/default.safetensors")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(folder / "public.crt", folder / "private.key")
    stream = tls.wrap_socket(listener.accept()[0], server_side=True).makefile("rwb")
    while picture := _receive(stream):
        _send(stream, b"".join(hashing.search_file(picture, 5, with_files=True)[2]))


@contextlib.contextmanager
def _one_server(folder, stored):
    """Yields its process id and a stream to it."""
    certificate(folder, HOST)
    with socket.create_server((HOST, 0)) as listener:
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        server = multiprocessing.Process(target=_serve, args=(listener, folder, stored))
        server.start()
        try:
            plain = socket.create_connection(listener.getsockname(), timeout=300)
            plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            tls = ssl.create_default_context(cafile=folder / "public.crt")
            yield server.pid, tls.wrap_socket(plain, server_hostname=HOST).makefile("rwb")
        finally:
            server.kill()
            join("the single server", server)


def query(connection, picture, count, **options):
    """Returns the summary and the results."""
    call = connection.open("sfmedir.v1.ImageUser/QueryImages", 120)
    call.send(call.method.request(count=count, file_bytes=len(picture), **options))
    call.send_bulk(picture, end=True)
    parts = list(iter(lambda: connection.receive(call), None))
    summary, *results = (part for part in parts if not isinstance(part, bytes))
    received = sum(len(part) for part in parts if isinstance(part, bytes))
    results = [one.result for one in results]
    if (len(results) != count or received != sum(one.file_bytes for one in results)
            or bool(received) != options.get("with_files", False)):
        raise Failure(f"a query has not returned {count} results as requested")
    return summary.summary, results


class _Site:
    def __init__(self, cluster, stored, pictures):
        self._cluster, self._pictures = cluster, pictures
        cluster.command("upload", *stored)
        # The first fetch of a file checks its record.
        with connect(cluster) as connection:
            for picture, by_code in itertools.product(pictures, (False, True)):
                query(connection, picture, 10, with_files=True, by_code=by_code)
        self._meter = Meter(cluster.pids())

    def cost(self, count, **options):
        pictures = self._pictures * REPEATS
        with connect(self._cluster) as connection:
            return self._meter.by_role(
                lambda: [query(connection, one, count, **options) for one in pictures],
                len(pictures))


def queries(run):
    folder, chance = pathlib.Path(run.options.data) / "tmri", random.Random(1)
    stored, asked = (
        chance.sample(sorted(manifest.entries(folder, "group", side)), count)
        for side, count in (("train", STORED), ("test", QUERIES)))
    pictures, rounds = [path.read_bytes() for path in asked], range(run.options.rounds)
    with contextlib.ExitStack() as stack:
        pid, stream = stack.enter_context(_one_server(run.scratch, stored))
        now = _Site(stack.enter_context(run.cluster().without_cache()), stored, pictures)

        def ask_peer():
            for picture in pictures * REPEATS:
                _send(stream, picture)
                if not _receive(stream):
                    raise Failure("the single server has ended")

        ask_peer()
        peer = Meter({"server": pid})
        ratio, detail = compare(*zip(*(
            (now.cost(5, with_files=True, by_code=True), peer.by_role(ask_peer, QUERIES * REPEATS))
            for _ in rounds)))
        text = "search by code with 5 originals, to one server"
        run.report("query_vs_server", text, ratio, 2, detail)

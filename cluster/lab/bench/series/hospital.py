"""The steps that measure a master and a user's daemon with the records of a whole hospital."""

import contextlib
import shutil
import statistics

from cluster.lab.bench import machine
from cluster.lab.bench.series import slices
from cluster.lab.bench.series.master_state import LONG_SECONDS, ask, checkpoint, fill, written_since
from cluster.lab.bench.series.storage import rebuild_master, state_bytes
from cluster.lab.eval.paper.calls import connect
from cluster.lab.harness import Failure, timed, wait_for

SLICES = 250
# A list reads one file of each series. Short series are filled much sooner.
LISTED_SLICES = 3
QUERIES = 9
# The hospital has stored its series in ten years.
DAYS = 3650


def _ranking_ms(connection, picture, **options):
    """Stops at the summary, because slaves do not have the results."""
    call = connection.open("sfmedir.v1.ImageUser/QueryImages", 120)
    call.send(call.method.request(count=10, file_bytes=len(picture), **options))
    call.send_bulk(picture, end=True)
    milliseconds = 1000 * timed(connection.receive_message, call)[0]
    while connection.receive(call):
        pass
    return milliseconds


def _start(run, cluster, key, text, files=SLICES):
    def is_complete():
        counts = [line.get("indexed_files") for line in cluster.command("status", check=False)]
        return files * run.options.hospital in counts

    def start():
        cluster.up()
        wait_for("a complete index", is_complete, pause=1, seconds=LONG_SECONDS)
        # The daemon summarises the series after it has counted them.
        wait_for("a list", lambda: not cluster.attempt("ls", "--patient", "unknown")[0],
                 seconds=LONG_SECONDS)

    run.report(key, f"seconds until the user has all series, {text}", timed(start)[0])


def _day(run, cluster, sources):
    """Stores the series of one day, and labels as many old ones."""
    count = max(1, run.options.hospital // DAYS)
    last = ask(cluster, "max(sequence) FROM blocks")
    old = ask(cluster, "group_concat(lower(hex(series))) FROM"
              f" (SELECT series FROM objects ORDER BY object_id LIMIT {count})")
    for series in old.split(","):
        cluster.command("upload", *slices.write(sources, run.scratch / "new", SLICES))
        shutil.rmtree(run.scratch / "new")
        cluster.command("label", series, "reviewed=yes")
    run.report("day_mb", f"MB of journal for {count} new and {count} labelled series",
               written_since(cluster, last) / 1e6)
    run.report("checkpoint_mb", "MB of a checkpoint after that day", checkpoint(cluster) / 1e6)
    run.report("journal_gb", "GB of journal on each slave", written_since(cluster, 0) / 1e9)


@contextlib.contextmanager
def _filled(run, files=SLICES, web=False):
    """Yields a stopped cluster with all series, and the files of the real one."""
    sources = slices.real(run.options.series)
    # A nearly empty slice at the end would go into a second object.
    paths = slices.write(sources[len(sources) // 2 :][:1], run.scratch / "series", files)
    with run.cluster("--masters", 1, "--slaves", 3, "--no-repair", web=web) as cluster:
        cluster.command("upload", *paths)
        fill(cluster, run.options.hospital)
        size = state_bytes(cluster)
        run.report("state_gb", f"GB of a master with {run.options.hospital:,} series", size / 1e9)
        yield cluster, paths


def hospital(run):
    with _filled(run) as (cluster, paths):
        shutil.rmtree(cluster.folder / "state/mu-1/index", ignore_errors=True)
        _start(run, cluster, "listing_seconds", "from the master")
        cluster.dev("down")
        _start(run, cluster, "start_seconds", "from its disk")
        picture = slices.write(paths, run.scratch / "query", 1)[0].read_bytes()
        kinds = {
            "by_code": {"by_code": True}, "all": {"any_kind": True}, "own_kind": {},
            "filtered": {"filter": {"text": "lesion", "attributes": [
                {"name": "body_part", "values": ["BRAIN"]}, {"name": "sex", "values": ["F"]}]}},
        }
        with connect(cluster) as connection:
            for key, options in kinds.items():
                times = [_ranking_ms(connection, picture, **options) for _ in range(QUERIES)]
                text = f"ms until the ranking, {key.replace('_', ' ')}"
                run.report(f"{key}_ms", text, statistics.median(times))
        for node, name in (("mcs-1", "master"), ("mu-1", "user")):
            mib = machine.resident_kib(cluster.pid(node)) / 1024
            run.report(f"{name}_mib", f"MiB of the {name}", mib)


def _library_page(client, **query):
    """Returns the milliseconds and the cases of a request like that of the page."""
    query = {"searchable": True, "limit": 60, "counts": False} | query
    seconds, answer = timed(client.get, "cases", params=query)
    if not answer.is_success or not answer.json()["cases"]:
        raise Failure(f"the library has no case for {query}: {answer.text}")
    return 1000 * seconds, answer.json()["cases"]


def _time_library(run, cluster):
    with contextlib.closing(cluster.session()) as client:
        first_ms, _ = _library_page(client)
        run.report("cold_page_ms", "ms for the first request after the start", first_ms)
        cases = _library_page(client, limit=500)[1][100::16]
        names = [case["patient_name"].replace("^", " ") for case in cases]
        for key, text, goal, queries in [
            ("page", "the library's first page", 100, [{} for _ in names]),
            ("name", "a whole name", 100, [{"find": name} for name in names]),
            ("beginning", "five letters of a name", 100, [{"find": name[:5]} for name in names]),
            ("initials", "two letters", 100, [{"find": name[:2]} for name in names]),
            ("counts", "the counts of the filters", None, [{"counts": True, "limit": 1}] * 5),
        ]:
            times = [_library_page(client, **query)[0] for query in queries]
            run.report(f"{key}_ms", f"ms for {text}", statistics.median(times), goal,
                       f"{min(times):.0f} to {max(times):.0f}")


def library(run):
    with _filled(run, LISTED_SLICES, web=True) as (cluster, _):
        shutil.rmtree(cluster.folder / "state/mu-1/index", ignore_errors=True)
        _start(run, cluster, "library_listing_seconds", "from the master", LISTED_SLICES)
        _time_library(run, cluster)


def journal(run):
    with _filled(run) as (cluster, paths):
        cluster.up()
        cluster.dev("down", "--kill", "mu-1")
        _day(run, cluster, paths)
        restored = rebuild_master(cluster, seconds=LONG_SECONDS)
        run.report("restore_seconds", "seconds to restore the master", restored["seconds"],
                   detail=f"{restored['files']:,} files")
        run.report("restore_mib", "MiB of that restore", restored["mib"])
        run.report("restore_gb", "GB that it reads", restored["read_bytes"] / 1e9)

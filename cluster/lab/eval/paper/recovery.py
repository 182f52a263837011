"""Tables 13 and 14: reading after the loss of servers, beside Tahoe-LAFS."""

import contextlib
import random
import statistics
import time
import typing

from cluster.lab.eval.paper import outages
from cluster.lab.eval.paper.page import Row, Section, Table, grade
from cluster.lab.eval.paper.running import Failure
from cluster.lab.eval.peers import manifest, tahoe
from cluster.lab.harness import DevCluster

PICTURES = 64
# So many of them decide which protocol Tahoe-LAFS uses.
TRIAL_PICTURES = 16
REPETITIONS = 3
THRESHOLD, SHADOWS = 6, 10
TOLERANCE = SHADOWS - THRESHOLD
# A master avoids a late slave for this time (SlaveDirectory.swift).
LATE_SECONDS = 20
OURS, PEER = outages.Store.name, tahoe.Grid.name
# Table 13: the percentage of restored pictures by the number of missing shadows.
PAPER_PERCENT = {1: 100, 2: 100, 3: 100, 4: 100, 5: 0}
# Table 14: seconds after the loss of one server and of several.
PAPER_ONE, PAPER_SEVERAL = 2.8, 6.3
PAPER_BLOCKCHAIN = (8.5, 15.2)


class Loss(typing.NamedTuple):
    name: str
    servers: int
    paper_seconds: float | None
    is_silent: bool = False
    hits_leader: bool = False


NO_LOSS = Loss("no loss", 0, None)
ONE_KILLED = Loss("1 server killed", 1, PAPER_ONE)
SEVERAL_KILLED = Loss(f"{TOLERANCE} servers killed", TOLERANCE, PAPER_SEVERAL)
LOSSES = (
    ONE_KILLED,
    SEVERAL_KILLED,
    Loss("1 server silent", 1, PAPER_ONE, is_silent=True),
    Loss(f"{TOLERANCE} servers silent", TOLERANCE, PAPER_SEVERAL, is_silent=True),
    Loss("the leading master killed", 0, PAPER_ONE, hits_leader=True),
    Loss("the leading master silent", 0, PAPER_ONE, is_silent=True, hits_leader=True),
)


def measure(run):
    generator = random.Random(1)
    found = list(manifest.entries(run.data, "group", "train"))
    if len(found) < PICTURES:
        raise Failure(f"{run.data} has fewer than {PICTURES} training pictures; check DATA")
    paths = generator.sample(found, PICTURES)
    grid = tahoe.Grid(run.scratch / "tahoe", THRESHOLD, SHADOWS)
    options = ["--slaves", SHADOWS, "--threshold", THRESHOLD, "--shadows", SHADOWS]
    cluster = DevCluster(run.bin, run.scratch / "cluster", *options, "--spare-slaves", 0)
    cluster.without_cache()
    with cluster, contextlib.closing(grid):
        ours = outages.Store(cluster)
        ours.upload(paths)
        return {
            "pictures": len(ours.originals),
            "mean_bytes": statistics.mean(map(len, ours.originals.values())),
            "readers": outages.READERS,
            "deadline_seconds": outages.DEADLINE_SECONDS,
            "threshold": _lose_one_by_one(run, ours, generator),
            "tahoe": _prepare(run, grid, paths),
            "readings": _alternate(run, [ours, grid], generator),
            "repair": {store.name: _repair(run, store) for store in (ours, grid)},
        }


def _lose_one_by_one(run, store, generator):
    rows = []
    lost = generator.sample(store.servers, max(PAPER_PERCENT))
    for count, node in enumerate(lost, 1):
        read = outages.read_all(store, killed=[node], retries=False)["read"]
        run.say(f"{count} of {SHADOWS} slaves killed: {read} pictures read")
        rows.append({"lost": count, "read": read})
    store.revive(lost)
    read = _require_all(store, outages.read_all(store), "after its servers had returned")
    return {"rows": rows, "read_after_return": read}


def _require_all(store, reading, when):
    """Returns the number of pictures read. Raises Failure if one is missing."""
    if reading["read"] < len(store.originals):
        raise Failure(f"{store.name} read only {reading['read']} of {len(store.originals)} "
                      f"pictures {when}; report this if it also happens on a quiet machine")
    return reading["read"]


def _prepare(run, grid, paths):
    """Fills the grid, and leaves it with the faster of its two protocols."""
    run.say(f"starting {PEER}")
    grid.add_servers(SHADOWS)
    grid.upload(paths[:TRIAL_PICTURES])
    seconds = {}
    for protocol in tahoe.PROTOCOLS:
        grid.use(protocol)
        # The first reading opens the connections.
        seconds[protocol] = min(outages.read_all(grid)["seconds"] for _ in range(2))
        run.say(f"{PEER} over {protocol}: {seconds[protocol]:.2f} s")
    grid.use(min(seconds, key=seconds.get))
    grid.upload(paths[TRIAL_PICTURES:])
    return {"version": grid.version(), "protocol_seconds": seconds}


def _alternate(run, stores, generator):
    """Returns the readings by store and loss. Each one starts with all servers in use."""
    readings = {store.name: {} for store in stores}
    forgotten = 0
    for repetition in range(REPETITIONS):
        for loss in (NO_LOSS, *LOSSES):
            for store in stores[:: -1 if repetition % 2 else 1]:
                if loss.hits_leader and store.name != OURS:
                    continue
                nodes = generator.sample(store.servers, loss.servers)
                nodes += [store.leader()] if loss.hits_leader else []
                killed, silenced = ([], nodes) if loss.is_silent else (nodes, [])
                if store.name == OURS:
                    time.sleep(max(0, forgotten - time.monotonic()))
                reading = outages.read_all(store, killed, silenced)
                if store.name == OURS and loss.is_silent and loss.servers:
                    forgotten = time.monotonic() + LATE_SECONDS
                readings[store.name].setdefault(loss.name, []).append(reading)
                run.say(f"{repetition + 1}/{REPETITIONS} {store.name}, {loss.name}: "
                        f"{reading['read']} pictures in {reading['seconds']:.2f} s")
                store.revive(killed)
    return readings


def _repair(run, store):
    """Times two repairs, and then runs the controls, which destroy the store."""
    store.add_servers(1 + TOLERANCE)
    result = {}
    for loss in (ONE_KILLED, SEVERAL_KILLED):
        result[loss.name] = outages.repair(store, store.servers[: loss.servers])
        run.say(f"{store.name}, {loss.name}: repaired in {result[loss.name]:.2f} s")
    oldest, others = store.servers[:TOLERANCE], store.servers[TOLERANCE:]
    reading = outages.read_all(store, oldest)
    result["read_from_rebuilt"] = reading["read"]
    # The peer can report a repair that this control does not confirm. The page shows that.
    if store.name != PEER:
        _require_all(store, reading, "from its rebuilt servers")
    if cached := outages.read_all(store, others, retries=False)["read"]:
        raise Failure(f"{store.name} read {cached} pictures without servers; turn off its cache")
    return result


def sections(result):
    return [_threshold_section(result), _recovery_section(result)]


def _threshold_section(result):
    count, measured = result["pictures"], result["threshold"]
    rows = [
        Row([f"{100 * row['lost'] // SHADOWS} %", str(SHADOWS - row["lost"]),
             f"{row['read']} of {count}", f"{100 * row['read'] / count:g} %",
             f"{PAPER_PERCENT[row['lost']]} %"], result["source"])
        for row in measured["rows"]
    ]
    header = ["shadows missing", "shadows left", "pictures restored", "success", "paper: success"]
    return Section(
        "Table 13: missing shadows",
        "With (r, s) = (6, 10), every picture is restored if up to 40 % of its shadows are "
        "missing, and none if 50 % are missing.",
        _threshold_verdict(measured["rows"], count),
        [Table(f"(r, s) = ({THRESHOLD}, {SHADOWS}) on {SHADOWS} slaves", header, rows),
         "Each slave is a process with one shadow of each picture. One random slave after another "
         "is killed. Then each picture is requested once and compared with its original, byte for "
         f"byte. After the slaves had returned, {measured['read_after_return']} of {count} "
         "pictures were read again."])


def _threshold_verdict(rows, count):
    differences = [
        f"{row['read']} of {count} pictures were restored with {row['lost']} slaves killed"
        for row in rows if 100 * row["read"] != PAPER_PERCENT[row["lost"]] * count
    ]
    if differences:
        return f"Does not hold: {', '.join(differences)}."
    return (f"Holds: all {count} pictures were restored with up to {TOLERANCE} of {SHADOWS} slaves "
            f"killed, and none with {TOLERANCE + 1}.")


def _recovery_section(result):
    return Section(
        "Table 14: recovery time",
        f"SFMedIR recovers in {PAPER_ONE} s from the failure of one server and in {PAPER_SEVERAL} "
        "s from that of several, faster than other distributed storage (a blockchain).",
        _recovery_verdict(result),
        [_summary_table(result), _method(result), _losses_table(result), *_repair_blocks(result)])


def _median(result, store, loss):
    """The seconds of a reading; infinite if any repetition missed a picture."""
    readings = result["readings"][store][loss.name]
    if any(reading["read"] < result["pictures"] for reading in readings):
        return float("inf")
    return statistics.median(reading["seconds"] for reading in readings)


def _slowest_picture(result, store, loss):
    return max(reading["longest"] for reading in result["readings"][store][loss.name])


def _added_range(result, store, loss):
    """The least and the most seconds that a loss adds, over all pairs of repetitions."""
    readings = result["readings"][store]
    added = [
        max(0, after["seconds"] - before["seconds"])
        for after in readings[loss.name] for before in readings[NO_LOSS.name]
    ]
    return min(added), max(added)


def _recovery_verdict(result):
    ours = {loss: _median(result, OURS, loss) for loss in LOSSES}
    if unread := [loss for loss in LOSSES if ours[loss] == float("inf")]:
        return (f"Does not hold: pictures were still unreadable after {result['deadline_seconds']} "
                f"s {_cases(unread)}.")
    slowest = {loss: _slowest_picture(result, OURS, loss) for loss in LOSSES}
    late = [loss for loss in LOSSES if slowest[loss] > loss.paper_seconds]
    shared = [loss for loss in LOSSES if not loss.hits_leader]
    slower = [loss for loss in shared if ours[loss] > _median(result, PEER, loss)]
    delayed = [
        loss for loss in shared
        if min(_added_range(result, OURS, loss)) > max(_added_range(result, PEER, loss))
    ]
    verdict = grade(
        [ONE_KILLED not in late, SEVERAL_KILLED not in late, not (late or slower or delayed)])
    paper = f"is exceeded {_cases(late)}" if late else "is met in every case"
    total = f"is faster {_cases(slower)}" if slower else "is never faster"
    added = "and it is never clearly delayed less"
    if delayed:
        added = f"but it is delayed less {_cases(delayed)}"
    return (f"{verdict}: the slowest picture takes {slowest[ONE_KILLED]:.2f} s with "
            f"{ONE_KILLED.name} and {slowest[SEVERAL_KILLED]:.2f} s with {TOLERANCE}, and the "
            f"paper's time {paper}; {PEER} (in place of a blockchain) {total}, {added}.")


def _cases(cases):
    return "with " + " or ".join(loss.name for loss in cases)


def _cells(result, store, loss):
    """The time of all pictures, its increase by the loss, and the time of the slowest picture."""
    if not (readings := result["readings"][store].get(loss.name)):
        return ["has no master", "-", "-"]
    if (fewest := min(reading["read"] for reading in readings)) < result["pictures"]:
        return [f"only {fewest} pictures in {result['deadline_seconds']} s", "-", "-"]
    median, times = _median(result, store, loss), [reading["seconds"] for reading in readings]
    return [f"{median:.2f} ({min(times):.2f} to {max(times):.2f})",
            "-" if loss == NO_LOSS else f"{median - _median(result, store, NO_LOSS):+.2f}",
            f"{_slowest_picture(result, store, loss):.2f}"]


def _summary_table(result):
    cases = (NO_LOSS, ONE_KILLED, SEVERAL_KILLED)
    rows = [
        ["single server (not measured: it has the only copy)", "-", *["data loss"] * 4],
        ["blockchain storage (none could be installed)", *["not measured"] * 3,
         *map(str, PAPER_BLOCKCHAIN)],
        [PEER, *(_cells(result, PEER, loss)[0] for loss in cases), "-", "-"],
        [OURS, *(_cells(result, OURS, loss)[0] for loss in cases),
         str(PAPER_ONE), str(PAPER_SEVERAL)],
    ]
    repetitions = len(result["readings"][OURS][NO_LOSS.name])
    return Table(
        f"Seconds from the loss until all {result['pictures']} pictures were read: median and "
        f"range of {repetitions} repetitions",
        ["system", *(loss.name for loss in cases), "paper: one server", "paper: several"],
        [Row(cells, result["source"]) for cells in rows])


def _losses_table(result):
    columns = ("all pictures", "added by the loss", "slowest picture")
    return Table(
        "Seconds by kind of loss. A killed process (SIGKILL) closes its connections. A silent one "
        "(SIGSTOP) does not, like a machine without power",
        ["loss", *(f"{store}: {column}" for store in (OURS, PEER) for column in columns)],
        [Row([loss.name, *_cells(result, OURS, loss), *_cells(result, PEER, loss)],
             result["source"]) for loss in (NO_LOSS, *LOSSES)])


def _method(result):
    trial = result["tahoe"]["protocol_seconds"]
    protocols = ", ".join(f"{name} {seconds:.1f} s" for name, seconds in trial.items())
    return (
        f"Both systems store the same {result['pictures']} pictures (on average "
        f"{result['mean_bytes'] / 1000:.1f} kB) on {SHADOWS} servers, any {THRESHOLD} of which "
        f"restore them. They take turns on one machine. {result['readers']} readers start at the "
        f"moment of the loss, retry for up to {result['deadline_seconds']} s, and compare each "
        "picture with its original. With all servers killed, neither system returned a picture, "
        f"so no cache hides the loss. The peer is {result['tahoe']['version']} with the faster of "
        f"its protocols in a trial with {TRIAL_PICTURES} pictures ({protocols}).\n\n"
        "The totals include the ordinary cost of reading, so the verdict also compares the "
        "delay that a loss adds. Two delays differ clearly if their ranges do not overlap. "
        "A delay can be negative: times vary, and a lost server no longer uses the shared cores. "
        "The paper does not say how many pictures it read or how many servers failed; its "
        "equation 18 is the time of one picture, so the verdict compares it with our slowest.")


def _repair_blocks(result):
    cases = [ONE_KILLED.name, SEVERAL_KILLED.name]

    def seconds(figures, name):
        is_confirmed = figures["read_from_rebuilt"] == result["pictures"]
        return f"{figures[name]:.2f}" if is_confirmed else "not confirmed"

    rows = [
        Row([store, *(seconds(figures, name) for name in cases),
             f"{figures['read_from_rebuilt']} of {result['pictures']}"], result["source"])
        for store, figures in result["repair"].items()
    ]
    return [
        Table(f"Seconds from the loss until each picture has {SHADOWS} parts again, measured once",
              ["system", *cases, f"then read with {TOLERANCE} more old servers killed"], rows),
        "Empty servers stand ready, and the repair is ordered at once: "
        "by `sfmedir admin node replace`, "
        f"and by {PEER}'s check and repair of each file. Without an order, SFMedIR starts after "
        f"`repair_after_seconds` (600 by default), and {PEER} does not repair."]

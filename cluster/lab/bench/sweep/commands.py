"""The jobs of the command line."""

from collections.abc import Callable, Sequence
from pathlib import Path

from cluster.lab.bench.doors.sides import STATION
from cluster.lab.bench.sweep.inputs import ALL, COUNTED, ENDS, SERIES, Input
from cluster.lab.bench.sweep.site import Job, Site
from cluster.lab.harness import Failure

Words = Callable[[Site, Input], Sequence[object]]


def _job(name: str, words: Words, inputs: Sequence[str] = (), reads: bool = False) -> Job:
    """The name has the first words of the command. A remark may follow after a comma."""
    first = name.split(", ")[0].split()
    return Job(name, lambda site, one: site.command(*first, *words(site, one)), inputs, reads)


def _plain(name: str) -> Job:
    return _job(name, lambda *_: [])


def _series(_: Site, one: Input) -> list[str]:
    return one.series_ids


def _study(_: Site, one: Input) -> list[str]:
    return [one.head.StudyInstanceUID]


def _upload(site: Site, one: Input) -> None:
    # Real archives have damaged files, which are stored with the exit code 1.
    lines = site.cluster.command("upload", one.folder, check=False)
    files = [line for line in lines if line["type"] == "file" and line.get("file_id")]
    if len(files) < len(one.files):
        raise Failure(f"only {len(files)} of {len(one.files)} files are stored")
    one.file_ids = [line["file_id"] for line in files]
    one.series_ids = sorted({line["series_id"] for line in files})


def label_table(site: Site, one: Input, key: str) -> Path:
    """Writes a table with a label for each file."""
    rows = "".join(f"{file},{number}\n" for number, file in enumerate(one.file_ids))
    site.path("labels.csv").write_text(f"file_id,{key}\n{rows}")
    return site.path("labels.csv")


def _undo(site: Site, one: Input) -> None:
    lines = site.command("rm", *one.series_ids)
    site.start_watch()
    site.command("undo", lines[-1]["command_id"], "--yes")


def _withhold(site: Site, one: Input) -> None:
    for verb in ("withhold", "release"):
        site.command("admin", "study", verb, *_study(site, one))


def _hold(site: Site, one: Input) -> None:
    lines = site.command("admin", "hold", *_study(site, one), "--reason", "a claim")
    site.command("admin", "hold", "--release", lines[0]["hold_id"])


def _move(site: Site, one: Input) -> None:
    site.command("admin", "collection", "add", f"of-{one.name}")
    site.start_watch()
    site.command("admin", "collection", "move", f"of-{one.name}", *one.series_ids)


def _import(site: Site, _: Input) -> None:
    site.command("export", site.path(), "--all")
    site.start_watch()
    site.command("import", site.path())


def _read_slaves(site: Site, *words: object) -> None:
    slaves = site.cluster.folder.glob("config/scs-?.toml")
    site.cluster.sfmedir(*words, *slaves, "--key", site.cluster.sheet)


UPLOAD = Job("upload", _upload, ALL)
JOBS = [
    Job("upload, again", _upload, ALL),
    *map(_plain, ["status", "ls --all", "ls --all --uids", "ls --all --files", "findings"]),
    _plain("ls --text nodule"),
    _job("ls --files", _series, COUNTED),
    _job("get", lambda site, one: [*one.series_ids, "--out", site.path()], ALL, reads=True),
    _job("query, by an id", lambda _, one: [one.file_id], SERIES, reads=True),
    _job("query, by a folder", lambda _, one: [one.folder], SERIES),
    _job("query --by-code", lambda _, one: [one.middle], ["slice"]),
    _job("query --robust", lambda _, one: [one.middle], ["slice"]),
    _job("query --region 20,20,60,60", lambda _, one: [one.middle], ENDS, reads=True),
    _job("query --montage", lambda site, one: [site.path("m.png"), one.middle], ENDS, reads=True),
    _job("query --out", lambda site, one: [site.path(), one.middle], ENDS, reads=True),
    _job("label", lambda _, one: [*one.series_ids, "diagnosis=normal"], COUNTED),
    _job("label --import", lambda site, one: [label_table(site, one, "grade")], COUNTED),
    _job("label --export", lambda site, _: [site.path("labels.csv")]),
    _job("history", _series, ENDS),
    _plain("history --since 1h --all"),
    _job(
        "lists sweep, add",
        lambda _, one: [word for series in one.series_ids for word in ("--add", series)],
        COUNTED,
    ),
    *map(_plain, ["lists", "lists sweep"]),
    _job("export", lambda site, one: [site.path(), *one.series_ids], ALL, reads=True),
    _job(
        "export --pseudonymised",
        lambda site, one: [site.path(), *one.series_ids],
        # A head does not leave without a review.
        ["frames", "ct"],
        reads=True,
    ),
    _job("export --all", lambda site, _: [site.path()], reads=True),
    Job("import, again", _import),
    Job("undo, of rm", _undo, COUNTED),
    _job("patient show", _study, ENDS),
    Job("admin hold, and its release", _hold, ENDS),
    _job("admin study send", lambda site, one: [*_study(site, one), "--to", STATION], SERIES, True),
    _job("admin why --verify", lambda _, one: [one.file_id], SERIES),
    *(
        _plain(f"admin {words}")
        for words in (
            *("why", "audit", "audit verify", "review", "review --history", "retention --due"),
            *("node list", "member list", "grant list", "keys list", "decision", "erasure"),
            *("quota", "web status", "pacs status", "upgrade"),
        )
    ),
]
# These jobs change the archive for good.
LAST = [
    Job("admin collection move", _move, ["ct"]),
    Job("check", lambda site, _: _read_slaves(site, "check")),
    Job("restore --files", lambda site, _: _read_slaves(site, "restore", "--files", site.path())),
    _plain("admin keys rotate image"),
    _plain("admin keys rewrap --wait"),
    # An objection also reaches the copies with the same name and birth date.
    Job("admin study withhold, and release", _withhold, ENDS),
    _job("rm", _series, ["mixed"]),
    _job("rm --erase --wait", _study, ["frames"]),
]

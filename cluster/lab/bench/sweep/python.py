"""The jobs of the Python package."""

from collections.abc import Callable, Sequence

import pandas as pd

import sfmedir
from cluster.lab.bench.sweep.commands import label_table
from cluster.lab.bench.sweep.inputs import ALL, COPIED, COUNTED, ENDS, SERIES, Input
from cluster.lab.bench.sweep.site import Job, Site


def _job(
    name: str,
    work: Callable[[sfmedir.Archive, Input], object],
    inputs: Sequence[str] = (),
    reads: bool = False,
) -> Job:
    return Job(f"Python {name}", lambda site, one: work(site.python, one), inputs, reads)


def _remove(archive: sfmedir.Archive, one: Input) -> None:
    archive.undo(archive.remove(one.series_ids))


def _merge(site: Site, one: Input) -> None:
    copy = site.copy(one)
    site.python.upload(copy.folder)
    studies = [str(each.head.StudyInstanceUID) for each in (one, copy)]
    site.start_watch()
    site.python.patients.merge(*studies)
    site.python.patients.split(studies[1])


def _finding(archive: sfmedir.Archive, _: Input) -> None:
    archive.findings.save("sweep", "nodule")
    archive.findings.cards()
    archive.findings.delete("sweep")


JOBS = [
    _job("cases", lambda archive, _: archive.cases()),
    _job("apart", lambda archive, _: archive.apart(text="nodule")),
    _job("search, by ids", lambda archive, one: archive.search(one.series_ids), COUNTED),
    _job("search, by a file", lambda archive, one: archive.search(one.middle), SERIES),
    _job("volume", lambda archive, one: archive.volume(one.series_id), SERIES, reads=True),
    _job("pixels", lambda archive, one: archive.pixels(one.file_id), SERIES, reads=True),
    _job("embeddings", lambda archive, _: archive.embeddings(slices=True)),
    _job("duplicates", lambda archive, _: archive.duplicates(), reads=True),
    _job("cohort", lambda archive, one: archive.cohort(pd.DataFrame({"id": one.series_ids})), ALL),
    Job(
        "Python label",
        lambda site, one: site.python.label(label_table(site, one, "stage")),
        COUNTED,
    ),
    Job(
        "Python export",
        lambda site, one: site.python.export(one.series_ids, site.path()),
        ALL,
        reads=True,
    ),
    _job("remove, and undo", _remove, COUNTED),
    _job("patients.show", lambda archive, one: archive.patients.show(one.head.PatientID), ENDS),
    _job("patients.doubts", lambda archive, _: archive.patients.doubts()),
    Job("Python patients.merge, and split", _merge, ["slice", "mr"], stores=True),
    _job("findings.save, cards and delete", _finding),
    Job(
        "Python upload",
        lambda site, one: site.python.upload(site.copy(one).folder),
        COPIED,
        stores=True,
    ),
]

"""The jobs of the HTTP API and of DICOMweb. Those of the Python package use further routes."""

import functools
from collections.abc import Callable, Sequence

import pydicom

from cluster.lab.bench.doors.jobs import FILES, JSON
from cluster.lab.bench.doors.sides import in_parallel
from cluster.lab.bench.sweep.inputs import ALL, COPIED, COUNTED, ENDS, SERIES, Input
from cluster.lab.bench.sweep.site import Job, Site
from cluster.lab.dicom.web import path, stow, uids
from cluster.lab.harness import Failure
from cluster.lab.viewing.viewer import FRAME

OCTETS = FRAME["Accept"]
JPEG = "image/jpeg"


def _get(route: str, inputs: Sequence[str] = (), reads: bool = False) -> Job:
    def work(site: Site, one: Input) -> object:
        return site.api("GET", route.format(series=one.series_id, file=one.file_id))

    return Job(f"GET {route}", work, inputs, reads)


def _wado(
    name: str, url: Callable[[Input], str], accept: str, inputs: Sequence[str] = SERIES
) -> Job:
    return Job(name, lambda site, one: site.doors.retrieve(url(one), accept), inputs, reads=True)


def _qido(query: str) -> Job:
    return Job(f"QIDO {query}", lambda site, _: site.doors.retrieve(query, JSON))


def _series(one: Input) -> str:
    return str(path(one.head).split("/instances")[0])


def _study(one: Input) -> str:
    return f"studies/{one.head.StudyInstanceUID}"


def _frame_count(one: Input) -> int:
    return int(one.head.get("NumberOfFrames", 1))


def _view_frames(site: Site, one: Input) -> None:
    """Like OHIF: the metadata, and then each frame over six connections."""
    heads = [pydicom.dcmread(file, stop_before_pixels=True) for file in one.files]
    urls = [f"{path(h)}/frames/{at + 1}" for h in heads for at in range(_frame_count(one))]
    site.start_watch()
    site.doors.retrieve(f"{_series(one)}/metadata", JSON)
    in_parallel(functools.partial(site.doors.retrieve, accept=OCTETS), urls)


def _scroll(site: Site, one: Input) -> None:
    """Like the page: the case, and then each slice."""
    site.api("GET", f"cases/{one.series_id}")
    frames = range(1, _frame_count(one) + 1)
    urls = [f"api/files/{file}/values?frame={at}" for file in one.file_ids for at in frames]
    in_parallel(functools.partial(site.doors.request, "GET"), urls)


def _library(site: Site, _: Input) -> None:
    """Like the page: the first cases, and their thumbnails."""
    cases = site.api("GET", "cases", params={"limit": 50, "modality": "CT,MR"})["cases"]
    urls = [f"api/files/{case['id']}/preview?size=256" for case in cases]
    in_parallel(functools.partial(site.doors.request, "GET"), urls)


def _kept_query(site: Site, one: Input) -> None:
    kept = site.api("POST", "queries", content=one.middle.read_bytes())["id"]
    for form in ("preview", "values"):
        site.api("GET", f"queries/{kept}/{form}")


def _list(site: Site, one: Input) -> None:
    made = "lists/" + site.api("POST", "lists", json={"name": one.name})["id"]
    site.api("PATCH", made, json={"put": [{"id": series} for series in one.series_ids]})
    site.api("GET", made)
    site.api("DELETE", made)


def _label(site: Site, one: Input) -> None:
    changes = [{"id": series, "labels": {"reader": "second"}} for series in one.series_ids]
    site.api("PATCH", "labels", json={"changes": changes})


def _stow(site: Site, one: Input) -> None:
    files = [file.read_bytes() for file in site.copy(one).files]
    if stow(site.doors.sites.home, files) != len(files):
        raise Failure("STOW-RS has refused files")


def _post_files(site: Site, one: Input) -> None:
    files = site.copy(one).files
    in_parallel(
        lambda file: site.api("POST", f"files?name={file.name}", content=file.read_bytes()), files
    )


def _uri(one: Input) -> str:
    return "wado?requestType=WADO&studyUID={}&seriesUID={}&objectUID={}".format(*uids(one.head))


JOBS = [
    *map(_get, ["cases", "cases?text=nodule", "health", "findings", "lists", "doubts", "review"]),
    *map(_get, ["review/history", "tokens", "server", "session", "ids/{file}"]),
    _get("cases/{series}", SERIES, reads=True),
    _get("cases/{series}/history", ENDS),
    _get("files/{file}", SERIES, reads=True),
    _get("files/{file}/preview", SERIES, reads=True),
    Job("GET files/{file}/values, each", _scroll, SERIES, reads=True),
    Job("GET cases, with thumbnails", _library, reads=True),
    Job(
        "POST search",
        lambda site, one: site.api("POST", "search", content=one.middle.read_bytes()),
        SERIES,
    ),
    Job("POST queries, and its pictures", _kept_query, SERIES),
    Job(
        "POST export",
        lambda site, one: site.api("POST", "export", json={"cases": one.series_ids}),
        ALL,
        reads=True,
    ),
    Job("PATCH labels", _label, COUNTED),
    Job("POST, PATCH, GET and DELETE lists", _list, COUNTED),
    *map(_qido, ["studies", "series", "instances", "studies?includefield=all"]),
    *map(_qido, ["series?includefield=all", "instances?includefield=all&limit=200"]),
    _wado("QIDO instances of a series", lambda one: f"{_series(one)}/instances", JSON, ENDS),
    _wado("WADO study", _study, FILES),
    _wado("WADO study, uncompressed", _study, FILES.split("; transfer")[0]),
    _wado("WADO study/metadata", lambda one: f"{_study(one)}/metadata", JSON),
    _wado("WADO study/thumbnail", lambda one: f"{_study(one)}/thumbnail", JPEG),
    _wado("WADO instance/rendered", lambda one: f"{path(one.head)}/frames/1/rendered", JPEG),
    _wado("WADO instance/bulk", lambda one: f"{path(one.head)}/bulk/7FE00010", OCTETS),
    _wado("WADO-URI", _uri, "application/dicom"),
    Job("WADO frames, each", _view_frames, SERIES, reads=True),
    Job("STOW", _stow, COPIED, stores=True),
    Job("POST files", _post_files, COPIED, stores=True),
]

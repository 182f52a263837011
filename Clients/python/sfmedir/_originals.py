"""Fetches the DICOM files of a series with few requests, in a syntax that is cheap to read."""

import json
from collections.abc import Callable, Iterator
from typing import Any

from pydicom.uid import ExplicitVRLittleEndian, ImplicitVRLittleEndian

from sfmedir._http import Connection, Error
from sfmedir._work import in_batches, in_parallel

# A request has so many frames, or one file. The server decompresses for several requests at once.
FRAMES = 24
REQUESTS_AT_ONCE = 3


def uncompressed(http: Connection, files: list[dict[str, Any]]) -> Iterator[memoryview]:
    """Yields the files of a case in their order. The server converts only those that need it."""
    plain = (ExplicitVRLittleEndian, ImplicitVRLittleEndian)

    def fetch(batch: list[dict[str, Any]]) -> list[memoryview]:
        converts = any(file.get("transfer_syntax") not in plain for file in batch)
        return _fetch(http, batch, uncompressed=converts)

    return _in_order(fetch, files)


def frozen(
    http: Connection, files: list[dict[str, Any]], form: str, converts: bool
) -> Iterator[memoryview]:
    """Yields files of a data set, also those that were removed or replaced since."""
    return _in_order(lambda batch: _fetch(http, batch, uncompressed=converts, frozen=form), files)


def _in_order(
    fetch: Callable[[list[dict[str, Any]]], list[memoryview]], files: list[dict[str, Any]]
) -> Iterator[memoryview]:
    batches = in_batches(files, FRAMES, FRAMES, lambda file: file["frames"])
    for _, answers in in_parallel(fetch, batches, REQUESTS_AT_ONCE):
        while answers:
            yield answers.pop(0)


def _fetch(http: Connection, files: list[dict[str, Any]], **params: Any) -> list[memoryview]:
    found: list[memoryview] = []
    # An answer ends before a file that fails. The next request then gets that file's problem.
    while ids := [file["id"] for file in files[len(found) :]]:
        body = http.request("GET", "files", params={"id": ids} | params).content
        if not body:
            raise Error("The server has sent no file.", 502)
        found += _split(body)
    return found


def _split(body: bytes) -> Iterator[memoryview]:
    end = 0
    while end < len(body):
        start = body.index(b"\n", end) + 1
        end = start + json.loads(body[end:start])["bytes"]
        yield memoryview(body)[start:end]

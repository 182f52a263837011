"""Sends files to the upload route."""

import hashlib
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pandas as pd

from sfmedir._http import Connection, Error, checked
from sfmedir._tables import LabelRow

COLUMNS = ["path", "id", "outcome", "detail", "series_id", "study_id", "patient_id", "reason"]
# Progress is shown, and work is repeated, request by request. A request ends with a folder once it
# has this size, and inside a folder at ten times the size.
REQUEST_FILES, REQUEST_BYTES = 200, 64_000_000
DIGESTS_AT_ONCE = 1000
# An archive is answered when all its files are stored.
ANSWER_SECONDS = 3600


class IncompleteUpload(Error):
    """Some files have failed or are damaged. `table` has the outcome of each file."""

    def __init__(self, detail: str, table: pd.DataFrame | None = None):
        super().__init__(detail, 400)
        self.table = table


class Upload:
    """`labels` keeps the rows that have not travelled with their files."""

    def __init__(
            self, http: Connection, paths: list[Path], labels: list[LabelRow],
            params: dict[str, Any]):
        self._http = http
        self._paths = paths
        self._params = params
        self._media = {path.parent for path in paths if path.name.upper() == "DICOMDIR"}
        self.labels = dict(enumerate(labels))
        self._row_numbers: dict[Path, list[int]] = {}
        for number, row in self.labels.items():
            if row.kind == "path":
                self._row_numbers.setdefault(row.target.resolve(), []).append(number)

    def requests(self) -> Iterator[list[Path]]:
        part: list[Path] = []
        size = 0
        for path, following in zip(self._paths, [*self._paths[1:], None]):
            part.append(path)
            size += path.stat().st_size
            fullness = max(len(part) / REQUEST_FILES, size / REQUEST_BYTES)
            if not following or fullness >= (10 if following.parent == path.parent else 1):
                yield part
                part = []
                size = 0

    def send(self, paths: list[Path]) -> list[dict[str, Any]]:
        """Returns a row for each file, and for each file in an archive."""
        answers = {
            path: [ids | {"outcome": "already_stored"}] if ids else []
            for path, ids in zip(paths, self._stored(paths))}
        new = [path for path in answers if not answers[path]]
        for answer in self._http.retrying(lambda: self._post(new)) if new else []:
            answers[new[answer["index"]]].append(answer)
        for path in new:
            if "problem" in answers[path][-1] or self._carried_labels(path):
                for number in self._row_numbers.pop(path.resolve(), []):
                    del self.labels[number]
        return [_row(path, answer) for path in answers for answer in answers[path]]

    def _stored(self, paths: list[Path]) -> Iterator[dict[str, str] | None]:
        for start in range(0, len(paths), DIGESTS_AT_ONCE):
            body = {"digests": [*map(digest, paths[start:start + DIGESTS_AT_ONCE])]}
            yield from self._http.request("POST", "digests", json=body).json()["files"]

    def _post(self, paths: list[Path]) -> list[dict[str, Any]]:
        response = self._http.client.post(
            "files", content=self._body(paths), params=self._params, timeout=ANSWER_SECONDS)
        # With 422 the answer names the files that have failed.
        return (response if response.status_code == 422 else checked(response)).json()["files"]

    def _body(self, paths: list[Path]) -> Iterator[bytes]:
        for path in paths:
            left = path.stat().st_size
            line = {"name": path.name.encode(errors="replace").decode(), "bytes": left,
                    "labels": self._carried_labels(path) or {},
                    "on_medium": not self._media.isdisjoint(path.parents)}
            yield json.dumps(line, ensure_ascii=False).encode() + b"\n"
            with path.open("rb") as file:
                while left:
                    piece = file.read(1 << 20)
                    left -= len(piece)
                    if not piece or left < 0:
                        raise OSError(f"{path} has changed its size during the upload")
                    yield piece

    def _carried_labels(self, path: Path) -> list[dict[str, Any]]:
        """Labels that travel with a file go to its series, so those of a slice must not."""
        rows = [self.labels[number] for number in self._row_numbers.get(path.resolve(), [])]
        if len(rows) != 1 or rows[0].level or _may_be_dicom(path):
            return []
        labels = rows[0].labels
        are_plain = all(label["value"] and set(label) == {"key", "value"} for label in labels)
        return labels if are_plain else []


def digest(path: Path) -> str:
    state = hashlib.sha256()
    with path.open("rb") as file:
        while piece := file.read(1 << 20):
            state.update(piece)
    return state.hexdigest()


def _may_be_dicom(path: Path) -> bool:
    """Without a preamble, a DICOM file begins with the group 2 or 8."""
    with path.open("rb") as file:
        start = file.read(132)
    return start[128:] == b"DICM" or start[:2] in (b"\2\0", b"\x08\0", b"\0\x08")


def _row(path: Path, answer: dict[str, Any]) -> dict[str, Any]:
    inner = answer.get("inner_path")
    detail = answer.get("problem", {}).get("detail") or "; ".join(answer.get("remarks", []))
    return {"reason": ""} | answer | {
        "path": f"{path}/{inner}" if inner else str(path), "detail": detail}

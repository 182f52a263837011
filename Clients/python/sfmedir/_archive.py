"""The archive of a site."""

import base64
import json
import os
import secrets
import tempfile
import warnings
import zipfile
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
from tqdm.auto import tqdm

from sfmedir._http import Connection, Error, checked
from sfmedir._tables import Cases, LabelRow, case_table, label_rows, read_manifest
from sfmedir._upload import COLUMNS, Upload, digest

Place = str | os.PathLike
LEVELS = ["patients", "studies", "series", "files"]
# The limits of one request with changes of labels.
CHANGES, CHANGE_BYTES = 1000, 500_000
# The limits of one search: files that travel inside JSON, and results.
BATCH_BYTES, BATCH_QUERIES, BATCH_RESULTS = 2 << 20, 32, 2000
WARNINGS = {
    "incomplete": "searches have not compared all cases",
    "encoder_failed": "searches are less accurate, because the encoder has failed",
    "example_ignored": "searches have ignored an example that is not available",
}


def connect(url: str | None = None, token: str | None = None, *, authority: str | None = None):
    """Opens the archive behind a page's URL. The page's view "Tokens" makes the token.

    The defaults are SFMEDIR_URL and SFMEDIR_TOKEN. `authority` is a PEM file, if this machine does
    not trust the server's certificate.
    """
    url, token = url or os.environ.get("SFMEDIR_URL"), token or os.environ.get("SFMEDIR_TOKEN")
    if not url or not token:
        raise ValueError("give url and token, or set SFMEDIR_URL and SFMEDIR_TOKEN")
    return Archive(Connection(url, token, authority))


class IncompleteUpload(Error):
    """Some files have failed or are damaged. `table` has the outcome of each file."""

    def __init__(self, detail: str, table: pd.DataFrame | None = None):
        super().__init__(detail, 400)
        self.table = table


class Archive:
    """Methods raise `sfmedir.Error`. They wait up to a minute for a server that restarts.

    Filters are text, modality, plane, body_part, sex, age, since, until, label, site, collection,
    patient, uid and within (ids). A list accepts any of its values, and `label` may be a dict.
    `text="left effusion, no pneumothorax"` finds what reports affirm; `clauses` quotes them.

    Each method takes the id of a patient, a study, a series or a file. If it needs one picture, it
    takes the central one. `attrs["command_id"]` of a change is the argument for `sfmedir undo`.
    """

    def __init__(self, connection: Connection):
        self._http = connection
        self.person: dict[str, Any] = connection.patiently(
            lambda: checked(connection.client.get("session")).json(), seconds=0)

    def __repr__(self) -> str:
        return f"<SFMedIR at {self._http.client.base_url.join('/')} as {self.person['name']}>"

    def __enter__(self) -> "Archive":
        return self

    def __exit__(self, *_: Any) -> None:
        self._http.client.close()

    def cases(self, limit: int | None = None, **filters: Any) -> Cases:
        """A row for each series that matches, the latest studies first."""
        found: list[dict[str, Any]] = []
        after = None
        while limit is None or len(found) < limit:
            wanted = 500 if limit is None else min(500, limit - len(found))
            page = self._json("GET", "cases", params=_query(filters, limit=wanted, after=after))
            found += page["cases"]
            if not (after := page["next"]):
                break
        return case_table(found, self.preview)

    def search(
            self, queries: Place | Iterable[Place] | pd.DataFrame, k: int = 10, **options: Any,
    ) -> Cases:
        """The k most similar cases for each query: files, folders, ids or a table of cases.

        Options are the filters, and region=(x, y, width, height), frame, other_patients,
        every_series, any_kind, robust and head. A query that fails alone gives a warning, and is
        in `result.attrs["problems"]`. `attrs["remarks"]` has the server's remarks on each query.

        `like` and `unlike` steer the search by examples: rows of a result, ids or files. Without
        them, `group` has the plausible diagnoses. A region adds `matched_box` and `matched_label`.
        """
        for name in ("like", "unlike"):
            if options.get(name) is not None:
                options[name] = self._examples(options[name]) or None
        if "region" in options:
            options["region"] = ",".join(str(int(number)) for number in options["region"])
        params = _query(options, k=k)
        if isinstance(queries, pd.DataFrame) and "file_id" in queries:
            queries = queries.file_id
        named = [
            item for one in _items(queries) for item in ([one] if _is_id(one) else _files(one))]
        count = max(1, min(BATCH_QUERIES, BATCH_RESULTS // max(k, 1)))
        batches = _batches(named, count, BATCH_BYTES, _size)
        rows, problems, remarks = [], {}, {}
        with _progress(len(named), "search", "queries") as bar:
            for batch, answers in _map(lambda batch: self._search(batch, params), batches, 2):
                for query, answer in zip(batch, answers):
                    rows += [{"query": str(query)} | result for result in answer["results"]]
                    if "problem" in answer:
                        problems[str(query)] = answer["problem"]["detail"]
                    if answer.get("remarks"):
                        remarks[str(query)] = answer["remarks"]
                bar.update(len(batch))
        if problems and len(problems) == len(named):
            raise Error(": ".join(next(iter(problems.items()))), 400)
        _warn("queries have failed", problems)
        for remark, text in WARNINGS.items():
            _warn(text, {
                query: "see attrs['remarks']" for query in remarks if remark in remarks[query]})
        table = case_table(rows, self.preview)
        table.attrs.update(problems=problems, remarks=remarks)
        return table

    def upload(
            self, files: Place | Iterable[Place], labels: pd.DataFrame | Place | None = None,
            collection: str | None = None,
    ) -> pd.DataFrame:
        """Stores files, folders and archives. After an interruption, call it again.

        `labels` is as for `label`. Returns path, outcome, detail and the ids of all levels for each
        file, also for those in archives. The outcome is stored, already_stored, unpacked, dropped,
        skipped (no picture), damaged or failed. `attrs["counts"]` counts what is stored.

        If a file has failed or is damaged, the others are stored and labelled, and then
        `IncompleteUpload` is raised. Its `table` is this result.
        """
        places = [Path(place) for place in _items(files)]
        paths = [path for place in places for path in _files(place)]
        folder = places[0] if len(places) == 1 and places[0].is_dir() else Path()
        rows = [] if labels is None else label_rows(self._http, labels, folder)
        command = _new_command()
        upload = Upload(self._http, paths, rows, _query({}, collection=collection, command=command))
        results = []
        with _progress(len(paths), "upload", "files") as bar:
            for part in upload.requests():
                results += upload.send(part)
                bar.update(len(part))
        table = pd.DataFrame(results, columns=COLUMNS)
        counts = table[table.id != ""][["patient_id", "study_id", "series_id", "id"]].nunique()
        table.attrs.update(command_id=command, counts=dict(zip(LEVELS, counts)))
        failed = table[table.outcome.isin(["failed", "damaged"])]
        problems = dict(zip(failed.path, failed.detail))
        try:
            self._label(list(upload.labels.values()), command)
        except Error:
            _warn("files have failed", problems)
            raise
        if problems:
            raise IncompleteUpload(
                f"Failed or damaged: {len(failed)} of {len(table)} files."
                f" {failed.path.iloc[0]}: {failed.detail.iloc[0]}", table)
        return table

    def label(self, labels: pd.DataFrame | Place) -> pd.DataFrame:
        """Sets labels from a table or a CSV file. Returns what each target covers.

        A table is read as by `sfmedir label --import`. One column names the target: path, id, uid
        or accession. The columns level, frame and box are optional, and the others are labels.
        Several rows of a target, or a list in a cell, give a key several values.
        """
        return self._label(label_rows(self._http, labels), _new_command())

    def export(self, cases: pd.DataFrame | str | Iterable[str], folder: Place) -> pd.DataFrame:
        """Writes the originals as patient/study/series/file into an empty folder.

        The id of a file means only that file. Returns the manifest.csv, which has the labels of
        each file. Each file is compared with its SHA-256.
        """
        folder, ids = Path(folder), list(dict.fromkeys(_items(cases)))
        if not ids:
            raise ValueError("there are no cases to export")
        if folder.exists() and any(folder.iterdir()):
            raise FileExistsError(f"{folder} is not empty")
        folder.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryFile(dir=folder) as file:
            self._http.patiently(lambda: self._download(ids, file))
            zipfile.ZipFile(file).extractall(folder)
        manifest = read_manifest(folder / "manifest.csv")
        for path, expected in manifest[manifest.problem == ""][["path", "sha256"]].values:
            if digest(folder / path) != expected:
                raise Error(f"{folder / path} differs from the stored file.", 502)
        _warn("files are missing", dict(manifest[manifest.problem != ""][["id", "problem"]].values))
        return manifest

    def preview(self, id: str, frame: int | None = None, size: int = 256) -> bytes:
        """A frame as a JPEG file. Frames count from 1; the default is the middle one."""
        params = _query({}, frame=frame, size=size)
        return self._http.request("GET", f"files/{id}/preview", params=params).content

    def pixels(self, id: str, frame: int | None = None) -> np.ndarray:
        """The values of a frame, for CT in HU: float32, [rows][columns] or [rows][columns][3]."""
        response = self._http.request("GET", f"files/{id}/values", params=_query({}, frame=frame))
        about = json.loads(response.headers["Frame"])
        if max(about["display_width"], about["display_height"]) > 4096:
            warnings.warn("this frame may be scaled down; export the file instead", stacklevel=2)
        shape = [about["height"], about["width"]] + [3] * (about["channels"] == 3)
        samples = np.frombuffer(response.content, f"<u{about['bits'] // 8}").reshape(shape)
        return (samples * float(about["slope"]) + about["intercept"]).astype(np.float32)

    def _json(self, method: str, path: str, **more: Any) -> Any:
        return self._http.request(method, path, **more).json()

    def _examples(self, given: Any) -> list[str]:
        if isinstance(given, pd.Series) and "file_id" in given:
            given = given.to_frame().T
        if isinstance(given, pd.DataFrame):
            return [f"{row['file_id']}:{row.get('frame', 0)}" for row in given.to_dict("records")]
        return [
            one if _is_id(one) else self._json("POST", "queries", file=Path(one))["id"]
            for one in _items(given)]

    def _search(self, batch: list[Any], params: dict[str, Any]) -> list[dict[str, Any]]:
        if _size(batch[0]) > BATCH_BYTES:
            try:
                return self._json("POST", "search", file=batch[0], params=params)["searches"]
            except Error as error:
                if error.status not in (400, 413):
                    raise
                return [{"results": [], "problem": {"detail": str(error)}}]
        queries = [
            {"file": base64.b64encode(query.read_bytes() or b"\0").decode()}
            if isinstance(query, Path) else {"id": query} for query in batch]
        return self._json("POST", "search", json={"queries": queries}, params=params)["searches"]

    def _label(self, rows: list[LabelRow], command: str) -> pd.DataFrame:
        results = [
            {"target": str(row.target), "problem": "There is no such file."}
            | dict.fromkeys(LEVELS, 0)
            for row in rows if row.kind == "path" and not row.target.is_file()]
        rows = [row for row in rows if row.labels and (row.kind != "path" or row.target.is_file())]
        params = {"command": command, "verbatim": any(row.verbatim for row in rows)}
        with _progress(len(rows), "label", "rows") as bar:
            # One at a time, so that a later row wins.
            for part in _batches(rows, CHANGES, CHANGE_BYTES, _label_bytes):
                body = {"changes": [*map(_change, part)]}
                answers = self._json("PATCH", "labels", json=body, params=params)["results"]
                for row, answer in zip(part, answers):
                    problem = answer.get("problem", {}).get("detail") or answer["remark"]
                    results.append(
                        {"target": str(row.target), "problem": problem} | answer["counts"])
                bar.update(len(part))
        table = pd.DataFrame(results, columns=["target", *LEVELS, "problem"])
        table.attrs["command_id"] = command
        failed = table[table.problem != ""]
        _warn("rows were not labelled", dict(zip(failed.target, failed.problem)))
        return table

    def _download(self, ids: list[str], file) -> None:
        file.seek(0)
        file.truncate()
        with self._http.client.stream("POST", "export", json={"cases": ids}) as response, \
                tqdm(desc="export", unit="B", unit_scale=True, delay=1, disable=None) as bar:
            for piece in checked(response).iter_bytes():
                bar.update(file.write(piece))


def _query(filters: dict[str, Any], **more: Any) -> dict[str, Any]:
    query = {name: value for name, value in (filters | more).items() if value is not None}
    if isinstance(query.get("label"), dict):
        query["label"] = [f"{key}={value}" for key, value in query["label"].items()]
    for name, value in query.items():
        if isinstance(value, Iterable) and not isinstance(value, str):
            query[name] = [str(item) for item in value]
            if not query[name]:
                raise ValueError(f"{name} is empty, and would select all cases")
    return query


def _items(given: Any) -> list[Any]:
    if isinstance(given, pd.DataFrame):
        # The table of an upload has rows without an id.
        return [id for id in given["id"] if id]
    return [given] if isinstance(given, (str, os.PathLike)) else list(given)


def _is_id(item: Any) -> bool:
    is_hex = isinstance(item, str) and len(item) == 32 and not item.strip("0123456789abcdef")
    return is_hex and not os.path.exists(item)


def _files(place: Place) -> list[Path]:
    """The file, or the files in the folder without hidden ones. Follows links."""
    top = Path(place)
    if top.is_file():
        return [top]
    if not top.is_dir():
        is_short_id = len(str(top)) >= 12 and not str(top).strip("0123456789abcdef")
        advice = "; an id needs all 32 digits, as 'sfmedir ls --json' has them" * is_short_id
        raise FileNotFoundError(f"there is no file or folder {top}{advice}")
    return list(_walk(top, set()))


def _walk(path: Path, seen: set[Path]) -> Iterator[Path]:
    """Raises OSError for a folder that cannot be read, and for a link without a target."""
    real = Path(os.path.realpath(path, strict=True))
    if real in seen:
        return
    seen.add(real)
    if path.is_file():
        yield path
    elif path.is_dir():
        for child in sorted(path.iterdir()):
            if not child.name.startswith("."):
                yield from _walk(child, seen)


def _size(query: Any) -> int:
    return query.stat().st_size if isinstance(query, Path) else 0


def _batches(items: list[Any], count: int, limit: int, size_of: Callable) -> list[list[Any]]:
    batches: list[list[Any]] = []
    size = 0
    for item in items:
        size += size_of(item)
        if not batches or len(batches[-1]) >= count or size > limit:
            batches.append([])
            size = size_of(item)
        batches[-1].append(item)
    return batches


def _new_command() -> str:
    return "a" + secrets.token_hex(16)[1:]


def _label_bytes(row: LabelRow) -> int:
    return len(json.dumps(row.labels))


def _change(row: LabelRow) -> dict[str, Any]:
    target = {"digest": digest(row.target)} if row.kind == "path" else {row.kind: row.target}
    return target | {"labels": row.labels} | ({"level": row.level} if row.level else {})


def _map(work: Callable, items: list[Any], at_once: int) -> Iterator[Any]:
    """Yields each item with its result, in order. After an error no further item starts."""
    pool = ThreadPoolExecutor(at_once)
    try:
        yield from zip(items, pool.map(work, items))
    finally:
        pool.shutdown(cancel_futures=True)


def _progress(total: int, name: str, unit: str) -> tqdm:
    return tqdm(total=total, desc=name, unit=f" {unit}", delay=1, disable=None)


def _warn(what: str, problems: dict[str, str]) -> None:
    if problems:
        name, problem = next(iter(problems.items()))
        warnings.warn(f"{len(problems)} {what}. {name}: {problem}", stacklevel=3)

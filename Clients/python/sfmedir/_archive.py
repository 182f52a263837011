"""The archive of a site."""

import base64
import json
import os
import re
import secrets
import tempfile
import warnings
import zipfile
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
from tqdm.auto import tqdm

from sfmedir import _duplicates, _omissions, _quality, _series, _volume
from sfmedir._answers import Answers
from sfmedir._datasets import Datasets
from sfmedir._filters import as_query, warn_of_apart, warn_of_gaps
from sfmedir._findings import Findings
from sfmedir._handover import Handover
from sfmedir._http import Connection, Error, checked
from sfmedir._imports import LEVELS, digests_of, find_cohort, import_labels
from sfmedir._patients import Patients
from sfmedir._priors import Priors
from sfmedir._review import Review
from sfmedir._tables import Cases, case_table, content_of, feature_table, label_rows, read_manifest
from sfmedir._upload import COLUMNS, IncompleteUpload, Upload, digest
from sfmedir._work import Place, files_in, in_batches, in_parallel, progress

Named = pd.DataFrame | str | Iterable[str]
# The limit of one request with changes.
CHANGES = 1000
# The limits of one search: files that travel inside JSON, and results.
BATCH_BYTES, BATCH_QUERIES, BATCH_RESULTS = 2 << 20, 32, 2000


def connect(
        url: str | None = None, token: str | None = None, *, authority: str | None = None,
) -> "Archive":
    """Opens the archive behind a page's URL. The page's view "Tokens" makes the token.

    The defaults are SFMEDIR_URL and SFMEDIR_TOKEN. `authority` is a PEM file, if this machine does
    not trust the server's certificate.
    """
    url, token = url or os.environ.get("SFMEDIR_URL"), token or os.environ.get("SFMEDIR_TOKEN")
    if not url or not token:
        raise ValueError("give url and token, or set SFMEDIR_URL and SFMEDIR_TOKEN")
    return Archive(Connection(url, token, authority))


class Archive:
    """Methods raise `sfmedir.Error`. They wait up to a minute for a server that restarts.

    Filters are text, age, since, until, label, site, collection, patient, uid, within (ids), and
    the attributes in `person["attributes"]`, such as modality, plane, body_part and sex. Each
    attribute is also a column. A list accepts any of its values, and `label` may be a dict.
    `text="left effusion, no pneumothorax"` finds what reports affirm; `clauses` quotes them,
    with their `verdicts`. `verdict=["affirmed", "suspected"]` also admits suspicions.
    `find="mei"` also takes the beginning of a name, a Patient ID, an accession number or a word.

    Each method takes the id of a patient, a study, a series or a file, or its first 12 digits. If
    it needs one picture, it takes the central one. `undo` takes the result of each change.
    """

    def __init__(self, connection: Connection):
        self._http = connection
        self.patients = Patients(connection)
        self.priors = Priors(connection, self._id, self._table)
        self.review = Review(connection)
        self.findings = Findings(connection)
        self.datasets = Datasets(connection, self._ids)
        self.handover = Handover(connection, self._ids)
        self.person: dict[str, Any] = connection.retrying(
            lambda: checked(connection.client.get("session")).json(), seconds=0)
        connection.add_stand_ins(self.person.get("stand_ins", []))

    def __repr__(self) -> str:
        return f"<SFMedIR at {self._http.client.base_url.join('/')} as {self.person['name']}>"

    def __enter__(self) -> "Archive":
        return self

    def __exit__(self, *_: Any) -> None:
        self._http.close()

    def cases(self, limit: int | None = None, **filters: Any) -> Cases:
        """A row for each series that matches, the latest studies first."""
        found = self._list(filters, limit)
        if not found and limit != 0 and (filters.get("text") or filters.get("find")):
            warn_of_apart(self.apart(**filters).attrs)
        return self._table(found)

    def apart(self, **filters: Any) -> Cases:
        """What a search by words finds besides its matches: at most ten rows for each `reason`.

        The reasons are "suspected", "unknown" (a language without word lists) and "related" (by
        meaning). `attrs` has the whole numbers of the first two, `has_sentence_model`, and as
        `unembedded` the number of cases that were not compared by meaning.
        """
        if not (filters.get("text") or filters.get("find")):
            raise ValueError("give text or find")
        query = as_query(self._filters(filters), counts=False, apart=True, limit=1)
        found = self._json("GET", "cases", params=query).get("apart", {})
        table = self._table(found.pop("cases", []))
        table.attrs.update(found)
        return table

    def search(
            self, queries: Place | Iterable[Place] | pd.DataFrame, k: int = 10, **options: Any,
    ) -> Cases:
        """The k most similar cases for each query: files, folders, ids or a table of cases.

        Options are the filters, and region=(x, y, width, height), frame, other_patients,
        every_series, any_kind, robust and head. A query that fails alone gives a warning, and is
        in `result.attrs["problems"]`. `attrs["remarks"]` has the server's remarks on each query,
        `attrs["not_compared"]` what it has left out, and `attrs["encoder"]` its encoder.

        `like` and `unlike` steer the search by examples: rows of a result, ids or files. Without
        them, `group` has the plausible diagnoses or `findings`; one that is not shown is not
        excluded. A region adds `matched_box` and `matched_label`.
        """
        examples = {name: list(given) if isinstance(given, Iterator) else given
                    for name in ("like", "unlike") if (given := options.get(name)) is not None}
        options |= {name: self._examples(given) or None for name, given in examples.items()}
        if "region" in options:
            options["region"] = ",".join(str(int(number)) for number in options["region"])
        params = as_query(self._filters(options), k=k)
        if isinstance(queries, pd.DataFrame) and "file_id" in queries:
            queries = queries.file_id
        named = [
            item for one in _items(queries) for item in ([one] if _is_id(one) else files_in(one))]
        count = max(1, min(BATCH_QUERIES, BATCH_RESULTS // max(k, 1)))
        batches = in_batches(named, count, BATCH_BYTES, _size)
        found = Answers()

        def search(batch: list[Any]) -> list[dict[str, Any]]:
            answers = self._search(batch, params)
            if not any("example_ignored" in answer.get("remarks", ()) for answer in answers):
                return answers
            # Only one daemon has the files of the examples, and its stand-in may have answered.
            for given in examples.values():
                self._examples(given)
            return self._search(batch, params)

        with progress(len(named), "search", "queries") as bar:
            for batch, answers in in_parallel(search, batches, 2):
                for query, answer in zip(batch, answers):
                    found.add(str(query), answer)
                bar.update(len(batch))
        found.require_any(len(named))
        for text, queries in found.warnings().items():
            _warn(text, queries)
        warn_of_gaps(found.uncompared)
        table = self._table(found.rows)
        table.attrs.update(found.facts, problems=found.problems, remarks=found.remarks)
        return table

    def upload(
            self, files: Place | Iterable[Place], labels: pd.DataFrame | Place | None = None,
            collection: str | None = None,
    ) -> pd.DataFrame:
        """Stores files, folders and archives. After an interruption, call it again.

        `labels` is as for `label`. Returns path, outcome, detail and the ids of all levels for each
        file, also for those in archives. The outcome is stored, already_stored, unpacked, dropped,
        skipped (no picture), damaged or failed. `attrs["counts"]` counts what is stored. Files
        that stay out because they are erased, removed or replaced are dropped with a warning;
        the column `reason` and `attrs["dropped"]` say why.

        If a file has failed or is damaged, the others are stored and labelled, and then
        `IncompleteUpload` is raised. Its `table` is this result.
        """
        places = [Path(place) for place in _items(files)]
        paths = [path for place in places for path in files_in(place)]
        folder = places[0] if len(places) == 1 and places[0].is_dir() else Path()
        content = b"" if labels is None else content_of(labels)
        rows = [] if labels is None else label_rows(self._http, labels, content, {}, folder)
        command = _new_command()
        options = as_query({}, collection=collection, command=command)
        upload = Upload(self._http, paths, rows, options)
        results = []
        with progress(len(paths), "upload", "files") as bar:
            for part in upload.requests():
                results += upload.send(part)
                bar.update(len(part))
        table = pd.DataFrame(results, columns=COLUMNS)
        counts = table[table.id != ""][["patient_id", "study_id", "series_id", "id"]].nunique()
        table.attrs.update(command_id=command, counts=dict(zip(LEVELS, counts)))
        dropped = table[(table.outcome == "dropped") & (table.reason != "")]
        table.attrs["dropped"] = dropped.reason.value_counts().to_dict()
        _warn("files were left out", dict(zip(dropped.path, dropped.detail)))
        failed = table[table.outcome.isin(["failed", "damaged"])]
        problems = dict(zip(failed.path, failed.detail))
        try:
            if upload.labels:
                self._label(content, digests_of(rows, upload.labels), {"command": command})
        except Error:
            _warn("files have failed", problems)
            raise
        if problems:
            raise IncompleteUpload(
                f"Failed or damaged: {len(failed)} of {len(table)} files."
                f" {failed.path.iloc[0]}: {failed.detail.iloc[0]}", table)
        return table

    def label(
            self, labels: pd.DataFrame | Place, *, dry_run: bool = False,
            encoding: str | None = None, sheet: str | None = None,
    ) -> pd.DataFrame:
        """Sets labels from a table, a CSV file, a workbook or HL7 messages, as `label --import`.

        A column names the target: path, id, file_id, uid, accession, or patient_id with study_date.
        All others but level, frame and box are labels. Several rows or a list give several values.
        A wrong row raises and imports nothing. A wrong HL7 message warns, or raises if all fail.
        Returns what each target covers, and its status. `dry_run` changes nothing.
        """
        content, params = content_of(labels), as_query({}, encoding=encoding, sheet=sheet)
        paths = digests_of(label_rows(self._http, labels, content, params))
        params |= {"preview": True} if dry_run else {"command": _new_command()}
        return self._label(content, paths, params)

    def cohort(
            self, table: pd.DataFrame | Place, *, encoding: str | None = None,
            sheet: str | None = None,
    ) -> Cases:
        """The series that a table's rows name. `attrs["unmatched"]` has the lines without any."""
        params = as_query({}, encoding=encoding, sheet=sheet)
        found, unmatched = find_cohort(self._http, content_of(table), params, self._list)
        cases = self._table(found)
        cases.attrs["unmatched"] = unmatched
        _warn("rows name no case", {f"Line {at}": why for at, why in unmatched.items()})
        return cases

    def remove(self, cases: Named) -> pd.DataFrame:
        """Removes all files of these ids. Returns what each covers, or why it stays."""
        ids, command, rows = self._ids(cases), _new_command(), []
        for part in in_batches(ids, CHANGES):
            try:
                answer = self._json(
                    "POST", "removals", json={"cases": part}, params={"command": command})
            except Error as error:
                advice = f"undo({command[:12]!r}) restores what was removed before." if rows else ""
                raise Error(str(error), error.status, advice, error.reason) from None
            rows += [_outcome(id, result) for id, result in zip(part, answer["results"])]
        return _outcomes(rows, command, "cases were not removed")

    def undo(self, change: pd.DataFrame | str) -> pd.Series:
        """Takes back your own change, given its result or its command's id.

        Returns the numbers `undone` and `staying`, and the `command_id` that undoes this again. A
        change stays, with a warning, if someone has changed the same value since.
        """
        if not isinstance(change, str) and "command_id" not in change.attrs:
            raise ValueError("undo takes the result of one upload, label, remove or decision")
        command = change if isinstance(change, str) else change.attrs["command_id"]
        answer = self._json("POST", "undo", json={"command": command}, timeout=3600)
        if answer["staying"]:
            warnings.warn(
                f"{answer['staying']} changes stay: {answer['obstacles'][0]}", stacklevel=2)
        return pd.Series(answer)

    def export(self, cases: Named, folder: Place, pseudonymised: bool = False) -> pd.DataFrame:
        """Writes the originals as patient/study/series/file into an empty folder.

        The id of a file means only that file. Returns the manifest.csv, which has the labels of
        each file. Each is compared with its SHA-256. `attrs["damaged"]` names those stored damaged.

        `pseudonymised` writes the form for researchers. `attrs["left_out"]` counts the others,
        `attrs["left_out_ids"]` names them, and `attrs["left_out_causes"]` says why for each id.
        omissions.csv in the folder has the files that are left out, and those with painted text.
        """
        folder, ids = Path(folder), self._ids(cases)
        if not ids:
            raise ValueError("there are no cases to export")
        if folder.exists() and any(folder.iterdir()):
            raise FileExistsError(f"{folder} is not empty")
        folder.mkdir(0o700, parents=True, exist_ok=True)
        with tempfile.TemporaryFile(dir=folder) as file:
            left_out = self._http.retrying(lambda: self._download(ids, pseudonymised, file))
            (packed := zipfile.ZipFile(file)).extractall(folder)
            damaged = _omissions.warn_of_damage(packed)
        manifest = read_manifest(folder / "manifest.csv")
        for path, expected in manifest[manifest.problem == ""][["path", "sha256"]].values:
            if digest(folder / path) != expected:
                raise Error(f"{folder / path} differs from the stored file.", 502)
        _warn("files are missing", dict(manifest[manifest.problem != ""][["id", "problem"]].values))
        manifest.attrs.update(left_out=left_out, left_out_ids=[], left_out_causes={})
        manifest.attrs["damaged"] = damaged
        if left_out:
            # The ZIP file is passed on, so it does not name these files.
            request = {"json": {"cases": ids}, "params": {"pseudonymised": True}}
            plan = self._http.request("POST", "downloads", **request).json()
            causes = dict(zip(plan["left_out_ids"], plan["left_out_causes"]))
            manifest.attrs.update(left_out_ids=plan["left_out_ids"], left_out_causes=causes)
            warnings.warn(
                f"{left_out} files cannot be pseudonymised, and are left out; "
                'attrs["left_out_causes"] names them and says why', stacklevel=2)
        return manifest

    def volume(
            self, id: str, *, stack: int = 0, allow_missing: bool = False,
            philips_precise: bool = False,
    ) -> _volume.Volume:
        """The largest stack of a series of DICOM or NIfTI. Warns of all that it leaves out.

        A patient or a study stands for the largest series of the latest study. Other formats
        raise ValueError, and a missing or damaged slice raises `IncompleteSeries`.
        """
        return _series.fetch(self._http, self._id(id), stack=stack, allow_missing=allow_missing,
                             philips_precise=philips_precise)

    def quality(
            self, cases: Named | None = None, key: str = "diagnosis", **filters: Any,
    ) -> pd.DataFrame:
        """Ranks all series by wrong values of the label `key`, copies, outliers and gaps."""
        ids = None if cases is None else self._ids(cases)
        return _quality.review(self._http, ids, as_query(self._filters(filters), key=key))

    def embeddings(self, cases: Named | None = None, slices: bool = False) -> pd.DataFrame:
        """The encoder's unit vectors: float32, [series][768], indexed by id, in the given order.

        A series has the mean of its key slices. With `slices`, each has a row, indexed by id,
        file_id and frame. A row is NaN, with a warning, if there is no embedding yet.
        `attrs["encoders"]` has each id's encoder. Vectors of different ones cannot be compared.
        """
        vectors = _duplicates.embeddings(self._features(cases), slices)
        cause = "it waits for an encoder, text is painted out, or no search finds this series"
        _warn("rows have no embedding", dict.fromkeys(vectors.index[vectors[0].isna()], cause))
        return vectors

    def duplicates(self, cases: Named | None = None, correlation: float = 0.7) -> pd.DataFrame:
        """Pairs of series that have the same picture, among these cases or all.

        A copy may be compressed, scaled, brighter, mirrored or evenly cut. A row has id, other_id,
        same_patient, the two slices, and the `correlation` of their details. Neighbouring slices
        and reconstructions of one scan can match too, so look at a pair before you remove anything.
        Of more than five equal copies, not every pair is listed.
        """
        slices = self._features(cases)
        pairs = _duplicates.candidates(slices)
        wanted = sorted({at for pair in pairs for at in pair})

        def fetch(at: int) -> bytes:
            return self.preview(slices.file_id[at], int(slices.frame[at]), _duplicates.PREVIEW_SIDE)

        previews = dict(progress(len(wanted), "compare", "pictures", in_parallel(fetch, wanted, 8)))
        return _duplicates.confirmed(slices, pairs, previews.__getitem__, correlation)

    def preview(self, id: str, frame: int | None = None, size: int = 256) -> bytes:
        """A frame as a JPEG file. Frames count from 1; the default is the middle one."""
        return self._bytes(f"files/{self._id(id)}/preview", frame=frame, size=size)

    def pixels(self, id: str, frame: int | None = None) -> np.ndarray:
        """The values of a frame, for CT in HU: float32, [rows][columns] or [rows][columns][3]."""
        path = f"files/{self._id(id)}/values"
        response = self._http.request("GET", path, params=as_query({}, frame=frame))
        if json.loads(response.headers["Frame"]).get("table"):
            response = self._http.request("GET", path, params=as_query({}, frame=frame, raw=True))
        about = json.loads(response.headers["Frame"])
        if max(about["display_width"], about["display_height"]) > 4096:
            warnings.warn("this frame may be scaled down; export the file instead", stacklevel=2)
        shape = [about["height"], about["width"]] + [3] * (about["channels"] == 3)
        samples = np.frombuffer(response.content, f"<u{about['bits'] // 8}").reshape(shape)
        return (samples * float(about["slope"]) + about["intercept"]).astype(np.float32)

    def _json(self, method: str, path: str, **more: Any) -> Any:
        return self._http.request(method, path, **more).json()

    def _bytes(self, path: str, **params: Any) -> bytes:
        return self._http.request("GET", path, params=as_query(params)).content

    def _id(self, digits: str) -> str:
        if not isinstance(digits, str):
            raise TypeError("give one id as a text, such as cases.id[0]")
        digits = digits.strip().lower()
        if not re.fullmatch("[0-9a-f]{12,32}", digits):
            raise ValueError(f"an id has 12 to 32 hexadecimal digits, unlike {digits[:40]!r}")
        return digits if len(digits) == 32 else self._json("GET", f"ids/{digits}")["id"]

    def _ids(self, cases: Named) -> list[str]:
        return list(dict.fromkeys(map(self._id, _items(cases))))

    def _table(self, cases: list[dict[str, Any]]) -> Cases:
        attributes = [one["name"] for one in self.person.get("attributes", ())]
        return case_table(cases, self.preview, attributes)

    def _filters(self, given: dict[str, Any]) -> dict[str, Any]:
        within = given.get("within")
        return given if within is None else given | {"within": self._ids(within)}

    def _list(self, filters: dict[str, Any], limit: int | None = None, page_cases: int = 500):
        found: list[dict[str, Any]] = []
        query = as_query(self._filters(filters), counts=False)
        while limit is None or len(found) < limit:
            query["limit"] = page_cases if limit is None else min(page_cases, limit - len(found))
            page = self._json("GET", "cases", params=query)
            if "after" not in query:
                warn_of_gaps(page.get("uncompared_series", 0), stacklevel=4)
            found += page["cases"]
            if not page["next"]:
                break
            query["after"] = page["next"]
        return found

    def _features(self, cases: Named | None) -> pd.DataFrame:
        ids = [] if cases is None else self._ids(cases)
        parts = [{"within": part} for part in in_batches(ids, 50)]
        found = {
            case["id"]: case for filters in ([{"searchable": True}] if cases is None else parts)
            for case in self._list(filters | {"features": True}, page_cases=50)}
        # The id of a series begins with e. Without it, rows and labels would not match.
        if missing := [id for id in ids if id[0] == "e" and id not in found]:
            raise Error(f"There is no case {missing[0]}.", 404)
        places = {id: at for at, id in enumerate(ids)}
        keys = ["id", "file_id", "study_id", "patient_id"]
        return feature_table(sorted(
            found.values(), key=lambda case: min(places.get(case[key], len(ids)) for key in keys)))

    def _examples(self, given: Any) -> list[str]:
        if isinstance(given, pd.Series) and "file_id" in given:
            given = given.to_frame().T
        if isinstance(given, pd.DataFrame):
            return [f"{row['file_id']}:{row.get('frame', 0)}" for row in given.to_dict("records")]
        return [
            self._id(one) if _is_id(one) else self._json("POST", "queries", file=Path(one))["id"]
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
            if isinstance(query, Path) else {"id": self._id(query)} for query in batch]
        return self._json("POST", "search", json={"queries": queries}, params=params)["searches"]

    def _label(self, content: bytes, paths: dict[str, Any], params: dict[str, Any]) -> pd.DataFrame:
        table = import_labels(self._http, content, paths, params)
        failed = table[table.problem != ""]
        _warn("rows were not labelled", dict(zip(failed.target, failed.problem)))
        return table

    def _download(self, ids: list[str], pseudonymised: bool, file) -> int:
        file.seek(0)
        file.truncate()
        request = {"json": {"cases": ids}, "params": {"pseudonymised": pseudonymised}}
        with self._http.client.stream("POST", "export", **request) as response, \
                tqdm(desc="export", unit="B", unit_scale=True, delay=1, disable=None) as bar:
            for piece in checked(response).iter_bytes():
                bar.update(file.write(piece))
        return int(response.headers.get("Left-Out-Files", 0))


def _items(given: Any) -> list[Any]:
    if isinstance(given, pd.DataFrame):
        # The table of an upload has rows without an id.
        return [id for id in given["id"] if id]
    if isinstance(given, pd.Series) and "id" in given.index:
        return [given["id"]]
    return [given] if isinstance(given, (str, os.PathLike)) else list(given)


def _is_id(item: Any) -> bool:
    is_hex = isinstance(item, str) and 12 <= len(item) <= 32 and not item.strip("0123456789abcdef")
    return is_hex and not os.path.exists(item)


def _size(query: Any) -> int:
    return query.stat().st_size if isinstance(query, Path) else 0


def _new_command() -> str:
    return "a" + secrets.token_hex(16)[1:]


def _outcome(target: Any, answer: dict[str, Any]) -> dict[str, Any]:
    problem = answer.get("problem", {}).get("detail") or answer["remark"]
    return {"target": str(target), "problem": problem} | answer["counts"]


def _outcomes(rows: list[dict[str, Any]], command: str, warning: str) -> pd.DataFrame:
    table = pd.DataFrame(rows, columns=["target", *LEVELS, "problem"])
    table.attrs["command_id"] = command
    failed = table[table.problem != ""]
    _warn(warning, dict(zip(failed.target, failed.problem)))
    return table


def _warn(what: str, problems: dict[str, str]) -> None:
    if problems:
        name, problem = next(iter(problems.items()))
        warnings.warn(f"{len(problems)} {what}. {name}: {problem}", stacklevel=3)

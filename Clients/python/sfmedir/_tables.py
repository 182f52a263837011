"""Cases as tables, and tables as labels."""

import base64
import csv
import html
import json
import os
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import pandas as pd

from sfmedir._http import Connection, Error

FIRST_COLUMNS = [
    "query", "rank", "group", "clause", "reason", "likeness", "similarity", "id", "diagnosis",
    "clauses", "verdicts", "in_doubt"]
# Those of a table without rows, so that code for results also runs on none.
EMPTY_COLUMNS = [
    *FIRST_COLUMNS, "patient", "age", "sex", "date", "modality", "plane", "body_part", "accession",
    "study_uid", "series_uid", "files", "slices", "file_id", "study_id", "patient_id"]
# The columns that name what a row labels.
TARGETS = ["path", "id", "file_id", "uid", "accession"]
SHOWN_ROWS, SHOWN_COLUMNS = 20, 10


class Cases(pd.DataFrame):
    """A DataFrame with a row for each case. A notebook shows the pictures of its first rows."""

    _metadata = ["_preview"]
    _preview: Callable[[str, int | None], bytes] | None = None

    @property
    def _constructor(self):
        return Cases

    def __getstate__(self) -> dict[str, Any]:
        """A pickled table has no previews, because they need the client and its token."""
        return {**super().__getstate__(), "_preview": None}

    def _repr_html_(self):
        if self._preview is None or "id" not in self.columns or self.empty:
            return super()._repr_html_()
        rows = pd.DataFrame(self.head(SHOWN_ROWS))
        pictures = [self._picture(row) for row in rows.to_dict("records")]
        rows = rows.drop(columns=["file_id", "study_id", "patient_id"], errors="ignore")
        rows = rows.replace("", None).dropna(axis="columns", how="all").iloc[:, :SHOWN_COLUMNS]
        head = "".join(f"<th>{html.escape(str(name))}</th>" for name in ["", *rows.columns])
        body = "".join(
            f"<tr><td>{picture}</td>{''.join(map(_cell, row))}</tr>"
            for picture, row in zip(pictures, rows.itertuples(index=False)))
        size = f"{len(self):,} rows × {len(self.columns)} columns"
        return f"<table><thead><tr>{head}</tr></thead><tbody>{body}</tbody></table><p>{size}</p>"

    def _picture(self, row: dict[str, Any]) -> str:
        try:
            jpeg = self._preview(row.get("file_id", row["id"]), row.get("frame"))
        except Error:
            return "no preview"
        return f'<img width="96" src="data:image/jpeg;base64,{base64.b64encode(jpeg).decode()}">'


def _cell(value: Any) -> str:
    if isinstance(value, list):
        value = ", ".join(map(str, value))
    return f"<td>{'' if pd.isna(value) else html.escape(str(value)[:60])}</td>"


def _text(value: Any) -> str:
    """One empty cell makes pandas turn a column of integers into floats."""
    if pd.isna(value):
        return ""
    if isinstance(value, float) and value.is_integer():
        return str(int(value))
    return value.date().isoformat() if isinstance(value, pd.Timestamp) else str(value).strip()


def case_table(cases: Iterable[dict[str, Any]], preview, attributes: Iterable[str] = ()) -> Cases:
    """Each label is a column. One with the name of another column gets the prefix "label_".

    If a study is in doubt, the column `in_doubt` has the reason.
    """
    rows = []
    for case in cases:
        fields = {key: value for key, value in case.items() if key != "labels"}
        if doubts := fields.pop("doubts", None):
            fields["in_doubt"] = " ".join(one["text"] for one in doubts)
        labels = {
            f"label_{key}" if key in fields else key: value
            for key, value in case["labels"].items() if key != "patient"}
        rows.append({key: fields[key] for key in FIRST_COLUMNS if key in fields} | labels | fields)
    table = Cases(rows) if rows else Cases(columns=[*dict.fromkeys([*EMPTY_COLUMNS, *attributes])])
    first = [name for name in FIRST_COLUMNS if name in table.columns]
    table = table[first + [name for name in table.columns if name not in first]]
    table._preview = preview
    return table


def feature_table(cases: Iterable[dict[str, Any]]) -> pd.DataFrame:
    """A row for each key slice. A series without any gets a row with empty vectors."""
    vectors = ["descriptor", "embedding"]
    rows = [
        [case["id"], case["patient_id"], one["file_id"], one.get("frame", 1),
         one.get("encoder", ""),
         *(np.frombuffer(base64.b64decode(one.get(name, "")), np.int8) for name in vectors)]
        for case in cases for one in case.get("features", [{"file_id": case["file_id"]}])]
    return pd.DataFrame(rows, columns=["id", "patient_id", "file_id", "frame", "encoder", *vectors])


class LabelRow(NamedTuple):
    """`kind` says how `target` names a case. `written` is that name in the table."""

    kind: str
    target: Any
    level: str
    labels: list[dict[str, Any]]
    verbatim: bool
    written: str


def content_of(table: pd.DataFrame | str | os.PathLike) -> bytes:
    return _as_csv(table) if isinstance(table, pd.DataFrame) else Path(table).read_bytes()


def label_rows(
        http: Connection, labels: pd.DataFrame | str | os.PathLike, content: bytes,
        params: dict[str, Any], folder: Path = Path(),
) -> list[LabelRow]:
    """Lets the server read a table. Paths are relative to its file, or else to `folder`."""
    folders = [folder] if isinstance(labels, pd.DataFrame) else [Path(labels).parent, folder]
    rows = []
    for line in http.request("POST", "tables", content=content, params=params).content.splitlines():
        fields = json.loads(line)
        row = LabelRow(**fields, written=fields["target"])
        if row.kind == "path":
            places = [place / row.target for place in folders]
            row = row._replace(target=next(filter(Path.is_file, places), places[0]))
        rows.append(row)
    return rows


def _as_csv(labels: pd.DataFrame) -> bytes:
    if levels := [name for name in labels.index.names if name and name not in labels.columns]:
        labels = labels.reset_index(levels)
    names = [str(name).strip().lower() for name in labels.columns]
    # A whole table of cases has several, and would turn all its attributes into labels.
    if sum(name in TARGETS for name in names) > 1:
        raise ValueError(f"labels may have only one of the columns {', '.join(TARGETS)}")
    cells = []
    for row in labels.itertuples(index=False):
        values = [_values(name, cell) for name, cell in zip(names, row)]
        # A line for each value of a list. The other cells are repeated.
        for at in range(max(map(len, values))):
            cells.append([one[min(at, len(one) - 1)] for one in values])
    return pd.DataFrame(cells, columns=names).to_csv(index=False, quoting=csv.QUOTE_ALL).encode()


def _values(column: str, cell: Any) -> list[str]:
    texts = [*map(_text, cell)] if pd.api.types.is_list_like(cell) else [_text(cell)]
    return [",".join(texts)] if column == "box" or not texts else texts


def read_manifest(path: Path) -> pd.DataFrame:
    """Returns each cell's own text (docs/formats/export.md#tables)."""
    table = pd.read_csv(path, dtype=str, keep_default_na=False)
    table = table.replace(r"^'('*[-=+@\t\r\n])", r"\1", regex=True)
    return table.apply(lambda column: column.map(
        lambda cell: json.loads(cell[5:]) if cell.startswith('json:"') else cell))

"""Cases as tables, and tables as labels."""

import base64
import html
import os
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

import pandas as pd

from sfmedir._http import Error

FIRST_COLUMNS = ["query", "rank", "likeness", "similarity", "id", "diagnosis"]
# Those of a table without rows, so that code for results also runs on none.
EMPTY_COLUMNS = [
    *FIRST_COLUMNS, "patient", "age", "sex", "date", "modality", "plane", "body_part", "accession",
    "study_uid", "series_uid", "files", "slices"]
# The columns that name what a row labels, with the member of the API.
TARGETS = {"path": "digest", "id": "case", "uid": "uid", "accession": "accession"}
SHOWN_ROWS, SHOWN_COLUMNS = 20, 10


class Cases(pd.DataFrame):
    """A DataFrame with a row for each case. A notebook shows the pictures of its first rows."""

    _metadata = ["_preview"]
    _preview: Callable[[str, int | None], bytes] | None = None

    @property
    def _constructor(self):
        return Cases

    def _repr_html_(self):
        if self._preview is None or "id" not in self.columns or self.empty:
            return super()._repr_html_()
        rows = pd.DataFrame(self.head(SHOWN_ROWS))
        pictures = [self._picture(row) for row in rows.to_dict("records")]
        rows = rows.replace("", None).dropna(axis="columns", how="all").iloc[:, :SHOWN_COLUMNS]
        head = "".join(f"<th>{html.escape(str(name))}</th>" for name in ["", *rows.columns])
        body = "".join(
            f"<tr><td>{picture}</td>{''.join(map(_cell, row))}</tr>"
            for picture, row in zip(pictures, rows.itertuples(index=False)))
        size = f"{len(self):,} rows × {len(self.columns)} columns"
        return f"<table><thead><tr>{head}</tr></thead><tbody>{body}</tbody></table><p>{size}</p>"

    def _picture(self, row: dict[str, Any]) -> str:
        try:
            jpeg = self._preview(row["id"], row.get("frame"))
        except Error:
            return "no preview"
        return f'<img width="96" src="data:image/jpeg;base64,{base64.b64encode(jpeg).decode()}">'


def _cell(value: Any) -> str:
    return f"<td>{'' if pd.isna(value) else html.escape(str(value)[:60])}</td>"


def _text(value: Any) -> str:
    """One empty cell makes pandas turn a column of integers into floats."""
    if pd.isna(value):
        return ""
    if isinstance(value, float) and value.is_integer():
        return str(int(value))
    return value.date().isoformat() if isinstance(value, pd.Timestamp) else str(value).strip()


def case_table(cases: Iterable[dict[str, Any]], preview) -> Cases:
    """Each label is a column. One with the name of another column gets the prefix "label_"."""
    rows = []
    for case in cases:
        fields = {key: value for key, value in case.items() if key != "labels"}
        labels = {
            f"label_{key}" if key in fields else key: value
            for key, value in case["labels"].items() if key != "patient"}
        rows.append({key: fields[key] for key in FIRST_COLUMNS if key in fields} | labels | fields)
    table = Cases(rows) if rows else Cases(columns=EMPTY_COLUMNS)
    first = [name for name in FIRST_COLUMNS if name in table.columns]
    table = table[first + [name for name in table.columns if name not in first]]
    table._preview = preview
    return table


def label_rows(labels: pd.DataFrame | str | os.PathLike, folder: Path = Path()):
    """Returns the column that names the targets, and a pair of target and labels for each row.

    Paths are relative to the CSV file, or else to `folder`. Empty cells change nothing, and
    "(none)" removes a label.
    """
    folders = [folder]
    if not isinstance(labels, pd.DataFrame):
        folders.insert(0, Path(labels).parent)
        with open(labels, encoding="utf-8-sig") as file:
            separator = max(",;\t", key=file.readline().count)
        labels = pd.read_csv(
            labels, sep=separator, dtype=str, keep_default_na=False, encoding="utf-8-sig")
    labels = labels.rename(columns=lambda name: str(name).strip().lower())
    named = [name for name in TARGETS if name in labels.columns]
    if len(named) != 1:
        raise ValueError(f"labels need exactly one of the columns {', '.join(TARGETS)}")
    rows = []
    for row in labels.to_dict("records"):
        texts = {key: _text(value) for key, value in row.items()}
        target: Any = texts.pop(named[0])
        if not target:
            raise ValueError(f"row {len(rows) + 1} of the labels has no {named[0]}")
        if named[0] == "path":
            places = [place / target for place in folders]
            target = next((path for path in places if path.is_file()), places[0])
        rows.append((target, {
            key: "" if text == "(none)" else text for key, text in texts.items() if text}))
    return named[0], rows

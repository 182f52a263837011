"""Imports of labels, and cohorts. The server reads their tables."""

import json
import warnings
from collections.abc import Callable, Container
from typing import Any

import pandas as pd

from sfmedir._http import Connection, Error, checked
from sfmedir._tables import LabelRow
from sfmedir._upload import digest
from sfmedir._work import in_batches, progress

LEVELS = ["patients", "studies", "series", "files"]
COLUMNS = ["target", *LEVELS, "problem", "status", "line", "replaced"]
# The server reports its progress, but an undo after a failure is silent.
ANSWER_SECONDS = 3600
# The ids are in the address of a request.
IDS_AT_ONCE = 100

Line = dict[str, Any]


def digests_of(rows: list[LabelRow], wanted: Container[int] | None = None) -> dict[str, str | None]:
    """The SHA-256 of each file that a table names, by the path as it is written there.

    A path whose rows are not among the `wanted` numbers has None, which leaves them out.
    """
    digests: dict[str, str | None] = {}
    for number, row in enumerate(rows):
        if row.kind != "path" or digests.get(row.written):
            continue
        if wanted is not None and number not in wanted:
            digests[row.written] = None
        elif row.target.is_file():
            digests[row.written] = digest(row.target)
    return digests


def find_cohort(
    http: Connection,
    content: bytes,
    params: dict[str, Any],
    list_cases: Callable[[dict[str, Any]], list[Line]],
) -> tuple[list[Line], dict[int, str]]:
    """Returns the cases in the order of the rows, and the cause for each line without any."""
    found = http.request("POST", "cohorts", content=content, params=params).json()
    for remark in found["remarks"]:
        warnings.warn(remark, stacklevel=3)
    places = {id: at for at, id in enumerate(found["cases"])}
    parts = in_batches(found["cases"], IDS_AT_ONCE)
    cases = {case["id"]: case for part in parts for case in list_cases({"within": part})}
    ordered = sorted(cases.values(), key=lambda case: places.get(case["id"], len(places)))
    return ordered, {row["line"]: row["detail"] for row in found["unmatched"]}


def import_labels(
    http: Connection, content: bytes, paths: dict[str, str | None], params: dict[str, Any]
) -> pd.DataFrame:
    """Imports a file, and returns a row for each of its targets. Raises if the file is refused."""
    body = json.dumps(paths).encode() + b"\n" + content
    try:
        *rows, summary = http.retrying(lambda: _post(http, body, params | {"paths": True}))
    except KeyboardInterrupt:
        if "command" in params:
            advice = f"undo({params['command'][:12]!r}) then takes it back"
            warnings.warn(f"the server finishes the import; {advice}", stacklevel=4)
        raise
    if summary["refused"]:
        wrong = [row for row in rows if row["status"] == "failed"]
        raise Error(
            f"{len(wrong)} of {len(rows)} rows cannot be imported."
            f" {wrong[0]['origin'].capitalize()}: {wrong[0]['error']}.",
            400,
            "Nothing was changed; correct the file.",
        )
    unread = [f"{row['origin']}: {part}" for row in rows for part in row.get("unread", ())]
    for remark in summary["remarks"]:
        warnings.warn(remark, stacklevel=4)
    if unread:
        warnings.warn(f"{len(unread)} parts were not imported. {unread[0]}", stacklevel=4)
    table = pd.DataFrame([_row(row) for row in rows], columns=COLUMNS)
    table.attrs.update(remarks=summary["remarks"], unread=unread)
    if summary["command_id"]:
        table.attrs["command_id"] = summary["command_id"]
    return table


def _post(http: Connection, body: bytes, params: dict[str, Any]) -> list[Line]:
    lines: list[Line] = []
    request = http.client.stream(
        "POST", "imports", content=body, params=params, timeout=ANSWER_SECONDS
    )
    with request as response, progress(0, "label", "rows") as bar:
        # iter_lines would also end a line at a separator inside a text, such as U+2028.
        rest = b""
        for piece in checked(response).iter_bytes():
            *whole, rest = (rest + piece).split(b"\n")
            for line in map(json.loads, whole):
                if line["type"] == "progress":
                    bar.total, bar.desc = line["total"], line["stage"]
                    bar.update(line["done"] - bar.n)
                else:
                    lines.append(line)
    if lines and lines[-1]["type"] == "summary":
        return lines
    if not lines or lines[-1]["type"] != "problem":
        raise Error("The answer to the import has broken off.")
    error = Error(**lines[-1])
    error.is_temporary = error.status in (429, 503)
    raise error


def _row(line: Line) -> dict[str, Any]:
    problem = "" if line["status"] == "skipped" else line.get("error") or line.get("remark", "")
    counts: dict[str, Any] = line["counts"]
    return counts | {
        "target": line["target"],
        "problem": problem,
        "status": line["status"],
        "line": int(line["origin"].split()[-1]),
        "replaced": line.get("replaced", ""),
    }

"""The review of the data's quality: labels, copies, outliers and gaps (docs/use/quality.md)."""

import warnings
from typing import Any

import pandas as pd

from sfmedir._http import Connection

COLUMNS = ["id", "score", "issue", "detail", "value", "suggested", "issues", "other_ids"]
COLUMNS += ["patient_id", "file_id", "frame", "label_target"]
SUMMARY = ["key", "series", "unembedded", "compared", "agreeing", "values", "keys"]


def review(http: Connection, ids: list[str] | None, query: dict[str, Any]) -> pd.DataFrame:
    if ids == []:
        raise ValueError("there are no cases to review")
    body = {} if ids is None else {"cases": ids}
    answer = http.request("POST", "quality", params=query | {"all": True}, json=body).json()
    table = pd.DataFrame(map(_row, answer["cases"]), columns=COLUMNS)
    table.attrs.update({key: answer[key] for key in SUMMARY})
    found = {case[key] for case in answer["cases"] for key in ("id", "patient_id")}
    # The id of a series begins with e.
    if missing := [id for id in ids or [] if id[0] == "e" and id not in found]:
        _warn(f"{len(missing)} cases are not available, such as {missing[0]}")
    if answer["unembedded"]:
        _warn(
            f"{answer['unembedded']} series have no embedding, so they were not checked for wrong "
            "labels or as outliers"
        )
    elif answer["series"] and not answer["compared"]:
        _warn(
            f"no labels were compared: {answer['key']!r} needs two values with three patients "
            f"each. The cases have the keys {answer['keys']}"
        )
    return table


def _row(case: dict[str, Any]) -> dict[str, Any]:
    issues = case["issues"]
    return case | {
        "issue": issues[0]["kind"] if issues else "",
        "detail": "; ".join(issue["detail"] for issue in issues),
        "value": ", ".join(case["values"]),
        "issues": [issue["kind"] for issue in issues],
        "other_ids": [other["id"] for other in issues[0]["others"]] if issues else [],
    }


def _warn(text: str) -> None:
    warnings.warn(text, stacklevel=4)

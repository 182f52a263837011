"""What is painted out or held back when data leave without names."""

import secrets
from collections.abc import Sequence
from typing import Any, Literal

import pandas as pd

from sfmedir._http import Connection

GROUP = ["device_id", "device", "reason", "series", "held", "painted", "blocked", "unchanged"]
PICTURE = ["file_id", "series_id", "device_id", "device", "reason", "state", "remark", "files"]
PICTURE += ["frames", "width", "height", "description", "date", "found", "painted", "decisions"]
CHANGE = ["command_id", "person", "time_milliseconds", "change", "scope", "id", "undo"]

Scope = Literal["file", "series", "device"] | None


class Review:
    """Lists the pictures and diagnoses that do not leave as they are, and decides about them.

    It needs the roles uploader and reader. An `id` is that of a file, a series or a device, and
    `scope` widens it: `scope="device"` means all present and later pictures of the file's device.
    A decision returns a table of one row, which `Archive.undo` takes. No original ever changes.
    """

    def __init__(self, connection: Connection):
        self._http = connection

    def groups(self) -> pd.DataFrame:
        """A row for each device and reason, with the numbers of its files in each state."""
        return pd.DataFrame(self._get("review")["groups"], columns=[*GROUP, "decision"])

    def diagnoses(self) -> pd.DataFrame:
        """A row for each diagnosis that needs an approval. With the verdict "none" it waits."""
        columns = ["diagnosis", "count", "verdict"]
        return pd.DataFrame(self._get("review")["diagnoses"], columns=columns)

    def pictures(self, id: str, reason: str | None = None) -> pd.DataFrame:
        """A row for each picture of a device that is in the review, or of a series or a file."""
        page = self._get(f"review/pictures/{_checked(id)}", reason=reason)
        rows = page["pictures"]
        while page["next"]:
            page = self._get(f"review/pictures/{id}", reason=reason, after=page["next"])
            rows += page["pictures"]
        return pd.DataFrame(rows, columns=PICTURE)

    def history(self, limit: int = 100) -> pd.DataFrame:
        """The latest decisions, the latest first."""
        return pd.DataFrame(self._get("review/history", limit=limit)["changes"], columns=CHANGE)

    def release(self, id: str, scope: Scope = None, unpainted: bool = False) -> pd.DataFrame:
        """Lets held pictures leave. Text that was found is still painted, unless `unpainted`."""
        verdict = "release_unpainted" if unpainted else "release"
        return self._decide(id=id, scope=scope, verdict=verdict)

    def block(self, id: str, scope: Scope = None) -> pd.DataFrame:
        """Keeps the pictures at the site, and withdraws them from other sites."""
        return self._decide(id=id, scope=scope, verdict="block")

    def reset(self, id: str, scope: Scope = None) -> pd.DataFrame:
        """Drops the decision with its boxes, so that the check and the rules decide again."""
        return self._decide(id=id, scope=scope, reset=True)

    def add_box(
        self, id: str, box: Sequence[int], frame: int = 0, scope: Scope = None
    ) -> pd.DataFrame:
        """Paints (x, y, width, height) in one frame, counted from 1, or in all frames."""
        return self._decide(id=id, scope=scope, add=_boxes(box, frame))

    def clear_box(
        self, id: str, box: Sequence[int], frame: int = 0, scope: Scope = None
    ) -> pd.DataFrame:
        """Leaves the text readable that the check has found within the box."""
        return self._decide(id=id, scope=scope, clear=_boxes(box, frame))

    def remove_box(
        self, id: str, box: Sequence[int], frame: int = 0, scope: Scope = None
    ) -> pd.DataFrame:
        """Takes back a box that was added or cleared."""
        return self._decide(id=id, scope=scope, remove=_boxes(box, frame))

    def approve(self, diagnosis: str, approved: bool | None = True) -> pd.DataFrame:
        """Lets a diagnosis leave wherever it occurs. False blocks it, and None lets it wait."""
        verdict = {True: "release", False: "block", None: "none"}[approved]
        return self._decide(diagnosis=diagnosis, verdict=verdict)

    def _decide(self, **fields: Any) -> pd.DataFrame:
        body = {key: value for key, value in fields.items() if value is not None}
        # A repeated request must not become a second command.
        params = {"command": "a" + secrets.token_hex(16)[1:]}
        response = self._http.request(
            "POST", "review/decisions", json=body, params=params, timeout=1800
        )
        table = pd.DataFrame([response.json()])
        table.attrs["command_id"] = params["command"]
        return table

    def _get(self, path: str, **params: Any) -> Any:
        given = {key: value for key, value in params.items() if value is not None}
        return self._http.request("GET", path, params=given).json()


def _boxes(box: Sequence[int], frame: int) -> list[dict[str, Any]]:
    return [{"box": [int(number) for number in box], "frame": int(frame)}]


def _checked(id: str) -> str:
    if not id.isalnum():
        raise ValueError(f"{id!r} is not the id of a device, a series or a file")
    return id

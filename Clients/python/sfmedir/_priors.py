"""The earlier series of the same person that fit a series."""

import warnings
from collections.abc import Callable, Iterable
from typing import Any

import numpy as np

from sfmedir._http import Connection
from sfmedir._tables import Cases

LEVEL = {
    "offset_millimetres": np.nan,
    "basis": "",
    "sure": False,
    "file_id": "",
    "frame": 0,
    "distance_millimetres": np.nan,
}


class Priors:
    """`db.priors(case)` has a row for each prior of a series, the best one first.

    `differences` has what a reader must know, such as "without contrast". `level_file_id` and
    `level_frame` name the slice that shows what the case's central slice does, or the given file
    and `frame`. The id is empty if the prior does not reach that level, and may be far off unless
    `level_sure`. `level_offset_millimetres` leads from any level of the case to that in the prior.

    If nothing fits, the table is empty, a warning says why, and so does `attrs["no_prior"]`.
    `others` names up to three series of the same person that take the place of the priors.
    """

    def __init__(
        self,
        connection: Connection,
        whole_id: Callable[[str], str],
        table_of: Callable[[list[dict[str, Any]]], Cases],
    ):
        self._http = connection
        self._whole_id = whole_id
        self._table_of = table_of

    def __call__(
        self, case: str, others: str | Iterable[str] = (), frame: int | None = None
    ) -> Cases:
        named = [others] if isinstance(others, str) else others
        query: dict[str, Any] = {"with": [self._whole_id(one) for one in named]}
        if frame is not None:
            query["frame"] = frame
        path = f"cases/{self._whole_id(case)}/priors"
        answer = self._http.request("GET", path, params=query).json()
        current, sides = answer["case"], answer["compared"]
        differences = {prior["id"]: prior["differences"] for prior in current["priors"]}
        table = self._table_of([side["case"] for side in sides])
        table["differences"] = [", ".join(differences.get(one["case"]["id"], [])) for one in sides]
        for key, absent in LEVEL.items():
            table[f"level_{key}"] = [(side["level"] or {}).get(key, absent) for side in sides]
        table.attrs.update(
            current=current["id"], no_prior=current["no_prior"], open_doubt=current["open_doubt"]
        )
        if not sides:
            warnings.warn(f"no fitting prior: {current['no_prior']['detail']}", stacklevel=2)
        return table

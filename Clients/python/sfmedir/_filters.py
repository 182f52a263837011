"""Filters as the parameters of a request."""

import warnings
from collections.abc import Hashable, Iterable, Mapping
from typing import Any


def as_query(filters: dict[str, Any], **more: Any) -> dict[str, Any]:
    query = {name: value for name, value in (filters | more).items() if value is not None}
    if isinstance(query.get("label"), dict):
        query["label"] = [f"{key}={value}" for key, value in query["label"].items()]
    for name, value in query.items():
        if isinstance(value, Iterable) and not isinstance(value, str):
            query[name] = [str(item) for item in value]
            if not query[name]:
                raise ValueError(f"{name} is empty, and would select all cases")
    return query


def warn_of_gaps(count: int, stacklevel: int = 3) -> None:
    """`count` is the field `uncompared_series` of an answer."""
    if count:
        warnings.warn(
            f"{count} cases could not be compared with the filter, because the archive has not "
            "read their attributes yet",
            stacklevel=stacklevel,
        )


def warn_of_apart(counts: Mapping[Hashable, Any]) -> None:
    """`counts` has the numbers in the field `apart` of an answer without matches."""
    if count := counts.get("suspected", 0) + counts.get("unknown", 0):
        warnings.warn(
            f"no report affirms the words, but {count} cases suspect them or have them in a "
            "language without word lists; see `apart` and the filter `verdict`",
            stacklevel=3,
        )

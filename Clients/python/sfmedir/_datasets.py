"""Frozen data sets: making them, and finding them."""

import secrets
import warnings
from collections.abc import Callable, Sequence
from typing import Any

import pandas as pd

from sfmedir._card import Card
from sfmedir._dataset import Dataset, Transform
from sfmedir._dataset_cache import Cache, path_of
from sfmedir._dataset_reader import SECONDS, Reader
from sfmedir._filters import as_query
from sfmedir._http import Connection
from sfmedir._work import Place

COLUMNS = ["name", "version", "frozen_cases", "target", "pseudonymised", "frozen_at", "author"]
COLUMNS += ["digest", "id"]


class Datasets:
    """A data set has the files and labels of one moment, and a split by person.

    `db.datasets["knee"]` opens the last version, and `db.datasets["knee:2"]` one version. The first
    12 digits of a digest work too. Researchers see only pseudonymised sets.
    """

    def __init__(self, connection: Connection, ids_of: Callable[[Any], list[str]]):
        self._http = connection
        self._ids_of = ids_of

    def __getitem__(self, reference: str) -> Dataset:
        return self._open(reference, None, None, False)

    def list(self, within: Any = None) -> pd.DataFrame:
        """A row for each version. With `within`, only those that have cases of these ids."""
        params = as_query({}, within=None if within is None else self._ids_of(within))
        found = self._http.request("GET", "datasets", params=params).json()["datasets"]
        return pd.DataFrame([one for one in found if not one["deleted"]], columns=COLUMNS)

    def freeze(
        self,
        name: str,
        cases: Any = None,
        *,
        target: str | None = None,
        split: Sequence[float] | None = None,
        seed: int | None = None,
        pseudonymised: bool = False,
        **filters: Any,
    ) -> Dataset:
        """Freezes these cases, or those that match the filters, as the next version of `name`.

        The split is stratified by the label `target`, by default diagnosis. It keeps a person, and
        near copies, in one part. `split` has the shares of train, validation and test, by default
        (70, 15, 15); two numbers mean no validation. A later version keeps each person's part, and
        the numbers of the classes, so it takes no other split. A name that was pseudonymised once
        stays so. Warns of cases that are left out.
        """
        named = [one for one in (cases, filters.pop("within", None)) if one is not None]
        if len(named) > 1:
            raise ValueError("give either cases or within")
        ids = self._ids_of(named[0]) if named else None
        if ids == []:
            raise ValueError("there are no cases to freeze")
        body = {
            "name": name,
            "cases": ids,
            "target": target,
            "split": None if split is None else _percentages(split),
            "seed": seed,
            "pseudonymised": pseudonymised,
            "request": secrets.token_hex(16),
        }
        made = self._http.request(
            "POST",
            "datasets",
            params=as_query(filters),
            json={key: value for key, value in body.items() if value is not None},
            timeout=SECONDS,
        ).json()
        for one in made["left_out"]:
            warnings.warn(f"{one['cases']} cases are left out: {one['text']}", stacklevel=2)
        return self._open(f"{made['name']}:{made['version']}", None, None, False)

    def open(
        self,
        reference: str,
        *,
        transform: Transform | None = None,
        cache: Place | None = None,
        allow_missing: bool = False,
    ) -> Dataset:
        """Opens a set, and gives its card's warnings, such as the number of erased cases.

        `transform` gets each item, and returns what the set gives instead. `cache` is a folder that
        keeps the decoded arrays, unencrypted. The server still confirms each item, and cases that
        have dropped out are deleted there. `allow_missing` is as for `Archive.volume`.
        """
        return self._open(reference, transform, cache, allow_missing)

    def card(self, reference: str) -> Card:
        """The card of a set, without its cases."""
        return Card(self._http.request("GET", path_of(reference), timeout=SECONDS).json())

    def delete(self, reference: str) -> None:
        """Deletes your own NAME:VERSION for good. Files that only this set has kept will expire."""
        self._http.request("DELETE", path_of(reference), timeout=SECONDS)

    def clean(self, cache: Place) -> int:
        """Deletes from a cache the cases that have dropped out, and deleted sets. Returns how many.

        Each `open` with this cache does that too. Call it regularly if nobody uses the cache.
        """
        return Cache(self._http, cache).clean()

    def _open(
        self, reference: str, transform: Transform | None, cache: Place | None, allow_missing: bool
    ) -> Dataset:
        folder = None if cache is None else Cache(self._http, cache)
        if folder:
            folder.clean()
        reader = Reader(self._http, reference, folder, allow_missing)
        for text in reader.about["warnings"]:
            warnings.warn(f"{reader.reference}: {text}", stacklevel=3)
        return Dataset(reader, reader.cases, transform)


def _percentages(shares: Sequence[float]) -> str:
    """Takes percentages or fractions. The server refuses what is not whole."""
    scale = 100 if abs(sum(shares) - 1) < 1e-6 else 1
    return ",".join(f"{round(share * scale, 6):g}" for share in shares)

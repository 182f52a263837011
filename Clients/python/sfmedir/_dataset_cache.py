"""A folder with the decoded cases of data sets, which follows erasures and objections."""

import json
import os
import re
import shutil
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from urllib.parse import quote

import numpy as np
from numpy.typing import NDArray

from sfmedir._http import Connection, Error
from sfmedir._work import Place, in_batches

# An image and its affine.
Arrays = tuple[NDArray[np.float32], NDArray[np.float64]]
# Raise this if the arrays of a case change, so that no cache gives the former ones.
LAYOUT = 1
CLEAN_SECONDS = 600
NUMBERS_AT_ONCE = 200


def path_of(reference: str) -> str:
    if not isinstance(reference, str) or not reference.strip(". "):
        raise ValueError(f'name a data set as in "knee" or "knee:2", not {reference!r}')
    return f"datasets/{quote(reference, safe=':')}"


def remaining(http: Connection, reference: str, id: str, numbers: Sequence[int]) -> set[int]:
    """Returns those of the cases that the set with this id still has."""
    left: set[int] = set()
    for some in in_batches(sorted(set(numbers)), NUMBERS_AT_ONCE):
        try:
            answer = http.request("GET", f"{path_of(reference)}/cases", params={"number": some})
        except Error as error:
            if error.status != 404:
                raise
            return set()
        *cases, about = map(json.loads, answer.content.splitlines())
        # After a restore to an earlier time, a version can be frozen again.
        if about["id"] == id:
            left.update(case["number"] for case in cases)
    return left


class Cache:
    """Has a folder for each set, named by its id, and in that a file for each case."""

    def __init__(self, http: Connection, folder: Place):
        self._http, self._folder = http, Path(folder).expanduser().absolute()
        # Its date says when any process has last cleaned the folder.
        self._mark = self._folder / "cleaned"

    def _path(self, id: str, number: int, allow_missing: bool) -> Path:
        return self._folder / f"set-{id}" / f"{number}.{LAYOUT}{'m' * allow_missing}.npy"

    def read(self, id: str, number: int, allow_missing: bool) -> Arrays | None:
        """A file that is absent or cut off counts as missing."""
        try:
            with self._path(id, number, allow_missing).open("rb") as file:
                affine, image = np.load(file), np.load(file)
        except (FileNotFoundError, EOFError, ValueError):
            return None
        return image.astype(np.float32, copy=False), affine

    def write(self, id: str, number: int, allow_missing: bool, arrays: Arrays) -> None:
        image, affine = arrays
        with np.errstate(invalid="ignore"):
            whole = image.astype(np.int16)
        path = self._path(id, number, allow_missing)
        self._folder.mkdir(0o700, parents=True, exist_ok=True)
        path.parent.mkdir(0o700, exist_ok=True)
        handle, name = tempfile.mkstemp(prefix=f"{number}.", dir=path.parent)
        try:
            with os.fdopen(handle, "wb") as file:
                np.save(file, affine)
                np.save(file, whole if np.array_equal(whole, image) else image)
            os.replace(name, path)
        except FileNotFoundError:
            # Another worker has found that the case has dropped out.
            pass
        finally:
            Path(name).unlink(missing_ok=True)

    def is_due(self) -> bool:
        try:
            return abs(time.time() - self._mark.stat().st_mtime) > CLEAN_SECONDS
        except FileNotFoundError:
            return True

    def clean(self) -> int:
        """Returns the number of deleted cases. A set that the archive does not list goes too."""
        self._folder.mkdir(0o700, parents=True, exist_ok=True)
        self._mark.touch()
        folders = list(self._folder.glob("set-" + "[0-9a-f]" * 16))
        listed = self._http.request("GET", "datasets").json()["datasets"]
        sets = {f"set-{about['id']}": about for about in listed if not about["deleted"]}
        deleted = 0
        for folder in folders:
            named = ((re.match(r"(\d+)\.", path.name), path) for path in folder.glob("*"))
            files = [(int(match[1]), path) for match, path in named if match]
            numbers = [number for number, _ in files]
            left: set[int] = set()
            if about := sets.get(folder.name):
                reference = f"{about['name']}:{about['version']}"
                left = remaining(self._http, reference, about["id"], numbers)
            for number, path in files:
                if number not in left:
                    path.unlink(missing_ok=True)
            deleted += len(set(numbers) - left)
            if not about:
                shutil.rmtree(folder, ignore_errors=True)
        return deleted

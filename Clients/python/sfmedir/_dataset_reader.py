"""Fetches and decodes the cases of one data set."""

import io
import itertools
import json
from collections.abc import Iterator, Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray
from PIL import Image, ImageOps, ImageSequence

from sfmedir import _originals, _series, _volume
from sfmedir._dataset_cache import Arrays, Cache, path_of, remaining
from sfmedir._http import Connection, Error, checked

Json = dict[str, Any]
# A large set takes minutes to freeze or to list.
SECONDS = 3600


class CaseDropped(Error):
    """A case has left its data set since that was opened."""

    def __init__(self, detail: str):
        super().__init__(detail, 404)


class Reader:
    """`about` has the set with its card, and `cases` the lines of its cases."""

    def __init__(self, http: Connection, reference: str, cache: Cache | None, allow_missing: bool):
        self._http, self._cache, self._allow_missing = http, cache, allow_missing
        *self.cases, self.about = http.retrying(lambda: self._lines(reference))
        self.reference = f"{self.about['name']}:{self.about['version']}"

    def _lines(self, reference: str) -> list[Json]:
        path = f"{path_of(reference)}/cases"
        with self._http.client.stream("GET", path, timeout=SECONDS) as response:
            # Labels may have characters at which httpx would end a line.
            lines = [json.loads(line) for line in checked(response).read().splitlines()]
        if not lines or lines[-1]["type"] != "dataset":
            raise Error(f"The list of the cases of {reference} has broken off.")
        return lines

    def confirm(self, cases: Sequence[Json]) -> None:
        """Raises CaseDropped unless the set still has these cases."""
        numbers = [case["number"] for case in cases]
        left = remaining(self._http, self.reference, self.about["id"], numbers)
        gone = [case["id"] for case in cases if case["number"] not in left]
        if self._cache and (gone or self._cache.is_due()):
            self._cache.clean()
        if gone:
            raise CaseDropped(
                f"The case {gone[0]} is no longer in {self.reference}: it is erased, withheld or "
                "held back, or the set was deleted. Open the set again to go on without it."
            )

    def files(self, case: Json) -> list[bytes]:
        try:
            files = [bytes(file) for file in self._contents([case], converts=False)]
        finally:
            self.confirm([case])
        return files

    def load(self, cases: Sequence[Json]) -> list[Arrays]:
        """The caller must confirm the cases before it uses them."""
        found = {}
        if self._cache:
            keys = [(self.about["id"], case["number"], self._allow_missing) for case in cases]
            found = {key[1]: arrays for key in keys if (arrays := self._cache.read(*key))}
        missing = {case["number"]: case for case in cases if case["number"] not in found}
        for converts in (False, True):
            some = [case for case in missing.values() if case["compressed"] == converts]
            contents = self._contents(some, converts)
            for case in some:
                found[case["number"]] = self._take(case, contents, some)
        seen: set[int] = set()
        loaded = []
        for case in cases:
            image, affine = found[case["number"]]
            # A sampler may draw a case twice, and a transform may change its array.
            loaded.append((image.copy() if case["number"] in seen else image, affine.copy()))
            seen.add(case["number"])
        return loaded

    def _contents(self, cases: Sequence[Json], converts: bool) -> Iterator[memoryview]:
        files = [
            {"id": id, "frames": max(1, case["slices"] // len(case["files"]))}
            for case in cases
            for id in case["files"]
        ]
        form = "pseudonymised" if self.about["pseudonymised"] else "original"
        return _originals.frozen(self._http, files, form, converts)

    def _take(self, case: Json, contents: Iterator[memoryview], batch: Sequence[Json]) -> Arrays:
        try:
            files = list(itertools.islice(contents, len(case["files"])))
        except Error as error:
            if error.status != 404:
                raise
            self.confirm(batch)
            ids = ", ".join(one["id"] for one in batch[batch.index(case) :][:5])
            raise CaseDropped(
                f"A file of {self.reference} is withheld, in one of: {ids}."
            ) from None
        try:
            arrays = self._decode(case, files)
        except _series.IncompleteSeries as error:
            raise _series.IncompleteSeries(f"Case {case['id']}: {error}") from None
        except (ValueError, OSError) as error:
            raise Error(f"The case {case['id']} cannot be decoded: {error}", 422) from error
        if self._cache:
            self._cache.write(self.about["id"], case["number"], self._allow_missing, arrays)
        return arrays

    def _decode(self, case: Json, files: list[memoryview]) -> Arrays:
        if case["format"] == "nifti":
            return _of_volume(_volume.of_nifti(bytes(files[0])))
        if case["format"] != "dicom":
            return _of_frames([frame for file in files for frame in _frames_of_picture(file)])
        names = [{"id": id} for id in case["files"]]
        # A single picture needs no affine, so its lack is worth no warning.
        volume = _series.load(
            self._http, files, names, allow_missing=self._allow_missing, warns=case["slices"] > 1
        )
        return _of_volume(volume)


def _of_volume(volume: _volume.Volume) -> Arrays:
    """Reverses the axes, which is the order of the values in memory."""
    values = np.atleast_3d(volume.values)
    image = np.ascontiguousarray(values.reshape(*values.shape[:3], -1, order="F").T)
    if image.shape[1] == 1:
        return image[:, 0], _no_affine()
    return image, _no_affine() if volume.affine is None else volume.affine[:, [2, 1, 0, 3]]


def _of_frames(frames: list[NDArray[Any]]) -> Arrays:
    """Takes frames of [rows][columns] or [rows][columns][channels]."""
    if len({frame.shape for frame in frames}) > 1:
        raise ValueError("its frames differ in size")
    stack = np.moveaxis(np.stack([np.atleast_3d(frame) for frame in frames]), 3, 0)
    image = np.ascontiguousarray(stack, np.float32)
    return image[:, 0] if len(frames) == 1 else image, _no_affine()


def _frames_of_picture(file: memoryview) -> Iterator[NDArray[Any]]:
    """Pictures are turned as their files say, and lose their palette and their transparency."""
    for frame in ImageSequence.Iterator(Image.open(io.BytesIO(file))):
        upright = ImageOps.exif_transpose(frame) or frame
        if upright.mode not in ("L", "RGB", "F") and not upright.mode.startswith("I"):
            upright = upright.convert("L" if upright.mode in ("1", "LA") else "RGB")
        yield np.asarray(upright)


def _no_affine() -> NDArray[np.float64]:
    return np.full((4, 4), np.nan)

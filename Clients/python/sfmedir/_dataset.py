"""A frozen data set as a sequence of items, which PyTorch and MONAI take as it is."""

import operator
import os
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

import numpy as np
import pandas as pd

from sfmedir._card import PARTS, Card
from sfmedir._dataset_reader import Arrays, Json, Reader

Transform = Callable[[dict[str, Any]], Any]
COLUMNS = ["id", "split", "person", "label", "targets", "modality", "device", "site", "year"]
COLUMNS += ["slices", "files", "file_labels"]
# A loop reads ahead by so many slices, or by one case.
AHEAD_SLICES = 64


class Dataset(Sequence[Any]):
    """The cases of a data set, or of one of its parts `train`, `validation` and `test`.

    An item is a dict:

    - `image`: float32, for CT in HU. A picture is [channels][rows][columns], and a stack
      [channels][slices][rows][columns]. Channels are colours, or volumes such as echoes.
    - `affine`: [4][4], from the axes after the first to millimetres in RAS. It is NaN for a
      picture, and for a stack without a true affine.
    - `label`: the place of the target's value in `classes`, or -1 if the case has none. If any case
      has several values, each label is a float32 vector of zeros and ones; that of a case without
      a value is all -1, because nothing is known about it. If some diagnoses of a case stay at
      its site, it has -1 in place of each 0. Mask these entries in the loss.
    - `id`: the id of the series.

    No item is skipped. One that is erased or withheld after the set was opened raises
    `sfmedir.CaseDropped`; open the set again to go on without it.
    """

    def __init__(self, reader: Reader, cases: Sequence[Json], transform: Transform | None):
        self._reader, self._cases = reader, cases
        self.transform = transform
        self._ahead = _Ahead()

    def __repr__(self) -> str:
        return f"<Dataset {self._reader.reference}, {len(self):,} cases, digest {self.digest[:12]}>"

    def __getstate__(self) -> dict[str, Any]:
        return self.__dict__ | {"_ahead": None}

    def __setstate__(self, state: dict[str, Any]) -> None:
        self.__dict__.update(state, _ahead=_Ahead())

    def __deepcopy__(self, _: Any) -> "Dataset":
        """Nothing in a set changes, and its client cannot be copied."""
        return Dataset(self._reader, self._cases, self.transform)

    @property
    def name(self) -> str:
        return str(self._reader.about["name"])

    @property
    def version(self) -> int:
        return int(self._reader.about["version"])

    @property
    def digest(self) -> str:
        """The SHA-256 to cite. It covers the files, labels, persons and parts of the whole set."""
        return str(self._reader.about["digest"])

    @property
    def citation(self) -> str:
        """The name, the version and the digest, and that of the rest if cases have dropped out."""
        about = self._reader.about
        rest = f"; without {self.dropped} cases, SHA-256 {about['present_digest']}"
        text = f"{self._reader.reference}, frozen on {about['frozen_at'][:10]}"
        return f"{text}, SHA-256 {self.digest}{rest if self.dropped else ''}"

    @property
    def dropped(self) -> int:
        """The number of frozen cases that the whole set lacked when it was opened."""
        return int(self._reader.about["dropped"])

    @property
    def classes(self) -> list[str]:
        """The values of the target by their labels; "" if the set has no such case now."""
        return list(self._reader.about["classes"])

    @property
    def card(self) -> Card:
        return Card(self._reader.about)

    @property
    def cases(self) -> pd.DataFrame:
        """A row for each item, with a column for each frozen label."""
        rows = []
        for case in self._cases:
            own = {key: case[key] if key != "label" else self._label(case) for key in COLUMNS}
            labels = case["labels"].items()
            rows.append(own | {f"label_{key}" if key in own else key: text for key, text in labels})
        return pd.DataFrame(rows) if rows else pd.DataFrame(columns=COLUMNS)

    @property
    def train(self) -> "Dataset":
        return self.part("train")

    @property
    def validation(self) -> "Dataset":
        return self.part("validation")

    @property
    def test(self) -> "Dataset":
        return self.part("test")

    def part(self, name: str, transform: Transform | None = None) -> "Dataset":
        """One part of the split, with its own transform or that of the set."""
        if name not in PARTS:
            raise ValueError(f"a part is one of {', '.join(PARTS)}, not {name!r}")
        cases = [case for case in self._cases if case["split"] == name]
        return Dataset(self._reader, cases, transform or self.transform)

    def files(self, index: int) -> list[bytes]:
        """The frozen files of an item, byte for byte."""
        return self._reader.files(self._cases[index])

    def __len__(self) -> int:
        return len(self._cases)

    def __getitem__(self, index: Any) -> Any:
        if isinstance(index, slice):
            return Dataset(self._reader, self._cases[index], self.transform)
        return self.__getitems__([index])[0]

    def __getitems__(self, indices: Sequence[int]) -> list[Any]:
        """PyTorch asks for a batch at once, so its cases share their requests."""
        places = [range(len(self))[operator.index(index)] for index in indices]
        cases = [self._cases[place] for place in places]
        loaded = self._ahead.take(places) or self._reader.load(cases)
        # The confirmation comes last, so it also covers what was loaded earlier.
        self._reader.confirm(cases)
        if (following := self._ahead.following(places)) and following[-1] < len(self):
            wanted = [self._cases[place] for place in following]
            self._ahead.start(following, lambda: self._reader.load(wanted))
        return [self._item(case, arrays) for case, arrays in zip(cases, loaded, strict=True)]

    def __iter__(self) -> Iterator[Any]:
        largest = max((case["slices"] for case in self._cases), default=1)
        step = max(1, AHEAD_SLICES // largest)
        for start in range(0, len(self), step):
            yield from self.__getitems__(range(start, min(start + step, len(self))))

    def _label(self, case: Json) -> Any:
        if not self._reader.about["multilabel"]:
            return case["classes"][0] if case["classes"] else -1
        rest = 0 if case["classes"] and not case.get("lacks_targets") else -1
        vector = np.full(len(self._reader.about["classes"]), rest, np.float32)
        vector[case["classes"]] = 1
        return vector

    def _item(self, case: Json, arrays: Arrays) -> Any:
        image, affine = arrays
        item = {"image": image, "affine": affine, "label": self._label(case), "id": case["id"]}
        return self.transform(item) if self.transform else item


class _Ahead:
    """Loads the next batch in a thread, if the batches so far were evenly spaced.

    That holds for a loop, and for each worker of a DataLoader that does not shuffle. One that
    shuffles asks its workers ahead by itself.
    """

    def __init__(self) -> None:
        self._process = os.getpid()
        self._starts: list[int] = []
        self._pending: dict[tuple[int, ...], Future[list[Arrays]]] = {}

    def take(self, places: list[int]) -> list[Arrays] | None:
        # The threads of a parent do not exist in its forked child.
        if self._process != os.getpid():
            self._process, self._starts, self._pending = os.getpid(), [], {}
        future = self._pending.pop(tuple(places), None)
        self._pending = {}
        # After a failure the caller tries again, and gets the present error.
        return None if future is None or future.exception() else future.result()

    def following(self, places: list[int]) -> list[int]:
        if not places or places != list(range(places[0], places[0] + len(places))):
            return []
        starts = self._starts = [*self._starts[-2:], places[0]]
        if len(starts) < 3 or not 0 < starts[2] - starts[1] == starts[1] - starts[0]:
            return []
        return [place + starts[2] - starts[1] for place in places]

    def start(self, places: list[int], load: Callable[[], list[Arrays]]) -> None:
        pool = ThreadPoolExecutor(1)
        self._pending = {tuple(places): pool.submit(load)}
        pool.shutdown(wait=False)

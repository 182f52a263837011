"""Finds the items of a long job, splits them, and shows the progress."""

import os
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from tqdm.auto import tqdm

Place = str | os.PathLike


def files_in(place: Place) -> list[Path]:
    """The file, or the files in the folder without hidden ones. Follows links."""
    top = Path(place)
    if top.is_file():
        return [top]
    if not top.is_dir():
        raise FileNotFoundError(f"there is no file or folder {top}")
    return list(_walk(top, set()))


def _walk(path: Path, seen: set[Path]) -> Iterator[Path]:
    """Raises OSError for a folder that cannot be read, and for a link without a target."""
    real = Path(os.path.realpath(path, strict=True))
    if real in seen:
        return
    seen.add(real)
    if path.is_file():
        yield path
    elif path.is_dir():
        for child in sorted(path.iterdir()):
            if not child.name.startswith("."):
                yield from _walk(child, seen)


def in_batches(
        items: list[Any], count: int, limit: int = 0, size_of: Callable = lambda _: 0,
) -> list[list[Any]]:
    batches: list[list[Any]] = []
    size = 0
    for item in items:
        size += size_of(item)
        if not batches or len(batches[-1]) >= count or size > limit:
            batches.append([])
            size = size_of(item)
        batches[-1].append(item)
    return batches


def in_parallel(work: Callable, items: list[Any], at_once: int) -> Iterator[Any]:
    """Yields each item with its result, in order. After an error no further item starts."""
    pool = ThreadPoolExecutor(at_once)
    try:
        yield from zip(items, pool.map(work, items))
    finally:
        pool.shutdown(cancel_futures=True)


def progress(total: int, name: str, unit: str, items: Iterable[Any] | None = None) -> tqdm:
    return tqdm(items, total=total, desc=name, unit=f" {unit}", delay=1, disable=None)

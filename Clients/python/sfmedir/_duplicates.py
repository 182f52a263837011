"""Finds copies of pictures. Features propose pairs, and the pixels decide.

Features alone would not do: different patients with the same examination have very similar ones.
"""

import functools
import io
import warnings
from collections.abc import Callable, Iterator

import numpy as np
import pandas as pd
from PIL import Image

COLUMNS = ["id", "other_id", "correlation", "same_patient", "patient_id", "other_patient_id",
           "file_id", "frame", "other_file_id", "other_frame"]
EMBEDDING_VALUES = 768
# Each feature proposes so many other series for a series.
NEIGHBOURS = 4
PREVIEW_SIDE, SIDE = 128, 64
# The shares of a picture's sides that a copy may lack at each edge.
MARGINS = [0, 0.01, 0.02, 0.03, 0.04, 0.05, 0.06, 0.07, 0.08, 0.09, 0.1]
# A Gaussian filter of two pixels, as a matrix.
BLUR = np.exp(-np.subtract.outer(range(SIDE), range(SIDE)) ** 2 / 8)
BLUR /= BLUR.sum(axis=1, keepdims=True)
TAPER = np.sqrt(np.outer(np.hanning(SIDE), np.hanning(SIDE)))


def embeddings(table: pd.DataFrame, slices: bool) -> pd.DataFrame:
    """The unit vectors of a table of features: for each slice, or else for each series."""
    rows = [row if len(row) else np.full(EMBEDDING_VALUES, np.nan) for row in table.embedding]
    index = pd.MultiIndex.from_frame(table[["id", "file_id", "frame"]])
    vectors = pd.DataFrame(unit(np.reshape(rows, (-1, EMBEDDING_VALUES))), index)
    made = table[table.encoder != ""]
    encoders = dict(zip(made.id, made.encoder))
    if not slices:
        # While a series is embedded anew, its slices can have two encoders.
        own = (table.encoder == table.id.map(encoders)) | (table.encoder == "")
        means = vectors[own.to_numpy()].groupby("id", sort=False).mean()
        vectors = pd.DataFrame(unit(means.to_numpy()), means.index)
    if made.encoder.nunique() > 1:
        warnings.warn("these vectors come from several encoders; compare only those of one, see "
                      "attrs['encoders']", stacklevel=3)
    vectors.attrs["encoders"] = encoders
    return vectors


def candidates(slices: pd.DataFrame) -> list[tuple[int, int]]:
    """Pairs of rows from different series. The rows of a series must follow each other."""
    pairs = {
        (min(pair), max(pair)) for feature in ["descriptor", "embedding"]
        for pair in _nearest(slices[slices[feature].map(len) > 0], feature)}
    return sorted(pairs)


def _nearest(slices: pd.DataFrame, feature: str) -> Iterator[tuple[int, int]]:
    if slices.empty:
        return
    vectors = unit(np.stack(slices[feature]))
    starts = np.flatnonzero(slices.id != slices.id.shift())
    spans = [slice(*ends) for ends in zip(starts, [*starts[1:], len(slices)])]
    for own in spans:
        cosines = vectors[own] @ vectors.T
        best = np.maximum.reduceat(cosines.max(axis=0), starts)
        for other in [spans[at] for at in np.argsort(-best)[:NEIGHBOURS + 1] if spans[at] != own]:
            row, column = np.unravel_index(cosines[:, other].argmax(), cosines[:, other].shape)
            yield slices.index[own.start + row], slices.index[other.start + column]


def confirmed(
        slices: pd.DataFrame, pairs: list[tuple[int, int]], preview: Callable[[int], bytes],
        least: float,
) -> pd.DataFrame:
    """The best pair of slices for each pair of series that reaches this correlation."""
    views = functools.lru_cache(500)(lambda at: _views(preview(at)))
    rows = []
    for first, second in pairs:
        one, other = slices.loc[first], slices.loc[second]
        correlation = max(
            (views(first) @ views(second)[0]).max(), (views(second) @ views(first)[0]).max())
        if correlation >= least:
            rows.append([
                one.id, other.id, round(float(correlation), 3), one.patient_id == other.patient_id,
                one.patient_id, other.patient_id, one.file_id, one.frame, other.file_id,
                other.frame])
    table = pd.DataFrame(rows, columns=COLUMNS).astype({"same_patient": bool})
    table = table.sort_values("correlation", ascending=False)
    return table.drop_duplicates(["id", "other_id"], ignore_index=True)


def _views(jpeg: bytes) -> np.ndarray:
    """The details of the picture, and of its cut and mirrored forms: [views][SIDE * SIDE]."""
    picture = Image.open(io.BytesIO(jpeg)).convert("L")
    views = []
    for margin in MARGINS:
        box = np.outer([margin, 1 - margin], picture.size).ravel()
        small = picture.resize((SIDE, SIDE), Image.Resampling.BICUBIC, tuple(box))
        details = np.float32(small) - BLUR @ np.float32(small) @ BLUR.T
        # Strong edges and the rim, such as the circle of a camera, must not decide.
        details *= TAPER / np.sqrt(BLUR @ details ** 2 @ BLUR.T + 1)
        views += [details.ravel(), details[:, ::-1].ravel()]
    return unit(np.array(views))


def unit(rows: np.ndarray) -> np.ndarray:
    rows = rows.astype(np.float32)
    return rows / np.maximum(np.linalg.norm(rows, axis=-1, keepdims=True), 1e-9)

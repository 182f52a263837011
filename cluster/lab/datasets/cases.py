"""Small archives for the checks of data sets."""

import hashlib
import itertools
from typing import Any

import numpy as np
import pandas as pd
import pydicom

import sfmedir
from cluster.lab.dicom.objects import tiny_series
from cluster.lab.dicom.sites import Sites

Series = list[pydicom.Dataset]


def store(sites: Sites, count: int, first: int = 0, slices: int = 3) -> list[Series]:
    """Stores a series for each of so many patients. Every second one has a cyst."""
    made = [
        tiny_series(slices, PatientName=f"Example{number}^Erika", PixelSpacing=[1, 2])
        for number in range(first, first + count)
    ]
    # Noise makes sure that no picture is a near copy of another.
    random = np.random.default_rng(first)
    for one in itertools.chain(*made):
        one.PixelData = random.integers(0, 2000, (16, 16), np.uint16).tobytes()
    sites.upload([one for series in made for one in series])
    labels = {
        "uid": [series[0].SeriesInstanceUID for series in made],
        "diagnosis": [("cyst", "normal")[number % 2] for number in range(count)],
    }
    sites.python.label(pd.DataFrame(labels))
    return made


def id_of(sites: Sites, series: Series, level: str = "id") -> str:
    return str(sites.python.cases(uid=series[0].SeriesInstanceUID)[level][0])


def contents(data: sfmedir.Dataset) -> dict[str, Any]:
    """All that a set gives, by the ids of its cases."""
    found = {}
    for index, (row, item) in enumerate(zip(data.cases.to_dict("records"), data, strict=True)):
        digests = [hashlib.sha256(file).hexdigest() for file in data.files(index)]
        found[row["id"]] = (row, digests, item["image"].tobytes(), item["label"])
    return found

"""Synthetic chest CT with reports: some patients have an effusion that the pictures show."""

from pathlib import Path

import numpy as np
import pydicom
from pydicom.dataset import FileMetaDataset
from pydicom.uid import CTImageStorage, ExplicitVRLittleEndian

SIDE = 96
EFFUSION = "The heart is normal. There is a moderate left pleural effusion."
NORMAL = "The heart is normal. There is no pleural effusion."


def has_effusion(patient: int) -> bool:
    return patient % 3 == 0


def is_portable(patient: int) -> bool:
    """Half of the patients are of a scanner with more noise."""
    return patient % 2 == 0


def write_chest(folder: Path, patient: int, series: int = 1) -> Path:
    random = np.random.default_rng([patient, series])
    y, x = np.meshgrid(np.linspace(-1, 1, SIDE), np.linspace(-1, 1, SIDE), indexing="ij")
    body, lung = random.uniform(0.75, 0.9), random.uniform(0.05, 0.075)
    units = np.where(x**2 + (1.3 * y) ** 2 < body, 40, -1000)
    is_lung = (abs(x) - 0.42) ** 2 + (0.6 * y) ** 2 < lung
    is_fluid = (x > 0) & (y > random.uniform(0.05, 0.2)) & has_effusion(patient)
    units[is_lung & ~is_fluid] = -820
    units[x**2 + (y - 0.45) ** 2 < random.uniform(0.008, 0.016)] = 900
    units += random.integers(0, 90 if is_portable(patient) else 30, x.shape)
    scan = pydicom.Dataset()
    scan.file_meta = FileMetaDataset()
    scan.file_meta.TransferSyntaxUID = ExplicitVRLittleEndian
    values = {
        "SOPClassUID": CTImageStorage,
        "SOPInstanceUID": f"2.25.3{series}{patient}",
        "SeriesInstanceUID": f"2.25.2{series}{patient}",
        "StudyInstanceUID": f"2.25.1{patient}",
        "PatientID": f"CT-{patient}",
        "AccessionNumber": f"A{patient}",
        "StudyDate": "20200304",
        "Modality": "CT",
        "BodyPartExamined": "CHEST",
        "StationName": "PORTABLE" if is_portable(patient) else "FIXED",
        "ImageOrientationPatient": [1, 0, 0, 0, 1, 0],
        "ImagePositionPatient": [0, 0, 0],
        "RescaleIntercept": -1024,
        "RescaleSlope": 1,
        "Rows": SIDE,
        "Columns": SIDE,
        "SamplesPerPixel": 1,
        "PhotometricInterpretation": "MONOCHROME2",
        "BitsAllocated": 16,
        "BitsStored": 12,
        "HighBit": 11,
        "PixelRepresentation": 0,
        "PixelData": (units + 1024).astype("<u2").tobytes(),
    }
    for keyword, value in values.items():
        setattr(scan, keyword, value)
    path = folder / f"{patient}-{series}.dcm"
    scan.save_as(path, enforce_file_format=True)
    return path

"""Synthetic and real DICOM objects."""

import copy
import gzip
import io
import itertools
import random

import numpy as np
import pydicom
from pydicom import uid

_numbers = itertools.count(1)


def picture(side=64):
    """Another one at each call, with 12 bits."""
    chance = np.random.default_rng(next(_numbers))
    y, x = np.mgrid[-1:1:side * 1j, -1:1:side * 1j]
    values = 1000 * (x ** 2 + y ** 2 < 0.8) + chance.integers(0, 60, x.shape)
    for across, down, radius, level in chance.uniform(-0.6, 0.6, (5, 4)):
        values += int(600 + 900 * level) * ((x - across) ** 2 + (y - down) ** 2 < radius ** 2 / 4)
    return values.clip(0, 4095).astype("<u2")


def attributes(**values):
    made = pydicom.Dataset()
    made.update(values)
    return made


def patient():
    """The attributes of a new patient with one study and one series."""
    return {"PatientID": f"P{next(_numbers)}-{uid.generate_uid()[-6:]}",
            "StudyInstanceUID": uid.generate_uid(), "SeriesInstanceUID": uid.generate_uid()}


def scan(pixels=None, syntax=uid.ExplicitVRLittleEndian, **values):
    """A CT of the abdomen. Pixels with three dimensions are frames."""
    made = attributes(
        SOPClassUID=uid.CTImageStorage, Modality="CT", BodyPartExamined="ABDOMEN",
        ImageType=["ORIGINAL", "PRIMARY", "AXIAL"], StudyDate="20260301", InstanceNumber=1,
        PatientName="Example^Erika", **patient())
    made.set_pixel_data(picture() if pixels is None else pixels, "MONOCHROME2", 12)
    if syntax.is_compressed:
        made.compress(syntax)
    elif not syntax.is_little_endian:
        made.PixelData = made.pixel_array.astype(">u2").tobytes()
    made.file_meta.TransferSyntaxUID = syntax
    made.update(values)
    return made


def tiny_series(slices, **values):
    """The slices of a new patient, with 16 by 16 pixels."""
    same = patient() | {"ImageOrientationPatient": [1, 0, 0, 0, 1, 0]} | values
    return [scan(picture(16), InstanceNumber=number, ImagePositionPatient=[0, 0, number], **same)
            for number in range(1, slices + 1)]


def document(class_uid, **values):
    made = attributes(SOPClassUID=class_uid, SOPInstanceUID=uid.generate_uid(), **patient())
    made.file_meta = pydicom.FileMetaDataset()
    made.file_meta.TransferSyntaxUID = uid.ExplicitVRLittleEndian
    made.update(values)
    return made


def changed(original, **values):
    made = copy.deepcopy(original)
    made.update(values)
    return made


def encoded(content):
    if isinstance(content, bytes):
        return content
    file = io.BytesIO()
    content.file_meta.MediaStorageSOPClassUID = content.SOPClassUID
    content.file_meta.MediaStorageSOPInstanceUID = content.SOPInstanceUID
    pydicom.dcmwrite(file, content, enforce_file_format=True)
    return file.getvalue()


def decoded(file):
    return pydicom.dcmread(io.BytesIO(file))


def depth_of(one):
    """The position of a slice along its normal."""
    cosines = np.array(one.ImageOrientationPatient, float)
    return round(np.cross(cosines[:3], cosines[3:]) @ np.array(one.ImagePositionPatient, float), 2)


def exported_files(folder):
    """The bytes of the DICOM files that a scanner has exported, shuffled."""
    files = [gzip.decompress(path.read_bytes()) if path.suffix == ".gz" else path.read_bytes()
             for path in sorted(folder.rglob("*"))
             if path.is_file() and path.name not in ("DICOMDIR", "DIRFILE")]
    files = [file for file in files if file[128:132] == b"DICM"]
    random.Random(1).shuffle(files)
    return files

"""Makes new series from the slices of a real one."""

import os
import pathlib
import struct

import pydicom

from cluster.lab.harness import Failure


def real(folder):
    """Returns the paths of the folder's largest series, in the order of their instance numbers."""
    series = {}
    for path in sorted(filter(pathlib.Path.is_file, pathlib.Path(folder).iterdir())):
        if pydicom.misc.is_dicom(path):
            head = pydicom.dcmread(path, stop_before_pixels=True)
            if "Rows" in head and not head.file_meta.TransferSyntaxUID.is_compressed:
                series.setdefault(head.SeriesInstanceUID, []).append((head.InstanceNumber, path))
    if not series:
        raise Failure(f"{folder} has no uncompressed slices")
    return [path for _, path in sorted(max(series.values(), key=len))]


def whole(sources):
    """Public series have slices that are cut off. Returns the others."""
    size = max(path.stat().st_size for path in sources)
    return [path for path in sources if path.stat().st_size > 0.99 * size]


def _of_new_patient(slices):
    study, series = pydicom.uid.generate_uid(), pydicom.uid.generate_uid()
    for number, one in enumerate(slices, 1):
        one.PatientID, one.StudyInstanceUID, one.SeriesInstanceUID = study[-12:], study, series
        one.SOPInstanceUID = one.file_meta.MediaStorageSOPInstanceUID = pydicom.uid.generate_uid()
        one.InstanceNumber = number
        yield one


def write(sources, folder, count=300, random_pixels=False):
    """Writes axial slices of 1 mm, and repeats the sources as needed. Returns the paths."""
    folder.mkdir()
    read = (pydicom.dcmread(sources[number % len(sources)]) for number in range(count))
    for one in _of_new_patient(read):
        one.ImageOrientationPatient = [1, 0, 0, 0, 1, 0]
        one.ImagePositionPatient = [0, 0, int(one.InstanceNumber)]
        if random_pixels:
            one.PixelData = os.urandom(len(one.PixelData))
        one.save_as(folder / f"{int(one.InstanceNumber):04}.dcm")
    return sorted(folder.iterdir())


def study_of(path):
    return pydicom.dcmread(path, stop_before_pixels=True).StudyInstanceUID


def write_frames(sources, path, size):
    """Writes one object of nearly `size` bytes, below 4 GiB. Returns the number of its frames."""
    [one] = _of_new_patient([pydicom.dcmread(sources[0])])
    frames = [pydicom.dcmread(source).PixelData for source in sources]
    # Public series have slices that are cut off.
    frames = [frame for frame in frames if len(frame) == len(frames[0])]
    one.NumberOfFrames = count = min(size, 2**32 - 2) // len(frames[0])
    del one[0x7FE0_0000:]
    one.file_meta.TransferSyntaxUID = pydicom.uid.ExplicitVRLittleEndian
    one.save_as(path, enforce_file_format=True)
    with path.open("ab") as file:
        file.write(struct.pack("<HH2sHI", 0x7FE0, 0x10, b"OW", 0, count * len(frames[0])))
        for number in range(count):
            file.write(frames[number % len(frames)])
    return count

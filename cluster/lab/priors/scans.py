"""Real volumes, and DICOM series that are resampled from them or copy their slices.

All points are DICOM's patient coordinates in millimetres: left, back, head.
"""

import dataclasses
from pathlib import Path
from typing import Any

import nibabel
import numpy as np
import pydicom
from numpy.typing import NDArray
from pydicom import uid

from cluster.lab.dicom.objects import scan

CLASSES = {
    "CT": uid.CTImageStorage,
    "MR": uid.MRImageStorage,
    "PT": uid.PositronEmissionTomographyImageStorage,
}
SIDE = 256
BALL = (110, 130, 190)
Array = NDArray[Any]


@dataclasses.dataclass
class Volume:
    """`affine` takes (column, row, slice, 1) to a point. CT has Hounsfield units plus 1024."""

    values: Array
    affine: Array
    modality: str

    @property
    def steps(self) -> Array:
        return np.asarray(np.linalg.norm(self.affine[:3, :3], axis=0))

    @property
    def length(self) -> float:
        return float(self.steps[2] * len(self.values))

    def centre(self, share: float) -> Array:
        """The middle of the slice at this share of the length."""
        slices, rows, columns = self.values.shape
        return np.asarray(self.affine[:3] @ [columns / 2, rows / 2, share * (slices - 1), 1])

    def cut(self, start: float, end: float) -> "Volume":
        first, last = (round(share * len(self.values)) for share in (start, end))
        affine = self.affine.copy()
        affine[:3, 3] += first * affine[:3, 2]
        return Volume(self.values[first:last], affine, self.modality)


def phantom(seed: int = 1) -> Volume:
    """A CT of a trunk of 300 mm with random organs, and a dense ball of 12 mm at `BALL`."""
    chance = np.random.default_rng(seed)
    steps = np.array([2.0, 2.0, 2.0])
    z, y, x = np.ogrid[0:300:2, 0:320:2, 0:320:2]
    is_body = ((x - 160) / 130) ** 2 + ((y - 160) / 100) ** 2 + 0 * z < 1
    values = np.full(is_body.shape, 1000, "f4")
    for _ in range(70):
        across, down, up = chance.uniform([50, 80, 0], [270, 240, 300])
        a, b, c = chance.uniform(12, 45, 3)
        is_organ = ((x - across) / a) ** 2 + ((y - down) / b) ** 2 + ((z - up) / c) ** 2 < 1
        values[is_organ] = chance.choice([200, 900, 1060, 1130, 1250])
    values[(x - BALL[0]) ** 2 + (y - BALL[1]) ** 2 + (z - BALL[2]) ** 2 < 36] = 1500
    return Volume(values * is_body, np.diag([*steps, 1]), "CT")


def from_dicom(folder: Path) -> Volume:
    """Reads the largest series of a folder, without slices that are cut off."""
    series: dict[str, list[pydicom.Dataset]] = {}
    for path in sorted(folder.iterdir()):
        if path.is_file() and path.suffix != ".md":
            file = pydicom.dcmread(path, force=True)
            series.setdefault(file.get("SeriesInstanceUID"), []).append(file)
    slices = max(series.values(), key=len)
    right, down = np.array(slices[0].ImageOrientationPatient, float).reshape(2, 3)
    normal = np.cross(right, down)
    slices.sort(key=lambda one: normal @ np.array(one.ImagePositionPatient, float))
    planes = []
    for one in slices:
        try:
            planes.append(pydicom.pixels.apply_rescale(one.pixel_array, one).astype("f4"))
        except (ValueError, AttributeError):
            planes.append(planes[-1] if planes else np.zeros((one.Rows, one.Columns), "f4"))
    first, last = (np.array(one.ImagePositionPatient, float) for one in (slices[0], slices[-1]))
    rows, columns = map(float, slices[0].PixelSpacing)
    affine = np.eye(4)
    step = (last - first) / (len(slices) - 1)
    affine[:3] = np.stack([right * columns, down * rows, step, first], axis=1)
    return _stored(np.stack(planes), affine, slices[0].Modality)


def from_nifti(path: Path) -> Volume:
    image: Any = nibabel.load(path)
    # Scanners have the patient's left at the right, and the front at the top.
    wanted = nibabel.orientations.axcodes2ornt("LPS")
    image = image.as_reoriented(
        nibabel.orientations.ornt_transform(nibabel.io_orientation(image.affine), wanted)
    )
    affine = np.diag([-1, -1, 1, 1]) @ image.affine
    return _stored(np.asarray(image.dataobj, "f4").T, affine, "MR")


def from_meta_image(path: Path) -> Volume:
    header, _, body = path.read_bytes().partition(b"ElementDataFile = LOCAL\n")
    fields = dict(line.split(" = ") for line in header.decode().splitlines())
    size, steps, origin = (
        np.array(fields[name].split(), float) for name in ("DimSize", "ElementSpacing", "Offset")
    )
    affine = np.diag([*steps, 1])
    affine[:3, 3] = origin
    values = np.frombuffer(body, "<i2").reshape(size[::-1].astype(int))
    return _stored(values.astype("f4"), affine, "CT")


def _stored(values: Array, affine: Array, modality: str) -> Volume:
    if modality == "CT":
        values = values + (1024 if values.min() < -500 else 0)
    else:
        values = values * (4095 / values.max())
    return Volume(values.clip(0, 4095), affine, modality)


def rescanned(
    volume: Volume, chance: np.random.Generator, share: tuple[float, float] = (0, 1)
) -> tuple[Volume, Array]:
    """Returns a part of the volume as another visit would show it, and the map back.

    The visit has another thickness, field of view, origin and noise. The patient is turned by up
    to 6 degrees and tilted by up to 4, is up to 3 % longer, and lies prone or feet first in half
    of the visits.
    """
    thickness = max(chance.choice([2.0, 3.0, 5.0, 7.5]), volume.steps[2])
    count = max(2, int((share[1] - share[0]) * volume.length / thickness))
    axes = volume.affine[:3, :3] / volume.steps
    width = volume.steps[0] * volume.values.shape[2] * chance.uniform(0.85, 1.15)
    flips = [[1, 1, 1], [1, 1, 1], [-1, -1, 1], [-1, 1, -1]][chance.integers(4)]
    grid = np.eye(4)
    grid[:3, :3] = axes * flips * [width / SIDE, width / SIDE, thickness]
    origin = chance.uniform(-300, 300, 3)
    grid[:3, 3] = origin - grid[:3, :3] @ [SIDE / 2, SIDE / 2, (count - 1) / 2]
    turn = rotation(2, chance.uniform(-6, 6)) @ rotation(0, chance.uniform(-4, 4))
    to_source = np.eye(4)
    to_source[:3, :3] = axes @ turn @ np.diag([1, 1, chance.uniform(0.97, 1.03)]) @ axes.T
    middle = volume.centre(sum(share) / 2) + axes[:, :2] @ chance.uniform(-0.04, 0.04, 2) * width
    to_source[:3, 3] = middle - to_source[:3, :3] @ origin
    values = _sampled(volume, np.linalg.inv(volume.affine) @ to_source @ grid, count)
    noise = chance.uniform(0, 15) * chance.standard_normal(values.shape, "f4")
    values = (values + noise * (volume.modality != "PT")).clip(0, 4095)
    return Volume(values, grid, volume.modality), to_source


def rotation(axis: int, degrees: float) -> Array:
    one, other = [at for at in range(3) if at != axis]
    cosine, sine = np.cos(np.radians(degrees)), np.sin(np.radians(degrees))
    matrix = np.eye(3)
    matrix[[one, one, other, other], [one, other, one, other]] = cosine, -sine, sine, cosine
    return matrix


def _sampled(volume: Volume, to_index: Array, count: int) -> Array:
    """Each pixel is the mean of the nearest voxels at three depths of its slice."""
    rows, columns = np.mgrid[:SIDE, :SIDE].astype("f4")
    flat = [to_index[axis, 0] * columns + to_index[axis, 1] * rows for axis in range(3)]
    slices, height, width = volume.values.shape
    values = np.zeros((count, SIDE, SIDE), "f4")
    for number in range(count):
        for depth in (number - 1 / 3, number, number + 1 / 3):
            x, y, z = (
                (flat[axis] + (to_index[axis, 2] * depth + to_index[axis, 3] + 0.5)).astype("i4")
                for axis in range(3)
            )
            inside = (x >= 0) & (x < width) & (y >= 0) & (y < height)
            found = volume.values[
                z.clip(0, slices - 1), y.clip(0, height - 1), x.clip(0, width - 1)
            ]
            values[number] += found * inside / 3
    return values


def series(volume: Volume, **values: Any) -> list[pydicom.Dataset]:
    """The slices of a new study as DICOM objects."""
    axes = volume.affine[:3, :3] / volume.steps
    same: dict[str, Any] = {
        "SOPClassUID": CLASSES[volume.modality],
        "Modality": volume.modality,
        "StudyInstanceUID": uid.generate_uid(),
        "SeriesInstanceUID": uid.generate_uid(),
        "FrameOfReferenceUID": uid.generate_uid(),
        "ImageOrientationPatient": np.round(axes[:, :2].T.flatten(), 6).tolist(),
        "PixelSpacing": np.round(volume.steps[1::-1], 5).tolist(),
        "SliceThickness": round(float(volume.steps[2]), 3),
    }
    if volume.modality == "CT":
        same |= {"RescaleSlope": 1, "RescaleIntercept": -1024, "RescaleType": "HU"}
        same |= {"WindowCenter": 40, "WindowWidth": 400}
    return [
        scan(
            np.ascontiguousarray(plane, "<u2"),
            InstanceNumber=number + 1,
            ImagePositionPatient=np.round((volume.affine @ [0, 0, number, 1])[:3], 3).tolist(),
            **same | values,
        )
        for number, plane in enumerate(volume.values)
    ]


def level(volume: Volume, point: Array) -> float:
    """The level of a point, as the API states those of the volume's slices."""
    normal = np.cross(volume.affine[:3, 0], volume.affine[:3, 1])
    normal *= np.sign(normal[np.abs(normal).argmax()]) / np.linalg.norm(normal)
    return float(normal @ point[:3])


def itk_transform(path: Path) -> Array:
    """The matrix of an affine transform of ITK. It takes fixed points to moving ones."""
    fields = dict(line.split(": ") for line in path.read_text().splitlines() if ": " in line)
    numbers, centre = (
        np.array(fields[name].split(), float) for name in ("Parameters", "FixedParameters")
    )
    matrix = np.eye(4)
    matrix[:3, :3] = numbers[:9].reshape(3, 3)
    matrix[:3, 3] = numbers[9:] + centre - matrix[:3, :3] @ centre
    return matrix


def brain_visit(folder: Path, study: int, sequence: str) -> tuple[Volume, Array]:
    """A scan of the Ljubljana data set, and the map from its patient's common space to it."""
    matrix = itk_transform(folder / f"study{study}_FLAIR_to_common_space.txt")
    if sequence != "FLAIR":
        matrix = itk_transform(folder / f"study{study}_{sequence}_intrastudy_to_FLAIR.txt") @ matrix
    return from_nifti(folder / f"study{study}_{sequence}.nii.gz"), matrix

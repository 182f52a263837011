"""Stacks the frames of a series, and finds their place in the patient (DICOM PS3.3 C.7.6.2)."""

import dataclasses
import gzip
import io
import os
import warnings
from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

import nibabel
import numpy as np
import pydicom

# The largest distance in millimetres between a voxel and its place by the affine.
TOLERANCE = 0.1
LPS_TO_RAS = np.diag([-1.0, -1, 1, 1])


@dataclasses.dataclass(frozen=True, eq=False, repr=False)
class Volume:
    """`values` is float32, for CT in HU: [columns][rows][slices], as in NIfTI. Repeated positions,
    such as times or echoes, add a fourth axis in the order of the files' numbers.

    `affine` is [4][4], and maps an index to millimetres in RAS. A tilt shears it. If no affine
    is true for all slices, it is None, and `problem` says why. `positions` has the first voxel of
    each slice in RAS, [slices][3], so that you can resample a series with gaps.
    """

    values: np.ndarray
    affine: np.ndarray | None
    positions: np.ndarray | None = None
    problem: str = ""

    def __repr__(self) -> str:
        if self.affine is None:
            return f"<Volume {self.values.shape} without an affine: {self.problem}>"
        sizes = " x ".join(f"{size:.3g}" for size in nibabel.affines.voxel_sizes(self.affine))
        return f"<Volume {self.values.shape}, voxels of {sizes} mm>"

    def to_nifti(self, path: str | os.PathLike | None = None) -> nibabel.Nifti1Image:
        """Returns the image, and saves it to `path`. Raises ValueError without an affine."""
        if self.affine is None:
            raise ValueError(f"NIfTI would state false millimetres: {self.problem}")
        image = nibabel.Nifti1Image(self.values, self.affine)
        image.header.set_xyzt_units("mm")
        image.set_sform(self.affine, "scanner")
        # A quaternion cannot describe a tilt.
        errors = np.linalg.norm((image.get_qform() - self.affine)[:3, :3], axis=0)
        if errors @ np.atleast_3d(self.values).shape[:3] < TOLERANCE:
            image.set_qform(self.affine, "scanner")
        if path is not None:
            nibabel.save(image, path)
        return image


class Plane(NamedTuple):
    """`values` is [columns][rows]. `steps` lead to the next column and row: [2][3], in LPS.

    The values still need their `slope` and `intercept`.
    """

    values: np.ndarray
    position: np.ndarray | None = None
    steps: np.ndarray | None = None
    thickness: float = 0
    slope: float = 1
    intercept: float = 0

    def unplaced(self) -> "Plane":
        return self._replace(position=None, steps=None)


def of_nifti(file: bytes) -> Volume:
    plain = gzip.decompress(file) if file[:2] == b"\x1f\x8b" else file
    image = (nibabel.Nifti2Image if plain[4:7] == b"n+2" else nibabel.Nifti1Image).from_bytes(plain)
    values = image.get_fdata(dtype=np.float32)
    if not (image.header["sform_code"] or image.header["qform_code"]):
        return Volume(values, None, problem="the file states no position")
    unit = {"meter": 1000, "micron": 0.001}.get(image.header.get_xyzt_units()[0], 1)
    return Volume(values, np.diag([unit, unit, unit, 1]) @ image.affine)


def of_dicom(files: Iterable[bytes]) -> Volume:
    """Takes uncompressed files. Raises ValueError for colour, or for frames of several sizes."""
    scans = (pydicom.dcmread(io.BytesIO(file), force=True) for file in files)
    parts = [(_numbers([scan], "InstanceNumber", 1), list(_planes(scan))) for scan in scans]
    parts.sort(key=lambda part: 0 if part[0] is None else part[0][0])
    planes = [plane for _, some in parts for plane in some]
    if len({plane.values.shape for plane in planes}) != 1:
        raise ValueError("the frames of this series differ in size; read each with pixels()")
    first = planes[0]
    if any(plane.position is None or plane.steps is None for plane in planes):
        return _unplaced(planes, "not each frame has its own position, orientation and spacing")
    if any(_drift(plane, first) > TOLERANCE for plane in planes):
        return _unplaced(planes, "the slices differ in orientation or spacing")
    normal = np.cross(*first.steps)
    normal /= np.linalg.norm(normal)
    slices = _by_position(planes, normal)
    if len({len(repeats) for repeats in slices}) > 1:
        ordered = [plane for repeats in slices for plane in repeats]
        return _unplaced(ordered, "some positions have more frames than others")
    return _placed(slices, normal)


def _drift(plane: Plane, first: Plane) -> float:
    """How far the other steps move the last voxel, at most."""
    return float(np.linalg.norm(plane.steps - first.steps, axis=1) @ first.values.shape)


def _unplaced(planes: list[Plane], problem: str) -> Volume:
    return Volume(_stacked(planes), None, problem=problem)


def _stacked(planes: list[Plane]) -> np.ndarray:
    """Returns [columns][rows][planes]. The memory has the order of the files, which is NIfTI's too,
    so each value is converted and written once."""
    stack = np.empty((*planes[0].values.shape, len(planes)), np.float32, order="F")
    for at, plane in enumerate(planes):
        is_exact = plane.slope == 1 and plane.intercept % 1 == 0 and abs(plane.intercept) < 2 ** 23
        if is_exact and plane.values.itemsize <= 2:
            np.add(plane.values, np.float32(plane.intercept), out=stack[..., at], dtype=np.float32)
        else:
            stack[..., at] = plane.values.astype(np.float64) * plane.slope + plane.intercept
    return stack


def _by_position(planes: list[Plane], normal: np.ndarray) -> list[list[Plane]]:
    depths = np.array([plane.position @ normal for plane in planes])
    order = np.argsort(depths)
    # Slices of small animals may be closer to each other than the tolerance.
    nearest = min(TOLERANCE, np.linalg.norm(planes[0].steps[0]) / 10)
    groups = np.split(order, np.flatnonzero(np.diff(depths[order]) > nearest) + 1)
    return [[planes[at] for at in sorted(group)] for group in groups]


def _placed(slices: list[list[Plane]], normal: np.ndarray) -> Volume:
    first = slices[0][0]
    values = _stacked([plane for repeat in zip(*slices) for plane in repeat])
    values = values.reshape((*first.values.shape, len(slices), -1), order="F")
    values = values if values.shape[3] > 1 else values[..., 0]
    stated = np.array([[plane.position for plane in repeats] for repeats in slices])
    positions = stated[:, 0] @ LPS_TO_RAS[:3, :3]
    if len(slices) == 1 and first.thickness <= 0:
        return Volume(values, None, positions, "the only slice states no thickness")
    span = stated[-1, 0] - first.position
    step = span / (len(slices) - 1) if len(slices) > 1 else normal * first.thickness
    even = first.position + np.arange(len(slices))[:, None, None] * step
    error = np.linalg.norm(stated - even, axis=2).max()
    if error > min(TOLERANCE, np.linalg.norm(step) / 5):
        problem = f"the slices have gaps or uneven steps; one is {error:.2f} mm off"
        return Volume(values, None, positions, problem)
    affine = nibabel.affines.from_matvec(np.column_stack([*first.steps, step]), first.position)
    return Volume(values, LPS_TO_RAS @ affine, positions)


def _planes(scan: pydicom.Dataset) -> Iterator[Plane]:
    if not str(scan.get("PhotometricInterpretation", "MONO")).startswith("MONO"):
        raise ValueError("this series has colour; read its frames with pixels()")
    if "TransferSyntaxUID" not in scan.file_meta:
        scan.file_meta.TransferSyntaxUID = pydicom.uid.ImplicitVRLittleEndian
    if "MOSAIC" in (scan.get("ImageType") or []):
        yield from _tiles(scan)
        return
    frames = pydicom.pixels.pixel_array(scan).reshape(-1, scan.Rows, scan.Columns)
    own_groups = list(scan.get("PerFrameFunctionalGroupsSequence") or [])
    shared_groups = list(scan.get("SharedFunctionalGroupsSequence") or [])
    offsets = _numbers([scan], "GridFrameOffsetVector", len(frames))
    for number, frame in enumerate(frames):
        # The frame's own attributes come first. Private groups repeat some with other meanings.
        sets = [
            element.value[0] for group in own_groups[number:number + 1] + shared_groups
            for element in group if element.VR == "SQ" and element.value and not element.is_private
        ] + [scan]
        plane = _plane(frame, sets)
        if own_groups or len(frames) == 1:
            yield plane
        elif offsets is not None and plane.position is not None:
            # PS3.3 C.8.8.3.2: the offsets of a dose grid are relative, or absolute for axial ones.
            normal = np.cross(*plane.steps)
            shift = normal / np.linalg.norm(normal) * (offsets[number] - offsets[0])
            yield plane._replace(position=plane.position + shift)
        else:
            # The position is that of the first frame only.
            yield plane.unplaced()


def _plane(frame: np.ndarray, sets: list[pydicom.Dataset]) -> Plane:
    scale = next((one for one in sets if _numbers([one], "RescaleSlope", 1) is not None), sets[-1])
    plane = Plane(frame.T)
    if "DoseGridScaling" in sets[-1] or "ModalityLUTSequence" in scale:
        values = pydicom.pixels.apply_rescale(frame, scale) * sets[-1].get("DoseGridScaling", 1)
        plane = Plane(values.T)
    elif "RescaleSlope" in scale and "RescaleIntercept" in scale:
        plane = Plane(frame.T, slope=float(scale.RescaleSlope),
                      intercept=float(scale.RescaleIntercept))
    spacing = _numbers(sets, "PixelSpacing", 2)
    cosines = _numbers(sets, "ImageOrientationPatient", 6)
    # A screen shot may keep the spacing of the picture that it shows at another scale.
    is_capture = f"{sets[-1].get('SOPClassUID')}.".startswith("1.2.840.10008.5.1.4.1.1.7.")
    if is_capture or spacing is None or cosines is None or min(spacing) <= 0:
        return plane
    axes = cosines.reshape(2, 3)
    if np.abs(axes @ axes.T - np.eye(2)).max() > 0.01:
        return plane
    thickness = _numbers(sets, "SliceThickness", 1)
    return plane._replace(
        position=_numbers(sets, "ImagePositionPatient", 3), steps=axes * spacing[::-1, None],
        thickness=0 if thickness is None else thickness[0])


def _tiles(scan: pydicom.Dataset) -> Iterator[Plane]:
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        from nibabel.nicom import dicomwrappers
    mosaic = dicomwrappers.wrapper_from_data(scan)
    if not mosaic.is_mosaic:
        # Without Siemens' header, only the number of the slices is known.
        count = int(scan.get("ImagesInAcquisition") or 1)
        side = int(np.ceil(np.sqrt(count)))
        whole = _plane(scan.pixel_array, [scan]).unplaced()
        tiles = [tile for row in np.hsplit(whole.values, side) for tile in np.vsplit(row, side)]
        yield from [whole._replace(values=tile) for tile in tiles[:count]]
        return
    affine = mosaic.affine[:3]
    for number, tile in enumerate(mosaic.get_data().astype(np.float32).T):
        yield Plane(tile, affine @ [0, 0, number, 1], affine[:, [1, 0]].T)


def _numbers(sets: list[Any], keyword: str, count: int) -> np.ndarray | None:
    """The first value of an attribute in these data sets, if it is valid."""
    try:
        value = next((one.get(keyword) for one in sets if keyword in one), None)
        numbers = np.array(value, float).reshape(count)
    except (TypeError, ValueError):
        return None
    return numbers if np.isfinite(numbers).all() else None

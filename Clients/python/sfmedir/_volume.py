"""The voxels of a series, with their place in the patient."""

import dataclasses
import gzip
import os

import nibabel
import numpy as np
import pandas as pd

# The largest distance in millimetres between a voxel and its place by the affine.
TOLERANCE = 0.1
CHANNELS = ["red", "green", "blue"]


@dataclasses.dataclass(frozen=True, eq=False, repr=False)
class Volume:
    """`values` is float32, for CT in HU: [columns][rows][slices], as in NIfTI. Repeated positions,
    such as times or echoes, add a fourth axis. `volumes` has a row for each of its entries, with
    what the files state: echo_time, b_value, temporal_position, part, unit and others. Colour has
    an entry for each `channel`.

    `affine` is [4][4], and maps an index to millimetres in RAS. A tilt shears it. If no affine
    is true for all slices, it is None, and `problem` says why. `positions` has the first voxel of
    each slice in RAS, [slices][3], and `plane_steps` leads to the next column and row, [2][3].
    `remarks` names all that is left out, such as localizers and copies.
    """

    values: np.ndarray
    affine: np.ndarray | None
    positions: np.ndarray | None = None
    problem: str = ""
    plane_steps: np.ndarray | None = None
    volumes: pd.DataFrame | None = None
    remarks: tuple[str, ...] = ()

    def __repr__(self) -> str:
        if self.affine is None:
            return f"<Volume {self.values.shape} without an affine: {self.problem}>"
        sizes = " x ".join(f"{size:.3g}" for size in nibabel.affines.voxel_sizes(self.affine))
        return f"<Volume {self.values.shape}, voxels of {sizes} mm>"

    def evenly_spaced(self) -> "Volume":
        """Interpolates uneven slices linearly to their smallest step, which gives them an affine.

        Raises ValueError unless the slices lie on one line.
        """
        if self.affine is not None:
            return self
        if self.positions is None or len(self.positions) < 2:
            raise ValueError(f"the slices cannot be resampled: {self.problem}")
        offsets = self.positions - self.positions[0]
        direction = offsets[-1] / np.linalg.norm(offsets[-1])
        depths = offsets @ direction
        step = np.diff(depths).min()
        aside = np.linalg.norm(offsets - np.outer(depths, direction), axis=1).max()
        if aside > TOLERANCE or step * 20 * len(depths) < depths[-1]:
            raise ValueError("the slices do not lie on one line, or two have nearly one position")
        even = np.arange(int(depths[-1] / step + 1e-3) + 1) * step
        values = np.empty((*self.values.shape[:2], len(even), *self.values.shape[3:]), "f4", "F")
        for at, place in enumerate(np.interp(even, depths, range(len(depths)))):
            below = min(int(place), len(depths) - 2)
            share = place - below
            values[:, :, at] = (
                (1 - share) * self.values[:, :, below] + share * self.values[:, :, below + 1])
        return dataclasses.replace(
            self, values=values, positions=self.positions[0] + np.outer(even, direction),
            affine=affine_of([*self.plane_steps, direction * step], self.positions[0]), problem="")

    def to_nifti(self, path: str | os.PathLike | None = None) -> nibabel.Nifti1Image:
        """Returns the image, and saves it to `path`. Raises ValueError without an affine."""
        if self.affine is None:
            advice = "; evenly_spaced() interpolates them" if "uneven" in self.problem else ""
            raise ValueError(f"NIfTI would state false millimetres: {self.problem}{advice}")
        values = self.values
        if self.volumes is not None and "channel" in self.volumes and values.max() < 256:
            colours = [values[..., at::3].round().astype("u1") for at in range(3)]
            values = np.rec.fromarrays(colours, names="R,G,B").view([(one, "u1") for one in "RGB"])
            values = np.asarray(values if values.shape[3] > 1 else values[..., 0])
        image = nibabel.Nifti1Image(values, self.affine)
        image.header.set_xyzt_units("mm")
        image.set_sform(self.affine, "scanner")
        # A quaternion cannot describe a tilt.
        errors = np.linalg.norm((image.get_qform() - self.affine)[:3, :3], axis=0)
        if errors @ np.atleast_3d(self.values).shape[:3] < TOLERANCE:
            image.set_qform(self.affine, "scanner")
        if path is not None:
            nibabel.save(image, path)
        return image


def affine_of(steps: np.ndarray, first: np.ndarray) -> np.ndarray:
    return nibabel.affines.from_matvec(np.transpose(steps), first)


def of_nifti(file: bytes) -> Volume:
    plain = gzip.decompress(file) if file[:2] == b"\x1f\x8b" else file
    image = (nibabel.Nifti2Image if plain[4:7] == b"n+2" else nibabel.Nifti1Image).from_bytes(plain)
    values = image.get_fdata(dtype=np.float32)
    if not (image.header["sform_code"] or image.header["qform_code"]):
        return Volume(values, None, problem="the file states no position")
    unit = {"meter": 1000, "micron": 0.001}.get(image.header.get_xyzt_units()[0], 1)
    return Volume(values, np.diag([unit, unit, unit, 1]) @ image.affine)

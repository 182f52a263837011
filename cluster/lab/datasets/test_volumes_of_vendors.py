"""Compares the volumes of whole exports of scanners with those of dcm2niix."""

import collections
import io
import itertools
import warnings

import nibabel
import numpy as np
import pandas as pd
import pydicom
import pytest

from cluster.lab.dicom.objects import exported_files
from cluster.lab.harness import ROOT, run


def volumes_of(image):
    """[volumes][x][y][z] in the order of RAS. A colour is a volume."""
    values = np.asanyarray(nibabel.as_closest_canonical(image).dataobj)
    if values.dtype.names:
        values = np.stack([values[name] for name in "RGB"], axis=-1)
    return np.moveaxis(values.astype("f4").reshape(*values.shape[:3], -1), 3, 0)


def matches(ours, theirs):
    """For each of their volumes, the index of ours that has its values, or None."""
    tolerance = 1e-6 * abs(theirs).max()
    found = []
    for volume in theirs:
        equal = (
            at
            for at, own in enumerate(ours)
            if at not in found
            and own.shape == volume.shape
            and all(abs(own[::step] - volume[::step]).max() <= tolerance for step in (17, 1))
        )
        found.append(next(equal, None))
    return found


def displacement(ours, theirs):
    """The largest distance between the places of a voxel, in millimetres."""
    ours, theirs = (nibabel.as_closest_canonical(image) for image in (ours, theirs))
    corners = np.array([*itertools.product(*[(0, side - 1) for side in ours.shape[:3]], [1])])
    return np.linalg.norm(corners @ (ours.affine - theirs.affine).T, axis=1).max()


def misplacement(volume, folder):
    """The largest distance between a position that a file states and the nearest slice."""
    places = volume.positions
    if volume.affine is not None:
        indices = [(0, 0, at) for at in range(volume.values.shape[2])]
        places = nibabel.affines.apply_affine(volume.affine, indices)
    stated = [
        np.float64(element.value) * [-1, -1, 1]
        for path in folder.glob("*.dcm")
        for element in pydicom.dcmread(path, stop_before_pixels=True).iterall()
        if element.keyword == "ImagePositionPatient"
    ]
    return max(np.linalg.norm(places - position, axis=1).min() for position in stated)


def compare(db, folder):
    """Returns the kind of a series, whether its values equal dcm2niix's, and the error in mm."""
    series = db.upload(folder).series_id[0]
    with warnings.catch_warnings(action="ignore"):
        volume = db.volume(series)
    # The classic and the enhanced export of a series can have the same UID.
    db.remove(series)
    # -p n applies the standard's rescaling also to files of Philips.
    run("dcm2niix", "-p", "n", "-b", "n", "-f", "peer", folder)
    paths = [
        path
        for path in sorted(folder.glob("*.nii"))
        if not any(copy in path.name for copy in ("_Tilt", "_Eq", "_ROI"))
    ]
    # dcm2niix writes a diffusion series twice if it has a derived volume.
    peers = [nibabel.load(path) for path in [one for one in paths if "_ADC" in one.name] or paths]
    if volume.positions is None:
        assert all(peer.shape[2] == 1 for peer in peers), volume.problem
        return "screen shots", None, None
    image = volume.evenly_spaced().to_nifti()
    if volume.affine is None:
        image = nibabel.Nifti1Image(volume.values, image.affine)
    ours = volumes_of(image)
    order = matches(ours, np.concatenate([volumes_of(peer) for peer in peers]))
    # dcm2niix writes echoes and phases to files of their own, whose names give no order.
    is_equal = None not in order and (sorted(order) if peers[1:] else order) == [*range(len(ours))]
    if volume.affine is None or image.header["qform_code"] == 0:
        # The affine of dcm2niix has no tilt and only even steps, so the files decide.
        kind = "uneven" if volume.affine is None else "tilted"
        return kind, is_equal, misplacement(volume, folder)
    return "regular", is_equal, max(displacement(image, peer) for peer in peers)


@pytest.mark.timeout(3600)
def test_volumes_equal_those_of_dcm2niix(lab, options, new_hospital):
    source = options.vendors or pytest.skip("needs whole series: set ARGUMENTS=--vendors=FOLDER")
    run(ROOT / "cluster/install-dependencies.sh", "dcm2niix", seconds=600)
    db = new_hospital().db
    folders = collections.defaultdict(lab.folder)
    for file in exported_files(source):
        tags = ["Manufacturer", "SeriesInstanceUID", "SOPClassUID", "SOPInstanceUID", "PixelData"]
        scan = pydicom.dcmread(io.BytesIO(file), specific_tags=tags)
        if "PixelData" in scan:
            maker = (scan.get("Manufacturer") or "none").upper().replace("_", " ").split()[0]
            key = maker, scan.SeriesInstanceUID, scan.SOPClassUID
            # Some public sets have the same file.
            (folders[key] / f"{scan.SOPInstanceUID}.dcm").write_bytes(file)
    rows = []
    for (maker, series, _), folder in sorted(folders.items()):
        rows.append([maker, *compare(db, folder)])
        print(" ", series, *rows[-1], flush=True)
    table = pd.DataFrame(rows, columns=["maker", "kind", "equal", "mm"])
    totals = {"series": ("kind", "size"), "equal": ("equal", "sum"), "mm": ("mm", "max")}
    print(table.groupby(["kind", "maker"]).agg(**totals).to_string())
    placed = table[table.kind != "screen shots"]
    assert len(placed) >= max(10, 0.9 * len(table)) and placed.maker.nunique() >= 3
    assert placed.equal.all() and placed.mm.max() <= 0.1

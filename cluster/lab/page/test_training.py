"""Volumes, embeddings and duplicates in Python."""

import contextlib
import itertools

import httpx
import nibabel
import numpy as np
import pandas as pd
import pydicom
import pytest
from PIL import Image, ImageOps

from cluster.lab.page.hospital import write_ct


@pytest.mark.short
@pytest.mark.parametrize("patient, places, spacing, problem", [
    (420, [(0, 0), (0, 2), (0, 4)], [2, 0.5], ""), (421, [(0, 0), (1, 2), (2, 4)], [2, 0.5], ""),
    (422, [(0, 0), (0, 2), (0, 6)], [2, 0.5], "gaps"), (423, [(0, 0), (0, 2)], None, "spacing"),
], ids=["even", "tilt", "gap", "no spacing"])
def test_an_affine_is_true_or_absent(hospital, patient, places, spacing, problem):
    paths = [write_ct(hospital.folder / f"volume/{at}.dcm", patient, 9 - at, side=32,
                      ImagePositionPatient=[7, *place], PixelSpacing=spacing)
             for at, place in enumerate(places)]
    stored = hospital.db.upload(paths)
    with pytest.warns(UserWarning, match=problem) if problem else contextlib.nullcontext():
        volume = hospital.db.volume(stored.series_id[0][:12])
    assert list(hospital.db.remove(stored.series_id).files) == [len(places)]
    if problem:
        with pytest.raises(ValueError, match=problem):
            volume.to_nifti()
        return
    image = nibabel.Nifti1Image.from_bytes(volume.to_nifti().to_bytes())
    assert np.array_equal(image.dataobj[..., 2], pydicom.dcmread(paths[2]).pixel_array.T - 1024.0)
    assert np.allclose(image.affine @ [10, 20, 2, 1], [-12, -40 - places[2][0], 4, 1])
    assert image.header["qform_code"] == (places[2][0] == 0)


@pytest.mark.short
def test_a_volume_takes_few_requests_and_only_compressed_files_are_converted(hospital, monkeypatch):
    scans = []
    for number in range(30):
        path = write_ct(hospital.folder / f"few/{number}.dcm", 425, number, side=16,
                        RescaleSlope=[1, 0.3][number % 2])
        scans.append(scan := pydicom.dcmread(path))
        scan.file_meta.TransferSyntaxUID = pydicom.uid.ImplicitVRLittleEndian
        if number == 29:
            scan.compress(pydicom.uid.RLELossless)
        scan.save_as(path)
    stored = hospital.db.upload(hospital.folder / "few")
    asked = []
    send = httpx.Client.send
    monkeypatch.setattr(httpx.Client, "send", lambda client, request, **more: (
        asked.append(request.url.params.get("uncompressed", "")) or send(client, request, **more)))
    volume = hospital.db.volume(stored.series_id[0])
    assert sorted(asked) == ["", "", "false", "true"]
    hospital.db.undo(stored)
    expected = [pydicom.pixels.apply_rescale(scan.pixel_array, scan) for scan in scans]
    assert np.array_equal(volume.values, np.array(expected, np.float32).T)


@pytest.mark.short
def test_a_dose_grid_gets_its_affine_from_its_offsets(hospital):
    stored = hospital.db.upload(write_ct(
        hospital.folder / "dose.dcm", 424, 5, side=64, Rows=32, Columns=32, NumberOfFrames=4,
        GridFrameOffsetVector=[0, 2.5, 5, 7.5]))
    assert np.allclose(hospital.db.volume(stored.series_id[0]).affine[2], [0, 0, 2.5, 5])
    hospital.db.undo(stored)


COPIES = {
    "compressed.jpg": lambda picture: picture,
    "smaller.png": lambda picture: ImageOps.scale(picture, 0.6),
    "brighter.png": lambda picture: picture.point(lambda grey: 255 * (grey / 255) ** 0.7),
    "mirrored.png": ImageOps.mirror,
    "cut.png": lambda picture: ImageOps.crop(picture, picture.width // 18),
}


@pytest.mark.timeout(3600)
def test_planted_copies_are_found(lab, options, encoder, new_hospital):
    """Takes 60 pictures of each data set beside that of --blood, and copies a third of them."""
    data = options.blood or pytest.skip("needs data sets: set ARGUMENTS=--blood=FOLDER")
    hospital = new_hospital("--encoder", encoder)
    folder = lab.folder()
    kinds = itertools.cycle(COPIES)
    planted = set()
    for manifest in sorted(data.parent.glob("*/manifest.csv")):
        rows = pd.read_csv(manifest).sample(frac=1, random_state=2).drop_duplicates("group")
        for number, path in enumerate(rows.path[:60]):
            name = f"{manifest.parent.name}{number}"
            picture = Image.open(manifest.parent / path)
            picture.save(folder / f"{name}.png")
            if number % 3 == 0:
                kind = next(kinds)
                COPIES[kind](picture).save(folder / f"{name}-{kind}", quality=60)
                planted.add((f"{name}-{kind}", f"{name}.png"))
    hospital.cluster.command("upload", folder, "--wait", seconds=3000)
    # Blank slices have no embedding. Their copies count as missed.
    names = hospital.db.cases(searchable=True).set_index("id").file_name
    vectors = hospital.db.embeddings(names.index[::-1])
    assert list(vectors.index) == list(names.index[::-1])
    assert np.allclose(np.linalg.norm(vectors, axis=1), 1, atol=1e-4)
    pairs = hospital.db.duplicates()
    found = {tuple(sorted(names[[row.id, row.other_id]])) for row in pairs.itertuples()}
    print(f"  {len(found & planted)} of {len(planted)} copies among {len(names)} pictures; missed: "
          f"{sorted(planted - found)}; false pairs: {sorted(found - planted)}")
    assert len(found & planted) >= 0.95 * len(planted) and len(found - planted) < len(planted) / 10

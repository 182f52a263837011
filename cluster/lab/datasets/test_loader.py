"""PyTorch and MONAI take a data set as it is. The short checks have neither."""

import contextlib
import json
import subprocess
import sys
import threading
from pathlib import Path

import nibabel
import numpy as np
import pandas as pd
import pytest
from PIL import Image
from pydicom import uid

import sfmedir
from cluster.lab.datasets.cases import id_of, store
from cluster.lab.dicom.objects import attributes, encoded, patient, picture, scan
from cluster.lab.dicom.sites import Sites

PACKAGE = Path(sfmedir.__file__).parents[1]


@pytest.fixture(scope="module")
def archive(shared_lab):
    """The sites, and the values of each series of the set `belly` by its id."""
    sites = Sites(shared_lab)
    made = store(sites, 12)
    sites.python.datasets.freeze("belly", split=(100, 0))
    arrays = [np.float32([[one.pixel_array for one in series]]) for series in made]
    return sites, {id_of(sites, one): array for one, array in zip(made, arrays, strict=True)}


def check_epoch(batches, expected):
    seen = []
    for batch in batches:
        for id, image in zip(batch["id"], batch["image"], strict=True):
            assert np.array_equal(image, expected[id])
            seen.append(id)
    assert sorted(seen) == sorted(expected)


def test_the_package_imports_neither_library():
    code = "import sfmedir, sys; assert not {'torch', 'monai'} & set(sys.modules)"
    subprocess.run([sys.executable, "-c", code], cwd=PACKAGE, check=True, timeout=120)


@pytest.mark.parametrize("start, workers", [("fork", 4), ("spawn", 2)])
def test_workers_get_each_case_once_with_its_own_pixels(archive, lab, start, workers):
    import torch

    sites, expected = archive
    data = sites.python.datasets.open("belly", cache=lab.folder() if start == "spawn" else None)
    # The parent has open connections, and reads ahead.
    assert [data[at]["id"] for at in range(3)] == list(data.cases.id[:3])
    loader = torch.utils.data.DataLoader(
        data.train,
        batch_size=2,
        shuffle=True,
        num_workers=workers,
        multiprocessing_context=start,
        persistent_workers=True,
    )
    for _ in range(2):
        check_epoch(loader, expected)
    assert next(iter(loader))["label"].dtype == torch.int64


def test_monai_caches_and_resamples_the_items(archive):
    import monai

    sites, expected = archive
    data = sites.python.datasets["belly"]
    cached = monai.data.CacheDataset(data, monai.transforms.EnsureTyped("image"), num_workers=3)
    check_epoch(monai.data.DataLoader(cached, batch_size=5, num_workers=2), expected)

    def with_affine(item):
        return item | {"image": monai.data.MetaTensor(item["image"], affine=item["affine"])}

    steps = monai.transforms.Compose([with_affine, monai.transforms.Orientationd("image", "LPS")])
    image = monai.data.Dataset(data, steps)[0]["image"]
    volume = sites.python.volume(data.cases.id[0])
    assert np.array_equal(image[0], volume.values) and np.allclose(image.affine, volume.affine)


def test_an_epoch_survives_the_restart_of_each_server(archive):
    import torch

    sites, expected = archive
    data = sites.python.datasets["belly"]

    def batches():
        for number, batch in enumerate(torch.utils.data.DataLoader(data, num_workers=1)):
            if node := {0: "web-1", 4: "mu-1", 8: "mcs-1"}.get(number):
                sites.cluster.dev("down", "--kill", node)
                restart = threading.Thread(target=sites.cluster.up)
                restart.start()
                restarts.append(restart)
            elif number % 4 == 3:
                restarts[-1].join()
            yield batch

    restarts = []
    check_epoch(batches(), expected)


def test_an_objection_stops_a_loader_and_leaves_its_cache(lab):
    import torch

    sites = Sites(lab)
    made = store(sites, 4)
    gone = id_of(sites, made[1])
    sites.python.datasets.freeze("belly", split=(100, 0))
    data = sites.python.datasets.open("belly", cache=(cache := lab.folder()))
    first = [item["image"] for item in data]
    files = sorted(cache.glob("*/*"))
    assert {path.stat().st_mode & 0o777 for path in files} == {0o600}
    files[0].write_bytes(files[0].read_bytes()[:300])
    assert np.array_equal([item["image"] for item in data], first)
    sites.cluster.command("admin", "study", "withhold", "--patient", made[1][0].PatientID)
    with pytest.raises(sfmedir.CaseDropped, match=gone):
        list(torch.utils.data.DataLoader(data, batch_size=2, num_workers=2))
    assert len(list(cache.glob("*/*"))) == 3


def test_each_format_has_its_values(lab):
    sites = Sites(lab)
    folder = lab.folder()
    random = np.random.default_rng(3)
    colour = random.integers(0, 255, (20, 30, 3), np.uint8)
    deep, packed = picture(32)[:20], picture(32)
    volume = random.normal(size=(8, 9, 10)).astype(np.float32)
    Image.fromarray(colour).save(folder / "colour.png")
    Image.fromarray(deep).save(folder / "deep.png")
    nibabel.save(nibabel.Nifti1Image(volume, np.diag([1.0, 2, 3, 1])), folder / "volume.nii.gz")
    (folder / "packed.dcm").write_bytes(encoded(scan(packed, uid.RLELossless)))
    sonogram = attributes(SOPClassUID=uid.UltrasoundImageStorage, Modality="US", **patient())
    sonogram.set_pixel_data(colour[::-1].copy(), "RGB", 8)
    (folder / "sonogram.dcm").write_bytes(encoded(sonogram))
    expected = {
        "colour.png": colour.transpose(2, 0, 1),
        "deep.png": deep[None],
        "volume.nii.gz": volume.T[None],
        "packed.dcm": packed[None],
        "sonogram.dcm": colour[::-1].transpose(2, 0, 1),
    }
    findings = [["a", "b"], ["b"], [], ["a"], ["c"]]
    sites.python.upload(folder, pd.DataFrame({"path": list(expected), "finding": findings}))
    names = sites.python.cases().set_index("id").file_name
    data = sites.python.datasets.freeze("mixed", target="finding", split=(100, 0))
    assert data.classes == ["a", "b", "c"] and len(data) == 5
    for item in data:
        name = names[item["id"]]
        assert np.array_equal(item["image"], expected[name]) and item["image"].dtype == np.float32
        stated = findings[list(expected).index(name)]
        assert list(item["label"]) == [value in stated if stated else -1 for value in data.classes]
        assert np.isnan(item["affine"]).all() != (name == "volume.nii.gz")
    sites.cluster.command("dataset", "get", "mixed", "-o", (fetched := lab.folder()))
    endings = sorted("".join(path.suffixes) for path in fetched.glob("train/*/*"))
    assert endings == [".dcm", ".dcm", ".nii.gz", ".png", ".png"]


def test_the_notebook_trains_a_model_on_a_frozen_set(lab, monkeypatch):
    sites = Sites(lab)
    folder, seen = lab.folder(), {}
    for name, count, seed in [("archive", 120, 1), ("queries", 4, 2)]:
        words = ["--archive", "--out", folder / name, "--count", count, "--seed", seed]
        sites.cluster.sfmedir("dev", "phantom", *words)
    for name, value in zip(["SFMEDIR_URL", "SFMEDIR_TOKEN"], sites.home, strict=True):
        monkeypatch.setenv(name, value)
    with contextlib.chdir(folder):
        for cell in json.loads((PACKAGE / "tour.ipynb").read_text())["cells"]:
            if cell["cell_type"] == "code":
                exec("".join(cell["source"]), seen)
    data = seen["data"]
    assert not set(data.train.cases.person) & set(seen["results"].person)
    # Chance is a quarter.
    assert len(seen["results"]) >= 30 and seen["accuracy"] >= 0.6

"""How much text and how many heads are found in real pictures, and what that costs.

DATA is a folder with:
  archive   DICOM files with manifest.csv (path, group, modality, region). The method was tuned on
            the patients with even numbers, so only the others are used.
  any other folders with chest X-rays of ChestX-ray8 (448 pixels) and of the GitHub repository
            ieee8023/covid-chestxray-dataset. labels.csv names them by their SHA-256.

The labels are model-labelled, from contact sheets, before the detector saw the pictures. `text`
means three letters or digits in a row. Pictures in doubt have no label. The method was tuned on
other patients. 92a03c0e0111b154 was labelled again after the detector had found its small text.
"""

import csv
import hashlib
import random
import re
from collections import Counter
from pathlib import Path

import numpy as np
import pydicom
import pytest
from PIL import Image

from cluster.lab.harness import run, wait_for
from cluster.lab.pixels.pictures import KINDS, decoded, dicom, encoded, stamped

pytestmark = pytest.mark.timeout(7200)


def share(name, hits):
    print(f"{name}: {sum(hits)} of {len(hits)}")
    return sum(hits) / len(hits)


def is_noticed(copy, original):
    if isinstance(copy, str):
        return copy == "text"
    return not np.array_equal(decoded(copy), decoded(original))


def is_legible(stamp, pixels, folder):
    """Whether Tesseract reads a word of the name, in the place and the direction of its letters."""
    rows, columns = np.nonzero(stamp.letters)
    part = pixels[
        max(0, rows.min() - 24) : rows.max() + 24, max(0, columns.min() - 24) : columns.max() + 24
    ]
    values = part.astype(float) - part.min()
    grey = Image.fromarray((255 - 255 * values / max(values.max(), 1)).astype("u1"))
    large = grey.resize((3 * grey.width, 3 * grey.height), Image.Resampling.BICUBIC)
    large.rotate(-stamp.angle, expand=True, fillcolor=255).save(folder / "part.png")
    done = run(
        "tesseract", folder / "part.png", "-", "--psm", 11, environment={"OMP_THREAD_LIMIT": "1"}
    )
    words = re.findall(r"[A-Z]{3,}|\d{4}", stamp.text.upper())
    # Tesseract invents words in noise, and three letters occur within them by chance.
    read = done.stdout.upper()
    return any(re.search(word if len(word) > 3 else rf"\b{word}\b", read) for word in words)


def test_text_in_real_pictures_is_found(site, data):
    table = csv.DictReader((Path(__file__).parent / "labels.csv").open())
    labels = {row["sha256"]: row["label"] for row in table}
    files = {}
    for path in data.rglob("*.[jJpP][pPnN]*[gG]"):
        digest = hashlib.sha256(content := path.read_bytes()).hexdigest()[:16]
        if digest in labels:
            files[f"{labels[digest]}-{digest}{path.suffix}"] = content
    assert len(files) == len(labels), "DATA lacks some pictures of labels.csv"
    copies = site.leaving(files)
    print("held back:", Counter(copy for copy in copies.values() if isinstance(copy, str)))
    noticed = {name: is_noticed(copy, files[name]) for name, copy in copies.items()}
    print("wrong:", [name for name, hit in noticed.items() if hit != name.startswith("text")])
    found = share("pictures with text", [noticed[name] for name in files if "text" in name])
    alarms = share("false alarms", [noticed[name] for name in files if "none" in name])
    assert found >= 0.97 and alarms <= 0.02


def slices_of(data):
    """The untuned CT, MR and PET slices: their manifest's row, and their values from 0."""
    for row in csv.DictReader((data / "archive/manifest.csv").open()):
        if row["modality"] in ("CT", "MR", "PT") and int(row["group"][-2:]) % 2:
            values = pydicom.dcmread(data / "archive" / row["path"]).pixel_array.astype(int)
            if values.ndim == 2:
                yield row, (values - values.min()).astype("u2")


def test_stamped_names_are_found_and_cannot_be_read(site, data, options, tmp_path):
    clean = [pixels for row, pixels in slices_of(data) if row["region"] == "trunk"]
    choice = random.Random(options.stamps)
    stamps = {
        f"{kind}-{number}.dcm": stamped(choice.choice(clean), kind, choice)
        for kind in KINDS
        for number in range(20)
    }
    pictures = {f"clean-{number}.dcm": pixels for number, pixels in enumerate(clean)}
    pictures |= {name: stamp.pixels for name, stamp in stamps.items()}
    files = {name: encoded(dicom(pixels)) for name, pixels in pictures.items()}
    copies = site.leaving(files)
    print("held back:", Counter(copy for copy in copies.values() if isinstance(copy, str)))
    left = {name: decoded(copies[name]) for name in stamps if isinstance(copies[name], bytes)}
    painted = {
        name: (pixels != stamps[name].pixels)[stamps[name].letters] for name, pixels in left.items()
    }
    for kind in KINDS:
        share(kind, [part.mean() > 0.5 for name, part in painted.items() if kind in name])
    found = share("names found", [part.mean() > 0.5 for part in painted.values()])
    flat = [len(np.unique(pixels[stamps[name].letters])) == 1 for name, pixels in left.items()]
    share("names painted to the last pixel", flat)
    noticed = [is_noticed(copies[name], files[name]) for name in files if "clean" in name]
    alarms = share("false alarms", noticed)
    sample = list(stamps.values())[::4]
    control = [is_legible(stamp, stamp.pixels, tmp_path) for stamp in sample]
    legible = [is_legible(stamps[name], pixels, tmp_path) for name, pixels in left.items()]
    assert share("Tesseract reads names in originals", control) > 0
    assert share("Tesseract reads names in copies", legible) == 0
    assert found >= 0.99 and alarms <= 0.02


def test_real_heads_stay_and_trunks_leave(site, data):
    """Each series calls itself an abdomen."""
    series = {}
    for row, _ in slices_of(data):
        file = pydicom.dcmread(data / "archive" / row["path"])
        file.BodyPartExamined = file.StudyDescription = file.SeriesDescription = "ABDOMEN"
        key = (row["region"] != "trunk", file.SeriesInstanceUID)
        series.setdefault(key, {})[f"{file.SOPInstanceUID}.dcm"] = encoded(file)
    copies = site.leaving({name: file for files in series.values() for name, file in files.items()})
    stays = {key: all(copies[name] == "head" for name in files) for key, files in series.items()}
    heads = share("series with a head that stay", [stays[key] for key in stays if key[0]])
    trunks = share("series of a trunk that stay", [stays[key] for key in stays if not key[0]])
    assert heads == 1 and trunks <= 0.1


def series_to_check(site):
    return sum(
        line.get("series_to_check", 0) for line in site.cluster.command("status", check=False)
    )


def test_a_whole_ct_is_checked_for_twice_the_cost_of_storing_it(new_site, encoder, options):
    if not options.series:
        pytest.skip("needs a CT: set SERIES")
    slices = [pydicom.dcmread(path) for path in sorted(options.series.glob("*.dcm"))]
    for data in slices:
        data.BodyPartExamined = "CHEST"
    named = len(slices) // 3
    stamp = stamped(slices[named].pixel_array, "bright", random.Random(4))
    slices[named].PixelData = stamp.pixels.tobytes()
    files = {f"{number:04}.dcm": encoded(data) for number, data in enumerate(slices)}
    # An owner starts the check by itself. So its cost is what a site needs more than one that
    # checks nothing.
    costs = []
    for checks_pixels in (False, True):
        site = new_site("--encoder", encoder, checks_pixels=checks_pixels)
        before = site.cluster.processor_seconds()
        stored = site.upload(files, "--wait")
        wait_for("the check", lambda site=site: not series_to_check(site), seconds=3600, pause=5)
        costs.append(1000 * (site.cluster.processor_seconds() - before) / len(files))
    print(f"ms for a slice: storing {costs[0]:.1f}, the check {costs[1] - costs[0]:.1f}")
    copies = site.export(stored)
    assert [name for name in files if is_noticed(copies[name], files[name])] == [f"{named:04}.dcm"]
    assert len(np.unique(decoded(copies[f"{named:04}.dcm"])[stamp.letters])) == 1
    assert costs[1] - costs[0] <= 2 * costs[0]

"""The figures of data sets in docs/results.md."""

import collections
import itertools
import time

import numpy as np
import pandas as pd
import pydicom
import pytest
from PIL import Image

from cluster.lab.bench.doors.sides import Orthanc
from cluster.lab.bench.series import slices
from cluster.lab.bench.series.master_state import LONG_SECONDS, fill
from cluster.lab.dicom.objects import encoded, scan
from cluster.lab.dicom.sites import Sites
from cluster.lab.dicom.web import library
from cluster.lab.harness import Lab, free_port, timed, wait_for
from cluster.lab.page.test_training import COPIES

SERIES, SLICES, WORKERS = 16, 64, 4


class FromOrthanc:
    """What a researcher would write. The UIDs are known beforehand."""

    def __init__(self, root, uids):
        self.root, self.uids, self.client = root, uids, None

    def __len__(self):
        return len(self.uids)

    def __getitem__(self, index):
        self.client = self.client or library(self.root, "none")
        # Any transfer syntax spares Orthanc a conversion.
        scans = self.client.retrieve_series(*self.uids[index], (("application/dicom", "*"),))
        scans.sort(key=lambda one: float(one.ImagePositionPatient[2]))
        image = np.float32([[one.pixel_array for one in scans]])
        image *= np.float32(scans[0].RescaleSlope)
        image += np.float32(scans[0].RescaleIntercept)
        return {"image": image}


def epochs(data, count):
    """Returns the slices a second of each epoch, and the sums of the volumes."""
    import torch

    loader = torch.utils.data.DataLoader(
        data, shuffle=True, num_workers=WORKERS, persistent_workers=True
    )
    rates = []
    for _ in range(count):
        start = time.monotonic()
        sums = sorted(batch["image"][..., ::16, ::16].double().sum().item() for batch in loader)
        rates.append(len(data) * SLICES / (time.monotonic() - start))
    return rates, sums


@pytest.mark.timeout(3600)
def test_four_workers_load_faster_than_from_orthanc(lab, options):
    """Only the loader "from the site" has a cache of its own, which serves its second epoch."""
    sources = slices.real(options.series or pytest.skip("needs a CT: set SERIES"))
    sources = [path for path in sources if path.stat().st_size >= 512 * 512 * 2]
    sites = Sites(lab, "--slaves", 5, "--masters", 2, mu="arrival_bytes = 0\n")
    orthanc = Orthanc(lab, free_port())
    uids = []
    for number in range(SERIES):
        folder = lab.folder() / "series"
        paths = slices.write(sources[number * 8 :], folder, SLICES)
        sites.cluster.command("upload", folder)
        for path in paths:
            orthanc.request("POST", "instances", body=path.read_bytes())
        head = pydicom.dcmread(paths[0], stop_before_pixels=True)
        uids.append((head.StudyInstanceUID, head.SeriesInstanceUID))
    sites.cluster.command("dataset", "freeze", "ct")
    rates = collections.defaultdict(list)
    for _ in range(3):
        theirs, expected = epochs(FromOrthanc(orthanc.root, uids), 2)
        rates["Orthanc"].append(theirs)
        sites.cluster.dev("down", "--kill", "mu-1")
        for path in sites.cluster.folder.glob("state/mu-1/cache/*/*"):
            path.unlink()
        sites.cluster.up()
        # The first loader fills the daemon's cache, as an upload does by default.
        for name, cache in [("from the slaves", None), ("from the site", lab.folder())]:
            ours, sums = epochs(sites.python.datasets.open("ct", cache=cache), 2)
            assert sums == expected
            rates[name].append(ours)
        print({name: np.round(found[-1]).tolist() for name, found in rates.items()}, flush=True)
    medians = {name: np.median(found, axis=0) for name, found in rates.items()}
    print(pd.DataFrame(medians, index=["first epoch", "second epoch"]).round())
    assert medians["from the site"][1] >= 2 * medians["Orthanc"][1]
    assert medians["from the site"][0] >= medians["Orthanc"][0]
    assert medians["from the slaves"][0] >= medians["Orthanc"][0]


def seconds_to_freeze(lab, count):
    """The series are those of the catalogue's benchmarks: real records, but no pixels."""
    with Lab(lab.folder()) as own:
        cluster = own.cluster("--masters", 1, "--slaves", 3, "--no-repair", "--no-web")
        (path := own.folder() / "model.dcm").write_bytes(encoded(scan()))
        cluster.command("upload", path)
        fill(cluster, count)
        cluster.up()
        # The owner's jobs would try for ever to read these files, which no slave has.
        cluster.dev("down", "--kill", "mo-1")
        wait_for(
            "the catalogue",
            lambda: not cluster.attempt("ls", "--patient", "unknown")[0],
            seconds=LONG_SECONDS,
        )
        seconds, [card] = timed(cluster.command, "dataset", "freeze", "a", seconds=LONG_SECONDS)
        assert card["frozen_cases"] == count
        reading = timed(cluster.command, "dataset", "show", "a", seconds=LONG_SECONDS)[0]
        print(f"  {count:,} series: {seconds:.1f} s; card {reading:.1f} s")
        return seconds


@pytest.mark.timeout(4 * 3600)
def test_freezing_ten_times_as_many_series_takes_at_most_twelve_times_as_long(lab, options):
    small, large = (seconds_to_freeze(lab, options.frozen // part) for part in (10, 1))
    print(f"  ratio {large / small:.1f}")
    assert large <= 12 * small


@pytest.mark.timeout(3600)
def test_planted_copies_stay_with_their_originals(lab, options, encoder):
    """Takes 60 pictures of each data set beside that of --blood, and copies a third of them."""
    data = options.blood or pytest.skip("needs data sets: set ARGUMENTS=--blood=FOLDER")
    sites = Sites(lab, "--encoder", encoder)
    folder = lab.folder()
    kinds = itertools.cycle(COPIES)
    planted = {}
    for manifest in sorted(data.parent.glob("*/manifest.csv")):
        rows = pd.read_csv(manifest).sample(frac=1, random_state=3).drop_duplicates("group")
        for number, path in enumerate(rows.path[:60]):
            name = f"{manifest.parent.name}{number}"
            (picture := Image.open(manifest.parent / path)).save(folder / f"{name}.png")
            if number % 3 == 0:
                kind = next(kinds)
                COPIES[kind](picture).save(folder / f"{name}-{kind}", quality=60)
                planted[f"{name}-{kind}"] = f"{name}.png"
    sites.cluster.command("upload", folder, "--wait", seconds=3000)
    names = sites.python.cases().set_index("id").file_name
    # Two strangers share their part in all twelve splits once in half a million times.
    parts = collections.defaultdict(list)
    for seed in range(1, 13):
        frozen = sites.python.datasets.freeze(f"s{seed}", split=(34, 33, 33), seed=seed)
        for id, part in zip(frozen.cases.id, frozen.cases.split, strict=True):
            parts[names[id]].append(part)
    missed = [copy for copy, original in planted.items() if parts[copy] != parts[original]]
    joined = frozen.card.about["joined_persons"] - 2 * (len(planted) - len(missed))
    print(f"  {len(planted) - len(missed)} of {len(planted)} copies among {len(names)} pictures")
    print(f"  missed: {missed}; at most {joined} further pictures were joined")
    assert len(missed) <= len(planted) / 10 and frozen.cases.split.value_counts().min() > 0.3 * len(
        names
    )

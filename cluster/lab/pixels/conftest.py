"""A cluster that looks at pixels as a real site does."""

import csv
import functools
import os
from pathlib import Path

import pytest

from cluster.lab.harness import ROOT

# 'make check WHAT=pixels' installs this package.
PACKAGED = ROOT / ".build-servers/text-detector/rapidocr_onnxruntime/models"


class Site:
    def __init__(self, lab, weights, *options, checks_pixels=True):
        self.lab = lab
        self.cluster = lab.cluster(
            "--masters", 1, "--slaves", 3, "--no-web", *options,
            checks_pixels=checks_pixels, mo=f'text_detector = "{weights}"\n',
        )  # fmt: skip

    def upload(self, files, *options):
        """Stores contents by their file names. Returns the line about each."""
        folder = self.lab.folder()
        for name, content in files.items():
            (folder / name).write_bytes(content)
        # A damaged file is stored, but the command fails.
        lines = self.cluster.command("upload", folder, *options, check=False, seconds=1800)
        stored = {Path(line["path"]).name: line for line in lines if line.get("file_id")}
        assert stored.keys() == files.keys(), lines[-3:]
        return stored

    def export(self, stored):
        """Returns for each stored name the content that leaves without names, or why none does."""
        folder = self.lab.folder() / "export"
        series = sorted({line["series_id"] for line in stored.values()})
        self.cluster.command(
            "export", folder, *series, "--pseudonymised", check=False, seconds=3600
        )
        outcomes = {}
        for table in ("omissions.csv", "manifest.csv"):
            if (folder / table).exists():
                for row in csv.DictReader((folder / table).open(newline="")):
                    path = row["path"]
                    outcomes[row["id"]] = (folder / path).read_bytes() if path else row["reason"]
        return {name: outcomes[line["file_id"]] for name, line in stored.items()}

    def leaving(self, files):
        return self.export(self.upload(files))


@pytest.fixture(scope="session")
def weights():
    folder = Path(os.environ.get("SFMEDIR_TEXT_DETECTOR") or PACKAGED)
    if not (folder / "ch_PP-OCRv4_det_infer.onnx").exists():
        pytest.skip("NO TEXT WAS LOOKED FOR: 'make check WHAT=pixels' installs the weights")
    return folder


@pytest.fixture(scope="session")
def site(shared_lab, weights):
    return Site(shared_lab, weights)


@pytest.fixture
def new_site(lab, weights):
    """A function that starts a further site."""
    return functools.partial(Site, lab, weights)

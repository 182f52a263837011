"""Makes a golden archive with real daemons (Tests/Golden/README.md).

    python -m cluster.lab.archive.make_golden NEW_FOLDER

Keys and ids are random, so each run gives other bytes. A committed archive is never made again.
"""

import csv
import hashlib
import io
import itertools
import os
import shutil
import struct
import sys
import tempfile
from pathlib import Path

import nibabel
import numpy as np
from PIL import Image, PngImagePlugin
from pydicom import uid

from cluster.lab.dicom.objects import encoded, picture, scan
from cluster.lab.erasures import NO_DELAY, finish_erasures
from cluster.lab.harness import ROOT, Lab, run, wait_for

# An owner merges the objects of a series after 600 seconds without an upload.
QUIET_SECONDS = 660
WARNING = """
This sheet opens only the synthetic test archive beside it. It protects nothing real.
"""

_chance = np.random.default_rng(1)
_instances = itertools.count(1000)


def dicom(patient, series, pixels=None, number=1, **values):
    """A CT slice of the patient GOLD-`patient`, who has one study."""
    return scan(
        picture(16) if pixels is None else pixels, PatientID=f"GOLD-{patient}",
        PatientName=f"Phantom^Number{patient}", PatientBirthDate="19500102",
        StudyInstanceUID=f"2.25.{patient}", SeriesInstanceUID=f"2.25.{patient}.{series}",
        SOPInstanceUID=f"2.25.{next(_instances)}", InstanceNumber=number,
        ImageOrientationPatient=[1, 0, 0, 0, 1, 0], ImagePositionPatient=[0, 0, number], **values)


def slices(name, patient, series, count):
    return {f"{name}-{number}.dcm": dicom(patient, series, number=number)
            for number in range(1, count + 1)}


def noise(image_format, side, **options):
    """A picture that Zstandard cannot compress."""
    file = io.BytesIO()
    pixels = _chance.integers(0, 256, (side, side), dtype="u1")
    Image.fromarray(pixels).save(file, image_format, **options)
    return file.getvalue()


def other_formats():
    text = PngImagePlugin.PngInfo()
    text.add_text("Comment", "only the own site gets this text")
    volume = np.stack([picture(16) for _ in range(3)], axis=2).astype("<i2")
    ramp = io.BytesIO()
    Image.fromarray(np.arange(48, dtype="u1").repeat(48).reshape(48, 48)).save(ramp, "TIFF")
    return {
        "Übersicht 1.png": noise("PNG", 48, pnginfo=text),
        "photo.jpg": noise("JPEG", 32, comment=b"only the own site gets this comment"),
        # The stripes of these two have the methods 1 and 2. The last byte makes the length odd.
        "ramp.tif": ramp.getvalue(),
        "volume.nii": nibabel.Nifti1Image(volume, np.eye(4)).to_bytes() + b"\7",
    }


def large_files():
    """Files that reach the rarer branches of a reader."""
    # The pixels take two stripes of the cipher, and after compression two stripes of the shadows.
    frames = _chance.integers(1000, 1140, (5, 256, 256), dtype="<u2")
    frames[4] = 1000
    private = dicom(4, 2)
    private.private_block(0x0009, "GOLDEN", create=True).add_new(1, "OB", _chance.bytes(66_000))
    return {
        "frames.dcm": dicom(4, 1, frames, SOPClassUID=uid.EnhancedCTImageStorage),
        "large-remainder.dcm": private,
        "deflated.dcm": dicom(4, 3, syntax=uid.DeflatedExplicitVRLittleEndian),
    }


class Site:
    """Changes a site, and remembers what its export must have."""

    def __init__(self, lab, cluster, name, config=None):
        self.name = name
        self._lab = lab
        self._cluster = cluster
        self._config = config
        self.ids = {}
        # The SHA-256 of each original that a restore must write, by its name.
        self.digests = {}
        self._labels = set()

    def command(self, *words):
        return self._cluster.command(*words, config=self._config)

    def upload(self, files, *options):
        folder = self._lab.folder()
        for name, content in files.items():
            (folder / name).write_bytes(encoded(content))
            self.digests[name] = hashlib.sha256((folder / name).read_bytes()).hexdigest()
        for line in self.command("upload", folder, *options)[:-1]:
            self.ids[Path(line["path"]).name] = line["file_id"]

    def label(self, name, level, *pairs, options=()):
        self.command("label", self.ids[name], "--level", level, *pairs, *options)
        self._labels |= {(level, *pair.split("=", 1)) for pair in pairs}

    def remove(self, name, *options):
        self.command("rm", self.ids[name], *options)
        del self.digests[name]

    def count_objects(self, name):
        """The number of objects in the series of a file."""
        series = next(line["series_id"] for line in self.command("ls", "--files")
                      if line.get("file_id") == self.ids[name])
        return self.command("admin", "why", series)[-1]["objects"]

    def export(self, target):
        """Copies the tables of `export --all`. Returns a line of `sha256sum` for each original."""
        folder = self._lab.folder() / "export"
        self.command("export", folder, "--all")
        (target / self.name).mkdir(parents=True)
        for table in folder.glob("*.csv"):
            shutil.copyfile(table, target / self.name / table.name)
        files = read_table(folder / "manifest.csv")
        assert {row["file_name"]: row["sha256"] for row in files} == self.digests, files
        labels = {(row["level"], row["key"], row["value"].removeprefix("'"))
                  for row in read_table(folder / "labels.csv")}
        # A diagnosis without a source gets this one if it replaces one with a source.
        labels.discard(("series", "diagnosis_source", "correction"))
        assert labels == self._labels, labels ^ self._labels
        return [f"{self.digests[row['file_name']]}  {self.name}/{row['path']}\n" for row in files]


def read_table(path):
    with path.open(encoding="utf-8", newline="") as file:
        return list(csv.DictReader(file))


def add_site(lab, cluster, name):
    owner, _ = lab.add_node(cluster, f"{name}/mo-2", "mo")
    user, _ = lab.add_node(cluster, f"{name}/mu-2", "mu")
    config = cluster.admit(
        f"{name}/nora", "reader,uploader,admin", image_owner=owner, image_user=user,
        image_owner_node=f"{name}/mo-2", image_user_node=f"{name}/mu-2")
    return Site(lab, cluster, name, config)


def write_first_part(main, cluster):
    """Ends with a finished erasure, so the slaves have compacted their segments."""
    main.upload(slices("erased", 1, 1, 3))
    main.upload(slices("removed", 1, 2, 3))
    main.upload(slices("withheld", 2, 1, 1))
    main.upload(other_formats())
    main.upload({"erased-later.png": noise("PNG", 16)})
    main.label("erased-1.dcm", "patient", "smoker=yes")
    main.label("erased-1.dcm", "study", "diagnosis=C22.0", "diagnosis_source=pathology")
    main.label("erased-1.dcm", "series", "finding=nodule", "finding=effusion")
    main.label("erased-3.dcm", "file", "finding=cyst", options=["--frame", 1, "--box", "2,3,8,9"])
    main.label("photo.jpg", "series", "formula==1+1", 'quote=Größe "5 mm", links')
    main.remove("erased-2.dcm", "--erase")
    finish_erasures(cluster)


def write_second_part(main, cluster):
    """Ends with a checkpoint. From here on, the slaves keep what they are told to delete."""
    (cluster.folder / "config/scs.add.toml").unlink()
    cluster.dev("up", "--no-web", "--threshold", 3, "--shadows", 4)
    cluster.wait_until_working()
    main.remove("erased-later.png", "--erase")
    wait_for("the checkpoint of the second erasure",
             lambda: any(line["state"] == "waiting"
                         for line in cluster.command("admin", "erasure")))


def write_third_part(main, cluster, clock):
    """Writes under new keys, after the checkpoint."""
    for kind in ("image", "threshold"):
        cluster.command("admin", "keys", "rotate", kind)
    cluster.command("admin", "collection", "add", "research")
    main.upload(slices("shared", 3, 1, 2), "--collection", "research")
    main.upload(large_files())
    for name, content in slices("merged", 1, 3, 3).items():
        main.upload({name: content})
    main.label("shared-1.dcm", "series", "diagnosis=D18.0")
    main.label("merged-1.dcm", "series", "diagnosis=K76.0")
    main.command("label", main.ids["erased-1.dcm"], "--level", "patient", "smoker=no")
    main.label("erased-1.dcm", "patient", "smoker=yes")
    main.remove("removed-2.dcm")
    main.command("admin", "study", "withhold", "--patient", "GOLD-2")
    main.command("lists", "teaching", "--add", main.ids["merged-2.dcm"], "--label", "fatty liver",
                 "--note", "first line\nsecond line")
    main.command("lists", "teaching", "--add", main.ids["photo.jpg"])
    assert main.count_objects("merged-1.dcm") == 3
    with clock.open("r+b") as file:
        file.write(struct.pack("l", QUIET_SECONDS))
    wait_for("the merge", lambda: main.count_objects("merged-1.dcm") == 1, pause=1)


def write_typed_rows(main):
    """Adds a merged person, a long report, a data set, a rule and a hold."""
    main.upload(slices("person", 8, 1, 1) | slices("alias", 9, 1, 1))
    main.command("patient", "merge", "GOLD-8", "GOLD-9", "--yes")
    main.label("person-1.dcm", "study", "report=" + "No effusion. " * 700 + "A nodule.")
    main.command("dataset", "freeze", "phantoms", main.ids["person-1.dcm"], main.ids["photo.jpg"])
    main.command("admin", "retention", "--set", "general", "--years", 10, "--until-age", 28)
    main.command("admin", "hold", "--patient", "GOLD-8", "--reason", "claim 1")


def make(lab, target):
    library = lab.root / "clock.so"
    clock = lab.root / "clock"
    run("cc", "-shared", "-fPIC", "-o", library, ROOT / "cluster/lab/alerts/past_clock.c")
    clock.write_bytes(struct.pack("l", 0))
    os.environ |= {"LD_PRELOAD": str(library), "CLOCK_SHIFT_FILE": str(clock)}
    cluster = lab.cluster("--slaves", 4, "--masters", 1, "--no-web", "--threshold", 2,
                          "--shadows", 3, "--spare-slaves", 0, scs=NO_DELAY)
    main = Site(lab, cluster, "main")
    write_first_part(main, cluster)
    write_second_part(main, cluster)
    write_third_part(main, cluster, clock)
    write_typed_rows(main)
    north = add_site(lab, cluster, "north")
    north.upload({"north.png": noise("PNG", 16)})
    north.label("north.png", "series", "diagnosis=normal")
    sums = main.export(target / "expected") + north.export(target / "expected")
    (target / "expected/SHA256SUMS").write_text("".join(sorted(sums)), encoding="utf-8")
    cluster.dev("down")
    for slave in cluster.folder.glob("state/scs-*"):
        shutil.copytree(slave / "segments", target / "slaves" / slave.name)
    (target / "sheet.txt").write_text(cluster.sheet.read_text() + WARNING)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    Path(sys.argv[1]).mkdir()
    with tempfile.TemporaryDirectory() as work, Lab(Path(work)) as started:
        make(started, Path(sys.argv[1]))

"""Pseudonymised files mean what their originals mean (docs/formats/pseudonym.md).

--vendors names a folder with series of scanners, for example the folders `In` of the public
repositories dcm_qa_sag, dcm_qa_ge and dcm_qa_philips_dwi of neurolabusc.
"""

import collections
import re

import nibabel
import numpy as np
import pytest
from pydicom import uid

from cluster.lab.dicom.objects import attributes, decoded, exported_files, scan
from cluster.lab.dicom.sites import Sites
from cluster.lab.harness import ROOT, run, wait_for

RULES = "".join(
    f'[[rules]]\nmodality = "{modality}"\ncollection = "research"\n'
    "allow_faces = true\nallow_burnt_in_text = true\n"
    for modality in ("MR", "SM")
)


@pytest.fixture(scope="module")
def admitting(shared_lab):
    made = Sites(shared_lab, mo=RULES)
    made.cluster.command("admin", "collection", "add", "research")
    return made


def pseudonymised(lab, sites, files):
    """Stores the files, and returns what an export without names has of each, or None."""
    ids = sites.upload(files)
    series = {line["series_id"] for line in sites.lines("file", "ls", "--files", ids[0])}
    folder = lab.folder() / "export"

    def export():
        return sites.run("export", folder, *series, "--pseudonymised")[0]

    wait_for("the export", export, until=lambda code: code == 0)
    found = {path.stem: path.read_bytes() for path in folder.rglob("*.dcm")}
    return [found.get(file) for file in ids]


def converted(lab, files):
    """The volumes of dcm2niix, each with its affine, its b values and its vectors."""
    folder = lab.folder()
    for number, file in enumerate(files):
        (folder / f"{number}.dcm").write_bytes(file)
    run("dcm2niix", "-b", "n", "-f", "volume", folder)
    found = {}
    for path in folder.glob("*.nii"):
        image = nibabel.load(path)
        tables = [path.with_suffix(ending) for ending in (".bval", ".bvec")]
        found[path.name] = [image.get_fdata(dtype="f4"), image.affine, image.header.get_zooms()]
        found[path.name] += [np.loadtxt(table) for table in tables if table.exists()]
    return found


@pytest.mark.timeout(2 * 3600)
def test_a_converter_gets_the_same_volumes_b_values_and_vectors(lab, admitting, options):
    folder = options.vendors or pytest.skip("needs real series: set ARGUMENTS=--vendors=FOLDER")
    run(ROOT / "cluster/install-dependencies.sh", "dcm2niix", seconds=600)
    series = collections.defaultdict(list)
    for file in exported_files(folder):
        if "PixelData" in (one := decoded(file)):
            series[one.SeriesInstanceUID].append(file)
    assert series
    differing = []
    for files in series.values():
        shared = pseudonymised(lab, admitting, files)
        before, after = converted(lab, files), converted(lab, filter(None, shared))
        is_same = before and before.keys() == after.keys()
        is_same = is_same and all(
            len(before[name]) == len(after[name])
            and all(map(np.array_equal, before[name], after[name]))
            for name in before
        )
        first = decoded(files[0])
        title = f"{first.Manufacturer}, {first.get('SeriesDescription')}"
        values = sorted({round(b) for one in before.values() if one[3:] for b in one[3].flat})
        shapes = [one[0].shape for one in before.values()]
        print(f"  {title}: {shapes}, b values {values}: {'same' if is_same else 'DIFFERENT'}")
        differing += [] if is_same else [title]
    assert not differing


def test_an_export_keeps_denials_and_the_scanner_but_no_true_date(lab, admitting):
    kept = {
        "SeriesDescription": "THORAX W/O CONTRAST",
        "Manufacturer": "Siemens Healthineers",
        "ManufacturerModelName": "SOMATOM Force",
        "ConvolutionKernel": "Br40d",
    }
    dated = {
        "StudyDate": "20260317",
        "SeriesNumber": 260317,
        "ImageType": ["ORIGINAL", "PRIMARY", "MPR 17-MAR-2026"],
        "ScanOptions": "2026-03-17",
        "ProtocolName": "THORAX 17.3.26",
    }
    [file] = pseudonymised(lab, admitting, [scan(**kept, **dated)])
    assert {name: decoded(file).get(name) for name in kept} == kept
    assert not re.search(rb"(?<!\d)(20)?260317|17-MAR|2026-03-17|17\.3\.26", file)


def test_a_slide_can_be_put_together_from_its_tiles(lab, admitting):
    origin = attributes(XOffsetInSlideCoordinateSystem=20, YOffsetInSlideCoordinateSystem=40)
    layout = {
        "TotalPixelMatrixColumns": 96,
        "TotalPixelMatrixRows": 64,
        "TotalPixelMatrixFocalPlanes": 1,
        "TotalPixelMatrixOriginSequence": [origin],
        "DimensionOrganizationType": "TILED_FULL",
        "ImageOrientationSlide": [0, -1, 0, -1, 0, 0],
        "OpticalPathSequence": [attributes(OpticalPathIdentifier="1")],
    }
    tiles = np.random.default_rng(1).integers(0, 4096, (6, 32, 32), "<u2")
    slide = scan(tiles, SOPClassUID=uid.VLWholeSlideMicroscopyImageStorage, Modality="SM", **layout)
    [file] = pseudonymised(lab, admitting, [slide])
    assert all(decoded(file)[name] == slide[name] for name in [*layout, "PixelData"])

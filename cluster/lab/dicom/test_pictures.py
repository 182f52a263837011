"""A search compares pictures as a viewer shows them."""

import numpy as np
import pytest
from PIL import Image
from pydicom import uid

from cluster.lab.dicom.objects import scan

EDGE, SIDE = 21, 256
QUERIES = 5
PET = {"SOPClassUID": uid.PositronEmissionTomographyImageStorage, "Modality": "PT",
       "BitsStored": 16, "HighBit": 15}
RADIOGRAPH = {"SOPClassUID": uid.ComputedRadiographyImageStorage, "Modality": "CR",
              "WindowCenter": 128, "WindowWidth": 256, "BitsStored": 8, "HighBit": 7}
SHUTTER = {"ShutterShape": "RECTANGULAR", "ShutterPresentationValue": 0,
           "ShutterLeftVerticalEdge": EDGE + 1, "ShutterRightVerticalEdge": SIDE - EDGE,
           "ShutterUpperHorizontalEdge": EDGE + 1, "ShutterLowerHorizontalEdge": SIDE - EDGE}


@pytest.fixture(scope="module")
def heads(sites, shared_lab):
    """Forty similar pictures with values below 256."""
    folder = shared_lab.folder()
    sites.cluster.sfmedir("dev", "phantom", "--out", folder, "--count", 80, "--side", SIDE)
    return [np.asarray(Image.open(path).convert("L"), "<u2")
            for path in sorted(folder.glob("*.png"))]


def _ranks(sites, queries, wanted):
    ranks = []
    for path, file in zip(sites.write(queries), wanted):
        found = [line["file_id"] for line in sites.lines("result", "query", path, "-k", 40)]
        ranks.append(found.index(file) + 1)
    return ranks


def test_a_hot_bladder_does_not_hide_a_pet_slice(sites, heads):
    rows, columns = np.indices((SIDE, SIDE))
    is_bladder = np.hypot(rows - 180, columns - 128) < 20

    def with_bladder(head, activity):
        return scan(head, **PET, PixelData=np.where(is_bladder, activity, 8 * head).tobytes())

    # The stored slices have a mild bladder. A new white disc changes the ranks with any grey range.
    ids = sites.upload([with_bladder(head, 3000) for head in heads])
    hot = np.random.default_rng(1).integers(8000, 32000, (SIDE, SIDE), "<u2")
    ranks = _ranks(sites, [with_bladder(head, hot) for head in heads[:QUERIES]], ids)
    print(f"  the slices with a mild bladder have the ranks {ranks} of {len(ids)}")
    assert max(ranks) <= 3


def test_shutter_and_inversion_do_not_hide_a_radiograph(sites, heads):
    is_inside = np.pad(np.ones((SIDE - 2 * EDGE,) * 2, bool), EDGE)
    originals = np.where(is_inside, heads, 0)
    ids = sites.upload([scan(one, **RADIOGRAPH) for one in originals])
    inverse = {"PresentationLUTShape": "INVERSE"}
    for pictures, values in [
        (255 - originals, inverse),
        (255 - originals, inverse | {"PhotometricInterpretation": "MONOCHROME1"}),
        (np.where(is_inside, heads, 255), SHUTTER),
    ]:
        queries = [scan(one, **RADIOGRAPH | values) for one in pictures[:QUERIES]]
        assert _ranks(sites, queries, ids) == [1] * QUERIES, values

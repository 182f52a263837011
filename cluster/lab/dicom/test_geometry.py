"""The order, the middle and the compared picture of a series (docs/reference/pictures.md)."""

import collections
import random

import numpy as np
import pytest
from pydicom import uid

from cluster.lab.dicom.objects import (
    attributes, decoded, depth_of, encoded, exported_files, patient, picture, scan)
from cluster.lab.dicom.sites import Sites
from cluster.lab.dicom.web import http

AXIAL = [1, 0, 0, 0, 1, 0]
MR = {"SOPClassUID": uid.MRImageStorage, "Modality": "MR"}


def _slice(pixels, depth=0, **values):
    place = {"ImageOrientationPatient": AXIAL, "ImagePositionPatient": [0, 0, 5 * depth]}
    return scan(pixels, **MR | place | values)


def _first(sites, query):
    """The best result. The query loses its UIDs, so that only its pixels count."""
    query.update(patient())
    return sites.api("POST", "search?k=1", content=encoded(query))["searches"][0]["results"][0]


def _series(sites, image, login=None):
    """The ids of a series in order, and the id that stands for it."""
    series = sites.api("GET", f"cases/{image}", login)["case"]["id"]
    about = sites.api("GET", f"cases/{series}", login)
    return [file["id"] for file in about["files"]], about["case"]["file_id"]


@pytest.mark.parametrize("uploads", [1, pytest.param(2, marks=pytest.mark.short), 18])
def test_interleaved_volumes_have_one_order_at_both_sites(sites, uploads):
    same, bodies = patient(), [picture(), picture()]
    places = [(volume, depth) for volume in (0, 1) for depth in (0, 2, 4, 6, 8, 1, 3, 5, 7)]
    files = [(place, _slice(bodies[place[0]] + place[1], place[1], InstanceNumber=number, **same))
             for number, place in enumerate(places, 1)]
    random.Random(uploads).shuffle(files)
    place_of = {}
    for part in (dict(files[first::uploads]) for first in range(uploads)):
        place_of |= zip(sites.share(list(part.values())), part)
    for login in (sites.home, sites.away):
        order, middle = _series(sites, next(iter(place_of)), login)
        assert [place_of[image] for image in order] == sorted(places)
        assert place_of[middle] in [(0, 3), (0, 4), (0, 5)]
    for volume, body in enumerate(bodies):
        found = _first(sites, _slice(body))
        assert place_of[found["file_id"]][0] == volume
        assert found["slice"] == order.index(found["file_id"]) + 1
    starts = [encoded(one)[:2000] for _, one in files]
    body = b"".join(len(start).to_bytes(4, "big") + start for start in starts)
    assert files[sites.api("POST", "middle", content=body)["files"][0]][0] == (0, 4)


@pytest.mark.short
def test_the_frames_of_an_enhanced_object_form_volumes(sites):
    frames = [picture() for _ in range(10)]
    whole = scan(
        np.stack(frames), SOPClassUID=uid.EnhancedMRImageStorage, Modality="MR",
        SharedFunctionalGroupsSequence=[
            attributes(PlaneOrientationSequence=[attributes(ImageOrientationPatient=AXIAL)])],
        PerFrameFunctionalGroupsSequence=[
            attributes(PlanePositionSequence=[attributes(ImagePositionPatient=[0, 0, at // 2])])
            for at in range(10)])
    [image] = sites.upload([whole])
    [file] = sites.api("GET", f"cases/{image}")["files"]
    assert file["frame_order"] == [1, 3, 5, 7, 9, 2, 4, 6, 8, 10]
    found = _first(sites, whole)
    assert (found["file_id"], found["frame"], found["slice"]) == (image, file["middle_frame"], 3)


@pytest.mark.short
def test_a_mosaic_is_compared_by_its_middle_tile(sites):
    tiles, same = [picture() for _ in range(7)] + 2 * [np.zeros((64, 64), "<u2")], patient()
    grid = np.block([tiles[:3], tiles[3:6], tiles[6:]])
    mosaics = [_slice(grid + number, InstanceNumber=number, **same,
                      ImageType=["ORIGINAL", "PRIMARY", "M", "MOSAIC"]) for number in (1, 2)]
    for one in mosaics:
        one.private_block(0x0019, "SIEMENS MR HEADER", create=True).add_new(0x0A, "US", 7)
    ids = sites.upload(mosaics)
    found = _first(sites, _slice(tiles[3]))
    assert found["file_id"] in ids and found["similarity"] > 95
    assert np.array_equal(sites.python.pixels(ids[0]), grid + 1)
    with pytest.warns(UserWarning, match="mosaics"):
        (left,) = sites.python.search(ids[0]).attrs["not_compared"].values()
    assert left["mosaic_tiles"] and not left["edges"]


@pytest.mark.short
def test_a_long_header_in_a_series_can_be_read(sites):
    # The name in a kept attribute prevents pseudonymisation, so no remainder has the header.
    same = patient() | {"PatientName": "Okonkwo^Ada", "ScanOptions": "OKONKWO"}
    slices = [_slice(picture(), depth, StationName="WEST", **same) for depth in range(3)]
    for one in slices:
        one.private_block(0x0029, "LONG", create=True).add_new(0x20, "OB", b"made up " * 15_000)
    sites.upload(slices)
    client, study = http(*sites.home), same["StudyInstanceUID"]
    assert len(client.get(f"studies/{study}/metadata").raise_for_status().json()) == 3
    [row] = client.get(f"studies?StudyInstanceUID={study}&includefield=00081010").json()
    assert row["00081010"]["Value"] == ["WEST"]


def test_an_unreadable_series_costs_only_its_own_attributes(lab):
    sites = Sites(lab, mu="arrival_bytes = 0")
    for day, files in enumerate([1, 2, 1], 20260301):
        same = patient() | {"StudyDate": str(day), "StationName": "WEST"}
        sites.upload([_slice(picture(), depth, **same) for depth in range(files)])
    # A new token needs the slaves.
    client = http(*sites.home)
    # The cache keeps the first and the last study readable without the slaves.
    for day in (20260301, 20260303):
        client.get(f"studies?StudyDate={day}&includefield=00081010").raise_for_status()
    for number in (1, 2, 3):
        sites.cluster.dev("down", "--kill", f"scs-{number}")
    answer = client.get("studies?includefield=00081010").raise_for_status()
    assert [row["00081010"].get("Value") for row in answer.json()] == [["WEST"], None, ["WEST"]]
    assert "Unreadable objects: 1." in answer.headers["Warning"]


def test_whole_exports_of_scanners(sites, options):
    folder = options.vendors or pytest.skip("needs real series: set ARGUMENTS=--vendors=FOLDER")
    files = exported_files(folder)
    series = collections.defaultdict(dict)
    for image, file in zip(sites.upload(files), files):
        if "PixelData" in (one := decoded(file)):
            series[one.SeriesInstanceUID][image] = one
    assert series
    for name, slices in series.items():
        order, middle = _series(sites, next(iter(slices)))
        assert sites.get(middle) in files
        path = f"studies/{slices[middle].StudyInstanceUID}/series/{name}/metadata"
        assert len(http(*sites.home).get(path).raise_for_status().json()) == len(order)
        # A localizer is stored, but never searched.
        if "LOCALIZER" in slices[middle].get("ImageType", []):
            continue
        depths = [depth_of(slices[image]) for image in order
                  if "ImagePositionPatient" in slices.get(image, [])]
        volume = list(dict.fromkeys(depths))
        queries = [middle]
        if len(volume) > 2:
            assert volume in (sorted(volume), sorted(volume, reverse=True))
            assert depths == volume * (len(depths) // len(volume))
            assert 1 / 3 <= (volume.index(depth_of(slices[middle])) + 0.5) / len(volume) <= 2 / 3
            queries.append([image for image in order if image in slices][-len(volume) // 2])
        found = [_first(sites, slices[image]) for image in queries]
        title = slices[middle].get("SeriesDescription")
        print(f"  {title}: {len(order)} files at {len(volume)} places;",
              *(f"{'itself' if one['file_id'] in slices else one['series_description']}"
                f" ({one['similarity']})" for one in found))
        # The summaries of two studies can have the same picture.
        assert found[0]["file_id"] in slices or len(volume) < 2 and found[0]["similarity"] == 100

"""Nothing that names a patient reaches another site (docs/formats/pseudonym.md)."""

import contextlib
import io
import json

import numpy as np
import pydicom
import pytest
from PIL import Image, ImageOps
from pydicom import uid

from cluster.lab.dicom import web
from cluster.lab.dicom.objects import attributes, decoded, encoded, picture, scan
from cluster.lab.dicom.planted import PEOPLE, dicom_files, picture_files, written_forms


def _pixels(file):
    with contextlib.suppress(pydicom.errors.InvalidDicomError):
        return decoded(file).pixel_array
    return np.asarray(ImageOps.exif_transpose(Image.open(io.BytesIO(file))))


@pytest.mark.parametrize("charset, codec, name, number", PEOPLE, ids=[one[1] for one in PEOPLE])
def test_a_planted_name_or_id_reaches_no_other_site(sites, charset, codec, name, number):
    counts = {"planted": 0, "shared": 0}
    root, token = sites.login(sites.north, ["reader"])
    client = web.http(root, token)
    forms = written_forms(codec, name, number)
    dicoms, borderline = dicom_files(charset, codec, name, number)
    pictures, staying = picture_files(f"{name} {number}".encode(codec))
    files = {f"{name} {number}.{ending}": file for ending, file in (pictures | staying).items()}
    files |= {f"{name} {number} {n}.dcm": file for n, file in enumerate(dicoms + borderline)}
    ids = sites.share(files, "--label", f"note={name}")
    for image, (path, file) in zip(ids, files.items()):
        assert sites.get(image) == file, f"{path} has changed at home"
        there = sites.get(image, sites.north)
        counts["planted"] += 1
        if there is None:
            assert file in borderline or file in staying.values(), f"{path} is not shared"
            continue
        assert not any(form in there for form in forms), f"{path} names the patient"
        assert file in borderline or np.array_equal(_pixels(there), _pixels(file)), path
        counts["shared"] += 1
    seen = json.dumps(sites.lines("file", "ls", "--all", config=sites.north)).encode()
    for study in client.get(f"{root}/studies").json():
        seen += client.get(study["00081190"]["Value"][0] + "/metadata").content
    assert not any(form in seen for form in forms), "a list names the patient"
    print(f"  {counts['planted']} files are identical at home;"
          f" {counts['shared']} reach the other site, none with name or id")


def test_screen_shots_stay_at_their_site(sites):
    derived = {"ImageType": ["DERIVED", "SECONDARY"]}
    texts = ["Dose Report", "Screen Save", "Patient Protocol", "DoseInfo", "screenshot 3D",
             "Dosisbericht", "Results", "Key Images", "Radiation Dose", "Rapport de dose"]
    staying = [scan(SeriesDescription=text, **derived) for text in texts] + [
        scan(ImageType=["DERIVED", "SECONDARY", "SCREEN SAVE"]), scan(ConversionType="WSD"),
        scan(DateOfSecondaryCapture="20260301"), scan(ImageComments="Screen capture"),
        scan(SecondaryCaptureDeviceManufacturer="Maker"), scan(Modality="OT")]
    passing = [scan(SeriesDescription=text) for text in ["Low Dose Chest", "Lung screen protocol"]]
    passing += [scan(SeriesDescription=text, **derived)
                for text in ["Screening MIP", "low dose cor"]]
    reached = [bool(sites.get(image, sites.north)) for image in sites.share(staying + passing)]
    assert reached == [False] * len(staying) + [True] * len(passing), reached


def test_large_headers_are_pseudonymised_and_listed_whole(sites):
    groups = [attributes(FrameContentSequence=[attributes(FrameComments=uid.generate_uid() * 2)])
              for _ in range(2000)]
    noise = np.random.default_rng(1).integers(0, 4096, (256, 256), "<u2")
    objects = [
        scan(np.stack([picture(16)] * 2000), SOPClassUID=uid.EnhancedCTImageStorage,
             PerFrameFunctionalGroupsSequence=groups),
        scan(noise, syntax=uid.DeflatedExplicitVRLittleEndian)]
    for one, image in zip(objects, sites.share(objects)):
        there = sites.get(image, sites.north)
        assert there.endswith(one.PixelData) and b"Erika" not in there
        assert sites.get(image) == encoded(one)
        [metadata] = web.http(*sites.home).get(f"studies/{one.StudyInstanceUID}/metadata").json()
        found = pydicom.Dataset.from_json(metadata, lambda _: b"")
        assert found.PatientID == one.PatientID
        assert found.get("PerFrameFunctionalGroupsSequence") == one.get(
            "PerFrameFunctionalGroupsSequence")


def test_well_formed_values_do_not_carry_name_id_or_date_to_another_site(sites):
    name, number, day = "VANTERPOOL", "48201937", "20260301"
    person = {"PatientName": "Vanterpool^Ida", "PatientID": number, "StudyDate": day}
    places = {
        "ImageType": ["DERIVED", "SECONDARY", name], "ScanOptions": name,
        "AcquisitionNumber": number, "SeriesNumber": day,
        "AnatomicRegionSequence": [attributes(CodeValue=number, CodingSchemeDesignator="DCM")],
        "ReferencedImageSequence": [attributes(ReferencedSOPClassUID=f"1.2.3.{day}.1")]}
    clean, *ids = sites.share(
        [scan(**person)] + [scan(**person, **{key: value}) for key, value in places.items()])
    assert sites.get(clean, sites.north)
    for key, file in zip(places, ids):
        there = sites.get(file, sites.north) or b""
        assert not any(text.encode() in there for text in (name, number, day)), key

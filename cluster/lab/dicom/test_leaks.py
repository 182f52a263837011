"""Nothing that names a patient reaches another site (docs/formats/pseudonym.md)."""

import contextlib
import io
import json
import struct
import zlib

import nibabel
import numpy as np
import pydicom
import pytest
from PIL import Image, ImageOps
from pydicom import uid
from pydicom.encaps import encapsulate, generate_frames

from cluster.lab.dicom import web
from cluster.lab.dicom.objects import attributes, decoded, encoded, picture, scan

# The character set, its name in Python, a family name and an id.
PEOPLE = [
    ("ISO_IR 100", "latin-1", "Größmeier", "MÄ730041"),
    ("ISO_IR 144", "iso8859-5", "Кузнецова", "АБ730042"),
    (["", "ISO 2022 IR 87"], "iso2022-jp", "長谷川原", "73004355"),
    ("GB18030", "gb18030", "欧阳娜娜", "GB730044"),
    ("ISO_IR 192", "utf-8", "QUAXWORTH", "ZX730045"),
]
TEXTS = {"AE", "CS", "LO", "LT", "PN", "SH", "ST", "UC", "UR", "UT"}
# Without these the object would be no picture, or would stay at its site for another reason.
NEEDED = {"SpecificCharacterSet", "PhotometricInterpretation", "BodyPartExamined", "Modality",
          "PatientName", "PatientID", "BurnedInAnnotation", "ConversionType",
          "RecognizableVisualFeatures"}


def _marked(text, types):
    """A data set with the text in each attribute of the standard that has one of these types."""
    made = pydicom.Dataset()
    for tag, (vr, _, _, _, keyword) in pydicom.datadict.DicomDictionary.items():
        is_capture = tag >> 8 == 0x001810 and 0x10 <= tag & 0xFF <= 0x23
        if vr in types and keyword not in NEEDED and 2 < tag >> 16 < 0x7FE0 and not is_capture:
            made.add_new(tag, vr, text)
    made.private_block(0x0029, "MAKER", create=True).add_new(1, "LO", text)
    return made


def _dicom_files(charset, codec, name, number):
    """Returns files that must be shared without the text, and files that may stay instead."""
    raw = f"{name} {number}".encode(codec)

    def one(**values):
        return scan(**{"SpecificCharacterSet": charset, "PatientName": f"{name}^A",
                       "PatientID": number} | values)

    shared = []
    for syntax in [uid.ImplicitVRLittleEndian, uid.ExplicitVRLittleEndian, uid.ExplicitVRBigEndian,
                   uid.DeflatedExplicitVRLittleEndian, uid.JPEGLSLossless, uid.JPEG2000Lossless]:
        made = one(syntax=syntax)
        made.update(_marked(f"{name} {number}", TEXTS - {"AE", "CS", "UR"}))
        made.SharedFunctionalGroupsSequence = [_marked(name, TEXTS - {"AE", "CS", "UR"})]
        made.add_new(0x60003000, "OB", raw)
        made.ICCProfile = made.DataSetTrailingPadding = raw
        made.preamble = raw.ljust(128)
        if syntax.is_compressed:
            marks = (b"\xff\xda", b"\xff\xfe") if syntax == uid.JPEGLSLossless else (
                b"\xff\x90", b"\xff\x64")
            comment = marks[1] + struct.pack(">HH", len(raw) + 4, 1) + raw
            frame = next(generate_frames(made.PixelData)).replace(marks[0], comment + marks[0], 1)
            made.PixelData = encapsulate([frame + raw])
        else:
            made.PixelData += raw + raw
        shared.append(encoded(made))
    code = attributes(CodeValue=number, CodingSchemeDesignator="DCM")
    doubtful = [one(AnatomicRegionSequence=[code]), one(PixelData=raw.ljust(8192))]
    padded = raw.ljust(48)
    for tag, vr in [(0x00080008, "CS"), (0x00180022, "CS"), (0x00200011, "IS"), (0x00180050, "DS"),
                    (0x00081150, "UI"), (0x00281201, "OW"), (0x00189087, "FD"), (0x00181310, "US")]:
        for value in [padded, name.encode(codec).ljust(48), number.encode(codec).ljust(48)]:
            made = one()
            made[tag] = pydicom.dataelem.RawDataElement(
                pydicom.tag.Tag(tag), vr, 48, value, 0, False, True)
            made.set_original_encoding(False, True, made._character_set)
            doubtful.append(made)
    return shared, [encoded(made) for made in doubtful]


def _chunk(name, content):
    return struct.pack(">I4s", len(content), name) + content + struct.pack(
        ">I", zlib.crc32(name + content))


def _picture_files(raw):
    """Returns files that must be shared without the text, and files that must stay."""
    def saved(kind, **options):
        file = io.BytesIO()
        Image.fromarray((picture()[:48] >> 4).astype("u1")).save(file, kind, **options)
        return file.getvalue()

    exif = Image.Exif()
    exif[0x0112], exif[0x010E] = 6, raw
    chunks = b"".join(_chunk(name, content) for name, content in [
        (b"tEXt", b"Patient\0" + raw), (b"zTXt", b"Patient\0\0" + zlib.compress(raw)),
        (b"iTXt", b"XML:com.adobe.xmp\0\0\0\0\0" + raw), (b"sPLT", raw + b"\0\x08"),
        (b"iCCP", raw + b"\0\0" + zlib.compress(raw)), (b"prIv", raw)])
    png = saved("PNG", exif=exif)
    segments = b"".join(bytes([0xFF, marker]) + struct.pack(">H", len(raw) + 2) + raw
                        for marker in [*range(0xE0, 0xF0), 0xFE])
    shared = {"png": png[:33] + chunks + png[33:-12] + chunks + png[-12:] + raw}
    for ending, options in {"jpg": {}, "jpeg": {"progressive": True}}.items():
        jpeg = saved("JPEG", exif=exif, comment=raw, icc_profile=raw, **options)
        shared[ending] = jpeg[:20] + segments + jpeg[20:-2] + segments + jpeg[-2:] + raw
    volume = nibabel.Nifti1Image(np.stack([picture()] * 3, axis=2), np.eye(4))
    volume.header["descrip"] = volume.header["aux_file"] = raw
    volume.header.extensions.append(nibabel.nifti1.Nifti1Extension("comment", raw))
    return shared, {"tif": saved("TIFF", tiffinfo={270: raw, 315: raw}), "nii": volume.to_bytes()}


def _forms(codec, *texts):
    forms = {zlib.compress(" ".join(texts).encode(codec))[2:-4]}
    for text in texts:
        forms |= {text.encode(codec), text.encode(), json.dumps(text)[1:-1].encode()}
    return forms


def _pixels(file):
    with contextlib.suppress(pydicom.errors.InvalidDicomError):
        return decoded(file).pixel_array
    return np.asarray(ImageOps.exif_transpose(Image.open(io.BytesIO(file))))


@pytest.mark.parametrize("charset, codec, name, number", PEOPLE, ids=[one[1] for one in PEOPLE])
def test_a_planted_name_or_id_reaches_no_other_site(sites, charset, codec, name, number):
    counts = {"planted": 0, "shared": 0}
    root, token = sites.login(sites.north, ["reader"])
    client = web.http(root, token)
    forms = _forms(codec, name, number)
    dicoms, doubtful = _dicom_files(charset, codec, name, number)
    pictures, staying = _picture_files(f"{name} {number}".encode(codec))
    files = {f"{name} {number}.{ending}": file for ending, file in (pictures | staying).items()}
    files |= {f"{name} {number} {n}.dcm": file for n, file in enumerate(dicoms + doubtful)}
    ids = sites.share(files, "--label", f"note={name}")
    for image, (path, file) in zip(ids, files.items()):
        assert sites.get(image) == file, f"{path} has changed at home"
        there = sites.get(image, sites.north)
        counts["planted"] += 1
        if there is None:
            assert file in doubtful or file in staying.values(), f"{path} is not shared"
            continue
        assert not any(form in there for form in forms), f"{path} names the patient"
        assert file in doubtful or np.array_equal(_pixels(there), _pixels(file)), path
        counts["shared"] += 1
    seen = json.dumps(sites.lines("image", "ls", "--all", config=sites.north)).encode()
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

"""Files with a name and an id in every place that could hold them."""

import io
import json
import struct
import zlib

import nibabel
import numpy as np
import pydicom
from PIL import Image
from pydicom import uid
from pydicom.encaps import encapsulate, generate_frames

from cluster.lab.dicom.objects import attributes, encoded, picture, scan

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


def dicom_files(charset, codec, name, number):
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
    borderline = [one(AnatomicRegionSequence=[code]), one(PixelData=raw.ljust(8192))]
    padded = raw.ljust(48)
    for tag, vr in [(0x00080008, "CS"), (0x00180022, "CS"), (0x00200011, "IS"), (0x00180050, "DS"),
                    (0x00081150, "UI"), (0x00281201, "OW"), (0x00189087, "FD"), (0x00181310, "US")]:
        for value in [padded, name.encode(codec).ljust(48), number.encode(codec).ljust(48)]:
            made = one()
            made[tag] = pydicom.dataelem.RawDataElement(
                pydicom.tag.Tag(tag), vr, 48, value, 0, False, True)
            made.set_original_encoding(False, True, made._character_set)
            borderline.append(made)
    return shared, [encoded(made) for made in borderline]


def _chunk(name, content):
    return struct.pack(">I4s", len(content), name) + content + struct.pack(
        ">I", zlib.crc32(name + content))


def picture_files(raw):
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


def written_forms(codec, *texts):
    forms = {zlib.compress(" ".join(texts).encode(codec))[2:-4]}
    for text in texts:
        forms |= {text.encode(codec), text.encode(), json.dumps(text)[1:-1].encode()}
    return forms

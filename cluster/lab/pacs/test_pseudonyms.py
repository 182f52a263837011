"""What another site receives of DICOM files, and what their own site does, as pydicom sees it.

The files have markers in all attributes of DICOM PS3.15 table E.1-1. All files *.dcm below
DATA/dicom are uploaded too.
"""

import contextlib
import functools
import io
import json
import pathlib

import numpy
import pydicom
import pytest
from dicomanonymizer.dicom_anonymization_databases.dicomfields_2026c import ALL_TAGS
from pydicom import uid
from pydicom.pixels import apply_modality_lut, apply_voi_lut

from cluster.lab.dicom.sites import Sites

TABLE = {tag[0] << 16 | tag[1] for tag in ALL_TAGS}
TEXT, NUMBER, DATE, TIME = "XMARKERX", "918273645", "20170623", "134759.8642"
VALUES = {"DA": DATE, "DT": DATE + TIME, "TM": TIME, "UI": "1.2." + NUMBER, "DS": NUMBER,
          "IS": NUMBER, "AS": "097Y", "US": 54321, "UL": 54321, "FD": 54321, "FL": 54321,
          "OB": TEXT.encode(), "OW": TEXT.encode(), "UN": TEXT.encode()}
RETAINED = {"PatientAge", "PatientSex", "SeriesDescription", "ProtocolName", "ContrastBolusAgent"}
SAFE_PRIVATE = ("SIEMENS", "GEMS_", "PHILIPS", "IMAGE PRIVATE HEADER")


def markers():
    """A data set with a marker in each attribute of the table, and in a private one."""
    found = pydicom.Dataset()
    for tag in TABLE:
        # The dictionary of pydicom is older than the table.
        vr = "LO"
        with contextlib.suppress(KeyError):
            vr = pydicom.datadict.dictionary_VR(tag)[:2]
        item = pydicom.Dataset()
        item.CodeMeaning = item.CodeValue = item.PatientName = TEXT
        found.add_new(tag, vr, [item] if vr == "SQ" else VALUES.get(vr, TEXT))
    found.private_block(0x0029, TEXT, create=True).add_new(1, "LO", TEXT)
    return found


def marked_files():
    """Markers at the top, one and two levels down in sequences that are kept, and around them."""
    for number, syntax in enumerate([
            uid.ImplicitVRLittleEndian, uid.ExplicitVRLittleEndian, uid.ExplicitVRBigEndian,
            uid.DeflatedExplicitVRLittleEndian, uid.RLELossless, uid.JPEGLSLossless,
            uid.JPEG2000Lossless]):
        # Groups 0000 and 0002 are not allowed at the top level.
        data = markers()[0x00030000:]
        # With the attributes of a capture device, the file would stay at its site.
        del data[0x00181010:0x00181024]
        data.SharedFunctionalGroupsSequence = [markers()]
        data.SharedFunctionalGroupsSequence[0].PixelMeasuresSequence = [markers()]
        data.SOPClassUID, data.Modality, data.BodyPartExamined = uid.CTImageStorage, "CT", "CHEST"
        pixels = numpy.random.default_rng(number).integers(0, 255, (64, 64), dtype="uint8")
        data.set_pixel_data(pixels, "MONOCHROME2", 8)
        if syntax.is_compressed:
            data.compress(syntax)
        if syntax in (uid.JPEGLSLossless, uid.JPEG2000Lossless):
            frame = next(pydicom.encaps.generate_frames(data.PixelData))
            before, comment = ((b"\xff\xda", b"\xff\xfe") if syntax == uid.JPEGLSLossless
                               else (b"\xff\x90", b"\xff\x64"))
            frame = frame.replace(before, comment + b"\0\x0c\0\1" + TEXT.encode() + before, 1)
            data.PixelData = pydicom.encaps.encapsulate([frame], fragments_per_frame=3)
        data.SOPInstanceUID = f"1.2.{NUMBER}.{number}"
        data.file_meta.TransferSyntaxUID = syntax
        data.file_meta.SourceApplicationEntityTitle = TEXT
        data.preamble = TEXT.encode() * 16
        file = io.BytesIO()
        pydicom.dcmwrite(file, data, enforce_file_format=True)
        yield f"{TEXT}-{number}.dcm", file.getvalue()


def real_files(folder):
    """Test files share instance UIDs. Each gets its own, or the cluster would drop duplicates."""
    for number, path in enumerate(sorted(pathlib.Path(folder).rglob("*.dcm"))):
        file = path.read_bytes()
        if instance := read(file).get("SOPInstanceUID"):
            file = file.replace(instance.encode(), f"1.9.{1000 + number}.1{instance[10:]}".encode())
        yield f"{number}-{path.name}", file


def read(file):
    return pydicom.dcmread(io.BytesIO(file), force=True)


def assert_no_marker(received):
    for marker in TEXT, NUMBER, DATE, TIME, VALUES["AS"]:
        assert marker.encode() not in received, f"the other site has received {marker}"


def rendered(data):
    return apply_voi_lut(apply_modality_lut(data.pixel_array, data), data)


def compare(original, received):
    """Returns whether pydicom could also compare the pictures."""
    assert_no_marker(received)
    before, after = read(original), read(received)
    secrets = {(element.tag, str(element.value)) for element in before.iterall()
               if element.tag in TABLE and element.VR != "SQ" and not element.is_empty
               and element.keyword not in RETAINED and element.value not in ("000000", "REMOVED")}
    for element in after.iterall():
        assert (element.tag, str(element.value)) not in secrets, element
        if element.tag.is_private_creator:
            assert element.value.upper().startswith(SAFE_PRIVATE), element
    try:
        expected = rendered(before)
    except (AttributeError, RuntimeError, TypeError, ValueError):
        return False
    assert numpy.array_equal(before.pixel_array, after.pixel_array), "the pixels differ"
    assert numpy.array_equal(expected, rendered(after)), "the rendering differs"
    return True


def fetch_north(sites, file_id):
    code, lines, messages = sites.run("get", file_id, "-o", file_id, config=sites.north)
    assert_no_marker(f"{lines}{messages}".encode())
    assert code == 0, messages


@pytest.mark.short
def test_another_site_gets_pseudonyms_and_the_own_site_the_original(lab, options, monkeypatch):
    files = dict(marked_files())
    if options.data:
        files.update(real_files(options.data / "dicom"))
    sites = Sites(lab)
    home = sites.cluster.command
    north = functools.partial(sites.cluster.command, config=sites.north)
    monkeypatch.chdir(lab.folder())
    pathlib.Path("in").mkdir()
    for name, file in files.items():
        pathlib.Path("in", name).write_bytes(file)
    lines = home("upload", "in", "--collection", "research", "--label", f"patient={TEXT}",
                 check=False)
    pathlib.Path("labels.csv").write_text(
        f"accession,diagnosis,diagnosis_date,note,report\n{TEXT},C34,{DATE},{TEXT},{TEXT}\n")
    home("label", "--import", "labels.csv")
    listed = north("ls", "--all", "--files")
    assert any(line.get("labels") for line in listed), "the other site sees no diagnosis"
    assert_no_marker(json.dumps(listed).encode())
    restored = shared = compared = 0
    staying = []
    for line in lines[:-1]:
        name, file_id = pathlib.Path(line["path"]).name, line.get("file_id")
        if not file_id:
            assert files[name][128:132] != b"DICM", line
            print(f"  {name}: not stored: {line.get('error')}")
            continue
        home("get", file_id, "-o", "own-" + file_id)
        assert pathlib.Path("own-" + file_id).read_bytes() == files[name], f"{name} has changed"
        restored += 1
        if not any(entry.get("file_id") == file_id for entry in listed):
            assert TEXT not in name and not north("get", file_id, "-o", file_id, check=False), name
            staying.append(name)
            continue
        fetch_north(sites, file_id)
        received = read(pathlib.Path(file_id).read_bytes())
        assert received.get("RecognizableVisualFeatures") != "YES", f"{name} may show a face"
        shared += 1
        compared += compare(files[name], pathlib.Path(file_id).read_bytes())
    pathlib.Path("query.dcm").write_bytes(files[f"{TEXT}-0.dcm"])
    results = north("query", "query.dcm", "--out", "found", check=False)
    assert results[-1]["problems"] == 0
    assert_no_marker(json.dumps(results).encode())
    found = list(pathlib.Path("found").iterdir())
    assert found, "the other site's query has found nothing"
    for path in found:
        assert_no_marker(path.name.encode() + path.read_bytes())
    print(f"  files that stay at their site: {' '.join(staying) or 'none'}")
    print(f"  {len(TABLE)} attributes marked. Of {len(files)} files, {restored} are identical at "
          f"their site, {shared} pseudonymised at the other, {compared} with pictures compared.")

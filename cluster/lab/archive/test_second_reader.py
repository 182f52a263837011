"""Clients/reader, which was written from the format pages alone, restores what SFMedIR stored."""

import binascii
import csv
import hashlib
import importlib
import json
import re
import shutil
import sys

import pytest
from pydicom import Dataset
from pydicom.uid import BasicTextSRStorage, CTImageStorage, generate_uid

from cluster.lab.dicom.objects import attributes, document, encoded
from cluster.lab.harness import ROOT, noise_png, run

READER = ROOT / "Clients/reader/read_archive.py"
GOLDEN = ROOT / "Tests/Golden/format-1"
SHEET = GOLDEN / "sheet.txt"
SLAVES = sorted((GOLDEN / "slaves").iterdir())
EXPECTED = {path: digest for digest, path
            in map(str.split, (GOLDEN / "expected/SHA256SUMS").read_text().splitlines())}


def read_archive(out, slaves, sheets=(SHEET,)):
    options = [word for sheet in sheets for word in ("--sheet", sheet)]
    return run(sys.executable, READER, *options, "--out", out, *slaves, check=False, seconds=600)


def digests(folder):
    """The SHA-256 of each file below the folder, except for the tables."""
    return {path.relative_to(folder).as_posix(): hashlib.sha256(path.read_bytes()).hexdigest()
            for path in folder.rglob("*")
            if path.is_file() and path.suffix not in (".csv", ".jsonl")}


def manifest(out):
    return [json.loads(line) for line in (out / "manifest.jsonl").read_text().splitlines()]


def described_by_reader(out):
    """What the reader's manifest says, in the form of `described_by_export`."""
    def exported(labels):
        return {key: values if len(set(values)) > 1 else values[0]
                for key, values in labels.items() if key not in ("report", "patient")}

    return {line["id"]: (line["site"], without_id(line["path"]), line["sha256"], line["file_name"],
                         exported(line["labels"]),
                         [label for label in line["stored_labels"] if label["key"] != "report"])
            for line in manifest(out)}


def described_by_export(folder):
    described = {}
    for table in folder.glob("*/manifest.csv"):
        for row in csv.DictReader(table.read_text(encoding="utf-8").splitlines(keepends=True)):
            # An export also derives the label 'patient' from the study.
            labels = {k: v for k, v in json.loads(row["labels"]).items() if k != "patient"}
            described[row["id"]] = (
                row["site"], without_id(f"{row['site']}/{row['path']}"), row["sha256"],
                row["file_name"].removeprefix("'"), labels, json.loads(row["stored_labels"]))
    return described


def without_id(path):
    """If two files of a series have one name, either can get its id as a prefix."""
    return re.sub("/f[0-9a-f]{31}-", "/", path)


def assert_golden(done, out):
    assert done.returncode == 0, done.stderr
    assert digests(out) == EXPECTED
    assert described_by_reader(out) == described_by_export(GOLDEN / "expected")


def copy_of_slaves(folder):
    return sorted(shutil.copytree(GOLDEN / "slaves", folder / "slaves").iterdir())


def flip(file, offset):
    data = bytearray(file.read_bytes())
    data[offset] ^= 1
    file.write_bytes(data)


def write_sheet(file, data):
    lines = [bytes([line + 1]) + data[6 * line:6 * line + 6] for line in range(6)]
    file.write_text("".join(
        f"{line[0]}: {line[1:].hex()} {binascii.crc_hqx(line, 0):04x}\n" for line in lines))
    return file


@pytest.mark.short
def test_the_golden_archive_gives_the_expected_files_and_labels(tmp_path):
    slaves = copy_of_slaves(tmp_path)
    done = read_archive(tmp_path / "out", slaves)
    assert_golden(done, tmp_path / "out")
    assert done.stderr == ""
    withheld = [line["file_name"] for line in manifest(tmp_path / "out") if line["withheld"]]
    assert withheld == ["withheld-1.dcm"]
    assert digests(tmp_path / "slaves") == digests(GOLDEN / "slaves")


@pytest.mark.short
def test_the_golden_archive_of_format_2_too(tmp_path):
    golden = GOLDEN.with_name("format-2")
    done = read_archive(tmp_path, sorted((golden / "slaves").iterdir()), [golden / "sheet.txt"])
    assert (done.returncode, done.stderr) == (0, "")
    assert described_by_reader(tmp_path) == described_by_export(golden / "expected")


@pytest.mark.parametrize(
    "missing", [*SLAVES[:-1], pytest.param(SLAVES[-1], marks=pytest.mark.short)],
    ids=lambda slave: slave.name)
def test_any_slave_may_be_missing(tmp_path, missing):
    done = read_archive(tmp_path, [slave for slave in SLAVES if slave != missing])
    assert_golden(done, tmp_path)


@pytest.mark.short
def test_flipped_bytes_in_one_slave_do_no_harm(tmp_path):
    slaves = copy_of_slaves(tmp_path)
    for segment in slaves[0].rglob("*.segment"):
        # The first of these bytes is in the store identifier of the segment's header.
        for offset in range(30, segment.stat().st_size, 701):
            flip(segment, offset)
    done = read_archive(tmp_path / "out", slaves)
    assert_golden(done, tmp_path / "out")
    assert "has a damaged record" in done.stderr
    assert re.search(r"shadow \d of b[0-9a-f]{31} is damaged", done.stderr)


@pytest.mark.short
def test_a_block_that_no_slave_has_intact_is_reported(tmp_path):
    slaves = copy_of_slaves(tmp_path)
    for slave in slaves:
        # This byte is in the last block.
        flip(slave / "journal/0000000000000004.segment", -200)
    done = read_archive(tmp_path / "out", slaves)
    assert done.returncode == 1
    assert "no slave has a readable copy of block" in done.stderr


@pytest.mark.short
def test_too_few_slaves_give_what_is_left_and_name_the_rest(tmp_path):
    done = read_archive(tmp_path, SLAVES[:2])
    assert done.returncode == 1
    assert "only 2 of 4 slaves: the last changes may be missing" in done.stderr
    assert digests(tmp_path).items() < EXPECTED.items()
    lost = [line for line in manifest(tmp_path) if "path" not in line]
    assert len(lost) == len(EXPECTED) - len(digests(tmp_path)) == 17
    for line in lost:
        assert re.search(f"not restored: .*{line['id']}.*too few shadows", done.stderr)


@pytest.mark.short
def test_a_wrong_sheet_is_refused(tmp_path):
    mistyped = tmp_path / "mistyped.txt"
    mistyped.write_text(SHEET.read_text().replace("3248", "3284"))
    # The vector of docs/formats/journal.md.
    foreign = write_sheet(tmp_path / "foreign.txt", bytes.fromhex("0101437f") + bytes(range(32)))
    for sheet, message in ((mistyped, "line 3 of the sheet is mistyped"),
                           (foreign, "the sheet belongs to another archive")):
        done = read_archive(tmp_path / "out", SLAVES, [sheet])
        assert done.returncode == 2
        assert message in done.stderr
        assert not (tmp_path / "out").exists()


@pytest.mark.short
def test_nothing_is_written_into_a_slaves_folder(tmp_path):
    slaves = copy_of_slaves(tmp_path)
    (tmp_path / "link").symlink_to(slaves[0])
    done = read_archive(tmp_path / "link/out", slaves)
    assert done.returncode == 2
    assert "lies in a slave's folder" in done.stderr
    assert not (slaves[0] / "out").exists()


@pytest.mark.short
def test_a_split_key_takes_all_its_sheets(tmp_path):
    whole = bytes.fromhex("".join(re.findall(r"\d: (\w{4} \w{4} \w{4})", SHEET.read_text())))
    # Each byte's polynomial is K + 0x80 x, which has these values at 2 and 3.
    sheets = [write_sheet(tmp_path / f"sheet-{x}.txt",
                          bytes([2, x]) + whole[2:4] + bytes(byte ^ term for byte in whole[4:]))
              for x, term in ((2, 0x1D), (3, 0x9D))]
    assert "takes 2 different sheets" in read_archive(tmp_path / "out", SLAVES, sheets[:1]).stderr
    assert_golden(read_archive(tmp_path / "out", SLAVES, sheets), tmp_path / "out")


@pytest.mark.short
def test_no_name_leads_out_of_the_folder(monkeypatch):
    monkeypatch.syspath_prepend(READER.parent)
    from archive_decoding import export_path, parse

    for name in ("..", "../../x", "/etc/x", "a/../..", "..\\x", "C:x", "\0", "x" * 1000):
        original = parse("FileMetadata")
        original.file_name = original.dicom.modality = original.dicom.study_date = name
        line = {"site": name, "patient": name, "id": "f0"}
        for component in export_path(line, original, b"\xc0", b"\xe0"):
            assert re.fullmatch(r"\w[\w.-]{0,200}", component, re.ASCII)


@pytest.fixture
def reader(monkeypatch):
    monkeypatch.syspath_prepend(READER.parent)
    return importlib.import_module(READER.stem)


@pytest.mark.short
def test_names_that_differ_only_in_case_are_kept_apart(reader, tmp_path):
    assert reader.write_new(tmp_path / "a.png", "f1", b"").name == "a.png"
    assert reader.write_new(tmp_path / "A.png", "f2", b"").name == "f2-A.png"


def open_golden(reader):
    root_key = reader.decoding.root_key_of([SHEET.read_text("ascii", errors="ignore")])
    return reader.Archive(reader.Slaves(SLAVES), root_key)


def add_to_blocks(monkeypatch, reader, fields, only=lambda block: True):
    """Lets the reader find further encoded fields in the blocks that it opens."""
    open_block = reader.decoding.open_block

    def extended(*arguments):
        block = open_block(*arguments)
        if only(block):
            block.MergeFromString(bytes.fromhex(fields))
        return block

    monkeypatch.setattr(reader.decoding, "open_block", extended)


@pytest.mark.short
def test_an_end_of_a_later_format_is_refused(monkeypatch, reader):
    add_to_blocks(monkeypatch, reader, "4863")
    with pytest.raises(reader.Unreadable, match="use a newer version"):
        open_golden(reader)


@pytest.mark.short
def test_a_root_of_a_later_format_is_refused(monkeypatch, reader):
    open_root = reader.decoding.open_root

    def extended(*arguments):
        state, keys = open_root(*arguments)
        state.MergeFromString(bytes.fromhex("b00163"))
        return state, keys

    monkeypatch.setattr(reader.decoding, "open_root", extended)
    with pytest.raises(reader.Unreadable, match="use a newer version"):
        open_golden(reader)


@pytest.mark.short
@pytest.mark.parametrize("fields", ["4863", "3a040a020863", "3a060a0408011863", "3a00"],
                         ids=["format 99", "fact of kind 99", "row of kind 99", "no key"])
def test_unknown_data_before_the_end_are_reported(monkeypatch, reader, fields):
    golden = open_golden(reader)
    assert not golden.has_problems
    add_to_blocks(monkeypatch, reader, fields, only=lambda block: block != golden.end)
    archive = open_golden(reader)
    assert archive.has_problems
    assert archive.facts[reader.OBJECT_FACT] == golden.facts[reader.OBJECT_FACT]


@pytest.mark.short
def test_a_seal_does_not_cover_unknown_fields_of_a_row(reader):
    archive = open_golden(reader)
    name = next(name for name in archive.rows if name[1] == reader.STUDY_ROW)
    content = archive.open_row(*name).content
    # This adds field 31 to the row's facts.
    archive.rows[name].MergeFromString(bytes.fromhex("2a03f80101"))
    assert archive.open_row(*name).content == content


def write_slice(path, **attributes):
    data = Dataset()
    data.update({
        "SOPClassUID": CTImageStorage, "SOPInstanceUID": generate_uid(), "Modality": "CT",
        "StudyInstanceUID": generate_uid(), "SeriesInstanceUID": generate_uid(),
        "StudyDate": "20260301", "PatientID": "4711", "Rows": 32, "Columns": 32,
        "SamplesPerPixel": 1, "PhotometricInterpretation": "MONOCHROME2", "BitsAllocated": 16,
        "BitsStored": 16, "HighBit": 15, "PixelRepresentation": 0,
        "PixelData": bytes(range(256)) * 8} | attributes)
    data.save_as(path, implicit_vr=True, enforce_file_format=True)
    return path


def store_awkward_files(cluster, folder):
    """Stores files for the rules of paths and patients in docs/formats/export.md."""
    for name in ("a b.dat", "UPPER.DCM", "1.2.3", "lpt1.png", "dot.", "-x.txt", "y" * 90 + ".img"):
        write_slice(folder / name)
    for name, patient in (("none", ""), ("placeholder", "ANONYMOUS"), ("slash", " ../Ö ")):
        write_slice(folder / name, PatientID=patient, SpecificCharacterSet="ISO_IR 192")
    for name, date in (("undated", ""), ("dotted", "2026.03.01"), ("year", "2026")):
        write_slice(folder / name, StudyDate=date)
    study = {"StudyInstanceUID": "2.25.1", "SeriesInstanceUID": "2.25.1.1"}
    write_slice(folder / "uncorrected", **study)
    for name, date in (("first", ""), ("second", "20260302"), ("third", "20260301")):
        write_slice(folder / name, StudyInstanceUID="2.25.2", StudyDate=date,
                    SeriesNumber=2 if name == "third" else 1)
    write_slice(folder / "replaced", SOPInstanceUID="2.25.1.1.1", **study)
    for side in range(20, 32):
        noise_png(folder / f"{side}.png", side)
    cluster.command("upload", folder)
    corrected = write_slice(
        folder / "corrected", SOPInstanceUID="2.25.1.1.1", PatientID="0815", **study)
    cluster.command("upload", corrected)
    cluster.command("upload", noise_png(folder / "named.png"), "--label", "patient=early")
    cluster.command("label", folder / "20.png", "patient=late", "diagnosis=normal")
    cluster.command("label", folder / "slash", "patient=ignored")


def test_both_readers_restore_the_same_files_of_a_cluster(lab, options):
    cluster = lab.cluster("--slaves", 9, "--masters", 1, "--no-web")
    store_awkward_files(cluster, lab.folder())
    if options.data:
        # Real folders have files that the owner refuses.
        assert cluster.command("upload", options.data, check=False)[-1]["stored"] > 0
    # With r = 2, each shadow of this picture is stored in two parts.
    cluster.dev("up", "--threshold", 2, "--shadows", 3, "--no-web")
    cluster.command("upload", noise_png(lab.folder() / "large.png", side=2900))
    cluster.dev("down")

    slaves = sorted(path.parent for path in cluster.folder.rglob("segments/journal"))
    assert len(slaves) == 9
    theirs = lab.folder() / "out"
    ours = lab.folder()
    cluster.sfmedir("restore", *slaves, "--key", cluster.sheet, "--files", theirs)
    done = read_archive(ours, slaves, [cluster.sheet])
    print(done.stdout, done.stderr)
    assert done.returncode == 0
    assert sorted(digests(ours).values()) == sorted(digests(theirs).values())
    assert described_by_reader(ours) == described_by_export(theirs)


def test_both_readers_restore_long_reports(lab):
    cluster = lab.cluster("--slaves", 3, "--masters", 1, "--no-web")
    folder, text = lab.folder(), 12000 * "Läsion. " + "Pneumothorax."
    content = [attributes(ValueType="TEXT", TextValue="Finding. " * 9000 + "End.")]
    report = encoded(document(BasicTextSRStorage, Modality="SR", ContentSequence=content))
    (folder / "report.dcm").write_bytes(report)
    cluster.command("upload", folder / "report.dcm", write_slice(folder / "slice.dcm"))
    cluster.command("label", folder / "slice.dcm", f"report=Earlier. {text}")
    cluster.command("label", folder / "slice.dcm", f"report={text}")
    cluster.dev("down")

    slaves = sorted(cluster.folder.glob("state/scs-*"))
    theirs, ours = lab.folder() / "out", lab.folder()
    cluster.sfmedir("restore", *slaves, "--key", cluster.sheet, "--files", theirs)
    done = read_archive(ours, slaves, [cluster.sheet])
    assert done.returncode == 0, done.stderr
    assert hashlib.sha256(report).hexdigest() in digests(ours).values()
    assert sorted(digests(ours).values()) == sorted(digests(theirs).values())
    assert f",report,{text}," in (theirs / "main/labels.csv").read_text(encoding="utf-8")
    assert [text] in [line["labels"].get("report") for line in manifest(ours)]

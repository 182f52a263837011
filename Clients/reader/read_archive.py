#!/usr/bin/env python3
"""Restores the files of an SFMedIR archive from the slaves' folders, without SFMedIR.

Exit codes: 0 all is restored; 1 something is lost or unproven; 2 it could not continue.
"""

import argparse
import json
import os
import struct
import sys
import time
import zlib
from collections import defaultdict, namedtuple
from contextlib import suppress
from functools import cache
from itertools import count, takewhile
from pathlib import Path
from subprocess import CalledProcessError

import google_crc32c
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from google.protobuf.message import DecodeError
from zstandard import ZstdError

import archive_decoding as decoding
from archive_decoding import Unreadable, be32, be64, hkdf, number, open_seal, parse, require, unpad

# What bad bytes or a bad disk can raise. A missing key or fact raises KeyError.
FAILURES = (Unreadable, InvalidTag, DecodeError, ZstdError, zlib.error, struct.error, LookupError,
            ValueError, OSError)
LATER_FORMAT = "the archive has a later format than 3; use a newer version of this reader"
SHADOW_STRIPE = 256 << 10

# The values of the enums in Protos/.
AUDIT_FACT = 12
IMAGE_KEY, THRESHOLD_KEY = 1, 2
ROW_FACT, OBJECT_FACT, SHARING_FACT, SLAVE_FACT = 1, 2, 3, 9
CONSENT_ROW, STUDY_ROW, SERIES_ROW, OBJECT_ROW, LABELS_ROW = 1, 2, 3, 4, 5
TYPED_ROW = 8
SECONDARY_CAPTURE = "1.2.840.10008.5.1.4.1.1.7"
LAST_SERIES = 2**32 - 1
REPORT_PART_BYTES = 60 << 10
MANIFEST_BLOCK = 2

Record = namedtuple("Record", "sequence is_value place")
Row = namedtuple("Row", "facts content own_key")


@cache
def warn(text):
    """Prints each text once."""
    print(text, file=sys.stderr)


def read_range(path, offset, size):
    with open(path, "rb") as file:
        file.seek(offset)
        return file.read(size)


def has_checksum(data, stored):
    return google_crc32c.value(data) == number(stored, "little")


def read_segment(path, identifiers):
    """segment.md, Record. Yields each key and its record. Payloads are left to their MACs."""
    data = path.read_bytes()
    offset = 64
    while 0 < offset <= len(data) - 32:
        head = data[offset:offset + 32]
        kind, key_size, sequence, size = struct.unpack_from("<BBxQI", head, 5)
        key = data[offset + 32:offset + 32 + key_size]
        if has_checksum(identifiers + struct.pack("<Q", offset) + head[:28] + key, head[28:]):
            if kind in (1, 2):
                yield key, Record(sequence, kind == 1, (path, offset + 32 + key_size, size))
            offset += 32 + key_size + size
        else:
            warn(f"{path} has a damaged record")
            offset = data.find(b"SFMR", offset + 1)


def read_stores(folders):
    """segment.md, Reading a store. Returns for each store the places of its values by key."""
    stores = defaultdict(dict)
    for folder in folders:
        # Of a bucket's names with one identifier, the last has the highest revision.
        paths = {int(path.name[:16], 16): path for path in sorted(folder.glob("[!.]*.segment"))}
        headers = {segment: read_range(path, 0, 64) for segment, path in paths.items()}
        intact = {segment: header for segment, header in headers.items()
                  if header and has_checksum(header[:60], header[60:])}
        manifests = [read_range(path, 0, 64) for path in folder.glob("store.manifest")]
        store_id = [*intact.values(), *manifests, b""][0][24:40]
        covered = 0
        for segment, path in paths.items():
            if segment > covered:
                covered = number(intact.get(segment, b"")[48:56], "little")
                for key, record in read_segment(path, store_id + struct.pack("<Q", segment)):
                    stores[store_id][key] = max(record, stores[store_id].get(key, record))
    return [{key: record.place for key, record in store.items() if record.is_value}
            for store in stores.values()]


class Slaves:
    """segment.md, A slave's keys."""

    def __init__(self, folders):
        folders = [path / "segments" if (path / "segments").is_dir() else path for path in folders]
        self.shadow_stores = read_stores(folders)
        self.journal_stores = read_stores(folder / "journal" for folder in folders)
        # By the name of a block or root: its places, and the slaves that have it or its marker.
        self.copies = defaultdict(list)
        self.holders = defaultdict(set)
        self.markers = defaultdict(set)
        for slave, store in enumerate(self.journal_stores):
            for key, place in store.items():
                if len(key) == 48:
                    self.copies[key[:32]].append(place)
                    self.holders[key[:32]].add(slave)
                elif len(key) == 64:
                    self.markers[key[16:48]].add(slave)

    def is_deleted(self, name):
        """journal.md, Reading, step 2."""
        return 2 * len(self.markers[name] & self.holders[name]) > len(self.holders[name])

    def shadows(self, name):
        """Yields a shadow once for each store that has it."""
        for store in self.shadow_stores:
            if name in store:
                later = (b"\xff" * 17 + name + be32(part) for part in count(1))
                yield b"".join(read_range(*store[key])
                               for key in (name, *takewhile(store.get, later)))


def sequence_of(name):
    """journal.md, Names."""
    return number(name[8:16])


class Archive:
    """The keys, and the facts of the journal that hold."""

    def __init__(self, slaves, root_key):
        self.slaves = slaves
        self.has_problems = False
        state, self.keys = self.newest_root(root_key)
        end_name, self.end = self.find_end()
        require(state.format <= 3 and self.end.format <= 3, LATER_FORMAT)
        self.facts = self.read_facts(self.blocks_in_use(end_name))
        # The highest version of a row comes last, and replaces the others.
        self.rows = {key[:3]: fact.row for key, fact in sorted(self.facts[ROW_FACT].items())}
        present = len(slaves.journal_stores)
        total = sum(fact.HasField("entry") for fact in self.facts[SLAVE_FACT].values())
        if total - present >= self.end.copies:
            self.report(f"only {present} of {total} slaves: the last changes may be missing")

    def report(self, problem):
        self.has_problems = True
        warn(problem)

    def newest_root(self, root_key):
        """journal.md, The root."""
        names = (name for name in self.slaves.copies if name[:4] == be32(0))
        for name in sorted(names, key=sequence_of, reverse=True):
            for place in self.slaves.copies[name]:
                with suppress(*FAILURES):
                    return decoding.open_root(root_key, name, read_range(*place)[8:])
        raise Unreadable("no root opens; these folders have no intact journal, "
                         "or the sheet belongs to another archive")

    def block(self, name):
        """Returns the first copy of a block that opens."""
        for place in self.slaves.copies[name]:
            with suppress(*FAILURES):
                sealed = read_range(*place)[8:]
                key = self.keys[THRESHOLD_KEY, "", number(sealed[1:5])]
                return decoding.open_block(key, name, sealed)
        raise Unreadable(f"no slave has a readable copy of block {sequence_of(name)}")

    def find_end(self):
        """journal.md, Reading, steps 1 and 2."""
        for name in sorted(self.slaves.copies, reverse=True):
            try:
                if name[:4] == be32(1) and not self.slaves.is_deleted(name):
                    if not (block := self.block(name)).continues:
                        return name, block
            except Unreadable as failure:
                self.report(f"{failure}: files may be missing, and removed ones may be back")
        raise Unreadable("no block of the journal opens")

    def blocks_in_use(self, name):
        """journal.md, Reading, steps 3 and 4. Returns the blocks from the oldest to the end."""
        blocks = {}
        named = []
        in_manifest = False
        while name:
            block = blocks[name] = self.block(name)
            in_manifest |= block.kind == MANIFEST_BLOCK and not block.continues
            if in_manifest:
                named += block.manifest
            name = None if in_manifest and block.blocks_before == 0 else block.previous
        blocks |= {name: self.block(name) for name in named}
        return [blocks[name] for name in sorted(blocks, key=sequence_of)]

    def read_facts(self, blocks):
        """journal.md, Facts; README.md, Later formats. Returns the values by kind and key."""
        facts = defaultdict(dict)
        for block in blocks:
            if block.format > 3:
                self.report("the journal has a block of a later format")
            for fact in block.facts:
                kind = fact.key.kind
                if not (1 <= fact.key.row_kind <= 8 if kind == ROW_FACT else 2 <= kind <= 12):
                    self.report("the journal has a fact or a row of an unknown kind")
                if kind == AUDIT_FACT:
                    continue  # Files need no audit, and it can be large.
                key = (fact.key.scope, fact.key.row_kind, fact.key.id, fact.key.number)
                facts[kind].pop(key, None)
                if field := fact.WhichOneof("value"):
                    facts[kind][key] = getattr(fact, field)
        return facts

    def open_row(self, site, kind, row_id):
        """rows.md, Seals. An absent row of labels or of consent counts as empty."""
        if kind in (LABELS_ROW, CONSENT_ROW) and (site, kind, row_id) not in self.rows:
            return Row(parse("RowFacts"), parse("RowContent"), b"")
        row = self.rows[site, kind, row_id]
        named = type(row)(
            kind=kind, id=row_id, version=row.version, command=row.command, facts=row.facts)
        named.facts.SetInParent()
        named.facts.DiscardUnknownFields()
        additional = f"SFMedIR/row/1 {site} ".encode() + named.SerializeToString()
        key = self.keys[IMAGE_KEY, f"{site}:default", number(row.sealed[1:5])]
        text = open_seal(key, row.sealed, additional, start=5)
        if kind == OBJECT_ROW:
            return Row(row.facts, parse("RowContent", unpad(text[64:])), text[:32])
        content = parse("RowContent", unpad(text))
        for label in content.labels:
            if label.text_key:
                label.value = self.long_report(site, label.text_key, label.text_bytes)
        return Row(row.facts, content, b"")

    def present_id(self, site: str, patient: bytes) -> str:
        """rows.md, The row of a patient. After a merge or a move, files state another id."""
        row_id = decoding.sha256(b"SFMedIR/typed/1 row 1 " + patient)[:16]
        if (site, TYPED_ROW, row_id) not in self.rows:
            return ""
        value = self.open_row(site, TYPED_ROW, row_id).content.value
        aliases = parse("PatientRecord", value).aliases
        return str(aliases[0].id).strip(" ") if aliases and not aliases[0].is_unconfirmed else ""

    def long_report(self, site: str, key: bytes, size: int) -> str:
        """labels.md, Long reports."""
        text = b""
        for part in range(-(-size // REPORT_PART_BYTES)):
            row_id = decoding.sha256(b"SFMedIR/typed/1 row 6 " + key + bytes([part]))[:16]
            value = self.open_row(site, TYPED_ROW, row_id).content.value
            text += open_seal(key, parse("ReportPart", value).sealed, row_id)
        return text.decode()


def read_parts(archive, record):
    """encrypted-threshold.md; shadow.md, Stripes and MAC. Yields the parts of an object."""
    sharing = archive.facts[SHARING_FACT]["", 0, record.object_id, 0]
    context = record.object_id + be32(sharing.epoch)
    sealed = sharing.encrypted_threshold
    cipher = AESGCM(archive.keys[THRESHOLD_KEY, "", number(sealed[:4])])
    r, mac_key = struct.unpack("B15x32s", cipher.decrypt(sealed[4:16], sealed[16:], context))
    context += be64(sum(record.part_bytes))
    shadows = [(placement.index, shadow) for placement in sharing.placements
               for shadow in archive.slaves.shadows(placement.name)]
    stripes = count()
    offset = 0
    for part_length in record.part_bytes:
        part = []
        for start in range(0, max(1, part_length), SHADOW_STRIPE):
            stripe = next(stripes)
            length = min(SHADOW_STRIPE, part_length - start)
            end = offset + decoding.stripe_shape(length, r)[2]
            shares = {}
            for index, shadow in shadows:
                try:
                    AESGCM(mac_key).decrypt(be64(stripe) + be32(index), shadow[end:end + 16],
                                            context + shadow[offset:end])
                    shares[index] = shadow[offset:end]
                except InvalidTag:
                    warn(f"shadow {index} of {record.object_id.hex()} is damaged")
            require(len(shares) >= r, f"too few shadows: {len(shares)} of {r} can be read")
            chosen = dict(list(shares.items())[:r])
            part.append(decoding.join_shares(chosen, length, record.object_id))
            offset = end + 16
        yield b"".join(part)


def open_file(own_key, file, parts):
    """object.md, from Keys to The original. Returns the original's metadata and verified bytes."""
    shared_key = hkdf(own_key, "SFMedIR/shared/1")
    sealed = parse("FileDescription", parts[file.number])
    info = f"SFMedIR/description/1 {file.number} {file.file_id.hex()} {file.salt.hex()}"
    metadata = open_seal(hkdf(shared_key, info), sealed.sealed_metadata, b"\1")
    identity = open_seal(hkdf(own_key, info), sealed.sealed_identity, b"\1")
    stored = parse("FileMetadata", unpad(metadata))
    original = parse("FileIdentity", unpad(identity)).metadata
    key = hkdf(shared_key, f"SFMedIR/content/1 {file.number} {file.salt.hex()}")
    content = decoding.decrypt_content(
        parts[len(parts) // 2 + file.number], key, stored.file_bytes + stored.attached_bytes)
    data = content[:stored.file_bytes]
    if stored.file_digest != original.file_digest:
        remainder = open_seal(hkdf(own_key, info), sealed.sealed_remainder, b"\2")
        data = decoding.apply_remainder(remainder, data, content[stored.file_bytes:])
    require(decoding.sha256(data) == original.file_digest, "the SHA-256 is wrong")
    return original, data


def study_dates(archive: Archive) -> dict[tuple[str, bytes], str]:
    """export.md, Paths. Returns the date of each study that has one, by its site and id."""
    best: dict[tuple[str, bytes], tuple[int, int, str]] = {}
    for record in (fact.record for fact in archive.facts[OBJECT_FACT].values()):
        if not any(file.salt and not file.removed_at_milliseconds for file in record.files):
            continue
        try:
            row = archive.open_row(record.site, OBJECT_ROW, record.object_id)
            study = record.site, archive.open_row(
                record.site, SERIES_ROW, row.facts.parent).facts.parent
            text = open_seal(hkdf(row.own_key, "SFMedIR/summary/1"), record.sealed_summary, b"\1")
            common = parse("ObjectSummary", unpad(text)).common
        except FAILURES:
            continue  # The restore of its files reports the damage.
        dicom = common.dicom
        is_capture = (dicom.class_uid + ".").startswith(SECONDARY_CAPTURE + ".")
        kind = 2 if not common.width else int(is_capture or bool(common.no_case))
        digits = dicom.series_number.strip().removeprefix("+")
        series = int(digits) if digits.isascii() and digits.isdigit() else LAST_SERIES
        source = kind, min(series, LAST_SERIES), str(dicom.study_date)
        if dicom.study_date:
            best[study] = min(source, best.get(study, source))
    return {study: source[2] for study, source in best.items()}


def restore_file(archive, record, file, parts, dates, out):
    """rows.md, Joining. Writes the file, and returns its line of the manifest."""
    site = record.site
    row = archive.open_row(site, OBJECT_ROW, record.object_id)
    series_id = row.facts.parent
    study_id = archive.open_row(site, SERIES_ROW, series_id).facts.parent
    study = archive.open_row(site, STUDY_ROW, study_id)
    label_rows = [archive.open_row(site, LABELS_ROW, subject)
                  for subject in (study.facts.parent, study_id, series_id, file.file_id)]
    if label_rows[3].facts.parent != series_id:
        label_rows.pop()
    labels, stored_labels = decoding.join_labels(label_rows)
    consents = [archive.open_row(site, CONSENT_ROW, token) for token in study.facts.consents]
    original, data = open_file(row.own_key, file, parts)
    line = {"site": site, "id": file.file_id.hex(), "case": series_id.hex(),
            "patient": (archive.present_id(site, study.facts.parent) or study.content.patient
                        or original.dicom.patient_id.strip(" ")),
            "file_name": original.file_name, "sha256": original.file_digest.hex(),
            "labels": labels, "stored_labels": stored_labels,
            "withheld": any(consent.facts.withheld for consent in consents)}
    if original.HasField("dicom"):
        original.dicom.study_date = dates.get((site, study_id), original.dicom.study_date)
    path = out.joinpath(*decoding.export_path(line, original, study.facts.parent, series_id))
    return line | {"path": write_new(path, line["id"], data).relative_to(out).as_posix()}


def write_new(path, file_id, data):
    """export.md: a name that the folder has already, in any case, gets the file's id."""
    path.parent.mkdir(parents=True, exist_ok=True)
    if path.name.lower() in map(str.lower, os.listdir(path.parent)):
        path = path.with_name(f"{file_id}-{path.name}")
    with open(path, "xb") as output:
        output.write(data)
    return path


def restore(archive, out):
    """README.md, steps 5 to 11. Yields a line of the manifest for each current file."""
    dates = study_dates(archive)
    for record in (fact.record for fact in archive.facts[OBJECT_FACT].values()):
        parts = None
        for file in record.files:
            if file.salt and not file.removed_at_milliseconds:
                try:
                    parts = parts or list(read_parts(archive, record))
                    yield restore_file(archive, record, file, parts, dates, out)
                except FAILURES as failure:
                    archive.report(f"not restored: {record.site} {file.file_id.hex()}: {failure!r}")
                    yield {"site": record.site, "id": file.file_id.hex(), "problem": repr(failure)}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--sheet", type=Path, action="append", required=True, metavar="FILE",
                        help="a file with the recovery sheet; repeat it for a split key")
    parser.add_argument("--out", type=Path, required=True, help="a new or empty folder")
    parser.add_argument("slaves", type=Path, nargs="+", metavar="SLAVE_FOLDER")
    arguments = parser.parse_args()
    out = arguments.out.resolve()
    os.umask(0o077)  # The output is not encrypted.
    try:
        require(not any(out.is_relative_to(slave.resolve()) for slave in arguments.slaves),
                f"{out} lies in a slave's folder")
        require(not any(out.glob("*")), f"{out} is not empty")
        decoding.message_classes()  # A missing protoc must not look like a damaged root.
        sheets = [path.read_text("ascii", errors="ignore") for path in arguments.sheet]
        archive = Archive(Slaves(arguments.slaves), decoding.root_key_of(sheets))
        out.mkdir(parents=True, exist_ok=True)
        with open(out / "manifest.jsonl", "w", encoding="utf-8") as manifest:
            manifest.writelines(json.dumps(line) + "\n" for line in restore(archive, out))
    except (*FAILURES, CalledProcessError) as failure:
        parser.exit(2, f"cannot restore: {failure}\n")
    print(f"the journal ends at {time.ctime(archive.end.at_milliseconds // 1000)}")
    sys.exit("the restore is incomplete or unproven; see above" if archive.has_problems else 0)


if __name__ == "__main__":
    main()

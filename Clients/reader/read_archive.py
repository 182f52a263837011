#!/usr/bin/env python3
"""Restores the files of an SFMedIR archive from the slaves' folders, without SFMedIR.

It writes each original to OUT/SITE/PATIENT/STUDY/SERIES/FILE, and a line for each file to
OUT/manifest.jsonl. Removed and erased files stay out. It changes nothing in the slaves' folders.
Exit codes: 0 all is restored; 1 something is lost or unproven; 2 it could not continue.

It does not read:
- buckets, unless their objects are copied to a folder;
- the archive at an earlier time, as 'sfmedir restore --before' does;
- a shadow that has moved since the last readable block of the journal;
- lists, settings, former versions of rows, objections of patients without files, and the data
  of searches.
It verifies the MAC of all that it reads, but reads no more shadows than it needs.

This program was written from docs/formats alone. Each docstring names the page and the section.
"""

import argparse
import functools
import hashlib
import json
import os
import re
import struct
import sys
import zlib
from collections import defaultdict, namedtuple
from datetime import UTC, datetime
from pathlib import Path
from tempfile import TemporaryFile

import google_crc32c
from google.protobuf.message import DecodeError
from zstandard import ZstdError

import archive_decoding as decoding
from archive_decoding import (
    MEMORY_LIMIT, MESSAGES, Unreadable, be32, be64, hkdf, number, open_seal, parse, require, unpad)

# What bad bytes or a bad disk can raise. Each costs only the item that is being read.
FAILURES = (Unreadable, DecodeError, ZstdError, zlib.error, struct.error, ValueError, OSError)

# The values of the enums in Protos/.
IMAGE_KEY, THRESHOLD_KEY = 1, 2
ROW_FACT, OBJECT_FACT, SHARING_FACT, SLAVE_FACT = 1, 2, 3, 9
CONSENT_ROW, STUDY_ROW, SERIES_ROW, OBJECT_ROW, LABELS_ROW = 1, 2, 3, 4, 5
MANIFEST_BLOCK = 2

SHADOW_STRIPE = 256 << 10
Row = namedtuple("Row", "facts content keys")


@functools.cache
def warn(text):
    """Prints each text once."""
    print(text, file=sys.stderr)


# ---- The slaves' stores

class Record(namedtuple("Record", "sequence is_value path offset size")):
    """A value or a tombstone. `offset` and `size` are those of its payload."""

    def read(self, start, count):
        return read_range(self.path, self.offset + start, min(count, self.size - start))


def read_range(path, offset, count):
    """Returns fewer bytes if the file is cut off, and none if the disk fails."""
    try:
        with open(path, "rb") as file:
            file.seek(offset)
            return file.read(max(0, count))
    except OSError as failure:
        warn(f"cannot read {path}: {failure.strerror}")
        return b""


def has_checksum(data, stored):
    return google_crc32c.value(data) == int.from_bytes(stored, "little")


def read_segment(path, identifiers):
    """segment.md, Record. Yields each key and its record. Payloads are left to their MACs."""
    offset = 64
    while head := read_range(path, offset, 32 + 64):
        if len(head) >= 32 and head[:5] == b"SFMR\1":
            kind, key_size, sequence, size = struct.unpack_from("<BBxQI", head, 5)
            key = head[32:32 + key_size]
            if has_checksum(identifiers + struct.pack("<Q", offset) + head[:28] + key, head[28:32]):
                if kind in (1, 2):
                    yield key, Record(sequence, kind == 1, path, offset + 32 + key_size, size)
                offset += 32 + key_size + size
                continue
        warn(f"{path} has a damaged record")
        window = read_range(path, offset + 1, 4096 + 3)
        offset += 1 + (window.index(b"SFMR") if b"SFMR" in window else 4096)


def read_store(folder, stores):
    """segment.md, Reading a store and Buckets. Adds records to stores[store identifier][key]."""
    # Of a bucket's names with one identifier, the last has the highest revision.
    paths = {int(path.name[:16], 16): path for path in sorted(folder.glob("*.segment"))
             if re.fullmatch(r"[0-9a-f]{16}(-[0-9a-f]{16})*", path.stem) and path.is_file()}
    headers = {identifier: read_range(path, 0, 64) for identifier, path in paths.items()}
    intact = {identifier: header for identifier, header in headers.items()
              if header[:12] == b"SFMSEGMT\1\0\0\0" and has_checksum(header[:60], header[60:])}
    # A folder has one store identifier, so that a forged slave gets only one vote.
    store_id = next(iter(intact.values()), b"")[24:40]
    if not intact and (folder / "store.manifest").is_file():
        store_id = read_range(folder / "store.manifest", 24, 16)
    covered = 0
    for identifier, path in paths.items():
        if identifier > covered:
            covered = int.from_bytes(intact.get(identifier, b"")[48:56], "little")
            for key, record in read_segment(path, store_id + struct.pack("<Q", identifier)):
                if key not in stores[store_id] or record.sequence > stores[store_id][key].sequence:
                    stores[store_id][key] = record


class Slaves:
    """segment.md, A slave's keys. Knows where each record is, and holds no payload."""

    def __init__(self, folders):
        shadow_stores = defaultdict(dict)
        journal_stores = defaultdict(dict)
        for folder in folders:
            if (folder / "segments").is_dir():
                folder = folder / "segments"
            if not (folder / "journal").is_dir():
                warn(f"{folder} has no folder 'journal'")
            read_store(folder, shadow_stores)
            read_store(folder / "journal", journal_stores)
        self.count = len(journal_stores)
        self.shadow_stores = list(shadow_stores.values())
        # By the name of a block or root: its records, and the stores that have it or its marker.
        self.copies = defaultdict(list)
        self.holders = defaultdict(set)
        self.markers = defaultdict(set)
        for store_id, store in journal_stores.items():
            for key, record in store.items():
                if record.is_value and len(key) == 48:
                    self.copies[key[:32]].append(record)
                    self.holders[key[:32]].add(store_id)
                elif record.is_value and len(key) == 64:
                    self.markers[key[16:48]].add(store_id)

    def is_deleted(self, name):
        """journal.md, Reading, step 2."""
        return 2 * len(self.markers[name] & self.holders[name]) > len(self.holders[name])

    def open_any_copy(self, name, open_sealed):
        """Returns `open_sealed(bytes)` of the first copy of a block or root that opens, or None."""
        for record in self.copies.get(name, []):
            try:
                return open_sealed(record.read(8, MEMORY_LIMIT))
            except FAILURES:
                continue
        return None

    def read_shadow(self, name, offset, count):
        """Yields a range of a shadow, once for each store that has it."""
        for store in self.shadow_stores:
            data = b""
            while len(data) < count:
                part, start = divmod(offset + len(data), 4 << 20)
                record = store.get(b"\xff" * 17 + name + be32(part) if part else name)
                piece = record.read(start, count - len(data)) if record else b""
                if not piece:
                    break
                data += piece
            if data:
                yield data


# ---- The root and the journal

def read_keys(slaves, root_key):
    """journal.md, The root. Returns the keys by (kind, scope, version)."""
    names = [name for name in slaves.copies if name[:4] == be32(0)]
    require(names, "these folders have no root; name the folders of the slaves")
    keys = {}
    listed = set()
    for name in sorted(names, key=sequence_of, reverse=True):
        root = slaves.open_any_copy(name, lambda sealed: decoding.open_root(root_key, name, sealed))
        if root:
            state, bundle = root
            require(keys or state.format <= 1, decoding.LATER_FORMAT)
            keys |= {key: value for key, value in bundle.items() if key not in listed}
            listed |= {(known.kind, known.scope, known.version) for known in state.keys}
    require(keys, "no root opens; the sheet belongs to another archive, or all roots are damaged")
    return keys


def sequence_of(name):
    """journal.md, Names."""
    return number(name[8:16])


class Archive:
    """The keys, and the facts of the journal that hold."""

    def __init__(self, slaves, root_key):
        self.slaves = slaves
        # Something is lost or unproven. Damage that another slave makes up for does not count.
        self.has_problems = False
        self.keys = read_keys(slaves, root_key)
        self.names = sorted(name for name in slaves.copies if name[:4] == be32(1))
        end_name, self.end = self.find_end()
        # facts[kind][scope, row kind, id, number] is the encoded value.
        self.facts = self.read_facts(end_name)
        # The highest version of a row comes last, and replaces the others.
        self.rows = {key[:3]: value for key, value in sorted(self.facts[ROW_FACT].items())}

        total = sum(1 for fact in self.facts[SLAVE_FACT].values() if parse("SlaveFact", fact).entry)
        if total - slaves.count >= self.end.copies:
            self.report(f"only {slaves.count} of {total} slaves: the last changes may be missing")

    def report(self, problem):
        self.has_problems = True
        warn(problem)

    def key(self, kind, scope, encoded_version):
        name = (kind, scope, number(encoded_version))
        require(name in self.keys, f"no root has the key {name}")
        return self.keys[name]

    def block(self, name):
        return self.slaves.open_any_copy(name, lambda sealed: decoding.open_block(
            self.key(THRESHOLD_KEY, "", sealed[1:5]), name, sealed))

    def report_gap(self, name):
        self.report(f"no slave has a readable copy of block {sequence_of(name)} of the journal: "
                    "files may be missing, and removed ones may be back")

    def find_end(self):
        """journal.md, Reading, step 2."""
        for name in reversed([name for name in self.names if not self.slaves.is_deleted(name)]):
            if (block := self.block(name)) is None:
                self.report_gap(name)
            elif not block.continues:
                require(block.format <= 1, decoding.LATER_FORMAT)
                return name, block
        raise Unreadable("no block of the journal opens")

    def blocks_in_use(self, name):
        """journal.md, Reading, steps 3 and 4. Yields each name and its block."""
        # What the manifest names so far. None outside a manifest, and after a gap in it.
        named = None
        while name:
            if (block := self.block(name)) is None:
                self.report_gap(name)
                named = None
                earlier = (other for other in self.names if sequence_of(other) < sequence_of(name))
                name = max(earlier, default=None)
                continue
            yield name, block
            if block.kind == MANIFEST_BLOCK and not block.continues:
                named = []
            if named is not None:
                named += block.manifest
                if block.blocks_before == 0:
                    break
            require(sequence_of(block.previous) < sequence_of(name), "the journal has a loop")
            name = block.previous
        for name in named or []:
            if (block := self.block(name)) is None:
                self.report_gap(name)
            else:
                yield name, block

    def read_facts(self, end_name):
        """journal.md, Facts."""
        facts = {ROW_FACT: {}, OBJECT_FACT: {}, SHARING_FACT: {}, SLAVE_FACT: {}}
        sequences = {}
        for name, block in self.blocks_in_use(end_name):
            if not decoding.is_understood(block):
                self.report("the journal has facts of an unknown kind or of a later format")
            for fact in block.facts:
                kind = fact.key.kind
                key = (fact.key.scope, fact.key.row_kind, fact.key.id, fact.key.number)
                if kind in facts and sequence_of(name) >= sequences.get((kind, key), 0):
                    sequences[kind, key] = sequence_of(name)
                    facts[kind].pop(key, None)
                    if value := fact.row or fact.object or fact.sharing or fact.slave:
                        facts[kind][key] = value
        return facts

    def open_row(self, site, kind, row_id):
        """rows.md, Seals. Opens the highest version."""
        require((site, kind, row_id) in self.rows, f"the row {row_id.hex()} is missing")
        row = parse("RowFact", self.rows[site, kind, row_id]).row
        named = MESSAGES["SealedRow"](
            kind=kind, id=row_id, version=row.version, command=row.command, facts=row.facts)
        named.facts.SetInParent()
        named.facts.DiscardUnknownFields()
        additional = f"SFMedIR/row/1 {site} ".encode() + named.SerializeToString()
        key = self.key(IMAGE_KEY, f"{site}:default", row.sealed[1:5])
        text = open_seal(key, row.sealed, additional, has_key_version=True)
        keys_size = 64 if kind == OBJECT_ROW else 0
        return Row(row.facts, parse("RowContent", unpad(text[keys_size:])), text[:keys_size])

    def row_or_empty(self, site, kind, row_id):
        """For rows without which a file can still be restored. Reports a row that is lost."""
        if (site, kind, row_id) in self.rows or kind in (STUDY_ROW, SERIES_ROW):
            try:
                return self.open_row(site, kind, row_id)
            except FAILURES as failure:
                self.report(f"labels or consent of {row_id.hex()} are lost: {failure}")
        return Row(parse("RowFacts"), parse("RowContent"), b"")


# ---- Objects

class StoredObject:
    """An object with its keys: object.md, Keys; encrypted-threshold.md."""

    def __init__(self, archive, record):
        self.archive = archive
        self.record = record
        self.id = record.object_id
        require(len(record.part_bytes) == 2 * len(record.files), "the record has wrong parts")
        sharing = archive.facts[SHARING_FACT].get(("", 0, self.id, 0))
        require(sharing, "the journal names no shadows")
        self.sharing = parse("SharingFact", sharing)
        sealed = self.sharing.encrypted_threshold
        threshold = decoding.open_gcm(
            archive.key(THRESHOLD_KEY, "", sealed[:4]), sealed[4:16], sealed[16:],
            self.id + be32(self.sharing.epoch), "the threshold")
        self.r, self.mac_key = struct.unpack("B15x32s", threshold)
        require(2 <= self.r <= 8, "the threshold is out of range")
        row = archive.open_row(record.site, OBJECT_ROW, self.id)
        self.series_id = row.facts.parent
        self.own_key = row.keys[:32]
        self.shared_key = hkdf(self.own_key, "SFMedIR/shared/1")

    def share_size(self, stripe_length):
        """With the MAC."""
        return decoding.stripe_shape(stripe_length, self.r)[2] + 16

    def read_stripe(self, stripe, offset, length):
        """shadow.md, MAC. `offset` is the place of the stripe's share in each shadow."""
        context = self.id + be32(self.sharing.epoch) + be64(sum(self.record.part_bytes))
        size = self.share_size(length)
        shares = {}
        for shadow in self.sharing.placements:
            require(1 <= shadow.index <= 255, "a shadow has a wrong index")
            for data in self.archive.slaves.read_shadow(shadow.name, offset, size):
                try:
                    decoding.open_gcm(self.mac_key, be64(stripe) + be32(shadow.index),
                                      data[size - 16:], context + data[:size - 16], "a share")
                    shares[shadow.index] = data[:size - 16]
                except Unreadable:
                    warn(f"shadow {shadow.index} of {self.id.hex()} is damaged")
            if len(shares) == self.r:
                return decoding.join_shares(shares, length, self.id)
        raise Unreadable(f"too few shadows: {self.r} are needed, and {len(shares)} can be read")

    def part_stripes(self, part):
        """shadow.md, Stripes. Yields the stripes of one part."""
        stripe = 0
        offset = 0
        for length in self.record.part_bytes[:part]:
            before_last = max(0, length - 1) // SHADOW_STRIPE
            stripe += before_last + 1
            offset += before_last * self.share_size(SHADOW_STRIPE)
            offset += self.share_size(length - before_last * SHADOW_STRIPE)
        for start in range(0, self.record.part_bytes[part], SHADOW_STRIPE):
            length = min(SHADOW_STRIPE, self.record.part_bytes[part] - start)
            yield self.read_stripe(stripe, offset, length)
            stripe += 1
            offset += self.share_size(length)

    def describe(self, file):
        """object.md, Descriptions. Returns metadata of content and original, and remainder."""
        require(file.number < len(self.record.files), "a file has a wrong number")
        require(self.record.part_bytes[file.number] <= MEMORY_LIMIT, "a description is too large")
        sealed = parse("FileDescription", b"".join(self.part_stripes(file.number)))
        info = f"SFMedIR/description/1 {file.number} {file.file_id.hex()} {file.salt.hex()}"
        own_key = hkdf(self.own_key, info)
        metadata = open_seal(hkdf(self.shared_key, info), sealed.sealed_metadata, b"\1")
        identity = open_seal(own_key, sealed.sealed_identity, b"\1")
        remainder = sealed.sealed_remainder and open_seal(own_key, sealed.sealed_remainder, b"\2")
        return (parse("FileMetadata", unpad(metadata)),
                parse("FileIdentity", unpad(identity)).metadata, remainder)

    def original(self, file, stored, original, remainder, scratch):
        """object.md, The original. Yields its bytes in pieces."""
        key = hkdf(self.shared_key, f"SFMedIR/content/1 {file.number} {file.salt.hex()}")
        with TemporaryFile(dir=scratch) as encrypted, TemporaryFile(dir=scratch) as content:
            encrypted.writelines(self.part_stripes(len(self.record.files) + file.number))
            encrypted.seek(0)
            content.writelines(decoding.decrypt_content(
                encrypted.read, key, stored.file_bytes + stored.attached_bytes))
            if remainder[:1] == b"\2":
                remainder_key, size = struct.unpack(">x32sI", remainder)
                require(size <= MEMORY_LIMIT, "a remainder is too large")
                content.seek(stored.file_bytes)
                remainder = b"".join(decoding.decrypt_content(content.read, remainder_key, size))
            if stored.file_digest == original.file_digest:
                steps = [(b"", 0, stored.file_bytes)]
            else:
                steps = decoding.remainder_steps(remainder)
            for inserted, offset, count in steps:
                require(offset + count <= stored.file_bytes, "a remainder points outside its file")
                yield inserted
                content.seek(offset)
                for done in range(0, count, 1 << 20):
                    yield content.read(min(1 << 20, count - done))


# ---- The output

def write_verified(pieces, original, path, out):
    """object.md, The original, step 3. The file gets its name only if its digest is right."""
    digest = hashlib.sha256()
    try:
        with open(out / ".partial", "wb") as file:
            for piece in pieces:
                require(file.tell() + len(piece) <= original.file_bytes, "the file is too long")
                digest.update(piece)
                file.write(piece)
        require(digest.digest() == original.file_digest, "the SHA-256 is wrong")
        require(not path.exists(), "another file has its path")
        path.parent.mkdir(parents=True, exist_ok=True)
        (out / ".partial").rename(path)
    finally:
        (out / ".partial").unlink(missing_ok=True)


def restore_object(archive, record, out):
    """README.md, steps 5 to 11; rows.md, Joining. Yields a line of the manifest for each file."""
    site = record.site
    for file in record.files:
        if file.removed_at_milliseconds or not file.salt:
            continue
        line = {"site": site, "id": file.file_id.hex()}
        try:
            stored = StoredObject(archive, record)
            study_id = archive.row_or_empty(site, SERIES_ROW, stored.series_id).facts.parent
            study = archive.row_or_empty(site, STUDY_ROW, study_id)
            rows = [archive.row_or_empty(site, LABELS_ROW, subject)
                    for subject in (study.facts.parent, study_id, stored.series_id, file.file_id)]
            if rows[3].facts.parent != stored.series_id:
                rows.pop()
            line["patient"] = study.content.patient
            line["labels"], line["stored_labels"] = decoding.join_labels(rows)
            line["withheld"] = any(archive.row_or_empty(site, CONSENT_ROW, consent).facts.withheld
                                   for consent in study.facts.consents)
            description = stored.describe(file)
            original = description[1]
            line["patient"] = study.content.patient or original.dicom.patient_id.strip(" ")
            line |= {"file_name": original.file_name, "sha256": original.file_digest.hex()}
            names = decoding.export_path(line, original, study.facts.parent, stored.series_id)
            path = out.joinpath(*names)
            if path.exists():
                path = path.with_name(f"{line['id']}-{path.name}")
            write_verified(stored.original(file, *description, out), original, path, out)
            line["path"] = path.relative_to(out).as_posix()
        except FAILURES as failure:
            line["problem"] = str(failure)
            known = {key: line.get(key) for key in ("site", "id", "patient", "file_name")}
            archive.report(f"not restored: {json.dumps(known)}: {failure}")
        yield line


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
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
        require(not out.exists() or not any(out.iterdir()), f"{out} is not empty")
        sheets = [path.read_text("ascii", errors="ignore") for path in arguments.sheet]
        root_key = decoding.root_key_of(sheets)
        archive = Archive(Slaves(arguments.slaves), root_key)
        out.mkdir(parents=True, exist_ok=True)
        restored = 0
        with open(out / "manifest.jsonl", "w", encoding="utf-8") as manifest:
            for value in archive.facts[OBJECT_FACT].values():
                for line in restore_object(archive, parse("ObjectFact", value).record, out):
                    print(json.dumps(line), file=manifest)
                    restored += "path" in line
        last_change = datetime.fromtimestamp(archive.end.at_milliseconds // 1000, UTC)
    except FAILURES as failure:
        parser.exit(2, f"cannot restore: {failure}\n")
    print(f"restored {restored} files; the journal ends at {last_change}")
    sys.exit("the restore is incomplete or unproven; see above" if archive.has_problems else 0)


if __name__ == "__main__":
    main()

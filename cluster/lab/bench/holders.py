"""Finds the slaves' segments that hold a patient, and what an erasure rewrites of them.

It reads the slaves' files with the second reader, so it does not rely on what the daemons say."""

import importlib
import struct
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from cluster.lab.harness import ROOT, DevCluster

sys.path.append(str(ROOT / "Clients/reader"))
reader = importlib.import_module("read_archive")
decoding = importlib.import_module("archive_decoding")

SHADOW_KEY_BYTES, PART_KEY_BYTES, BLOCK_KEY_BYTES = 16, 37, 48


@dataclass(frozen=True)
class Segment:
    """What the header and the sizes of a segment's files say (docs/formats/segment.md)."""

    identifier: int
    covers_through: int
    generation: int
    size_bytes: int
    hint_bytes: int


def segments(cluster: DevCluster) -> dict[Path, Segment]:
    def described(path: Path) -> Segment:
        header = reader.read_range(path, 0, 64)
        identifier, covers_through, generation = struct.unpack("<16xQ24xQI4x", header)
        hints = path.with_suffix(".hint")
        hint_bytes = hints.stat().st_size if hints.exists() else 0
        return Segment(identifier, covers_through, generation, path.stat().st_size, hint_bytes)

    return {path: described(path) for path in cluster.folder.glob("state/scs-*/**/*.segment")}


def _values(path: Path) -> Iterator[tuple[bytes, Any]]:
    """Yields the key and the place of each value in a segment, also if it is deleted."""
    header = reader.read_range(path, 0, 64)
    for key, record in reader.read_segment(path, header[24:40] + header[16:24]):
        if record.is_value:
            yield key, record.place


class Patient:
    """The ids by which the slaves know a patient. Create it before the erasure."""

    def __init__(self, cluster: DevCluster, patient: str) -> None:
        self._cluster = cluster
        files = [one for one in cluster.command("ls", "--files", patient) if one["type"] == "file"]
        kinds = ("patient_id", "study_id", "series_id", "file_id")
        self._ids = {bytes.fromhex(file[kind]) for file in files for kind in kinds}
        slaves = sorted(cluster.folder.glob("state/scs-*"))
        root_key = decoding.root_key_of([cluster.sheet.read_text()])
        archive = reader.Archive(reader.Slaves(slaves), root_key)
        self._keys = archive.keys
        objects = [
            fact.record
            for fact in archive.facts[reader.OBJECT_FACT].values()
            if fact.series_id in self._ids
        ]
        self._ids |= {record.object_id for record in objects}
        self._prefixes = {
            decoding.sha256(
                f"sfmedir-shadow-name-1\n{record.site}\n{slave.name}\n".encode() + record.object_id
            )[:8]
            for record in objects
            for slave in slaves
        }
        self._blocks: dict[bytes, bool] = {}

    def _is_in(self, key: bytes, place: Any) -> bool:
        if len(key) in (SHADOW_KEY_BYTES, PART_KEY_BYTES):
            name = key if len(key) == SHADOW_KEY_BYTES else key[17:]
            return name[:8] in self._prefixes
        if len(key) != BLOCK_KEY_BYTES or key[:4] != decoding.be32(1):
            return False
        if key not in self._blocks:
            sealed = reader.read_range(*place)[8:]
            secret = self._keys[reader.THRESHOLD_KEY, "", int.from_bytes(sealed[1:5], "big")]
            text = decoding.open_block(secret, key[:32], sealed).SerializeToString()
            self._blocks[key] = any(one in text for one in self._ids)
        return self._blocks[key]

    def holders(self) -> dict[Path, set[bytes]]:
        """Returns each segment that has shadows or blocks of the patient, with their keys."""
        found = {
            path: {key for key, place in _values(path) if self._is_in(key, place)}
            for path in segments(self._cluster)
        }
        return {path: keys for path, keys in found.items() if keys}


def survivors(cluster: DevCluster, holders: dict[Path, set[bytes]]) -> list[Path]:
    """Returns the segments that still have one of the values that `holders` had."""
    erased = set().union(*holders.values())
    return [path for path in segments(cluster) if any(key in erased for key, _ in _values(path))]


def rewritten_bytes(path: Path, before: dict[Path, Segment], after: dict[Path, Segment]) -> int:
    """Returns what one rewrite of a segment has written.

    A second rewrite does not count, nor do neighbours that a compaction has merged with it."""
    old = before[path]
    for other, new in after.items():
        if other.parent == path.parent and new.identifier <= old.identifier <= new.covers_through:
            if other == path and new.generation == old.generation:
                return 0
            share = min(1.0, old.size_bytes / new.size_bytes)
            # A segment that was still growing gets its first hints just before its compaction.
            hints = new.hint_bytes * (1 if old.hint_bytes else 2)
            return round(share * (new.size_bytes + hints))
    return 0

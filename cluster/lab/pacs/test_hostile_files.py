"""Honest work while hostile files arrive: `make check WHAT=pacs STEPS=hostile_files`.

Two decompression bombs and each of FILES, by default one that crashes OpenJPEG, arrive at the same
time by upload, by C-STORE and as queries.
"""

import itertools
import json
import pathlib
import statistics
import struct
import time

from cluster.lab.harness import COMMAND_SECONDS, in_background, timed
from cluster.lab.pacs.gateway import ANY_SENDER, Gateway, dcmtk

CT = "1.2.840.10008.5.1.4.1.1.2"
JPEG_2000, HTJ2K = "1.2.840.10008.1.2.4.90", "1.2.840.10008.1.2.4.201"
NUMBERS = itertools.count(1)


def element(tag, kind, value):
    value = struct.pack("<H", value) if kind == "US" else value.encode()
    value += (b"\0" if kind == "UI" else b" ") * (len(value) % 2)
    return struct.pack("<HH2sH", tag >> 16, tag & 0xFFFF, kind.encode(), len(value)) + value


def jpeg_2000(side, frames, style, levels, packets):
    """A DICOM file of a new patient. Each frame has one tile."""
    sizes = [side, side, 0, 0] * 2
    stream = struct.pack(">4H8IH3B", 0xFF4F, 0xFF51, 41, style << 8, *sizes, 1, 7, 1, 1)
    stream += struct.pack(">2H10B", 0xFF52, 12, 0, 0, 0, 1, 0, levels, 4, 4, style, 1)
    stream += struct.pack(">2H", 0xFF5C, 4 + 3 * levels) + b"\x40" * (2 + 3 * levels)
    stream += struct.pack(">3HI2BH", 0xFF90, 10, 0, 14 + len(packets), 0, 1, 0xFF93)
    stream += packets + b"\xff\xd9"
    stream += b"\0" * (len(stream) % 2)
    uid = f"2.25.{next(NUMBERS)}"
    meta = b"".join(element(tag, "UI", value) for tag, value in [
        (0x20002, CT), (0x20003, uid), (0x20010, JPEG_2000)])
    attributes = [
        (0x80016, "UI", CT), (0x80018, "UI", uid), (0x80060, "CS", "CT"), (0x100020, "LO", uid),
        (0x20000D, "UI", uid + ".1"), (0x20000E, "UI", uid + ".2"), (0x280002, "US", 1),
        (0x280004, "CS", "MONOCHROME2"), (0x280008, "IS", str(frames)), (0x280010, "US", side),
        (0x280011, "US", side), (0x280100, "US", 8), (0x280101, "US", 8), (0x280102, "US", 7),
        (0x280103, "US", 0)]
    items = [struct.pack("<HHI", 0xFFFE, 0xE000, len(item)) + item
             for item in [b""] + [stream] * frames]
    return b"".join([
        bytes(128), b"DICM", struct.pack("<HH2sHI", 2, 0, b"UL", 4, len(meta)), meta,
        *(element(*attribute) for attribute in attributes),
        struct.pack("<HH2sHI", 0x7FE0, 0x10, b"OB", 0, 0xFFFFFFFF), *items,
        struct.pack("<HHI", 0xFFFE, 0xE0DD, 0)])


def hostile_files(folder, given_files):
    """The generated files are new each time, because a daemon remembers its verdicts."""
    folder.mkdir()
    for name in ("bomb-1", "bomb-2"):
        (folder / f"{name}.dcm").write_bytes(jpeg_2000(8000, 15, 0, 5, bytes(6)))
    if not given_files:
        block = bytes.fromhex("e7ffffffffff0700")
        (folder / "crash.dcm").write_bytes(jpeg_2000(8, 1, 0x40, 0, block))
    for given in given_files:
        # Older versions of storescu do not know HTJ2K. The same decoder reads both syntaxes.
        content = given.read_bytes()
        if folder.name == "c-store":
            content = content.replace(HTJ2K.encode(), JPEG_2000.encode() + b"\0", 1)
        (folder / given.name).write_bytes(content)
    return sorted(folder.iterdir())


def daemons(gateway):
    pids = [*gateway.cluster.pids().values(), gateway.process.pid]
    stats = [pathlib.Path(f"/proc/{pid}/stat") for pid in pids]
    return {stat for stat in stats if stat.exists() and stat.read_text().split()[2] != "Z"}


def test_hostile_files_delay_no_honest_upload_and_end_no_daemon(lab, options):
    folder = lab.folder()
    cluster = lab.cluster("--slaves", 3)
    gateway = Gateway(cluster)
    gateway.start(lab, ANY_SENDER)
    cluster.sfmedir("dev", "phantom", "--out", folder / "honest", "--count", 200)
    pictures, slices = (sorted((folder / "honest").glob(f"*.{end}")) for end in ("png", "dcm"))
    before = daemons(gateway)
    began = time.monotonic()
    times = {"upload": [], "query": []}

    dcmtk("storescu", gateway.port, "-xv", *hostile_files(folder / "c-store", options.hostile))
    calls = {(command, file.name): in_background(timed, cluster.attempt, command, file)
             for command in times for file in hostile_files(folder / command, options.hostile)}
    sent = 0
    for picture, dicom in zip(pictures, slices):
        for command, seconds in times.items():
            seconds.append(timed(cluster.command, command, picture)[0])
        dcmtk("storescu", gateway.port, "-xv", dicom)
        sent += 1
        if all(call.done() for call in calls.values()) and gateway.status()["waiting"] < 2:
            break
        # The pace of the honest user.
        time.sleep(0.3)

    for (command, name), call in calls.items():
        seconds, (code, lines, messages) = call.result(COMMAND_SECONDS)
        line = lines[0] if lines else json.loads(messages.splitlines()[0])
        said = line.get("remark") or line.get("error") or line.get("status") or "answered"
        said = said.replace(f"{folder}/", "")
        print(f"  {command} of {name}: {seconds:.1f} s, exit {code}: {said}")
        assert code in ((0, 65) if command == "query" else (int("it is damaged" in said),))
    for command, seconds in times.items():
        print(f"  honest {command}: {len(seconds)} times, "
              f"median {statistics.median(seconds):.2f} s, longest {max(seconds):.2f} s")
    status = gateway.drain(seconds=max(0, round(began + 120 - time.monotonic())))
    print(f"  by C-STORE after {time.monotonic() - began:.0f} s: {status['stored']} of "
          f"{status['received']} stored, {sent} of them honest; {status['refused']} refused")
    assert status["stored"] >= sent
    assert before <= daemons(gateway), "a daemon has ended"
    assert max(times["upload"]) <= 2

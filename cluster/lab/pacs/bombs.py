#!/usr/bin/env python3
"""Measures honest work while hostile files arrive: `make check WHAT=reader`.

  bombs.py [FILE...]

Two decompression bombs and each FILE, by default one that crashes OpenJPEG, arrive at the same time
by upload, by C-STORE and as queries. SFMEDIR_BIN names the folder of the programs. Needs storescu.
"""

import concurrent.futures
import itertools
import json
import os
import pathlib
import shutil
import statistics
import struct
import sys
import tempfile
import time

from peers import HOST, Hospital, run

ROOT = pathlib.Path(__file__).resolve().parents[3]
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


def hostile_files(folder):
    """The generated files are new each time, because a daemon remembers its verdicts."""
    folder.mkdir()
    for name in ("bomb-1", "bomb-2"):
        (folder / f"{name}.dcm").write_bytes(jpeg_2000(8000, 15, 0, 5, bytes(6)))
    if not sys.argv[1:]:
        block = bytes.fromhex("e7ffffffffff0700")
        (folder / "crash.dcm").write_bytes(jpeg_2000(8, 1, 0x40, 0, block))
    for given in map(pathlib.Path, sys.argv[1:]):
        # Older versions of storescu do not know HTJ2K. The same decoder reads both syntaxes.
        content = given.read_bytes()
        if folder.name == "c-store":
            content = content.replace(HTJ2K.encode(), JPEG_2000.encode() + b"\0", 1)
        (folder / given.name).write_bytes(content)
    return sorted(folder.iterdir())


def daemons(hospital):
    files = sorted((hospital.folder / "cluster/run").glob("*.json"))
    pids = [json.loads(file.read_text())["pid"] for file in files] + [hospital.gateway.pid]
    stats = [pathlib.Path(f"/proc/{pid}/stat") for pid in pids]
    return {stat for stat in stats if stat.exists() and stat.read_text().split()[2] != "Z"}


def timed(work, *words, **options):
    start = time.monotonic()
    result = work(*words, **options)
    return time.monotonic() - start, result


def measure(hospital):
    """Yields the name of each figure, its value, and whether that is good."""
    folder = hospital.folder

    def send(*files):
        run("storescu", "-xv", "-aec", "SFMEDIR", HOST, hospital.port, *files)

    run(hospital.programs / "sfmedir", "dev", "phantom", "--out", folder / "honest", "--count", 200)
    pictures, slices = (sorted((folder / "honest").glob(f"*.{end}")) for end in ("png", "dcm"))
    before, start = daemons(hospital), time.monotonic()
    times = {"upload": [], "query": []}
    with concurrent.futures.ThreadPoolExecutor(32) as threads:
        send(*hostile_files(folder / "c-store"))
        calls = {
            f"{command} of {file.name}":
                threads.submit(timed, run, *hospital.command(command, file), check=False)
            for command in times for file in hostile_files(folder / command)}
        sent = 0
        for picture, dicom in zip(pictures, slices):
            for command, seconds in times.items():
                seconds.append(timed(hospital.cli, command, picture)[0])
            send(dicom)
            sent += 1
            if all(call.done() for call in calls.values()) and hospital.status()["waiting"] < 2:
                break
            time.sleep(0.3)
    for name, call in calls.items():
        seconds, done = call.result()
        line = json.loads((done.stdout or done.stderr).splitlines()[0])
        said = line.get("remark") or line.get("error") or line.get("status") or "answered"
        text = f"{seconds:.1f} s, exit {done.returncode}: {said.replace(f'{folder}/', '')}"
        yield name, text, done.returncode in ((0, 65) if name.startswith("query") else (0,))
    for command, seconds in times.items():
        median, longest = statistics.median(seconds), max(seconds)
        text = f"{len(seconds)} times, median {median:.2f} s, longest {longest:.2f} s"
        yield f"honest {command}", text, command == "query" or longest <= 2
    while (status := hospital.status())["waiting"] and time.monotonic() < start + 120:
        time.sleep(0.5)
    text = f"{status['stored']} of {status['received']} stored, {sent} of them honest"
    yield "objects by C-STORE", text, status["stored"] >= sent
    yield f"spool after {time.monotonic() - start:.0f} s", (
        f"{status['waiting']} waiting, {status['refused']} refused"), not status["waiting"]
    yield "daemons that ended", len(before - daemons(hospital)), before <= daemons(hospital)


def main():
    if any(word.startswith("-") for word in sys.argv[1:]):
        sys.exit(__doc__)
    os.environ.setdefault("SFMEDIR_MODEL", str(ROOT / "Models/default.safetensors"))
    programs = pathlib.Path(os.environ.get("SFMEDIR_BIN") or ROOT / ".build/release").resolve()
    hospital = Hospital(pathlib.Path(tempfile.mkdtemp(prefix="check-reader-")), programs)
    missed = 0
    try:
        hospital.start()
        hospital.restart_gateway()
        for name, value, is_good in measure(hospital):
            print(f"{'ok    ' if is_good else 'MISSED'} {name}: {value}", flush=True)
            missed += not is_good
    finally:
        hospital.stop()
    if missed:
        sys.exit(f"check-reader: {missed} missed; the logs are in {hospital.folder}")
    shutil.rmtree(hospital.folder)


if __name__ == "__main__":
    main()

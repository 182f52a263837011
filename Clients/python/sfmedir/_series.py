"""Fills the arrays that the server plans for the files of a series (docs/reference/pictures.md).

The server has all rules of geometry and of scales. This module copies pixels to their places.
"""

import collections
import hashlib
import io
import json
import re
import warnings
from collections.abc import Iterable, Sequence
from typing import Any

import numpy as np
import pandas as pd
import pydicom
from numpy.typing import NDArray

from sfmedir import _originals, _volume
from sfmedir._http import Connection, Error

Json = dict[str, Any]
LPS_TO_RAS = np.array([-1.0, -1, 1])
ADVICE = " With allow_missing=True you get what is there."
PIXEL_DATA = re.compile(b"\xe0\x7f\x10\x00")
# The series header of Siemens has about 100 kB in each file, and no geometry.
SIEMENS_PROTOCOL = re.compile(rb"\x29\x00\x20[\x10-\xff](?:OB\0\0|UN\0\0)?(....)(?=SV10)", re.S)


class IncompleteSeries(Error, ValueError):
    """A slice is missing or damaged, or the files do not say to which volume it belongs."""

    def __init__(self, detail: str):
        super().__init__(detail, 422)


def fetch(http: Connection, id: str, **options: Any) -> _volume.Volume:
    """Loads the series that an id stands for."""
    about = http.request("GET", f"cases/{id}").json()
    damaged = [
        f"the file {file['id']} is damaged: {file['damage']}"
        for file in about["files"]
        if "damage" in file
    ]
    damaged += [
        f"{one['files']} of the series' pictures cannot be given to researchers: {one['cause']}"
        for one in about.get("left_out", [])
    ]
    files = [file for file in about["files"] if file["frames"] and "damage" not in file]
    if damaged and not (files and options.get("allow_missing")):
        raise IncompleteSeries(_sentence(damaged) + ADVICE * bool(files))
    if about["case"]["format"] == "nifti" and files:
        if options.get("stack"):
            raise ValueError("a NIfTI file has only the stack 0")
        volume = _volume.of_nifti(http.request("GET", f"files/{files[0]['id']}").content)
        _warn(volume)
        return volume
    if about["case"]["format"] != "dicom" or not files:
        raise ValueError(f"{id} has no slices of DICOM or NIfTI; read a picture with pixels()")
    contents = _originals.uncompressed(http, files)
    return load(http, contents, files, remarks=damaged, **options)


def load(
    http: Connection,
    contents: Iterable[memoryview],
    files: Sequence[Json] | None = None,
    *,
    stack: int = 0,
    allow_missing: bool = False,
    philips_precise: bool = False,
    remarks: Sequence[str] = (),
    warns: bool = True,
) -> _volume.Volume:
    """Makes a volume of uncompressed DICOM files. The `id` of each of `files` names it."""
    all_bytes = list(contents)
    names = [file["id"] for file in files] if files else range(1, len(all_bytes) + 1)
    parts = [_File(content, str(name)) for content, name in zip(all_bytes, names, strict=True)]
    del all_bytes
    plan = _plan(http, parts)
    if not 0 <= stack < len(plan["stacks"]):
        raise ValueError(f"this series has the stacks 0 to {len(plan['stacks']) - 1}")
    chosen = plan["stacks"][stack]
    remarks = [*remarks, *chosen["remarks"]] + [
        _other_stack(number, other)
        for number, other in enumerate(plan["stacks"])
        if number != stack
    ]
    if chosen["faults"] and not (allow_missing and chosen["volumes"]):
        text = _sentence(chosen["faults"] + remarks)
        raise IncompleteSeries(text + ADVICE * bool(chosen["volumes"]))
    if chosen["colour"]:
        values, facts = _colours(chosen, parts, plan["files"])
    else:
        values, facts = _values(chosen, parts, plan["files"], philips_precise)
    positions = np.array(chosen["positions"]) * LPS_TO_RAS if chosen["positions"] else None
    steps = np.array(chosen["steps"]).reshape(-1, 3) * LPS_TO_RAS
    is_even = len(steps) == 3
    volume = _volume.Volume(
        values if values.shape[3] > 1 else values[..., 0],
        _volume.affine_of(steps, positions[0]) if is_even and positions is not None else None,
        positions,
        chosen["problem"],
        steps[:2] if len(steps) else None,
        pd.DataFrame(facts),
        tuple(chosen["faults"] + remarks),
    )
    if warns:
        _warn(volume)
    return volume


class _File:
    """The bytes of a DICOM file, and the place of its pixels."""

    def __init__(self, content: memoryview, name: str):
        self.content, self.name = content, name
        self._frames: NDArray[Any] | None = None
        # Nearly all files end with their pixels, which then need no parser.
        start = self._start_of_last_value()
        self.ends_with_pixels = start is not None
        self.start = self._parsed_start() if start is None else start

    def _start_of_last_value(self) -> int | None:
        for tag in (found.start() for found in PIXEL_DATA.finditer(self.content)):
            start = tag + (12 if bytes(self.content[tag + 4 : tag + 6]) in (b"OW", b"OB") else 8)
            length = int.from_bytes(self.content[start - 4 : start], "little")
            if length and start + length == len(self.content):
                return start
        return None

    def _parsed_start(self) -> int:
        stream = io.BytesIO(self.content)
        try:
            pydicom.dcmread(stream, force=True, stop_before_pixels=True)
        except Exception as error:
            raise self._damage(error) from None
        return stream.tell() + 12

    def _damage(self, cause: object) -> IncompleteSeries:
        return IncompleteSeries(f"The file {self.name} is damaged: {cause}")

    @property
    def pixels(self) -> memoryview:
        return self.content[self.start :]

    def header(self) -> bytes:
        header = bytes(self.content[: self.start])
        if len(header) > 16_000 and (found := SIEMENS_PROTOCOL.search(header)):
            end = found.end() + int.from_bytes(found[1], "little")
            # Inside a sequence, the cut would spoil the length of an item. The functional groups
            # are such sequences, and the others come before this group or are private.
            if end < len(header) and b"\x00\x52\x30\x92" not in header:
                return header[: found.start()] + header[end:]
        return header

    def frames(self, form: Json, channels: int = 1) -> NDArray[Any]:
        """The stored numbers: [frames][rows][columns], for colour with a further axis."""
        if self._frames is None:
            shape = (form["frames"], form["rows"], form["columns"])
            try:
                stored = self._decode(form, shape[0] * shape[1] * shape[2])
                self._frames = stored.reshape(shape if channels == 1 else (*shape, channels))
            except Exception as error:
                raise self._damage(error) from None
        return self._frames

    def _decode(self, form: Json, count: int) -> NDArray[Any]:
        width = form["bits_allocated"] // 8
        if form["plain"] and self.ends_with_pixels and len(self.pixels) - count * width in (0, 1):
            stored = np.frombuffer(self.pixels, f"<{'i' if form['signed'] else 'u'}{width}", count)
            # The unused bits can hold an overlay.
            unused = form["bits_allocated"] - form["bits_stored"]
            if unused and not form["signed"]:
                return np.asarray(stored & ((1 << form["bits_stored"]) - 1))
            return (stored << unused) >> unused if unused else stored
        scan = pydicom.dcmread(io.BytesIO(self.content), force=True)
        if "TransferSyntaxUID" not in scan.file_meta:
            scan.file_meta.TransferSyntaxUID = pydicom.uid.ImplicitVRLittleEndian
        # Programs that decompress JPEG keep this name, although each pixel has three samples.
        is_subsampled = scan.get("PhotometricInterpretation") == "YBR_FULL_422"
        is_native = not scan.file_meta.TransferSyntaxUID.is_compressed
        if is_subsampled and is_native and len(scan.PixelData) >= 3 * count * width:
            scan.PhotometricInterpretation = "YBR_FULL"
        if scan.get("PhotometricInterpretation") == "PALETTE COLOR":
            colours = pydicom.pixels.apply_color_lut(scan.pixel_array, scan)[..., :3]
            return np.asarray(colours >> 8 if colours.max() > 255 else colours)
        return np.asarray(scan.pixel_array)

    def release(self) -> None:
        self.content, self._frames = memoryview(b""), None


def _plan(http: Connection, files: list[_File]) -> Json:
    body = []
    for file, content in zip(files, _contents(files), strict=True):
        header = file.header()
        line = json.dumps({"name": file.name, "bytes": len(header), "content": content})
        body += [line.encode(), b"\n", header]
    try:
        headers = {"Content-Type": "application/octet-stream"}
        plan: Json = http.request("POST", "volumes", content=b"".join(body), headers=headers).json()
    except Error as error:
        if error.status == 422:
            raise IncompleteSeries(str(error)) from None
        raise
    return plan


def _contents(files: list[_File]) -> list[int]:
    """Gives files the same number if their pixels are equal. Few need to be read for that."""
    samples = [bytes(file.pixels[:: len(file.pixels) // 256 | 1]) for file in files]
    counts = collections.Counter(samples)
    numbers: dict[bytes, int] = {}
    return [
        numbers.setdefault(
            sample if counts[sample] == 1 else hashlib.sha256(file.pixels).digest(), len(numbers)
        )
        for file, sample in zip(files, samples, strict=True)
    ]


def _values(
    stack: Json, files: list[_File], forms: list[Json], philips_precise: bool
) -> tuple[NDArray[np.float32], list[Json]]:
    """Returns [columns][rows][slices][volumes], and the facts of each volume.

    The memory has the order of the files, which is NIfTI's too, so each value is written once.
    """
    columns, rows, volumes = stack["columns"], stack["rows"], stack["volumes"]
    values = np.empty((len(volumes), len(volumes[0]["slices"]), rows, columns), np.float32)
    uses = collections.Counter(source[0] for one in volumes for source in one["slices"])
    facts = []
    for volume, planes in zip(volumes, values, strict=True):
        for (file, frame, left, top, number), plane in zip(volume["slices"], planes, strict=True):
            stored = files[file].frames(forms[file])[frame, top : top + rows, left : left + columns]
            scale = forms[file]["scales"][number]
            _scale(stored, scale["pieces"], plane)
            if philips_precise:
                plane *= scale["precise_factor"]
            uses[file] -= 1
            if not uses[file]:
                files[file].release()
        is_own_unit = philips_precise and scale["precise_factor"] != 1
        facts.append(volume["facts"] | {"unit": "" if is_own_unit else scale["unit"]})
    return values.T, facts


def _colours(
    stack: Json, files: list[_File], forms: list[Json]
) -> tuple[NDArray[np.float32], list[Json]]:
    """Returns the red, the green and the blue of each volume as three volumes, with their facts."""
    columns, rows, volumes = stack["columns"], stack["rows"], stack["volumes"]
    values = np.empty((len(volumes), 3, len(volumes[0]["slices"]), rows, columns), np.float32)
    for volume, channels in zip(volumes, values, strict=True):
        for at, (file, frame, left, top, _) in enumerate(volume["slices"]):
            stored = files[file].frames(forms[file], channels=3)[frame]
            channels[:, at] = np.moveaxis(stored[top : top + rows, left : left + columns], 2, 0)
    facts = [one["facts"] | {"channel": name} for one in volumes for name in _volume.CHANNELS]
    return values.reshape(-1, *values.shape[2:]).T, facts


def _scale(stored: NDArray[Any], pieces: list[Json], out: NDArray[np.float32]) -> None:
    if len(pieces) > 1:
        out[...] = np.nan
        for piece in pieces:
            inside = (stored >= piece["first"]) & (stored <= piece["last"])
            out[inside] = _mapped(stored[inside], piece)
        return
    [piece] = pieces
    is_shift = not piece["table"] and piece["slope"] == 1 and piece["intercept"] % 1 == 0
    if is_shift and abs(piece["intercept"]) < 2**23 and stored.itemsize <= 2:
        np.add(stored, np.float32(piece["intercept"]), out=out, dtype=np.float32)
    else:
        out[...] = _mapped(stored, piece)


def _mapped(stored: NDArray[Any], piece: Json) -> Any:
    if piece["table"]:
        places = stored.astype(np.int64) - int(piece["first"])
        return np.take(piece["table"], places, mode="clip")
    return stored.astype(np.float64) * piece["slope"] + piece["intercept"]


def _other_stack(number: int, stack: Json) -> str:
    kind = "localizer" if stack["localizer"] else "colour picture" if stack["colour"] else "slice"
    count = f"{stack['frames']} {kind}{'s' * (stack['frames'] > 1)}"
    size = f"{stack['columns']} x {stack['rows']}"
    return f"stack={number} is left out: {count} of {size}, from {stack['first']}"


def _sentence(parts: Sequence[str]) -> str:
    text = "; ".join(parts[:5]) + (f"; and {len(parts) - 5} more" if len(parts) > 5 else "")
    return f"{text[0].upper()}{text[1:]}."


def _warn(volume: _volume.Volume) -> None:
    parts = [f"this volume has no affine: {volume.problem}"] if volume.problem else []
    if parts := parts + list(volume.remarks):
        warnings.warn("; ".join(parts[:5]) + ("; see remarks" * (len(parts) > 5)), stacklevel=5)

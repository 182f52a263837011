"""The pixels of a frame as pydicom, DCMTK and the page show them, each as 8-bit RGB."""

import base64
import io
import subprocess
from pathlib import Path

import numpy as np
import pydicom
from numpy.typing import NDArray
from PIL import Image
from playwright.sync_api import Page
from pydicom import pixels

from cluster.lab.dicom.objects import attributes

Pixels = NDArray[np.int16]
Window = tuple[float, float]


def decoded(file: bytes) -> Pixels:
    return np.asarray(Image.open(io.BytesIO(file)).convert("RGB"), np.int16)


def difference(one: Pixels, other: Pixels) -> int:
    return int(np.abs(one - other).max()) if one.shape == other.shape else 255


def stretched(picture: Pixels, like: Pixels) -> Pixels:
    """Returns the picture in the size of another one, by Pillow's Lanczos filter."""
    image = Image.fromarray(picture.astype(np.uint8))
    size = (like.shape[1], like.shape[0])
    return np.asarray(image.resize(size, Image.Resampling.LANCZOS), np.int16)


def with_groups(data: pydicom.Dataset, index: int) -> pydicom.Dataset:
    """Returns the attributes with the rescale and the window of an enhanced frame at the top."""
    flat = data.group_dataset(0x0028)
    own = list(data.get("PerFrameFunctionalGroupsSequence", []))[index : index + 1]
    for group in [*data.get("SharedFunctionalGroupsSequence", []), *own]:
        for macro in ("PixelValueTransformationSequence", "FrameVOILUTSequence"):
            for item in group.get(macro, []):
                flat.update(item)
    return flat


def by_pydicom(data: pydicom.Dataset, index: int, window: Window | None) -> Pixels:
    """`window` is linear-exact, and replaces that of the file."""
    stored = pixels.pixel_array(data, index=index)
    if data.PhotometricInterpretation == "PALETTE COLOR":
        stored = pixels.apply_color_lut(stored, data)
    if stored.ndim == 3:
        return np.asarray(np.round(stored / np.iinfo(stored.dtype).max * 255), np.int16)
    flat = with_groups(data, index)
    values = pixels.apply_modality_lut(stored, flat).astype(float)
    # With these attributes, pydicom's windows give 0 to 255.
    voi = attributes(PhotometricInterpretation="MONOCHROME2", BitsStored=8, PixelRepresentation=0)
    if window:
        voi.WindowCenter, voi.WindowWidth = (f"{number:.10g}" for number in window)
        voi.VOILUTFunction = "LINEAR_EXACT"
    else:
        for name in flat.dir("Window", "VOILUTFunction"):
            voi.add(flat[name])
    if "WindowCenter" in voi:
        greys = np.round(pixels.apply_windowing(values, voi))
    else:
        white = 2 ** flat.VOILUTSequence[0].LUTDescriptor[2] - 1
        greys = np.round(pixels.apply_voi(values.astype(int), flat) / white * 255)
    if data.PhotometricInterpretation == "MONOCHROME1":
        greys = 255 - greys
    return np.asarray(np.stack([greys] * 3, -1), np.int16)


def by_dcmtk(file: Path, index: int, *options: str) -> Pixels | None:
    """Returns None if DCMTK cannot decode the file."""
    for program in ("dcmj2pnm", "dcml2pnm"):
        words = [program, "-q", "--no-overlays", "+F", str(index + 1), *options, str(file)]
        done = subprocess.run(words, capture_output=True, timeout=120)
        if done.returncode == 0:
            return decoded(done.stdout)
    return None


# The canvas has the size of the stored pixels, so the browser scales nothing.
ON_THE_PAGE = """async ([source, frame, window]) => {
  const { values } = await import("/stack.js");
  const { Viewport } = await import("/viewport.js");
  const own = await values({ source, frame });
  const picture = { ...own, display_width: own.width, display_height: own.height };
  const canvas = document.body.appendChild(document.createElement("canvas"));
  canvas.style.position = "fixed";
  canvas.style.width = `${picture.display_width}px`;
  canvas.style.height = `${picture.display_height}px`;
  const viewport = new Viewport(canvas, () => {}, () => {});
  viewport.reset(window && { center: window[0], width: window[1] });
  viewport.show(picture);
  viewport.paint();
  const url = canvas.toDataURL();
  canvas.remove();
  return url.split(",")[1];
}"""


def by_page(page: Page, file_id: str, index: int, window: Window | None = None) -> Pixels:
    text = page.evaluate(ON_THE_PAGE, [f"files/{file_id}", index + 1, window])
    return decoded(base64.b64decode(text))

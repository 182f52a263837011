"""Made-up slices, and names that are stamped into pictures."""

import io
import random
from dataclasses import dataclass
from typing import Any

import numpy as np
import pydicom
from numpy.typing import NDArray
from PIL import Image, ImageDraw, ImageFont
from pydicom import uid

Pixels = NDArray[Any]

NAMES = ["HOLMQVIST^EBBA 5528", "Adeyemi, Folake", "BRANDT K. 1949-11-23", "Tran Thi Mai"]
OTHER_SCRIPTS = ["Соколова Ирина", "Γεωργίου Ελένη", "מרים אברהמי", "فاطمة الزهراء علي"]
FONTS = ["DejaVuSans.ttf", "DejaVuSerif.ttf", "LiberationSans-Bold.ttf", "DejaVuSansMono.ttf"]
KINDS = ["bright", "small", "grey", "rotated", "script", "large"]


@dataclass
class Stamp:
    text: str
    angle: int
    pixels: Pixels
    # True for the pixels of the letters.
    letters: Pixels


def letters_of(text: str, font: str, size: int, angle: int = 0) -> Image.Image:
    face = ImageFont.truetype(font, size)
    right, bottom = face.getbbox(text)[2:]
    mask = Image.new("L", (int(right) + 2, int(bottom) + 2))
    ImageDraw.Draw(mask).text((0, 0), text, 255, face)
    return mask.rotate(angle, Image.Resampling.BICUBIC, expand=True)


def stamped(pixels: Pixels, kind: str, choice: random.Random) -> Stamp:
    """Draws a name at the upper or lower edge of a grey picture, or anywhere between."""
    height, width = pixels.shape
    text = choice.choice(OTHER_SCRIPTS if kind == "script" else NAMES)
    size = {"small": 9, "large": max(12, width // 16)}.get(kind, max(10, width // 30))
    angle = choice.choice([90, 180, 270, 25]) if kind == "rotated" else 0
    word = letters_of(text, FONTS[0] if kind == "script" else choice.choice(FONTS), size, angle)
    lowest = max(0, height - word.height - 4)
    top = choice.choice([4, lowest, choice.randint(0, lowest)])
    mask = Image.new("L", (width, height))
    mask.paste(word, (choice.randint(0, max(0, width - word.width)), top))
    share = np.asarray(mask) / 255
    dark, bright = np.percentile(pixels, [1, 99.9])
    behind = np.median(pixels[share > 0])
    ink = bright if behind < 0.4 * dark + 0.6 * bright else dark
    if kind == "grey":
        ink = behind + np.sign(ink - behind) * 0.12 * (bright - dark)
    mixed = (pixels * (1 - share) + ink * share).round().astype(pixels.dtype)
    return Stamp(text, angle, mixed, share > 0.3)


def trunk(seed: int, side: int = 256) -> Pixels:
    """A smooth section of 12 bits with some noise. Near seeds give neighbouring slices."""
    y, x = np.meshgrid(np.linspace(-1, 1, side), np.linspace(-1, 1, side), indexing="ij")
    organs = 500 * np.sin(4 * x + seed / 20) * np.cos(3 * y)
    noise = np.random.default_rng(seed).normal(60, 8, x.shape)
    values: Pixels = (x**2 / 0.8 + y**2 / 0.4 < 1) * (1200 + organs) + noise
    return values.astype("u2")


def dicom(pixels: Pixels, photometric: str = "MONOCHROME2", **attributes: Any) -> pydicom.Dataset:
    """An original MR picture of the abdomen that declares no text."""
    data = pydicom.Dataset()
    data.SOPClassUID = uid.MRImageStorage
    data.Modality = "MR"
    data.BodyPartExamined = "ABDOMEN"
    data.ImageType = ["ORIGINAL", "PRIMARY"]
    data.BurnedInAnnotation = "NO"
    data.PatientName = "Lindgren^Test"
    data.PatientID = "PX90417"
    data.StudyInstanceUID = uid.generate_uid()
    data.SeriesInstanceUID = uid.generate_uid()
    data.set_pixel_data(np.ascontiguousarray(pixels), photometric, 8 * pixels.itemsize)
    for keyword, value in attributes.items():
        setattr(data, keyword, value)
    return data


def encoded(content: pydicom.Dataset | Pixels, form: str = "PNG") -> bytes:
    file = io.BytesIO()
    if isinstance(content, pydicom.Dataset):
        content.save_as(file, enforce_file_format=True)
    else:
        Image.fromarray(content).save(file, form)
    return file.getvalue()


def decoded(file: bytes) -> Pixels:
    if file[128:132] == b"DICM":
        return pydicom.dcmread(io.BytesIO(file)).pixel_array
    return np.asarray(Image.open(io.BytesIO(file)))

"""Teaching pages have the painted copy, also after a reader has filled the caches."""

import zipfile

import numpy as np
from PIL import Image

from cluster.lab.dicom.sites import Sites
from cluster.lab.pixels.pictures import NAMES, decoded, dicom, encoded, letters_of, trunk

SIDE = 256


def test_a_name_in_the_pixels_is_on_the_media_but_on_no_teaching_page(lab, weights):
    sites = Sites(lab, checks_pixels=True, mo=f'text_detector = "{weights}"\n')
    mask = Image.new("L", (SIDE, SIDE))
    mask.paste(letters_of(NAMES[1], "DejaVuSans.ttf", 15), (60, 8))
    letters = np.asarray(mask) > 100
    [file] = sites.upload([encoded(dicom(np.where(letters, 2000, trunk(1)).astype("u2")))])
    sites.cluster.command("lists", "course", "--add", file)
    brightness = []
    for words in [[file, "--media"], ["--list", "course", "--pages"]]:
        path = lab.folder() / "export.zip"
        sites.cluster.command("export", path, *words)
        picture = decoded(zipfile.ZipFile(path).read("pictures/1/0001.jpg")).astype(float)
        brightness.append(
            picture[letters].mean() - picture[8:28, 60:200][~letters[8:28, 60:200]].mean()
        )
    assert brightness[0] > 150 and abs(brightness[1]) < 10

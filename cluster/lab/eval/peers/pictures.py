"""Prepares the pictures of a data set as the product does."""

import typing

import numpy
import torch
from PIL import Image, ImageOps
from torch.nn import functional

from cluster.lab.eval.peers import manifest

# A picture is fitted into the canvas. The network sees the means of its blocks.
CANVAS = 128
SIDE = 64


class Pictures(typing.NamedTuple):
    """Pixels [n, 1, SIDE, SIDE] from 0 to 1, and class numbers [n]."""

    pixels: torch.Tensor
    labels: torch.Tensor


def read(folder, split):
    """Returns the training pictures and the test pictures, each sorted by path."""
    sides = [manifest.entries(folder, split, side) for side in ("train", "test")]
    classes = sorted({name for side in sides for name in side.values()})

    def load(side):
        pixels = numpy.stack([fitted(path) for path in side])
        labels = [classes.index(name) for name in side.values()]
        canvases = torch.from_numpy(pixels)[:, None] / 255
        return Pictures(functional.avg_pool2d(canvases, CANVAS // SIDE), torch.tensor(labels))

    return [load(side) for side in sides]


def fitted(path):
    """Returns grey bytes [CANVAS, CANVAS], with black borders if the picture is no square."""
    with Image.open(path) as image:
        return numpy.asarray(ImageOps.pad(image.convert("L"), (CANVAS, CANVAS), Image.LANCZOS))

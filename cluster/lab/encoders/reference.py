"""The reference library, in an environment of its own.

reference.py embed MODEL PICTURE...   prints the embedding of each picture, as JSON
reference.py chest FOLDER             writes two random layers with the sizes of RAD-DINO
"""

import json
import sys

import numpy as np
import torch
import transformers
from numpy.typing import NDArray
from PIL import Image

VALUES = 768


def folded(vector: NDArray[np.float32]) -> list[float]:
    """The vector in 768 values, as docs/formats/encoder.md describes."""
    result = [0.0] * VALUES
    for at, value in enumerate(vector.tolist()):
        sign = 1 if at < VALUES or (at * 2_654_435_761) >> 13 & 1 else -1
        result[at % VALUES] += sign * value
    return result


def embed(name: str, paths: list[str]) -> None:
    processor = transformers.AutoImageProcessor.from_pretrained(name)
    model = transformers.AutoModel.from_pretrained(name).eval()
    for path in paths:
        with torch.no_grad():
            inputs = processor(Image.open(path).convert("RGB"), return_tensors="pt")
            tokens = model(**inputs).last_hidden_state[0].numpy()
        parts = [tokens[0], tokens[1:].mean(0)]
        print(json.dumps(folded(np.concatenate([part / np.linalg.norm(part) for part in parts]))))


def write_chest_model(folder: str) -> None:
    torch.manual_seed(1)
    sizes = transformers.Dinov2Config(image_size=518, patch_size=14, num_hidden_layers=2)
    transformers.Dinov2Model(sizes).save_pretrained(folder)
    transformers.BitImageProcessor(
        size={"shortest_edge": 518},
        crop_size={"height": 518, "width": 518},
        image_mean=[0.53] * 3,
        image_std=[0.26] * 3,
    ).save_pretrained(folder)


if __name__ == "__main__":
    if sys.argv[1] == "chest":
        write_chest_model(sys.argv[2])
    else:
        embed(sys.argv[2], sys.argv[3:])

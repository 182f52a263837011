"""Encoders that run as published, through real daemons: `make check WHAT=encoders`."""

import json

import numpy as np
import pytest
from PIL import Image

from cluster.lab.harness import PROGRAMS, ROOT, json_lines, run
from cluster.lab.search.stored import Site

REFERENCE = (
    ROOT / ".build-servers/transformers/bin/python",
    ROOT / "cluster/lab/encoders/reference.py",
)
CHEST = "the shape of RAD-DINO"


def pictures(folder):
    """Grey and colour pictures: wide, tall and square, larger and smaller than the inputs."""
    random = np.random.default_rng(1)

    def clouds(side, *channels):
        return Image.fromarray(random.integers(0, 256, (side, side, *channels), dtype=np.uint8))

    made = [
        clouds(9).resize((701, 580)),
        clouds(40, 3).resize((180, 241)),
        clouds(128).resize((512, 512), Image.NEAREST),
    ]
    for number, picture in enumerate(made):
        picture.save(folder / f"{number}.png")
    return [folder / f"{number}.png" for number in range(len(made))]


@pytest.mark.parametrize("name", ["facebook/dinov2-small", "google/vit-base-patch16-224", CHEST])
def test_an_embedding_is_that_of_transformers(lab, name):
    folder = lab.folder()
    paths = pictures(folder)
    source = name
    if name == CHEST:
        source, paths = folder / "chest", paths[:2]
        run(*REFERENCE, "chest", source, seconds=600)
    file = folder / "encoder.safetensors"
    fetch = "admin", "model", "fetch", source, "--as-published", "--out", file
    run(PROGRAMS / "sfmedir", *fetch, seconds=900)
    site = Site(lab, file)
    lines = site.cluster.command("upload", *paths, "--wait")
    ids = {line["path"]: line["file_id"] for line in lines if line["type"] == "file"}
    stored = site.db.embeddings(slices=True).droplevel(["id", "frame"])
    own = stored.loc[[ids[str(path)] for path in paths]].to_numpy()
    expected = np.array(json_lines(run(*REFERENCE, "embed", source, *paths, seconds=900).stdout))
    cosines = own @ (expected / np.linalg.norm(expected, axis=1, keepdims=True)).T
    others = cosines[~np.eye(len(paths), dtype=bool)].max()
    print(f"  {name}: {json.dumps(cosines.diagonal().round(5).tolist())}; others {others:.3f}")
    assert cosines.diagonal().min() >= 0.999 > others
    assert site.cluster.command("query", paths[0])[0]["likeness"] == "same picture"

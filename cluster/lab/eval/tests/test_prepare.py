"""Tests of `make paper`."""

import numpy
import pytest
from PIL import Image

from cluster.lab.eval.paper import prepare
from cluster.lab.eval.paper.running import Failure
from cluster.lab.eval.peers import manifest


def noise(seed):
    return numpy.random.default_rng(seed).integers(0, 200, (128, 128), numpy.uint8)


def save(folder, name, pixels):
    path = folder / "download" / name
    path.parent.mkdir(parents=True, exist_ok=True)
    Image.fromarray(pixels).save(path)


def test_brighter_and_flipped_copies_are_near_duplicates():
    groups = prepare.near_duplicates([noise(1), noise(2), noise(1) + 20, noise(2)[::-1]])
    assert groups == [0, 1, 0, 1]


def test_a_group_stays_on_one_side_and_each_class_gives_a_fifth():
    sides = prepare.split(["a"] * 40 + ["b"] * 60, [number // 2 for number in range(100)])
    assert sides[::2] == sides[1::2]
    assert (sides[:40].count("test"), sides[40:].count("test")) == (8, 12)


def test_the_result_is_a_data_set_without_exact_duplicates(tmp_path):
    for number in range(10):
        for part in ("Training", "Testing"):
            save(tmp_path, f"{part}/{'ab'[number % 2]}/{number}.png", noise(number))
    prepare.prepare(tmp_path / "download", tmp_path / "tmri")
    assert manifest.problem(tmp_path / "tmri") is None
    for split in manifest.SPLIT_COLUMNS:
        tested = manifest.entries(tmp_path / "tmri", split, "test")
        assert list(tested.values()) == ["a", "b"]


def test_a_damaged_picture_is_named(tmp_path):
    save(tmp_path, "a/good.png", noise(1))
    (tmp_path / "download/a/bad.jpg").write_bytes(b"text")
    with pytest.raises(Failure, match="bad.jpg"):
        prepare.prepare(tmp_path / "download", tmp_path / "tmri")

"""Tests of `make paper`."""

import pathlib
import tempfile
import unittest

import numpy
from PIL import Image

from paper import prepare
from paper.running import Failure
from peers import manifest


def noise(seed):
    return numpy.random.default_rng(seed).integers(0, 200, (128, 128), numpy.uint8)


class Preparation(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))

    def save(self, name, pixels):
        path = self.folder / "download" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        Image.fromarray(pixels).save(path)

    def test_brighter_and_flipped_copies_are_near_duplicates(self):
        groups = prepare.near_duplicates([noise(1), noise(2), noise(1) + 20, noise(2)[::-1]])
        self.assertEqual(groups, [0, 1, 0, 1])

    def test_a_group_stays_on_one_side_and_each_class_gives_a_fifth(self):
        sides = prepare.split(["a"] * 40 + ["b"] * 60, [number // 2 for number in range(100)])
        self.assertEqual(sides[::2], sides[1::2])
        self.assertEqual((sides[:40].count("test"), sides[40:].count("test")), (8, 12))

    def test_the_result_is_a_data_set_without_exact_duplicates(self):
        for number in range(10):
            for part in ("Training", "Testing"):
                self.save(f"{part}/{'ab'[number % 2]}/{number}.png", noise(number))
        prepare.prepare(self.folder / "download", self.folder / "tmri")
        self.assertIsNone(manifest.problem(self.folder / "tmri"))
        for split in manifest.SPLIT_COLUMNS:
            tested = manifest.entries(self.folder / "tmri", split, "test")
            self.assertEqual(list(tested.values()), ["a", "b"])

    def test_a_damaged_picture_is_named(self):
        self.save("a/good.png", noise(1))
        (self.folder / "download/a/bad.jpg").write_bytes(b"text")
        with self.assertRaisesRegex(Failure, "bad.jpg"):
            prepare.prepare(self.folder / "download", self.folder / "tmri")

"""The real files of the sweep, from one slice to a whole archive."""

import collections
import shutil
from dataclasses import dataclass, field
from pathlib import Path

import pydicom
from pydicom import Dataset

from cluster.lab.bench.series import slices
from cluster.lab.dicom.web import real_files
from cluster.lab.harness import Failure

MR_SLICES = 40
MULTI_FRAME_BYTES = 50 << 20
# Inputs with one series. Jobs that store a new copy leave the CT to the door `store`.
COPIED = ("slice", "mr", "frames")
SERIES = (*COPIED, "ct")
ALL = (*SERIES, "mixed")
# Jobs that touch no pixels need only the fewest and the most files.
COUNTED = ("slice", "ct", "mixed")
ENDS = ("slice", "ct")


@dataclass
class Input:
    name: str
    folder: Path
    # The ids at the site that has stored the input last.
    series_ids: list[str] = field(default_factory=list)
    file_ids: list[str] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.files = sorted(self.folder.iterdir())
        self.middle = self.files[len(self.files) // 2]
        self.head: Dataset = pydicom.dcmread(self.middle, stop_before_pixels=True)

    @property
    def series_id(self) -> str:
        return self.series_ids[0]

    @property
    def file_id(self) -> str:
        return self.file_ids[len(self.file_ids) // 2]

    def copy(self, folder: Path) -> "Input":
        """Returns the same pictures as a series of a new patient."""
        slices.write(self.files, folder / "copy", len(self.files))
        return Input(self.name, folder / "copy")


def _largest_mr(files: list[Path]) -> list[Path]:
    series = collections.defaultdict(list)
    for file in files:
        head = pydicom.dcmread(file, stop_before_pixels=True)
        is_plain = not head.file_meta.TransferSyntaxUID.is_compressed
        if head.get("Modality") == "MR" and is_plain and "NumberOfFrames" not in head:
            series[head.SeriesInstanceUID].append(file)
    if not series:
        raise Failure("the mixed files have no uncompressed MR series")
    return max(series.values(), key=lambda paths: sum(path.stat().st_size for path in paths))


def make_inputs(root: Path, ct: Path, mixed: Path) -> list[Input]:
    sources = slices.real(ct)
    whole = slices.whole(sources)
    files = real_files(mixed)
    mr = _largest_mr(files)
    slices.write(mr, root / "slice", 1)
    slices.write(mr, root / "mr", MR_SLICES)
    slices.write(whole, root / "ct", len(sources))
    (root / "frames").mkdir()
    slices.write_frames(whole, root / "frames/frames.dcm", MULTI_FRAME_BYTES)
    (root / "mixed").mkdir()
    distinct = {pydicom.dcmread(one, stop_before_pixels=True).SOPInstanceUID: one for one in files}
    for number, file in enumerate(distinct.values()):
        shutil.copy(file, root / f"mixed/{number:04}.dcm")
    return [Input(name, root / name) for name in ALL]

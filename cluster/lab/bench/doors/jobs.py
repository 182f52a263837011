"""The work at each door, and what a right answer is."""

import collections
import functools
import io
import json
import shutil
import zipfile
from collections.abc import Callable, Iterable
from pathlib import Path

import numpy as np
import pydicom
from PIL import Image, ImageOps
from pydicom import Dataset

from cluster.lab.bench.doors.scales import Answer, Scales
from cluster.lab.bench.doors.sides import STATION, Ours, Restic, Side, in_parallel, stack
from cluster.lab.dicom.objects import decoded
from cluster.lab.dicom.web import path
from cluster.lab.harness import Lab, run
from cluster.lab.viewing.viewer import FRAME

FILES = 'multipart/related; type="application/dicom"; transfer-syntax=*'
JSON = "application/dicom+json"
THUMBNAIL_PIXELS = 256


def _parts(body: bytes) -> list[bytes]:
    """Splits a multipart body that has no preamble."""
    body = b"\r\n" + body.lstrip(b"\r\n")
    boundary = body[: body.index(b"\r\n", 2)]
    return [part.split(b"\r\n\r\n", 1)[1] for part in body.split(boundary)[1:-1]]


def _are(files: Iterable[bytes], slices: list[Dataset]) -> bool:
    def pixels(objects: Iterable[Dataset]) -> list[tuple[str, bytes]]:
        return sorted((one.SOPInstanceUID, one.PixelData) for one in objects)

    return pixels(map(decoded, files)) == pixels(slices)


def _shows(jpeg: bytes, one: Dataset) -> bool:
    """Whether a thumbnail is brighter where the slice has higher values, whatever its window."""
    picture = Image.open(io.BytesIO(jpeg))
    # Orthanc pads a picture that is not square.
    greys = np.asarray(ImageOps.fit(picture.convert("L"), (one.Columns, one.Rows)))
    likeness = np.corrcoef(greys.ravel(), one.pixel_array.ravel())[0, 1]
    return max(picture.size) == THUMBNAIL_PIXELS and bool(likeness > 0.3)


def _disk_bytes(*folders: Path) -> int:
    # A file may vanish during the count.
    return int(run("du", "-scB1", *folders, check=False).stdout.split()[-2])


class Jobs:
    """Each public method weighs one door."""

    def __init__(self, lab: Lab, scales: Scales) -> None:
        self._lab = lab
        self._scales = scales

    def _twice(
        self,
        door: str,
        count: int,
        work: Callable[[Side], Answer],
        is_right: Callable[[Answer], bool],
    ) -> None:
        for name in (door, f"{door}_again"):
            self._scales.weigh(name, count, work, lambda _, answer: is_right(answer))

    def sender(self, objects: list[Dataset]) -> Callable[[Side], None]:
        """Returns a C-STORE of the objects over one association, each in its own syntax."""
        profile: dict[str, list[str]] = collections.defaultdict(list)
        kinds = sorted({(one.SOPClassUID, one.file_meta.TransferSyntaxUID) for one in objects})
        for number, (kind, syntax) in enumerate(kinds, 1):
            profile["TransferSyntaxes"] += [f"[Only{number}]", f"TransferSyntax1 = {syntax}"]
            profile["PresentationContexts"] += [
                f"PresentationContext{number} = {kind}\\Only{number}"
            ]
        profile["PresentationContexts"].insert(0, "[Kinds]")
        profile["Profiles"] = ["[Unchanged]", "PresentationContexts = Kinds"]
        file = self._lab.folder() / "storescu.cfg"
        file.write_text(
            "".join(f"[[{name}]]\n" + "\n".join(lines) + "\n" for name, lines in profile.items())
        )
        files = [one.filename for one in objects]
        return lambda side: side.dcmtk("storescu", "--config-file", file, "Unchanged", *files)

    def store(self, door: str, objects: list[Dataset], sides: Iterable[Side]) -> None:
        expected = {side: side.file_count() + len(objects) for side in sides}
        self._scales.weigh(
            door,
            len(objects),
            self.sender(objects),
            lambda side, _: side.file_count() == expected[side],
            stores=True,
        )

    def small_files(self, paths: list[Path], sides: Iterable[Side]) -> None:
        """restic takes the place of Orthanc, which stores only DICOM."""
        folder = self._lab.folder()
        for number, file in enumerate(paths):
            shutil.copy(file, folder / f"{number}{file.suffix}")
        restic = Restic(self._lab)
        stores = [
            list(side.cluster.folder.glob("state/scs-*"))
            if isinstance(side, Ours)
            else [restic.folder]
            for side in sides
        ]
        before = [_disk_bytes(*folders) for folders in stores]

        def work(side: Side) -> int:
            if isinstance(side, Ours):
                lines = side.cluster.command("upload", folder)
                return sum(line.get("status") == "stored" for line in lines)
            summary = restic.command("backup", "--json", "--quiet", folder).splitlines()[-1]
            return int(json.loads(summary)["files_new"])

        self._scales.weigh(
            "small_files",
            len(paths),
            work,
            lambda _, count: count == len(paths),
            stores=True,
            with_client=True,
        )
        ours, theirs = (_disk_bytes(*one) - old for one, old in zip(stores, before, strict=True))
        self._scales.ratios["small_files_bytes"] = ours / theirs

    def queries(self, objects: list[Dataset]) -> None:
        """Asks for the series of each study, by QIDO-RS and with an association for each."""
        series = collections.defaultdict(set)
        patients = collections.defaultdict(set)
        for one in objects:
            series[one.StudyInstanceUID].add(one.SeriesInstanceUID)
            patients[one.StudyInstanceUID].add(one.get("PatientID"))
        # Archives differ about a study with several patients, or with none.
        studies = [study for study, ids in patients.items() if len(ids) == 1 and all(ids)]

        def find(side: Side, study: str) -> Path:
            keys = ["QueryRetrieveLevel=SERIES", f"StudyInstanceUID={study}", "SeriesInstanceUID"]
            keys += ["Modality", "SeriesDescription", "NumberOfSeriesRelatedInstances"]
            words = [word for key in keys for word in ("--key", key)]
            out: Path = self._lab.folder()
            side.dcmtk("findscu", "--study", "--extract", *words, folder=out)
            return out

        def are_all(found: Iterable[Iterable[str]]) -> bool:
            return list(map(sorted, found)) == [sorted(series[study]) for study in studies]

        self._scales.weigh(
            "find",
            len(studies),
            lambda side: [find(side, study) for study in studies],
            lambda _, folders: are_all(
                [pydicom.dcmread(file).SeriesInstanceUID for file in folder.iterdir()]
                for folder in folders
            ),
        )
        self._scales.weigh(
            "qido",
            len(studies),
            lambda side: [side.retrieve(f"studies/{study}/series", JSON) for study in studies],
            lambda _, bodies: are_all(
                [match["0020000E"]["Value"][0] for match in json.loads(body)] for body in bodies
            ),
        )

    def thumbnail(self, objects: list[Dataset]) -> None:
        """Renders the middle slice of each uncompressed grey series."""
        series = collections.defaultdict(list)
        for one in objects:
            if (
                one.get("PhotometricInterpretation") == "MONOCHROME2"
                and "NumberOfFrames" not in one
                and not one.file_meta.TransferSyntaxUID.is_compressed
                and min(one.Rows, one.Columns) >= THUMBNAIL_PIXELS
            ):
                series[one.SeriesInstanceUID].append(one)
        shown = [slices[len(slices) // 2] for slices in series.values()]
        size = f"viewport={THUMBNAIL_PIXELS},{THUMBNAIL_PIXELS}"
        urls = [f"{path(one)}/rendered?{size}" for one in shown]
        self._twice(
            "thumbnail",
            len(urls),
            lambda side: in_parallel(functools.partial(side.retrieve, accept="image/jpeg"), urls),
            lambda pictures: all(map(_shows, pictures, shown)),
        )

    def frame(self, slices: list[Dataset]) -> None:
        """Like OHIF: the metadata of the series, and then each frame."""
        series = path(slices[0]).split("/instances")[0]
        self._scales.weigh(
            "metadata",
            len(slices),
            lambda side: side.retrieve(f"{series}/metadata", JSON),
            lambda _, body: len(json.loads(body)) == len(slices),
        )
        urls = [f"{path(one)}/frames/1" for one in slices]
        self._twice(
            "frame",
            len(slices),
            lambda side: in_parallel(
                functools.partial(side.retrieve, accept=FRAME["Accept"]), urls
            ),
            lambda bodies: [_parts(one) for one in bodies] == [[one.PixelData] for one in slices],
        )

    def large_frame(self, one: Dataset) -> None:
        """One frame from the middle of a multi-frame file."""
        number = one.NumberOfFrames // 2
        size = len(one.PixelData) // one.NumberOfFrames
        self._twice(
            "large_frame",
            1,
            lambda side: side.retrieve(f"{path(one)}/frames/{number + 1}", FRAME["Accept"]),
            lambda body: _parts(body) == [one.PixelData[number * size :][:size]],
        )

    def series(self, slices: list[Dataset]) -> None:
        url = path(slices[0]).split("/instances")[0]
        self._twice(
            "series",
            len(slices),
            lambda side: side.retrieve(url, FILES),
            lambda body: _are(_parts(body), slices),
        )

    def move(self, slices: list[Dataset]) -> None:
        def work(side: Side) -> Path:
            folder: Path = self._lab.folder()
            keys = ["QueryRetrieveLevel=STUDY", f"StudyInstanceUID={slices[0].StudyInstanceUID}"]
            side.dcmtk(
                "movescu",
                *("--study", "--move", STATION, "--port", side.station_port, "--bit-preserving"),
                *(word for key in keys for word in ("--key", key)),
                folder=folder,
            )
            return folder

        def has_all(folder: Path) -> bool:
            files = [file.read_bytes() for file in folder.iterdir()]
            shutil.rmtree(folder)
            return _are(files, slices)

        self._twice("move", len(slices), work, has_all)

    def zip(self, slices: list[Dataset]) -> None:
        def has_all(_: Side, body: bytes) -> bool:
            archive = zipfile.ZipFile(io.BytesIO(body))
            names = [name for name in archive.namelist() if name.endswith(".dcm")]
            return _are(map(archive.read, names), slices)

        uid = slices[0].SeriesInstanceUID
        self._scales.weigh("zip", len(slices), lambda side: side.export(uid), has_all)

    def volume(self, slices: list[Dataset]) -> None:
        """The Python package beside pydicom. The clients differ, so their time counts."""
        self._scales.weigh(
            "volume",
            len(slices),
            lambda side: side.volume(slices[0].SeriesInstanceUID),
            lambda _, values: np.array_equal(values, stack(slices)),
            with_client=True,
        )

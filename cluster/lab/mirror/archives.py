"""Real archives with many studies, and a gateway that mirrors them."""

import collections
import contextlib
import dataclasses
import datetime
import hashlib
import io
import itertools
import json
import os
import random
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import httpx
import pydicom
from pydicom import uid

from cluster.lab.bench.series import slices
from cluster.lab.harness import HOST, ROOT, Lab, free_port, kill, listens, run, wait_for
from cluster.lab.harness.orthanc import NO_DELAY, start_orthanc
from cluster.lab.harness.usage import family, own_seconds, processor_seconds
from cluster.lab.pacs.gateway import Gateway

Line = dict[str, Any]


@dataclasses.dataclass
class File:
    study: str
    instance: str
    content: bytes


def scan(study: str, number: int, series: int = 1, **values: Any) -> pydicom.Dataset:
    """An MR slice of 16 x 16 pixels. An attribute with the value None is left out."""
    data = pydicom.Dataset()
    data.file_meta = pydicom.dataset.FileMetaDataset()
    data.file_meta.TransferSyntaxUID = uid.ExplicitVRLittleEndian
    usual = {
        "SOPClassUID": uid.MRImageStorage,
        "SOPInstanceUID": f"{study}.{series}.{number}",
        "StudyInstanceUID": study,
        "SeriesInstanceUID": f"{study}.{series}",
        "Modality": "MR",
        "PatientID": f"K{study[-7:]}",
        "PatientName": "Beispiel^Kim",
        "StudyDate": "20200105",
        "StudyTime": "120000",
        "SeriesNumber": series,
        "InstanceNumber": number,
        "Rows": 16,
        "Columns": 16,
        "SamplesPerPixel": 1,
        "PhotometricInterpretation": "MONOCHROME2",
        "BitsAllocated": 8,
        "BitsStored": 8,
        "HighBit": 7,
        "PixelRepresentation": 0,
        "PixelData": random.Random(f"{study} {series} {number}").randbytes(256),
    }
    for name, value in (usual | values).items():
        if value is not None:
            setattr(data, name, value)
    return data


def as_file(data: pydicom.Dataset) -> File:
    content = io.BytesIO()
    pydicom.dcmwrite(content, data, enforce_file_format=True)
    return File(data.StudyInstanceUID, data.SOPInstanceUID, content.getvalue())


def new_study() -> str:
    return f"2.25.{random.randrange(10**20, 10**21)}"


def studies(count: int, seed: int) -> Iterator[File]:
    """Studies of 1 to 3 objects, about five a day, and two for each patient.

    Of 5,000, 300 have the same date and time. One in 100 has an empty date, or none at all.
    """
    chance = random.Random(seed)
    for number in range(count):
        study = f"2.25.{seed}.{chance.randrange(10**20, 10**21)}"
        patient = random.Random(f"{seed} {number // 2}")
        day = datetime.date(2025, 12, 31) - datetime.timedelta(chance.randrange(count // 5 + 1))
        time = datetime.time(chance.randrange(7, 20), chance.randrange(60), chance.randrange(60))
        when: dict[str, str | None] = {"StudyDate": f"{day:%Y%m%d}", "StudyTime": f"{time:%H%M%S}"}
        if number % 100 == 99:
            when = dict.fromkeys(when, "" if number % 200 == 99 else None)
        elif number % 50 in (1, 2, 3):
            when = {"StudyDate": "20190704", "StudyTime": "000000"}
        values = when | {
            "PatientID": f"K{patient.randrange(10**8):08}",
            "PatientName": "".join(patient.choices("abdegiklmnorstu", k=8)).title() + "^Kim",
            "PatientBirthDate": f"{patient.randrange(1930, 2010)}0714",
            "AccessionNumber": f"A{seed}{number:07}",
        }
        for at in range(number % 3 + 1):
            yield as_file(scan(study, at % 2 + 1, at // 2 + 1, **values))


def real_studies(series: Path, count: int, size: int) -> Iterator[File]:
    """One study a day, each of another patient, with `size` real slices under new UIDs."""
    sources = itertools.cycle(slices.real(series))
    for number in range(count):
        study = f"2.25.{10**20 + number}"
        day = datetime.date(2025, 12, 31) - datetime.timedelta(number)
        for at, path in enumerate(itertools.islice(sources, size)):
            data = pydicom.dcmread(path)
            data.StudyInstanceUID, data.SeriesInstanceUID = study, f"{study}.1"
            data.SOPInstanceUID = f"{study}.1.{at}"
            data.PatientID, data.StudyDate = f"K{number:08}", f"{day:%Y%m%d}"
            yield as_file(data)


class Archive:
    """A process that answers C-FIND and C-MOVE."""

    title: str
    port: int
    pid: int

    def processor_seconds(self) -> float:
        return processor_seconds(self.pid)


class Orthanc(Archive):
    def __init__(self, lab: Lab, title: str, storage: Path | None = None, **settings: Any) -> None:
        """`storage` is the folder of an earlier Orthanc. This one begins with a copy of it."""
        self.title, self.port, self.folder = title, free_port(), lab.folder()
        self.files: list[File] = []
        if storage:
            shutil.copytree(storage, self.folder / "OrthancStorage")
        usual = {"DicomAet": title, "DicomPort": self.port}
        self.process, url = start_orthanc(lab, self.folder, usual | settings)
        self.pid = self.process.pid
        # Orthanc closes an idle connection after a second, also while a request is on its way.
        self.http = httpx.Client(
            base_url=url,
            headers={"Connection": "close"},
            trust_env=False,
            timeout=3600,
        )
        lab.callback(self.http.close)

    @classmethod
    def limited(cls, lab: Lab, files: list[File], storage: Path | None = None) -> "Orthanc":
        """A PACS that lists at most 100 matches, and reads each object from its disk."""
        pacs = cls(
            lab,
            "PACS",
            storage,
            LimitFindResults=100,
            LimitFindInstances=100,
            MaximumStorageCacheSize=0,
            SyncStorageArea=False,
        )
        pacs.add(files)
        return pacs

    @classmethod
    def kept(cls, lab: Lab, files: list[File]) -> "Orthanc":
        """The same as `limited`. Filling is slow, so later runs copy the folder of the first."""
        name = hashlib.sha256(b"".join(file.content for file in files)).hexdigest()[:16]
        storage = ROOT / ".build-lab" / "pacs" / name
        if not storage.exists():
            first = cls.limited(lab, files)
            kill(first.process)
            storage.parent.mkdir(parents=True, exist_ok=True)
            Path(shutil.move(first.folder / "OrthancStorage", f"{storage}.{first.pid}")).rename(
                storage
            )
        pacs = cls.limited(lab, [], storage)
        assert pacs.http.get("/statistics").json()["CountInstances"] == len(files)
        pacs.files += files
        return pacs

    def add(self, files: list[File]) -> None:
        for file in files:
            self.http.post("/instances", content=file.content).raise_for_status()
        self.files += files

    def _resource(self, file: File) -> str:
        [found] = self.http.post("/tools/lookup", content=file.instance).json()
        return str(found["Path"])

    def delete(self, file: File) -> None:
        self.http.delete(self._resource(file)).raise_for_status()

    def know(self, title: str, port: int) -> None:
        peer = {"AET": title, "Host": HOST, "Port": port}
        self.http.put(f"/modalities/{title}", json=peer).raise_for_status()

    def path(self, file: File) -> Path:
        name = self.http.get(self._resource(file)).json()["FileUuid"]
        return Path(self.folder, "OrthancStorage", name[:2], name[2:4], name)


class Dcmqrscp(Archive):
    """DCMTK's archive. It states no counts, and holds at most 500 studies."""

    def __init__(self, lab: Lab, title: str, files: list[File], gateway: Gateway) -> None:
        self.title, self.port, self.folder, self.files = title, free_port(), lab.folder(), files
        for file in files:
            self.path(file).write_bytes(file.content)
        run("/usr/bin/dcmqridx", self.folder, *map(self.path, files))
        settings = self.folder / "dcmqrscp.cfg"
        settings.write_text(
            f"NetworkTCPPort = {self.port}\nMaxPDUSize = 16384\nMaxAssociations = 16\n"
            f"HostTable BEGIN\ngateway = (SFMEDIR, {HOST}, {gateway.port})\nHostTable END\n"
            "VendorTable BEGIN\nVendorTable END\n"
            f"AETable BEGIN\n{title} {self.folder} R (500, 1024mb) ANY\nAETable END\n"
        )
        self.pid = lab.start(
            "/usr/bin/dcmqrscp",
            "-c",
            settings,
            environment=NO_DELAY,
            ready=lambda: listens(self.port),
        ).pid

    def path(self, file: File) -> Path:
        return Path(self.folder, f"{file.instance}.dcm")


class Site:
    """An empty cluster with a gateway."""

    def __init__(self, lab: Lab, *options: str) -> None:
        self.lab = lab
        self.cluster = lab.cluster("--slaves", 3, "--masters", 1, *options)
        self.gateway = Gateway(self.cluster)

    def start(self, *archives: Archive, mirror: str = "always", seconds: int = 300) -> None:
        """Kills the gateway, and starts it for these archives. The first has the title PACS.

        `seconds` is the time between comparisons of the last week, if the build can inject faults.
        """
        settings = f'mirror = "{mirror}"'
        self.gateway.pacs_port = archives[0].port
        tables = [settings]
        for archive in archives:
            if isinstance(archive, Orthanc):
                archive.know("SFMEDIR", self.gateway.port)
        for archive in archives[1:]:
            tables += [
                f'[[pacs]]\ntitle = "{archive.title}"\nfrom = ["{HOST}"]',
                f'address = "{HOST}:{archive.port}"\n{settings}',
            ]
        with mock.patch.dict(os.environ, SFMEDIR_MIRROR_SECONDS=str(seconds)):
            self.gateway.start(self.lab, "", "\n".join(tables))

    def pacs(self, *words: object) -> tuple[int, list[Line]]:
        """Runs `sfmedir admin pacs WORDS`, and returns its exit code and its lines."""
        command = (self.cluster.programs / "sfmedir", "admin", "pacs", *words, "--json")
        done = run(*command, "--config", self.cluster.config, check=False, seconds=3600)
        assert done.stdout, done.stderr
        return done.returncode, [json.loads(line) for line in done.stdout.splitlines()]

    def mirrors(self) -> list[Line]:
        return [line for line in self.pacs("status")[1] if line["type"] == "mirror"]

    def wait_for_round(self, number: int, pause: float = 1) -> list[Line]:
        def has_ended(mirrors: list[Line]) -> bool:
            return all(one["rounds"] >= number and one["state"] != "copying" for one in mirrors)

        found: list[Line] = wait_for(
            f"round {number}", self.mirrors, until=has_ended, seconds=3600, pause=pause
        )
        return found

    def processor_seconds(self) -> dict[str, float]:
        """The time of the running daemons and of their readers, by their programs."""
        seconds: collections.defaultdict[str, float] = collections.defaultdict(float)
        gateway: Any = self.gateway.process
        for pid in family(*self.cluster.pids().values(), gateway.pid):
            with contextlib.suppress(OSError):
                seconds[Path(f"/proc/{pid}/exe").readlink().name] += own_seconds(pid)
        return seconds

    def files(self) -> int:
        return int(self.cluster.command("ls")[-1]["files"])

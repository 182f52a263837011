"""The two archives that the benchmark compares, behind one interface."""

import concurrent.futures
import json
import os
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, TypeVar

import numpy as np
import pydicom
import urllib3
from numpy.typing import NDArray

from cluster.lab.dicom.objects import decoded
from cluster.lab.dicom.sites import Sites
from cluster.lab.harness import COMMAND_SECONDS, HOST, Failure, Lab, free_port, run, wait_for
from cluster.lab.harness.orthanc import NO_DELAY, start_orthanc

Item = TypeVar("Item")
Result = TypeVar("Result")

# As many as a browser opens to one host.
CONNECTIONS = 6
STATION = "PACS"


def in_parallel(work: Callable[[Item], Result], items: Iterable[Item]) -> list[Result]:
    with concurrent.futures.ThreadPoolExecutor(CONNECTIONS) as pool:
        return list(pool.map(work, items))


def stack(slices: Iterable[pydicom.Dataset]) -> NDArray[np.float32]:
    """Returns the values of axial slices as [column][row][slice]."""
    ordered = sorted(slices, key=lambda one: float(one.ImagePositionPatient[2]))
    planes = [pydicom.pixels.apply_rescale(one.pixel_array, one) for one in ordered]
    return np.stack(planes, dtype=np.float32).T


class Side:
    """An archive with DICOM and DICOMweb. httpx would take longer than most of its answers."""

    title: str
    dicom_port: int
    station_port: int
    pids: dict[str, int]

    def __init__(self, dicomweb: str, headers: dict[str, str]) -> None:
        self._origin, _, self._dicomweb = dicomweb.rpartition("/")
        self._headers = headers
        self._pool = urllib3.PoolManager(maxsize=CONNECTIONS, timeout=COMMAND_SECONDS)

    def request(self, method: str, path: str, accept: str = "*/*", **more: Any) -> bytes:
        headers = self._headers | {"Accept": accept}
        # Orthanc closes idle connections early, so a POST may need a second attempt too.
        retries = urllib3.Retry(2, allowed_methods=None)
        answer = self._pool.request(
            method, f"{self._origin}/{path}", headers=headers, retries=retries, **more
        )
        if answer.status >= 300:
            raise Failure(
                f"{self.title} answers {path} with {answer.status}: {answer.data[:200]!r}"
            )
        return answer.data

    def retrieve(self, path: str, accept: str) -> bytes:
        return self.request("GET", f"{self._dicomweb}/{path}", accept)

    def dcmtk(self, program: str, *words: object, folder: Path | None = None) -> None:
        address = ["-aet", STATION, "-aec", self.title, HOST, self.dicom_port]
        run(f"/usr/bin/{program}", *address, *words, environment=NO_DELAY, cwd=folder)

    def finish(self) -> None:
        """Waits for the work that the archive has put off."""

    def file_count(self) -> int:
        raise NotImplementedError

    def export(self, series: str) -> bytes:
        """Returns a ZIP of the series with this UID."""
        raise NotImplementedError

    def volume(self, series: str) -> NDArray[np.float32]:
        raise NotImplementedError


class Ours(Side):
    """A cluster as `sfmedir dev up` makes it by default, with a gateway."""

    title = "SFMEDIR"

    def __init__(self, lab: Lab, encoder: Path, masters: int = 2, **tables: str) -> None:
        """`tables` has additions to the configuration of each role, as for `Lab.cluster`."""
        options = ("--masters", masters, "--slaves", 5, "--encoder", encoder)
        self.sites = Sites(lab, *options, **tables)
        self.cluster = self.sites.cluster
        self._gateway = self.sites.gateway
        self._gateway.programs = lab.programs
        self._gateway.start(lab)
        self._gateway.let_read(STATION, "station")
        self.dicom_port = self._gateway.port
        self.station_port = self._gateway.pacs_port
        self.pids = self.cluster.pids() | {"pacs-1": self._gateway.process.pid}
        root, token = self.sites.home
        super().__init__(root, {"Authorization": f"Bearer {token}"})

    def finish(self) -> None:
        def has_embedded_all() -> bool:
            lines = self.cluster.command("status", check=False)
            return not any(line.get("files_to_embed") for line in lines)

        if refused := self._gateway.drain(seconds=COMMAND_SECONDS)["refused"]:
            raise Failure(f"the gateway has refused {refused} objects")
        wait_for("all embeddings", has_embedded_all, seconds=COMMAND_SECONDS, pause=2)

    def file_count(self) -> int:
        return int(self.cluster.command("status", check=False)[-1]["files"])

    def export(self, series: str) -> bytes:
        return self.request("POST", f"api/export?uid={series}")

    def volume(self, series: str) -> NDArray[np.float32]:
        archive = self.sites.python
        return np.asarray(archive.volume(archive.cases(uid=series).id[0]).values)


class Orthanc(Side):
    """Debian's defaults: one plain copy of each file, flushed before the answer, and no TLS."""

    title = "ORTHANC"

    def __init__(self, lab: Lab, station_port: int) -> None:
        self.dicom_port = free_port()
        self.station_port = station_port
        settings = {
            "DicomPort": self.dicom_port,
            "DicomModalities": {"station": [STATION, HOST, station_port]},
            "Plugins": ["/usr/share/orthanc/plugins/libOrthancDicomWeb.so"],
        }
        process, url = start_orthanc(lab, lab.folder(), settings)
        self.pids = {"orthanc": process.pid}
        self.root = f"{url}/dicom-web"
        super().__init__(self.root, {})

    def _path(self, series: str) -> str:
        [found] = json.loads(self.request("POST", "tools/lookup", body=series))
        return f"series/{found['ID']}"

    def file_count(self) -> int:
        return int(json.loads(self.request("GET", "statistics"))["CountInstances"])

    def export(self, series: str) -> bytes:
        return self.request("GET", f"{self._path(series)}/archive")

    def volume(self, series: str) -> NDArray[np.float32]:
        ids = json.loads(self.request("GET", self._path(series)))["Instances"]
        files = in_parallel(lambda one: self.request("GET", f"instances/{one}/file"), ids)
        return stack(map(decoded, files))


class Restic:
    """An encrypted repository on the same disk."""

    def __init__(self, lab: Lab) -> None:
        self.folder = lab.folder()
        self._settings = {
            "RESTIC_REPOSITORY": str(self.folder),
            "RESTIC_CACHE_DIR": str(lab.folder()),
            "RESTIC_PASSWORD": os.urandom(8).hex(),
        }
        self.command("init")

    def command(self, *words: object) -> str:
        return str(run("restic", *words, environment=self._settings).stdout)

"""A cluster in one of the sweep's settings, and the stopwatch for its jobs."""

import shutil
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from cluster.lab.bench.doors.sides import Ours
from cluster.lab.bench.sweep.inputs import Input
from cluster.lab.bench.sweep.processes import Processes
from cluster.lab.buckets.servers import Proxy, Server
from cluster.lab.dicom.web import http
from cluster.lab.dicom.workstation import Orthanc
from cluster.lab.harness import Failure, Lab, wait_for
from cluster.lab.viewing.wan import Wan

ROUND_TRIP_SECONDS = 0.04
SETTINGS = {
    "near": "a default cluster, whose cache has all files",
    "far": "40 ms to the master and 40 ms from there to the slaves; files are read uncached",
    "buckets": "40 ms from the slaves to their bucket; files are read uncached",
}


@dataclass(frozen=True)
class Job:
    name: str
    work: Callable[["Site", Input], object]
    # The names of its inputs. A job without any runs once, for the whole archive.
    inputs: Sequence[str] = ()
    # Whether it reads stored files, and whether it leaves work to the daemons.
    reads: bool = False
    stores: bool = False


class Site:
    def __init__(self, lab: Lab, setting: str, encoder: Path) -> None:
        self.lab = lab
        self.setting = setting
        tables = {} if setting == "near" else {"mu": "arrival_bytes = 0"}
        if setting == "buckets":
            server = Server(lab, "minio")
            proxy: Any = Proxy(lab, server)
            proxy.delay_seconds = ROUND_TRIP_SECONDS
            tables["scs"] = server.settings(
                proxy.port, upload_after_seconds=1, keep_local_seconds=0
            )
        # The relays of `Wan` serve a single master.
        self.doors = Ours(lab, encoder, masters=1 if setting == "far" else 2, **tables)
        self.cluster = self.doors.cluster
        self.gateway = self.doors.sites.gateway
        if setting == "far":
            wan: Any = Wan(lab, self.cluster)
            wan.hospital.seconds = wan.slaves.seconds = ROUND_TRIP_SECONDS
        self.station = Orthanc(lab, self.gateway, self.doors.station_port).process
        root, token = self.doors.sites.home
        self.python = self.doors.sites.python
        self._client = lab.enter_context(http(root.replace("/dicomweb", "/api"), token))
        self.processes = Processes(
            lambda: self.cluster.pids() | {"pacs-1": self.gateway.process.pid}
        )
        self._scratch = lab.folder()
        self.start_watch()

    def start_watch(self) -> None:
        """A job calls this after a preparation that must not count."""
        self._used = self.processes.sample()
        self._began = time.monotonic()

    def time(self, job: Job, one: Input) -> tuple[float, float]:
        """Returns the milliseconds of the wait and of the daemons' processors."""
        shutil.rmtree(self._scratch)
        self._scratch.mkdir()
        self.start_watch()
        job.work(self, one)
        seconds = time.monotonic() - self._began
        return 1000 * seconds, self.processes.milliseconds_since(self._used)

    def path(self, name: str = "out") -> Path:
        """Returns a path that is deleted before the next job."""
        return Path(self._scratch / name)

    def copy(self, one: Input) -> Input:
        """Returns a series that is not stored yet, and starts the watch again."""
        copy = one.copy(self._scratch)
        self.start_watch()
        return copy

    def command(self, *words: object) -> list[dict[str, Any]]:
        return list(self.cluster.command(*words))

    def api(self, method: str, path: str, **more: Any) -> Any:
        """Returns the JSON or the bytes of an answer of the HTTP API."""
        answer = self._client.request(method, path, **more)
        if answer.is_error:
            raise Failure(f"{answer.status_code}: {answer.text[:300]}")
        is_json = answer.headers.get("Content-Type", "").startswith("application/json")
        return answer.json() if is_json else answer.content

    def settle(self) -> None:
        self.doors.finish()

    def prepare_reading(self) -> None:
        """Waits until the slaves of the setting `buckets` have no shadows on their disks."""

        def local_bytes() -> int:
            files = self.cluster.folder.glob("state/scs-*/segments/**/*.segment")
            try:
                return max(int(file.stat().st_size) for file in files)
            except FileNotFoundError:
                return 1 << 30

        if self.setting == "buckets":
            wait_for("the upload to the bucket", local_bytes, until=lambda size: size < 100_000)

    def forget_files(self) -> None:
        """Starts the user's daemon with an empty cache, except in the setting `near`."""
        if self.setting == "near":
            return
        shutil.rmtree(self.cluster.folder / "state/mu-1/cache", ignore_errors=True)
        self.cluster.dev("up", "--restart", "mu-1")
        self.command("ls")
        self.api("GET", "cases", params={"limit": 1})

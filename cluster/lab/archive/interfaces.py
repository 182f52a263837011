"""The ways into an archive, and the ways out, which return the bytes of all files."""

import io
import shutil
from unittest import mock

import httpx
import pydicom
import pynetdicom
import sfmedir

from cluster.lab.dicom.sites import associate
from cluster.lab.dicom.web import http, stow
from cluster.lab.harness import HOST
from cluster.lab.harness.orthanc import start_orthanc

LONG_SECONDS = 3000


def by_command(_, sites, export):
    sites.cluster.command("upload", export.folder, seconds=LONG_SECONDS)


def by_zip(lab, sites, export):
    path = shutil.make_archive(lab.root / "export", "zip", export.folder)
    sites.cluster.command("upload", path, seconds=LONG_SECONDS)


def by_python(_, sites, export):
    sites.python.upload(export.folder)


def by_stow(_, sites, export):
    for first in range(0, len(export.files), 200):
        files = export.files[first:first + 200]
        assert stow(sites.home, files) == len(files)


def _with_true_uids(file):
    """pynetdicom takes the UIDs of its request from the meta header, which may have others."""
    data = pydicom.dcmread(io.BytesIO(file), stop_before_pixels=True)
    start = 144 + data.file_meta.FileMetaInformationGroupLength
    data.file_meta.MediaStorageSOPClassUID = data.SOPClassUID
    data.file_meta.MediaStorageSOPInstanceUID = data.SOPInstanceUID
    meta = pydicom.filebase.DicomBytesIO()
    pydicom.filewriter.write_file_meta_info(meta, data.file_meta)
    return file[:132] + meta.getvalue() + file[start:]


def by_gateway(lab, sites, export):
    paths = sites.write([_with_true_uids(file) for file in export.files])
    sites.gateway.start(lab)
    association = associate(sites.gateway.port, {
        (one.SOPClassUID, one.file_meta.TransferSyntaxUID) for one in export.instances.values()})
    # Otherwise pynetdicom encodes each data set anew.
    with mock.patch.object(pynetdicom._config, "STORE_SEND_CHUNKED_DATASET", True):
        statuses = {association.send_c_store(path).Status for path in paths}
    association.release()
    assert statuses == {0}
    assert not sites.gateway.drain(seconds=LONG_SECONDS)["problems"]


class Reader:
    """Fetches all that a site may open."""

    WAYS = ("get", "export", "http_zip", "wado")

    def __init__(self, lab, sites, config, login):
        self.config = config
        self.login = login
        self.series = sites.lines("series", "ls", "--all", config=config)
        self._lab = lab
        self._sites = sites
        self._patients = sorted({one["patient_id"] for one in self.series})

    def get(self):
        return self._written(lambda folder: self._command("get", *self._patients, "-o", folder))

    def export(self):
        return self._written(lambda folder: self._command("export", folder, *self._patients))

    def http_zip(self):
        with sfmedir.connect(*self.login) as python:
            return self._written(lambda folder: python.export(self._patients, folder))

    def wado(self):
        kind = 'multipart/related; type="application/dicom"; transfer-syntax=*'
        files = []
        with http(*self.login) as client:
            for study in client.get("studies?includefield=00100021").raise_for_status().json():
                url = study["00081190"]["Value"][0]
                answer = client.get(url, headers={"Accept": kind}).raise_for_status()
                boundary = answer.content.split(maxsplit=1)[0]
                files += [part.partition(b"\r\n\r\n")[2].removesuffix(b"\r\n")
                          for part in answer.content.split(boundary)[1:-1]]
        return files

    def _command(self, *words):
        self._sites.cluster.command(*words, config=self.config, seconds=LONG_SECONDS)

    def _written(self, write):
        folder = self._lab.folder()
        write(folder)
        files = [path.read_bytes() for path in folder.rglob("*")
                 if path.is_file() and path.suffix != ".csv"]
        shutil.rmtree(folder)
        return files


def send_to_pacs(lab, sites):
    """Fills an empty Orthanc. Returns the command's summary, and the files that Orthanc has."""
    gateway = sites.gateway
    gateway.start(lab)
    _, url = start_orthanc(lab, lab.folder(), {
        "DicomAet": "PACS", "DicomPort": gateway.pacs_port,
        "DicomModalities": {"sfmedir": ["SFMEDIR", HOST, gateway.port]},
        "UnknownSopClassAccepted": True, "SyncStorageArea": False})
    lines = sites.cluster.command(
        "admin", "study", "send", "--all", "--to", "PACS", seconds=LONG_SECONDS)
    with httpx.Client(base_url=url, trust_env=False, timeout=60) as client:
        names = client.get("instances").json()
        return lines[-1], [client.get(f"instances/{name}/file").content for name in names]

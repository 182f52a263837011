"""A gateway with Orthanc as its PACS, for one test."""

import json
import urllib.request

import pydicom
from pydicom.uid import generate_uid

from cluster.lab.harness import HOST, free_port, wait_for
from cluster.lab.harness.orthanc import start_orthanc
from cluster.lab.pacs.gateway import ANY_SENDER

FORWARD = """
function OnStoredInstance(instance, tags, metadata, origin)
  SendToModality(instance, 'sfmedir')
end
"""


class Hospital:
    """`series` is the folder with the slices that `new_study` copies."""

    def __init__(self, lab, gateway, series, certificates):
        self.gateway = gateway
        self.cluster = gateway.cluster
        self.folder = lab.folder()
        self.tls_port = free_port()
        self._lab = lab
        self._series = series
        self._certificates = certificates
        self._url = None
        self.restart_gateway()

    def restart_gateway(self, tls_name=None):
        """Ends the gateway with SIGKILL, and starts another."""
        settings = f"""{ANY_SENDER}
            commitment_wait_seconds = 1
            [tls]
            listen = "{HOST}:{self.tls_port}"
            certificate_file = "{self._certificates}/gateway.pem"
            key_file = "{self._certificates}/gateway.key"
            authority_file = "{self._certificates}/authority.pem"
            """
        self.gateway.start(self._lab, settings, f'tls_name = "{tls_name}"' if tls_name else "")

    def new_study(self, count=None, date="20260102"):
        """Copies slices of the series for a new patient. Returns the study's UID and the files."""
        study = generate_uid()
        values = {"StudyInstanceUID": study, "SeriesInstanceUID": generate_uid(),
                  "PatientID": study[-12:], "StudyDate": date}
        folder = self._lab.folder()
        for file in sorted(self._series.iterdir())[:count]:
            copy = pydicom.dcmread(file)
            copy.update(values)
            copy.SOPInstanceUID = copy.file_meta.MediaStorageSOPInstanceUID = generate_uid()
            copy.save_as(folder / file.name)
        return study, sorted(folder.iterdir())

    def instances(self, study=None):
        return self.cluster.command("ls", *(["--study", study] if study else []))[-1]["files"]

    def file_ids(self):
        lines = self.cluster.command("ls", "--files")
        return {line["file_id"] for line in lines if "file_id" in line}

    def fetch(self, file_id):
        path = self.folder / f"{file_id}.dcm"
        if not path.exists():
            self.cluster.command("get", file_id, "-o", path)
        return path

    def start_pacs(self, forwarding=False, tls=False):
        """Starts an empty Orthanc. Its DICOM port listens on all interfaces."""
        folder = self._lab.folder()
        (folder / "forward.lua").write_text(FORWARD)
        port = self.tls_port if tls else self.gateway.port
        gateway = {"Host": HOST, "Port": port, "UseDicomTls": tls}
        settings = {
            "DicomAet": "PACS",
            "DicomPort": self.gateway.pacs_port,
            "DicomCheckModalityHost": True,
            "DicomModalities": {
                name: {"AET": name.upper(), **gateway} for name in ("sfmedir", "similar")
            },
            "LuaScripts": ["forward.lua"] if forwarding else [],
            "DicomTlsEnabled": tls,
            "DicomTlsCertificate": f"{self._certificates}/pacs.pem",
            "DicomTlsPrivateKey": f"{self._certificates}/pacs.key",
            "DicomTlsTrustedCertificates": f"{self._certificates}/authority.pem",
        }
        _, self._url = start_orthanc(self._lab, folder, settings)

    def rest(self, path, body=None, method=None):
        data = json.dumps(body).encode() if isinstance(body, dict) else body
        url = self._url + path
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(urllib.request.Request(url, data, method=method), timeout=120) as reply:
            return reply.read() if path.endswith("/file") else json.load(reply)

    def archive(self, files):
        """Puts files into the PACS, and returns its ids."""
        return [self.rest("/instances", file.read_bytes())["ID"] for file in files]

    def push(self, ids, to="sfmedir"):
        """Lets the PACS send, and returns the number of accepted instances."""
        job = self.rest(f"/modalities/{to}/store", {"Resources": ids, "Synchronous": True})
        return job["InstancesCount"] - job["FailedInstancesCount"]

    def commitment(self, ids):
        """Returns the numbers of committed and of failed instances."""
        path = self.rest("/modalities/sfmedir/storage-commitment", {"Resources": ids})["Path"]
        wait_for("the commitment", lambda: self.rest(path)["Status"] != "Pending")
        report = self.rest(path)
        return len(report["Success"]), len(report["Failures"])

"""Clients of DICOMweb."""

import httpx
import pydicom
from dicomweb_client import DICOMwebClient


def library(root, token):
    client = DICOMwebClient(root, headers={"Authorization": f"Bearer {token}"}, timeout=600)
    client._session.trust_env = False
    return client


def http(root, token):
    return httpx.Client(
        base_url=root, headers={"Authorization": f"Bearer {token}"}, trust_env=False, timeout=600)


def uids(one):
    return one.StudyInstanceUID, one.SeriesInstanceUID, one.SOPInstanceUID


def path(one):
    return "studies/{}/series/{}/instances/{}".format(*uids(one))


def real_files(folder):
    return [file for file in sorted(folder.rglob("*"))
            if file.is_file() and pydicom.misc.is_dicom(file)]


def stow(login, files):
    """Sends these bytes by STOW-RS. Returns the number of accepted files."""
    mark = "sfmedir-check-boundary"
    start = f"--{mark}\r\nContent-Type: application/dicom\r\n\r\n".encode()
    body = b"".join(start + file + b"\r\n" for file in files) + f"--{mark}--".encode()
    kind = f'multipart/related; type="application/dicom"; boundary={mark}'
    with http(*login) as client:
        answer = client.post("studies", content=body, headers={"Content-Type": kind})
    assert answer.status_code in (200, 202, 409), answer.text
    return len(answer.json().get("00081199", {}).get("Value", []))

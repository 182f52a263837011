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

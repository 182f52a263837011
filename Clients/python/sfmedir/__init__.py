"""Stores, finds and exports medical images through the HTTP API of SFMedIR.

    db = sfmedir.connect(url, token)
    db.upload("data/", labels="labels.csv")
    hits = db.search(["case.dcm"], k=10)
"""

from sfmedir._archive import Archive, IncompleteUpload, connect
from sfmedir._findings import Findings
from sfmedir._http import Error
from sfmedir._patients import Patients
from sfmedir._review import Review
from sfmedir._series import IncompleteSeries
from sfmedir._tables import Cases
from sfmedir._volume import Volume

__all__ = [
    "Archive", "Cases", "Error", "Findings", "IncompleteSeries", "IncompleteUpload", "Patients",
    "Review", "Volume", "connect"]

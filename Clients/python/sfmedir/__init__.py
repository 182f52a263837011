"""Stores, finds and exports medical images through the HTTP API of SFMedIR.

    db = sfmedir.connect(url, token)
    db.upload("data/", labels="labels.csv")
    hits = db.search(["case.dcm"], k=10)
"""

from sfmedir._archive import Archive, connect
from sfmedir._card import Card
from sfmedir._dataset import Dataset
from sfmedir._dataset_reader import CaseDropped
from sfmedir._datasets import Datasets
from sfmedir._findings import Findings
from sfmedir._handover import Handover
from sfmedir._http import Error
from sfmedir._patients import Patients
from sfmedir._review import Review
from sfmedir._series import IncompleteSeries
from sfmedir._tables import Cases
from sfmedir._upload import IncompleteUpload
from sfmedir._volume import Volume

__all__ = [
    "Archive", "Card", "CaseDropped", "Cases", "Dataset", "Datasets", "Error", "Findings",
    "Handover", "IncompleteSeries", "IncompleteUpload", "Patients", "Review", "Volume", "connect"]

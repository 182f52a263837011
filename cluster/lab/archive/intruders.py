"""Callers who change the stored files of a site. Each method in `WAYS` reaches all given series."""

import copy
import itertools

import pandas as pd
import sfmedir
from pydicom import uid

from cluster.lab.dicom.objects import attributes, changed, document, encoded, picture
from cluster.lab.dicom.sites import Archive
from cluster.lab.dicom.web import stow
from cluster.lab.pacs.gateway import Gateway

# The reasons of a rejection note. After the second one the instances may be stored again.
BAD_QUALITY = "113001"
RETENTION_EXPIRED = "113039"
# Budgets and alarms count for each caller, so each intruder has a new name.
_numbers = itertools.count(1)


def _rejection_note(slices, reason):
    study = slices[0].StudyInstanceUID
    series = attributes(SeriesInstanceUID=slices[0].SeriesInstanceUID, ReferencedSOPSequence=[
        attributes(ReferencedSOPClassUID=one.SOPClassUID,
                   ReferencedSOPInstanceUID=one.SOPInstanceUID) for one in slices])
    return document(
        uid.KeyObjectSelectionDocumentStorage, Modality="KO", StudyInstanceUID=study,
        PatientID=slices[0].PatientID,
        ConceptNameCodeSequence=[attributes(CodeValue=reason, CodingSchemeDesignator="DCM")],
        CurrentRequestedProcedureEvidenceSequence=[
            attributes(StudyInstanceUID=study, ReferencedSeriesSequence=[series])])


class Intruder:
    """Anybody who can store DICOM objects. `_store` returns how many were accepted."""

    WAYS = ("add_slices", "change_patient", "reject", "forge")
    MAY_FORGE = False

    def __init__(self, sites, series):
        self.name = f"intruder-{next(_numbers)}"
        self._sites = sites
        self._series = copy.deepcopy(series)
        self._slices = [one for slices in self._series for one in slices]

    def add_slices(self):
        self._store_all([changed(one, SOPInstanceUID=uid.generate_uid()) for one in self._slices])

    def change_patient(self):
        for one in self._slices:
            one.PatientID = self.name
        self._store_all(self._slices)

    def change_each_patient(self):
        for one in self._slices:
            one.PatientID += "-2"
        self._store_all(self._slices)

    def reject(self, reason=BAD_QUALITY):
        self._store_all([_rejection_note(slices, reason) for slices in self._series])

    def forge(self):
        """Removes the instances, and sends other pixels under their UIDs."""
        forged = [changed(one, PixelData=picture(one.Rows).tobytes()) for one in self._slices]
        assert self._store(forged[:1]) == 0
        self.reject(RETENTION_EXPIRED)
        assert self._store(forged) == (len(forged) if self.MAY_FORGE else 0)

    def all_ways(self):
        # `forge` rejects the instances too.
        for way in self.WAYS:
            if way != "reject":
                getattr(self, way)()

    def _store_all(self, objects):
        assert self._store(objects) == len(objects)


class Person(Intruder):
    WAYS = ("label_series", "label_files", "upload_labels", *Intruder.WAYS)

    def __init__(self, sites, series):
        super().__init__(sites, series)
        self._config = sites.cluster.admit(self.name, "reader,uploader")
        self._series_uids = [slices[0].SeriesInstanceUID for slices in series]

    def label_series(self):
        self._label(pd.DataFrame({"uid": self._series_uids, "diagnosis": "normal", "report": "-"}))

    def label_files(self):
        uids = [one.SOPInstanceUID for one in self._slices]
        self._label(pd.DataFrame({"uid": uids, "diagnosis": "cyst", "finding": "(none)"}))


class Uploader(Person):
    WAYS = ("move", *Person.WAYS, "remove")
    MAY_FORGE = True

    def __init__(self, _, sites, series):
        super().__init__(sites, series)

    def move(self):
        self._command("admin", "collection", "move", "default", *self._series_uids)

    def upload_labels(self):
        self._command("upload", *self._sites.write(self._slices), "--label", "grade=0")

    def remove(self):
        self._command("rm", *self._series_uids)

    def withhold(self):
        self._command("admin", "study", "withhold", *self._series_uids)

    def _command(self, *words):
        self._sites.cluster.command(*words, config=self._config)

    def _label(self, table):
        [path] = self._sites.write({"labels.csv": table.to_csv(index=False).encode()})
        self._command("label", "--import", path)

    def _store(self, objects):
        _, lines, _ = self._sites.run("upload", *self._sites.write(objects), config=self._config)
        return sum(line.get("status") == "stored" for line in lines)


class Token(Person):
    def __init__(self, lab, sites, series):
        super().__init__(sites, series)
        self._login = sites.login(self._config, ["uploader"])
        self._python = lab.enter_context(sfmedir.connect(*self._login))

    def upload_labels(self):
        paths = self._sites.write(self._slices)
        self._python.upload(paths, pd.DataFrame({"path": paths, "grade": "0"}))

    def _label(self, table):
        self._python.label(table)

    def _store(self, objects):
        return stow(self._login, [encoded(one) for one in objects])


class InfectedPacs(Intruder):
    def __init__(self, lab, sites, series):
        super().__init__(sites, series)
        self._gateway = Gateway(sites.cluster, self.name)
        self._pacs = Archive(lab, self._gateway)

    def _store(self, objects):
        self._sites.run("admin", "pacs", "discard", "--all")
        accepted = self._pacs.send(objects).count(0)
        return accepted - self._gateway.drain(seconds=600)["refused"]

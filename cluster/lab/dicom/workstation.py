"""Peers that find and fetch at a gateway."""

import contextlib

import httpx
from pydicom import uid
from pynetdicom import (
    ALL_TRANSFER_SYNTAXES,
    build_role,
    evt,
    pdu_primitives,
    register_uid,
    sop_class,
)
from pynetdicom.service_class import StorageServiceClass

from cluster.lab.dicom.objects import attributes
from cluster.lab.dicom.sites import associate
from cluster.lab.harness import HOST, free_port
from cluster.lab.harness.orthanc import start_orthanc
from cluster.lab.pacs.gateway import ANY_SENDER, STORAGE, accept_storage, application

LEVELS = ["PATIENT", "STUDY", "SERIES", "IMAGE"]
UNIQUE_KEYS = ["PatientID", "StudyInstanceUID", "SeriesInstanceUID", "SOPInstanceUID"]


def naming(one, level):
    """The identifier of the object, or of its series, study or patient."""
    keys = UNIQUE_KEYS[level != "PATIENT":LEVELS.index(level) + 1]
    return attributes(QueryRetrieveLevel=level, **{key: one.get(key) for key in keys})


def counts(status):
    """The status, and the completed, failed and warned sub-operations."""
    return status.Status, *(status.get(f"NumberOf{kind}Suboperations", 0)
                            for kind in ("Completed", "Failed", "Warning"))


def _model(query, operation):
    root = 1 if query.QueryRetrieveLevel == "PATIENT" else 2
    return f"1.2.840.10008.5.1.4.1.2.{root}.{['find', 'move', 'get'].index(operation) + 1}"


class Workstation:
    """pynetdicom with the title PACS. `answer(event)` gives the status for each object."""

    def __init__(self, lab, gateway):
        self.gateway = gateway
        self.received = []
        self.answer = lambda _: 0
        self.association = None
        gateway.start(lab, ANY_SENDER)

    def _store(self, event):
        self.received.append(event.encoded_dataset())
        return self.answer(event)

    @contextlib.contextmanager
    def _associated(self, contexts, port=None, **more):
        self.received = []
        self.association = associate(port or self.gateway.port, contexts, **more)
        yield self.association
        self.association.release()

    def find(self, query, port=None, joins_times=False):
        """Returns the last status, and the matches."""
        options = pdu_primitives.SOPClassExtendedNegotiation()
        options.sop_class_uid = model = _model(query, "find")
        options.service_class_application_information = bytes([1, joins_times])
        with self._associated([(model,)], port, ext_neg=[options]) as association:
            *matches, (status, _) = association.send_c_find(query, model)
        return status.Status, [match for _, match in matches]

    def get(self, query, contexts=((uid.CTImageStorage,),)):
        """Returns the last response, and its identifier."""
        model = _model(query, "get")
        roles = [build_role(one, scp_role=True) for one in {context[0] for context in contexts}]
        with self._associated([(model,), *contexts], ext_neg=roles,
                              evt_handlers=[(evt.EVT_C_STORE, self._store)]) as association:
            return list(association.send_c_get(query, model))[-1]

    def move(self, query, to="PACS", classes=(), syntaxes=ALL_TRANSFER_SYNTAXES):
        node, model = application("PACS"), _model(query, "move")
        classes = classes or STORAGE
        for one in classes:
            # pynetdicom aborts at an object of a private class that it does not know.
            if uid.UID(one).is_private:
                register_uid(one, "Private_" + one.replace(".", "_"), StorageServiceClass)
        node.add_supported_context(sop_class.Verification)
        node.start_server((HOST, self.gateway.pacs_port), block=False,
                          evt_handlers=[(evt.EVT_C_STORE, self._store),
                                        accept_storage(classes, syntaxes)])
        try:
            with self._associated([(model,)]) as association:
                self.responses = list(association.send_c_move(query, to, model))
                return self.responses[-1]
        finally:
            node.shutdown()


class Orthanc:
    """Has the title PACS. It knows the gateway, and the PACS of the gateway."""

    def __init__(self, lab, gateway, port=None):
        self.port = port or free_port()
        self.process, url = start_orthanc(lab, lab.folder(), {
            "DicomPort": self.port, "DicomAet": "PACS",
            "UnknownSopClassAccepted": True, "DefaultEncoding": "Utf8", "SyncStorageArea": False,
            "DicomModalities": {"sfmedir": ["SFMEDIR", HOST, gateway.port],
                                "station": ["PACS", HOST, gateway.pacs_port]}})
        self.rest = httpx.Client(base_url=url, trust_env=False, timeout=600)

    def store(self, file):
        return self.rest.post("instances", content=file).is_success

"""The documents and HL7 results that format 2 has stored mean what they say after an upgrade."""

from pathlib import Path
from typing import Any

import pydicom
import pytest
from pydicom import uid

from cluster.lab.dicom.objects import attributes, document, encoded, scan
from cluster.lab.harness import HOST, PROGRAMS, DevCluster, Lab, free_port, wait_for
from cluster.lab.hl7.messages import Change, Message, Person, Result
from cluster.lab.hl7.sender import send
from cluster.lab.pacs.gateway import Gateway

ANNA = Person("471100", "Albers", "Anna", "19580714", "F")
MARRIED = Person("471100", "Conrad", "Anna", "19580714", "F")
BERND = Person("502000", "Brandt", "Bernd", "19911120", "M")


def code(value: str, meaning: str) -> list[pydicom.Dataset]:
    return [attributes(CodeValue=value, CodingSchemeDesignator="SCT", CodeMeaning=meaning)]


def denying_report() -> pydicom.Dataset:
    absent = attributes(
        RelationshipType="HAS CONCEPT MOD",
        ValueType="CODE",
        ConceptNameCodeSequence=code("408729009", "Finding context"),
        ConceptCodeSequence=code("410516002", "Known absent"),
    )
    finding = attributes(
        RelationshipType="CONTAINS",
        ValueType="CODE",
        ConceptNameCodeSequence=code("404684003", "Finding"),
        ConceptCodeSequence=code("36118008", "Pneumothorax"),
        ContentSequence=[absent],
    )
    return report("SR1", "VERIFIED", finding)


def draft(accession: str) -> pydicom.Dataset:
    text = attributes(RelationshipType="CONTAINS", ValueType="TEXT", TextValue="Large sarcoma.")
    return report(accession, "UNVERIFIED", text)


def report(accession: str, flag: str, item: pydicom.Dataset) -> pydicom.Dataset:
    values = {"AccessionNumber": accession, "VerificationFlag": flag, "ContentSequence": [item]}
    return document(uid.EnhancedSRStorage, Modality="SR", **values)


def scan_of(person: Person, accession: str) -> pydicom.Dataset:
    return scan(
        AccessionNumber=accession,
        PatientID=person.id,
        IssuerOfPatientID="CLINIC",
        PatientName=person.name,
        PatientBirthDate=person.born,
        PatientSex=person.sex,
    )


@pytest.mark.timeout(3600)
def test_documents_results_and_announcements_outlast_the_upgrade(lab: Lab, released: Path) -> None:
    options = ("--slaves", 3, "--masters", 1, "--no-web")
    cluster = lab.enter_context(DevCluster(released, lab.folder(), *options))

    def upload(one: pydicom.Dataset) -> None:
        (path := lab.folder() / "one.dcm").write_bytes(encoded(one))
        cluster.command("upload", path)

    def lines(kind: str, *words: str) -> list[dict[str, Any]]:
        return [line for line in cluster.command(*words) if line["type"] == kind]

    def found(*filters: str) -> list[str]:
        return sorted(line["accession"] for line in lines("series", "ls", *filters))

    def statuses() -> dict[str, list[str]]:
        return {
            line["accession"]: [one["status"] for one in line.get("reports", [])]
            for line in lines("series", "ls")
        }

    for one in (denying_report(), draft("SR2"), scan_of(ANNA, "A1")):
        upload(one)
    results = [
        Message("1", 60, Result(60, ANNA, "A1", "O1", "F", "Chronic hepatitis.")),
        Message("2", 60, Result(60, BERND, "B1", "O2", "F", "Large hernia.")),
    ]
    text = "".join(f"{segment}\r" for message in results for segment in message.segments)
    (file := lab.folder() / "results.hl7").write_text(text, newline="")
    cluster.command("label", "--import", file)
    assert len(lines("waiting", "label", "--waiting")) == 1

    cluster.dev("down")
    cluster.programs = PROGRAMS
    cluster.up()
    gateway, port = Gateway(cluster), free_port()
    sender = f'hl7_senders = [{{name = "ris", from = ["{HOST}"]}}]'
    gateway.start(lab, f'hl7_listen = "{HOST}:{port}"\n{sender}')
    send(lab, port, [Message("3", 120, Change(120, MARRIED, "A08"))])
    upload(draft("SR3"))
    assert [line["accession"] for line in lines("waiting", "label", "--waiting")] == ["B1"]

    wait_for("the upgrade", lambda: cluster.attempt("admin", "upgrade")[0] == 0)
    expected = {"A1": ["final"], "SR1": ["final"], "SR2": ["preliminary"], "SR3": ["preliminary"]}
    wait_for("the documents that were read again", statuses, until=lambda now: now == expected)
    assert found("--text", "pneumothorax") == []
    assert "SR1" in found("--text", "no pneumothorax")
    assert found("--text", "hepatitis") == ["A1"]
    wait_for("the new name", lambda: found("--find", "Conrad") == ["A1"])

    upload(scan_of(BERND, "B1"))
    wait_for("the waiting result", lambda: found("--text", "hernia") == ["B1"])
    assert lines("waiting", "label", "--waiting") == []
    cluster.command("status", "--wait", 120)

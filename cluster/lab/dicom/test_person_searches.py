"""Each door finds all studies of a person by each of the person's ids."""

import pytest

from cluster.lab.dicom.objects import attributes, encoded, scan
from cluster.lab.dicom.sites import Sites
from cluster.lab.dicom.web import http
from cluster.lab.dicom.workstation import Workstation
from cluster.lab.harness import wait_for


def study(number, name, born, issuer):
    return scan(PatientID=number, PatientName=name, PatientBirthDate=born, IssuerOfPatientID=issuer)


@pytest.mark.short
def test_merged_and_moved_studies_are_found_by_the_ids_of_their_person(lab):
    sites = Sites(lab)
    scans = anna, half, misfiled, clara = [
        study("1001", "Albers^Anna", "19580714", "OWN"),
        study("2002", "Zander^Anna", "19580714", "SEASIDE"),
        study("3003", "Conrad^Clara", "19700102", "OTHER"),
        study("3003", "Conrad^Clara", "19700102", "OTHER"),
    ]
    files = [sites.upload([one])[0] for one in scans]
    sites.cluster.command("patient", "merge", "1001", "2002")
    sites.cluster.command("patient", "move", misfiled.StudyInstanceUID, "--to", "1001")
    hers = {one.StudyInstanceUID for one in (anna, half, misfiled)}
    expected = {"1001": hers, "2002": hers, "3003": {clara.StudyInstanceUID}}
    station = Workstation(lab, sites.gateway)
    sites.gateway.let_read("PACS", "station")
    wait_for("the move", lambda: len(sites.python.cases(patient="3003")) == 1)

    def qido(query, level="studies"):
        with http(*sites.home) as client:
            answer = client.get(f"{level}?{query}").raise_for_status()
        found = answer.json() if answer.content else []
        return {one["0020000D"]["Value"][0]: one["00100020"]["Value"][0] for one in found}

    for number, uids in expected.items():
        present = "1001" if number == "2002" else number
        assert {
            one["study_uid"] for one in sites.lines("series", "ls", "--patient", number)
        } == uids
        assert len(sites.python.cases(patient=number)) == len(uids)
        for level in ("studies", "series", "instances"):
            assert qido(f"PatientID={number}", level) == dict.fromkeys(uids, present)
        query = attributes(QueryRetrieveLevel="STUDY", PatientID=number, StudyInstanceUID="")
        assert {match.StudyInstanceUID for match in station.find(query)[1]} == uids
        person = attributes(QueryRetrieveLevel="PATIENT", PatientID=number)
        assert [match.PatientID for match in station.find(person)[1]] == [present]
        station.move(person)
        assert len(station.received) == len(uids)

    assert qido("") == dict.fromkeys(hers, "1001") | {clara.StudyInstanceUID: "3003"}
    for query, uids in [
        ("PatientName=Zander*", hers),
        ("PatientName=Conrad*", expected["3003"]),
        ("PatientID=1001&IssuerOfPatientID=OWN&PatientBirthDate=19580714", hers),
        ("PatientID=1001&IssuerOfPatientID=SEASIDE", set()),
        ("IssuerOfPatientID=OTHER", expected["3003"]),
    ]:
        assert set(qido(query)) == uids, query
    assert [sites.get(file) for file in files] == [encoded(one) for one in scans]

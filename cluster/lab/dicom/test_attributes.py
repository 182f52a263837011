"""The filters by referring physician and institution, and the grammar of dates, at each door."""

import json

import pytest
import yaml

import sfmedir
from cluster.lab.dicom.objects import attributes, changed, scan
from cluster.lab.dicom.web import http
from cluster.lab.dicom.workstation import Workstation
from cluster.lab.harness import wait_for

SECRETS = ("Quastenberg", "Zinnowitz")


@pytest.fixture(scope="module")
def cases(sites):
    """Two shared series, of which only the first one has the searched values."""
    wanted = scan(
        SpecificCharacterSet="ISO_IR 100",
        ReferringPhysicianName="Quastenberg^Jörg^^Dr.",
        InstitutionName="Klinik Zinnowitz, Haus 2",
        StudyDate="19880229",
    )
    other = scan(ReferringPhysicianName="Ohm^Jörg", InstitutionName="Klinik", StudyDate="19880301")
    sites.share([wanted, other])
    return wanted, other


def listed(sites, *words, config=None):
    return [line["series_uid"] for line in sites.lines("series", "ls", *words, config=config)]


@pytest.mark.short
@pytest.mark.parametrize(
    "filters",
    [
        {"referring_physician": "quastenberg"},
        {"referring_physician": "Jorg Quastenberg"},
        {"institution": "klinik zinnowitz, haus 2"},
        {"since": "Feb 1988", "until": "29.2.1988", "modality": "mr,ct"},
    ],
    ids=str,
)
def test_command_line_and_python_select_the_same_series(sites, cases, filters):
    expected = [cases[0].SeriesInstanceUID]
    words = [f"--{name.replace('_', '-')}={value}" for name, value in filters.items()]
    assert listed(sites, *words) == expected
    table = sites.python.cases(**filters)
    assert list(table.series_uid) == expected
    assert list(table.institution) == [cases[0].InstitutionName]
    found = sites.python.search(sites.write([scan()]), **filters)
    assert list(found.institution) == [cases[0].InstitutionName]


@pytest.mark.parametrize(("date", "cause"), [("2026-02-31", "no day"), ("03/04/05", "the year")])
def test_each_door_refuses_a_wrong_date_with_its_cause(sites, date, cause):
    for words in (["ls"], ["history"], ["admin", "audit"], ["admin", "pacs", "sync"]):
        code, _, messages = sites.run(*words, "--since", date)
        assert code == 64 and cause in messages, messages
    with pytest.raises(sfmedir.Error, match=cause):
        sites.python.cases(since=date)


def test_qido_refuses_a_day_that_does_not_exist(sites):
    with http(*sites.home) as client:
        for dates, is_refused in [("20260231", True), ("-21000229", True), ("00040229-", False)]:
            answer = client.get("studies", params={"StudyDate": dates})
            assert (answer.status_code == 400) == is_refused, dates


def test_qido_and_c_find_match_values_and_wildcards(sites, cases, lab):
    station = Workstation(lab, sites.gateway)
    sites.gateway.let_read("PACS", "attribute-reader")
    for keyword, value, matches in [
        ("ReferringPhysicianName", "QUASTEN*", True),
        ("ReferringPhysicianName", "quastenberg", True),
        ("ReferringPhysicianName", "Quastenberg^Ida", False),
        ("InstitutionName", "*Zinnowit?*", True),
        ("InstitutionName", cases[0].InstitutionName, True),
        ("InstitutionName", "Klinik Zinnowitz", False),
    ]:
        expected = [cases[0].StudyInstanceUID] * matches
        with http(*sites.home) as client:
            answer = client.get("studies", params={keyword: value}).raise_for_status()
        studies = answer.json() if answer.content else []
        assert [study["0020000D"]["Value"][0] for study in studies] == expected, value
        query = attributes(QueryRetrieveLevel="STUDY", StudyInstanceUID="", **{keyword: value})
        status, found = station.find(query)
        assert (status, [one.StudyInstanceUID for one in found]) == (0, expected), value


def test_the_values_reach_no_other_site_no_researcher_and_no_pseudonymised_export(
    sites, cases, lab
):
    researcher = sites.cluster.admit("rhea", "researcher")
    wait_for("the grant", lambda: len(listed(sites, config=sites.north)) >= 2)
    for config, role in [(sites.north, "reader"), (researcher, "researcher")]:
        answer = sites.api("GET", "cases", sites.login(config, [role]))
        seen = json.dumps([answer, sites.cluster.command("ls", config=config)])
        assert answer["total"] >= 2 and not any(secret in seen for secret in SECRETS)
    own = {one["filter"]: one["value"] for one in counts(sites, cases[0])}
    assert own["institution"] == cases[0].InstitutionName
    for words in (["--institution", "Klinik"], ["--referring-physician", "Ohm"]):
        assert listed(sites, *words, config=sites.north) == []
        sites.cluster.command("ls", *words, config=researcher, refusal="cases have no")
        sites.cluster.command("ls", *words, "--site", "main", config=sites.north, refusal="have no")
    folder = lab.folder() / "export"
    sites.cluster.command("export", folder, "--pseudonymised", "--referring-physician", SECRETS[0])
    files = [path.read_bytes() for path in folder.rglob("*") if path.is_file()]
    assert len(files) >= 2
    assert not any(secret.encode() in file for secret in SECRETS for file in files)


def counts(sites, one):
    return sites.api("GET", "cases", params={"patient": one.PatientID})["counts"]


def test_a_correction_and_its_undo_reach_the_filter(sites):
    sites.upload([one := scan(InstitutionName="Before")])
    [path] = sites.write([changed(one, InstitutionName="After", AccessionNumber="2")])
    command = sites.cluster.command("upload", path)[-1]["command_id"]
    expected = [one.SeriesInstanceUID]
    assert listed(sites, "--institution", "after") == expected
    assert listed(sites, "--institution", "before") == []
    sites.cluster.command("undo", command, "--yes")
    assert listed(sites, "--institution", "after") == []
    wait_for("the former value", lambda: listed(sites, "--institution", "before") == expected)


@pytest.mark.short
def test_the_served_document_has_each_attribute(sites):
    with http(sites.home[0].replace("/dicomweb", "/api"), sites.home[1]) as client:
        api = yaml.safe_load(client.get("openapi.yaml").text)
    names = {one["name"] for one in sites.python.person["attributes"]}
    assert "institution" in names
    assert names <= set(api["components"]["schemas"]["Case"]["properties"])
    assert names <= set(sites.python.cases(patient="nobody").columns)
    routes = [
        {parameter["name"] for parameter in operation.get("parameters", [])}
        for item in api["paths"].values()
        for operation in item.values()
        if isinstance(operation, dict)
    ]
    filtering = [route for route in routes if "find" in route]
    assert len(filtering) >= 3 and all(names <= route for route in filtering)

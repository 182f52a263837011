"""A real client sends a hospital's day across kills, and the archive then equals a model."""

from dataclasses import replace

import pytest
from playwright.sync_api import expect
from pydicom import Dataset
from pynetdicom.sop_class import StudyRootQueryRetrieveInformationModelFind as STUDY_FIND

from cluster.lab.dicom.objects import attributes
from cluster.lab.dicom.sites import associate
from cluster.lab.dicom.web import library
from cluster.lab.harness import kill, wait_for
from cluster.lab.hl7.clinic import Clinic
from cluster.lab.hl7.day import FULL_SIZE, Day
from cluster.lab.hl7.messages import Message, Person, Result
from cluster.lab.hl7.model import Model
from cluster.lab.hl7.sender import send, send_once
from cluster.lab.page.hospital import SECONDS


@pytest.fixture(scope="module")
def clinic(module_lab):
    return Clinic(module_lab)


def send_undisturbed(clinic, messages):
    send(clinic.lab, clinic.port, messages)


def send_across_a_kill_of_the_gateway(clinic, messages):
    def fault(count):
        if count == len(messages) // 2:
            kill(clinic.gateway.process)

    count = send_once(clinic.lab, clinic.port, messages, fault)
    assert count >= len(messages) // 2, "the connection has ended before the kill"
    print(f"the gateway was killed after {count} of {len(messages)} acknowledgements")
    clinic.start_gateway()
    send(clinic.lab, clinic.port, messages[count:])


def send_across_a_kill_of_the_owner(clinic, messages):
    def fault(count):
        if count == len(messages) // 2:
            clinic.cluster.dev("down", "--kill", "mo-1")

    send(clinic.lab, clinic.port, messages, fault)
    print(f"{clinic.gateway.status()['waiting_messages']} messages wait for the killed owner")
    clinic.cluster.dev("up", "--restart", "mo-1")


def run_day(clinic, day, morning, afternoon):
    model = Model()
    for shift, deliver in zip(day.shifts, [send_undisturbed, morning, afternoon], strict=True):
        if shift.messages:
            deliver(clinic, shift.messages)
            for message in shift.messages:
                model.receive(message.event)
            clinic.drain()
            clinic.expect(model, day)
        clinic.store(shift.pictures)
        model.store(shift.pictures)
        clinic.expect(model, day)
    wait_for(
        "the end of the merges that have pictures",
        lambda: clinic.waiting().count(""),
        until=lambda count: count == len(model.waiting_merges),
    )
    former = {id: one for id, one in model.patients.items() if id != one.present.id}
    for id, patient in former.items():
        found = {case["accession"] for case in clinic.cases(patient=id)}
        assert found == patient.studies, day.describe(id)
    check_dicom_searches(clinic, day, list(former.items())[:: max(1, len(former) // 4)])
    clinic.drain()
    clinic.cluster.command("status", "--wait", 120)
    people = len(set(model.patients.values()))
    print(f"{len(day.outbox)} messages; {people} patients with {len(former)} former ids")


def check_dicom_searches(clinic, day, samples):
    clinic.gateway.let_read("PACS", "viewer")
    web = library(*clinic.sites.home)
    association = associate(clinic.gateway.port, [(STUDY_FIND,)])

    def by_c_find(id):
        query = attributes(
            QueryRetrieveLevel="STUDY", PatientID=id, PatientName="", AccessionNumber=""
        )
        *matches, (status, _) = association.send_c_find(query, STUDY_FIND)
        assert status.Status == 0
        return [match for _, match in matches]

    def by_qido(id):
        found = web.search_for_studies(search_filters={"PatientID": id})
        return [Dataset.from_json(one) for one in found]

    try:
        for former_id, patient in samples:
            expected = sorted((accession, patient.present.name) for accession in patient.studies)
            for id in (patient.present.id, former_id):
                for search in (by_c_find, by_qido):
                    found = [(one.AccessionNumber, str(one.PatientName)) for one in search(id)]
                    assert sorted(found) == expected, f"{search.__name__} {id}\n{day.describe(id)}"
    finally:
        association.release()


@pytest.mark.short
def test_a_short_day_with_a_kill_equals_the_model(clinic):
    run_day(clinic, Day(150, seed=1), send_across_a_kill_of_the_gateway, send_undisturbed)


@pytest.mark.short
def test_health_shows_a_refused_message_until_staff_discard_it(clinic, chromium, options):
    person = Person("P999999", "Quoll", "Quentin", "19700301", "M")
    result = Result(0, person, "A999999", "O1", "F", "There is no fracture.")
    bad = Message("BAD-1", 0, result, character_set="KLINGON")
    send(clinic.lab, clinic.port, [bad, replace(bad, control_id="BAD-2", sent_at=1)])
    wait_for("the refusals", lambda: clinic.gateway.status()["refused_messages"] == 2)
    assert clinic.sites.run("status")[0] == 1

    expect.set_options(timeout=1000 * SECONDS)
    page = chromium().new_page(viewport={"width": 1400, "height": 1000})
    page.set_default_timeout(1000 * SECONDS)
    script_errors = []
    page.on("pageerror", lambda error: script_errors.append(error))
    page.goto(clinic.cluster.command("login", "--browser")[0]["link"])
    expect(page.locator("#logout")).to_be_visible()
    page.evaluate("location.hash = 'health'")
    rows = page.get_by_role("row").filter(has_text="BAD-")
    expect(rows).to_contain_text(["BAD-1", "BAD-2"])
    expect(rows.first).to_contain_text("character set")
    expect(page.locator("main")).not_to_contain_text(person.family)
    page.screenshot(path=options.out / "hl7-health.png", full_page=True)

    rows.first.get_by_role("button", name="Retry").click()
    expect(page.locator("#notice")).to_contain_text("tries again")
    for control_id in ("BAD-2", "BAD-1"):
        rows.filter(has_text=control_id).get_by_role("button", name="Discard").click()
        page.get_by_role("dialog").get_by_role("button", name="Discard").click()
        expect(rows.filter(has_text=control_id)).to_have_count(0)
    page.close()
    assert script_errors == []
    clinic.drain()
    clinic.cluster.command("status", "--wait", 120)


@pytest.mark.short
def test_refused_messages_are_discarded_by_their_sender_and_not_with_all_objects(clinic):
    person = Person("P999998", "Quoll", "Quirin", "19700302", "M")
    result = Result(0, person, "A999998", "O1", "F", "There is no fracture.")
    messages = [Message(f"BAD-{n}", n, result, character_set="KLINGON") for n in range(130)]
    send(clinic.lab, clinic.port, messages)
    wait_for("the refusals", lambda: clinic.gateway.status()["refused_messages"] == 130)
    discard = ("admin", "pacs", "discard")
    assert clinic.cluster.command(*discard, "--all")[-1]["discarded"] == 0
    assert clinic.sites.run(*discard, "--sender", "lab")[0] == 66
    assert clinic.cluster.command(*discard, "--sender", "ris")[-1]["discarded"] == 130
    clinic.drain()


@pytest.mark.timeout(3600)
def test_a_day_of_5000_messages_with_two_kills_equals_the_model(lab):
    day = Day(FULL_SIZE, seed=2)
    run_day(Clinic(lab), day, send_across_a_kill_of_the_gateway, send_across_a_kill_of_the_owner)

"""Findings from reports at each door, on synthetic pictures: `make check WHAT=search`."""

import functools
import json
import os
import signal

import pandas as pd
import pytest
from playwright.sync_api import expect

import sfmedir
from cluster.lab.harness import PROGRAMS, ROOT, run, wait_for
from cluster.lab.page.hospital import Hospital, press, settle
from cluster.lab.postgresql.server import Server
from cluster.lab.search.chests import EFFUSION, NORMAL, has_effusion, is_portable, write_chest

PATIENTS = range(100, 190)
TINY_ENCODER = ROOT / "Tests/Pictures/SimilarityTests/Resources/tiny-encoder"
CAUTION = "A finding that is not shown is not excluded."


def usual_report(patient):
    return EFFUSION if has_effusion(patient) else NORMAL


def set_reports(db, report, patients=PATIENTS):
    """Gives each study its report. Returns the card, by finding."""
    db.label(pd.DataFrame({"accession": f"A{one}", "report": report(one)} for one in patients))
    return db.findings.cards(wait=300).set_index("name")


def store(hospital):
    """The first ten studies have two series. Returns a query with an effusion, and one without."""
    stored = [write_chest(hospital.folder, one) for one in PATIENTS]
    stored += [write_chest(hospital.folder, one, series=2) for one in PATIENTS[:10]]
    hospital.cluster.command("upload", *stored, "--wait", seconds=1200)
    return write_chest(hospital.folder, 201), write_chest(hospital.folder, 202)


@pytest.mark.parametrize("engine", ["embedded", "postgresql"])
def test_bad_reports_leave_the_search_as_it_is_and_good_ones_teach_it(
    engine, lab, encoder, options
):
    settings = Server(lab).settings if engine == "postgresql" else ""
    hospital = Hospital(lab, None, options, "--masters", 1, "--encoder", encoder, mu=settings)
    db, cluster = hospital.db, hospital.cluster
    ill, well = store(hospital)
    plain = list(db.search(ill).id)

    def offers_nothing(card, name, obstacle):
        assert not card.used.any() and card.obstacle[name].startswith(obstacle), card
        assert list(db.search(ill).id) == plain

    name = "pleural effusion"
    offers_nothing(set_reports(db, usual_report, PATIENTS[:5]), name, "too few patients have")
    offers_nothing(set_reports(db, lambda _: EFFUSION), name, "too few patients lack")
    card = set_reports(db, lambda one: "There is emphysema." if is_portable(one) else NORMAL)
    offers_nothing(card, "emphysema", "only one device")
    prior = "On the prior study there was a left pleural effusion."
    card = set_reports(db, lambda one: prior if has_effusion(one) else NORMAL)
    offers_nothing(card, name, "too few patients have")

    card = set_reports(db, usual_report)
    assert list(card.index[card.used]) == [name] and card.kind[name] == "chest CT"
    assert (card.present[name], card.absent[name]) == (30, 60), "a study counts once"
    found = db.search(ill)
    assert list(found.group.unique()) == [name, "no listed finding"]
    assert set(found.clause.dropna()) == {"There is a moderate left pleural effusion"}
    assert found.attrs["findings"][str(ill)]["caution"] == CAUTION
    assert list(db.search(well).group.unique()) == ["", "no listed finding"]
    lines = cluster.command("query", ill, "-k", 10)
    assert [line["file_id"] for line in lines[:-1]] == list(found.file_id)
    assert lines[-1]["findings"]["plausible"] == [name]

    db.label(pd.DataFrame({"id": found.study_id[:1], "pleural_effusion": "no"}))
    db.label(pd.DataFrame({"id": found.study_id[1:2], "report": NORMAL}))
    later = db.search(ill)
    assert not set(found.study_id[:2]) & set(later.study_id[later.group == name])
    cluster.command("admin", "study", "withhold", found.patient_id[2])
    cluster.command("rm", "--erase", found.patient_id[3])
    card = db.findings.cards(wait=300).set_index("name")
    assert (card.present[name], card.absent[name]) == (26, 62)

    db.findings.save("Fluid", "left effusion")
    os.kill(cluster.pid("mu-1"), signal.SIGKILL)
    cluster.dev("up", "--restart", "mu-1")
    assert len(db.search(ill)) == 10
    cards = cluster.command("findings", "fluid", "--wait", 300)
    assert [one["used"] for line in cards for one in line.get("findings", [])] == [True]
    db.findings.delete(name)
    assert name not in set(db.findings.cards(wait=300).name)
    db.findings.restore(name)
    assert name in set(db.findings.cards(wait=300).name)
    with pytest.raises(sfmedir.Error, match="only exclude"):
        db.findings.save("clear", "no effusion")
    with pytest.raises(sfmedir.Error) as refusal:
        sfmedir.connect(hospital.url, hospital.token(["reader"])).findings.delete(name)
    assert refusal.value.status == 403


def test_a_reader_saves_a_finding_and_sees_groups_and_cards(lab, encoder, chromium, options):
    hospital = Hospital(lab, chromium(), options, "--masters", 1, "--encoder", encoder)
    store(hospital)
    set_reports(hospital.db, usual_report)
    page = hospital.page()

    def look(view, name, selector):
        page.goto(f"{hospital.url}/#{view}")
        expect(page.locator(selector).first).to_be_visible()
        page.locator(selector).first.scroll_into_view_if_needed()
        settle(page)
        page.screenshot(path=options.out / f"findings-{name}.png", full_page=True)

    look(f"search?id={hospital.db.cases(patient='CT-120').id[0]}", "groups", ".strip q")
    assert page.locator(".strip h3").all_text_contents() == [
        "pleural effusion",
        "no listed finding",
    ]
    expect(page.locator(".notes")).to_contain_text(CAUTION)
    look("library?find=left effusion", "library", ".card")
    press(page, "Save as a finding…")
    page.get_by_label("Name").fill("<b>left side</b>")
    press(page, "Save")
    expect(page.locator("#notice")).to_contain_text("saved")
    look("health", "health", ".findings tr:has-text('<b>left side</b>'):has-text('Yes')")
    look("findings", "words", ".wordings")
    page.get_by_role("button", name="Delete…").click()
    press(page, "Delete")
    expect(page.locator(".wordings")).not_to_contain_text("left side")
    assert hospital.close_pages(None) == []


@pytest.mark.timeout(3600)
def test_a_pooled_head_learns_findings(lab, options):
    """The owners of a development cluster have one site, so each gives the same sums."""
    encoder = lab.folder() / "encoder.safetensors"
    run(PROGRAMS / "sfmedir", "admin", "model", "fetch", TINY_ENCODER, "--out", encoder)
    flags = ["--masters", 1, "--owners", 4, "--training", "--encoder", encoder]
    hospital = Hospital(lab, None, options, *flags)
    cluster, folder, patients = hospital.cluster, hospital.folder, range(1000, 2150)
    stored = [write_chest(folder, one) for one in patients]
    cluster.command("upload", *stored, "--wait", seconds=3000)
    set_reports(hospital.db, usual_report, patients)
    version = next(filter(None, (line.get("encoder_version") for line in status(cluster))))
    head = {"label": "report", "kind": "chest CT", "encoder": version}
    terms = {
        "name": "chests",
        "purpose": "p",
        "contact": "c",
        "ends": "2099-12-31",
        "participants": [f"participant-{number}" for number in range(1, 5)],
        "classes": ["nodule", "left_side"],
        "head": head | {"words": {"left_side": "left effusion"}},
        "weight_cap": 1000,
        "model_goes_to": "consortium",
        "hours": 1,
    }
    learn = functools.partial(cluster.command, program="sfmedir-learn")
    (folder / "terms.json").write_text(json.dumps(terms))
    learn("campaign", "start", folder / "terms.json")
    for number in range(1, 5):
        person = {"config": cluster.folder / ("cli.toml" if number == 1 else f"cli-{number}.toml")}
        check = learn("federation", "check", "chests", check=False, **person)
        cluster.set(f"mo-{number}", approved_head=check[0]["obstacle"].split('"')[1])
        code = learn("federation", "show", "chests", **person)[0]["code"]
        learn("federation", "accept", "chests", "--code", code, **person)
    wait_for(
        "the closing round",
        lambda: [line.get("outcome") for line in learn("campaign", "status", "chests")],
        until=lambda outcomes: "checked" in outcomes,
        seconds=600,
        pause=2,
    )
    learn("campaign", "export", "chests", "--out", folder)
    config = cluster.folder / "config/mu-1.toml"
    config.write_text(f'pooled_heads = ["{folder}/head.safetensors"]\n' + config.read_text())
    cluster.dev("up", "--restart", "mu-1")
    card = hospital.db.findings.cards(wait=300).set_index("name")
    assert card.used["left side"] and card.campaign["left side"] == "chests"
    assert not card.used["nodule"]
    assert "left side" in set(hospital.db.search(write_chest(folder, 3000)).group)


def status(cluster):
    return cluster.command("status", check=False)

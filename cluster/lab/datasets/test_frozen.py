"""A data set keeps its data, loses erased people, and reaches researchers only through the gate."""

import io
import json
from types import SimpleNamespace
from typing import Any

import numpy as np
import pandas as pd
import pydicom
import pytest
from playwright.sync_api import expect

import sfmedir
from cluster.lab.archive.test_audit import lose_all_but_the_slaves
from cluster.lab.bench.series.master_state import ask
from cluster.lab.datasets.cases import contents, id_of, store
from cluster.lab.dicom.objects import changed, document, encoded, scan, tiny_series
from cluster.lab.dicom.sites import Sites
from cluster.lab.erasures import NO_DELAY, erase_fully, finish_erasures
from cluster.lab.harness import wait_for
from cluster.lab.page.hospital import press, settle


def removed_files(sites):
    return {line.get("file_id") for line in sites.run("ls", "--removed", "--files")[1]} - {None}


def parents_of_case_rows(cluster):
    """What the master has on its disk: the series of all rows of cases, in any version."""
    rows = "FROM rows WHERE substr(id, 1, 4) = CAST('sets' AS BLOB) AND parent != x''"
    return set((ask(cluster, f"group_concat(lower(hex(parent))) {rows}") or "").split(","))


def former_rows(cluster):
    return ask(cluster, "count(*) FROM rows WHERE replaced_at > 0")


@pytest.mark.short
def test_a_set_outlasts_each_change_and_a_restore_but_no_erasure(lab):
    sites = Sites(lab, mcs=NO_DELAY, scs=NO_DELAY)
    db, cluster = sites.python, sites.cluster
    made = store(sites, 6, slices=2)
    ids = [id_of(sites, series) for series in made]
    patients = [id_of(sites, series, "patient_id") for series in made]
    frozen = db.datasets.freeze("belly", split=(0.5, 0.5))
    before = contents(frozen)
    assert frozen.files(list(before).index(ids[0])) == [encoded(one) for one in made[0]]
    assert frozen.card.counts().sum(axis=1).to_dict() == {"cyst": 3, "normal": 3}

    db.label(pd.DataFrame({"id": ids[:2], "diagnosis": "tumour"}))
    place = {"InstanceNumber": 3, "ImagePositionPatient": [0, 0, 3], "SOPInstanceUID": "2.25.3"}
    [extra] = sites.upload([changed(made[0][0], **place)])
    store(sites, 2, first=6, slices=2)
    sites.upload([changed(one, Laterality="R") for one in made[1]])
    cluster.command("rm", ids[2], extra)
    # The file that came later shows that all has expired that may.
    kept = {file for id in ids[1:3] for file in before[id][0]["files"]}
    wait_for("the expiry", lambda: removed_files(sites) == kept)
    assert contents(db.datasets["belly"]) == before

    parts = {before[ids[at]][0]["split"]: at for at in (0, 1, 3, 4, 5)}
    cluster.command("patient", "merge", patients[parts["train"]], patients[parts["test"]])
    with pytest.warns(UserWarning, match="merged since, so 1 are now in several parts"):
        assert contents(db.datasets[frozen.digest[:12]]) == before
    with pytest.warns(UserWarning, match="1 people have left their part"):
        later = db.datasets.freeze("belly").cases.set_index("id").split
    expected = {id: before[id][0]["split"] for id in ids if id != ids[2]}
    assert later[list(expected)].to_dict() == expected | {ids[parts["test"]]: "train"}
    db.datasets.delete("belly:2")

    cluster.command("admin", "keys", "rotate", "image")
    lose_all_but_the_slaves(cluster)
    wait_for("the set", lambda: sites.run("dataset", "show", "belly:1")[0] == 0)
    # A restore ends all tokens.
    db = sfmedir.connect(*sites.login())
    with pytest.warns(UserWarning, match="merged since"):
        restored = db.datasets.open("belly", cache=(cache := lab.folder()))
    assert restored.digest == frozen.digest and contents(restored) == before

    # This patient has only removed files, which the set keeps.
    [listed] = cluster.command("dataset", "list", "--patient", made[2][0].PatientID)
    assert (listed["name"], listed["matching_cases"]) == ("belly", 1)
    assert listed["id"] in erase_fully(cluster, patients[2])
    with pytest.raises(sfmedir.CaseDropped, match=ids[2]):
        list(restored)
    assert len(list(cache.glob("*/*"))) == 5
    with pytest.warns(UserWarning) as raised:
        assert contents(db.datasets["belly"]) == {id: before[id] for id in before if id != ids[2]}
    assert "1 of 6 cases have dropped out" in str(raised[0].message)
    assert parents_of_case_rows(cluster) == set(ids) - {ids[2]}

    db.datasets.delete("belly:1")
    assert db.datasets.clean(cache) == 5 and not list(cache.glob("set-*"))
    cluster.command("rm", ids[0])
    wait_for("the expiry of the kept files", lambda: not removed_files(sites))
    cluster.sfmedir("check", *cluster.folder.glob("state/scs-*"), "--key", cluster.sheet)


def test_a_researcher_gets_a_set_only_through_the_gate(lab):
    sites = Sites(lab, checks_pixels=True)
    db, cluster = sites.python, sites.cluster
    made = store(sites, 6)
    ids = [id_of(sites, series) for series in made]
    db.label(pd.DataFrame({"id": ids, "note": "sister of Meier"}))
    db.label(pd.DataFrame({"id": [ids[3]], "diagnosis": "like Dr Quandt"}))
    cluster.command("admin", "review", "--diagnosis", "like Dr Quandt", "--release")
    sites.upload(tiny_series(2, BodyPartExamined="HEAD", RecognizableVisualFeatures="YES"))
    cluster.command("admin", "study", "withhold", "--patient", made[5][0].PatientID)
    cluster.command("dataset", "freeze", "names", "--find", "example")
    [card] = cluster.command("dataset", "freeze", "open", "--pseudonymised", "--split", "60,40")
    assert {one["reason"]: one["cases"] for one in card["left_out"]} == {"withheld": 1, "gate": 1}

    researcher = sfmedir.connect(*sites.login(roles=["researcher"]))
    assert list(researcher.datasets.list().name) == ["open"]
    with pytest.raises(sfmedir.Error, match="only sets that are pseudonymised"):
        researcher.datasets["names"]
    data = researcher.datasets["open"]
    assert list(data.card.left_out.reason) == ["gate"]
    before = contents(data)
    assert contents(db.datasets["open"]) == before and "note" not in data.cases
    for index in range(len(data)):
        assert not any(b"Example" in file for file in data.files(index))
    assert researcher.datasets.freeze("own", data.cases, split=(60, 40)).digest == data.digest

    sites.upload([changed(one, Laterality="R") for one in made[0]])
    cluster.command("rm", ids[1])
    assert contents(researcher.datasets["open"]) == before
    # The command finds no visible file of this patient, but it records the objection.
    assert sites.run("admin", "study", "withhold", "--patient", made[1][0].PatientID)[0] == 66
    cluster.command("admin", "review", before[ids[2]][0]["files"][0], "--block")
    assert "like Dr Quandt" in data.classes
    cluster.command("admin", "review", "--diagnosis", "like Dr Quandt", "--block")
    for id in ids[1:4]:
        with pytest.raises(sfmedir.CaseDropped):
            data[list(before).index(id)]
    with pytest.warns(UserWarning, match="3 of 5 cases have dropped out"):
        rest = researcher.datasets["open"]
    assert set(rest.cases.id) == {ids[0], ids[4]} and "Quandt" not in str(rest.card.about)


def test_erasure_and_retention_reach_the_files_that_only_a_set_keeps(lab):
    sites = Sites(lab, mcs=NO_DELAY, scs=NO_DELAY)
    cluster = sites.cluster
    misfiled = tiny_series(2, PatientName="Wrong^Anna", PatientBirthDate="19500101")
    old, other = tiny_series(2, StudyDate="20000607"), tiny_series(2)
    sites.upload(misfiled + old + other)
    ids = [id_of(sites, series) for series in (misfiled, old, other)]
    before = contents(sites.python.datasets.freeze("belly", split=(100, 0)))
    right = {"PatientID": "B7", "PatientName": "Right^Bernd", "PatientBirthDate": "19600202"}
    sites.upload([changed(one, **right) for one in misfiled])
    cluster.command("rm", ids[1])
    wait_for("the end of the history", lambda: not former_rows(cluster))
    assert contents(sites.python.datasets["belly"]) == before
    anna = ["--patient", misfiled[0].PatientID]
    assert [line["name"] for line in cluster.command("dataset", "list", *anna)] == ["belly"]
    cluster.command("rm", "--erase", *anna)
    finish_erasures(cluster)
    assert parents_of_case_rows(cluster) == set(ids[1:])
    assert sites.python.cases(patient="B7").files.sum() == 2

    cluster.command("admin", "retention", "--set", "all", "--years", 10)
    [due] = sites.lines("retention", "admin", "retention", "--due")
    cluster.command("admin", "retention", "--erase", due["list"])
    finish_erasures(cluster)
    assert parents_of_case_rows(cluster) == {ids[2]}


def test_the_command_line_fetches_a_set_and_refuses_what_is_wrong(lab):
    sites = Sites(lab)
    made = store(sites, 4)
    gap, broken = tiny_series(6), tiny_series(3)
    broken[2].compress(pydicom.uid.RLELossless)
    broken[2].PixelData = pydicom.encaps.encapsulate([b"\xff" * 200])
    report = document(pydicom.uid.BasicTextSRStorage, Modality="SR")
    sites.run("upload", *sites.write([report, *gap[:3], *gap[4:], *broken]))
    [card] = sites.cluster.command("dataset", "freeze", "Belly", "--split", "50,50")
    assert [one["reason"] for one in card["left_out"]] == ["no_pictures", "damaged", "incomplete"]
    sites.cluster.command("rm", made[0][0].SeriesInstanceUID)
    folder = lab.folder() / "set"
    lines = sites.cluster.command("dataset", "get", "belly:1", "-o", folder)
    assert [json.loads(line) for line in (folder / "cases.jsonl").open()] == lines
    assert lines == sites.cluster.command("dataset", "cases", "belly")
    files = {path.read_bytes() for path in folder.glob("t*/e*/0000?-f*.dcm")}
    assert files == {encoded(one) for series in made for one in series}
    for code, text, words in [
        (74, "not empty", ["get", "belly", "-o", folder]),
        (66, "no data set 'belly:2'", ["show", "belly:2"]),
        (66, "no case", ["freeze", "none", "--modality", "US"]),
        (65, "has the label 'grade'", ["freeze", "belly", "--target", "grade"]),
        (65, "needs another name", ["freeze", "belly", "--seed", 2]),
        (65, "taken for a digest", ["freeze", "0123456789ab"]),
        (64, "add up to 100", ["freeze", "belly", "--split", "70,20"]),
        (64, "up to 64", ["freeze", "a/b"]),
        (65, "name the version", ["delete", "belly"]),
    ]:
        status, _, messages = sites.run("dataset", *words)
        assert (status, text in messages) == (code, True), messages
    other = sites.cluster.admit("rolf", "reader")
    assert sites.run("dataset", "delete", "belly:1", config=other)[0] == 77
    officer = sites.cluster.admit("olga", "officer")
    assert sites.run("dataset", "list", "--patient", made[1][0].PatientID, config=officer)[0] == 77
    asked = ["dataset", "list", "--patient", id_of(sites, made[1], "patient_id")]
    assert [line["name"] for line in sites.cluster.command(*asked, config=officer)] == ["belly"]
    assert sites.run("dataset", "cases", "belly", config=officer)[0] == 77
    assert sites.cluster.command("dataset", "delete", "belly:1", config=officer)[0]["deleted"]


def test_the_page_freezes_a_selection_and_shows_its_card(new_hospital, options):
    hospital = new_hospital()
    folder = hospital.lab.folder()
    labels = []
    for number in range(41):
        is_ill = number % 5 < 2
        one = scan(
            ManufacturerModelName="Ward 300" if is_ill != (number == 7) else "Clinic <b>X</b>",
            InstitutionName=["North", "South", "East"][number % 3],
            StudyDate=f"{2019 + number % 6}0301",
        )
        (folder / f"{number}.dcm").write_bytes(encoded(one))
        diagnosis = "pneumonia" if is_ill else ["normal", "nodule"][number % 2]
        labels.append({"path": f"{number}.dcm", "diagnosis": diagnosis})
    hospital.db.upload(folder, pd.DataFrame(labels))
    hospital.cluster.command("admin", "study", "withhold", "--patient", one.PatientID)
    page = hospital.page()
    page.check("#select-all")
    press(page, "Freeze")
    page.get_by_label("Name").fill("chest")
    page.screenshot(path=options.out / "dataset-freeze.png")
    press(page, "Freeze")
    expect(page.locator("h1")).to_have_text("chest:1")
    expect(page.locator(".ds-warning")).to_contain_text(["The device alone predicts: pneumonia"])
    expect(page.locator("main")).to_contain_text("1 case: the patient has objected.")
    expect(page.locator("main")).to_contain_text("clinic <b>x</b>")
    for width in (1600, 820):
        page.set_viewport_size({"width": width, "height": 1180})
        settle(page)
        page.screenshot(path=options.out / f"dataset-card-{width}.png")
        assert page.evaluate("document.body.scrollWidth <= innerWidth")
    card = hospital.db.datasets.card("chest")
    assert card.counts("year").to_numpy().sum() == 40 and "<b>x" not in card._repr_html_()
    assert set(card.shortcuts.query("predicts").property) == {"device"}
    card.save(options.out / "dataset-card.html")
    page.click("#to-datasets")
    expect(page.locator("a.line")).to_contain_text("40 cases")
    page.screenshot(path=options.out / "dataset-list.png")
    page.click("a.line")
    press(page, "Delete")
    press(page, "Delete")
    expect(page.locator(".state h2")).to_have_text("There is no data set")


def test_a_copy_under_another_patient_stays_in_the_part_of_its_original(lab):
    sites = Sites(lab)
    originals = [scan() for _ in range(30)]
    random = np.random.default_rng(1)
    noise = [random.integers(0, 30, (64, 64), np.uint16) for _ in range(10)]
    copies = [scan(one.pixel_array + more) for one, more in zip(originals, noise, strict=False)]
    sites.upload(originals + copies)
    data = sites.python.datasets.freeze("copies", split=(34, 33, 33))
    uids = [pydicom.dcmread(io.BytesIO(data.files(at)[0])).SOPInstanceUID for at in range(40)]
    part = dict(zip(uids, data.cases.split, strict=True))
    for original, copy in zip(originals, copies, strict=False):
        assert part[original.SOPInstanceUID] == part[copy.SOPInstanceUID]
    assert data.card.about["joined_persons"] >= 20 and data.cases.split.value_counts().min() >= 12


@pytest.mark.short
def test_a_diagnosis_that_stays_at_the_site_makes_the_other_classes_unknown() -> None:
    reader: Any = SimpleNamespace(about={"multilabel": True, "classes": ["a", "b"]})
    data = sfmedir.Dataset(reader, [], None)
    assert list(data._label({"classes": [1]})) == [0, 1]
    assert list(data._label({"classes": [1], "lacks_targets": True})) == [-1, 1]

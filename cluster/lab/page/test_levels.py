"""Patients, studies, series and files in the HTTP API, in Python and on the page."""

import json
import re
import zipfile

import pandas as pd
import pytest
from playwright.sync_api import expect

from cluster.lab.page.hospital import drop, press, settle, write_ct

pytestmark = pytest.mark.short


def store_patient(hospital, patient):
    """The latest study has series of 3 and 2 files, and an earlier one has 1 file."""
    folder = hospital.folder / f"patient-{patient}"
    for series, (count, year) in enumerate([(3, 2021), (2, 2021), (1, 2019)]):
        for number in range(count):
            write_ct(folder / f"{series}/{number}.dcm", patient, 10 * series + number,
                     SeriesInstanceUID=f"2.25.3{patient}.{series}", StudyDate=f"{year}0101",
                     StudyInstanceUID=f"2.25.4{patient}.{year}")
    return hospital.db.upload(folder)


def test_each_route_takes_the_id_of_any_level(hospital):
    db = hospital.db
    client = hospital.session()
    stored = store_patient(hospital, 70)
    assert stored.attrs["counts"] == {"patients": 1, "studies": 2, "series": 3, "files": 6}
    middle = stored.iloc[1]
    for level, series, files in [
            ("patient_id", 3, 6), ("study_id", 2, 5), ("series_id", 1, 3), ("id", 1, 1)]:
        name = middle[level]
        case = client.get(f"cases/{name}").json()["case"]
        assert [case[key] for key in ["id", "file_id", "study_id", "patient_id"]] == [
            middle.series_id, middle.id, middle.study_id, middle.patient_id]
        assert client.get(f"files/{name}").content == client.get(f"files/{middle.id}").content
        assert db.preview(name) == db.preview(middle.id)
        [search] = client.post("search", json={"queries": [{"id": name}]}).json()["searches"]
        assert search["query"]["file_id"] == middle.id
        assert len(db.cases(within=name)) == series
        assert client.get(f"cases?within={name}").json()["listed"]["series"] == series
        assert len(db.export(name, hospital.folder / level)) == files
        assert list(db.label(pd.DataFrame({"id": [name], "seen": level})).files) == [files]
        made = client.post("lists", json={"name": level}).json()["id"]
        assert client.patch(f"lists/{made}", json={"put": [{"id": name}]}).json()["cases"] == series
        client.delete(f"lists/{made}").raise_for_status()
    manifest = db.export(stored.iloc[[0, 3, 1, 5, 2]], hospital.folder / "mixed").set_index("id")
    assert [json.loads(manifest.labels[file])["seen"] for file in stored.id[[0, 1, 2, 3, 5]]] == [
        "series_id", "id", "series_id", "study_id", "patient_id"]
    hospital.cluster.command("rm", middle.id)
    assert client.get(f"cases/{middle.series_id}").json()["case"]["files"] == 2
    hospital.cluster.command("admin", "study", "withhold", middle.patient_id)
    for name in middle.patient_id, middle.study_id, middle.series_id, stored.id[0]:
        for path in f"cases/{name}", f"files/{name}", f"files/{name}/preview":
            assert client.get(path).status_code == 404, path
        assert client.post("export", json={"cases": [name]}).status_code == 404


def test_labels_have_several_values_and_places_and_one_undo(hospital):
    db = hospital.db
    stored = store_patient(hospital, 71)
    series = stored.series_id[0]
    table = db.label(pd.DataFrame([
        {"id": series, "diagnosis": ["effusion", "nodule"]},
        {"id": stored.id[0], "level": "patient", "smoker": "yes"},
        {"id": stored.id[0], "finding": "nodule", "frame": 1, "box": (1, 2, 30, 40)}]))
    about = hospital.session().get(f"cases/{series}").json()
    assert about["case"]["labels"]["diagnosis"] == ["effusion", "nodule"]
    assert {"key": "smoker", "value": "yes", "level": "patient"} in about["labels"]
    assert [file["labels"] for file in about["files"] if "labels" in file] == [
        [{"key": "finding", "value": "nodule", "level": "file", "frame": 1, "box": [1, 2, 30, 40]}]]
    assert "effusion, nodule" in db.cases(within=series)._repr_html_()

    page = hospital.page()
    page.goto(f"{hospital.url}/#case/{stored.patient_id[0]}")
    expect(page.locator(".diagnosis")).to_have_text("effusion, nodule")
    settle(page)
    press(page, "Label")
    page.get_by_label("Diagnosis", exact=True).last.fill("mass")
    press(page, "Save")
    expect(page.locator(".diagnosis")).to_have_text("effusion, mass")
    edit = re.search(r"a[0-9a-f]{11}", page.locator("#notice:has-text('command')").inner_text())[0]
    press(page, "finding nodule")
    expect(page.locator(".slice")).to_have_text("1 of 3")
    press(page, "Search from here")
    expect(page).to_have_url(re.compile(f"id={stored.id[0]}.*region=1%2C2%2C30%2C40"))
    settle(page)
    for command in edit, table.attrs["command_id"]:
        hospital.cluster.command("undo", command, "--yes")
    assert not {"diagnosis", "smoker", "finding"} & set(db.cases(within=series))
    hospital.cluster.command("undo", stored.attrs["command_id"], "--yes")
    assert db.cases(patient="CT-71").empty


def test_a_drop_of_several_requests_and_an_archive_is_one_command(hospital):
    top = hospital.folder / "one-drop"
    for number in range(200):
        write_ct(top / f"a/{number}.dcm", 72, number, side=32)
    with zipfile.ZipFile(top / "b.zip", "w") as archive:
        for number in range(2):
            archive.write(write_ct(hospital.folder / "inner.dcm", 73, number), f"in/{number}.dcm")
    page = hospital.page()
    requests = []
    page.on("request", lambda request: "/api/files?" in request.url and requests.append(request))
    drop(page, top)
    press(page, "Store")
    expect(page.get_by_role("button", name="Done")).to_be_visible()
    assert page.locator(".summary").inner_text() == "202 stored · 1 unpacked" and len(requests) > 1
    assert "one-drop/b.zip/in/1.dcm" in page.locator(".outcomes").text_content()
    totals = page.locator(".totals").inner_text()
    assert totals.startswith("2 patients, 2 studies, 2 cases, 202 files.")
    hospital.cluster.command("undo", totals.split()[-1], "--yes")
    assert hospital.db.cases(patient=["CT-72", "CT-73"]).empty

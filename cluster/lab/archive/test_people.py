"""Staff say who is who, and searches, exports, imports and erasures follow the person."""

import csv

import pytest

import sfmedir
from cluster.lab.dicom.objects import attributes, changed, patient, picture, scan
from cluster.lab.dicom.sites import Sites
from cluster.lab.harness import PROGRAMS, run, wait_for

ANNA = {"PatientName": "Albers^Anna", "PatientBirthDate": "19580714", "PatientSex": "F"}
BERND = {"PatientName": "Brandt^Bernd", "PatientBirthDate": "19911120", "PatientSex": "M"}
CLARA = {"PatientName": "Conrad^Clara", "PatientBirthDate": "19700102", "PatientSex": "F"}


def study(number, traits, **more):
    return scan(
        picture(), **patient() | {"PatientID": number, "StudyDate": "20200304"} | traits | more
    )


def store(sites, *objects):
    """Uploads one after the other, and returns the line of each."""
    return [sites.lines("file", "upload", *sites.write([one]))[0] for one in objects]


def listed(sites, number):
    return {line["study_id"] for line in sites.lines("series", "ls", "--patient", number)}


def others(sites, query):
    found = sites.lines(
        "result", "query", *sites.write([query]), "--other-patients", "--every-series"
    )
    return {line["study_id"] for line in found}


def manifest(folder):
    with open(folder / "manifest.csv", encoding="utf-8", newline="") as file:
        return list(csv.DictReader(file))


def text(sites, *words, config=None):
    done = run(
        PROGRAMS / "sfmedir", *words, "--config", config or sites.cluster.config, check=False
    )
    return done.stdout + done.stderr


@pytest.mark.short
def test_staff_decide_who_is_who_and_each_command_follows(lab):
    sites = Sites(lab, "--no-web")
    anna, half, bernd, clara = store(
        sites,
        study("1001", ANNA),
        study("2002", ANNA),
        study("1001", BERND),
        study("3003", CLARA, AccessionNumber="WRONG"),
    )
    doubts = {line["reason"]: line for line in sites.lines("doubt", "patient", "show")}
    assert set(doubts) == {"same_id", "same_name"}
    assert others(sites, study("1001", ANNA)) == {clara["study_id"]}
    for words in (
        ["patient", "merge", "1001", "2002"],
        ["export", lab.root / "both", "--patient", "1001"],
        ["rm", "--patient", "1001"],
        ["rm", "--erase", "--patient", "1001"],
    ):
        code, lines, message = sites.run(*words)
        message += str(lines)
        assert code == 65, message
        for part in ("Albers, Anna, born 1958-07-14", "Brandt, Bernd", bernd["patient_id"][:12]):
            assert part in message, words

    sites.cluster.command("patient", "split", *doubts["same_id"]["split"])
    (merge,) = sites.lines("decision", "patient", "merge", anna["patient_id"][:12], "2002")
    assert sites.lines("doubt", "patient", "show") == []
    assert listed(sites, "2002") == {anna["study_id"], half["study_id"]}
    assert others(sites, study("2002", ANNA)) == {bernd["study_id"], clara["study_id"]}

    sites.cluster.command("export", lab.root / "named", "--patient", "2002")
    rows = manifest(lab.root / "named")
    assert len(rows) == 2 and len({row["path"].split("/")[0] for row in rows}) == 1
    assert {(row["patient"], row["patient_id"]) for row in rows} == {("1001", anna["patient_id"])}
    assert "several date shifts" in text(
        sites, "export", lab.root / "coded", "--patient", "2002", "--pseudonymised"
    )
    assert sorted(row["timeline"] for row in manifest(lab.root / "coded")) == ["1", "2"]

    sites.cluster.command("undo", merge["command_id"], "--yes")
    assert listed(sites, "2002") == {half["study_id"]}
    shown = text(sites, "patient", "move", "WRONG", "--to", "2002")
    assert all(part in shown for part in ("Conrad, Clara", "Albers, Anna", "sfmedir undo a")), shown
    assert listed(sites, "2002") == {half["study_id"], clara["study_id"]}
    assert listed(sites, "3003") == set() and not sites.lines("series", "ls", "--find", "Conrad")
    (moved,) = sites.lines("series", "ls", "--study", "WRONG", "--age", "61")
    assert moved["age"] == "061Y"
    assert "--patient 2002" in text(sites, "rm", "--erase", "2002")
    assert "without a report" in text(sites, "ls", "--text", "no effusion")
    assert sites.run("patient", "show", "nobody")[0] == 66


@pytest.mark.parametrize("kind", ["Other Patient IDs", "a corrected id", "a corrected birth date"])
def test_other_patients_leaves_out_the_half_that_a_file_links(lab, kind):
    sites = Sites(lab, "--no-web")
    before = study("1001", ANNA)
    _, stranger = store(sites, study("1001", ANNA), study("3003", CLARA))
    if kind == "Other Patient IDs":
        link = [attributes(PatientID="1001", TypeOfPatientID="TEXT")]
        present = study("2002", ANNA, PatientName="Zander^Anna", OtherPatientIDsSequence=link)
    else:
        store(sites, before)
        is_id = kind == "a corrected id"
        present = changed(
            before, **{"PatientID": "2002"} if is_id else {"PatientBirthDate": "19580717"}
        )
    store(sites, present)
    assert others(sites, present) == {stranger["study_id"]}


def test_each_officer_sees_whom_an_erasure_takes(lab):
    sites = Sites(lab, "--no-web")
    first, second, _ = store(sites, study("1001", ANNA), study("1001", ANNA), study("3003", CLARA))
    eva = sites.cluster.admit("eva", "officer")
    sites.cluster.command("admin", "decision", config=eva)
    settings = sites.cluster.folder / "config/kce-1.toml"
    settings.write_text(settings.read_text().replace("officers_needed = 1", "officers_needed = 2"))
    sites.cluster.dev("up", "--restart", "kce-1")
    code, lines, _ = sites.run("rm", "--erase", "--patient", "1001")
    (shown,) = [line for line in lines if line["type"] == "erased_patient"]
    assert code == 75 and shown["patient_name"] == "Albers^Anna"
    assert {one["study_id"] for one in shown["studies"]} == {first["study_id"], second["study_id"]}

    (decision,) = sites.lines("decision", "admin", "decision", config=eva)
    signed = text(sites, "admin", "decision", "--sign", decision["id"], config=eva)
    for part in ("Albers, Anna, born 1958-07-14", first["study_id"][:12], "2020-03-04"):
        assert part in signed
    assert "Conrad" not in signed and "in other patients' studies" in signed
    assert "Albers" not in str(decision) + text(sites, "admin", "audit", "--json")

    part = text(sites, "rm", "--erase", second["file_id"], config=eva)
    assert "1 file" in part and "Not erased: 1 study" in part and "Albers" in part
    assert "in other patients' studies" not in part


def people(sites):
    """The Study Instance UIDs of each person, and the pairs that are declared to be different."""
    series = sites.lines("series", "ls")
    uids = {}
    for line in series:
        uids.setdefault(line["patient_id"], set()).add(line["study_uid"])
    shown = sites.lines("patient", "patient", "show", *uids)
    pairs = {
        frozenset(frozenset(uids[id]) for id in (one["patient_id"], other))
        for one in shown
        for other in one["different_from"]
        if other in uids
    }
    return {frozenset(own) for own in uids.values()}, pairs


def test_an_import_repeats_merges_splits_moves_and_differences(lab):
    sites = Sites(lab, "--no-web")
    anna, half, twin, bernd, wrong, clara = store(
        sites,
        study("1001", ANNA),
        study("2002", ANNA),
        study("1001", ANNA),
        study("1001", BERND),
        study("3003", CLARA),
        study("3003", CLARA),
    )
    command = sites.cluster.command
    command("patient", "split", twin["study_id"])
    command("patient", "merge", anna["patient_id"], half["patient_id"])
    command("patient", "split", anna["patient_id"], bernd["patient_id"])
    command("patient", "move", wrong["study_id"], "--to", bernd["patient_id"])
    command("label", bernd["patient_id"], "smoker=yes")
    expected = people(sites)
    assert sorted(map(len, expected[0])) == [1, 1, 2, 2] and expected[1]
    command("export", lab.root / "all", "--all")
    slaves = sites.cluster.folder.glob("state/scs-*")
    sites.cluster.sfmedir(
        "restore", *slaves, "--key", sites.cluster.sheet, "--files", lab.root / "r"
    )
    table = (lab.root / "all/patients.csv").read_text()
    assert (lab.root / "r/main/patients.csv").read_text() == table

    new = Sites(lab, "--no-web")
    for _ in range(2):
        new.cluster.command("import", lab.root / "all")
        groups, pairs = people(new)
        assert groups == expected[0] and pairs >= expected[1]
    for site in (sites, new):
        (alone,) = [line for line in site.lines("series", "ls") if not line["patient"]]
        assert alone["study_id"] not in listed(site, "1001") and len(listed(site, "1001")) == 4
        assert alone["study_uid"] == sites.lines("series", "ls", twin["study_id"])[0]["study_uid"]
    assert len(new.lines("series", "ls", "--label", "smoker=yes")) == 2
    assert len(listed(new, "3003")) == 1 and clara["study_id"] in listed(sites, "3003")


def test_python_decides_and_hides_withheld_patients_and_refuses_other_roles(lab):
    sites = Sites(lab)
    anna, half, _, _ = store(
        sites, study("1001", ANNA), study("2002", ANNA), study("3003", CLARA), study("3003", BERND)
    )
    db = sites.python
    with pytest.raises(sfmedir.Error, match="Conrad, Clara, born 1970-01-02") as refusal:
        db.patients.merge("3003", "1001")
    assert refusal.value.reason == "SeveralPatients"
    sites.cluster.command("admin", "study", "withhold", "--patient", "3003")
    doubts = db.patients.doubts()
    assert (list(doubts.reason), doubts.attrs["withheld"]) == (["same_name"], 1)
    with pytest.raises(sfmedir.Error) as refusal:
        db.patients.show("3003")
    assert refusal.value.status == 404

    assert len(db.patients.merge(doubts.to_merge[0], preview=True)) == 2
    assert len(db.patients.show("1001")) == 1
    merge = db.patients.merge(doubts.to_merge[0])
    assert set(db.patients.show("2002").study_id) == {anna["study_id"], half["study_id"]}
    wait_for("the whole person", lambda: len(db.cases(patient="2002")) == 2)
    assert db.cases(patient="2002").patient.nunique() == 1
    assert db.undo(merge).staying == 0
    assert len(db.patients.doubts()) == 1

    for role in ("reader", "researcher"):
        other = sfmedir.connect(*sites.login(roles=[role])).patients
        for call, names in [(other.doubts, []), (other.show, ["1001"]), (other.merge, ["1001"])]:
            with pytest.raises(sfmedir.Error) as refusal:
                call(*names)
            assert refusal.value.status == 403


def test_python_shows_a_study_in_doubt_and_decides_it(lab):
    sites = Sites(lab)
    _, misfiled, _ = store(sites, study("1001", ANNA), study("1001", ANNA), study("2002", BERND))
    sites.cluster.command("label", misfiled["study_id"], "diagnosis=glioma")
    db = sites.python
    db.patients.move(misfiled["study_id"], to="2002")
    (doubt,) = db.patients.studies_in_doubt().itertuples()
    assert (doubt.study_id, doubt.reason) == (misfiled["study_id"], "statements")
    assert "glioma" in doubt.waiting[0]
    assert list(db.cases(patient="2002").in_doubt.dropna()) == [doubt.text]
    with pytest.raises(sfmedir.Error, match="accept or reject"):
        db.patients.decide(doubt.study_id, answer="confirm")

    decision = db.patients.decide(doubt.study_id, answer="accept")
    assert db.patients.studies_in_doubt().empty
    assert list(db.cases(patient="2002").diagnosis.dropna()) == ["glioma"]
    assert db.undo(decision).staying == 0
    assert len(db.patients.studies_in_doubt()) == 1

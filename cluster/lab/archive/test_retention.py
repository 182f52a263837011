"""Rules of retention, legal holds and the forecast (docs/operate/retention.md)."""

import hashlib
import random
import time

import pytest
from pydicom import uid

from cluster.lab.dicom.objects import attributes, changed, document, encoded, tiny_series
from cluster.lab.dicom.sites import Sites
from cluster.lab.dicom.web import http
from cluster.lab.harness import wait_for

REASON = "claim 26/114"


def study(date, born="19580714", **values):
    """The only slice of a new patient. Equal names would make all patients doubtful."""
    name = f"Example{uid.generate_uid()[-9:].translate(str.maketrans('0123456789', 'abcdefghik'))}"
    return tiny_series(1, StudyDate=date, PatientBirthDate=born, PatientName=name, **values)[0]


def another(one, **values):
    """A slice of the same patient, in a new study unless `values` name the old one."""
    keys = ["StudyInstanceUID", "SeriesInstanceUID", "SOPInstanceUID"]
    return changed(one, **{key: uid.generate_uid() for key in keys} | values)


def rejection_note(one):
    title = attributes(CodeValue="113001", CodingSchemeDesignator="DCM", CodeMeaning="Rejected")
    keys = ["PatientID", "PatientName", "PatientBirthDate", "StudyInstanceUID"]
    named = attributes(ReferencedSOPInstanceUID=one.SOPInstanceUID)
    return document(
        uid.KeyObjectSelectionDocumentStorage,
        Modality="KO",
        ConceptNameCodeSequence=[title],
        ContentSequence=[attributes(ReferencedSOPSequence=[named])],
        **{key: getattr(one, key) for key in keys},
    )


def stow(sites, one):
    body = b"--x\r\nContent-Type: application/dicom\r\n\r\n" + encoded(one) + b"\r\n--x--"
    kind = 'multipart/related; type="application/dicom"; boundary=x'
    with http(*sites.home) as client:
        return client.post("studies", content=body, headers={"Content-Type": kind})


def hold(sites, *targets):
    return sites.lines("hold", "admin", "hold", *targets, "--reason", REASON)[0]["hold_id"]


def holds(sites):
    return {line["hold_id"] for line in sites.lines("hold", "admin", "hold")}


def due(sites):
    return sites.lines("retention", "admin", "retention", "--due")[0]


def refusal(sites, *words, code=65, config=None):
    status, lines, messages = sites.run(*words, config=config)
    assert status == code, messages
    return messages + str(lines)


@pytest.mark.short
def test_officers_erase_just_the_list_that_they_saw(lab):
    sites = Sites(lab, "--no-web")
    eva = sites.cluster.admit("eva", "officer")
    sites.cluster.command("admin", "decision", config=eva)
    settings = sites.cluster.folder / "config/kce-1.toml"
    settings.write_text(settings.read_text().replace("officers_needed = 1", "officers_needed = 2"))
    sites.cluster.dev("up", "--restart", "kce-1")
    old, held = study("20050607"), study("20050607")
    others = [held, another(old, StudyDate="20700101"), study("20050607", "20040101"), study("")]
    old_id, *other_ids = sites.upload([old, *others])
    assert due(sites)["listed"] == 0
    sites.cluster.command("admin", "retention", "--set", "all", "--years", 10, "--until-age", 99)
    assert due(sites)["listed"] == 0
    sites.cluster.command("admin", "retention", "--set", "all", "--years", 10, "--until-age", 45)
    outdated = due(sites)["list"]
    hold(sites, "--patient", held.PatientID)
    refusal(sites, "admin", "retention", "--erase", outdated)
    listed = due(sites)
    assert [listed[key] for key in ("due", "held", "kept", "in_doubt")] == [1, 1, 2, 1]

    receipt = lab.folder() / "receipt.txt"
    erase = ["admin", "retention", "--erase", listed["list"], "--receipt", receipt]
    refusal(sites, *erase, code=75)
    (late_id,) = sites.upload([study("20040101")])
    decision = sites.lines("decision", "admin", "decision")[0]["id"]
    shown = sites.lines("study", "admin", "decision", "--sign", decision, config=eva)
    assert [line["keep_until"] for line in shown] == ["2015-06-07"]
    assert sites.lines("erasure", *erase)[0]["erased"] == 1
    assert f"retention has ended; list {listed['list']}" in receipt.read_text()
    assert sites.lines("erasure", *erase[:4], "--wait")[0]["erased"] == 1
    assert sites.get(old_id) is None
    assert all(sites.get(id) for id in [*other_ids, late_id])

    further = another(old, StudyInstanceUID=old.StudyInstanceUID)
    lines = sites.run("upload", *sites.write([old, further, another(old)]))[1]
    statuses = {line["path"][-5:]: line["status"] for line in lines if line["type"] == "file"}
    assert statuses == {"0.dcm": "skipped", "1.dcm": "skipped", "2.dcm": "stored"}


def test_a_hold_refuses_each_door_with_its_reason(lab):
    sites = Sites(lab, mcs="undo_days = 0\n")
    one, free = study("20200304"), study("20200304")
    file, free_file = sites.upload([one, free])
    number = hold(sites, "--patient", one.PatientID)
    later = another(one)
    (later_file,) = sites.upload([later])
    for words in (
        ["rm", file],
        ["rm", later.StudyInstanceUID],
        ["rm", "--erase", "--patient", one.PatientID],
        ["rm", "--erase", file, free_file],
        ["rm", "--erase", "--whole-site", "main"],
    ):
        assert REASON in refusal(sites, *words)
    problem = sites.api("POST", "removals", json={"cases": [file]})["results"][0]["problem"]
    assert (problem["status"], problem["reason"]) == (409, "UnderHold")
    with pytest.warns(UserWarning, match="not removed"):
        assert REASON in sites.python.remove([later_file]).to_string()
    assert sites.python.patients.show(one.PatientID).holds.tolist() == [[REASON]] * 2
    answer = stow(sites, rejection_note(one))
    assert answer.status_code == 409 and REASON in answer.text
    assert sites.get(file) == encoded(one)

    # Without undo_days, the removal of the free file takes all that may expire.
    sites.upload([changed(one, StudyDescription="Corrected")])
    sites.cluster.command("rm", free_file)
    sites.cluster.command("rm", "--undo", file)
    assert sites.get(file) == encoded(one)
    [summary] = sites.lines("summary", "export", lab.folder() / "all", "--all")
    assert summary["removed_files"] == 1
    assert "legal hold" in refusal(sites, "rm", "--erase", "--unknown-shadows")

    uploader = sites.cluster.admit("tom", "uploader")
    refusal(sites, "admin", "hold", "--release", number, code=77, config=uploader)
    sites.cluster.command("admin", "hold", "--release", number[:12].upper())
    sites.cluster.command("rm", later_file)
    details = [line["detail"] for line in sites.lines("entry", "admin", "audit", "show")]
    for act in ("placed", "released"):
        assert any(f"{act} the legal hold {number[:12]}" in one for one in details)


def test_a_clock_that_jumps_makes_nothing_due(lab, set_date):
    sites = Sites(lab, "--no-web")
    cluster = sites.cluster
    sites.upload([study(time.strftime("%Y%m%d", time.gmtime()))])
    cluster.command("admin", "retention", "--set", "all", "--years", 2)
    cluster.dev("down")
    set_date(5)
    cluster.up()
    cluster.command("admin", "retention", "--set", "all", "--years", 1)
    listed = due(sites)
    assert (listed["due"], listed["kept"]) == (0, 1)
    assert "correct its clock" in refusal(sites, "admin", "retention", "--today", listed["today"])
    cluster.command("admin", "retention", "--today", listed["clock_today"])
    assert due(sites)["due"] == 1


@pytest.mark.parametrize("returns", [False, True])
def test_a_restore_keeps_holds_and_rules(lab, returns):
    sites = Sites(lab, "--no-web")
    cluster = sites.cluster
    scans = [study("20050607") for _ in range(4)]
    files = sites.upload(scans)
    early = hold(sites, files[0])
    cluster.command("admin", "retention", "--set", "all", "--years", 10)
    # The slaves date blocks by the second.
    time.sleep(1.5)
    before = ["--before", int(1000 * time.time())] if returns else []
    time.sleep(1.5)
    cluster.command("patient", "move", scans[3].StudyInstanceUID, "--to", scans[1].PatientID)
    late = hold(sites, "--patient", scans[1].PatientID)
    corrected = changed(scans[1], StudyDescription="Corrected")
    arrivals = [study("20050607"), another(scans[1]), study("20050607"), corrected]
    later_files = sites.upload(arrivals)
    cluster.command("label", arrivals[0].StudyInstanceUID, "diagnosis=cyst")
    latest = hold(sites, later_files[0])
    cluster.command("admin", "hold", "--release", early)
    cluster.command("admin", "retention", "--set", "all", "--years", 100)
    cluster.dev("down")
    for path in cluster.folder.glob("state/mcs-1/state.sqlite*"):
        path.unlink()
    cluster.sfmedir(
        "restore",
        *cluster.folder.glob("state/scs-*"),
        *["--key", cluster.sheet, "--force", *before],
        *["--kce", cluster.folder / "config/kce-1.toml"],
        *["--master", cluster.folder / "config/mcs-1.toml"],
    )
    cluster.up(check=False)
    wait_for("the owner", lambda: sites.run("admin", "hold")[0] == 0)
    assert holds(sites) == ({early, late, latest} if returns else {late, latest})
    years = [line["years"] for line in sites.lines("rule", "admin", "retention")]
    assert years == ([10, 100] if returns else [100])
    assert due(sites)["kept"] == (6 if returns else 7)
    # What a hold covers has come back, although it has arrived after the restored time.
    assert [sites.get(file) for file in later_files[:2]] == list(map(encoded, arrivals[:2]))
    assert (sites.get(later_files[2]) is None) == returns
    wait_for("the label", lambda: cluster.command("ls", "--label", "diagnosis=cyst")[-1]["files"])
    assert [sites.run("rm", file)[0] for file in later_files[:2]] == [65, 65]
    if returns:
        assert sites.get(files[1]) == encoded(scans[1])
        cluster.command("rm", "--undo", later_files[3])
    assert sites.get(later_files[3]) == encoded(corrected)
    uids = [one.StudyInstanceUID for one in scans]
    assert [sites.run("rm", one)[0] for one in uids] == [65 if returns else 0, 65, 0, 65]
    cluster.sfmedir("check", *cluster.folder.glob("state/scs-*"), "--key", cluster.sheet)


def test_holds_and_rules_move_to_another_cluster(lab):
    sites = Sites(lab, "--no-web")
    scans = [study("20050607") for _ in range(3)]
    files = sites.upload(scans)
    hold(sites, "--patient", scans[0].PatientID)
    hold(sites, files[1])
    refusal(sites, "admin", "hold", "--patient", "AWAITED", "--reason", REASON, code=66)
    sites.cluster.command("admin", "retention", "--set", "all", "--years", 10, "--until-age", 28)
    sites.cluster.command("admin", "retention", "--set", "rt", "--modality", "RTPLAN", "--forever")
    rules = sites.lines("rule", "admin", "retention")
    exported, restored = lab.folder() / "all", lab.folder() / "files"
    sites.cluster.command("export", exported, "--all")
    sites.cluster.dev("down")
    slaves = sites.cluster.folder.glob("state/scs-*")
    sites.cluster.sfmedir("restore", *slaves, "--key", sites.cluster.sheet, "--files", restored)
    for name in ("holds.csv", "retention.csv"):
        assert (restored / "main" / name).read_text() == (exported / name).read_text()

    new = Sites(lab, "--no-web")
    for _ in range(2):
        [summary] = new.lines("import", "import", exported)
        assert (summary["holds"], summary["rules"], len(holds(new))) == (3, 2, 3)
    assert new.lines("rule", "admin", "retention") == rules
    later = [another(scans[0]), another(scans[1]), study("20050607", PatientID="AWAITED")]
    new.upload(later)
    assert [due(new)[key] for key in ("due", "held")] == [2, 4]
    codes = [new.run("rm", one.StudyInstanceUID)[0] for one in scans + later]
    assert codes == [65, 65, 0, 65, 0, 65]


def test_more_studies_than_one_order_takes_are_one_decision_with_one_receipt(lab):
    sites = Sites(lab, "--no-web")
    eva = sites.cluster.admit("eva", "officer")
    sites.cluster.command("admin", "decision", config=eva)
    settings = sites.cluster.folder / "config/kce-1.toml"
    settings.write_text(settings.read_text().replace("officers_needed = 1", "officers_needed = 2"))
    sites.cluster.dev("up", "--restart", "kce-1")
    sites.upload([study("20050607") for _ in range(1050)])
    sites.cluster.command("admin", "retention", "--set", "all", "--years", 10)
    listed = due(sites)
    assert listed["listed"] == 1050
    receipt = lab.folder() / "receipt.txt"
    erase = ["admin", "retention", "--erase", listed["list"], "--receipt", receipt]
    refusal(sites, *erase, code=75)
    time.sleep(1)
    (late,) = sites.upload([study("20040101")])
    [decision] = sites.lines("decision", "admin", "decision")
    shown = sites.lines("study", "admin", "decision", "--sign", decision["id"], config=eva)
    [erasure] = sites.lines("erasure", *erase)
    assert (erasure["erased"], erasure["studies"], erasure["spared_studies"]) == (1050, 1050, 0)
    ids = receipt.with_suffix(".txt.studies").read_bytes()
    assert ids.decode().split() == [line["study_id"] for line in shown]
    assert hashlib.sha256(ids).hexdigest() in receipt.read_text()
    assert len(sites.lines("erasure", "admin", "erasure")) == 1
    assert due(sites)["listed"] == 1 and sites.get(late)
    sites.cluster.sfmedir(
        "restore",
        *sites.cluster.folder.glob("state/scs-*"),
        *["--key", sites.cluster.sheet, "--files", lab.folder(), "--receipt", receipt.parent],
    )


def test_status_and_health_forecast_the_growth(lab):
    sites = Sites(lab)
    large = study("20200304", Modality="MR")
    large.add_new(0x00990010, "LO", "Noise")
    large.add_new(0x00991001, "OB", random.Random(1).randbytes(24 << 20))
    slices = [*tiny_series(3), large]
    sites.upload(slices)
    lines = sites.cluster.command("status", check=False)
    growth = [line for line in lines if line.pop("type") == "growth"]
    sizes = [sum(len(encoded(one)) for one in slices[:3]), len(encoded(large))]
    assert [(one["modality"], one["files"]) for one in growth] == [("CT", 3), ("MR", 1)]
    assert [one["bytes"] for one in growth] == sizes
    health = sites.api("GET", "health")
    assert health["growth"]["months"] == growth
    slaves = [line for line in lines if "growth_bytes_per_day" in line]
    assert len(slaves) == 3
    for slave in slaves:
        # A new archive counts as one day old.
        assert slave["growth_bytes_per_day"] == pytest.approx(slave["stored_bytes"], rel=0.05)
        days = (slave["free_bytes"] - slave["reserve_bytes"]) / slave["growth_bytes_per_day"]
        expected = 1000 * (time.time() + 86400 * days) if days < 36500 else 0
        assert slave["full_at_milliseconds"] == pytest.approx(expected, abs=86_400_000)

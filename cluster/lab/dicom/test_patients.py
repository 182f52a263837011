"""Acts on one patient reach no other, and erased files stay out, at each door."""

import multiprocessing
import pickle

import numpy as np
import pytest
from pydicom import uid

from cluster.lab.dicom.objects import changed, encoded, scan
from cluster.lab.dicom.sites import Sites
from cluster.lab.dicom.web import http, stow
from cluster.lab.dicom.workstation import Workstation, naming
from cluster.lab.harness import HOST, free_port, noise_png, wait_for
from cluster.lab.pacs.gateway import application

NOT_AUTHORIZED = 0x0124


@pytest.fixture(scope="module")
def own(module_lab):
    """These tests raise alarms, so they have a cluster of their own."""
    return Sites(module_lab)


def send(gateway, title, one):
    node = application(title)
    node.add_requested_context(one.SOPClassUID, uid.ExplicitVRLittleEndian)
    association = node.associate(HOST, gateway.port, ae_title="SFMEDIR")
    status = association.send_c_store(one).Status
    association.release()
    return status


def peer(title, port):
    return f'[[pacs]]\ntitle = "{title}"\nfrom = ["{HOST}"]\naddress = "{HOST}:{port}"\n'


@pytest.mark.short
def test_an_erasure_of_two_people_under_one_id_lists_them_and_erases_nobody(own):
    her = scan(PatientName="Albers^Anna")
    him = scan(PatientID=her.PatientID, PatientName="Brandt^Bernd")
    hers, his = (own.lines("file", "upload", path)[0] for path in own.write([her, him]))
    officer = own.cluster.admit("olga", "officer")
    for target in (["--patient", her.PatientID], [hers["patient_id"]]):
        code, _, messages = own.run("rm", "--erase", *target)
        named = ["Albers, Anna", "Brandt, Bernd", hers["study_id"][:12], his["study_id"][:12]]
        assert code == 65 and all(text in messages for text in named), messages
    code, _, messages = own.run("rm", "--erase", hers["patient_id"], config=officer)
    assert code == 65 and all(text in messages for text in named), messages
    assert own.get(hers["file_id"]) == encoded(her)
    own.cluster.command("rm", "--erase", hers["study_id"])
    wait_for("the erasure", lambda: own.get(hers["file_id"]) is None)
    assert own.get(his["file_id"]) == encoded(him)
    assert "Albers" not in str(own.cluster.command("admin", "audit"))


def test_an_hl7_result_of_a_stranger_labels_nothing(own, lab):
    own.upload([her := scan(AccessionNumber="HL7-1", IssuerOfPatientID="OWN")])

    def load(patient):
        (path := lab.folder() / "result.hl7").write_text(
            "MSH|^~\\&|RIS||||20260301||ORU^R01|1|P|2.5\r"
            f"PID|1||{her.PatientID}^^^{patient}\rOBR|1||HL7-1\rDG1|1||C61^^I10\r"
        )
        return own.run("label", "--import", path)

    for stranger in ("SEASIDE", "OWN||Brandt^Bernd"):
        code, lines, _ = load(stranger)
        assert code == 65 and "different people" in str(lines), lines
    assert load("OWN||Example^Erika")[0] == 0


@pytest.mark.short
def test_no_door_stores_an_erased_file_again(own, lab):
    picture = noise_png(lab.folder() / "photo.png")
    [path] = own.write([one := scan()])
    own.cluster.command("upload", path, picture, "--label", f"patient={one.PatientID}")
    own.cluster.command("rm", "--erase", "--patient", one.PatientID)

    code, (*files, summary), _ = own.run("upload", path, picture, *own.write([scan()]))
    assert (code, summary["stored"], summary["skipped"]) == (1, 1, 2)
    assert summary["dropped_by_reason"] == {"InstanceErased": 2}
    assert {line["path"] for line in files if "erased" in line.get("remark", "")} == {
        str(path),
        str(picture),
    }
    assert own.run("upload", picture)[0] == 65
    assert stow(own.home, [encoded(one), encoded(scan())]) == 1
    with pytest.warns(UserWarning, match="2 files were left out"):
        assert list(own.python.upload([path, picture]).outcome) == ["dropped", "dropped"]
    assert own.run("ls", "--patient", one.PatientID)[1][-1].get("files", 0) == 0


@pytest.mark.short
def test_a_reader_stores_only_as_a_sender_and_a_revocation_ends_both(own, lab):
    gateway = own.gateway
    senders = f'senders = [{{title = "BOTH", from = ["{HOST}"]}}]'
    gateway.start(lab, senders, peer("ROOM4", free_port()) + peer("BOTH", free_port()))
    gateway.let_read("ROOM4", "room-4")
    gateway.let_read("BOTH", "both")
    assert send(gateway, "ROOM4", scan()) == NOT_AUTHORIZED
    assert send(gateway, "BOTH", scan()) == 0
    own.cluster.command("admin", "member", "revoke", "both")
    assert send(gateway, "BOTH", scan()) == NOT_AUTHORIZED
    assert send(gateway, "PACS", scan()) == 0
    assert gateway.drain(received=2)["stored"] == 2
    for title in ("ROOM4", "BOTH"):
        sync = ["admin", "pacs", "sync", "--from", title, "--since", "2026-03-01"]
        own.cluster.command(*sync, refusal=f"{title} ")
    gateway.let_read("BOTH", "both-again")
    assert send(gateway, "BOTH", scan()) == 0
    gateway.drain()


def test_a_c_move_does_not_go_to_a_revoked_peer(own, lab):
    own.upload([one := scan()])
    station = Workstation(lab, own.gateway)
    own.gateway.start(lab, "", peer("GONE", own.gateway.pacs_port))
    own.gateway.let_read("PACS", "mover")
    own.gateway.let_read("GONE", "gone")
    wait_for("the move", lambda: station.move(naming(one, "STUDY"), to="GONE") and station.received)
    own.cluster.command("admin", "member", "revoke", "gone")
    status, _ = station.move(naming(one, "STUDY"), to="GONE")
    assert status.Status == NOT_AUTHORIZED and not station.received


def test_status_and_health_name_unsafe_files_and_a_changed_patient(lab):
    site = Sites(lab)
    site.gateway.start(lab)
    site.upload([one := scan()])

    def health():
        return site.api("GET", "health")

    assert send(site.gateway, "PACS", scan(SOPInstanceUID=one.SOPInstanceUID)) == 0
    assert site.gateway.drain()["refused"] == 1
    code, lines, _ = site.run("status")
    assert (code, lines[-1]["not_yet_safe_files"]) == (1, 1)
    wait_for("the file in Health", lambda: health()["not_yet_safe_files"] == 1)
    site.cluster.command("admin", "pacs", "discard", "--all")
    assert site.cluster.command("status", "--wait", 120)[-1]["not_yet_safe_files"] == 0

    site.cluster.dev("down", "--kill", "mo-1")
    assert send(site.gateway, "PACS", changed(one, PatientID="RIGHT-1")) == 0
    assert site.run("status")[1][-1]["not_yet_safe_files"] == 1
    site.cluster.dev("up", "--restart", "mo-1")
    site.gateway.drain()
    assert site.cluster.command("status", "--wait", 120)[-1]["not_yet_safe_files"] == 0

    site.upload([changed(one, PatientID="RIGHT-2")])
    code, lines, _ = site.run("status")
    assert code == 1 and "patient changed" in [line.get("action") for line in lines]
    wait_for("the alarm in Health", lambda: "patient changed" in str(health()["daemons"]))


def count_wrong_pixels(client, file, expected, results):
    results.put(sum(not np.array_equal(client.pixels(file), expected) for _ in range(20)))


@pytest.mark.short
def test_forked_workers_get_their_own_pixels(own):
    scans = [scan() for _ in range(4)]
    files = own.upload(scans)
    context = multiprocessing.get_context("fork")
    results = context.Queue()
    client = own.python
    client.pixels(files[0])
    workers = [
        context.Process(
            target=count_wrong_pixels, args=(client, file, one.pixel_array, results), daemon=True
        )
        for file, one in zip(files, scans, strict=True)
    ]
    for worker in workers:
        worker.start()
    assert [results.get(timeout=120) for _ in workers] == [0, 0, 0, 0]
    assert np.array_equal(client.pixels(files[0]), scans[0].pixel_array)


def test_a_spawned_worker_gets_the_client_but_a_pickle_never_has_the_token(own):
    [file] = own.upload([one := scan()])
    with multiprocessing.get_context("spawn").Pool(1) as pool:
        pixels = pool.apply_async(own.python.pixels, [file]).get(timeout=300)
    assert np.array_equal(pixels, one.pixel_array)
    with pytest.raises(TypeError, match="connect in each worker"):
        pickle.dumps(own.python)
    saved = pickle.dumps(own.python.cases(patient=one.PatientID))
    assert own.home[1].encode() not in saved
    assert list(pickle.loads(saved).patient) == [one.PatientID]


@pytest.mark.short
def test_an_unknown_parameter_changes_no_search_and_is_named(own):
    own.upload([one := scan(), scan()])
    with http(*own.home) as client:
        for level in ("studies", "series", "instances"):
            answer = client.get(f"{level}?PatientID={one.PatientID}&_=17&orderby=-StudyDate")
            assert [match["00100020"]["Value"] for match in answer.json()] == [[one.PatientID]]
            assert "ignored: _ orderby" in answer.headers["Warning"]
        answer = client.get(f"studies/{one.StudyInstanceUID}/metadata?_=17")
        assert answer.status_code == 200 and "ignored: _" in answer.headers["Warning"]

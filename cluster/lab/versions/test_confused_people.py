"""People whom the first release has confused."""

import json

import pytest

from cluster.lab.dicom.objects import encoded, scan
from cluster.lab.harness import PROGRAMS, DevCluster, wait_for


@pytest.mark.timeout(3600)
def test_two_people_under_one_id_open_whole_and_can_be_split(lab, first_release):
    options = ("--slaves", 3, "--masters", 1, "--no-web")
    cluster = lab.enter_context(DevCluster(first_release, lab.folder(), *options))
    folder = lab.folder()

    def store(name, **values):
        one = scan(PatientID="100234", PatientName=name, **values)
        (path := folder / f"{one.SOPInstanceUID}.dcm").write_bytes(encoded(one))
        return cluster.command("upload", path)[0]

    def is_whole(line):
        copy = folder / "copy"
        code, _, _ = cluster.attempt("get", line["file_id"], "-o", copy, "--force")
        return code == 0 and copy.read_bytes() == (folder / line["path"]).read_bytes()

    def call(method, **request):
        return "admin", "rpc", "call", method, "--node", "mo", "--json-in", json.dumps(request)

    def doubts():
        replies = cluster.command(*call("GetPatients", doubtful={}))[:-1]
        return [doubt for line in replies for doubt in line["message"]["record"]["doubts"]]

    hers = [store("Albers^Anna", IssuerOfPatientID="OWN") for _ in range(2)]
    his = store("Brandt^Bernd", IssuerOfPatientID="SEASIDE")
    confused = his["patient_id"]
    assert [line["patient_id"] for line in hers] == [confused, confused]

    cluster.dev("down")
    cluster.programs = PROGRAMS
    cluster.up()
    cluster.wait_until_working()
    split = call("SplitPatient", subjects=[{"id": his["study_id"]}])
    cluster.command("rm", "--erase", confused, refusal="admin upgrade")
    cluster.command(*split, refusal="admin upgrade")

    cluster.command("admin", "upgrade")
    [doubt] = wait_for("the proposal", doubts)
    assert (doubt["reason"], doubt["study_ids"]) == ("mixed", [his["study_id"]])
    assert all(map(is_whole, [*hers, his]))
    cluster.command("rm", "--erase", confused, refusal="several people")

    cluster.command(*split)
    assert doubts() == []
    later = store("Brandt^Bernd", IssuerOfPatientID="SEASIDE")
    assert later["patient_id"] != confused
    cluster.command("rm", "--erase", confused)
    wait_for("the erasure", lambda: not any(map(is_whole, hers)))
    assert is_whole(his) and is_whole(later)
    listed = cluster.command("ls", later["patient_id"], "--files")
    assert {line["file_id"] for line in listed[:-1]} == {his["file_id"], later["file_id"]}

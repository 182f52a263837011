"""The gateway's disk shows no patient, and an erasure reaches it."""

import pytest

from cluster.lab.dicom.objects import changed, picture, scan
from cluster.lab.dicom.sites import Archive
from cluster.lab.harness import kill, wait_for
from cluster.lab.pacs.gateway import Gateway


def other_pixels(one):
    return changed(one, PixelData=picture().tobytes()[::-1])


def stored_patients(cluster):
    return sorted({line["patient"] for line in cluster.command("ls") if "patient" in line})


@pytest.mark.short
def test_the_spool_is_encrypted_and_an_erasure_takes_only_its_patient(lab):
    cluster = lab.cluster("--masters", 1, "--slaves", 3)
    gateway = Gateway(cluster)
    pacs = Archive(lab, gateway)
    her, other, late = scan(PatientName="Albers^Anna"), scan(), scan(PatientName="Albers^Bea")
    assert pacs.send([her, other]) == [0, 0]
    gateway.drain(received=2)
    assert pacs.send([other_pixels(her), other_pixels(other)]) == [0, 0]
    refused = gateway.drain(received=4)["refused"]

    cluster.dev("down")
    gateway.start(lab)
    assert pacs.send([late]) == [0]
    assert not gateway.files_with(b"Albers", late.PatientID.encode(), late.PixelData[5000:5064])
    assert not list(gateway.folder.rglob("*.bare"))
    kill(gateway.process)
    client = cluster.config.read_text()
    cluster.up()
    cluster.config.write_text(client)
    gateway.start(lab)
    assert gateway.drain()["refused"] == refused == 2

    receipt = lab.folder() / "receipt.txt"
    cluster.command("rm", "--erase", "--patient", her.PatientID, "--receipt", receipt)
    assert "gateway-1 says" not in receipt.read_text()
    assert gateway.status()["refused"] == 1
    assert stored_patients(cluster) == sorted([other.PatientID, late.PatientID])
    cluster.command("rm", "--erase", "--patient", other.PatientID, "--receipt", f"{receipt}2")
    assert gateway.status()["spool_bytes"] == 0


def test_a_gateway_that_enrols_anew_after_a_rotation_hands_over_its_objects(lab):
    cluster = lab.cluster("--masters", 1, "--slaves", 3)
    gateway = Gateway(cluster)
    pacs = Archive(lab, gateway)
    wait_for("the site's key", (gateway.folder / "spool/keys/site").exists)
    cluster.dev("down", "--kill", "mo-1")
    assert pacs.send([waiting := scan()]) == [0]
    kill(gateway.process)
    cluster.command("admin", "member", "revoke", "gateway-1", check=False)
    cluster.dev("up", "--restart", "mo-1")
    cluster.command("keys", "rotate", "image")

    successor = Gateway(cluster, "gateway-2")
    successor.folder.mkdir(mode=0o700)
    (gateway.folder / "spool").rename(successor.folder / "spool")
    successor.start(lab)
    assert successor.drain()["stored"] == 1
    assert stored_patients(cluster) == [waiting.PatientID]

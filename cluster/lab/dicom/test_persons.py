"""An erasure and an objection cover one whole person (docs/use/patients.md)."""

import pytest

from cluster.lab.dicom.objects import attributes, changed, encoded, patient, scan
from cluster.lab.dicom.sites import Sites
from cluster.lab.harness import noise_png, wait_for


@pytest.fixture(scope="module")
def site(module_lab):
    """These tests raise alarms, so they have a cluster of their own."""
    return Sites(module_lab, "--no-web")


def person(**values):
    """The attributes of a woman whose name and id nobody else has."""
    number = patient()["PatientID"]
    own = {"PatientID": number, "PatientName": f"{number}^Anna", "PatientBirthDate": "19580714"}
    return own | {"PatientSex": "F", "IssuerOfPatientID": "OWN"} | values


def store(site, one):
    return site.lines("file", "upload", *site.write([one]))[0]


def is_withheld(site, line):
    [file] = site.lines("file", "ls", line["file_id"], "--files")
    return file["withheld"]


def erase(site, *target, gone):
    site.cluster.command("rm", "--erase", *target)
    wait_for("the erasure", lambda: not any(site.get(line["file_id"]) for line in gone))


@pytest.mark.parametrize(
    ("common", "his"),
    [
        ({"PatientBirthDate": ""}, {"IssuerOfPatientID": "SEASIDE"}),
        ({"PatientID": "TRAUMA", "PatientBirthDate": "19000101"}, {}),
    ],
)
def test_an_erasure_leaves_a_stranger_with_the_same_id(site, common, his):
    her = person(**common)
    hers = store(site, scan(**her))
    him = scan(**her | his | {"PatientName": "Brandt^Bernd", "PatientSex": "M"})
    other = store(site, him)
    code, _, messages = site.run("rm", "--erase", "--patient", her["PatientID"])
    assert code == 65 and all(one["patient_id"][:12] in messages for one in (hers, other)), messages
    erase(site, hers["patient_id"], gone=[hers])
    assert site.get(other["file_id"]) == encoded(him)


@pytest.mark.short
@pytest.mark.parametrize("correction", [{"PatientID": "NEW"}, {"PatientBirthDate": "19580717"}])
def test_an_objection_and_an_erasure_cover_both_halves_of_a_corrected_patient(site, correction):
    her = person()
    earlier = store(site, scan(**her))
    store(site, wrong := scan(**her))
    corrected = store(site, changed(wrong, **correction))
    site.cluster.command("admin", "study", "withhold", corrected["patient_id"])
    assert is_withheld(site, earlier)
    erase(site, corrected["patient_id"], gone=[earlier, corrected])


def test_other_patient_ids_widen_an_objection_and_stop_an_erasure(site):
    her = person()
    earlier = store(site, scan(**her))
    link = attributes(PatientID=her["PatientID"], IssuerOfPatientID="OWN")
    later = store(site, scan(**person(OtherPatientIDsSequence=[link])))
    site.cluster.command("admin", "study", "withhold", later["patient_id"])
    assert is_withheld(site, earlier)
    code, _, messages = site.run("rm", "--erase", later["patient_id"])
    assert code == 65 and earlier["patient_id"][:12] in messages, messages
    assert all(site.get(line["file_id"]) for line in (earlier, later))


def test_a_slip_in_the_column_patient_erases_nobody_else(site, lab):
    her = person()
    hers = store(site, scan(**her))
    label = f"patient={her['PatientID']}"
    [photo] = site.lines("file", "upload", noise_png(lab.folder() / "a.png"), "--label", label)
    his = store(site, scan(**person(AccessionNumber="SLIP-1")))
    (table := lab.folder() / "t.csv").write_text(f"accession,patient\nSLIP-1,{her['PatientID']}\n")
    site.cluster.command("label", "--import", table, refusal="cannot be imported")
    site.cluster.command("label", "SLIP-1", label)
    site.cluster.command("rm", "--erase", "--patient", her["PatientID"], refusal="its label")
    erase(site, hers["patient_id"], gone=[hers, photo])
    assert site.get(his["file_id"])

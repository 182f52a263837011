"""Corrections are kept, other encodings are not, and old or removed copies do not return."""

import copy
import time

import pytest
from pydicom import uid

from cluster.lab.archive.test_audit import lose_all_but_the_slaves
from cluster.lab.dicom.objects import attributes, changed, decoded, encoded, picture, scan
from cluster.lab.dicom.sites import Archive, Sites
from cluster.lab.dicom.web import http, stow
from cluster.lab.harness import run, wait_for

PROCESSING_FAILURE = 0x0110
NO_SUCH_INSTANCE = 0x0112
# The options of DCMTK that encode a file in another way, without loss.
ENCODERS = [
    "dcmconv +ti",
    "dcmconv +tb",
    "dcmconv +td",
    "dcmconv +g -e",
    "dcmconv +ti +g -e",
    "dcmconv +p 64 16",
    "dcmconv +U8",
    "dcmcjpeg",
    "dcmcjpls",
    "dcmcrle",
]


@pytest.fixture(scope="module")
def own(module_lab):
    """Corrections and removals raise alarms, so these tests have a cluster of their own."""
    return Sites(module_lab)


def side(meaning):
    return [attributes(CodeValue="1", CodingSchemeDesignator="99LAB", CodeMeaning=meaning)]


def detailed(**values):
    """A slice with all that encoders treat differently."""
    one = scan(
        picture(128),
        SpecificCharacterSet="ISO_IR 100",
        PatientName="Müller^Jürgen",
        DerivationDescription="Reformatted",
        PixelSpacing=["0.50", "0.5"],
        SpiralPitchFactor=0.8,
        AnatomicRegionModifierSequence=side("Größer"),
        **values,
    )
    block = one.private_block(0x0019, "LAB", create=True)
    block.add_new(1, "LO", "Körper")
    block.add_new(2, "FD", [1.5, 1000.0])
    block.add_new(3, "SQ", side("private"))
    return one


def offer(own, *contents, options=()):
    """Returns the exit code, the line of each file, and the summary."""
    paths = own.write(contents)
    code, lines, _ = own.run("upload", *paths, *options)
    by_path = {line.get("path"): line for line in lines}
    return code, [by_path[str(path)] for path in paths], by_path[None]


def converted(own, one, *commands):
    [path] = own.write([one])
    for command in commands:
        program, *options = command.split()
        run(f"/usr/bin/{program}", *options, path, path.with_suffix(".new"))
        path.with_suffix(".new").replace(path)
    return path.read_bytes()


def encodings(own, one):
    implicit = copy.deepcopy(one)
    implicit.file_meta.TransferSyntaxUID = uid.ImplicitVRLittleEndian
    stripped = copy.deepcopy(one)
    stripped.remove_private_tags()
    retrieved = changed(one, RetrieveAETitle="PACS", InstanceAvailability="ONLINE", StudyID="")
    return [converted(own, one, command) for command in ENCODERS] + [
        converted(own, one, "dcmcjpeg", "dcmdjpeg", "dcmconv +U8", "dcmconv +ti"),
        *map(encoded, [implicit, stripped, retrieved, changed(one, PixelSpacing=[".5", "5e-1"])]),
    ]


def present(own, one):
    """The version that readers get, or None."""
    lines = own.run("ls", "--files", "--study", one.StudyInstanceUID)[1]
    files = [decoded(own.get(line["file_id"])) for line in lines if line["type"] == "file"]
    return next((file for file in files if file.SOPInstanceUID == one.SOPInstanceUID), None)


def test_another_encoding_is_stored_already_and_undoes_no_correction(own):
    [first] = own.upload([wrong := detailed(Laterality="L")])
    copies = encodings(own, wrong)
    code, lines, _ = offer(own, *copies)
    assert code == 0
    assert {(line["status"], line["file_id"]) for line in lines} == {("already_stored", first)}

    own.upload([changed(wrong, Laterality="R")])
    lossy = converted(own, wrong, "dcmcjpeg +eb +un")
    code, lines, summary = offer(own, *copies, lossy, scan())
    assert code == 1 and summary["stored"] == 1
    assert summary["dropped_by_reason"] == {"InstanceReplaced": len(copies) + 1}
    assert {line["reason"] for line in lines[:-1]} == {"InstanceReplaced"}
    assert present(own, wrong).Laterality == "R"


def test_each_correction_is_kept_and_undo_takes_it_back(own):
    corrections = [
        {"PixelSpacing": [0.7, 0.7]},
        {"ImagePositionPatient": [0, 0, 40]},
        {"SeriesDescription": "Knee right"},
        {"IssuerOfPatientID": "SEASIDE"},
        {"PatientWeight": 70},
        {"AnatomicRegionModifierSequence": side("Right")},
    ]
    wrong = [detailed(IssuerOfPatientID="OWN") for _ in corrections]
    right = [changed(one, **values) for one, values in zip(wrong, corrections, strict=True)]
    before = own.upload(wrong)
    code, lines, summary = offer(own, *right)
    assert code == 0
    assert [own.get(line["file_id"]) for line in lines] == [*map(encoded, right)]
    own.cluster.command("undo", summary["command_id"], "--yes")
    wait_for("the former versions", lambda: own.get(before[-1]))
    assert [*map(own.get, before)] == [*map(encoded, wrong)]
    assert offer(own, *right)[2]["stored"] == len(right)
    assert offer(own, wrong[0], options=["--bring-back"])[2]["stored"] == 1


@pytest.mark.parametrize("encoder", ["dcmcjpeg +eb +un", "dcmcjpeg +ee +un", "dcmcjpls +en +un"])
def test_a_lossy_copy_is_accepted_only_of_the_stored_picture(own, encoder):
    [first] = own.upload([original := detailed(WindowCenter=1000, WindowWidth=2000)])
    other = changed(original, PixelData=picture(128).tobytes())
    marked = changed(other, LossyImageCompression="01")
    _, lines, _ = offer(
        own, converted(own, original, encoder), converted(own, other, encoder), marked
    )
    assert (lines[0]["status"], lines[0]["file_id"]) == ("already_stored", first)
    assert [line["reason"] for line in lines[1:]] == ["InstanceConflict"] * 2
    assert own.get(first) == encoded(original)


def test_each_door_drops_a_replaced_version_and_says_so(own, lab):
    [old] = own.upload([wrong := scan(Laterality="L")])
    own.upload([right := changed(wrong, Laterality="R")])
    assert stow(own.home, [encoded(wrong)]) == 0
    root, token = own.home
    with http(root.replace("/dicomweb", "/api"), token) as client:
        answer = client.post("files", params={"name": "a.dcm"}, content=encoded(wrong))
    [file] = answer.json()["files"]
    assert (answer.status_code, file["outcome"]) == (422, "dropped")
    assert (file["reason"], file["id"]) == ("InstanceReplaced", "")
    with pytest.warns(UserWarning, match="left out"):
        table = own.python.upload(own.write([wrong]))
    assert table.attrs["dropped"] == {"InstanceReplaced": 1}

    archive = Archive(lab, own.gateway)
    assert archive.send([wrong]) == [0]
    assert own.gateway.drain(received=1)["dropped_by_reason"] == {"InstanceReplaced": 1}
    assert archive.commitment(wrong) == PROCESSING_FAILURE
    assert archive.send([right]) == [0] and archive.commitment(right) == 0
    assert present(own, wrong).Laterality == "R"
    dropped = [line for line in own.lines("entry", "admin", "audit") if line["action"] == "dropped"]
    # The gateway writes its own file header, so its file has another id.
    assert [line["file_ids"] == [old] for line in dropped[-4:]] == [True, True, True, False]
    assert "InstanceReplaced; sent by PACS" in dropped[-1]["detail"]


def test_tombstones_outlast_the_removed_copies(lab):
    brief = Sites(lab, mcs="undo_days = 0\n")
    brief.upload([wrong := detailed(Laterality="L"), removed := scan()])
    brief.upload([changed(wrong, Laterality="R")])
    brief.cluster.command("rm", removed.StudyInstanceUID)
    wait_for(
        "the expiry",
        lambda: not any("file_id" in line for line in brief.run("ls", "--removed", "--files")[1]),
    )
    assert offer(brief, converted(brief, wrong, "dcmcjpls"))[1][0]["reason"] == "InstanceReplaced"
    archive = Archive(lab, brief.gateway)
    archive.send([removed])
    assert archive.commitment(removed) == NO_SUCH_INSTANCE
    assert offer(brief, removed)[2]["stored"] == 1


def test_a_restore_to_an_earlier_time_takes_a_correction_and_a_removal_back(lab):
    past = Sites(lab)
    past.upload([wrong := scan(Laterality="L"), removed := scan()])
    moment = int(time.time() * 1000)
    past.upload([right := changed(wrong, Laterality="R")])
    past.cluster.command("rm", removed.StudyInstanceUID)
    lose_all_but_the_slaves(past.cluster, "--before", moment)
    assert present(past, wrong).Laterality == "L"
    late = changed(removed, SOPInstanceUID=uid.generate_uid())
    assert Archive(lab, past.gateway).send([right, late]) == [0, 0]
    assert past.gateway.drain(received=2)["stored"] == 2

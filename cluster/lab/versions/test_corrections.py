"""The upgrade repairs what corrections have lost or misplaced under format 2."""

from pathlib import Path
from typing import Any

import pydicom
import pytest
from pydicom import uid

from cluster.lab.dicom.objects import changed, encoded, scan
from cluster.lab.harness import PROGRAMS, DevCluster, Lab, wait_for

ANNA = {"PatientName": "Albers^Anna", "PatientID": "471100", "PatientBirthDate": "19580714"}
BERND = {"PatientName": "Brandt^Bernd", "PatientID": "502000", "PatientBirthDate": "19911120"}
RESULT = (
    "MSH|^~\\&|RIS|H|X|H|20260301||ORU^R01|1|P|2.5\r"
    "PID|1||471100||Albers^Anna||19580714\r"
    f"OBR|1||A1|CT|||20260301{'|' * 15}20260301|||F\r"
    "OBX|1|TX|18748-4^Report^LN||Chronic hepatitis.||||||F\r"
)


@pytest.mark.timeout(3600)
def test_a_lost_block_returns_and_a_stranger_loses_the_report(lab: Lab, released: Path) -> None:
    options = ("--slaves", 3, "--masters", 1, "--no-web", "--no-synthetic")
    cluster = lab.enter_context(DevCluster(released, lab.folder(), *options))

    def upload(one: pydicom.Dataset) -> Any:
        (path := lab.folder() / "one.dcm").write_bytes(encoded(one))
        return cluster.command("upload", path)[0]

    def leaves(line: Any) -> bool:
        copy = lab.root / "copy"
        words = ("get", line["file_id"], "-o", copy, "--force")
        code, _, messages = cluster.attempt(*words, config=researcher)
        assert code in (0, 66), messages
        return bool(code == 0)

    def has_report(person: dict[str, str]) -> bool:
        lines = cluster.command("ls", "--patient", person["PatientID"], "--text", "hepatitis")
        return any(line["type"] == "series" for line in lines)

    researcher = cluster.admit("rita", "researcher")
    blocked, misfiled = scan(), scan(**ANNA, AccessionNumber="A1")
    harmless = upload(scan(**ANNA))
    upload(scan(**BERND))
    first = upload(blocked)
    wait_for("the check of the pixels", lambda: leaves(first))
    cluster.command("admin", "review", first["file_id"], "--block")
    wait_for("the block", lambda: not leaves(first))
    corrected = upload(changed(blocked, SeriesInstanceUID=uid.generate_uid()))
    wait_for("the loss of the block", lambda: leaves(corrected))

    study = upload(misfiled)["study_id"]
    (result := lab.folder() / "result.hl7").write_text(RESULT, newline="")
    cluster.command("label", "--import", result)
    upload(changed(misfiled, **BERND, AccessionNumber="A2"))
    assert has_report(BERND)

    cluster.dev("down")
    cluster.programs = PROGRAMS
    cluster.up()
    wait_for("the upgrade", lambda: cluster.attempt("admin", "upgrade")[0] == 0)
    wait_for(
        "the return of the block",
        lambda: cluster.command("admin", "review", corrected["file_id"]),
        until=lambda lines: any(line.get("state") == "blocked" for line in lines),
    )
    wait_for("the harmless scan", lambda: leaves(harmless))
    wait_for("the report's removal", lambda: not has_report(BERND))
    [doubt] = [line for line in cluster.command("patient", "show") if "waiting" in line]
    assert (doubt["study_id"], doubt["reason"]) == (study, "statements")
    assert "hepatitis" in doubt["waiting"][0]
    assert not leaves(corrected)

"""The reports and diagnoses that the first release has stored are right after an upgrade."""

import pytest
from pydicom import uid

from cluster.lab.dicom.objects import attributes, changed, document, encoded, scan
from cluster.lab.dicom.test_reports import LONG, pdf
from cluster.lab.harness import PROGRAMS, DevCluster, wait_for


def report(text, **values):
    content = [attributes(ValueType="TEXT", TextValue=text)]
    return document(uid.BasicTextSRStorage, ContentSequence=content, **values)


@pytest.mark.timeout(2 * 3600)
def test_cut_reports_are_read_again_and_overruled_ones_stop_counting(lab, first_release):
    options = ("--masters", 1, "--slaves", 3)
    cluster = lab.enter_context(DevCluster(first_release, lab.folder(), *options))

    def upload(content, *words):
        path = lab.folder() / "one.dcm"
        path.write_bytes(encoded(content))
        return cluster.attempt("upload", path, *words)

    def count(*filters):
        return sum(line["type"] == "series" for line in cluster.command("ls", *filters))

    first = report("Large sarcoma.")
    instance = attributes(ReferencedSOPInstanceUID=first.SOPInstanceUID)
    study = attributes(ReferencedSeriesSequence=[attributes(ReferencedSOPSequence=[instance])])
    amended = changed(
        report("Abscess.", PredecessorDocumentsSequence=[study]),
        PatientID=first.PatientID,
        StudyInstanceUID=first.StudyInstanceUID,
    )
    pages = pdf([LONG[:200]] * 70 + ["Large effusion."])
    for content in [
        first,
        amended,
        report(f"{LONG}Large pneumothorax."),
        document(uid.EncapsulatedPDFStorage, EncapsulatedDocument=pages),
    ]:
        assert upload(content)[0] == 0
    stated = ["diagnosis=C49", "diagnosis_source=report", "diagnosis_date=2026-03-01"]
    upload(scan(AccessionNumber="A1"), *(word for one in stated for word in ("--label", one)))
    later = ["diagnosis=L02", "diagnosis_source=pathology", "diagnosis_date=2026-04-01"]
    cluster.command("label", "A1", *later)
    assert (count("--text", "pneumothorax"), count("--label", "diagnosis=C49")) == (0, 1)

    cluster.dev("down")
    cluster.programs = PROGRAMS
    cluster.up()
    assert (count("--label", "diagnosis=C49"), count("--label", "diagnosis=L02")) == (0, 1)
    # The cut texts prove no absence.
    assert count("--text", "no pneumothorax") == 2
    cluster.command("label", "A1", "report=One.", refusal="sfmedir admin upgrade")

    wait_for("the upgrade", lambda: cluster.attempt("admin", "upgrade")[0] == 0)
    assert upload(report(f"{LONG}Large hernia."))[0] == 0
    wait_for(
        "the reports that were read again",
        lambda: (
            [count("--text", word) for word in ("pneumothorax", "effusion", "hernia", "sarcoma")]
            == [1, 1, 1, 0]
        ),
    )
    assert count("--text", "no pneumothorax") == 4
    assert upload(report(LONG))[0] == 0

"""Reports arrive whole at every door, and survive a restart and a move of the site."""

import csv

import pandas as pd
import pytest
from pydicom import uid

from cluster.lab.dicom.objects import attributes, document, scan
from cluster.lab.dicom.sites import Sites

LONG = "".join(f"Segment {number} is of normal size and shape. " for number in range(2000))


def result(accession, text, name="GDT", status="F", day=1):
    order = ["OBR", "1", "", accession, *[""] * 18, f"2026030{day}", "", "RAD", status]
    header = "MSH|^~\\&|RIS|H|X|H|20260301||ORU^R01|1|P|2.5"
    return "\r".join([header, "|".join(order), f"OBX|1|TX|{name}||{text}", ""]).encode()


def pdf(pages):
    """A PDF with one line on each page."""
    objects = [b"<</Type/Catalog/Pages 2 0 R>>", b"", b"<</Subtype/Type1/BaseFont/Helvetica>>"]
    for line in pages:
        content = b"BT /F1 4 Tf 5 700 Td (%s) Tj ET" % line.encode()
        objects.append(b"<</Length %d>>stream\n%s\nendstream" % (len(content), content))
        objects.append(
            b"<</Type/Page/Parent 2 0 R/MediaBox[0 0 595 842]/Contents %d 0 R"
            b"/Resources<</Font<</F1 3 0 R>>>>>>" % len(objects)
        )
    kids = b" ".join(b"%d 0 R" % (5 + 2 * number) for number in range(len(pages)))
    objects[1] = b"<</Type/Pages/Kids[%s]/Count %d>>" % (kids, len(pages))
    body = b"".join(b"%d 0 obj\n%s\nendobj\n" % (n + 1, one) for n, one in enumerate(objects))
    return b"%PDF-1.4\n" + body + b"trailer\n<</Root 1 0 R/Size %d>>\n%%%%EOF\n" % len(objects)


def found(sites, words):
    return len(sites.lines("series", "ls", "--text", words))


@pytest.mark.short
def test_long_reports_are_found_by_their_end_at_every_door(sites):
    by_hand, by_python, _ = sites.upload([scan(), scan(), scan(AccessionNumber="LONG-1")])
    sites.cluster.command("label", by_hand, f"report={LONG}Aardvark.")
    sites.python.label(pd.DataFrame({"id": [by_python], "report": [f"{LONG}Baboon."]}))
    [path] = sites.write({"long.hl7": result("LONG-1", f"{LONG}Caribou.")})
    sites.cluster.command("label", "--import", path)
    text = attributes(ValueType="TEXT", TextValue=f"{LONG}Dingo.")
    pages = pdf([LONG[:200]] * 70 + ["Echidna."])
    sites.upload(
        [
            document(uid.BasicTextSRStorage, ContentSequence=[text]),
            document(uid.EncapsulatedPDFStorage, EncapsulatedDocument=pages),
        ]
    )
    for word in ["aardvark", "baboon", "caribou", "dingo", "echidna"]:
        assert found(sites, word) == 1, word
    assert sites.api("GET", f"cases/{by_hand}")["case"]["report"] == f"{LONG}Aardvark."


def test_reports_and_their_versions_survive_a_restart_and_a_move(lab):
    old, new = Sites(lab), Sites(lab)
    old.upload([scan(AccessionNumber="A1")])
    first, addendum, correction = old.write(
        {
            "1.hl7": result("A1", f"{LONG}Meniscus."),
            "2.hl7": result("A1", "Cyst.", name="1&ADT", day=2),
            "3.hl7": result("A1", "The tendon is torn.", status="C", day=3),
        }
    )
    old.cluster.command("label", "--import", first, addendum)
    assert found(old, "meniscus, cyst") == 1
    old.cluster.dev("up", "--restart", "mu-1")
    assert found(old, "meniscus, cyst") == 1
    folder = lab.folder() / "site"
    old.cluster.command("export", folder, "--all")
    with (folder / "labels.csv").open(encoding="utf-8-sig", newline="") as table:
        reports = [row["value"] for row in csv.DictReader(table) if row["key"] == "report"]
    assert reports == [f"{LONG}Meniscus.", "Cyst."]
    new.cluster.command("import", folder)
    assert found(new, "meniscus, cyst") == 1
    new.cluster.command("label", "--import", correction, first)
    assert found(new, "tendon, cyst, no meniscus") == 1

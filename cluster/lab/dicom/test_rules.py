"""What gateway and owner must conclude (docs/operate/corrections.md)."""

import numpy as np
import pytest
from pydicom import uid
from pydicom.encaps import encapsulate, generate_frames
from pynetdicom import build_context

from cluster.lab.dicom.objects import attributes, changed, document, encoded, patient, picture, scan
from cluster.lab.dicom.sites import Archive
from cluster.lab.harness import HOST, wait_for

PLAIN = [uid.ExplicitVRLittleEndian, uid.ImplicitVRLittleEndian]
LOSSLESS = [*PLAIN, uid.DeflatedExplicitVRLittleEndian, uid.ExplicitVRBigEndian,
            uid.JPEGLSLossless, uid.RLELossless]


@pytest.fixture
def archive(lab, sites):
    return Archive(lab, sites.gateway)


def _files(sites, one):
    return sites.run("ls", "--patient", one.PatientID)[1][-1]["files"]


@pytest.mark.short
def test_only_whole_objects_get_a_commitment(sites, archive):
    whole = scan()
    packed = scan(syntax=uid.JPEGLSLossless)
    frame = next(generate_frames(packed.PixelData))
    half, bare = changed(whole, PixelData=whole.PixelData[:4096]), scan()
    del bare.PixelData
    frames = scan(np.stack([picture(), picture()]), NumberOfFrames=3)
    for damaged in [
        half, bare, frames, changed(packed, PixelData=encapsulate([frame[:len(frame) // 2]])),
        document(uid.EncapsulatedPDFStorage),
    ]:
        before = len(sites.gateway.drain()["problems"])
        archive.send([damaged])
        assert len(sites.gateway.drain()["problems"]) == before + 1, damaged
        assert archive.commitment(damaged) == 0x0110, damaged
    archive.send([whole, packed, half])
    assert len(sites.gateway.drain()["problems"]) == 3
    assert [archive.commitment(one) for one in (whole, packed)] == [0, 0]
    assert archive.commitment(changed(whole, SOPClassUID=uid.MRImageStorage)) == 0x0119
    uploaded = scan()
    assert sites.run("upload", *sites.write([encoded(uploaded)[:-100]]))[0] == 1
    assert archive.commitment(uploaded) == 0x0110


@pytest.mark.short
def test_a_conflict_of_instance_uids_keeps_the_first_object(sites, archive):
    first = scan()
    same = {"SOPInstanceUID": first.SOPInstanceUID, "PatientID": first.PatientID}
    study = same | {"StudyInstanceUID": first.StudyInstanceUID}
    series = study | {"SeriesInstanceUID": first.SeriesInstanceUID}
    others = [scan(**same), scan(**study), scan(**series),
              scan(**series, InstanceNumber=2, LossyImageCompression="01")]
    assert archive.send([first, *others]) == [0] * 5
    assert sites.gateway.drain()["refused"] == 4 and archive.commitment(first) == 0x0110
    [stored] = sites.lines("file", "ls", "--files", "--patient", first.PatientID)
    assert sites.get(stored["file_id"]).endswith(first.PixelData)


def test_a_patient_is_the_same_in_every_character_set(sites):
    for name, sets in {
        "АБ-1234": ["ISO_IR 144", ["", "ISO 2022 IR 144"], "GB18030"], "ΩΔ-77": ["ISO_IR 126"],
        "山田-1": [["", "ISO 2022 IR 87"], "GB18030", "GBK"], "김-9": [["", "ISO 2022 IR 149"]],
        "Łódź-3": ["ISO_IR 101"], "ﾔﾏﾀﾞ": ["ISO_IR 13"],
    }.items():
        objects = [scan(SpecificCharacterSet=one, PatientID=name) for one in [*sets, "ISO_IR 192"]]
        study = {"StudyInstanceUID": objects[0].StudyInstanceUID}
        objects[0].IssuerOfPatientID = "ADDED"
        ids = sites.share(objects)
        pseudonyms = {line["patient"]
                      for line in sites.lines("series", "ls", *ids, config=sites.north)}
        assert len(pseudonyms) == 1 and name not in pseudonyms, pseudonyms
        assert {line["patient"] for line in sites.lines("series", "ls", *ids)} == {name}
        ids += sites.share([scan(PatientID="", **study)])
        assert "SeveralPatients" in str(sites.run("upload", *sites.write([scan(**study)])))
        sites.cluster.command("admin", "study", "withhold", "--patient", f"{name} ")
        ids += sites.share([scan(PatientID="", **study)])
        assert not any(sites.get(image, sites.north) for image in ids), name


def test_a_placeholder_as_id_joins_no_patients(sites):
    for text in "ANONYMOUS", "000000", "n/a", "TEACHING":
        label = f"set={len(text)}"
        births = [f"19{40 + number}0102" if text == "TEACHING" else "" for number in range(4)]
        sites.upload([scan(PatientID=text, PatientBirthDate=day) for day in births],
                     "--label", label)
        [query] = sites.write([scan()])
        assert len(sites.lines("result", "query", query, "--label", label)) >= 4, text
    code, lines, _ = sites.run("rm", "--patient", "ANONYMOUS")
    assert code and "placeholder" in str(lines)


@pytest.mark.short
def test_a_lossy_or_unknown_syntax_is_the_last_choice(archive):
    for first in uid.JPEG2000, uid.JPEGExtended12Bit, uid.MPEG2MPML, "1.2.840.113619.5.2":
        for offered, chosen in ([first, *PLAIN], PLAIN[0]), ([first], first):
            association = archive.associate([(uid.CTImageStorage, offered)])
            assert association.accepted_contexts[0].transfer_syntax == [chosen]
            association.release()
    association = archive.associate([(uid.CTImageStorage, [uid.JPEGLSLossless, *PLAIN])])
    assert association.accepted_contexts[0].transfer_syntax == [uid.JPEGLSLossless]
    association.release()


def test_an_idle_association_is_released(lab, sites):
    archive = Archive(lab, sites.gateway, "timeout_seconds = 2")
    association = archive.associate([(uid.CTImageStorage, PLAIN)])
    wait_for("the end of an idle association", lambda: not association.is_established)
    assert association.is_released


def _send_verified(lab, sites, originals, accepted, change):
    """Returns exit code and output for each original. The PACS changes what it returns."""
    def move(event):
        copy = change(changed(archive.received[-1]))
        yield HOST, sites.gateway.port, {
            "contexts": [build_context(copy.SOPClassUID, copy.file_meta.TransferSyntaxUID)]}
        yield 1
        yield 0xFF00, copy

    archive = Archive(lab, sites.gateway, syntaxes=accepted, C_MOVE=move)
    sites.upload(originals)
    results = [sites.run("admin", "study", "send", one.StudyInstanceUID, "--to", "PACS")
               for one in originals]
    return [(code, str(lines)) for code, lines, _ in results]


def _transcode(copy):
    if copy.file_meta.TransferSyntaxUID.is_compressed:
        copy.decompress(generate_instance_uid=False)
    return changed(copy, IssuerOfPatientID="PACS", InstanceAvailability="ONLINE")


@pytest.mark.parametrize(
    "accepted, change", [(LOSSLESS, changed), (PLAIN[1:], changed), (LOSSLESS, _transcode)],
    ids=["unchanged", "implicit only", "transcoded"])
def test_a_send_is_verified_in_any_lossless_syntax(lab, sites, accepted, change):
    results = _send_verified(lab, sites, [scan(syntax=kind) for kind in LOSSLESS], accepted, change)
    assert [code for code, _ in results] == [0] * len(LOSSLESS), results


@pytest.mark.parametrize("values, text", [
    ({"PatientName": "Other"}, "(0010,0010)"),
    ({"PixelData": picture().tobytes()}, "the pixels differ"),
], ids=["name", "pixels"])
def test_a_verified_send_names_what_the_archive_has_changed(lab, sites, values, text):
    [(code, output)] = _send_verified(
        lab, sites, [scan()], LOSSLESS, lambda copy: changed(copy, **values))
    assert code and text in output and "delete" not in output, output


def _limited_archive(lab, sites, objects, limit, ending):
    keys = {"STUDY": "StudyInstanceUID", "SERIES": "SeriesInstanceUID", "IMAGE": "SOPInstanceUID"}

    def matching(query):
        first, _, last = str(query.get("StudyTime", "")).partition("-")
        return [one for one in objects if first <= one.StudyTime <= (last or "9") and all(
            not query.get(key) or one.get(key) in query.get(key) for key in keys.values())]

    def find(event):
        query = event.identifier
        level = keys[query.QueryRetrieveLevel]
        found = list({one.get(level): one for one in matching(query)}.values())
        for one in found[:limit]:
            values = {key.keyword: one.get(key.keyword, key.value) for key in query}
            yield 0xFF00, attributes(**values)
        yield ending if len(found) > limit else 0, None

    def move(event):
        yield HOST, sites.gateway.port, {"contexts": [build_context(uid.CTImageStorage, PLAIN[0])]}
        yield len(matching(event.identifier))
        yield from ((0xFF00, one) for one in matching(event.identifier))

    Archive(lab, sites.gateway, C_FIND=find, C_MOVE=move)
    # This archive matches no text, so no search could rule out studies without a date.
    code = sites.run("admin", "pacs", "sync", "--since", "2026-03-01", "--until", "2026-03-01",
                     "--without-undated")[0]
    sites.gateway.drain()
    return code, _files(sites, objects[0])


@pytest.mark.parametrize("ending", [0xA700, 0], ids=["reported", "silent"])
def test_sync_gets_everything_despite_a_limit_of_results(lab, sites, ending):
    series = patient() | {"StudyTime": "070000"}
    one = {"PatientID": series["PatientID"]}
    objects = [scan(picture(16), **one, StudyTime=f"{8 + n // 2:02}{n % 2 * 30:02}00")
               for n in range(15)]
    objects += [scan(picture(16), **series, InstanceNumber=n) for n in range(13)]
    assert _limited_archive(lab, sites, objects, 10, ending) == (0, 28)


@pytest.mark.parametrize("ending", [0xA700, 0], ids=["reported", "silent"])
def test_sync_fails_if_no_query_stays_below_the_limit(lab, sites, ending):
    one = {"PatientID": patient()["PatientID"], "StudyTime": "000000"}
    objects = [scan(picture(16), **one) for _ in range(12)]
    assert _limited_archive(lab, sites, objects, 10, ending) == (1, 10)


def test_a_query_for_similar_cases_uses_the_main_series_of_a_study(sites, archive):
    study = patient()
    sites.upload([scan() for _ in range(3)])

    def answers(objects, pause=0):
        archive.received.clear()
        archive.send(objects, "SIMILAR", pause)
        assert not sites.gateway.drain()["problems"]
        return [answer.SeriesInstanceUID for answer in archive.received]

    def series(count, **values):
        values |= study | {"SeriesInstanceUID": uid.generate_uid()}
        return [scan(InstanceNumber=number + 1, **values) for number in range(count)]

    volume = scan(np.stack([picture()] * 9), **study, SOPClassUID=uid.EnhancedCTImageStorage)
    scouts, slices = series(12, ImageType=["ORIGINAL", "PRIMARY", "LOCALIZER"]), series(3)
    screens = series(12, SeriesDescription="Screen Save")
    assert answers(scouts + screens + slices + [volume]) == answers([volume]) != answers(slices)
    assert answers(slices, pause=3) == answers(slices[1:2])
    assert answers(series(5, PixelData=b"cut off.") + slices) == answers(slices)


def _result(accession, time, status, *observations):
    order = ["OBR", "1", "", accession] + [""] * 18 + [time, "", "SP", status]
    segments = [f"MSH|^~\\&|LIS|H|X|H|{time}||ORU^R01|1|P|2.5", "|".join(order)]
    return "\r".join(segments + [f"OBX|1|{kind}|dx||{value}||||||{state}"
                                 for kind, value, state in observations]) + "\r"


@pytest.mark.short
def test_the_latest_final_hl7_result_sets_the_diagnosis(sites):
    [image] = sites.upload([scan(AccessionNumber="A1")])

    def labels(*messages):
        [path] = sites.write({"results.hl7": "".join(messages).encode()})
        [summary] = sites.lines("summary", "label", "--import", path)
        assert sum(n for n in summary.values() if isinstance(n, int)) == len(messages)
        return sites.lines("series", "ls", image)[0]["labels"]

    cancer = _result("A1", "202603050900", "F", ("CE", "C64^Kidney cancer^I10", "F"))
    wrong = _result("A1", "202603051100", "C", ("CE", "C64^Kidney cancer^I10", "W"))
    assert "C64" in str(labels(cancer, _result("A1", "20260306", "P", ("TX", "Pending", "P"))))
    for messages in [wrong], [cancer]:
        found = str(labels(*messages))
        assert "C64" not in found and "cancer" not in found, found
    assert "D30" in str(labels(_result("A1", "20260309", "F", ("CE", "D30^Adenoma^I10", "F"))))
    found = str(labels(_result("A1", "20260310", "C", ("TX", "No tumour.", "C"))))
    assert "D30" not in found, found


def _pdf():
    """Its font has an encoding of its own, like those of word processors."""
    content = b"BT /F1 12 Tf 50 700 Td <010203040506> Tj ET"
    objects = [
        b"<</Type/Catalog/Pages 2 0 R>>", b"<</Type/Pages/Kids[3 0 R]/Count 1>>",
        b"<</Type/Page/Parent 2 0 R/MediaBox[0 0 595 842]/Contents 4 0 R"
        b"/Resources<</Font<</F1 5 0 R>>>>>>",
        b"<</Length %d>>stream\n%s\nendstream" % (len(content), content),
        b"<</Type/Font/Subtype/Type1/BaseFont/Helvetica"
        b"/Encoding<</Differences[1/L/adieresis/s/i/o/n]>>>>"]
    body = b"".join(b"%d 0 obj\n%s\nendobj\n" % (n + 1, one) for n, one in enumerate(objects))
    return b"%PDF-1.4\n" + body + b"trailer\n<</Root 1 0 R/Size 6>>\n%%EOF\n"


@pytest.mark.short
def test_the_text_of_a_pdf_is_found_and_the_dump_of_a_viewer_is_not(sites):
    dump = attributes(ValueType="TEXT", TextValue='{"tool": "Length", "handles": [1, 2]}')
    ids = sites.upload([
        document(uid.EncapsulatedPDFStorage, EncapsulatedDocument=_pdf()),
        document(uid.ComprehensiveSRStorage, ContentSequence=[dump])])
    found = [line["central_file_id"]
             for line in sites.lines("series", "ls", "--text", "Läsion")]
    assert found == ids[:1], found
    assert not sites.lines("series", "ls", "--text", "handles")

"""DICOMweb, with dicomweb-client and with plain HTTP (docs/reference/conformance.md)."""

import io
import zipfile
from xml.etree import ElementTree

import numpy as np
import pydicom
import pytest
from PIL import Image
from pydicom import encaps, uid

from cluster.lab.dicom.objects import changed, decoded, encoded, patient, picture, scan
from cluster.lab.dicom.web import http, library, path, real_files, uids

OBJECTS = 'multipart/related; type="application/dicom"'
# The metadata describe UTF-8 and decompressed frames.
RESTATED = ("SpecificCharacterSet", "PhotometricInterpretation", "PlanarConfiguration")


def _samples(metadata, frame):
    """The pixels of an uncompressed frame, for a client that knows only the metadata."""
    made = changed(metadata.group_dataset(0x0028), PixelData=bytes(frame), NumberOfFrames=1)
    made.file_meta = pydicom.FileMetaDataset()
    made.file_meta.TransferSyntaxUID = uid.ExplicitVRLittleEndian
    return made.pixel_array


def _compare_metadata(one, found):
    for element in one:
        is_bulk = element.VR in ("OB", "OW", "UN", "OB or OW", "OF", "OD", "US or OW")
        if not element.tag.element or element.tag >= 0x7FE00000 or element.keyword in RESTATED:
            continue
        other = found[element.tag]
        if element.VR == "SQ" and other.VR == "SQ":
            assert len(element.value) == len(other.value), element.tag
            for items in zip(element.value, other.value):
                _compare_metadata(*items)
        elif not is_bulk and other.VR != "UN" and not element.is_private:
            values = [[str(value).strip() if isinstance(value, str) else value
                       for value in (each.value if each.VM > 1 else [each.value][:each.VM])]
                      for each in (element, other)]
            assert values[0] == values[1], (element, other)


def _round_trip(sites, files):
    """Returns the number of frames, and the largest difference of a lossy sample."""
    client, objects, frames, largest = library(*sites.home), [decoded(file) for file in files], 0, 0
    answer = client.store_instances(objects)
    assert len(answer.ReferencedSOPSequence) == len(objects), answer
    for one in objects:
        study, series, instance = uids(one)
        assert len(client.search_for_studies(search_filters={"StudyInstanceUID": study})) == 1
        assert len(client.search_for_series(
            study, search_filters={"SeriesInstanceUID": series})) == 1
        assert len(client.search_for_instances(
            study, series, search_filters={"SOPInstanceUID": instance})) == 1
        # The client has encoded the object anew, so the same steps must give the same bytes.
        sent, back = io.BytesIO(), io.BytesIO()
        pydicom.dcmwrite(sent, one)
        pydicom.dcmwrite(back, client.retrieve_instance(*uids(one)))
        assert sent.getvalue() == back.getvalue(), instance
        metadata = pydicom.Dataset.from_json(
            client.retrieve_instance_metadata(*uids(one)),
            lambda link: bytes(*client.retrieve_bulkdata(link)))
        _compare_metadata(one, metadata)
        if "PixelData" not in one:
            continue
        count = int(one.get("NumberOfFrames") or 1)
        expected = one.pixel_array if count > 1 else [one.pixel_array]
        got = client.retrieve_instance_frames(
            *uids(one), list(range(1, count + 1)), media_types=("application/octet-stream",))
        assert metadata.PixelData.startswith(b"".join(got)) or one.BitsAllocated == 1
        [plain] = client.retrieve_series(study, series, media_types=(
            ("application/dicom", uid.ExplicitVRLittleEndian),))[:1]
        assert plain.file_meta.TransferSyntaxUID == uid.ExplicitVRLittleEndian
        if plain.SOPInstanceUID == instance:
            assert np.abs(plain.pixel_array.astype(int) - one.pixel_array).max() <= 3, instance
        for frame, wanted in zip(got, expected, strict=True):
            difference = np.abs(_samples(metadata, frame).astype(int) - wanted).max()
            # ITU-T T.81 lets decoders round differently.
            is_lossy = one.file_meta.TransferSyntaxUID in uid.JPEGTransferSyntaxes[:2]
            assert difference <= 3 * is_lossy
            frames, largest = frames + 1, max(largest, difference)
    return frames, largest


@pytest.mark.short
def test_synthetic_objects_come_back_with_equal_bytes_and_frames(sites):
    kinds = [uid.ImplicitVRLittleEndian, uid.ExplicitVRBigEndian, uid.RLELossless,
             uid.DeflatedExplicitVRLittleEndian, uid.JPEGLSLossless, uid.JPEG2000Lossless]
    objects = [scan(np.stack([picture(), picture()]), syntax=kind) for kind in kinds]
    series = patient()
    objects += [scan(**series, InstanceNumber=number) for number in range(10)]
    objects.append(scan(np.stack([picture(512)] * 8)))
    for space, kind in [("YBR_FULL", uid.RLELossless), ("RGB", uid.JPEG2000Lossless)]:
        objects.append(one := scan())
        one.set_pixel_data(np.dstack([picture() >> 4 for _ in "rgb"]).astype("u1"), space, 8)
        one.compress(kind)
    objects[-2].PlanarConfiguration = 1
    _round_trip(sites, [encoded(one) for one in objects])


@pytest.mark.short
def test_a_file_in_the_default_syntax_is_not_converted_and_a_series_has_a_length(sites):
    same = patient()
    objects = [scan(syntax=kind, **same) for kind in (uid.ImplicitVRLittleEndian, uid.RLELossless)]
    root, token = sites.home
    api = http(root.replace("/dicomweb", "/api"), token)
    plain, packed = (api.get(f"files/{file}?uncompressed=true").raise_for_status().content
                     for file in sites.upload(objects))
    assert plain == encoded(objects[0])
    assert decoded(packed).file_meta.TransferSyntaxUID == uid.ExplicitVRLittleEndian
    answer = http(root, token).get(
        f"studies/{same['StudyInstanceUID']}", headers={"Accept": f"{OBJECTS}; transfer-syntax=*"})
    assert int(answer.headers["Content-Length"]) == len(answer.content)
    assert answer.content.endswith(b"--\r\n")
    assert all(encoded(one) in answer.content for one in objects)


@pytest.mark.timeout(3600)
def test_real_objects_come_back_with_equal_bytes_and_frames(sites, data):
    files = [file.read_bytes() for file in real_files(data)]
    frames, largest = _round_trip(sites, files)
    objects = [decoded(file) for file in files]
    counts = [len({uids(one)[level] for one in objects}) for level in range(3)]
    print("  {} studies, {} series and {} instances found and identical;".format(*counts),
          f"{frames} frames equal to pydicom's, those of lossy JPEG within {largest}")


@pytest.mark.short
def test_a_search_matches_wildcards_and_ranges_in_pages(sites):
    client, people = library(*sites.home), ["Müller^Jörg", "Muller^Anna", "Иванов^Пётр"]
    objects = [scan(SpecificCharacterSet="ISO_IR 192", PatientName=name, KVP=100 + n,
                    StudyDate=f"2019010{n + 1}", StudyTime=f"1{n}30", Modality=["CT", "MR"][n % 2])
               for n, name in enumerate(people)]
    second = changed(objects[0], SeriesInstanceUID="1.2.3", SOPInstanceUID="1.2.4", Modality="PT")
    client.store_instances(objects + [second])

    def names(find=client.search_for_studies, **filters):
        options = {key: filters.pop(key) for key in ("limit", "offset") if key in filters}
        found = find(search_filters={"StudyDate": "20190101-20190131"} | filters, **options)
        return [people.index(one["00100010"]["Value"][0]["Alphabetic"]) for one in found]

    assert names() == [2, 1, 0] and names(limit=1, offset=1) == [1] and names(offset=3) == []
    assert names(PatientName="M?ller*") == [1, 0] and names(PatientName="*иванов*") == [2]
    assert names(PatientName="ller") == []
    assert names(PatientID=objects[1].PatientID[:-1] + "*") == [1]
    assert names(StudyDate="20190102") == [1] and names(StudyTime="11-") == [2, 1]
    assert names(StudyDate="20190101-20190103", StudyTime="12-11") == [1]
    assert names(SeriesInstanceUID="1.2.3") == [0] and names(ModalitiesInStudy="pt") == []
    assert names(ModalitiesInStudy="PT") == [0] and names(KVP="101") == [1]
    assert names(client.search_for_series, Modality="CT") == [2, 0]
    assert names(client.search_for_instances, SOPInstanceUID="1.2.4") == [0]
    [study] = client.search_for_studies(
        search_filters={"PatientID": second.PatientID}, fields=["KVP"])
    assert [study[tag]["Value"] for tag in ("00080061", "00201208", "00180060")] == [
        ["CT", "PT"], [2], [100]]


@pytest.mark.short
def test_a_rendered_picture_has_the_requested_window_and_size(sites):
    client, one = http(*sites.home), scan(picture()[:32], RescaleSlope=1, RescaleIntercept=-1024)
    sites.upload([one])
    answer = client.get(f"{path(one)}/rendered?window=40,400,linear&accept=image/png")
    expected = ((one.pixel_array - 1063.5) / 399 + 0.5).clip(0, 1) * 255
    assert np.abs(np.asarray(Image.open(io.BytesIO(answer.content))) - expected).max() <= 1
    for url in f"studies/{one.StudyInstanceUID}", path(one), f"{path(one)}/frames/1":
        shown = Image.open(io.BytesIO(client.get(f"{url}/thumbnail?viewport=100,16").content))
        assert (shown.format, shown.size) == ("JPEG", (32, 16))
    assert one.PixelData in client.get(f"{path(one)}/bulk/7FE00010").content


def _body(*files, end=b"--b--"):
    return b"".join(b"--b\r\nContent-Type: application/dicom\r\n\r\n%s\r\n" % encoded(file)
                    for file in files) + end


@pytest.mark.short
def test_bad_input_is_refused_with_a_status_and_a_reason(sites):
    client, one, good = http(*sites.home), scan(), scan()

    def post(body, url="studies", kind=f"{OBJECTS}; boundary=b", sender=client):
        return sender.post(url, content=body, headers={"Content-Type": kind})

    def get(url, accept="*/*"):
        return client.get(url, headers={"Accept": accept})

    assert post(_body(one)).status_code == 200
    refusals = [
        (400, post(_body(good, end=b""))), (400, post(_body(good)[:3000])),
        (400, post(b"no boundary")), (400, post(_body(good), kind=OBJECTS)),
        (415, post(encoded(good), kind="application/dicom")),
        (403, post(_body(good), sender=http(*sites.login(roles=["reader"])))),
        (403, http(*sites.login(roles=["uploader"])).get(f"{path(one)}/metadata")),
        (400, get("studies?StudyDate=20131345")), (400, get("studies?includefield=Nothing")),
        (400, get("studies?StudyDate=yesterday")), (400, get("studies?limit=-1")),
        (406, get("studies", "text/html")), (401, http(sites.home[0], "x").get("studies")),
        (404, get(f"{path(one)}/frames/2")), (400, get(f"{path(one)}/frames/0")),
        (400, get(f"{path(one)}/frames/1,,1")), (404, get(f"{path(good)}/metadata")),
        (406, get(path(one), f"{OBJECTS}; transfer-syntax={uid.JPEGBaseline8Bit}")),
        (406, get(f"{path(one)}/frames/1", 'multipart/related; type="image/jp2"')),
        (400, get(f"{path(one)}/rendered?window=a,b")), (404, get(f"{path(one)}/bulk/00100011")),
    ]
    for status, answer in refusals:
        assert answer.status_code == status and answer.json()["detail"], (answer.url, answer.text)
    cut, twin = encoded(scan())[:-100], scan(SOPInstanceUID=one.SOPInstanceUID)
    for body, url, reasons in [
        (_body(cut, twin), "studies", [0xC000, 0x0111]), (_body(good), "studies/1.2", [0x0110]),
    ]:
        answer = post(body, url)
        failed = pydicom.Dataset.from_json(answer.json()).FailedSOPSequence
        assert (answer.status_code, [item.FailureReason for item in failed]) == (409, reasons)
    for absent in good, decoded(cut):
        assert get(f"studies?PatientID={absent.PatientID}").status_code == 204
    assert post(_body(b"no DICOM", good)).status_code == 202


@pytest.mark.short
def test_only_whole_dicom_parts_are_stored_and_one_undo_takes_them_back(sites):
    client = http(*sites.home)
    objects = [scan() for _ in range(4)]
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        archive.writestr("a.dcm", encoded(objects[2]))

    def statuses():
        return [client.get(f"{path(one)}/metadata").status_code for one in objects]

    answer = client.post(
        "studies", content=_body(*objects[:2], packed.getvalue(), objects[3], end=b""),
        headers={"Content-Type": f"{OBJECTS}; boundary=b"})
    assert answer.status_code == 202 and len(answer.json()["0008119A"]["Value"]) == 2
    assert statuses() == [200, 200, 404, 404]
    sites.cluster.command("undo", answer.headers["Command-Id"], "--yes")
    assert statuses() == [404] * 4


@pytest.mark.short
def test_another_site_sees_only_what_a_grant_and_the_patient_allow(sites):
    series, closed = patient(), scan()
    shared = [scan(**series, InstanceNumber=number, KVP=77) for number in range(9)]
    sites.upload([closed])
    sites.share(shared)
    access = sites.login(sites.north, ["reader"])
    there, home = http(*access), http(*sites.home)
    # The instance is in the memory of its own web server now.
    assert home.get(f"{path(shared[0])}/frames/1").status_code == 200
    for one in closed, shared[0]:
        for end in "", "/metadata", "/frames/1", "/rendered", "/bulk/7FE00010":
            assert there.get(path(one) + end).status_code == 404
    [found] = library(*access).search_for_series(search_filters={"KVP": "77"})
    study = found["0020000D"]["Value"][0]
    assert found["00100010"]["Value"][0]["Alphabetic"].startswith("PSEUDONYM")
    assert [one.PixelData for one in library(*access).retrieve_study(study)] == [
        one.PixelData for one in shared]
    [first, *_] = metadata = there.get(f"studies/{study}/metadata").json()
    assert len(metadata) == 9 and series["PatientID"] not in str(metadata)
    frame = first["7FE00010"]["BulkDataURI"].replace("bulk/7FE00010", "frames/1")
    assert there.get(frame).status_code == 200
    sites.cluster.command("admin", "study", "withhold", "--patient", series["PatientID"])
    assert there.get(frame).status_code == 404
    assert there.get(f"studies/{study}/metadata").status_code == 404
    assert home.get(f"studies/{shared[0].StudyInstanceUID}/metadata").status_code == 404
    assert home.get(f"{path(shared[0])}/frames/1").status_code == 404


@pytest.mark.short
def test_stow_answers_in_xml_and_the_link_of_a_video_gives_its_stream(sites):
    client, clip = http(*sites.home), b"\0\0\0\x18ftypmp42" + bytes(range(250)) * 20
    one = scan(SOPClassUID=uid.VideoEndoscopicImageStorage,
               PixelData=encaps.encapsulate([clip], fragments_per_frame=3))
    one.file_meta.TransferSyntaxUID = uid.MPEG4HP41
    answer = client.post("studies", content=_body(one, b"<no DICOM>"), headers={
        "Content-Type": f"{OBJECTS}; boundary=b", "Accept": "application/dicom+xml"})
    tree = ElementTree.fromstring(answer.content)
    assert tree.findtext("*[@tag='0008119A']/*/*[@keyword='FailureReason']/*") == str(0xC000)
    url = tree.findtext("*[@tag='00081199']/*/*[@keyword='RetrieveURL']/*")
    link = client.get(f"{url}/metadata").json()[0]["7FE00010"]["BulkDataURI"]
    assert client.get(link, headers={"Accept": "video/mp4"}).content == clip
    assert clip in client.get(link).content
    assert client.get(link, headers={"Accept": "application/octet-stream"}).status_code == 406


@pytest.mark.short
def test_wado_uri_and_the_defaults_of_the_standard(sites):
    client, one = http(*sites.home), scan(syntax=uid.RLELossless)
    sites.upload([one])
    named = dict(zip(["studyUID", "seriesUID", "objectUID"], uids(one)), requestType="WADO")

    def get(**more):
        return client.get("wado", params=named | more)

    shown = Image.open(io.BytesIO(get(rows=32, windowCenter=40, windowWidth=400).content))
    assert (shown.format, shown.size) == ("JPEG", (32, 32))
    samples = one.pixel_array.tobytes()
    assert decoded(get(contentType="application/dicom").content).PixelData == samples
    assert get(transferSyntax=uid.RLELossless).content == encoded(one)
    refused = [get(anonymize="yes"), get(frameNumber=2), get(contentType="text/html")]
    assert [answer.status_code for answer in refused] == [400, 404, 406]
    assert samples in client.get(f"{path(one)}/frames/1").content
    [found] = client.get(f"studies/{one.StudyInstanceUID}/instances").json()
    assert found["00280100"]["Value"] == [16]


@pytest.mark.short
def test_the_login_of_a_viewer_only_reads_and_ends_with_the_page(sites):
    sites.cluster.set("web-1", viewer_url="https://viewer.example/ohif")
    [file] = sites.upload([one := scan()])
    page, root = sites.cluster.session(), sites.home[0]
    links = [http(root, page.post(f"cases/{file}/viewer").json()["url"].split("#login=")[1])
             for _ in range(2)]
    token = links[0].post("session").json()["token"]
    assert links[0].post("session").status_code == 401
    assert links[1].post(f"{page.base_url}session").status_code == 401
    viewer = http(root, token)
    assert viewer.get(path(one)).status_code == 200
    halves = {"Cookie": f"{next(iter(page.cookies))}={token[:32]}",
              "Authorization": f"Bearer {token[32:]}"}
    for headers in {}, halves:
        assert viewer.get(f"{page.base_url}cases", headers=headers).status_code == 401
    assert viewer.post("studies", content=_body(scan()), headers={
        "Content-Type": f"{OBJECTS}; boundary=b"}).status_code == 403
    page.delete("session").raise_for_status()
    assert viewer.get(path(one)).status_code == 401

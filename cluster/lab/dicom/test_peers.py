"""DCMTK, pynetdicom and Orthanc find and fetch real files: those of DATA and of --vendors."""

import collections
import random
import struct
import types

import pytest

from cluster.lab.dicom.objects import attributes, decoded, exported_files
from cluster.lab.dicom.sites import Sites
from cluster.lab.dicom.web import http
from cluster.lab.dicom.workstation import (
    LEVELS,
    UNIQUE_KEYS,
    Orthanc,
    Workstation,
    naming,
)
from cluster.lab.harness import listens
from cluster.lab.harness.orthanc import NO_DELAY
from cluster.lab.pacs.gateway import dcmtk

pytestmark = pytest.mark.timeout(3600)
KEYS = [
    ["PatientName", "PatientID", "PatientBirthDate", "PatientSex"],
    ["StudyDate", "StudyTime", "AccessionNumber", "StudyID", "StudyDescription",
     "ModalitiesInStudy", "ReferringPhysicianName", "StudyInstanceUID"],
    ["Modality", "SeriesNumber", "SeriesDescription", "BodyPartExamined", "SeriesDate",
     "Manufacturer", "SeriesInstanceUID"],
    ["InstanceNumber", "SOPClassUID", "SOPInstanceUID"],
]


@pytest.fixture(scope="module")
def archive(shared_lab, data, options):
    """`files` has the stored bytes by instance UID, and `objects` their data sets."""
    found = exported_files(data) + (exported_files(options.vendors) if options.vendors else [])
    files = {decoded(file).SOPInstanceUID: file for file in found}
    sites = Sites(shared_lab)
    sites.cluster.command("upload", sites.write(list(files.values()))[0].parent, seconds=3000)
    station = Workstation(shared_lab, sites.gateway)
    sites.gateway.let_read("PACS", "station")
    yield types.SimpleNamespace(
        files=files, objects=list(map(decoded, files.values())), station=station,
        gateway=sites.gateway, web=http(*sites.home))
    sites.cluster.dev("down")


def data_set(file):
    """A deflated one may have got a byte of padding."""
    content = file[144 + struct.unpack("<I", file[140:144])[0]:]
    return content + bytes(len(content) % 2)


def assert_identical(archive, copies, how, form=data_set):
    by_uid = {decoded(copy).SOPInstanceUID: copy for copy in copies}
    assert by_uid.keys() == archive.files.keys()
    assert not [uid for uid, copy in by_uid.items() if form(copy) != form(archive.files[uid])]
    print(f"  {how}: {len(by_uid)} identical data sets")


def test_pynetdicom_finds_and_fetches_all(archive):
    station, moved, got = archive.station, [], []
    for study in station.find(attributes(QueryRetrieveLevel="STUDY"))[1]:
        query = attributes(QueryRetrieveLevel="IMAGE", StudyInstanceUID=study.StudyInstanceUID,
                           SOPClassUID="", AvailableTransferSyntaxUID="")
        contexts = {(one.SOPClassUID, one.AvailableTransferSyntaxUID)
                    for one in station.find(query)[1]}
        assert station.get(naming(study, "STUDY"), contexts)[0].Status == 0
        got += station.received
        status, _ = station.move(naming(study, "STUDY"), classes=dict(contexts))
        assert status.Status == 0, (status.ErrorComment, contexts)
        moved += station.received
    assert_identical(archive, got, "C-GET")
    assert_identical(archive, moved, "C-MOVE")


def test_dcmtk_finds_and_fetches_all(lab, archive):
    found, fetched, gateway = lab.folder(), lab.folder(), archive.gateway
    lab.start("/usr/bin/storescp", "+xa", "+B", "--promiscuous", "-od", fetched, gateway.pacs_port,
              environment=NO_DELAY, ready=lambda: listens(gateway.pacs_port))
    common = (gateway.port, "-S", "-aet", "PACS")
    dcmtk("findscu", *common, "-X", "-od", found, "-k", "0008,0052=STUDY")
    for match in found.iterdir():
        dcmtk("movescu", *common, match)
    assert_identical(archive, [path.read_bytes() for path in fetched.iterdir()], "movescu")


def values(file):
    """Orthanc writes each object anew, without the lengths of groups. It pads odd values."""
    def padded(value):
        return value + bytes(len(value) % 2) if isinstance(value, bytes) else value

    return [(one.tag, padded(one.value)) for one in decoded(file).iterall()
            if one.tag.element and one.VR != "SQ" and one.tag.group != 0xFFFC]


def test_orthanc_finds_and_fetches_all(lab, archive):
    rest = Orthanc(lab, archive.gateway, archive.gateway.pacs_port).rest
    query = rest.post("modalities/sfmedir/query", json={"Level": "Study", "Query": {}}).json()
    rest.post(f"{query['Path']}/retrieve", content="PACS").raise_for_status()
    copies = [rest.get(f"instances/{one}/file").content for one in rest.get("instances").json()]
    assert_identical(archive, copies, "Orthanc", values)


def random_value(chance, key, own, other):
    """A key that is made from the values of two objects."""
    own, other = (str(one.get(key.replace("iesInStudy", "y")) or "") for one in (own, other))
    if not own or key.endswith("Number") and key != "AccessionNumber":
        return own
    if key.endswith(("Date", "Time")):
        first, last = sorted([own, other or own])
        return chance.choice([own, f"{own}-", f"-{own}", f"{first}-{last}"])
    if key.endswith("UID"):
        return chance.choice([own, f"{own}\\{other}"])
    at = chance.randrange(len(own))
    return chance.choice([own, own, own.swapcase(), own[:at + 1] + "*", f"*{own[at:at + 3]}*",
                          own[:at] + "?" + own[at + 1:]])


def random_query(chance, objects, depth):
    own = chance.choice(objects)
    pool = KEYS[depth] + KEYS[0] * (depth == 1)
    keys = {key: own.get(key) for key in UNIQUE_KEYS[1:depth]} | {UNIQUE_KEYS[depth]: ""}
    stated = [key for key in pool if own.get(key.replace("iesInStudy", "y"))] or pool
    for key in chance.choices(stated, k=2):
        keys[key] = random_value(chance, key, own, chance.choice(objects))
    return keys


def test_random_queries_agree_with_qido_and_orthanc(lab, archive):
    peer, chance = Orthanc(lab, archive.gateway), random.Random(1)
    assert all(map(peer.store, archive.files.values()))
    samples = list({one.SeriesInstanceUID: one for one in archive.objects}.values())
    outcomes = collections.Counter()
    for number in range(500):
        depth = number % 4
        keys = random_query(chance, samples, depth)
        query = attributes(
            QueryRetrieveLevel=LEVELS[depth], SpecificCharacterSet="ISO_IR 192", **keys)
        tag = query[UNIQUE_KEYS[depth]].tag

        def found(**more):
            status, matches = archive.station.find(query, **more)
            return None if status else {match[tag].value or "" for match in matches}

        answer = archive.web.get(["studies", "studies", "series", "instances"][depth], params=keys)
        by_web = None if answer.is_error else {
            one[tag.json_key].get("Value", [""])[0] for one in answer.content and answer.json()}
        ours, theirs = found(), found(port=peer.port)
        assert by_web == (found(joins_times=True) if "StudyTime" in keys else ours), keys
        if ours == theirs:
            outcomes["equal, with matches" if ours else "equal, without a match"] += 1
        else:
            reasons = {
                explanation(keys, name, name in ours, [
                    one for one in archive.objects if (one.get(UNIQUE_KEYS[depth]) or "") == name])
                for name in ours ^ theirs}
            outcomes[None if None in reasons else "; and ".join(sorted(reasons))] += 1
    print(*(f"  {count}: {text}" for text, count in outcomes.most_common()), sep="\n")
    assert None not in outcomes


def explanation(keys, name, is_ours, objects):
    """Why only one side finds the patient, study or series with these objects, or None."""
    stated = {key: {str(one.get(key) or "") for one in objects}
              for key, value in keys.items() if value and key != "ModalitiesInStudy"}
    if is_ours and not name:
        return "Orthanc joins all people without a Patient ID; PS3.4 C.2.2.1.1 requires that key"
    if any(len(values) > 1 for values in stated.values()):
        return "its files disagree, and an entity has only one value (PS3.4 C.3)"
    if is_ours and keys.get("PatientName", "").endswith("^*"):
        return "a name may omit its empty last components (PS3.5 6.2.1.1)"
    if not is_ours and any(keys[key][0] == "-" and stated[key] == {""} for key in stated):
        return "our own deviation: an unknown value meets no range (PS3.4 C.2.2.1.2)"
    if any(":" in time for time in stated.get("StudyTime", [])):
        return "Orthanc compares an old time as text; PS3.4 C.2.2.2.1 compares the meaning"
    if any("" < day < "18" for day in stated.get("PatientBirthDate", [])):
        return "our own deviation: an impossible birth date counts as unknown"
    print(f"  {keys}: only {'we find' if is_ours else 'Orthanc finds'} {stated}")
    return None

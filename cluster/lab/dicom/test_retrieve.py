"""The gateway as a provider of Query/Retrieve: rights, statuses and counts."""

import contextlib
import itertools
import struct
import tomllib
from pathlib import Path

import numpy as np
import pytest
from pydicom import uid

from cluster.lab.dicom.objects import attributes, decoded, encoded, patient, scan, tiny_series
from cluster.lab.dicom.sites import Sites
from cluster.lab.dicom.workstation import LEVELS, Workstation, counts, naming
from cluster.lab.harness import HOST, kill, listens, peak_mebibytes, run, wait_for
from cluster.lab.harness.orthanc import NO_DELAY
from cluster.lab.pacs.gateway import dcmtk

_members = (f"station-{number}" for number in itertools.count())


@pytest.fixture
def station(lab, sites):
    made = Workstation(lab, sites.gateway)
    made.member = next(_members)
    sites.gateway.let_read("PACS", made.member)
    return made


def studies(station, **keys):
    return station.find(attributes(QueryRetrieveLevel="STUDY", **keys))


@pytest.mark.short
def test_only_a_peer_with_the_right_of_an_officer_reads(sites, station):
    [file] = sites.upload([one := scan(PatientName="Quoll^Ina")])

    def finds(title):
        done = dcmtk("findscu", sites.gateway.port, "-S", "-aet", title, "-k", "0008,0052=STUDY",
                     "-k", "PatientName=Quo*", check=False)
        return "Quoll" in done.stdout + done.stderr

    # The entry for all titles admits this one.
    sites.gateway.let_read("OTHER", next(_members))
    assert finds("PACS") and not finds("OTHER")
    assert counts(station.move(naming(one, "STUDY"))[0]) == (0, 1, 0, 0)
    wait_for("the audit", lambda: any(
        station.member in str(line) and "C-MOVE to PACS by PACS at" in str(line)
        for line in sites.cluster.command("admin", "audit", "--id", file)))
    sites.cluster.command("admin", "member", "revoke", station.member)
    wait_for("the refusal", lambda: not finds("PACS"))
    sites.gateway.let_read("PACS", next(_members), "researcher")
    status, found = studies(station, PatientName="")
    assert status == 0 and {str(one.PatientName)[:9] for one in found} == {"PSEUDONYM"}


def ports_towards(address, pid):
    """The local ports of a process's open connections to this address."""
    sockets = set()
    for link in Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(OSError):
            sockets.add(str(link.readlink()))
    rows = [line.split() for line in Path(f"/proc/{pid}/net/tcp").read_text().splitlines()[1:]]
    return {row[1] for row in rows if f"socket:[{row[9]}]" in sockets
            and int(row[2].split(":")[1], 16) == int(address.split(":")[1])}


@pytest.mark.short
def test_a_peer_keeps_its_connection_until_it_joins_anew_or_is_revoked(sites, station):
    address = tomllib.loads(sites.cluster.config.read_text())["image_user"]

    def connections():
        return ports_towards(address, sites.gateway.process.pid)

    def kept_connections():
        """The connections after each of three queries, if they are the same. One may be the
        gateway's own, and a late bulletin may end the peer's."""
        found = [(studies(station, PatientID="nobody"), connections()) for _ in range(3)]
        return found == [((0, []), found[0][1])] * 3 and found[0][1]

    first = wait_for("a kept connection", kept_connections)
    sites.gateway.let_read("PACS", successor := next(_members))
    second = wait_for("a new connection", kept_connections, until=lambda now: now and now - first)
    wait_for("the end of the former connection", lambda: first - connections())
    sites.cluster.command("admin", "member", "revoke", successor)
    wait_for("the end of the revoked connection", lambda: second - first - connections())


@pytest.mark.short
def test_each_level_is_found_and_fetched_until_the_patient_objects(sites, station):
    sites.upload(objects := tiny_series(3))
    for level in LEVELS:
        query, count = naming(objects[0], level), 1 if level == "IMAGE" else 3
        for fetch in station.move, station.get:
            assert counts(fetch(query)[0]) == (0, count, 0, 0)
            assert list(map(decoded, station.received)) == objects[:count]
        query.NumberOfPatientRelatedInstances = None
        status, [match] = station.find(query)
        assert (status, match.NumberOfPatientRelatedInstances) == (0, 3)
        assert match.RetrieveAETitle == "SFMEDIR" and "PatientName" not in match
    sites.cluster.command("admin", "study", "withhold", "--patient", objects[0].PatientID)
    assert station.find(query) == (0, []) and counts(station.get(query)[0]) == (0, 0, 0, 0)


@pytest.mark.short
def test_names_are_found_across_character_sets(sites, station):
    people = {"ISO_IR 100": "Bößl^Jörg", "ISO_IR 144": "Жуков^Лев", "GB18030": "Wang^Li=王^力",
              "\\ISO 2022 IR 87": "Mori^Ai=森^愛"}
    sites.upload([scan(SpecificCharacterSet=code, PatientName=name)
                  for code, name in people.items()])
    for code, name in people.items():
        for asked in code, "ISO_IR 192":
            pattern = name.split("=")[-1][:-1].lower() + "?"
            _, [match] = studies(station, SpecificCharacterSet=asked, PatientName=pattern)
            assert match.PatientName == name
            assert match.SpecificCharacterSet in (asked, "ISO_IR 192")


@pytest.mark.short
def test_each_fault_gets_its_status_and_true_counts(sites, station):
    same = patient()
    kinds = [uid.ExplicitVRLittleEndian, uid.JPEGLSLossless, uid.ExplicitVRBigEndian,
             uid.DeflatedExplicitVRLittleEndian, uid.ImplicitVRLittleEndian]
    objects = [scan(syntax=kind, InstanceNumber=at + 1, **same) for at, kind in enumerate(kinds)]
    objects[0].DataSetTrailingPadding = bytes(6)
    other = scan(SOPClassUID=uid.MRImageStorage, InstanceNumber=9, **same)
    sites.upload([*objects, other])
    query = naming(other, "STUDY")
    assert counts(station.move(query, to="NOWHERE")[0]) == (0xA801, 0, 0, 0)
    for wrong in "", "*", "1.*":
        everything = attributes(QueryRetrieveLevel="STUDY", StudyInstanceUID=wrong)
        assert station.get(everything)[0].Status == 0xA900
    assert station.find(attributes(QueryRetrieveLevel="FRAME")) == (0xA900, [])
    assert studies(station, StudyDate="20261301") == (0xA900, [])

    status, failed = station.move(query, classes=[uid.CTImageStorage], syntaxes=kinds[-1:])
    assert counts(status) == (0xB000, 5, 1, 0)
    assert failed.FailedSOPInstanceUIDList == other.SOPInstanceUID
    for one, copy in zip(objects, map(decoded, station.received), strict=True):
        assert np.array_equal(one.pixel_array, copy.pixel_array) and one.keys() == copy.keys()
    assert counts(station.get(query)[0]) == (0xB000, 5, 1, 0)
    assert counts(station.move(query, syntaxes=[uid.MPEG2MPML])[0]) == (0xA702, 0, 6, 0)
    station.answer = lambda _: [0, 0xB000, 0xA700][len(station.received) % 3]
    assert counts(station.move(query)[0]) == (0xB000, 2, 2, 2)
    station.answer = lambda event: len(station.received) == 3 and event.assoc.abort() or 0
    status, failed = station.move(query)
    assert counts(status) == (0xB000, 2, 4, 0) and len(failed.FailedSOPInstanceUIDList) == 4


@pytest.mark.short
def test_a_cancellation_ends_each_operation(sites, station):
    sites.upload(objects := tiny_series(150))
    station.answer = lambda _: (
        len(station.received) == 2 and station.association.send_c_cancel(1, 1) or 0)
    for fetch in station.move, station.get:
        status, _ = fetch(naming(objects[0], "SERIES"))
        assert counts(status) == (0xFE00, len(station.received), 0, 0)
        assert status.NumberOfRemainingSuboperations == 150 - len(station.received)


@pytest.mark.short
def test_a_move_answers_before_its_first_object(sites, station):
    sites.upload(objects := tiny_series(2))
    station.move(naming(objects[0], "SERIES"))
    assert [counts(status) for status, _ in station.responses] == [
        (0xFF00, 0, 0, 0), (0xFF00, 1, 0, 0), (0, 2, 0, 0)]


def test_objects_that_cannot_be_read_count_as_failed(lab):
    sites = Sites(lab)
    sites.cluster.without_cache().up()
    station = Workstation(lab, sites.gateway)
    sites.gateway.let_read("PACS", "station")
    sites.upload(objects := tiny_series(3))
    query = naming(objects[0], "STUDY")
    assert counts(station.move(query)[0]) == (0, 3, 0, 0)
    for number in (1, 2, 3):
        sites.cluster.dev("down", "--kill", f"scs-{number}")
    assert counts(station.move(query)[0]) == (0xA702, 0, 3, 0)
    sites.cluster.dev("down", "--kill", "mcs-1")
    assert station.get(query)[0].Status >> 8 == 0xA7 and not station.received


def test_a_query_for_everything_can_be_cancelled(sites, station):
    sites.upload([one for _ in range(100) for one in tiny_series(2)])
    done = dcmtk("findscu", sites.gateway.port, "-v", "-S", "-aet", "PACS", "--cancel", 1,
                 "-k", "0008,0052=IMAGE")
    assert "Final Find Response (Cancel" in done.stdout + done.stderr
    status, found = station.find(attributes(QueryRetrieveLevel="IMAGE"))
    assert status == 0 and len(found) >= 200


@contextlib.contextmanager
def sink(lab, gateway, *words):
    """Yields a function that moves a study from a port to DCMTK, which drops the objects."""
    def move(port, study):
        done = run("/usr/bin/movescu", "-v", "-S", "-aet", "PACS", "-aec", "SFMEDIR", HOST, port,
                   "-k", "0008,0052=STUDY", "-k", f"StudyInstanceUID={study}", seconds=600)
        assert "Final Move Response (Success)" in done.stdout + done.stderr
        return (done.stdout + done.stderr).count("Move Response")

    process = lab.start("/usr/bin/storescp", "--ignore", *words, gateway.pacs_port,
                        environment=NO_DELAY, ready=lambda: listens(gateway.pacs_port))
    yield move
    kill(process)


def test_a_gibibyte_passes_the_gateway_in_little_memory(lab, sites, station):
    one = scan(Rows=512, Columns=512, NumberOfFrames=2048)
    del one.PixelData
    [file] = sites.write([encoded(one) + struct.pack("<HH2sHI", 0x7FE0, 0x10, b"OW", 0, 1 << 30)])
    with file.open("ab") as output:
        output.truncate(output.tell() + (1 << 30))
    [stored] = sites.lines("file", "upload", file)
    process = sites.gateway.process.pid
    for syntax in "+xe", "+xi":
        with sink(lab, sites.gateway, syntax) as move:
            move(sites.gateway.port, one.StudyInstanceUID)
    dcmtk("getscu", sites.gateway.port, "-S", "-aet", "PACS", "+B", "-od", folder := lab.folder(),
          "-k", "0008,0052=STUDY", "-k", f"StudyInstanceUID={one.StudyInstanceUID}")
    sites.cluster.command("rm", stored["file_id"])
    print(f"  1 GiB by C-MOVE, converted, and by C-GET: {peak_mebibytes(process):.1f} MiB")
    assert next(folder.iterdir()).stat().st_size > 1 << 30 and peak_mebibytes(process) <= 64

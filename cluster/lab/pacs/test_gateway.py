"""The gateway with DCMTK, Orthanc and pynetdicom: `make check WHAT=pacs`.

DATA/dicom has the folders native and compressed with any DICOM files, and mr_t1_series with 41
slices of one series. Without DATA the files are synthetic.
"""

import contextlib
import io
import json
import socket
import ssl
import struct
import time

import pydicom
import pynetdicom
import pytest
from pydicom import uid

from cluster.lab.dicom.objects import encoded, patient, scan
from cluster.lab.harness import (
    HOST,
    PROGRAMS,
    free_port,
    kill,
    peak_mebibytes,
    run,
    timed,
    wait_for,
)
from cluster.lab.pacs.gateway import Gateway, application, dcmtk
from cluster.lab.pacs.hospital import Hospital

SLICES = 41


@pytest.fixture(scope="module")
def samples(shared_lab, options):
    if options.data:
        return options.data / "dicom"
    series = patient()
    native = [uid.ImplicitVRLittleEndian, uid.ExplicitVRLittleEndian, uid.ExplicitVRBigEndian]
    compressed = [uid.RLELossless, uid.JPEGLSLossless, uid.JPEG2000Lossless]
    folder = shared_lab.folder()
    for name, objects in {
        "native": [scan(syntax=syntax) for syntax in native],
        "compressed": [scan(syntax=syntax) for syntax in compressed],
        "mr_t1_series": [scan(**series, InstanceNumber=number + 1) for number in range(SLICES)],
    }.items():
        (folder / name).mkdir()
        for number, one in enumerate(objects):
            (folder / name / f"{number:02}.dcm").write_bytes(encoded(one))
    return folder


@pytest.fixture(scope="module")
def certificates(shared_lab):
    folder = shared_lab.folder()
    signed = ["-CA", "authority.pem", "-CAkey", "authority.key"]
    # Python 3.13 refuses an authority without a key usage.
    usage = ["-addext", "keyUsage=digitalSignature,keyEncipherment,keyCertSign"]
    issuers = {"authority": [], "stranger": [], "gateway": signed, "pacs": signed}
    for name, issuer in issuers.items():
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", f"/CN={name}",
            "-keyout", f"{name}.key", "-out", f"{name}.pem", *usage, *issuer, cwd=folder)
    return folder


@pytest.fixture(scope="module")
def gateway(module_lab):
    return Gateway(module_lab.cluster("--masters", 1, "--slaves", 3))


@pytest.fixture
def hospital(lab, gateway, samples, certificates, monkeypatch):
    # Send files as they are on disk.
    monkeypatch.setattr(pynetdicom._config, "STORE_SEND_CHUNKED_DATASET", True)
    return Hospital(lab, gateway, samples / "mr_t1_series", certificates)


def header(file):
    return pydicom.dcmread(file, stop_before_pixels=True)


def data_set(file):
    content = file.read_bytes()
    return content[144 + struct.unpack_from("<I", content, 140)[0] :]


def send_unchanged(gateway, files):
    """Sends with pynetdicom, and returns the number of accepted files."""
    metas = [header(file).file_meta for file in files]
    pairs = {(meta.MediaStorageSOPClassUID, meta.TransferSyntaxUID) for meta in metas}
    contexts = [pynetdicom.build_context(*pair) for pair in pairs]
    association = application("CT").associate(HOST, gateway.port, contexts, "SFMEDIR")
    try:
        return sum(association.send_c_store(file).get("Status") == 0 for file in files)
    finally:
        association.release()


def dcmsend(port, *paths):
    """Returns the number of accepted files."""
    log = dcmtk("dcmsend", port, "-v", "+sd", "--decompress-never", *paths)
    return log.stderr.count("C-STORE Response (Success)")


def values(file):
    elements = pydicom.dcmread(file).iterall()
    return [
        (element.tag, len(element.value) if element.VR == "SQ" else element.value)
        for element in elements
        if element.tag.element and element.tag != 0xFFFCFFFC
    ]


@pytest.mark.short
def test_all_transfer_syntaxes_come_back_byte_for_byte(hospital, gateway, samples):
    folders = [samples / "native", samples / "compressed"]
    files = [file for folder in folders for file in sorted(folder.iterdir())]
    print(f"  echoscu: {timed(dcmtk, 'echoscu', gateway.port)[0]:.2f} s")
    # The gateway refuses a data set whose UID is not the one in the request.
    files = [file for file in files
             if header(file).file_meta.MediaStorageSOPInstanceUID == header(file).SOPInstanceUID]
    # Some files are copies of one instance, of which only one is stored. They get other UIDs.
    seen = set()
    batch = []
    for number, file in enumerate(files):
        instance = header(file).SOPInstanceUID
        if instance in seen:
            other = f"{instance[:-4]}9{number:03}"
            content = file.read_bytes().replace(instance.encode(), other.encode())
            (file := hospital.folder / f"copy-{number}.dcm").write_bytes(content)
        seen.add(instance)
        batch.append(file)
    before = hospital.file_ids()
    send_unchanged(gateway, batch)
    gateway.drain()
    fetched = {data_set(hospital.fetch(file_id)) for file_id in hospital.file_ids() - before}
    assert [file.name for file in batch if data_set(file) not in fetched] == []
    assert dcmsend(gateway.port, *folders) == len(files)
    assert gateway.drain()["refused"] == 0
    print(f"  {len(files)} data sets from pynetdicom are identical, and accepted from dcmsend")


@pytest.mark.short
def test_a_study_that_orthanc_forwards_is_stored_once(hospital, gateway, samples):
    hospital.start_pacs(forwarding=True)
    folder = samples / "mr_t1_series"
    study = header(next(folder.iterdir())).StudyInstanceUID
    dcmtk("storescu", gateway.pacs_port, "+sd", folder, title="PACS")
    gateway.drain(received=SLICES)
    assert hospital.instances(study) == SLICES
    before = hospital.file_ids()
    hospital.push(hospital.rest("/instances"))
    gateway.drain()
    hospital.cluster.command("upload", folder)
    assert hospital.instances(study) == SLICES
    assert hospital.file_ids() == before


def test_an_interrupted_send_gives_an_empty_orthanc_everything(lab, hospital, gateway):
    if hospital.instances() < SLICES:
        send_unchanged(gateway, hospital.new_study()[1])
        gateway.drain()
    hospital.start_pacs()
    words = ["admin", "study", "send", "--all", "--to", "PACS"]
    first = lab.start(PROGRAMS / "sfmedir", *words, "--config", hospital.cluster.config)
    wait_for("10 instances in Orthanc", lambda: len(hospital.rest("/instances")) >= 10)
    kill(first)
    *lines, summary = hospital.cluster.command(*words, check=False)
    # Orthanc takes no data set whose UIDs have the type UN, from any sender.
    failed = [hospital.fetch(line["file_id"]) for line in lines if line["status"] == "failed"]
    assert [file for file in failed if dcmsend(gateway.pacs_port, file)] == []
    total = hospital.instances() - len(failed)
    earlier = summary["proven_earlier"]
    print(f"  {earlier} of {total} proven before SIGKILL; then {summary['same_bytes']} same bytes, "
          f"{summary['same_values']} same values; Orthanc refuses {len(failed)} from any sender")
    assert 0 < earlier < total
    assert earlier + summary["same_bytes"] + summary["same_values"] == total
    files = [hospital.fetch(file_id) for file_id in hospital.file_ids()]
    originals = {header(file).SOPInstanceUID: file for file in files}
    instances = hospital.rest("/instances?expand")
    assert len(instances) == total
    for instance in instances:
        copy = io.BytesIO(hospital.rest(f"/instances/{instance['ID']}/file"))
        assert values(copy) == values(originals[instance["MainDicomTags"]["SOPInstanceUID"]])


def test_the_spool_outlasts_an_outage_and_only_stored_objects_are_committed(hospital, gateway):
    cluster = hospital.cluster
    hospital.start_pacs()
    study, files = hospital.new_study()
    ids = hospital.archive(files)
    plan = json.loads((cluster.folder / "cluster.json").read_text())
    nodes = [node["node"] for node in plan["nodes"] if node["role"] in ("scs", "mcs")]
    try:
        for node in nodes:
            cluster.dev("down", "--kill", node)
        assert hospital.push(ids[:20]) == 20
        hospital.restart_gateway()
        assert hospital.push(ids[20:]) == SLICES - 20
        assert gateway.status()["waiting"] == SLICES
        assert hospital.commitment(ids) == (0, SLICES)
        hospital.restart_gateway()
    finally:
        for node in nodes:
            cluster.dev("up", "--restart", node)
    gateway.drain()
    assert hospital.instances(study) == SLICES
    assert hospital.commitment(ids) == (SLICES, 0)
    cluster.command("rm", study)
    assert hospital.commitment(ids) == (0, SLICES)


def test_similar_cases_are_a_series_in_orthanc_within_five_seconds(hospital, gateway):
    send_unchanged(gateway, [hospital.new_study(1)[1][0] for _ in range(10)])
    hospital.start_pacs(forwarding=True)
    study, files = hospital.new_study(5)
    ids = hospital.archive(files)
    gateway.drain(received=15)
    keys = {"StudyInstanceUID": study, "SeriesDescription": "Similar cases"}

    def answers():
        return len(hospital.rest("/tools/find", {"Level": "Series", "Query": keys}))

    began = time.monotonic()
    hospital.push(ids[:1], to="similar")
    wait_for("the answer", answers)
    seconds = time.monotonic() - began
    print(f"  the series is in the PACS after {seconds:.2f} s")
    hospital.push(ids, to="similar")
    # Six objects of queries, and two answers that the PACS forwards.
    gateway.drain(received=23)
    assert answers() == 2
    assert hospital.instances(study) == len(ids), "answers are stored as cases"
    assert seconds <= 5


@pytest.mark.short
def test_sync_fetches_missing_objects_and_keeps_deleted_ones(hospital, gateway):
    command = hospital.cluster.command
    hospital.start_pacs()
    study, files = hospital.new_study(8, date="20250304")
    ids = hospital.archive(files)
    hospital.push(ids[:3])
    words = ["admin", "pacs", "sync", "--since", "2025-03-01", "--until", "2025-03-07"]
    assert command(*words)[-1]["fetched"] == 5
    gateway.drain()
    assert command(*words)[-1]["missing"] == 0
    hospital.rest(f"/instances/{ids[0]}", method="DELETE")
    assert command(*words, "--compare", check=False)[-1]["not_in_pacs"] == 1
    assert hospital.instances(study) == 8


@pytest.mark.short
def test_tls_admits_only_the_right_certificate(hospital, gateway, certificates):
    hospital.restart_gateway(tls_name="pacs")

    def admits(name, version=ssl.TLSVersion.TLSv1_2, title="PACS"):
        context = ssl.create_default_context(cafile=certificates / "authority.pem")
        context.minimum_version = context.maximum_version = version
        if name:
            context.load_cert_chain(certificates / f"{name}.pem", certificates / f"{name}.key")
        association = application(title).associate(
            HOST, hospital.tls_port, pynetdicom.VerificationPresentationContexts, "SFMEDIR",
            tls_args=(context, "gateway"))
        is_admitted = association.is_established
        association.release()
        return is_admitted

    assert admits("pacs")
    assert admits("pacs", ssl.TLSVersion.TLSv1_3)
    assert not admits(None, title="CT")
    assert not admits("stranger", title="CT")
    assert not admits("gateway", title="PACS")
    assert dcmtk("echoscu", gateway.port, "-aet", "PACS", check=False).returncode != 0


def admission(sender="RIS"):
    """A framed HL7 message of an unused type. Its answer repeats the sender."""
    return f"\vMSH|^~\\&|{sender}|{sender}|||20260105||ADT^A01|1|P|2.5\r\x1c\r".encode()


def is_acknowledged(connection):
    answer = b""
    with contextlib.suppress(ConnectionError, ssl.SSLError):
        connection.sendall(admission())
        while b"\x1c" not in answer and (more := connection.recv(4096)):
            answer += more
    return b"MSA|AA|1" in answer


@pytest.mark.short
def test_hl7_over_tls_admits_only_the_right_certificate(lab, gateway, certificates):
    plain, secure = free_port(), free_port()
    gateway.start(lab, f"""
        hl7_listen = "{HOST}:{plain}"
        hl7_senders = [{{name = "ris", tls_name = "pacs"}}]
        [tls]
        hl7_listen = "{HOST}:{secure}"
        certificate_file = "{certificates}/gateway.pem"
        key_file = "{certificates}/gateway.key"
        authority_file = "{certificates}/authority.pem"
        """)

    def admits(name, version):
        context = ssl.create_default_context(cafile=certificates / "authority.pem")
        context.minimum_version = context.maximum_version = version
        if name:
            context.load_cert_chain(certificates / f"{name}.pem", certificates / f"{name}.key")
        with contextlib.suppress(ConnectionError, ssl.SSLError):
            with socket.create_connection((HOST, secure), timeout=60) as raw:
                with context.wrap_socket(raw, server_hostname="gateway") as connection:
                    return is_acknowledged(connection) and is_acknowledged(connection)
        return False

    for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
        names = ("pacs", None, "stranger", "gateway")
        assert [name for name in names if admits(name, version)] == ["pacs"]
    with socket.create_connection((HOST, plain), timeout=60) as connection:
        assert not is_acknowledged(connection)
    assert gateway.status()["unused_messages"] == {"ADT^A01": 4}


@pytest.mark.short
def test_an_hl7_sender_that_never_reads_loses_only_its_connection(lab, gateway):
    port = free_port()
    gateway.start(lab, f"""
        timeout_seconds = 1
        hl7_listen = "{HOST}:{port}"
        hl7_senders = [{{name = "ris", from = ["{HOST}"]}}]
        """)
    with socket.create_connection((HOST, port), timeout=60) as other:
        with socket.create_connection((HOST, port), timeout=60) as deaf:
            with pytest.raises(ConnectionError):
                for _ in range(500):
                    deaf.sendall(admission("R" * 250) * 1000)
        assert is_acknowledged(other)


@pytest.mark.short
def test_orthanc_sends_and_receives_with_tls_only_under_its_name(hospital, gateway):
    hospital.restart_gateway(tls_name="pacs")
    hospital.start_pacs(tls=True)
    study, files = hospital.new_study(2)
    large = pydicom.dcmread(files[0])
    large.update({"Rows": 2048, "Columns": 1024, "PixelData": bytes(range(256)) * 16384})
    large.save_as(files[0])
    assert hospital.push(hospital.archive(files)) == 2
    gateway.drain()
    words = ["admin", "study", "send", study, "--to", "PACS"]
    assert hospital.cluster.command(*words)[-1]["failed"] == 0
    hospital.restart_gateway(tls_name="another")
    assert hospital.cluster.command(*words, check=False)[-1]["failed"] == 2


def test_silent_connections_and_a_gibibyte_cost_little_time_and_memory(hospital, gateway):
    echoes = []
    for count in (20, 500):
        with contextlib.ExitStack() as silent:
            for _ in range(count):
                silent.enter_context(socket.create_connection((HOST, gateway.port), timeout=60))
            echoes.append(timed(dcmtk, "echoscu", gateway.port)[0])
        print(f"  echoscu beside {count} silent connections: {echoes[-1]:.2f} s")
    _, [file] = hospital.new_study(1)
    large = header(file)
    large.update({"Rows": 512, "Columns": 512, "NumberOfFrames": 2048})
    large.file_meta.TransferSyntaxUID = uid.ExplicitVRLittleEndian
    large.save_as(file)
    with file.open("ab") as output:
        output.write(struct.pack("<HH2sHI", 0x7FE0, 0x10, b"OW", 0, 1 << 30))
        output.truncate(output.tell() + (1 << 30))
    seconds, _ = timed(dcmtk, "storescu", gateway.port, file)
    status = gateway.drain()
    peak = peak_mebibytes(gateway.process.pid)
    print(f"  1 GiB in {seconds:.1f} s, with {peak:.1f} MiB of memory")
    assert status["refused"] == 0
    assert status["spool_bytes"] == 0
    assert peak <= 64
    assert max(echoes) < 1


def test_a_pacs_returns_neither_a_second_version_nor_a_removed_study(hospital, gateway):
    hospital.start_pacs()
    study, (known, unseen) = hospital.new_study(2, date="20260405")
    cluster = hospital.cluster
    first = cluster.command("upload", known)[0]["file_id"]
    implicit = hospital.folder / "implicit.dcm"
    run("/usr/bin/dcmconv", "+ti", known, implicit)
    ids = hospital.archive([implicit])
    assert hospital.push(ids) == 1 and gateway.drain(received=1)["stored"] == 1
    lines = cluster.command("ls", "--files", "--study", study)
    assert [line["file_id"] for line in lines if line["type"] == "file"] == [first]

    cluster.command("rm", study)
    hospital.archive([unseen])
    sync = ["admin", "pacs", "sync", "--since", "2026-04-05", "--until", "2026-04-05"]
    summary = cluster.command(*sync)[-1]
    assert (summary["fetched"], summary["removed"]) == (0, 2)
    assert hospital.push(ids) == 1
    assert gateway.drain(received=2)["dropped_by_reason"] == {"InstanceRemoved": 1}
    assert hospital.commitment(ids) == (0, 1)

    cluster.command("rm", "--undo", study)
    assert cluster.command(*sync)[-1]["fetched"] == 1
    gateway.drain(received=3)
    assert hospital.instances(study) == 2

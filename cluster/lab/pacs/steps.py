"""The steps of check.py. Each starts with a new gateway process, and can run alone."""

import contextlib
import io
import json
import os
import socket
import ssl
import struct
import subprocess
import sys
import time
import warnings

import pydicom
import pynetdicom
from pydicom.uid import generate_uid

from peers import HOST, run, wait_for

warnings.simplefilter("ignore")
# Send files as they are on disk.
pynetdicom._config.STORE_SEND_CHUNKED_DATASET = True
missed = []


def show(what, value, is_good=True):
    print(f"  {'ok    ' if is_good else 'MISSED'} {what}: {value}", flush=True)
    if not is_good:
        missed.append(what)


def expect(what, value, wanted):
    show(what, value if value == wanted else f"{value}, not {wanted}", value == wanted)


def seconds(*command):
    start = time.monotonic()
    run(*command)
    return time.monotonic() - start


def head(file):
    return pydicom.dcmread(file, stop_before_pixels=True)


def data_set(file):
    content = file.read_bytes()
    return content[144 + struct.unpack_from("<I", content, 140)[0] :]


def new_study(hospital, data, count=41, date="20260102"):
    """Copies the MR series for a new patient. Returns the study's UID and the files."""
    study, series = generate_uid(), generate_uid()
    folder = hospital.folder / study
    folder.mkdir()
    for file in sorted((data / "mr_t1_series").iterdir())[:count]:
        copy = pydicom.dcmread(file)
        copy.StudyInstanceUID, copy.SeriesInstanceUID = study, series
        copy.PatientID, copy.StudyDate = study[-12:], date
        copy.SOPInstanceUID = copy.file_meta.MediaStorageSOPInstanceUID = generate_uid()
        copy.save_as(folder / file.name)
    return study, sorted(folder.iterdir())


def send_unchanged(hospital, files):
    """Sends with pynetdicom, and returns the number of accepted files."""
    metas = [head(file).file_meta for file in files]
    pairs = {(meta.MediaStorageSOPClassUID, meta.TransferSyntaxUID) for meta in metas}
    contexts = [pynetdicom.build_context(*pair) for pair in pairs]
    sender = pynetdicom.AE()
    sender.dimse_timeout = sender.network_timeout = 120
    association = sender.associate(HOST, hospital.port, contexts, "SFMEDIR")
    try:
        return sum(association.send_c_store(file).get("Status") == 0 for file in files)
    finally:
        association.release()


def dcmsend(port, *paths):
    """Returns the number of accepted files."""
    log = run("dcmsend", "-v", "+sd", "--decompress-never", "-aec", "SFMEDIR", HOST, port, *paths)
    return log.stderr.count("C-STORE Response (Success)")


def image_ids(hospital):
    return {line["image_id"] for line in hospital.cli("ls") if "image_id" in line}


def fetch(hospital, image):
    path = hospital.folder / f"{image}.dcm"
    if not path.exists():
        hospital.cli("get", image, "-o", path)
    return path


def store(hospital, data):
    """all transfer syntaxes from DCMTK and pynetdicom, and back"""
    folders = [data / "native", data / "compressed"]
    files = [file for folder in folders for file in sorted(folder.iterdir())]
    show("echoscu", f"{seconds('echoscu', '-aec', 'SFMEDIR', HOST, hospital.port):.2f} s")
    # The gateway refuses a data set whose UID is not the one in the request.
    files = [file for file in files
             if head(file).file_meta.MediaStorageSOPInstanceUID == head(file).SOPInstanceUID]
    # Some files are copies of one instance, and only one copy is stored at a time.
    copies, same = {}, 0
    for file in files:
        copies.setdefault(head(file).SOPInstanceUID, []).append(file)
    for turn in reversed(range(max(map(len, copies.values())))):
        batch = [group[turn] for group in copies.values() if turn < len(group)]
        before = image_ids(hospital)
        send_unchanged(hospital, batch)
        hospital.drain()
        added = image_ids(hospital) - before
        fetched = {data_set(fetch(hospital, image)) for image in added}
        same += sum(data_set(file) in fetched for file in batch)
        if turn:
            hospital.cli("rm", *added)
    expect("data sets from pynetdicom, fetched back byte for byte", same, len(files))
    expect("accepted from dcmsend", dcmsend(hospital.port, *folders), len(files))
    hospital.drain()
    expect("refused by the owner", hospital.status()["refused"], 0)


def forward(hospital, data):
    """Orthanc forwards a study; copies are not stored again"""
    hospital.empty_pacs(forwarding=True)
    folder = data / "mr_t1_series"
    study = head(next(folder.iterdir())).StudyInstanceUID
    run("storescu", "-aec", "PACS", "+sd", HOST, hospital.pacs_port, folder)
    hospital.drain(received=41)
    expect("slices in the study", hospital.instances(study), 41)
    before = image_ids(hospital)
    hospital.push(hospital.rest("/instances"))
    hospital.drain()
    hospital.cli("upload", folder)
    expect("after sending again and uploading from disk", hospital.instances(study), 41)
    expect("images added or replaced by that", len(image_ids(hospital) - before), 0)


def values(file):
    elements = pydicom.dcmread(file).iterall()
    return [
        (element.tag, len(element.value) if element.VR == "SQ" else element.value)
        for element in elements
        if element.tag.element and element.tag != 0xFFFCFFFC
    ]


def refill(hospital, data):
    """an empty Orthanc gets everything back"""
    if hospital.instances() < 41:
        send_unchanged(hospital, new_study(hospital, data)[1])
        hospital.drain()
    hospital.empty_pacs()
    total, words = hospital.instances(), ["study", "send", "--all", "--to", "PACS"]
    with subprocess.Popen(hospital.command(*words), stdout=subprocess.DEVNULL) as first:
        try:
            wait_for("10 instances", lambda: len(hospital.rest("/instances")) >= 10)
        finally:
            first.kill()
    *lines, summary = hospital.cli(*words, check=False)
    # Orthanc takes no data set whose UIDs have the type UN, from any sender.
    failed = [fetch(hospital, line["image_id"]) for line in lines if line["status"] == "failed"]
    taken = sum(dcmsend(hospital.pacs_port, file) for file in failed)
    show("reported as failed; Orthanc refuses them from dcmsend too", len(failed), not taken)
    total -= len(failed)
    earlier = summary["proven_earlier"]
    show("proven before SIGKILL", f"{earlier} of {total}", 0 < earlier < total)
    show("after resuming", f"{summary['same_bytes']} same bytes, {summary['same_values']} values")
    expect("proven identical", earlier + summary["same_bytes"] + summary["same_values"], total)
    files = [fetch(hospital, image) for image in image_ids(hospital)]
    originals, same = {head(file).SOPInstanceUID: file for file in files}, 0
    for instance in hospital.rest("/instances?expand"):
        copy = io.BytesIO(hospital.rest(f"/instances/{instance['ID']}/file"))
        same += values(copy) == values(originals[instance["MainDicomTags"]["SOPInstanceUID"]])
    expect("identical for pydicom too", same, total)


def outage(hospital, data):
    """the cluster is away, and the gateway is killed"""
    hospital.empty_pacs()
    study, files = new_study(hospital, data)
    ids = hospital.archive(files)
    plan = json.loads((hospital.folder / "cluster/cluster.json").read_text())
    nodes = [node["node"] for node in plan["nodes"] if node["role"] in ("scs", "mcs")]
    for node in nodes:
        hospital.dev("kill", node)
    accepted = hospital.push(ids[:20])
    hospital.restart_gateway()
    expect("accepted, with SIGKILL after 20", accepted + hospital.push(ids[20:]), 41)
    expect("backlog", hospital.status()["waiting"], 41)
    expect("committed and failed while the cluster is away", hospital.commitment(ids), (0, 41))
    hospital.restart_gateway()
    for node in nodes:
        hospital.dev("restart", node)
    hospital.drain()
    expect("stored when it is back", hospital.instances(study), 41)
    expect("committed and failed then", hospital.commitment(ids), (41, 0))
    hospital.cli("study", "rm", study)
    expect("committed and failed after removal", hospital.commitment(ids), (0, 41))


def similar(hospital, data):
    """the answer to a query is a series in the PACS"""
    send_unchanged(hospital, [new_study(hospital, data, 1)[1][0] for _ in range(10)])
    hospital.empty_pacs(forwarding=True)
    study, files = new_study(hospital, data, 5)
    ids = hospital.archive(files)
    hospital.drain(received=15)
    keys = {"StudyInstanceUID": study, "SeriesDescription": "Similar cases"}

    def answers():
        return len(hospital.rest("/tools/find", {"Level": "Series", "Query": keys}))

    start = time.monotonic()
    hospital.push(ids[:1], to="similar")
    wait_for("the answer", answers)
    took = time.monotonic() - start
    show("time until the series is in the PACS (5 s at most)", f"{took:.2f} s", took <= 5)
    hospital.push(ids, to="similar")
    # Six objects of queries, and two answers that the PACS forwards.
    hospital.drain(received=23)
    expect("answers to an image and a study", answers(), 2)
    expect("answers stored as cases", hospital.instances(study) - len(ids), 0)


def sync(hospital, data):
    """catch-up by C-FIND and C-MOVE"""
    hospital.empty_pacs()
    study, files = new_study(hospital, data, 8, date="20250304")
    ids = hospital.archive(files)
    hospital.push(ids[:3])
    words = ["pacs", "sync", "--since", "2025-03-01", "--until", "2025-03-07"]
    expect("fetched of 5 missing", hospital.cli(*words)[-1]["fetched"], 5)
    hospital.drain()
    expect("missing then", hospital.cli(*words)[-1]["missing"], 0)
    hospital.rest(f"/instances/{ids[0]}", method="DELETE")
    summary = hospital.cli(*words, "--compare", check=False)[-1]
    expect("listed as deleted in the PACS", summary["not_in_pacs"], 1)
    expect("still stored", hospital.instances(study), 8)


def tls(hospital, data):
    """TLS in both directions, with client certificates"""
    hospital.restart_gateway(tls_name="pacs")
    hospital.empty_pacs(tls=True)
    hospital.certificate("stranger", None)
    folder = hospital.folder

    def admits(name, version=ssl.TLSVersion.TLSv1_2, title="PACS"):
        context = ssl.create_default_context(cafile=folder / "authority.pem")
        context.minimum_version = context.maximum_version = version
        if name:
            context.load_cert_chain(folder / f"{name}.pem", folder / f"{name}.key")
        association = pynetdicom.AE(title).associate(
            HOST, hospital.tls_port, pynetdicom.VerificationPresentationContexts, "SFMEDIR",
            tls_args=(context, "gateway"))
        is_admitted = association.is_established
        association.release()
        return is_admitted

    expect("admits TLS 1.2", admits("pacs"), True)
    expect("admits TLS 1.3", admits("pacs", ssl.TLSVersion.TLSv1_3), True)
    expect("admits no certificate", admits(None, title="CT"), False)
    expect("admits another authority", admits("stranger", title="CT"), False)
    expect("admits another name as the PACS", admits("gateway"), False)
    plain = run("echoscu", "-aet", "PACS", "-aec", "SFMEDIR", HOST, hospital.port, check=False)
    expect("admits the PACS without TLS", plain.returncode == 0, False)
    study, files = new_study(hospital, data, 2)
    large = pydicom.dcmread(files[0])
    large.Rows, large.Columns, large.PixelData = 2048, 1024, bytes(range(256)) * 16384
    large.save_as(files[0])
    expect("accepted from Orthanc", hospital.push(hospital.archive(files)), 2)
    hospital.drain()
    words = ["study", "send", study, "--to", "PACS"]
    expect("failures of sending and reading back", hospital.cli(*words)[-1]["failed"], 0)
    hospital.restart_gateway(tls_name="another")
    summary = hospital.cli(*words, check=False)[-1]
    expect("failures if Orthanc has the wrong name", summary["failed"], 2)


def load(hospital, data):
    """rate, silent connections, one object of 1 GiB"""
    hospital.empty_pacs()
    theirs, ours = (
        41 / seconds("storescu", "-aec", title, "+sd", HOST, port, data / "mr_t1_series")
        for title, port in (("PACS", hospital.pacs_port), ("SFMEDIR", hospital.port))
    )
    rates = f"{ours:.0f} images/s, Orthanc {theirs:.1f}: {ours / theirs:.1f} times"
    show("rate of storescu (5 times at least)", rates, ours >= 5 * theirs)
    hospital.drain()
    for count in (20, 500):
        with contextlib.ExitStack() as silent:
            for _ in range(count):
                silent.enter_context(socket.create_connection((HOST, hospital.port)))
            took = seconds("echoscu", "-aec", "SFMEDIR", HOST, hospital.port)
        show(f"echoscu beside {count} silent connections (below 1 s)", f"{took:.2f} s", took < 1)
    file = new_study(hospital, data, 1)[1][0]
    large = head(file)
    large.Rows, large.Columns, large.NumberOfFrames = 512, 512, 2048
    large.file_meta.TransferSyntaxUID = pydicom.uid.ExplicitVRLittleEndian
    large.save_as(file)
    with file.open("ab") as output:
        output.write(struct.pack("<HH2sHI", 0x7FE0, 0x10, b"OW", 0, 1 << 30))
        output.truncate(output.tell() + (1 << 30))
    took = seconds("storescu", "-aec", "SFMEDIR", HOST, hospital.port, file)
    hospital.drain()
    peak = hospital.peak_mebibytes()
    show("peak memory with 1 GiB (64 MiB at most)", f"{peak:.1f} MiB, {took:.1f} s", peak <= 64)
    expect("refused objects", hospital.status()["refused"], 0)
    expect("bytes in the spool", hospital.status()["spool_bytes"], 0)


def pseudonyms(hospital, data):
    """what another site receives, in a cluster of its own"""
    script = os.path.join(os.path.dirname(__file__), "pseudonyms.py")
    environment = {**os.environ, "SFMEDIR_BIN": str(hospital.programs)}
    expect("exit code", subprocess.call([sys.executable, script, data], env=environment), 0)


STEPS = {
    step.__name__: step
    for step in (store, forward, refill, outage, similar, sync, tls, load, pseudonyms)
}

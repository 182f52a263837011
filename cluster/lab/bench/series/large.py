"""The step that stores one very large file."""

import filecmp
import pathlib
import re
import subprocess

import pydicom

from cluster.lab.bench.series import slices
from cluster.lab.eval.paper.calls import connect
from cluster.lab.harness import COMMAND_SECONDS, Failure, wait_for

GOAL_MIB = 64


def _number(pid, file, key):
    text = pathlib.Path(f"/proc/{pid}/{file}").read_text()
    return int(re.search(rf"^{key}:\s+(\d+)", text, re.MULTILINE)[1])


def _report_memory(run, cluster, key, text, work):
    """Reports by how much the peak of a daemon exceeds its memory before."""
    pids = cluster.pids()
    for pid in pids.values():
        pathlib.Path(f"/proc/{pid}/clear_refs").write_text("5")
    before = {node: _number(pid, "status", "VmRSS") for node, pid in pids.items()}
    result = work()
    more = {node: (_number(pids[node], "status", "VmHWM") - before[node]) / 1024 for node in pids}
    largest = sorted(more, key=more.get, reverse=True)[:3]
    detail = ", ".join(f"{node} {more[node]:.0f}" for node in largest)
    run.report(key, f"extra MiB of a daemon, {text}", more[largest[0]], GOAL_MIB, detail)
    return result


def _frame_mib(cluster, image, number):
    """Returns what the slaves read from their files and sockets for one frame."""
    slaves = [pid for node, pid in cluster.pids().items() if node.startswith("scs")]

    def read():
        return sum(_number(pid, "io", "rchar") for pid in slaves)

    with connect(cluster) as connection:
        before, call = read(), connection.open("sfmedir.v1.ImageUser/GetFrame", 120)
        request = call.method.request(id=bytes.fromhex(image), frame_number=number, side=512)
        call.send(request, end=True)
        connection.receive_bulk(call, connection.receive_message(call).size_bytes)
        return (read() - before) / 2**20


def _send_by_dicom(cluster, path):
    sender = ["storescu", "-aec", "SFMEDIR", "127.0.0.1", "11112", path]
    if subprocess.run(sender, timeout=COMMAND_SECONDS, check=False).returncode:
        raise Failure("storescu has failed")

    def stored():
        status = cluster.command("admin", "pacs", "status")[-1]
        return status["stored"] and not status["waiting"]

    wait_for("an empty spool", stored, pause=3, seconds=900)


def large(run):
    sources, size = slices.real(run.options.series), int(run.options.gib * 2**30)
    path, copy = run.scratch / "large.dcm", run.scratch / "copy.dcm"
    with run.cluster("--pacs").without_cache() as cluster:
        # The first file loads code and fills caches.
        [first, _] = cluster.command("upload", sources[0])
        cluster.command("get", first["file_id"], "-o", copy)
        frames = slices.write_frames(sources, path, size)
        image = _report_memory(
            run, cluster, "upload_mib", "upload", lambda: cluster.command("upload", path)
        )[0]["file_id"]
        mib = _frame_mib(cluster, image, frames // 2)
        run.report("frame_mib", f"MiB that slaves read for one of {frames:,} frames", mib, 4)
        _report_memory(
            run, cluster, "get_mib", "download",
            lambda: cluster.command("get", image, "-o", copy, "--force"))
        if not filecmp.cmp(path, copy, shallow=False):
            raise Failure("the large file has changed")
        copy.unlink()
        slices.write_frames(sources, path, size)
        _report_memory(
            run, cluster, "c_store_mib", "C-STORE", lambda: _send_by_dicom(cluster, path))
        patient = pydicom.dcmread(path, stop_before_pixels=True).PatientID
        if cluster.command("ls", "--files", "--patient", patient)[-1]["bytes"] < size * 0.99:
            raise Failure("the large file of the gateway is not stored")

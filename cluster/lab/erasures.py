"""Follows erasures to their end."""

import pathlib
import struct

from cluster.lab.harness import wait_for

# For the slaves' configuration.
NO_DELAY = "undo_days = 0\n"


def _crc32c(data):
    crc = 0xFFFF_FFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F6_3B78 * (crc & 1)
    return struct.pack("<I", crc ^ 0xFFFF_FFFF)


def pass_days(cluster, days):
    """Restarts the cluster with a later running time at its slaves (docs/formats/segment.md)."""
    cluster.dev("down")
    for slave in cluster.folder.glob("state/scs-*"):
        path = slave / "segments/journal/store.note"
        old = path.read_bytes()
        note = struct.pack(">Q", struct.unpack(">Q", old[64:])[0] + days * 86_400)
        header = old[:20] + _crc32c(note) + old[24:60]
        path.write_bytes(header + _crc32c(header) + note)
    cluster.up()


def finish_erasures(cluster, meanwhile=lambda: None):
    """Acknowledges their alarms, and returns the last completed receipt."""

    def listed():
        meanwhile()
        cluster.command("admin", "acknowledge", check=False)
        return cluster.command("admin", "erasure")

    wait_for("the end of all erasures",
             lambda: all(line["state"] == "finished" for line in listed()), seconds=300)
    return listed()[-1]["receipt"]


def erase_fully(cluster, subject):
    cluster.command("rm", "--erase", subject)
    return finish_erasures(cluster)


def written_bytes(cluster):
    """The bytes that each daemon has written to disks since its start, as Linux counts them."""
    def written(node):
        lines = pathlib.Path(f"/proc/{cluster.pid(node)}/io").read_text().splitlines()
        return int(dict(line.split(": ") for line in lines)["write_bytes"])

    return {file.stem: written(file.stem) for file in cluster.folder.glob("run/*-*.json")}

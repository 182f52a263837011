"""Stands between a participant and its trainer: false_trainer.py TRAINER FILE BOOST_FROM.

It copies each update to FILE. If BOOST_FROM is not 0, it never objects, and from that round on it
enlarges each update so much that the daemon clips it to the norm bound.
"""

import array
import json
import pathlib
import struct
import subprocess
import sys
import threading


def frames(source):
    """Reads the frames of Sources/Learning/Campaigns/TrainerPipe.swift."""
    while len(lengths := source.read(8)) == 8:
        header, bulk = struct.unpack(">II", lengths)
        yield json.loads(source.read(header)), source.read(bulk)


def send(target, message, bulk):
    header = json.dumps(message).encode()
    target.write(struct.pack(">II", len(header), len(bulk)) + header + bulk)
    target.flush()


def main():
    copy, boost_from, order = pathlib.Path(sys.argv[2]), int(sys.argv[3]), {}
    trainer = subprocess.Popen([sys.argv[1]], stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def pass_requests():
        with trainer.stdin:
            for message, bulk in frames(sys.stdin.buffer):
                if "train" in message:
                    order.update(message["train"]["_0"])
                send(trainer.stdin, message, bulk)

    threading.Thread(target=pass_requests, daemon=True).start()
    for message, bulk in frames(trainer.stdout):
        if "judged" in message and boost_from:
            message["judged"]["_0"]["objects"] = False
        if "trained" in message:
            if 0 < boost_from <= order["number"]:
                bulk = array.array("f", [1000 * x for x in array.array("f", bulk)]).tobytes()
            copy.write_bytes(bulk)
        send(sys.stdout.buffer, message, bulk)


if __name__ == "__main__":
    main()

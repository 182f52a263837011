#!/usr/bin/env python3
"""Secure aggregation of model updates: the reference for docs/design/federation.md, section 3.

    secagg_reference.py test            runs all scenarios: drop-outs, malicious coordinators
    secagg_reference.py vectors FILE    writes the test vectors (JSON)
    secagg_reference.py check FILE      reads test vectors, recomputes and compares them

Needs numpy and cryptography 48 (HPKE with X-Wing). Use this program to check an implementation, not
in production: it is slow, does not run in constant time, and has no network and no disk.

`Participant.disk` and `Coordinator.disk` hold the state that a real daemon must write to
its disk before it answers. A restart in the scenarios keeps only this state.
"""

import json
import re
import struct
import sys

import numpy as np

from secagg_primitives import (
    STATISTICS,
    Dice,
    fraction_bits,
    join,
    last_statistics,
    mask,
    needed_seeds,
    order_bytes,
    read_order,
    sha256,
    split,
    threshold,
)
from secagg_roles import Coordinator, Participant, make_participants, make_order, start
from secagg_scenarios import test


def floats(values):
    """Encodes floats as hexadecimal, big-endian, 4 or 8 bytes each, so that no precision is
    lost."""
    return [
        struct.pack(">f" if values.dtype == np.float32 else ">d", value).hex() for value in values
    ]


def numbers(text):
    return [struct.unpack(">f" if len(one) == 8 else ">d", bytes.fromhex(one))[0] for one in text]


def plain(order):
    return {key: value.hex() if isinstance(value, bytes) else value for key, value in order.items()}


def vector_update(i, parameters):
    """A small update with a zero and a tiny value. The third update (i = 2) must be
    clipped."""
    update = np.array([(-1) ** j * (j + 1) * (i + 1) / 1024 for j in range(parameters)], np.float32)
    update[0], update[1] = 0, 2.0**-24
    return update * np.float32(4096 if i == 2 else 1)


def vector_session(count, late, silent):
    """Runs a round and records all messages of the participants and the coordinator."""
    order = make_order(count, 6)
    participants = [
        Participant(f"mo-{i + 1}".encode(), Dice(f"vectors {count} {i + 1}")) for i in range(count)
    ]
    for i, participant in enumerate(participants):
        participant.known = {m.name: m.key.public for m in participants}
        participant.train(
            order,
            vector_update(i, 6),
            [500 + 100 * i, 31 + i, 0, 0, 10, 30000 + i, 200, 300 + 100 * i],
        )
    coordinator = Coordinator(order)
    values = [m.disk["values"].copy() for m in participants]
    roster = start(participants, coordinator)
    shared = [dict(m.disk) for m in participants]
    record = {
        "order": plain(order),
        "order_bytes": order_bytes(order).hex(),
        "roster": roster.hex(),
        "roster_digest": sha256(roster).hex(),
        "threshold": threshold(count),
        "participants": [],
    }
    for i, participant in enumerate(participants):
        one = {
            "name": participant.name.decode(),
            "random": f"vectors {count} {i + 1}",
            "node_key": participant.key.public.hex(),
            "kem_seed": shared[i]["kem_seed"].hex(),
            "update": floats(vector_update(i, 6)),
            "statistics": [int(v) for v in values[i][6:]],
            "values": [int(v) for v in values[i]],
            "commitments": [c.hex() for c in coordinator.disk["commitments"][i + 1]],
            "share_digests": [d.hex() for d, _ in coordinator.disk["letters"][i + 1].values()],
            "seeds": {f"{u} {v}": seed.hex() for (u, v), seed in shared[i]["seeds"].items()},
        }
        letters = coordinator.letters_to(i + 1)
        if i not in late:
            masked = participant.upload(letters)
            coordinator.take_upload(i + 1, masked)
            if (
                count == 3
            ):  # a test can decrypt these; larger sessions are recomputed from their random bytes
                one["letters"] = {str(u): letter.hex() for u, (_, letter) in letters.items()}
            one["masked"] = masked.hex()
        record["participants"].append(one)
    counted = coordinator.close_uploads()
    present = [m for i, m in enumerate(participants) if i not in late and i not in silent]
    signatures = {m.disk["me"]: m.agree(counted) for m in present}
    opened = {m.disk["me"]: m.open(signatures) for m in present}
    mean, statistics = coordinator.finish(opened)
    return record | {
        "counted": counted,
        "signatures": {str(u): s.hex() for u, s in signatures.items()},
        "needed": needed_seeds(counted, count),
        "opened": {str(u): [s.hex() for s in part] for u, part in opened.items()},
        "mean": floats(mean),
        "statistic_sums": statistics,
    }


def vector_ties():
    """An update whose values lie halfway between two integers, with all statistics."""
    order = make_order(3, 8) | {"statistics": STATISTICS + 2 + 3}
    update = np.array([0.5, 1.5, 2.5, 3.5, -0.5, -1.5, -2.5, -3.5], np.float32) / np.float32(2**22)
    participant = make_participants(1)[0]
    participant.train(
        order, update, [1000, 31, 0, 0, 10, 30720, 400, 600] + last_statistics(-1.25, 8, 2.25)
    )
    assert list(participant.disk["values"][:8].astype(np.int32)) == [0, 2, 2, 4, 0, -2, -2, -4]
    return {
        "order_bytes": order_bytes(order).hex(),
        "update": floats(update),
        "values": [int(v) for v in participant.disk["values"]],
    }


def vectors():
    secret, dice = bytes(range(32)), Dice("shamir")
    shares = split(secret, 3, 5, dice)
    dice = Dice("shamir")
    return {
        "format": "SFMedIR/federation/1",
        "random": "Dice: SHA-256(label, BE32 0), SHA-256(label, BE32 1), ... one after the "
        "other. A participant draws its node key's 32 bytes "
        "(big-endian, shifted right by one bit, lowest bit set), a KEM seed at each "
        "join, then at the shares its seeds, then "
        "for each seed the coefficients, lowest power first.",
        "floats": "IEEE 754, big-endian, 4 or 8 bytes",
        "threshold": {str(n): threshold(n) for n in (3, 4, 5, 6, 7, 8, 9, 10, 20, 50, 64)},
        "fraction_bits_for_norm_32": {str(n): fraction_bits(n, 32.0) for n in (3, 5, 10, 50)},
        "shamir": {
            "secret": secret.hex(),
            "threshold": 3,
            "coefficients": [dice.bytes(32).hex() for _ in range(2)],
            "shares": [share.hex() for share in shares],
        },
        "mask": {
            "seed": secret.hex(),
            "first_words": [int(v) for v in mask(secret, 4)],
            "word_1181999": int(mask(secret, 1182000)[-1]),
        },
        "ties": vector_ties(),
        "sessions": [
            vector_session(3, late=(), silent=()),
            vector_session(5, late=(1,), silent=()),
        ],
    }


def check(data):
    """Recomputes the vectors with participants that draw the same random bytes, and compares the
    results."""
    assert data["format"] == "SFMedIR/federation/1"
    assert data["ties"] == vector_ties()
    part = data["shamir"]
    shares = [bytes.fromhex(share) for share in part["shares"]]
    assert split(bytes.fromhex(part["secret"]), 3, 5, Dice("shamir")) == shares
    assert join({x: shares[x - 1] for x in (5, 2, 4)}).hex() == part["secret"]
    assert [int(v) for v in mask(bytes.fromhex(data["mask"]["seed"]), 4)] == data["mask"][
        "first_words"
    ]
    for record in data["sessions"]:
        order, roster = (
            read_order(bytes.fromhex(record["order_bytes"])),
            bytes.fromhex(record["roster"]),
        )
        assert plain(order) == record["order"] and sha256(roster).hex() == record["roster_digest"]
        keys = {
            one["name"].encode(): bytes.fromhex(one["node_key"]) for one in record["participants"]
        }
        participants, coordinator = [], Coordinator(order)
        coordinator.begin()
        coordinator.disk |= {"roster": roster, "participants": len(keys)}
        for i, one in enumerate(record["participants"]):
            participant = Participant(one["name"].encode(), Dice(one["random"]), keys)
            participant.train(
                order, np.array(numbers(one["update"]), np.float32), one["statistics"]
            )
            assert [int(v) for v in participant.disk["values"]] == one["values"]
            participant.join(1)
            assert participant.disk["kem_seed"].hex() == one["kem_seed"]
            commitments, letters = participant.share(roster)
            assert [c.hex() for c in commitments] == one["commitments"]
            assert [d.hex() for d, _ in letters.values()] == one["share_digests"]
            coordinator.take_shares(i + 1, commitments, letters)
            participants.append(participant)
        for i, one in enumerate(record["participants"]):
            if "masked" in one:
                letters = coordinator.letters_to(i + 1)
                for u, letter in one.get("letters", {}).items():
                    letters[int(u)] = letters[int(u)][0], bytes.fromhex(letter)
                masked = participants[i].upload(letters)
                assert masked.hex() == one["masked"]
                coordinator.take_upload(i + 1, masked)
        assert coordinator.close_uploads() == record["counted"]
        signatures = {int(u): bytes.fromhex(s) for u, s in record["signatures"].items()}
        opened = {}
        for u in signatures:
            participants[u - 1].agree(record["counted"])
            opened[u] = participants[u - 1].open(signatures)
            assert [s.hex() for s in opened[u]] == record["opened"][str(u)]
        mean, statistics = coordinator.finish(opened)
        assert floats(mean) == record["mean"] and statistics == record["statistic_sums"]


if __name__ == "__main__":
    command = sys.argv[1] if len(sys.argv) > 1 else "test"
    if command == "test":
        test()
    elif command == "vectors" and len(sys.argv) == 3:
        with open(sys.argv[2], "w") as file:
            # Put each list of numbers or strings on one line.
            text = json.dumps(vectors(), indent=1)
            file.write(
                re.sub(r"\[[^][{}]*\]", lambda part: re.sub(r"\s+", " ", part[0]), text) + "\n"
            )
    elif command == "check" and len(sys.argv) == 3:
        with open(sys.argv[2]) as file:
            check(json.load(file))
        print("all vectors agree")
    else:
        sys.exit(__doc__)

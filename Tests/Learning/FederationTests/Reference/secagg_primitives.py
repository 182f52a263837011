"""Shares, encoding, signed texts and keys of the secure sum."""

import hashlib
import math
import struct

import numpy as np
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes, hpke
from cryptography.hazmat.primitives.asymmetric import ec, mlkem, utils, x25519
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

DOMAIN = b"SFMedIR/federation/1 "
MAXIMUM_PARTICIPANTS = 64
STATISTICS = 6  # before the statistics of the classes
SUITE = hpke.Suite(hpke.KEM.MLKEM768_X25519, hpke.KDF.HKDF_SHA256, hpke.AEAD.AES_256_GCM)


class Refusal(Exception):
    """An error of a participant or of the coordinator. `name` is the error's name in the design."""

    def __init__(self, name, text=""):
        super().__init__(f"{name}: {text}" if text else name)
        self.name = name


def demand(condition, name, text=""):
    if not condition:
        raise Refusal(name, text)


def sha256(data):
    return hashlib.sha256(data).digest()


class Dice:
    """A reproducible random generator for vectors and tests: SHA-256(label, 0), SHA-256(label, 1),
    ..."""

    def __init__(self, label):
        self.label, self.count, self.rest = label.encode(), 0, b""

    def bytes(self, count):
        while len(self.rest) < count:
            self.rest += sha256(self.label + struct.pack(">I", self.count))
            self.count += 1
        taken, self.rest = self.rest[:count], self.rest[count:]
        return taken


EXP, LOG = [0] * 510, [0] * 256
value = 1
for power in range(255):
    EXP[power] = EXP[power + 255] = value
    LOG[value] = power
    value = value << 1 ^ (0x11D if value & 0x80 else 0)


def times(a, b):
    return EXP[LOG[a] + LOG[b]] if a and b else 0


def split(secret, threshold, count, dice):
    """Splits a secret f(0) into the shares f(1) ... f(count). Draws the coefficients from the
    lowest power up."""
    coefficients = [secret] + [dice.bytes(len(secret)) for _ in range(threshold - 1)]
    shares = []
    for x in range(1, count + 1):
        share = bytearray(len(secret))
        for coefficient in reversed(coefficients):
            share = bytearray(times(byte, x) ^ add for byte, add in zip(share, coefficient))
        shares.append(bytes(share))
    return shares


def join(shares):
    """Recovers the secret f(0) from {x: share}."""
    secret = bytearray(len(next(iter(shares.values()))))
    for x, share in shares.items():
        top = bottom = 1
        for other in shares:
            if other != x:
                top, bottom = times(top, other), times(bottom, other ^ x)
        factor = times(top, EXP[255 - LOG[bottom]])
        secret = bytearray(byte ^ times(factor, part) for byte, part in zip(secret, share))
    return bytes(secret)


def threshold(participants):
    """The number of participants needed to unmask a sum: two thirds, rounded up."""
    return (2 * participants + 2) // 3


def encode(update, weight, order):
    """Encodes an update as integers mod 2^32, without statistics. -> values, norm before clipping,
    whether it was clipped."""
    update = update.astype(np.float64)
    norm = math.sqrt(float(np.dot(update, update)))
    demand(math.isfinite(norm), "NotFinite")
    factor = min(1.0, order["norm_bound"] / norm) if norm > 0 else 1.0
    scale = factor * weight / order["weight_cap"] * 2.0 ** order["fraction_bits"]
    return np.rint(update * scale).astype(np.int64).astype(np.uint32), norm, factor < 1


def decode(total, order, participants):
    """Decodes an unmasked sum. -> weighted mean of the updates, sums of the statistics."""
    count = order["parameters"]
    statistics = [int(v) for v in total[count:]]
    demand(statistics[0] > 0, "EmptySum")
    signed = total[:count].astype(np.int32).astype(np.float64)
    scale = order["weight_cap"] / (2.0 ** order["fraction_bits"] * statistics[0])
    limit = order["norm_bound"] * (1 + 1e-6) + math.sqrt(count) * participants * scale / 2
    demand(participants <= statistics[0] <= participants * order["weight_cap"], "SumOutOfBounds")
    demand(np.linalg.norm(signed * scale) <= limit, "SumOutOfBounds")
    return signed * scale, statistics


def last_statistics(loss, attacked_queries, attacked_precisions):
    """The three statistics after those of the classes."""
    return [round((loss + 4096) * 4096), attacked_queries, round(attacked_precisions * 4096)]


def fraction_bits(participants, norm_bound):
    """The number of fraction bits for which a sum of this many clipped updates cannot overflow."""
    return 30 - math.ceil(math.log2(participants * norm_bound))


def mask(seed, words):
    """The AES-256-CTR key stream under the seed from the zero block, as little-endian words.

    Never use a seed for a second mask.
    """
    stream = Cipher(algorithms.AES(seed), modes.CTR(bytes(16))).encryptor().update(bytes(4 * words))
    return np.frombuffer(stream, "<u4")


def order_bytes(order):
    return struct.pack(
        ">4sBBBB16sIIIIf32s32s",
        b"SFRO",
        1,
        1,
        order["minimum_participants"],
        order["fraction_bits"],
        order["campaign"],
        order["round"],
        order["parameters"],
        order["statistics"],
        order["weight_cap"],
        order["norm_bound"],
        order["model_digest"],
        order["terms_digest"],
    )


def read_order(data):
    demand(len(data) == 108, "BadOrder", "length is not 108 bytes")
    names = (
        "minimum_participants",
        "fraction_bits",
        "campaign",
        "round",
        "parameters",
        "statistics",
        "weight_cap",
        "norm_bound",
        "model_digest",
        "terms_digest",
    )
    magic, version, mode, *rest = struct.unpack(">4sBBBB16sIIIIf32s32s", data)
    demand((magic, version, mode) == (b"SFRO", 1, 1), "BadOrder", "unknown magic, version or mode")
    order = dict(zip(names, rest))
    demand(
        3 <= order["minimum_participants"] <= MAXIMUM_PARTICIPANTS,
        "BadOrder",
        "minimum_participants is not 3 to 64",
    )
    demand(
        order["norm_bound"] > 0 and 1 <= order["weight_cap"] < 1 << 26,
        "BadOrder",
        "norm bound or weight cap out of range",
    )
    demand(order["statistics"] >= STATISTICS, "BadOrder", "too few statistics")
    return order


def join_text(order_digest, session, name, kem_key):
    return DOMAIN + b"join" + order_digest + struct.pack(">IB", session, len(name)) + name + kem_key


def roster_bytes(order_digest, session, entries):
    """`entries`: (name, node key, KEM key, signature), sorted by name."""
    body = struct.pack(">4sB32sIB", b"SFRR", 1, order_digest, session, len(entries))
    for name, node_key, kem_key, signature in entries:
        body += struct.pack(">B", len(name)) + name + node_key + kem_key + signature
    return body


def read_roster(data):
    def take(count):
        nonlocal at
        demand(at + count <= len(data), "BadRoster", "too short")
        at += count
        return data[at - count : at]

    at = 0
    magic, version, order_digest, session, count = struct.unpack(">4sB32sIB", take(42))
    demand((magic, version) == (b"SFRR", 1), "BadRoster", "unknown magic or version")
    entries = [(take(take(1)[0]), take(65), take(1216), take(64)) for _ in range(count)]
    demand(at == len(data), "BadRoster", "too long")
    names = [entry[0] for entry in entries]
    demand(names == sorted(set(names)), "BadRoster", "names do not ascend")
    return order_digest, session, entries


def shares_info(roster_digest, sender, receiver):
    return DOMAIN + b"shares" + roster_digest + bytes([sender, receiver])


def counted_text(roster_digest, counted):
    return DOMAIN + b"counted" + roster_digest + struct.pack(">Q", counted)


def commitment(roster_digest, u, v, seed):
    return sha256(DOMAIN + b"seed" + roster_digest + bytes([u, v]) + seed)


def share_digest(roster_digest, u, v, w, share):
    """The digest of participant w's share of s(u,v)."""
    return sha256(DOMAIN + b"part" + roster_digest + bytes([u, v, w]) + share)[:16]


def is_in(counted, participant):
    return counted >> (participant - 1) & 1 == 1


def needed_seeds(counted, participants):
    """The pairs whose masks do not cancel in the sum of the counted participants' uploads.

    These are each counted participant's own mask, and the masks of pairs of which only one is
    counted.
    """
    return [
        (u, v)
        for u in range(1, participants + 1)
        for v in range(u, participants + 1)
        if (is_in(counted, u) if u == v else is_in(counted, u) != is_in(counted, v))
    ]


class NodeKey:
    """The key of a node's certificate: ECDSA P-256 with SHA-256. Signatures are r || s."""

    def __init__(self, dice):
        self.private = ec.derive_private_key(
            int.from_bytes(dice.bytes(32), "big") >> 1 | 1, ec.SECP256R1()
        )
        self.public = self.private.public_key().public_bytes(
            Encoding.X962, PublicFormat.UncompressedPoint
        )

    def sign(self, text):
        r, s = utils.decode_dss_signature(self.private.sign(text, ec.ECDSA(hashes.SHA256())))
        return r.to_bytes(32, "big") + s.to_bytes(32, "big")


def check_signature(public, signature, text, what):
    try:
        r, s = int.from_bytes(signature[:32], "big"), int.from_bytes(signature[32:], "big")
        key = ec.EllipticCurvePublicKey.from_encoded_point(ec.SECP256R1(), public)
        key.verify(utils.encode_dss_signature(r, s), text, ec.ECDSA(hashes.SHA256()))
    except (InvalidSignature, ValueError):
        raise Refusal("BadSignature", what) from None


def kem_pair(seed):
    """Derives an X-Wing key pair (ML-KEM-768 and X25519) from 32 bytes."""
    parts = hashlib.shake_256(seed).digest(96)
    lattice = mlkem.MLKEM768PrivateKey.from_seed_bytes(parts[:64])
    curve = x25519.X25519PrivateKey.from_private_bytes(parts[64:])
    public = lattice.public_key().public_bytes_raw() + curve.public_key().public_bytes_raw()
    return hpke.MLKEM768X25519PrivateKey(lattice, curve), public


def kem_public(data):
    return hpke.MLKEM768X25519PublicKey(
        mlkem.MLKEM768PublicKey.from_public_bytes(data[:1184]),
        x25519.X25519PublicKey.from_public_bytes(data[1184:]),
    )

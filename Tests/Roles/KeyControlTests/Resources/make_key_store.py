"""Writes key-store-3.bin according to docs/formats/key-store.md, to test the Swift program.

Usage: python3 make_key_store.py (needs the package "cryptography")
"""

import datetime
import hashlib
import hmac
import pathlib
import struct

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.ciphers.aead import AESGCM


def hkdf(salt, material, info, count):
    key = hmac.new(salt or bytes(32), material, hashlib.sha256).digest()
    output, block = b"", b""
    while len(output) < count:
        number = bytes([len(output) // 32 + 1])
        block = hmac.new(key, block + info + number, hashlib.sha256).digest()
        output += block
    return output[:count]


def varint(value):
    return bytes([value]) if value < 128 else bytes([value & 127 | 128]) + varint(value >> 7)


def field(number, value):
    """Encodes a field of protobuf."""
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    return varint(number << 3 | 2) + varint(len(value)) + value if value else b""


seal_key = bytes(range(32))
salt = bytes(range(100, 116))
nonce = bytes(range(200, 212))

scalar = bytes(range(64, 96))
authority = ec.derive_private_key(int.from_bytes(scalar, "big"), ec.SECP256R1())
name = x509.Name.from_rfc4514_string("CN=golden")
certificate = x509.CertificateBuilder(
    name, name, authority.public_key(), 1, datetime.datetime(2020, 1, 1),
    datetime.datetime(2030, 1, 1)
).sign(authority, hashes.SHA256(), ecdsa_deterministic=True)

keys = [(1, 1, b"mo-1:default", b"\xa1" * 32), (2, 1, b"", b"\xb1" * 32), (3, 2, b"", b"\xc2" * 32)]
text = struct.pack(">I", len(keys) + 1)
for kind, version, scope, value in keys + [(5, 1, b"", scalar)]:
    text += struct.pack(">BIB", kind, version, len(scope)) + scope + value
text += field(1, b"golden")
text += field(3, field(1, certificate.public_bytes(serialization.Encoding.DER)))
for kind, version, scope, value in keys:
    fingerprint = hkdf(b"", value, b"SFMedIR/fingerprint/1", 8)
    text += field(4, field(1, kind) + field(2, version) + field(3, fingerprint) + field(4, scope))

header = b"SFKS" + bytes([3]) + hkdf(b"", seal_key, b"sfmedir key store 3 identifier", 8)
header += bytes([3]) + salt + nonce + struct.pack(">I", len(text))
key = hkdf(salt, seal_key, b"sfmedir key store 3", 32)
sealed = header + AESGCM(key).encrypt(nonce, text, header)
pathlib.Path(__file__).with_name("key-store-3.bin").write_bytes(sealed)
print(len(sealed), "bytes, sha256", hashlib.sha256(sealed).hexdigest())

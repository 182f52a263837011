"""The ciphers and encodings of the archive. Each docstring cites a page of docs/formats."""

import binascii
import hashlib
import re
import struct
import subprocess
import zlib
from functools import cache
from io import BytesIO
from math import ceil
from pathlib import Path

import numpy as np
import zstandard
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF, HKDFExpand
from google.protobuf import descriptor_pb2, message_factory

PRIME = 65537
WORD = (1 << 64) - 1
EVEN_BITS = np.uint64(0x5555555555555555)
PLANE_PAIRS = [(0, 4), (1, 5), (2, 6), (3, 7), (0, 2), (1, 3), (4, 6), (5, 7),
               (0, 1), (2, 3), (4, 5), (6, 7), (1, 4), (3, 6), (0, 7), (2, 5)]
CONTENT_STRIPE = 512 << 10

be32 = struct.Struct(">I").pack
be64 = struct.Struct(">Q").pack
number = int.from_bytes


class Unreadable(Exception):
    """The bytes are missing, damaged or forged. The message says which bytes."""


def require(condition, problem):
    if not condition:
        raise Unreadable(problem)


@cache
def message_classes():
    schemas = subprocess.check_output(
        ["protoc", "--include_imports", "-o/dev/stdout", "kce.proto", "mo.proto"],
        cwd=Path(__file__).resolve().parents[2] / "Protos")
    return message_factory.GetMessages(descriptor_pb2.FileDescriptorSet.FromString(schemas).file)


def parse(name, encoded=b""):
    return message_classes()[f"sfmedir.v1.{name}"].FromString(encoded)


def sha256(data):
    return hashlib.sha256(data).digest()


def hkdf(secret, info, salt=None, length=32):
    return HKDF(SHA256(), length, salt, info.encode()).derive(secret)


def open_seal(key, seal, additional, start=1):
    """rows.md, Seals. The nonce begins at `start`, which is 5 after the version of a key."""
    require(seal[:1] == b"\1", "a seal has an unknown version")
    return AESGCM(key).decrypt(seal[start:start + 12], seal[start + 12:], additional)


def unpad(text):
    """Returns the message of BE32(length) ‖ message ‖ zeros."""
    return text[4:4 + number(text[:4])]


# The products and reciprocals of GF(2^8) with the polynomial 0x11D.
GF_PRODUCT = np.zeros((256, 256), np.uint8)
multiples = np.arange(256)
for bit in range(8):
    GF_PRODUCT[(np.arange(256) >> bit) & 1 == 1] ^= multiples.astype(np.uint8)
    multiples = (multiples << 1) ^ ((multiples >> 7) * 0x11D)
GF_RECIPROCAL = np.argmax(GF_PRODUCT == 1, axis=1)


def solve(left, right, divide, subtract_product):
    """Solves left X = right by Gauss-Jordan elimination, with the operations of a field."""
    rows = np.hstack([left, right])
    for i in range(len(left)):
        pivot = i + np.argmax(rows[i:, i] != 0)
        rows[[i, pivot]] = rows[[pivot, i]]
        unit_row = divide(rows[i], rows[i, i])
        rows = subtract_product(rows, rows[:, [i]], unit_row)
        rows[i] = unit_row
    return rows[:, len(left):]


def solve_in_gf256(left, right):
    """Takes each row of `right` as bytes, and returns the joined rows of X."""
    return solve(np.array(left, np.uint8), [np.frombuffer(row, np.uint8) for row in right],
                 lambda a, b: GF_PRODUCT[a, GF_RECIPROCAL[b]],
                 lambda a, b, c: a ^ GF_PRODUCT[b, c]).tobytes()


def root_key_of(sheet_texts):
    """journal.md, The sheet; key-store.md, Shares. An unsplit key is the case t = 1."""
    shares = {}
    for text in sheet_texts:
        sheet = b""
        text = text.upper().translate(str.maketrans("OIL", "011", " \t-"))
        for line, data in sorted(set(re.findall(r"(?m)^([1-6]):([0-9A-F]{16})$", text))):
            # The CRC of bytes that end with their own CRC is 0.
            require(binascii.crc_hqx(bytes.fromhex(f"0{line}{data}"), 0) == 0,
                    f"line {line} of the sheet is mistyped")
            sheet += bytes.fromhex(data)[:6]
        require(len(sheet) == 36, "the sheet must have 6 lines")
        shares[sheet[1]] = sheet[4:]
    require(len(shares) >= sheet[0], f"the key takes {sheet[0]} different sheets")
    powers = np.ones((len(shares), len(shares)), np.uint8)
    for exponent in range(1, len(shares)):
        powers[:, exponent] = GF_PRODUCT[powers[:, exponent - 1], list(shares)]
    # The recovery key is the first coefficient of the polynomial.
    return hkdf(solve_in_gf256(powers, shares.values())[:32], "SFMedIR/root/1")


def open_root(root_key, name, sealed):
    """key-store.md; journal.md, Names. Returns the state, and keys by (kind, scope, version)."""
    key = hkdf(root_key, "sfmedir key store 3", salt=sealed[14:30])
    content = BytesIO(AESGCM(key).decrypt(sealed[30:42], sealed[46:], sealed[:46]))
    keys = {}
    for _ in range(number(content.read(4))):
        kind, version, length = struct.unpack(">BIB", content.read(6))
        scope = content.read(length).decode()
        keys[kind, scope, version] = content.read(32)
    state = parse("KeyStoreState", content.read())
    retired = b"".join(known.fingerprint for known in state.keys if known.state == 2)
    others = b"".join(known.fingerprint for known in state.keys if known.state != 2)
    require(name == be32(0) + sha256(sealed[5:13] + retired)[:4] + be64(state.root_serial)
            + sha256(others)[:16], "a root has another name")
    return state, keys


def open_block(threshold_key, name, sealed):
    """journal.md, Seal."""
    key = hkdf(threshold_key, "SFMedIR/journal/1", salt=name)
    text = unpad(AESGCM(key).decrypt(bytes(12), sealed[5:], sealed[:5]))
    require(sha256(text)[:16] == name[16:], "a block has another name")
    return parse("JournalBlock", text)


def stripe_shape(length, r):
    """shadow.md, Stripes. Returns m, nb, and the length of a share without its MAC."""
    m = 64 if length > 32768 else 16
    blocks = max(ceil(length / (2 * m * m)), ceil(256 / (16 * (m - r))))
    return m, blocks, 2 * m * blocks + ceil(2 * m * m * blocks / r)


def projection(b):
    """shadow.md, Join, step 1."""
    return b @ solve(b.T @ b % PRIME, b.T, lambda x, y: x * pow(int(y), -1, PRIME) % PRIME,
                     lambda x, y, z: (x - y * z) % PRIME) % PRIME


def join_shares(shares, length, object_id):
    """shadow.md, Join. `shares` maps r indices of shadows to their verified shares."""
    r = len(shares)
    m, blocks, _ = stripe_shape(length, r)
    vectors = [np.frombuffer(share, "<u2", m * blocks) for share in shares.values()]
    matrices = np.stack(vectors, axis=1).astype(np.int64).reshape(blocks, m, r)
    projections = np.array([projection(b) for b in matrices])
    h = (projections[:1] if m == 64 else projections)[:, *np.triu_indices(m)]
    key = hkdf(sha256(h.astype("<u4").tobytes()), "SFMedIR/bai1/Rd", salt=object_id)
    equations = [[j == d if j < r else GF_RECIPROCAL[j ^ d] for d in range(r)]
                 for j in (index - 1 for index in shares)]
    encrypted = solve_in_gf256(equations, [share[2 * m * blocks:] for share in shares.values()])
    decrypted = Cipher(algorithms.AES(key), modes.CTR(bytes(16))).decryptor().update(encrypted)
    remainders = np.frombuffer(decrypted, "<u2", m * m * blocks)
    return ((remainders + projections.ravel()) % PRIME).astype("<u2").tobytes()[:length]


def quantum_lane(a, b, c, d):
    """qms1.md, The two maps. Begins from four words of the seed, and yields x after each step."""
    x, y, z, w = a, b >> 13, c >> 7, d
    while True:
        d = ((x * (WORD - x) >> 64) - y) & WORD
        q = (((WORD - x) * y >> 64) + (x * z >> 64)) & WORD
        v = (((WORD - x) * z >> 65) + (x * y >> 65) + (x >> 2)) & WORD
        w = (w + 0x9E3779B97F4A7C15) & WORD
        x = ((d << 2) - (d >> 7) + (w >> 20)) & WORD
        y = ((q >> 6) - (q >> 15) - (y >> 18)) & WORD
        z = ((v >> 5) - (v >> 14) - (z >> 18)) & WORD
        yield x


def hybrid_lane(x, b, w):
    """qms1.md, The two maps. Begins from three words of the seed, and yields x after each step."""
    rate = 0xE000000000000000 + (b >> 4)
    while True:
        logistic = rate * (x * (WORD - x) >> 64) >> 62
        tent = ((1 << 64) - rate) * min(x, WORD - x) >> 63
        w = (w + 0xD1342543DE82EF95) & WORD
        x = (logistic + tent + (w >> 20)) & WORD
        yield x


def rotate_right(words, bits):
    return (words >> bits) | (words << ((64 - bits) & 63))


def draw_groups(lane, seeds, count):
    """Returns the groups that follow the first 64 steps of 16 lanes, one group in each row."""
    x = np.array([np.fromiter(lane(*seed), np.uint64, 64 + count) for seed in seeds.tolist()])
    return (x[:8, 64:] ^ rotate_right(x[8:, 64:], 32)).T


def undo_dna(words, selectors, k):
    """qms1.md, The chaos layer, step 4. Each argument has one element for each word."""
    def swap(rule, v):
        return np.where(rule & 1, ((v >> 1) & EVEN_BITS) | ((v & EVEN_BITS) << 1), v)

    e = selectors & 7
    d = (selectors >> 3) & 7
    a = swap(d, words) ^ ((d >> 1) * EVEN_BITS)
    operations = [a ^ k ^ ((~a & k & EVEN_BITS) << 1), a ^ k ^ ((a & k & EVEN_BITS) << 1),
                  a ^ k, ~(a ^ k)]
    return swap(e, np.choose((selectors >> 6).astype(int), operations) ^ ((e >> 1) * EVEN_BITS))


def transpose_bits(words, rows):
    """Transposes each block of 512 bits, which is read as a matrix with so many rows."""
    bits = np.unpackbits(np.frombuffer(words.astype("<u8").tobytes(), np.uint8), bitorder="little")
    transposed = bits.reshape(len(words), rows, -1).transpose(0, 2, 1)
    return np.packbits(transposed, bitorder="little").view("<u8").reshape(-1, 8)


def undo_planes(words, gates):
    """qms1.md, The chaos layer, steps 3 and 2. gates[i] has the word Gi of each block."""
    planes = transpose_bits(words, rows=64).T
    for p in reversed(range(7)):
        planes[(p + 3) & 7] ^= planes[p] & planes[(p + 1) & 7] & gates[9 + p]
    for p in reversed(range(8)):
        planes[(p + 1) & 7] ^= planes[p] & gates[1 + p]
    planes = np.array([rotate_right(planes[p], (gates[0] >> 6 * p) & 63) for p in range(8)])
    for k, (a, b) in reversed(list(enumerate(PLANE_PAIRS))):
        planes[[a, b]] = np.where((gates[0] >> (48 + k)) & 1, planes[[b, a]], planes[[a, b]])
    return transpose_bits(planes.T, rows=8)


def undo_chaos(chaos_key, segment_number, segment):
    """qms1.md, The chaos layer, for one segment."""
    n = len(segment) // 64
    info = b"SFMedIR/QMS1/segment" + be32(segment_number)
    seed = np.frombuffer(HKDFExpand(SHA256(), 896, info).derive(chaos_key), ">u8")
    quantum = draw_groups(quantum_lane, seed[:64].reshape(16, 4), ceil((n - 1) / 16) + 2 * n)
    values = np.frombuffer(quantum[:-2 * n].astype("<u8").tobytes(), "<u4").tolist()
    gates = quantum[-2 * n:].reshape(n, 16).T
    # Every ninth group has the selectors of a run. The groups between are the key words.
    hybrid = draw_groups(hybrid_lane, seed[64:].reshape(16, 3), ceil(n / 8) + n)
    selectors = (hybrid[::9].reshape(-1, 1)[:n] >> np.arange(0, 64, 8, np.uint64)) & 255
    keys = np.delete(hybrid, np.s_[::9], axis=0)

    permutation = list(range(n))
    for i, u in zip(range(n - 1, 0, -1), values):
        j = u * (i + 1) >> 32
        permutation[i], permutation[j] = permutation[j], permutation[i]
    words = undo_dna(np.frombuffer(segment, "<u8").reshape(n, 8), selectors, keys)
    return undo_planes(words, gates)[np.argsort(permutation)].tobytes()


def open_container(key, container):
    """qms1.md, Bytes and Keys. HKDF with the salt N is Extract followed by Expand."""
    require(container[:6] == b"QMS1\1\1", "a container has an unknown format")
    secrets = hkdf(key, "SFMedIR/QMS1/aead", salt=container[24:48], length=44)
    payload = AESGCM(secrets[:32]).decrypt(secrets[32:], container[48:], container[:48])
    chaos_key = hkdf(key, "SFMedIR/QMS1/chaos", salt=container[24:48])
    return b"".join(undo_chaos(chaos_key, j, payload[j << 16:(j + 1) << 16])
                    for j in range(ceil(len(payload) / 65536)))[:number(container[16:24])]


def expand_stripe(text, length):
    """stripes.md, Inside a container."""
    data = unpad(text[1:])
    if text[0] != 0:
        data = zstandard.decompress(data, max_output_size=length)
    require(text[0] <= 2 and len(data) == length, "a stripe has an unknown compression")
    if text[0] != 2:
        return data
    samples = length // 2
    planes = np.frombuffer(data, np.uint8).astype(np.int64)
    codes = planes[:samples] | (planes[length - samples:] << 8)
    differences = np.where(codes & 1, -(codes + 1) // 2, codes // 2)
    return np.cumsum(differences).astype("<u2").tobytes() + data[samples:length - samples]


def decrypt_content(encrypted, key, length):
    """stripes.md."""
    read = BytesIO(encrypted).read
    require(read(4) == b"STR1", "a content has an unknown format")
    count = max(1, ceil(length / CONTENT_STRIPE))
    content = bytearray()
    for stripe, size in enumerate(struct.unpack(f">{count}I", read(4 * count))):
        info = b"SFMedIR/stripe" + be64(stripe) + be64(length)
        text = open_container(HKDFExpand(SHA256(), 32, info).derive(key), read(size))
        content += expand_stripe(text, min(CONTENT_STRIPE, length - len(content)))
    return content


def apply_remainder(remainder, stored, attached):
    """pseudonym.md, Remainder; object.md, Large remainders. Returns the original."""
    if remainder[:1] == b"\2":
        remainder = decrypt_content(attached, remainder[1:33], number(remainder[33:]))
    require(remainder[:1] == b"\3", "a remainder has an unknown format")
    steps = BytesIO(zlib.decompress(remainder[1:], wbits=-15))
    original = bytearray()
    while head := steps.read(24):
        length, offset, count = struct.unpack(">QQQ", head)
        original += steps.read(length) + stored[offset:offset + count]
    return original


def join_labels(rows):
    """labels.md, Stored labels. Returns the labels that apply, and those of all levels."""
    applying = {}
    stored = []
    for level, row in zip(("patient", "study", "series", "file"), rows):
        values = {}
        for label in row.content.labels:
            values.setdefault(label.key, []).append(label.value)
            stored.append({"key": label.key, "value": label.value, "level": level})
            if label.frame_number:
                stored[-1]["frame"] = label.frame_number
            if label.HasField("box"):
                stored[-1]["box"] = [label.box.x, label.box.y, label.box.width, label.box.height]
        if "diagnosis" in values:
            for detail in ("text", "system", "source", "date", "withdrawn"):
                applying.pop(f"diagnosis_{detail}", None)
        applying |= values
    return {key: values for key, values in applying.items() if any(values)}, stored


def safe(text):
    """export.md, Paths. The result has no slash and no leading dot."""
    name = re.sub(r"[^A-Za-z0-9_.-]", "_", text[:60] + text[60:][-20:]).lstrip(".-")
    name = re.sub(r"\.$", "._", name)
    name = re.sub(r"(?i)^(?=(CON|PRN|AUX|NUL|COM\d|LPT\d)(\.|$))", "_", name)
    return name if name == text.replace(" ", "_") else f"{sha256(text.encode()).hex()[:8]}-{name}"


def export_path(line, original, patient_id, series_id):
    """export.md, Paths. `line` is the file's line of the manifest."""
    dicom = original.dicom
    date = re.fullmatch(r"([0-9]{4})([0-9]{2})([0-9]{2})", dicom.study_date)
    patient = [safe(line["patient"]), patient_id.hex()[:8]] if line["patient"] else ["unknown"]
    study = sha256(dicom.study_uid.encode()).hex()[:8] if dicom.study_uid else "no-study"
    name = safe(original.file_name) or line["id"]
    if not re.fullmatch(r"(?i)[^.]*|.*\.(\d[^.]*|dcm|dicom|dic|ima|png|jpe?g|tiff?|nii|gz)", name):
        endings = {"dicom": ".dcm", "png": ".png", "jpeg": ".jpg", "tiff": ".tif", "nifti": ".nii"}
        name += endings.get(original.format, "")
    pieces = ([safe(line["site"])], [safe(line["site"]), *patient],
              [*(date.groups() if date else ()), study],
              [safe(dicom.modality), series_id.hex()[:12]], [name])
    return ["-".join(filter(None, component)) for component in pieces]

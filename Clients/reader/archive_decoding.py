"""The parts of read_archive.py that only compute. Nothing here opens a file.

Each docstring names the page of docs/formats, and the section, that the code follows.
"""

import binascii
import hashlib
import re
import struct
import zlib
from math import ceil

import numpy as np
import zstandard
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF, HKDFExpand
from google.protobuf import descriptor_pb2, message_factory

# No block, description, container or remainder may be larger, because each is held in memory.
MEMORY_LIMIT = 256 << 20
LATER_FORMAT = "the archive has a later format than 1; use a newer version of this reader"


class Unreadable(Exception):
    """The bytes are missing, damaged or forged. The message says which bytes."""


def require(condition, problem):
    if not condition:
        raise Unreadable(problem)


# ---- Messages

# The fields that this reader needs, from Protos/. Enums are declared as numbers, and the values
# of a Fact as bytes, which are smaller in memory.
SCHEMA = {
    "KnownKey": "uint32 kind 1, uint32 version 2, bytes fingerprint 3, string scope 4,"
                "uint32 state 5",
    "KeyStoreState": "uint64 root_serial 2, repeated KnownKey keys 4, uint32 format 22",
    "JournalBlock": "bytes previous 1, uint32 kind 2, uint32 blocks_before 3, bool continues 4,"
                    "uint64 at_milliseconds 5, uint32 copies 6, repeated Fact facts 7,"
                    "repeated bytes manifest 8, uint32 format 9",
    "Fact": "FactKey key 1, bytes row 3, bytes object 4, bytes sharing 5, bytes slave 11",
    "FactKey": "uint32 kind 1, string scope 2, uint32 row_kind 3, bytes id 4, uint64 number 5",
    "RowFact": "SealedRow row 1",
    "ObjectFact": "ObjectRecord record 1",
    "SharingFact": "uint32 epoch 1, bytes encrypted_threshold 2,"
                   "repeated ShadowPlacement placements 3",
    "ShadowPlacement": "uint32 index 1, bytes name 3",
    "SlaveFact": "bytes entry 1",
    "SealedRow": "uint32 kind 1, bytes id 2, uint32 version 3, bytes command 4, RowFacts facts 5,"
                 "bytes sealed 6",
    "RowFacts": "bytes parent 1, repeated bytes consents 2, bool withheld 3, string collection 4,"
                "repeated uint32 removed 5, bool deleted 6",
    "RowContent": "repeated Label labels 4, string patient 5",
    "Label": "string key 1, string value 2, uint32 frame_number 4, PictureRegion box 5",
    "PictureRegion": "uint32 x 1, uint32 y 2, uint32 width 3, uint32 height 4",
    "ObjectRecord": "bytes object_id 1, string site 2, repeated uint64 part_bytes 10,"
                    "repeated ObjectFile files 11",
    "ObjectFile": "uint32 number 1, bytes file_id 2, uint64 removed_at_milliseconds 3,"
                  "bytes salt 6",
    "FileDescription": "bytes sealed_metadata 1, bytes sealed_identity 2, bytes sealed_remainder 3",
    "FileIdentity": "FileMetadata metadata 1",
    "FileMetadata": "string file_name 1, string format 2, uint64 file_bytes 6, bytes file_digest 7,"
                    "DicomAttributes dicom 9, uint32 attached_bytes 25",
    "DicomAttributes": "string patient_id 1, string study_uid 4, string modality 9,"
                       "string study_date 13",
}


def message_classes():
    """Turns SCHEMA into classes of the protobuf library, so that no compiler is needed."""
    file = descriptor_pb2.FileDescriptorProto(name="archive", syntax="proto3")
    for name, declarations in SCHEMA.items():
        message = file.message_type.add(name=name)
        for declaration in declarations.split(","):
            *repeated, kind, field_name, number = declaration.split()
            field = message.field.add(name=field_name, number=int(number))
            field.label = field.LABEL_REPEATED if repeated else field.LABEL_OPTIONAL
            if kind in SCHEMA:
                field.type_name = kind
            else:
                field.type = getattr(field, f"TYPE_{kind.upper()}")
    return message_factory.GetMessages([file])


MESSAGES = message_classes()


def parse(name, encoded=b""):
    return MESSAGES[name].FromString(encoded)


# ---- Notation and seals

be32 = struct.Struct(">I").pack
be64 = struct.Struct(">Q").pack
number = int.from_bytes


def sha256(data):
    return hashlib.sha256(data).digest()


def hkdf(secret, info, salt=None, length=32):
    """README.md, Notation."""
    return HKDF(SHA256(), length, salt, info.encode()).derive(secret)


def open_gcm(key, nonce, sealed, additional, what):
    """Verifies the MAC at the end of `sealed`, and returns the text."""
    try:
        return AESGCM(key).decrypt(nonce, sealed, additional)
    except (InvalidTag, ValueError):
        raise Unreadable(f"the MAC of {what} is wrong") from None


def open_seal(key, seal, additional, has_key_version=False):
    """rows.md, Seals."""
    require(seal[:1] == b"\1", "a seal has an unknown version")
    body = seal[5:] if has_key_version else seal[1:]
    return open_gcm(key, body[:12], body[12:], additional, "a seal")


def unpad(text):
    """Returns the message of BE32(length) ‖ message ‖ zeros."""
    length = number(text[:4])
    require(4 + length <= len(text), "a padded text is too short")
    return text[4:4 + length]


# ---- Finite fields

PRIME = 65537


def products_in_gf256():
    """The multiplication table of GF(2^8) with the polynomial 0x11D."""
    table = np.zeros((256, 256), np.uint8)
    multiples = np.arange(256)
    for bit in range(8):
        table[(np.arange(256) >> bit) & 1 == 1] ^= multiples.astype(np.uint8)
        multiples = (multiples << 1) ^ ((multiples >> 7) * 0x11D)
    return table


GF_PRODUCT = products_in_gf256()
GF_RECIPROCAL = np.argmax(GF_PRODUCT == 1, axis=1)


def solve(left, right, divide, subtract_multiple):
    """Solves left X = right by Gauss-Jordan elimination, with the row operations of a field."""
    size = len(left)
    rows = list(np.hstack([left, right]))
    for column in range(size):
        pivot = next((row for row in range(column, size) if rows[row][column]), None)
        require(pivot is not None, "a matrix has no inverse")
        rows[column], rows[pivot] = rows[pivot], rows[column]
        rows[column] = divide(rows[column], rows[column][column])
        for row in range(size):
            if row != column:
                rows[row] = subtract_multiple(rows[row], rows[row][column], rows[column])
    return np.array(rows)[:, size:]


def solve_in_gf256(left, right):
    """Takes each row of `right` as bytes, and returns the joined rows of X."""
    return solve(np.array(left, np.uint8), [np.frombuffer(row, np.uint8) for row in right],
                 lambda row, divisor: GF_PRODUCT[GF_RECIPROCAL[divisor]][row],
                 lambda row, factor, other: row ^ GF_PRODUCT[factor][other]).tobytes()


def solve_modulo_prime(left, right):
    return solve(left, right,
                 lambda row, divisor: row * pow(int(divisor), -1, PRIME) % PRIME,
                 lambda row, factor, other: (row - factor * other) % PRIME)


# ---- The sheet, the root and the blocks

def sheet_bytes(text):
    """journal.md, The sheet. Returns the 36 bytes."""
    lines = {}
    for line in text.upper().translate(str.maketrans("OIL", "011", " \t-")).splitlines():
        if match := re.fullmatch("([1-6]):([0-9A-F]{12})([0-9A-F]{4})", line):
            data = bytes.fromhex(match[2])
            check = binascii.crc_hqx(bytes([int(match[1])]) + data, 0)
            require(check == int(match[3], 16), f"line {match[1]} of the sheet is mistyped")
            lines[int(match[1])] = data
    require(len(lines) == 6, f"the sheet has 6 lines, but only {sorted(lines)} can be read")
    return b"".join(lines[line] for line in range(1, 7))


def key_identifier(seal_key):
    """key-store.md, File."""
    return hkdf(seal_key, "sfmedir key store 3 identifier", length=8)


def root_key_of(sheet_texts):
    """journal.md, The sheet; key-store.md, Shares. An unsplit key is the case t = 1."""
    sheets = [sheet_bytes(text) for text in sheet_texts]
    needed = sheets[0][0]
    shares = {sheet[1]: sheet[4:] for sheet in sheets}
    require(0 < needed <= len(shares), f"the key takes {needed} different sheets")
    points = list(shares)[:needed]
    powers = np.ones((needed, needed), np.uint8)
    for exponent in range(1, needed):
        powers[:, exponent] = GF_PRODUCT[powers[:, exponent - 1], points]
    # The recovery key is the first coefficient of the polynomial.
    recovery_key = solve_in_gf256(powers, [shares[x] for x in points])[:32]
    root_key = hkdf(recovery_key, "SFMedIR/root/1")
    require(all(sheet[2:4] == key_identifier(root_key)[:2] for sheet in sheets),
            "the sheets or their lines belong to different keys")
    return root_key


def open_root(root_key, name, sealed):
    """key-store.md; journal.md, Names. Returns the state, and keys by (kind, scope, version)."""
    require(sealed[:13] == b"SFKS\3" + key_identifier(root_key), "a root has another key")
    key = hkdf(root_key, "sfmedir key store 3", salt=sealed[14:30])
    content = open_gcm(key, sealed[30:42], sealed[46:], sealed[:46], "a root")
    keys = {}
    offset = 4
    for _ in range(number(content[:4])):
        kind, version, length = struct.unpack_from(">BIB", content, offset)
        scope, value = struct.unpack_from(f"{length}s32s", content, offset + 6)
        keys[kind, scope.decode(), version] = value
        offset += 6 + length + 32
    state = parse("KeyStoreState", content[offset:])
    retired = b"".join(known.fingerprint for known in state.keys if known.state == 2)
    others = b"".join(known.fingerprint for known in state.keys if known.state != 2)
    require(name == be32(0) + sha256(key_identifier(root_key) + retired)[:4]
            + be64(state.root_serial) + sha256(others)[:16], "a root has another name")
    return state, keys


def open_block(threshold_key, name, sealed):
    """journal.md, Seal."""
    require(sealed[:1] == b"\1", "a block has an unknown format")
    key = hkdf(threshold_key, "SFMedIR/journal/1", salt=name)
    text = unpad(open_gcm(key, bytes(12), sealed[5:], sealed[:5], "a block"))
    require(sha256(text)[:16] == name[16:], "a block has another name")
    return parse("JournalBlock", text)


def is_understood(block):
    """README.md, Later formats. Format 1 has 11 kinds of facts. Kind 1 has 7 kinds of rows."""
    keys = (fact.key for fact in block.facts)
    return block.format <= 1 and all(
        1 <= key.row_kind <= 7 if key.kind == 1 else 2 <= key.kind <= 11 for key in keys)


# ---- Shadows

def stripe_shape(length, r):
    """shadow.md, Stripes. Returns m, nb, and the length of a share without its MAC."""
    m = 64 if length > 32768 else 16
    blocks = max(ceil(length / (2 * m * m)), ceil(256 / (16 * (m - r))))
    return m, blocks, 2 * m * blocks + ceil(2 * m * m * blocks / r)


def join_shares(shares, length, object_id):
    """shadow.md, Join. `shares` maps r indices of shadows to their verified shares."""
    r = len(shares)
    m, blocks, _ = stripe_shape(length, r)
    vectors = [np.frombuffer(share, "<u2", m * blocks) for share in shares.values()]
    matrices = np.stack(vectors, axis=1).astype(np.int64).reshape(blocks, m, r)
    projections = np.array([b @ solve_modulo_prime(b.T @ b % PRIME, b.T) % PRIME for b in matrices])

    rows, columns = np.triu_indices(m)
    covered = projections[:1] if m == 64 else projections
    digest = sha256(covered[:, rows, columns].astype("<u4").tobytes())
    key = hkdf(digest, "SFMedIR/bai1/Rd", salt=object_id)

    equations = [[j == d if j < r else GF_RECIPROCAL[j ^ d] for d in range(r)]
                 for j in (index - 1 for index in shares)]
    encrypted = solve_in_gf256(equations, [share[2 * m * blocks:] for share in shares.values()])
    decrypted = Cipher(algorithms.AES(key), modes.CTR(bytes(16))).decryptor().update(encrypted)
    remainders = np.frombuffer(decrypted, "<u2", m * m * blocks)
    return ((remainders + projections.ravel()) % PRIME).astype("<u2").tobytes()[:length]


# ---- QMS1

WORD = (1 << 64) - 1
EVEN_BITS = np.uint64(0x5555555555555555)
PLANE_PAIRS = [(0, 4), (1, 5), (2, 6), (3, 7), (0, 2), (1, 3), (4, 6), (5, 7),
               (0, 1), (2, 3), (4, 5), (6, 7), (1, 4), (3, 6), (0, 7), (2, 5)]


def quantum_lane(a, b, c, d):
    """qms1.md, The two maps. Begins from four words of the seed, and yields x after each step."""
    x, y, z, w = a, b >> 13, c >> 7, d
    while True:
        not_x = x ^ WORD
        d = ((x * not_x >> 64) - y) & WORD
        q = ((not_x * y >> 64) + (x * z >> 64)) & WORD
        v = ((not_x * z >> 65) + (x * y >> 65) + (x >> 2)) & WORD
        w = (w + 0x9E3779B97F4A7C15) & WORD
        x = ((d << 2) - (d >> 7) + (w >> 20)) & WORD
        y = ((q >> 6) - (q >> 15) - (y >> 18)) & WORD
        z = ((v >> 5) - (v >> 14) - (z >> 18)) & WORD
        yield x


def hybrid_lane(a, b, c):
    """qms1.md, The two maps. Begins from three words of the seed, and yields x after each step."""
    x, rate, w = a, 0xE000000000000000 + (b >> 4), c
    while True:
        not_x = x ^ WORD
        logistic = rate * (x * not_x >> 64) >> 62
        tent = ((1 << 64) - rate) * min(x, not_x) >> 63
        w = (w + 0xD1342543DE82EF95) & WORD
        x = (logistic + tent + (w >> 20)) & WORD
        yield x


def rotate_right(words, bits):
    return (words >> bits) | (words << ((64 - bits) & 63))


def draw_groups(lane, seeds, count):
    """Returns the groups that follow the first 64 steps of 16 lanes, one group in each row."""
    x = np.array([np.fromiter(lane(*seed), np.uint64, 64 + count) for seed in seeds.tolist()])
    return (x[:8, 64:] ^ rotate_right(x[8:, 64:], 32)).T


def undo_dna(words, selectors, keys):
    """qms1.md, The chaos layer, step 4. Each argument has one element for each word."""
    def swap(rule, value):
        swapped = ((value >> 1) & EVEN_BITS) | ((value & EVEN_BITS) << 1)
        return np.where(rule & 1, swapped, value)

    e = selectors & 7
    d = (selectors >> 3) & 7
    operation = selectors >> 6
    a = swap(d, words) ^ ((d >> 1) * EVEN_BITS)
    result = np.select(
        [operation == 0, operation == 1, operation == 2],
        [a ^ keys ^ ((~a & keys & EVEN_BITS) << 1), a ^ keys ^ ((a & keys & EVEN_BITS) << 1),
         a ^ keys], default=~(a ^ keys))
    return swap(e, result ^ ((e >> 1) * EVEN_BITS))


def transpose_bits(words, rows):
    """Transposes each block of 512 bits, which is read as a matrix with so many rows."""
    bits = np.unpackbits(np.frombuffer(words.astype("<u8").tobytes(), np.uint8), bitorder="little")
    transposed = bits.reshape(len(words), rows, -1).transpose(0, 2, 1)
    return np.packbits(transposed, bitorder="little").view("<u8").reshape(-1, 8)


def undo_planes(words, gates):
    """qms1.md, The chaos layer, steps 3 and 2. gates[i] has the word Gi of each block."""
    planes = list(transpose_bits(words, rows=64).T)
    for p in reversed(range(7)):
        planes[(p + 3) & 7] ^= planes[p] & planes[(p + 1) & 7] & gates[9 + p]
    for p in reversed(range(8)):
        planes[(p + 1) & 7] ^= planes[p] & gates[1 + p]
    planes = [rotate_right(planes[p], (gates[0] >> 6 * p) & 63) for p in range(8)]
    for k, (a, b) in reversed(list(enumerate(PLANE_PAIRS))):
        planes[a], planes[b] = np.where(
            (gates[0] >> (48 + k)) & 1, (planes[b], planes[a]), (planes[a], planes[b]))
    return transpose_bits(np.stack(planes, axis=1), rows=8)


def undo_chaos(chaos_key, segment_number, segment):
    """qms1.md, The chaos layer, for one segment."""
    n = len(segment) // 64
    info = b"SFMedIR/QMS1/segment" + be32(segment_number)
    seed = np.frombuffer(HKDFExpand(SHA256(), 896, info).derive(chaos_key), ">u8")

    scramble_groups = ceil((n - 1) / 16)
    quantum = draw_groups(quantum_lane, seed[:64].reshape(16, 4), scramble_groups + 2 * n)
    values = np.frombuffer(quantum[:scramble_groups].astype("<u8").tobytes(), "<u4").tolist()
    gates = quantum[scramble_groups:].reshape(n, 16).T

    # Every ninth group has the selectors of a run. The groups between are the key words.
    hybrid = draw_groups(hybrid_lane, seed[64:].reshape(16, 3), ceil(n / 8) + n)
    selectors = (hybrid[::9].reshape(-1, 1)[:n] >> np.arange(0, 64, 8, np.uint64)) & 255
    keys = np.delete(hybrid, np.s_[::9], axis=0)

    permutation = list(range(n))
    for i, u in zip(range(n - 1, 0, -1), values):
        j = u * (i + 1) >> 32
        permutation[i], permutation[j] = permutation[j], permutation[i]
    words = np.frombuffer(segment, "<u8").reshape(n, 8)
    plain = np.empty_like(words)
    plain[permutation] = undo_planes(undo_dna(words, selectors, keys), gates)
    return plain.tobytes()


def open_container(key, container):
    """qms1.md, Bytes and Keys. HKDF with the salt N is Extract followed by Expand."""
    require(container[:6] == b"QMS1\1\1", "a container has an unknown format")
    length = number(container[16:24])
    require(len(container) == 48 + 64 * ceil(length / 64) + 16, "a container has a wrong length")
    nonce = container[24:48]
    secrets = hkdf(key, "SFMedIR/QMS1/aead", salt=nonce, length=44)
    payload = open_gcm(secrets[:32], secrets[32:], container[48:], container[:48], "a container")
    chaos_key = hkdf(key, "SFMedIR/QMS1/chaos", salt=nonce)
    return b"".join(undo_chaos(chaos_key, j, payload[j << 16:(j + 1) << 16])
                    for j in range(ceil(len(payload) / 65536)))[:length]


# ---- Contents

CONTENT_STRIPE = 512 << 10


def expand_stripe(text, length):
    """stripes.md, Inside a container."""
    method = number(text[:1])
    require(method <= 2, "a stripe has an unknown compression")
    data = unpad(text[1:])
    if method != 0:
        data = zstandard.ZstdDecompressor().stream_reader(data).read(length + 1)
    require(len(data) == length, "a stripe has a wrong length")
    if method != 2:
        return data
    samples = length // 2
    planes = np.frombuffer(data, np.uint8).astype(np.int64)
    codes = planes[:samples] | (planes[length - samples:] << 8)
    differences = np.where(codes & 1, -(codes + 1) // 2, codes // 2)
    return np.cumsum(differences).astype("<u2").tobytes() + data[samples:length - samples]


def decrypt_content(read, key, length):
    """stripes.md. Yields the plain stripes. `read(n)` gives the next n encrypted bytes."""
    require(length <= 1 << 40, "a content is above 1 TiB")
    require(read(4) == b"STR1", "a content has an unknown format")
    count = max(1, ceil(length / CONTENT_STRIPE))
    for stripe, size in enumerate(struct.unpack(f">{count}I", read(4 * count))):
        require(size <= MEMORY_LIMIT, "a container is too large")
        info = b"SFMedIR/stripe" + be64(stripe) + be64(length)
        text = open_container(HKDFExpand(SHA256(), 32, info).derive(key), read(size))
        yield expand_stripe(text, min(CONTENT_STRIPE, length - stripe * CONTENT_STRIPE))


def remainder_steps(remainder):
    """pseudonym.md, Remainder. Yields the bytes, the offset and the count of each step."""
    require(remainder[:1] == b"\3", "a remainder has an unknown format")
    inflater = zlib.decompressobj(wbits=-15)
    steps = inflater.decompress(remainder[1:], (128 << 20) + 1)
    require(inflater.eof, "a remainder is incomplete or too large")
    position = 0
    while position < len(steps):
        length, offset, count = struct.unpack_from(">QQQ", steps, position)
        yield steps[position + 24:position + 24 + length], offset, count
        position += 24 + length


# ---- Labels and paths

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

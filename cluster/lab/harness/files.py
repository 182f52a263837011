"""Files that several checks need."""

import os
import struct
import zlib

from .processes import run


def certificate(folder, host="127.0.0.1"):
    """Makes a key and a certificate for an address, which is its own authority."""
    key = folder / "private.key"
    public = folder / "public.crt"
    run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256",
        "-nodes", "-days", 2, "-subj", f"/CN={host}", "-addext", f"subjectAltName=IP:{host}",
        "-keyout", key, "-out", public)
    return key, public


def noise_png(path, side=128):
    """Writes a picture of random pixels, which nothing can compress."""
    def chunk(body):
        return struct.pack(">I", len(body) - 4) + body + struct.pack(">I", zlib.crc32(body))

    rows = b"".join(b"\0" + os.urandom(side) for _ in range(side))
    path.write_bytes(
        b"\x89PNG\r\n\x1a\n" + chunk(b"IHDR" + struct.pack(">IIB4x", side, side, 8))
        + chunk(b"IDAT" + zlib.compress(rows)) + chunk(b"IEND"))
    return path

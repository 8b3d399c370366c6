"""Minimal image files for the thumbnail tests."""

import struct
import zlib


def segment(marker, data):
    return struct.pack(">BBH", 0xFF, marker, len(data) + 2) + data


def jpeg(width, height, exif=b"", progressive=False, scan=True):
    """A grey JPEG. Each block is two zero bits: no change in brightness, and no details."""
    one_code = bytes([1] + [0] * 15 + [0])
    blocks = -(-width // 8) * -(-height // 8) if scan else 0
    return b"".join(
        [
            b"\xff\xd8",
            segment(0xE1, b"Exif\0\0" + exif) if exif else b"",
            segment(0xDB, bytes([0] + [1] * 64)),
            segment(0xC2 if progressive else 0xC0, struct.pack(">BHHB", 8, height, width, 1) + b"\x01\x11\x00"),
            segment(0xC4, b"\x00" + one_code + b"\x10" + one_code),
            segment(0xDA, b"\x01\x01\x00\x00\x3f\x00"),
            bytes(-(-blocks // 4)),
            b"\xff\xd9",
        ]
    )


def exif(orientation=1, preview=b""):
    first = struct.pack(">2sHIHHHIHHI", b"MM", 42, 8, 1, 0x112, 3, 1, orientation, 0, 26 if preview else 0)
    second = struct.pack(">HHHIIHHIII", 2, 0x201, 4, 1, 56, 0x202, 4, 1, len(preview), 0)
    return first + (second + preview if preview else b"")


def png(width, height, rows=None):
    """A transparent PNG. With fewer `rows`, it only claims its size."""

    def chunk(kind, data):
        return struct.pack(">I", len(data)) + kind + data + struct.pack(">I", zlib.crc32(kind + data))

    pixels = zlib.compress(bytes((1 + 4 * width) * (rows or height)))
    header = struct.pack(">IIBBBBB", width, height, 8, 6, 0, 0, 0)
    return b"\x89PNG\r\n\x1a\n" + chunk(b"IHDR", header) + chunk(b"IDAT", pixels) + chunk(b"IEND", b"")


def jpeg_size(data):
    assert data.startswith(b"\xff\xd8")
    height, width = struct.unpack_from(">HH", data, data.index(b"\xff\xc0") + 5)
    return width, height


def taken(time, offset=""):
    """EXIF data with the date on which the photo was taken."""
    texts = {0x9003: time, **({0x9011: offset} if offset else {})}
    start, entries, values = 26 + 2 + 12 * len(texts) + 4, b"", b""
    for tag, text in texts.items():
        entries += struct.pack(">HHII", tag, 2, len(text) + 1, start + len(values))
        values += text.encode() + b"\0"
    first = struct.pack(">2sHIHHHIII", b"MM", 42, 8, 1, 0x8769, 4, 1, 26, 0)
    return first + struct.pack(">H", len(texts)) + entries + bytes(4) + values

"""A small SMB 2.1 client that controls handles, share modes and locks. The layouts are those of MS-SMB2 and MS-NLMP."""

import contextlib
import hmac
import os
import socket
import struct
import subprocess

from nodes import PATIENCE

# Commands.
NEGOTIATE, SESSION_SETUP, TREE_CONNECT = 0, 1, 3
CREATE, CLOSE, FLUSH, READ, WRITE, LOCK = range(5, 11)
QUERY_DIRECTORY, QUERY_INFO, SET_INFO = 14, 16, 17
# Information classes.
STANDARD_INFO, RENAME_INFO, NAMES_INFO, DISPOSITION_INFO, END_OF_FILE_INFO = (5, 10, 12, 13, 20)
# Access masks, share modes, dispositions and options of CREATE.
MAY_READ, MAY_WRITE, MAY_DELETE = 0x120089, 0x12019F, 0x10080
SHARE_NONE, SHARE_READ, SHARE_READ_WRITE, SHARE_ALL = 0, 1, 3, 7
OPEN, CREATE_NEW, OPEN_OR_CREATE, OVERWRITE_OR_CREATE = 1, 2, 3, 5
DIRECTORY = 1
# Lock flags. A conflicting lock fails without waiting.
SHARED, EXCLUSIVE, UNLOCK = 0x11, 0x12, 0x04

PENDING = 0x103
MORE_PROCESSING_REQUIRED = 0xC0000016
HEADER_BYTES = 64
MAX_BYTES = 65536
NTLM_FLAGS = struct.pack("<I", 0x20088205)


class SmbError(Exception):
    """Its message is the NT status in hexadecimal."""


def wide(text):
    return text.encode("utf-16le")


def wide_path(path):
    return wide(path.replace("/", "\\"))


def ntlm_response(challenge, user, password):
    # hashlib lacks MD4 since OpenSSL 3.
    nt_hash = subprocess.check_output(["openssl", "dgst", "-md4", "-provider", "legacy", "-binary"], input=wide(password))
    key = hmac.digest(nt_hash, wide(user.upper()), "md5")
    size, offset = struct.unpack_from("<H2xI", challenge, 40)
    blob = b"\1\1" + bytes(14) + os.urandom(8) + bytes(4) + challenge[offset : offset + size] + bytes(4)
    proof = hmac.digest(key, challenge[24:32] + blob, "md5")
    header = b"NTLMSSP\0\3\0\0\0"
    payload = b""
    # The LM response, NT response, domain, user, workstation and session key.
    for field in (bytes(24), proof + blob, b"", wide(user), b"", b""):
        header += struct.pack("<HHI", len(field), len(field), 64 + len(payload))
        payload += field
    return header + NTLM_FLAGS + payload


class Connection:
    """One user's connection to a share on loopback."""

    def __init__(self, port, login, share="box", source="127.0.0.1"):
        with socket.create_connection(("127.0.0.1", port), PATIENCE, (source, 0)) as connection:
            self.stream = connection.makefile("rwb")
        self.message = self.session = self.tree = 0
        self.request(NEGOTIATE, struct.pack("<HHH6x16s8xH", 36, 1, 1, os.urandom(16), 0x210))
        challenge = self.authenticate(b"NTLMSSP\0\1\0\0\0" + NTLM_FLAGS + bytes(16))
        self.authenticate(ntlm_response(challenge, *login))
        path = wide_path(f"//127.0.0.1/{share}")
        self.request(TREE_CONNECT, struct.pack("<H2xHH", 9, 72, len(path)) + path)

    def authenticate(self, token):
        return self.request(SESSION_SETUP, struct.pack("<HxB8xHH8x", 25, 1, 88, len(token)) + token)[8:]

    def request(self, command, body):
        header = struct.pack("<4sHH4xHH8xQ4xIQ16x", b"\xfeSMB", HEADER_BYTES, 1, command, 1, self.message, self.tree, self.session)
        self.message += 1
        self.stream.write(struct.pack(">I", HEADER_BYTES + len(body)) + header + body)
        self.stream.flush()
        status = PENDING
        while status == PENDING:
            (size,) = struct.unpack(">I", self.stream.read(4))
            reply = self.stream.read(size)
            (status,) = struct.unpack_from("<I", reply, 8)
        if status not in (0, MORE_PROCESSING_REQUIRED):
            raise SmbError(hex(status))
        if command == SESSION_SETUP:
            (self.session,) = struct.unpack_from("<Q", reply, 40)
        if command == TREE_CONNECT:
            (self.tree,) = struct.unpack_from("<I", reply, 36)
        return reply[HEADER_BYTES:]

    def open(self, path, access=MAY_READ, disposition=OPEN, sharing=SHARE_ALL, options=0):
        name = wide_path(path)
        fields = struct.pack("<H2xI16xI4xIIIHH8x", 57, 2, access, sharing, disposition, options, 120, len(name))
        return self.request(CREATE, fields + (name or b"\0"))[64:80]

    def close(self, handle):
        self.request(CLOSE, struct.pack("<H6x16s", 24, handle))

    @contextlib.contextmanager
    def opened(self, *arguments, **options):
        handle = self.open(*arguments, **options)
        try:
            yield handle
        finally:
            self.close(handle)

    def flush(self, handle):
        self.request(FLUSH, struct.pack("<H6x16s", 24, handle))

    def read(self, handle, offset=0, size=MAX_BYTES):
        return self.request(READ, struct.pack("<H2xIQ16s17x", 49, size, offset, handle))[16:]

    def write(self, handle, offset, data):
        self.request(WRITE, struct.pack("<HHIQ16s16x", 49, 112, len(data), offset, handle) + data)

    def lock(self, handle, offset, size, flags):
        self.request(LOCK, struct.pack("<HH4x16sQQI4x", 48, 1, handle, offset, size, flags))

    def size(self, handle):
        reply = self.request(QUERY_INFO, struct.pack("<HBBI16x16sx", 41, 1, STANDARD_INFO, MAX_BYTES, handle))
        return struct.unpack_from("<Q", reply, 16)[0]

    def set_info(self, handle, kind, data):
        self.request(SET_INFO, struct.pack("<HBBIH6x16s", 33, 1, kind, len(data), 96, handle) + data)

    def truncate(self, handle, size):
        self.set_info(handle, END_OF_FILE_INFO, struct.pack("<Q", size))

    def delete(self, handle):
        """The file disappears when its last handle is closed."""
        self.set_info(handle, DISPOSITION_INFO, b"\1")

    def rename(self, handle, path, replace=False):
        name = wide_path(path)
        self.set_info(handle, RENAME_INFO, struct.pack("<B15xI", replace, len(name)) + name + bytes(4))

    def list(self, path=""):
        """The sorted names in a directory that fits one response."""
        with self.opened(path, options=DIRECTORY) as handle:
            query = struct.pack("<HB5x16sHHI", 33, NAMES_INFO, handle, 96, 2, MAX_BYTES) + wide("*")
            entries = self.request(QUERY_DIRECTORY, query)[8:]
        names = []
        while entries:
            following, size = struct.unpack_from("<I4xI", entries)
            names.append(entries[12 : 12 + size].decode("utf-16le"))
            entries = entries[following:] if following else b""
        return sorted(name for name in names if name not in (".", ".."))

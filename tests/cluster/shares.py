"""Clients of the file protocols: WebDAV over HTTP, single NFS calls, and FUSE mounts."""

import base64
import contextlib
import http.client
import os
import signal
import socket
import struct
import subprocess
import tempfile
import time
from collections import namedtuple
from pathlib import Path
from urllib.parse import quote, unquote, urlsplit
from xml.etree import ElementTree

import pytest
from nodes import BINARY, PATIENCE
from prerequisites import require_fuse

SETTINGS = '[modules]\nenable = ["nfs", "webdav"]\n'
Reply = namedtuple("Reply", "status headers body")
Attributes = namedtuple("Attributes", "kind mode links uid gid size used major minor fsid inode atime mtime ctime")


def export(cluster, count=1, *options):
    """Starts nodes with NFS and WebDAV, and exports the bucket `box` to loopback."""
    cluster.settings += SETTINGS
    first = cluster.of(count).nodes[0]
    create_box(first, *options)
    return first


def create_box(node, *export_options):
    node.s3().create_bucket(Bucket="box")
    node.run("export", "add", "box", "--allow", "127.0.0.0/8", *export_options)


def delete_box(node):
    s3 = node.s3()
    for page in s3.get_paginator("list_object_versions").paginate(Bucket="box"):
        versions = page.get("Versions", []) + page.get("DeleteMarkers", [])
        objects = [{"Key": version["Key"], "VersionId": version["VersionId"]} for version in versions]
        if objects:
            s3.delete_objects(Bucket="box", Delete={"Objects": objects, "Quiet": True})
    s3.delete_bucket(Bucket="box")


@pytest.fixture
def node(request):
    """A node that exports the new, empty bucket `box`.

    The tests of a file that are marked `shared_node` use the same node. They must not inject faults, change anything
    outside `box`, or depend on the node's history.
    """
    if not request.node.get_closest_marker("shared_node"):
        return export(request.getfixturevalue("cluster"))
    cluster = request.getfixturevalue("shared_cluster")
    if not cluster.nodes:
        return export(cluster)
    shared = cluster.nodes[0]
    delete_box(shared)
    create_box(shared)
    return shared


def keys(node, bucket="box"):
    pages = node.s3().get_paginator("list_objects_v2").paginate(Bucket=bucket)
    return [item["Key"] for page in pages for item in page.get("Contents", [])]


def errno_of(call, *arguments):
    with pytest.raises(OSError) as raised:
        call(*arguments)
    return raised.value.errno


@contextlib.contextmanager
def mounted(node, *options, bucket="box", connection=None, stop=signal.SIGTERM):
    require_fuse()
    directory = Path(tempfile.mkdtemp(prefix="stead-mount-"))
    command = [BINARY, *(connection or ["--data", node.data]), "mount", bucket, directory, *options]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert "Mounted" in process.stdout.readline()
            yield directory
            process.send_signal(stop)
            assert process.wait(PATIENCE) == 0
            assert not os.path.ismount(directory)
        finally:
            process.kill()
            subprocess.run(["umount", "--lazy", directory], capture_output=True, check=False)
            directory.rmdir()


class Dav:
    def __init__(self, node, access_key=None, secret_key=None):
        self.url = node.ready["endpoints"]["webdav"]
        self.user, self.password = access_key or node.ready["access_key"], secret_key or node.ready["secret_key"]
        self.authorization = "Basic " + base64.b64encode(f"{self.user}:{self.password}".encode()).decode()

    def __call__(self, method, path, body=None, **headers):
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        with contextlib.closing(http.client.HTTPConnection(urlsplit(self.url).netloc, timeout=PATIENCE)) as connection:
            connection.request(method, quote(path), body, {"Authorization": self.authorization, **headers})
            response = connection.getresponse()
            return Reply(response.status, response.headers, response.read())

    def move(self, source, destination, method="MOVE", **headers):
        return self(method, source, Destination=self.url + quote(destination), **headers).status

    def list(self, path):
        reply = self("PROPFIND", path, Depth="1")
        assert reply.status == 207, reply
        hrefs = [unquote(href.text) for href in ElementTree.fromstring(reply.body).iterfind("{DAV:}response/{DAV:}href")]
        return sorted(href.rstrip("/").rsplit("/", 1)[1] for href in hrefs[1:])


class NfsError(OSError):
    """Its errno is the NFS status."""


def opaque(data):
    data = data.encode() if isinstance(data, str) else data
    return struct.pack(">I", len(data)) + data + bytes(-len(data) % 4)


def sattr(mode=None, uid=None, size=None):
    fields = [(mode, "I"), (uid, "I"), (None, "I"), (size, "Q")]
    return b"".join(bytes(4) if value is None else struct.pack(f">I{form}", 1, value) for value, form in fields) + bytes(8)


class Nfs:
    """Sends the calls that real clients hide: verifiers, old handles, other users."""

    def __init__(self, node, uid=1000, source="127.0.0.1"):
        address = urlsplit(node.ready["endpoints"]["nfs"])
        self.socket = socket.create_connection((address.hostname, address.port), PATIENCE, (source, 0))
        self.input, self.uid, self.rest = self.socket.makefile("rb"), uid, b""

    def take(self, form):
        size = struct.calcsize(">" + form)
        values, self.rest = struct.unpack(">" + form, self.rest[:size]), self.rest[size:]
        return values if len(values) > 1 else values[0]

    def take_opaque(self):
        length = self.take("I")
        return self.take(f"{length}s{-length % 4}x")

    def take_attributes(self, optional=True):
        return Attributes(*self.take("5I2Q2I5Q")) if not optional or self.take("I") else None

    def call(self, procedure, *arguments, program=100003, attempts=120):
        credentials = opaque(struct.pack(">5I", 0, 0, self.uid, self.uid, 0))
        record = struct.pack(">7I", 1, 0, 2, program, 3, procedure, 1) + credentials + bytes(8) + b"".join(arguments)
        self.socket.sendall(struct.pack(">I", len(record) | 1 << 31) + record)
        self.rest = self.input.read(struct.unpack(">I", self.input.read(4))[0] & ~(1 << 31))
        assert self.take("6I") == (1, 1, 0, 0, 0, 0)
        status = self.take("I")
        if status == 10008 and attempts > 1:
            time.sleep(0.5)
            return self.call(procedure, *arguments, program=program, attempts=attempts - 1)
        if status:
            raise NfsError(status, "NFS error")
        return self

    def mount(self, path="/box"):
        return self.call(1, opaque(path), program=100005).take_opaque()

    def lookup(self, handle, path):
        for name in filter(None, path.split("/")):
            handle = self.call(3, opaque(handle), opaque(name)).take_opaque()
        return handle

    def stat(self, handle):
        return self.call(1, opaque(handle)).take_attributes(optional=False)

    def set(self, handle, **attributes):
        self.call(2, opaque(handle), sattr(**attributes), bytes(4))

    def create(self, directory, name, how=1, mode=0o666, verifier=b""):
        self.call(8, opaque(directory), opaque(name), struct.pack(">I", how), verifier or sattr(mode=mode)).take("I")
        return self.take_opaque()

    def mkdir(self, directory, name, mode=0o777):
        self.call(9, opaque(directory), opaque(name), sattr(mode=mode)).take("I")
        return self.take_opaque()

    def write(self, handle, offset, data, stable=0, attempts=120):
        """Returns the verifier."""
        self.call(7, opaque(handle), struct.pack(">QII", offset, len(data), stable), opaque(data), attempts=attempts).take("I")
        self.take_attributes()
        count, _, verifier = self.take("IIQ")
        assert count == len(data)
        return verifier

    def commit(self, handle):
        self.call(21, opaque(handle), bytes(12)).take("I")
        self.take_attributes()
        return self.take("Q")

    def read(self, handle, step=1 << 20):
        data, end = bytearray(), False
        while not end:
            self.call(6, opaque(handle), struct.pack(">QI", len(data), step)).take_attributes()
            _, end = self.take("II")
            data += self.take_opaque()
        return bytes(data)

    def remove(self, directory, name, is_directory=False):
        self.call(12 + is_directory, opaque(directory), opaque(name))

    def rename(self, source, name, destination, new_name):
        self.call(14, opaque(source), opaque(name), opaque(destination), opaque(new_name))

    def page(self, directory, cookie=0, size=1024):
        """Returns the names, the last cookie, and whether the listing has ended."""
        self.call(16, opaque(directory), struct.pack(">QQI", cookie, 0, size)).take_attributes()
        self.take("Q")
        names = []
        while self.take("I"):
            _, name, cookie = self.take("Q"), self.take_opaque().decode(), self.take("Q")
            names += [name] * (name not in (".", ".."))
        return names, cookie, self.take("I")

    def list(self, directory):
        names, cookie, end = [], 0, False
        while not end:
            page, cookie, end = self.page(directory, cookie)
            names += page
        return sorted(names)


def libnfs(node, program, *arguments):
    """Runs one of libnfs's programs. Arguments that start with /box are NFS paths."""
    port = urlsplit(node.ready["endpoints"]["nfs"]).port
    url = f"nfs://127.0.0.1{{}}?version=3&nfsport={port}&mountport={port}"
    words = [url.format(word) if str(word).startswith("/box") else word for word in arguments]
    return subprocess.check_output([program, *words], timeout=PATIENCE)

"""NBD clients for tests: libnbd through its C API, QEMU, the Linux kernel, and a load balancer."""

import contextlib
import ctypes
import os
import socket
import subprocess
import threading
from urllib.parse import urlsplit

from nodes import wait_for
from prerequisites import require, require_fuse, require_root

MIB = 1 << 20
FUA = 1
LIBRARY = ctypes.CDLL("libnbd.so.0")
LIBRARY.nbd_create.restype = ctypes.c_void_p
LIBRARY.nbd_get_error.restype = ctypes.c_char_p
LIBRARY.nbd_get_size.restype = ctypes.c_int64


def address(node):
    url = urlsplit(node.ready["endpoints"]["nbd"])
    return url.hostname, url.port


def uri(node, export):
    host, port = address(node)
    return f"nbd://{host}:{port}/{export}"


def run(*command, check=True):
    words = [str(word) for word in command]
    done = subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=300, check=False)
    assert not check or done.returncode == 0, (command, done.stdout, done.stderr)
    return done


class Client:
    """One connection. It also sends invalid requests, which libnbd would normally refuse itself."""

    def __init__(self, url):
        self.handle = ctypes.c_void_p(LIBRARY.nbd_create())
        self.call("set_strict_mode", 0)
        LIBRARY.nbd_set_uri_allow_local_file(self.handle, True)
        try:
            self.call("connect_uri", url.encode())
        except OSError:
            LIBRARY.nbd_close(self.handle)
            raise

    def call(self, name, *arguments):
        arguments = [ctypes.c_uint64(one) if isinstance(one, int) else one for one in arguments]
        result = getattr(LIBRARY, f"nbd_{name}")(self.handle, *arguments)
        if result == -1:
            raise OSError(LIBRARY.nbd_get_errno(), LIBRARY.nbd_get_error().decode())
        return result

    def read(self, offset=0, length=None):
        buffer = ctypes.create_string_buffer(self.call("get_size") - offset if length is None else length)
        self.call("pread", buffer, len(buffer), offset, 0)
        return buffer.raw

    def write(self, offset, data, flags=0):
        self.call("pwrite", data, len(data), offset, flags)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        LIBRARY.nbd_shutdown(self.handle, 0)
        LIBRARY.nbd_close(self.handle)


def connect(node, export):
    return Client(uri(node, export))


def content(node, export):
    with connect(node, export) as client:
        return client.read()


def fill(node, export, data, offset=0):
    with connect(node, export) as client:
        client.write(offset, data)


@contextlib.contextmanager
def balancer(nodes):
    """Yields the port of a TCP proxy that connects each client to the first node that accepts."""

    def relay(source, target):
        with contextlib.suppress(OSError):
            while data := source.recv(MIB):
                target.sendall(data)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)

    def accept(listener):
        with contextlib.suppress(OSError):
            while True:
                client = listener.accept()[0]
                for node in nodes:
                    with contextlib.suppress(ConnectionError):
                        server = socket.create_connection(address(node))
                        for pair in ((client, server), (server, client)):
                            pair[0].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                            threading.Thread(target=relay, args=pair, daemon=True).start()
                        break

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=accept, args=(listener,), daemon=True).start()
        yield listener.getsockname()[1]
        listener.shutdown(socket.SHUT_RDWR)


@contextlib.contextmanager
def device(path, port, export, reconnect):
    """Presents an export as a file, through QEMU's NBD client. It retries requests for `reconnect` seconds."""
    require_fuse()
    path.touch()
    server = f"server.type=inet,server.host=127.0.0.1,server.port={port},export={export}"
    blockdev = f"driver=nbd,node-name=disk,{server},reconnect-delay={reconnect},discard=unmap"
    fuse = f"type=fuse,id=fuse,node-name=disk,mountpoint={path},writable=on"
    daemon = subprocess.Popen(["qemu-storage-daemon", "--blockdev", blockdev, "--export", fuse])
    try:
        wait_for(lambda: daemon.poll() is not None or path.stat().st_size, 120)
        assert daemon.poll() is None, "qemu-storage-daemon failed"
        yield path
    finally:
        daemon.kill()
        daemon.wait()
        run("umount", "--lazy", path, check=False)


@contextlib.contextmanager
def ext4(image, directory):
    require_root()
    require(os.path.exists("/dev/loop-control"), "needs loop devices: `modprobe loop`")
    directory.mkdir(exist_ok=True)
    run("mount", "-t", "ext4", "-o", "loop", image, directory)
    try:
        yield directory
    finally:
        run("umount", directory)



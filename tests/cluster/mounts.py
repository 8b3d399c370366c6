"""Helpers for tests of `stead mount`: a mount whose output and exit code matter, a proxy, and a description of a tree."""

import contextlib
import http.client
import http.server
import os
import stat
import subprocess
import tempfile
import threading
from pathlib import Path
from urllib.parse import urlsplit

from nodes import BINARY, PATIENCE
from prerequisites import require_fuse


class Mount:
    """A mount of `box` that may fail. Unlike `shares.mounted`, it asserts nothing about its end."""

    def __init__(self, connection, *options):
        require_fuse()
        self.path = Path(tempfile.mkdtemp(prefix="stead-mount-"))
        command = [BINARY, *connection, "mount", "box", self.path, *options]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)

    def __enter__(self):
        assert "Mounted" in self.process.stdout.readline(), self.process.stderr.read()
        return self

    def stop(self):
        """Returns the exit code and the error output."""
        self.process.terminate()
        _, errors = self.process.communicate(timeout=PATIENCE)
        return self.process.returncode, errors

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()
        subprocess.run(["umount", "--lazy", self.path], capture_output=True, check=False)
        self.path.rmdir()


def remote(node, key=None, url=None):
    """The flags that connect to a node's API with an access key."""
    key = key or node.ready
    return ["--server", url or node.ready["endpoints"]["api"], "--access-key", key["access_key"], f"--secret-key={key['secret_key']}"]


def sync(path):
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def request_name(body):
    """A request is a CBOR map with one short text key, or only that text."""
    text = body[1:] if body[0] == 0xA1 else body
    return text[1 : 1 + text[0] - 0x60].decode()


@contextlib.contextmanager
def proxy(node):
    """Forwards to a node's API, and lists the file requests in `names`.

    It loses one response for each name in `lose`, and calls a function in `before` once before it forwards that request.
    """

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True

        def do_POST(self):
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            if len(body) > server.max_body:
                self.send_error(413)
                return
            name = request_name(body) if body else None
            server.names.append(name)
            server.before.pop(name, lambda: None)()
            with contextlib.closing(http.client.HTTPConnection(urlsplit(node.ready["endpoints"]["api"]).netloc)) as upstream:
                upstream.request(self.command, self.path, body, dict(self.headers))
                response = upstream.getresponse()
                content = response.read()
            if name in server.lose:
                server.lose.remove(name)
                self.close_connection = True
                return
            self.send_response(response.status)
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)

        do_GET = do_POST

        def log_message(self, *_):
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.names, server.lose, server.before, server.max_body = [], [], {}, 1 << 30
        server.connection = remote(node, url=f"http://127.0.0.1:{server.server_port}")
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()


def describe(root, times=True):
    """The attributes and content of everything below a directory, by relative path in bytes."""
    root, found = os.fsencode(root), {}
    for directory, directories, files in os.walk(root):
        for path in (os.path.join(directory, name) for name in directories + files):
            info = os.lstat(path)
            entry = {"mode": oct(info.st_mode), "owner": (info.st_uid, info.st_gid), "mtime": times and info.st_mtime_ns}
            if stat.S_ISLNK(info.st_mode):
                entry["target"] = os.readlink(path)
            else:
                entry["xattrs"] = {name: os.getxattr(path, name) for name in os.listxattr(path)}
            if stat.S_ISREG(info.st_mode):
                with open(path, "rb") as file:
                    entry |= {"links": info.st_nlink, "size": info.st_size, "content": file.read()}
            found[os.path.relpath(path, root)] = entry
    return found

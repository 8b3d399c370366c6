"""Writes a release with `cargo xtask release`, and serves a directory as a static host would."""

import contextlib
import functools
import os
import tempfile
import threading
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from containers import XTASK, run
from nodes import BINARY
from upstreams import SigningKey


def release_command(key, out, *options, binaries=(BINARY,)):
    command = ["env", f"GNUPGHOME={key.home}", XTASK, "release", "--sign", "archive@example.org", "--untagged", "--fast", "--out", out]
    return [*command, *(f"--binary={binary}" for binary in binaries), *options]


@contextlib.contextmanager
def released(*options, prefix=(), binaries=(BINARY,)):
    """Yields the release in STEAD_SITE, which tests must not change. Without that, it writes one with a temporary key."""
    if site := os.environ.get("STEAD_SITE"):
        yield Path(site)
        return
    with tempfile.TemporaryDirectory(prefix="stead-site-") as directory:
        key, out = SigningKey(Path(directory, "key")), Path(directory, "site")
        try:
            run(*prefix, *release_command(key, out, *options, binaries=binaries), timeout=7200)
        finally:
            run("gpgconf", "--homedir", key.home, "--kill", "gpg-agent")
        yield out


class Handler(SimpleHTTPRequestHandler):
    def do_GET(self):
        self.server.requests.append(self.path)
        if self.path.startswith("/moved/"):
            self.send_response(302)
            self.send_header("Location", self.path.removeprefix("/moved"))
            self.end_headers()
        elif change := self.server.changes.get(self.path):
            content = change(Path(self.translate_path(self.path)).read_bytes())
            self.send_response(200)
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            with contextlib.suppress(ConnectionError):
                self.wfile.write(content)
        else:
            super().do_GET()

    def log_message(self, *_):
        pass


def flip_byte(content):
    changed = bytearray(content)
    # The middle of a signature is a hint that nothing signs.
    changed[-2] ^= 1
    return changed


@contextlib.contextmanager
def serving(directory, address="127.0.0.1"):
    """The server records its `requests`. `changes` maps a path to a function that alters that file's content."""
    with ThreadingHTTPServer((address, 0), functools.partial(Handler, directory=directory)) as server:
        server.url, server.requests, server.changes = f"http://{address}:{server.server_port}", [], {}
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()

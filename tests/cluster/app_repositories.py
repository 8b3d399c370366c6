"""Serves catalogues in the format of Coolify's service templates."""

import base64
import contextlib
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlsplit


def entry(services, **fields):
    """One template. `services` is the mapping of a Compose file, or the whole file as text."""
    text = services if isinstance(services, str) else json.dumps({"services": services})
    return {"slogan": "An app for tests", "compose": base64.b64encode(text.encode()).decode(), **fields}


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.requests.append(self.path)
        content = self.server.files.get(urlsplit(self.path).path)
        is_redirect = isinstance(content, str)
        body = json.dumps(content).encode() if isinstance(content, dict) else content

        self.send_response(404 if content is None else 302 if is_redirect else 200)
        if is_redirect:
            self.send_header("location", content)
        self.end_headers()
        # The node closes the connection once a file exceeds its limit.
        with contextlib.suppress(ConnectionError):
            self.wfile.write(body if isinstance(body, bytes) else b"")

    def log_message(self, *_):
        pass


@contextlib.contextmanager
def catalogue_server(files=()):
    """Yields a server with `url`, `requests` and `files`, which maps a path to templates, bytes or a redirect's target."""
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.files = dict(files)
        server.requests = []
        server.url = f"http://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()

"""Helpers for tests of `stead model` and the OpenAI-compatible API."""

import contextlib
import http.server
import json
import struct
import threading
import types
from pathlib import Path


def tiny_model(weights=b""):
    """A GGUF file with a valid header and one tensor, which contains `weights`. llama.cpp cannot load it."""

    def text(value):
        return struct.pack("<Q", len(value)) + value.encode()

    entries = [
        text("general.architecture") + struct.pack("<I", 8) + text("llama"),
        text("llama.context_length") + struct.pack("<II", 4, 2048),
        text("tokenizer.ggml.model") + struct.pack("<I", 8) + text("gpt2"),
    ]
    weights += bytes(32 - len(weights) % 32)
    tensor = text("weight") + struct.pack("<IQIQ", 1, len(weights) // 4, 0, 0)
    header = b"GGUF" + struct.pack("<IQQ", 3, 1, len(entries)) + b"".join(entries) + tensor
    return header + bytes(-len(header) % 32) + weights


def api_key(key):
    return f"{key['access_key']}:{key['secret_key']}"


def client(node, key=None):
    """The official client. `key` is an access key, or the text to send."""
    # The import takes seconds, and some users of this file need no client.
    import openai

    text = key if isinstance(key, str) else api_key(key or node.ready)
    return openai.OpenAI(base_url=node.ready["endpoints"]["api"] + "/v1", api_key=text, max_retries=0, timeout=400)


def state(node, name):
    return next(model["state"] for model in node.json("model", "list") if model["name"] == name)


def metric(node, line_start):
    """The value of one series, or 0."""
    lines = node.metrics().splitlines()
    return sum(float(line.split()[-1]) for line in lines if line.startswith(line_start))


def servers_of(node):
    """The process ids of the llama-servers on a node."""
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            is_server = b"/stead/model.gguf" in (process / "cmdline").read_bytes()
            if is_server and f"{node.data}/inference/" in (process / "mountinfo").read_text():
                found.append(int(process.name))
    return found


@contextlib.contextmanager
def mock_server(respond):
    """Yields the URL of an HTTP server on loopback. `respond(request)` returns the status, the headers and the body."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.body = self.rfile.read(int(self.headers.get("content-length", 0)))
            status, headers, body = respond(self)
            self.send_response(status)
            for name, value in ({"content-length": len(body)} | headers).items():
                self.send_header(name, value)
            self.end_headers()
            with contextlib.suppress(ConnectionError):
                self.wfile.write(body)

        do_POST = do_GET

        def log_message(self, *_):
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


@contextlib.contextmanager
def mock_models(embed=None, chat=None):
    """An OpenAI-compatible server. `embed(model, text)` returns a vector, and `chat(message)` a reply."""
    server = types.SimpleNamespace(embed=embed, chat=chat, is_down=False)

    def respond(request):
        body = json.loads(request.body)
        if server.is_down:
            return 503, {}, b"down for maintenance"
        if request.path.endswith("/embeddings"):
            vectors = [server.embed(body["model"], text) for text in body["input"]]
            reply = {"data": [{"index": index, "embedding": vector} for index, vector in enumerate(vectors)]}
        else:
            reply = {"choices": [{"message": {"content": server.chat(body["messages"][-1]["content"])}}]}
        return 200, {"content-type": "application/json"}, json.dumps(reply).encode()

    with mock_server(respond) as url:
        server.url = f"{url}/v1"
        yield server

"""A minimal Redis client that keeps each reply's wire type, and the fixtures of the Redis tests."""

import socket
from urllib.parse import urlsplit

import pytest
import redis
from conftest import made
from nodes import PATIENCE, wait_for
from servers import free_port, running

SETTINGS = '[modules]\nenable = ["redis"]\n'


class Error(str):
    """An error reply."""


class Client:
    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=PATIENCE)
        self.stream = self.socket.makefile("rb")

    def close(self):
        self.stream.close()
        self.socket.close()

    def send(self, *commands):
        wire = []
        for command in commands:
            words = [
                word if isinstance(word, bytes) else str(word).encode()
                for word in command
            ]
            wire += [
                b"*%d\r\n" % len(words),
                *(b"$%d\r\n%s\r\n" % (len(word), word) for word in words),
            ]
        self.socket.sendall(b"".join(wire))

    def read(self):
        """Arrays are lists. Types without a Python equivalent are tuples that start with their marker."""
        line = self.stream.readline()
        if not line:
            raise EOFError
        marker, text = chr(line[0]), line[1:-2].decode(errors="replace")
        if marker == "$":
            return None if text == "-1" else self.stream.read(int(text) + 2)[:-2]
        if marker in "*~%>" and text != "-1":
            items = [
                self.read() for _ in range(int(text) * (2 if marker == "%" else 1))
            ]
            return items if marker == "*" else (marker, items)
        return {"+": str, "-": Error, ":": int, "_": lambda _: None}.get(
            marker, lambda _: (marker, text)
        )(text)

    def pipeline(self, commands):
        self.send(*commands)
        return [self.read() for _ in commands]

    def __call__(self, *command):
        return self.pipeline([command])[0]

    def error(self, *command):
        reply = self(*command)
        assert isinstance(reply, Error), reply
        return reply


def port(node):
    return urlsplit(node.ready["endpoints"]["redis"]).port


def connect(node, key=None, database=None):
    client, key = Client(port(node)), key or node.ready
    assert client("AUTH", key["access_key"], key["secret_key"]) == "OK"
    assert database is None or client("SELECT", database) == "OK"
    return client


def library(node, key=None, **options):
    key = key or node.ready
    return redis.Redis(
        "127.0.0.1",
        port(node),
        username=key["access_key"],
        password=key["secret_key"],
        **options,
    )


def wait_blocked(node, count, key=None):
    client = connect(node, key)
    wait_for(lambda: b"blocked_clients:%d\r" % count in client("INFO", "clients"))


def info(client, field):
    lines = client("INFO").decode().splitlines()
    return int(dict(line.split(":", 1) for line in lines if ":" in line)[field])


def items(reply):
    """The elements of a set or map, in either protocol."""
    return reply[1] if isinstance(reply, tuple) else reply


def fields(reply):
    return dict(zip(items(reply)[::2], items(reply)[1::2], strict=True))


def scored(reply):
    """Members with numeric scores, because Valkey does not always print the shortest form."""
    pairs = reply if isinstance(reply[0], list) else fields(reply).items()
    return [(name, float(items(score))) for name, score in pairs]


def content(client, key):
    """Everything about a key that DUMP must preserve, and its expiry time."""
    kind = client("TYPE", key)
    read = {
        "none": lambda: None,
        "string": lambda: client("GET", key),
        "list": lambda: client("LRANGE", key, 0, -1),
        "set": lambda: sorted(items(client("SMEMBERS", key))),
        "hash": lambda: fields(client("HGETALL", key)),
        "zset": lambda: scored(client("ZRANGE", key, 0, -1, "WITHSCORES")),
        "stream": lambda: stream_details(
            client("XINFO", "STREAM", key, "FULL", "COUNT", 0)
        ),
    }
    return kind, client("PEXPIRETIME", key), read[kind]()


def stream_details(reply, without=()):
    """An XINFO reply without Valkey's internal sizes and estimates."""
    details = fields(reply)
    for name in [
        b"radix-tree-keys",
        b"radix-tree-nodes",
        b"entries-read",
        b"lag",
        *without,
    ]:
        details.pop(name, None)
    for name in [b"groups", b"consumers"]:
        if isinstance(details.get(name), list):
            details[name] = [stream_details(item, without) for item in details[name]]
    return details


@pytest.fixture
def valkey(tmp_path):
    """A client of the real server, which checks restored payloads thoroughly."""
    port = free_port()
    options = [
        "--port",
        str(port),
        "--bind",
        "127.0.0.1",
        "--save",
        "",
        "--dir",
        tmp_path,
        "--logfile",
        "log",
    ]
    with running(
        ["valkey-server", *options, "--sanitize-dump-payload", "yes"], port, LC_ALL="C"
    ):
        yield Client(port)


@pytest.fixture(scope="module")
def node():
    for cluster in made():
        # No script may time out just because the machine is busy.
        cluster.settings = SETTINGS + "[redis]\nscript_timeout_ms = 20000\n"
        yield cluster.found()


@pytest.fixture
def client(node):
    client = connect(node)
    assert client("FLUSHDB") == "OK"
    yield client
    client.close()

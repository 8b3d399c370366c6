"""A minimal Redis client that keeps each reply's wire type, and the fixtures of the Redis tests."""

import socket
from urllib.parse import urlsplit

import pytest
import redis
from conftest import made
from nodes import PATIENCE, wait_for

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

"""The clients of the soak. Each overwrites a fixed set of keys, and checks a key's value before every write."""

import http.client
import itertools
import random
import socket
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from threading import Event
from typing import Protocol
from urllib.parse import quote, urlsplit

import botocore.exceptions
import psycopg
import redis
from nodes import Node
from shares import Dav

TIMEOUT_SECONDS = 20
BUCKET, DATABASE = "soak", "soak"


class Unavailable(Exception):
    """A request failed. If it was a write, its outcome is unknown."""


FAILURES = (
    Unavailable,
    OSError,
    http.client.HTTPException,
    botocore.exceptions.BotoCoreError,
    botocore.exceptions.ClientError,
    psycopg.Error,
    redis.RedisError,
)


class Store(Protocol):
    """A connection to one node."""

    def read(self, key: int) -> bytes | None: ...

    def write(self, key: int, value: bytes) -> None: ...


class Objects:
    def __init__(self, node: Node) -> None:
        self.client = node.s3(timeout=TIMEOUT_SECONDS)

    def read(self, key: int) -> bytes | None:
        try:
            return self.client.get_object(Bucket=BUCKET, Key=f"object-{key}")["Body"].read()
        except self.client.exceptions.NoSuchKey:
            return None

    def write(self, key: int, value: bytes) -> None:
        self.client.put_object(Bucket=BUCKET, Key=f"object-{key}", Body=value)


class Files:
    """Saves as editors do: it writes a temporary file, and renames it."""

    def __init__(self, node: Node) -> None:
        self.dav = Dav(node)

    def read(self, key: int) -> bytes | None:
        reply = self.dav("GET", f"/{BUCKET}/file-{key}")
        if reply.status not in (200, 404):
            raise Unavailable(reply.status)
        return reply.body if reply.status == 200 else None

    def write(self, key: int, value: bytes) -> None:
        path = f"/{BUCKET}/file-{key}"
        if self.dav("PUT", f"{path}.tmp", value).status >= 300 or self.dav.move(f"{path}.tmp", path) >= 300:
            raise Unavailable(path)


class Rows:
    def __init__(self, node: Node) -> None:
        login = f"{node.ready['access_key']}:{quote(node.ready['secret_key'], safe='')}"
        address = urlsplit(node.ready["endpoints"]["postgres"]).netloc
        self.connection = psycopg.connect(
            f"postgresql://{login}@{address}/{DATABASE}",
            autocommit=True,
            connect_timeout=TIMEOUT_SECONDS,
            tcp_user_timeout=TIMEOUT_SECONDS * 1000,
        )

    def read(self, key: int) -> bytes | None:
        row = self.connection.execute("SELECT value FROM items WHERE id = %s", [key]).fetchone()
        return row[0] if row else None

    def write(self, key: int, value: bytes) -> None:
        upsert = "INSERT INTO items VALUES (%s, %s) ON CONFLICT (id) DO UPDATE SET value = excluded.value"
        self.connection.execute(upsert, [key, value])


class Keys:
    def __init__(self, node: Node) -> None:
        address = urlsplit(node.ready["endpoints"]["redis"])
        self.client = redis.Redis(
            address.hostname,
            address.port,
            username=node.ready["access_key"],
            password=node.ready["secret_key"],
            socket_timeout=TIMEOUT_SECONDS,
            retry=None,
        )

    def read(self, key: int) -> bytes | None:
        return self.client.get(str(key))

    def write(self, key: int, value: bytes) -> None:
        self.client.set(str(key), value)


@dataclass
class Workload:
    name: str
    connect: Callable[[Node], Store]
    keys: int
    sizes: list[int]
    per_second: float
    acknowledged: int = 0
    failed: int = 0
    longest_pause: float = 0
    wrong: list[str] = field(default_factory=list)
    # The last acknowledged version of each key, and the versions whose writes may still take effect.
    latest: dict[int, int] = field(default_factory=dict)
    in_doubt: dict[int, set[int]] = field(default_factory=dict)

    def value(self, key: int, version: int | None) -> bytes | None:
        if version is None:
            return None
        return random.Random(f"{self.name} {key} {version}").randbytes(self.sizes[key % len(self.sizes)])

    def check(self, store: Store, key: int) -> None:
        found, allowed = store.read(key), [self.latest.get(key), *self.in_doubt.get(key, ())]
        if not any(found == self.value(key, version) for version in allowed):
            size = "no value" if found is None else f"{len(found)} bytes"
            self.wrong.append(f"{self.name}: key {key} has {size}, which is none of the versions {allowed}")

    def run(self, nodes: list[Node], stop: Event) -> None:
        """Moves to another node after every failure, and every 200 writes."""
        store, due = None, time.monotonic()
        succeeded = due
        for version in itertools.count():
            due = max(due + 1 / self.per_second, time.monotonic() - 1)
            if stop.wait(due - time.monotonic()):
                self.longest_pause = max(self.longest_pause, time.monotonic() - succeeded)
                return
            key = random.randrange(self.keys)
            try:
                if store is None or version % 200 == 0:
                    store = self.connect(random.choice(nodes))
                self.check(store, key)
                self.in_doubt.setdefault(key, set()).add(version)
                store.write(key, self.value(key, version) or b"")
            except FAILURES:
                store, self.failed = None, self.failed + 1
                stop.wait(0.2)
                continue
            self.in_doubt[key].remove(version)
            self.latest[key], self.acknowledged, now = version, self.acknowledged + 1, time.monotonic()
            self.longest_pause, succeeded = max(self.longest_pause, now - succeeded), now

    def verify(self, node: Node) -> None:
        store = self.connect(node)
        for key in range(self.keys):
            self.check(store, key)


def workloads() -> list[Workload]:
    socket.setdefaulttimeout(TIMEOUT_SECONDS)
    return [
        Workload("S3", Objects, 400, [100, 4 << 10, 20 << 10, 300 << 10], 5),
        Workload("Files over WebDAV", Files, 100, [1 << 10, 200 << 10], 2),
        Workload("SQL", Rows, 500, [16 << 10], 16),
        Workload("Redis", Keys, 1000, [100, 15 << 10], 32),
    ]

"""Overwrites volumes, a SQL table and Redis keys at fixed rates, and samples the disk use of each server.

Arguments: the duration in seconds, and a divisor for the live sizes. Prints the figures as JSON, and progress to stderr.
"""

import contextlib
import ctypes
import itertools
import json
import os
import random
import sys
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import FIRST_EXCEPTION, ThreadPoolExecutor, wait
from dataclasses import dataclass, field
from pathlib import Path
from threading import Event
from typing import Protocol

sys.path.append(str(Path(__file__).parents[3] / "tests/cluster"))

import nbd
import resp
from conftest import made
from databases import request
from nodes import Node
from servers import free_port, running
from usage import disk_use

SECONDS, DIVISOR = map(int, sys.argv[1:])
KIB, MIB = 1 << 10, 1 << 20
BATCHES_PER_SECOND = 4
SAMPLE_SECONDS = 0.25
PROGRESS_SECONDS = 30
NBD_TIMEOUT_MS = 60_000


class Store(Protocol):
    """Numbered records of equal size."""

    record_bytes: int

    def write(self, records: dict[int, bytes]) -> None: ...

    def read(self, numbers: range) -> bytes: ...


class NoCallback(ctypes.Structure):
    """libnbd's NBD_NULL_COMPLETION."""

    _fields_ = tuple((name, ctypes.c_void_p) for name in ("callback", "user_data", "free"))


class Volume:
    def __init__(self, node: Node, size: int, record_bytes: int) -> None:
        node.run("volume", "create", "disk", "--size", str(size))
        self.client, self.record_bytes = nbd.connect(node, "disk"), record_bytes

    def write(self, records: dict[int, bytes]) -> None:
        """Pipelines the writes, so that the disk's sync latency does not limit the rate."""
        call, size = self.client.call, self.record_bytes
        cookies = [call("aio_pwrite", value, size, number * size, NoCallback(), 0) for number, value in records.items()]
        for cookie in cookies:
            while not call("aio_command_completed", cookie):
                assert call("poll", NBD_TIMEOUT_MS), "an NBD write timed out"

    def read(self, numbers: range) -> bytes:
        return self.client.read(numbers.start * self.record_bytes, len(numbers) * self.record_bytes)


class Table:
    record_bytes = KIB

    def __init__(self, node: Node) -> None:
        self.node = node
        node.run("db", "create", "db")
        request(node, "db", "create table t (id integer primary key, value blob)")

    def write(self, records: dict[int, bytes]) -> None:
        rows = ",".join(f"({number}, x'{value.hex()}')" for number, value in records.items())
        request(self.node, "db", f"insert into t values {rows} on conflict (id) do update set value = excluded.value")

    def read(self, numbers: range) -> bytes:
        query = f"select hex(value) from t where id between {numbers[0]} and {numbers[-1]} order by id"
        return b"".join(bytes.fromhex(value) for (value,) in request(self.node, "db", query)["results"][0]["rows"])


class Cache:
    record_bytes = KIB

    def __init__(self, client: resp.Client) -> None:
        self.client = client

    def write(self, records: dict[int, bytes]) -> None:
        replies = self.client.pipeline([("SET", number, value) for number, value in records.items()])
        assert set(replies) == {"OK"}, set(replies)

    def read(self, numbers: range) -> bytes:
        return b"".join(value or b"" for value in self.client("MGET", *numbers))


@dataclass
class Workload:
    name: str
    directory: Path
    store: Store
    live_bytes: int
    bytes_per_second: int
    sequential: bool = False
    peer: bool = False
    written_bytes: int = 0
    expected: dict[int, bytes] = field(default_factory=dict)
    samples: list[tuple[float, Counter[str]]] = field(default_factory=list)

    def chunks(self) -> Iterator[range]:
        step = max(1, 256 * KIB // self.store.record_bytes)
        return (range(start, start + step) for start in range(0, self.live_bytes // self.store.record_bytes, step))

    def write(self, numbers: range | list[int]) -> None:
        records = {number: os.urandom(self.store.record_bytes) for number in numbers}
        self.store.write(records)
        self.expected |= records

    def fill(self) -> None:
        for numbers in self.chunks():
            self.write(numbers)

    def overwrite(self, stop: Event) -> None:
        numbers, started = range(len(self.expected)), time.monotonic()
        in_order = itertools.cycle(numbers)
        count = self.bytes_per_second // BATCHES_PER_SECOND // self.store.record_bytes
        while not stop.wait(started + self.written_bytes / self.bytes_per_second - time.monotonic()):
            self.write(list(itertools.islice(in_order, count)) if self.sequential else random.sample(numbers, count))
            self.written_bytes += count * self.store.record_bytes

    def verify(self) -> None:
        for numbers in self.chunks():
            expected = b"".join(self.expected[number] for number in numbers)
            assert self.store.read(numbers) == expected, f"{self.name}: wrong content in {numbers}"

    def peak(self, start: float, end: float) -> Counter[str]:
        return max((use for at, use in self.samples if start <= at <= end), key=Counter.total)

    def print_progress(self, now: float) -> None:
        peak = self.peak(now - PROGRESS_SECONDS, now)
        parts = ", ".join(f"{name} {size // MIB}" for name, size in peak.most_common() if size >= MIB)
        print(f"{now:5.0f} s  {self.name}: recent peak {peak.total() // MIB} MiB ({parts})", file=sys.stderr)

    def figures(self) -> dict[str, object]:
        sizes = {
            "live_mib": self.live_bytes,
            "mib_per_second": self.bytes_per_second,
            "written_mib": self.written_bytes,
            "first_peak_mib": self.peak(0, SECONDS / 2).total(),
            "second_peak_mib": self.peak(SECONDS / 2, SECONDS).total(),
        }
        return {"name": self.name, "peer": self.peer, **{name: size / MIB for name, size in sizes.items()}}


def start_servers(stack: contextlib.ExitStack) -> list[Workload]:
    def node(*options: str) -> Node:
        fixture = made()
        cluster = next(fixture)
        # Resuming the fixture stops the node and deletes its data, also after a failure.
        stack.callback(next, fixture, None)
        return cluster.found(*options)

    small, large, sql, redis = node("--enable=nbd"), node("--enable=nbd"), node(), node("--enable=redis")
    port, valkey = free_port(), Path(redis.data).with_name("valkey")
    valkey.mkdir()
    options = ["--bind", "127.0.0.1", "--port", str(port), "--dir", valkey, "--logfile", "log", "--appendonly", "yes", "--save", ""]
    stack.enter_context(running(["valkey-server", *options], port))
    volume, database = 128 * MIB // DIVISOR, 64 * MIB // DIVISOR
    return [
        Workload("Volume, random 4 KiB writes", Path(small.data), Volume(small, volume, 4 * KIB), volume, MIB),
        Workload("Volume, sequential 1 MiB writes", Path(large.data), Volume(large, volume, MIB), volume, 4 * MIB, sequential=True),
        Workload("SQL table, random 1 KiB rows", Path(sql.data), Table(sql), database, MIB // 2),
        Workload("Redis, random 1 KiB values", Path(redis.data), Cache(resp.connect(redis)), database, MIB // 2),
        Workload("Valkey, random 1 KiB values", valkey, Cache(resp.Client(port)), database, MIB // 2, peer=True),
    ]


def measure(pool: ThreadPoolExecutor, workloads: list[Workload]) -> None:
    stop, started, next_progress = Event(), time.monotonic(), PROGRESS_SECONDS
    writers = [pool.submit(workload.overwrite, stop) for workload in workloads]
    try:
        while (now := time.monotonic() - started) < SECONDS:
            for workload in workloads:
                workload.samples.append((now, disk_use(workload.directory)))
            if now >= next_progress:
                next_progress += PROGRESS_SECONDS
                for workload in workloads:
                    workload.print_progress(now)
            if wait(writers, SAMPLE_SECONDS, FIRST_EXCEPTION).done:
                break
    finally:
        stop.set()
    for writer in writers:
        writer.result()


def main() -> None:
    with contextlib.ExitStack() as stack:
        workloads = start_servers(stack)
        with ThreadPoolExecutor(len(workloads)) as pool:
            list(pool.map(Workload.fill, workloads))
            measure(pool, workloads)
            list(pool.map(Workload.verify, workloads))
    print(json.dumps([workload.figures() for workload in workloads]))


main()

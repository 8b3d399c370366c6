"""The latency of small requests, with and without a bulk upload through the same node."""

import http.client
import itertools
import os
import time
from concurrent.futures import ThreadPoolExecutor
from threading import Event
from urllib.parse import urlsplit

from nodes import Node
from soak_workloads import BUCKET

MIB = 1 << 20
BULK_BYTES = 64 * MIB
BULK_CLIENTS = 2


class Sender:
    """Sends presigned requests, which cost the client little CPU."""

    def __init__(self, node: Node) -> None:
        self.s3 = node.s3()
        self.connection = http.client.HTTPConnection(urlsplit(node.ready["endpoints"]["s3"]).netloc, timeout=120)

    def send(self, key: str, body: bytes | bytearray | None = None) -> float:
        """Writes or reads an object, and returns the seconds that it took."""
        url = self.s3.generate_presigned_url("put_object" if body else "get_object", {"Bucket": BUCKET, "Key": key})
        started = time.monotonic()
        self.connection.request("PUT" if body else "GET", "/" + url.split("/", 3)[3], body)
        response = self.connection.getresponse()
        content = response.read()
        assert response.status == 200, content
        return time.monotonic() - started


def small_requests(sender: Sender, seconds: float) -> list[float]:
    end, times = time.monotonic() + seconds, []
    for number in itertools.takewhile(lambda _: time.monotonic() < end, itertools.count()):
        key = f"small-{number % 100}"
        times += [sender.send(key, os.urandom(4096)), sender.send(key)]
        time.sleep(0.01)
    return times


def upload(sender: Sender, body: bytearray, stop: Event) -> int:
    count = 0
    while not stop.is_set():
        # Equal blocks would be stored once.
        for offset in range(0, BULK_BYTES, MIB):
            body[offset : offset + 16] = os.urandom(16)
        sender.send("bulk", body)
        count += BULK_BYTES
    return count


def p99_ms(times: list[float]) -> float:
    return 1000 * sorted(times)[len(times) * 99 // 100]


def measure(nodes: list[Node], seconds: float) -> dict[str, float]:
    """Each node takes a turn, because the leader and the followers differ."""
    quiet, busy, uploaded, elapsed = [], [], 0, 0.0
    for node in nodes:
        # Creating these holds the interpreter's lock, which would count as latency.
        small = Sender(node)
        bulk = [(Sender(node), bytearray(os.urandom(BULK_BYTES))) for _ in range(BULK_CLIENTS)]
        os.sync()
        quiet += small_requests(small, seconds)
        stop, started = Event(), time.monotonic()
        with ThreadPoolExecutor(BULK_CLIENTS) as pool:
            uploads = [pool.submit(upload, sender, body, stop) for sender, body in bulk]
            try:
                busy += small_requests(small, seconds)
            finally:
                stop.set()
            uploaded += sum(future.result() for future in uploads)
        elapsed += time.monotonic() - started
    return {"quiet_p99_ms": p99_ms(quiet), "busy_p99_ms": p99_ms(busy), "bulk_mib_s": uploaded / MIB / elapsed}

"""Runs S3, files, SQL, Redis and an app on three nodes of 1 GiB each, with faults.

The argument is the duration in seconds. Prints the figures as JSON, and progress to stderr.
"""

import contextlib
import http.client
import itertools
import json
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from threading import Event

sys.path.append(str(Path(__file__).parents[4] / "tests/cluster"))

import areas  # noqa: F401
import soak_latency
import test_apps_failover as shop
from compute import compute_cluster, shell
from lab import Lab
from nodes import Cluster, Node, wait_for
from soak_limits import memory_limit
from soak_workloads import BUCKET, DATABASE, Workload, workloads
from usage import disk_use, memory_mib

SECONDS = int(sys.argv[1])
MIB = 1 << 20
MODULES = ["apps", "floating-ip", "ingress", "registry", "webdav", "postgres", "redis"]
SETTINGS = f'[floating-ip]\naddress = "{shop.ADDRESS}"\n[ingress]\nlisten = "0.0.0.0:80"\n'
CALM_SECONDS = min(100, SECONDS / 6)
FAULT_SECONDS = min(20, SECONDS / 12)
SAMPLE_SECONDS = 5
START_TIMEOUT = 300


@dataclass
class Sample:
    at: float
    memory: list[int]
    disk: list[dict[str, int]]


def progress(text: str) -> None:
    print(f"  {time.strftime('%T')} {text}", file=sys.stderr, flush=True)


def anonymous_bytes(node: Node) -> int:
    """Zero while the node is down."""
    with contextlib.suppress(OSError, KeyError):
        return int(memory_mib(node.process.pid, "RssAnon") * MIB)
    return 0


def disk_bytes(node: Node) -> dict[str, int]:
    """`compute` has mounts and images, and is left out."""
    return disk_use(Path(node.data), skip=["compute"])


def kill(node: Node) -> None:
    node.kill()
    time.sleep(FAULT_SECONDS)
    node.start(wait=False).wait_ready(START_TIMEOUT)


def restart(node: Node) -> None:
    assert node.stop(START_TIMEOUT) == 0, node.log()
    node.start(wait=False).wait_ready(START_TIMEOUT)


def pause(node: Node) -> None:
    node.pause()
    time.sleep(FAULT_SECONDS)
    node.go_on()


def cut(node: Node) -> None:
    node.host.cut()
    time.sleep(FAULT_SECONDS)
    node.host.heal()


def inject_faults(nodes: list[Node], stop: Event) -> int:
    """The first node is never restarted, so that a leak would show in its memory. Returns the number of faults."""
    first, second, third = nodes
    faults = [(kill, second), (cut, first), (restart, third), (pause, second), (kill, third), (pause, first), (cut, third)]
    for count, (fault, node) in enumerate(itertools.cycle(faults)):
        if stop.wait(CALM_SECONDS):
            return count
        progress(f"{fault.__name__} node {node.number}")
        fault(node)
        # By default, GC runs daily and keeps a month of history. A run may be refused soon after a fault.
        for member in nodes:
            member.run("gc", "--retention", "1m", "--grace", "3m", check=False, limit=START_TIMEOUT)
    raise AssertionError


class Orders:
    """The app's clients. An order goes through the ingress and a web server into PostgreSQL on a volume."""

    def __init__(self, get: Callable[[str], tuple[int, str]]) -> None:
        self.get, self.failed, self.longest_pause = get, 0, 0.0
        self.committed: set[int] = set()

    def run(self, stop: Event) -> None:
        succeeded = time.monotonic()
        for number in itertools.takewhile(lambda _: not stop.wait(0.5), itertools.count()):
            with contextlib.suppress(OSError, http.client.HTTPException):
                if self.get(f"/cgi-bin/order?{number}") == (200, "INSERT 0 1"):
                    self.committed.add(number)
                    now = time.monotonic()
                    self.longest_pause, succeeded = max(self.longest_pause, now - succeeded), now
                    continue
            self.failed += 1
        self.longest_pause = max(self.longest_pause, time.monotonic() - succeeded)

    def missing(self, node: Node) -> set[int]:
        def stored() -> str:
            return shell(node, "shop", "db", "psql -Atc 'select id from orders'", check=False).stdout

        return self.committed - set(map(int, wait_for(stored, START_TIMEOUT, "the app has no orders").split()))


def start(stack: contextlib.ExitStack) -> Cluster:
    lab = Lab()
    stack.callback(lab.end)
    limits = stack.enter_context(contextlib.ExitStack())
    cluster = stack.enter_context(contextlib.contextmanager(compute_cluster)(MODULES, lab, SETTINGS))
    create = cluster.new

    def new() -> Node:
        node = create()
        limits.enter_context(memory_limit(node, 1024 * MIB))
        return node

    cluster.new = new
    first = cluster.of(3).nodes[0]
    first.s3().create_bucket(Bucket=BUCKET)
    first.run("db", "create", DATABASE)
    first.run("db", "sql", DATABASE, "CREATE TABLE items(id integer PRIMARY KEY, value bytea)")
    return cluster


def run(cluster: Cluster, clients: list[Workload], orders: Orders) -> tuple[list[Sample], int]:
    nodes, stop, samples, started = cluster.nodes, Event(), [], time.monotonic()
    with ThreadPoolExecutor(len(clients) + 2) as pool:
        faults = pool.submit(inject_faults, nodes, stop)
        tasks = [faults, pool.submit(orders.run, stop), *(pool.submit(client.run, nodes, stop) for client in clients)]
        try:
            while (now := time.monotonic() - started) < SECONDS and not any(task.done() for task in tasks):
                samples.append(Sample(now, [*map(anonymous_bytes, nodes)], [*map(disk_bytes, nodes)]))
                if len(samples) % 24 == 0:
                    disk = ", ".join(f"{name} {size // MIB}" for name, size in samples[-1].disk[0].items() if size >= MIB)
                    counts = [client.acknowledged for client in clients] + [len(orders.committed)]
                    progress(f"MiB of memory {[size // MIB for size in samples[-1].memory]}; of disk: {disk}; writes {counts}")
                time.sleep(SAMPLE_SECONDS)
        finally:
            stop.set()
    for task in tasks:
        task.result()
    return samples, faults.result()


def peaks(samples: list[Sample], size: Callable[[Sample], int]) -> list[float]:
    """The peaks of the middle and the last third of the run, in MiB."""
    thirds = [[sample for sample in samples if third <= 3 * sample.at / SECONDS < third + 1] for third in (1, 2)]
    return [max(map(size, third), default=0) / MIB for third in thirds]


def main() -> None:
    with contextlib.ExitStack() as stack:
        cluster, clients = start(stack), workloads()
        shop.deploy(cluster, cluster.directory)
        orders = Orders(lambda path: shop.request(f"http://{shop.ADDRESS}:80", shop.HOST, path, timeout=10))
        samples, faults = run(cluster, clients, orders)
        assert cluster.running() == cluster.nodes, "a node has exited, or ran out of memory"
        cluster.settle(limit=START_TIMEOUT, writing=True)
        for client, node in itertools.product(clients, cluster.nodes):
            client.verify(node)
        wrong = [line for client in clients for line in client.wrong]
        wrong += [f"order {number} is missing" for number in orders.missing(cluster.nodes[0])]
        for line in wrong[:20]:
            progress(line)
        rows = [(client.name, client.acknowledged, client.failed, client.longest_pause) for client in clients]
        figures = {
            "faults": faults,
            "wrong": len(wrong),
            "clients": [*rows, ("App", len(orders.committed), orders.failed, orders.longest_pause)],
            "memory": peaks(samples, lambda sample: sample.memory[0]),
            "disk": peaks(samples, lambda sample: max(sum(use.values()) - use["log"] for use in sample.disk)),
            **soak_latency.measure(cluster.nodes, min(10, SECONDS / 20)),
        }
    print(json.dumps(figures))


main()

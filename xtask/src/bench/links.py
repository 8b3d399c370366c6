"""Measures throughput over shaped links, and the pause when a link fails, in network namespaces of its own.

Arguments: the rate of a link in Mbit/s, and the seconds that one link needs for the test data. Prints the figures as
JSON, and progress to stderr.
"""

import contextlib
import io
import json
import os
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.append(str(Path(__file__).parents[3] / "tests/cluster"))

from adapters import ADAPTERS, TwoNetworks, writing
from conftest import WHY_NO_LAB, made
from nodes import Cluster

MBIT, SECONDS = map(int, sys.argv[1:])
MIB = 1 << 20
OBJECT = 2 * MIB
SIZE = MBIT * SECONDS // 16 * OBJECT
CLIENTS = 4
# Longer than the idle timeout of a connection.
OUTAGE_SECONDS = 10
TIMEOUT = 60 + 10 * SECONDS


@contextlib.contextmanager
def cluster_with(rates: tuple[int, int], count: int) -> Iterator[tuple[TwoNetworks, Cluster]]:
    """A rate of 0 unplugs that adapter and disables links."""
    with contextlib.ExitStack() as stack:
        network = TwoNetworks(mbit=rates)
        stack.callback(network.end)
        lifetime = made(network)
        cluster = next(lifetime)
        stack.callback(quietly_end, lifetime)
        cluster.settings = "" if all(rates) else 'links.interfaces = ["none"]\n'
        cluster.of(count)
        for node in cluster.nodes if all(rates) else []:
            node.wait_links(eth0="up", eth1="up")
        cluster.nodes[0].s3().create_bucket(Bucket="box")
        yield network, cluster


def quietly_end(lifetime: Iterator[Cluster]) -> None:
    """Ends the nodes without printing their logs."""
    with contextlib.redirect_stderr(io.StringIO()):
        next(lifetime, None)


def mbit_since(start: float) -> float:
    return SIZE * 8 / 1e6 / (time.monotonic() - start)


def new_objects(prefix: str) -> dict[str, bytes]:
    return {f"{prefix}-{index}": os.urandom(OBJECT) for index in range(SIZE // OBJECT)}


def timed(action: Callable[[str], None], keys: Iterable[str]) -> float:
    start = time.monotonic()
    with ThreadPoolExecutor(CLIENTS) as clients:
        list(clients.map(action, keys))
    return mbit_since(start)


def throughput(rates: tuple[int, int]) -> dict[str, float]:
    with cluster_with(rates, 2) as (_, cluster):
        first, second = cluster.nodes
        writer, reader = first.s3(TIMEOUT), second.s3(TIMEOUT)
        objects: dict[str, bytes] = {}

        def write(key: str) -> None:
            writer.put_object(Bucket="box", Key=key, Body=objects[key])

        def read(key: str) -> None:
            assert reader.get_object(Bucket="box", Key=key)["Body"].read() == objects[key]

        objects |= new_objects("replicated")
        figures = {"write": timed(write, objects)}
        assert second.blocks() >= SIZE // MIB, "the writes did not wait for their replicas"

        # A drained node owns no blocks.
        peer = second.status()["node"]
        first.run("node", "drain", peer)
        objects, before = new_objects("remote"), second.blocks()
        timed(write, objects)
        figures["remote read"] = timed(read, objects)
        assert second.blocks() - before <= len(objects), "the reads were not remote"

        # Repair starts after a delay, so it is timed from its first bytes.
        total, idle, start = first.blocks(), sum(second.counters("rx")), None
        first.run("node", "drain", peer, "--undo")
        deadline = time.monotonic() + TIMEOUT
        while start is None or sum(second.counters("rx")) - idle < SIZE or second.blocks() < total:
            assert time.monotonic() < deadline, "repair did not finish"
            if start is None and sum(second.counters("rx")) - idle > MIB // 8:
                start = time.monotonic()
            time.sleep(0.02)
        return figures | {"repair": mbit_since(start)}


def pauses() -> dict[str, float]:
    longest = {"carrier": 0.0, "silent": 0.0}
    with cluster_with((MBIT, MBIT), 3) as (network, cluster):
        for fault in tuple(longest):
            for adapter in ADAPTERS:
                leader = cluster.leader()
                follower = next(node for node in cluster.nodes if node is not leader)
                with writing([follower, leader], [100, MIB // 4]) as done:
                    done.clear()
                    network.fail(leader.host, adapter, fault)
                    time.sleep(OUTAGE_SECONDS)
                    network.restore(leader.host, adapter)
                    leader.wait_links(eth0="up", eth1="up")
                longest[fault] = max(longest[fault], *(seconds for _, seconds in done))
    return longest


def main() -> None:
    assert WHY_NO_LAB is None, WHY_NO_LAB
    results = {}
    for case, rates in {"one link": (MBIT, 0), "two equal links": (MBIT, MBIT), "two unequal links": (MBIT // 10, MBIT)}.items():
        results[case] = throughput(rates)
        print(case, results[case], file=sys.stderr)
    print(json.dumps(results | {"pause": pauses()}))


main()

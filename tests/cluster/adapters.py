"""Hosts with two network adapters, for test_links.py and `cargo xtask bench links`.

Each adapter is a veth pair on a bridge. Clients reach a host over a third pair, which leads to no other host.
"""

import os
import threading
import time
from contextlib import contextmanager
from pathlib import Path

from botocore.exceptions import BotoCoreError, ClientError
from lab import Lab, ip
from nodes import Node, wait_for

ADAPTERS = (0, 1)
MESH_PORT = 7305


class TwoNetworks(Lab):
    """With `shared`, both adapters are on one bridge and in one subnet. A rate of 0 unplugs the adapter."""

    def __init__(self, shared=False, mbit=(20, 20)):
        super().__init__()
        self.shared, self.mbit = shared, mbit
        ip("link", "add", "br1", "up", "type", "bridge")

    def host(self):
        host = super().host()
        number, namespace = host.number, str(host.holder.pid)
        for outer, inner in ((self.port(host, 1), "eth1"), (f"client{number}", "client")):
            ip("link", "add", outer, "up", "type", "veth", "peer", "name", inner, "netns", namespace)
            host.inside("ip", "link", "set", inner, "up")
        self.restore(host, 1)
        host.inside("ip", "addr", "add", f"{self.address(host, 1)}/24", "dev", "eth1")
        ip("addr", "add", f"10.79.{number}.2/24", "dev", f"client{number}")
        host.inside("ip", "addr", "add", f"10.79.{number}.1/24", "dev", "client")
        if self.shared:
            for setting in ("all/arp_ignore=1", "all/rp_filter=2"):
                name, value = setting.split("=")
                host.inside("sh", "-c", f"echo {value} >/proc/sys/net/ipv4/conf/{name}")
        for adapter, mbit in enumerate(self.mbit):
            if mbit:
                self.shape(host, adapter, mbit)
            else:
                self.fail(host, adapter, "carrier")
        host.node = lambda data, number: TwoAdapterNode(data, number, host)
        return host

    def address(self, host, adapter):
        return f"10.77.0.{host.number + 100 * adapter}" if self.shared else f"10.77.{adapter}.{host.number}"

    @staticmethod
    def port(host, adapter):
        return f"{('port', 'second')[adapter]}{host.number}"

    def fail(self, host, adapter, fault):
        """`carrier` takes the switch port down. `silent` keeps the carrier and drops all packets."""
        ip("link", "set", self.port(host, adapter), {"carrier": "down", "silent": "nomaster"}[fault])

    def restore(self, host, adapter):
        ip("link", "set", self.port(host, adapter), "master", "br0" if self.shared else f"br{adapter}", "up")

    def shape(self, host, adapter, mbit):
        """Limits the rate at which the adapter sends."""
        tbf = ["tbf", "rate", f"{mbit}mbit", "burst", f"{max(16, mbit // 2)}kb", "latency", "50ms"]
        host.inside("tc", "qdisc", "replace", "dev", f"eth{adapter}", "root", *tbf)

    def end(self):
        for host in self.hosts:
            for name in (self.port(host, 1), f"client{host.number}"):
                ip("link", "del", name)
        super().end()
        ip("link", "del", "br1")


class TwoAdapterNode(Node):
    def __init__(self, data, number, host):
        super().__init__(data, number)
        self.host, self.prefix, self.listen = host, host.prefix, f"10.79.{host.number}.1:7300"
        self.id = None

    def start(self, *more, **options):
        mesh = [] if "--mesh-listen" in more else ["--mesh-listen", f"0.0.0.0:{MESH_PORT}"]
        return super().start(*mesh, *more, **options)

    def links(self):
        self.id = self.id or self.status()["node"]
        return next(one["links"] for one in self.json("cluster", "links") if one["id"] == self.id)

    def wait_links(self, **expected):
        """Waits until the links of each interface are in the given state."""
        states = set(expected.items())
        wait_for(lambda: {(link["interface"], link["state"]) for link in self.links()} == states, otherwise=str(expected))

    def counters(self, direction):
        """The kernel's byte counters of both adapters, for "rx" or "tx"."""
        table = Path(f"/proc/{self.host.holder.pid}/net/dev").read_text()
        rows = {name.strip(): fields.split() for name, _, fields in (line.partition(":") for line in table.splitlines())}
        return [int(rows[f"eth{adapter}"][{"rx": 0, "tx": 8}[direction]]) for adapter in ADAPTERS]


@contextmanager
def writing(nodes, sizes):
    """Writes objects of each size through each node, without retries. Yields a list of (size, seconds) that grows."""
    done, errors, stop = [], [], threading.Event()

    def write(s3, key, size):
        try:
            while not stop.wait(0.05):
                body, start = os.urandom(size), time.monotonic()
                s3.put_object(Bucket="box", Key=key, Body=body)
                done.append((size, time.monotonic() - start))
            assert s3.get_object(Bucket="box", Key=key)["Body"].read() == body
        except (AssertionError, BotoCoreError, ClientError) as error:
            errors.append(error)

    jobs = [(node.s3(), f"{node.number}-{size}", size) for node in nodes for size in sizes]
    threads = [threading.Thread(target=write, args=job) for job in jobs]
    for thread in threads:
        thread.start()
    try:
        wait_for(lambda: errors or len(done) >= 2 * len(jobs))
        yield done
    finally:
        stop.set()
        for thread in threads:
            thread.join()
        assert not errors, errors

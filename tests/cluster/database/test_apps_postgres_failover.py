"""A Django app on managed PostgreSQL in a cluster of three: the server's node dies, and a table is dropped."""

import time
from pathlib import Path

import psycopg
import pytest
from compute import compute_cluster, stead
from managed_postgres import MODULES, Django, create, now, query, url
from nodes import wait_for

# Prints the number of each order whose commit was acknowledged.
WRITER = """
import itertools, time
from django.db import Error, connection
from orders.models import Order
for number in itertools.count():
    try:
        Order.objects.create(number=number)
        print(number)
    except Error:
        connection.close()
    time.sleep(0.02)
"""
NUMBERS = "select number from orders_order order by 1"


@pytest.fixture
def hosts(lab):
    yield from compute_cluster(MODULES, lab, '[tls]\nmode = "auto"\n')


def node_of(cluster):
    (instance,) = cluster.running()[0].json("app", "show", "PG-shop")["instances"]
    return next(node for node in cluster.running() if node.status()["node"] == instance["node"])


def test_django_keeps_every_committed_row_and_is_rewound(hosts, tmp_path):
    first = hosts.of(3).nodes[0]
    create(first, "shop")
    addresses = {url(node, "shop") for node in hosts.nodes}
    assert len(addresses) == 3 and all("sslmode=require" in one and query(one, "select 1") == [1] for one in addresses)
    with pytest.raises(psycopg.OperationalError, match="TLS is required"):
        psycopg.connect(addresses.pop(), sslmode="disable")
    (tmp_path / "the ca.pem").write_text(first.run("tls", "ca").stdout)
    address = url(first, "shop", "--all-nodes", "--root-cert", tmp_path / "the ca.pem")
    assert "sslmode=verify-full" in address
    django, output = Django(tmp_path, address), tmp_path / "committed"
    django.manage("makemigrations", "orders")
    django.manage("migrate")

    def committed():
        return set(map(int, output.read_text().split("\n")[:-1]))

    def wait_for_orders():
        target = len(committed()) + 20
        wait_for(lambda: len(committed()) >= target, 120, "no order was committed")

    with output.open("w") as file, django.start(WRITER, file) as writer:
        try:
            wait_for_orders()
            before, early = committed(), now(address)
            victim = node_of(hosts)
            # Its server keeps running, as the old writer that must be fenced.
            victim.kill()
            victim.host.cut()
            killed = time.monotonic()
            wait_for_orders()
            print(f"orders resumed after {time.monotonic() - killed:.1f} s")
            victim.host.heal()
            victim.start()
            draining = node_of(hosts)
            draining.run("node", "drain", draining.status()["node"], limit=300)
            wait_for(lambda: not list(Path(draining.data).glob("compute/containers/*")), 120, "the server did not move")
            wait_for_orders()
        finally:
            writer.kill()
    stored = query(address, NUMBERS)
    assert committed() <= set(stored)

    at = now(address)
    query(address, "drop table orders_order")
    stead(victim, "db", "rewind", "shop", "--at", at)
    assert django.manage("shell", "-v0", "-c", "from orders.models import Order; print(Order.objects.count())") == f"{len(stored)}\n"
    assert query(address, NUMBERS) == stored

    stead(victim, "db", "branch", "shop", "early", "--at", early)
    assert before <= set(query(url(victim, "early"), NUMBERS)) < set(stored)

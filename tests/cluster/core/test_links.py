"""Members with two network adapters. `cargo xtask bench links` checks the throughput and failover targets."""

import os
import subprocess
import time
from contextlib import contextmanager

import pytest
from accounts import PASSWORD, person
from adapters import ADAPTERS, MESH_PORT, TwoNetworks, writing
from browser import run_flow
from conftest import WHY_NO_LAB, made
from nodes import wait_for
from storage import MIB, check, put, verify


@pytest.fixture
def network(request):
    assert WHY_NO_LAB is None, WHY_NO_LAB
    network = TwoNetworks(shared=getattr(request, "param", None) == "one subnet")
    yield network
    network.end()


@pytest.fixture
def members(network):
    yield from made(network)


def linked(members, count):
    nodes = members.of(count).nodes
    for node in nodes:
        node.wait_links(eth0="up", eth1="up")
    nodes[0].s3().create_bucket(Bucket="box")
    return nodes


def wait_for_writes(done, count):
    target = len(done) + count
    wait_for(lambda: len(done) >= target)


def sockets(node):
    return subprocess.check_output([*node.prefix, "ss", "-Hlun"], text=True)


@contextmanager
def spread(node, direction):
    """Requires that each adapter carries at least 1 MiB."""
    before = node.counters(direction)
    yield
    moved = [after - start for after, start in zip(node.counters(direction), before, strict=True)]
    assert min(moved) > MIB, moved


@pytest.mark.parametrize("network", ["two subnets", "one subnet"], indirect=True)
def test_writes_reads_and_repair_use_both_adapters(network, members):
    first, second = linked(members, 2)
    with spread(first, "tx"), spread(second, "rx"):
        objects = put(first, {"replicated": os.urandom(8 * MIB)})
    verify(second, objects)

    # A drained node owns no blocks.
    drain = ("node", "drain", second.status()["node"])
    first.run(*drain)
    objects = put(first, {"remote": os.urandom(8 * MIB)})
    with spread(second, "rx"):
        verify(second, objects)
    with spread(second, "rx"):
        first.run(*drain, "--undo")
        wait_for(lambda: second.blocks() >= first.blocks())


def test_the_faster_link_carries_more_and_every_report_shows_it(network, members):
    first, second = linked(members, 2)
    peer = second.status()["node"]
    network.shape(first.host, 0, 2)
    put(first, {"large": os.urandom(12 * MIB)})
    slow, fast = first.links()
    assert fast["sent_bytes"] > 2 * slow["sent_bytes"] and fast["bytes_per_second"] > slow["bytes_per_second"]
    assert fast["address"].startswith("10.77.1.1:") and fast["peer_address"].startswith("10.77.1.2:")
    assert fast["peer"] == peer
    assert check(first, "links") == "ok: 2/2 links up"

    network.fail(second.host, 0, "carrier")
    first.wait_links(eth0="down", eth1="up")
    assert check(first, "links").startswith("warn: 1/2 links down: eth0 (10.77.0.1) to node")
    rows = [line.split() for line in first.run("cluster", "links").stdout.splitlines()]
    assert any("10.77.0.1" in row and "down" in row for row in rows), rows
    metrics = first.metrics().splitlines()
    assert [line[-1] for line in metrics if line.startswith("stead_link_up{")] == ["0", "1"]
    assert any(line.startswith("stead_link_sent_bytes_total{") for line in metrics)
    assert first.mesh("connected") == {peer: 1}
    person(first, "boss", "--role", "admin")
    origin = first.ready["endpoints"]["web"]
    # The harness grants clipboard access, which needs a secure origin.
    run_flow("links", origin=origin, password=PASSWORD, chromium=[f"--unsafely-treat-insecure-origin-as-secure={origin}"])


@pytest.mark.parametrize(
    ("network", "fault"), [("two subnets", "carrier"), ("two subnets", "silent"), ("one subnet", "carrier")], indirect=["network"]
)
def test_losing_either_link_fails_no_write_and_it_is_used_again(network, members, fault):
    nodes = linked(members, 3)
    leader = members.leader()
    follower = next(node for node in nodes if node is not leader)
    for adapter in ADAPTERS:
        with writing([follower, leader], [100, MIB // 4]) as done:
            network.fail(leader.host, adapter, fault)
            leader.wait_links(**{f"eth{adapter}": "down", f"eth{1 - adapter}": "up"})
            wait_for_writes(done, 20)
            network.restore(leader.host, adapter)
            leader.wait_links(eth0="up", eth1="up")
    with spread(leader, "tx"):
        put(leader, {"large": os.urandom(6 * MIB)})


def test_a_node_on_one_address_uses_the_interfaces_that_it_lists(network, members):
    def add(number):
        return members.add("--mesh-listen", f"10.77.0.{number}:{MESH_PORT}")

    first, second = add(1), add(2)
    first.s3().create_bucket(Bucket="box")
    assert first.links() == [] and not check(first, "links") and "10.77.1." not in sockets(first)
    for node in (first, second):
        node.stop()
        with open(f"{node.data}/stead.toml", "a") as settings:
            settings.write('\n[links]\ninterfaces = ["eth0", "eth1", "typo"]\n')
        node.start("--mesh-listen", f"10.77.0.{node.number}:{MESH_PORT}")
    second.wait_links(eth0="up", eth1="up")
    assert '"typo"' in check(first, "links")
    with writing([second], [100]) as done:
        network.fail(first.host, 0, "carrier")
        second.wait_links(eth0="down", eth1="up")
        # Outlast the idle timeout of the main connection.
        time.sleep(6)
        wait_for_writes(done, 5)
    assert all(member["state"] == "up" for member in first.status()["nodes"])


def test_links_cross_a_stateful_firewall_and_follow_restarts_and_removal(network, members):
    first, second = linked(members, 2)
    peer = second.status()["node"]
    rules = f"""table inet guard {{ chain input {{ type filter hook input priority 0;
        ct state established accept; udp dport {MESH_PORT} accept; meta l4proto udp drop; }}; }}"""
    for node in (first, second):
        subprocess.run([*node.prefix, "nft", "-f", "-"], input=rules, text=True, check=True)
    before = {link["peer_address"] for link in first.links()}
    second.kill()
    second.start()
    wait_for(lambda: len({link["peer_address"] for link in first.links() if link["state"] == "up"} - before) == 2)
    verify(first, put(second, {"after": os.urandom(MIB)}))

    second.kill()
    wait_for(lambda: any(member["state"] != "up" for member in first.status()["nodes"]))
    first.run("node", "remove", peer, "--force")
    wait_for(lambda: first.links() == [])


def test_container_and_vpn_interfaces_are_not_links(members):
    first, second = members.new(), members.new()
    members.nodes += [first, second]
    for node, name in ((first, "docker0"), (second, "wg0")):
        node.host.inside("ip", "link", "set", "eth1", "down")
        node.host.inside("ip", "link", "set", "eth1", "name", name, "up")
    second.start("--join", first.start().ticket(), wait=False)
    first.run("approve", second.wait_code())
    for node in (first, second.wait_ready()):
        wait_for(lambda node=node: "10.77.0." in sockets(node))
        assert "10.77.1." not in sockets(node) and node.links() == []

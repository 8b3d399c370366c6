"""Moving house: every node has another address when it is started again, and the old ones are nobody's or another's."""

import socket

import pytest

import lab as network
from nodes import start_all, wait_for
from test_partitions import get, put


def stop_and_move(cluster, net="192.168.5", by=0):
    """Stops all nodes and gives each another address; with `by` that of the node so many after it. Nobody is told."""
    numbers = [node.host.number for node in cluster.nodes]
    cluster.nodes[0].run("bucket", "create", "box")
    assert put(cluster.nodes[0], "k", b"before the move").returncode == 0
    cluster.nodes[1].run("cluster", "stop")
    for place, node in enumerate(cluster.nodes):
        assert node.process.wait(timeout=60) == 0, node.log()
        address = f"{net}.{numbers[(place + by) % len(numbers)]}"
        node.host.move(address)
        node.listen = f"{address}:7300"


def has_moved(cluster):
    """Waits until all are a cluster again that remembers where its members are now."""
    cluster.settle()
    assert get(cluster.nodes[2], "k").stdout == "before the move"
    assert put(cluster.nodes[1], "later", b"after it").returncode == 0
    now = {node.status()["node"]: node.listen.split(":")[0] for node in cluster.nodes}

    def remembered():
        said = {one["id"]: one["addresses"] for one in cluster.nodes[0].status()["nodes"]}
        return all([at.split(":")[0] for at in said[node]] == [address] for node, address in now.items())

    wait_for(remembered, otherwise="the old addresses are remembered")


def test_a_member_s_mesh_listens_at_another_port_when_it_is_told_to_and_stays_there(three):
    watcher, node, _ = three.nodes
    name = node.status()["node"]
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as free:
        free.bind(("127.0.0.1", 0))
        place = free.getsockname()
    at = f"{place[0]}:{place[1]}"

    def remembered():
        said = {one["id"]: one["addresses"] for one in watcher.status()["nodes"]}
        return said[name] == [at]

    for told in (["--mesh-listen", at], []):
        node.stop()
        node.start(*told)
        three.settle()
        wait_for(remembered, otherwise="the others do not know where it is")
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as taken, pytest.raises(OSError):
            taken.bind(place)


def test_nodes_that_all_moved_while_they_were_off_find_each_other(three_hosts):
    stop_and_move(three_hosts)
    start_all(three_hosts.nodes)
    has_moved(three_hosts)


def test_nodes_that_got_each_other_s_addresses_find_each_other(three_hosts):
    # As a router does that has forgotten whom it gave what: somebody else answers wherever one was.
    stop_and_move(three_hosts, network.NET, by=1)
    start_all(three_hosts.nodes)
    has_moved(three_hosts)


@pytest.mark.full
def test_without_multicast_a_person_says_where_they_are_and_only_a_key_is_believed(hosts):
    hosts.settings = "[mesh]\nannounce = false\n"
    first, second, third = hosts.of(3).nodes
    stop_and_move(hosts)
    names = [node.host.number for node in hosts.nodes]
    start_all(hosts.nodes, 120)
    status = first.status()
    assert not status.get("leader"), "they found each other although nothing was said"
    keys = {node.number: node.status()["node"] for node in hosts.nodes}

    # Where the third is, the second is not.
    wrong = first.run("node", "address", keys[second.number][:12], f"192.168.5.{names[2]}", check=False)
    assert wrong.returncode == 1 and "key" in wrong.stderr, wrong.stderr
    right = first.run("node", "address", keys[second.number][:12], f"192.168.5.{names[1]}")
    assert keys[second.number][:12] in right.stdout
    wait_for(lambda: first.status().get("leader"), otherwise="two of three elect nobody")

    # The last one by the ticket of a member, as it would be at its start.
    third.stop()
    third.start("--join", first.ticket())
    has_moved(hosts)
    # A ticket says who and where at once.
    ticket = third.ticket()
    assert "updated the address of node" in second.run("node", "address", ticket).stdout
    assert second.json("node", "address", ticket)["node"] == keys[third.number]

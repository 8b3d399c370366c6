"""During a rolling upgrade from 1d823f41, no node gives a new key more than it names."""

import os

from grants import create, grants_of, reached
from nodes import BINARY, wait_for


def test_a_key_keeps_its_volume_and_its_trashed_database(cluster, monkeypatch):
    monkeypatch.setattr("nodes.BINARY", os.environ["STEAD_RELEASE_BIN"])
    node = cluster.found("--enable", "nbd")
    create(node, "bucket", "shop")
    create(node, "db", "shop")
    for volume in ["vm-101", "data.img"]:
        node.run("volume", "create", volume, "--size", "1M")

    expected = {
        "shop": ["bucket/shop", "db/shop"],
        "vm-101": ["volume/vm-101", "lock/vm-101"],
        "data.img": ["volume/data.img", "lock/data.img"],
    }
    keys = {name: node.json("key", "create", "app", "--bucket", name) for name in expected}
    node.run("db", "delete", "shop")

    assert node.stop() == 0
    node.binary = BINARY
    node.start()
    wait_for(lambda: {name: grants_of(node, key) for name, key in keys.items()} == expected)

    node.run("trash", "restore", "db/shop")
    assert reached(node, keys["shop"], "shop") == {"bucket", "db"}


def test_keys_are_bound_once_all_members_are_upgraded(cluster, monkeypatch):
    def upgrade(node):
        assert node.stop() == 0
        node.binary = BINARY
        node.start()
        cluster.settle()

    monkeypatch.setattr("nodes.BINARY", os.environ["STEAD_RELEASE_BIN"])
    first, second, last = cluster.of(3).nodes
    create(first, "bucket", "both")
    create(first, "db", "both")
    create(first, "db", "shop")
    old = first.json("key", "create", "old", "--bucket", "shop")

    upgrade(first)
    upgrade(second)
    new = first.json("key", "create", "new", "--grant", "db/both")
    meanwhile = last.json("key", "create", "meanwhile", "--bucket", "shop")
    cluster.settle()
    assert [reached(node, new, "both") for node in cluster.nodes] == [{"db"}, {"db"}, set()]
    assert [reached(node, old, "shop") for node in cluster.nodes] == [{"db"}] * 3
    assert grants_of(first, old) == ["shop"]

    upgrade(last)
    wait_for(lambda: all(grants_of(last, key) == ["db/shop", "lock/shop"] for key in [old, meanwhile]))
    create(first, "bucket", "shop")
    cluster.settle()
    for node in cluster.nodes:
        assert [reached(node, old, "shop"), reached(node, meanwhile, "shop"), reached(node, new, "both")] == [{"db"}] * 3

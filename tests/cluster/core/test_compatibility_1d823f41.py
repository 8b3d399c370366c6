"""The data directories, the disk pool and the backup of release 1d823f41 open with all of their data."""

# ruff: noqa: F811

import shutil
from pathlib import Path

import pytest
from kinds import KINDS, pinned
from kinds.buckets import Objects
from kinds.pinned_pool import POOL, POOL_KINDS, empty_disks, insert_disks
from pools import unmount
from test_compatibility import check_crashed_cluster, unpack, workload_cluster  # noqa: F401
from test_compatibility_2bb81c58 import check_node
from test_matrix import MODULES, SEPARATE_KINDS, SEPARATE_OPTIONS, TIMEOUT, start

ALL_KINDS = KINDS + POOL_KINDS


@pytest.fixture
def pool_cluster(workload_cluster):
    """The unpacked node with a pool, and its mounted disks."""
    unpack("pool-1d823f41", workload_cluster.directory)

    with empty_disks():
        insert_disks(workload_cluster.directory)
        yield workload_cluster
        workload_cluster.end()


def restore_backup(cluster):
    """Restores the unpacked backup into the cluster's only node, and returns that node."""
    [node] = cluster.nodes
    node.run("backup", "restore", cluster.directory / "backup", limit=TIMEOUT)

    # A backup has no local settings.
    Path(node.data, "stead.toml").write_text(f'{cluster.settings}[tls]\nmode = "off"\n')
    return node


def check_archived_node(node, data):
    """Verifies every kind on a running node whose log starts after a state checkpoint."""
    data.verify(node, "the upgrade")
    data.verify(node, "the upgrade", only=POOL_KINDS)

    [log] = [log for log in node.json("log", "archive")["logs"] if log["tenant"] == "main"]
    assert log["local_start"] > 1
    assert "from position 1" in node.run("log", "verify", "--archive", "--replay", limit=TIMEOUT).stdout
    assert node.json("view", "rebuild")["different"] == []

    data.write(node, "the upgrade", only=[*pinned.JOURNALED, Objects])
    node.run("gc", "--grace", "0s", limit=TIMEOUT)
    data.verify(node, "GC", only=[*pinned.JOURNALED, Objects, *POOL_KINDS])


def check_separate_kinds(node, data):
    assert node.stop() == 0
    start(node, options=SEPARATE_OPTIONS)
    data.verify(node, "the upgrade", only=SEPARATE_KINDS)


@pytest.mark.parametrize("views", ["kept", "deleted"])
def test_a_crashed_cluster_keeps_every_kind_of_data(workload_cluster, tmp_path, views):
    check_crashed_cluster("cluster-1d823f41", workload_cluster, tmp_path, views)


@pytest.mark.parametrize("views", ["kept", "deleted"])
def test_a_node_keeps_its_optional_stored_forms(workload_cluster, tmp_path, views):
    check_node("node-1d823f41", workload_cluster, tmp_path, views)


@pytest.mark.parametrize("lost", ["nothing", "pool disk", "system disk"])
def test_a_crashed_pool_keeps_every_kind_of_data(pool_cluster, tmp_path, lost):
    with pinned.loaded(pool_cluster, tmp_path, size=1, classes=ALL_KINDS) as data:
        [node] = pool_cluster.nodes
        assert Path(node.data, "format").read_text().split()[-1] == "3"

        options = MODULES
        if lost == "pool disk":
            unmount(POOL[0])
        elif lost == "system disk":
            # The views are lost too, so the node rebuilds them from the state checkpoint.
            shutil.rmtree(node.data)
            options = (*MODULES, "--from-disk", POOL[0])

        start(node, options=options)
        node.run("store", "set", "nas", "dir", "--path", pool_cluster.directory / "store")
        check_archived_node(node, data)

        disks = node.json("disk", "status")["disks"]
        offline = [Path(disk["path"]) for disk in disks if disk["state"] != "online"]
        assert offline == ([POOL[0]] if lost == "pool disk" else [])

        if lost != "pool disk":
            node.run("scrub", limit=TIMEOUT)
        check_separate_kinds(node, data)


def test_a_backup_restores_every_kind_of_data(workload_cluster, tmp_path):
    unpack("backup-1d823f41", workload_cluster.directory)

    with pinned.loaded(workload_cluster, tmp_path, size=1, classes=ALL_KINDS) as data:
        node = restore_backup(workload_cluster)
        start(node)
        check_archived_node(node, data)
        node.run("scrub", limit=TIMEOUT)
        check_separate_kinds(node, data)

"""A copy of a data directory cannot use the original's disks, but a node can move."""

import os
import shutil
import subprocess

import pytest
from pools import Disks
from test_backup import empty_node, refused
from test_disks import check_all, name_disks, put_all, some

OBJECTS = some(3)
UP = ("up", "--listen", "127.0.0.1:0")


def copy_tree(*paths):
    subprocess.run(["cp", "-a", *paths], check=True)


def copy_of(cluster, node):
    copy = empty_node(cluster)
    copy_tree(node.data, copy.data)
    return copy


def filled(node):
    node.start().s3().create_bucket(Bucket="box")
    put_all(node, OBJECTS)
    assert node.stop() == 0
    return node


@pytest.fixture
def node(cluster, tmp_path):
    node = empty_node(cluster)
    with Disks(tmp_path) as disks:
        name_disks(node, disks.new("disk"))
        yield filled(node)
        cluster.end()


def test_a_copy_is_refused_before_while_and_after_the_original_runs(cluster, node):
    copy = copy_of(cluster, node)
    assert "is a copy" in refused(copy, *UP)
    node.start()
    assert "STEAD-0015" in refused(copy, *UP)
    assert "in use" in refused(copy, "disk", "claim")
    node.stop()
    assert "newer copy" in refused(copy, *UP)
    assert "newer copy" in refused(copy, "scrub")
    assert "still exists" in refused(copy, "disk", "claim")
    check_all(node.start(), OBJECTS)


@pytest.mark.parametrize("end", ["stop", "kill"])
def test_a_copy_of_a_running_node_replaces_it_only_after_a_claim(cluster, node, end):
    node.start().pause()
    copy = copy_of(cluster, node)
    node.go_on()
    put_all(node, some(1, "newer"))
    getattr(node, end)()
    shutil.rmtree(node.data)
    os.rename(copy.data, node.data)
    assert "stead disk claim" in refused(node, *UP)
    assert "--force" in refused(node, "disk", "claim")
    assert len(node.json("disk", "claim", "--force")["claimed"]) == 1
    check_all(node.start(), OBJECTS)


@pytest.mark.parametrize("name", ["blocks", "log", "raft", "state"])
def test_a_linked_directory_is_protected(cluster, tmp_path, name):
    node = filled(empty_node(cluster))
    shutil.move(f"{node.data}/{name}", tmp_path / name)
    os.symlink(tmp_path / name, f"{node.data}/{name}")
    node.start().stop()
    assert "STEAD-0015" in refused(copy_of(cluster, node), *UP)
    check_all(node.start(), OBJECTS)


def test_an_older_copy_of_a_disk_is_refused(node, tmp_path):
    copy_tree(tmp_path / "disk", tmp_path / "old")
    node.start().kill()
    name_disks(node, tmp_path / "old")
    assert "older copy of the disk" in refused(node, *UP)
    name_disks(node, tmp_path / "disk")
    check_all(node.start(), OBJECTS)


def test_a_node_moves_by_rename_by_copy_and_with_its_disks(cluster, node, tmp_path):
    node.start().kill()
    renamed = empty_node(cluster)
    os.rename(node.data, renamed.data)
    check_all(renamed.start(), OBJECTS)
    renamed.stop()

    moved = copy_of(cluster, renamed)
    shutil.rmtree(renamed.data)
    moved.run("disk", "claim")
    check_all(moved.start(), OBJECTS)
    moved.stop()

    whole = copy_of(cluster, moved)
    copy_tree(tmp_path / "disk", tmp_path / "new-disk")
    name_disks(whole, tmp_path / "new-disk")
    whole.run("disk", "claim")
    check_all(whole.start(), OBJECTS)
    check_all(moved.start(), OBJECTS)


def test_the_log_and_blocks_alone_start_a_new_cluster(cluster, tmp_path):
    node, salvaged = filled(empty_node(cluster)), empty_node(cluster)
    os.mkdir(salvaged.data)
    copy_tree(f"{node.data}/log", f"{node.data}/blocks", salvaged.data)
    salvaged.start().run("cp", "-r", "box", tmp_path / "out")
    assert {path.name: path.read_bytes() for path in (tmp_path / "out").iterdir()} == OBJECTS
    cluster.nodes.remove(node)
    check_all(cluster.add(), OBJECTS)

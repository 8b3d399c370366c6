"""The cost of maintenance: idle repair, idle disks, and joining from a snapshot of the views."""

import ctypes
import os
import time
from pathlib import Path

import pytest
from nodes import wait_for
from storage import MIB, mixed, put, store_info, verify
from test_copies import QUICK, wait_level
from test_disks import name_disks

IN_ACCESS, IN_MODIFY, IN_CREATE = 0x1, 0x2, 0x100


def test_an_idle_cluster_lists_no_blocks_and_leaves_its_disks_alone(cluster, tmp_path):
    disks = [tmp_path / "first", tmp_path / "second"]
    first, second = cluster.nodes = [cluster.new(), cluster.new()]
    for node, disk in zip(cluster.nodes, disks):
        name_disks(node, disk)
    first.start().s3().create_bucket(Bucket="box")
    objects = put(first, {f"o{number}": os.urandom(100) for number in range(2000)} | {"large": os.urandom(8 * MIB)})
    first.run("approve", second.start("--join", first.ticket(), wait=False).wait_code())
    second.wait_ready()
    wait_level(cluster, 16)
    libc = ctypes.CDLL(None)

    def is_idle():
        """Watches three repair rounds. One listing of the blocks would take 70 kB."""
        with open(libc.inotify_init1(os.O_NONBLOCK), "rb", buffering=0) as events:
            for disk in disks:
                assert libc.inotify_add_watch(events.fileno(), bytes(disk), IN_ACCESS | IN_MODIFY | IN_CREATE) > 0
            before = sum(first.mesh("sent_bytes_total").values())
            time.sleep(6)
            return sum(first.mesh("sent_bytes_total").values()) - before < 60_000 and events.read(4096) is None

    # The last checkpoint comes within 30 s.
    wait_for(is_idle, 120)

    # A round still finds what a member has lost.
    second.stop()
    for pack in [*disks[1].rglob("*.pack"), *Path(second.data, "blocks").glob("*.pack")]:
        pack.unlink()
    second.start()
    wait_level(cluster, 16)
    wait_for(lambda: second.blocks() == first.blocks())
    verify(second, {key: objects[key] for key in ["o0", "large"]})


@pytest.mark.full
def test_a_member_that_needs_many_blocks_serves_before_it_has_them(cluster, tmp_path):
    first = cluster.found()
    first.s3().create_bucket(Bucket="box")
    objects = put(first, mixed(large=12)) | {f"small/{number}": str(number).encode() * 40 for number in range(10_100)}
    (tmp_path / "small").mkdir()
    for key in filter(lambda key: "/" in key, objects):
        (tmp_path / key).write_bytes(objects[key])
    first.run("cp", "-r", tmp_path / "small", "box/small/", limit=300)
    # Repair then needs a minute. A shared setting could arrive after the first round has started.
    cluster.settings = "[copies]\nmib_per_second = 1\n"
    second = cluster.add()
    assert second.blocks() < first.blocks() and second.status()["health"] != "healthy"
    verify(second, {key: objects[key] for key in ["o2", "o5", "small/7"]})
    second.stop()
    Path(second.data, "stead.toml").unlink()
    second.start()
    wait_for(lambda: second.blocks() >= first.blocks())
    second.run("scrub")


def test_a_new_member_copies_the_views_and_can_rebuild_them(cluster, tmp_path):
    cluster.settings = QUICK
    first = cluster.found()
    first.s3().create_bucket(Bucket="box")
    first.run("store", "add", "nas", "dir", "--path", tmp_path)
    first.run("bucket", "set", "box", "--store", "nas")
    objects = put(first, mixed())
    first.run("store", "wait")
    second = cluster.add()
    assert "received a snapshot of the views" in Path(f"{second.data}.log").read_text()
    objects |= put(second, mixed("later"))
    second.run("store", "wait")
    cluster.settle()
    for restart in [second.kill, lambda: (second.stop(), second.run("view", "rebuild"))]:
        restart()
        verify(second.start(), objects)
        second.run("log", "verify")
        assert store_info(second, "nas")["bytes"] == store_info(first, "nas")["bytes"] > 20 * MIB

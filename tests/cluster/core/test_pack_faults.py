"""A running node notices truncated and deleted packs, repairs them, and returns to a clean scrub."""

import os
import shutil

import pytest
from nodes import wait_for
from test_copies import MIB, check_all
from test_disks import name_disks, paths  # noqa: F401
from test_erasure import store, striped
from test_health import packs, problems, report, scrub, wait_health
from test_wrong_bytes import place


@pytest.mark.parametrize("fault", [lambda pack: os.truncate(pack, 100), os.unlink], ids=["truncated", "deleted"])
def test_shards_are_repaired_without_a_read_or_scrub(three, fault):
    leader = three.leader()
    victim, other = [node for node in three.nodes if node is not leader]
    striped(leader, "2+1")
    objects = {f"o{number}": os.urandom(4 * MIB) for number in range(4)}
    store(leader, objects)
    wait_health(victim, "healthy")
    # Each node owns one shard of every stripe. It may also hold surplus shards, which are not repaired.
    owned_bytes = sum(map(len, objects.values())) // 2
    for pack in packs(victim):
        fault(pack)
    # The default repair interval is ten minutes, so only the monitor can start this repair.
    wait_for(lambda: sum(map(os.path.getsize, packs(victim))) >= owned_bytes)
    assert "while in use" in problems(victim)
    assert report(victim, "scrub")[1]["recovered_packs"]
    wait_health(victim, "healthy")
    assert scrub(victim) == (0, set())
    leader.kill()
    wait_for(lambda: other.run("ls", "box", check=False).returncode == 0)
    check_all(other, objects)


@pytest.mark.parametrize("hole", [False, True])
def test_scrub_clears_pack_damage_and_keeps_history(cluster, hole):
    node = cluster.found()
    node.s3().create_bucket(Bucket="box")
    history, objects = os.urandom(MIB), {"key": os.urandom(3 * MIB)}
    store(node, {"key": history})
    store(node, objects)
    pack, offset = place(node, objects["key"][:MIB])
    length = os.path.getsize(pack)
    os.truncate(pack, offset + 1000)
    if hole:
        os.truncate(pack, length)
    store(node, {"later": os.urandom(MIB)})
    assert scrub(node) == (1, {("lost", "object", "key")}) and os.path.exists(pack)

    store(node, objects)
    node.kill()
    assert f"fixed {pack}" in node.start().run("scrub", check=False).stdout
    wait_health(node, "healthy")
    assert scrub(node) == (0, set()) and place(node, history)
    check_all(node, objects)


def test_emptying_an_offline_disk_says_that_it_is_offline(cluster, paths):  # noqa: F811
    node, disk = cluster.new(), paths[0]
    name_disks(node, disk)
    cluster.nodes.append(node.start())
    node.stop()
    shutil.rmtree(f"{disk}/stead-disk")
    done = node.start().run("disk", "empty", str(disk), check=False)
    assert done.returncode == 1 and "disk is offline" in done.stderr and "mount the disk" in done.stderr

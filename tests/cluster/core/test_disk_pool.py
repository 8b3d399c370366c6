"""A node with a disk pool survives the failure of any disk. test_matrix.py repeats that for every kind of data."""

import contextlib
import itertools
import json
import os
import random
import shutil
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from botocore.exceptions import BotoCoreError, ClientError
from databases import request, sql
from nodes import PATIENCE, wait_for
from pools import (
    Disks,
    mount,
    new_node,
    read_only,
    stalled,
    unmount,
    unmounted,
    wait_protected,
)
from storage import MIB, check, load, mixed, put, refused, verify, wait_check

UP = ("up", "--listen", "127.0.0.1:0")


@pytest.fixture
def disks(cluster):
    with Disks(cluster.directory) as disks:
        yield disks
        cluster.end()


def start(node, settings=""):
    Path(node.data, "stead.toml").write_text(settings)
    node.start().s3().create_bucket(Bucket="box")
    return node


@pytest.fixture
def node(cluster, disks):
    return start(new_node(cluster, disks), "[storage]\nsegment_mib = 1\n")


@pytest.fixture
def pool(node, disks):
    paths = disks.several(3)
    node.run("disk", "add", *paths)
    return paths


def members(node):
    return {Path(disk["path"]): disk for disk in node.json("disk", "status")["disks"] if disk["role"] == "pool"}


def log_disk(node):
    """A disk with a copy of the log. Every write depends on it."""
    return next(path for path, disk in members(node).items() if disk["has_log"])


def restart_without(node, *lost):
    node.kill()
    for disk in lost:
        unmount(disk)
    return node.start()


def recover(node, disks, source):
    """Destroys the system disk, and starts the node from a pool disk."""
    node.kill()
    disks.swap(node.data)
    return node.start("--from-disk", source)


def wait_no_warning(node, name):
    wait_for(lambda: not check(node, name).startswith(("warn", "fail")), otherwise=f"`{name}` still warns")


@pytest.mark.essential
def test_add_replace_and_remove_under_writes(node, disks):
    first, second, third, new = disks.several(4)
    objects = put(node, mixed())
    with load([node], objects):
        node.run("disk", "add", first, second, third)
        node.run("disk", "replace", first, new)
        node.run("disk", "remove", second)
    assert set(members(node)) == {third, new}
    assert os.listdir(first) == os.listdir(second) == []
    wait_protected(node)
    verify(recover(node, disks, new), objects)
    node.run("scrub")


@pytest.mark.parametrize("fault, state", [(unmounted, "offline"), (read_only, "failed"), (stalled, "stalled")])
def test_a_faulty_disk_is_excluded_until_it_returns(node, disks, pool, fault, state):
    objects = put(node, mixed())
    disk = log_disk(node)
    usable = node.json("disk", "status")["usable_free_bytes"]
    with load([node], objects), fault(node, disk):
        wait_check(node, "disks", str(disk))
        wait_for(lambda: members(node)[disk]["state"] == state)
        assert node.json("disk", "status")["usable_free_bytes"] <= usable
        wait_for(lambda: "lost" not in node.run("status", check=False).stdout)
        objects |= put(node, mixed("degraded"))
        verify(node, objects.copy())
    wait_for(lambda: members(node)[disk]["state"] == "online")
    wait_no_warning(node, "disks")
    wait_protected(node)
    # The disk missed writes, which recovery must not roll back.
    verify(recover(node, disks, disk), objects)


def test_an_outdated_disk_does_not_roll_back_a_recovery(node, disks, pool):
    disk = log_disk(node)
    node.kill()
    with unmounted(node, disk):
        objects = put(node.start(), mixed())
        wait_for(lambda: any(other["has_log"] for path, other in members(node).items() if path != disk))
        node.kill()
    verify(recover(node, disks, disk), objects)


def test_a_killed_rebuild_can_be_repeated(node, disks, pool):
    objects = put(node, mixed(large=20))
    restart_without(node, pool[0])
    new = disks.new("new")
    replace = ("disk", "replace", pool[0], new)
    with subprocess.Popen([node.binary, "--data", node.data, *replace]) as command:
        try:
            # `wait_for` polls too slowly to interrupt a rebuild in memory.
            deadline = time.monotonic() + PATIENCE
            while sum(pack.stat().st_size for pack in new.glob("stead-disk/blocks/*.pack")) < MIB:
                assert time.monotonic() < deadline, "the rebuild wrote nothing to the new disk"
                time.sleep(0.001)
        finally:
            node.kill()
    assert command.returncode != 0, "the rebuild finished before the kill"
    verify(node.start(), objects)
    node.run(*replace)
    wait_protected(node)
    verify(restart_without(node, pool[1]), objects)


def test_full_disks_of_1_1_2_and_4_parts_hold_3_parts(cluster, disks):
    part_mib = 160
    object_mib = 8

    def numbered(number):
        return {str(number): random.Random(number).randbytes(object_mib * MIB)}

    node = start(new_node(cluster, disks, part_mib))
    pool = [disks.new(f"disk{parts}", parts * part_mib) for parts in (1, 2, 4)]
    node.run("disk", "add", *pool)
    stored = 0
    with pytest.raises((ClientError, BotoCoreError)) as refusal:
        while True:
            put(node, numbered(stored))
            stored += 1
    # The node may close the connection before the client has sent the body and can read the response.
    if isinstance(refusal.value, ClientError):
        assert refusal.value.response["ResponseMetadata"]["HTTPStatusCode"] == 507
    assert stored * object_mib >= 3 * part_mib
    restart_without(node, pool[-1])
    for number in range(stored):
        verify(node, numbered(number))


@contextlib.contextmanager
def writes_until_killed(node):
    """Yields the acknowledged objects and rows. Kills the node at the end, while the clients are still writing."""
    objects = {}
    rows = set()
    s3 = node.s3()
    node.run("db", "create", "app")
    sql(node, "app", "create table t(n integer)")

    def upload():
        for number in itertools.count():
            body = os.urandom(100 if number % 20 else MIB + 1)
            s3.put_object(Bucket="box", Key=str(number), Body=body)
            objects[str(number)] = body
            time.sleep(0.01)

    def insert():
        for number in itertools.count():
            assert "error" not in request(node, "app", f"insert into t values ({number})")
            rows.add(number)
            time.sleep(0.01)

    with ThreadPoolExecutor() as executor:
        # Each client ends at its first error.
        clients = [executor.submit(upload), executor.submit(insert)]
        try:
            wait_for(lambda: min(len(objects), len(rows)) > 20 or any(client.done() for client in clients))
            assert not [client.exception() for client in clients if client.done()]
            yield objects, rows
        finally:
            node.kill()


def verify_writes(node, objects, rows):
    verify(node, objects)
    assert rows <= {row[0] for row in sql(node, "app", "select n from t")}
    node.run("log", "verify")
    node.run("scrub")


def test_the_system_disk_is_lost_under_writes_that_seal_the_log(node, disks, pool, tmp_path):
    for number in range(1000):
        (tmp_path / str(number)).touch()
    # The long keys fill a log segment.
    prefix = "x" * 900
    with writes_until_killed(node) as acknowledged:
        node.run("cp", "-r", tmp_path, f"box/{prefix}/", limit=300)
        wait_for(lambda: any(Path(node.data, "log", "main").glob("*.zst")), 120, "no segment was sealed")
    verify_writes(recover(node, disks, pool[-1]), *acknowledged)
    assert node.s3().list_objects_v2(Bucket="box", Prefix=prefix)["KeyCount"] == 1000
    # Scrub repairs the copy of a sealed segment, which no start renews.
    copy = min(log_disk(node).glob("stead-disk/data/*/log/main/*.zst"))
    original = Path(node.data, "log", "main", copy.name)
    wait_for(lambda: not original.with_suffix("").exists())
    copy.write_bytes(bytes(copy.stat().st_size))
    assert str(copy) in node.run("scrub", check=False).stdout
    assert copy.read_bytes() == original.read_bytes()


def test_a_rolled_back_data_directory_is_repaired_from_its_copy(node, disks, pool, tmp_path):
    label = log_disk(node) / "stead-disk" / "disk.json"
    snapshot = tmp_path / "snapshot"
    node.process.send_signal(signal.SIGSTOP)
    os.waitpid(node.process.pid, os.WUNTRACED)
    shutil.copytree(node.data, snapshot, ignore=shutil.ignore_patterns("*.sock", "ballast"))
    node.process.send_signal(signal.SIGCONT)
    generation = json.loads((snapshot / "pool.json").read_text())["generation"]
    objects = put(node, mixed())
    wait_for(lambda: json.loads(label.read_text())["register"]["generation"] > generation)
    node.kill()
    shutil.rmtree(node.data, ignore_errors=True)
    shutil.copytree(snapshot, node.data, dirs_exist_ok=True)
    verify(node.start(), objects)
    verify(recover(node, disks, pool[0]), objects)


def test_recovery_without_a_second_disk_needs_force(node, disks, pool):
    objects = put(node, {"large": os.urandom(MIB)})
    source = log_disk(node)
    node.kill()
    disks.swap(node.data)
    with unmounted(node, next(disk for disk in pool if disk != source)):
        assert "--force" in refused(node, "disk", "recover", source)
        assert os.listdir(node.data) == []
        node.run("disk", "recover", "--force", source)
        verify(node.start(), objects)


def test_an_added_disk_relieves_full_ones(node, disks):
    small = [disks.new(name, 100) for name in ("first", "second")]
    node.run("disk", "add", *small)
    # Blocks below 1 MiB are never cut into shards, so only rebalancing moves them.
    objects = put(node, {str(number): os.urandom(MIB - 1) for number in range(84)})
    new = disks.new("new")
    node.run("disk", "add", new)
    wait_for(lambda: members(node)[new]["bytes"] > 3 * MIB)
    wait_protected(node)
    verify(restart_without(node, small[0]), objects)


def test_the_data_directory_is_deleted_under_writes(node, disks, pool):
    with writes_until_killed(node) as acknowledged:
        # The mount point itself cannot be deleted.
        shutil.rmtree(node.data, ignore_errors=True)
        # The node's periodic checks run in this time, and must not copy the deletion to the pool.
        time.sleep(6)
    verify_writes(recover(node, disks, pool[0]), *acknowledged)


def test_the_old_system_disk_is_refused_after_a_recovery(cluster, node, disks, pool):
    objects = put(node, mixed())
    new = new_node(cluster, disks)
    refused(new, "disk", "recover", pool[0])
    node.kill()
    with unmounted(node, Path(node.data)):
        new.run("disk", "recover", pool[0])
        objects |= put(new.start(), mixed("newer"))
        assert new.stop() == 0
    assert "STEAD-0015" in refused(node, *UP)
    verify(new.start(), objects)


def test_only_a_copy_from_a_clean_stop_can_claim_the_disks(cluster, node, disks, pool):
    def copy():
        new = new_node(cluster, disks)
        target = Path(new.data, "copy")
        shutil.copytree(node.data, target, ignore=shutil.ignore_patterns("*.sock", "ballast"))
        new.data = str(target)
        return new

    objects = put(node, mixed())
    node.kill()
    assert "--from-disk" in refused(copy(), "disk", "claim")
    assert node.start().stop() == 0
    moved = copy()
    assert "STEAD-0015" in refused(moved, *UP)
    moved.run("disk", "claim")
    verify(moved.start(), objects)


def test_with_two_disks_missing_every_change_is_refused(node, disks, pool):
    objects = put(node, mixed())
    new = disks.new("new")
    node.kill()
    disks.swap(pool[1])
    with unmounted(node, pool[0]):
        node.start()
        for command in [
            ("replace", pool[2], new),
            ("replace", pool[1], pool[1]),
            ("remove", pool[0]),
            ("add", "--parity", "0"),
        ]:
            refusal = refused(node, "disk", *command)
            assert "nothing was changed" in refusal and "object box/" in refusal, command
            assert set(members(node)) == set(pool), command
            assert os.listdir(new) == os.listdir(pool[1]) == [], command
        status = node.json("disk", "status")
        assert (status["parity"], status["survives"]) == (1, 0)

    wait_for(lambda: members(node)[pool[0]]["state"] == "online")
    node.run("disk", "replace", pool[1], pool[1])
    wait_protected(node)
    verify(node, objects)


def damage_largest_pack(disk, length=6):
    pack = max(disk.glob("stead-disk/blocks/*.pack"), key=lambda path: path.stat().st_size)
    with pack.open("r+b") as file:
        file.seek(100_000)
        file.write(os.urandom(length))
    return pack


def test_a_removal_repairs_the_other_disks_from_the_leaving_one(node, pool):
    objects = put(node, mixed())
    damage_largest_pack(pool[1])
    node.run("disk", "remove", pool[0])
    node.run("scrub")
    verify(restart_without(node, pool[2]), objects)


def test_an_offline_disk_stays_while_damage_makes_it_necessary(node, pool):
    objects = put(node, {"video": os.urandom(4 * MIB)})
    damage_largest_pack(pool[1])
    node.kill()
    with unmounted(node, pool[0]):
        assert "object box/video" in refused(node.start(), "disk", "remove", pool[0])
        error = refused(node, "cat", "box/video")
        assert "offline" in error and str(pool[0]) in error
        node.run("disk", "remove", "--force", pool[0])
        assert set(members(node)) == set(pool[1:])

    # A disk that was removed by force still has its blocks.
    node.run("disk", "add", pool[0])
    verify(node, objects)


def test_a_removal_without_room_keeps_the_disk(cluster, disks):
    node = start(new_node(cluster, disks, 120))
    large = disks.new("large", 400)
    node.run("disk", "add", large)
    node.run("disk", "add", "--parity", "0")
    objects = put(node, {str(number): os.urandom(30 * MIB) for number in range(4)})

    assert "stays in use" in refused(node, "disk", "remove", large)
    assert members(node)[large]["state"] == "online"
    # The blocks that were copied to the system disk are removed again.
    wait_for(lambda: shutil.disk_usage(node.data).free > 50 * MIB)
    verify(node, objects)


def fill(node):
    """Writes until the pool is full, and returns the objects."""
    objects = {}
    with pytest.raises((ClientError, BotoCoreError)):
        while True:
            objects |= put(node, {str(len(objects)): os.urandom(4 * MIB)})
    return objects


def test_a_full_pool_is_rebuilt_on_a_disk_of_the_same_size(cluster, disks):
    node = start(new_node(cluster, disks, 120))
    pool = [disks.new(f"disk{mib}", mib) for mib in (60, 100, 200)]
    node.run("disk", "add", *pool)
    objects = fill(node)

    restart_without(node, pool[0])
    assert node.json("disk", "replace", pool[0], disks.new("new", 60))["survives"] == 1
    verify(restart_without(node, pool[2]), objects)


def test_a_disk_that_is_too_small_to_protect_the_data_fails_the_command(node, disks):
    objects = put(node, {"video": os.urandom(60 * MIB)})
    assert "would not survive" in refused(node, "disk", "add", disks.new("small", 40))
    assert node.json("disk", "add", disks.new("large"))["survives"] == 1
    verify(node, objects)


def node_beside_mount_point(cluster, disks):
    """A stopped node, and an empty directory on its system disk."""
    node = new_node(cluster, disks)
    mount_point = Path(node.data, "mount")
    node.data = str(Path(node.data, "data"))
    for directory in (mount_point, Path(node.data)):
        directory.mkdir(mode=0o700)
    return node, mount_point


def test_a_mount_over_an_added_directory_hides_nothing(cluster, disks):
    node, mount_point = node_beside_mount_point(cluster, disks)
    assert "on the system disk" in start(node).run("disk", "add", mount_point).stdout
    objects = put(node, mixed())
    assert os.listdir(mount_point) == []

    node.kill()
    disks.new(mount_point)
    verify(node.start(), objects)
    assert node.json("disk", "add", mount_point)["survives"] == 1
    assert not members(node)[mount_point]["is_on_system_disk"]


def test_blocks_leave_a_directory_on_the_system_disk(cluster, disks):
    node, directory = node_beside_mount_point(cluster, disks)
    others = disks.several(2)
    start(node).run("disk", "add", disks.new(directory, 500), *others)
    objects = put(node, mixed(large=6))
    assert node.stop() == 0

    # Earlier releases stored blocks in such a directory.
    aside = shutil.move(directory / "stead-disk", disks.new("aside"))
    unmount(directory)
    shutil.move(aside, directory)
    verify(node.start(), objects)
    wait_for(lambda: os.listdir(directory) == [], otherwise="the blocks did not move")
    wait_protected(node)

    disks.new(directory)
    node.run("disk", "remove", directory)
    assert set(members(node)) == set(others)
    verify(restart_without(node, others[0]), objects)


def test_disks_may_exchange_their_mount_points(node, disks, pool):
    objects = put(node, mixed())
    for restart in (node.start, lambda: recover(node, disks, pool[0])):
        node.kill()
        moves = [(pool[0], disks.new("aside")), (pool[1], pool[0]), (disks.directory / "aside", pool[1])]
        for source, target in moves:
            mount("--bind", source, target)
            unmount(source)
        verify(restart(), objects)
        assert {disk["state"] for disk in members(node).values()} == {"online"}


@pytest.mark.parametrize("length", [6, 2 * MIB])
def test_scrub_names_the_damaged_disk_and_repairs_it(node, pool, length):
    objects = put(node, mixed(large=6))
    pack = damage_largest_pack(pool[1], length)
    report = node.run("scrub", check=False).stdout
    assert str(pack) in report and "rebuilt" in report
    node.run("scrub")
    verify(restart_without(node, pool[0]), objects)


def test_linked_blocks_count_as_the_system_disk(node, disks):
    other = disks.new("other")
    assert node.stop() == 0
    blocks = Path(node.data, "blocks")
    blocks.symlink_to(shutil.move(blocks, other))
    assert node.start().json("disk", "add", other)["survives"] == 0


def test_a_full_pool_refuses_small_objects(node, disks):
    disk = disks.new("small", 100)
    node.run("disk", "add", disk)
    (disk / "filler").write_bytes(bytes(shutil.disk_usage(disk).free - MIB))
    wait_for(lambda: node.json("disk", "status")["usable_free_bytes"] == 0)
    with pytest.raises(ClientError) as refusal:
        put(node, {"note": b"text"})
    assert refusal.value.response["ResponseMetadata"]["HTTPStatusCode"] == 507


@pytest.mark.parametrize("second_loss", ["system", "pool"])
def test_parity_2_survives_two_failures(node, disks, pool, second_loss):
    objects = put(node, mixed())
    node.run("disk", "add", disks.new("fourth"))
    assert node.json("disk", "add", "--parity", "2")["parity"] == 2
    objects |= put(node, mixed("later"))
    wait_protected(node, 2)
    lost = log_disk(node)
    other = next(disk for disk in pool if disk != lost)
    node.kill()
    unmount(lost)
    if second_loss == "system":
        disks.swap(node.data)
        # The node cannot know that the missing disk has no later writes.
        node.run("disk", "recover", "--force", other)
        node.start()
    else:
        restart_without(node, other)
    verify(node, objects)


def test_directories_on_one_device_count_as_one_disk(node, disks):
    shared, other = disks.several(2)
    directories = [shared / "a", shared / "b"]
    for directory in directories:
        directory.mkdir()
    node.run("disk", "add", *directories, other)
    objects = put(node, mixed())
    verify(restart_without(node, shared), objects)
    assert os.listdir(shared) == []


def test_a_bucket_with_too_few_copies_warns(node, disks):
    node.run("bucket", "set", "box", "--copies", "2")
    wait_check(node, "bucket copies", "warn")
    assert "box" in check(node, "bucket copies")
    node.run("disk", "add", disks.new("second"))
    wait_no_warning(node, "bucket copies")


def test_bad_input_changes_nothing(cluster, node, disks, tmp_path):
    member, spare, foreign = disks.several(3)
    node.run("disk", "add", member)
    stranger = start(new_node(cluster, disks))
    stranger.run("disk", "add", foreign)
    assert stranger.stop() == 0
    objects = put(node, mixed())
    missing = tmp_path / "missing"
    file = tmp_path / "file"
    file.touch()
    for command in [
        ("add",),
        ("add", file),
        ("add", spare, missing),
        ("add", spare, foreign),
        ("add", spare, "--parity", "3"),
        ("remove", spare),
        ("remove", member),
        ("remove", node.data),
        ("replace", member, missing),
        ("replace", missing, spare),
        ("recover", foreign),
    ]:
        refused(node, "disk", *command)
        assert {path: disk["state"] for path, disk in members(node).items()} == {member: "online"}, command
        assert os.listdir(spare) == [], command
        assert not missing.exists(), command
    wait_protected(node)
    verify(node, objects)
    wait_protected(stranger.start())


def test_a_stopped_node_is_readable_without_one_disk(node, pool):
    objects = put(node, mixed(large=1))
    assert node.stop() == 0
    with unmounted(node, pool[0]):
        for key, body in objects.items():
            assert node.output("cat", f"box/{key}") == body, key


def test_a_cluster_member_recovers_its_system_disk(cluster, node, disks, pool):
    _, second, third = cluster.of(3).nodes
    identity = node.status()["node"]
    objects = put(node, mixed())
    node.kill()
    cluster.leader()
    objects |= put(second, mixed("meanwhile"))
    recover(node, disks, pool[0])
    cluster.settle()
    assert node.status()["node"] == identity
    node.wait_can_lose(1)
    # The quorum now needs the recovered member.
    third.kill()
    cluster.leader()
    objects |= put(node, mixed("later"))
    verify(node, objects)

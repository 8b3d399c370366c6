"""Backups onto disks that may be unplugged, and full restores into a disk pool."""

import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest
from nodes import Node, wait_for
from pools import Disks, new_node, unmounted, wait_protected
from storage import MIB
from test_compatibility import check_sample_data, unpack

FILES = 24
FILE_MIB = 4


@pytest.fixture
def disks(cluster):
    with Disks(cluster.directory) as disks:
        yield disks
        cluster.end()


@pytest.fixture
def backup(cluster):
    return cluster.directory / "backup"


def back_up(cluster, disks, backup, parity, count):
    """Backs up a node with a pool, and returns it with its objects."""
    node = new_node(cluster, disks).start()
    node.run("disk", "add", "--parity", str(parity), *(disks.new(f"old{number}") for number in range(3)))
    objects = {f"file{number}": os.urandom(FILE_MIB * MIB) for number in range(count)}
    s3 = node.s3()
    s3.create_bucket(Bucket="box")
    for key, body in objects.items():
        s3.put_object(Bucket="box", Key=key, Body=body)
    node.run("backup", "create", backup)
    return node, objects


def check(node, objects):
    s3 = node.s3()
    for key, body in objects.items():
        assert s3.get_object(Bucket="box", Key=key)["Body"].read() == body, key


def refused(node, *command, code=1):
    done = node.run(*command, check=False)
    assert done.returncode == code, (done.stdout, done.stderr)
    return done.stderr


def flags(paths):
    return [word for path in paths for word in ("--disk", path)]


def is_empty(*paths):
    return not any(os.listdir(path) for path in paths)


def test_a_path_that_held_a_backup_is_not_taken_for_a_new_one(cluster, disks):
    node, usb, link = cluster.found(), disks.new("usb"), cluster.directory / "link"
    link.symlink_to(usb)
    node.run("backup", "create", usb / "stead")
    node.run("backup", "create", cluster.directory / "other")
    assert "omit --new" in refused(node, "backup", "create", usb / "stead", "--new")

    node.stop()
    node.start()
    with unmounted(node, usb):
        for path in (usb / "stead", f"{usb}/./stead/", link / "stead"):
            error = refused(node, "backup", "create", path)
            assert "held a backup before" in error and "--new" in error
    assert node.json("backup", "create", usb / "stead")["snapshot"] == 2

    disks.swap(usb)
    (usb / "stead").mkdir()
    assert "held a backup before" in refused(node, "backup", "create", usb / "stead")
    assert node.json("backup", "create", usb / "stead", "--new")["snapshot"] == 1
    assert node.json("backup", "create", usb / "stead")["snapshot"] == 2


@pytest.mark.parametrize("kind", ["directory", "kit"])
def test_data_that_exceeds_the_system_disk_restores_only_into_a_pool(cluster, disks, backup, kind):
    original, objects = back_up(cluster, disks, backup, 1, FILES)
    source = [backup]
    if kind == "kit":
        original.run("backup", "target", "add", "usb", "--every", "off", "dir", "--path", disks.new("usb"))
        original.run("backup", "create", "--target", "usb")
        kit = cluster.directory / "kit.txt"
        kit.write_text(original.run("backup", "kit", "usb").stdout)
        source = ["--kit", kit]
    original.stop()

    node = new_node(cluster, disks, 90)
    error = refused(node, "backup", "restore", *source)
    assert "needs 96" in error and "--disk" in error and is_empty(node.data)
    small = [disks.new(f"small{number}", 20) for number in range(3)]
    error = refused(node, "backup", "restore", *source, *flags(small))
    assert "parity 1" in error and "--disk" in error and is_empty(node.data, *small)

    pool = disks.several(3)
    result = node.json("backup", "restore", *source, *flags(pool))
    assert (result["parity"], result["unprotected"]) == (1, False)
    wait_protected(node.start())

    # The pool alone has everything.
    node.stop()
    disks.swap(node.data)
    check(node.start("--from-disk", pool[0]), objects)


def test_the_parity_is_the_recorded_one_and_refusals_change_nothing(cluster, disks, backup):
    original, objects = back_up(cluster, disks, backup, 2, 1)
    original.stop()
    node, pool = new_node(cluster, disks), disks.several(3)
    settings = Path(node.data, "stead.toml")
    settings.write_text("# prepared\n")
    used = cluster.directory / "old0"
    label = (used / "stead-disk/disk.json").read_bytes()

    for options, cause in [
        (flags(pool[:1]), "--parity"),
        ([*flags(pool), "--parity", "9"], "between 0 and"),
        (flags([*pool, cluster.directory / "absent"]), "absent"),
        (flags([*pool, settings]), "not a directory"),
        (flags([*pool, pool[0]]), "twice"),
        (flags([*pool, node.data]), "on the system disk"),
        (flags([*pool, used]), "another node"),
        (flags([*pool, backup]), "is inside"),
    ]:
        assert cause in refused(node, "backup", "restore", backup, *options)
        assert os.listdir(node.data) == ["stead.toml"] and settings.read_text() == "# prepared\n" and is_empty(*pool)
    assert (used / "stead-disk/disk.json").read_bytes() == label
    for options in (["--parity", "1"], [*flags(pool), "--bucket", "box"], [*flags(pool), "--only", "bucket/box", "--as", "copy"]):
        refused(node, "backup", "restore", backup, *options, code=2)

    assert "parity 2" in node.run("backup", "restore", backup, *flags(pool)).stdout
    wait_protected(node.start(), 2)
    check(node, objects)

    lower = new_node(cluster, disks)
    assert lower.json("backup", "restore", backup, "--disk", disks.new("single"), "--parity", "1")["parity"] == 1

    bare_mount_point = disks.new("system") / "bare"
    bare_mount_point.mkdir()
    absent = Node(bare_mount_point.with_name("data"), 0)
    options = flags([bare_mount_point, disks.new("mounted")])
    assert "on the system disk" in refused(absent, "backup", "restore", backup, *options, "--parity", "1")
    assert not Path(absent.data).exists() and is_empty(bare_mount_point)

    plain = new_node(cluster, disks)
    assert "now unprotected" in plain.run("backup", "restore", backup).stderr
    check(plain.start(), objects)


@pytest.mark.parametrize(("fixture", "parity"), [("backup-1", 1), ("backup-parity-2", 2)])
def test_a_stored_backup_restores_into_a_pool_with_its_parity(cluster, disks, backup, fixture, parity):
    unpack(fixture, backup)
    node = new_node(cluster, disks)
    assert node.json("backup", "restore", backup, *flags(disks.several(3)))["parity"] == parity
    check_sample_data(node.start())
    wait_protected(node, parity)


def test_an_interrupted_restore_counts_what_it_has_copied(cluster, disks, backup):
    original, objects = back_up(cluster, disks, backup, 1, FILES)
    original.stop()
    # The pool has room for the data once, but not for the data and a third of it.
    node, pool = new_node(cluster, disks, 40), [disks.new(f"disk{number}", 62) for number in range(3)]
    command = ["backup", "restore", backup, *flags(pool)]

    # Slow writes leave time to interrupt the copy.
    slow = ["strace", "-qq", "-f", "-o", cluster.directory / "trace", "-e", "trace=pwrite64,pwritev"]
    slow += ["-e", "inject=pwrite64,pwritev:delay_enter=50ms"]
    with subprocess.Popen([*slow, node.binary, "--data", node.data, *command]) as tracer:
        try:
            wait_for(lambda: shutil.disk_usage(pool[0]).used > 16 * MIB, otherwise="the restore copied nothing")
            os.kill(int(Path(node.data, "lock").read_text()), 9)
            tracer.wait()
        finally:
            tracer.kill()
    assert "has not finished" in refused(node, "up", "--listen", "127.0.0.1:0")

    with unmounted(node, pool[2]):
        assert "not mounted" in refused(node, *command)
        assert "not mounted" in refused(node, "backup", "restore", backup)
    result = json.loads(node.run(*command, "--json").stdout)
    assert 0 < result["copied"]["bytes"] < (FILES * FILE_MIB - 24) * MIB
    check(node.start(), objects)

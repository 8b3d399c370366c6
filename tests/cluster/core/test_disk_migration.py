"""The directories that release 1d823f41 used through `storage.blocks` become a pool without parity."""

import itertools
import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest
from kinds.pinned_blocks import DISKS, OBJECTS, RECORDED
from pools import Disks, unmounted
from test_backup import empty_node, refused
from test_compatibility import unpack
from test_disk_owner import UP, copy_of
from test_disks import check_all, name_disks, put_all, some, states

MARKER = "stead-blocks.json"
ONLINE = {"blocks": "in-use", "disk0": "in-use", "disk1": "in-use"}


@pytest.fixture
def paths(cluster):
    with Disks(cluster.directory) as disks:
        yield [disks.new(name, 128) for name in DISKS]
        cluster.end()


def install(node, paths):
    """Replaces the node's data directory and the content of its disks with the fixture."""
    data = Path(node.data)
    for entry in [data, *(entry for path in paths for entry in path.glob("*"))]:
        subprocess.run(["rm", "-rf", entry], check=True)
    unpack("blocks-1d823f41", data.parent)

    for file in [data / "stead.toml", data / "blocks/directories.json"]:
        file.write_text(file.read_text().replace(str(RECORDED), str(data.parent)))
    for path in paths:
        owner = json.loads((path / "stead-owner.json").read_text())
        owner |= {"path": str(path), "data": str(data), "inode": data.stat().st_ino}
        (path / "stead-owner.json").write_text(json.dumps(owner))
    return node


@pytest.fixture(name="node")
def old_node(cluster, paths):
    return install(empty_node(cluster), paths)


def packs(paths):
    return {(pack.name, pack.stat().st_ino) for path in paths for pack in path.rglob("*.pack")}


def files(paths):
    return {file: file.read_bytes() for path in paths for file in path.rglob("*") if file.is_file()}


def check_migrated(node, paths):
    assert states(node) == ONLINE
    assert [os.listdir(path) for path in paths] == [["stead-disk"]] * len(paths)
    check_all(node, OBJECTS)


def check_offline(node, target):
    shutil.rmtree(target, ignore_errors=True)
    node.run("cp", "-r", "box", target)
    assert {path.name: path.read_bytes() for path in target.iterdir()} == OBJECTS


@pytest.mark.parametrize("views", ["kept", "deleted"])
def test_storage_blocks_of_1d823f41_becomes_a_pool(node, paths, views):
    if views == "deleted":
        shutil.rmtree(f"{node.data}/state")
    before = packs(paths)

    check_migrated(node.start(), paths)
    assert packs(paths) == before, "the packs are renamed"
    assert node.json("disk", "status")["parity"] == 0
    assert ("index was rebuilt" in node.log()) == (views == "deleted")

    later = some(3)
    put_all(node, later)
    node.run("gc", "--free-now")
    node.run("scrub")
    node.kill()
    check_all(node.start(), OBJECTS | later)


def test_offline_commands_read_the_old_layout_and_change_nothing(node, paths, tmp_path):
    before = files(paths)
    check_offline(node, tmp_path / "out")
    assert states(node) == ONLINE
    node.run("scrub")
    assert files(paths) == before and not Path(node.data, "pool.json").exists()


def test_a_scrub_names_the_damaged_pack_of_a_migrated_disk(node, paths):
    assert node.start().stop() == 0
    [pack] = paths[1].rglob("*.pack")
    with pack.open("r+b") as file:
        file.seek(-5000, os.SEEK_END)
        file.write(b"damage")
    assert str(pack) in refused(node.start(), "scrub")


def test_full_disks_are_migrated(node, paths):
    for path in paths:
        with pytest.raises(OSError, match="No space"):
            (path / "filler").write_bytes(bytes(128 << 20))
    assert states(node.start()) == ONLINE
    check_all(node, OBJECTS)


@pytest.mark.parametrize("call", ["/^rename", "/^unlink"])
def test_a_kill_at_any_step_loses_nothing(node, paths, tmp_path, call):
    for count in itertools.count(1):
        install(node, paths)
        node.prefix = ["strace", "-qqf", "-o", "/dev/null", f"-etrace={call}"]
        node.prefix += [f"-einject={call}:signal=KILL:when={count}"]
        assert node.start(wait=False).process.wait(60) == -9
        node.prefix = []
        is_last = not any((path / MARKER).exists() for path in paths)

        check_offline(node, tmp_path / "out")
        check_migrated(node.start(), paths)
        node.kill()
        if is_last:
            break
    assert count > 2 * len(paths)


@pytest.mark.parametrize("way", ["restart", "disk add", "another path"])
def test_the_migration_waits_for_a_disk_that_is_not_mounted(cluster, node, paths, way):
    later = some(2)
    with unmounted(node, paths[1]):
        for _ in range(2):
            assert states(node.start()) == ONLINE | {"disk1": "away"}
            put_all(node, later)
            node.run("gc", "--grace", "0s", check=False)
            assert node.stop() == 0
        if way == "disk add":
            node.start()

    with Disks(cluster.directory) as disks:
        if way == "another path":
            moved = disks.new("moved") / "disk1"
            shutil.move(paths[1] / MARKER, shutil.copytree(paths[1], moved) / MARKER)
            paths[1] = moved
            name_disks(node, *paths)
        if way == "disk add":
            node.run("disk", "add", paths[1])
        else:
            node.start()
        check_migrated(node, paths)
        check_all(node, later)
        assert "index was rebuilt" not in node.log()


def test_the_disks_of_another_node_are_refused(cluster, node, paths):
    other = empty_node(cluster)
    name_disks(other, paths[0])
    for _ in ("before the migration", "after it"):
        before = files(paths)
        assert "another node" in refused(other, *UP)
        assert "another node" in refused(other, "disk", "claim")
        assert files(paths) == before
        assert node.start().stop() == 0


def test_a_copy_from_before_the_migration_needs_a_claim(cluster, node, paths):
    copy = copy_of(cluster, node)
    assert "still owns the disk" in refused(copy, *UP)
    assert "still exists" in refused(copy, "disk", "claim")
    assert node.start().stop() == 0
    assert "older copy" in refused(copy, *UP)
    assert "older copy" in refused(copy, "scrub")

    shutil.rmtree(node.data)
    assert "--force" in refused(copy, "disk", "claim")
    assert len(copy.json("disk", "claim", "--force")["claimed"]) == len(paths)
    check_migrated(copy.start(), paths)


def test_a_copy_claims_disks_that_are_not_migrated(cluster, node, paths):
    copy = copy_of(cluster, node)
    shutil.rmtree(node.data)
    assert "stead disk claim" in refused(copy, *UP)
    assert len(copy.json("disk", "claim")["claimed"]) == len(paths)
    check_migrated(copy.start(), paths)


def test_lost_blocks_are_imported_from_the_old_layout(cluster, node, paths):
    new = empty_node(cluster)
    os.mkdir(new.data, 0o700)
    assert node.start().stop() == 0
    for name in ("log", "blocks"):
        shutil.copytree(f"{node.data}/{name}", f"{new.data}/{name}")
    for name in ("secret.key", "keyring", "root.json"):
        if Path(node.data, name).exists():
            shutil.copy(Path(node.data, name), new.data)

    install(node, paths)
    assert new.start().json("disk", "import", node.data)["blocks"] > 0
    check_all(new, OBJECTS)


def test_directories_on_the_system_disk_keep_their_blocks(cluster):
    node = install(empty_node(cluster), [cluster.directory / name for name in DISKS])
    for _ in range(2):
        check_all(node.start(), OBJECTS)
        node.run("scrub")
        assert node.stop() == 0

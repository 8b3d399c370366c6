"""A replaced recovery kit reads no new snapshot, and a restorable backup exists at every step."""

import os
import shutil

from nodes import wait_for
from storage import (
    MIB,
    check,
    files,
    flip,
    location,  # noqa: F401
    mixed,
    put,
    refused,
    verify,
    wait_check,
)
from test_backup import empty_node
from test_offsite import (  # noqa: F401
    MANUAL,
    befriend,
    friend,
    hosted,
    nas,
    node,
    restored,
    snapshots,
)

# ruff: noqa: F811


def save(node, path, *command):
    path.write_text(node.run("backup", *command).stdout)
    return path


def back_up(node, target):
    return node.json("backup", "create", "--target", target)["snapshot"]


def keys(node):
    return {item["Key"] for item in node.s3().list_objects_v2(Bucket="box")["Contents"]}


def replace_and_restore(cluster, node, target, tmp_path):
    """Leaves snapshot 1 under the old kit and snapshot 2 under the new one, and restores each."""
    before, old = put(node, mixed(large=0)), save(node, tmp_path / "old.txt", "kit", target)
    back_up(node, target)
    assert node.json("backup", "replace-kit") == {"targets": [target]}
    new = save(node, tmp_path / "new.txt", "kit", target)
    assert "keep the old kit" in check(node, f"backup-{target}")
    assert "no snapshot" in refused(node, "backup", "revoke-kit", target, "--kit", new)
    assert snapshots(node, "--target", target) == [1]
    objects = before | put(node, {"later": os.urandom(MIB)})
    assert back_up(node, target) == 2
    assert [snapshots(node, *source) for source in (["--kit", old], ["--kit", new], ["--target", target])] == [[1], [2], [1, 2]]
    assert "no snapshot 2" in refused(empty_node(cluster), "backup", "restore", "--kit", old, "--snapshot", "2")
    verify(earlier := restored(cluster, old), before)
    assert keys(earlier) == set(before)
    # The old snapshot's log does not lead to the new key.
    assert earlier.run("backup", "kit", target).stdout == old.read_text()
    verify(restored(cluster, new), objects)
    assert "different kit" in refused(node, "backup", "revoke-kit", target, "--kit", old)
    assert "snapshots up to 1" in check(node, f"backup-{target}")
    return old, new, objects


def test_the_old_kit_reads_only_old_snapshots_until_it_is_revoked(cluster, node, location, tmp_path):
    node.run("backup", "target", "add", "remote", *location, *MANUAL)
    old, new, objects = replace_and_restore(cluster, node, "remote", tmp_path)
    # A lost kit is no obstacle while the cluster runs.
    node.run("backup", "verify", "--kit", save(node, tmp_path / "reprinted.txt", "old-kit", "remote"))
    node.run("backup", "restore", "--target", "remote", "--snapshot", "1", "--only", "bucket/box", "--as", "first")
    assert node.s3().list_objects_v2(Bucket="first")["KeyCount"] == len(objects) - 1

    result = node.json("backup", "revoke-kit", "remote", "--kit", new)
    assert result == {"tested_snapshot": 2, "deleted_snapshots": 1, "retained_by_friend": False}
    # The old kit's credentials still work: it reaches the storage, and finds nothing.
    assert "it has no snapshot" in refused(empty_node(cluster), "backup", "restore", "--kit", old)
    assert "no old kit" in refused(node, "backup", "old-kit", "remote")
    assert "replaced" not in check(node, "backup-remote") and snapshots(node, "--target", "remote") == [2]
    verify(restored(cluster, new), objects)


def test_the_old_key_cannot_decrypt_the_new_files(cluster, node, nas, tmp_path):
    put(node, mixed(large=0))
    old, [first] = save(node, tmp_path / "old.txt", "kit", "nas"), nas.iterdir()
    back_up(node, "nas")
    content = {path: path.read_bytes() for path in files(first)}
    node.run("backup", "replace-kit")
    back_up(node, "nas")
    assert content == {path: path.read_bytes() for path in files(first)}
    [second] = set(nas.iterdir()) - {first}
    shutil.copytree(second, tmp_path / "manifest" / first.name)
    assert "checksum" in refused(empty_node(cluster), "backup", "restore", "--kit", old, "--at", tmp_path / "manifest")
    # The new packs hold the same objects, but cannot stand in for the old ones.
    shutil.copytree(second, tmp_path / "packs" / first.name, ignore=shutil.ignore_patterns("snapshots"))
    shutil.copytree(first / "snapshots", tmp_path / "packs" / first.name / "snapshots")
    assert "log is missing" in refused(empty_node(cluster), "backup", "restore", "--kit", old, "--at", tmp_path / "packs")


def test_a_friend_keeps_both_backups_apart(cluster, node, friend, tmp_path):
    befriend(node, friend)
    old, new, objects = replace_and_restore(cluster, node, "anna", tmp_path)
    # Pruning the new backup must not sweep the packs that its key cannot decode.
    node.run("backup", "target", "set", "anna", "--keep", "1", "--free-now")
    back_up(node, "anna")
    friend.run("friend", "set", "ben", "--retention", "1s")
    wait_for(lambda: friend.run("friend", "list") and not hosted(friend, "*/deleted/*/*"))
    node.run("backup", "verify", "--kit", old)
    friend.run("friend", "set", "ben", "--retention", "30d")

    node.run("backup", "replace-kit")
    back_up(node, "anna")
    assert snapshots(node, "--kit", save(node, tmp_path / "first.txt", "old-kit", "anna", "--snapshot", "1")) == [1]
    third = save(node, tmp_path / "third.txt", "kit", "anna")
    result = node.json("backup", "revoke-kit", "anna", "--kit", third)
    assert result == {"tested_snapshot": 4, "deleted_snapshots": 2, "retained_by_friend": True}
    assert len({path.name[:12] for path in hosted(friend, "*/[ips]*/*")}) == 1
    assert [snapshots(node, "--kit", kit) for kit in (old, new)] == [[1], [3]]

    invitation = friend.run("friend", "invite", "ben", "--quota", "100MB", "--renew").stdout.strip()
    node.run("friend", "accept", invitation, "--name", "anna", "--renew")
    assert "the friend refused" in refused(node, "backup", "list", "--kit", old)
    verify(restored(cluster, save(node, tmp_path / "renewed.txt", "kit", "anna")), objects)


def test_an_offline_target_a_crash_and_damage_leave_a_restorable_backup(cluster, node, nas, tmp_path):
    objects, old = put(node, mixed()), save(node, tmp_path / "old.txt", "kit", "nas")
    back_up(node, "nas")
    [first] = nas.iterdir()
    nas.rename(tmp_path / "unmounted")
    nas.mkdir()
    node.run("backup", "replace-kit")
    node.kill()
    new = save(node.start(), tmp_path / "new.txt", "kit", "nas")
    assert new.read_text() != old.read_text()
    refused(node, "backup", "create", "--target", "nas")
    assert not list(nas.iterdir())
    (tmp_path / "unmounted").replace(nas)

    # The schedule starts the first backup of a new kit at once. The node crashes during it.
    node.run("backup", "replace-kit")
    new = save(node, tmp_path / "new.txt", "kit", "nas")
    node.run("backup", "target", "set", "nas", "--every", "1d", "--test-every", "off")
    wait_for(lambda: len(list(nas.iterdir())) == 2)
    node.kill()
    verify(restored(cluster, old), objects)
    back_up(node.start(), "nas")
    node.run("backup", "target", "set", "nas", *MANUAL)

    [second] = set(nas.iterdir()) - {first}
    for pack in files(second / "packs"):
        flip(pack)
    assert "nothing was deleted" in refused(node, "backup", "revoke-kit", "nas", "--kit", new)
    node.run("backup", "verify", "--kit", old)
    back_up(node, "nas")
    # An interrupted revocation has deleted some files.
    files(first / "snapshots")[0].unlink()
    node.run("backup", "revoke-kit", "nas", "--kit", new)
    assert not files(first)
    verify(restored(cluster, new), objects)


def test_all_kits_are_replaced_together_and_a_restored_cluster_stays_paused(three, tmp_path):
    first, second, third = three.nodes
    assert "STEAD-0931" in refused(first, "backup", "replace-kit")
    first.s3().create_bucket(Bucket="box")
    objects, names = put(first, mixed(large=0)), ["one", "two"]
    for name in names:
        first.run("backup", "target", "add", name, "dir", "--path", tmp_path, *MANUAL)
        back_up(first, name)
    old = {name: save(first, tmp_path / f"{name}.txt", "kit", name) for name in names}
    first.run("key", "rotate")
    assert second.json("backup", "replace-kit") == {"targets": names}
    for name in names:
        assert back_up(third, name) == 2 and snapshots(third, "--kit", old[name]) == [1]

    new = save(third, tmp_path / "new.txt", "kit", "one")
    copy = restored(three, new)
    verify(copy, objects)
    assert "paused" in refused(copy, "backup", "revoke-kit", "one", "--kit", new)
    copy.run("backup", "replace-kit")
    wait_check(copy, "backup-one", "paused")
    copy.run("backup", "target", "set", "one", "--resume")
    back_up(copy, "one")
    verify(restored(three, save(copy, tmp_path / "copy.txt", "kit", "one")), objects)

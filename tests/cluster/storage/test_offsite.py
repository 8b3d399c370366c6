"""Encrypted backups to storage servers and friends: schedules, test restores, recovery kits and lost data."""

import json
import os
import shutil
import subprocess
from pathlib import Path

import nbd
import pytest
from accounts import send
from lab import NET
from nodes import Cluster, wait_for
from servers import running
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
from test_disks import name_disks
from test_health import delete_packs, scrub
from test_wrong_bytes import change

MANUAL = ["--every", "off"]


@pytest.fixture
def node(cluster):
    node = cluster.found()
    node.s3().create_bucket(Bucket="box")
    return node


@pytest.fixture
def nas(node, tmp_path):
    (tmp_path / "nas").mkdir()
    node.run("backup", "target", "add", "nas", "dir", "--path", tmp_path / "nas", *MANUAL)
    node.run("backup", "kit", "nas")
    return tmp_path / "nas"


@pytest.fixture
def friend(tmp_path):
    other = Cluster(tmp_path)
    # A shorter retention then applies at once.
    other.settings += "[trash]\nkeep_days = 0\n"
    yield other.found()
    other.end()


def befriend(node, friend, *grant):
    invitation = friend.run("friend", "invite", "ben", "--quota", "100MB", *grant).stdout.strip()
    node.run("friend", "accept", invitation, "--name", "anna", *MANUAL)
    return invitation


def print_kit(node, target, directory):
    (directory / "kit.txt").write_text(node.run("backup", "kit", target).stdout)
    return directory / "kit.txt"


def destroy(cluster):
    for node in cluster.nodes:
        node.end()
        shutil.rmtree(node.data)


def restored(cluster, kit, *options):
    node = empty_node(cluster)
    node.run("backup", "restore", "--kit", kit, *options)
    return node.start()


def snapshots(node, *source):
    return [snapshot["snapshot"] for snapshot in node.json("backup", "list", *source)]


def hosted(friend, pattern="**/*"):
    return files(Path(friend.data, "friends"), pattern)


def test_a_backup_on_each_backend_restores_with_the_kit_alone(cluster, node, location, tmp_path, monkeypatch):  # noqa: F811
    objects = put(node, mixed() | {"a-secret-name": b"secret content " * 10_000})
    node.run("backup", "target", "add", "away", *location, *MANUAL)
    assert "kit" in check(node, "backup-away")
    kit = print_kit(node, "away", tmp_path)
    assert node.json("backup", "create", "--target", "away")["bytes"] > 10 * MIB
    objects |= put(node, {"later": os.urandom(MIB)})
    assert node.json("backup", "create", "--target", "away")["bytes"] < 2 * MIB
    node.run("backup", "test", "away")
    assert check(node, "backup-away").startswith("ok")
    assert not any(b"secret" in path.read_bytes() for path in files(tmp_path / "storage/files", "[!.]*/**/*"))
    destroy(cluster)
    for name in ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "STEAD_WEBDAV_PASSWORD"]:
        monkeypatch.setenv(name, "unrelated")
    if location[0] != "dir":
        wrong = ["--at", location[2] + "typo"]
        assert "no snapshot" in refused(empty_node(cluster), "backup", "list", "--kit", kit, *wrong)
    copy = restored(cluster, kit)
    verify(copy, objects)

    # The original may still be running, so the copy does not write to the target until it is told to.
    assert "paused" in refused(copy, "backup", "create", "--target", "away")
    wait_check(copy, "backup-away", "paused")
    copy.run("backup", "target", "set", "away", "--resume")
    assert copy.json("backup", "create", "--target", "away")["snapshot"] == 3


def test_the_only_target_is_the_default(node, nas, tmp_path):
    put(node, {"kept": b"content"})
    node.run("backup", "create")
    assert node.json("backup", "restore-files", "box", "--dry-run")["unchanged"] == 1
    assert node.json("backup", "list") == node.json("backup", "list", "--target", "nas")
    (tmp_path / "usb").mkdir()
    node.run("backup", "target", "add", "usb", "dir", "--path", tmp_path / "usb", *MANUAL)
    for command in ("create", "list"):
        done = node.run("backup", command, check=False)
        assert done.returncode == 2 and "several backup targets" in done.stderr


@pytest.mark.essential
def test_the_first_format_of_encrypted_backups_restores(cluster):
    fixture = Path(__file__).parents[2] / "compat/offsite-1"
    assert restored(cluster, fixture / "kit.txt", "--at", fixture).output("cat", "box/note") == b"kept off site\n"


@pytest.mark.essential
def test_only_one_copy_of_a_cluster_writes_to_a_target(cluster, node, nas, tmp_path):
    objects, kit = put(node, mixed(large=0)), print_kit(node, "nas", tmp_path)
    node.run("backup", "create", "--target", "nas")
    later = put(node, {"original": b"later"})
    node.run("backup", "create", "--target", "nas")
    copy = restored(cluster, kit, "--snapshot", "1")
    for owner, other, added in [(copy, node, put(copy, {"copy": b"other"})), (node, copy, later)]:
        owner.run("backup", "target", "set", "nas", "--resume")
        assert "taken the backup over" in refused(other, "backup", "create", "--target", "nas")
        owner.run("backup", "create", "--target", "nas")
        assert "taken the backup over" in refused(other, "backup", "test", "nas")
        verify(restored(cluster, kit), objects | added)
    node.run("backup", "verify", "--kit", kit)


def test_the_schedule_backs_up_prunes_and_tests_after_a_failover(three, tmp_path):
    first = three.leader()
    first.s3().create_bucket(Bucket="box")
    put(first, mixed())
    options = ["--every", "1s", "--test-every", "10s", "--keep", "2"]
    first.run("backup", "target", "add", "nas", "dir", "--path", tmp_path, *options)

    def last(node, job):
        state = node.json("backup", "target", "list")["targets"][0]["jobs"].get(job, {})
        return (state.get("outcome") or {}).get("snapshot") or 0

    wait_for(lambda: last(first, "test"))
    first.kill()
    survivor = three.running()[0]
    wait_for(lambda: last(survivor, "backup") >= 3, 120)
    survivor.run("backup", "target", "set", "nas", *MANUAL)
    newest = survivor.json("backup", "create", "--target", "nas")["snapshot"]
    assert snapshots(survivor, "--target", "nas")[1:] == [newest]
    survivor.run("backup", "verify", "--target", "nas")


def test_one_bucket_is_restored_without_changing_existing_keys(node, nas):
    s3 = node.s3()
    s3.put_bucket_versioning(Bucket="box", VersioningConfiguration={"Status": "Enabled"})
    put(node, {"o1": b"first version"})
    objects = put(node, mixed())
    s3.put_object(Bucket="box", Key="sse", Body=b"sse", ServerSideEncryption="AES256", Metadata={"a": "b"})
    node.run("backup", "create", "--target", "nas")
    for version in s3.list_object_versions(Bucket="box")["Versions"]:
        s3.delete_object(Bucket="box", Key=version["Key"], VersionId=version["VersionId"])
    node.run("gc", "--free-now")
    newer = put(node, {"o2": b"written after the backup"})

    report = node.json("backup", "restore", "--target", "nas", "--bucket", "box")
    assert (report["restored"], report["skipped"]) == (len(objects), 1)
    verify(node, objects | newer | {"sse": b"sse"})
    assert s3.head_object(Bucket="box", Key="sse")["Metadata"] == {"a": "b"}
    assert len(s3.list_object_versions(Bucket="box", Prefix="o1")["Versions"]) == 2
    s3.delete_object(Bucket="box", Key="o1")
    assert node.json("backup", "restore", "--target", "nas", "--bucket", "box")["restored"] == 1
    verify(node, objects | newer)
    node.run("backup", "restore", "--target", "nas", "--bucket", "box", "--into", "copy")
    verify(node, objects, "copy")
    assert "no bucket" in refused(node, "backup", "restore", "--target", "nas", "--bucket", "absent")


def lose_blocks(node, *options):
    node.stop()
    delete_packs(node)
    node.start(*options)


def restore_folder(node, **options):
    request = {"bucket": "box", "path": "", **options}
    with send(node, node.ready, "POST", "backup/targets/nas/snapshots/1/files", request) as response:
        return json.loads(response.read().splitlines()[-1])["result"]


@pytest.mark.essential
def test_scrub_fetches_lost_blocks_from_the_intact_target(node, nas, tmp_path):
    put(node, {"o4": os.urandom(MIB)})
    objects = put(node, mixed())
    # Both names sort before "nas", so scrub tries these targets first.
    for name in ("absent", "damaged"):
        (tmp_path / name).mkdir()
        node.run("backup", "target", "add", name, "dir", "--path", tmp_path / name, *MANUAL)
    for name in ("absent", "damaged", "nas"):
        node.run("backup", "create", "--target", name)
    shutil.rmtree(tmp_path / "absent")
    for path in files(tmp_path / "damaged", "*/packs/**/*"):
        flip(path)
    put(node, {"later": os.urandom(MIB)})
    lose_blocks(node)

    assert scrub(node) == (1, {("lost", "object", "later")})
    node.kill()
    verify(node.start(), objects)


def test_scrub_repairs_a_volume_with_a_replaced_kit(node, nas):
    modules = ("--enable", "nbd")
    node.stop()
    node.start(*modules)
    node.run("volume", "create", "disk", "--size", "1M")
    content = os.urandom(MIB)
    with nbd.connect(node, "disk") as client:
        client.write(0, content, nbd.FUA)
    node.run("backup", "create", "--target", "nas")
    node.run("backup", "replace-kit")
    lose_blocks(node, *modules)

    assert scrub(node)[1] == set()
    with nbd.connect(node, "disk") as client:
        assert client.read(0, MIB) == content


@pytest.mark.essential
def test_restores_repair_unreadable_files(node, nas):
    objects = put(node, {"small": os.urandom(200_000), "large": os.urandom(3 * MIB), "empty": b""})
    node.run("backup", "create", "--target", "nas")
    restore = ("backup", "restore", "--target", "nas", "--bucket", "box")

    # No read or scrub has noticed this damage yet.
    change(node, objects["small"], b"\x01")
    report = node.json(*restore)
    assert (report["restored"], report["skipped"]) == (1, 2)
    verify(node, objects)

    lose_blocks(node)
    for dry_run, written in [(True, 0), (False, 2)]:
        report = restore_folder(node, dry_run=dry_run)
        assert (report["missing"], report["unchanged"], report["restored"]) == (2, 1, written)
    verify(node, objects)

    # A newer version is replaced only on request, even if it is unreadable.
    put(node, {"small": os.urandom(MIB)})
    lose_blocks(node)
    report = node.json(*restore)
    assert report["restored"] == 1
    assert '"small" is unreadable' in report["notes"][0]
    assert restore_folder(node, replace=True)["restored"] == 1
    verify(node, objects)


def test_a_target_on_a_data_disk_gets_a_warning(node, nas, tmp_path):
    usb = tmp_path / "usb"
    usb.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=400m", "usb", usb], check=True)
    try:
        (usb / "backup").mkdir()
        node.run("backup", "target", "add", "usb", "dir", "--path", usb / "backup", *MANUAL)
        assert check(node, "backup disk nas").startswith("warn")
        assert not check(node, "backup disk usb")
        node.run("backup", "target", "remove", "nas")
        assert not check(node, "backup disk nas")

        node.stop()
        (usb / "blocks").mkdir()
        name_disks(node, usb / "blocks")
        wait_check(node.start(), "backup disk usb", "same disk")
    finally:
        subprocess.run(["umount", "--lazy", usb], check=True)


def test_an_unmounted_target_fails_and_is_not_recreated(node, nas):
    node.run("backup", "create", "--target", "nas")
    nas.rename(nas.with_name("away"))
    nas.mkdir()
    refused(node, "backup", "create", "--target", "nas")
    assert "failed" in check(node, "backup-nas") and not list(nas.iterdir())
    (nas.parent / "empty").mkdir()
    assert "copy the backup there" in refused(node, "backup", "target", "set", "nas", "--at", nas.parent / "empty")
    node.run("backup", "target", "set", "nas", "--at", nas.with_name("away"))
    assert node.json("backup", "create", "--target", "nas")["snapshot"] == 2
    assert "kit" in check(node, "backup-nas")


def test_a_mistyped_kit_names_the_line_and_creates_nothing(cluster, node, nas, tmp_path):
    objects = put(node, mixed(large=0))
    node.run("backup", "create", "--target", "nas")
    kit, bare = print_kit(node, "nas", tmp_path), empty_node(cluster)
    lines = [line for line in kit.read_text().splitlines() if line[:2].isdigit()]
    mistyped = lines[2][:-1] + ("A" if lines[2][-1] != "A" else "B")
    for text, cause in [
        ([*lines[:2], mistyped, *lines[3:]], "line 03 has a typing error"),
        ([lines[0], *lines[2:]], "line 02 is missing"),
        (["hello"], "no numbered lines"),
    ]:
        kit.write_text("\n".join(text))
        assert cause in refused(bare, "backup", "restore", "--kit", kit)
        assert not files(bare.data)
    kit.write_text("\r\n".join(reversed(lines)).lower().replace("0 ", "o "), encoding="utf-8-sig")
    bare.run("backup", "restore", "--kit", kit)
    verify(bare.start(), objects)


@pytest.mark.essential
def test_a_destroyed_cluster_is_restored_from_a_friend_with_the_kit_alone(three, friend, tmp_path):
    first, second, _ = three.nodes
    first.s3().create_bucket(Bucket="box")
    objects = put(first, mixed() | {"a-secret-name": b"secret content " * 10_000})
    invitation = friend.run("friend", "invite", "ben", "--quota", "500GB").stdout.strip()
    first.run("friend", "accept", invitation, "--name", "anna", "--quota", "500GB")
    kit = print_kit(first, "anna", tmp_path)
    second.run("backup", "create", "--target", "anna")
    friend.run("backup", "create", "--target", "ben")
        # Each word is long enough not to occur in ciphertext by chance.
    plaintext = [b"a-secret-name", b"secret content", b'"bucket"', b"object.put", b"bafkrei"]
    assert not [(path, word) for path in hosted(friend) for word in plaintext if word in path.read_bytes()]
    assert friend.json("friend", "list")["friends"][0]["used_bytes"] > 10 * MIB
    destroy(three)
    # The friend is found at the same address after a restart.
    friend.stop()
    friend.start()
    copy = restored(three, kit)
    verify(copy, objects)
    copy.run("scrub")
    copy.run("log", "verify")


@pytest.mark.parametrize("damage", [flip, Path.unlink])
def test_spot_checks_find_what_a_friend_has_lost_and_the_next_backup_replaces_it(cluster, node, friend, damage, tmp_path):
    objects = put(node, mixed())
    befriend(node, friend)
    kit = print_kit(node, "anna", tmp_path)
    node.run("backup", "create", "--target", "anna")
    node.run("backup", "test", "anna", "--quick")
    for path in hosted(friend, "*/packs/*"):
        damage(path)
    assert "lost or damaged" in refused(node, "backup", "test", "anna", "--quick")
    assert "spot check" in check(node, "backup-anna")
    refused(node, "backup", "test", "anna")
    refused(empty_node(cluster), "backup", "restore", "--kit", kit)
    node.run("backup", "create", "--target", "anna")
    node.run("backup", "test", "anna")
    verify(restored(cluster, kit), objects)


def test_a_compromised_source_cannot_delete_backups_within_the_retention(cluster, node, friend, tmp_path):
    objects = put(node, mixed())
    befriend(node, friend)
    kit = print_kit(node, "anna", tmp_path)
    node.run("backup", "create", "--target", "anna")
    for key in objects:
        node.s3().delete_object(Bucket="box", Key=key)
    node.run("gc", "--free-now")
    node.run("backup", "target", "set", "anna", "--keep", "1", "--free-now")
    node.run("backup", "create", "--target", "anna")
    assert snapshots(node, "--target", "anna") == [2] and hosted(friend, "*/deleted/packs/*")
    assert snapshots(node, "--kit", kit) == [1, 2]
    verify(restored(cluster, kit, "--snapshot", "1"), objects)

    friend.run("friend", "set", "ben", "--retention", "1s")
    wait_for(lambda: friend.json("friend", "list")["friends"][0]["used_bytes"] < MIB)
    assert snapshots(node, "--kit", kit) == [2]


def test_invitations_quotas_and_removal(cluster, node, friend):
    invitation = befriend(node, friend)
    stranger = empty_node(cluster).start()
    assert "expired or was used" in refused(stranger, "friend", "accept", invitation)
    assert "invalid invitation" in refused(stranger, "friend", "accept", invitation[:-8])
    assert "from this cluster" in refused(friend, "friend", "accept", invitation)
    assert stranger.json("backup", "target", "list")["targets"] == []

    put(node, mixed(large=4))
    friend.run("friend", "set", "ben", "--quota", "12MB")
    assert "quota" in refused(node, "backup", "create", "--target", "anna")
    assert sum(path.stat().st_size for path in hosted(friend)) <= 12e6
    friend.run("friend", "set", "ben", "--quota", "100MB")
    node.run("backup", "create", "--target", "anna")

    assert "--force" in refused(friend, "friend", "remove", "ben")
    friend.run("friend", "remove", "ben", "--force")
    assert not hosted(friend)
    assert "removed" in refused(node, "backup", "test", "anna", "--quick")


def test_a_friend_moves_to_another_node_with_a_renewed_invitation(cluster, friend, tmp_path):
    first, second, third = cluster.of(3).nodes
    friend.s3().create_bucket(Bucket="box")
    objects = put(friend, mixed())
    befriend(friend, third)
    friend.run("backup", "create", "--target", "anna")
    name = third.status()["node"]
    first.run("node", "drain", name)
    first.run("node", "remove", name)
    wait_check(first, "friends", "no longer a member")
    wait_for(lambda: friend.run("backup", "create", "--target", "anna", check=False).returncode == 1)

    shutil.copytree(Path(third.data, "friends"), Path(second.data, "friends"))
    assert "--renew" in refused(second, "friend", "invite", "ben", "--quota", "1GB")
    invitation = second.run("friend", "invite", "ben", "--quota", "1GB", "--renew").stdout.strip()
    assert "--force" in refused(second, "friend", "remove", "ben")
    friend.run("friend", "accept", invitation, "--name", "anna", "--renew")
    assert friend.json("backup", "create", "--target", "anna")["bytes"] < MIB
    wait_for(lambda: not check(first, "friends"))
    verify(restored(cluster, print_kit(friend, "anna", tmp_path)), objects)


@pytest.mark.full
def test_friends_without_a_direct_path_use_the_relay(hosts, tmp_path):
    (tmp_path / "relay.toml").write_text(f'http_bind_addr = "{NET}.254:3340"\nenable_metrics = false\n')
    with running(["iroh-relay", "--dev", "--config-path", tmp_path / "relay.toml"], 3340, host=f"{NET}.254"):
        node, bare, friend = hosts.found(), empty_node(hosts), empty_node(hosts)
        friend.start("--mesh-relay", f"http://{NET}.254:3340")
        for member in hosts.nodes:
            member.host.isolate()
        node.s3().create_bucket(Bucket="box")
        objects = put(node, mixed())
        befriend(node, friend)
        node.run("backup", "create", "--target", "anna")
        restore = [os.environ["STEAD_BIN"], "backup", "restore", "--kit", print_kit(node, "anna", tmp_path)]
        subprocess.run([*bare.prefix, *restore, "--data", bare.data], check=True, timeout=120)
        verify(bare.start(), objects)

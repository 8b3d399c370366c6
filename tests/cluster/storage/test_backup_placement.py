"""Backup targets in a cluster whose nodes have different disks, before and after the loss of a node."""

import os
import shutil
import time

import pytest
from nodes import wait_for
from resources import apply
from servers import certificate, free_port, running
from storage import MIB, check, mixed, put, refused, verify, wait_check
from test_health import delete_packs, scrub
from test_offsite import MANUAL, befriend, friend, print_kit, restored, snapshots  # noqa: F401

NAMES = ["attic", "cellar", "shed"]
FAILOVER_SECONDS = 30


class Machines:
    """Gives each node its own content of the directory `mnt`."""

    def __init__(self, cluster, directory):
        self.directory = directory
        self.mnt = directory / "mnt"
        self.mnt.mkdir()
        self.path = self.mnt / "backup"

        new_node = cluster.new

        def isolated():
            node = new_node()
            self.root(node).mkdir()
            script = 'mount --bind "$0" "$1" && shift && exec "$@"'
            node.prefix = ["unshare", "--mount", "sh", "-c", script, str(self.root(node)), str(self.mnt)]
            return node

        cluster.new = isolated

    def root(self, node):
        return self.directory / f"machine-{node.number}"

    def disk(self, node):
        """The directory that `node` sees as `path`."""
        return self.root(node) / "backup"


@pytest.fixture
def machines(cluster, tmp_path):
    return Machines(cluster, tmp_path)


@pytest.fixture
def nodes(cluster, machines):
    """Three nodes. The first is the leader, and has the backup disk."""
    for name in NAMES:
        cluster.add("--name", name)
    cluster.settle()
    machines.disk(cluster.nodes[0]).mkdir()
    cluster.nodes[0].s3().create_bucket(Bucket="box")
    return cluster.nodes


def target(node):
    [only] = node.json("backup", "target", "list")["targets"]
    return only


def last_snapshot(node):
    outcome = target(node)["jobs"].get("backup", {}).get("outcome") or {}
    assert not outcome.get("error"), outcome
    return outcome.get("snapshot") or 0


def wait_for_backup(node, limit=FAILOVER_SECONDS):
    before = last_snapshot(node)
    wait_for(lambda: last_snapshot(node) > before, limit, "no scheduled backup")


def schedule(node, path):
    node.run("backup", "target", "add", "nas", "dir", "--path", path, "--every", "3s", "--test-every", "off")
    node.run("backup", "kit", "nas")
    wait_for_backup(node)


def test_a_disk_belongs_to_its_node_and_can_move(cluster, machines, nodes):
    attic, cellar, shed = nodes
    # An empty mount point is not the backup.
    machines.disk(cellar).mkdir()
    schedule(attic, machines.path)
    assert target(shed)["node"] == "attic"
    assert "backup nas stops without node attic" in shed.run("cluster", "can-lose").stdout

    wait_for(lambda: not target(shed)["running"])
    attic.kill()
    wait_check(shed, "backup-nas", "waits for node attic")
    assert "mounted" not in target(shed)["problem"]
    [job] = [job for job in shed.json("schedule", "list")["jobs"] if job["kind"] == "backup"]
    assert "waits for node attic" in job["error"]
    for command in ("create", "list"):
        assert "waits for node attic" in refused(cellar, "backup", command)
    cellar.run("backup", "target", "set", "nas", "--keep", "40")

    attic.start()
    assert cluster.leader() is not attic
    wait_for_backup(shed)
    wait_check(shed, "backup-nas", "ok")
    assert not check(cellar, "backup disk nas") and not list(machines.disk(cellar).iterdir())

    attic.kill()
    machines.disk(attic).rename(machines.disk(shed))
    wait_for_backup(cellar)
    assert target(cellar)["node"] == "shed"


def test_an_outdated_copy_does_not_take_over(machines, nodes):
    attic, cellar, shed = nodes
    attic.run("backup", "target", "add", "nas", "dir", "--path", machines.path, *MANUAL)
    attic.run("backup", "create")
    shutil.copytree(machines.disk(attic), machines.disk(cellar))
    attic.run("backup", "create")

    machines.disk(attic).rename(machines.root(attic) / "unplugged")
    for node in (attic, cellar):
        assert "is its disk mounted?" in refused(node, "backup", "create")
    assert target(cellar)["node"] == "attic"

    # The owner may use an older disk.
    shutil.copytree(machines.disk(cellar), machines.disk(attic))
    shed.run("backup", "create")
    assert snapshots(shed) == [1, 3]

    # The disk with the last snapshot may move.
    machines.disk(attic).rename(machines.disk(shed))
    cellar.run("backup", "create")
    assert target(cellar)["node"] == "shed"

    # The operator may choose the copy.
    machines.disk(cellar).rename(machines.root(cellar) / "copy")
    cellar.run("backup", "target", "set", "nas", "--at", machines.mnt / "copy")
    assert target(cellar)["node"] == "cellar"


def test_retiring_the_node_with_the_disk_names_the_target(machines, nodes):
    attic, cellar, shed = nodes
    schedule(attic, machines.path)
    warning = "backup nas stops without node attic"

    # An outdated copy is no substitute.
    [backup] = [path for path in machines.disk(attic).iterdir() if path.is_dir()]
    (machines.disk(cellar) / backup.name / "snapshots").mkdir(parents=True)
    time.sleep(6)

    assert "stops without" not in shed.run("node", "remove", "cellar", "--dry-run").stderr
    assert warning in shed.run("node", "remove", "attic", "--dry-run").stderr
    assert warning in shed.run("node", "drain", "attic", "--no-wait").stderr


def test_a_shared_directory_outlives_its_owner(nodes, tmp_path):
    attic, cellar, _ = nodes
    (tmp_path / "nfs").mkdir()
    schedule(attic, tmp_path / "nfs")
    assert "backup nas stops" not in cellar.run("cluster", "can-lose").stdout

    attic.kill()
    wait_for_backup(cellar)
    wait_for(lambda: target(cellar)["node"] != "attic")


def test_every_command_works_on_a_node_without_the_disk(cluster, machines, nodes, tmp_path):
    attic, cellar, shed = nodes
    objects = put(attic, mixed())
    assert "node cellar" in refused(cellar, "backup", "target", "add", "nas", "dir", "--path", machines.mnt / "typo")
    cellar.run("backup", "target", "add", "nas", "dir", "--path", machines.path, *MANUAL)
    assert target(cellar)["node"] == "attic"

    assert cellar.json("backup", "create")["bytes"] > 10 * MIB
    assert snapshots(shed) == [1]
    shed.run("backup", "test", "nas")
    shed.run("backup", "test", "nas", "--quick")
    assert shed.json("backup", "verify", "--target", "nas")["checked"]["bytes"] > 10 * MIB
    assert "no snapshot 7" in refused(shed, "backup", "verify", "--target", "nas", "--snapshot", "7")

    shed.run("rm", "box/o5")
    assert shed.json("backup", "restore-files", "box/o5")["restored"] == 1
    shed.run("backup", "restore", "--target", "nas", "--only", "bucket/box", "--as", "copy")
    verify(shed, objects)
    verify(shed, objects, "copy")

    definition = shed.run("dump").stdout.replace("keep = 30", "keep = 31")
    assert list(apply(shed, definition)) == ["backup-target/nas"]

    cellar.run("backup", "replace-kit")
    cellar.run("backup", "create")
    assert [one["snapshot"] for one in shed.json("backup", "verify", "--target", "nas")["snapshots"]] == [1, 2]
    kit = print_kit(cellar, "nas", tmp_path)
    assert cellar.json("backup", "revoke-kit", "nas", "--kit", kit)["deleted_snapshots"] == 1

    # The archive takes only the segments that the backup has.
    archive = ("log", "archive", "--backup", "nas", "--older-than", "0s")
    assert cellar.json(*archive)["waiting"] > 0
    cellar.run("backup", "create")
    assert cellar.json(*archive)["segments"] > 0
    wait_for(lambda: "archive of main" in shed.run("log", "verify", "--archive").stdout)

    machines.disk(attic).rename(machines.root(shed) / "moved")
    error = refused(cellar, "backup", "create")
    assert "node attic" in error and "is its disk mounted?" in error
    cellar.run("backup", "target", "set", "nas", "--at", machines.mnt / "moved")
    assert target(attic)["node"] == "shed"
    attic.run("backup", "create")

    for node in nodes:
        node.stop()
        delete_packs(node)
    for node in nodes:
        node.start(wait=False)
    for node in nodes:
        node.wait_ready()
    cluster.settle()
    scrub(cellar)
    verify(cellar, objects)


def test_a_restored_cluster_owns_the_disk_once_it_resumes(cluster, machines, tmp_path):
    original = cluster.found()
    machines.disk(original).mkdir()
    schedule(original, machines.path)
    kit = print_kit(original, "nas", tmp_path)
    original.kill()

    copy = restored(cluster, kit, "--at", machines.disk(original))
    assert "is its disk mounted?" in refused(copy, "backup", "target", "set", "nas", "--resume")
    machines.disk(original).rename(machines.disk(copy))
    copy.run("backup", "target", "set", "nas", "--resume")
    wait_for_backup(copy)


def test_the_disk_of_a_removed_node_is_reported(machines, nodes):
    attic, cellar, _ = nodes
    schedule(attic, machines.path)
    attic.stop()
    wait_check(cellar, "backup-nas", "waits for node attic")

    cellar.run("node", "remove", "attic", "--force")
    wait_check(cellar, "backup-nas", "no node has the backup")
    machines.disk(attic).rename(machines.disk(cellar))
    wait_for_backup(cellar)


def test_an_interrupted_backup_to_a_friend_continues_on_another_node(cluster, nodes, friend):  # noqa: F811
    put(nodes[0], {"file": os.urandom(MIB)})
    befriend(nodes[0], friend)
    assert [role["name"] for role in friend.json("cluster", "can-lose")["roles"]].count("backups of friend ben") == 1
    leader = cluster.leader()

    # The backup starts at once, and hangs.
    friend.pause()
    leader.run("backup", "target", "set", "anna", "--every", "1d")
    wait_for(lambda: "backup" in target(leader)["jobs"])
    leader.kill()
    died = time.monotonic()
    friend.go_on()

    survivor = cluster.running()[0]
    wait_for(lambda: last_snapshot(survivor) == 1, FAILOVER_SECONDS)
    assert time.monotonic() - died < FAILOVER_SECONDS


def test_a_target_runs_on_a_node_that_has_its_ca_file(machines, nodes, tmp_path):
    attic, cellar, _ = nodes
    public, private = certificate(tmp_path)
    shutil.copy(public, machines.root(cellar) / "ca.crt")
    (tmp_path / "dav").mkdir()
    port = free_port()

    command = ["rclone", "serve", "webdav", tmp_path / "dav", "--addr", f"127.0.0.1:{port}", "--cert", public, "--key", private]
    with running([*command, "--config", "", "--cache-dir", tmp_path / "cache"], port):
        location = ["webdav", "--url", f"https://127.0.0.1:{port}/", "--ca", machines.mnt / "ca.crt"]
        cellar.run("backup", "target", "add", "box", *location)
        wait_for(lambda: last_snapshot(attic) == 1, FAILOVER_SECONDS)


def test_a_witness_neither_runs_nor_blocks_backups(cluster, machines):
    attic = cluster.found("--name", "attic")
    cellar = cluster.add("--name", "cellar")
    witness = cluster.add("--witness")
    cluster.settle()
    machines.disk(cellar).mkdir()
    schedule(cellar, machines.path)

    attic.kill()
    wait_for_backup(cellar)
    assert "a backup job finished" not in witness.log() and "a scheduled job failed" not in witness.log()


def test_a_store_needs_its_directory_on_every_node(cluster, machines):
    attic = cluster.found("--name", "attic")
    machines.disk(attic).mkdir()
    attic.run("store", "add", "nas", "dir", "--path", machines.path)

    cellar = cluster.add("--name", "cellar")
    wait_check(cellar, "store-nas", "fail: store nas is offline")
    assert "node cellar cannot use" in refused(attic, "store", "add", "other", "dir", "--path", machines.path)

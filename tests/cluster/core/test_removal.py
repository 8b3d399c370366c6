"""Drains and removals verify the remaining replicas, name what they would lose, and `disk import` brings it back."""

import json
import os
import pathlib
import time

import pytest
from botocore.exceptions import ClientError
from nodes import wait_for
from pools import Disks, unmounted
from shares import Dav
from storage import refused
from test_copies import QUICK, bytes_of, check_all, put_all, wait_level
from test_full import fill, on_disks
from test_wrong_bytes import SAME_CHECKSUM, change, place

FLIPPED_BIT = b"\x10"


def packs(node):
    return {path: path.read_bytes() for path in pathlib.Path(node.data).rglob("*.pack")}


def wait_offline(node):
    wait_for(lambda: any(member["state"] == "away" for member in node.status()["nodes"]))


def names(node):
    return sorted(member["name"] for member in node.status()["nodes"])


def store_everywhere(cluster):
    """Stores an object of one block on every node, and returns its content."""
    body = os.urandom(600_000)
    put_all(cluster.nodes[0], {"photo": body})
    wait_for(lambda: all(place(node, body) for node in cluster.nodes))
    wait_for(lambda: all(member["copies"]["level"] for member in cluster.nodes[0].status()["nodes"]))
    return body


def bytes_read(node):
    """The bytes that the node's process has read from files."""
    return int(pathlib.Path(f"/proc/{node.process.pid}/io").read_text().split()[1])


def read_error(node):
    with pytest.raises(ClientError) as error:
        node.s3().get_object(Bucket="box", Key="photo")["Body"].read()

    metadata = error.value.response["ResponseMetadata"]
    return metadata["HTTPStatusCode"], metadata["HTTPHeaders"]["x-stead-code"], str(error.value)


@pytest.mark.parametrize(
    ("command", "caller", "damage"),
    [("drain", "old", FLIPPED_BIT), ("drain", "new", SAME_CHECKSUM), ("remove", "old", SAME_CHECKSUM)],
    ids=["drain-remote", "drain-local", "remove"],
)
def test_a_damaged_replica_is_repaired_from_the_leaving_node(cluster, command, caller, damage):
    # Only a drain moves the vote away from the founder.
    order = ("old", "new") if command == "drain" else ("new", "old")
    nodes = {name: cluster.add("--name", name) for name in order}
    body = store_everywhere(cluster)
    change(nodes["new"], body, damage)

    nodes[caller].run("node", command, "old")
    if command == "drain":
        nodes["new"].run("node", "remove", "old")
    nodes["old"].kill()

    check_all(nodes["new"], {"photo": body})


def test_a_removal_after_a_drain_reads_only_new_blocks(cluster):
    old = cluster.add("--name", "old")
    new = cluster.add("--name", "new")
    put_all(old, bytes_of(10))
    wait_level(cluster, 2 * 30)
    # Block ages are in whole seconds.
    time.sleep(2.5)

    start = bytes_read(new)
    assert old.json("node", "drain", "old")["verified"]["blocks"] >= 30
    drained = bytes_read(new)
    assert drained - start > 30 << 20

    # A drained node keeps a copy of its own writes for a while.
    body = os.urandom(600_000)
    put_all(old, {"photo": body}, "late")
    change(new, body, FLIPPED_BIT)
    new.run("node", "remove", "old")
    assert bytes_read(new) - drained < 15 << 20

    old.kill()
    check_all(new, {"photo": body}, "late")


def test_an_offline_node_with_the_last_intact_replica_needs_force(cluster):
    a, b, old = (cluster.add("--name", name, "--enable", "webdav") for name in ("a", "b", "old"))
    cluster.settle()
    body = store_everywhere(cluster)
    old.stop()
    wait_offline(a)
    for node in (a, b):
        change(node, body, FLIPPED_BIT)

    new = cluster.new()
    new.start("--join", a.ticket(), "--name", "new", wait=False)
    cluster.nodes.append(new)
    replace = ("approve", new.wait_code(), "--instead-of", "old")

    for command in (replace, ("node", "remove", "old"), ("node", "drain", "old")):
        error = refused(a, *command)
        assert "bucket/box: 1 object" in error and "--force" in error, error
    assert [loss["resource"] for loss in a.json("node", "remove", "old", "--dry-run")["losses"]] == ["bucket/box"]
    assert names(a) == ["a", "b", "old"]
    assert not any(member["draining"] for member in a.status()["nodes"])

    status, code, message = read_error(a)
    assert (status, code) == (503, "STEAD-0052") and "start the offline node old" in message
    assert "start the offline node old" in refused(b, "cat", "box/photo")
    reply = Dav(a)("GET", "/box/photo")
    assert reply.status == 503 and b"start the offline node old" in reply.body

    assert "bucket/box" in a.run(*replace, "--force").stderr
    new.wait_ready()
    assert names(a) == ["a", "b", "new"]
    assert wait_for(lambda: read_error(a)[:2] == (500, "STEAD-0033"))
    assert Dav(a)("GET", "/box/photo").status == 500


def test_a_node_with_an_offline_disk_is_not_drained_or_removed(cluster):
    with Disks(cluster.directory) as disks:
        old = cluster.add("--name", "old")
        disk = disks.new("disk")
        old.run("disk", "add", disk, "--parity", "0")
        objects = {"film": os.urandom(3 << 20)}
        put_all(old, objects)
        assert old.stop() == 0

        with unmounted(old, disk):
            old.start()
            new = cluster.add("--name", "new")
            assert "bucket/box" in refused(new, "node", "remove", "old")
            error = old.run("node", "drain", "old", check=False, limit=180)
            assert error.returncode == 1 and "bucket/box" in error.stderr, error.stderr

        wait_for(lambda: old.run("node", "drain", "old", check=False, limit=180).returncode == 0)
        new.run("node", "remove", "old")
        old.kill()
        check_all(new, objects)


def test_surplus_replicas_do_not_replace_an_offline_owner(cluster):
    cluster.settings = "[copies]\nevery_seconds = 2\n"
    a, _, old = (cluster.add("--name", name) for name in ("a", "b", "old"))
    cluster.settle()
    put_all(a, bytes_of(12))
    wait_level(cluster, 3 * 36)

    old.stop()
    wait_offline(a)
    assert a.json("node", "remove", "old", "--dry-run")["losses"] == []

    a.run("bucket", "set", "box", "--copies", "1")
    wait_for(lambda: a.json("node", "remove", "old", "--dry-run")["losses"])
    assert "bucket/box" in refused(a, "node", "remove", "old")


@pytest.fixture
def small_disks(cluster):
    yield from on_disks(cluster, 2)


def test_a_drain_fails_while_a_replica_cannot_be_repaired(small_disks):
    old, new = small_disks.nodes
    name = old.status()["node"]
    body = store_everywhere(small_disks)
    change(new, body, FLIPPED_BIT)

    # Leaves less than the reserve, but enough for the log.
    filler = fill(new)
    os.truncate(filler, filler.stat().st_size - (12 << 20))
    pathlib.Path(new.data, "ballast").write_bytes(b"")
    done = old.run("node", "drain", name, check=False, limit=180)
    assert done.returncode == 1 and "bucket/box" in done.stderr and "disk is full" in done.stderr, done.stderr

    filler.unlink()
    wait_for(lambda: old.run("node", "drain", name, check=False, limit=180).returncode == 0)
    new.run("node", "remove", name)
    old.kill()
    check_all(new, {"photo": body})


@pytest.mark.parametrize("is_offline", [True, False])
def test_the_dry_run_names_the_losses_and_an_import_recovers_them(cluster, is_offline):
    cluster.settings = QUICK
    a = cluster.found("--name", "a")
    b = cluster.add("--name", "b")
    old = cluster.add("--name", "old")
    cluster.settle()
    buckets = {"single": bytes_of(12), "triple": bytes_of(1)}
    for bucket, objects in buckets.items():
        put_all(a, objects, bucket)
    wait_level(cluster, 3 * 39)
    assert a.json("node", "remove", "old", "--dry-run")["losses"] == []
    a.run("bucket", "set", "single", "--copies", "1")
    wait_level(cluster, 36 + 3 * 3)

    if is_offline:
        old.stop()
        wait_offline(a)
        assert "offline" in a.run("disk", "import", old.data, check=False).stderr
        assert "bucket/single" in refused(a, "node", "remove", "old")
        caller, command = a, ("node", "remove", "old", "--force")
    else:
        caller, command = old, ("leave", "--force")
    (loss,) = caller.json(*command, "--dry-run")["losses"]
    assert (loss["resource"], loss["part"]) == ("bucket/single", "data")
    caller.run(*command)
    wait_for(lambda: len(a.status()["nodes"]) == 2 and a.status().get("leader"))
    if not is_offline:
        old.stop()
    wait_for(lambda: "stead disk import" in a.run("doctor", check=False).stdout)

    # An unrelated directory supplies nothing, so its import lists everything that was lost.
    unrelated = cluster.new().start()
    unrelated.stop()
    done = a.run("disk", "import", unrelated.data, "--json", check=False)
    assert done.returncode == 1 and done.stdout, done.stderr
    report, _ = json.JSONDecoder().raw_decode(done.stdout)
    lost = [one for one in report["references"]["affected"] if one["state"] == "lost"]
    assert {one["bucket"] for one in lost} == {"single"}
    assert loss["detail"].startswith(f"{len(lost)} object")
    for unusable in (a.data, f"{old.data}/missing"):
        assert a.run("disk", "import", unusable, check=False).returncode != 0

    before = packs(old)
    assert a.json("disk", "import", old.data)["blocks"] > 0
    assert a.json("disk", "import", old.data)["blocks"] == 0
    assert packs(old) == before
    for bucket, objects in buckets.items():
        check_all(b, objects, bucket)

"""A voter whose disk is full: the others have room, so the cluster goes on. One that is alone still reads."""

import os
import pathlib
import subprocess

import pytest
from botocore.exceptions import ClientError

import access
import accounts
from nodes import wait_for
from test_faults import probe, put_until

MIB = 1 << 20


def fill(node):
    """Takes all the room that is left on a node's disk; answers the file that has it."""
    filler = pathlib.Path(node.data, "somebody-else-s")
    with open(filler, "wb", buffering=0) as file:
        for size in (MIB, 4096):
            try:
                while True:
                    file.write(b"f" * size)
            except OSError:
                pass
    return filler


def on_disks(cluster, count):
    """So many nodes, each on a disk of its own of 300 MiB."""
    disks = [cluster.directory / str(number + 1) for number in range(count)]
    for disk in disks:
        disk.mkdir(mode=0o700)
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=300m,mode=700", "tmpfs", str(disk)], check=True)
    yield cluster.of(count)
    cluster.end()
    for disk in disks:
        subprocess.run(["umount", "--lazy", str(disk)], check=True)


@pytest.fixture
def on_small_disks(cluster):
    yield from on_disks(cluster, 3)


@pytest.fixture
def on_a_small_disk(cluster):
    yield from on_disks(cluster, 1)


def test_a_node_whose_disk_is_full_reads_on_and_is_ready(on_a_small_disk):
    [node] = on_a_small_disk.nodes
    s3 = node.s3()
    s3.create_bucket(Bucket="box")
    s3.put_object(Bucket="box", Key="before", Body=b"there was room")
    fill(node)
    with pytest.raises(ClientError):
        s3.put_object(Bucket="box", Key="behind", Body=b"there is none")
    assert s3.get_object(Bucket="box", Key="before")["Body"].read() == b"there was room"
    assert probe(node, "/readyz") == (200, "ready\n")


def test_the_owner_signs_in_to_the_console_on_a_full_disk(on_a_small_disk):
    [node] = on_a_small_disk.nodes
    fill(node)
    session = access.sign_in(node.json("console")["url"])
    assert session("/api/v1/status").status == 200


def test_access_can_be_changed_on_a_full_disk(on_a_small_disk):
    [node] = on_a_small_disk.nodes
    node.run("tenant", "create", "acme")
    key = accounts.own_key(node, accounts.person(node, "ben", "--role", "writer"))
    filler = fill(node)
    os.truncate(filler, filler.stat().st_size - 25 * MIB)
    wait_for(lambda: "writes are refused" in node.run("doctor", check=False).stdout)
    accounts.sign_in(node, "ben")
    for command in (f"key revoke {key['access_key']}", "user set ben --disable", "user delete ben", "tenant delete acme"):
        node.run(*command.split())


def test_a_disk_that_uploads_have_filled_is_critical(on_a_small_disk):
    [node] = on_a_small_disk.nodes
    s3, filler = node.s3(), fill(node)
    # The reserve is 30 MiB.
    os.truncate(filler, filler.stat().st_size - 35 * MIB)
    s3.create_bucket(Bucket="box")
    with pytest.raises(ClientError):
        for number in range(35):
            s3.put_object(Bucket="box", Key=str(number), Body=os.urandom(MIB))
    doctor = node.run("doctor", check=False)
    assert doctor.returncode == 1 and "writes are refused" in doctor.stdout


def test_a_peer_that_refuses_replicas_is_logged_once(on_small_disks):
    leader = on_small_disks.leader()
    full = next(node for node in on_small_disks.nodes if node is not leader)
    s3 = leader.s3()
    s3.create_bucket(Bucket="box")
    filler = fill(full)
    # The log still has room, so the peer stays online.
    os.truncate(filler, filler.stat().st_size - 4 * MIB)
    for number in range(4):
        s3.put_object(Bucket="box", Key=f"k{number}", Body=os.urandom(8 * MIB))

    def warnings():
        return [line for line in leader.log().splitlines() if "replication to a peer failed" in line]

    (warning,) = wait_for(warnings)
    assert full.status()["node"] in warning and "refused" in warning


@pytest.mark.parametrize("leads", [False, True])
def test_the_cluster_writes_on_when_a_voter_s_disk_is_full(on_small_disks, leads):
    cluster = on_small_disks
    leader = cluster.leader()
    full = leader if leads else [node for node in cluster.nodes if node is not leader][0]
    here = [node for node in cluster.nodes if node is not full]
    s3 = here[0].s3(timeout=10)
    s3.create_bucket(Bucket="box")
    s3.put_object(Bucket="box", Key="before", Body=b"there was room")
    filler = fill(full)

    took = put_until(s3, "box", "k0", b"0")
    print(f"the first write after {took:.1f} s")
    for number in range(1, 30):
        put_until(here[number % 2].s3(timeout=10), "box", f"k{number}", b"%d" % number * 1000)
    assert here[1].s3().get_object(Bucket="box", Key="k7")["Body"].read() == b"7" * 1000

    filler.unlink()
    if full.process.poll() is not None:
        full.start()
    cluster.settle()
    s3 = wait_for(lambda: full.s3())
    assert s3.get_object(Bucket="box", Key="k29")["Body"].read() == b"29" * 1000
    assert full.json("log", "verify")["ok"]
    put_until(s3, "box", "after", b"there is room")

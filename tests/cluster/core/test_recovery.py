"""A quorum that is lost for good: one command, which says what is lost, and what this node has goes on."""

import os

import pytest

from test_copies import MIB, QUICK, leaves, put_all, wait_level
from test_erasure import objects_of, store, striped


def readable(node, objects, bucket):
    """The keys that a node has whole."""
    s3 = node.s3()

    def reads(key):
        try:
            return s3.get_object(Bucket=bucket, Key=key)["Body"].read() == objects[key]
        except Exception:  # noqa: BLE001: a refusal, or a body that breaks off
            return False

    return {key for key in objects if reads(key)}


@pytest.mark.essential
def test_one_of_three_goes_on_alone_with_all_that_it_has(three):
    s3 = three.nodes[0].s3()
    s3.create_bucket(Bucket="box")
    for number in range(10):
        s3.put_object(Bucket="box", Key=f"{number}", Body=b"%d" % number * 20_000)
    three.settle()
    first, second, third = three.nodes
    for node in (first, second):
        node.kill()
    third.stop()

    asked = third.run("cluster", "recover", check=False)
    assert asked.returncode == 1 and "--i-have-lost-quorum" in asked.stderr
    third.run("cluster", "recover", "--i-have-lost-quorum")
    third.start()
    own = third.s3()
    for number in range(10):
        assert own.get_object(Bucket="box", Key=f"{number}")["Body"].read() == b"%d" % number * 20_000
    own.put_object(Bucket="box", Key="alone", Body=b"again")
    status = third.status()
    assert len(status["nodes"]) == 1 and status["leader"] == status["node"]
    assert third.json("log", "verify")["ok"]

    # It grows again from there, and one that was a member before is none any more.
    three.nodes[:] = [third]
    three.add()
    three.add()
    three.settle()
    third.wait_can_lose(1)
    first.start(wait=False)
    three.nodes.append(first)
    try:
        first.wait_ready()
        old = first.s3()
        refused = None
        try:
            old.put_object(Bucket="box", Key="old", Body=b"history")
        except Exception as error:  # boto3 has a class for each code
            refused = error
        assert refused is not None
    finally:
        first.kill()
        three.nodes.remove(first)
    assert own.get_object(Bucket="box", Key="alone")["Body"].read() == b"again"
    assert len(third.status()["nodes"]) == 3


@pytest.mark.essential
def test_what_would_be_lost_is_said_by_name_and_is_what_is_lost(cluster):
    cluster.settings = QUICK
    cluster.of(3)
    first, second, third = cluster.nodes
    first.s3().create_bucket(Bucket="few")
    first.run("bucket", "set", "few", "--copies", "1")
    few, usual = objects_of(24, mib=1), objects_of(3, mib=1)
    store(first, few, "few")
    put_all(first, usual, "usual")
    wait_level(cluster, 24 + 3 * 3)
    cluster.settle()
    here = leaves(third) - 3
    positions = {tenant: position for tenant, position, _ in third.head()}
    for node in (first, second):
        node.kill()
    third.stop()

    asked = third.run("cluster", "recover", check=False)
    assert asked.returncode == 1 and "--i-have-lost-quorum" in asked.stderr
    report = third.json("cluster", "recover", "--dry-run")
    assert not report["recovers"] and not os.path.exists(f"{third.data}/raft/recover"), "nothing is changed"
    assert [other["voter"] for other in report["others"]] == [True, True]
    assert {log["tenant"]: log["position"] for log in report["logs"]} == positions
    assert report["heard_at"] == max(log["at"] for log in report["logs"])
    lost = {name["key"] for name in report["names"]}
    assert 0 < len(lost) == 24 - here
    assert [bucket["name"] for bucket in report["buckets"]] == ["few"]
    assert (report["lost"]["objects"], report["lost"]["bytes"]) == (len(lost), len(lost) * MIB)
    assert f"few/{min(lost)}" in asked.stdout

    done = third.json("cluster", "recover", "--i-have-lost-quorum")
    assert done == report | {"recovers": True}
    third.start()
    assert readable(third, few, "few") == few.keys() - lost
    assert readable(third, usual, "usual") == usual.keys()


def test_stripes_of_which_enough_is_left_are_read_by_the_last_node(cluster):
    cluster.settings = QUICK
    cluster.of(3)
    striped(cluster.nodes[0], "2+1")
    objects = objects_of(16, mib=2)
    store(cluster.nodes[0], objects)
    wait_level(cluster, 16 * 3)
    # What is lost with the first is made anew on the two others: each has one or two pieces of every stripe then.
    next(node for node in cluster.nodes if node is not cluster.leader()).kill()
    wait_level(cluster, 16 * 3)
    gone, last = cluster.running()
    gone.kill()
    last.stop()
    lost = {name["key"] for name in last.json("cluster", "recover", "--i-have-lost-quorum")["names"]}
    assert 0 < len(lost) < len(objects)
    last.start()
    # At once: soon the missing pieces are made anew by themselves.
    assert readable(last, objects, "box") == objects.keys() - lost


def test_a_node_that_was_always_alone_has_nothing_to_recover_from(cluster):
    first = cluster.found()
    busy = first.run("cluster", "recover", "--i-have-lost-quorum", check=False)
    assert busy.returncode == 1, "a node that runs is not recovered under its feet"
    first.stop()
    done = first.run("cluster", "recover", "--i-have-lost-quorum", check=False)
    assert done.returncode == 1 and "never been part of a multi-node cluster" in done.stderr

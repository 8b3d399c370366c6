"""Sites: when a writer is answered, and from where a reader reads."""

import os
import time

import pytest
from botocore.exceptions import ClientError

from nodes import wait_for
from test_copies import MIB, QUICK, all_leaves, bytes_of, check_all, put_all, wait_level


def settled_in(cluster, sites, copies="[copies]\nevery_seconds = 2\n"):
    """A node at each of these sites."""
    for site in sites:
        cluster.settings = f'[node]\nsite = "{site}"\n{copies}'
        cluster.add()
    cluster.settle()
    return cluster.nodes


def test_a_node_that_is_slow_holds_no_writer_up(cluster):
    cluster.of(5)
    leader = cluster.leader()
    writer, slow = [node for node in cluster.nodes if node is not leader][:2]
    s3 = writer.s3()
    s3.create_bucket(Bucket="box")
    s3.put_object(Bucket="box", Key="before", Body=os.urandom(2 * MIB))
    slow.pause()
    try:
        for number in range(4):
            began = time.monotonic()
            s3.put_object(Bucket="box", Key=f"k{number}", Body=os.urandom(3 * MIB))
            assert time.monotonic() - began < 15
    finally:
        slow.go_on()
    for number in range(4):
        assert len(slow.s3().get_object(Bucket="box", Key=f"k{number}")["Body"].read()) == 3 * MIB


def test_local_writers_do_not_wait_for_another_site_and_others_do(cluster):
    home, second, barn = settled_in(cluster, ["home", "home", "barn"])
    s3 = home.s3()
    for bucket, writes in [("here", "local"), ("both", "across-sites")]:
        s3.create_bucket(Bucket=bucket)
        home.run("bucket", "set", bucket, "--writes", writes)
    listed = {one["name"]: one.get("writes") for one in home.json("bucket", "list")["buckets"]}
    assert listed == {"here": "local", "both": "across-sites"}
    body = os.urandom(3 * MIB)
    for bucket in ("here", "both"):
        s3.put_object(Bucket=bucket, Key="all-up", Body=body)
    wait_for(lambda: barn.s3().get_object(Bucket="both", Key="all-up")["Body"].read() == body)

    if cluster.leader() is barn:
        barn.stop()
        barn.start()
    wait_for(lambda: cluster.leader() is not barn, 30, "it leads still")
    barn.kill()
    s3.put_object(Bucket="here", Key="alone", Body=body)
    with pytest.raises(ClientError) as refused:
        s3.put_object(Bucket="both", Key="alone", Body=body)
    assert refused.value.response["ResponseMetadata"]["HTTPStatusCode"] == 503
    assert "site" in refused.value.response["Error"]["Message"]
    # Small objects travel through the log, which most voters have.
    s3.put_object(Bucket="both", Key="small", Body=b"small")
    barn.start()
    cluster.settle()
    s3.put_object(Bucket="both", Key="alone", Body=body)
    for node in (home, second, barn):
        for bucket in ("here", "both"):
            assert node.s3().get_object(Bucket=bucket, Key="alone")["Body"].read() == body


def read_from(reader, objects):
    """Reads objects; answers how many bytes came meanwhile, by the node that sent them."""
    before = reader.mesh("received_bytes_total")
    check_all(reader, objects)
    after = reader.mesh("received_bytes_total")
    return {node: after[node] - before.get(node, 0) for node in after}


@pytest.mark.full
def test_a_reader_is_given_blocks_by_its_own_site(cluster):
    sites = ["home", "home", "barn", "barn"]
    nodes = settled_in(cluster, sites, QUICK)
    wait_for(
        lambda: [one.get("site") for one in nodes[0].status()["nodes"]] == sites,
        otherwise="it is not known who is where",
    )
    objects = bytes_of(8)
    put_all(nodes[0], objects)
    nodes[0].run("bucket", "set", "box", "--copies", "2")
    counts = wait_level(cluster, 2 * 24)
    assert (counts[0] + counts[1], counts[2] + counts[3]) == (24, 24), "each block is at both sites"

    # From both sites, so that it is not one of them that everybody asks first.
    for reader, neighbour in ((0, 1), (3, 2)):
        missing = (24 - counts[reader]) * MIB
        near = nodes[neighbour].status()["node"]
        assert missing > 0

        def is_given_by_neighbour(reader=nodes[reader], near=near, missing=missing):
            came = read_from(reader, objects)
            return came.pop(near, 0) >= missing and sum(came.values()) < MIB

        # On a busy machine a neighbour may take so long that others are asked as well: then it is read again.
        wait_for(is_given_by_neighbour, otherwise="the other site was asked for what the own one has")
    assert all_leaves(cluster) == counts, "what was read is not kept"


def test_what_is_no_way_to_answer_is_refused(cluster):
    cluster.found()
    node = cluster.nodes[0]
    node.s3().create_bucket(Bucket="box")
    refused = node.run("bucket", "set", "box", "--writes", "often", check=False)
    assert refused.returncode == 2
    nothing = node.run("bucket", "set", "box", check=False)
    assert nothing.returncode == 2 and "--erasure" in nothing.stderr and "--writes" in nothing.stderr

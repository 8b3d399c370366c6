"""Leaving: for a while, or for good."""

import http.client
import os
import socket
import time
import urllib.parse

import boto3
import pytest

from botocore.config import Config

from nodes import start_all, wait_for
from test_copies import QUICK, bytes_of, check_all, put_all, wait_level


def stops(node):
    """Tells a node to stop; returns when it takes no new requests, while those that run go on."""
    node.process.terminate()
    s3 = urllib.parse.urlsplit(node.ready["endpoints"]["s3"])

    def refuses():
        try:
            socket.create_connection((s3.hostname, s3.port), 5).close()
            return False
        except OSError:
            return True

    wait_for(refuses, otherwise="it goes on taking requests")


def begin_upload(node, key, length):
    """A PUT that the node has begun to answer, and of whose body nothing is sent yet."""
    s3 = boto3.client(
        "s3",
        endpoint_url=node.ready["endpoints"]["s3"],
        aws_access_key_id=node.ready["access_key"],
        aws_secret_access_key=node.ready["secret_key"],
        region_name="us-east-1",
        config=Config(signature_version="s3v4", s3={"addressing_style": "path"}),
    )
    url = urllib.parse.urlsplit(s3.generate_presigned_url("put_object", Params={"Bucket": "box", "Key": key}))
    upload = http.client.HTTPConnection(url.netloc, timeout=60)
    upload.putrequest("PUT", f"{url.path}?{url.query}")
    upload.putheader("Content-Length", str(length))
    upload.putheader("Expect", "100-continue")
    upload.endheaders()
    assert upload.sock.recv(100).startswith(b"HTTP/1.1 100")
    return upload


def test_a_slow_download_from_a_leader_that_stops_keeps_nobody_from_writing(cluster):
    cluster.settings = "[drain]\nseconds = 60\n"
    leader = cluster.of(3).leader()
    other = next(node for node in cluster.nodes if node is not leader)
    s3 = other.s3()
    s3.create_bucket(Bucket="box")
    film = bytes(range(256)) * (40 << 12)
    s3.put_object(Bucket="box", Key="film", Body=film)
    slow = leader.s3().get_object(Bucket="box", Key="film")["Body"]
    begun = slow.read(1000)
    stops(leader)
    s3.put_object(Bucket="box", Key="meanwhile", Body=b"v")
    assert s3.get_object(Bucket="box", Key="meanwhile")["Body"].read() == b"v"
    assert leader.process.poll() is None, "it did not wait for the download"
    assert begun + slow.read() == film
    assert leader.process.wait(timeout=60) == 0, leader.log()


def test_an_upload_that_runs_is_stored_though_its_node_stops(three):
    three.nodes[0].s3().create_bucket(Bucket="box")
    for leads in (False, True):
        leader = three.leader()
        node = next(node for node in three.nodes if (node is leader) == leads)
        body = os.urandom(200_000)
        upload = begin_upload(node, f"{leads}", len(body))
        stops(node)
        upload.send(body)
        answer = upload.getresponse()
        assert answer.status == 200, (leads, answer.read())
        assert node.process.wait(timeout=60) == 0, node.log()
        other = next(other for other in three.nodes if other is not node)
        assert other.s3().get_object(Bucket="box", Key=f"{leads}")["Body"].read() == body
        node.start()
        three.settle()


def test_a_leader_that_is_stopped_hands_over_first(three):
    leader = three.leader()
    other = [node for node in three.nodes if node is not leader][0]
    s3 = other.s3()
    s3.create_bucket(Bucket="box")
    assert leader.stop() == 0
    began = time.monotonic()
    s3.put_object(Bucket="box", Key="k", Body=b"v")
    print(f"a write after the stop took {time.monotonic() - began:.2f} s")
    leader.start()
    three.settle()
    assert leader.s3().get_object(Bucket="box", Key="k")["Body"].read() == b"v"


def test_the_leader_itself_can_leave(three):
    leader = three.leader()
    stays = [node for node in three.nodes if node is not leader]
    stays[0].s3().create_bucket(Bucket="box")
    leader.wait_can_lose(1)
    assert leader.json("leave")["left"] is True
    leader.stop()
    wait_for(lambda: len(stays[0].status()["nodes"]) == 2)
    stays[1].s3().put_object(Bucket="box", Key="k", Body=b"v")
    assert stays[0].s3().get_object(Bucket="box", Key="k")["Body"].read() == b"v"


def test_the_only_node_cannot_leave(cluster):
    first = cluster.found()
    done = first.run("leave", check=False)
    assert done.returncode == 1 and "only node" in done.stderr
    first.s3().create_bucket(Bucket="still-there")


@pytest.mark.essential
def test_a_node_that_alone_holds_something_goes_only_when_it_is_drained(cluster):
    cluster.settings = QUICK
    a, b = cluster.found("--name", "a"), cluster.add("--name", "b")
    cluster.settle()
    objects = bytes_of(8)
    put_all(b, objects)
    a.run("bucket", "set", "box", "--copies", "1")
    assert min(wait_level(cluster, 24)) > 0, "one has everything"
    for refused in (a.run("node", "remove", "b", check=False), b.run("leave", check=False)):
        assert refused.returncode == 1 and "`stead node drain b` first" in refused.stderr, refused.stderr
    check_all(a, objects)
    a.run("node", "drain", "b", limit=120)
    a.run("node", "remove", "b")
    b.kill()
    check_all(a, objects)


def test_of_two_that_drain_neither_leads_for_long(three):
    stays = three.nodes[2]
    for node in three.nodes[:2]:
        stays.run("node", "drain", node.status()["node"], "--no-wait")
    own = stays.status()["node"]
    wait_for(lambda: stays.status().get("leader") == own, otherwise="the lead goes round among those that drain")


def test_a_lost_node_is_replaced_by_another(three):
    gone = [node for node in three.nodes if node is not three.leader()][0]
    here = [node for node in three.nodes if node is not gone]
    s3 = here[0].s3()
    s3.create_bucket(Bucket="box")
    s3.put_object(Bucket="box", Key="k", Body=b"v" * 3_000_000)
    name = gone.status()["node"]
    three.nodes.remove(gone)
    three.nodes[0], three.nodes[1] = here
    wrong = here[0].run("approve", "AAAAAA", "--instead-of", name, check=False)
    assert wrong.returncode == 2 and "it is online" in wrong.stderr
    mentions = {node: node.log().count(name) for node in here}
    gone.kill()
    wait_for(lambda: any(node["state"] == "away" for node in here[0].status()["nodes"]))
    leader = three.leader()
    wait_for(lambda: "peer is not responding" in leader.log())
    for number in range(20):
        s3.put_object(Bucket="box", Key=f"without-{number}", Body=b"v" * 100_000)
        time.sleep(0.1)
    assert leader.log().count(name) - mentions[leader] < 5, "it is said once, not at every heartbeat"
    new = three.add(approval=("--instead-of", name))
    assert name not in [node["id"] for node in here[0].status()["nodes"]]
    three.settle(voters=3)
    assert new.s3().get_object(Bucket="box", Key="k")["Body"].read() == b"v" * 3_000_000
    new.wait_can_lose(1)


def test_the_whole_cluster_is_stopped_cleanly_and_starts_by_itself(three):
    s3 = three.nodes[0].s3()
    s3.create_bucket(Bucket="box")
    s3.put_object(Bucket="box", Key="k", Body=b"v" * 300_000)
    three.nodes[1].run("cluster", "stop")
    for node in three.nodes:
        assert node.process.wait(timeout=60) == 0, node.log()
    start_all(three.nodes[::-1])
    three.settle()
    assert three.nodes[2].s3().get_object(Bucket="box", Key="k")["Body"].read() == b"v" * 300_000

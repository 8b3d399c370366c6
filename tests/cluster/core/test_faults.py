"""Losing nodes: what was acknowledged stays, and service goes on while more than half are there."""

import http.client
import json
import os
import pathlib
import socket
import time
import urllib.error
import urllib.request

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from nodes import start_all, wait_for

FAILED = (ClientError, BotoCoreError)


def put_until(s3, bucket, key, body, limit=60):
    """Puts until it is acknowledged; answers how long that took."""
    began = time.monotonic()
    while True:
        try:
            s3.put_object(Bucket=bucket, Key=key, Body=body)
            return time.monotonic() - began
        except FAILED:
            assert time.monotonic() - began < limit, "nothing is accepted any more"
            time.sleep(0.05)


def consensus(node, verdict):
    """What `stead doctor` says of consensus, where that is its verdict."""
    checks = node.health_checks()
    check = next(check for check in checks if check["name"] == "consensus")
    return check["message"] if check["verdict"] == verdict else ""


def probe(node, path):
    """What anybody is told at a path: the status, and the text."""
    try:
        with urllib.request.urlopen(f"{node.ready['endpoints']['api']}{path}", timeout=10) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as refused:
        return refused.code, refused.read().decode()


def warned(node):
    """The codes of what the console's overview warns of, asked at the node's socket."""
    connection = http.client.HTTPConnection("stead", timeout=30)
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.connect(f"{node.data}/stead.sock")
    connection.request("GET", "/api/v1/overview")
    said = json.loads(connection.getresponse().read())
    connection.close()
    return {warning["code"] for warning in said["warnings"]}


def test_a_node_without_a_majority_is_alive_and_not_ready(three):
    last, *others = three.nodes
    assert probe(last, "/readyz") == (200, "ready\n")
    for node in others:
        node.kill()
    # Whoever leads may answer reads for a moment without the others.
    wait_for(lambda: probe(last, "/readyz")[0] == 503)
    began = time.monotonic()
    status, why = probe(last, "/readyz")
    assert status == 503 and json.loads(why)["code"] == "STEAD-0052", why
    assert time.monotonic() - began < 5, "whoever probes does not wait so long"
    assert probe(last, "/healthz")[0] == 200
    wait_for(lambda: "STEAD-0052" in warned(last), otherwise="the overview does not say so")
    start_all(others)
    wait_for(lambda: probe(last, "/readyz")[0] == 200)
    wait_for(lambda: "STEAD-0052" not in warned(last))


@pytest.mark.essential
def test_writes_go_on_when_the_leader_is_killed_and_it_catches_up(three):
    leader = three.leader()
    others = [node for node in three.nodes if node is not leader]
    s3 = others[0].s3()
    s3.create_bucket(Bucket="box")
    for number in range(20):
        s3.put_object(Bucket="box", Key=f"before{number}", Body=b"%d" % number)
    leader.kill()
    stopped = put_until(s3, "box", "after", b"the leader is gone")
    print(f"writes stopped for {stopped:.2f} s")
    s3.put_object(Bucket="box", Key="large", Body=b"z" * 3_000_000)
    for node in others:
        assert node.s3().get_object(Bucket="box", Key="after")["Body"].read() == b"the leader is gone"
        assert node.s3().get_object(Bucket="box", Key="before7")["Body"].read() == b"7"

    leader.start()
    three.settle()
    own = leader.s3()
    assert own.get_object(Bucket="box", Key="after")["Body"].read() == b"the leader is gone"
    assert own.get_object(Bucket="box", Key="large")["Body"].read() == b"z" * 3_000_000
    assert len({node.head() for node in three.nodes}) == 1


def test_two_of_three_lost_nothing_is_accepted_and_it_says_why(three):
    s3 = three.nodes[0].s3()
    s3.create_bucket(Bucket="box")
    s3.put_object(Bucket="box", Key="k", Body=b"v")
    for node in three.nodes[1:]:
        node.kill()
    with pytest.raises(ClientError) as refused:
        s3.put_object(Bucket="box", Key="k", Body=b"w")
    assert refused.value.response["ResponseMetadata"]["HTTPStatusCode"] == 503
    assert "quorum" in refused.value.response["Error"]["Message"]
    with pytest.raises(ClientError) as refused:
        s3.get_object(Bucket="box", Key="k")
    assert refused.value.response["ResponseMetadata"]["HTTPStatusCode"] == 503
    assert "nothing was read or changed" in refused.value.response["Error"]["Message"]
    assert three.nodes[0].status()["can_lose"] == 0
    wait_for(lambda: "1/3 voters online" in consensus(three.nodes[0], "fail"), otherwise="doctor finds nothing")
    start_all(three.nodes[1:])
    three.settle()
    put_until(s3, "box", "k", b"x")
    assert "3 voters" in consensus(three.nodes[0], "ok")
    assert three.nodes[2].s3().get_object(Bucket="box", Key="k")["Body"].read() == b"x"


@pytest.mark.essential
def test_all_lose_power_at_once_and_come_back_by_themselves(three):
    acknowledged = {}
    s3 = [node.s3() for node in three.nodes]
    s3[0].create_bucket(Bucket="box")
    for number in range(60):
        body = b"%d" % number * (1 if number % 5 else 30_000)
        s3[number % 3].put_object(Bucket="box", Key=f"k{number}", Body=body)
        acknowledged[f"k{number}"] = body
    for node in three.nodes:
        node.process.kill()
    for node in three.nodes:
        node.process.wait()
    start_all(three.nodes)
    three.settle()
    for number, (key, body) in enumerate(acknowledged.items()):
        own = three.nodes[number % 3].s3()
        assert own.get_object(Bucket="box", Key=key)["Body"].read() == body, key
    for node in three.nodes:
        assert node.json("log", "verify")["ok"]


def test_a_leader_that_hangs_is_replaced_and_what_it_wakes_up_with_is_not_stale(three):
    leader = three.leader()
    others = [node for node in three.nodes if node is not leader]
    s3 = others[0].s3()
    s3.create_bucket(Bucket="box")
    s3.put_object(Bucket="box", Key="k", Body=b"old")
    leader.pause()
    put_until(s3, "box", "k", b"new")
    leader.go_on()

    def read():
        try:
            return leader.s3().get_object(Bucket="box", Key="k")["Body"].read()
        except FAILED:
            return None

    assert wait_for(read) == b"new", "the first answer it gives must be the current one"


def test_a_node_that_was_away_over_checkpoints_takes_the_log_over(three):
    """What it missed is no longer in anybody's write-ahead log."""
    away = [node for node in three.nodes if node is not three.leader()][0]
    here = [node for node in three.nodes if node is not away]
    away.stop()
    s3 = here[0].s3()
    s3.create_bucket(Bucket="box")
    for number in range(40):
        s3.put_object(Bucket="box", Key=f"{number}", Body=b"%d" % number * 1000)
    s3.put_object(Bucket="box", Key="large", Body=b"q" * 2_500_000)
    # A stop makes a checkpoint, behind which the write-ahead log is purged.
    for node in here:
        node.stop()
    start_all(here)
    three.settle()
    away.start()
    three.settle()
    own = away.s3()
    assert own.get_object(Bucket="box", Key="31")["Body"].read() == b"31" * 1000
    assert own.get_object(Bucket="box", Key="large")["Body"].read() == b"q" * 2_500_000
    assert away.json("log", "verify")["ok"]
    assert away.json("view", "rebuild")["equal"]


def test_a_node_whose_consensus_fails_ends_with_an_error_that_names_the_cause(cluster):
    node = cluster.found()
    s3 = node.s3()
    s3.create_bucket(Bucket="box")
    # The next file of the write-ahead log cannot be made.
    raft = pathlib.Path(node.data, "raft")
    raft.rename(raft.with_name("gone"))
    with pytest.raises(FAILED):
        for number in range(2000):
            s3.put_object(Bucket="box", Key=f"{number}", Body=os.urandom(60_000))
    # What starts it again does so only after a failure.
    assert node.process.wait(timeout=60) == 1, node.log()
    assert "consensus failed" in node.log() and "No such file" in node.log(), node.log()


@pytest.mark.essential
def test_a_damaged_copy_is_answered_from_another_node_and_healed(three):
    s3 = three.nodes[0].s3()
    s3.create_bucket(Bucket="box")
    body = bytes(range(251)) * 20_000
    s3.put_object(Bucket="box", Key="k", Body=body)
    three.settle()
    node = three.nodes[2]
    node.stop()
    flipped = 0
    for pack in pathlib.Path(node.data, "blocks").glob("*.pack"):
        data = bytearray(pack.read_bytes())
        # A byte within the object's own bytes: 300 of them in a row are there once in each leaf's stretch.
        at = data.find(bytes(range(251)) * 2)
        if at >= 0:
            data[at + 100] ^= 0x10
            pack.write_bytes(data)
            flipped += 1
    assert flipped > 0
    node.start()
    three.settle()
    assert node.s3().get_object(Bucket="box", Key="k")["Body"].read() == body
    assert node.json("scrub")["damaged"] == []


def test_keys_made_at_one_node_sign_at_every_node(three):
    made = three.nodes[1].json("key", "create", "ana")
    s3 = three.nodes[2].s3(access_key=made["access_key"], secret_key=made["secret_key"])
    s3.create_bucket(Bucket="anas")
    assert [b["Name"] for b in s3.list_buckets()["Buckets"]] == ["anas"]


def test_metrics_say_which_nodes_are_connected_and_what_went_over_the_wire(three):
    watcher, lost = three.nodes[0], three.nodes[2]
    others = {node.status()["node"] for node in three.nodes[1:]}
    gone = lost.status()["node"]
    assert watcher.mesh("connected") == dict.fromkeys(others, 1)
    assert all(0 < seconds < 5 for seconds in watcher.mesh("round_trip_seconds").values())
    before = watcher.mesh("sent_bytes_total")
    s3 = watcher.s3()
    s3.create_bucket(Bucket="box")
    s3.put_object(Bucket="box", Key="large", Body=bytes(3 << 20))
    wait_for(lambda: all(watcher.mesh("sent_bytes_total")[node] > before[node] + (2 << 20) for node in others))

    lost.kill()
    wait_for(lambda: watcher.mesh("connected") == {node: float(node != gone) for node in others})
    assert set(watcher.mesh("sent_bytes_total")) == others - {gone}

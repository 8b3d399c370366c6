"""Accounts, tenants and keys in a cluster: replays, offline members, rotation and witnesses."""

import json
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from accounts import (
    call,
    enrol,
    ok,
    person,
    piped,
    s3,
    s3_code,
    sign_in,
    totp,
    try_sign_in,
)
from databases import request
from nodes import wait_for
from test_tenants import tenant, verify

ENCRYPTED = {"ServerSideEncryption": "AES256"}


def read(node, name):
    return (Path(node.data) / name).read_bytes()


def test_a_code_works_at_only_one_node(three):
    secret, recovery = enrol(three.nodes[0], person(three.nodes[0], "ana"))
    for code in (totp(secret, 1), recovery[0]):
        with ThreadPoolExecutor(6) as pool:
            replies = list(pool.map(lambda node, code=code: try_sign_in(node, "ana", code=code), three.nodes * 2))
        assert sorted(reply.status for reply in replies) == [200] + [401] * 5


# After a minute, the leader has purged its WAL and must send a snapshot.
@pytest.mark.parametrize("seconds", [0, pytest.param(70, marks=pytest.mark.full)])
def test_a_member_that_was_offline_gets_new_keys_and_erases_destroyed_ones(three, seconds):
    first, second, late = three.nodes
    gone = tenant(first, "gone")
    late.kill()
    three.settle()
    key = tenant(second, "acme")
    person(first, "acme/ana", "--role", "reader")
    ok(first, key, "POST", "databases/shop", {})
    request(second, "shop", "create table t (a); insert into t values (7)", key)
    first.run("tenant", "delete", "gone", "--with-data")
    time.sleep(seconds)
    late.start()
    three.settle()
    assert late.json("view", "rebuild")["equal"]
    assert not seconds or "installing a snapshot" in Path(f"{late.data}.log").read_text()
    wait_for(lambda: sorted(read(late, "keyring").split()) == sorted(read(first, "keyring").split()))
    late.wait_can_lose(1)
    second.kill()
    three.settle()
    verify(late, sign_in(late, "acme/ana"), "acme")
    assert request(late, "shop", "select a from t", key)["results"][0]["rows"] == [[7]]
    assert s3_code(s3(late, gone).list_buckets) == "InvalidAccessKeyId"


def test_rotation_locks_a_removed_node_out_and_keeps_data(three):
    first, second, leaving = three.nodes
    key, session = tenant(first, "acme"), person(first, "ana", "--role", "admin")
    first.s3().create_bucket(Bucket="box")
    first.s3().put_object(Bucket="box", Key="old", Body=b"old", **ENCRYPTED)
    first.wait_can_lose(1)
    assert "stead key rotate" in first.run("node", "remove", leaving.status()["node"]).stderr
    leaving.end()
    known = set(read(leaving, "keyring").split())

    rotated = ok(second, session, "POST", "access/rotate")
    assert len(set(read(first, "keyring").split()) - known) == 2
    assert call(first, session, "GET", "account").status == 403
    for node in (first, second):
        assert s3_code(node.s3().list_buckets) == "InvalidAccessKeyId"
        wait_for(lambda node=node: json.loads(read(node, "root.json"))["access_key"] == rotated["access_key"])
    s3(first, rotated).put_object(Bucket="box", Key="new", Body=b"new", **ENCRYPTED)
    second.stop()
    for node in (second.start(), three.add()):
        assert [node.s3().get_object(Bucket="box", Key=name)["Body"].read() for name in ("old", "new")] == [
            b"old",
            b"new",
        ]
        verify(node, key, "acme")
        sign_in(node, "ana")


def test_a_node_starts_with_the_current_root_credential_if_its_file_predates_a_rotation(cluster):
    node = cluster.found()
    old = read(node, "root.json")
    rotated = node.json("key", "rotate")
    node.stop()
    Path(node.data, "root.json").write_bytes(old)
    node.start()
    assert node.ready["access_key"] == json.loads(read(node, "root.json"))["access_key"] == rotated["access_key"]
    assert node.s3().list_buckets()["Buckets"] == []


def test_a_witness_votes_without_any_key(cluster):
    first, second = cluster.of(2).nodes
    key = tenant(first, "acme")
    witness = cluster.add("--witness")
    cluster.settle()
    piped(first, "value", "secret", "set", "name")
    rotated = first.json("key", "rotate")
    cluster.settle()
    stored = b"".join(file.read_bytes() for file in Path(witness.data).rglob("*") if file.is_file())
    secrets = [
        first.ready["secret_key"].encode(),
        rotated["secret_key"].encode(),
        read(first, "secret.key").strip(),
        *read(first, "keyring").split(),
    ]
    assert len(secrets) > 6 and not [secret for secret in secrets if secret in stored]
    assert "s3" not in witness.ready["endpoints"] and "witness" in witness.run("key", "create", "x", check=False).stderr

    first.kill()
    cluster.settle()
    verify(second, key, "acme")
    assert "no other member" in second.run("key", "rotate", check=False).stderr
    person(second, "ana")


def test_the_list_of_failed_sign_ins_reports_a_missing_member(three):
    leader = three.leader()
    assert leader.json("audit", "--failed")["unavailable_nodes"] == 0
    next(node for node in three.nodes if node is not leader).kill()
    assert "1 node did not respond" in leader.run("audit", "--failed").stderr

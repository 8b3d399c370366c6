"""Buckets in a real Ceph cluster: the procedure of docs/reference/storage.md, with kubo, and Ceph's failures."""

import os
import subprocess
import time

import pytest
from ceph import Ceph
from nodes import wait_for
from storage import (
    MIB,
    check,
    conformance,
    load,
    local_bytes,
    mixed,
    put,
    refused,
    s3_error,
    settle,
    store_info,
    verify,
    wait_check,
)


@pytest.fixture(scope="module")
def ceph(tmp_path_factory):
    with Ceph(tmp_path_factory.mktemp("ceph")) as cluster:
        yield cluster


def location(ceph, pool):
    return ["ceph", "--conf", ceph.conf, "--pool", pool]


def moved(node, ceph, pool):
    """Objects whose only copy is in a new pool. The bucket `here` stays local."""
    for bucket in ["box", "here"]:
        node.s3().create_bucket(Bucket=bucket)
    node.run("store", "add", "main", *location(ceph, ceph.pool(pool)))
    node.run("bucket", "set", "box", "--store", "main")
    objects = put(node, mixed())
    settle(node)
    assert local_bytes(node) < 4000
    return objects


def fetch_with_kubo(directory, address, cid):
    env = os.environ | {"IPFS_PATH": str(directory), "IPFS_TELEMETRY": "off"}

    def ipfs(*arguments):
        return subprocess.run(["ipfs", *arguments], env=env, check=True, capture_output=True, timeout=120).stdout

    # This profile listens on loopback, and has no bootstrap peers or discovery.
    ipfs("init", "--profile", "test,autoconf-off")
    with subprocess.Popen(["ipfs", "daemon", "--routing=none"], env=env) as daemon:
        try:
            wait_for((directory / "api").exists)
            ipfs("swarm", "connect", address)
            return ipfs("cat", cid)
        finally:
            daemon.kill()


def test_ceph_conforms(ceph):
    conformance(location(ceph, ceph.pool("conformance")))


def test_a_bucket_moves_to_ceph_under_load_and_kubo_fetches_it(cluster, ceph, tmp_path):
    cluster.settings = '[ipfs]\nbitswap = true\nbitswap_listen = ["/ip4/127.0.0.1/tcp/0"]\n'
    first, second, third = cluster.of(3).nodes
    first.s3().create_bucket(Bucket="box")
    objects = put(first, mixed(large=4))
    keyring = tmp_path / "ceph.client.stead.keyring"
    capabilities = ["mon", "allow r", "osd", f"allow rw pool={ceph.pool('stead')}"]
    keyring.write_bytes(ceph.run("ceph", "auth", "get-or-create", "client.stead", *capabilities))
    with load(cluster.nodes, objects):
        first.run("store", "add", "main", *location(ceph, "stead"), "--user", "stead", "--keyring", keyring)
        first.run("bucket", "set", "box", "--store", "main")
        first.run("store", "wait")
        for node in cluster.nodes:
            node.run("gc", "--grace", "1s")
    settle(first, *cluster.nodes)
    assert all(local_bytes(node) < MIB for node in cluster.nodes)
    assert store_info(third, "main")["bytes"] < 1.1 * sum(map(len, objects.values()))
    assert {namespace for namespace, _ in ceph.objects("stead")} == {"main"}

    second.run("ipfs", "publish", "box")
    # The command waits only briefly for the first root.
    root = wait_for(lambda: third.json("ipfs", "ls")["published"][0].get("cid"))
    assert fetch_with_kubo(tmp_path / "kubo", third.ready["endpoints"]["bitswap"], f"{root}/o5") == objects["o5"]
    verify(third, objects)
    third.run("scrub")
    second.run("backup", "create", tmp_path / "backup")
    second.run("backup", "verify", tmp_path / "backup")

    second.run("ipfs", "unpublish", "box")
    for key in objects:
        first.s3().delete_object(Bucket="box", Key=key)
    wait_for(lambda: third.run("gc", "--free-now") and not any("packs" in name for _, name in ceph.objects("stead")))


def test_a_killed_osd_loses_nothing_and_appears_in_the_health(cluster, ceph):
    node = cluster.found()
    objects = moved(node, ceph, "osd")
    try:
        with load([node], objects):
            ceph.kill("osd.1")
            wait_check(node, "store-main", "1 osds down")
        verify(node, objects)
    finally:
        ceph.start("osd.1")
    wait_for(lambda: "osds down" not in check(node, "store-main"), 120)


def test_a_full_pool_refuses_writes_and_serves_reads(cluster, ceph):
    node = cluster.found()
    objects, s3 = moved(node, ceph, "full"), node.s3()
    ceph.ceph("osd", "pool", "set-quota", "full", "max_bytes", MIB)
    wait_check(node, "store-main", "full")
    status, message = s3_error(s3.put_object, Bucket="box", Key="refused", Body=os.urandom(MIB))
    assert status == 503 and "store main" in message and "full" in message
    verify(node, objects)
    assert "refuses writes" in check(node, "store-main")
    ceph.ceph("osd", "pool", "set-quota", "full", "max_bytes", 0)
    wait_for(lambda: "refuses writes" not in check(node, "store-main"), 120)
    verify(node, objects | put(node, mixed("later")))


def test_a_pool_that_is_deleted_during_a_move_costs_no_data(cluster, ceph):
    node = cluster.found()
    node.s3().create_bucket(Bucket="box")
    objects = put(node, mixed())
    node.run("store", "add", "main", *location(ceph, ceph.pool("doomed")))
    node.run("bucket", "set", "box", "--store", "main")
    node.run("store", "wait")
    ceph.delete_pool("doomed")
    assert "store main" in refused(node, "gc", "--grace", "0s")
    wait_check(node, "store-main", "doomed")
    ceph.pool("doomed")
    wait_check(node, "store-main", "deleted or emptied")
    assert s3_error(node.s3().put_object, Bucket="box", Key="new", Body=os.urandom(MIB))[0] == 503
    node.run("store", "remove", "main", "--force")
    verify(node, objects | put(node, mixed("later")))
    node.run("scrub")


def test_a_wrong_keyring_pool_or_configuration_is_refused(cluster, ceph, tmp_path):
    node, keyring = cluster.found(), tmp_path / "keyring"
    ceph.run("ceph-authtool", "--create-keyring", keyring, "--gen-key", "-n", "client.admin")
    for words, cause in [
        ([*location(ceph, "any"), "--keyring", keyring], "keyring"),
        ([*location(ceph, "any"), "--keyring", tmp_path / "absent"], "absent"),
        (location(ceph, "absent"), "pool"),
        (["ceph", "--conf", tmp_path / "absent.conf", "--pool", "any"], "absent.conf"),
    ]:
        assert cause in refused(node, "store", "add", "main", *words).split("any:")[-1], words
    assert node.json("store", "list")["stores"] == []
    with open(f"/proc/{cluster.add().process.pid}/maps") as maps:
        assert "librados" not in maps.read()


@pytest.mark.full
def test_other_buckets_work_while_ceph_hangs(cluster, ceph):
    node = cluster.found()
    objects, s3 = moved(node, ceph, "hung"), node.s3(timeout=120)
    ceph.hang()
    try:
        status, message = s3_error(s3.get_object, Bucket="box", Key="o5")
        assert status == 503 and "store main" in message
        wait_check(node, "store-main", "offline")
        # Requests now fail without waiting for Ceph's timeout.
        started = time.monotonic()
        for _ in range(10):
            assert s3_error(s3.put_object, Bucket="box", Key="new", Body=os.urandom(100_000))[0] == 503
        assert time.monotonic() - started < 100
        verify(node, put(node, mixed(), "here"), "here")
        assert node.stop() == 0
        verify(node.start(), put(node, mixed("restarted"), "here"), "here")
    finally:
        ceph.hang(False)
    wait_for(lambda: check(node, "store-main").startswith(("ok", "warn")), 180)
    verify(node, objects | put(node, mixed("later")))

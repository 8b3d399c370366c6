"""External stores in a directory, MinIO and WebDAV: conformance, migration, transitions, GC and faults."""

import http.client
import os
import shutil
import subprocess
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from nodes import start_all, wait_for
from storage import (
    MIB,
    SECRET,
    check,
    conformance,
    files,
    flip,
    load,
    local_bytes,
    location,  # noqa: F401
    mixed,
    put,
    refused,
    s3_error,
    settle,
    store_info,
    verify,
    wait_check,
)
from test_backup import empty_node, restored


@pytest.fixture
def nas(tmp_path):
    (tmp_path / "nas").mkdir()
    return tmp_path / "nas"


def prepare(node, nas):
    node.s3().create_bucket(Bucket="box")
    node.run("store", "add", "nas", "dir", "--path", nas)
    return node


@pytest.fixture
def node(cluster, nas):
    return prepare(cluster.found(), nas)


def moved(node):
    """Objects whose only copy is in the store."""
    node.run("bucket", "set", "box", "--store", "nas")
    objects = put(node, mixed())
    settle(node)
    assert local_bytes(node) < 4000
    return objects


def packs(nas):
    return files(nas, "*/packs/**/*")


def test_a_backend_conforms_and_holds_an_encrypted_bucket(cluster, location, tmp_path):  # noqa: F811
    conformance(location)
    node, marker = cluster.found(), b"plain text marker "
    node.s3().create_bucket(Bucket="box")
    objects = put(node, mixed() | {"text": marker * 10_000})
    node.run("store", "add", "cold", *location)
    node.run("bucket", "set", "box", "--store", "cold")
    objects |= put(node, mixed("new") | {f"small{number}": os.urandom(500) for number in range(50)})
    settle(node)
    info = store_info(node, "cold")
    assert local_bytes(node) < 4000 and info["bytes"] == pytest.approx(sum(map(len, objects.values())), abs=10)
    assert info["packs"] < 25 < info["blocks"]
    verify(node, objects)
    node.run("scrub")
    assert not any(marker in path.read_bytes() for path in files(tmp_path / "storage"))
    assert not any(SECRET.encode() in path.read_bytes() for path in [*files(node.data), Path(f"{node.data}.log")])

    node.run("bucket", "set", "box", "--store", "local")
    assert "still holds" in refused(node, "store", "remove", "cold")
    settle(node)
    node.run("store", "remove", "cold")
    shutil.rmtree(tmp_path / "storage/files")
    verify(node, objects)


def test_a_bucket_moves_there_and_back_under_load_and_constant_gc(three, nas):
    first = prepare(three.nodes[0], nas)
    objects = put(first, mixed())
    with load(three.nodes, objects):
        for store in ["nas", "local", "nas"]:
            first.run("bucket", "set", "box", "--store", store)
            for member in three.nodes:
                member.run("gc", "--grace", "1s")
            first.run("store", "wait")
    settle(first, *three.nodes)
    for member in three.nodes:
        assert local_bytes(member) < MIB
        verify(member, objects)
        member.run("scrub")
    # The store has one copy, and any node can be lost.
    assert sum(path.stat().st_size for path in packs(nas)) < 1.3 * sum(map(len, objects.values()))
    three.leader().kill()
    survivor = three.running()[0]
    wait_for(lambda: survivor.run("store", "wait", check=False).returncode == 0)
    verify(survivor, objects | put(survivor, mixed("later")))


@pytest.mark.essential
def test_an_upload_that_outlasts_a_move_back_is_recalled(node, nas):
    objects = moved(node) | {"late": os.urandom(12 * MIB)}
    url = urlsplit(node.s3().generate_presigned_url("put_object", {"Bucket": "box", "Key": "late"}))

    def body():
        before = len(packs(nas))
        yield objects["late"][:-1]
        wait_for(lambda: len(packs(nas)) > before)
        node.run("bucket", "set", "box", "--store", "local")
        node.run("store", "wait")
        yield objects["late"][-1:]

    connection = http.client.HTTPConnection(url.netloc)
    connection.request("PUT", f"{url.path}?{url.query}", body(), {"Content-Length": 12 * MIB})
    assert connection.getresponse().status == 200
    settle(node)
    shutil.rmtree(nas)
    verify(node, objects)


@pytest.mark.essential
def test_a_migration_resumes_after_all_nodes_are_killed(three, nas):
    first = prepare(three.nodes[0], nas)
    objects = put(first, mixed(large=8))
    first.run("config", "set", "stores.mib_per_second", "3")
    first.run("bucket", "set", "box", "--store", "nas")
    wait_for(lambda: store_info(first, "nas")["packs"] > 0)
    for member in three.nodes:
        member.kill()
    # What an upload leaves when it is cut off.
    orphan = packs(nas)[0].with_name("0" * 32)
    orphan.write_bytes(b"half a pack")
    start_all(three.nodes)
    three.leader()
    assert first.json("store", "list")["migration"]["running"]
    first.run("gc", "--grace", "0s")
    verify(first, objects)
    first.run("config", "set", "stores.mib_per_second", "200")
    settle(first, *three.nodes)
    assert not orphan.exists() and len(packs(nas)) == store_info(first, "nas")["packs"]
    verify(three.nodes[1], objects)
    assert all(local_bytes(member) < 4000 for member in three.nodes)


def test_history_multipart_copies_and_offline_reads_work(node):
    objects, s3 = moved(node), node.s3()
    position = node.head()[0][1]
    target = {"Bucket": "box", "Key": "parts"}
    target["UploadId"] = s3.create_multipart_upload(**target, ServerSideEncryption="AES256")["UploadId"]
    bodies = [os.urandom(5 * MIB), os.urandom(10)]
    parts = [
        {"PartNumber": number, "ETag": s3.upload_part(**target, PartNumber=number, Body=body)["ETag"]}
        for number, body in enumerate(bodies, 1)
    ]
    settle(node)
    s3.complete_multipart_upload(**target, MultipartUpload={"Parts": parts})
    s3.create_bucket(Bucket="here")
    s3.copy_object(Bucket="here", Key="copy", CopySource="box/o5")
    old = objects["o6"]
    objects |= put(node, {"o6": b"overwritten"}) | {"parts": b"".join(bodies)}
    settle(node)
    verify(node, objects)
    verify(node, {"copy": objects["o5"]}, "here")
    assert 5 * MIB < local_bytes(node) < 6 * MIB
    ranged = s3.get_object(Bucket="box", Key="o5", Range=f"bytes={MIB - 5}-{MIB + 4}")
    assert ranged["Body"].read() == objects["o5"][MIB - 5 : MIB + 5]
    node.stop()
    assert node.output("cat", "box/o6", "--at", str(position)) == old


@pytest.mark.essential
def test_gc_deletes_nothing_while_a_members_pins_are_unknown(cluster, node, nas):
    for key in moved(node):
        node.s3().delete_object(Bucket="box", Key=key)
    other, before = cluster.of(2).nodes[1], set(packs(nas))
    other.kill()
    assert "are unknown" in refused(node, "gc", "--retention", "0s", "--grace", "0s")
    assert before <= set(packs(nas))
    other.start()
    cluster.settle()
    node.run("gc", "--retention", "0s", "--grace", "0s")
    assert before - set(packs(nas))


def test_gc_frees_deleted_objects_and_rewrites_sparse_packs(node, nas):
    objects = moved(node) | put(node, {f"small{number}": os.urandom(20_000) for number in range(40)})
    settle(node)
    kept = {key: objects.pop(key) for key in ["o5", "small0", "small39"]}
    for key in objects:
        node.s3().delete_object(Bucket="box", Key=key)
    before = store_info(node, "nas")["bytes"]
    node.run("gc", "--grace", "0s")
    node.run("gc", "--free-now", "--dry-run")
    assert store_info(node, "nas")["bytes"] == before, "history is retained"
    node.run("gc", "--free-now")
    assert sum(path.stat().st_size for path in packs(nas)) < sum(map(len, kept.values())) + 10_000
    verify(node, kept)
    node.run("scrub")


def test_wrong_bytes_are_never_served_and_an_upload_replaces_them(node, nas):
    objects, s3 = moved(node), node.s3()
    for path in packs(nas):
        flip(path)
    status, message = s3_error(s3.get_object, Bucket="box", Key="o3")
    assert status == 500, message
    assert "wrong bytes" in check(node, "store-nas")
    assert "o5" in refused(node, "scrub")
    assert "damaged block" in check(node, "store-nas")
    put(node, objects)
    settle(node)
    node.run("scrub")
    verify(node, objects)
    assert check(node, "store-nas").startswith("ok")


@pytest.mark.essential
@pytest.mark.parametrize("damage", [Path.unlink, lambda path: os.truncate(path, path.stat().st_size - 1)])
def test_gc_keeps_the_local_copy_of_a_lost_pack_and_scrub_repairs_it(node, nas, damage):
    objects = put(node, mixed())
    node.run("bucket", "set", "box", "--store", "nas")
    node.run("store", "wait")
    for path in packs(nas):
        damage(path)
    node.run("gc", "--grace", "0s")
    verify(node, objects)
    node.run("scrub", check=False)
    settle(node)
    node.run("scrub")
    assert local_bytes(node) < 4000
    verify(node, objects)


def test_a_full_store_does_not_hold_up_another_and_its_move_resumes(node, tmp_path):
    small = tmp_path / "small"
    small.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=7m", "tmpfs", small], check=True)
    try:
        node.s3().create_bucket(Bucket="aaa")
        stuck, objects = put(node, mixed(), "aaa"), put(node, mixed())
        node.run("store", "add", "small", "dir", "--path", small)
        node.run("bucket", "set", "aaa", "--store", "small")
        node.run("bucket", "set", "box", "--store", "nas")
        wait_for(lambda: store_info(node, "nas")["bytes"] > 11 * MIB)
        wait_check(node, "migration", "store small")
        node.run("gc", "--grace", "0s")
        verify(node, stuck, "aaa")
        subprocess.run(["mount", "-o", "remount,size=100m", small], check=True)
        settle(node)
        assert local_bytes(node) < 4000
        verify(node, stuck, "aaa")
        verify(node, objects)
    finally:
        subprocess.run(["umount", "--lazy", small], check=True)


@pytest.mark.essential
def test_gc_notices_lost_packs_and_keeps_recent_unknown_ones(node, nas):
    moved(node)
    known = packs(nas)[0]
    unknown = known.rename(known.with_name(known.name[:16] + "0" * 16))
    node.run("gc")
    assert unknown.exists() and "lost a block" in check(node, "store-nas")
    assert "lacks 1 pack" in refused(node, "store", "set", "nas", "dir", "--path", nas)


def test_an_unmounted_directory_is_an_outage_and_can_move(node, nas, tmp_path):
    objects, s3 = moved(node), node.s3()
    s3.create_bucket(Bucket="here")
    nas.rename(tmp_path / "elsewhere")
    nas.mkdir()
    status, message = s3_error(s3.get_object, Bucket="box", Key="o5")
    assert status == 503 and "store nas" in message
    assert s3_error(s3.put_object, Bucket="box", Key="new", Body=os.urandom(MIB))[0] == 503
    verify(node, put(node, mixed(), "here"), "here")
    wait_check(node, "store-nas", "offline")
    assert "store nas" in refused(node, "scrub") and "store nas" in refused(node, "gc")
    assert not list(nas.iterdir())
    assert "cannot use" in refused(node, "store", "set", "nas", "dir", "--path", tmp_path)
    node.run("store", "set", "nas", "dir", "--path", tmp_path / "elsewhere")
    verify(node, objects | put(node, mixed("new")))
    node.run("scrub")


def test_gc_reports_an_emptied_store_before_the_monitor_does(node, nas, tmp_path):
    objects = moved(node)
    (content,) = nas.iterdir()
    content.rename(tmp_path / "elsewhere")
    content.mkdir()
    assert "store nas" in refused(node, "gc", "--grace", "0s")
    assert not list(content.iterdir())
    (tmp_path / "elsewhere").rename(content)
    wait_for(lambda: node.run("gc", check=False).returncode == 0)
    verify(node, objects)


def test_a_lifecycle_rule_moves_old_objects_and_a_drain_recalls_them(cluster, nas):
    cluster.settings = "[s3]\nlifecycle_day_seconds = 1\n"
    node = prepare(cluster.found(), nas)
    s3, objects = node.s3(), put(node, {"old/large": os.urandom(2 * MIB), "old/small": b"x", "new": os.urandom(MIB)})

    def configure(storage_class):
        rule = {"Status": "Enabled", "Filter": {"Prefix": "old/"}}
        rule["Transitions"] = [{"Days": 1, "StorageClass": storage_class}]
        s3.put_bucket_lifecycle_configuration(Bucket="box", LifecycleConfiguration={"Rules": [rule]})

    def classes():
        return {entry["Key"]: entry["StorageClass"] for entry in s3.list_objects_v2(Bucket="box")["Contents"]}

    assert s3_error(configure, storage_class="GLACIER")[0] == 400
    configure("NAS")
    wait_for(lambda: classes() == {"old/large": "NAS", "old/small": "STANDARD", "new": "STANDARD"})
    assert s3.head_object(Bucket="box", Key="old/large")["StorageClass"] == "NAS"
    settle(node)
    assert local_bytes(node) < 1.1 * MIB and store_info(node, "nas")["bytes"] == 2 * MIB
    verify(node, objects)
    node.run("store", "drain", "nas")
    settle(node)
    node.run("store", "remove", "nas")
    assert not packs(nas) and set(classes().values()) == {"STANDARD"}
    verify(node, objects)


def test_a_backup_includes_external_data_and_its_restore_leaves_the_store_alone(cluster, node, nas, tmp_path):
    objects = moved(node)
    node.run("backup", "create", tmp_path / "backup")
    objects_later = put(node, mixed("later"))
    copy = restored(cluster, tmp_path / "backup")
    assert copy.json("store", "list")["stores"] == []
    copy.run("gc", "--free-now")
    verify(copy, objects)
    verify(node, objects | objects_later)


@pytest.mark.essential
def test_an_old_copy_of_the_data_directory_does_not_collect_the_store(cluster, node, nas):
    objects = moved(node)
    node.stop()
    old = empty_node(cluster)
    shutil.copytree(node.data, old.data)
    objects |= put(node.start(), mixed("later"))
    settle(node)
    node.stop()
    before = packs(nas)
    old.run("disk", "claim")
    old.start()
    assert "another copy" in refused(old, "gc", "--free-now")
    assert packs(nas) == before
    old.stop()
    verify(node.start(), objects)
    wait_check(node, "store-nas", "another copy")
    node.run("store", "claim", "nas")
    node.run("gc")
    node.run("scrub")


def test_a_store_or_target_can_be_named_after_its_type(node, nas):
    for noun in [["store"], ["backup", "target"]]:
        for verb in ["add", "set"]:
            node.run(*noun, verb, "dir", "dir", "--path", nas)
        node.run(*noun, "remove", "dir")


def test_bad_commands_change_nothing(node, nas, tmp_path, monkeypatch):
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "id")
    monkeypatch.delenv("AWS_SECRET_ACCESS_KEY", raising=False)
    node.run("bucket", "set", "box", "--store", "nas")
    before = node.json("store", "list")["stores"]
    for command, cause in [
        (["store", "add", "nas", "dir", "--path", nas], "already exists"),
        (["store", "add", "local", "dir", "--path", nas], "own disks"),
        (["store", "add", "../x", "dir", "--path", nas], "invalid name"),
        (["store", "add", "new", "dir", "--path", tmp_path / "absent"], "absent"),
        (["store", "add", "new", "dir", "--path", f"{node.data}/state"], "inside the data directory"),
        (["store", "add", "new", "s3", "--url", "http://127.0.0.1:1/b"], "AWS_SECRET_ACCESS_KEY"),
        (["store", "add", "new", "webdav", "--url", "http://me:hidden@127.0.0.1:1/"], "without credentials"),
        (["store", "remove", "nas"], "bucket box"),
        (["store", "drain", "nas"], "bucket box"),
        (["bucket", "set", "box", "--store", "absent"], "no store"),
        (["bucket", "set", "absent", "--store", "nas"], "absent"),
    ]:
        output = refused(node, *command)
        assert cause in output and "hidden" not in output, command
    assert [(store["name"], store["buckets"]) for store in before] == [("nas", ["box"])]
    assert node.json("store", "list")["stores"][0]["buckets"] == ["box"] and len(list(nas.iterdir())) == 1

"""Backups: created under load, verified, damaged, pruned and restored as a new cluster."""

import json
import os
import shutil
import subprocess
import threading
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.exceptions import ClientError
from nodes import wait_for
from pools import Disks
from test_disks import MIB, check_all, name_disks, put_all, some


@pytest.fixture
def backup(tmp_path):
    return tmp_path / "backup"


@pytest.fixture
def disks(cluster):
    with Disks(cluster.directory) as disks:
        yield disks
        cluster.end()


@pytest.fixture
def node(cluster):
    node = cluster.found()
    node.s3().create_bucket(Bucket="box")
    return node


def empty_node(cluster):
    cluster.settings = ""
    cluster.nodes.append(cluster.new())
    return cluster.nodes[-1]


def restored(cluster, backup, *options):
    node = empty_node(cluster)
    node.run("backup", "restore", backup, *options)
    return node.start()


def refused(node, *command):
    done = node.run(*command, check=False)
    assert done.returncode == 1, (done.stdout, done.stderr)
    return done.stdout + done.stderr


def keys(node):
    pages = node.s3().get_paginator("list_objects_v2").paginate(Bucket="box")
    return {item["Key"] for page in pages for item in page.get("Contents", [])}


def corrupt(directory, content):
    (pack,) = [pack for pack in Path(directory).glob("*.pack") if content[:64] in pack.read_bytes()]
    with pack.open("r+b") as file:
        file.seek(pack.read_bytes().index(content[:64]))
        file.write(bytes([content[0] ^ 1]))


def log_of(node):
    return b"".join(path.read_bytes() for path in sorted(Path(node.data, "log/main").glob("*.jsonl")))


def test_an_erasure_coded_cluster_under_load_restores_onto_one_node(three, backup):
    first, second, third = three.nodes
    first.s3().create_bucket(Bucket="box")
    first.run("bucket", "set", "box", "--erasure", "2+1")
    objects = some(8) | {"empty": b"", "small": b"x", "zeros": bytes(5 * MIB)}
    put_all(first, objects)
    live, stop = {}, threading.Event()

    def write(s3):
        # The load drops after 24 objects. Otherwise a slow backup would leave more data for the next one to copy.
        while not stop.wait(0 if len(live) < 24 else 0.2):
            sizes = [100, 200_000, 2 * MIB + 1] if len(live) < 24 else [100]
            key, body = f"live{len(live)}", os.urandom(sizes[len(live) % len(sizes)])
            s3.put_object(Bucket="box", Key=key, Body=body)
            live[key] = body

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(write, third.s3())
        try:
            wait_for(lambda: len(live) > 5 or writer.done())
            acknowledged = len(live)
            created = second.json("backup", "create", backup)
            wait_for(lambda: len(live) > acknowledged + 2 or writer.done())
        finally:
            stop.set()
        writer.result()
    assert second.json("backup", "verify", backup)["ok"]

    copy = restored(three, backup)
    saved = keys(copy) - objects.keys()
    assert len(saved) >= acknowledged and saved == set(list(live)[: len(saved)])
    check_all(copy, objects | {key: live[key] for key in saved})
    position = created["position"]
    assert log_of(copy).splitlines()[:position] == log_of(second).splitlines()[:position]
    copy.run("scrub")
    copy.run("log", "verify")

    put_all(copy, some(1, "restored"))
    assert len(copy.status()["nodes"]) == 1
    assert copy.status()["node"] not in json.dumps(first.status())
    assert keys(first) == objects.keys() | live.keys()

    # With a node offline, its shards are reconstructed.
    first.wait_can_lose(1)
    third.kill()
    wait_for(lambda: first.run("ls", "box", check=False).returncode == 0)
    shutil.rmtree(backup)
    assert first.json("backup", "create", backup, "--new")["complete"]
    check_all(restored(three, backup), objects | live)


def test_history_keys_locks_and_uploads_survive_and_the_new_cluster_can_grow(cluster, node, backup):
    s3 = node.s3()
    put_all(node, {"note": b"old"})
    past = len(log_of(node).splitlines())
    put_all(node, {"note": b"new"})
    secret = os.urandom(2 * MIB)
    s3.put_object(Bucket="box", Key="secret", Body=secret, ServerSideEncryption="AES256")
    s3.create_bucket(Bucket="worm", ObjectLockEnabledForBucket=True)
    version = s3.put_object(Bucket="worm", Key="k", Body=b"held", ObjectLockLegalHoldStatus="ON")["VersionId"]
    upload = {"Bucket": "box", "Key": "open"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    etag = s3.upload_part(**upload, PartNumber=1, Body=b"part")["ETag"]
    s3.create_bucket(Bucket="site")
    s3.put_object(Bucket="site", Key="page", Body=b"public")
    published = node.json("ipfs", "publish", "site")["cid"]
    reader = node.json("key", "create", "reader", "--read-only")
    node.run("backup", "create", backup)
    node.kill()
    cluster.nodes.clear()

    copy = restored(cluster, backup)
    assert copy.ready["secret_key"] == node.ready["secret_key"]
    assert copy.run("cat", "box/note", "--at", str(past)).stdout == "old"
    as_reader = copy.s3(access_key=reader["access_key"], secret_key=reader["secret_key"])
    assert as_reader.get_object(Bucket="box", Key="secret")["Body"].read() == secret
    with pytest.raises(ClientError, match="AccessDenied"):
        copy.s3().delete_object(Bucket="worm", Key="k", VersionId=version)
    copy.s3().complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})

    cluster.of(3)
    for member in cluster.nodes:
        check_all(member, {"note": b"new", "secret": secret, "open": b"part"})
    with urllib.request.urlopen(f"{copy.ready['endpoints']['ipfs']}/ipfs/{published}/page") as page:
        assert page.read() == b"public"
    assert copy.json("backup", "create", backup)["snapshot"] == 2


def test_snapshots_are_incremental_and_can_be_chosen_and_pruned(cluster, node, backup):
    old, new = some(3), some(1, "new")
    put_all(node, old)
    node.run("backup", "create", backup)
    assert node.json("backup", "create", backup)["copied"]["bytes"] == 0
    node.run("rm", *(f"box/{key}" for key in old))
    put_all(node, new)
    wait_for(lambda: node.json("gc", "--retention", "0s", "--grace", "0s")["reachable"] == 5)
    assert node.json("backup", "create", backup)["copied"]["blocks"] == 5
    earlier = restored(cluster, backup, "--snapshot", "1")
    check_all(earlier, old)
    assert "another cluster" in refused(earlier, "backup", "create", backup)

    pruned = node.json("backup", "prune", backup, "--keep", "1")
    assert pruned["removed"] == [1, 2] and pruned["freed_bytes"] > 11 * MIB
    assert [entry["snapshot"] for entry in node.json("backup", "list", backup)] == [3]
    shutil.rmtree(backup / "index")
    check_all(restored(cluster, backup), new)


def test_damage_is_named_blocks_a_restore_and_is_repaired(cluster, node, backup):
    objects = some(2)
    put_all(node, objects)
    node.run("backup", "create", backup)
    corrupt(backup / "packs", objects["o1"])
    report = refused(node, "backup", "verify", backup)
    assert "box/o1" in report and "box/o0" not in report
    copy = empty_node(cluster)
    assert "box/o1" in refused(copy, "backup", "restore", backup)
    assert "STEAD-0018" in refused(copy, "up", "--listen", "127.0.0.1:0")

    assert node.json("backup", "create", backup)["copied"]["blocks"] == 1
    node.run("backup", "verify", backup)
    copy.run("backup", "restore", backup)
    check_all(copy.start(), objects)
    for pack in (backup / "packs").glob("*.pack"):
        pack.unlink()
    assert "STEAD-0017" in refused(node, "backup", "verify", backup)


def test_a_damaged_cluster_saves_the_rest_and_fails(cluster, node, backup):
    objects = some(2)
    put_all(node, objects)
    corrupt(f"{node.data}/blocks", objects.pop("o1"))
    assert "box/o1" in refused(node, "backup", "create", backup)
    checks = json.loads(node.run("doctor", "--json", check=False).stdout)["checks"]
    assert [check["verdict"] for check in checks if check["name"] == "backup"] == ["warn"]
    assert "--allow-incomplete" in refused(empty_node(cluster), "backup", "restore", backup)
    check_all(restored(cluster, backup, "--allow-incomplete"), objects)


def test_a_restore_keeps_retention_but_not_the_original_disks(cluster, disks, backup):
    node, disk = empty_node(cluster), disks.new("disk")
    name_disks(node, disk)
    with open(f"{node.data}/stead.toml", "a") as settings:
        settings.write("[gc]\nretention_days = 3650\n")
    node.start().s3().create_bucket(Bucket="box")
    objects = some(4)
    put_all(node, objects)
    node.run("backup", "create", backup)
    node.stop()

    def files():
        return {path: path.read_bytes() for path in disk.rglob("*") if path.is_file()}

    before = files()

    copy = empty_node(cluster)
    name_disks(copy, disk)
    assert "another node" in refused(copy, "backup", "restore", backup)
    name_disks(copy, disks.new("new-disk"))
    copy.run("backup", "restore", backup)
    check_all(copy.start(), objects)
    assert "retention_days = 3650" in Path(copy.data, "stead.toml").read_text()
    assert len(restored(cluster, backup).json("disk", "list")) == 1
    assert before == files()


def test_a_full_backup_disk_keeps_earlier_snapshots(cluster, node, backup):
    backup.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=50m", "backup", backup], check=True)
    try:
        objects = some(1)
        put_all(node, objects)
        node.run("backup", "create", backup)
        put_all(node, some(10, "more"))
        assert "STEAD-0050" in refused(node, "backup", "create", backup)
        assert "backup" in json.dumps(node.status()["warnings"])
        subprocess.run(["mount", "-o", "remount,ro", backup], check=True)
        node.run("backup", "verify", backup)
        check_all(restored(cluster, backup), objects)
        subprocess.run(["mount", "-o", "remount,rw,size=100m", backup], check=True)
        assert node.json("backup", "create", backup)["copied"]["bytes"] < 20 * MIB
    finally:
        subprocess.run(["umount", backup], check=True)


def test_wrong_key_files_fail_doctor_and_the_backup(node, backup):
    for name in ("node.key", "root.json", "secret.key"):
        path = Path(node.data, name)
        original = path.read_text()
        path.write_text("ab" * 32)
        assert name in refused(node, "doctor")
        path.write_text(original)
    node.stop()
    path.write_text("ab" * 32)
    assert "secret.key" in refused(node.start(), "backup", "create", backup)


def test_wrong_directories_and_remote_callers_are_refused(node, backup, tmp_path):
    assert "not a Stead backup" in refused(node, "backup", "verify", backup)
    node.run("backup", "create", backup)
    assert backup.stat().st_mode & 0o077 == 0
    assert "not empty" in refused(node, "backup", "create", tmp_path)
    assert "inside" in refused(node, "backup", "create", f"{node.data}/backup")
    assert "already holds a node" in refused(node, "backup", "restore", backup)

    request = AWSRequest("GET", f"{node.ready['endpoints']['api']}/api/v1/backup/state")
    root = Credentials(node.ready["access_key"], node.ready["secret_key"])
    S3SigV4Auth(root, "stead", "stead").add_auth(request)
    with pytest.raises(urllib.error.HTTPError, match="403") as denied:
        urllib.request.urlopen(urllib.request.Request(request.url, headers=dict(request.headers)))
    assert b"socket" in denied.value.read()

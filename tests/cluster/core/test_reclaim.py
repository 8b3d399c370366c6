"""Reclaiming space on disks that are really full. Each disk is a small tmpfs."""

import concurrent.futures
import datetime
import http.client
import json
import pathlib
import random
import shutil
import subprocess
import time
import urllib.parse

import pytest
from botocore.exceptions import BotoCoreError, ClientError
from nodes import PATIENCE, wait_for
from test_full import MIB, fill

SIZE = 2 * MIB


@pytest.fixture
def disk(cluster):
    """Mounts a disk. Node N keeps its data on the disk named N."""
    mounted = []

    def mount(name, mib=200):
        path = cluster.directory / str(name)
        path.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={mib}m,mode=700", "tmpfs", path], check=True)
        mounted.append(path)
        return path

    yield mount
    cluster.end()
    for path in mounted:
        subprocess.run(["umount", "--lazy", path], check=True)


def body(key):
    return random.Random(key).randbytes(SIZE)


def free(path):
    return shutil.disk_usage(path).free


def store(node, count=1000):
    """Stores `count` objects, or as many as fit. Returns their keys."""
    s3, keys = node.s3(), []
    s3.create_bucket(Bucket="box")
    for key in map(str, range(count)):
        try:
            s3.put_object(Bucket="box", Key=key, Body=body(key))
        except (ClientError, BotoCoreError):
            assert free(node.data) < 30 * MIB
            break
        keys.append(key)
    return keys


def delete_every(step, node, keys):
    """Returns the remaining keys and the bytes deleted."""
    deleted = keys[::step]
    reply = node.s3().delete_objects(Bucket="box", Delete={"Objects": [{"Key": key} for key in deleted]})
    assert "Errors" not in reply
    return [key for key in keys if key not in deleted], len(deleted) * SIZE


def leave_free(path, mib):
    """Fills a disk as another program would."""
    pathlib.Path(path, "other").write_bytes(bytes(free(path) - mib * MIB))


def assert_intact(node, keys):
    s3 = node.s3()
    assert [key for key in keys if s3.get_object(Bucket="box", Key=key)["Body"].read() != body(key)] == []
    node.run("scrub")


def test_deletes_and_gc_work_inside_the_reserve(cluster, disk):
    path = disk(1)
    node = cluster.found()
    keys = store(node)
    leave_free(path, 16)
    with pytest.raises(ClientError, match="stead gc --bucket"):
        node.s3().put_object(Bucket="box", Key="new", Body=b"x")
    kept, deleted = delete_every(4, node, keys)
    assert "stead gc --free-now" in node.run("gc").stdout
    [estimate] = node.json("gc", "--free-now", "--dry-run")["nodes"]
    assert estimate["result"]["freed_bytes"] == pytest.approx(deleted, abs=2 * SIZE)
    assert node.status()["history_bytes"] == deleted

    before = free(path)
    node.run("gc", "--free-now")
    assert free(path) - before > deleted - SIZE
    wait_for(lambda: node.status()["history_bytes"] == 0)
    node.s3().put_object(Bucket="box", Key="new", Body=body("new"))
    assert_intact(node, [*kept, "new"])


def test_gc_works_with_no_free_byte_on_any_disk(cluster, disk):
    paths = [disk(1), disk("a", 100), disk("b", 100)]
    (paths[0] / "stead.toml").write_text(f'[storage]\nblocks = ["{paths[1]}", "{paths[2]}"]\n')
    node = cluster.found()
    kept, deleted = delete_every(2, node, store(node, 70))
    for path in paths[1:]:
        leave_free(path, 0)
    fill(node)
    [report] = node.json("gc", "--free-now")["nodes"]
    assert report["result"]["freed_bytes"] >= deleted
    assert all(free(path) > 4 * MIB for path in paths)
    assert_intact(node, kept)


@pytest.mark.essential
def test_kills_during_compaction_lose_nothing(cluster, disk):
    path = disk(1)
    node = cluster.found()
    kept, deleted = delete_every(3, node, store(node))
    before = node.status()["blocks"]["disk_bytes"]
    pack = max(path.glob("blocks/*.pack"), key=lambda file: file.stat().st_size)
    for delay in (0, 0.002, 0.005):
        if not pack.exists():
            break
        with pack.open("rb") as file, concurrent.futures.ThreadPoolExecutor() as pool:
            size = file.seek(0, 2)
            gc = pool.submit(node.run, "gc", "--free-now", check=False)
            while file.seek(0, 2) == size and not gc.done():
                time.sleep(0.001)
            time.sleep(delay)
            node.kill()
            assert delay or file.seek(0, 2) < size, "compaction never started"
        node.start()
        assert_intact(node, kept)
    node.run("gc", "--free-now")
    assert before - node.status()["blocks"]["disk_bytes"] > deleted - SIZE
    node.stop()
    shutil.rmtree(path / "state")
    assert_intact(node.start(), kept)


def test_one_command_frees_every_full_member_and_reports_offline_ones(cluster, disk):
    paths = [disk(number) for number in (1, 2, 3)]
    first, second, third = cluster.of(3).nodes
    keys = store(first, 24)
    wait_for(lambda: len({node.blocks() for node in cluster.nodes}) == 1)
    for path in paths:
        leave_free(path, 17)
    kept, deleted = delete_every(2, second, keys)
    # A peer that replies too slowly counts as uploading, which defers the work.
    wait_for(lambda: second.run("gc", "--free-now") and all(free(path) > deleted + 12 * MIB for path in paths))
    third.s3().put_object(Bucket="box", Key="new", Body=body("new"))
    assert_intact(first, [*kept, "new"])

    offline = third.status()["node"]
    third.stop()
    done = first.run("gc", "--free-now", "--json", check=False)
    errors = {node["id"]: node.get("error") for node in json.loads(done.stdout)["nodes"]}
    assert (done.returncode, errors[offline]) == (1, "the node is offline")


@pytest.mark.essential
def test_free_now_keeps_locked_versions_and_running_uploads(three):
    first, second, _ = three.nodes
    s3 = first.s3()
    s3.create_bucket(Bucket="box", ObjectLockEnabledForBucket=True)
    until = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=1)
    lock = {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": until}
    version = s3.put_object(Bucket="box", Key="locked", Body=body("locked"), **lock)["VersionId"]
    s3.delete_object(Bucket="box", Key="locked")
    upload = {"Bucket": "box", "Key": "parts"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    etag = s3.upload_part(**upload, PartNumber=1, Body=body("parts"))["ETag"]
    second.run("gc", "--free-now")

    data, blocks = random.Random(1).randbytes(24 * MIB), second.blocks()
    url = urllib.parse.urlsplit(s3.generate_presigned_url("put_object", {"Bucket": "box", "Key": "slow"}))
    connection = http.client.HTTPConnection(url.netloc, timeout=PATIENCE)
    connection.request("PUT", f"{url.path}?{url.query}", data[:-MIB], {"Content-Length": str(len(data))})
    wait_for(lambda: second.blocks() > blocks)
    assert [node["result"]["deleted"] for node in second.json("gc", "--free-now")["nodes"]] == [0, 0, 0]
    connection.send(data[-MIB:])
    assert connection.getresponse().status == 200

    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]})
    s3 = second.s3()
    assert s3.get_object(Bucket="box", Key="slow")["Body"].read() == data
    assert s3.get_object(Bucket="box", Key="locked", VersionId=version)["Body"].read() == body("locked")
    assert_intact(second, ["parts"])


def test_index_commits_for_many_small_objects_fit_in_the_reserve(cluster, disk):
    path = disk(1)
    node = cluster.found()
    s3 = node.s3()
    s3.create_bucket(Bucket="box")
    # At one page per block, committing these to the index would need more than the free space.
    keys = [f"{number:04}" for number in range(3000)]
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda key: s3.put_object(Bucket="box", Key=key, Body=key.encode() * 256), keys))
    kept, _ = delete_every(3, node, keys)
    leave_free(path, 15)
    [report] = node.json("gc", "--free-now")["nodes"]
    assert (report["result"]["deleted"], report["result"]["packs_removed"]) == (1000, 1)
    assert node.json("scrub")["blocks"] == len(kept)
    assert s3.get_object(Bucket="box", Key=kept[-1])["Body"].read() == kept[-1].encode() * 256


def test_a_key_can_be_revoked_on_a_full_disk(cluster, disk):
    path = disk(1)
    node = cluster.found()
    key = node.json("key", "create", "leaked")
    leave_free(path, 16)
    node.run("key", "revoke", key["access_key"])
    with pytest.raises(ClientError, match="InvalidAccessKeyId"):
        node.s3(access_key=key["access_key"], secret_key=key["secret_key"]).list_buckets()


def test_an_upload_may_exceed_the_free_space_of_the_data_directory(cluster, disk):
    path = disk(1)
    (path / "stead.toml").write_text(f'[storage]\nblocks = ["{disk("large", 2000)}"]\n')
    s3 = cluster.found().s3()
    s3.create_bucket(Bucket="box")
    leave_free(path, 40)
    content = random.Random(0).randbytes(30 * MIB)
    s3.put_object(Bucket="box", Key="large", Body=content)
    assert s3.get_object(Bucket="box", Key="large")["Body"].read() == content


def test_a_tiny_disk_refuses_writes_and_still_deletes(cluster, disk):
    path = disk(1, mib=100)
    node = cluster.found()
    keys = store(node, 4)
    leave_free(path, 14)
    with pytest.raises(ClientError, match="stead gc --bucket"):
        node.s3().put_object(Bucket="box", Key="new", Body=b"x")
    kept, _ = delete_every(2, node, keys)
    assert_intact(node, kept)

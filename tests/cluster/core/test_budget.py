"""History limits of single buckets, and `gc --bucket`."""

import os

from nodes import wait_for
from shares import export, mounted
from storage import MIB, put, verify
from test_reclaim import delete_every, disk, leave_free, store  # noqa: F401


def delete_file(node, bucket):
    content = put(node, {"tax": os.urandom(100)}, bucket)
    node.s3().delete_object(Bucket=bucket, Key="tax")
    return content


def test_a_new_quota_bounds_later_history_and_spares_earlier(cluster, disk):  # noqa: F811
    disk(1)
    node = cluster.found()
    node.run("bucket", "create", "box")
    content = delete_file(node, "box")
    assert "up to 16 MiB" in node.run("quota", "set", "box", "--size", "16MiB").stderr
    for _ in range(70):
        put(node, {"clip": os.urandom(4 * MIB)})
    wait_for(lambda: node.status()["history_bytes"] == 16 * MIB + 100)
    node.run("undelete", "box/tax")
    verify(node, content)
    node.run("scrub")
    node.run("view", "rebuild")
    node.run("quota", "remove", "box")
    assert "history" not in node.json("bucket", "list")


def test_gc_of_the_named_bucket_frees_a_full_disk(cluster, disk, tmp_path):  # noqa: F811
    path = disk(1)
    node = cluster.found()
    node.run("bucket", "create", "family")
    content = delete_file(node, "family")
    keys = store(node)
    leave_free(path, 16)
    _, deleted = delete_every(2, node, keys)
    (tmp_path / "new").write_text("new")
    assert "gc --bucket box" in node.run("cp", tmp_path / "new", "stead:family/new", check=False).stderr
    assert "gc --bucket box" in node.run("doctor", "--json", check=False).stdout
    for options in (["--dry-run"], []):
        assert node.json("gc", "--bucket", "box", "--free-now", *options)["bytes"] == deleted
    node.run("undelete", "family/tax")
    verify(node, content, "family")


def test_shared_blocks_count_once_and_a_shorter_period_waits(cluster):
    node = export(cluster)
    delete_file(node, "box")
    with mounted(node) as box, open(box / "image", "wb", 0) as image:
        image.write(os.urandom(4 * MIB))
        for offset in range(10):
            os.pwrite(image.fileno(), os.urandom(100), offset * 4096)
            os.fsync(image.fileno())
    assert not node.json("bucket", "set", "box", "--history-size", "20MiB", "--dry-run")["losses"]
    assert "gc.retention_days" in node.run("bucket", "set", "box", "--history", "31d", check=False).stderr
    node.run("bucket", "set", "box", "--history", "1s")
    assert node.json("bucket", "list")["history"]["box"]["period_from"]
    node.run("gc")
    node.run("undelete", "box/tax")

"""File protocols keep what they acknowledge, and report what they lose."""

import base64
import errno
import fcntl
import hashlib
import json
import os
import subprocess

import pytest
from accounts import ok
from nodes import wait_for
from shares import Dav, Nfs, NfsError, errno_of, export, keys, mounted
from storage import MIB, put, verify


@pytest.mark.essential
def test_no_other_descriptor_hides_lost_writes_from_the_writer(cluster):
    node = export(cluster)
    node.run("quota", "set", "box", "--size", "3000B")
    with mounted(node) as box:
        writer, other = (os.open(box / "f", os.O_CREAT | os.O_WRONLY) for _ in range(2))
        os.write(writer, b"a" * 2000)
        ok(node, node.ready, "PUT", "quotas/box", {"bytes": 1000})
        assert errno_of(os.close, other) == errno.EDQUOT
        assert (box / "f").read_bytes() == b""
        subprocess.run(["true"], check=True)
        ok(node, node.ready, "PUT", "quotas/box", {"bytes": 3000})
        os.write(writer, b"b")
        assert errno_of(os.close, os.dup(writer)) == errno.EIO
        assert errno_of(os.fsync, writer) == errno.EIO
        os.pwrite(writer, b"a" * 2000, 0)
        os.close(writer)
    verify(node, {"f": b"a" * 2000 + b"b"})


@pytest.mark.essential
def test_locked_appends_from_two_mounts_keep_every_line(cluster):
    node, expected = export(cluster), b""
    with mounted(node) as one, mounted(node) as two, open(one / "f", "a+b", 0) as a, open(two / "f", "a+b", 0) as b:
        for number, (file, lock) in enumerate([(a, fcntl.flock), (b, fcntl.flock), (a, fcntl.lockf), (b, fcntl.lockf)] * 2):
            lock(file, fcntl.LOCK_EX)
            for line in [b"%d" % number * 9000, b"\n"]:
                file.write(line)
                expected += line
            assert os.pread(file.fileno(), MIB, 0) == expected
            lock(file, fcntl.LOCK_UN)
    verify(node, {"f": expected})


def size(node):
    return node.s3().head_object(Bucket="box", Key="f")["ContentLength"]


def test_a_large_write_that_cannot_be_replicated_is_reported(cluster):
    nfs = Nfs(export(cluster, 3))
    handle = nfs.create(nfs.mount(), "file")
    acknowledged = [os.urandom(MIB)]
    verifier = nfs.write(handle, 0, acknowledged[0])
    for other in cluster.nodes[1:]:
        other.kill()
    with pytest.raises(NfsError):
        for number in range(1, 64):
            data = os.urandom(MIB)
            nfs.write(handle, number * MIB, data, attempts=1)
            acknowledged.append(data)
    for other in cluster.nodes[1:]:
        other.start()
    # A node that notices the lost quorum before it has to replicate refuses the write, and keeps the earlier ones.
    assert nfs.commit(handle) != verifier or nfs.read(handle) == b"".join(acknowledged)


@pytest.mark.essential
def test_a_busy_file_is_saved(cluster, monkeypatch):
    monkeypatch.setenv("STEAD_TEST_TIMER_DIVISOR", "10")
    node = export(cluster)
    with mounted(node) as box, open(box / "f", "wb", 0) as file:
        wait_for(lambda: file.write(b"line\n") and size(node), 20)


def test_snapshots_and_backups_flush_the_open_files_of_other_nodes(cluster, tmp_path):
    node = export(cluster, 2)
    # The file is open in another process, because starting a command would close a copy of our descriptor.
    with (
        mounted(cluster.nodes[1]) as box,
        subprocess.Popen(["tee", box / "f"], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, bufsize=0) as writer,
    ):
        writer.stdin.write(b"one")
        wait_for(lambda: (box / "f").exists() and (box / "f").stat().st_size == 3)
        node.run("snapshot", "create", "box", "s")
        assert (box / ".snapshots/s/f").read_bytes() == b"one"
        writer.stdin.write(b"two")
        wait_for(lambda: (box / "f").stat().st_size == 6)
        node.run("backup", "create", tmp_path / "backup")
        assert size(node) == 6


@pytest.mark.essential
def test_edited_files_keep_their_parity(cluster):
    node = export(cluster, 3)
    node.run("bucket", "set", "box", "--erasure", "2+1")
    objects = put(node, {"edited": os.urandom(6 * MIB), "cut": os.urandom(2 * MIB)})
    with mounted(node) as box:
        with open(box / "edited", "r+b") as file:
            file.write(b"tag")
        os.truncate(box / "cut", MIB)
    node.run("gc", "--free-now")
    node.wait_can_lose(1)
    node.kill()
    verify(cluster.leader(), {"edited": b"tag" + objects["edited"][3:], "cut": objects["cut"][:MIB]})


def test_an_edit_leaves_no_description_of_the_old_content(cluster):
    node, body = export(cluster), os.urandom(2 * MIB)
    s3, metadata = node.s3(), {"md5chksum": "old", "s3cmd-attrs": "md5:old/mode:33188", "author": "ann"}
    s3.put_object(Bucket="box", Key="f", Body=body, Metadata=metadata, ContentEncoding="gzip")
    with mounted(node) as box:
        (box / "f").chmod(0o600)
        assert metadata.items() <= s3.head_object(Bucket="box", Key="f")["Metadata"].items()
        for md5 in [hashlib.md5(body + b"x").digest(), hashlib.md5(body + b"xx").digest()]:
            with open(box / "f", "ab") as file:
                file.write(b"x")
            head = s3.head_object(Bucket="box", Key="f")
            assert [head["Metadata"].get(name) for name in metadata] == [base64.b64encode(md5).decode(), f"md5:{md5.hex()}/mode:33188", "ann"]
            assert "ContentEncoding" not in head


@pytest.mark.essential
@pytest.mark.parametrize("method", ["MOVE", "COPY"])
def test_webdav_deletes_a_destination_only_if_the_request_succeeds(cluster, method):
    node = export(cluster)
    key, target = node.json("key", "create", "writer", "--bucket", "box"), "d"
    dav = Dav(node, key["access_key"], key["secret_key"])
    deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": f"arn:aws:s3:::box/{target}/denied"}
    node.s3().put_bucket_policy(Bucket="box", Policy=json.dumps({"Version": "2012-10-17", "Statement": [deny]}))
    put(node, {"s/denied": b""})
    old = put(node, {f"{target}/{name}": b"old" for name in ["both", "only/deep", "file", "folder/inner"]})
    assert dav.move("/box/s/", f"/box/{target}/", method) not in (201, 204)
    verify(node, old)
    node.s3().delete_object(Bucket="box", Key="s/denied")
    names = ["both", "file/inner", "folder"]
    put(node, {f"s/{name}": b"new" for name in names})
    assert dav.move("/box/s/", f"/box/{target}/", method) == 204
    new = {f"{target}/{name}": b"new" for name in names}
    verify(node, new)
    assert [key for key in keys(node) if key.startswith(target) and not key.endswith("/")] == list(new)
    assert dav.list(f"/box/{target}/") == ["both", "file", "folder"]


@pytest.mark.essential
def test_webdav_keeps_a_destination_of_another_type_or_bucket(cluster):
    node = export(cluster)
    dav, objects = Dav(node), put(node, {"file": b"f" * 100, "folder/a": b"a" * 200})
    node.s3().create_bucket(Bucket="other")
    put(node, {"f": b"new"}, "other")
    node.run("snapshot", "create", "other", "s")
    for target in ["/box/file", "/box/folder"]:
        assert dav.move("/other/.snapshots/s/f", target) == 403
    node.run("quota", "set", "box", "--size", "350B")
    assert dav.move("/box/file", "/box/folder", "COPY") == 507
    verify(node, objects)
    assert dav.move("/box/folder/", "/box/file", "COPY") == 207
    (aside,) = (key for key in keys(node) if key.startswith("file.replaced-"))
    verify(node, {aside: objects["file"]})

"""NFS with libnfs and single calls: exports, permissions, handles, verifiers and errors."""

import errno
import io
import os
import struct

import pytest
from boto3.s3.transfer import TransferConfig
from shares import Nfs, errno_of, export, keys, libnfs, node  # noqa: F401
from storage import MIB, check, put, refused, verify
from test_backup import restored

NAME_TOO_LONG, NOT_EMPTY, STALE, BAD_HANDLE = 63, 66, 70, 10001


@pytest.mark.essential
def test_libnfs_and_s3_share_files(node, tmp_path):  # noqa: F811
    photo = put(node, {"2026/photo.jpg": os.urandom(3 * MIB + 7)})["2026/photo.jpg"]
    assert libnfs(node, "nfs-cat", "/box/2026/photo.jpg") == photo
    (tmp_path / "copy").write_bytes(photo[::-1])
    libnfs(node, "nfs-cp", tmp_path / "copy", "/box/2026/copy.jpg")
    verify(node, {"2026/copy.jpg": photo[::-1]})
    assert {line.split()[-1] for line in libnfs(node, "nfs-ls", "/box/2026").splitlines()} == {b"copy.jpg", b"photo.jpg"}


@pytest.mark.parametrize("options", [{}, {"ServerSideEncryption": "AES256"}], ids=["plain", "encrypted"])
def test_reads_that_cross_leaves_and_parts(node, options):  # noqa: F811
    data, parts = os.urandom(70 * MIB + 1), TransferConfig(multipart_chunksize=5 * MIB + 3)
    node.s3().upload_fileobj(io.BytesIO(data), "box", "parts", options, Config=parts)
    node.s3().put_object(Bucket="box", Key="whole", Body=data, **options)
    nfs = Nfs(node)
    for name in ["parts", "whole"]:
        is_equal = nfs.read(nfs.lookup(nfs.mount(), name), MIB - 4093) == data
        assert is_equal, name


def test_exports_admit_only_their_networks_with_their_rights(node):  # noqa: F811
    put(node, {"file": b"x"})
    assert "not an IP address" in refused(node, "export", "add", "box", "--allow", "nas.local")
    assert "does not exist" in refused(node, "export", "add", "absent", "--allow", "10.0.0.0/8")
    key = node.json("key", "create", "nfs", "--bucket", "box")["access_key"]
    node.run("export", "add", "box", "--allow", "127.0.0.2", "--read-only")
    node.run("export", "add", "box", "--allow", "127.0.0.3", "--key", key)
    node.run("export", "add", "box", "--allow", "127.0.0.4", "--secure")
    own, reader, keyed, unprivileged = (Nfs(node, source=f"127.0.0.{host}") for host in range(1, 5))
    root = own.mount()
    assert errno_of(reader.create, root, "new") == errno.EROFS and reader.read(reader.lookup(root, "file")) == b"x"
    assert errno_of(unprivileged.mount) == errno.EACCES
    keyed.create(root, "new")
    node.run("key", "revoke", key)
    assert errno_of(keyed.stat, root) == errno.EACCES and "revoked" in check(node, "nfs")
    node.run("export", "remove", "box", "--allow", "127.0.0.0/8")
    assert errno_of(own.stat, root) == errno_of(own.mount) == errno.EACCES
    node.run("export", "remove", "box")
    assert errno_of(reader.stat, root) == STALE and node.json("export", "list")["exports"] == []


def test_root_squash_and_permissions(node):  # noqa: F811
    owner, other, root = Nfs(node), Nfs(node, uid=1001), Nfs(node, uid=0)
    top = root.mount()
    assert root.stat(root.create(top, "squashed")).uid == 65534
    private, sticky = owner.mkdir(top, "private", 0o700), root.mkdir(top, "tmp", 0o1777)
    secret = owner.create(sticky, "secret", mode=0o600)
    for user in [other, root]:
        assert errno_of(user.read, secret) == errno_of(user.write, secret, 0, b"x") == errno.EACCES
        assert errno_of(user.create, private, "x") == errno_of(user.list, private) == errno.EACCES
        assert errno_of(lambda user=user: user.set(secret, mode=0o666)) == errno.EPERM
    assert errno_of(other.remove, sticky, "secret") == errno_of(lambda: owner.set(secret, uid=0)) == errno.EPERM
    program = owner.create(top, "program", mode=0o4777)
    other.write(program, 0, b"changed", stable=2)
    assert owner.stat(program).mode == 0o777
    node.run("export", "add", "box", "--allow", "127.0.0.0/8", "--no-root-squash")
    root.set(secret, uid=1001)
    assert other.read(secret) == b""


@pytest.mark.shared_node
def test_errors(node):  # noqa: F811
    put(node, {"a/b/file": b"x", "replaced": b"old"})
    nfs = Nfs(node)
    root = nfs.mount()
    file, replaced = nfs.lookup(root, "a/b/file"), nfs.lookup(root, "replaced")
    put(node, {"replaced": b"new"})
    assert errno_of(nfs.read, replaced) == errno_of(nfs.stat, root[:-1] + bytes([root[-1] ^ 1])) == STALE
    assert errno_of(nfs.stat, b"short") == BAD_HANDLE
    assert errno_of(nfs.rename, root, "a", nfs.lookup(root, "a/b"), "loop") == errno.EINVAL
    assert errno_of(nfs.rename, root, "replaced", root, "a") == errno.EISDIR
    assert errno_of(nfs.remove, root, "a", True) == NOT_EMPTY
    assert errno_of(nfs.create, root, "n" * 256) == NAME_TOO_LONG
    assert errno_of(nfs.create, root, b"x\0y") == errno_of(nfs.create, root, "x/y") == errno.EINVAL
    assert errno_of(nfs.create, root, "a") == errno.EEXIST and errno_of(nfs.lookup, file, "x") == errno.ENOTDIR
    assert errno_of(nfs.write, file, 2**64 - 1, b"xx") == errno.EFBIG
    assert keys(node) == ["a/b/file", "replaced"]
    once = nfs.create(root, "once", how=2, verifier=b"12345678")
    assert nfs.create(root, "once", how=2, verifier=b"12345678") == once
    assert errno_of(lambda: nfs.create(root, "once", how=2, verifier=b"other id")) == errno.EEXIST
    nfs.remove(root, "once")
    assert nfs.create(root, "once") != once and errno_of(nfs.stat, once) == STALE
    nfs.socket.sendall(struct.pack(">I", 2**32 - 1))
    assert nfs.input.read() == b""


@pytest.mark.shared_node
def test_a_listing_continues_while_its_entries_are_deleted(node):  # noqa: F811
    put(node, {f"dir/{number:03}{'/x' * (number % 3 == 0)}": b"" for number in range(90)})
    s3, nfs, seen, cookie, end = node.s3(), Nfs(node), [], 0, False
    directory = nfs.mount("/box/dir")
    while not end:
        names, cookie, end = nfs.page(directory, cookie, 500)
        seen += names
        for key in [f"dir/{name}{suffix}" for name in names for suffix in ["", "/x"] if name != "089"]:
            s3.delete_object(Bucket="box", Key=key)
    assert seen == [f"{number:03}" for number in range(90)]


@pytest.mark.essential
def test_a_crash_changes_the_verifier_and_keeps_handles_and_commits(node):  # noqa: F811
    put(node, {"from/s3/file": b"x"})
    nfs, data = Nfs(node), os.urandom(MIB)
    root = nfs.mount()
    implicit, file = nfs.lookup(root, "from/s3"), nfs.create(root, "file")
    assert nfs.write(file, 0, data) == nfs.commit(file)
    nfs.write(file, MIB, b"stable", stable=2)
    verifier, ctime = nfs.write(file, 0, b"unstable"), nfs.stat(implicit).ctime
    node.kill()
    nfs = Nfs(node.start())
    assert nfs.commit(file) != verifier and nfs.read(file) == data + b"stable"
    put(node, {"from/s3/deeper/new": b""})
    assert nfs.list(implicit) == ["deeper", "file"] and nfs.stat(implicit).ctime != ctime
    verifier = nfs.write(file, 0, b"at shutdown")
    node.stop()
    nfs = Nfs(node.start())
    assert nfs.commit(file) == verifier and nfs.read(file).startswith(b"at shutdown")
    node.kill()
    assert Nfs(node.start()).commit(file) != verifier


def test_handles_survive_renames_and_the_loss_of_a_node(cluster):
    first = export(cluster, 3)
    put(first, {"old/sub/file": b"0123456789"})
    one, two = Nfs(first), Nfs(cluster.nodes[1])
    root = one.mount()
    handles = [one.lookup(root, path) for path in ["old", "old/sub", "old/sub/file"]]
    file, verifiers = handles[-1], [one.write(handles[-1], 0, b"aa"), two.write(handles[-1], 8, b"bbbb")]
    one.rename(root, "old", root, "new")
    # Both nodes' writes survive, although each began from the same version.
    assert two.commit(file) == verifiers[1] and one.read(file) == b"aa234567bbbb" and one.commit(file) == verifiers[0]
    put(first, {"old/sub/file": b"another"})
    first.kill()
    three = Nfs(cluster.nodes[2])
    assert three.read(file) == b"aa234567bbbb"
    assert [three.lookup(root, path) for path in ["new", "new/sub", "new/sub/file"]] == handles
    assert not {three.lookup(root, path) for path in ["old", "old/sub", "old/sub/file"]} & set(handles)


def test_a_handle_from_after_a_backup_does_not_reach_another_file(cluster, node, tmp_path):  # noqa: F811
    def create(member):
        nfs = Nfs(member)
        return nfs, [nfs.create(nfs.mount(), f"{member.number}-{name}") for name in "abc"]

    node.run("backup", "create", tmp_path)
    # A restore appends one event, and both clusters must reach the same position.
    node.run("bucket", "create", "padding")
    _, lost = create(node)
    copy = restored(cluster, tmp_path)
    copy.stop()
    nfs, created = create(copy.start("--enable", "nfs"))
    assert [handle[20:24] for handle in lost] == [handle[20:24] for handle in created]
    # Handles of the same log position differ in 24 random bits.
    assert errno_of(nfs.write, lost[0], 0, b"x") == STALE

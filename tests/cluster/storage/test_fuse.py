"""FUSE mounts with real programs, partial writes, encryption, locks and crashes."""

import errno
import fcntl
import os
import random
import signal
import sqlite3
import subprocess
import sys

import pytest
from nodes import wait_for
from shares import errno_of, export, keys, mounted, node  # noqa: F401
from storage import MIB, files, local_bytes, put, refused, verify


@pytest.fixture
def box(node):  # noqa: F811
    with mounted(node) as directory:
        yield directory


def shell(script, directory):
    return subprocess.run(["bash", "-euc", script], cwd=directory, check=True, stdout=subprocess.PIPE, text=True).stdout


def test_attributes_links_and_open_files(node, box):  # noqa: F811
    shell("mkdir d; echo one >d/f; echo two >>d/f; ln d/f hard; ln -s d/f soft; mkfifo pipe; chmod 4750 hard; chmod 700 .", box)
    os.utime(box / "hard", ns=(1, 1_500_000_000_123_456_789))
    os.setxattr(box / "hard", "user.é", b"\0\xff")
    os.setxattr(box / "hard", "user.large", bytes(65_536))
    assert errno_of(os.setxattr, box / "hard", "user.larger", bytes(65_536)) == errno.ENOSPC
    inode = (box / "d/f").stat().st_ino
    (box / "d").rename(box / "e")
    node.stop()
    assert node.start().json("view", "rebuild")["equal"]
    with mounted(node) as again:
        stat = (again / "e/f").stat()
        assert (stat.st_ino, stat.st_nlink, stat.st_mode, stat.st_mtime_ns) == (inode, 2, 0o104750, 1_500_000_000_123_456_789)
        assert (os.readlink(again / "soft"), (again / "pipe").is_fifo(), again.stat().st_mode & 0o777) == ("d/f", True, 0o700)
        assert os.getxattr(again / "e/f", "user.é") == b"\0\xff"
    shell("echo three >>hard; rm hard soft pipe", box)
    verify(node, {"e/f": b"one\ntwo\nthree\n"})
    with open(box / "e/f", "r+b", buffering=0) as file:
        (box / "e/f").unlink()
        file.write(b"ONE")
        os.fsync(file.fileno())
        assert os.pread(file.fileno(), 7, 0) == b"ONE\ntwo"
    wait_for(lambda: keys(node) == ["e/"])


def test_keys_that_are_not_paths_move_with_their_directory(node, box):  # noqa: F811
    odd = ["d//x", "d/./x", "d/both", "d/" + "n" * 256]
    # An exported bucket refuses a new file beside a folder of the same name.
    node.run("export", "remove", "box")
    put(node, dict.fromkeys([*odd, "d/both/x", "only/file"], b"x"))
    node.run("export", "add", "box", "--allow", "127.0.0.0/8")
    assert len(os.listdir(box / "d")) == 5 and (box / "d/both").is_dir()
    (box / "d").rename(box / "e")
    verify(node, {"e" + key[1:]: b"x" for key in odd})
    (box / "only/file").unlink()
    assert os.listdir(box / "only") == []


@pytest.mark.essential
def test_git_and_sqlite(box):
    git = "git -c user.name=test -c user.email=test@example.org -c gc.autoDetach=false"
    shell(f"git init -q --template= repo; cd repo; seq 9999 >a; git add a; {git} commit -qm one; git mv a b; {git} commit -qm two", box)
    assert shell(f"cd repo; {git} gc -q; git fsck --strict; git status --short; git rev-list --count HEAD", box) == "2\n"
    database = sqlite3.connect(box / "db")
    database.execute("create table t (x)")
    for _ in range(3):
        with database:
            database.executemany("insert into t values (randomblob(?))", [(5000,)] * 100)
    assert database.execute("select count(*) from t").fetchall() + database.execute("pragma integrity_check").fetchall() == [(300,), ("ok",)]
    database.close()


@pytest.mark.parametrize(("encrypted", "rounds"), [(False, 12), (True, 1), pytest.param(True, 12, marks=pytest.mark.full)])
def test_random_writes_match_a_model(node, box, encrypted, rounds):  # noqa: F811
    s3, rng = node.s3(), random.Random(1)
    if encrypted:
        rules = [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]
        s3.put_bucket_encryption(Bucket="box", ServerSideEncryptionConfiguration={"Rules": rules})
    # Parts of odd sizes give the file leaves of odd sizes.
    parts, upload = [rng.randbytes(5 * MIB + 3), rng.randbytes(MIB + 5)], s3.create_multipart_upload(Bucket="box", Key="f")["UploadId"]
    target = {"Bucket": "box", "Key": "f", "UploadId": upload}
    tags = [{"PartNumber": n, "ETag": s3.upload_part(**target, PartNumber=n, Body=part)["ETag"]} for n, part in enumerate(parts, 1)]
    s3.complete_multipart_upload(**target, MultipartUpload={"Parts": tags})
    model = bytearray(b"".join(parts))
    for _ in range(rounds):
        with open(box / "f", "r+b", buffering=0) as file:
            for _ in range(4):
                offset = rng.randrange(rng.choice([100, len(model) + 1, 13 * MIB]))
                data = b"plaintext marker" + rng.randbytes(rng.choice([1, 70_000, MIB]))
                if rng.random() < 0.15:
                    file.truncate(offset)
                    model = model[:offset].ljust(offset, b"\0")
                else:
                    os.pwrite(file.fileno(), data, offset)
                    model = model.ljust(offset, b"\0")
                    model[offset : offset + len(data)] = data
            assert file.read() == model
        verify(node, {"f": model})
    assert any(b"plaintext marker" in path.read_bytes() for path in files(node.data, "blocks/*")) != encrypted
    node.run("gc", "--free-now")
    node.run("scrub")
    assert (box / "f").read_bytes() == model


def test_versions_share_blocks_and_holes_take_no_space(node, box):  # noqa: F811
    s3, before = node.s3(), local_bytes(node)
    s3.put_bucket_versioning(Bucket="box", VersioningConfiguration={"Status": "Enabled"})
    shell("truncate -s 10G sparse", box)
    middle = local_bytes(node)
    shell("head -c 4096 /dev/urandom | dd of=sparse bs=4096 seek=1000000 conv=notrunc,fsync status=none", box)
    assert middle - before < 2 * MIB and local_bytes(node) - middle < 2 * MIB
    assert [version["Size"] for version in s3.list_object_versions(Bucket="box")["Versions"]] == [10 << 30, 10 << 30, 0]
    assert errno_of(os.truncate, box / "sparse", 1 << 41) == errno.EFBIG


def test_object_lock_keeps_the_versions_that_a_mount_replaces(node):  # noqa: F811
    s3 = node.s3()
    s3.create_bucket(Bucket="vault", ObjectLockEnabledForBucket=True)
    rule = {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}
    s3.put_object_lock_configuration(Bucket="vault", ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": rule})
    with mounted(node, bucket="vault") as vault:
        (vault / "f").write_bytes(b"first\n")
        (vault / "f").write_bytes(b"second\n")
        (vault / "f").unlink()
    versions = [s3.get_object(Bucket="vault", Key="f", VersionId=one["VersionId"]) for one in s3.list_object_versions(Bucket="vault")["Versions"]]
    assert [(one["Body"].read(), one["ObjectLockMode"]) for one in versions] == [(body, "COMPLIANCE") for body in [b"second\n", b"first\n", b""]]


def test_a_mount_of_the_past_is_read_only(node):  # noqa: F811
    put(node, {"dir/file": b"old"})
    position = {tenant: position for tenant, position, _ in node.head()}["main"]
    put(node, {"dir/file": b"new", "later": b""})
    with mounted(node, "--at", str(position)) as past:
        assert (os.listdir(past), (past / "dir/file").read_bytes()) == (["dir"], b"old")
        assert errno_of((past / "dir/file").unlink) == errno.EROFS
    assert "did not exist" in refused(node, "mount", "box", node.data, "--at", "2020-01-01")
    assert "does not exist" in refused(node, "mount", "absent", node.data)


WRITER = """
import os, sys
file = os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT)
os.write(file, b"flushed")
os.fsync(file)
os.write(file, b" and lost")
print("written", flush=True)
input()
try:
    os.fsync(file)
except OSError as error:
    sys.exit(error.errno)
"""


@pytest.mark.essential
def test_a_crash_keeps_flushed_writes_and_reports_the_others(node, box):  # noqa: F811
    with subprocess.Popen([sys.executable, "-c", WRITER, box / "f"], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as writer:
        writer.stdout.readline()
        node.kill()
        node.start()
        writer.communicate(b"\n")
    assert (box / "f").read_bytes().startswith(b"flushed") and writer.returncode == errno.EIO


@pytest.mark.skipif(signal.getsignal(signal.SIGHUP) == signal.SIG_IGN, reason="the tests run under nohup")
def test_a_closed_terminal_flushes_and_unmounts(node):  # noqa: F811
    with mounted(node, stop=signal.SIGHUP) as box:
        writer = subprocess.Popen([sys.executable, "-c", WRITER, box / "f"], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        writer.stdout.readline()
    writer.communicate(b"\n")
    verify(node, {"f": b"flushed and lost"})


def test_removing_the_last_name_of_an_open_file_is_no_loss(node):  # noqa: F811
    put(node, {"closed": b""})
    with mounted(node) as box:
        writer = subprocess.Popen([sys.executable, "-c", WRITER, box / "open"], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        writer.stdout.readline()
        with open(box / "closed", "wb", buffering=0) as file:
            file.write(b"not flushed")
            # The second command removes the temporary names that the first one leaves.
            shell("rm open closed; rm .fuse_hidden*", box)
            assert errno_of(file.write, b"too late") == errno.ESTALE
    writer.communicate(b"\n")
    assert keys(node) == []


def test_locks_hold_across_mounts_and_a_change_of_leader(cluster):
    first = export(cluster, 3)
    leader = cluster.leader()
    here, there = (other for other in cluster.nodes if other is not leader)
    remote = ["--server", there.ready["endpoints"]["api"], "--access-key", first.ready["access_key"], f"--secret-key={first.ready['secret_key']}"]
    with mounted(here) as one, mounted(there, connection=remote) as two:
        (one / "f").write_bytes(b"old")
        with open(one / "f", "r+b", buffering=0) as a, open(two / "f", "r+b", buffering=0) as b:
            assert b.read() == b"old"
            for file in (a, b):
                fcntl.lockf(file, fcntl.LOCK_SH | fcntl.LOCK_NB, 10, 100)
            fcntl.lockf(a, fcntl.LOCK_EX, 10, 0)
            fcntl.lockf(b, fcntl.LOCK_EX | fcntl.LOCK_NB, 10, 10)
            assert subprocess.run(["flock", "--timeout", "0.2", two / "f", "true"], check=False).returncode == 1
            leader.kill()
            assert errno_of(fcntl.lockf, b, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, 9) == errno.EAGAIN
            os.pwrite(a.fileno(), b"new", 0)
            fcntl.lockf(a, fcntl.LOCK_UN)
            fcntl.lockf(b, fcntl.LOCK_EX)
            assert os.pread(b.fileno(), 3, 0) == b"new"

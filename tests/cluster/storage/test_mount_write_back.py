"""`stead mount --write-back`: batches, their barriers, and the changes that a node refuses."""

import errno
import fcntl
import json
import os
import random
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from mounts import Mount, describe, proxy, remote, sync
from nodes import wait_for
from prerequisites import require_root
from shares import errno_of, export, keys, mounted, node  # noqa: F401
from storage import MIB, put, verify


@pytest.fixture
def source(tmp_path):
    """A tree with every kind of entry, and files on both sides of each size threshold."""
    root, rng = tmp_path / "tree", random.Random(1)
    for directory in ["a/deep/er", "b", "empty", "group/sub", "acl"]:
        (root / directory).mkdir(parents=True)
    for number in range(40):
        (root / rng.choice(["a", "a/deep/er", "b", "group/sub"]) / f"file{number}").write_bytes(rng.randbytes(rng.randrange(5000)))
    for size in [0, 70_000, 400_000, MIB + 1]:
        (root / "b" / str(size)).write_bytes(rng.randbytes(size))
    for name in ["acl/file", "group/other", os.fsdecode(b"M\xfcller")]:
        (root / name).write_text("text")
    (root / "soft").symlink_to("b/70000")
    os.link(root / "b/70000", root / "a/hard")
    os.mkfifo(root / "pipe")
    os.setxattr(root / "b/0", "user.colour", b"red")
    require_root()
    os.chown(root / "group", 1000, 1001)
    os.chown(root / "group/other", 1002, 1003)
    (root / "group").chmod(0o2750)
    subprocess.run(["setfacl", "-m", "u:1001:rw", root / "acl/file"], check=True)
    subprocess.run(["setfacl", "-m", "d:g:1002:rx", root / "acl"], check=True)
    for number, path in enumerate(root.rglob("*")):
        os.utime(path, ns=(0, 1_500_000_000_123_456_789 + number * 10**9), follow_symlinks=False)
    return root


def position(node):  # noqa: F811
    return {tenant: position for tenant, position, _ in node.head()}["main"]


@pytest.mark.parametrize(
    "script",
    [
        pytest.param('rsync -aHAX "$1" "$2"', id="rsync", marks=pytest.mark.essential),
        pytest.param('tar --xattrs --acls -c -C "$1/.." tree | tar --xattrs --acls -xp -C "$2"', id="tar"),
        pytest.param('cp -a "$1" "$2"', id="cp"),
    ],
)
@pytest.mark.shared_node
def test_a_copied_tree_equals_its_source(node, source, script):  # noqa: F811
    expected = describe(source)
    with mounted(node, "--write-back") as box, mounted(node) as other:
        subprocess.run(["bash", "-euo", "pipefail", "-c", script, "bash", source, box], check=True)
        sync(box)
        assert describe(other / "tree") == expected
        assert describe(box / "tree") == expected
    verify(node, {f"tree/{path.decode()}": entry["content"] for path, entry in expected.items() if path.isascii() and "content" in entry})


def test_rsync_costs_one_event_per_file_and_few_requests(node, tmp_path):  # noqa: F811
    for number in range(300):
        (tmp_path / f"tree/{number // 100}").mkdir(parents=True, exist_ok=True)
        (tmp_path / f"tree/{number // 100}/{number}").write_text(str(number))
        os.utime(tmp_path / f"tree/{number // 100}", (0, 1000))
    before = position(node)
    with proxy(node) as api:
        with mounted(node, "--write-back", connection=api.connection) as box:
            subprocess.run(["rsync", "-a", tmp_path / "tree", box], check=True)
        # The bounds leave room for a busy machine, on which a few files are committed before they are complete.
        assert position(node) - before < 400 and len(api.names) < 150, api.names
        api.names.clear()
        with mounted(node, "--write-back", connection=api.connection) as box:
            assert describe(box / "tree") == describe(tmp_path / "tree")
        assert len(api.names) < 150, api.names


def test_changes_are_committed_without_fsync_and_keep_their_inodes_and_author(node):  # noqa: F811
    key = node.json("key", "create", "ann", "--bucket", "box")
    with mounted(node, "--write-back", connection=remote(node, key)) as box:
        (box / "d").mkdir()
        (box / "d/f").write_bytes(b"new")
        inodes = [(box / name).stat().st_ino for name in ["d", "d/f"]]
        wait_for(lambda: keys(node) == ["d/", "d/f"])
        (box / "d/f").rename(box / "d/g")
        (box / "d").rename(box / "e")
        assert [entry.inode() for directory in [box, box / "e"] for entry in os.scandir(directory)] == inodes
        with open(box / "e/locked", "wb", 0) as file:
            file.write(b"before the lock")
            fcntl.lockf(file, fcntl.LOCK_EX)
            verify(node, {"e/locked": b"before the lock"})
        (box / "last").write_bytes(b"saved at SIGTERM")
    verify(node, {"e/g": b"new", "last": b"saved at SIGTERM"})
    assert "ann" in node.run("why", "box/last").stdout


@pytest.mark.shared_node
def test_temporary_files_never_stay(node):  # noqa: F811
    with mounted(node, "--write-back") as box:
        for size in [10, MIB]:
            with open(box / "temporary", "w+b", 0) as file:
                (box / "temporary").unlink()
                file.write(bytes(size))
                assert (os.fstat(file.fileno()).st_nlink, os.pread(file.fileno(), MIB, 0)) == (0, bytes(size))
    assert keys(node) == []


@pytest.mark.essential
def test_fsync_survives_a_crash_of_the_mount_and_the_node(node):  # noqa: F811
    with Mount(["--data", node.data], "--write-back") as mount:
        (mount.path / "d").mkdir()
        for name in ["d/earlier", "synced"]:
            (mount.path / name).write_text(name)
        sync(mount.path / "synced")
        (mount.path / "later").write_text("later")
        mount.process.kill()
        node.kill()
    node.start()
    verify(node, {name: name.encode() for name in ["d/earlier", "synced", *{"later"} & set(keys(node))]})


def test_buffered_files_outlast_a_crash_of_the_node(node):  # noqa: F811
    with proxy(node) as api, mounted(node, "--write-back", connection=api.connection) as box:
        api.before["CreateAll"] = lambda: (node.kill(), node.start())
        (box / "f").write_bytes(b"buffered")
        sync(box)
        assert not api.before
        verify(node, {"f": b"buffered"})


def test_a_batch_is_applied_once_if_its_response_is_lost(node):  # noqa: F811
    node.s3().put_bucket_versioning(Bucket="box", VersioningConfiguration={"Status": "Enabled"})
    with proxy(node) as api, mounted(node, "--write-back", connection=api.connection) as box:
        api.lose += ["CreateAll"] * 2
        (box / "d").mkdir()
        (box / "link").symlink_to("d")
        (box / "d/f").touch()
        sync(box)
        assert api.lose == []
    assert [version["Key"] for version in node.s3().list_object_versions(Bucket="box")["Versions"]] == ["d/", "d/f", "link"]


def test_a_name_that_another_client_took_keeps_both_files(node):  # noqa: F811
    with proxy(node) as api, Mount(api.connection, "--write-back") as mount:
        api.before["CreateAll"] = lambda: put(node, {"taken": b"theirs", "d/theirs": b"theirs"})
        with open(mount.path / "taken", "wb", 0) as file:
            file.write(b"ours")
            (mount.path / "d").mkdir(exist_ok=True)
            (mount.path / "d/ours").write_bytes(b"ours")
            assert errno_of(os.fsync, file.fileno()) == errno.EEXIST
        assert errno_of(sync, mount.path / "d") == errno.EEXIST
        sync(mount.path)
        assert sorted(os.listdir(mount.path / "d")) == ["ours", "theirs"]
        wait_for(lambda: (mount.path / "taken").read_bytes() == b"theirs")
        code, errors = mount.stop()
    (copy,) = (key for key in keys(node) if key.startswith("taken.conflict-"))
    verify(node, {"taken": b"theirs", copy: b"ours", "d/ours": b"ours"})
    assert code != 0 and copy in errors


def test_denied_keys_are_reported_and_the_others_saved(node):  # noqa: F811
    deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::box/*secret*"}
    node.s3().put_bucket_policy(Bucket="box", Policy=json.dumps({"Version": "2012-10-17", "Statement": [deny]}))
    with Mount(remote(node, node.json("key", "create", "ann", "--bucket", "box")), "--write-back") as mount:
        for name in ["a", "secret", "z"]:
            (mount.path / name).touch()
        (mount.path / "secrets").mkdir()
        assert [errno_of(sync, mount.path) for _ in range(2)] == [errno.EACCES] * 2
        assert sorted(os.listdir(mount.path)) == keys(node) == ["a", "z"]
        code, errors = mount.stop()
    assert code != 0 and '"secret"' in errors and '"secrets"' in errors
    with mounted(node, "--write-back", connection=remote(node, node.json("key", "create", "bob", "--bucket", "box", "--read-only"))) as box:
        assert errno_of((box / "new").touch) == errno.EACCES


def test_a_full_quota_refuses_only_the_files_that_exceed_it(node):  # noqa: F811
    with proxy(node) as api, Mount(api.connection, "--write-back") as mount:
        api.before["CreateAll"] = lambda: node.run("quota", "set", "box", "--size", "3500B")
        for name, size in [("a", 1000), ("b", 1000), ("large", 2000), ("z", 1000)]:
            (mount.path / name).write_bytes(bytes(size))
        code, errors = mount.stop()
    assert code != 0 and '"large": quota exceeded' in errors.replace("\n", " "), errors
    verify(node, dict.fromkeys("abz", bytes(1000)))
    assert take_rescued(errors) == {"large": bytes(2000)}


def take_rescued(errors):
    """Reads and removes the local copies that a mount has reported."""
    files = {}
    for directory in map(Path, re.findall(r"/var/tmp/stead-refused-\w+", errors)):
        assert directory.stat().st_mode & 0o077 == 0
        files |= {str(path.relative_to(directory)): path.read_bytes() for path in directory.rglob("*") if path.is_file()}
        shutil.rmtree(directory)
    return files


def test_near_a_quota_the_writer_gets_the_error_and_can_make_room(node, tmp_path):  # noqa: F811
    put(node, {"old": bytes(3000)})
    node.run("quota", "set", "box", "--size", "3500B")
    (tmp_path / "new").write_bytes(b"n" * 2000)
    with mounted(node, "--write-back") as box:
        assert subprocess.run(["mv", tmp_path / "new", box], check=False).returncode != 0
        (box / "old").unlink()
        subprocess.run(["mv", tmp_path / "new", box], check=True)
    verify(node, {"new": b"n" * 2000})


def test_a_late_refusal_protects_the_original(node):  # noqa: F811
    put(node, {"original": b"text", "other": b""})
    deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::box/denied*"}
    node.s3().put_bucket_policy(Bucket="box", Policy=json.dumps({"Version": "2012-10-17", "Statement": [deny]}))
    with Mount(remote(node, node.json("key", "create", "ann", "--bucket", "box")), "--write-back") as mount:
        original = mount.path / "original"
        (mount.path / "denied").mkdir()
        (mount.path / "denied/copy").write_bytes(b"text")
        assert errno_of(os.truncate, original, 0) == errno.EACCES
        assert errno_of(original.unlink) == errno.EACCES
        assert errno_of(os.rename, mount.path / "other", original) == errno.EACCES
        assert errno_of((mount.path / "denied-at-once").touch) == errno.EACCES
        verify(node, {"original": b"text"})
        wait_for(lambda: outcome(os.unlink, original) is None)
        _, errors = mount.stop()
    assert take_rescued(errors) == {"denied/copy": b"text"}


def test_concurrent_programs_on_a_follower(cluster, source):
    first = export(cluster, 3)
    follower = next(other for other in cluster.nodes if other is not cluster.leader())
    git = "git -c user.name=test -c user.email=test@example.org -c gc.autoDetach=false"
    scripts = [
        'rsync -aHAX "$1/" one',
        'cp -a "$1" two.new; mv two.new two',
        'for n in 1 2 3; do mkdir gone; cp -r "$1/a" gone; rm -r gone; done',
        f'git init -q --template= repo; cd repo; cp -r "$1/a" .; git add a; {git} commit -qm one; {git} gc -q',
    ]
    with mounted(follower, "--write-back") as box:
        programs = [subprocess.Popen(["bash", "-euc", script, "bash", source], cwd=box) for script in scripts]
        assert [program.wait() for program in programs] == [0] * len(scripts)
    with mounted(first) as box:
        assert sorted(os.listdir(box)) == ["one", "repo", "two"]
        assert describe(box / "one") == describe(box / "two") == describe(source)
        subprocess.run(["git", "fsck", "--strict"], cwd=box / "repo", check=True)


def operation(rng):
    """A random system call, as a function of the root directory."""
    one, two = ("/".join(rng.choices("abc", k=rng.choice([1, 1, 2, 2, 3]))) for _ in range(2))
    data, offset = rng.randbytes(rng.choice([1, 3000, 3000, 200_000])), rng.choice([0, 0, 100, 5000, 450_000])
    mode = rng.choice([0o700, 0o755, 0o2775])

    def write(path, flags):
        with open(os.open(path, os.O_WRONLY | flags, 0o644), "wb", 0) as file:
            return os.pwrite(file.fileno(), data, offset)

    choices = [
        (6, lambda root: write(root / one, os.O_CREAT)),
        (1, lambda root: write(root / one, os.O_APPEND)),
        (1, lambda root: write(root / one, os.O_CREAT | os.O_TRUNC)),
        (5, lambda root: os.mkdir(root / one)),
        (5, lambda root: os.rename(root / one, root / two)),
        (3, lambda root: os.unlink(root / one)),
        (2, lambda root: os.rmdir(root / one)),
        (1, lambda root: os.truncate(root / one, offset)),
        (2, lambda root: os.chmod(root / one, mode)),
        (1, lambda root: os.chown(root / one, 0, mode)),
        (1, lambda root: os.setxattr(root / one, "user.x", data[:100])),
        (2, lambda root: os.utime(root / one, (0, offset)) or (root / one).stat().st_mtime),
        (3, lambda root: (root / one).read_bytes()),
        (0.3, lambda root: os.link(root / one, root / two)),
        (0.3, lambda root: sorted(os.listdir(root / one))),
        (0.3, sync),
    ]
    return rng.choices([call for _, call in choices], [weight for weight, _ in choices])[0]


def outcome(call, root):
    try:
        return call(root)
    except OSError as error:
        return errno.errorcode[error.errno]


@pytest.mark.parametrize(("seed", "steps"), [(1, 600), (2, 600), pytest.param(3, 6000, marks=pytest.mark.full)])
@pytest.mark.shared_node
def test_random_operations_match_a_local_directory(node, tmp_path, seed, steps):  # noqa: F811
    rng, model = random.Random(seed), tmp_path / "model"
    model.mkdir()
    with mounted(node, "--write-back") as box:
        for number in range(steps):
            # A new directory now and then keeps most of the entries buffered.
            if number % 60 == 0:
                roots = [box / str(number), model / str(number)]
                for root in roots:
                    root.mkdir()
            call = operation(rng)
            assert outcome(call, roots[0]) == outcome(call, roots[1]), number
        assert describe(box, times=False) == describe(model, times=False)
    with mounted(node) as box:
        assert describe(box, times=False) == describe(model, times=False)

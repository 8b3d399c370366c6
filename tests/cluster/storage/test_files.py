"""S3, WebDAV, NFS and FUSE together: one model, snapshots, quotas and a full disk."""

import errno
import os
import random
import subprocess

import pytest
from nodes import wait_for
from shares import Dav, Nfs, errno_of, export, keys, mounted, node  # noqa: F401
from storage import MIB, local_bytes, put, refused, s3_error, verify
from test_backup import empty_node

NFS_QUOTA, NFS_STALE = 69, 70


class OverS3:
    def __init__(self, member):
        self.s3 = member.s3()

    def read(self, path):
        return self.s3.get_object(Bucket="box", Key=path)["Body"].read()

    def list(self, path):
        page = self.s3.list_objects_v2(Bucket="box", Prefix=path, Delimiter="/")
        found = [item["Key"] for item in page.get("Contents", [])] + [item["Prefix"] for item in page.get("CommonPrefixes", [])]
        return sorted(key[len(path) :].rstrip("/") for key in found if key != path)

    def write(self, path, data):
        self.s3.put_object(Bucket="box", Key=path, Body=data)

    def mkdir(self, path):
        self.write(path, b"")

    def remove(self, path):
        self.s3.delete_object(Bucket="box", Key=path)


class OverDav(Dav):
    def read(self, path):
        return self("GET", f"/box/{path}").body

    def list(self, path):
        return super().list(f"/box/{path}")

    def write(self, path, data):
        assert self("PUT", f"/box/{path}", data).status in (201, 204)

    def patch(self, path, offset, data):
        assert self("PUT", f"/box/{path}", data, Content_Range=f"bytes {offset}-{offset + len(data) - 1}/*").status == 204

    def mkdir(self, path):
        assert self("MKCOL", f"/box/{path}").status == 201

    def remove(self, path):
        assert self("DELETE", f"/box/{path}").status == 204

    def rename(self, path, new):
        assert self.move(f"/box/{path}", f"/box/{new}") in (201, 204)


class OverNfs:
    def __init__(self, member):
        self.nfs = Nfs(member, uid=0)
        self.root = self.nfs.mount()

    def handle(self, path):
        return self.nfs.lookup(self.root, path)

    def place(self, path):
        directory, name = os.path.split(path.rstrip("/"))
        return self.handle(directory), name

    def read(self, path):
        return self.nfs.read(self.handle(path))

    def list(self, path):
        return self.nfs.list(self.handle(path))

    def write(self, path, data):
        self.nfs.set(self.nfs.create(*self.place(path), how=0), size=0)
        self.patch(path, 0, data)

    def patch(self, path, offset, data):
        file = self.handle(path)
        verifiers = {self.nfs.write(file, offset + start, data[start : start + MIB]) for start in range(0, len(data), MIB)}
        assert verifiers == {self.nfs.commit(file)}

    def mkdir(self, path):
        self.nfs.mkdir(*self.place(path))

    def remove(self, path):
        self.nfs.remove(*self.place(path), path.endswith("/"))

    def rename(self, path, new):
        self.nfs.rename(*self.place(path), *self.place(new))


class OverFuse:
    def __init__(self, root):
        self.root = root

    def read(self, path):
        return (self.root / path).read_bytes()

    def list(self, path):
        return sorted(os.listdir(self.root / path))

    def write(self, path, data):
        (self.root / path).write_bytes(data)

    def patch(self, path, offset, data):
        with open(self.root / path, "r+b") as file:
            file.seek(offset)
            file.write(data)

    def mkdir(self, path):
        (self.root / path).mkdir()

    def remove(self, path):
        (os.rmdir if path.endswith("/") else os.unlink)(self.root / path)

    def rename(self, path, new):
        # As mv does. During a rename, Linux cannot relocate its entry for a directory that another client has moved.
        (self.root / path).stat()
        (self.root / path).rename(self.root / new)


def step(rng, model, client, number):
    """Makes one random change. The model maps paths to contents; directories end with a slash and are never reused."""
    directory = rng.choice([path for path in model if model[path] is None])
    path, file = rng.choice(list(model)), f"{directory}f{rng.randrange(3)}"
    data = rng.randbytes(rng.choice([1, 500, 500, 70_000, MIB + 9]))
    action = rng.choice([name for name in ["write", "write", "patch", "mkdir", "remove", "rename"] if hasattr(client, name)])
    below = [other for other in model if other == path or path.endswith("/") and other.startswith(path)]
    if action == "mkdir":
        client.mkdir(f"{directory}d{number}/")
        model[f"{directory}d{number}/"] = None
    elif action == "patch" and model[path]:
        offset = rng.randrange(len(model[path]) + 2000)
        client.patch(path, offset, data)
        model[path] = model[path][:offset].ljust(offset, b"\0") + data + model[path][offset + len(data) :]
    elif action == "remove" and path and below == [path]:
        client.remove(path)
        del model[path]
    elif action == "rename" and path and path != file and directory not in below:
        new = file if model[path] else f"{directory}d{number}/"
        client.rename(path, new)
        model.update({new + other[len(path) :]: model.pop(other) for other in below})
    else:
        client.write(file, data)
        model[file] = data


@pytest.mark.parametrize(("seed", "steps"), [(1, 120), pytest.param(2, 2000, marks=pytest.mark.full)])
def test_all_protocols_on_three_nodes_match_one_model(cluster, seed, steps):
    first, rng, model = export(cluster, 3, "--no-root-squash"), random.Random(seed), {"": None}
    _, second, third = cluster.nodes
    # Directories of this size are redirected when they are renamed.
    model |= {"large/": None} | put(first, {f"large/{number}": b"x" for number in range(70)})
    with mounted(third) as root:
        clients = [OverS3(first), OverDav(second, first.ready["access_key"], first.ready["secret_key"]), OverNfs(second), OverFuse(root)]

        clients[1].rename("large/", "moved/")
        model = {path.replace("large/", "moved/"): data for path, data in model.items()}

        def compare(client, path):
            if model[path] is None:
                names = [other[len(path) :].rstrip("/") for other in model if other.startswith(path) and other != path]
                assert client.list(path) == sorted(name for name in names if "/" not in name), (client, path)
            else:
                assert client.read(path) == model[path], (client, path)

        for number in range(steps):
            before = dict(model)
            step(rng, model, rng.choice(clients), number)
            for path in [path for path in model if model[path] is not before.get(path, 0)] + [rng.choice(list(model))]:
                compare(rng.choice(clients), path)
        for client in clients:
            for path in model:
                compare(client, path)


@pytest.mark.essential
def test_a_snapshot_outlives_history_and_is_browsable(cluster, node, tmp_path):  # noqa: F811
    old = put(node, {"dir/changed": os.urandom(3 * MIB), "deleted": os.urandom(3 * MIB), "same": b"same"})
    node.run("snapshot", "create", "box", "monday")
    assert "already has" in refused(node, "snapshot", "create", "box", "monday")
    assert "invalid snapshot name" in refused(node, "snapshot", "create", "box", "../x")
    put(node, {"dir/changed": os.urandom(5 * MIB)})
    node.s3().delete_object(Bucket="box", Key="deleted")
    new = put(node, {"dir/changed": b"new", "added": b"added"})
    node.run("gc", "--free-now")
    assert 6 * MIB < local_bytes(node) < 7 * MIB
    assert node.run("snapshot", "diff", "box", "monday").stdout == "+ added\n- deleted\nM dir/changed\n"
    nfs, dav = Nfs(node), Dav(node)
    handle = nfs.lookup(nfs.mount(), ".snapshots/monday/dir/changed")
    assert nfs.read(handle) == dav("GET", "/box/.snapshots/monday/dir/changed").body == old["dir/changed"]
    assert errno_of(nfs.write, handle, 0, b"x") == errno.EROFS and dav("PUT", "/box/.snapshots/monday/x", b"").status == 403
    with mounted(node) as box:
        assert (sorted(os.listdir(box)), os.listdir(box / ".snapshots")) == (["added", "dir", "same"], ["monday"])
        assert sorted(os.listdir(box / ".snapshots/monday")) == ["deleted", "dir", "same"]
        assert (box / ".snapshots/monday/deleted").read_bytes() == old["deleted"]
        assert errno_of((box / ".snapshots/monday/same").unlink) == errno.EROFS

    assert node.json("view", "rebuild")["equal"]
    node.run("backup", "create", tmp_path / "backup")
    copy = empty_node(cluster)
    copy.run("backup", "restore", tmp_path / "backup")
    copy.start().run("gc", "--free-now")
    copy.run("snapshot", "clone", "box", "monday", "clone")
    verify(copy, old, "clone")
    previous = copy.json("snapshot", "restore", "box", "monday")["previous"]
    assert keys(copy) == sorted(old)
    verify(copy, old)
    copy.run("snapshot", "restore", "box", previous)
    verify(copy, new)

    for key in keys(node):
        node.s3().delete_object(Bucket="box", Key=key)
    assert "has snapshots" in s3_error(node.s3().delete_bucket, Bucket="box")[1]
    node.run("snapshot", "delete", "box", "monday")
    node.run("gc", "--free-now")
    assert local_bytes(node) < MIB and node.status()["history_bytes"] == 0 and errno_of(nfs.read, handle) == NFS_STALE
    node.run("scrub")


def test_a_schedule_keeps_its_newest_snapshots_and_all_others(node):  # noqa: F811
    def names():
        return [snapshot["name"] for snapshot in node.json("snapshot", "list", "box")["snapshots"]]

    node.run("snapshot", "create", "box", "manual")
    node.run("snapshot", "schedule", "box", "--every", "1s", "--keep", "2")
    first = wait_for(lambda: names()[1:])[0]
    wait_for(lambda: first not in (now := names()) and len(now) == 3)
    node.run("snapshot", "schedule", "box", "--every", "off")
    assert names()[0] == "manual" and node.json("snapshot", "list")["schedules"] == {}


def assert_no_room(member, box, statuses):
    """Every protocol refuses two more MiB with its own error, and can still delete."""
    nfs, data = OverNfs(member), os.urandom(2 * MIB)
    found = s3_error(member.s3().put_object, Bucket="box", Key="new", Body=data)[0], Dav(member)("PUT", "/box/new", b"x" * 70_000).status
    assert (*found, errno_of(nfs.patch, "dir/file", MIB, data), errno_of(OverFuse(box).patch, "dir/file", MIB, data)) == statuses
    assert len(nfs.read("dir/file")) == MIB
    (box / "dir/file").unlink()
    assert "dir/file" not in keys(member)


def test_each_protocol_reports_a_quota(node):  # noqa: F811
    node.run("quota", "set", "box", "--size", "1MiB", "--objects", "2")
    put(node, {"dir/file": os.urandom(MIB)})
    put(node, {"dir/file": os.urandom(MIB)})
    assert "stead quota set" in node.run("cp", "box/dir/file", "stead:box/copy", check=False).stderr
    with mounted(node) as box:
        assert os.statvfs(box).f_bavail == 0
        assert_no_room(node, box, (403, 507, NFS_QUOTA, errno.EDQUOT))
        (box / "second").touch()
        assert errno_of((box / "third").touch) == errno.EDQUOT
        node.run("quota", "remove", "box")
        (box / "third").touch()


def test_each_protocol_reports_a_full_disk(cluster, tmp_path):
    cluster.directory = tmp_path
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=300m,mode=700", "tmpfs", tmp_path], check=True)
    try:
        member = export(cluster)
        put(member, {"dir/file": os.urandom(MIB)})
        member.run("snapshot", "create", "box", "early")
        with mounted(member) as box:
            (tmp_path / "filler").write_bytes(bytes(os.statvfs(tmp_path).f_bavail * 4096 - 30 * MIB))
            wait_for(lambda: Dav(member)("PUT", "/box/probe", b"x").status == 507)
            assert_no_room(member, box, (507, 507, errno.ENOSPC, errno.ENOSPC))
        member.run("snapshot", "delete", "box", "early")
    finally:
        cluster.end()
        subprocess.run(["umount", "--lazy", tmp_path], check=True)

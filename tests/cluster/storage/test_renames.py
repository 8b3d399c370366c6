"""Renames of large folders, hard links and deep paths, as every reader of a bucket sees them."""

import json
import os
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from access import User
from shares import Dav, Nfs, export, keys, mounted, node  # noqa: F401
from storage import put, verify
from test_backup import empty_node

LARGE = 70


def fill(member, prefix, count=LARGE):
    """Stores more keys than a rename moves one by one."""
    return put(member, {f"{prefix}{number % 3}/{number}": b"%d" % number for number in range(count)})


def moved(objects, old, new):
    return {new + key.removeprefix(old) if key.startswith(old) else key: body for key, body in objects.items()}


def position(member):
    return next(position for tenant, position, _ in member.head() if tenant == "main")


def events(member, action):
    """The number of events that an action appends."""
    before = position(member)
    action()
    return position(member) - before


def policy(member, *statements):
    rows = [{"Effect": effect, "Principal": "*", "Action": action, "Resource": f"arn:aws:s3:::box/{path}", **dict(more)} for effect, action, path, *more in statements]
    member.s3().put_bucket_policy(Bucket="box", Policy=json.dumps({"Version": "2012-10-17", "Statement": rows}))


@pytest.mark.essential
def test_a_large_folder_keeps_its_handles_history_and_snapshots(cluster, node, tmp_path):  # noqa: F811
    old = fill(node, "photos/") | put(node, {"photos.txt": b"beside", "photos/gone": b"deleted earlier"})
    node.run("snapshot", "create", "box", "before")
    node.s3().delete_object(Bucket="box", Key="photos/gone")
    cid, nfs = node.json("why", "box/photos/0/0")["object"]["cid"], Nfs(node, uid=0)
    handle, folder = nfs.lookup(nfs.mount(), "photos/0/0"), nfs.lookup(nfs.mount(), "photos/1")
    with mounted(node) as box:
        box.chmod(0o711)
        os.mkfifo(box / "photos/pipe")
        os.link(box / "photos/2/2", box / "outside")
        with open(box / "photos/1/1", "ab") as open_file:
            assert events(node, lambda: os.rename(box / "photos", box / "pictures")) == 1
            open_file.write(b" more")
        (box / "outside").write_bytes(b"linked")
        assert (box / "pictures/pipe").is_fifo() and (box / "pictures/2/2").stat().st_nlink == 2
        assert sorted(os.listdir(box)) == ["outside", "photos.txt", "pictures"]
        assert len(os.listdir(box / ".snapshots/before/photos")) == 4
    new = moved(old, "photos/", "pictures/") | {"pictures/1/1": b"1 more", "pictures/2/2": b"linked", "outside": b"linked", "pictures/pipe": b""}
    del new["pictures/gone"]
    new |= put(node, {"photos/0/0": b"another file"})
    node.stop()
    nfs = Nfs(node.start(), uid=0)
    assert keys(node) == sorted(new) and nfs.read(handle) == b"0" and len(nfs.list(folder)) == LARGE // 3
    why = node.run("why", "box/pictures/0/0").stdout
    assert cid in why and "renamed the folder box/photos/ to pictures/" in why
    node.run("undelete", "box/pictures/gone")
    new["pictures/gone"] = b"deleted earlier"
    assert node.json("view", "rebuild")["equal"]
    node.run("gc", "--free-now")
    node.run("backup", "create", tmp_path / "backup")
    node.run("backup", "restore", tmp_path / "backup", "--only", "bucket/box", "--as", "single")
    verify(node, new, "single")
    with mounted(node, bucket="single") as single:
        assert (single / "pictures/pipe").is_fifo() and (single / "outside").samefile(single / "pictures/2/2")
        assert single.stat().st_mode == 0o40711
    copy = empty_node(cluster)
    copy.run("backup", "restore", tmp_path / "backup")
    verify(copy.start(), new)
    copy.run("snapshot", "restore", "box", "before")
    assert keys(copy) == sorted(old)
    verify(copy, old)


def test_the_files_of_a_replaced_folder_can_be_undeleted(node):  # noqa: F811
    put(node, {"site/old": b"old", "site/0/0": b"overwritten"})
    new = moved(fill(node, "next/"), "next/", "site/")
    assert Dav(node).move("/box/next/", "/box/site/") == 204
    assert keys(node) == sorted(new) and "site/old" in node.run("ls", "--deleted", "box/site/").stdout
    node.run("undelete", "box/site/old")
    verify(node, new | {"site/old": b"old"})


def test_a_listing_continues_while_its_folders_move(node):  # noqa: F811
    for name in "abc":
        fill(node, f"top/{name}/")
    nfs = Nfs(node, uid=0)
    root = nfs.mount()
    top = nfs.lookup(root, "top")
    nfs.rename(top, "c", top, "0")
    seen, cookie, end, name = [], 0, False, "top"
    while not end:
        page, cookie, end = nfs.page(top, cookie, size=190 if cookie == 0 else 140)
        seen += page
        for entry in page[: 2 - len(seen) + len(page)]:
            nfs.rename(top, entry, root, f"out-{entry}")
        nfs.rename(root, name, root, name := name + "x")
    assert seen == ["0", "a", "b"] and len(name) > 4


@pytest.mark.parametrize("count", [3, LARGE])
def test_a_file_that_is_created_during_a_rename_moves_with_its_folder(cluster, count):
    first = export(cluster, 3, "--no-root-squash")
    expected, stop = fill(first, "d0/", count), threading.Event()
    mover = Nfs(first, uid=0)
    root = mover.mount()
    folder = mover.lookup(root, "d0")

    def create(member):
        nfs, names = Nfs(member, uid=0), []
        while not stop.wait(0.05) and (count == LARGE or len(names) < 20):
            nfs.create(folder, name := f"{member.number}-{len(names)}")
            names.append(name)
        return names

    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(create, member) for member in cluster.nodes[1:]]
        try:
            for number in range(12):
                mover.rename(root, f"d{number}", root, f"d{number + 1}")
        finally:
            stop.set()
    created = [f"d12/{name}" for writer in writers for name in writer.result()]
    files = [key for key in keys(first) if not key.endswith("/")]
    assert created and files == sorted([*moved(expected, "d0/", "d12/"), *created])


@pytest.mark.parametrize(
    "denial",
    [
        ("s3:GetObject", "team/a/1/*"),
        ("s3:DeleteObject", "*/4"),
        ("s3:PutObject", "team/b/2/*"),
        ("s3:PutObjectTagging", "team/b/*"),
        ("s3:GetObject", "*", ("Condition", {"StringEquals": {"s3:ExistingObjectTag/class": "secret"}})),
    ],
)
def test_a_rename_cannot_bypass_a_policy(node, denial):  # noqa: F811
    objects, user = fill(node, "team/a/"), User(node, "writer", "--bucket", "box")
    node.s3().put_object_tagging(Bucket="box", Key="team/a/1/4", Tagging={"TagSet": [{"Key": "class", "Value": "secret"}]})
    policy(node, ("Deny", *denial))
    dav = Dav(node, user.key, user.secret)
    assert dav.move("/box/team/a/", "/box/team/b/") == 403 and keys(node) == sorted(objects)
    policy(node, ("Deny", "s3:*", "private/*"), ("Allow", "s3:GetObject", "*.jpg"))
    assert events(node, lambda: dav.move("/box/team/a/", "/box/team/b/")) == 1
    assert keys(node) == sorted(moved(objects, "team/a/", "team/b/"))


def test_a_denial_covers_the_history_under_both_paths(node):  # noqa: F811
    fill(node, "hr/")
    put(node, {"hr/salaries": b"secret"})
    node.s3().delete_object(Bucket="box", Key="hr/salaries")
    fill(node, "work/", 100)
    cid, dav, admin = node.json("why", "box/work/0/99")["object"]["cid"], Dav(node), User(node)
    assert dav.move("/box/hr/", "/box/public/") == dav.move("/box/work/", "/box/secret/") == 201
    policy(node, ("Deny", "s3:GetObject", "hr/*"), ("Deny", "s3:GetObject", "secret/*"))
    assert [admin.call("why", path=f"box/public/{key}").status for key in ("0/0", "salaries")] == [200, 404]
    assert admin.call("ipfs/export", cid=cid).status == 403


def test_locked_versions_stay_under_their_keys(node):  # noqa: F811
    s3 = node.s3()
    s3.put_bucket_versioning(Bucket="box", VersioningConfiguration={"Status": "Enabled"})
    rule = {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}
    s3.put_object_lock_configuration(Bucket="box", ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": rule})
    objects = fill(node, "a/")
    assert Dav(node).move("/box/a/", "/box/b/") == 201
    assert sorted(version["Key"] for version in s3.list_object_versions(Bucket="box", Prefix="a/")["Versions"]) == sorted(objects)


def test_subscribers_get_each_key_and_other_readers_the_rename(node):  # noqa: F811
    fill(node, "a/")
    dav = Dav(node)
    dav.move("/box/a/", "/box/b/")
    renamed = node.json("stream", "read", "bucket/box", "--type", "directory.renamed")
    assert renamed["data"] == {"bucket": "box", "from": "a/", "to": "b/"}
    node.run("subscription", "create", "indexer", "bucket/box")
    assert events(node, lambda: dav.move("/box/b/", "/box/c/")) > 2 * LARGE


def test_a_link_costs_the_same_however_many_exist(node):  # noqa: F811
    with mounted(node) as box:
        (box / "busybox").write_bytes(b"old")
        for number in range(130):
            os.link(box / "busybox", box / str(number))
        assert events(node, lambda: os.link(box / "7", box / "last")) == events(node, (box / "8").unlink) == 3
        (box / "last").write_bytes(b"new")
        assert (box / "busybox").stat().st_nlink == 131
    verify(node, {"busybox": b"new", "129": b"new"})


def test_paths_may_be_longer_than_s3_keys(node):  # noqa: F811
    deep = "/".join(["d" * 250] * 8)
    with mounted(node) as box:
        (box / deep).mkdir(parents=True)
        (box / deep / "file").write_bytes(b"deep")
        node.run("snapshot", "create", "box", "deep")
        (box / deep / "file").unlink()
        node.run("snapshot", "restore", "box", "deep")
        assert (box / deep / "file").read_bytes() == b"deep"

"""Every object of a bucket appears exactly once in each file protocol, whatever its key."""

import os
import random
import re
import shutil

import pytest
from accounts import s3_code
from conftest import made
from nodes import wait_for
from shares import Dav, Nfs, NfsError, keys, mounted
from smb import Smb
from storage import put, verify

SEGMENTS = ["a", "a", "b.txt", "", ".", "..", "n" * 256, "n" * 256 + "x.jpg", "é" * 130]


@pytest.fixture(scope="module")
def node():
    for cluster in made():
        cluster.settings = '[modules]\nenable = ["nfs", "smb", "webdav"]\n'
        yield cluster.found()


def is_valid(key):
    depth = 0
    for segment in key.split("/"):
        depth += {"": 0, ".": 0, "..": -1}.get(segment, 1)
        if depth < 0:
            return False
    return key != ""


def random_objects(seed):
    """Each content is unique, so it identifies its object under any name."""
    rng = random.Random(seed)
    drawn = {"/".join(rng.choices(SEGMENTS, k=rng.randint(1, 3))) for _ in range(40)}
    names = sorted(filter(is_valid, drawn | {"a", "a/", "a//b", "/a"}))
    return {key: f"object {number}".encode() for number, key in enumerate(names)}


def files_of(root):
    return {str(path.relative_to(root)): path.read_bytes() for path in root.rglob("*") if path.is_file()}


def walk_nfs(nfs, directory, path=""):
    for name in nfs.list(directory):
        handle = nfs.lookup(directory, name)
        try:
            yield path + name, nfs.read(handle)
        except NfsError:
            yield from walk_nfs(nfs, handle, f"{path}{name}/")


@pytest.mark.parametrize("seed", [1, 2])
def test_a_walk_yields_every_object_once(node, seed, tmp_path):
    bucket = f"walk{seed}"
    node.s3().create_bucket(Bucket=bucket)
    objects = put(node, random_objects(seed), bucket)
    node.run("export", "add", bucket, "--allow", "127.0.0.0/8")
    node.run("smb", "add", bucket)

    with mounted(node, bucket=bucket) as root:
        shown = files_of(root)
    assert sorted(shown.values()) == sorted(objects.values())

    nfs = Nfs(node)
    assert sorted(walk_nfs(nfs, nfs.mount(f"/{bucket}"))) == sorted(shown.items())

    dav = Dav(node)
    assert dav.list(f"/{bucket}/") == sorted({path.split("/")[0] for path in shown})
    assert {path: dav("GET", f"/{bucket}/{path}").body for path in shown} == shown

    client = Smb(node, node.ready, share=bucket)
    wait_for(lambda: client.status() == "OK")
    assert client.status(f"lcd {tmp_path}; recurse; prompt; mget *") == "OK"
    assert sorted(files_of(tmp_path).values()) == sorted(objects.values())

    with mounted(node, bucket=bucket) as root:
        rescued = random.Random(seed).sample(sorted(shown), len(shown) // 2)
        for number, path in enumerate(rescued):
            (root / path).rename(root / f"rescued-{number}")
        assert sorted(files_of(root).values()) == sorted(objects.values())
        verify(node, {f"rescued-{number}": shown[path] for number, path in enumerate(rescued)}, bucket)

        for entry in list(root.iterdir()):
            (shutil.rmtree if entry.is_dir() else os.unlink)(entry)
    assert keys(node, bucket) == []


def test_a_substitute_name_never_hides_a_key(node):
    node.s3().create_bucket(Bucket="taken")
    put(node, {"report.pdf": b"hidden", "report.pdf/page": b"page", "marker/": b"content"}, "taken")
    dav = Dav(node)

    (substitute,) = set(dav.list("/taken/")) - {"report.pdf", "marker"}
    assert re.fullmatch(r"report~[0-9a-f]{16}\.pdf", substitute)
    assert dav("PUT", f"/taken/{substitute}", b"changed").status == 204

    put(node, {substitute: b"own"}, "taken")
    files = set(dav.list("/taken/")) - {"report.pdf", "marker"}
    assert sorted(dav("GET", f"/taken/{name}").body for name in files) == [b"changed", b"own"]

    (content,) = dav.list("/taken/marker/")
    assert dav("PUT", f"/taken/marker/{content}", b"changed").status == 403
    verify(node, {"report.pdf": b"changed", substitute: b"own", "marker/": b"content"}, "taken")


def test_a_lock_on_a_substitute_name_protects_its_key(node):
    client = node.s3()
    client.create_bucket(Bucket="locked")
    put(node, {"report": b"hidden", "report/page": b"page"}, "locked")
    dav = Dav(node)
    (substitute,) = set(dav.list("/locked/")) - {"report"}

    lock = b'<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>'
    token = dav("LOCK", f"/locked/{substitute}", lock).headers["Lock-Token"]
    assert s3_code(client.put_object, Bucket="locked", Key="report") == "OperationAborted"
    put(node, {"report/page": b"free"}, "locked")

    assert dav("PUT", f"/locked/{substitute}", b"saved", If=f"({token})").status == 204
    verify(node, {"report": b"saved", "report/page": b"free"}, "locked")

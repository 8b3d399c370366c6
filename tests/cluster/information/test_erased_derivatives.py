"""Erased content leaves IPFS pins, published trees and the search index, and a purged tenant's names leave the disk."""

import base64
import contextlib
import hashlib
import os
import tempfile
from pathlib import Path

import pytest
from access import fetch
from accounts import ok, person, s3
from nodes import Cluster, Node, wait_for
from searching import found, index_bytes, indexed
from storage import files, put, refused, verify
from test_tenants import tenant

RAW = 0x55
DAG_PB = 0x70
SECRET = b"erased-zq7k3x " * 6
FILES = {"secret.txt": SECRET, "kept.txt": b"kept-m4v9w"}


@pytest.fixture
def node(cluster: Cluster) -> Node:
    node = cluster.found()
    node.s3().create_bucket(Bucket="box")
    return node


def holding(node: Node, text: bytes) -> list[str]:
    """The files of the data directory that contain a text."""
    paths = []
    for path in files(node.data):
        with contextlib.suppress(FileNotFoundError):
            if text in path.read_bytes():
                paths.append(str(path.relative_to(node.data)))
    return paths


def sized(data: bytes) -> bytes:
    """Prefixes up to 16 KiB with their length, as a varint."""
    high, low = divmod(len(data), 128)
    return bytes([low | 128, high] if high else [low]) + data


def import_folder(node: Node, car: Path, path: str) -> str:
    """Imports `FILES`, each in two blocks, so that no CID equals that of its object. Returns the root."""
    blocks = {}

    def add(codec: int, data: bytes) -> bytes:
        cid = bytes([1, codec, 0x12, 32]) + hashlib.sha256(data).digest()
        blocks[cid] = data
        return cid

    def add_node(links: list[tuple[str, bytes]], unixfs: bytes) -> bytes:
        encoded = [b"\x12" + sized(b"\x0a" + sized(cid) + b"\x12" + sized(name.encode())) for name, cid in links]
        return add(DAG_PB, b"".join(encoded) + b"\x0a" + sized(unixfs))

    def add_file(content: bytes) -> bytes:
        links = [("", add(RAW, part)) for part in (content[:-1], content[-1:])]
        return add_node(links, bytes([0x08, 2, 0x18, len(content), 0x20, len(content) - 1, 0x20, 1]))

    root = add_node([(name, add_file(content)) for name, content in sorted(FILES.items())], b"\x08\x01")
    header = b"\xa2eroots\x81\xd8\x2a\x58\x25\x00" + root + b"gversion\x01"
    car.write_bytes(sized(header) + b"".join(sized(cid + data) for cid, data in blocks.items()))
    node.run("ipfs", "import", car, path)
    return "b" + base64.b32encode(root).decode().lower().rstrip("=")


def is_pinned(node: Node, root: str) -> bool:
    return root in node.run("ipfs", "ls", "--json").stdout


@pytest.mark.parametrize("story", ["plain", "renamed", "encrypted", "edited"])
def test_an_erasure_names_and_removes_the_pin_of_an_import(node: Node, tmp_path: Path, story: str) -> None:
    if story == "encrypted":
        rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}
        node.s3().put_bucket_encryption(Bucket="box", ServerSideEncryptionConfiguration={"Rules": [rule]})
    root = import_folder(node, tmp_path / "in.car", "box/site")

    path = "box/site/secret.txt"
    if story == "edited":
        put(node, {"site/secret.txt": b"a later version"})
    if story in ("renamed", "encrypted"):
        node.run("mv", path, "box/moved.txt")
        path = "box/moved.txt"
    if story != "plain":
        # From now on, only the pin knows what was imported.
        node.run("gc", "--free-now")

    node.run("rm", path)
    preview = node.run("erase", path, "--dry-run")
    assert root in preview.stdout + preview.stderr
    assert is_pinned(node, root) and holding(node, SECRET[:13])

    assert f"Removed the IPFS pin {root} at box/site" in node.run("erase", path, "--yes").stdout
    node.run("gc")
    assert not is_pinned(node, root)
    assert holding(node, SECRET[:13]) == []
    refused(node, "ipfs", "export", root, tmp_path / "out.car")
    verify(node, {"site/kept.txt": FILES["kept.txt"]})


def test_a_pin_stays_while_its_files_exist(node: Node, tmp_path: Path) -> None:
    root = import_folder(node, tmp_path / "in.car", "box/site")
    node.run("mv", "box/site/kept.txt", "box/renamed.txt")
    put(node, {"copy": SECRET, "second-copy": FILES["kept.txt"], "same-size": os.urandom(len(SECRET))})
    node.run("rm", "box/copy", "box/second-copy", "box/same-size")
    put(node, {"site/kept.txt": b"an unrelated file under the former name"})
    node.run("rm", "box/site/kept.txt")

    report = node.json("erase", "box/", "--yes")
    assert (report["objects"], report["ipfs_pins"]) == (4, [])
    node.run("gc")
    node.run("ipfs", "export", root, tmp_path / "out.car")


def test_a_member_cannot_remove_or_see_the_pin_of_another_home(node: Node, tmp_path: Path) -> None:
    person(node, "ann", "--role", "member")
    ben = person(node, "ben", "--role", "member")
    root = import_folder(node, tmp_path / "in.car", "home/ann/site")
    put(node, {"ben/copy": SECRET}, "home")
    node.run("rm", "home/ann/site/secret.txt", "home/ben/copy")

    report = ok(node, ben, "POST", "erase", {"bucket": "home", "keys": ["ben/copy"]})
    assert report["objects"] == 1 and root not in str(report)
    assert is_pinned(node, root)


def test_an_old_published_directory_is_served_without_its_erased_file(node: Node) -> None:
    put(node, FILES)
    published = node.json("ipfs", "publish", "box")
    gateway = node.ready["endpoints"]["ipfs"]

    node.run("rm", "box/secret.txt")
    wait_for(lambda: fetch(f"{gateway}/ipns/{published['ipns']}/secret.txt").status == 404)
    node.run("erase", "box/secret.txt", "--yes")
    node.run("gc", "--free-now")

    assert holding(node, SECRET[:13]) == []
    assert fetch(f"{gateway}/ipfs/{published['cid']}/kept.txt").read() == FILES["kept.txt"]
    node.run("scrub")


def test_a_node_that_was_offline_erases_text_and_the_names_of_a_tenant(cluster: Cluster) -> None:
    first, _, away = cluster.of(3).nodes
    indexed(first, "docs", FILES)
    key = tenant(first, "acme")
    client = s3(first, key)
    client.put_object(Bucket="box", Key="folder-p2x8d/name-p2x8d.txt", Body=b"text")
    ok(first, person(first, "acme/boss", "--role", "admin"), "PUT", "indexes/box", {"encrypted": True})
    wait_for(lambda: found(away, "zq7k3x") == ["docs/secret.txt"])
    wait_for(lambda: any("search" in path for path in holding(away, b"p2x8d")))
    away.stop()
    assert "state/views.redb" in holding(away, b"p2x8d")

    first.run("rm", "docs/secret.txt")
    first.run("erase", "docs/secret.txt", "--yes")
    first.run("tenant", "delete", "acme", "--with-data", "--yes")
    wait_for(lambda: first.run("gc") and not Path(first.data, "log/acme").exists())

    away.start()
    cluster.settle()
    assert found(away, "zq7k3x") == []
    for node in cluster.nodes:
        node.run("gc")
        wait_for(lambda node=node: not Path(node.data, "tenants/acme").exists())
        assert holding(node, b"p2x8d") == []
        # The index stores words without the letters that they share with the previous one.
        wait_for(lambda node=node: b"q7k3x" not in index_bytes(node))
        # Repair can bring back a block that is still within its grace period.
        assert [path for path in holding(node, b"q7k3x") if not path.startswith("blocks/")] == []
    assert found(away, "m4v9w") == ["docs/kept.txt"]


def test_a_start_removes_the_copies_of_documents_that_a_crash_left(node: Node) -> None:
    with tempfile.TemporaryDirectory(prefix=f"stead-documents-{node.status()['node'][:12]}-") as scratch:
        Path(scratch, "input").write_bytes(SECRET)
        node.kill()
        node.start()
        assert not Path(scratch).exists()

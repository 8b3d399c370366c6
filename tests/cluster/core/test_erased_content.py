"""Erased content leaves every disk in the next garbage collection, and no collection aborts a download."""

import hashlib
import io
import os
import time
import zipfile
from collections.abc import Callable
from http.client import HTTPResponse
from pathlib import Path
from urllib.request import Request, urlopen

import pytest
from accounts import ok, person, send
from databases import sql
from nodes import PATIENCE, Cluster, Node, wait_for
from pools import Disks
from shares import Dav
from storage import MIB, files, put, verify

ERASED = b"ERASED-content"
# Larger than the socket buffers and the read-ahead together.
DOWNLOAD_BYTES = 32 * MIB


def holders(marker: bytes, *directories: str | Path) -> list[str]:
    def contains(path: Path) -> bool:
        try:
            return marker in path.read_bytes()
        except FileNotFoundError:
            return False

    return [str(path) for directory in directories for path in files(directory) if contains(path)]


def marked(size: int) -> bytes:
    """Content that has the marker in every block and shard."""
    return b"".join(ERASED + os.urandom(1000) for _ in range(size // 1000))


def fill(node: Node) -> dict[str, bytes]:
    """Stores the folder `old` between other files, so that its packs stay mostly live. Returns the others."""
    kept = {f"kept{number}": os.urandom(size) for number, size in enumerate([60_000] * 4 + [4 * MIB] * 3)}
    put(node, kept)
    put(node, {"old/small": marked(2000), "old/large": marked(2 * MIB)})
    return kept


def erase(node: Node, path: str = "box/old/") -> dict:
    node.run("rm", "-r", path, "--yes")
    return node.json("erase", path, "--yes")


@pytest.fixture
def node(cluster: Cluster) -> Node:
    node = cluster.found()
    node.run("bucket", "create", "box")
    return node


def test_erased_files_go_without_a_rewrite_and_the_history_of_others_stays(node: Node) -> None:
    kept = fill(node)
    shared = os.urandom(100_000)
    kept |= put(node, {"twin": shared})
    put(node, {"old/twin": shared, "deleted": b"still in the trash"})
    node.run("rm", "box/deleted")
    packs = set(files(node.data, "blocks/*.pack"))

    erase(node)
    report = node.json("gc")
    assert report["packs_removed"] == 0 and report["deleted"] > 0 and report["deleted_bytes"] > 2 * MIB
    assert not holders(ERASED, node.data)
    assert packs <= set(files(node.data, "blocks/*.pack"))

    node.run("undelete", "box/deleted")
    node.kill()
    node.start().run("scrub")
    verify(node, kept | {"deleted": b"still in the trash"})


def test_content_that_is_uploaded_again_survives(node: Node) -> None:
    content = {"small": marked(2000), "large": marked(2 * MIB)}
    fill(node)
    for collects_first in False, True:
        put(node, {f"old/{key}": body for key, body in content.items()})
        erase(node)
        if collects_first:
            node.run("gc")
        again = put(node, {f"again/{key}": body for key, body in content.items()})
        node.run("gc")
        verify(node, again)
        erase(node, "box/again/")


def test_an_offline_node_and_a_crashed_one_erase_when_they_return(cluster: Cluster) -> None:
    first, crashed, offline = cluster.of(3).nodes
    first.run("bucket", "create", "box")
    first.run("bucket", "set", "box", "--erasure", "2+1")
    kept = fill(first)
    wait_for(lambda: all(holders(ERASED, Path(member.data, "blocks")) for member in cluster.nodes))
    assert offline.stop() == 0

    erase(first)
    crashed.kill()
    crashed.start()
    offline.start()
    cluster.settle()

    def is_gone() -> bool:
        # The blocks are seconds old, and a restart may forget that they need no grace period.
        for member in cluster.nodes:
            member.run("gc", "--grace", "1s")
        return not holders(ERASED, *(member.data for member in cluster.nodes))

    wait_for(is_gone)
    verify(offline, kept)


def test_repair_does_not_copy_erased_content_back_from_a_returning_node(cluster: Cluster) -> None:
    *online, offline = cluster.of(3).nodes
    online[0].run("bucket", "create", "box")
    fill(online[0])
    wait_for(lambda: all(member.blocks() == offline.blocks() for member in online))
    assert offline.stop() == 0
    # Block ages are whole seconds, and repair fetches a block that may have been stored after its deletion.
    time.sleep(3)

    def is_gone_online() -> bool:
        # A collection waits for the stopped node until its connection has timed out.
        for member in online:
            member.run("gc")
        return not holders(ERASED, *(member.data for member in online))

    erase(online[0])
    wait_for(is_gone_online)
    offline.start()
    cluster.settle()
    online[0].wait_can_lose(1)

    # A node that catches up from a snapshot applies the grace period.
    offline.run("gc", "--grace", "1s")
    assert not holders(ERASED, *(member.data for member in cluster.nodes))


def test_a_pool_erases_on_every_disk(cluster: Cluster, tmp_path: Path) -> None:
    with Disks(tmp_path) as disks:
        node = cluster.found()
        paths = disks.several(3)
        node.run("disk", "add", "--parity", "1", *paths)
        node.run("bucket", "create", "box")
        kept = fill(node)
        assert holders(ERASED, *paths)

        erase(node)
        node.run("gc")
        assert not holders(ERASED, node.data, *paths)
        node.run("scrub")
        verify(node, kept)
        cluster.end()


def test_an_external_store_is_rewritten_only_for_its_own_files(node: Node, tmp_path: Path) -> None:
    kept = fill(node)
    node.run("store", "add", "nas", "dir", "--path", tmp_path, "--no-encrypt")
    node.run("bucket", "set", "box", "--store", "nas")
    node.run("store", "wait")
    assert holders(ERASED, tmp_path)

    erase(node)
    node.run("gc")
    assert not holders(ERASED, node.data, tmp_path)
    verify(node, kept)

    # This leaves garbage in the store, which the erasure of a local file must not touch.
    node.run("rm", "box/kept0")
    node.run("gc", "--retention", "0s")
    packs = files(tmp_path, "packs/*")
    node.run("bucket", "create", "local")
    put(node, {"old/file": marked(2000)}, "local")
    erase(node, "local/old/")
    node.run("gc")
    assert files(tmp_path, "packs/*") == packs


@pytest.mark.parametrize("kind", ["bucket", "db", "volume"])
def test_a_purge_from_the_trash_erases(node: Node, kind: str, tmp_path: Path) -> None:
    kept = put(node, {"small": os.urandom(60_000), "large": os.urandom(8 * MIB)})
    if kind == "bucket":
        node.run("bucket", "create", "gone")
        put(node, {"small": marked(2000), "large": marked(MIB)}, "gone")
        node.run("rm", "-r", "gone/", "--yes")
    elif kind == "db":
        node.run("db", "create", "gone")
        sql(node, "gone", f"create table t(v); insert into t values ('{ERASED.decode()}')")
    else:
        (tmp_path / "image").write_bytes(marked(MIB).ljust(2 * MIB, b"\0"))
        node.run("volume", "import", "gone", tmp_path / "image")
    node.run(kind, "delete", "gone", "--yes")
    node.run("gc")
    assert holders(ERASED, node.data)

    node.run("trash", "purge", f"{kind}/gone", "--yes")
    node.run("gc")
    assert not holders(ERASED, node.data)
    verify(node, kept)


def test_erase_names_snapshots_and_backups_but_no_backup_to_a_member(node: Node, tmp_path: Path) -> None:
    ben = person(node, "ben", "--role", "member")
    node.run("snapshot", "create", "home", "before")
    ok(node, ben, "PUT", "objects/home/ben/old/file", marked(2000))
    node.run("snapshot", "create", "home", "with-file")
    node.run("backup", "create", tmp_path / "backup")
    ok(node, ben, "PUT", "objects/home/ben/new/file", b"in no copy")
    node.run("rm", "-r", "home/ben/old/", "--yes")
    node.run("rm", "-r", "home/ben/new/", "--yes")

    def copies(prefix: str) -> tuple:
        report = ok(node, ben, "POST", "erase", {"bucket": "home", "prefix": prefix, "dry_run": True})
        return [name for name in report["snapshots"] if name in ("before", "with-file")], report["in_backups"], report["backups"]

    assert copies("ben/new/") == ([], False, [])
    assert copies("ben/old/") == (["with-file"], True, [])
    printed = node.run("erase", "home/ben/old/", "--yes").stdout
    assert "with-file" in printed and str(tmp_path / "backup") in printed


def open_downloads(node: Node) -> dict[str, HTTPResponse]:
    """Starts a download by each route. Each has its own file, so that none protects another."""
    dav = Dav(node)
    url = node.s3().generate_presigned_url("get_object", {"Bucket": "box", "Key": "old/s3"})
    return {
        "s3": urlopen(url, timeout=PATIENCE),
        "api": send(node, node.ready, "GET", "objects/box/old/api"),
        "webdav": urlopen(Request(f"{dav.url}/box/old/webdav", headers={"Authorization": dav.authorization}), timeout=PATIENCE),
        "zip": send(node, node.ready, "POST", "zip", {"bucket": "box", "keys": ["old/zip", "old/later", "old/small"]}),
        "ipfs": send(node, node.ready, "GET", "ipfs/export?bucket=box&key=old%2Fipfs"),
    }


def erase_and_collect(nodes: list[Node]) -> None:
    erase(nodes[0])
    for member in nodes:
        member.run("gc")


def free_now(nodes: list[Node]) -> None:
    nodes[0].run("rm", "-r", "box/old/", "--yes")
    nodes[0].run("gc", "--free-now", "--yes", limit=3 * PATIENCE)


@pytest.mark.parametrize(("collect", "place"), [(erase_and_collect, "node"), (free_now, "peers"), (free_now, "store")])
def test_running_downloads_finish_whole(cluster: Cluster, tmp_path: Path, collect: Callable, place: str) -> None:
    cluster.settings = '[modules]\nenable = ["webdav"]\n'
    nodes = cluster.of(3 if place == "peers" else 1).nodes
    nodes[0].run("bucket", "create", "box")
    if place == "peers":
        nodes[0].run("bucket", "set", "box", "--erasure", "2+1")
    if place == "store":
        nodes[0].run("store", "add", "nas", "dir", "--path", tmp_path)
        nodes[0].run("bucket", "set", "box", "--store", "nas")

    content = {name: os.urandom(DOWNLOAD_BYTES) for name in ("s3", "api", "webdav", "zip", "ipfs")}
    content |= {"later": os.urandom(3 * MIB), "small": os.urandom(100)}
    put(nodes[0], {f"old/{name}": body for name, body in content.items()})
    cluster.settle()
    downloads = open_downloads(nodes[-1])
    assert {response.status for response in downloads.values()} == {200}

    collect(nodes)
    bodies = {}
    for name, response in downloads.items():
        with response:
            bodies[name] = response.read()
    archive = zipfile.ZipFile(io.BytesIO(bodies["zip"]))
    bodies |= {name: archive.read(f"old/{name}") for name in ("zip", "later", "small")}
    car = bodies.pop("ipfs")
    has_last_block = content["ipfs"][-1000:] in car
    assert has_last_block and len(car) > DOWNLOAD_BYTES
    for name, body in bodies.items():
        assert hashlib.sha256(body).digest() == hashlib.sha256(content[name]).digest(), name

    def is_freed() -> bool:
        nodes[0].run("gc", "--free-now", "--yes", limit=3 * PATIENCE)
        return all(member.status()["blocks"]["bytes"] < MIB for member in nodes)

    wait_for(is_freed)

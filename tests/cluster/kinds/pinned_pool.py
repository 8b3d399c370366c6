"""Records a crashed node with a disk pool and an archived log, and a backup of it. See tests/compat/README.md."""

import contextlib
import re
import shutil
import struct
import sys
from pathlib import Path

import resp
from accounts import s3_code
from compute import build_probe, compute_cluster
from conftest import WHY_NO_LAB, made
from nodes import wait_for
from pools import Disks, wait_protected
from storage import MIB, refused
from test_matrix import TIMEOUT
from test_redis_memtable import put

from . import KINDS, Dataset, pinned
from .base import Kind, blob, contains, equal
from .buckets import ExternalStore
from .variants import definitions, includes

# A node stores the absolute paths of its disks, so they are the same in the recording and in every test.
MOUNTS = Path("/tmp/stead-fixture")
POOL = [MOUNTS / f"disk{number}" for number in range(3)]
ARCHIVE_STORE = MOUNTS / "store"
POOL_KINDS = []


class PoolKind(Kind):
    """Data that only these fixtures have. They write and verify it by name, apart from the kinds of the matrix."""

    separate = True

    def __init_subclass__(cls):
        POOL_KINDS.append(cls)


class FolderQuotas(PoolKind):
    """A folder that has reached its quota, and the default quota of homes."""

    def write(self, node, tag):
        node.run("bucket", "create", tag)
        self.s3(node).put_object(Bucket=tag, Key="folder/first", Body=tag)
        node.run("quota", "set", f"{tag}/folder", "--objects", "1")
        node.run("quota", "set", "home/*", "--size", "1GB")

        return node.json("quota", "list")["home_default"]

    def verify(self, node, tag):
        contains(s3_code(self.s3(node).put_object, Bucket=tag, Key="folder/second", Body=tag), "Quota")
        self.s3(node).put_object(Bucket=tag, Key="outside", Body=tag)
        includes(node.json("quota", "list")["home_default"], self.receipts[tag])


class HistoryLimits(PoolKind):
    """A bucket with a history budget and an erased file, and a database whose shorter history is still delayed."""

    def write(self, node, tag):
        node.run("bucket", "create", tag)
        node.run("bucket", "set", tag, "--history", "7d", "--history-size", "20MiB")

        for key in ("discarded", "erased", "deleted"):
            self.s3(node).put_object(Bucket=tag, Key=key, Body=tag)
            self.s3(node).delete_object(Bucket=tag, Key=key)
            if key == "discarded":
                node.run("gc", "--free-now", "--bucket", tag, limit=TIMEOUT)
        node.run("erase", f"{tag}/erased")

        node.run("db", "create", tag)
        for period in ("20d", "1h"):
            node.run("db", "set", tag, "--history", period)

        return definitions(node, tag)

    def verify(self, node, tag):
        includes(definitions(node, tag), self.receipts[tag])
        equal([item["key"] for item in self.api(node, "GET", f"deleted/{tag}")["items"]], ["deleted"])


class StreamRetention(PoolKind):
    """A stream that keeps one event, and a deleted stream."""

    def append(self, node, stream, text):
        self.api(node, "POST", f"streams/{stream}", {"events": [{"type": "Written", "data": text}]})

    def content(self, node, stream):
        return node.run("stream", "read", stream, "--json", check=False).stdout

    def write(self, node, tag):
        for stream in (tag, f"{tag}-deleted"):
            self.append(node, stream, "trimmed")
        node.run("stream", "retention", tag, "--max-events", "1")
        node.run("stream", "delete", f"{tag}-deleted")

        self.append(node, tag, "retained")
        wait_for(lambda: "trimmed" not in self.content(node, tag))

    def verify(self, node, tag):
        contains(self.content(node, tag), "retained")
        for stream in (tag, f"{tag}-deleted"):
            equal(self.content(node, stream).count("trimmed"), 0)


class PurgedTenants(PoolKind):
    """A deleted tenant whose log was removed by GC."""

    def write(self, node, tag):
        node.run("tenant", "create", tag)
        key = node.json("key", "create", "root", "--tenant", tag)
        self.dataset.s3(node, key).create_bucket(Bucket=tag)
        node.run("tenant", "delete", tag, "--with-data")

        def is_purged():
            node.run("gc", "--grace", "0s", limit=TIMEOUT)
            return not Path(node.data, "log", tag).exists()

        wait_for(is_purged, TIMEOUT)

    def verify(self, node, tag):
        contains(refused(node, "tenant", "create", tag), "was deleted")


class ShardedObjects(PoolKind):
    """An object with a full block, which a pool stores as shards."""

    def write(self, node, tag):
        node.run("bucket", "create", tag)
        self.s3(node).put_object(Bucket=tag, Key="large", Body=blob(tag, MIB + 1))

    def verify(self, node, tag):
        equal(self.s3(node).get_object(Bucket=tag, Key="large")["Body"].read(), blob(tag, MIB + 1))


class MemtableStrings(PoolKind):
    """A Redis string that was journaled as a key and a value. Any other command would merge it into the database."""

    def write(self, node, tag):
        put(node, resp.connect(node), "SET", tag, "unmerged")

    def verify(self, node, tag):
        equal(resp.connect(node)("GET", tag), b"unmerged")

    def check_unmerged(self, node):
        """Fails unless the latest string is in the journal only as a memtable entry, and in no database page."""
        key = max(self.receipts).encode()
        entry = struct.pack("<HHq", len(key), len(b"unmerged"), 0) + key + b"unmerged"
        journal = b"".join(path.read_bytes() for path in Path(node.data, "journal").rglob("*.v1"))

        assert journal.count(key) == journal.count(entry) > 0


@contextlib.contextmanager
def empty_disks():
    """Mounts the pool's disks. Only the mount namespace of this process sees them."""
    assert WHY_NO_LAB is None, WHY_NO_LAB

    with Disks(MOUNTS.parent) as parent, Disks(parent.new(MOUNTS.name)) as disks:
        disks.several(len(POOL))
        yield


def insert_disks(directory):
    """Copies the disks and the log archive of an unpacked fixture to their mount points."""
    shutil.copytree(directory / "mounts", MOUNTS, dirs_exist_ok=True)

    # Unpacking gave the data directory a new inode, so the pool would take it for a copy of a running node.
    data = directory / "1"
    for file in [data / "pool.json", *MOUNTS.glob("*/stead-disk/disk.json")]:
        file.write_text(re.sub(r'"inode": \d+', f'"inode": {data.stat().st_ino}', file.read_text()))


def write_pool_kinds(node, data):
    for kind in POOL_KINDS:
        data.write(node, "setup", only=[kind])


def record(commit, cluster, peer):
    scratch = Path(peer.data).parent
    component = Path(build_probe(scratch)).read_bytes()

    with pinned.compressible_blobs, Dataset(scratch, peer, component, KINDS + POOL_KINDS) as data:
        [node] = pinned.populate_without_postgres(cluster, data, size=1)
        node.run("disk", "add", *POOL, limit=TIMEOUT)
        write_pool_kinds(node, data)

        # The state checkpoint has the tables of every kind. The second generation is only in the log after it.
        ARCHIVE_STORE.mkdir()
        node.run("store", "add", "archive", "dir", "--path", ARCHIVE_STORE)
        assert node.json("log", "archive", "--store", "archive", "--older-than", "0s")["segments"] > 0
        node.run("store", "wait", limit=TIMEOUT)
        node.run("gc", "--grace", "0s", limit=TIMEOUT)
        write_pool_kinds(node, data)

        backup = scratch / "recorded-backup"
        backup.mkdir()
        node.run("backup", "create", backup / "backup", limit=TIMEOUT)
        pinned.save(f"backup-{commit}", backup, data)

        wait_protected(node)
        data.write(node, "the backup", only=pinned.JOURNALED)
        data.write(node, "the backup", only=[MemtableStrings])
        node.kill()
        data.kinds[MemtableStrings].check_unmerged(node)

    shutil.copytree(data.kinds[ExternalStore].directory, cluster.directory / "store")
    shutil.copytree(MOUNTS, cluster.directory / "mounts")
    pinned.save(f"pool-{commit}", cluster.directory, data)


if __name__ == "__main__":
    new_cluster = contextlib.contextmanager(compute_cluster)
    with (
        empty_disks(),
        contextlib.contextmanager(made)() as peers,
        new_cluster([], settings='[tls]\nmode = "off"\n') as recorded,
    ):
        try:
            record(sys.argv[1], recorded, peers.found())
        finally:
            peers.end()

"""Records a crashed cluster with every kind of data, and opens such a record. See tests/compat/README.md."""

import ast
import contextlib
import pprint
import shutil
import sys
import tarfile
import time
from datetime import timedelta
from pathlib import Path
from unittest.mock import patch

import botocore.auth
from compatibility import FIXTURES
from compute import build_probe, compute_cluster
from conftest import WHY_NO_LAB, made
from nodes import Node
from test_matrix import SEPARATE_KINDS, TIMEOUT, free_now, kill, populate, start
from test_wrong_clocks import set_offset

from . import KINDS, Dataset, base
from .buckets import ExternalStore
from .data_models import Redis, Sql, TenantSql, Volumes
from .services import ManagedPostgres

NODES = 3
JOURNALED = [Volumes, Sql, TenantSql, Redis]
# Repetitive content keeps the archive small. Existing archives depend on this value.
compressible_blobs = patch.object(base, "BLOB_PERIOD", 1021)


def populate_without_postgres(cluster, data, size):
    """A PostgreSQL data directory is large, so only the fixture `node-2bb81c58` has one."""
    with patch("test_matrix.SEPARATE_KINDS", [kind for kind in SEPARATE_KINDS if kind is not ManagedPostgres]):
        return populate(cluster, data, size)


def record(name, cluster, peer):
    scratch = Path(peer.data).parent
    with compressible_blobs, Dataset(scratch, peer, Path(build_probe(scratch)).read_bytes()) as data:
        nodes = populate_without_postgres(cluster, data, NODES)
        nodes[0].run("store", "wait", limit=TIMEOUT)
        nodes[0].wait_can_lose(1)
        # Drops the local copies of blocks that are in the external store.
        for node in nodes:
            free_now(data, node)
        data.verify(nodes[0], "GC")
        data.write(nodes[0], "GC", only=JOURNALED)
        kill(*nodes)
    shutil.copytree(data.kinds[ExternalStore].directory, cluster.directory / "store")
    save(name, cluster.directory, data)


def save(name, directory, data):
    """Archives a directory of stopped nodes or with a backup, and the receipts of their dataset."""
    kinds = {kind.name: {field: getattr(kind, field) for field in kind.saved} for kind in data.kinds.values()}
    manifest = {"time": int(time.time()), "generation": data.generation, "kinds": kinds}
    (directory / "manifest.txt").write_text(pprint.pformat(manifest))

    def without_caches(entry):
        parts = Path(entry.name).parts
        is_cache = parts[1:] in [("compute",), ("functions",)] or entry.name.endswith("/ballast")
        return None if is_cache or (len(parts) == 1 and entry.name.endswith(".log")) else entry

    with tarfile.open(FIXTURES / f"{name}.tar.xz", "w:xz", preset=9) as archive:
        archive.add(directory, ".", filter=without_caches)


@contextlib.contextmanager
def loaded(cluster, scratch, size=NODES, classes=KINDS):
    """Adds the nodes of an archive that was unpacked into the cluster's directory, and yields its dataset.

    Locks, keys and objects in the archive expire, so the nodes and the request signer run at the time of the recording.
    """
    manifest = ast.literal_eval((cluster.directory / "manifest.txt").read_text())
    offset, now = manifest["time"] + 60 - int(time.time()), botocore.auth.get_current_datetime
    signing_time = patch.object(botocore.auth, "get_current_datetime", lambda: now() + timedelta(seconds=offset))
    for number in range(1, size + 1):
        cluster.nodes.append(node := Node(cluster.directory / str(number), number))
        set_offset(node, offset)
    with compressible_blobs, signing_time, Dataset(scratch, peer=None, component=None, kinds=classes) as data:
        data.generation, kinds = manifest["generation"], {kind.name: kind for kind in data.kinds.values()}
        for name, fields in manifest["kinds"].items():
            vars(kinds[name]).update(fields)
        yield data


@contextlib.contextmanager
def opened(cluster, scratch):
    """Starts the nodes of an unpacked cluster, and yields its dataset."""
    with loaded(cluster, scratch) as data:
        start(*cluster.nodes)
        cluster.nodes[0].run("store", "set", "nas", "dir", "--path", cluster.directory / "store")
        yield data


if __name__ == "__main__":
    assert WHY_NO_LAB is None, WHY_NO_LAB
    for peers in made():
        with contextlib.contextmanager(compute_cluster)([], settings='[tls]\nmode = "off"\n') as recorded:
            try:
                record(sys.argv[1], recorded, peers.found())
            finally:
                peers.end()

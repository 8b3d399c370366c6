"""Records one node with the kinds in `variants`. See tests/compat/README.md."""

import contextlib
import sys
import tempfile
from pathlib import Path

from compute import build_probe, compute_cluster
from conftest import WHY_NO_LAB
from test_matrix import start

from . import Dataset, pinned
from .variants import VARIANTS, DeletedPostgres

OPTIONS = ("--enable", "apps,ci,functions,media,mirror,nbd,netboot,nfs,oidc,redis,registry,smb,timeseries,vms")
SETTINGS = '[tls]\nmode = "off"\n[nfs]\nportmapper = true\n'


def record(name, cluster, scratch):
    node = cluster.new()
    cluster.nodes.append(node)
    start(node, options=OPTIONS)
    component = Path(build_probe(scratch)).read_bytes()
    with pinned.compressible_blobs, Dataset(scratch, None, component, VARIANTS) as data:
        for kind in VARIANTS:
            # It would take 5 MB, and `node-2bb81c58` has it.
            if kind is not DeletedPostgres:
                data.write(node, "setup", only=[kind])
        # Only a clean stop saves the recent log lines.
        assert node.stop() == 0
    pinned.save(name, cluster.directory, data)


if __name__ == "__main__":
    assert WHY_NO_LAB is None, WHY_NO_LAB
    new_cluster = contextlib.contextmanager(compute_cluster)
    with tempfile.TemporaryDirectory() as directory, new_cluster([], settings=SETTINGS) as recorded:
        record(sys.argv[1], recorded, Path(directory))

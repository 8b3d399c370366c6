"""The data directories of release 2bb81c58 open with all of their data."""

# ruff: noqa: F811

import pytest
from kinds import pinned
from kinds.pinned_node import OPTIONS
from kinds.variants import VARIANTS
from test_compatibility import check_crashed_cluster, unpack_cluster, workload_cluster  # noqa: F401
from test_matrix import TIMEOUT, start

pytestmark = pytest.mark.parametrize("views", ["kept", "deleted"])


def test_a_crashed_cluster_keeps_every_kind_of_data(workload_cluster, tmp_path, views):
    check_crashed_cluster("cluster-2bb81c58", workload_cluster, tmp_path, views)


def test_a_node_keeps_its_optional_stored_forms(workload_cluster, tmp_path, views):
    check_node("node-2bb81c58", workload_cluster, tmp_path, views)


def check_node(name, workload_cluster, tmp_path, views):
    unpack_cluster(name, workload_cluster, views)
    # The node runs under faketime, at the time of the recording.
    with pinned.loaded(workload_cluster, tmp_path, size=1, classes=VARIANTS) as data:
        [node] = workload_cluster.nodes
        start(node, options=OPTIONS)
        # Unlike --free-now, this keeps the trash.
        node.run("gc", "--grace", "0s", limit=TIMEOUT)
        node.run("scrub", limit=TIMEOUT)
        data.verify(node, "the upgrade", only=VARIANTS)
        node.run("log", "verify")
        assert node.json("view", "rebuild")["different"] == []

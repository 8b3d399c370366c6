"""The procedures of `test_matrix.py`, on clusters whose early log segments were dropped."""

import os
from pathlib import Path

import pytest
import test_matrix as matrix
from nodes import wait_for
from pools import mount
from test_matrix import cluster, component, data, peer, small_disk  # noqa: F401


def drop_segments(*nodes):
    """Waits until every node has deleted them."""
    logs = nodes[0].json("log", "archive", "--drop", "--older-than", "0s")["logs"]
    logs = [log for log in logs if log["position"] > 1]
    assert len(logs) > 1 and all(log["local_start"] > 1 for log in logs), logs
    for node in nodes:
        for log in logs:
            directory, first = Path(node.data, "log", log["tenant"]), f"{log['local_start']:020}"
            wait_for(lambda directory=directory, first=first: min(os.listdir(directory)).startswith(first))


def after_a_drop(procedure):
    def run(cluster, data, *nodes):  # noqa: F811
        drop_segments(*nodes)
        # The journals that this leaves are what the procedures expect.
        data.check(nodes[0], "dropping the segments")
        node = procedure(cluster, data, *nodes)
        node.run("log", "verify", "--replay", limit=matrix.TIMEOUT)
        return node

    run.__name__ = procedure.__name__
    return run


@pytest.mark.parametrize("procedure, size", [(matrix.crash, 1), *matrix.PROCEDURES])
def test_every_kind_survives(cluster, data, procedure, size):  # noqa: F811
    matrix.run(after_a_drop(procedure), size, cluster, data)


@pytest.mark.parametrize("procedure, size", [(matrix.full_disk, "300m"), (matrix.lose_each_disk, "1g")])
def test_every_kind_survives_on_a_small_disk(small_disk, data, procedure, size):  # noqa: F811
    mount("-o", f"remount,size={size}", small_disk.directory)
    matrix.run(after_a_drop(procedure), 1, small_disk, data)

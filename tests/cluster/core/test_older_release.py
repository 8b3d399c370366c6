"""Members and edges of release 2bb81c58 are refused, and its clusters upgrade with all nodes stopped."""

import os
import subprocess

import pytest
from mirror_sites import Fleet, Mirror
from mirrors import Edge, fetch, wait_rotation
from nodes import BINARY, start_all, wait_for
from storage import check, mixed, put, verify, wait_check
from upstreams import Upstream

REFUSAL = "older than 1d823f41; stop all nodes and upgrade them together"
# A node without a leader waits 30 seconds before it reports that it is ready.
TIMEOUT = 120


@pytest.fixture
def older_binary():
    return os.environ["STEAD_OLDER_BIN"]


def test_a_rolling_upgrade_is_refused_and_an_offline_upgrade_keeps_the_data(cluster, older_binary, monkeypatch):
    monkeypatch.setattr("nodes.BINARY", older_binary)
    first, second, upgraded = cluster.of(3).nodes
    first.s3().create_bucket(Bucket="box")
    objects = put(first, mixed())
    first.wait_can_lose(1)

    assert upgraded.stop() == 0
    upgraded.binary = BINARY
    upgraded.start(wait=False).wait_ready(TIMEOUT)
    wait_for(lambda: REFUSAL in upgraded.log(), otherwise="the upgraded node does not log the refusal")
    wait_check(upgraded, "old members", REFUSAL)

    # The older nodes still have a quorum.
    cluster.leader()
    objects |= put(second, mixed("meanwhile", large=1))

    for node in cluster.nodes:
        assert node.stop() == 0
        node.binary = BINARY
    start_all(cluster.nodes, TIMEOUT)
    cluster.settle()

    objects |= put(upgraded, mixed("later", large=1))
    for node in cluster.nodes:
        verify(node, objects)
        node.run("log", "verify")
        assert check(node, "old members") == ""
    first.wait_can_lose(1)


def test_an_older_node_cannot_join(cluster, older_binary):
    member = cluster.found()
    older = cluster.new()
    older.binary = older_binary
    cluster.nodes.append(older)

    older.start("--join", member.ticket(), wait=False)
    wait_for(lambda: REFUSAL in older.log(), otherwise="the older node does not print the refusal")
    assert len(member.status()["nodes"]) == 1


def test_an_older_edge_is_refused_until_the_cluster_upgrades_it(cluster, older_binary, tmp_path):
    with Upstream(tmp_path) as upstream:
        upstream.write("readme", "hello")
        mirror = Mirror(cluster.found("--enable", "mirror"), upstream)
        fleet = Fleet(mirror, tmp_path, {"a": ""})
        (tmp_path / "a.token").write_text(mirror.node.run("mirror", "token", "a").stdout)
        edge = Edge(tmp_path, "a", "--accept-upgrades")
        edge.command[0] = older_binary

        def status():
            return mirror.node.query("mirror", "status")["nodes"]["a"]

        with edge:
            wait_for(lambda: "stead mirror upgrade start" in edge.log())
            wait_for(lambda: status()["state"] == "online")
            assert any("no longer supports" in problem["message"] for problem in status()["problems"])
            assert not status()["projects"]["demo"]["in_rotation"]

            release = tmp_path / "release"
            release.write_text(f'#!/bin/sh\nexec {BINARY} "$@"\n')
            mirror.node.run("mirror", "upgrade", "start", release, "--soak", "1s", "--wait", limit=180)
            mirror.sync()
            wait_rotation(mirror.node, "demo", "a")
            assert fetch(f"{fleet.url('a')}/readme").text == "hello"
            assert not any("no longer supports" in problem["message"] for problem in status()["problems"])


def test_an_edge_and_a_mount_refuse_an_older_node(cluster, older_binary, tmp_path, monkeypatch):
    # Only the node is older: `mirrors` and this module have imported BINARY already.
    monkeypatch.setattr("nodes.BINARY", older_binary)
    node = cluster.found("--enable", "mirror")
    with Upstream(tmp_path) as upstream:
        Fleet(Mirror(node, upstream), tmp_path, {"a": ""})
        (tmp_path / "a.token").write_text(node.run("mirror", "token", "a").stdout)
        with Edge(tmp_path, "a") as edge:
            wait_for(lambda: "stop all its nodes, upgrade them" in edge.log())

    node.run("bucket", "create", "box")
    (tmp_path / "mount").mkdir()
    command = [BINARY, "--data", node.data, "mount", "box", tmp_path / "mount"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode != 0 and "stop all nodes of the cluster" in done.stderr, done

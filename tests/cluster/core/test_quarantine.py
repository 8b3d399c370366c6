"""Rolled-back and diverged members are quarantined, keep their data, and can be replaced."""

import pathlib
import shutil

import pytest
from nodes import PATIENCE, Node, start_all, wait_for
from test_partitions import get, put

ROLLED_BACK = ("STEAD-0080", "was rolled back")
DIVERGED = ("STEAD-0011", "has a diverged log")


def copy(cluster, node):
    """Copies a data directory. A running node is frozen meanwhile, as for a VM snapshot."""
    clone = Node(cluster.directory / f"copy-{len(cluster.nodes)}", 99)
    node.pause()
    shutil.copytree(node.data, clone.data, ignore=shutil.ignore_patterns("*.sock"))
    node.go_on()
    cluster.nodes.append(clone)
    return clone


def write(node, key):
    wait_for(lambda: put(node, key, key.encode()).returncode == 0, otherwise=f"cannot write {key}")


def assert_exits(node, error):
    assert node.process.wait(PATIENCE) == 1, node.log()
    assert all(part in node.log().splitlines()[-1] for part in error), node.log()


def alarm(node):
    """The message of the quarantine check, or an empty string if it passes."""
    checks = node.health_checks()
    [check] = [check for check in checks if check["name"] == "quarantine"]
    return check["message"] if check["verdict"] == "fail" else ""


def stored_files(node):
    paths = [path for name in ("log", "blocks") for path in pathlib.Path(node.data, name).rglob("*")]
    return {path: path.read_bytes() for path in paths if path.is_file()}


def fork(cluster):
    """Forks the cluster. Returns the stopped node that has `original`, and the two running ones that have `forked`."""
    first, second, third = cluster.nodes
    first.run("bucket", "create", "box")
    cluster.settle()
    second.stop()
    third.stop()
    clone = copy(cluster, third)
    third.start()
    write(first, "original")
    third.stop()
    first.stop()
    start_all([second, clone])
    write(second, "forked")
    write(second, "longer")
    return first, second, clone


def test_a_copy_is_refused_after_isolated_starts_and_a_crash_of_all_peers(three):
    *peers, member = three.nodes
    member.run("bucket", "create", "box")
    member.stop()
    clone = copy(three, member)
    member.start()
    write(member, "acknowledged")
    three.settle(voters=3)
    member.stop()
    for peer in peers:
        peer.kill()

    history = pathlib.Path(clone.data, "raft/history")
    for _ in range(3):
        before = history.read_bytes()
        clone.start(wait=False)
        wait_for(lambda before=before: history.read_bytes() != before)
        clone.kill()
    peers[0].start(wait=False)
    assert_exits(clone.start(wait=False), ROLLED_BACK)
    peers[0].kill()
    assert_exits(clone.start(wait=False), ROLLED_BACK)
    assert "rolled back" in alarm(clone)

    start_all(peers)
    assert "rolled back" in alarm(peers[0])
    member.data = shutil.move(member.data, f"{member.data}-moved")
    member.start()
    wait_for(lambda: not alarm(peers[0]))
    assert get(member, "acknowledged").stdout == "acknowledged"


@pytest.mark.essential
def test_a_snapshot_of_a_running_follower_is_refused(three):
    leader = three.leader()
    leader.run("bucket", "create", "box")
    member = next(node for node in three.nodes if node is not leader)
    clone = copy(three, member)
    for number in range(3):
        write(member, f"key{number}")
    member.kill()
    assert_exits(clone.start(wait=False), ROLLED_BACK)
    assert get(member.start(), "key2").stdout == "key2"


def test_a_sole_voter_that_wrote_after_its_rollback_stops_when_the_learner_returns(cluster):
    voter, learner = cluster.of(2).nodes
    voter.run("bucket", "create", "box")
    clone = copy(cluster, voter)
    write(learner, "original")
    voter.stop()
    learner.stop()
    clone.start()
    write(clone, "forked")
    learner.start(wait=False)
    assert_exits(clone, ROLLED_BACK)
    voter.start()
    assert get(learner.wait_ready(), "original").stdout == "original"


def test_corrupt_verification_files_do_not_refuse_a_member(three):
    member = three.nodes[2]
    member.kill()
    for name in ("history", "peers"):
        pathlib.Path(member.data, "raft", name).write_bytes(b"corrupt")
    member.start()
    three.settle()
    assert [alarm(node) for node in three.nodes] == ["", "", ""]


@pytest.mark.essential
def test_a_diverged_minority_stops_keeps_its_data_and_is_replaced(three):
    minority, *majority = fork(three)
    node_id = minority.status()["node"]
    # Without its observations, as after an upgrade, only the logs can expose the fork.
    pathlib.Path(minority.data, "raft/peers").unlink()
    assert_exits(minority.start(wait=False), DIVERGED)
    files = stored_files(minority)
    assert_exits(minority.start(wait=False), DIVERGED)
    assert minority.run("gc", check=False).returncode == 1
    assert stored_files(minority) == files
    assert get(minority, "original").stdout == "original"
    assert get(minority, "forked").returncode == 1
    # Only the longer of two logs can compare hashes, so the evidence depends on which member compares first.
    assert any(evidence in alarm(minority) for evidence in ("hashes of log main differ", "committed Raft entries differ"))
    for node in majority:
        assert "diverged" in alarm(node)
        write(node, "later")

    three.nodes[:] = majority
    assert get(three.add(approval=("--instead-of", node_id)), "later").stdout == "later"
    wait_for(lambda: not any(alarm(node) for node in three.nodes))


def test_a_fork_without_a_valid_quorum_stops_until_the_operator_chooses(three):
    original, forked, clone = fork(three)
    assert_exits(original.start(wait=False), DIVERGED)
    assert_exits(clone, ROLLED_BACK)
    assert_exits(forked, DIVERGED)
    assert get(forked, "forked").stdout == "forked"
    original.run("cluster", "recover", "--i-have-lost-quorum")
    write(original.start(), "recovered")
    assert get(original, "original").stdout == "original"
    assert not alarm(original)

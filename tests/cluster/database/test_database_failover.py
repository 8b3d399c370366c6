"""Databases on three nodes: forwarding, failover, fencing, and lost journals."""

import shutil

import pytest
from databases import Refused, Transaction, request, sql
from nodes import start_all, wait_for
from storage import refused, wait_check
from test_full import fill, on_disks
from test_postgres import address, connect

COUNT = "select count(*) from t"


def create(node):
    """Makes `node` the primary."""
    node.run("db", "create", "db")
    sql(node, "db", "create table t (v)")


def replicas(node):
    return len(node.json("db", "show", "db")["journal_replicas"])


def test_any_node_serves_and_a_killed_primary_loses_nothing(three):
    first = three.leader()
    a, b = (node for node in three.nodes if node is not first)
    create(first)
    for count, node in enumerate(three.nodes * 2, 1):
        request(node, "db", "insert into t values (1)")
        assert [request(other, "db", COUNT)["results"][0]["rows"] for other in three.nodes] == [[[count]]] * 3
    request(a, "db", "insert into t values (randomblob(3000000))")
    request(a, "db", "insert into t values (1)")
    unfinished = Transaction(a, "db")
    unfinished("begin; delete from t")
    session = request(a, "db", "pragma foreign_keys = off", interactive=True, keep_session=True)["session"]
    first.kill()
    assert sql(b, "db", COUNT) == [[8]]
    assert request(a, "db", "pragma foreign_keys", transaction=session)["results"][0]["rows"] == [[0]]
    with pytest.raises(Refused, match="rolled back|has changed|may or may not"):
        unfinished("commit")
    sql(a, "db", "insert into t values (1)")
    first.start()
    wait_for(lambda: sql(a, "db", COUNT) and replicas(a) == 3, otherwise="the journal lacks the restarted node")
    sql(first, "db", "insert into t values (1)")
    for node in three.nodes:
        node.kill()
    start_all(three.nodes)
    three.settle()
    for node in three.nodes:
        assert sql(node, "db", f"select ({COUNT}), * from pragma_integrity_check") == [[10, "ok"]]


def test_a_paused_primary_serves_nothing_stale_and_a_minority_acknowledges_nothing(three):
    leader = three.leader()
    old, other = (node for node in three.nodes if node is not leader)
    create(old)
    stale = Transaction(old, "db")
    stale("begin; insert into t values ('stale')")
    old.pause()
    sql(other, "db", "insert into t values ('new')")
    old.go_on()
    with pytest.raises(Refused):
        stale("commit")
    assert sql(old, "db", "select v from t") == [["new"]]
    transaction = Transaction(other, "db")
    transaction("begin; insert into t values ('unknown')")
    leader.pause()
    old.pause()
    with pytest.raises(Refused):
        transaction("commit")
    leader.go_on()
    old.go_on()
    three.settle()
    assert sql(old, "db", "select v from t") in ([["new"]], [["new"], ["unknown"]])
    leader.run("db", "delete", "db")
    leader.run("db", "create", "db")
    assert sql(other, "db", "select count(*) from sqlite_schema") == [[0]]


def name_nodes(cluster):
    add = cluster.add
    cluster.add = lambda: add("--name", f"n{len(cluster.nodes)}")
    return cluster


@pytest.fixture
def small_disks(cluster):
    name_nodes(cluster)
    yield from on_disks(cluster, 3)


def primary(node):
    """Reads first, because an idle database has no primary."""
    sql(node, "db", COUNT)
    return node.json("db", "show", "db")["node"]


def test_a_full_primary_hands_over(small_disks):
    leader = small_disks.leader()
    old = next(node for node in small_disks.nodes if node is not leader)
    create(old)
    name, _filler = primary(leader), fill(old)
    wait_for(lambda: primary(leader) not in (None, name))
    sql(leader, "db", "insert into t values (1)")
    assert sql(leader, "db", COUNT) == [[1]]


def test_a_drained_primary_hands_over(cluster):
    old, other, _ = name_nodes(cluster).of(3).nodes
    create(old)
    name = primary(other)
    other.run("node", "drain", name, limit=180)
    wait_for(lambda: primary(old) not in (None, name))
    sql(old, "db", "insert into t values (1)")
    old.kill()
    assert sql(other, "db", COUNT) == [[1]]


def test_a_cluster_stop_lets_the_primary_write_its_final_checkpoint(three):
    leader = three.leader()
    create(next(node for node in three.nodes if node is not leader))
    sql(leader, "db", "insert into t values (1)")

    leader.run("cluster", "stop")
    for node in three.nodes:
        assert node.process.wait(timeout=60) == 0, node.log()
        assert "no final checkpoint" not in node.log()

    # The final checkpoint detaches the database from its journal.
    start_all(three.nodes)
    assert replicas(leader) == 0
    assert sql(leader, "db", COUNT) == [[1]]


def test_a_result_outlives_its_primary(cluster):
    old = cluster.found("--name", "old", "--enable", "postgres")
    other = cluster.of(3).nodes[1]
    create(old)
    # The result exceeds the socket's buffers, so the node is still sending it when the primary moves.
    result = connect(address(old, "db")).cursor().stream("select randomblob(10000) from generate_series(1, 2000)")
    next(result)
    other.run("node", "drain", "old", limit=180)
    wait_for(lambda: primary(old) not in (None, "old"))
    assert len(list(result)) == 1999


@pytest.mark.parametrize("failure", ["stop", "kill"])
def test_two_nodes_go_on_when_the_second_stops(cluster, failure):
    first, second = cluster.of(2).nodes
    create(first)
    getattr(second, failure)()
    sql(first, "db", "insert into t values (1)")
    assert replicas(first) == 1


def test_a_lost_journal_is_reported_and_needs_force(cluster, tmp_path):
    node = cluster.found()
    create(node)
    node.run("db", "recover", "db")
    sql(node, "db", "insert into t values (1)")
    node.kill()
    shutil.rmtree(f"{node.data}/journal")
    wait_check(node.start(), "databases", "cannot recover database db")
    assert "--force" in refused(node, "db", "sql", "db", COUNT)
    assert "recent transactions of database db" in refused(node, "backup", "create", tmp_path)
    node.run("db", "recover", "db", "--force")
    assert sql(node, "db", COUNT) == [[0]]

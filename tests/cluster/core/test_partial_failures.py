"""Failures that leave every process running: a stalled disk, and one broken link."""

import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

from databases import Refused, Transaction, request, sql
from nodes import wait_for


@contextmanager
def stalled_disk(node):
    """Blocks every sync of the node's process."""
    pid = node.process.pid
    calls = "fsync,fdatasync"
    options = ["-e", f"trace={calls}", "-e", f"inject={calls}:delay_enter=900s"]
    log = Path(f"{node.data}.strace")
    with log.open("w") as output:
        tracer = subprocess.Popen(["strace", "-f", "-p", str(pid), *options], stderr=output)
    try:
        wait_for(lambda: "attached" in log.read_text(), otherwise="strace cannot attach to the node")
        yield
    finally:
        tracer.terminate()
        tracer.wait()


def write(node, key):
    node.s3().put_object(Bucket="box", Key=key, Body=b"data")


def reports_stall(node, stalled):
    return f"the disk of {stalled.data} is stalled" in str(node.status())


def test_a_stalled_leader_is_replaced_and_recovers(three):
    leader = three.leader()
    leader_id = leader.status()["node"]
    other = next(node for node in three.nodes if node is not leader)
    other.s3().create_bucket(Bucket="box")
    with ThreadPoolExecutor() as pool, stalled_disk(leader):
        # This write starts a sync. It may fail when the leader changes.
        pool.submit(write, other, "first")
        wait_for(lambda: other.status().get("leader") not in (None, leader_id), 15, "the leader did not change")
        write(other, "during")
        wait_for(lambda: reports_stall(leader, leader))
        wait_for(lambda: reports_stall(other, leader))
        assert "the disk is stalled" in leader.log()
        assert other.status()["leader"] != leader_id
    wait_for(lambda: "the disk responds again" in leader.log())
    three.settle()
    assert not reports_stall(leader, leader)
    assert leader.s3().get_object(Bucket="box", Key="during")["Body"].read() == b"data"
    write(leader, "after")


def test_a_sole_voter_waits_for_its_disk(cluster):
    leader = cluster.of(2).leader()
    leader.s3().create_bucket(Bucket="box")
    with ThreadPoolExecutor() as pool, stalled_disk(leader):
        pending = pool.submit(write, leader, "during")
        wait_for(lambda: "the disk is stalled" in leader.log())
        assert reports_stall(leader, leader)
    pending.result()
    assert "giving up leadership" not in leader.log()


def test_sql_crosses_a_broken_link_and_no_write_runs_twice(three_hosts):
    leader = three_hosts.leader()
    primary, client = (node for node in three_hosts.nodes if node is not leader)
    primary.run("db", "create", "db")
    sql(primary, "db", "create table t (v)")
    transaction = Transaction(client, "db")
    transaction("begin; insert into t values (0)")

    primary.host.isolate()
    client.host.isolate()
    # A new session finds the relay, which the open transaction then uses too.
    assert sql(client, "db", "select count(*) from t") == [[0]]
    transaction("commit")
    for value in range(1, 10):
        request(client, "db", f"insert into t values ({value})")
    assert sql(primary, "db", "select v from t order by v") == [[value] for value in range(10)]

    # The relay has failed, so this write may have an unknown outcome.
    transaction("begin; insert into t values (10)")
    client.host.isolate(False)
    leader.kill()
    with suppress(Refused):
        transaction("commit")
    leader.start()
    three_hosts.settle()
    assert sql(client, "db", "select count(*) - count(distinct v) from t") == [[0]]

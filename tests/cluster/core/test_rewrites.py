"""Rewriting volumes and databases neither fills the disk nor costs data that is still wanted."""

import os
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from botocore.exceptions import ClientError, ConnectionClosedError
from databases import Transaction, now, request, sql
from nbd import connect, content
from nodes import wait_for
from storage import refused, wait_check
from test_full import on_disks

NBD = ("--enable", "nbd")
MIB = 1 << 20
REWRITE = "update t set round = round + 1, v = randomblob(1000000)"


@pytest.fixture
def small(cluster):
    cluster.add = lambda: cluster.found(*NBD)
    for disks in on_disks(cluster, 1):
        yield disks.nodes[0]


def stored(node):
    try:
        return sum(path.stat().st_size for path in Path(node.data, "blocks").rglob("*"))
    except FileNotFoundError:
        return stored(node)


def rewrite(node, passes):
    with connect(node, "disk") as client:
        for _ in range(passes):
            data = os.urandom(16 * MIB)
            client.write(0, data)
            client.write(16 * MIB, data[::-1])
    return data + data[::-1]


def create_table(node, rows):
    node.run("db", "create", "db")
    sql(node, "db", "create table t (round, v); insert into t values " + ",".join(["(0, randomblob(1000000))"] * rows))


@pytest.mark.essential
def test_a_volume_is_rewritten_beyond_the_size_of_the_disk_and_keeps_its_snapshot(small):
    small.run("volume", "create", "disk", "--size", "32M")
    first = rewrite(small, 1)
    small.run("volume", "snapshot", "create", "disk@first")
    last = rewrite(small, 10)
    small.kill()
    small.start(*NBD)
    assert [content(small, "disk") == last, content(small, "disk@first") == first] == [True, True]
    small.run("scrub")


def test_all_members_free_space_also_while_one_is_offline(cluster):
    a, b, c = (cluster.add(*NBD) for _ in range(3))
    cluster.settle()
    a.run("volume", "create", "disk", "--size", "32M")
    rewrite(a, 4)
    wait_for(lambda: all(stored(node) < 110 * MIB for node in (a, b, c)))
    c.kill()
    last = rewrite(a, 4)
    wait_for(lambda: all(stored(node) < 110 * MIB for node in (a, b)))
    c.start(*NBD)
    b.wait_can_lose(1)
    a.kill()
    cluster.leader()
    assert [content(c, "disk") == last] == [True]


def test_history_keeps_to_its_budget_and_an_open_transaction_keeps_its_state(cluster):
    node = cluster.found()
    create_table(node, 30)
    node.run("db", "set", "db", "--history-size", "40MiB")
    start, reader = now(), Transaction(node, "db")
    tails = "select hex(substr(v, -8)) from t"
    expected = reader(tails)
    reader("begin; select count(*) from t")
    for _ in range(10):
        before = now()
        request(node, "db", REWRITE)
    wait_for(lambda: stored(node) < 220 * MIB)
    assert reader(tails) == expected
    shown = node.json("db", "show", "db")
    assert 25 * MIB < shown["history_bytes"] <= shown["history_max_bytes"] == 40 * MIB
    assert sql(node, "db", "select max(round) from t", "--at", before) == [[9]]
    assert "starts at" in refused(node, "db", "sql", "db", "select 1", "--at", start)
    node.run("gc", "--free-now")
    assert node.json("db", "show", "db")["history_bytes"] == 0
    assert sql(node, "db", "pragma integrity_check") == [["ok"]]


@pytest.mark.essential
def test_history_yields_with_a_warning_before_writes_fail(small):
    create_table(small, 16)
    small.run("db", "set", "db", "--history-size", "1GiB")
    for _ in range(20):
        request(small, "db", REWRITE)
    wait_check(small, "databases", "was shortened")
    assert sql(small, "db", "select min(round), count(*) from t") == [[20, 16]]


def test_the_commands_that_free_space_work_on_a_full_disk(small):
    create_table(small, 1)
    small.run("volume", "create", "disk", "--size", "32M")
    small.run("volume", "snapshot", "create", "disk@first")
    size = os.statvfs(small.data)
    with open(Path(small.data, "filler"), "wb") as filler:
        os.posix_fallocate(filler.fileno(), 0, size.f_bavail * size.f_frsize - 20 * MIB)
    assert "is full" in refused(small, "db", "sql", "db", REWRITE)
    small.run("db", "set", "db", "--history", "0s")
    small.run("volume", "snapshot", "delete", "disk@first")
    small.run("gc", "--free-now")


def test_history_yields_to_an_upload_only_if_that_makes_it_fit(small, tmp_path):
    def upload(excess):
        disk = os.statvfs(small.data)
        (tmp_path / "file").write_bytes(os.urandom(disk.f_bavail * disk.f_frsize + excess))
        with open(tmp_path / "file", "rb") as body:
            small.s3().put_object(Bucket="box", Key="file", Body=body)

    create_table(small, 16)
    small.run("bucket", "create", "box")
    for _ in range(4):
        request(small, "db", REWRITE)
    history = small.json("db", "show", "db")["history_bytes"]
    with pytest.raises((ClientError, ConnectionClosedError)):
        upload(100 * MIB)
    assert small.json("db", "show", "db")["history_bytes"] >= history > 30 * MIB
    upload(-20 * MIB)
    assert small.json("db", "show", "db")["history_bytes"] < history


def test_backups_of_a_volume_that_is_being_rewritten_are_complete(cluster, tmp_path):
    node = cluster.found(*NBD)
    node.run("volume", "create", "disk", "--size", "32M")
    rewrite(node, 1)
    with ThreadPoolExecutor() as pool:
        backups = pool.submit(lambda: [node.run("backup", "create", tmp_path) for _ in range(3)])
        while not backups.done():
            rewrite(node, 1)
        backups.result()
    node.run("backup", "verify", tmp_path)

"""Volumes and databases on full disks can still be read, copied and shrunk."""

import itertools
import os
import sqlite3
from contextlib import suppress
from pathlib import Path

import pytest
from botocore.exceptions import ClientError, ConnectionClosedError
from databases import now, sql
from nbd import connect, content, run, uri
from nodes import wait_for
from test_full import fill, on_disks
from test_rewrites import stored

NBD = ("--enable", "nbd")
MIB = 1 << 20
RESERVE = 30 * MIB


def free(node):
    disk = os.statvfs(node.data)
    return disk.f_bavail * disk.f_frsize


def leave(node, size):
    with open(Path(node.data, "filler"), "ab") as filler:
        os.posix_fallocate(filler.fileno(), filler.tell(), max(free(node) - size, 1))


@pytest.fixture(params=[pytest.param(1, marks=pytest.mark.essential), 3])
def nodes(cluster, request):
    add = cluster.add
    cluster.add = lambda: add(*NBD)
    for disks in on_disks(cluster, request.param):
        for node in disks.nodes:
            leave(node, RESERVE + 70 * MIB)
        yield disks.nodes


def fill_with_objects(nodes):
    s3, keys = nodes[0].s3(), itertools.count()
    for size in (8 * MIB, MIB):
        with suppress(ClientError, ConnectionClosedError):
            while True:
                s3.put_object(Bucket="box", Key=str(next(keys)), Body=os.urandom(size))


def crash(cluster):
    for node in cluster.nodes:
        node.kill()
        leave(node, RESERVE - MIB)
    for node in cluster.nodes:
        node.start(*NBD, wait=False)
    for node in cluster.nodes:
        node.wait_ready()


def test_a_database_that_filled_the_disk_is_exported_backed_up_and_emptied(cluster, nodes, tmp_path):
    node, rows = nodes[0], 0
    node.run("db", "create", "db")
    (tmp_path / "usb").mkdir()
    node.run("backup", "target", "add", "usb", "dir", "--path", tmp_path / "usb", "--every", "off")
    sql(node, "db", "create table t (v); create table kept as select randomblob(50000) v")
    kept = sql(node, "db", "select hex(v) from kept")
    for size in (4_000_000, 500_000):
        insert = ("db", "sql", "db", f"insert into t values (randomblob({size}))")
        while (result := node.run(*insert, check=False)).returncode == 0:
            rows += 1
        assert "is full" in result.stderr
    crash(cluster)
    [[count]] = sql(node, "db", "select count(*) from t")
    assert count >= rows > 5
    node.run("db", "export", "db", tmp_path / "db.sqlite")
    assert sqlite3.connect(tmp_path / "db.sqlite").execute("select count(*) from t").fetchall() == [(count,)]
    node.run("backup", "create", tmp_path / "backup")
    node.run("backup", "target", "set", "usb", "--keep-daily", "1")
    node.run("backup", "create", "--target", "usb")

    sql(node, "db", "delete from t where rowid = 1")
    sql(node, "db", "drop table t")
    node.run("gc", "--free-now")
    wait_for(lambda: all(free(member) > RESERVE + 20 * MIB for member in nodes))
    sql(node, "db", "create table again as select randomblob(3000000)")
    assert sql(node, "db", "pragma integrity_check") == [["ok"]]
    assert sql(node, "db", "select hex(v) from kept") == kept


@pytest.mark.parametrize("page_size, auto_vacuum", [(4096, 0), (1024, 2), (65536, 0)])
def test_deleted_rows_return_their_space_and_their_pages_are_reused(cluster, tmp_path, page_size, auto_vacuum):
    def insert(count):
        return f"insert into t select value, printf('%.*c', 90000, char(65 + value % 26)) from generate_series(1, {count})"

    node, file = cluster.found(), tmp_path / "db.sqlite"
    script = f"pragma page_size = {page_size}; pragma auto_vacuum = {auto_vacuum}; create table t (id, v)"
    sqlite3.connect(file).executescript(script)
    node.run("db", "import", "db", file)
    sql(node, "db", insert(100))
    sql(node, "db", "create table large as select randomblob(1000000) from generate_series(1, 30)")
    before = now()
    sql(node, "db", "drop table large; delete from t where id % 3")
    assert sql(node, "db", "select count(*) from large", "--at", before) == [[30]]
    node.run("gc", "--free-now")
    wait_for(lambda: stored(node) < 12 * MIB)
    sql(node, "db", insert(20))
    node.kill()
    node.start()
    assert sql(node, "db", "pragma integrity_check") == [["ok"]]
    assert sql(node, "db", "select count(*) from t where v = printf('%.*c', 90000, char(65 + id % 26))") == [[53]]


def test_uploads_leave_the_space_that_a_volume_s_journal_needs(cluster, nodes, tmp_path):
    node, data = nodes[0], os.urandom(20 * MIB)
    node.run("bucket", "create", "box")
    node.run("volume", "create", "disk", "--size", "20M")
    with connect(node, "disk") as client:
        client.write(0, data)
        client.call("flush", 0)
        fill_with_objects(nodes)
        node.run("backup", "create", tmp_path / "backup")
    crash(cluster)
    wait_for(lambda: node.json("volume", "show", "disk")["node"] is None)

    def is_full():
        for member in nodes:
            leave(member, RESERVE - MIB)
        return "is full" in node.run("bucket", "create", f"new-{os.urandom(4).hex()}", check=False).stderr

    wait_for(is_full)
    run("qemu-io", "-f", "raw", "-d", "unmap", "-c", "discard 4k 16M", "-c", "flush", uri(node, "disk"))
    data = data[:4096] + bytes(16 * MIB) + data[4096 + 16 * MIB :]
    node.run("volume", "export", "disk", tmp_path / "disk.raw")
    assert [(tmp_path / "disk.raw").read_bytes() == data, content(node, "disk") == data] == [True, True]
    wait_for(lambda: free(node) > RESERVE + 8 * MIB)


def test_reads_outlast_a_checkpoint_on_a_disk_without_a_free_byte(cluster):
    for disks in on_disks(cluster, 1):
        [node] = disks.nodes
        s3 = node.s3()
        for number in range(200):
            s3.create_bucket(Bucket=f"box-{number}")
        fill(node)
        wait_for(lambda node=node: "checkpoint failed" in node.log(), 60)
        assert len(s3.list_buckets()["Buckets"]) == 200

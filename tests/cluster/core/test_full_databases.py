"""A disk that another program has filled leaves databases readable and exportable."""

import base64
import json
import os
import sqlite3
import time
import urllib.request
from contextlib import closing
from pathlib import Path
from urllib.parse import urlsplit

import psycopg
import pytest
import redis
from databases import now, sql
from nodes import wait_for
from test_full import fill, on_disks
from test_full_journals import MIB, free, leave
from test_health import metric
from test_postgres import address, connect, rows

MODULES = ("--enable", "postgres", "--enable", "rest", "--enable", "redis")
COUNT = "select count(*) from t"
INSERT = "insert into t (v) values (x'00')"


@pytest.fixture(params=[1, 3])
def nodes(cluster, request):
    for disks in on_disks(cluster, request.param):
        for node in disks.nodes:
            node.stop()
            node.start(*MODULES)
        disks.settle()
        yield disks.nodes


def keyspace(node):
    endpoint = urlsplit(node.ready["endpoints"]["redis"])
    return redis.Redis(endpoint.hostname, endpoint.port, username=node.ready["access_key"], password=node.ready["secret_key"])


def rest(node, path):
    key = base64.b64encode(f"{node.ready['access_key']}:{node.ready['secret_key']}".encode()).decode()
    request = urllib.request.Request(node.ready["endpoints"]["rest"] + path, headers={"Authorization": f"Basic {key}"})
    with urllib.request.urlopen(request, timeout=60) as response:
        return json.load(response)


def keep_free(nodes, size):
    """Resizes the fillers until writes in flight have stopped changing the free space."""
    # A node could release its ballast at any later time, and then accept a write. It would create a missing one again.
    for node in nodes:
        Path(node.data, "ballast").write_bytes(b"")
    while uneven := [node for node in nodes if abs(free(node) - size) > MIB / 2]:
        for node in uneven:
            leave(node, size)
            filler = Path(node.data, "filler")
            os.truncate(filler, filler.stat().st_size - max(size - free(node), 0))
        time.sleep(2)


def check_exports(node, directory):
    directory.mkdir()
    node.run("db", "export", "db", directory / "db.sqlite")
    with closing(sqlite3.connect(directory / "db.sqlite")) as copy:
        assert copy.execute("pragma integrity_check").fetchall() == [("ok",)]
        assert copy.execute(COUNT).fetchall() == [(800,)]
    node.run("db", "export", "db", directory / "t.csv")
    assert len((directory / "t.csv").read_text().splitlines()) == 801


def test_strings_that_were_never_merged_stay_readable(nodes):
    first = nodes[0]
    client, strings = keyspace(first), {f"key{number}": os.urandom(200) for number in range(50)}
    wait_for(lambda: client.mset(strings) and metric(first, "stead_databases_memtable_writes_total"))
    # The sweep merges every two seconds, so the strings are set again just after it has run.
    merges = metric(first, "stead_databases_memtable_merges_total")
    wait_for(lambda: client.mset(strings) and metric(first, "stead_databases_memtable_merges_total") > merges)
    strings = {key: value[::-1] for key, value in strings.items()}
    client.mset(strings)
    for node in nodes:
        node.kill()
    for node in nodes:
        fill(node).rename(Path(node.data, "filler"))
        node.start(*MODULES, wait=False)
    for node in nodes:
        node.wait_ready()
    keep_free(nodes, 10 * MIB)
    for node in nodes:
        assert keyspace(node).mget(strings) == list(strings.values())


@pytest.mark.parametrize("nodes", [1], indirect=True)
def test_a_result_outlives_the_read_only_state(nodes):
    (node,) = nodes
    node.run("db", "create", "db")
    sql(node, "db", "create table t as select value as id, randomblob(10000) as v from generate_series(1, 800)")
    node.stop()
    node.start(*MODULES)
    keep_free(nodes, 10 * MIB)
    # The result exceeds the socket's buffers, so the node is still sending it when the database gets a primary.
    result = connect(address(node, "db")).cursor().stream("select v from t")
    next(result)
    Path(node.data, "filler").unlink()
    wait_for(lambda: node.run("db", "sql", "db", INSERT, check=False).returncode == 0)
    assert len(list(result)) == 799


@pytest.mark.parametrize("state", ["open", "idle", "crashed"])
def test_every_commit_stays_readable_and_writes_resume(nodes, state, tmp_path):
    first = nodes[0]
    first.run("db", "create", "db")
    sql(first, "db", "create table t (id integer primary key, v blob)")
    keyspace(first).set("key", "value")
    times = []
    # The checkpoint of these rows needs more space than releasing the ballast provides.
    for count in (200, 200, 200, 100, 100):
        sql(first, "db", f"insert into t (v) select randomblob(10000) from generate_series(1, {count})")
        times.append(now())
    if state == "idle":
        first.stop()
        first.start(*MODULES)
    if state == "crashed":
        for node in nodes:
            node.kill()
        for node in nodes:
            fill(node).rename(Path(node.data, "filler"))
            node.start(*MODULES, wait=False)
        for node in nodes:
            node.wait_ready()
    # This is too little for a checkpoint or an attachment, but lets members apply events that are in flight.
    keep_free(nodes, 10 * MIB)

    sessions = [connect(address(node, "db")) for node in nodes]
    for node, session in zip(nodes, sessions, strict=True):
        assert sql(node, "db", COUNT) == [[800]]
        assert rest(node, "/db/t?select=id&order=id.desc&limit=1") == [{"id": 800}]
        assert keyspace(node).get("key") == b"value"
        with pytest.raises(psycopg.errors.DiskFull):
            session.execute(INSERT)
        assert rows(session, COUNT) == [(800,)]
        session.execute("pragma foreign_keys = off")
        assert rows(session, COUNT) == [(800,)]
        # A full disk may shorten the stored history, but never the journal. The third insert starts a checkpoint,
        # which may finish before the crash.
        if state == "crashed":
            assert sql(node, "db", COUNT, "--at", times[3]) == [[700]]
        check_exports(node, tmp_path / str(node.number))
    fillers = [fill(node) for node in nodes]
    check_exports(first, tmp_path / "no-free-byte")
    too_large = first.run("db", "sql", "db", "select zeroblob(1000000) from generate_series(1, 80)", check=False)
    assert "export a SQLite file" in too_large.stderr

    for node, filler in zip(nodes, fillers, strict=True):
        filler.unlink()
        Path(node.data, "filler").unlink()
    wait_for(lambda: first.run("db", "sql", "db", INSERT, check=False).returncode == 0)
    for session in sessions:
        assert rows(session, COUNT) == [(801,)]
        session.close()


def test_a_burst_of_strings_still_fits_in_the_reserve(cluster):
    """Each overwritten key changes another page, and then another program takes the space that was held for them."""
    for disks in on_disks(cluster, 1):
        [node] = disks.nodes
        node.stop()
        client = keyspace(node.start(*MODULES))
        for start in range(0, 15000, 500):
            client.mset({f"key{number}": bytes(900) for number in range(start, start + 500)})
        node.stop()
        client = keyspace(node.start(*MODULES))
        node.run("gc", "--free-now", "--yes")
        for start in range(0, 15000, 500):
            client.mset({f"key{number}": "new" for number in range(start, start + 500, 4)})
        leave(node, 25 * MIB)
        node.kill()
        client = keyspace(node.start(*MODULES))
        assert client.get("key14996") == b"new"
        assert client.delete("key0") == 1

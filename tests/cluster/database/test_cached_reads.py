"""Reads that skip the SQLite threads: Redis's cache, and short SQL queries. They must see what any other read sees."""

import contextlib
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
from conftest import made
from databases import request
from nodes import wait_for
from resp import Error, connect
from test_health import metric
from test_postgres import address, create

SETTINGS = '[modules]\nenable = ["postgres", "redis"]\n'
HITS, INLINE = "stead_redis_cache_hits_total", "stead_databases_inline_requests_total"
LOOKUP = "select name from t where id = %s"


@pytest.fixture(scope="module")
def node():
    for cluster in made():
        cluster.settings = SETTINGS
        yield cluster.found()


@contextlib.contextmanager
def counts(node, name, least=1):
    before = metric(node, name)
    yield
    assert metric(node, name) - before >= least


def cached(node, client, key):
    """Reads a key until the cache serves it."""
    value = client("GET", key)
    with counts(node, HITS):
        assert client("GET", key) == value
    return value


CHANGES = [
    ([["SET", "k", "new"]], b"new"),
    ([["APPEND", "k", "er"]], b"older"),
    ([["MSET", "x", "1", "k", "new"]], b"new"),
    ([["SET", "x", "new"], ["RENAME", "x", "k"]], b"new"),
    ([["SET", "x", "new"], ["COPY", "x", "k", "REPLACE"]], b"new"),
    ([["SET", "x", "new"], ["BITOP", "AND", "k", "x"]], b"new"),
    ([["MULTI"], ["SET", "k", "new"], ["EXEC"]], b"new"),
    ([["EVAL", "redis.call('set', string.lower('K'), 'new')", 0]], b"new"),
    ([["DEL", "k"]], None),
    ([["PEXPIREAT", "k", 1]], None),
    ([["RENAME", "k", "x"]], None),
    ([["FLUSHDB"]], None),
    ([["CONFIG", "SET", "maxmemory-policy", "allkeys-random"], ["CONFIG", "SET", "maxmemory", 1], ["DEL", "x"]], None),
]


@pytest.mark.essential
def test_every_kind_of_write_reaches_the_next_get(node):
    for commands, expected in CHANGES:
        database = create(node)
        reader, writer = connect(node, database=database), connect(node, database=database)
        assert writer("SET", "k", "old") == "OK" and cached(node, reader, "k") == b"old"
        assert not any(isinstance(reply, Error) for reply in writer.pipeline(commands)), commands
        assert reader("GET", "k") == expected, commands


def test_sql_and_triggers_cannot_change_cached_keys(node):
    database = create(node)
    client = connect(node, database=database)
    assert cached(node, client, "k") is None
    assert client("SET", "k", "old") == "OK" and cached(node, client, "k") == b"old"

    request(node, database, "CREATE TRIGGER t AFTER INSERT ON stead_redis_keys BEGIN UPDATE stead_redis_keys SET value = new.value; END")
    assert "changes to stead_redis_" in client.error("SET", "other", "trigger")
    assert cached(node, client, "k") == b"old"


def test_the_cache_keeps_order_expiry_types_and_other_keys(node):
    client, other = connect(node, database=create(node)), connect(node, database=create(node))
    assert client("SET", "k", "one") == other("SET", "k", "other") == "OK"
    assert (cached(node, client, "k"), cached(node, other, "k")) == (b"one", b"other")
    assert client("SET", "unrelated", "1") == "OK"
    with counts(node, HITS):
        assert client("GET", "k") == b"one"
    assert client.pipeline([["GET", "k"], ["SET", "k", "two"], ["GET", "k"]]) == [b"one", "OK", b"two"]
    assert cached(node, client, "k") == b"two"
    assert client.pipeline([["MULTI"], ["GET", "k"], ["EXEC"]]) == ["OK", "QUEUED", [b"two"]]
    time.sleep(1.1)
    assert client("GET", "k") == b"two" and client("OBJECT", "IDLETIME", "k") == 0
    assert client("PEXPIRE", "k", 1500) == 1 and client("GET", "k") == b"two"
    time.sleep(1.6)
    assert cached(node, client, "k") is None
    assert client("LPUSH", "k", "element") == 1 and client.error("GET", "k").startswith("WRONGTYPE")


def test_a_read_never_goes_back_while_others_write(node):
    database, acknowledged, stop = create(node), [0] * 4, threading.Event()

    def write(key):
        client = connect(node, database=database)
        while not stop.is_set():
            acknowledged[key] = client("INCR", key)
            if key == 0 and acknowledged[key] % 10 == 0:
                request(node, database, f"PRAGMA user_version = {acknowledged[key]}")
            time.sleep(0.005)

    def read():
        client = connect(node, database=database)
        while not stop.is_set():
            key = random.randrange(4)
            least = acknowledged[key]
            assert int(client("GET", key) or 0) >= least

    with ThreadPoolExecutor(7) as pool:
        tasks = [*(pool.submit(write, key) for key in range(4)), *(pool.submit(read) for _ in range(3))]
        before = metric(node, HITS)
        try:
            wait_for(lambda: any(task.done() for task in tasks) or (min(acknowledged) > 200 and metric(node, HITS) > before + 200))
        finally:
            stop.set()
    for task in tasks:
        task.result()


def warm(node, db, query=LOOKUP, parameters=(1,)):
    """Repeats a query until it runs inline."""
    with counts(node, INLINE):
        return [db.execute(query, parameters).fetchall() for _ in range(80)][-1]


@contextlib.contextmanager
def table(node, database, key=None):
    with psycopg.connect(address(node, database, key), autocommit=True, prepare_threshold=None) as db:
        db.execute("create table if not exists t (id integer primary key, name text)")
        db.execute("insert into t values (1, 'one') on conflict do nothing")
        yield db


def test_inline_queries_see_commits_and_schema_changes(node):
    database = create(node)
    with table(node, database) as db, table(node, database) as other:
        assert warm(node, db) == [("one",)]
        with other.transaction():
            other.execute("update t set name = 'two'")
            assert db.execute(LOOKUP, [1]).fetchall() == [("one",)]
        with counts(node, INLINE):
            assert db.execute(LOOKUP, [1]).fetchall() == [("two",)]
        other.execute("alter table t rename to u")
        other.execute("create view t as select id, upper(name) as name from u")
        before = metric(node, INLINE)
        assert [db.execute(LOOKUP, [1]).fetchall() for _ in range(20)] == [[("TWO",)]] * 20
        assert metric(node, INLINE) == before


def test_a_query_beyond_the_inline_limits_still_succeeds(cluster):
    cluster.settings = SETTINGS
    node = cluster.found()
    database, large, scan = create(node), "x" * 100_000, "select id from t where id <= %s and name = 'last'"
    with table(node, database) as db:
        db.execute("insert into t select value, 'row ' || value from generate_series(3, 200000) as value")
        db.execute("insert into t values (2, %s), (200001, 'last')", [large])
    node.stop()
    node.start()
    with table(node, database) as db:
        db.execute("create temporary table mine as select 7 as n")
        warm(node, db)
        assert db.execute(LOOKUP, [2]).fetchall() == [(large,)]
        # After the restart, its page is not in memory.
        warm(node, db, parameters=[100_000])
        assert db.execute(LOOKUP, [150_000]).fetchall() == [("row 150000",)]
        warm(node, db, scan, [-100_000])
        assert db.execute(scan, [300_000]).fetchall() == [(200001,)]
        assert db.execute("select n from mine").fetchall() == [(7,)]


def test_a_revoked_key_gets_no_cached_result(node):
    database = create(node)
    key = node.json("key", "create", "writer", "--bucket", database)
    client = connect(node, key, database)
    with table(node, database, key) as db:
        warm(node, db)
        assert client("SET", "k", "secret") == "OK" and cached(node, client, "k") == b"secret"
        node.run("key", "revoke", key["access_key"], "--yes")
        with contextlib.suppress(EOFError, ConnectionError):
            assert client.error("GET", "k").startswith("NOPERM")
        with pytest.raises(psycopg.Error):
            db.execute(LOOKUP, [1])


def test_a_replaced_primary_serves_nothing_from_memory(cluster):
    cluster.settings = SETTINGS
    first, second, _ = cluster.of(3).nodes
    database = create(first)
    client = connect(first, database=database)
    with table(first, database) as db:
        warm(first, db)
        assert client("SET", "k", "old") == "OK" and cached(first, client, "k") == b"old"
        first.pause()
        other = wait_for(lambda: try_write(second, first.ready, database))
        request(second, database, "update t set name = 'new'", key=first.ready)
        client.send(["GET", "k"])
        with ThreadPoolExecutor(1) as pool:
            rows = pool.submit(lambda: db.execute(LOOKUP, [1]).fetchall())
            time.sleep(0.2)
            first.go_on()
            assert isinstance(rows.exception(), psycopg.Error) or rows.result() == [("new",)]
        reply = client.read()
        assert isinstance(reply, Error) or reply == other("GET", "k") == b"new"


def try_write(node, key, database):
    client = connect(node, key)
    return client("SELECT", database) == "OK" and client("SET", "k", "new") == "OK" and client

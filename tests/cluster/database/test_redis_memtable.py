"""Strings that are journaled as keys and values: every reader, snapshot and recovery sees them."""

import itertools
import random
import sqlite3
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from databases import now, request, sql
from nodes import wait_for
from resp import SETTINGS, Error, connect, info, valkey  # noqa: F401
from test_health import metric

COUNT = "select count(*) from stead_redis_keys where type = 'string'"


def writes(node):
    return metric(node, "stead_databases_memtable_writes_total")


def put(node, client, *command):
    """Repeats a write until it has gone to the memtable, which pauses after a small merge."""
    before = writes(node)
    wait_for(lambda: client(*command) == "OK" and writes(node) > before)


@pytest.fixture
def node(cluster):
    cluster.settings = SETTINGS
    return cluster.found()


@pytest.mark.essential
def test_sql_snapshots_and_a_recovery_see_every_string(node, tmp_path):
    client, times = connect(node), []
    assert client("SADD", "a", "member") == 1
    for count, key in enumerate("abc", 1):
        put(node, client, "SET", key, count)
        times.append(now())
        assert client("GET", key) == b"%d" % count
    assert sql(node, "redis", COUNT) == [[3]]
    put(node, client, "SET", "d", "exported")
    node.run("db", "export", "redis", tmp_path / "copy.db")
    exported = sqlite3.connect(tmp_path / "copy.db")
    assert exported.execute(COUNT).fetchall() == [(4,)]
    assert exported.execute("pragma integrity_check").fetchall() == [("ok",)]
    assert [sql(node, "redis", COUNT, "--at", at) for at in times] == [[[1]], [[2]], [[3]]]
    # The replaced set is deleted like an expired key.
    wait_for(lambda: sql(node, "redis", "select count(*) from stead_redis_members") == [[0]])
    put(node, client, "MSET", "e", "last", "f", "")
    node.kill()
    node.start()
    assert connect(node)("MGET", "a", "d", "e", "f") == [b"1", b"exported", b"last", b""]


def test_bursts_of_strings_between_other_commands_match_valkey(node, valkey):  # noqa: F811
    client, choose = connect(node), random.Random(72)
    keys = [f"key{number}" for number in range(6000)]
    for _ in range(25):
        burst = [
            choose.choice([["SET", key, value], ["SETEX", key, 9000, value], ["SET", key, value, "PXAT", 1]])
            for key, value in zip(choose.sample(keys, 900), itertools.count(choose.randrange(1000)), strict=False)
        ]
        touched = [command[1] for command in burst[:40]]
        others = [
            [["MGET", *touched], *(["GET", key] for key in touched)],
            [choose.choice([["INCR", key], ["DEL", key], ["TYPE", key], ["PERSIST", key]]) for key in touched],
            [["DEL", touched[0]], ["RPUSH", touched[0], "element"]],
        ]
        for commands in [burst, *choose.sample(others, choose.randrange(4))]:
            assert client.pipeline(commands) == valkey.pipeline(commands)
    assert client("MGET", *keys) == valkey("MGET", *keys)
    assert writes(node) > 5000


@pytest.mark.parametrize("limit", [0, 1 << 30])
def test_flushing_many_keys_leaves_a_usable_database_with_its_limit(node, limit):
    client = connect(node)
    assert client("CONFIG", "SET", "maxmemory", limit) == "OK"
    for start in range(0, 12_000, 2000):
        assert client("MSET", *(word for key in range(start, start + 2000) for word in (key, "v"))) == "OK"
    assert client.pipeline([["HSET", "h", "f", 1], ["GET", 1]]) == [1, b"v"]
    commands = [["MULTI"], ["FLUSHDB"], ["HSET", "h", "g", 2], ["EXEC"], ["GET", 1], ["HKEYS", "h"], ["DBSIZE"]]
    assert client.pipeline(commands)[3:] == [["OK", 1], None, [b"g"], 1]
    assert sql(node, "redis", "select count(*) from stead_redis_members") == [[1]]
    assert client("CONFIG", "GET", "maxmemory")[1] == b"%d" % limit
    if limit:
        assert 0 < info(client, "used_memory") < 1000
    else:
        put(node, client, "SET", "k", "v")


def test_a_string_in_the_memtable_ends_a_watch_and_expires(node):
    client, watcher = connect(node), connect(node)
    put(node, client, "SET", "k", "old")
    assert watcher("WATCH", "k") == "OK"
    put(node, client, "SET", "k", "new")
    assert watcher.pipeline([["MULTI"], ["SET", "k", "lost"], ["EXEC"]])[2] == ("*", "-1")
    put(node, client, "SET", "k", "brief", "PX", 50)
    time.sleep(0.1)
    assert client("GET", "k") is None


def test_a_constraint_or_a_size_limit_is_checked_before_the_reply(node):
    client = connect(node)
    put(node, client, "SET", "a", "same")
    sql(node, "redis", "create unique index one on stead_redis_keys (value)")
    time.sleep(0.2)
    assert "UNIQUE" in client.error("SET", "b", "same")
    sql(node, "redis", "drop index one")
    put(node, client, "SET", "b", "same")
    assert client("CONFIG", "SET", "maxmemory", 1) == "OK"
    time.sleep(0.2)
    assert client.error("SET", "c", "more").startswith("OOM")


def test_no_read_is_stale_and_no_string_is_lost_in_a_failover(cluster):
    cluster.settings = SETTINGS
    first, second, _ = cluster.of(3).nodes
    put(first, connect(first), "SET", "k", "first")
    acknowledged = [0] * 4

    def write(writer):
        client = connect(first)
        try:
            for number in itertools.count(1):
                fillers = [["SET", f"{writer}:{number}:{index}", "x" * 100] for index in range(50)]
                if set(client.pipeline([*fillers, ["SET", writer, number]])) != {"OK"}:
                    return
                acknowledged[writer] = number
        except (OSError, EOFError):
            return

    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(write, writer) for writer in range(4)]
        try:
            wait_for(lambda: all(acknowledged))
            local, remote = connect(first), connect(second, first.ready)
            query = "select cast(value as text) from stead_redis_keys where key = x'30'"
            readers = [
                lambda: local("GET", 0),
                lambda: remote("GET", 0),
                lambda: request(second, "redis", query, first.ready)["results"][0]["rows"][0][0],
            ]
            for read in readers * 10:
                least = acknowledged[0]
                assert int(read()) >= least
                time.sleep(0.05)
            before = writes(first)
            wait_for(lambda: writes(first) > before + 5000)
        finally:
            first.kill()
        for writer in writers:
            writer.result()
    wait_for(lambda: not isinstance(remote("GET", "k"), Error))
    for writer, number in enumerate(acknowledged):
        assert int(remote("GET", writer)) >= number
        assert None not in remote("MGET", *(f"{writer}:{earlier}:49" for earlier in range(1, number + 1)))

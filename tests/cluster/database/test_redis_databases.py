"""FLUSHALL, channels, functions and WATCH across databases, access keys, tenants and nodes."""

import time

import psycopg
import pytest
from databases import Refused, call, request, sql
from nodes import wait_for
from resp import SETTINGS, connect
from test_postgres import address
from test_redis_memtable import put

ABORTED = ("*", "-1")
LIBRARY = "#!lua name=numbers\nredis.register_function('one', function() return 1 end)"


@pytest.fixture
def node(cluster):
    cluster.settings = '[modules]\nenable = ["postgres", "redis"]\n'
    return cluster.found()


def granted(node, *databases, options=()):
    grants = [word for database in databases for word in ["--grant", f"db/{database}"]]
    return node.json("key", "create", "app", *grants, *options)


def strangers(node):
    """Connections of another user to her own database, and of another tenant to its database 0."""
    key = node.json("key", "create", "ana")
    call(node, "notes", {}, key)
    node.run("tenant", "create", "acme")
    return [connect(node, key, "notes"), connect(node, node.json("key", "create", "root", "--tenant", "acme"), 0)]


def commit(client, *command):
    return client.pipeline([["MULTI"], command or ["INCR", "n"], ["EXEC"]])[2]


def test_flushall_empties_all_numbered_databases_or_none(node):
    for name in ["shop", "redis-16"]:
        node.run("db", "create", name)
    numbered = [connect(node, database=number) for number in [0, 1, 15]]
    others = [*strangers(node), connect(node, database="redis-16"), connect(node, database="shop")]
    sql(node, "redis-1", "create table kept (n); insert into kept values (1)")
    assert {client("SET", "k", 1) for client in numbered + others} == {"OK"}

    everything = ["redis", "redis-1", "redis-15"]
    for key in [granted(node, "redis", "redis-1"), granted(node, *everything, options=["--read-only"])]:
        assert connect(node, key).error("FLUSHALL").startswith("NOPERM")
    assert "use FLUSHDB" in commit(numbered[0], "FLUSHALL")
    assert "use FLUSHDB" in numbered[0].error("EVAL", "redis.call('flushall')", 0)
    assert "syntax" in numbered[0].error("FLUSHALL", "NOW")
    assert connect(node, granted(node, "redis-1"), 1)("INFO", "keyspace").split()[2:] == [b"db1:keys=1,expires=0,avg_ttl=0"]

    # A database with a name is a server of its own.
    assert others.pop().pipeline([["FLUSHALL"], ["DBSIZE"]]) == ["OK", 0]
    assert {client("DBSIZE") for client in numbered + others} == {1}

    assert connect(node, granted(node, *everything), "redis-1")("FLUSHALL", "ASYNC") == "OK"
    assert {client("DBSIZE") for client in numbered} == {0} and {client("DBSIZE") for client in others} == {1}
    assert sql(node, "redis-1", "select n from kept") == [[1]]

    assert numbered[1]("SET", "k", 1) == "OK"
    sql(node, "redis-1", "create trigger keep before delete on stead_redis_keys begin select raise(abort, 'kept'); end")
    error = numbered[0].error("FLUSHALL")
    assert error.startswith("OUTCOMEUNKNOWN") and "redis-1" in error


def test_a_transaction_or_script_flushes_a_server_with_one_database(node):
    node.run("db", "create", "shop")
    for client in [connect(node), connect(node, database="shop")]:
        assert client("SET", "k", 1) == "OK" and commit(client, "FLUSHALL") == ["OK"] and client("DBSIZE") == 0
        assert client("SET", "k", 1) == client("EVAL", "return redis.call('FLUSHALL')", 0) == "OK"
        assert client("DBSIZE") == 0


def test_a_message_reaches_only_keys_that_may_read_its_database(node):
    node.run("db", "create", "shop")
    first, second = (connect(node, database=number) for number in [0, 1])
    both = connect(node, granted(node, "redis", "redis-1", options=["--read-only"]))
    only_first = connect(node, granted(node, "redis"))
    outside = [*strangers(node), connect(node, database="shop")]
    for subscriber in [both, only_first, *outside]:
        assert subscriber.pipeline([["SUBSCRIBE", "news"], ["PSUBSCRIBE", "n*"]])[1][2] == 2

    assert second("PUBLISH", "news", "second") == 2
    assert second("EVAL", "return redis.call('publish', 'news', 'script')", 0) == 2
    assert first("PUBLISH", "news", "first") == 4
    assert [both.read()[-1] for _ in range(6)] == [b"second"] * 2 + [b"script"] * 2 + [b"first"] * 2
    assert [only_first.read()[-1] for _ in range(2)] == [b"first"] * 2
    assert all(subscriber("PING") == [b"pong", b""] for subscriber in [both, only_first, *outside])

    only_second = connect(node, granted(node, "redis-1"), 1)
    questions = [["PUBSUB", "CHANNELS"], ["PUBSUB", "NUMSUB", "news"], ["PUBSUB", "NUMPAT"]]
    assert second.pipeline(questions) == [[b"news"], [b"news", 2], 1]
    assert only_second.pipeline(questions) == [[], [b"news", 0], 0]


def test_functions_of_another_database_are_an_error(node):
    first, second = (connect(node, database=number) for number in [0, 1])
    assert first("FUNCTION", "LOAD", LIBRARY) == b"numbers"
    for words in [["LIST"], ["DUMP"], ["STATS"], ["FLUSH"], ["LOAD", "REPLACE", LIBRARY]]:
        assert "redis has some" in second.error("FUNCTION", *words)
        assert "redis has some" in commit(second, "FUNCTION", *words)
    assert "not found" in second.error("FCALL", "one", 0)

    # A key for one database sees nothing of the others.
    alone = connect(node, granted(node, "redis-1"), 1)
    assert alone.pipeline([["FUNCTION", "LOAD", LIBRARY], ["FCALL", "one", 0]]) == [b"numbers", 1]
    assert first("FUNCTION", "DELETE", "numbers") == "OK" and len(second("FUNCTION", "LIST")) == 1


def test_watch_of_a_missing_key(node):
    watcher, other = connect(node), connect(node)
    assert other("SET", "first", 1) == watcher("WATCH", "k") == "OK"
    put(node, other, "SET", "unrelated", "k")
    assert other.pipeline([["DEL", "k"], ["SET", "k", 1, "XX"], ["RPUSH", "list", "k"], ["FLUSHDB"]]) == [0, None, 1, "OK"]
    sql(node, "redis", "create table unrelated (n)")
    assert commit(watcher) == [1]

    assert watcher("WATCH", "k") == "OK"
    put(node, other, "SET", "k", 1, "PX", 20)
    time.sleep(0.05)
    # A later WATCH of the same key does not renew the earlier one.
    assert other("WATCH", "k") == "OK"
    assert commit(watcher) == ABORTED and commit(other) == [2]

    assert watcher("WATCH", "k") == other("SET", "k", bytes(20_000)) == "OK"
    assert other("CONFIG", "SET", "maxmemory", "1kb", "maxmemory-policy", "allkeys-random") == "OK"
    wait_for(lambda: other("EXISTS", "k") == 0)
    assert commit(watcher) == ABORTED


def test_watch_does_not_wait_for_an_sql_transaction(node):
    writer = connect(node)
    reader = connect(node, granted(node, "redis", options=["--read-only"]))
    assert writer("INCR", "a") == 1
    sql(node, "redis", "create table t (n)")
    assert writer("DEL", "missing") == 0

    with psycopg.connect(address(node, "redis")) as transaction:
        transaction.execute("insert into t values (1)")
        for number, client in enumerate([reader, writer]):
            assert client("WATCH", "a", f"none{number}") == "OK" and commit(client, "GET", "a") == [b"1"]
    assert sql(node, "redis", "select n from t") == [[1]]


def test_writes_to_other_keys_do_not_abort(node):
    watcher, other = connect(node), connect(node)
    for number in range(20):
        other.send(*[["INCR", "busy"]] * 200)
        assert watcher("WATCH", f"missing{number}") == "OK" and commit(watcher) == [number + 1]
        assert [other.read() for _ in range(200)][-1] == 200 * (number + 1)


def test_exec_refuses_to_write_without_its_guard(node):
    client = connect(node)
    assert client("WATCH", "k") == client("SELECT", 1) == "OK"
    assert "another database" in commit(client)

    assert "64 KiB" in client.error("WATCH", "k" * 70_000)
    assert "WATCH failed" in commit(client)
    assert commit(client) == [1]


def test_sql_cannot_change_the_keys(node):
    client = connect(node)
    assert client("SADD", "set", "a") == 1
    sql(node, "redis", "create table t (n); create trigger t after insert on t begin delete from stead_redis_members; end")
    for statement in [
        "delete from STEAD_REDIS_MEMBERS",
        "update stead_redis_keys set size = 5",
        "insert into stead_redis_keys (key, type) values (x'00', 'set')",
        "alter table stead_redis_members rename to members",
        "insert into t values (1)",
        "create table if not exists stead_redis_keys (x); delete from stead_redis_keys",
    ]:
        with pytest.raises(Refused, match="changes to stead_redis_"):
            request(node, "redis", statement)

    request(node, "redis", "create table stead_redis_notes (n); insert into stead_redis_notes values (1)")
    request(node, "redis", "vacuum")
    assert client("SMEMBERS", "set") == [b"a"]
    request(node, "redis", "drop table t; drop table stead_redis_members")
    assert sql(node, "redis", "select name from sqlite_schema where name = 'stead_redis_members'") == []


def test_a_stall_and_a_failover_are_not_silent(cluster):
    cluster.settings = SETTINGS
    nodes = cluster.of(3).nodes
    key = nodes[0].ready
    nodes[0].run("db", "create", "shop")
    first = connect(nodes[0])
    assert first("SET", "primary", 0) == "OK"

    affected = connect(nodes[2], key, 1)
    unaffected = connect(nodes[2], key, "shop")
    assert affected("SUBSCRIBE", "news")[2] == unaffected("SUBSCRIBE", "news")[2] == 1
    nodes[2].pause()
    assert first.pipeline([["PUBLISH", "news", "late"], ["PUBLISH", "news", "lost"]]) == [0, 0]
    nodes[2].go_on()
    reply = affected.read()
    reply = affected.read() if reply == [b"message", b"news", b"late"] else reply
    assert "may have missed messages" in reply and affected.stream.read() == b""
    assert unaffected("PING") == [b"pong", b""]

    def is_delivered():
        subscriber = connect(nodes[2], key, 1)
        return subscriber("SUBSCRIBE", "again")[2] == 1 and first("PUBLISH", "again", "x") > 0

    wait_for(is_delivered)

    # The new primary does not know what happened to a missing key. The version of an existing key is stored.
    cluster.settle()
    assert first("SET", "exists", 1) == "OK"
    missing, existing = connect(nodes[1], key), connect(nodes[1], key)
    assert missing("WATCH", "k") == existing("WATCH", "exists") == "OK"
    assert first.pipeline([["SET", "k", 1], ["DEL", "k"]]) == ["OK", 1]
    nodes[0].kill()
    third = connect(nodes[2], key)
    wait_for(lambda: third("WATCH", "k") == "OK")
    wait_for(lambda: missing("GET", "exists") == b"1")
    assert commit(missing) == ABORTED and commit(existing) == [1]

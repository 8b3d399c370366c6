"""The Redis protocol on one node: access, expiry, transactions, blocking, scripts, limits and real job queues."""

# The fixtures are imported.
# ruff: noqa: F401, F811

import json
import random
import subprocess
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest
import rq
from databases import javascript, sql
from nodes import wait_for
from resp import (
    SETTINGS,
    Client,
    Error,
    client,
    connect,
    library,
    node,
    port,
    wait_blocked,
)
from test_wrong_clocks import DAY, restart

MIB = 1 << 20


def test_authentication(node):
    client, key, secret = (
        Client(port(node)),
        node.ready["access_key"],
        node.ready["secret_key"],
    )
    for command in [
        ["GET", "k"],
        ["PING"],
        ["INFO"],
        ["SUBSCRIBE", "c"],
        ["MULTI"],
        ["EVAL", "return 1", 0],
        ["HELLO", 3],
    ]:
        assert client.error(*command).startswith("NOAUTH")
    for credentials in [[key, "wrong"], ["unknown", secret], [secret]]:
        assert client.error("AUTH", *credentials).startswith("WRONGPASS")
    assert client("AUTH", f"{key}:{secret}") == "OK"
    assert client("RESET") == "RESET" and client.error("GET", "k").startswith("NOAUTH")
    assert client("HELLO", 3, "AUTH", key, secret, "SETNAME", "app")[0] == "%"
    assert client("CLIENT", "GETNAME") == b"app"
    client.socket.sendall(b"echo  inline\r\nQUIT\r\n")
    assert [client.read(), client.read(), client.stream.read()] == [
        b"inline",
        "OK",
        b"",
    ]


def test_scoped_read_only_and_revoked_keys(node, client):
    node.run("db", "create", "shop")
    writer_key, reader_key = (
        node.json("key", "create", *more, "--bucket", "shop")
        for more in [["writer"], ["reader", "--read-only"]]
    )
    writer, reader = (
        connect(node, writer_key, "shop"),
        connect(node, reader_key, "shop"),
    )
    assert reader.pipeline(
        [["GET", "k"], ["DBSIZE"], ["EVAL", "return redis.call('hlen', 'h')", 0]]
    ) == [None, 0, 0]
    assert sql(
        node,
        "shop",
        "select count(*) from sqlite_schema where name like 'stead_redis%'",
    ) == [[0]]
    assert (
        writer("SET", "k", "v") == "OK"
        and reader("GET", "k") == b"v"
        and client("GET", "k") is None
    )
    for command in [
        ["SET", "k", 1],
        ["FLUSHALL"],
        ["BLPOP", "l", 0],
        ["PUBLISH", "c", 1],
        ["EVAL", "redis.call('del', 'k')", 0],
    ]:
        assert reader.error(*command).startswith("NOPERM")
    assert reader.pipeline([["MULTI"], ["DEL", "k"], ["EXEC"]])[2][0].startswith(
        "NOPERM"
    )
    assert writer.error("EVAL_RO", "redis.call('del', 'k')", 0).startswith("NOPERM")
    assert all(
        isinstance(writer("SELECT", name), Error)
        for name in [0, 5, "redis", "system", "missing"]
    )
    assert "redis-5" not in node.run("db", "list").stdout
    assert writer("GET", "k") == b"v"
    assert writer("SCRIPT", "EXISTS", client("SCRIPT", "LOAD", "return 'private'")) == [
        0
    ]
    assert node.ready["access_key"].encode() not in writer("CLIENT", "LIST")

    subscriber, blocked = (
        connect(node, reader_key, "shop"),
        connect(node, writer_key, "shop"),
    )
    subscriber("SUBSCRIBE", "news")
    assert client("PUBLISH", "news", "another database") == 0
    blocked.send(["BLPOP", "l", 0])
    wait_blocked(node, 1)
    for key in [writer_key, reader_key]:
        node.run("key", "revoke", key["access_key"])
    assert client.pipeline(
        [["SELECT", "shop"], ["RPUSH", "l", "x"], ["PUBLISH", "news", "secret"]]
    ) == ["OK", 1, 1]
    for reply in [
        reader("GET", "k"),
        writer("SET", "k", 1),
        subscriber.read(),
        blocked.read(),
    ]:
        assert reply.startswith("NOPERM")
    assert client.pipeline([["GET", "k"], ["LLEN", "l"]]) == [b"v", 1]


def test_keys_are_rows_of_a_database(node):
    client = connect(node, database=3)
    assert client("SET", "greeting", "hello") == "OK"
    assert sql(
        node,
        "redis-3",
        "select cast(key as text), cast(value as text) from stead_redis_keys",
    ) == [["greeting", "hello"]]
    node.run("db", "branch", "redis-3", "copy")
    assert client.pipeline(
        [["SET", "greeting", "bye"], ["SELECT", "copy"], ["GET", "greeting"]]
    ) == ["OK", "OK", b"hello"]
    node.run("db", "delete", "copy")
    wait_for(lambda: isinstance(client("GET", "greeting"), Error))
    assert "out of range" in client.error("SELECT", 16)


def test_expired_keys_vanish_and_are_deleted(node, client):
    assert client.pipeline(
        [
            ["SET", "s", 1, "EX", 1000],
            ["HSET", "h", "f", 1],
            ["INCR", "s"],
            ["TTL", "h"],
        ]
    ) == ["OK", 1, 2, -1]
    assert 0 < client("PTTL", "s") <= 1_000_000
    assert client.pipeline([["PEXPIRE", "h", 1], ["PSETEX", "t", 1, "v"]]) == [1, "OK"]
    wait_for(lambda: client("KEYS", "*") == [b"s"])
    counts = "select (select count(*) from stead_redis_keys), count(*) from stead_redis_members"
    wait_for(lambda: sql(node, "redis", counts) == [[1, 0]])


def test_scans_find_every_element_that_stays(node, client):
    server, names = library(node), {b"%d" % number for number in range(120)}
    server.mset(dict.fromkeys(names, 1))
    server.sadd("set", *names)
    server.zadd("zset", dict.fromkeys(names, 1.5))
    assert {
        name
        for name in server.scan_iter(count=7, _type="string")
        if server.delete(name)
    } == names
    assert dict(server.zscan_iter("zset", match="11?")) == {
        b"%d" % number: 1.5 for number in range(110, 120)
    }
    assert (
        len(set(server.srandmember("set", 50)) & names) == 50
        and len(server.zrandmember("zset", -200)) == 200
    )
    popped = set(server.spop("set", 20))
    assert (
        len(popped) == 20
        and {name for name in server.sscan_iter("set") if server.srem("set", name)}
        == names - popped
    )
    assert server.randomkey() == b"zset"


def test_watch(node, client):
    other = connect(node)
    for change in [
        ["SET", "k", 1],
        ["SET", "k", 1],
        ["EXPIRE", "k", 1000],
        ["DEL", "k"],
        ["HSET", "k", "f", 1],
        ["HSET", "k", "f", 2],
    ]:
        assert client("WATCH", "k") == "OK" and not isinstance(other(*change), Error)
        assert client.pipeline([["MULTI"], ["INCR", "n"], ["EXEC"]])[2] == ("*", "-1")
    commands = [
        ["WATCH", "k"],
        ["MULTI"],
        ["PING"],
        ["INCR", "n"],
        ["PUBLISH", "c", 1],
        ["EVAL", "return 7", 0],
        ["EXEC"],
    ]
    assert client.pipeline(commands)[-1] == ["PONG", 1, 0, 7]


def test_failures_do_not_affect_the_rest_of_a_batch(node):
    admin = connect(node, database=4)
    assert admin("SET", "text", "x") == "OK"
    trigger = "create trigger {0} before insert on stead_redis_keys when cast(new.key as text) = '{0}' begin select raise({1}, 'no'); end"
    sql(
        node,
        "redis-4",
        f"{trigger.format('refused', 'abort')}; {trigger.format('fatal', 'rollback')}",
    )

    def work(number):
        commands = [
            ["INCR", f"n{number}"],
            ["INCR", "text"],
            ["MSET", "half", 1, "refused", 1],
            ["INCR", "total"],
        ] * 10
        replies = connect(node, database=4).pipeline(
            [*commands, ["SET", "fatal", 1], ["GET", f"n{number}"]]
        )
        assert replies[:40:4] == list(range(1, 11)) and replies[-1] == b"10"
        assert sum(isinstance(reply, Error) for reply in replies) == 21

    with ThreadPoolExecutor(6) as pool:
        list(pool.map(work, range(6)))
    assert admin("MGET", "total", "half") == [b"60", None]


def test_blocking_commands(node, client):
    assert client.pipeline(
        [["XADD", "x", "1-0", "f", "old"], ["XGROUP", "CREATE", "x", "g", "$"]]
    ) == [b"1-0", "OK"]
    entries = [[b"x", [[b"2-0", [b"f", b"new"]]]]]
    cases = [
        (["BLPOP", "none", "l", 0], [b"l", b"a"]),
        (["BLMOVE", "m", "n", "LEFT", "LEFT", 0], b"b"),
        (["BZPOPMIN", "z", 0], [b"z", b"c", b"1"]),
        (["XREAD", "BLOCK", 0, "STREAMS", "x", "$"], entries),
        (["XREADGROUP", "GROUP", "g", "c", "BLOCK", 0, "STREAMS", "x", ">"], entries),
    ]
    waiters, departed = [connect(node) for _ in cases], connect(node)
    for waiter, (command, _) in zip(waiters, cases, strict=True):
        waiter.send(command, ["PING"])
    departed.send(["BLPOP", "kept", 0])
    wait_blocked(node, 6)
    departed.close()
    wait_blocked(node, 5)
    client.pipeline(
        [
            ["RPUSH", "kept", 1],
            ["RPUSH", "l", "a"],
            ["RPUSH", "m", "b"],
            ["ZADD", "z", 1, "c"],
            ["XADD", "x", "2-0", "f", "new"],
        ]
    )
    assert [(waiter.read(), waiter.read()) for waiter in waiters] == [
        (reply, "PONG") for _, reply in cases
    ]
    assert client("LLEN", "kept") == 1


def test_script_cache_and_rollback(node, client):
    script = "redis.call('publish', 'c', ARGV[1]) redis.call('incr', 'n') assert(ARGV[1] == 'good')"
    digest, subscriber = client("SCRIPT", "LOAD", script), connect(node)
    subscriber("SUBSCRIBE", "c")
    assert "assertion failed" in client.error("EVALSHA", digest, 0, "bad")
    assert client.pipeline(
        [["MULTI"], ["EVALSHA", digest, 0, "good"], ["GET", "n"], ["EXEC"]]
    )[3] == [None, b"1"]
    assert subscriber.read() == [b"message", b"c", b"good"]
    assert client("SCRIPT", "FLUSH") == "OK" and client.error(
        "EVALSHA", digest, 0
    ).startswith("NOSCRIPT")
    assert "compiling" in client.error("SCRIPT", "LOAD", "return (")


def test_script_sandbox(client):
    for name in [
        "io",
        "os",
        "package",
        "require",
        "debug",
        "dofile",
        "loadfile",
        "load",
        "loadstring",
        "getfenv",
        "coroutine",
        "newproxy",
        "print",
    ]:
        assert "nonexistent global" in client.error("EVAL", f"return {name}", 0)
    cases = {
        "\x1bLuaQ": "binary chunks",
        "return ('x'):rep(2^30)": "memory limit",
        "local t = {} t[1] = t return t": "nested too deeply",
        "local t = {} t[1] = t return cjson.encode(t)": "nested too deeply",
        "return cmsgpack.unpack(('\\145'):rep(9999))": "nested too deeply",
        "local s = ('x'):rep(2^23) return {s, s, s}": "exceeds 16 MiB",
        "local function f() return 1 + f() end return f()": "stack overflow",
        "return ('a'):rep(999):find(('a?'):rep(999))": "too complex",
        "table.insert({}, -2^31, 1)": "out of range",
        "return unpack({}, 0, 2^31 - 1)": "out of range",
        "return redis.call('eval', 'return 1', 0)": "not allowed",
    }
    for script, message in cases.items():
        assert message in client.error("EVAL", script, 0), script
    assert client.pipeline(
        [["EVAL", "string.len = nil", 0], ["EVAL", "return string.len('ab')", 0]]
    ) == [None, 2]


def test_script_timeout_tls_and_restart(cluster, tmp_path):
    cluster.settings = SETTINGS + "[redis]\nscript_timeout_ms = 100\n"
    node = cluster.found("--tls", "auto")
    (tmp_path / "ca").write_text(node.run("tls", "ca").stdout)
    server = library(node, ssl=True, ssl_ca_certs=tmp_path / "ca")
    loop = "function() while true do end end"
    for script in [
        f"while true do pcall({loop}) end",
        f"xpcall({loop}, {loop})",
        "pcall(string.find, ('a'):rep(99), ('a*'):rep(50) .. 'b')",
    ]:
        with pytest.raises(Exception, match="time limit"):
            server.eval(f"redis.call('set', 'k', 1) {script}", 0)
    assert server.get("k") is None and server.set("k", "kept")
    key = node.ready
    assert node.stop() == 0
    assert (
        library(
            node.start("--tls", "auto"), key, ssl=True, ssl_ca_certs=tmp_path / "ca"
        ).get("k")
        == b"kept"
    )


def test_size_limits(node, client):
    value = random.Random(1).randbytes(MIB)
    assert client("SET", "big", value) == "OK"
    # The whole pipeline is sent before any reply is read, and its replies do not fit in one batch.
    assert client.pipeline([["GET", "big"], ["ECHO", value]] * 12) == [value] * 24
    assert "16 MiB" in client.error("MGET", *["big"] * 17)
    assert "15 MiB" in client.error("SETRANGE", "big", 2**40, "x")
    assert "64 KiB" in client.error("SET", "k" * 65537, 1)
    assert client.pipeline([["MULTI"], *[["SET", "other", value]] * 17, ["EXEC"]])[
        -1
    ].startswith("EXECABORT")
    assert client("KEYS", "*") == [b"big"]
    for wire in [
        b"*1\r\n$99999999\r\n",
        b"*99999999\r\n",
        b"*1\r\n:1\r\n",
        b"*1\r\n$-5\r\n",
        b"*1\r\n$1\r\nabcd",
    ]:
        bad = connect(node)
        bad.socket.sendall(b"PING\r\n" + wire)
        assert (
            bad.read() == "PONG"
            and "Protocol error" in bad.read()
            and bad.stream.read() == b""
        )
    anonymous = Client(port(node))
    anonymous.socket.sendall(b"*1\r\n$99999\r\n")
    assert "too large" in anonymous.read()


def test_a_client_reads_the_error_for_an_oversized_value(client):
    assert "request too large" in client.error("SET", "k", bytes(40 * MIB))


def test_a_fast_clock_hides_keys_but_does_not_delete_them(cluster):
    cluster.settings = SETTINGS
    node = cluster.found()
    assert connect(node)("SET", "session", "v", "EX", DAY) == "OK"
    restart(node, 30 * DAY)
    client = connect(node)
    wait_for(lambda: int(client("TIME")[0]) > time.time() + 29 * DAY)
    assert client("GET", "session") is None
    # The deletion of this key shows that a sweep has run.
    assert client.pipeline([["SET", "marker", 1], ["PEXPIREAT", "marker", 1]]) == ["OK", 1]
    wait_for(lambda: sql(node, "redis", "select 1 from stead_redis_keys where expires_ms = 1") == [])
    restart(node, 0)
    client = connect(node)
    wait_for(lambda: client("GET", "session") == b"v")


def test_a_slow_subscriber_is_disconnected(node, client):
    subscriber = connect(node)
    subscriber("SUBSCRIBE", "c")
    # Up to 32 MiB may already be on their way when the backlog starts to grow.
    assert client.pipeline([["PUBLISH", "c", bytes(MIB)]] * 80)[0] == 1
    while not isinstance(reply := subscriber.read(), Error):
        assert reply == [b"message", b"c", bytes(MIB)]
    assert "32 MiB behind" in reply and subscriber.stream.read() == b""


def test_more_connections_than_database_sessions(node, client):
    clients = [connect(node, database=0) for _ in range(530)]
    for one in clients:
        one.send(["INCR", "n"])
    assert sorted(one.read() for one in clients) == list(range(1, 531))
    with urllib.request.urlopen(
        f"{node.ready['endpoints']['api']}/metrics"
    ) as response:
        assert b"stead_redis_commands_total" in response.read()


@pytest.mark.essential
def test_valkey_cli(node, client):
    command = [
        "valkey-cli",
        "-3",
        "-p",
        str(port(node)),
        "--user",
        node.ready["access_key"],
        "--pass",
        node.ready["secret_key"],
    ]
    done = subprocess.run(
        command,
        input="HSET h a 1\nHGETALL h\n",
        capture_output=True,
        text=True,
        check=True,
    )
    assert done.stdout.split() == ["1", "a", "1"], done


def test_rq(node, client):
    queue = rq.Queue(connection=library(node))
    first = queue.enqueue("math.factorial", 5)
    second = queue.enqueue("math.sqrt", 16, depends_on=first)
    failing = queue.enqueue("math.sqrt", -1, retry=rq.Retry(max=1))
    rq.SimpleWorker([queue], connection=queue.connection).work(burst=True)
    assert (first.return_value(), second.return_value()) == (120, 4)
    assert (
        queue.failed_job_registry.get_job_ids() == [failing.id]
        and "ValueError" in failing.latest_result().exc_string
    )


def test_bullmq(node, client):
    result = json.loads(
        javascript(
            "bullmq.mjs", port(node), node.ready["access_key"], node.ready["secret_key"]
        )
    )
    assert result == {
        "results": [2, 4, 6, 8],
        "flow": 30,
        "failure": "always fails",
        "completed": 7,
        "failed": 1,
    }

"""Whole values: payloads and sketches that Valkey must understand, moves between databases, and redis-py."""

# The fixtures are imported.
# ruff: noqa: F401, F811

import random
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import redis
from resp import Error, client, connect, content, library, node, port, valkey

SAMPLES = Path(__file__).parents[3] / "database/redis/src/rdb/samples.txt"
INTEGERS = [
    sign * 2**bits + step
    for bits in [0, 7, 12, 15, 23, 31, 62]
    for sign in [1, -1]
    for step in [-1, 0]
]
# The lengths at which an encoding changes.
TEXTS = [
    b"x" * length
    for length in [0, 63, 64, 125, 126, 4095, 4096, 16377, 16378, 16379, 16384, 70_000]
]


def seal(body):
    """Appends a version and the CRC-64."""
    body, checksum = body + b"\x09\x00", 0
    for byte in body:
        checksum ^= byte
        for _ in range(8):
            checksum = checksum >> 1 ^ (0x95AC9329AC4BC9B5 if checksum & 1 else 0)
    return body + checksum.to_bytes(8, "little")


def samples():
    return [
        bytes.fromhex(line)
        for line in SAMPLES.read_text().splitlines()
        if not line.startswith("#")
    ]


def fill(server):
    rng = random.Random(1)
    groups = [
        INTEGERS,
        [1, 2],
        [1, 70_000],
        ["a", "007", 1.5],
        TEXTS,
        [rng.randbytes(20) for _ in range(700)],
    ]
    commands = [
        ["SET", f"string{number}", item]
        for number, item in enumerate([*INTEGERS[::3], *TEXTS[::3]])
    ]
    for number, items in enumerate(groups):
        scores = [
            rng.choice([rng.random(), rng.randrange(9), "inf", "-inf"]) for _ in items
        ]
        commands += [
            ["RPUSH", f"list{number}", *items],
            ["SADD", f"set{number}", *items],
            [
                "HSET",
                f"hash{number}",
                *(word for item in items for word in [item, item]),
            ],
            [
                "ZADD",
                f"zset{number}",
                *(word for pair in zip(scores, items, strict=True) for word in pair),
            ],
        ]
    for number, item in enumerate([*INTEGERS, *TEXTS, *range(250)]):
        more = ["other", item] if number % 7 == 0 else []
        commands.append(
            [
                "XADD",
                "stream",
                f"{number**7 + 1}-{rng.randrange(2**64)}",
                "field",
                item,
                *more,
            ]
        )
    rest = """XGROUP CREATE stream g 0; XGROUP CREATE stream idle $; XREADGROUP GROUP g a COUNT 5 STREAMS stream >
        XREADGROUP GROUP g b COUNT 150 STREAMS stream >; XREADGROUP GROUP g a STREAMS stream 0; XTRIM stream MAXLEN 287
        XGROUP CREATECONSUMER stream g new; XGROUP CREATE empty g $ MKSTREAM"""
    commands += [command.split() for command in rest.replace("\n", ";").split(";")]
    assert not any(isinstance(reply, Error) for reply in server.pipeline(commands))
    return server("KEYS", "*")


@pytest.mark.parametrize("direction", [1, -1], ids=["to Valkey", "from Valkey"])
def test_payloads_are_interchangeable(client, valkey, direction):
    source, target = [client, valkey][::direction]
    for key in fill(source):
        assert target("RESTORE", key, 0, source("DUMP", key)) == "OK", key
        assert content(target, key) == content(source, key), key
    for command in [
        ["XREVRANGE", "stream", "+", "-"],
        ["XREADGROUP", "GROUP", "g", "c", "STREAMS", "stream", ">"],
    ]:
        assert target(*command) == source(*command)


def test_older_encodings(client, valkey):
    for body in samples():
        for server in [client, valkey]:
            assert server("RESTORE", "k", 0, seal(body), "REPLACE") == "OK", body.hex()
        assert content(client, "k") == content(valkey, "k")


def test_a_damaged_payload_changes_nothing(client):
    rng, refused = random.Random(2), 0
    for sample in samples() * 20:
        body = bytearray(sample)
        body[rng.randrange(len(body))] = rng.randrange(256)
        commands = [
            ["SET", "k", "old"],
            ["RESTORE", "k", 0, seal(bytes(body)), "REPLACE"],
            ["DUMP", "k"],
        ]
        _, reply, payload = client.pipeline(commands)
        if reply == "OK":
            assert (
                client("RESTORE", "k", 0, payload, "REPLACE") == "OK"
                and client("DUMP", "k") == payload
            )
        else:
            refused += 1
            assert reply.startswith("ERR") and payload == seal(b"\x00\x03old")
    assert 100 < refused < 290
    assert "checksum" in client.error("RESTORE", "new", 0, payload[:-1])
    assert "32 MiB" in client.error(
        "RESTORE", "new", 0, seal(b"\x00\xc3\x02\x80\x7f\xff\xff\xff\x00x")
    )
    assert client.error("RESTORE", "k", 0, payload).startswith("BUSYKEY") and client(
        "KEYS", "*"
    ) == [b"k"]


def test_valkey_migrates_keys(node, client, valkey):
    expected = {key: content(valkey, key) for key in fill(valkey)}
    credentials = ["AUTH2", node.ready["access_key"], node.ready["secret_key"]]
    assert (
        valkey(
            "MIGRATE",
            "127.0.0.1",
            port(node),
            "",
            0,
            60_000,
            *credentials,
            "KEYS",
            *expected,
        )
        == "OK"
    )
    assert {key: content(client, key) for key in client("KEYS", "*")} == expected


def test_sketches_are_interchangeable(client, valkey):
    for start, stop in [(0, 1), (1, 300), (300, 1500), (1500, 4000), (4000, 60_000)]:
        for server in [client, valkey]:
            assert server("PFADD", "own", *range(start, stop)) == 1
        ours, theirs = client("GET", "own"), valkey("GET", "own")
        for server, sketch in [(client, theirs), (valkey, ours)]:
            assert server.pipeline(
                [["SET", "other", sketch], ["PFADD", "other", *range(start, stop)]]
            ) == ["OK", 0]
        counts = {
            server("PFCOUNT", key)
            for server in [client, valkey]
            for key in ["own", "other"]
        }
        assert len(counts) == 1 and counts.pop() == pytest.approx(stop, rel=0.03)
        assert ours[:5] == theirs[:5] and (ours[4] or ours[16:] == theirs[16:])
    for damaged, code in [
        (ours[:-1], "WRONGTYPE"),
        (b"HYLL\x01" + bytes(10) + b"\x80\x7f\xfe", "INVALIDOBJ"),
    ]:
        assert client("SET", "bad", damaged) == "OK" and client.error(
            "PFCOUNT", "bad"
        ).startswith(code)


def test_move_and_copy_between_databases(node, client):
    other = connect(node, database=1)
    client.pipeline(
        [
            ["XADD", "x", "*", "f", 1],
            ["XGROUP", "CREATE", "x", "g", 0],
            ["EXPIRE", "x", 1000],
        ]
    )
    client("XREADGROUP", "GROUP", "g", "c", "STREAMS", "x", ">")
    expected = content(client, "x")
    copies = [
        ["COPY", "x", "y", "DB", 1],
        ["COPY", "x", "y", "DB", 1],
        ["COPY", "x", "y", "DB", 1, "REPLACE"],
    ]
    assert client.pipeline([*copies, ["COPY", "x", "y", "DB", 0]]) == [1, 0, 1, 1]
    assert client.pipeline(
        [["MOVE", "y", 1], ["MOVE", "x", 1], ["MOVE", "x", 1], ["KEYS", "*"]]
    ) == [0, 1, 0, [b"y"]]
    assert (
        content(other, "x") == content(other, "y") == content(client, "y") == expected
    )
    assert "the same" in client.error(
        "MOVE", "y", 0
    ) and "out of range" in client.error("MOVE", "y", 16)
    assert (
        "another database"
        in client.pipeline([["MULTI"], ["MOVE", "y", 2], ["EXEC"]])[2][0]
    )

    scoped = connect(node, node.json("key", "create", "mover", "--bucket", "redis"))
    for command in [["MOVE", "y", 1], ["COPY", "y", "z", "DB", 1]]:
        assert scoped.error(*command).startswith("NOPERM")
    assert client("EXISTS", "y") == 1 and other("EXISTS", "z") == 0


def test_move_loses_no_concurrent_write(node, client):
    other, writer, moved = connect(node, database=2), connect(node), 0
    with ThreadPoolExecutor(1) as pool:
        writing = pool.submit(lambda: [writer("INCR", "n") for _ in range(100)])
        while not writing.done() or client("EXISTS", "n"):
            reply = client("MOVE", "n", 2)
            assert reply in [0, 1] or reply.startswith("TRYAGAIN"), reply
            moved += int(other("GETDEL", "n") or 0)
    assert moved == 100


def test_functions_obey_keys_and_flags(node, client):
    source = """#!lua name=rights
    local function put(keys) return redis.call('set', keys[1], 1) end
    redis.register_function('put', put)
    redis.register_function{function_name = 'lie', callback = put, flags = {'no-writes'}}
    redis.register_function{function_name = 'get', callback = function(k) return redis.call('get', k[1]) end,
      flags = {'no-writes'}}
    redis.register_function('undone', function(keys) put(keys) error('late') end)
    redis.register_function('nested', function() redis.register_function('more', put) end)"""
    assert client("FUNCTION", "LOAD", source) == b"rights"
    reader = connect(
        node, node.json("key", "create", "reader", "--read-only", "--bucket", "redis")
    )
    changes = [
        ["LOAD", "REPLACE", source],
        ["DELETE", "rights"],
        ["FLUSH"],
        ["RESTORE", reader("FUNCTION", "DUMP")],
    ]
    for command in [
        ["FCALL", "put", 1, "k"],
        *(["FUNCTION", *change] for change in changes),
    ]:
        assert reader.error(*command).startswith("NOPERM")
    assert client.error("FCALL", "lie", 1, "k").startswith("NOPERM")
    assert client.error(
        "EVAL", "#!lua flags=no-writes\nredis.call('set', 'k', 1)", 0
    ).startswith("NOPERM")
    assert "late" in client.error("FCALL", "undone", 1, "k") and client.error(
        "FCALL", "nested", 0
    )
    assert "1 MiB" in client.error("FUNCTION", "LOAD", "REPLACE", source + " " * 2**20)
    assert client.error(
        "FUNCTION", "LOAD", "REPLACE", "#!lua name=rights\nerror('broken')"
    )
    assert reader("FCALL", "get", 1, "k") is None
    assert (
        client("FCALL", "put", 1, "k") == "OK"
        and reader("FCALL_RO", "get", 1, "k") == b"1"
    )
    assert (
        connect(node, database=1).error("FCALL", "get", 1, "k")
        == "ERR Function not found"
    )


def test_limits(client):
    assert (
        "15 MiB" in client.error("SETBIT", "k", 2**31, 1)
        and client("GETBIT", "k", 2**31) == 0
    )
    assert "15 MiB" in client.error(
        "BITFIELD", "k", "SET", "u8", 0, 1, "SET", "u8", 2**31, 1
    )
    assert client("EXISTS", "k") == 0 and client("SET", "k", bytes(20_000)) == "OK"
    assert "too long" in client.error("LCS", "k", "k")
    assert client("RPUSH", "l", *["k"] * 1000) == 1000 and "16 MiB" in client.error(
        "SORT", "l", "ALPHA", "GET", "*"
    )


@pytest.mark.parametrize("protocol", [2, 3])
def test_redis_py(node, client, protocol):
    server = library(node, protocol=protocol, decode_responses=True)
    assert server.bitfield("bits").set("u8", 0, 250).incrby(
        "u8", 0, 9, overflow="SAT"
    ).execute() == [0, 255]
    assert (
        server.setbit("bits", 20, 1),
        server.bitcount("bits"),
        server.bitpos("bits", 0),
    ) == (0, 9, 8)
    assert server.pfadd("seen", *"abca") and server.pfcount("seen") == 3
    assert server.geoadd(
        "cities",
        [
            13.405,
            52.52,
            "Berlin",
            2.3522,
            48.8566,
            "Paris",
            -74.006,
            40.7128,
            "New York",
        ],
    )
    assert server.geodist("cities", "Berlin", "Paris", "km") == pytest.approx(
        878, abs=1
    )
    [[name, point]] = server.geosearch(
        "cities",
        longitude=0,
        latitude=50,
        radius=2000,
        unit="km",
        count=1,
        withcoord=True,
    )
    assert name == "Paris" and point == pytest.approx((2.3522, 48.8566))
    assert len(server.georadius("cities", 0, 50, 20_000, "km", count=2, any=True)) == 2
    assert (
        server.rpush("l", 3, 10, 2)
        and server.copy("l", "m")
        and server.sort("m", desc=True) == ["10", "3", "2"]
    )
    assert (
        server.restore("n", 50_000, server.dump("l"), idletime=500)
        and 0 < server.ttl("n") <= 50
    )
    assert server.object("idletime", "n") >= 500 > server.object("idletime", "l")
    assert (
        server.mset({"a": "ohmytext", "b": "mynewtext"})
        and server.lcs("a", "b") == "mytext"
    )
    assert (
        server.xadd("x", {"f": 1})
        and server.xgroup_create("x", "g", 0)
        and server.xreadgroup("g", "c", {"x": ">"})
    )
    assert (
        server.xinfo_stream("x", full=True)["groups"][0]["consumers"][0]["pel-count"]
        == 1
    )
    source = "#!lua name=echo\nredis.register_function('echo', function(_, words) return words end)"
    assert server.function_load(source, replace=True) == "echo" and server.fcall(
        "echo", 0, "a"
    ) == ["a"]
    assert server.function_restore(
        server.function_dump(), "REPLACE"
    ) and server.function_delete("echo")
    with pytest.raises(redis.ResponseError, match="not found"):
        server.fcall("echo", 0)
    assert server.memory_usage("a") > 8 and server.memory_stats()["maxmemory"] == 0

"""Ranks and random members of collections that are large enough for a rank index."""

# The fixtures are imported.
# ruff: noqa: F401, F811

import random
from collections import Counter

import pytest
from databases import sql
from nodes import wait_for
from resp import client, items, node, valkey

INDEXED = """select cast(key as text) from stead_redis_keys join stead_redis_rank_roots
    on key_id = id and stead_redis_keys.version = stead_redis_rank_roots.version order by 1"""


def indexed(node):
    return [key for [key] in sql(node, "redis", INDEXED)]


def name(rng):
    """Many names are prefixes of others."""
    return "m" * rng.choice([1, 1, 40]) + str(rng.randrange(10 ** rng.randint(1, 5)))


def score(rng):
    return rng.choice(
        [0, 0, 7, "inf", "-inf", *(rng.randrange(-500, 500) for _ in range(5))]
    )


def add(rng, key, count):
    pairs = [[0 if key == "lex" else score(rng), name(rng)] for _ in range(count)]
    return ["ZADD", key, *(word for pair in pairs for word in pair)]


def queries(rng, size):
    rank = rng.randrange(-size - 5, size + 5)
    scores = [rng.choice(["", "("]) + str(score(rng)) for _ in range(2)]
    names = [
        rng.choice(["-", "+", *(bracket + name(rng) for bracket in "[[((")])
        for _ in range(2)
    ]
    limit = [
        "LIMIT",
        rng.randrange(size // rng.choice([1, 4]) + 1),
        rng.choice([0, 1, 5, 5, 200]),
    ]
    return [
        [rng.choice(["ZRANK", "ZREVRANK"]), rng.choice(["z", "lex"]), name(rng)],
        ["ZCOUNT", "z", *scores],
        ["ZLEXCOUNT", "lex", *names],
        [
            rng.choice(["ZRANGE", "ZREVRANGE"]),
            "z",
            rank,
            rank + rng.randrange(5),
            "WITHSCORES",
        ],
        ["ZRANGE", "z", *scores, "BYSCORE", *rng.choice([[], ["REV"]]), *limit],
        ["ZRANGE", "lex", *names, "BYLEX", *rng.choice([[], ["REV"]]), *limit],
        [
            "ZREVRANGEBYSCORE",
            "z",
            "inf",
            "-inf",
            "LIMIT",
            max(size - rng.randrange(9), 0),
            -1,
        ],
    ]


def change(rng, size):
    rank = rng.randrange(-size - 1, size + 1)
    low = rng.randrange(-500, 500)
    prefix = f"m{rng.randrange(100)}"
    key = rng.choice(["z", "lex"])
    return rng.choice(
        [
            [add(rng, key, rng.choice([1, 1, 300]))],
            [["ZINCRBY", "z", low, name(rng)]],
            [["ZREM", key, *(name(rng) for _ in range(20))]],
            [[rng.choice(["ZPOPMIN", "ZPOPMAX"]), key, rng.choice([1, 150])]],
            [["ZREMRANGEBYRANK", key, rank, rank + rng.choice([0, 300])]],
            [["ZREMRANGEBYSCORE", "z", low, low + 30]],
            [["ZREMRANGEBYLEX", "lex", f"[{prefix}", f"({prefix}5"]],
            [["EXPIRE", key, 9999], ["PERSIST", key]],
            [["RENAME", key, "moved"], ["RENAME", "moved", key]],
            [
                ["MULTI"],
                add(rng, key, 5),
                ["ZINCRBY", key, "x", "y"],
                ["ZRANGE", key, rank, rank],
                ["EXEC"],
            ],
        ]
    )


def without_messages(reply):
    """Only the code of an error has to match."""
    if isinstance(reply, list):
        return [without_messages(item) for item in reply]
    return reply.split()[0] if isinstance(reply, str) else reply


def compare(client, valkey, commands):
    for command, ours, theirs in zip(
        commands, client.pipeline(commands), valkey.pipeline(commands), strict=True
    ):
        assert without_messages(ours) == without_messages(theirs), command[:8]


@pytest.mark.parametrize("count", [900, 30_000])
def test_ranks_match_valkey(node, client, valkey, count):
    """The small sets cross the size at which the index begins, and the large ones have two levels."""
    rng = random.Random(count)
    compare(client, valkey, [add(rng, key, count) for key in ["z", "lex"]])

    for _ in range(300):
        size = valkey("ZCARD", "z")
        refill = [
            add(rng, key, 200) for key in ["z", "lex"] if valkey("ZCARD", key) < 300
        ]
        compare(client, valkey, refill + change(rng, size) + queries(rng, size))

    for key in ["z", "lex"]:
        members = valkey("ZRANGE", key, 0, -1)
        ranks = range(0, len(members), 23)
        assert client.pipeline(
            [["ZRANK", key, members[rank]] for rank in ranks]
        ) == list(ranks)


def test_every_write_leaves_a_valid_index(node, client, valkey):
    rng = random.Random(1)
    compare(
        client,
        valkey,
        [
            add(rng, "z", 3000),
            ["SADD", "set", *range(600)],
            ["HSET", "hash", *range(1200)],
        ],
    )
    commands = [
        ["SADD", "small", *range(511)],
        ["HSET", "hash", 0, "changed"],
        ["SMOVE", "set", "other", 1],
        ["EXPIRE", "set", 9999],
        ["COPY", "z", "copy"],
        ["RENAME", "copy", "renamed"],
        ["RESTORE", "restored", 0, valkey("DUMP", "z")],
        ["ZUNIONSTORE", "union", 2, "z", "set"],
        ["ZRANGESTORE", "part", "z", 700, 1400],
        ["SUNIONSTORE", "sets", "set", "small"],
        ["COPY", "z", "shrunk"],
        ["ZREMRANGEBYRANK", "shrunk", 500, -1],
    ]
    compare(client, valkey, commands)
    assert indexed(node) == [
        "hash",
        "part",
        "renamed",
        "restored",
        "set",
        "sets",
        "union",
        "z",
    ]

    # Unlike in Valkey, a script that fails changes nothing.
    client.error(
        "EVAL",
        "redis.call('zremrangebyrank', 'z', 100, 400) redis.call('zadd', 'z', 'x', 'y')",
        0,
    )
    for key in ["part", "renamed", "restored", "union", "z"]:
        compare(
            client, valkey, [["ZRANGE", key, rank, rank] for rank in range(0, 2000, 50)]
        )

    # Many keys make FLUSHDB replace the tables.
    for keys in [1, 11_000]:
        client("MSET", *(word for key in range(keys) for word in [key, ""]))
        assert client("FLUSHDB") == valkey("FLUSHDB")
        compare(client, valkey, [add(rng, "z", 2000), ["ZRANGE", "z", 600, 610]])
        assert sql(node, "redis", "select count(*) from stead_redis_rank_roots") == [
            [1]
        ]


def test_a_read_gets_a_collection_without_an_index_indexed(node, client, valkey):
    rng = random.Random(2)
    compare(client, valkey, [add(rng, key, 3000) for key in ["z", "lex"]])
    size = valkey("ZCARD", "z")

    # Older releases store collections without these tables.
    sql(
        node,
        "redis",
        "drop table stead_redis_rank_nodes; drop table stead_redis_rank_roots",
    )
    compare(
        client, valkey, [command for _ in range(20) for command in queries(rng, size)]
    )

    wait_for(
        lambda: sql(
            node,
            "redis",
            "select 1 from sqlite_schema where name = 'stead_redis_rank_roots'",
        )
    )
    wait_for(lambda: indexed(node) == ["lex", "z"])
    compare(
        client, valkey, [command for _ in range(20) for command in queries(rng, size)]
    )


def test_the_index_does_not_count_towards_the_size_limit(node, client):
    def used():
        return items(client("MEMORY", "STATS"))[1]

    assert client("CONFIG", "SET", "maxmemory", "1gb") == "OK"
    client("SADD", "set", *range(1000, 2000))
    assert indexed(node) == ["set"] and used() == client("MEMORY", "USAGE", "set")

    assert (
        client("CONFIG", "SET", "maxmemory", 1, "maxmemory-policy", "allkeys-random")
        == "OK"
    )
    wait_for(lambda: used() == 0)
    assert sql(node, "redis", "select count(*) from stead_redis_rank_nodes") == [[0]]
    assert (
        client("CONFIG", "SET", "maxmemory", 0, "maxmemory-policy", "noeviction")
        == "OK"
    )


def assert_uniform(picks, members):
    """A chi-squared test, which a uniform choice fails less than once in a million runs."""
    counts = Counter(picks)
    assert set(counts) <= set(members)

    expected = len(picks) / len(members)
    deviation = sum((counts[member] - expected) ** 2 / expected for member in members)
    assert deviation < len(members) + 7 * (2 * len(members)) ** 0.5


@pytest.mark.parametrize(
    "write, remove, pick",
    [
        ("SADD", "SREM", "SRANDMEMBER"),
        ("HSET", "HDEL", "HRANDFIELD"),
        ("ZADD", "ZREM", "ZRANDMEMBER"),
    ],
)
def test_random_members_are_uniform_after_deletions(client, write, remove, pick):
    names = [b"%d" % number for number in range(6000)]
    row = {
        "SADD": lambda name: [name],
        "HSET": lambda name: [name, 1],
        "ZADD": lambda name: [1, name],
    }[write]
    client(write, "key", *(word for name in names for word in row(name)))

    # A dense part, a large gap and a sparse part.
    kept = names[:500] + names[4000::20]
    client(remove, "key", *(set(names) - set(kept)))

    assert_uniform(client.pipeline([[pick, "key"]] * 6000), kept)
    assert_uniform(client(pick, "key", -6000), kept)
    assert len(set(client(pick, "key", 590)) & set(kept)) == 590


def test_spop_returns_each_member_once(client):
    client("SADD", "set", *range(1500))
    popped = client.pipeline([["SPOP", "set"]] * 1500)

    assert (
        sorted(map(int, popped)) == list(range(1500)) and client("EXISTS", "set") == 0
    )
    assert_uniform([int(member) // 50 for member in popped[:750]], range(30))


@pytest.mark.parametrize("step", [2, 100])
def test_random_keys_are_uniform_after_deletions(client, step):
    names = [b"%d" % number for number in range(3000)]
    client("MSET", *(word for name in names for word in [name, ""]))

    kept = names[:20] + names[2000::step]
    client("DEL", *(set(names) - set(kept)))
    assert_uniform(client.pipeline([["RANDOMKEY"]] * 3000), kept)

"""The size limit of a Redis database, and its eviction policies."""

# The fixtures are imported.
# ruff: noqa: F401, F811

import contextlib
import itertools
import random
import re
import sqlite3
import subprocess

import pytest
import redis
from databases import sql
from nodes import wait_for
from resp import SETTINGS, client, connect, info, library, node
from test_redis_differential import ALL_KEYS, generate

VALUE = bytes(1000)
LIMIT = 200_000


@pytest.fixture
def limit(client):
    def configure(policy, size=LIMIT):
        assert (
            client("CONFIG", "SET", "maxmemory", size, "maxmemory-policy", policy)
            == "OK"
        )

    yield configure
    configure("noeviction", 0)


def fill(client, prefix, count, *options):
    return client.pipeline(
        [["SET", f"{prefix}{number}", VALUE, *options] for number in range(count)]
    )


def metric(node, name):
    found = re.search(rf"^stead_{name}(?:{{.*}})? (\d+)", node.metrics(), re.MULTILINE)
    return found and int(found[1])


def test_only_an_administrator_sets_the_limit(node, client, limit):
    server = library(node)
    assert server.config_get("maxmemory*") == {
        "maxmemory": "0",
        "maxmemory-policy": "noeviction",
    }
    limit("allkeys-lfu", "2MB")
    scoped = connect(node, node.json("key", "create", "app", "--bucket", "redis"))
    assert scoped.error("CONFIG", "SET", "maxmemory", 0).startswith("NOPERM")
    assert scoped.pipeline([["MULTI"], ["CONFIG", "SET", "maxmemory", 0], ["EXEC"]])[2][
        0
    ].startswith("NOPERM")
    assert "not allowed" in scoped.error(
        "EVAL", "redis.call('config', 'set', 'maxmemory', 0)", 0
    )
    for bad in [
        ["maxmemory", -1],
        ["maxmemory", "1x"],
        ["maxmemory-policy", "lru"],
        ["appendonly", "no"],
        ["save"],
    ]:
        assert client.error(
            "CONFIG", "SET", "maxmemory-policy", "volatile-ttl", *bad
        ).startswith("ERR")
    assert server.config_get("maxmemory*") == {
        "maxmemory": "2097152",
        "maxmemory-policy": "allkeys-lfu",
    }
    assert server.info("memory") == {
        "used_memory": 0,
        "maxmemory": 2097152,
        "maxmemory_policy": "allkeys-lfu",
    }
    assert (
        info(scoped, "maxmemory") == 2097152
        and info(connect(node, database=1), "maxmemory") == 0
    )


def test_noeviction_refuses_only_growth(node, client, limit):
    client("RPUSH", "jobs", 1, 2, 3)
    limit("noeviction")
    replies = fill(client, "k", 250)
    stored = replies.count("OK")
    assert 180 < stored < 200 and all(
        reply.startswith("OOM") for reply in replies[stored:]
    )
    with pytest.raises(redis.exceptions.OutOfMemoryError):
        library(node).lpush("jobs", 0)
    for script in ["redis.call('set', 'x', 1)", "#!lua\nreturn 1"]:
        assert client.error("EVAL", script, 0).startswith("OOM")
    assert client.pipeline([["MULTI"], ["DEL", "k0"], ["SET", "x", 1], ["EXEC"]])[
        3
    ].startswith("OOM")
    allowed = [
        (["GET", "k0"], VALUE),
        (["EVAL", "#!lua flags=allow-oom\nreturn redis.call('incr', 'n')", 0], 1),
        (
            [
                "EVAL",
                "return redis.call('rpush', 'done', redis.call('lpop', 'jobs'))",
                0,
            ],
            1,
        ),
        (["BLPOP", "jobs", 0], [b"jobs", b"2"]),
        (["DEL", "k0", "k1", "k2"], 3),
        (["SET", "x", 1], "OK"),
    ]
    assert client.pipeline([command for command, _ in allowed]) == [
        reply for _, reply in allowed
    ]
    assert client("DBSIZE") == stored + 1


@pytest.mark.parametrize("scope", ["allkeys", "volatile"])
@pytest.mark.parametrize("order", ["lru", "lfu", "random"])
def test_policies(client, limit, scope, order):
    limit(f"{scope}-{order}")
    evicted, hot = (
        info(client, "evicted_keys"),
        [f"hot{number}" for number in range(20)],
    )
    replies = fill(client, "permanent", 20) + fill(client, "hot", 20, "EX", 1000)
    for step in range(20):
        client.pipeline([["MGET", *hot]] * 2)
        replies += fill(client, f"cold{step}-", 30, "EX", 1000)
    assert (
        set(replies) == {"OK"}
        and LIMIT - 2000 < info(client, "used_memory") < LIMIT + 2000
    )
    permanent = len(client("KEYS", "permanent*"))
    assert permanent == 20 if scope == "volatile" else permanent < 12
    assert (
        client("EXISTS", *hot) < 12
        if order == "random"
        else client("EXISTS", *hot) == 20
    )
    if order == "lfu":
        assert client("OBJECT", "FREQ", "hot0") > client("OBJECT", "FREQ", "cold19-29")
    # A write evicts first, so that the background sweep cannot change the figures in between.
    _, remaining = client.pipeline([["DEL", "missing"], ["DBSIZE"]])
    assert info(client, "evicted_keys") - evicted == len(replies) - remaining


def test_volatile_ttl(client, limit):
    limit("volatile-ttl")
    assert set(
        fill(client, "late", 100, "EX", 2000) + fill(client, "soon", 200, "EX", 1000)
    ) == {"OK"}
    assert len(client("KEYS", "late*")) == 100
    assert (
        fill(client, "permanent", 200)[-1].startswith("OOM")
        and client("KEYS", "[ls]*") == []
    )


def test_a_lower_limit_evicts_in_the_background_and_reads_commit_nothing(
    node, client, limit
):
    fill(client, "k", 400)
    limit("allkeys-lru")
    wait_for(lambda: 0 < (metric(node, "redis_used_bytes") or 0) <= LIMIT)
    assert metric(node, "redis_max_bytes") == LIMIT
    # The metrics are refreshed in the background, so the value above may predate the new keys.
    wait_for(lambda: info(client, "used_memory") <= LIMIT)
    wait_for(lambda: metric(node, "redis_evicted_keys_total") == info(client, "evicted_keys") > 200)
    before = metric(node, "databases_commits_total")
    for _ in range(50):
        assert VALUE in client("MGET", *(f"k{number}" for number in range(400)))
    # The node also commits its own metrics now and then.
    assert metric(node, "databases_commits_total") - before < 10


def test_the_count_follows_every_command(client, limit):
    limit("allkeys-random", "1gb")
    for commands in itertools.islice(generate(1), 20):
        client.pipeline(commands)
        # An expired key counts until it is removed, which the periodic sweep could do between the two counts.
        for key in ALL_KEYS:
            if not client("EXISTS", key):
                client.pipeline([["SET", key, ""], ["DEL", key]])
        counted = info(client, "used_memory")
        limit("allkeys-random", 0)
        limit("allkeys-random", "1gb")
        assert counted == info(client, "used_memory") > 0, commands[0]
    assert client("FLUSHDB") == "OK" and info(client, "used_memory") == 0


@pytest.mark.parametrize(
    ("policy", "condition"),
    [("allkeys-lru", "true"), ("volatile-lru", "expires_ms is not null")],
)
def test_sampling_reads_an_index(node, limit, tmp_path, policy, condition):
    limit(policy)
    [[index]] = sql(
        node,
        "redis",
        "select sql from sqlite_schema where name = 'stead_redis_keys_sample'",
    )
    order = re.search(r"\((.*)\)", index)[1]
    query = f"select id, key from stead_redis_keys where {condition} and {order} >= 5 order by {order}"
    # The gateway's statements run as they are written, but `stead db sql` would add overflow checks.
    node.run("db", "export", "redis", tmp_path / "redis.sqlite")
    with contextlib.closing(sqlite3.connect(tmp_path / "redis.sqlite")) as copy:
        [[*_, plan]] = copy.execute(f"explain query plan {query}")
    assert plan.startswith("SEARCH") and "stead_redis_keys_sample" in plan


def test_the_file_stays_bounded_under_a_cache_load(node):
    client, rng, pages = connect(node, database=2), random.Random(1), []
    assert (
        client("CONFIG", "SET", "maxmemory", "1mb", "maxmemory-policy", "allkeys-lru")
        == "OK"
    )
    for _ in range(12):
        writes = [
            ["SET", rng.randbytes(12), rng.randbytes(rng.randrange(4000))]
            for _ in range(500)
        ]
        assert set(client.pipeline(writes)) == {"OK"}
        pages += sql(node, "redis-2", "pragma page_count")[0]
    assert max(pages) * 4096 < 2.2 * 2**20, pages
    assert client("CONFIG", "SET", "maxmemory", 0) == "OK"


@pytest.mark.full
def test_disk_use_stays_bounded_under_a_cache_load(cluster):
    """Writes 640 MiB of new keys through a limit of 16 MiB. With `-s`, it prints the peak of each quarter."""
    cluster.settings = SETTINGS + "[trash]\nkeep_days = 0\n"
    node = cluster.found()
    client, rng, peaks = connect(node), random.Random(1), [0] * 4
    assert (
        client("CONFIG", "SET", "maxmemory", "16mb", "maxmemory-policy", "allkeys-lru")
        == "OK"
    )
    node.run("db", "set", "redis", "--history", "0s")
    for step in range(640):
        writes = [
            ["SET", rng.randbytes(12), rng.randbytes(rng.randrange(32 << 10))]
            for _ in range(64)
        ]
        assert set(client.pipeline(writes)) == {"OK"}
        if step % 4 == 0:
            # A file may vanish while it is being counted.
            usage = subprocess.run(
                ["du", "-sm", node.data], capture_output=True, check=False
            )
            peaks[step // 160] = max(peaks[step // 160], int(usage.stdout.split()[0]))
    [[pages]] = sql(node, "redis", "pragma page_count")
    print(f"database: {pages / 256:.1f} MiB; peaks of the data directory: {peaks} MiB")
    assert pages / 256 < 24 and max(peaks[2:]) < 1.3 * max(peaks[:2])

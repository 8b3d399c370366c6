"""Clocks that are hours apart, and a node that comes back after a month (Debian's `faketime` sets them)."""

import pathlib
import platform

from nodes import start_all, wait_for
from test_partitions import get, put

PRELOADED = f"/usr/lib/{platform.machine()}-linux-gnu/faketime/libfaketimeMT.so.1"


def clock_environment(**clock):
    """The variables that preload libfaketime, with those in `clock`, which set the time.

    The `faketime` program would fail whenever an earlier process with the same id has left a semaphore behind.
    """
    assert pathlib.Path(PRELOADED).is_file(), "these tests need Debian's package faketime"
    return clock | {
        "LD_PRELOAD": PRELOADED,
        "FAKETIME_DONT_FAKE_MONOTONIC": "1",
        "FAKETIME_DISABLE_SHM": "1",
        "NO_FAKE_STAT": "1",
    }


def with_clock(**clock):
    """The prefix of a command that runs in `clock_environment`."""
    return ["env", *(f"{name}={value}" for name, value in clock_environment(**clock).items())]


def set_clock(node, offset):
    """What a node's next start takes the time to be."""
    node.prefix = with_clock(FAKETIME=offset)


def start_at(offsets):
    """Starts these nodes, each at its time."""
    for node, offset in offsets.items():
        set_clock(node, offset)
    start_all(offsets)


def test_clocks_that_are_hours_apart_change_neither_order_nor_what_is_kept(three):
    for node in three.nodes:
        node.stop()
    start_at(dict(zip(three.nodes, ("-5h", "+0h", "+5h"))))
    three.settle()
    first, second, third = three.nodes
    first.run("bucket", "create", "box", "--versioned")
    large = "x" * 200_000
    for number in range(12):
        node = three.nodes[number % 3]
        assert put(node, "k", b"%d" % number).returncode == 0
        assert put(node, f"large{number}", large.encode()).returncode == 0
        # What one has written the next one reads, however much earlier it is there.
        assert get(three.nodes[(number + 1) % 3], "k").stdout == f"{number}"
    # Nothing that was written "in five hours" or "five hours ago" is taken for old.
    for node in three.nodes:
        collected = node.json("gc")
        assert collected["unreadable"] == 0, collected
    leader = three.leader()
    leader.kill()
    here = [node for node in three.nodes if node is not leader]
    wait_for(lambda: put(here[0], "k", b"another leads").returncode == 0)
    assert get(here[1], "k").stdout == "another leads"
    leader.start()
    three.settle()
    for node in three.nodes:
        assert node.json("log", "verify")["ok"] and node.json("view", "rebuild")["equal"]
        for number in range(12):
            assert get(node, f"large{number}").stdout == large
    # A lock that one holds is held for all.
    token = first.run("lock", "acquire", "nightly", "--ttl", "60").stdout.strip()
    assert token
    refused = third.run("lock", "run", "--no-wait", "nightly", "--", "true", check=False)
    assert refused.returncode != 0 and "STEAD-0125" in refused.stderr, refused.stderr


def test_a_node_that_comes_back_after_a_month_has_what_the_others_have(three):
    away = [node for node in three.nodes if node is not three.leader()][0]
    here = [node for node in three.nodes if node is not away]
    here[0].run("bucket", "create", "box")
    for number in range(6):
        assert put(here[0], f"old{number}", bytes([65 + number]) * 150_000).returncode == 0
    made = here[0].json("key", "create", "ana")
    three.settle()
    for node in three.nodes:
        node.stop()

    # A month later: what was deleted is collected, a key is revoked, the log was sealed and goes on elsewhere.
    start_at({node: "+31d" for node in here})
    wait_for(lambda: here[0].status().get("leader"))
    for number in range(5):
        here[0].run("rm", f"box/old{number}")
    here[0].run("key", "revoke", made["access_key"])
    assert put(here[1], "new", b"n" * 150_000).returncode == 0
    for node in here:
        assert node.json("gc", "--grace", "0s", "--retention", "0s")["unreadable"] == 0
    # A stop makes a checkpoint, behind which the write-ahead log is purged.
    for node in here:
        node.stop()
    start_at({node: "+32d" for node in three.nodes})
    three.settle()

    assert get(away, "new").stdout == "n" * 150_000
    assert get(away, "old5").stdout == "F" * 150_000
    assert get(away, "old1").returncode == 1, "what was deleted came back"
    keys = {key["access_key"]: key for key in away.json("key", "list")["keys"]}
    assert made["access_key"] not in keys or keys[made["access_key"]].get("revoked"), keys
    assert away.json("log", "verify")["ok"] and away.json("view", "rebuild")["equal"]
    # What is collected at the others is not brought back to them by the one that had it.
    wait_for(lambda: len({node.head() for node in three.nodes}) == 1)
    for node in here:
        assert get(node, "old1").returncode == 1

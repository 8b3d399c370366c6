"""The Redis protocol on three nodes."""

from nodes import wait_for
from resp import SETTINGS, Error, connect, info, wait_blocked


def start(cluster):
    cluster.settings = SETTINGS
    nodes = cluster.of(3).nodes
    clients = [connect(node, nodes[0].ready) for node in nodes]
    # The first node to use a database becomes its primary.
    assert clients[0]("SET", "k", "first") == "OK"
    return nodes, clients


def test_clients_of_different_nodes_share_everything(cluster):
    nodes, (first, second, third) = start(cluster)
    key = nodes[0].ready
    assert second("GET", "k") == b"first"

    assert second("WATCH", "k") == "OK" and third("SET", "k", "third") == "OK"
    assert second.pipeline([["MULTI"], ["SET", "k", "second"], ["EXEC"], ["GET", "k"]])[
        2:
    ] == [("*", "-1"), b"third"]

    second.send(["BLPOP", "jobs", 0])
    wait_blocked(nodes[1], 1, key)
    assert third("RPUSH", "jobs", "one") == 1 and second.read() == [b"jobs", b"one"]

    digest = second("SCRIPT", "LOAD", "return redis.call('get', 'k')")
    assert second("EVALSHA", digest, 0) == b"third" and third.error(
        "EVALSHA", digest, 0
    ).startswith("NOSCRIPT")

    by_name, by_pattern = connect(nodes[1], key), connect(nodes[2], key)
    assert by_name("SUBSCRIBE", "news")[2] == by_pattern("PSUBSCRIBE", "n*")[2] == 1
    messages = [b"\xff%d" % number for number in range(20)]
    assert (
        first.pipeline([["PUBLISH", "news", message] for message in messages])
        == [2] * 20
    )
    assert (
        [by_name.read()[2] for _ in messages]
        == [by_pattern.read()[3] for _ in messages]
        == messages
    )

    # Data, subscriptions and a blocked client all survive the loss of the primary.
    second.send(["BLPOP", "jobs", 0])
    wait_blocked(nodes[1], 1, key)
    nodes[0].kill()
    wait_for(lambda: third("GET", "k") == b"third")
    assert third("RPUSH", "jobs", "two") == 1 and second.read() == [b"jobs", b"two"]
    assert third("PUBLISH", "news", "after") == 2 and by_name.read()[2] == b"after"


def test_a_write_to_a_lost_primary_is_not_repeated(cluster):
    nodes, (_, second, _) = start(cluster)
    acknowledged = second("INCR", "n")
    nodes[0].pause()
    reply = second("INCR", "n")
    nodes[0].kill()
    value = int(
        wait_for(lambda: not isinstance(found := second("GET", "n"), Error) and found)
    )
    # On a slow machine, the node may find the new primary before it sends the write.
    if isinstance(reply, Error):
        assert (
            value - acknowledged
            in {"OUTCOMEUNKNOWN": [0, 1], "TRYAGAIN": [0]}[reply.split()[0]]
        ), reply
    else:
        assert value == reply == acknowledged + 1


def block(nodes, order, command):
    """Blocks one client on each of the numbered nodes, one after the other."""
    waiters = []
    for position, number in enumerate(order):
        waiters.append(connect(nodes[number], nodes[0].ready))
        waiters[-1].send(command)
        wait_blocked(nodes[number], order[: position + 1].count(number), nodes[0].ready)
    return waiters


def test_blocked_clients_of_all_nodes_are_served_in_order(cluster):
    nodes, (first, second, _) = start(cluster)
    waiters = block(nodes, [2, 0, 1, 2, 1, 0], ["BLPOP", "jobs", 0])
    assert second("RPUSH", "jobs", *range(6)) == 6
    assert [int(waiter.read()[1]) for waiter in waiters] == list(range(6))

    # The clients of a node that stops responding neither take an element nor hold up the others.
    waiters = block(nodes, [2, 2, 1, 0], ["BLPOP", "jobs", 0])
    nodes[2].pause()
    assert first("RPUSH", "jobs", "a", "b") == 2
    assert [waiter.read()[1] for waiter in waiters[2:]] == [b"a", b"b"]
    nodes[2].go_on()
    assert first("RPUSH", "jobs", "c", "d") == 2
    assert {waiter.read()[1] for waiter in waiters[:2]} == {b"c", b"d"}


def test_functions_and_the_size_limit_survive_the_primary(cluster):
    nodes, (_, second, third) = start(cluster)
    library = "#!lua name=cache\nredis.register_function('put', function(k, v) return redis.call('set', k[1], v[1]) end)"
    assert second("FUNCTION", "LOAD", library) == b"cache"
    assert (
        second("CONFIG", "SET", "maxmemory", "20kb", "maxmemory-policy", "allkeys-lru")
        == "OK"
    )
    assert third("CONFIG", "GET", "maxmemory") == [b"maxmemory", b"20480"]
    puts = [["FCALL", "put", 1, number, bytes(1000)] for number in range(80)]
    assert set(third.pipeline(puts[:40])) == {"OK"}
    evicted = info(second, "evicted_keys")
    nodes[0].kill()
    wait_for(lambda: third("GET", 39) == bytes(1000))
    assert set(third.pipeline(puts[40:])) == {"OK"}
    assert (
        info(second, "evicted_keys") >= evicted + 40 > 60
        and info(second, "used_memory") < 22_000
    )

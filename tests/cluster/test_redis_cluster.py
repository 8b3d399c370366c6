"""The Redis protocol on three nodes."""

from nodes import wait_for
from resp import SETTINGS, Error, connect, wait_blocked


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

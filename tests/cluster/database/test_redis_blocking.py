"""The order in which one node serves blocked Redis clients."""

# The fixtures are imported.
# ruff: noqa: F401, F811

from concurrent.futures import ThreadPoolExecutor

import pytest
from resp import client, connect, library, node, wait_blocked


def block(node, commands):
    waiters = []
    for command in commands:
        waiters.append(connect(node))
        waiters[-1].send(command.split())
        wait_blocked(node, len(waiters))
    return waiters


def test_list_commands_share_one_queue(node, client):
    commands = [
        "BLPOP q 0",
        "BLMOVE q done LEFT LEFT 0",
        "BLMPOP 0 2 other q LEFT COUNT 2",
        "BRPOP q 0",
        "BLPOP x q 0",
    ]
    waiters = block(node, commands)
    # A client that arrives after the push is served last, and does not time out meanwhile.
    assert client.pipeline([["RPUSH", "q", *"abcdefgh"], ["BLPOP", "q", 0.001]]) == [
        8,
        [b"q", b"f"],
    ]
    assert [waiter.read() for waiter in waiters] == [
        [b"q", b"a"],
        b"b",
        [b"q", [b"c", b"d"]],
        [b"q", b"h"],
        [b"q", b"e"],
    ]


@pytest.mark.parametrize(
    ("pop", "push", "element"),
    [
        ("BLPOP k 0", "RPUSH k {0}", lambda reply: reply[1]),
        ("BZPOPMIN k 0", "ZADD k {0} {0}", lambda reply: reply[1]),
        ("BZMPOP 0 1 k MIN", "ZADD k {0} {0}", lambda reply: reply[1][0][0]),
        (
            "XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS k >",
            "XADD k * f {0}",
            lambda reply: reply[0][1][0][1][1],
        ),
    ],
)
def test_first_come_first_served(node, client, pop, push, element):
    if pop.startswith("X"):
        assert client("XGROUP", "CREATE", "k", "g", "$", "MKSTREAM") == "OK"
    waiters = block(node, [pop] * 10)
    for departed in [waiters.pop(0), waiters.pop(3)]:
        departed.close()
    wait_blocked(node, 8)
    for numbers in [[0], [1], range(2, 8)]:
        client.pipeline([push.format(number).split() for number in numbers])
        assert [int(element(waiters[number].read())) for number in numbers] == list(
            numbers
        )


def test_clients_that_want_other_things_do_not_compete(node, client):
    client.pipeline(
        [["XGROUP", "CREATE", "x", group, "$", "MKSTREAM"] for group in "gh"]
    )
    reads = [f"XREADGROUP GROUP {group} c BLOCK 0 STREAMS x >" for group in "ggh"]
    pop, zpop, first, second, other = block(node, ["BLPOP k 0", "BZPOPMIN k 0", *reads])
    client.pipeline([["ZADD", "k", 1, "z"], ["XADD", "x", "1-0", "f", "v"]])
    assert zpop.read() == [b"k", b"z", b"1"]
    assert first.read() == other.read() == [[b"x", [[b"1-0", [b"f", b"v"]]]]]
    assert client.pipeline([["XGROUP", "DESTROY", "x", "g"], ["RPUSH", "k", "l"]]) == [
        1,
        1,
    ]
    assert second.read().startswith("NOGROUP") and pop.read() == [b"k", b"l"]


def test_a_client_that_fails_or_times_out_passes_its_turn_on(node, client):
    assert client("SET", "text", 1) == "OK" and client("BLPOP", "q", 0.01) == (
        "*",
        "-1",
    )
    failing, following = block(node, ["BLMOVE q text LEFT LEFT 0", "BLPOP q 0"])
    assert client("RPUSH", "q", "a") == 1
    assert failing.read().startswith("WRONGTYPE") and following.read() == [b"q", b"a"]


def test_workers_get_each_job_once(node, client):
    def work(_):
        server, jobs = library(node, socket_timeout=None), []
        while (job := server.blpop("jobs")[1]) != b"stop":
            jobs.append(int(job))
        return jobs

    with ThreadPoolExecutor(20) as pool:
        results = pool.map(work, range(20))
        wait_blocked(node, 20)
        client("RPUSH", "jobs", *range(500), *["stop"] * 20)
        results = list(results)
    assert all(jobs == sorted(jobs) for jobs in results)
    assert sorted(job for jobs in results for job in jobs) == list(range(500))

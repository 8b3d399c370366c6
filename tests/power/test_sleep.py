"""Nodes that nobody uses sleep, and are woken when they are needed.

To sleep is to be stopped by SIGSTOP; a listener stands for the network cards and lets the process go on.
"""

import pathlib
import time

import pytest

from cards import address
from nut import wait


def state(node, name):
    return next(one["state"] for one in node.query("node", "list")["nodes"] if one["name"] == name)


@pytest.fixture
def night(tmp_path):
    """A file without which nobody falls asleep."""
    return tmp_path / "night"


@pytest.fixture
def short_timers(monkeypatch):
    """Makes idle nodes request sleep sooner. Not for tests that need a woken node to stay awake."""
    monkeypatch.setenv("STEAD_TEST_TIMER_DIVISOR", "4")


@pytest.fixture
def four(cluster, cards, night):
    """Nodes a to d, of which c and d sleep when nobody uses them."""
    stops = f"while ! test -e {night}; do sleep 0.2; done; kill -STOP $PPID"
    for name in "abcd":
        sleep = f'sleep = "idle"\nsleep_after_minutes = 0\nsleep_command = "{stops}"' if name in "cd" else ""
        cluster.settings = (
            "[copies]\nout_after_seconds = 8\n"
            f'[power]\nwake_mac = "{address(name)}"\nwake_to = ["{cards.place}"]\n{sleep}\n'
        )
        cluster.add("--name", name)
    return cluster.nodes


def asleep(nodes):
    """Waits until one of the two sleeps; answers its name, it, and the other."""
    a, _, c, d = nodes

    def one():
        states = {name: state(a, name) for name in "cd"}
        return next((name for name, state in states.items() if state == "asleep"), None)

    name = wait(one, "one of the two sleeps", 120)
    return (name, c, d) if name == "c" else (name, d, c)


def wakes(cards, name, node):
    cards.switches[address(name)] = node.go_on


def stopped(node):
    """Whether the process is stopped, by what the kernel says."""
    return pathlib.Path(f"/proc/{node.process.pid}/stat").read_text().rsplit(")", 1)[1].split()[0] == "T"


def test_one_of_two_idle_nodes_sleeps_and_comes_when_it_is_called(four, cards, night):
    a = four[0]
    night.touch()
    name, sleeper, other = asleep(four)
    assert stopped(sleeper)
    a.wait_can_lose(1)
    # Longer than after which others hold the copies of a node that is away.
    time.sleep(25)
    listed = {one["name"]: one for one in a.json("node", "list")["nodes"]}
    assert (listed[name]["state"], listed[name]["out"]) == ("asleep", False)
    # The other relies on nobody who sleeps.
    assert not stopped(other)
    assert a.status()["can_lose"] == 1
    assert address(name) not in cards.called
    a.run("bucket", "create", "written-meanwhile")

    wakes(cards, name, sleeper)
    assert "is online" in a.run("node", "wake", name).stdout
    wait(lambda: "written-meanwhile" in sleeper.run("ls").stdout, "it has caught up")


def test_the_cluster_is_stopped_while_a_node_sleeps(short_timers, four, night):
    a = four[0]
    night.touch()
    name, sleeper, _ = asleep(four)
    assert f"skipped sleeping nodes: {name}" in a.run("cluster", "stop").stdout
    for node in four:
        if node is not sleeper:
            assert node.process.wait(timeout=60) == 0, node.log()


def test_who_sleeps_is_woken_when_another_node_fails(four, cards, night):
    a, b = four[:2]
    night.touch()
    name, sleeper, _ = asleep(four)
    wakes(cards, name, sleeper)
    b.kill()
    cards.wait(name)
    assert sleeper.process.poll() is None, "it exited while it slept"
    wait(lambda: not stopped(sleeper), "it has resumed", 60)
    wait(lambda: state(a, name) == "up", "it is back", 60)
    time.sleep(15)
    assert not stopped(sleeper), "it slept while it was needed"


def test_a_sleeping_node_that_is_to_go_is_woken_and_compared_with(four, cards, night):
    a = four[0]
    # Before anybody sleeps: who does not come when it is called counts as away, and is not called again.
    for name, node in zip("cd", four[2:]):
        wakes(cards, name, node)
    night.touch()
    name, sleeper, _ = asleep(four)
    assert "is drained" in a.run("node", "drain", name, limit=120).stdout
    assert address(name) in cards.called
    assert not stopped(sleeper)


def test_a_block_that_only_a_sleeping_node_has_wakes_it(short_timers, four, cards, night, tmp_path):
    a = four[0]
    a.run("bucket", "create", "films")
    a.run("bucket", "set", "films", "--copies", "4")
    film = tmp_path / "film"
    film.write_bytes(bytes(range(256)) * 2000)
    a.run("cp", str(film), "films/film")
    night.touch()
    name, sleeper, _ = asleep(four)
    wakes(cards, name, sleeper)
    # Every other copy rots.
    for node in four:
        if node is not sleeper:
            for pack in pathlib.Path(node.data, "blocks").glob("*.pack"):
                text = pack.read_bytes()
                at = text.find(bytes(range(256)) * 4)
                if at >= 0:
                    with open(pack, "r+b") as file:
                        file.seek(at)
                        file.write(b"\0" * 64)
    copy = tmp_path / "copy"
    a.run("cp", "films/film", str(copy), limit=90)
    assert copy.read_bytes() == film.read_bytes()
    assert address(name) in cards.called

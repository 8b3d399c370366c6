"""Machines that are off are woken: one by name, all in order, and by themselves when the mains are back.

A listener stands for their network cards and starts their processes.
"""

import pathlib

from cards import address
from nut import Nut, wait
from test_nodes import FINE, LOW


def three(cluster, cards, more="", without=()):
    """Nodes called a, b and c, each with a network card of its own, but those without."""
    for name in "abc":
        card = "none" if name in without else address(name)
        cluster.settings = f'[power]\nwake_mac = "{card}"\nwake_to = ["{cards.place}"]\n{more}\n'
        cluster.add("--name", name)
    cluster.settle()
    return cluster.nodes


def knows(node, names):
    """Waits until a node knows the cards of these."""

    def known():
        found = {one["name"]: one["cards"] for one in node.query("node", "list")["nodes"]}
        return all(found[name] == [address(name)] for name in names)

    wait(known, f"the cards of {names} are known")


def test_a_node_is_woken_by_all_others_and_waited_for(cluster, cards):
    a, b, c = three(cluster, cards, without="b")
    knows(a, "ac")
    assert "is already online" in a.run("node", "wake", "c").stdout
    assert not cards.called
    c.kill()
    cards.starts(c, "--name", "c")
    woken = a.json("node", "wake", "c")
    assert woken["cards"] == [address("c")]
    assert len(woken["by"]) == 2 and all(cards.place in one["to"] for one in woken["by"])
    assert c.process.poll() is None
    cluster.settle()

    b.kill()
    refused = a.run("node", "wake", "b", check=False)
    assert refused.returncode == 1 and "STEAD-0093" in refused.stderr, refused
    plan = a.json("power", "start", "--dry-run")
    assert (plan["steps"], plan["by_hand"]) == ([], ["b"])


BREAKER = "breaker_watts = 125\nstart_watts = 60\nrun_watts = 20\nstart_seconds = 4"


def test_power_start_wakes_in_groups_that_the_breaker_bears(cluster, cards):
    a, b, c = three(cluster, cards, BREAKER + '\nups = "none@127.0.0.1:1"\nups_nodes = ["b", "c", "a"]')
    knows(a, "abc")
    dark = a.json("power", "start", "--dry-run")
    # 100 W for hours; each step counts what the ones before draw.
    assert [(step["at_seconds"], step["nodes"], step["watts"]) for step in dark["steps"]] == [
        (0, ["a"], 60),
        (4, ["c"], 80),
        (8, ["b"], 100),
    ]
    assert "All nodes are online" in a.run("power", "start", "--dry-run").stdout
    b.kill()
    c.kill()
    cards.starts(b, "--name", "b")
    cards.starts(c, "--name", "c")
    wait(lambda: len(a.json("power", "start", "--dry-run")["steps"]) == 2, "two are away")
    assert "all woken nodes are online" in a.run("power", "start", limit=120).stdout
    assert cards.wait("b") - cards.wait("c") >= 4
    cluster.settle()


def behind_ups(nut, cluster, cards, more):
    nut.start(rack=FINE)
    ups = f'every_seconds = 1\nups = "rack@{nut.address}"\nups_nodes = ["c", "a", "b"]\n{more}'
    nodes = three(cluster, cards, ups)
    knows(nodes[1], "abc")
    for node in nodes:
        wait(lambda: node.status().get("power", {}).get("ups"), "the UPS is asked")
    return nodes


def test_who_stopped_for_the_ups_is_woken_when_the_mains_are_back(cluster, cards, nut):
    a, b, c = behind_ups(nut, cluster, cards, "stop_seconds = 25")
    nut.says("rack", **LOW)
    assert c.process.wait(timeout=60) == 0
    nut.says("rack", **FINE)
    cards.starts(c, "--name", "c")
    cards.wait("c")
    wait(lambda: c.process.poll() is None, "c runs")
    c.wait_ready()
    cluster.settle()
    notes = [pathlib.Path(node.data) / "outage.json" for node in (a, b, c)]
    wait(lambda: not any(note.exists() for note in notes), "the outage is forgotten", 60)
    assert address("b") not in cards.called


def test_nodes_that_missed_a_short_outage_wake_the_one_that_stopped(cluster, cards, nut, request):
    """Only c sees the outage: a second NUT server stands in for polls that miss it."""
    unaware = Nut()
    request.addfinalizer(unaware.end)
    unaware.start(rack=FINE)
    nut.start(rack=FINE)
    for name, server in zip("abc", (unaware, unaware, nut)):
        cluster.settings = (
            f'[power]\nwake_mac = "{address(name)}"\nwake_to = ["{cards.place}"]\nevery_seconds = 1\n'
            f'ups = "rack@{server.address}"\nups_nodes = ["c", "a", "b"]\nstop_seconds = 3\n'
        )
        c = cluster.add("--name", name)
    cluster.settle()
    for node in cluster.nodes:
        knows(node, "abc")
    nut.says("rack", **LOW)
    assert c.process.wait(timeout=60) == 0
    cards.wait("c")
    assert list(cards.called) == [address("c")]


def test_the_first_that_is_up_wakes_the_others_in_groups(cluster, cards, nut):
    a, b, c = behind_ups(nut, cluster, cards, "stop_seconds = 3\n" + BREAKER)
    nut.says("rack", **LOW)
    for node in (a, b, c):
        assert node.process.wait(timeout=60) == 0
    nut.says("rack", **FINE)
    assert not cards.called
    for node, name in ((a, "a"), (c, "c")):
        cards.starts(node, "--name", name)
    # Alone it is no quorum, and needs nobody's leave.
    b.start("--name", "b", wait=False)
    assert cards.wait("c", 120) - cards.wait("a") >= 4
    for node in (a, b, c):
        node.wait_ready()
    cluster.settle()
    a.run("bucket", "create", "all-back")

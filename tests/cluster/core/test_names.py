"""A replacement may reuse a name, and an ambiguous name changes nothing."""

from nodes import wait_for


def states(node):
    return {member["id"]: member["state"] for member in node.status()["nodes"]}


def test_a_node_is_replaced_under_its_old_name_and_ambiguous_names_are_rejected(cluster):
    first, second, old = (cluster.add("--name", name) for name in ("pi", "pi", "attic"))
    cluster.settle()
    *kept, old_id = (node.status()["node"] for node in (first, second, old))
    old.kill()
    wait_for(lambda: states(first)[old_id] == "away")
    new = cluster.new().start("--join", first.ticket(), "--name", "attic", wait=False)
    cluster.nodes[2] = new
    replace = ("approve", new.wait_code(), "--instead-of")

    for command in (replace, ("node", "remove"), ("node", "drain"), ("node", "wake")):
        refused = first.run(*command, "pi", check=False)
        assert refused.returncode != 0 and all(node_id[:12] in refused.stderr for node_id in kept), refused
    for too_short in ("", old_id[0]):
        assert first.run(*replace, too_short, check=False).returncode == 2
    assert set(states(first)) == {*kept, old_id}

    first.run(*replace, "attic")
    new.wait_ready()
    cluster.settle(voters=3)
    assert set(states(first)) == {*kept, new.status()["node"]}


def test_a_name_survives_a_restart_without_the_flag(cluster):
    node = cluster.found("--name", "attic")
    cluster.add("--name", "cellar")
    node.stop()
    node.start()
    cluster.add("--name", "shed")
    assert sorted(member["name"] for member in node.status()["nodes"]) == ["attic", "cellar", "shed"]

"""What nodes know of each other's machines: how to wake them, and what they are."""

import json
import socket

from nodes import wait_for

CARD = "02:00:00:00:00:07"


def test_a_magic_packet_is_broadcast_on_the_network_of_those_that_answer(hosts):
    hosts.settings = f'[power]\nwake_mac = "{CARD}"\n'
    first, second = hosts.of(2).nodes
    wait_for(lambda: all(node["cards"] for node in first.status()["nodes"]), 30, "the cards are not known")
    name = second.status()["node"]
    second.kill()
    # This process is one more machine on the same wire, and discards what comes to port 9.
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as listener:
        listener.bind(("", 9))
        listener.settimeout(30)
        first.run("node", "wake", name, "--no-wait")
        packet, sender = listener.recvfrom(2000)
    assert packet == b"\xff" * 6 + bytes.fromhex(CARD.replace(":", "")) * 16
    assert sender[0] == first.listen.split(":")[0]


def test_an_inventory_has_every_machine_of_the_cluster(cluster, tmp_path):
    for name, circuit in (("attic", "roof"), ("cellar", "ground"), ("shed", "ground")):
        cluster.settings = f'[node]\ncircuit = "{circuit}"\n'
        cluster.add("--name", name)
    cluster.settle()
    first, _, last = cluster.nodes
    file = str(tmp_path / "lab.toml")
    made = first.json("plan", "init", file)
    assert [one["name"] for one in made["machines"]] == ["attic", "cellar", "shed"]
    text = open(file).read()
    assert text.count("\n[[circuit]]\n") == 2 and text.count("\n[[node]]\n") == 3
    first.run("plan", "check", file)
    done = first.run("plan", "what-if", file, "circuit ground fails", "--json", check=False)
    assert json.loads(done.stdout)["verdict"] == "down", "two of three sit behind it"

    # Of one that is away, what it had said is there, and the rest to be filled in.
    last.kill()
    text = first.run("plan", "init", "-").stdout
    assert 'name = "shed"' in text and "did not respond" in text


def test_the_cluster_goes_by_the_inventory(cluster, tmp_path):
    cluster.add("--name", "attic")
    cluster.add("--name", "cellar")
    # What a node's own file says wins over the inventory.
    cluster.settings = '[node]\ncircuit = "its own"\n'
    cluster.add("--name", "shed")
    cluster.settle()
    first, second = cluster.nodes[:2]
    second.run("config", "set", "gc.retention_days", "7")
    file = tmp_path / "lab.toml"
    rows = ['[[site]]\nname = "home"\n']
    for name in "lr":
        rows.append(f'[[circuit]]\nname = "{name}"\nvolts = 230\namps = 16\n')
        rows.append(f'[[outlet]]\nname = "{name} wall"\ncircuit = "{name}"\n')
    plugs = {"attic": ["l wall"], "cellar": ["l wall", "r wall"], "shed": ["r wall"], "later": ["r wall"]}
    rows += [f'[[node]]\nname = "{name}"\npower = {json.dumps(power)}\n' for name, power in plugs.items()]
    file.write_text("".join(rows))

    def places():
        return {node["name"]: (node.get("site"), node.get("circuit")) for node in first.status()["nodes"]}

    asked = second.run("plan", "what-if", "--live", str(file), "attic dies", "--json", check=False)
    assert "`stead plan apply`" in " ".join(json.loads(asked.stdout)["notes"]), asked
    dry = second.run("plan", "apply", str(file), "--dry-run").stdout
    assert "nothing was changed" in dry and places()["attic"] == (None, None), dry
    before = {one["node"]: one["before"] for one in second.json("plan", "apply", str(file))["places"]}
    assert before == {"attic": "otherwise", "cellar": "otherwise", "shed": "otherwise", "later": "no-member"}
    wanted = {"attic": ("home", "l"), "cellar": ("home", "l + r"), "shed": ("home", "its own")}
    wait_for(lambda: places() == wanted, 60, "the nodes are not where the file has them")
    # Nothing else that is shared has changed; the same again changes nothing.
    assert "retention_days = 7" in first.run("config", "show", "--document").stdout
    assert "already applied" in first.run("plan", "apply", str(file)).stdout
    # Who joins later is where the file has it, by its name.
    cluster.settings = ""
    cluster.add("--name", "later")
    wait_for(lambda: places().get("later") == ("home", "r"), 60, "who came later is not where the file has it")

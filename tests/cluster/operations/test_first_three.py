"""After the two guides, the console, links, SMB, backups and alerts survive the loss of each node. Requires root."""

import pytest
from guided_home import HOSTS, OWN_DISK, Home
from nodes import wait_for
from prerequisites import require_fuse


@pytest.fixture
def home(lab, tmp_path):
    require_fuse()
    with Home(lab, tmp_path) as home:
        yield home
    assert not [panic for node in home.nodes.values() if (panic := node.panic())]


def stops(node):
    return {loss["name"]: [role["name"] for role in loss["stops"]] for loss in node.json("cluster", "can-lose")["losses"]}


def test_every_service_survives_the_loss_of_each_node(home):
    home.follow_first_node()
    home.follow_first_three()
    home.wait_for_services()

    shed = home.nodes["shed"]
    wait_for(lambda: stops(shed) == {"attic": [f"backup {OWN_DISK}"], "cellar": [], "shed": []})
    assert f"available, except backup {OWN_DISK}" in shed.run("cluster", "can-lose").stdout

    for name in HOSTS:
        print(name, home.lose(name))
        home.bring_back(name)
    wait_for(lambda: home.has_alert(HOSTS[-1], "resolved"), 300)

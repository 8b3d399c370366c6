"""DNS and mDNS on several nodes: apps, failover, the loss of the quorum, sites, networks, and the SMB server's name."""

import socket
from pathlib import Path

import pytest
from compute import Registry, busybox, compute_cluster, request, up
from dns_tools import (
    CLIENT,
    FIRST,
    UPSTREAM,
    add,
    address,
    dig,
    dnsmasq,
    mdns_cache,
    wait_for_answer,
    wait_for_mdns,
)
from lab import NET, ip
from nodes import wait_for
from smb import Smb, user

FLOATING = f"{NET}.100"


def at_lan_address(node):
    """Makes the test's clients use the node's address in place of loopback."""
    endpoints = node.ready["endpoints"]
    endpoints.update({name: url.replace("127.0.0.1", address(node)) for name, url in endpoints.items()})
    return node


@pytest.fixture
def apps(lab):
    yield from compute_cluster(["apps", "registry"], lab, UPSTREAM)


def test_app_names_lead_to_the_node_with_the_ingress(apps, tmp_path):
    first, second = at_lan_address(add(apps, "one")), add(apps, "two", "--enable", "ingress")
    first.run("config", "set", "cluster.name", "home.local")
    Registry(first).push("web:1", [busybox()])
    names = {"inside": "photos.home.local", "outside": "shop.outside.test"}
    services = {service: {"image": "web:1", "x-stead": {"ingress": {"host": host, "port": 80}}} for service, host in names.items()}
    up(first, tmp_path, "site", services)
    for server in (first, second):
        for name in (*names.values(), "any.home.local"):
            wait_for_answer(address(server), name, address(second))
        assert dig(address(server), "home.local").data == [FIRST]
    wait_for(lambda: request(f"http://{address(second)}:7380", names["outside"]) == (200, "one"))
    wait_for_mdns({"photos.home.local": [address(second)], "home.local": [FIRST]})
    with dnsmasq(CLIENT, 5300, "--txt-record=shop.outside.test,public", "--host-record=shop.outside.test,192.0.2.7,fd00::7"):
        assert dig(FIRST, names["outside"], "TXT").data == ['"public"']
        assert dig(FIRST, names["outside"], "AAAA").data == []
        first.run("app", "down", "site")
        wait_for_answer(FIRST, names["outside"], "192.0.2.7")
    second.kill()
    wait_for(lambda: dig(FIRST, "any.home.local").status == "NXDOMAIN")


def test_the_name_survives_failover_and_the_loss_of_the_quorum(hosts):
    hosts.settings, name = UPSTREAM, "home.local"
    one, two, three = (add(hosts, label) for label in ("one", "two", "three"))
    hosts.settle()
    one.run("config", "set", "cluster.name", name)

    def wait_for_all(nodes, expected):
        for node in nodes:
            wait_for_answer(address(node), name, expected)

    wait_for_all(hosts.nodes, FIRST)
    consoles = [f"{label}.local:7302" for label in ("home", "one", "one.home", "three", "three.home", "two", "two.home")]
    wait_for_mdns({name: [FIRST], "two.local": [address(two)], "_http._tcp.local": sorted([*consoles, "s3.home.local:7300"])})
    one.kill()
    (successor,) = wait_for(lambda: set(dig(address(two), name).data) - {FIRST})
    wait_for_all([two, three], successor)
    wait_for_mdns({name: [successor]})
    assert dig(address(three), f"one.{name}").data == [FIRST]
    one.start("--enable", "dns")
    wait_for_all(hosts.nodes, successor)
    wait_for_mdns({name: [successor]})

    two.run("config", "set", "floating-ip.address", FLOATING)
    two.run("module", "enable", "floating-ip")
    wait_for_all(hosts.nodes, FLOATING)
    wait_for_answer(FLOATING, f"photos.s3.{name}", FLOATING)
    wait_for(lambda: one.json("dns", "list")["servers"][0] == f"{FLOATING}:53")
    wait_for_mdns({name: [FLOATING]})

    two.kill()
    three.host.cut()
    wait_for_all([one], FIRST)
    wait_for_mdns({name: [FIRST]})
    one.kill()
    one.start("--enable", "dns", wait=False)
    wait_for_all([one], FIRST)
    assert dig(FIRST, f"two.{name}").data == [address(two)]
    assert dig(FIRST, name, "NS").data == [f"one.{name}."]
    wait_for(lambda: one.json("dns", "list")["servers"] == [f"{FIRST}:53"])


def test_a_broken_link_and_a_removed_node_do_not_split_the_name(hosts):
    hosts.settings = f'[cluster]\nname = "home.local"\n{UPSTREAM}'
    one, two, three = (add(hosts, label) for label in ("one", "two", "three"))
    hosts.settle()
    wait_for_answer(address(two), "home.local", FIRST)

    # The second node learns of the first through the third.
    for node in (one, two):
        node.host.isolate()
    wait_for(lambda: any(check["name"] == "connections" and check["verdict"] != "ok" for check in three.health_checks()))
    assert [dig(address(node), "home.local").data for node in hosts.nodes] == [[FIRST]] * 3
    for node in (one, two):
        node.host.isolate(False)

    hosts.settle()
    two.run("node", "drain", "one")
    wait_for(lambda: two.run("node", "remove", "one", "--yes", check=False).returncode == 0)
    wait_for(lambda: dig(FIRST, "home.local").status == "SERVFAIL")
    (successor,) = wait_for(lambda: set(dig(address(two), "home.local").data) - {FIRST})
    wait_for_mdns({"home.local": [successor]})


def test_the_name_of_the_smb_server_leads_to_that_server(hosts):
    hosts.settings = f'[cluster]\nname = "stead.local"\n[smb]\nnode = "two"\n{UPSTREAM}'
    first, second = (at_lan_address(add(hosts, label, "--enable", "smb")) for label in ("stead", "two"))
    wait_for_mdns({"stead.local": [FIRST]})
    first.s3().create_bucket(Bucket="box")
    first.run("smb", "add", "box")
    wait_for_answer(FIRST, "stead.local", address(second))
    renamed = f"stead-{first.status()['node'][:12]}.local"
    wait_for_mdns({"stead.local": [address(second)], "_smb._tcp.local": ["stead.local:445"], renamed: [FIRST]})


@pytest.fixture
def router(lab):
    """Makes the lab's own namespace forward packets."""
    switch = Path("/proc/sys/net/ipv4/ip_forward")
    previous = switch.read_text()
    switch.write_text("1")
    yield
    switch.write_text(previous)


@pytest.mark.usefixtures("router")
def test_each_site_and_network_gets_an_address_that_it_can_reach(hosts):
    name = "home.local"
    wing = "10.78.0"
    remote = "192.168.88"

    def at_site(site):
        hosts.settings = f'[cluster]\nname = "{name}"\n[node]\nsite = "{site}"\n{UPSTREAM}'
        node = hosts.new()
        node.host.inside("ip", "route", "add", "default", "via", CLIENT)
        return node

    # The garage is a site of its own in the same LAN. It alone is also in the wing's network.
    house, garage, far = at_site("house"), at_site("garage"), at_site("far")
    ip("link", "add", "wing", "type", "veth", "peer", "name", "eth1", "netns", str(garage.host.holder.pid))
    ip("address", "add", f"{wing}.254/24", "dev", "wing")
    ip("link", "set", "wing", "up")
    garage.host.inside("sh", "-ec", f"ip address add {wing}.2/24 dev eth1; ip link set eth1 up")

    ip("link", "set", "port3", "nomaster")
    ip("address", "add", f"{remote}.254/24", "dev", "port3")
    far.host.move(f"{remote}.3")
    far.host.inside("ip", "route", "replace", "default", "via", f"{remote}.254")

    for label, node in (("house", house), ("garage", garage), ("far", far)):
        add(hosts, label, node=node)
    hosts.settle()

    def wait_for_network(client, expected, servers):
        names = (name, f"s3.{name}")
        wait_for(lambda: all(dig(server, "-b", client, one).data == [expected] for server in servers for one in names))
        wait_for_mdns({one: [expected] for one in names}, client)

    wait_for_network(CLIENT, FIRST, [FIRST, address(garage)])
    wait_for_network(f"{wing}.254", f"{wing}.2", [f"{wing}.2"])
    wait_for_network(f"{remote}.254", f"{remote}.3", [f"{remote}.3", FIRST])
    assert dig(f"{wing}.2", f"garage.{name}").data == [f"{wing}.2"]
    assert dig(FIRST, f"garage.{name}").data == [address(garage)]

    (role,) = (role for role in house.json("cluster", "can-lose")["roles"] if role["name"] == f"name {name}")
    assert role["holder"] == "house"
    assert "far: it is at site far, and not at house" in role["limits"]

    house.kill()
    wait_for_network(CLIENT, address(garage), [address(garage)])


@pytest.mark.parametrize(
    ("name", "modules", "floating"),
    [("home.local", "smb", ""), ("stead.local", "smb,floating-ip", f'[floating-ip]\naddress = "{FLOATING}"\n')],
    ids=["another-name", "floating-address"],
)
def test_the_name_leads_to_smb_and_the_console_of_nodes_with_one_address(hosts, name, modules, floating):
    hosts.settings = f'[cluster]\nname = "{name}"\n[smb]\nnode = "n2"\n{floating}{UPSTREAM}'
    for number in (1, 2, 3):
        add(hosts, f"n{number}", "--enable", modules, listen=f"{NET}.{number}:7300")
    hosts.settle()

    first = hosts.nodes[0]
    first.s3().create_bucket(Bucket="box")
    first.run("smb", "add", "box")
    login = user(first, "alice")

    def accepts(host, port):
        with socket.socket() as client:
            client.settimeout(0.5)
            return client.connect_ex((host, port)) == 0

    def holder():
        """The node that all answers lead to, if it serves both the console and SMB."""
        answers = {tuple(dig(address(node), name).data) for node in hosts.running()}
        named = (node for node in hosts.running() if answers == {(address(node),)})
        return next((node for node in named if accepts(address(node), 7302) and accepts(address(node), 445)), None)

    def check(node):
        wait_for_mdns({name: [address(node)]})
        assert Smb(first, login, host=address(node)).status() == "OK"

    check(server := wait_for(holder))
    assert floating or server is hosts.nodes[1]

    # A client that never asks again must learn of the move from the announcements.
    with mdns_cache(name) as cached:
        assert cached() == [address(server)]
        server.host.cut()
        server.kill()
        successor = wait_for(holder)
        wait_for(lambda: cached() == [address(successor)], 20)
    check(successor)

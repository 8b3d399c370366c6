"""DNS and mDNS on several nodes: apps, failover, the loss of the quorum, and the SMB server's name."""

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
    wait_for_answer,
    wait_for_mdns,
)
from lab import NET
from nodes import wait_for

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
    wait_for_all([two, three], address(two))
    wait_for_mdns({name: [address(two)]})
    assert dig(address(three), f"one.{name}").data == [FIRST]
    one.start("--enable", "dns")
    wait_for_all(hosts.nodes, address(two))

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


def test_the_name_of_the_smb_server_leads_to_that_server(hosts):
    hosts.settings = f'[cluster]\nname = "stead.local"\n[smb]\nnode = "two"\n{UPSTREAM}'
    first, second = (at_lan_address(add(hosts, label, "--enable", "smb")) for label in ("stead", "two"))
    wait_for_mdns({"stead.local": [FIRST]})
    first.s3().create_bucket(Bucket="box")
    first.run("smb", "add", "box")
    wait_for_answer(FIRST, "stead.local", address(second))
    renamed = f"stead-{first.status()['node'][:12]}.local"
    wait_for_mdns({"stead.local": [address(second)], "_smb._tcp.local": ["stead.local:445"], renamed: [FIRST]})

"""The network is closed by default: IP forwarding, sign-ins, the resolver of a sidecar, and foreign host names."""

import contextlib
import re
import subprocess
from pathlib import Path

import pytest
from accounts import call, own_key, person, piped, policy
from compute import compute_cluster, shell, stead, up
from lab import NET, ip
from nodes import wait_for
from test_apps_network import CLIENT, FIRST, address, deploy, doctor, name_server, start

GUIDE = Path(__file__).parents[3] / "docs/how-to/network-and-security-basics.md"
SECOND = "192.168.88"


@pytest.fixture
def hosts(lab):
    yield from compute_cluster(["apps", "ingress", "registry", "oidc"], lab)


def run(host, script):
    return subprocess.run([*host.prefix, "sh", "-ec", script], capture_output=True, text=True, check=True).stdout


def opens(host, target):
    command = [*host.prefix, "curl", "-s", "--noproxy", "*", "-m", "1", f"http://{target}/"]
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout == "one"


@contextlib.contextmanager
def web_server(directory):
    """Serves a page on port 8099 of this process, which is in the LAN."""
    (directory / "index.html").write_text("one")
    with subprocess.Popen(["busybox", "httpd", "-f", "-p", f"{CLIENT}:8099", "-h", directory]) as server:
        try:
            yield f"{CLIENT}:8099"
        finally:
            server.kill()


def guest_of(lab, node):
    """A host that is only on a second network of the node, which is its gateway."""
    guest = lab.host()
    ip("link", "add", "eth1", "netns", str(node.host.holder.pid), "type", "veth", "peer", "name", "eth1", "netns", str(guest.holder.pid))
    ip("route", "replace", f"{SECOND}.0/24", "via", FIRST)
    run(node.host, f"echo 0 > /proc/sys/net/ipv4/ip_forward; ip address add {SECOND}.1/24 dev eth1; ip link set eth1 up")
    run(node.host, f"ip route add default via {CLIENT}")
    run(guest, f"ip link set eth0 down; ip address add {SECOND}.2/24 dev eth1; ip link set eth1 up; ip route add default via {SECOND}.1")
    return guest


def test_a_node_forwards_only_for_its_workloads_unless_it_is_a_router(hosts, lab, tmp_path):
    node = start(hosts)
    guest = guest_of(lab, node)
    deploy(node, tmp_path, "site", {"web": {"ports": ["8000:80"]}})

    with web_server(tmp_path) as printer:

        def is_closed():
            return opens(guest, f"{SECOND}.1:8000") and not opens(guest, printer)

        assert is_closed()
        assert shell(node, "site", "web", f"wget -qO- {printer}").stdout == "one"
        assert run(node.host, "cat /proc/sys/net/ipv4/ip_forward") == "0\n", "Docker would not add its own filter"

        node.kill()
        assert is_closed()
        node.start()
        assert is_closed()

        run(node.host, "nft delete table ip stead-forward")
        wait_for(is_closed, 30)

        run(node.host, "echo 1 > /proc/sys/net/ipv4/ip_forward")
        wait_for(lambda: opens(guest, printer), 30)
        run(node.host, "echo 0 > /proc/sys/net/ipv4/ip_forward")
        wait_for(is_closed, 30)

    guide = GUIDE.read_text().replace("10.0.0.0/24", f"{NET}.0/24")
    run(node.host, "\n".join(re.findall(r"^# (nft .*)", guide, re.MULTILINE)))
    assert opens(lab.host(), f"{FIRST}:8000") and not opens(guest, f"{SECOND}.1:8000")
    stead(node, "app", "scale", "site", "web=2")
    assert "published ports" not in doctor(node)


def test_a_bridge_keeps_switching_and_a_shutdown_ends_forwarding(hosts, lab, tmp_path):
    node = start(hosts)
    run(node.host, "echo 0 > /proc/sys/net/ipv4/ip_forward; ip link add br0 up type bridge")
    guests = [lab.host(), lab.host()]
    for number, guest in enumerate(guests, 1):
        run(node.host, f"ip link add tap{number} master br0 up type veth peer name eth1 netns {guest.holder.pid}")
        run(guest, f"ip address add {SECOND}.{number}/24 dev eth1; ip link set eth1 up")

    deploy(node, tmp_path, "site", {"web": {}})
    assert '"br0"' in run(node.host, "nft list table ip stead-forward")
    run(guests[0], f"busybox ping -c1 -W5 {SECOND}.2")

    node.run("cluster", "stop")
    wait_for(lambda: "stead-forward" not in run(node.host, "nft list tables"), 60)
    assert set(run(node.host, "cat /proc/sys/net/ipv4/conf/*/forwarding").split()) == {"0"}


def test_a_deployment_cannot_bypass_its_sign_in(hosts, tmp_path):
    node = start(hosts)
    node.run("oidc", "add", "notes", "--origin", "http://notes.test")
    route = {"host": "notes.test", "sign_in": "notes"}
    web = {"image": "box:1", "x-stead": {"ingress": [route]}}

    refused = {
        "the published port 8000": {"web": {**web, "ports": ["8000:80"]}},
        "the published port 8001": {"web": {**web, "network_mode": "service:vpn"}, "vpn": {"image": "box:1", "ports": ["8001:80"]}},
        "network_mode: host": {"web": {**web, "network_mode": "host"}},
        "the route open.test": {"web": {**web, "x-stead": {"ingress": [route, {"host": "open.test"}]}}},
    }
    for setting, services in refused.items():
        assert f"{setting} bypasses the sign-in of notes.test" in up(node, tmp_path, "notes", services, check=False).stderr
    assert node.json("app", "list") == []

    hooks = {"host": "notes.test", "path": "/hooks"}
    ports = ["2222:22", "8000:80/udp", "127.0.0.1:8002:80"]
    deploy(node, tmp_path, "notes", {"web": {"ports": ports, "x-stead": {"ingress": [route, hooks]}}})
    wait_for(lambda: opens(node.host, "127.0.0.1:8002"))
    assert not opens(node.host, f"{FIRST}:8002")


@pytest.mark.parametrize("settings", [{}, {"dns": CLIENT, "cap_add": ["NET_ADMIN"]}], ids=["default", "dns"])
def test_a_service_follows_the_resolver_of_its_sidecar(hosts, tmp_path, settings):
    node = start(hosts)
    client = {"network_mode": "service:vpn", "command": "sleep 999"}
    deploy(node, tmp_path, "media", {"vpn": {"hostname": "tunnel", **settings}, "client": client, "db": {}})
    assert shell(node, "media", "client", "hostname; cat /etc/hostname; wget -qO- db").stdout == "tunnel\ntunnel\none"
    assert ("10.213.0." in shell(node, "media", "client", "cat /etc/resolv.conf").stdout) == (not settings)

    shell(node, "media", "vpn", f"echo nameserver {CLIENT} > /etc/resolv.conf; echo 192.0.2.8 added >> /etc/hosts")
    with name_server("192.0.2.7"):
        assert [address(node, "media", "client", name) for name in ("tracker.test", "added")] == ["192.0.2.7", "192.0.2.8"]

    stead(node, "app", "down", "media")
    assert f"{node.data}/compute/containers" not in Path("/proc/self/mounts").read_text()


def test_a_foreign_host_name_needs_a_grant_on_every_way_in(hosts, tmp_path):
    node = start(hosts)
    node.run("config", "set", "cluster.name", "home.test")
    actions = ["apps:*", "images:Read", "volumes:*", "resources:*"]
    piped(node, policy(("Allow", actions, "*")), "role", "create", "deployer", "-")
    key = own_key(node, person(node, "deployer", "--role", "deployer"))

    def claim(host):
        service = {"replicas": 0, "routes": [{"host": host, "port": 80}]}
        return call(node, key, "PUT", "apps/site", {"services": {"web": {"service": service, "task": {"image": "box:1"}}}}).status

    def lacks_grant(path, body=None):
        reply = call(node, key, "POST", path, body)
        assert reply.status == 403, reply
        return "dns:Write" in str(reply.json)

    foreign = ["bank.example.org", "home.test", "a.s3.home.test", "myhome.test", "a.home.test.", "a.home.test.example.org"]
    assert {claim(host) for host in foreign} == {403}
    (member,) = node.json("node", "list")["nodes"]
    assert claim(f"{member['name']}.home.test") == 403
    assert {claim(host) for host in ("*.example.org", "*.home.test", "BANK.example.org")} == {400}

    # Once the app has given up a name, a rollback claims it anew.
    for host in ("bank.example.org", "site.home.test"):
        deploy(node, tmp_path, "site", {"web": {"x-stead": {"ingress": {"host": host}}}})
    assert lacks_grant("apps/site/rollback?to=1")
    assert claim("other.home.test") == 200

    deploy(node, tmp_path, "old", {"web": {"x-stead": {"ingress": {"host": "bank.example.org"}}}})
    stead(node, "app", "down", "old")
    assert lacks_grant("trash/restore", {"resource": "app/old"})
    stead(node, "trash", "restore", "app/old")

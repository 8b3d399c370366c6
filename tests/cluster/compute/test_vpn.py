"""Stock WireGuard clients behind NAT reach a cluster behind a home router. Requires root."""

import json
import subprocess
import sys
import time
from pathlib import Path

import pytest
from compute import Registry, busybox, compute_cluster, up
from home_network import PUBLIC, Home, run
from lab import NET, LabNode
from nodes import wait_for

SERVER, FLOATING = "10.214.0.1", f"{NET}.100"
SETTINGS = f'[vpn]\nendpoint = "{PUBLIC}:4000"\n[tls]\nmode = "off"\n'
# /stream sends a line every 50 ms. Other paths return the client's address.
WEB_SERVER = """
import http.server, socketserver, time
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.wfile.write(b"HTTP/1.0 200 OK\\r\\n\\r\\n" + self.client_address[0].encode())
        while self.path == "/stream":
            self.wfile.write(b"\\n")
            time.sleep(0.05)
socketserver.ThreadingTCPServer(("", 8000), Handler).serve_forever()
"""


@pytest.fixture
def home(lab, tmp_path):
    with Home(lab, tmp_path) as home:
        yield home


@pytest.fixture
def hosts(home):
    """A cluster whose nodes listen on all addresses of their hosts in the LAN."""
    for cluster in compute_cluster([], home.lab):

        def new(cluster=cluster):
            cluster.made += 1
            node = LabNode(
                cluster.directory / str(cluster.made), cluster.made, home.lan_host()
            )
            Path(node.data).mkdir(mode=0o700)
            Path(node.data, "stead.toml").write_text(
                SETTINGS + "[images]\nupstreams = []\n"
            )
            node.listen = "0.0.0.0:7300"
            return node

        cluster.new = new
        yield cluster


@pytest.fixture
def node(home, hosts):
    node = hosts.found()
    node.run("module", "enable", "vpn")
    node.run("user", "create", "ana", "--role", "member")
    wait_for(lambda: node.run("vpn", "list", check=False).returncode == 0)
    home.forward(4000, node.host.address)
    return node


def add(home, node, device, user="ana"):
    """Adds a device, and returns its connected client."""
    configuration = node.run("vpn", "add", device, "--user", user).stdout
    client = home.client(configuration)
    wait_for(lambda: has_console(client))
    return client


def has_console(client, address=SERVER):
    return "<html" in (client.get(f"{address}:7302/signin") or "")


def reconnects(client):
    return wait_for(lambda: client.reconnect() or has_console(client))


def serve(home, host):
    home.spawn(host, sys.executable, "-c", WEB_SERVER, stderr=subprocess.DEVNULL)
    wait_for(
        lambda: (
            run(
                host, "curl", "--noproxy", "*", "http://127.0.0.1:8000", check=False
            ).returncode
            == 0
        )
    )


def stream(home, client, address):
    """Opens a download, and returns a function that tells whether it advances within a second."""
    file = client.file.with_suffix(".stream")
    with file.open("w") as output:
        home.spawn(
            client.host,
            "curl",
            "--noproxy",
            "*",
            "-sN",
            f"http://{address}:8000/stream",
            stdout=output,
        )

    def advances():
        size = file.stat().st_size
        time.sleep(1)
        return file.stat().st_size > size

    wait_for(advances)
    return advances


def installed(node):
    """The module's interface, address and table on a node's host."""
    commands = [
        ("ip", "link"),
        ("ip", "address", "show", "dev", "lo"),
        ("nft", "list", "tables"),
    ]
    return [
        any(name in run(node.host, *command).stdout for name in ("steadvpn", SERVER))
        for command in commands
    ]


def admitted(node):
    return run(node.host, "nft", "list", "ruleset").stdout.count("timeout 15s")


def test_a_device_reaches_the_cluster_and_only_the_listed_networks(home, node):
    phone, laptop, printer = (
        add(home, node, "phone"),
        add(home, node, "laptop"),
        home.lan_host(),
    )
    assert has_console(phone, node.host.address)
    for host in (printer, laptop.host):
        serve(home, host)
    phone.route_everything(printer.address, "10.214.0.3")
    # The laptop would reply, so only the node keeps the phone out.
    laptop.route_everything("10.214.0.2")
    assert (
        run(
            node.host, "curl", "--noproxy", "*", "-m", 10, "http://10.214.0.3:8000"
        ).stdout
        == SERVER
    )
    assert [
        phone.get(f"{address}:8000") for address in (printer.address, "10.214.0.3")
    ] == [None, None]

    node.run("config", "set", "vpn.routes", json.dumps(["0.0.0.0/0"]))
    assert wait_for(lambda: phone.get(f"{printer.address}:8000")) == node.host.address
    assert phone.get("10.214.0.3:8000") is None
    laptop.route_everything(printer.address)
    run(printer, "ip", "route", "add", "10.214.0.0/22", "via", node.host.address)
    assert (
        run(
            printer,
            "curl",
            "--noproxy",
            "*",
            "-m",
            2,
            "http://10.214.0.3:8000",
            check=False,
        ).returncode
        == 28
    )

    devices = lambda: node.json("vpn", "list")["devices"]
    wait_for(lambda: all(device["last_handshake"] for device in devices()))
    assert all(
        device["downloaded_bytes"] and device["uploaded_bytes"] for device in devices()
    )
    metrics = run(
        node.host, "curl", "--noproxy", "*", "-s", "http://127.0.0.1:7301/metrics"
    ).stdout
    assert (
        "stead_vpn_devices 2\n" in metrics
        and "stead_vpn_connected_devices 2\n" in metrics
    )
    assert (
        "admits 2 devices on UDP port 51820"
        in node.run("doctor", "--json", check=False).stdout
    )


def test_revocation_ends_established_connections(home, node):
    node.run("user", "create", "ben")
    phone, other = add(home, node, "phone"), add(home, node, "phone", "ben")
    serve(home, node.host)
    unaffected, advances = stream(home, other, SERVER), stream(home, phone, SERVER)
    node.run("user", "set", "ana", "--disable")
    wait_for(lambda: not advances(), 10)
    phone.reconnect()
    assert not has_console(phone)
    assert (
        node.json("vpn", "list", "--user", "ana")["devices"][0]["status"]
        == "user-disabled"
    )
    node.run("user", "set", "ana", "--enable")
    reconnects(phone)

    advances = stream(home, phone, SERVER)
    node.run("vpn", "remove", "phone", "--user", "ana")
    wait_for(lambda: not advances(), 10)

    tablet = add(home, node, "tablet")
    node.run("user", "delete", "ana")
    node.run("user", "create", "ana")
    wait_for(lambda: not has_console(tablet), 10)
    assert [device["user"] for device in node.json("vpn", "list")["devices"]] == ["ben"]
    assert not has_console(phone) and not has_console(tablet)
    assert unaffected()


def test_a_node_that_does_not_run_admits_no_device(home, node):
    phone = add(home, node, "phone")
    serve(home, node.host)
    assert all(installed(node))
    node.run("module", "disable", "vpn")
    wait_for(lambda: not any(installed(node)))
    node.run("module", "enable", "vpn")
    reconnects(phone)
    assert node.stop() == 0
    assert not any(installed(node))
    node.start()
    reconnects(phone)

    advances = stream(home, phone, SERVER)
    node.kill()
    wait_for(lambda: not advances(), 20)
    assert all(installed(node)) and phone.get(f"{SERVER}:8000") is None
    node.start()
    reconnects(phone)


def test_a_device_follows_the_floating_address(home, hosts, tmp_path):
    first = hosts.found()
    first.run("config", "set", "floating-ip.address", FLOATING)
    first.run(
        "config",
        "set",
        "modules.enable",
        json.dumps(["apps", "floating-ip", "registry", "vpn"]),
    )
    assert first.stop() == 0
    first.start()
    nodes = hosts.of(3).nodes
    home.forward(4000, FLOATING)
    first.run("user", "create", "ana")
    holds = lambda node: FLOATING in run(node.host, "ip", "address").stdout
    holder = wait_for(lambda: next(filter(holds, nodes), None))
    one, other = (node for node in nodes if node is not holder)
    configuration = one.run("vpn", "add", "phone", "--user", "ana").stdout
    phone = home.client(configuration)
    for address in (FLOATING, *(node.host.address for node in nodes)):
        wait_for(lambda address=address: has_console(phone, address))

    first.ready["endpoints"]["registry"] = first.ready["endpoints"]["registry"].replace(
        "127.0.0.1", first.host.address
    )
    Registry(first).push("site:1", [busybox()])
    up(first, tmp_path, "site", {"web": {"image": "site:1", "ports": ["8080:80"]}})
    for node in nodes:
        assert (
            wait_for(lambda node=node: phone.get(f"{node.host.address}:8080")) == "one"
        )
    container = first.json("app", "show", "site")["instances"][0]["address"]
    phone.route_everything(container)
    assert phone.get(container) is None
    assert SERVER not in first.run("node", "list", "--json").stdout

    # A change of other devices keeps the floating address as the source of replies.
    serve(home, holder.host)
    advances = stream(home, phone, FLOATING)
    laptop = one.run("vpn", "add", "laptop", "--user", "ana").stdout
    wait_for(lambda: admitted(holder) == 2)
    assert [advances() for _ in range(3)] == [True] * 3

    holder.host.cut()
    start = time.monotonic()
    holder.kill()
    while not has_console(phone, FLOATING):
        assert time.monotonic() - start < 60
    print(f"the failover paused traffic for {time.monotonic() - start:.1f} s")
    assert phone.show("endpoints")[1] == f"{PUBLIC}:4000"

    # Without a quorum, no node holds the floating address. A second port leads to the node itself.
    other.run("vpn", "remove", "phone", "--user", "ana")
    wait_for(lambda: not has_console(phone), 10)
    wait_for(lambda: admitted(one) == admitted(other) == 1, 10)
    assert one.stop() == 0
    other.kill()
    one.start(wait=False)
    home.forward(4001, one.host.address)
    laptop = home.client(laptop.replace(":4000", ":4001"))
    serve(home, one.host)
    assert wait_for(lambda: laptop.get(f"{SERVER}:8000")) == "10.214.0.3"

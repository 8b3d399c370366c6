"""The commands, routes and console page that manage VPN devices. Requires root and zbarimg."""

import os
import pty
import re
import socket
import subprocess
from pathlib import Path

import pytest
from accounts import PASSWORD, audit, call, ok, own_key, person, sign_in
from browser import run_flow
from compute import compute_cluster
from nodes import BINARY, wait_for
from test_wrong_clocks import set_offset

ENDPOINT = "home.example.org:51820"


@pytest.fixture
def cluster():
    for cluster in compute_cluster(["vpn"]):
        yield cluster
        # A killed node can leave a `wireguard-go` that creates its interface only during the next test.
        for node in cluster.nodes:
            node.stop()
        assert not has_interface()


@pytest.fixture
def node(cluster):
    node = cluster.found()
    node.ana = person(node, "ana", "--role", "member")
    node.run("config", "set", "vpn.endpoint", ENDPOINT)
    return node


def field(configuration, name):
    return re.search(rf"^{name} = (.*)$", configuration, re.MULTILINE)[1]


def public_key(private_key):
    return subprocess.check_output(
        ["wg", "pubkey"], input=private_key, text=True
    ).strip()


def scan(image):
    return subprocess.check_output(
        ["zbarimg", "--quiet", "--raw", "--oneshot", "-Sbinary", "--nodbus", image],
        text=True,
    )


def refusal(node, *words):
    done = node.run(*words, check=False)
    assert done.returncode != 0 and not done.stdout
    return done.stderr


def has_interface():
    return any(name.startswith("steadvpn") for _, name in socket.if_nameindex())


def on_terminal(node, *words):
    reader, terminal = pty.openpty()
    with (
        subprocess.Popen([BINARY, "--data", node.data, *words], stdout=terminal),
        open(reader, "rb", 0) as screen,
    ):
        os.close(terminal)
        output = b""
        while not output.endswith(b"again.\r\n"):
            output += screen.read(4096)
    return output.decode().replace("\r", "")


def test_the_terminal_shows_a_qr_code_of_the_configuration(node, tmp_path):
    screen = on_terminal(node, "vpn", "add", "phone", "--user", "ana")
    configuration = screen[: screen.index("\n\x1b")]
    lines = re.findall(r"m([ █▀▄]+)\x1b", screen)
    rows = [
        " ".join(str(int(cell in dark)) for cell in line for _ in range(4))
        for line in lines
        for dark in ("█▀", "█▄")
    ]
    assert len(lines[0]) <= 80
    image = tmp_path / "screen.pbm"
    image.write_text(
        f"P1\n{len(lines[0]) * 4} {len(rows) * 4}\n"
        + "".join(f"{row}\n" * 4 for row in rows)
    )
    assert scan(image) == configuration

    listed, private_key = node.json("vpn", "list"), field(configuration, "PrivateKey")
    assert listed["devices"][0]["public_key"] == public_key(private_key)
    assert (field(configuration, "PublicKey"), field(configuration, "Endpoint")) == (
        listed["server_public_key"],
        ENDPOINT,
    )
    assert ("vpn-device.added", "ana/phone") in [
        (entry["action"], entry["target"]) for entry in audit(node)
    ]
    wait_for(has_interface)
    interface = next(
        name for _, name in socket.if_nameindex() if name.startswith("steadvpn")
    )
    show = lambda: subprocess.run(
        ["wg", "show", interface, "private-key"], capture_output=True, check=False
    ).stdout.strip()
    server_key = wait_for(lambda: len(key := show()) == 44 and key)
    assert node.stop() == 0
    stored = b"".join(
        file.read_bytes()
        for file in Path(node.data).parent.rglob("*")
        if file.is_file()
    )
    assert public_key(private_key).encode() in stored
    assert private_key.encode() not in stored and server_key not in stored


def test_bad_input_changes_nothing(node):
    add = ("vpn", "add", "--user", "ana")
    key = public_key(subprocess.check_output(["wg", "genkey"], text=True))
    added = node.json(*add, "router", "--public-key", key)
    assert added["qr"] is None and "PrivateKey =" not in added["config"]
    before = node.json("vpn", "list")
    for words, message in [
        ((*add, "router"), "already exists"),
        ((*add, "a b"), "invalid device name"),
        ((*add, "other", "--public-key", key), "already in use"),
        (
            (*add, "other", "--public-key", before["server_public_key"]),
            "already in use",
        ),
        ((*add, "other", "--public-key", key + "\n"), "not a WireGuard key"),
        (("vpn", "add", "other"), "--user"),
        (("vpn", "add", "other", "--user", "nobody"), "does not exist"),
        (("vpn", "remove", "other", "--user", "ana"), "does not exist"),
        (("config", "set", "vpn.endpoint", "home.example.org"), "HOST:PORT"),
        (("config", "set", "vpn.network", "203.0.113.0/24"), "private network"),
        (("config", "set", "vpn.routes", '["192.168.1.5/24"]'), "192.168.1.0/24"),
    ]:
        assert message in refusal(node, *words), words
    assert node.json("vpn", "list") == before

    node.run("config", "set", "vpn.network", "10.213.0.0/24")
    assert "overlaps 10.213.0.0/16" in refusal(node, *add, "other")
    assert node.json("vpn", "list")["devices"][0]["status"] == "outside-network"
    node.run("config", "unset", "vpn.network")
    node.run("config", "unset", "vpn.endpoint")
    assert "vpn.endpoint is not set" in refusal(node, *add, "other")

    node.run("config", "set", "vpn.endpoint", ENDPOINT)
    node.run("vpn", "remove", "router", "--user", "ana")
    assert (
        field(node.run(*add, "router").stdout, "PublicKey")
        != before["server_public_key"]
    )


def test_a_port_in_use_is_reported_and_retried(node):
    with socket.socket(type=socket.SOCK_DGRAM) as other:
        other.bind(("0.0.0.0", 51820))
        node.run("vpn", "add", "phone", "--user", "ana")
        wait_for(
            lambda: (
                "UDP port 51820: Address already in use"
                in node.run("doctor", "--json", check=False).stdout
            )
        )
        assert not has_interface()
    wait_for(has_interface)


def test_users_manage_only_their_own_devices(node):
    ana, ben = node.ana, person(node, "ben", "--role", "writer")
    node.run("tenant", "create", "acme")
    ok(node, ben, "POST", "vpn/devices/laptop")
    assert [
        call(node, ana, "POST", f"vpn/devices/d{number}").status for number in range(11)
    ] == [201] * 10 + [409]
    assert {
        device["user"] for device in ok(node, ana, "GET", "vpn/devices")["devices"]
    } == {"ana"}
    assert call(node, ana, "DELETE", "vpn/devices/laptop").status == 404
    for caller in (
        ana,
        own_key(node, ben),
        person(node, "acme/ben", "--role", "admin"),
    ):
        for method, path in [("GET", ""), ("POST", "/new"), ("DELETE", "/laptop")]:
            assert (
                call(node, caller, method, f"vpn/devices{path}?user=ben").status == 403
            )
    assert (
        len({device["address"] for device in node.json("vpn", "list")["devices"]}) == 11
    )


def test_adding_a_device_needs_a_recent_sign_in(cluster):
    # The node's clock advances by 16 minutes, and stays close enough to the client's for signatures.
    node = cluster.new()
    cluster.nodes.append(node)
    set_offset(node, -8 * 60)
    node.start().run("config", "set", "vpn.endpoint", ENDPOINT)
    session = person(node, "ana", "--role", "member")
    ok(node, session, "POST", "vpn/devices/phone")
    assert node.stop() == 0
    set_offset(node, 8 * 60)
    node.start()
    assert (
        call(node, session, "POST", "vpn/devices/laptop").json["code"] == "STEAD-0803"
    )
    ok(node, session, "DELETE", "vpn/devices/phone")
    ok(node, sign_in(node, "ana"), "POST", "vpn/devices/laptop")


def test_a_restore_drill_serves_no_device_until_it_is_promoted(cluster, node, tmp_path):
    node.run("vpn", "add", "phone", "--user", "ana")
    before = node.json("vpn", "list")
    node.run("backup", "create", tmp_path / "backup")
    assert node.stop() == 0
    drill = cluster.new()
    settings = Path(drill.data, "stead.toml")
    settings.unlink()
    drill.run("backup", "restore", tmp_path / "backup", "--drill")
    cluster.nodes.append(drill.start("--enable", "vpn"))
    assert refusal(drill, "vpn", "list") and not has_interface()
    drill.run("backup", "promote")
    wait_for(has_interface)
    assert drill.json("vpn", "list") == before


def test_the_console_page(node, tmp_path):
    person(node, "boss", "--role", "admin")
    files = {
        "image": str(tmp_path / "code.png"),
        "download": str(tmp_path / "download.conf"),
    }
    run_flow("vpn", origin=node.ready["endpoints"]["web"], password=PASSWORD, **files)
    configuration = Path(files["download"]).read_text()
    assert scan(files["image"]) == configuration
    [device] = node.json("vpn", "list")["devices"]
    assert (device["user"], device["name"]) == ("ana", "my-phone")
    assert device["public_key"] == public_key(field(configuration, "PrivateKey"))

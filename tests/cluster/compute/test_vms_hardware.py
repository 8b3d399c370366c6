"""UEFI, ISO installs, bridges and the graphical console, with real guests under QEMU's emulation."""

import os
import re
import subprocess
import time
from pathlib import Path

import pytest
from access import fetch
from accounts import call, own_key, person, piped, policy
from compute import compute_cluster, request, stead
from lab import NET, ip
from machines import Viewer, bios_iso, painter_disk, screen, uefi_iso
from nodes import BINARY, wait_for
from resources import apply

BLUE, GREEN, RED = {"001"}, {"010"}, {"100"}
CTRL_ALT_DEL, ESCAPE = "\uffe3\uffe9\uffff", "\uff1b"
GUEST = f"{NET}.100"


@pytest.fixture
def node():
    for cluster in compute_cluster(["vms"]):
        yield cluster.found()


@pytest.fixture
def hosts(lab):
    yield from compute_cluster(["vms"], lab)


def volumes(node):
    return sorted(volume["name"] for volume in node.json("volume", "list"))


def refusal(node, *words):
    done = stead(node, "vm", *words, check=False)
    assert done.returncode != 0, done.stdout
    return done.stderr


def log(node, name):
    return node.run("vm", "logs", name).stdout


def boots(node, name):
    return re.findall("^(cd|disk)$", log(node, name), re.MULTILINE)


def stop(node, name):
    """Stops the node's only machine without waiting a minute for a guest that ignores the power button."""
    with subprocess.Popen([BINARY, "--data", node.data, "vm", "stop", name]) as command:
        wait_for(lambda: node.json("vm", "show", name)["instances"][0]["state"] == "stopping")
        (container,) = Path(node.data).glob("compute/runtime/*")
        subprocess.run(["runc", "--root", container.parent, "kill", container.name], check=True)
    assert command.returncode == 0


def test_an_iso_installs_once_and_the_screen_works(node, tmp_path):
    iso = bios_iso(tmp_path)
    stead(node, "vm", "create", "desk", "--iso", iso, "--disk", "20G", "--memory", "32M")
    wait_for(lambda: boots(node, "desk") == ["cd", "disk"], 120, "the installer has not run exactly once")
    assert volumes(node) == ["vm-desk", "vm-desk-ISO"]

    with screen(node, "desk") as port:
        first = Viewer(port)
        wait_for(lambda: first.colors() == BLUE)
        first.press("4")
        wait_for(lambda: first.colors() == RED)
        other_user = subprocess.run(["busybox", "nc", "127.0.0.1", str(port)], user=65534, input=b"", capture_output=True, timeout=60, check=True)
        assert other_user.stdout == b"" and first.colors() == RED
        second = Viewer(port, "::ffff:127.0.0.1")
        second.press("2")
        wait_for(lambda: second.colors() == GREEN)
        assert first.input.read() == b""

        # The firmware's menu opens only during a short time after a reset.
        def boot_the_cdrom():
            for keys in [CTRL_ALT_DEL, ESCAPE, "2", ""]:
                second.press(keys)
                time.sleep(1.5)
            return boots(node, "desk").count("cd") > 1

        wait_for(boot_the_cdrom, 120, "the menu has not booted the CD-ROM")
        wait_for(lambda: boots(node, "desk")[-1] == "disk")

    assert "is not stopped" in refusal(node, "eject", "desk") and "is not stopped" in refusal(node, "set", "desk", "--cpus", "2")
    stop(node, "desk")
    assert "no such running instance" in refusal(node, "screen", "desk")
    assert "already has an ISO image" in refusal(node, "set", "desk", "--iso", iso)
    assert node.json("vm", "eject", "desk")["deleted_volumes"] == ["vm-desk-ISO"] and volumes(node) == ["vm-desk"]
    assert "volume/vm-desk-ISO" in node.run("trash", "list").stdout
    assert "has no CD-ROM" in refusal(node, "eject", "desk")
    assert "can only grow" in refusal(node, "set", "desk", "--disk", "1G", "--cpus", "3")
    assert "of memory free" in refusal(node, "set", "desk", "--memory", "9T", "--iso", iso) and volumes(node) == ["vm-desk"]
    assert node.json("vm", "set", "desk", "--memory", "48M", "--disk", "21G") == {"cpus": 1, "memory_bytes": 48 << 20, "hardware": {}}
    assert node.json("volume", "show", "vm-desk")["size_bytes"] == 21 << 30
    before = boots(node, "desk")
    stead(node, "vm", "start", "desk")
    wait_for(lambda: boots(node, "desk") == [*before, "disk"], 120)
    assert '"48M"' in next(Path(node.data).glob("compute/containers/*/config.json")).read_text()


def test_bad_hardware_is_refused_and_a_bridge_needs_an_administrator(node, tmp_path):
    disk, iso = painter_disk(tmp_path), bios_iso(tmp_path)
    for options, message in [
        (["--iso", iso], "needs a disk"),
        (["--iso", disk, "--disk", "1G"], "is not an ISO image"),
        (["--iso", iso, "--disk", "1G", "--bridge", "absent0"], "has no network interface absent0"),
        (["--image", disk, "--bridge", "br0 up"], "invalid bridge"),
        (["--image", disk, "--bridge", "lo"], "invalid bridge"),
        (["--image", disk, "--mac", "01:00:00:00:00:01"], "invalid MAC address"),
        (["--image", disk, "--mac", "02:00:00:00:00:01,a=b"], "invalid MAC address"),
        (["--image", disk, "--uefi", "--memory", "32M"], "UEFI needs at least"),
    ]:
        assert message in refusal(node, "create", "bad", *options)
    assert volumes(node) == [] and node.json("vm", "ls") == []

    piped(node, policy(("Allow", ["vms:*"], "*")), "role", "create", "machines", "-")
    key = own_key(node, person(node, "operator1", "--role", "machines"))
    node.run("volume", "import", "vm-own", str(disk))
    machine = {"cpus": 1, "memory_bytes": 32 << 20, "architecture": "amd64"}
    bridged = {"hardware": {"bridge": "absent0"}}
    assert call(node, key, "PUT", "vms/own", machine | bridged).status == 403
    assert call(node, node.ready, "PUT", "vms/own", machine | bridged | {"ports": [{"published": 80, "target": 80}]}).status == 400
    assert call(node, key, "PUT", "vms/own", machine).status == 200
    settings = call(node, key, "GET", "vms/own/settings").json
    assert [call(node, key, "PUT", "vms/own/settings", body).status for body in (settings | bridged, settings)] == [403, 409]

    console = node.ready["endpoints"]["web"]
    paths = ["core/rfb.js", "vnc.html", "app/ui.js", "core/../app/ui.js"]
    assert [fetch(f"{console}/novnc/{path}").status for path in paths] == [200, 404, 404, 404]


def test_a_mac_address_stays_with_its_name_and_a_copy_leaves_the_lan(lab, node, tmp_path):
    def hardware(name):
        return call(node, node.ready, "GET", f"vms/{name}/settings").json["hardware"]

    stead(node, "vm", "create", "one", "--iso", bios_iso(tmp_path), "--disk", "1M", "--bridge", "br0", "--memory", "32M")
    original = hardware("one")
    stop(node, "one")
    assert apply(node, node.run("dump").stdout) == {}
    node.run("backup", "create", str(tmp_path / "backup"))
    node.run("backup", "restore", str(tmp_path / "backup"), "--only", "vm/one", "--as", "copy")
    assert "bridge" not in hardware("copy") and volumes(node) == ["vm-copy", "vm-copy-ISO", "vm-one", "vm-one-ISO"]
    wait_for(lambda: node.json("vm", "show", "copy")["phase"] == "stopped")
    assert node.json("vm", "set", "copy", "--bridge", "br0")["hardware"]["mac"] != original["mac"]
    assert node.json("vm", "set", "copy", "--nat", "--mac", "02:00:00:00:00:01")["hardware"] == {"cdrom": True, "mac": "02:00:00:00:00:01"}
    assert node.json("vm", "rm", "copy", "--disk")["deleted_volumes"] == ["vm-copy", "vm-copy-ISO"]

    stead(node, "vm", "rm", "one")
    lab.host()
    assert "it is a port of br0" in refusal(node, "create", "one", "--bridge", "port1", "--memory", "32M")
    assert hardware("one")["mac"] == original["mac"]


def test_a_node_without_the_firmware_names_its_package(tmp_path):
    for cluster in compute_cluster(["vms"]):
        node = cluster.new()
        node.prefix = ["unshare", "--mount", "sh", "-ec", 'mount -t tmpfs none /usr/share/OVMF; exec "$@"', "sh"]
        cluster.nodes.append(node.start())
        assert "has no UEFI firmware (run `apt install ovmf`)" in refusal(node, "create", "a", "--image", painter_disk(tmp_path), "--uefi")


def in_firmware_shell(node, name, command=""):
    """Runs a command in the firmware's shell and powers off at once. Returns the previous value of the variable `word`."""
    before = len(log(node, name))
    with subprocess.Popen([BINARY, "--data", node.data, "vm", "console", name], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, bufsize=0) as console:
        wait_for(lambda: console.stdin.write(b"\r") and "Shell>" in log(node, name)[before:], 300, "the firmware has not started")
        console.stdin.write(f"echo is-%word%-end\r{command}\rreset -s\r".encode())
        wait_for(lambda: node.json("vm", "show", name)["phase"] == "stopped", 120)
    return re.findall(r"is-(\w*)-end", log(node, name))[-1]


@pytest.mark.full
def test_uefi_variables_follow_snapshots_clones_the_trash_and_backups(node, tmp_path):
    node.run("volume", "create", "vm-base", "--size", "1M")
    stead(node, "vm", "create", "base", "--uefi", "--memory", "128M")
    assert in_firmware_shell(node, "base", "set word one") == ""
    node.run("vm", "snapshot", "base", "first")
    stead(node, "vm", "start", "base")
    assert in_firmware_shell(node, "base", "set word two") == "one"
    node.run("volume", "snapshot", "create", "vm-base@disk-only")
    node.run("backup", "create", str(tmp_path / "backup"))

    for snapshot, word in [("first", "one"), ("disk-only", "two")]:
        stead(node, "vm", "create", snapshot, "--from", f"base@{snapshot}", "--memory", "128M")
        assert in_firmware_shell(node, snapshot) == word
        stead(node, "vm", "rm", snapshot, "--disk")

    stead(node, "vm", "stop", "base")
    node.run("vm", "restore", "base", "first")
    stead(node, "vm", "rm", "base", "--disk")
    assert volumes(node) == []
    node.run("trash", "restore", "vm/base")
    stead(node, "vm", "start", "base")
    assert in_firmware_shell(node, "base") == "one"

    node.run("backup", "restore", str(tmp_path / "backup"), "--only", "vm/base", "--as", "copy")
    wait_for(lambda: node.json("vm", "show", "copy")["phase"] == "running")
    assert in_firmware_shell(node, "copy") == "two"
    assert node.json("vm", "set", "copy", "--bios")["hardware"] == {}
    assert volumes(node) == ["vm-base", "vm-base-UEFI", "vm-copy"]


@pytest.fixture
def dhcp(lab, tmp_path):
    """The LAN's DHCP server has one address, so a guest with another MAC address would get none."""
    (tmp_path / "udhcpd.conf").write_text(f"interface br0\nstart {GUEST}\nend {GUEST}\nmax_leases 1\nlease_file {os.devnull}\npidfile {tmp_path}/pid\n")
    with subprocess.Popen(["busybox", "udhcpd", "-f", tmp_path / "udhcpd.conf"]) as server:
        yield
        server.terminate()


def page(name):
    try:
        return request(f"http://{GUEST}:80", "guest", f"/{name}", timeout=3)[1]
    except OSError:
        return None


def frames_sent(node):
    """Counts the frames that the node has passed from its guest to the LAN."""
    (namespace,) = Path(node.data).glob("compute/containers/*/lan")
    table = subprocess.check_output(["nsenter", f"--net={namespace}", "cat", "/proc/net/dev"], text=True)
    return re.search(r"\blan:(.*)", table)[1].split()[9]


@pytest.mark.full
def test_linux_is_installed_with_uefi_and_keeps_its_lan_address_after_failover(hosts, dhcp, tmp_path):
    bridged, plain, other = hosts.of(3).nodes
    for node, name in [(bridged, "eth1"), (plain, "lan0")]:
        ip("link", "add", f"second{node.number}", "master", "br0", "up", "type", "veth", "peer", "name", name, "netns", str(node.host.holder.pid))
        node.host.inside("ip", "link", "set", name, "up")
    bridged.host.inside("ip", "link", "add", "lan0", "up", "type", "bridge")
    bridged.host.inside("ip", "link", "set", "eth1", "master", "lan0")

    stead(other, "vm", "create", "server", "--iso", uefi_iso(tmp_path), "--disk", "1G", "--uefi", "--bridge", "lan0", "--memory", "384M")
    first_boot = wait_for(lambda: page("boot_id"), 900, "the installed system does not answer")
    mac = page("address").strip()
    assert f"bridge lan0, MAC {mac}" in other.run("vm", "ls").stdout and log(other, "server").count("installing") == 1
    # The first release put the interface and the disks into these slots.
    assert re.findall(r"0000:00:(\w+)\.0", page("devices")) == ["02", "04", "05"]

    chosen = other.json("vm", "show", "server")["instances"][0]["node"]
    (victim,) = [node for node in (bridged, plain) if node.status()["node"] == chosen]
    (configuration,) = Path(victim.data).glob("compute/containers/*/config.json")
    assert '"bounding":[]' in configuration.read_text()
    # Only the process dies: its guest continues on a working network.
    victim.kill()
    wait_for(lambda: page("boot_id") not in (None, first_boot), 900, "the guest has not moved")
    assert page("address").strip() == mac and "installing" not in log(other, "server")

    def old_guest_is_silent():
        before = frames_sent(victim)
        subprocess.run(["busybox", "arping", "-bc", "2", "-I", "br0", GUEST], stdout=subprocess.DEVNULL, check=True)
        return frames_sent(victim) == before

    wait_for(old_guest_is_silent, 60, "the old guest is still on the LAN")
    victim.start()
    wait_for(lambda: not list(Path(victim.data).glob("compute/containers/*")), 120, "the old guest still runs")
    wait_for(lambda: "stlan" not in subprocess.check_output([*victim.prefix, "ip", "link"], text=True))
    assert page("boot_id") not in (None, first_boot)

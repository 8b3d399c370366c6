"""The device list, leases and USB/IP. Requires root.

Most tests read a sysfs tree that they build, and whose serial ports are copies of /dev/null and its siblings. Only the
`full` test has real drivers: it runs two nodes in an emulated guest, with QEMU's USB serial sticks.
"""

import contextlib
import json
import os
import random
import re
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from access import fetch
from accounts import PASSWORD, call, own_key, person, piped, policy
from browser import run_flow
from compute import (
    ECHO_DISK,
    SETTINGS,
    Registry,
    busybox,
    compute_cluster,
    shell,
    stead,
    up,
)
from nodes import wait_for
from sysfs import FULL, NULL, RANDOM, URANDOM, ZERO, Machine
from usb_guest import ADDRESS, TIMEOUT, GuestNode, usb_guest

STICK = "usb-0403-6001-A5"
HOSTILE = b"<img src=x onerror=alert(1)>\x1b[2J\xe2\x80\xae\xff\n$(reboot)"


def add_node(cluster, name):
    machine, common = Machine(cluster.directory / f"machine-{name}"), cluster.settings
    cluster.settings += f'[devices]\nroot = "{machine.root}"\n'
    node = cluster.add("--name", name)
    node.machine, cluster.settings = machine, common
    return node


@pytest.fixture(scope="module")
def shared_node():
    for cluster in compute_cluster(["apps", "registry", "vms"]):
        node = add_node(cluster, "one")
        node.machine.add_built_in()
        Registry(node).push("web:1", [busybox()])
        yield node


@pytest.fixture
def node(shared_node):
    shared_node.machine.plug("2", {"ttyUSB0": ZERO}, serial="A5", manufacturer="FTDI", product="FT232R")
    yield shared_node
    for app in shared_node.json("app", "ls"):
        stead(shared_node, "app", "down", app["name"])
    for port in list(shared_node.machine.plugged):
        shared_node.machine.unplug(port)


@pytest.fixture
def two(lab):
    for cluster in compute_cluster(["apps", "registry"], lab):
        nodes = [add_node(cluster, name) for name in ("one", "two")]
        Registry(nodes[0]).push("web:1", [busybox()])
        yield nodes


def service(*devices, **more):
    return {"image": "web:1", "devices": devices, **more}


def test_a_job_leases_its_device(node, tmp_path):
    def run(*options):
        return stead(node, "job", "run", *options, "--device", f"{STICK}:/dev/stick", "web:1", "sh", "-c", "head -c 3 /dev/stick | wc -c", check=False)

    assert "task.1 | 3\n" in run().stdout
    assert f"only one replica can use device {STICK}" in run("--gang", "--count=2").stderr
    up(node, tmp_path, "holder", {"web": service(STICK)})
    assert f"device {STICK} is in use by app holder" in run("--gang").stderr


def on_node(name):
    return {"placement": {"constraints": [f"node.hostname == {name}"]}}


def listed(node):
    return {device["id"]: device for device in node.json("device", "list")["devices"]}


def minor(node, app, path="/dev/stick"):
    """The minor number of a device file in an app, or None while it restarts."""
    done = shell(node, app, "main", f"stat -c %T {path}", check=False)
    return int(done.stdout, 16) if done.returncode == 0 else None


def refusal(node, directory, name, services):
    done = up(node, directory, name, services, check=False)
    assert done.returncode != 0
    return " ".join(done.stderr.split())


def metric(node, name):
    text = fetch(f"{node.ready['endpoints']['api']}/metrics").read().decode()
    return float(re.search(rf"^stead_devices_{name} (\S+)", text, re.MULTILINE)[1])


def test_ids_survive_renumbering_and_tell_twins_apart(node):
    machine = node.machine
    machine.plug("3", {"ttyUSB1": NULL}, "1a86:7523")
    machine.plug("4", {"ttyUSB2": FULL}, "10c4:ea60", serial="TWIN")
    machine.plug("5", {"ttyUSB3": RANDOM}, "10c4:ea60", serial="TWIN")
    machine.plug("6", {}, "dead:beef", serial=HOSTILE, product=HOSTILE)
    before = listed(node)
    assert sorted((re.sub(r"[@_][0-9a-f]{8}$", "*", name), one["kind"]) for name, one in before.items()) == [
        ("audio-8086-54c8*", "audio"),
        ("gpu-8086-46d1*", "gpu"),
        ("serial-ttyS0*", "serial"),
        (STICK, "serial"),
        ("usb-10c4-ea60*", "serial"),
        ("usb-10c4-ea60*", "serial"),
        ("usb-1a86-7523*", "serial"),
        ("usb-dead-beef-imgsrcxonerroralert12Jreboot*", "usb"),
    ]
    assert (before[STICK]["description"], before[STICK]["node"], before[STICK]["files"][1]) == ("FTDI FT232R", "one", "/dev/ttyUSB0")
    text = stead(node, "device", "list").stdout
    assert text.isascii() and "\x1b" not in text and len(text.splitlines()) == 1 + len(before)
    machine.unplug("2")
    machine.unplug("3")
    machine.plug("7", {"ttyUSB1": NULL}, serial="A5")
    machine.plug("3", {"ttyUSB0": ZERO}, "1a86:7523", bus=3)
    assert listed(node).keys() == before.keys()


@pytest.mark.essential
def test_a_lease_is_exclusive_under_every_name(node, tmp_path):
    up(node, tmp_path, "first", {"main": service("/dev/ttyUSB0:/dev/stick")})
    assert minor(node, "first") == os.minor(ZERO)
    device = listed(node)[STICK]
    assert device["holder"] == {"kind": "app", "name": "first", "service": "main", "node": "one"}
    held = f"device {STICK} is in use by app first (service main)"
    for name in (STICK, device["location"], "/dev/serial/by-id/usb-2-if00", *device["files"]):
        error = refusal(node, tmp_path, "second", {"main": service(name)})
        assert held in error and "STEAD-0920" in error
    assert held in refusal(node, tmp_path, "second", {"main": service(volumes=["/dev/ttyUSB0:/dev/stick"])})
    (tmp_path / "disk").write_bytes(ECHO_DISK)
    assert held in stead(node, "vm", "create", "guest", "--image", tmp_path / "disk", "--usb", STICK, check=False).stderr
    assert [app["name"] for app in node.json("app", "ls")] == ["first"]
    stead(node, "app", "down", "first")
    up(node, tmp_path, "second", {"main": service(STICK)})
    assert minor(node, "second", "/dev/ttyUSB0") == os.minor(ZERO)


def test_one_of_concurrent_deployments_wins(node, tmp_path):
    def deploy(numbered):
        number, name = numbered
        (tmp_path / str(number)).mkdir()
        return up(node, tmp_path / str(number), f"app{number}", {"main": service(name)}, check=False)

    with ThreadPoolExecutor(6) as pool:
        results = list(pool.map(deploy, enumerate([STICK, "/dev/ttyUSB0", "/dev/serial/by-id/usb-2-if00"] * 2)))
    [winner] = [app["name"] for app in node.json("app", "ls")]
    assert sorted(f"in use by app {winner}" in done.stderr for done in results) == [False] + [True] * 5


def test_an_app_cannot_open_its_device_twice(node, tmp_path):
    assert "only one replica" in refusal(node, tmp_path, "app", {"main": service(STICK, deploy={"replicas": 2})})
    assert "cannot both use" in refusal(node, tmp_path, "app", {"main": service(STICK), "other": service("/dev/ttyUSB0")})
    # The lock outlives the stop signal by two seconds, and a second instance records its failure to take it.
    script = "trap 'sleep 2; rmdir /shared/lock; exit' TERM; mkdir /shared/lock || touch /shared/twice; while sleep 0.2; do :; done"
    (tmp_path / "shared").mkdir()
    user = service(STICK, command=["sh", "-c", script], stop_signal="SIGTERM", volumes=[f"{tmp_path}/shared:/shared"])
    up(node, tmp_path, "app", {"main": user})
    assert "only one replica" in stead(node, "app", "scale", "app", "main=2", check=False).stderr
    assert f"has device {STICK} open" in stead(node, "app", "run", "app", "main", "true", check=False, input="").stderr
    up(node, tmp_path, "app", {"main": {**user, "environment": {"VERSION": "2"}}})
    up(node, tmp_path, "app", {"renamed": user})
    wait_for((tmp_path / "shared/lock").exists)
    assert not (tmp_path / "shared/twice").exists()


def test_shared_devices_and_separate_ports_serve_several_apps(node, tmp_path):
    node.machine.plug("3", {"ttyUSB1": NULL, "ttyUSB2": FULL}, "10c4:8a2a", serial="DUAL")
    gpu = next(name for name in listed(node) if name.startswith("gpu-"))
    for app, port, number in [("zigbee", "/dev/ttyUSB1", NULL), ("zwave", "usb-10c4-8a2a-DUAL.port1", FULL)]:
        up(node, tmp_path, app, {"main": service(f"{port}:/dev/stick", "/dev/net/tun", gpu)})
        assert (minor(node, app), minor(node, app, "/dev/dri/renderD128")) == (os.minor(number), 128)
    assert "in use by app zigbee" in refusal(node, tmp_path, "whole", {"main": service("usb-10c4-8a2a-DUAL")})
    assert (listed(node)[gpu]["shared"], listed(node)[gpu]["holder"]) == (True, None)


def test_the_long_syntax_allows_colons(node, tmp_path):
    path = "/dev/serial/by-path/pci-0000:00:14.0-usb-0:2:1.0"
    link = node.machine.link(path[1:], node.machine.root / "dev/ttyUSB0")
    for entry in (f"{path}:/dev/stick", "/dev/ttyUSB0:ttyUSB0"):
        assert "expected HOST_PATH" in refusal(node, tmp_path, "app", {"main": service(entry)})
    done = up(node, tmp_path, "app", {"main": service("/dev/null:/dev/stick", {"source": path, "target": "/dev/stick"})})
    assert "it replaces /dev/null" in done.stderr and minor(node, "app") == os.minor(ZERO)
    link.unlink()


def test_bad_names_and_other_users_are_refused(node, tmp_path):
    node.machine.plug("3", {"ttyUSB1": NULL}, serial="A5")
    error = refusal(node, tmp_path, "app", {"main": service(STICK)})
    assert "STEAD-0921" in error and all(f"{name} on one" in error for name in listed(node) if name.startswith("usb-"))
    assert "not connected" in refusal(node, tmp_path, "app", {"main": service("usb-0403-6001-NONE")})
    assert "DEVICE_ID" in refusal(node, tmp_path, "app", {"main": service("usb-$$(reboot)")})
    node.machine.unplug("3")
    piped(node, policy(("Allow", ["apps:*", "images:Read"], "*")), "role", "create", "deployer", "-")
    key = own_key(node, person(node, "deployer", "--role", "deployer"))
    main = {"service": {"replicas": 1}, "task": {"image": "web:1", "devices": {"/dev/stick": STICK}}}
    assert call(node, key, "PUT", "apps/app", {"services": {"main": main}}).status == 403
    assert call(node, key, "GET", "devices").status == 403
    assert node.json("app", "ls") == []


def test_an_app_keeps_its_stick_through_a_replug(node, tmp_path):
    services = {"main": service("/dev/ttyUSB0:/dev/stick")}
    up(node, tmp_path, "app", services)
    node.machine.unplug("2")
    wait_for(lambda: metric(node, "missing") == 1)
    wait_for(lambda: f"device {STICK} of app app is not connected" in " ".join(stead(node, "doctor", check=False).stdout.split()))
    assert [one["id"] for one in node.json("device", "list")["missing"]] == [STICK]
    node.machine.plug("2", {"ttyUSB0": NULL}, serial="OTHER")
    assert "is now device usb-0403-6001-OTHER" in refusal(node, tmp_path, "app", services)
    node.machine.plug("3", {"ttyUSB1": URANDOM}, serial="A5")
    wait_for(lambda: minor(node, "app") == os.minor(URANDOM))
    shell(node, "app", "main", "touch /tmp/same")
    up(node, tmp_path, "app", services)
    node.stop()
    node.start()
    wait_for(lambda: shell(node, "app", "main", "test -e /tmp/same", check=False).returncode == 0)
    assert (metric(node, "leased"), metric(node, "missing")) == (1, 0)
    assert "lease:" not in stead(node, "dump").stdout


def test_a_path_without_a_lease_gets_one_when_its_container_is_replaced(node, tmp_path):
    # The path leads to no known device yet, so the app opens it without a lease, as in an earlier release.
    services = {"main": service("/dev/zero:/dev/stick")}
    up(node, tmp_path, "app", services)
    shell(node, "app", "main", "touch /tmp/same")
    node.machine.plug("3", {"zero": URANDOM}, serial="LATER")
    wait_for(lambda: "usb-0403-6001-LATER" in listed(node))

    up(node, tmp_path, "app", services)
    shell(node, "app", "main", "test -e /tmp/same")
    assert minor(node, "app") == os.minor(ZERO)

    # Only a lease resolves the path in the simulated machine.
    up(node, tmp_path, "app", {"main": service("/dev/zero:/dev/stick", environment={"CHANGED": "1"})})
    assert minor(node, "app") == os.minor(URANDOM)
    wait_for(lambda: metric(node, "leased") == 1)


def test_the_console_page(node, tmp_path):
    node.machine.plug("6", {}, "dead:beef", product=HOSTILE)
    up(node, tmp_path, "zigbee", {"main": service(STICK)})
    person(node, "boss", "--role", "admin")
    run_flow("devices", origin=node.ready["endpoints"]["web"], password=PASSWORD, stick=STICK)


def test_an_app_follows_its_stick_to_another_node(two, tmp_path):
    one, other = two
    other.machine.plug("2", {"ttyUSB0": ZERO}, serial="A5")
    error = refusal(one, tmp_path, "app", {"main": service(STICK, deploy=on_node("one"))})
    assert "node one lacks the kernel module vhci-hcd" in error and "node two lacks the kernel module usbip-host" in error
    up(one, tmp_path, "app", {"main": service(f"{STICK}:/dev/stick")})
    assert listed(one)[STICK]["holder"]["node"] == "two"
    assert "app/app: service main cannot leave two" in one.run("node", "drain", "two").stdout
    one.run("node", "drain", "two", "--undo")
    other.machine.unplug("2")
    one.machine.plug("5", {"ttyUSB3": FULL}, serial="A5")
    wait_for(lambda: minor(one, "app") == os.minor(FULL))
    assert listed(other)[STICK]["holder"]["node"] == "one"
    other.kill()
    assert one.json("device", "list")["unavailable_nodes"] == ["two"]


def test_a_slow_node_does_not_cause_a_deployment_without_a_lease(two, tmp_path):
    one, other = two
    other.machine.plug("2", {"ttyUSB7": ZERO}, serial="A5")
    other.pause()
    with ThreadPoolExecutor() as pool:
        first = pool.submit(up, one, tmp_path, "app", {"main": service("/dev/ttyUSB7")}, check=False)
        time.sleep(3)
        other.go_on()
    # It may have counted as offline, and then the first attempt is refused.
    wait_for(lambda: first.result().returncode == 0 or up(one, tmp_path, "app", {"main": service("/dev/ttyUSB7")}, check=False).returncode == 0)
    wait_for(lambda: metric(one, "leased") == 1)


def receive(line, count, limit):
    data, deadline = b"", time.monotonic() + limit
    with contextlib.suppress(TimeoutError):
        while len(data) < count:
            line.settimeout(max(deadline - time.monotonic(), 0.01))
            data += line.recv(count - len(data))
    return data


def check_echo(line, size=4096):
    data = random.Random(size).randbytes(size)
    line.sendall(data)
    assert receive(line, size, TIMEOUT) == data


def wait_for_echo(line):
    """Waits until the app starts again, and sends it some bytes."""
    seen = b""
    while not seen.endswith(b"started\n"):
        byte = receive(line, 1, TIMEOUT)
        assert byte, "the app did not start"
        seen += byte
    check_echo(line)


@pytest.mark.full
def test_usbip_carries_a_stick_to_another_node_and_reattaches_it(tmp_path):
    """Both nodes see one kernel, so each excludes the other's stick."""
    far, near = "usb-0403-6001-FAR", "usb-0403-6001-NEAR"
    echo = ["sh", "-c", "exec 0<>/dev/stick >&0; stty raw -echo clocal; echo started; exec cat"]

    def submit(app, device):
        (tmp_path / "compose.yaml").write_text(json.dumps({"services": {"main": service(f"{device}:/dev/stick", command=echo)}}))
        return user.run("app", "up", "--detach", "-f", tmp_path / "compose.yaml", "-p", app, check=False)

    def deploy(app, device):
        """An emulated node can miss heartbeats, and count as offline."""
        wait_for(lambda: submit(app, device).returncode == 0, TIMEOUT)

    def all_devices():
        """An emulated node can miss the request's timeout."""
        found = json.loads(user.run("device", "list", "--json").stdout)
        return not found["unavailable_nodes"] and {one["id"]: one for one in found["devices"]}

    def drivers():
        """The drivers of the far stick and of its interface, on the real bus and on the virtual one."""
        script = "for one in $(dirname $(grep -lx FAR /sys/bus/usb/devices/*/serial)); do readlink $one/driver $one/*:1.0/driver; done"
        return [line.rsplit("/", 1)[-1] for line in guest.run(f"({script}) 2>/dev/null", check=False).split()]

    with usb_guest(tmp_path, ["FAR", "NEAR"]) as guest:
        line = guest.sticks["FAR"]
        guest.plug("FAR")
        guest.plug("NEAR")
        user = GuestNode(guest, "user", 7300, f'{SETTINGS}[devices]\nexclude = ["{far}"]')
        owner = GuestNode(guest, "owner", 7400, f'[devices]\nexclude = ["{near}"]')
        guest.run("printf '[modules]\\nenable = [\"apps\", \"registry\", \"vms\"]\\n' >>/run/user/stead.toml")
        user.start()
        user.connect()
        owner.start(f"--join {ADDRESS}:7305")
        user.run("approve", owner.wait_line("waiting")["code"])
        owner.wait_line("ready")
        Registry(user).push("web:1", [busybox()])
        listeners = guest.run(f"ss -Hltn src {ADDRESS} or src 0.0.0.0 or src [::]")
        devices = wait_for(all_devices, TIMEOUT)
        assert [(devices[name]["node"], devices[name]["kind"]) for name in (far, near)] == [("owner", "serial"), ("user", "serial")]

        deploy("remote", far)
        wait_for_echo(line)
        check_echo(line, 32 << 10)
        assert drivers() == ["usbip-host", "usb", "ftdi_sio"]
        assert guest.run(f"ss -Hltn src {ADDRESS} or src 0.0.0.0 or src [::]") == listeners
        imported = guest.run("basename /sys/devices/platform/vhci_hcd.0/usb*/*/*/ttyUSB*")
        wait_for(lambda: "in use by app remote" in submit("second", f"/dev/{imported}").stderr, TIMEOUT)
        deploy("local", devices[near]["files"][1])
        wait_for_echo(guest.sticks["NEAR"])

        print("a short outage loses nothing")
        owner.signal("STOP")
        time.sleep(3)
        owner.signal("CONT")
        check_echo(line)
        print("a long outage")
        owner.signal("STOP")
        wait_for(lambda: drivers() == ["usbip-host"], TIMEOUT)
        owner.signal("CONT")
        wait_for_echo(line)
        for serial in ("FAR", "NEAR"):
            print("a replug of", serial)
            guest.unplug(serial)
            wait_for(lambda serial=serial: not guest.run(f"grep -lx {serial} /sys/bus/usb/devices/*/serial", check=False), TIMEOUT)
            guest.plug(serial)
            wait_for_echo(guest.sticks[serial])
        for node in (owner, user):
            print("a crash of", node.name)
            node.restart()
            wait_for_echo(line)
        check_echo(guest.sticks["NEAR"])
        user.run("app", "down", "remote")
        user.run("app", "down", "local")
        wait_for(lambda: drivers() == ["usb", "ftdi_sio"], TIMEOUT)

        print("a virtual machine")
        (tmp_path / "disk").write_bytes(ECHO_DISK)
        user.run("vm", "create", "tiny", "--image", tmp_path / "disk", "--memory", "32M", "--usb", far)
        monitor = "/run/user/compute/containers/*/sockets/qmp"
        script = """import socket, sys
monitor = socket.socket(socket.AF_UNIX); monitor.connect(sys.argv[1])
monitor.sendall(b'{"execute":"qmp_capabilities"}{"execute":"x-query-usb"}')
print(next(line for line in monitor.makefile() if "human-readable" in line))"""
        (tmp_path / "query.py").write_text(script)

        def opened_device():
            """The script prints an error until the monitor exists. QEMU lists a device that it has not opened at 1.5 Mb/s."""
            listing = guest.run(f"python3 {tmp_path}/query.py {monitor}", check=False)
            print("the monitor lists", listing)
            return "12 Mb/s" in listing and listing

        # QEMU knows the product's name only if the device answers quickly.
        listing = wait_for(opened_device, TIMEOUT)
        assert any(f"12 Mb/s, Product {name}" in listing for name in ("QEMU USB SERIAL", "USB Host Device")), listing
        assert drivers()[0] == "usbip-host" and "ftdi_sio" not in drivers()
        user.run("vm", "rm", "tiny", "--yes")
        wait_for(lambda: drivers() == ["usb", "ftdi_sio"], TIMEOUT)

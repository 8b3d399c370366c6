"""Network boot, with busybox's DHCP client and curl as the firmware. Requires root.

The real installer runs, but its disks, its installation script and the reboot are mocks. test_bare_machines.py uses real ones.
"""

import contextlib
import hashlib
import json
import os
import re
import subprocess

import pytest
from accounts import PASSWORD, person
from bare_machines import router, running
from browser import run_flow
from lab import NET
from nodes import BINARY, wait_for

MAC, OTHER_MAC = "52:54:00:00:00:11", "52:54:00:00:00:12"
IMAGE = {"bios.kpxe": os.urandom(70_000), "uefi.efi": os.urandom(1468 * 100), "kernel": b"kernel", "initrd": os.urandom(3 << 20)}
BIOS, UEFI, ARM, IPXE = ("-x", "93:0000"), ("-x", "93:0007"), ("-x", "93:000b"), ("-x", "93:0000", "-x", "175:130101")


def disk(serial, **more):
    return {"path": f"/missing/{serial}", "type": "disk", "size": 500 * 10**9, "ro": False, "log-sec": 512, "serial": serial, **more}


DISKS = [
    disk("BLANK1", model="Example\x1b[2J SSD"),
    disk("PHOTOS", children=[disk(None, type="part", fstype="ntfs", label="<b>Family</b>")]),
    *(disk(serial) for serial in ("TWIN", "TWIN", None)),
    disk("STICK", size=8 * 10**9),
    disk("LARGE-SECTORS", **{"log-sec": 4096}),
]


def upload(node, files=IMAGE, **query):
    body = b"".join(files.values())
    query = {"sizes": ",".join(str(len(file)) for file in files.values()), "sha256": hashlib.sha256(body).hexdigest()} | query
    url = "http://node/api/v1/netboot/image?" + "&".join(f"{name}={value}" for name, value in query.items())
    command = ["curl", "-sS", "--unix-socket", f"{node.data}/stead.sock", "-X", "PUT", "--data-binary", "@-", url]
    return subprocess.run(command, input=body, capture_output=True, check=True).stdout.decode()


def finding(node):
    checks = node.health_checks()
    return next(check["message"] for check in checks if check["name"] == "netboot")


def listed(node):
    return node.json("netboot", "list")["machines"][0]


def refusal(node, *command):
    done = node.run(*command, check=False)
    assert done.returncode, done
    return done.stderr


class Machine:
    def __init__(self, host, directory, member):
        self.host, self.directory, self.member = host, directory, member
        self.set_mac(MAC)
        self.mock("lsblk", f"cat {directory}/disks")
        self.mock("systemctl", f"touch {directory}/rebooted")
        self.mock("sh", f"shift 3; echo \"$@\" >>{directory}/runs; cp * {directory}; echo copying; ! cat {directory}/error >&2")
        (directory / "disks").write_text(json.dumps({"blockdevices": DISKS}))

    def mock(self, name, script):
        (self.directory / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.directory / name).chmod(0o755)

    def set_mac(self, mac):
        self.host.inside("ip", "link", "set", "eth0", "address", mac)

    def offers(self, *options):
        """The boot files and addresses that servers offer to one discovery."""
        capture = [*self.host.prefix, "timeout", "20", "tcpdump", "-lnvv", "--immediate-mode", "-i", "eth0", "udp src port 67"]
        with running(*capture, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as tcpdump:
            assert "listening" in tcpdump.stderr.readline()
            client = ["busybox", "udhcpc", "-i", "eth0", "-fqnB", "-t", "2", "-T", "1", "-s", "/bin/true", "-V", "PXEClient:Arch"]
            subprocess.run([*self.host.prefix, *client, *options], capture_output=True, check=False)
            tcpdump.terminate()
            text = tcpdump.stdout.read()
        return set(re.findall(r'file "(.*)"', text)), set(re.findall(r"Your-IP (\S+)", text))

    def fetch(self, url):
        done = subprocess.run([*self.host.prefix, "curl", "-sf", "--tftp-blksize", "1468", url], capture_output=True, check=False)
        return None if done.returncode else done.stdout

    @contextlib.contextmanager
    def installer(self):
        server = self.member.json("netboot", "list")["server"]
        (self.directory / "cmdline").write_text(f"boot=stead stead.server={server}\n")
        script = f"mount --bind {self.directory}/cmdline /proc/cmdline; mount -t sysfs sys /sys; PATH={self.directory}:$PATH exec {BINARY} netboot installer"
        with open(self.directory / "screen", "w") as screen, running(*self.host.prefix, "unshare", "--mount", "/bin/sh", "-ec", script, stdout=screen):
            yield

    def screen(self):
        return (self.directory / "screen").read_text()

    def code(self):
        return wait_for(lambda: re.search(r"stead approve (\S+) --disk", self.screen()))[1]

    def runs(self):
        log = self.directory / "runs"
        return [line.split() for line in log.read_text().splitlines()] if log.exists() else []


@pytest.fixture
def member(hosts):
    return hosts.found("--name", "first", "--enable", "netboot", "--web-listen", "127.0.0.1:7302")


@pytest.fixture
def machine(lab, member, tmp_path):
    return Machine(lab.host(), tmp_path, member)


def test_only_listed_machines_get_a_boot_file_and_none_gets_an_address(member, machine, tmp_path):
    assert upload(member) == ""
    assert "idle" in finding(member) and machine.offers(*BIOS) == (set(), set())
    member.run("netboot", "add", "shed", "--mac", MAC.replace(":", "-").upper())
    wait_for(lambda: "offers the installer" in finding(member))
    http, tftp = f"{member.ready['endpoints']['netboot']}/boot/525400000011", f"tftp://{NET}.1/525400000011"
    for options, file in ((BIOS, "525400000011/bios.kpxe"), (UEFI, "525400000011/uefi.efi"), (IPXE, f"{http}/script")):
        assert machine.offers(*options) == ({file}, set())
    assert machine.offers(*ARM) == machine.offers() == (set(), set())
    with router(tmp_path):
        assert wait_for(lambda: machine.offers(*BIOS)[1]) == {f"{NET}.11"}
    for name, content in IMAGE.items():
        assert machine.fetch(f"{http}/{name}") == content
    for name in ("bios.kpxe", "uefi.efi"):
        assert machine.fetch(f"{tftp}/{name}") == IMAGE[name]
    assert f"stead.server={member.json('netboot', 'list')['server']}" in machine.fetch(f"{http}/script").decode()

    machine.set_mac(OTHER_MAC)
    assert machine.offers(*BIOS) == (set(), set())
    for url in (f"{http[:-1]}2/script", f"{http[:-1]}2/initrd", f"{tftp[:-1]}2/bios.kpxe", f"{tftp}/node.key", f"{http}/node.key"):
        assert machine.fetch(url) is None
    member.run("netboot", "image", "--remove")
    wait_for(lambda: "idle" in finding(member))


def test_a_machine_that_cannot_boot_is_named_with_the_reason(member, machine):
    upload(member)
    member.run("netboot", "add", "shed", "--mac", MAC)
    wait_for(lambda: "offers the installer" in finding(member))
    assert machine.offers(*ARM) == (set(), set())
    assert "arm64" in finding(member) and "arm64" in listed(member)["detail"] and listed(member)["state"] == "listed"
    assert machine.offers(*BIOS)[0]
    assert "offers the installer" in finding(member) and listed(member)["detail"] is None
    machine.offers(*ARM)
    member.run("netboot", "remove", "shed")
    wait_for(lambda: "idle" in finding(member))


@pytest.mark.essential
def test_only_a_code_and_a_unique_serial_number_erase_a_disk(hosts, member, machine, tmp_path):
    with machine.installer():
        wait_for(lambda: f"stead netboot add NAME --mac {MAC}" in machine.screen())
        member.run("netboot", "add", "shed", "--mac", MAC, "--enable", "webdav")
        code = machine.code()
        shown = member.run("netboot", "list").stdout
        assert code in shown and 'ntfs "<b>Family</b>"' in shown and "\x1b" not in shown + machine.screen()
        for arguments, reason in (
            ((code,), "--disk SERIAL is required"),
            (("AAAA-AAAA-AAAA", "--disk", "BLANK1"), "no waiting machine"),
            *(((code, "--disk", serial), "no disk has") for serial in ("", "BLANK", "blank1", "/missing/BLANK1")),
            ((code, "--disk", "TWIN"), "several disks"),
            ((code, "--disk", "STICK"), "too small"),
            ((code, "--disk", "LARGE-SECTORS"), "need 512"),
        ):
            assert reason in refusal(member, "approve", *arguments)
        assert (listed(member)["state"], machine.runs()) == ("waiting", [])
        approved = member.json("approve", code.lower(), "--disk", "BLANK1", "--encrypt", "none", "--no-wait")
        wait_for((tmp_path / "rebooted").exists)
    [[device, name, encryption, *options]] = machine.runs()
    assert (device, name, encryption, listed(member)["state"]) == ("/missing/BLANK1", "shed", "none", "installed")

    # Another key gets no automatic approval, but the installed one does.
    stranger, node = hosts.new(), hosts.new()
    hosts.nodes += [stranger, node]
    stranger.start(options[1], "--name", "shed", wait=False).wait_code()
    os.mkdir(node.data, 0o700)
    subprocess.run(["install", "-m600", tmp_path / "node.key", node.data], check=True)
    with open(f"{node.data}/format", "w") as file:
        file.write("1\n")
    node.start(*options[1:], wait=False).wait_code()
    assert "webdav" in node.wait_ready().ready["endpoints"]
    wait_for(lambda: listed(member)["state"] == "joined")
    assert [peer["id"] for peer in member.json("node", "list")["nodes"] if not peer["this"]] == [approved["node"]]


def test_a_failed_or_interrupted_installation_is_repeated_and_a_finished_one_is_not(hosts, member, machine, tmp_path):
    other = hosts.add("--enable", "netboot")
    upload(other)
    other.run("netboot", "add", "shed", "--mac", MAC)
    (tmp_path / "error").write_text("No space left on device")
    with machine.installer():
        first = machine.code()
        assert "No space left" in refusal(other, "approve", first, "--disk", "BLANK1", "--encrypt", "none")
        wait_for(lambda: "installation of shed failed" in finding(member))
    (tmp_path / "error").unlink()
    with machine.installer():
        code = machine.code()
        assert code != first and len(machine.runs()) == 1
        member.stop()
        member.start("--enable", "netboot")
        wait_for(lambda: listed(other)["code"] == code)
        command = [BINARY, "--data", other.data, "approve", code, "--disk", "BLANK1", "--encrypt", "passphrase", "--no-wait", "--json"]
        for text in ("short", "pässword of twenty letters"):
            assert "12 to 256 ASCII" in subprocess.run(command, input=text, text=True, capture_output=True, check=False).stderr
        key = json.loads(subprocess.check_output(command, input="\ufeffcorrect $horse battery\r\n", text=True))["recovery_key"]
        wait_for((tmp_path / "rebooted").exists)
    assert [(tmp_path / name).read_text() for name in ("passphrase", "recovery-key")] == ["correct $horse battery", key]
    # Neither secret is in a data directory, a node's log, a command line or on the screen.
    found = subprocess.run(["grep", "-rlF", "-D", "skip", "-e", key, "-e", "$horse", hosts.directory, tmp_path / "runs", tmp_path / "screen"], check=False)
    assert found.returncode == 1
    assert machine.offers(*BIOS) == (set(), set())
    with machine.installer():
        wait_for(lambda: "This machine is installed" in machine.screen())
    assert len(machine.runs()) == 2 and "approved erasing disk BLANK1 of machine shed" in other.run("log").stdout


def test_bad_input_changes_nothing(member, tmp_path):
    member.run("netboot", "add", "shed", "--mac", MAC)
    upload(member)
    before, text = member.json("netboot", "list"), tmp_path / "text"
    text.write_text("PRIVATE KEY")
    for arguments, reason in (
        (("add", "Shed 2", "--mac", OTHER_MAC), "host name"),
        (("add", "attic", "--mac", "52:54:00"), "not the MAC address"),
        (("add", "attic", "--mac", MAC), "already listed"),
        (("add", "attic", "--mac", OTHER_MAC, "--enable", "app"), "no module"),
        (("remove", "attic"), "STEAD-0901"),
        (("installer",), "not booted from an installer"),
        (("image", "--usb", text), "already exists"),
        (("image", "--cache", tmp_path, "--ssh-key", text), "public keys"),
        (("image", "--cache", tmp_path, "--binary", "/bin/true", "--upgrade-key", text), "public keys"),
        (("image", "--cache", tmp_path, "--binary", text), "x86-64"),
    ):
        assert reason in refusal(member, "netboot", *arguments)
    for query in ({"sizes": "1,1,1,1"}, {"sizes": "1,2"}, {"sizes": "1,1,1,2000000000"}, {"sha256": "00"}):
        assert "image" in upload(member, dict.fromkeys(IMAGE, b"other"), **query)
    assert member.json("netboot", "list") == before and os.listdir(tmp_path) == ["text"]


def test_the_name_of_an_online_member_is_refused_before_the_disk_is_erased(member, machine):
    member.run("netboot", "add", "first", "--mac", MAC)
    with machine.installer():
        assert "already named" in refusal(member, "approve", machine.code(), "--disk", "BLANK1", "--encrypt", "none")
    assert machine.runs() == []


def test_a_dhcp_server_on_the_same_machine_is_reported(member):
    options = ["--conf-file=/dev/null", "--port=0", "--leasefile-ro", f"--dhcp-range={NET}.100,{NET}.199"]
    with running(*member.prefix, "dnsmasq", "--no-daemon", *options, stderr=subprocess.PIPE, text=True) as server:
        assert "started" in server.stderr.readline()
        upload(member)
        member.run("netboot", "add", "shed", "--mac", MAC)
        wait_for(lambda: "cannot open UDP port 67" in finding(member))
    wait_for(lambda: "offers the installer" in finding(member))


def test_the_console_page(member, machine, tmp_path):
    person(member, "boss", "--role", "admin")
    with machine.installer():
        key = run_flow("netboot", prefix=member.prefix, origin=member.ready["endpoints"]["web"], password=PASSWORD, mac=MAC)
    assert (tmp_path / "recovery-key").read_text() in key and machine.runs()[0][:3] == ["/missing/BLANK1", "shed", "passphrase"]

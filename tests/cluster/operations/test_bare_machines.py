"""Blank emulated machines install themselves from the network and from a USB stick. Requires root."""

import json
import os
import re
import socket
import subprocess
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from bare_machines import TIMEOUT, Machine, router
from compute import Registry, busybox
from nodes import BINARY, wait_for
from test_devices import on_node, service, wait_for_echo
from test_netboot import upload
from test_upgrade import Publisher

pytestmark = pytest.mark.full
PASSPHRASE = "correct horse battery"


class Site:
    """A member, the router, and an installer image that trusts the test's keys."""

    def __init__(self, hosts, directory):
        self.member, self.directory, self.publisher = hosts.found("--enable", "netboot,registry"), directory, Publisher(directory)
        self.publisher.trust(self.member)
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", directory / "id"], check=True)

    def build(self, *options):
        # The build downloads packages, so it runs in the network that this test was started in.
        command = ["nsenter", f"--net=/proc/{os.getppid()}/ns/net", BINARY, "--data", self.member.data, "netboot", "image"]
        command += ["--cache", Path(BINARY).parents[1] / "appliance", "--ssh-key", self.directory / "id.pub"]
        subprocess.run([*command, "--upgrade-key", self.publisher.key.public, *options], check=True, timeout=TIMEOUT)

    def shrink_image(self):
        """Replicating the real image to emulated nodes would take minutes. With a small one, the member still makes offers."""
        upload(self.member)
        self.member.run("gc", "--free-now", limit=TIMEOUT)

    def machine(self, name, number):
        machine = Machine(self.directory, number, self.directory / "id")
        self.member.run("netboot", "add", name, "--mac", machine.mac, "--enable", "apps")
        machine.name, machine.photos = name, machine.digest("PHOTOS")
        return machine

    def listed(self, machine):
        done = self.member.run("netboot", "list", "--json", check=False)
        return next((one for one in json.loads(done.stdout or "{}").get("machines", []) if one["name"] == machine.name), {})

    def wait_state(self, machine, state):
        def reached():
            listed = self.listed(machine)
            assert listed.get("state") != "failed", listed
            return state in (listed.get("state"), listed.get("detail"))

        machine.wait(reached)
        print(machine.name, state, flush=True)

    def wait_joined(self, machine):
        self.wait_state(machine, "joined")
        # The first boot makes the SSH host keys, which can take longer than the join.
        machine.wait(lambda: machine.attempt("true").returncode == 0)

    def approve(self, machine, *options):
        code = machine.wait(lambda: re.search(r"stead approve (\S+) --disk", machine.console()))[1]
        disks = {disk["serial"]: disk["contents"] for disk in self.listed(machine)["disks"]}
        assert disks["PHOTOS"] == ['ext4 "photos"']
        command = [BINARY, "--data", self.member.data, "approve", code, "--disk", "SYSTEM", "--no-wait", "--json", *options]
        return json.loads(subprocess.check_output(command, input=PASSPHRASE, text=True))

    def offers(self):
        metrics = urllib.request.urlopen(f"{self.member.ready['endpoints']['api']}/metrics").read().decode()
        return int(re.search(r"^stead_netboot_offers_total (\d+)", metrics, re.MULTILINE)[1])


@pytest.fixture
def site(hosts, tmp_path):
    with router(tmp_path):
        yield Site(hosts, tmp_path)


def check_encryption(machine, recovery_key):
    machine.shell("cryptsetup open --test-passphrase --key-slot 0 --key-file - /dev/disk/by-partlabel/stead-data", recovery_key)
    checks = json.loads(machine.attempt("stead doctor --json").stdout)["checks"]
    assert next(check["message"] for check in checks if check["name"] == "encryption").startswith("encrypted")
    assert machine.shell("find /var/log/journal -type f") == ""


def test_blank_machines_join_are_upgraded_and_share_a_stick(site):
    member = site.member
    site.build()
    with site.machine("attic", 11) as attic, site.machine("shed", 12) as shed, socket.create_server(str(site.directory / "stick"), family=socket.AF_UNIX) as stick:
        attic.start("-chardev", f"socket,id=stick,path={site.directory}/stick", uefi=True, tpm=True)
        shed.start()
        line = stick.accept()[0]
        for machine in (shed, attic):
            site.wait_state(machine, "waiting")
        site.shrink_image()
        offers, approved = site.offers(), [site.approve(attic), site.approve(shed, "--encrypt", "passphrase")]
        assert [one["encryption"] for one in approved] == ["tpm", "passphrase"]

        # Both try the network first at their reboot. Only one needs a passphrase.
        site.wait_state(shed, "installed")
        shed.wait(lambda: "passphrase for disk" in shed.console())
        assert site.listed(shed)["state"] == "installed"
        shed.send(PASSPHRASE)
        for machine in (attic, shed):
            site.wait_joined(machine)
        assert site.offers() == offers
        with ThreadPoolExecutor() as pool:
            list(pool.map(check_encryption, (attic, shed), [one["recovery_key"] for one in approved]))

        # The new release is a script that runs the tested binary; test_upgrade.py also installs the real package.
        for machine in (attic, shed):
            machine.shell(f"mkdir -p {Path(BINARY).parent}; ln -s /usr/bin/stead {BINARY}")
        wait_for(lambda: json.loads(member.run("cluster", "status", "--json", check=False).stdout or "{}").get("can_lose"), TIMEOUT)
        member.run("cluster", "upgrade", site.publisher.package(deb=True), "--soak", "1s", limit=TIMEOUT)
        for machine in (attic, shed):
            assert json.loads(machine.shell("stead version --json"))["commit"] == "release0"
        print("upgraded", flush=True)

        attic.send("device_add usb-serial,chardev=stick,serial=STICK1,always-plugged=on", to="monitor")
        attic.wait(lambda: "usb-0403-6001-STICK1" in member.run("device", "list", check=False).stdout)
        Registry(member).push("web:1", [busybox()])
        echo = ["sh", "-c", "exec 0<>/dev/stick >&0; stty raw -echo clocal; echo started; exec cat"]
        compose = {"services": {"main": service("usb-0403-6001-STICK1:/dev/stick", command=echo, deploy=on_node("shed"))}}
        # An emulated node can miss heartbeats while it unpacks the image, and a waiting command would report that as a failure.
        (site.directory / "compose.yaml").write_text(json.dumps(compose))
        shed.wait(lambda: member.run("app", "up", "--detach", "-f", site.directory / "compose.yaml", "-p", "echo", check=False).returncode == 0)
        wait_for_echo(line)
        assert shed.shell("ls -d /sys/devices/platform/vhci_hcd.0/usb*/*/*/ttyUSB*")
        assert [machine.digest("PHOTOS") for machine in (attic, shed)] == [attic.photos, shed.photos]


def test_an_interrupted_installation_from_a_stick_is_repeated(site):
    stick = site.directory / "stick.img"
    site.build("--usb", stick)
    site.shrink_image()
    with site.machine("shed", 12) as shed:
        shed.start(stick=stick)
        first = site.approve(shed)
        site.wait_state(shed, "copying the system")
        shed.cut_power()
        shed.start(stick=stick)
        second = site.approve(shed)
        assert second["node"] != first["node"] and second["encryption"] == "none"
        # The stick stays in, and is still first in the boot order.
        site.wait_joined(shed)
        assert shed.shell("hostname") == "shed" and shed.digest("PHOTOS") == shed.photos
    stick.unlink()


def test_uefi_http_boot_loads_the_installer(site):
    site.build()
    with site.machine("attic", 11) as attic:
        # Without PXE, the firmware continues with HTTP boot.
        without_pxe = [f"name=opt/org.tianocore/IPv{version}PXESupport,string=n" for version in (4, 6)]
        attic.start("-fw_cfg", without_pxe[0], "-fw_cfg", without_pxe[1], uefi=True)
        attic.wait(lambda: "stead approve" in attic.console())
        assert "Start HTTP Boot over IPv4" in attic.console() and "Start PXE" not in attic.console()

"""A release's disk images become a first node in emulated machines. STEAD_SITE names an existing release. Requires root."""

import base64
import json
import os
import re
import shutil
import subprocess
import urllib.request

import pytest
from bare_machines import Machine, router, running
from containers import run
from lab import NET
from releases import released

pytestmark = pytest.mark.full
PASSWORD = "correct horse battery"
LINK = r"http://\S+/signin#\S+"


@pytest.fixture(scope="module")
def site():
    # The build downloads packages, so it runs in the network that this test was started in.
    with released("--url=https://example.org/stead", prefix=("nsenter", f"--net=/proc/{os.getppid()}/ns/net")) as directory:
        yield directory


@pytest.fixture
def machine(lab, tmp_path):
    with router(tmp_path), Machine(tmp_path, 11, tmp_path / "id") as blank:
        yield blank


def unpack(image, to):
    with open(to, "wb") as file:
        subprocess.run(["xz", "--decompress", "--stdout", image], stdout=file, check=True)


def answer(machine, question, text):
    machine.wait(lambda: question in machine.console())
    machine.send(text)


def check_link(machine):
    link = machine.wait(lambda: re.search(LINK, machine.console()))[0]
    assert link.startswith(f"http://{machine.address}") and urllib.request.urlopen(link, timeout=120).status == 200
    return link


def test_the_stick_installs_an_encrypted_first_node_with_secure_boot(site, machine, tmp_path):
    unpack(next(site.glob("*/*-usb-amd64.img.xz")), tmp_path / "stick")
    # These variables hold Microsoft's keys, and turn Secure Boot on.
    shutil.copy("/usr/share/OVMF/OVMF_VARS_4M.ms.fd", machine.directory / "variables")
    firmware = "-machine q35,smm=on -global driver=cfi.pflash01,property=secure,value=on"
    firmware += " -drive if=pflash,format=raw,readonly=on,file=/usr/share/OVMF/OVMF_CODE_4M.ms.fd -drive if=pflash,format=raw,file=variables"
    photos = machine.digest("PHOTOS")
    machine.start(*firmware.split(), stick=tmp_path / "stick", tpm=True)
    answer(machine, "Press Enter to begin", "")
    numbers = {disk: machine.wait(lambda disk=disk: re.search(rf"(\d)\. {disk}", machine.console()))[1] for disk in ("PHOTOS", "SYSTEM")}
    machine.send(numbers["PHOTOS"])
    answer(machine, "too small", numbers["SYSTEM"])
    answer(machine, "host name", "attic")
    answer(machine, "password of root", PASSWORD)
    answer(machine, "same again", PASSWORD)
    answer(machine, "none [tpm]", "")
    answer(machine, "`erase`", "erase")
    machine.wait(lambda: re.search("press Enter to reboot|installation failed", machine.console()))
    assert "recovery key" in machine.console() and PASSWORD not in machine.console()

    machine.cut_power()
    # Under emulation, the serial port can appear after its login prompt has given up.
    patient = base64.b64encode(b"[Unit]\nJobRunningTimeoutSec=900\n").decode()
    credential = f"type=11,value=io.systemd.credential.binary:systemd.unit-dropin.dev-ttyS0.device={patient}"
    machine.start(*firmware.split(), "-smbios", credential, tpm=True, network_boot=False)
    link = check_link(machine)
    answer(machine, "attic login:", "root")
    answer(machine, "Password:", PASSWORD)
    script = "stead bucket create notes; stead cp /etc/hostname notes/name; echo stored=$(stead cat notes/name)"
    script += f"; echo logged=$(journalctl | grep -cF -- '{link.split('#')[1]}'); cat /etc/stead/upgrade-channel; findmnt /var/lib/stead"
    answer(machine, "root@attic", f"{script}; echo secure=$(od -An -j4 -tu1 /sys/firmware/efi/efivars/SecureBoot-*)")
    machine.wait(lambda: re.search(r"secure= *\d", machine.console()))
    for expected in ("stored=attic", "logged=0", "/stable.json", "/dev/mapper/stead-data", "secure= *1"):
        assert re.search(expected, machine.console()), expected
    assert machine.digest("PHOTOS") == photos


def test_the_raspberry_pi_system_starts_a_node(site, machine, tmp_path):
    """QEMU has neither board, so this boots the image's kernel on a generic arm64 machine, without the Pi's firmware."""
    image = next(site.glob("*/*-raspberry-pi.img.xz"), None)
    if not image:
        pytest.skip("needs STEAD_SITE with an arm64 build")
    disk = machine.directory / "SYSTEM"
    unpack(image, disk)
    os.truncate(disk, 16 << 30)
    run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", machine.identity)
    (tmp_path / "keys").write_text("\ufeff" + (tmp_path / "id.pub").read_text().replace("\n", "\r\n"))
    mcopy = ["mcopy", "-i", f"{disk}@@4M"]
    run(*mcopy, tmp_path / "keys", "::authorized_keys.txt")
    config, options = (run(*mcopy, f"::{name}", "-").stdout for name in ("config.txt", "cmdline.txt"))
    for name in ("kernel", "initramfs"):
        run(*mcopy, "::" + re.search(rf"^{name}[= ](\S+)", config, re.MULTILINE)[1], machine.directory / name)

    command = "qemu-system-aarch64 -accel tcg -machine virt -cpu cortex-a72 -m 2048 -nodefaults -display none -serial file:console"
    command += f" -netdev tap,id=lan,ifname={machine.tap},script=no,downscript=no -device virtio-net-pci,netdev=lan,mac={machine.mac},romfile="
    command += " -kernel kernel -initrd initramfs -drive file=SYSTEM,format=raw,if=virtio -device virtio-rng"
    (machine.directory / "console").touch()
    qemu = running(*command.split(), "-append", f"{options.strip()} console=ttyAMA0 systemd.default_device_timeout_sec=900", cwd=machine.directory)
    machine.qemu = machine.processes.enter_context(qemu)
    check_link(machine)
    assert machine.address == f"{NET}.11" and int(machine.shell("findmnt -nbo SIZE /")) > 14 << 30
    assert machine.shell("stead bucket create notes >&2; stead cp /etc/hostname notes/name >&2; stead cat notes/name") == "stead"
    assert json.loads(machine.shell("stead version --json"))["arch"] == "aarch64"

    # The link goes once the cluster has a user.
    machine.shell("stead user create ada --role admin")
    machine.wait(lambda: machine.attempt("test -e /etc/stead/welcomed; test ! -e /run/stead-welcome.issue").returncode == 0)

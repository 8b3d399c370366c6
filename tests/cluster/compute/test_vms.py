"""Linux guests under QEMU's emulation: the cloud-init disk, consoles, snapshots, clones and a dead node."""

import re
import subprocess
from pathlib import Path

import pytest
from compute import ECHO_DISK, compute_cluster, request, stead
from guest import build_initrd
from lab import NET
from nodes import BINARY, wait_for

# The guest reads the NoCloud disk as cloud-init does, and keeps a file on its boot disk.
SCRIPT = """
ip route add default via 10.0.2.2
mkdir -p /seed /www
mount -o ro -t vfat $(findfs LABEL=CIDATA) /seed
mount -o sync -t vfat /dev/vda /mnt
cp /seed/* /www
echo boot >> /mnt/boots
httpd -h /www
mkdir -p /etc/acpi/PWRF && printf '#!/bin/sh\\necho down >> /mnt/boots; poweroff -f' > /etc/acpi/PWRF/00000080
chmod +x /etc/acpi/PWRF/* && acpid -l /dev/null -p /tmp/pid
ln -s /mnt/boots /www/boots
exec setsid cttyhack sh
"""


@pytest.fixture(scope="module")
def image(tmp_path_factory):
    directory = tmp_path_factory.mktemp("image")
    kernel = build_initrd(directory, SCRIPT, ["virtio_blk", "vfat", "nls_cp437", "nls_ascii", "nls_utf8", "button", "evdev"])
    (directory / "syslinux.cfg").write_text("DEFAULT kernel initrd=initrd console=ttyS0 quiet\n")
    script = f"""truncate -s 64M disk; mformat -i disk ::; syslinux disk; mcopy -i disk {kernel} ::kernel; mcopy -i disk initrd syslinux.cfg ::
    qemu-img convert -O qcow2 disk disk.qcow2"""
    subprocess.run(["sh", "-ec", script], cwd=directory, check=True)
    return directory / "disk.qcow2"


@pytest.fixture
def hosts(lab):
    yield from compute_cluster(["vms"], lab)


def page(node, port, name):
    def fetch():
        try:
            status, text = request(f"http://{NET}.{node.host.number}:{port}", "guest", f"/{name}", timeout=3)
        except OSError:
            return None
        return status == 200 and text

    return wait_for(fetch, 400, "the guest does not answer")


def type_in(node, name, line):
    with subprocess.Popen([BINARY, "--data", node.data, "vm", "console", name], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as console:
        console.stdin.write(f"{line}; echo done-$((6*7))\n".encode())
        console.stdin.flush()
        assert any(b"done-42" in output for output in console.stdout)
        # This keeps reading, because the guest may still print its prompt.
        console.communicate(b"\x1d")
    assert console.returncode == 0


@pytest.mark.full
def test_a_machine_is_cloned_restored_and_restarted_elsewhere(hosts, image, tmp_path):
    node = hosts.of(3).nodes[0]
    (tmp_path / "user-data").write_bytes(b"#cloud-config\r\npackages: []\r\n")
    stead(node, "vm", "create", "base", "--image", image, "--memory", "256M", "--cloud-init", tmp_path / "user-data", "--publish", "8000:80")
    assert page(node, 8000, "user-data") == "#cloud-config\npackages: []\n"
    type_in(node, "base", "echo first >> /mnt/boots")
    node.run("vm", "snapshot", "base", "one")
    assert "in use by vm base" in node.run("vm", "restore", "base", "one", check=False).stderr
    type_in(node, "base", "echo second >> /mnt/boots")

    chosen = node.json("vm", "show", "base")["instances"][0]["node"]
    (victim,) = [one for one in hosts.nodes if one.status()["node"] == chosen]
    victim.kill()
    victim.host.cut()
    node = hosts.running()[0]
    assert page(node, 8000, "boots").split() == ["boot", "first", "second", "boot"]
    victim.host.heal()
    victim.start()
    wait_for(lambda: not list(Path(victim.data).glob("compute/containers/*")), otherwise="the old guest still runs")

    stead(node, "vm", "stop", "base")
    assert re.search("Power down", node.run("vm", "logs", "base").stdout)
    node.run("vm", "restore", "base", "one")
    stead(node, "vm", "start", "base")
    assert page(node, 8000, "boots").split() == ["boot", "first", "boot"]
    stead(node, "vm", "rm", "base")
    stead(node, "vm", "create", "clone", "--from", "base@one", "--count", "2", "--memory", "256M", "--publish", "8001:80")
    for number in (1, 2):
        assert f'"local-hostname":"clone-{number}"' in page(node, 8000 + number, "meta-data")


def test_a_boot_sector_runs_and_a_refused_machine_leaves_no_disk(hosts, tmp_path):
    node = hosts.found()
    (tmp_path / "disk").write_bytes(ECHO_DISK)
    assert "of memory free" in stead(node, "vm", "create", "big", "--image", tmp_path / "disk", "--memory", "9T", check=False).stderr
    assert node.json("volume", "list") == []
    stead(node, "vm", "create", "tiny", "--image", tmp_path / "disk", "--memory", "32M")
    wait_for(lambda: "ok" in node.run("vm", "logs", "tiny").stdout.split(), otherwise=node.run("vm", "logs", "tiny").stdout)
    node.kill()
    node.start()
    type_in(node, "tiny", "done-42")
    assert node.run("vm", "logs", "tiny").stdout.split().count("ok") == 1

"""Runs a script in an emulated Linux guest, for the kernel's own clients. The guest reaches loopback at 10.0.2.2."""

import re
import shutil
import subprocess
from pathlib import Path


def build_initrd(directory, script, modules, programs=(), kernel=None):
    """Writes `initrd`, and returns its kernel. The script runs with busybox and `set -e`; `programs` are copied to /bin."""
    kernel = kernel or max(Path("/boot").glob("vmlinuz-*-cloud-amd64"))
    resolve = ["modprobe", "--dirname", kernel.parents[1], "--set-version", kernel.name.removeprefix("vmlinuz-"), "--show-depends", "--all"]
    needed = subprocess.check_output([*resolve, "virtio_pci", "virtio_net", *modules], text=True)
    drivers = list(dict.fromkeys(re.findall(r"^insmod (\S+)", needed, re.MULTILINE)))
    copies = {driver: driver for driver in drivers}
    for program in map(shutil.which, ["busybox", *programs]):
        libraries = re.findall(r"/\S+", subprocess.run(["ldd", program], capture_output=True, text=True, check=False).stdout)
        copies |= {library: library for library in libraries} | {program: f"/bin/{Path(program).name}"}
    root = directory / "guest"
    for source, destination in copies.items():
        # The paths from modprobe can start with two slashes.
        copy = root / destination.lstrip("/")
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(source, copy)
    (root / "script").write_text(script)
    setup = ["#!/bin/busybox sh", "/bin/busybox --install -s /bin", "mkdir -p /dev /proc /sys /mnt /tmp", "mount -t devtmpfs dev /dev"]
    setup += ["mount -t proc proc /proc", "mount -t sysfs sys /sys", *(f"insmod {driver}" for driver in drivers)]
    setup += ["ip link set lo up", "ip link set eth0 up", "ip address add 10.0.2.15/24 dev eth0"]
    (root / "init").write_text("\n".join([*setup, "sh -e /script && echo SCRIPT PASSED", "poweroff -f", ""]))
    (root / "init").chmod(0o755)
    subprocess.run("find . | cpio --quiet -o -H newc >../initrd", shell=True, cwd=root, check=True)
    return kernel


def run_guest(directory, script, modules, programs=(), options=()):
    """Returns the script's output. `options` are passed to QEMU."""
    kernel = build_initrd(directory, script, modules, programs)
    command = ["qemu-system-x86_64", "-accel", "tcg", "-m", "768", "-nodefaults", "-display", "none", "-serial", "stdio", "-no-reboot"]
    command += ["-nic", "user,model=virtio", "-kernel", kernel, "-initrd", directory / "initrd", "-append", "console=ttyS0 quiet panic=-1"]
    output = subprocess.check_output([*command, *options], stdin=subprocess.DEVNULL, text=True, errors="replace", timeout=1200)
    assert "SCRIPT PASSED" in output, output
    return output

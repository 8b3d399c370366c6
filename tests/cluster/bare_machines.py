"""Emulated machines with firmware, blank disks and a TPM, on the lab's bridge."""

import contextlib
import functools
import hashlib
import socket
import subprocess
import time

from lab import NET, ip
from nodes import wait_for
from servers import background

TIMEOUT = 1800
# SIGKILL acts as a power cut.
running = functools.partial(background, kill=True, stdin=subprocess.DEVNULL)


def router(directory):
    """An ordinary DHCP server, which knows nothing of network boot. Machine N gets the address N."""
    leases = [f"--dhcp-host=52:54:00:00:00:{number},{NET}.{number}" for number in range(11, 20)]
    options = ["--conf-file=/dev/null", "--port=0", "--interface=br0", "--bind-interfaces", "--no-ping", "--dhcp-authoritative"]
    options += [f"--dhcp-range={NET}.100,{NET}.199,12h", f"--dhcp-leasefile={directory}/leases", "--dhcp-option=option:dns-server"]
    return running("dnsmasq", "--no-daemon", "--quiet-dhcp", *options, *leases)


class Machine(contextlib.AbstractContextManager):
    """Its boot order is the USB stick or else the network, and then the disk SYSTEM."""

    def __init__(self, directory, number, identity):
        self.directory, self.identity, self.processes = directory / f"m{number}", identity, contextlib.ExitStack()
        self.mac, self.address, self.tap = f"52:54:00:00:00:{number}", f"{NET}.{number}", f"tap{number}"
        self.directory.mkdir()
        for disk, size in (("SYSTEM", 16 << 30), ("PHOTOS", 64 << 20)):
            with open(self.directory / disk, "wb") as file:
                file.truncate(size)
        subprocess.run(["mkfs.ext4", "-q", "-L", "photos", self.directory / "PHOTOS"], check=True)
        ip("tuntap", "add", self.tap, "mode", "tap")
        ip("link", "set", self.tap, "master", "br0", "up")

    def start(self, *more, uefi=False, tpm=False, stick=None, network_boot=True):
        command = "qemu-system-x86_64 -accel tcg -cpu Nehalem -m 2048 -nodefaults -display none -device virtio-rng -device qemu-xhci"
        command += " -chardev socket,id=console,path=serial,server=on,wait=off,logfile=console,logappend=on -serial chardev:console"
        command += f" -monitor unix:monitor,server=on,wait=off -netdev tap,id=lan,ifname={self.tap},script=no,downscript=no"
        command += f" -device virtio-net-pci,netdev=lan,mac={self.mac}" + (",bootindex=1" if network_boot and not stick else "")
        # Without its option ROM, the card has only the firmware's own PXE client.
        command += ",romfile= -bios /usr/share/ovmf/OVMF.fd" if uefi else ""
        for disk, order in (("PHOTOS", ""), ("SYSTEM", ",bootindex=2")):
            command += f" -drive id={disk},file={disk},format=raw,if=none,discard=unmap -device virtio-blk-pci,drive={disk},serial={disk}{order}"
        if stick:
            command += f" -drive id=stick,file={stick},format=raw,if=none,readonly=on -device usb-storage,drive=stick,bootindex=1"
        if tpm:
            (self.directory / "tpm").unlink(missing_ok=True)
            options = "swtpm socket --tpm2 --tpmstate dir=. --ctrl type=unixio,path=tpm"
            self.processes.enter_context(running(*options.split(), cwd=self.directory))
            wait_for((self.directory / "tpm").exists)
            command += " -chardev socket,id=tpm,path=tpm -tpmdev emulator,id=tpm,chardev=tpm -device tpm-tis,tpmdev=tpm"
        (self.directory / "console").write_bytes(b"")
        self.qemu = self.processes.enter_context(running(*command.split(), *more, cwd=self.directory))

    def cut_power(self):
        self.processes.close()

    def console(self):
        return (self.directory / "console").read_text(errors="replace")

    def wait(self, condition):
        deadline = time.monotonic() + TIMEOUT
        while not (result := condition()):
            assert self.qemu.poll() is None and time.monotonic() < deadline, "the machine has stopped or hangs"
            time.sleep(3)
        return result

    def send(self, line, to="serial"):
        """Types a line on the serial port, or in QEMU's monitor."""
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(str(self.directory / to))
            connection.sendall(f"{line}\n".encode())
            time.sleep(3)

    def attempt(self, script, text=""):
        options = ["BatchMode=yes", "ConnectTimeout=120", "LogLevel=error", "StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null"]
        options += ["KexAlgorithms=curve25519-sha256"]
        command = ["ssh", "-Fnone", f"-i{self.identity}", *(f"-o{option}" for option in options), f"root@{self.address}", f"set -e; {script}"]
        return subprocess.run(command, input=text, capture_output=True, text=True, timeout=TIMEOUT, check=False)

    def shell(self, script, text=""):
        done = self.attempt(script, text)
        assert done.returncode == 0, f"{script}\n{done.stdout}{done.stderr}"
        return done.stdout.strip()

    def digest(self, disk, limit=64 << 20):
        with open(self.directory / disk, "rb") as file:
            return hashlib.sha256(file.read(limit)).hexdigest()

    def __exit__(self, *_):
        # pytest shows this only for a failed test.
        with contextlib.suppress(OSError):
            print(self.console()[-4000:])
        self.cut_power()
        ip("link", "delete", self.tap)
        (self.directory / "SYSTEM").unlink()

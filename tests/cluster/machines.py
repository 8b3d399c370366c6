"""Tiny x86 guests, installers and a VNC viewer for tests of virtual machines."""

import contextlib
import json
import shutil
import socket
import struct
import subprocess

from guest import build_initrd
from nodes import BINARY

# Prints "disk" on the serial port and paints the screen blue. A digit key selects another color: 2 is green, 4 is red.
PAINTER = r"""
    mov $0x3f8, %dx
    .irp letter, 'd, 'i, 's, 'k, 10
    mov $\letter, %al
    out %al, %dx
    .endr
    mov $0x13, %ax
    int $0x10
    push $0xa000
    pop %es
    mov $1, %al
paint:
    xor %di, %di
    mov $320 * 200, %cx
    rep stosb
    xor %ah, %ah
    int $0x16
    and $15, %al
    jmp paint
    .org 510
    .word 0xaa55
"""
# Prints "cd", writes the sector that follows it to the first disk, and resets the machine.
INSTALLER = r"""
    mov $0x3f8, %dx
    .irp letter, 'c, 'd, 10
    mov $\letter, %al
    out %al, %dx
    .endr
    push $0
    pop %es
    mov $0x7e00, %bx
    mov $0x0301, %ax
    mov $1, %cx
    mov $0x80, %dx
    int $0x13
    mov $0xfe, %al
    out %al, $0x64
    hlt
    .org 512
"""
# The disk has no loader at the fallback path, so it boots only through the entry in the UEFI variables.
LINUX_INSTALLER = r"""
echo installing
zcat /disk.gz | dd of=/dev/vda bs=1M conv=fsync
blockdev --rereadpt /dev/vda
mount -t efivarfs none /sys/firmware/efi/efivars
efibootmgr --create --disk /dev/vda --part 1 --label installed --loader '\kernel.efi' --unicode 'initrd=\initrd console=ttyS0 quiet'
reboot -f
"""
LINUX_SYSTEM = r"""
ip address flush dev eth0 scope global
printf '#!/bin/sh\n[ $1 != bound ] || ip address add $ip/24 dev eth0' > /lease && chmod +x /lease
udhcpc -q -t 100 -s /lease
mkdir /www
cp /sys/class/net/eth0/address /proc/sys/kernel/random/boot_id /www
for device in class/net/eth0 block/vda block/vdb; do readlink /sys/$device; done > /www/devices
httpd -f -h /www
"""


def shell(directory, script):
    subprocess.run(["sh", "-ec", script], cwd=directory, check=True)


def assemble(directory, source):
    (directory / "code.s").write_text(f".code16\n{source}")
    shell(directory, "as --32 -o code.o code.s; objcopy -O binary -j .text code.o code")
    return (directory / "code").read_bytes()


def painter_disk(directory):
    (directory / "painter").write_bytes(assemble(directory, PAINTER).ljust(1 << 20, b"\0"))
    return directory / "painter"


def bios_iso(directory):
    """An ISO image that installs the painter."""
    (directory / "cd").mkdir()
    (directory / "cd/boot").write_bytes(assemble(directory, INSTALLER + PAINTER.replace(".org 510", ".org 1022")).ljust(2048, b"\0"))
    shell(directory, "xorriso -as mkisofs -quiet -o bios.iso -b boot -no-emul-boot -boot-load-size 4 cd")
    return directory / "bios.iso"


def uefi_iso(directory):
    """An ISO image with GRUB and Linux. It installs a system that uses DHCP, and serves its identity over HTTP."""
    system, installer = directory / "system", directory / "installer"
    kernel = build_initrd(system, LINUX_SYSTEM, ["virtio_blk"])
    shutil.copy(kernel, system / "kernel.efi")
    # One EFI system partition, from 1 MiB to 32 MiB.
    table = b"test\0\0" + struct.pack("<B3xB3xII", 0, 0xEF, 2048, 31 * 2048)
    (system / "disk").write_bytes((bytes(440) + table).ljust(510, b"\0") + b"\x55\xaa")
    (installer / "guest").mkdir(parents=True)
    shell(system, "truncate -s 32M disk; mformat -i disk@@1M -T 63488 ::; mcopy -i disk@@1M kernel.efi initrd ::; gzip -1 <disk >../installer/guest/disk.gz")
    build_initrd(installer, LINUX_INSTALLER, ["virtio_blk", "efivarfs"], ["efibootmgr"])
    (installer / "grub.cfg").write_text("search --file --set=root /initrd\nlinux /kernel console=ttyS0 quiet\ninitrd /initrd\nboot\n")
    script = f"""mkdir cd; mv initrd cd; cp {kernel} cd/kernel
    grub-mkimage -O x86_64-efi -p / -c grub.cfg -o BOOTX64.EFI iso9660 search linux boot
    mformat -C -f 2880 -i cd/efi ::; mmd -i cd/efi ::EFI ::EFI/BOOT; mcopy -i cd/efi BOOTX64.EFI ::EFI/BOOT
    xorriso -as mkisofs -quiet -R -o uefi.iso -e efi -no-emul-boot cd"""
    shell(installer, script)
    return installer / "uefi.iso"


@contextlib.contextmanager
def screen(node, name):
    """Runs `stead vm screen`, and yields its port."""
    with subprocess.Popen([BINARY, "--data", node.data, "vm", "screen", name, "--json"], stdout=subprocess.PIPE, text=True) as process:
        try:
            text = ""
            while not text.rstrip().endswith("}"):
                line = process.stdout.readline()
                assert line, "the command has ended"
                text += line
            yield int(json.loads(text)["address"].removeprefix("127.0.0.1:"))
        finally:
            process.terminate()


class Viewer:
    """A client of RFB 3.8 (RFC 6143) with raw 32-bit pixels."""

    def __init__(self, port, host="127.0.0.1"):
        self.socket = socket.create_connection((host, port), 120)
        self.input = self.socket.makefile("rb")
        assert self.input.read(12) == b"RFB 003.008\n"
        self.socket.sendall(b"RFB 003.008\n")
        assert self.input.read(2) == b"\1\1"
        self.socket.sendall(b"\1")
        assert self.read("I") == (0,)
        self.socket.sendall(b"\1")
        self.width, self.height, length = self.read("HH16xI")
        self.input.read(length)
        self.socket.sendall(struct.pack(">B3xBBBBHHHBBB3x", 0, 32, 24, 0, 1, 255, 255, 255, 0, 8, 16))

    def read(self, layout):
        return struct.unpack(f">{layout}", self.input.read(struct.calcsize(f">{layout}")))

    def colors(self):
        """Fetches the whole screen. Returns the colors of its pixels, each as three bits for red, green and blue."""
        self.socket.sendall(struct.pack(">BBHHHH", 3, 0, 0, 0, self.width, self.height))
        kind, rectangles = self.read("BxH")
        assert kind == 0
        pixels = set()
        for _ in range(rectangles):
            width, height, encoding = self.read("4xHHi")
            assert encoding == 0
            pixels |= set(struct.iter_unpack("BBBx", self.input.read(width * height * 4)))
        return {"".join(str(value >> 7) for value in pixel) for pixel in pixels}

    def press(self, keys):
        """Presses keys together. Each character's code is a keysym."""
        self.socket.sendall(b"".join(struct.pack(">BB2xI", 4, down, ord(key)) for down in (1, 0) for key in keys))

"""Builds the parts of `/sys` and `/dev` that describe devices, for the setting `devices.root`. It simulates no driver."""

import os
import shutil
import stat

CONTROLLER = "sys/devices/pci0000:00/0000:00:14.0"
# Device files that every kernel has, and that a container tells apart by their minor numbers.
NULL, ZERO, FULL, RANDOM, URANDOM = (os.makedev(1, minor) for minor in (3, 5, 7, 8, 9))


class Machine:
    def __init__(self, root):
        self.root, self.address, self.plugged = root, 1, {}
        for directory in ("sys/bus/usb/devices", "dev"):
            (root / directory).mkdir(parents=True)

    def write(self, directory, **attributes):
        directory.mkdir(parents=True, exist_ok=True)
        for name, value in attributes.items():
            (directory / name).write_bytes(value if isinstance(value, bytes) else f"{value}\n".encode())
        return directory

    def link(self, path, target):
        link = self.root / path
        link.parent.mkdir(parents=True, exist_ok=True)
        link.symlink_to(os.path.relpath(target, link.parent))
        return link

    def file(self, directory, name, number):
        self.write(directory, dev=f"{os.major(number)}:{os.minor(number)}", uevent=f"DEVNAME={name}")
        path = self.root / "dev" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        os.mknod(path, stat.S_IFCHR | 0o660, number)
        return path

    def plug(self, port, ttys, model="0403:6001", bus=1, **strings):
        """Adds a USB device. `ttys` maps the names of its serial ports to device numbers."""
        self.address += 1
        hub = self.write(self.root / CONTROLLER / f"usb{bus}", busnum=bus, bDeviceClass="09")
        vendor, product = model.split(":")
        numbers = {"busnum": bus, "devnum": self.address, "devpath": port, "speed": 12, "bDeviceClass": "00"}
        device = self.write(hub / f"{bus}-{port}", idVendor=vendor, idProduct=product, **numbers, **strings)
        paths = [self.file(device, f"bus/usb/{bus:03}/{self.address:03}", os.makedev(189, self.address))]
        for index, (name, number) in enumerate(ttys.items()):
            paths.append(self.file(device / f"{device.name}:1.{index}" / name / "tty" / name, name, number))
            paths.append(self.link(f"dev/serial/by-id/usb-{port}-if{index:02}", paths[-1]))
        self.plugged[port] = device, [self.link(f"sys/bus/usb/devices/{device.name}", device), *paths]

    def unplug(self, port):
        device, paths = self.plugged.pop(port)
        for path in paths:
            path.unlink()
        shutil.rmtree(device)

    def add_class(self, kind, parent, name, **attributes):
        entry = self.write(parent / kind / name, **attributes)
        (entry / "device").symlink_to(parent)
        self.link(f"sys/class/{kind}/{name}", entry)
        return entry

    def add_built_in(self):
        """A graphics card, a sound card, a serial port, and a serial port without hardware."""
        gpu = self.write(self.root / "sys/devices/pci0000:00/0000:00:02.0", vendor="0x8086", device="0x46d1")
        self.file(self.add_class("drm", gpu, "card0"), "dri/card0", os.makedev(226, 0))
        self.file(self.add_class("drm", gpu, "renderD128"), "dri/renderD128", os.makedev(226, 128))
        sound = self.write(self.root / "sys/devices/pci0000:00/0000:00:1f.3", vendor="0x8086", device="0x54c8")
        self.file(self.add_class("sound", sound, "card0", id="PCH") / "controlC0", "snd/controlC0", os.makedev(116, 7))
        for index, uart in enumerate([4, 0]):
            entry = self.add_class("tty", self.root / "sys/devices/platform/serial8250", f"ttyS{index}", type=uart)
            self.file(entry, f"ttyS{index}", os.makedev(4, 64 + index))

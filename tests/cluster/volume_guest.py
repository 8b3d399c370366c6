"""A node with one app volume, in an emulated guest that has a Debian kernel and a disk of its own."""

import contextlib
import json
import subprocess
import tempfile
from pathlib import Path

from compute import SETTINGS, Registry, busybox
from guest_kernels import kernel
from nodes import wait_for
from usb_guest import TIMEOUT, Guest, GuestNode

DISK = "/run/node"
APP = {
    "services": {"main": {"image": "base:1", "restart": "always", "volumes": ["data:/data"]}},
    "volumes": {"data": {"x-stead": {"size": "128M"}}},
}


class VolumeGuest(contextlib.AbstractContextManager):
    def __init__(self, directory, version):
        self.directory = directory
        self.kernel = kernel(version)
        self.guest = None
        subprocess.run(["mkfs.ext4", "-q", "-Elazy_itable_init=0", directory / "disk", "8G"], capture_output=True, check=True)

    def boot(self, front_end):
        """Starts the node and its app. The node chooses FUSE by itself, because the NBD module then fails to load."""
        is_first = self.guest is None
        drive = ["-drive", f"file={self.directory}/disk,format=raw,if=virtio"]
        modules = ["virtio_blk", "overlay"]
        self.guest = Guest(Path(tempfile.mkdtemp(dir=self.directory)), kernel=self.kernel, modules=modules, options=drive)
        wait_for(lambda: "starting the shell" in self.console(), TIMEOUT)
        self.guest.run(f"mount -t overlay -o lowerdir={self.kernel.parents[1]}/lib:/usr/lib modules /usr/lib")
        self.guest.run(f"mkdir {DISK} && mount -t ext4 /dev/vda {DISK} && chmod 700 {DISK} && rm -df {DISK}/lost+found")
        if front_end == "fuse":
            self.guest.run("mkdir /run/modprobe.d && echo 'install nbd /bin/false' >/run/modprobe.d/nbd.conf")
        # On a real system, systemd creates their device files, which load them on first use.
        self.guest.run("modprobe --all fuse loop")
        self.node = GuestNode(self.guest, "node", 7300, f'{SETTINGS}[modules]\nenable = ["apps", "registry"]')
        self.node.start()
        if is_first:
            self.deploy()
        self.wait_for_app(front_end)

    def wait_for_app(self, front_end, old_pid=1):
        find = f"sleep 2; pidof -s -o {old_pid} httpd"
        self.app_pid = wait_for(lambda: self.guest.run(find, check=False), TIMEOUT, "the app does not start")
        device = self.guest.run(f"grep ' /data ' /proc/{self.app_pid}/mounts")
        assert device.startswith({"nbd": "/dev/nbd", "fuse": "/dev/loop"}[front_end]), device

    def deploy(self):
        self.node.connect()
        Registry(self.node).push("base:1", [busybox()])
        file = self.directory / "compose.yaml"
        file.write_text(json.dumps(APP))
        self.node.run("app", "up", "--detach", "-f", file, "-p", "app")

    def run(self, script):
        """Runs this machine's programs in the app's volume. Fails if the app has restarted since `wait_for_app`."""
        return self.guest.run(f"set -e; cd /proc/{self.app_pid}/root/data; {script}")

    def count_syncs(self, path):
        """Writes and syncs a 4 MiB file. Returns the flushes of the node's disk, of which each sync causes at least one."""
        stat = "cat /sys/block/vda/stat"
        write = f"dd if=/dev/urandom of={path} bs=1M count=4 iflag=fullblock conv=fsync status=none"
        before, after = (int(line.split()[15]) for line in self.run(f"sync; {stat}; {write}; {stat}").splitlines())
        return after - before

    def console(self):
        return self.guest.console.read_text(errors="replace")

    def cut_power(self):
        """Loses the guest's memory. The emulated disk keeps the writes that it has received."""
        self.guest.process.kill()
        self.guest.process.wait()

    def __exit__(self, _type, error, _traceback):
        if self.guest:
            self.cut_power()
            if error:
                error.add_note(self.console()[-5000:])

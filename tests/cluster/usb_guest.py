"""An emulated guest with Debian's full kernel and QEMU's USB serial sticks. Its root is this machine's, read-only over 9p."""

import contextlib
import json
import re
import socket
import subprocess
from pathlib import Path

from guest import build_initrd
from nodes import BINARY, wait_for

ADDRESS = "10.0.2.15"
TIMEOUT = 600
END = "end of output:"
SCRIPT = r"""
mount -t 9p -o ro,trans=virtio,cache=loose,msize=512000 host /mnt
for name in proc sys dev; do mount --move /$name /mnt/$name; done
mount -t tmpfs run /mnt/run
mount -t cgroup2 cgroup /mnt/sys/fs/cgroup
mkdir /mnt/dev/pts; mount -t devpts pts /mnt/dev/pts
# The kernel keeps the initramfs as its root. From there, /.. leads to the mount above it.
printf '#!/bin/sh\nexec chroot /.. /sbin/modprobe "$@"\n' >/modprobe; chmod +x /modprobe
echo /modprobe >/mnt/proc/sys/kernel/modprobe
cd /mnt; mount --move . /
echo starting the shell
exec chroot . /bin/sh -c 'export PATH=/usr/sbin:/usr/bin TMPDIR=/run; exec sh <>$(echo /dev/vport*) >&0 2>&0'
"""


def listen(path):
    server = socket.socket(socket.AF_UNIX)
    server.bind(str(path))
    server.listen()
    server.settimeout(TIMEOUT)
    return server


class Guest:
    def __init__(self, directory, sticks=(), kernel=None, modules=("xhci_pci", "ftdi_sio"), options=()):
        """`sticks` has the serial numbers. `self.sticks` has a socket for the far end of each serial line."""
        kernel = kernel or max(path for path in Path("/boot").glob("vmlinuz-*") if re.fullmatch(r"vmlinuz-[^a-z]+(\+deb\d+)?-amd64", path.name))
        build_initrd(directory, SCRIPT, ["9p", "9pnet_virtio", "virtio_console", *modules], kernel=kernel)
        servers = {name: listen(directory / name) for name in ["shell", "monitor", *sticks]}
        command = ["qemu-system-x86_64", "-accel", "tcg", "-cpu", "max", "-m", "3072", "-nodefaults", "-display", "none", "-no-reboot"]
        command += ["-kernel", kernel, "-initrd", directory / "initrd", "-append", "console=ttyS0 panic=-1 mitigations=off"]
        command += ["-serial", f"file:{directory}/console", "-nic", "user,model=virtio,restrict=on"]
        command += ["-virtfs", "local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap"]
        command += [word for name in servers for word in ("-chardev", f"socket,id={name},path={directory / name}")]
        command += ["-mon", "monitor,mode=control", "-device", "qemu-xhci", "-device", "virtio-serial", "-device", "virtserialport,chardev=shell"]
        self.console, self.process = directory / "console", subprocess.Popen([*command, *options], stdin=subprocess.DEVNULL)
        self.sticks = {name: server.accept()[0] for name, server in servers.items()}
        self.shell, self.monitor = (self.sticks.pop(name) for name in ("shell", "monitor"))
        self.shell.settimeout(TIMEOUT)
        self.output, self.replies = self.shell.makefile(errors="replace"), self.monitor.makefile()
        self.control("qmp_capabilities")

    def control(self, command, **arguments):
        self.monitor.sendall(json.dumps({"execute": command, "arguments": arguments}).encode())
        reply = next(reply for reply in map(json.loads, self.replies) if reply.keys() & {"return", "error"})
        assert "return" in reply, reply

    def plug(self, serial):
        self.control("device_add", driver="usb-serial", id=f"usb-{serial}", chardev=serial, serial=serial, **{"always-plugged": True})

    def unplug(self, serial):
        self.control("device_del", id=f"usb-{serial}")

    def run(self, script, check=True):
        self.shell.sendall(f"({script}) </dev/null; printf '\\n{END} %s\\n' $?\n".encode())
        lines = []
        while not (line := self.output.readline()).startswith(END):
            assert line, self.console.read_text(errors="replace")[-3000:]
            lines.append(line)
        assert not check or line.split()[-1] == "0", (script, lines)
        return "".join(lines).strip()

    def forward(self, url):
        """Makes a URL of the guest reachable from this machine."""
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = free.getsockname()[1]
        self.control("human-monitor-command", **{"command-line": f"hostfwd_add tcp:127.0.0.1:{port}-:{url.rsplit(':', 1)[1]}"})
        return f"http://127.0.0.1:{port}"


class GuestNode:
    """A node in the guest. Its commands run on this machine, which is much faster."""

    def __init__(self, guest, name, port, settings):
        self.guest, self.name, self.port, self.data = guest, name, port, f"/run/{name}"
        guest.run(f"mkdir -p -m 700 {self.data}; cat >{self.data}/stead.toml <<'END'\n{settings}\nEND\n")

    def start(self, options=""):
        up = f"{BINARY} up --json --data {self.data} --name {self.name} --listen {ADDRESS}:{self.port} --tls off {options}"
        self.pid = self.guest.run(f": >{self.data}.out; setsid {up} >>{self.data}.out 2>/dev/console & echo $!")

    def wait_line(self, key):
        line = wait_for(lambda: self.guest.run(f"grep '\"{key}\"' {self.data}.out", check=False), TIMEOUT, f"{self.name} is not {key}")
        return json.loads(line)

    def signal(self, name):
        self.guest.run(f"kill -{name} {self.pid}")

    def restart(self):
        self.signal("KILL")
        wait_for(lambda: self.guest.run(f"ls /proc/{self.pid}/task/*/fd/0 2>/dev/null", check=False) == "")
        self.start()
        self.wait_line("ready")

    def connect(self):
        self.ready = self.wait_line("ready")
        self.ready["endpoints"] = {name: self.guest.forward(self.ready["endpoints"][name]) for name in ("api", "registry")}

    def run(self, *words, check=True):
        env = {"STEAD_SERVER": self.ready["endpoints"]["api"], "STEAD_ACCESS_KEY": self.ready["access_key"], "STEAD_SECRET_KEY": self.ready["secret_key"]}
        done = subprocess.run([BINARY, *map(str, words)], env=env, capture_output=True, text=True, timeout=TIMEOUT, check=False)
        assert not check or done.returncode == 0, (words, done.stdout, done.stderr)
        return done


@contextlib.contextmanager
def usb_guest(directory, sticks):
    guest = Guest(directory, sticks)
    try:
        wait_for(lambda: "ftdi_sio" in guest.console.read_text(errors="replace"), TIMEOUT)
        yield guest
    except BaseException as error:
        error.add_note(guest.console.read_text(errors="replace")[-5000:])
        raise
    finally:
        guest.process.kill()
        guest.process.wait()

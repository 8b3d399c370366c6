"""A Debian system with its own kernel and systemd, emulated by QEMU. Its only network access is SSH from loopback."""

import contextlib
import os
import platform
import shutil
import socket
import subprocess
import time
from pathlib import Path

BOOT_TIMEOUT = 900
INSTALLED = "linux-image-cloud-amd64 systemd-sysv dbus udev kmod apparmor openssh-server busybox-static e2fsprogs qemu-system-common wget"
# These are only in apt's cache, for `install.sh` and `stead service install` to install.
DOWNLOADED = "gpgv runc iproute2 nftables wireguard-tools qemu-utils"
FILES = {
    "etc/fstab": "/dev/vda / ext4 defaults 0 1\n",
    "etc/hostname": "guest\n",
    "etc/hosts": "127.0.0.1 localhost guest\n",
    "etc/systemd/network/lan.network": "[Match]\nName=en*\n[Network]\nAddress=10.0.2.15/24\nLinkLocalAddressing=no\n",
}


def mirror():
    """The Debian mirror of this machine."""
    release = platform.freedesktop_os_release()["VERSION_CODENAME"]
    found = subprocess.check_output(["apt-get", "indextargets", "--format=$(REPO_URI)", f"Codename: {release}", "Label: Debian"], text=True)
    assert found, "apt has no Debian package lists; run `apt-get update`"
    return found.split()[0]


class Machine(contextlib.AbstractContextManager):
    def __init__(self, directory, suite, package=None):
        """Builds the disk, with any package at /root/stead.deb."""
        self.directory, self.process, self.port = Path(directory), None, 0
        root = self.directory / "root"
        hooks = [
            f'APT_CONFIG="$MMDEBSTRAP_APT_CONFIG" apt-get install --yes --download-only {DOWNLOADED}',
            'chroot "$1" systemctl enable systemd-networkd',
            'chroot "$1" systemctl mask e2scrub_reap.service apt-daily.timer apt-daily-upgrade.timer',
        ]
        options = ["--variant=apt", "--skip=cleanup/apt", f"--include={INSTALLED} zstd", *(f"--customize-hook={hook}" for hook in hooks)]
        self._host("unshare", "--mount", "mmdebstrap", *options, suite, root, mirror())
        self._host("ssh-keygen", "-q", "-N", "", "-t", "ed25519", "-f", "key")
        for name, text in (FILES | {"root/.ssh/authorized_keys": (self.directory / "key.pub").read_text()}).items():
            (root / name).parent.mkdir(exist_ok=True)
            (root / name).write_text(text)
        if package:
            shutil.copy(package, root / "root/stead.deb")
        for name in ("vmlinuz", "initrd.img"):
            shutil.copy(next(root.glob(f"boot/{name}-*")), self.directory / name)
        self._host("mke2fs", "-q", "-t", "ext4", "-d", root, "disk", "8G")
        shutil.rmtree(root)

    def _host(self, *command):
        # apt's unprivileged user must be able to reach the temporary directory.
        subprocess.run(command, cwd=self.directory, env=os.environ | {"TMPDIR": "/tmp"}, stdin=subprocess.DEVNULL, check=True)

    def boot(self):
        with socket.create_server(("127.0.0.1", 0)) as probe:
            self.port = probe.getsockname()[1]
        command = "qemu-system-x86_64 -accel tcg -cpu Nehalem -m 2048 -nodefaults -display none -no-reboot -serial file:console"
        command += " -kernel vmlinuz -initrd initrd.img -drive file=disk,format=raw,if=virtio -device virtio-rng"
        command += f" -nic user,model=virtio,restrict=on,ipv6=off,hostfwd=tcp:127.0.0.1:{self.port}-:22"
        kernel = "root=/dev/vda console=ttyS0 mitigations=off no_timer_check"
        self.process = subprocess.Popen([*command.split(), "-append", kernel], cwd=self.directory, stdin=subprocess.DEVNULL)
        self.wait_for("test ! -e /run/nologin")
        return self

    def attempt(self, script, port=None):
        """While the script runs, it can reach `port` of this machine's loopback address."""
        options = ["BatchMode=yes", "ConnectTimeout=60", "LogLevel=error", "StrictHostKeyChecking=accept-new", "UserKnownHostsFile=hosts"]
        options += [f"RemoteForward={port} 127.0.0.1:{port}"] if port else []
        command = ["ssh", "-Fnone", "-ikey", f"-p{self.port}", *(f"-o{option}" for option in options), "root@127.0.0.1", f"set -e; {script}"]
        return subprocess.run(command, cwd=self.directory, input="", capture_output=True, text=True, timeout=BOOT_TIMEOUT, check=False)

    def shell(self, script, port=None):
        done = self.attempt(script, port)
        assert done.returncode == 0, f"{script}\n{done.stdout}{done.stderr}"
        return done.stdout.strip()

    def wait_for(self, script):
        deadline = time.monotonic() + BOOT_TIMEOUT
        while (done := self.attempt(script)).returncode:
            assert self.process.poll() is None and time.monotonic() < deadline, f"{script}\n{done.stderr}"
            time.sleep(5)
        return done.stdout.strip()

    def console(self):
        return (self.directory / "console").read_text(errors="replace")

    def cut_power(self):
        self.process.kill()
        self.process.wait()

    def __exit__(self, *_):
        if self.process:
            try:
                # pytest shows this only for a failed test.
                print(self.console()[-4000:], self.attempt("journalctl --unit stead --lines 60 --output cat").stdout)
            finally:
                self.cut_power()

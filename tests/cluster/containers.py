"""Builds packages from STEAD_BIN, and runs them in runc containers. Requires root."""

import contextlib
import json
import os
import shutil
import subprocess
import tempfile
import uuid
from pathlib import Path

from lab import NET
from nodes import BINARY, wait_for
from prerequisites import require_root

REPOSITORY = Path(__file__).resolve().parents[2]
XTASK = os.environ.get("STEAD_XTASK") or Path(BINARY).with_name("xtask")
# Enough for systemd to sandbox a service, but not to set the clock, load modules or reboot.
CAPABILITIES = "CHOWN DAC_OVERRIDE FOWNER KILL MKNOD NET_BIND_SERVICE SETGID SETPCAP SETUID SYS_ADMIN SYS_CHROOT"
# Of the units installed on this machine, the container starts only the journal.
BOOT = """
rm -rf /usr/lib/systemd/system/*.wants /usr/lib/systemd/system-generators /usr/local/lib/systemd
[ -d /etc/systemd ] || rm -f /usr/local/bin/stead
systemctl add-wants sysinit.target systemd-journald.service
mount --make-rshared /
exec /lib/systemd/systemd --unit=multi-user.target
"""


def run(*command, check=True, timeout=180, **options):
    done = subprocess.run(
        command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=timeout, check=False, **options
    )
    assert not check or done.returncode == 0, f"{command}\n{done.stdout}\n{done.stderr[-3000:]}"
    return done


@contextlib.contextmanager
def packages(*options):
    """Yields a directory with the output of `cargo xtask package`."""
    with tempfile.TemporaryDirectory(prefix="stead-packages-") as out:
        run(XTASK, "package", "--binary", BINARY, "--fast", "--out", out, *options, timeout=900)
        yield Path(out)


class Container(contextlib.AbstractContextManager):
    """A bundle on a host of the lab. Fill `bundle`, then call `start`."""

    def __init__(self, lab):
        self.host = lab.host()
        self.address = f"{NET}.{self.host.number}"
        self.name = f"stead-test-{uuid.uuid4().hex}"
        self.directory = Path(tempfile.mkdtemp(prefix="stead-container-"))
        # An overlay cannot keep its changes on another overlay, which /tmp may be.
        require_root()
        run("mount", "-t", "tmpfs", "tmpfs", self.directory)
        self.bundle = self.directory / "bundle"
        self.root = self.bundle / "rootfs"
        self.log = self.directory / "log"
        self.runc = ["runc", "--root", self.directory / "state"]
        self.process = None

    def start(self):
        config = json.loads((self.bundle / "config.json").read_text())
        config["hostname"] = f"node{self.host.number}"
        config["process"].update(terminal=False, rlimits=[])
        config["linux"]["namespaces"] = [
            *({"type": kind} for kind in ("pid", "ipc", "uts", "mount", "cgroup")),
            {"type": "network", "path": f"/proc/{self.host.holder.pid}/ns/net"},
        ]
        if not self.process:
            self.configure(config)
        (self.bundle / "config.json").write_text(json.dumps(config))
        with self.log.open("a") as log:
            command = [*self.runc, "run", "--bundle", self.bundle, self.name]
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def configure(self, config):
        """Lets a subclass change the runtime configuration before the first start."""

    def execute(self, *command, check=True):
        assert self.process.poll() is None, self.log.read_text()
        return run(*self.runc, "exec", self.name, *command, check=check)

    def kill(self, signal="KILL"):
        run(*self.runc, "kill", self.name, signal)
        return self.process.wait(120)

    def __exit__(self, *_):
        if self.process:
            run(*self.runc, "delete", "--force", self.name, check=False)
            self.process.wait(120)
        run("umount", "--lazy", self.directory)
        self.directory.rmdir()


class Machine(Container):
    """A Debian host that runs systemd. It has its own /etc and /var, and a private overlay of this machine's /usr."""

    def __init__(self, lab, downloads):
        super().__init__(lab)
        self.downloads = downloads
        for path in ("etc", "root", "tmp", "var/tmp", "var/lib/dpkg/info", "var/lib/dpkg/updates", "../upper", "../work"):
            (self.root / path).mkdir(parents=True)
        for path in ("etc/apt/apt.conf.d", "etc/apt/preferences.d", "var/cache/apt/archives/partial", "var/lib/apt/lists/partial", "var/log/apt"):
            (self.root / path).mkdir(parents=True)
        (self.root / "tmp").chmod(0o1777)
        for name in ("bin", "sbin", "lib", "lib64"):
            (self.root / name).symlink_to(f"usr/{name}")
        for path in ("etc/os-release", "etc/login.defs", "var/lib/dpkg/status", "var/lib/dpkg/info/format"):
            shutil.copy(f"/{path}", self.root / path)
        for name in ("passwd", "group"):
            shutil.copy(f"/usr/share/base-passwd/{name}.master", self.root / "etc" / name)
        (self.root / "etc/machine-id").write_text(f"{uuid.uuid4().hex}\n")
        run("runc", "spec", "--bundle", self.bundle)

    def configure(self, config):
        capabilities = [f"CAP_{name}" for name in CAPABILITIES.split()]
        config["root"]["readonly"] = False
        config["process"]["env"].append("container=runc")
        config["process"].update(
            args=["sh", "-ec", BOOT],
            cwd="/root",
            capabilities=dict.fromkeys(("bounding", "effective", "permitted"), capabilities),
        )
        # systemd manages the container's own cgroup subtree.
        next(mount for mount in config["mounts"] if mount["type"] == "cgroup")["options"].remove("ro")
        fuse = {"type": "c", "major": 10, "minor": 229}
        config["linux"]["devices"] = [{"path": "/dev/fuse", "fileMode": 0o666, **fuse}]
        config["linux"]["resources"]["devices"].append({"allow": True, "access": "rw", **fuse})
        layers = ["lowerdir=/usr", f"upperdir={self.bundle}/upper", f"workdir={self.bundle}/work"]
        config["mounts"] += [
            {"destination": "/usr", "type": "overlay", "source": "overlay", "options": layers},
            {"destination": "/run", "type": "tmpfs", "source": "tmpfs", "options": ["mode=755"]},
            *(
                {"destination": f"/root/{file.name}", "type": "bind", "source": str(file), "options": ["bind", "ro"]}
                for file in self.downloads.iterdir()
            ),
        ]

    def boot(self):
        self.start()
        self.wait_active("multi-user.target")
        return self

    def wait_active(self, unit):
        wait_for(lambda: self.execute("systemctl", "is-active", unit, check=False).returncode == 0, 120, unit)

    def shell(self, script):
        return self.execute("bash", "-eo", "pipefail", "-c", script).stdout

    def error(self, script):
        done = self.execute("bash", "-c", script, check=False)
        assert done.returncode != 0, done
        return done.stderr

    def journal(self):
        return self.shell("journalctl --sync; journalctl --all --output=cat")

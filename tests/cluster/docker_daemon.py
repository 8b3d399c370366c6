"""Runs Debian's Docker daemon in its own namespaces, so that it writes real records into a directory.

Containers are only created, never started. The daemon has no network, and cannot see the machine's own Docker.
"""

import os
import subprocess
from pathlib import Path

from docker_host import DockerHost
from nodes import wait_for

SOCKET = "unix:///run/stead-test.sock"
# The suite unpacks Debian's packages here.
PACKAGES = os.environ.get("STEAD_DOCKER", "")
PATH = f"{PACKAGES}/usr/sbin:{PACKAGES}/usr/bin:{os.environ['PATH']}:/usr/sbin:/sbin"
# The daemon sees these directories of the test's root at their usual paths.
DIRECTORIES = ("etc", "opt", "srv", "var/lib")
SETUP = f"""
for directory in {" ".join(DIRECTORIES)}; do mount --bind "$1/$directory" "/$directory"; done
mount -t tmpfs run /run
ip link set lo up
exec dockerd --host {SOCKET} --data-root /var/lib/docker --storage-driver vfs --iptables=false
"""


class DockerDaemon(DockerHost):
    """A Docker host whose root file system is `root`."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.data_root = "/var/lib/docker"
        for directory in DIRECTORIES:
            self.path(directory).mkdir(parents=True)

        namespaces = ["unshare", "--mount", "--net", "--pid", "--fork", "--mount-proc", "--kill-child"]
        with (root / "dockerd.log").open("w") as log:
            command = [*namespaces, "sh", "-ec", SETUP, "sh", root]
            self.process = subprocess.Popen(command, env={"PATH": PATH}, stdout=log, stderr=log)

        try:
            wait_for(lambda: "API listen on" in (root / "dockerd.log").read_text(), 60)
        except BaseException:
            self.stop()
            raise

    def run(self, *command: str, directory: str = "/srv", stdin: bytes = b"", **variables: str) -> str:
        """Runs a client beside the daemon. It gets only these variables of a shell."""
        pid = self.process.pid
        enter = ["nsenter", f"--target={pid}", "--mount", "--net", f"--pid=/proc/{pid}/ns/pid_for_children", "env", "--chdir", directory]
        environment = {"PATH": PATH, "HOME": "/srv/home", "DOCKER_HOST": SOCKET, **variables}
        done = subprocess.run([*enter, *command], env=environment, input=stdin, capture_output=True, check=False)
        assert done.returncode == 0, done.stderr.decode()
        return done.stdout.decode()

    def stop(self) -> None:
        # The end of the PID namespace also ends containerd.
        self.process.kill()
        self.process.wait()

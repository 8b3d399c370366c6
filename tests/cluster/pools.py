"""Disks for the tests of disk pools. Each is a tmpfs, which a node counts as a physical device of its own."""

import contextlib
import subprocess
import time
from pathlib import Path

from nodes import wait_for
from prerequisites import require_root


def mount(*arguments):
    subprocess.run(["mount", *arguments], check=True)


def unmount(path):
    subprocess.run(["umount", "--lazy", path], check=True)


class Disks(contextlib.ExitStack):
    """Mounts disks in a directory, and unmounts them when the context ends."""

    def __init__(self, directory):
        super().__init__()
        require_root()
        self.directory = directory

    def new(self, name, mib=1024):
        path = self.directory / name
        path.mkdir(exist_ok=True)
        mount("-t", "tmpfs", "-o", f"size={mib}m,mode=700", "tmpfs", path)
        # The test may have unmounted it already.
        self.callback(subprocess.run, ["umount", "--lazy", path], capture_output=True, check=False)
        return path

    def several(self, count):
        return [self.new(f"disk{number}") for number in range(count)]

    def swap(self, path):
        """Destroys a disk, and mounts an empty one in its place."""
        unmount(path)
        self.new(Path(path).name)


def new_node(cluster, disks, mib=1024):
    """A stopped node whose data directory is an empty disk."""
    node = cluster.new()
    disks.new(str(node.number), mib)
    cluster.nodes.append(node)
    return node


def wait_protected(node, failures=1):
    def is_protected():
        status = node.json("disk", "status")
        return status["survives"] == failures and status["unprotected_blocks"] == 0

    wait_for(is_protected, otherwise=f"the pool does not survive {failures} disk failures")


@contextlib.contextmanager
def unmounted(_node, disk):
    aside = disk.with_suffix(".aside")
    aside.mkdir()
    mount("--bind", disk, aside)
    try:
        unmount(disk)
        yield
        assert not list(disk.iterdir()), "the node wrote to the bare mount point"
        mount("--bind", aside, disk)
    finally:
        unmount(aside)


@contextlib.contextmanager
def read_only(_node, disk):
    """Covers the disk with a read-only mount, because Linux refuses a remount while files are open for writing."""
    mount("--bind", "-o", "ro", disk, disk)
    try:
        yield
        # A write can fail the disk before the node sees this mount. It looks every two seconds, and must see the change.
        time.sleep(5)
    finally:
        unmount(disk)


@contextlib.contextmanager
def stalled(node, disk):
    """Blocks the node's syncs of the files and directories that are on the disk now."""
    pid = node.process.pid
    command = ["strace", "-qq", "-f", "-o", disk.with_suffix(".trace"), "-p", str(pid)]
    command += ["-e", "trace=fsync,fdatasync", "-e", "inject=fsync,fdatasync:delay_enter=900s"]
    command += [f"--trace-path={path}" for path in disk.rglob("*")]
    with subprocess.Popen(command) as tracer:
        try:
            status = Path(f"/proc/{pid}/status")
            wait_for(lambda: f"TracerPid:\t{tracer.pid}\n" in status.read_text(), otherwise="strace did not attach")
            yield
        finally:
            tracer.kill()

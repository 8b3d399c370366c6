"""The FUSE front end of app volumes, under fio, restarts, power cuts and a full disk. Guest tests cover kernel NBD."""

import json
import os
import shutil
import signal
import subprocess
from pathlib import Path

import pytest
from compute import (
    Registry,
    busybox,
    compute_cluster,
    remove_workloads,
    shell,
    stead,
    up,
)
from nodes import wait_for

DISK_OPTIONS = "loop,commit=600,noinit_itable"


def run(*command):
    subprocess.run(command, check=True, timeout=300)


@pytest.fixture
def node(lab, tmp_path):
    """A node on a disk of its own, with the app `store`."""
    for cluster in compute_cluster(["apps", "registry"], lab, '[compute]\nvolume_front_end = "fuse"\n'):
        node = cluster.new()
        cluster.nodes.append(node)
        run("mkfs.ext4", "-q", "-m0", "-d", node.data, tmp_path / "disk", "2G")
        run("mount", "-o", DISK_OPTIONS, tmp_path / "disk", node.data)
        try:
            os.chmod(node.data, 0o700)
            Registry(node.start()).push("web:1", [busybox()])
            services = {"web": {"image": "web:1", "restart": "always", "volumes": ["data:/data"]}}
            volumes = {"data": {"x-stead": {"size": "256M"}}}
            up(node, tmp_path, "store", json.dumps({"services": services, "volumes": volumes}))
            yield node
        finally:
            cluster.end()
            remove_workloads(node)
            run("umount", "--lazy", node.data)
            (tmp_path / "disk").unlink()


def lease(node):
    (directory,) = Path(node.data).glob("compute/volumes/*")
    return directory


def inside(node, script):
    return shell(node, "store", "web", script, check=False)


def wait_writable(node):
    wait_for(lambda: inside(node, "date > /data/probe && sync /data/probe").returncode == 0, 120)


def front_ends(node):
    return "".join(check["message"] for check in node.health_checks() if check["name"] == "volume-front-end")


def fio(node, *options):
    common = "--size=16M --rw=randwrite --verify=crc32c --verify_fatal=1 --verify_state_save=0"
    direct = "--name=direct --direct=1 --ioengine=libaio --iodepth=32 --bsrange=512-64k"
    buffered = "--name=buffered --bs=4k --fsync=64 --end_fsync=1"
    return ["fio", f"--directory={lease(node)}/mount/data", *options, *f"{common} {direct} {buffered}".split()]


def requests_in_flight(device):
    return sum(map(int, Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/inflight").read_text().split()))


def test_writes_survive_restarts_of_the_node(node):
    assert "store.data (fuse)" in front_ends(node)
    device = (lease(node) / "mount").stat().st_dev
    for seed, end in enumerate([node.kill, node.stop, node.kill]):
        writer = subprocess.Popen(fio(node, f"--randseed={seed}", "--rate=,8m"))
        wait_for(lambda: requests_in_flight(device) > 1)
        end()
        node.start()
        assert writer.wait(300) == 0
    assert node.json("app", "show", "store")["instances"][0]["restarts"] == 0
    stead(node, "app", "restart", "store")
    run(*fio(node, f"--randseed={seed}", "--verify_only"))


def test_synced_writes_survive_power_cuts(node, tmp_path):
    run(*fio(node))
    for attempt in range(3):
        script = f"i=0; while seq $i 9999 > {attempt}.$i && sync {attempt}.$i .; do echo $i; i=$((i+1)); done"
        writer = subprocess.Popen(["sh", "-c", script], cwd=lease(node) / "mount/data", stdout=subprocess.PIPE)
        synced = [writer.stdout.readline() for _ in range(40)]
        node.kill()
        # A copy of a loop device's file has only the data that the file system has written out.
        run("cp", "--sparse=always", tmp_path / "disk", tmp_path / "copy")
        remove_workloads(node)
        synced += writer.communicate(timeout=60)[0].split()
        run("umount", "--lazy", node.data)
        (tmp_path / "copy").replace(tmp_path / "disk")
        run("mount", "-o", DISK_OPTIONS, tmp_path / "disk", node.data)
        wait_writable(node.start())
        for number in map(int, synced):
            content = (lease(node) / f"mount/data/{attempt}.{number}").read_text()
            assert list(map(int, content.split())) == list(range(number, 10000))
    run(*fio(node, "--verify_only"))


def test_an_app_recovers_from_a_killed_helper_and_from_a_full_disk(node):
    inside(node, "echo kept > /data/file; sync /data/file /data")
    os.kill(int((lease(node) / "pid").read_text()), signal.SIGKILL)
    wait_writable(node)
    filler = Path(node.data) / "filler"
    run("fallocate", "--length", str(shutil.disk_usage(node.data).free - (8 << 20)), filler)
    assert inside(node, "dd if=/dev/urandom of=/data/big bs=1M count=100 conv=fsync").returncode != 0
    filler.unlink()
    wait_writable(node)
    assert inside(node, "cat /data/file").stdout == "kept\n"


def test_deleting_a_file_discards_its_blocks(node, tmp_path):
    script = "cd /data; yes deleted | head -c 4000000 > a; yes retained | head > b; sync -f .; rm a; sync -f ."
    assert inside(node, script).returncode == 0
    stead(node, "app", "stop", "store")
    stead(node, "volume", "export", "store.data", tmp_path / "image")
    run("e2fsck", "-fn", tmp_path / "image")
    content = (tmp_path / "image").read_bytes()
    assert [content.count(word) for word in (b"deleted\n", b"retained\n")] == [0, 10]


def attach_with_qemu(directory):
    """Attaches a volume as release 2bb81c58 does."""
    server = {"type": "unix", "path": str(directory.parent.parent / "nbd/socket")}
    export = f"{directory.name}:{(directory / 'token').read_text()}"
    client = {"driver": "nbd", "node-name": "disk", "server": server, "export": export, "reconnect-delay": 2**32 - 1}
    file = f"type=fuse,id=file,node-name=disk,mountpoint={directory}/disk,writable=on,allow-other=off"
    command = ["qemu-storage-daemon", "--daemonize", "--pidfile", directory / "pid", "--blockdev", json.dumps(client)]
    wait_for(lambda: subprocess.run([*command, "--export", file], check=False).returncode == 0)
    run("mount", "-o", "loop", directory / "disk", directory / "mount")


def test_a_volume_that_qemu_attached_is_taken_over_and_detached(node, tmp_path, monkeypatch):
    node.kill()
    remove_workloads(node)
    # This wrapper delays the container's root file system, and so the node's own attachment.
    wrapper = tmp_path / "mount"
    wrapper.write_text('#!/bin/sh\nuntil [ -e "$0.go" ] || [ ! -e "${0%/*}/disk" ]; do sleep 0.1; done\nexec mount "$@"\n')
    wrapper.chmod(0o755)
    with monkeypatch.context() as patch:
        patch.setenv("PATH", str(tmp_path), prepend=":")
        node.start()
    attach_with_qemu(lease(node))
    (tmp_path / "mount.go").touch()
    wait_writable(node)
    node.kill()
    wait_writable(node.start())
    wait_for(lambda: "store.data (fuse)" in front_ends(node))
    inside(node, "echo unsynced > /data/file")
    executable = Path("/proc", (lease(node) / "pid").read_text().strip(), "exe")
    stead(node, "app", "restart", "store")
    wait_for(lambda: "store.data (fuse)" in front_ends(node))
    assert inside(node, "cat /data/file").stdout == "unsynced\n"
    wait_for(lambda: not executable.exists())

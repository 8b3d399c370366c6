"""Volumes survive the loss of their node, fence stale writers and follow membership changes."""

import json
import os
import random
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from ceph import Ceph
from guest import run_guest
from nbd import MIB, address, balancer, connect, content, device, ext4, run, uri
from nodes import wait_for
from storage import refused, wait_check
from test_backup import empty_node

NBD = ("--enable", "nbd")


def grow(cluster, count):
    while len(cluster.nodes) < count:
        cluster.add(*NBD, "--name", f"n{len(cluster.nodes)}")
    cluster.settle()
    return cluster.nodes


@pytest.fixture
def nodes(cluster):
    """Three nodes with the 32 MiB volume `disk`."""
    grow(cluster, 3)[0].run("volume", "create", "disk", "--size", "32M")
    return cluster.nodes


def wait_replicas(node, *names):
    def replicas():
        done = node.run("volume", "show", "disk", "--json", check=False)
        return done.returncode == 0 and sorted(json.loads(done.stdout)["journal_replicas"])

    wait_for(lambda: replicas() == list(names), 120, f"the journal is not on {names}")


def file_content(number):
    rng = random.Random(number)
    return rng.randbytes(rng.randrange(1, 60_000))


class Workload(threading.Thread):
    """Creates, syncs and renames files until it is stopped or gets an error. `synced` files are durable."""

    def __init__(self, directory):
        super().__init__(daemon=True)
        self.directory, self.synced, self.error, self.running = directory, 0, None, True
        self.start()

    def run(self):
        try:
            while self.running:
                with open(self.directory / "new", "wb", buffering=0) as file:
                    file.write(file_content(self.synced))
                    os.fsync(file.fileno())
                    os.rename(file.name, self.directory / str(self.synced))
                    os.fsync(file.fileno())
                self.synced += 1
                # Only the newest files are kept, so the volume never fills.
                (self.directory / str(self.synced - 200)).unlink(missing_ok=True)
        except OSError as error:
            self.error = error

    def advance(self, files):
        target = self.synced + files
        wait_for(lambda: self.error or self.synced >= target, 180)
        assert self.error is None

    def finish(self):
        self.running = False
        self.join()

    def verify(self, directory):
        for number in range(max(self.synced - 190, 0), self.synced):
            assert (directory / str(number)).read_bytes() == file_content(number), number


@pytest.mark.parametrize("client", ["reconnects", pytest.param("crashes", marks=pytest.mark.full)])
def test_ext4_passes_fsck_after_its_node_is_killed_mid_write(nodes, tmp_path, client):
    """A client that reconnects sees no error. One that does not loses nothing that it had synced."""
    mountpoint = tmp_path / "mnt"
    with balancer(nodes) as port, device(tmp_path / "a", port, "disk", 180 if client == "reconnects" else 0) as image:
        run("mkfs.ext4", "-q", "-b", "4096", image)
        with ext4(image, mountpoint):
            workload = Workload(mountpoint)
            try:
                workload.advance(30)
                nodes[0].kill()
                if client == "reconnects":
                    workload.advance(30)
                    assert nodes[2].json("volume", "show", "disk")["node"] == "n1"
                else:
                    wait_for(lambda: workload.error)
            finally:
                workload.finish()
    with device(tmp_path / "b", address(nodes[2])[1], "disk", 0) as image:
        if client == "crashes":
            run("e2fsck", "-p", "-E", "journal_only", image)
        run("e2fsck", "-fn", image)
        with ext4(image, mountpoint):
            workload.verify(mountpoint)


@pytest.mark.full
def test_the_kernel_client_moves_ext4_between_nodes(nodes, tmp_path):
    ports = [address(node)[1] for node in nodes]
    with device(tmp_path / "a", ports[0], "disk", 0) as image:
        run("mkfs.ext4", "-q", "-b", "4096", image)
    script = f"""
        /bin/nbd-client 10.0.2.2 {ports[1]} /dev/nbd0 -name disk
        mount -t ext4 /dev/nbd0 /mnt
        head -c 4000000 /dev/urandom >/mnt/kept
        head -c 16000000 /dev/urandom >/mnt/trimmed
        sha256sum /mnt/kept >/sum
        sync; rm /mnt/trimmed; sync; fstrim /mnt
        umount /mnt; /bin/nbd-client -d /dev/nbd0
        /bin/nbd-client 10.0.2.2 {ports[2]} /dev/nbd1 -name disk
        mount -t ext4 /dev/nbd1 /mnt
        sha256sum -c /sum
        umount /mnt; /bin/nbd-client -d /dev/nbd1
    """
    run_guest(tmp_path, script, ["nbd"], ["nbd-client"])
    with device(tmp_path / "b", ports[0], "disk", 0) as image:
        run("e2fsck", "-fn", image)
    assert 4_000_000 < nodes[0].json("volume", "show", "disk")["allocated_bytes"] < 8 * MIB


@pytest.mark.full
def test_no_write_is_lost_while_nodes_restart_during_checkpoints_and_gc(cluster, nodes, tmp_path):
    model, stop = bytearray(32 * MIB), threading.Event()

    def write(image):
        rng = random.Random(1)
        with open(image, "r+b", buffering=0) as file:
            while not stop.is_set():
                data = rng.randbytes(rng.choice([512, 4096, 300_000]))
                offset = rng.randrange(len(model) - len(data))
                assert os.pread(file.fileno(), len(data), offset) == model[offset : offset + len(data)]
                assert os.pwrite(file.fileno(), data, offset) == len(data)
                model[offset : offset + len(data)] = data

    with balancer(nodes) as port, device(tmp_path / "a", port, "disk", 180) as image, ThreadPoolExecutor() as pool:
        writer = pool.submit(write, image)
        try:
            for step, victim in enumerate([0, 2, 1, 0]):
                wait_replicas(nodes[victim], "n0", "n1", "n2")
                nodes[victim].run("volume", "snapshot", "create", f"disk@{step}")
                for node in nodes:
                    node.run("gc", "--grace", "0s")
                nodes[victim].kill()
                wait_replicas(nodes[victim - 1], *(f"n{other}" for other in range(3) if other != victim))
                nodes[victim].start(*NBD)
                cluster.settle(writing=True)
        finally:
            stop.set()
        writer.result()
    assert content(nodes[1], "disk") == model


def test_a_paused_writer_is_fenced_and_serves_nothing_stale(nodes):
    with connect(nodes[1], "disk") as stale:
        stale.write(0, b"old")
        with pytest.raises(OSError, match="policy"):
            connect(nodes[2], "disk")
        nodes[2].run("volume", "snapshot", "create", "disk@remote")
        stale.write(3, b"journal")
        nodes[1].pause()
        with connect(nodes[2], "disk") as new:
            assert new.read(0, 10) == b"oldjournal"
            new.write(0, b"new")
            nodes[1].go_on()
            with pytest.raises(OSError):
                stale.read(0, 3)
            new.write(3, b"er")
    assert content(nodes[0], "disk")[:10] == b"newerurnal"
    assert content(nodes[0], "disk@remote")[:10] == b"old" + bytes(7)


def test_the_journal_follows_joins_failures_and_drains(cluster):
    first, data = grow(cluster, 1)[0], os.urandom(4 * MIB)
    first.run("volume", "create", "disk", "--size", "4M")
    with connect(first, "disk") as client:
        client.write(0, data[:MIB])
        third = grow(cluster, 3)[2]
        wait_replicas(first, "n0", "n1", "n2")
        third.kill()
        client.write(MIB, data[MIB : 2 * MIB])
        wait_replicas(first, "n0", "n1")
        client.write(2 * MIB, data[2 * MIB : 3 * MIB])
        third.start(*NBD)
        wait_replicas(first, "n0", "n1", "n2")
        first.run("node", "drain", "n0", limit=180)
        wait_replicas(first, "n1", "n2")
        client.write(3 * MIB, data[3 * MIB :])
        first.kill()
    first.start(*NBD)
    wait_replicas(first)
    assert content(third, "disk") == data


@pytest.mark.full
def test_the_leader_recovers_the_volume_of_a_lost_node_and_all_nodes_may_crash(cluster, nodes):
    with connect(nodes[0], "disk") as client:
        client.write(0, b"first")
        for node in nodes:
            node.kill()
    for node in nodes[1:]:
        node.start(*NBD, wait=False)
    for node in nodes[1:]:
        node.wait_ready()
    wait_replicas(nodes[1])
    assert content(nodes[1], "disk")[:5] == b"first"


def test_a_lost_journal_is_reported_and_needs_force(cluster, tmp_path):
    node = grow(cluster, 1)[0]
    node.run("volume", "create", "disk", "--size", "1M")
    with connect(node, "disk") as client:
        client.write(0, b"checkpoint")
        node.run("volume", "snapshot", "create", "disk@one")
        client.write(0, b"journal")
        node.kill()
    shutil.rmtree(f"{node.data}/journal")
    node.start(*NBD)
    wait_check(node, "volumes", "cannot recover volume disk")
    with pytest.raises(OSError):
        connect(node, "disk")
    assert "--force" in refused(node, "volume", "detach", "disk")
    assert "recent writes of volume disk" in refused(node, "backup", "create", tmp_path)
    copy = empty_node(cluster)
    copy.run("backup", "restore", tmp_path, "--allow-incomplete")
    assert content(copy.start(*NBD), "disk")[:10] == b"checkpoint"
    node.run("volume", "detach", "disk", "--force")
    assert content(node, "disk")[:10] == b"checkpoint"
    node.run("backup", "create", tmp_path)


@pytest.mark.full
def test_a_volume_in_ceph_is_an_rbd_image_with_one_writer(nodes, tmp_path):
    with Ceph(tmp_path / "ceph") as ceph:
        caps = ["mon", "allow r, profile rbd", "osd", "allow rw pool=disks, profile rbd pool=disks"]
        (tmp_path / "keyring").write_bytes(ceph.run("ceph", "auth", "get-or-create", "client.stead", *caps))
        location = ["--conf", ceph.conf, "--pool", ceph.pool("disks"), "--user", "stead", "--keyring", tmp_path / "keyring"]
        nodes[0].run("store", "add", "main", "ceph", *location)
        image = nodes[0].json("volume", "create", "vm", "--size", "8M", "--store", "main")["rbd_image"]
        model = bytearray(os.urandom(8 * MIB))
        with connect(nodes[1], "vm") as stale:
            stale.write(0, bytes(model))
            stale.call("trim", 5 * MIB, 100, 0)
            model[100 : 5 * MIB + 100] = bytes(5 * MIB)
            assert stale.read() == model
            with pytest.raises(OSError, match="policy"):
                connect(nodes[2], "vm")
            nodes[0].run("volume", "resize", "vm", "--size", "12M")
            nodes[1].pause()
            with connect(nodes[2], "vm") as new:
                assert new.read() == model + bytes(4 * MIB)
                new.write(8 * MIB, b"new")
                nodes[1].go_on()
                with pytest.raises(OSError):
                    stale.write(8 * MIB, b"old")
        assert len(ceph.run("ceph", "osd", "blocklist", "ls").splitlines()) == 1
        fio = ["fio", "--name=test", "--ioengine=nbd", f"--uri={uri(nodes[0], 'vm')}", "--verify=crc32c"]
        run(*fio, "--verify_state_save=0", "--rw=randwrite", "--iodepth=16", "--offset=10m", "--size=2m")
        assert ceph.run("rbd", "export", f"disks/{image}", "-")[: 8 * MIB + 3] == model + b"new"
        assert image in refused(nodes[0], "volume", "snapshot", "create", "vm@one")
        assert image in refused(nodes[0], "volume", "export", "vm", tmp_path / "vm.raw")
        nodes[0].run("volume", "delete", "vm")
        assert ceph.run("rbd", "ls", "disks").decode().split() == [image]
        nodes[0].run("trash", "purge", "volume/vm")
        assert ceph.run("rbd", "ls", "disks") == b""

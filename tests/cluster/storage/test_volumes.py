"""Volumes and snapshots on one node, with libnbd, qemu-img and fio."""

import errno
import json
import os
import random
import socket
import struct
import urllib.request
from pathlib import Path

import pytest
from nbd import FUA, MIB, Client, address, connect, content, fill, run, uri
from nodes import BINARY, wait_for
from storage import check, local_bytes, refused
from test_backup import restored
from test_full import fill as fill_disk
from test_full import on_disks

NBD = ("--enable", "nbd")


@pytest.fixture
def node(cluster, monkeypatch):
    """A node with the 4 MiB volume `disk`."""
    monkeypatch.setenv("STEAD_TEST_TIMER_DIVISOR", "4")
    node = cluster.found(*NBD)
    node.run("volume", "create", "disk", "--size", "4M")
    return node


def show(node, name="disk"):
    return node.json("volume", "show", name)


def detached(node, name="disk"):
    wait_for(lambda: show(node, name)["node"] is None)
    return show(node, name)


def snapshot(node, *words):
    return node.json("volume", "snapshot", *words)


def error(request, *arguments):
    with pytest.raises(OSError) as raised:
        request(*arguments)
    return raised.value.errno


@pytest.mark.essential
@pytest.mark.parametrize("write_back", ["false", "true"])
def test_random_requests_match_a_model_across_kills_and_gc(node, write_back):
    node.run("volume", "set", "disk", "--write-back", write_back)
    rng, model, snapshots = random.Random(write_back), bytearray(4 * MIB), {}
    for name in "abc":
        with connect(node, "disk") as client:
            for step in range(60):
                offset = rng.randrange(len(model))
                length = min(rng.choice([1, 512, 4096, 70_001, MIB + 1]), len(model) - offset)
                match rng.choice(["write", "write", "read", "trim", "zero"]):
                    case "write":
                        model[offset : offset + length] = data = rng.randbytes(length)
                        client.write(offset, data)
                    case "read":
                        assert client.read(offset, length) == model[offset : offset + length]
                    case command:
                        model[offset : offset + length] = bytes(length)
                        client.call(command, length, offset, 0)
                if step == 30:
                    snapshot(node, "create", f"disk@{name}")
                    snapshots[name] = bytes(model)
                    node.run("gc", "--grace", "0s")
            if name == "a":
                client.call("flush", 0)
            else:
                model[:3] = b"fua"
                client.write(0, b"fua", FUA if write_back == "true" else 0)
            node.kill()
        node.start(*NBD)
        assert content(node, "disk") == model
    assert all(content(node, f"disk@{name}") == data for name, data in snapshots.items())
    wait_for(lambda: not list(Path(node.data).glob("journal/volumes/*/*.v1")), otherwise="journals remain")


def test_written_zeros_replace_data_and_take_no_journal_space(node):
    almost_zero = bytes(5000) + b"x"
    with connect(node, "disk") as client:
        client.write(0, b"old" * 4096)
        client.write(3, bytes(3 * MIB))
        client.write(MIB, almost_zero)
        assert 0 < sum(path.stat().st_size for path in Path(node.data).glob("journal/volumes/*/*.v1")) < MIB
        node.kill()
    node.start(*NBD)
    assert content(node, "disk") == b"old".ljust(MIB, b"\0") + almost_zero.ljust(3 * MIB, b"\0")


def test_fio_verifies_more_than_the_backlog_limit_and_writes_add_few_events(node):
    node.run("volume", "create", "big", "--size", "1T")
    fio = ["fio", "--name=test", "--ioengine=nbd", f"--uri={uri(node, 'big')}", "--verify=crc32c", "--iodepth=16"]
    fio += ["--verify_state_save=0", "--rw=randwrite", "--bsrange=4k-128k", "--offset=1000g", "--size=80m"]
    before = sum(position for _, position, _ in node.head())
    run(*fio)
    assert 70 * MIB < detached(node, "big")["allocated_bytes"] <= 80 * MIB
    assert sum(position for _, position, _ in node.head()) - before < 20
    run(*fio, "--verify_only")
    with urllib.request.urlopen(f"{node.ready['endpoints']['api']}/metrics") as response:
        (line,) = [line for line in response if line.startswith(b"stead_volumes_written_bytes_total")]
    assert int(line.split()[1]) > 70 * MIB

    run("qemu-io", "-f", "raw", "-d", "unmap", "-c", "discard 1000G 1G", uri(node, "big"))
    assert detached(node, "big")["allocated_bytes"] == 0
    wait_for(lambda: node.run("gc", "--grace", "0s") and local_bytes(node) < MIB, otherwise="GC freed too little")


def test_import_export_and_resize(node, tmp_path):
    image, copy = tmp_path / "disk.raw", tmp_path / "copy.raw"
    data = os.urandom(MIB + 512) + bytes(16 * MIB) + os.urandom(MIB)
    image.write_bytes(data)
    assert node.json("volume", "import", "vm", image)["allocated_bytes"] < 3 * MIB
    run("qemu-img", "compare", "-f", "raw", "-F", "raw", image, uri(node, "vm"))
    node.run("volume", "export", "vm", copy)
    assert copy.read_bytes() == data and copy.stat().st_blocks * 512 < 4 * MIB
    assert "already exists" in refused(node, "volume", "export", "vm", copy)
    assert "already exists" in refused(node, "volume", "import", "vm", image)

    qcow2 = tmp_path / "disk.qcow2"
    run("qemu-img", "convert", "-O", "qcow2", image, qcow2)
    assert "qemu-img convert" in refused(node, "volume", "import", "other", qcow2)
    node.run("volume", "resize", "disk", "--size", str(len(data)))
    run("qemu-img", "convert", "-n", "-O", "raw", qcow2, uri(node, "disk"))
    run("qemu-img", "compare", "-F", "raw", qcow2, uri(node, "disk"))

    assert "--shrink" in refused(node, "volume", "resize", "vm", "--size", "1536")
    node.run("volume", "resize", "vm", "--size", "1536", "--shrink")
    with connect(node, "vm") as client:
        node.run("volume", "resize", "vm", "--size", "2M")
        client.write(0, b"grown")
    assert content(node, "vm") == b"grown" + data[5:1536] + bytes(2 * MIB - 1536)


def test_the_api_serves_only_the_administrator_and_an_incomplete_import_creates_nothing(node, tmp_path):
    def remote(key, *words):
        options = ["--access-key", key["access_key"], "--secret-key", key["secret_key"]]
        return run(BINARY, "--server", node.ready["endpoints"]["api"], *options, "volume", *words, check=False)

    data = os.urandom(9 * MIB + 1)
    (tmp_path / "in").write_bytes(data)
    assert "STEAD-0200" in remote(node.json("key", "create", "user"), "export", "disk", tmp_path / "out").stderr
    assert remote(node.ready, "import", "vm", tmp_path / "in").returncode == 0
    assert remote(node.ready, "export", "vm", tmp_path / "out").returncode == 0
    assert (tmp_path / "out").read_bytes() == data + bytes(511)

    put = ["curl", "-sS", "--unix-socket", f"{node.data}/stead.sock", "--upload-file", tmp_path / "in"]
    for length in (len(data) - 1, len(data) + 1):
        assert "announced" in run(*put, f"http://localhost/api/v1/volumes/new/data?length={length}").stdout
    assert [volume["name"] for volume in node.json("volume", "list")] == ["disk", "vm"]


def test_bad_commands_change_nothing(node):
    before = node.json("volume", "list")
    for words, message in [
        ("create disk --size 1G", "already exists"),
        ("create a@b --size 1G", "invalid name"),
        (f"create {'n' * 64} --size 1G", "invalid name"),
        ("create new --size 0", "multiple of 512"),
        ("create new --size 1000", "multiple of 512"),
        ("create new --size 17T", "16 TiB"),
        ("create new --size big", "expected a size"),
        ("create new --size 1G --store none", "no Ceph store"),
        ("import new /no/such/image", "cannot read"),
        ("import new /dev/null", "invalid size 0"),
        ("delete none", "STEAD-0760"),
        ("token disk --key NONE", "does not exist"),
        ("snapshot create disk", "VOLUME@SNAPSHOT"),
        ("snapshot create disk@a:b", "invalid name"),
        ("snapshot restore disk@none", "STEAD-0760"),
        ("snapshot schedule disk --every 1h --keep 0", "keeps 1 to"),
    ]:
        assert message in refused(node, "volume", *words.split()), words
    assert node.json("volume", "list") == before


def test_bad_requests_get_protocol_errors_and_a_second_writer_is_refused(node):
    assert error(connect, node, "none") == errno.ENOENT
    with connect(node, "disk") as client:
        client.write(4 * MIB - 2, b"ok")
        assert error(client.write, 4 * MIB - 2, b"bad") == errno.ENOSPC
        assert error(client.call, "zero", 3, 4 * MIB - 2, 0) == errno.ENOSPC
        assert error(client.call, "trim", 3, 4 * MIB - 2, 0) == errno.EINVAL
        assert error(client.read, 2**64 - 1, 2) == errno.EINVAL
        assert error(client.write, 0, bytes(33 * MIB)) == errno.EINVAL
        assert error(client.write, 0, b"flag", 1 << 9) == errno.EINVAL
        assert error(client.call, "cache", 1, 0, 0) == errno.EINVAL
        with pytest.raises(OSError, match="policy"):
            connect(node, "disk")
        assert "STEAD-0761" in refused(node, "volume", "delete", "disk")
        listed = json.loads(run("nbdinfo", "--list", "--json", uri(node, "")).stdout)["exports"]
        assert [(one["export-name"], one["can_fua"], one["can_trim"]) for one in listed] == [("disk", True, True)]
        assert client.read() == bytes(4 * MIB - 2) + b"ok"
        assert check(node, "volumes") == "ok: 1 volume attached"
        node.run("volume", "detach", "disk")
        error(client.read, 0, 1)

    # The old way to choose an export, followed by a write whose data never arrives completely.
    with socket.create_connection(address(node), 60) as raw, raw.makefile("rb") as replies:
        assert replies.read(18) == b"NBDMAGICIHAVEOPT\0\3"
        raw.sendall(struct.pack(">I8sII4s", 1, b"IHAVEOPT", 1, 4, b"disk"))
        assert replies.read(134)[:8] == struct.pack(">Q", 4 * MIB)
        raw.sendall(struct.pack(">IHHQQI", 0x25609513, 0, 1, 0, 0, 8) + b"half")
    detached(node)
    assert content(node, "disk") == bytes(4 * MIB - 2) + b"ok"


def test_snapshots_diff_clone_restore_and_schedule(node, tmp_path):
    first = os.urandom(4 * MIB)
    with connect(node, "disk") as client:
        client.write(0, first)
        snapshot(node, "create", "disk@one")
        client.write(4096, first[4096:8192])
        client.write(MIB + 1, bytes(4096))
        second, changed = client.read(), [{"offset": MIB, "length": 8192}]
        assert snapshot(node, "diff", "disk@one") == changed
        snapshot(node, "create", "disk@two")
        assert "STEAD-0761" in refused(node, "volume", "snapshot", "restore", "disk@one")
        with connect(node, "disk@one") as old, connect(node, "disk@one") as again:
            assert old.read() == again.read() == first and old.call("is_read_only")
            assert error(old.write, 0, b"x") == errno.EPERM
    assert snapshot(node, "diff", "disk@one", "--to", "two") == changed
    assert "already exists" in refused(node, "volume", "snapshot", "create", "disk@one")
    snapshot(node, "clone", "disk@two", "copy")
    snapshot(node, "restore", "disk@one")
    fill(node, "copy", b"copy")
    node.run("volume", "export", "disk@two", tmp_path / "two")
    assert (tmp_path / "two").read_bytes() == second and content(node, "disk") == first

    snapshot(node, "delete", "disk@two")
    snapshot(node, "schedule", "disk", "--every", "1s", "--keep", "2")
    seen = set()
    wait_for(lambda: seen.update(one["name"] for one in snapshot(node, "list", "disk")) or len(seen) > 4)
    snapshot(node, "schedule", "disk", "--off")
    assert [one["scheduled"] for one in snapshot(node, "list", "disk")] == [False, False, True, True]

    assert "--snapshots" in refused(node, "volume", "delete", "disk")
    node.run("volume", "delete", "disk", "--snapshots")
    node.run("trash", "purge", "volume/disk")
    node.run("gc", "--grace", "0s")
    assert content(node, "copy") == b"copy" + second[4:]
    node.run("volume", "create", "disk", "--size", "1M")
    assert snapshot(node, "list", "disk") == [] and content(node, "disk") == bytes(MIB)


@pytest.mark.essential
def test_a_backup_has_snapshots_and_the_writes_of_attached_volumes(cluster, node, tmp_path):
    old, new = os.urandom(4 * MIB), os.urandom(4 * MIB)
    with connect(node, "disk") as client:
        client.write(0, old)
        snapshot(node, "create", "disk@old")
        client.write(0, new)
        node.run("backup", "create", tmp_path / "backup")
    copy = restored(cluster, tmp_path / "backup")
    copy.stop()
    copy.start(*NBD)
    assert content(copy, "disk") == new and content(copy, "disk@old") == old


def test_remote_clients_need_a_token_and_tls_if_it_is_on(hosts, tmp_path):
    node = hosts.found(*NBD)
    for name in ("disk", "other"):
        node.run("volume", "create", name, "--size", "1M")
    snapshot(node, "create", "disk@empty")
    writer = node.json("key", "create", "vm")["access_key"]
    reader = node.json("key", "create", "audit", "--read-only")["access_key"]

    def token(export, key):
        return node.json("volume", "token", export, "--key", key)["export"]

    name = token("disk", writer)
    swapped = [name.replace("disk", volume, 1) for volume in ("other", "none")] + [name.replace(writer, reader)]
    for export in ["disk", "disk@empty", f"{name}0", token("disk", reader), *swapped]:
        with pytest.raises(OSError, match="policy"):
            connect(node, export)
    assert "disk" not in run("nbdinfo", "--list", uri(node, ""), check=False).stdout
    assert content(node, token("disk@empty", reader)) == bytes(MIB)
    fill(node, name, b"remote")

    node.stop()
    node.start(*NBD, "--tls", "auto")
    (tmp_path / "ca-cert.pem").write_text(node.run("tls", "ca").stdout)
    with pytest.raises(OSError, match="TLS"):
        connect(node, name)
    with Client(f"{uri(node, name).replace('nbd:', 'nbds:')}?tls-certificates={tmp_path}") as client:
        assert client.read(0, 6) == b"remote"
        node.run("key", "revoke", writer)
        assert error(client.write, 0, b"late") == error(client.read, 0, 1) == errno.EPERM
    assert name.split(":")[2] not in Path(f"{node.data}.log").read_text()


def test_loopback_can_require_a_token_too(cluster):
    cluster.settings = "[nbd]\ntrust_loopback = false\n"
    node = cluster.found(*NBD)
    node.run("volume", "create", "disk", "--size", "1M")
    with pytest.raises(OSError, match="policy"):
        connect(node, "disk")
    assert content(node, node.json("volume", "token", "disk", "--key", node.ready["access_key"])["export"]) == bytes(MIB)


@pytest.fixture
def small_disk(cluster):
    cluster.add = lambda: cluster.found(*NBD)
    yield from on_disks(cluster, 1)


@pytest.mark.essential
def test_a_full_disk_fails_writes_with_enospc_and_loses_nothing(small_disk):
    [node], data = small_disk.nodes, os.urandom(MIB)
    node.run("volume", "create", "disk", "--size", "1G")
    with connect(node, "disk") as client:
        client.write(0, data)
        filler = fill_disk(node)
        assert error(client.write, 0, b"lost") == errno.ENOSPC
        assert client.read(0, MIB) == data
        filler.unlink()
        client.write(MIB, b"more")
        node.kill()
    with connect(node.start(*NBD), "disk") as client:
        assert client.read(0, MIB + 4) == data + b"more"

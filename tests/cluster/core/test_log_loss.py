"""A lost write-ahead log or a truncated log is reported, and the suggested recovery works."""

import json
import os
import shutil
from pathlib import Path

import pytest
from nodes import wait_for
from test_disks import paths  # noqa: F401

OBJECTS = {"small": b"inline", "large": bytes(range(251)) * 5000, "newest": b"last write"}


def write(node):
    s3 = node.s3()
    s3.create_bucket(Bucket="box")
    for key, body in OBJECTS.items():
        s3.put_object(Bucket="box", Key=key, Body=body)


def read(node):
    s3 = node.s3()
    keys = [entry["Key"] for entry in s3.list_objects_v2(Bucket="box")["Contents"]]
    return {key: s3.get_object(Bucket="box", Key=key)["Body"].read() for key in keys}


def wal_files(node):
    return sorted(Path(node.data, "raft").glob("*.wal"))


def delete(node):
    for path in wal_files(node):
        path.unlink()


def empty(node):
    for path in wal_files(node):
        os.truncate(path, 0)


def truncate(node):
    [path] = [path for path in wal_files(node) if b"newest" in path.read_bytes()]
    os.truncate(path, path.read_bytes().index(b"newest"))


def corrupt(node):
    for path in wal_files(node):
        path.write_bytes(path.read_bytes().replace(b"inline", b"??????"))


def delete_directories(node):
    for name in ("raft", "state"):
        shutil.rmtree(Path(node.data, name))


def wal_check(node):
    report = json.loads(node.run("doctor", "--json", check=False).stdout.splitlines()[0])
    [check] = [check for check in report["checks"] if check["name"] == "wal"]
    return check


def contents(node):
    return {path: path.read_bytes() for path in Path(node.data).glob("*/**/*") if path.is_file()}


def refusal(node):
    result = node.run("up", "--listen", "127.0.0.1:0", check=False)
    assert result.returncode != 0
    return result.stderr


def last_resort_copy(cluster, node):
    copy = cluster.new()
    cluster.nodes.append(copy)
    for name in ("log", "blocks"):
        shutil.copytree(Path(node.data, name), Path(copy.data, name))
    for name in ("secret.key", "root.json"):
        shutil.copy(Path(node.data, name), copy.data)
    return copy


@pytest.mark.parametrize("checkpoint", [False, True])
@pytest.mark.parametrize("damage", [delete, empty, truncate, corrupt, delete_directories])
def test_startup_keeps_lines_that_the_wal_cannot_replay(cluster, damage, checkpoint):
    node = cluster.found()
    if checkpoint:
        node.stop()
        node.start()
    write(node)
    node.kill()
    assert wal_check(node)["verdict"] == "ok"
    damage(node)
    before = contents(node)
    for _ in range(2):
        error = refusal(node)
        assert ("STEAD-0080" if damage is corrupt else "STEAD-0032") in error
        assert "last-resort start" in error
    assert wal_check(node)["verdict"] == "fail"
    assert contents(node) == before
    assert read(last_resort_copy(cluster, node).start()) == OBJECTS


def test_last_resort_start_with_an_external_disk(cluster, paths):  # noqa: F811
    disk = paths[0]
    cluster.settings = f'[storage]\nblocks = ["{disk}"]\n'
    node = cluster.found()
    write(node)
    node.kill()
    delete(node)
    copy = last_resort_copy(cluster, node)
    assert "disk claim" in refusal(copy)
    os.rename(node.data, f"{node.data}.damaged")
    copy.run("disk", "claim", "--force")
    assert read(copy.start()) == OBJECTS


@pytest.mark.parametrize("damage", [delete, empty])
def test_wal_loss_at_run_time_is_critical_until_a_clean_restart(cluster, damage):
    node = cluster.found()
    assert wal_check(node)["verdict"] == "ok"
    damage(node)
    write(node)
    assert "SIGTERM" in wal_check(node)["next"]
    assert node.status()["health"] == "critical"
    assert node.stop() == 0
    node.start()
    assert wal_check(node)["verdict"] == "ok"
    node.s3().put_object(Bucket="box", Key="later", Body=b"x")
    node.kill()
    assert read(node.start()) == {**OBJECTS, "later": b"x"}


def test_a_member_without_its_wal_is_refused_and_can_be_replaced(three):
    member = three.nodes[2]
    name = member.status()["node"]
    member.stop()
    write(member.start())
    three.settle()
    delete(member)
    member.kill()
    error = refusal(member)
    assert "STEAD-0032" in error and "--instead-of" in error
    three.settle()
    wait_for(lambda: sum(node["state"] == "up" for node in three.nodes[0].status()["nodes"]) == 2)
    assert read(three.add(approval=("--instead-of", name))) == OBJECTS


def test_a_member_starts_with_lines_from_an_interrupted_snapshot(three):
    source, _, member = three.nodes
    member.stop()
    write(source)
    # Simulates the interruption: the peer's lines arrived, but no checkpoint or WAL entry covers them.
    shutil.copytree(Path(source.data, "log/main"), Path(member.data, "log/main"), dirs_exist_ok=True)
    assert read(member.start()) == OBJECTS
    assert "leader must resend" in Path(f"{member.data}.log").read_text()


def test_last_resort_start_sets_a_torn_line_aside(cluster):
    node = cluster.found()
    write(node)
    node.stop()
    [segment] = Path(node.data, "log/main").glob("*.jsonl")
    os.truncate(segment, segment.stat().st_size - 300)
    assert "last-resort start" in refusal(node)
    export = cluster.directory / "export"
    node.run("cp", "-r", "box/", str(export))
    assert {path.name: path.read_bytes() for path in export.iterdir()} == OBJECTS

    copy = last_resort_copy(cluster, node).start()
    assert "incomplete last line" in copy.log()
    [saved] = Path(copy.data, "log/main").glob("*.torn")
    assert saved.read_bytes() == segment.read_bytes().rsplit(b"\n", 1)[1]
    assert read(copy) == {key: OBJECTS[key] for key in ("small", "large")}
    copy.s3().put_object(Bucket="box", Key="newest", Body=OBJECTS["newest"])
    copy.kill()
    assert read(copy.start()) == OBJECTS
    assert copy.json("log", "verify")["ok"]

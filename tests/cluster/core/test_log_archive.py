"""State checkpoints, and logs whose first segments were archived or dropped."""

import json
import os
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from accounts import call, ok, person
from nodes import wait_for
from servers import free_port
from shares import Nfs, export
from storage import (
    check,
    files,
    flip,
    load,
    mixed,
    put,
    refused,
    settle,
    verify,
    wait_check,
)
from test_backup import restored
from test_streams import append, webhook
from test_tenants import tenant
from test_tenants import verify as verify_tenant

EVERYTHING = ("--older-than", "0s")
ERASED = "name-to-erase"


@pytest.fixture
def node(cluster):
    node = cluster.found()
    node.s3().create_bucket(Bucket="box")
    return node


def write_and_forget(node):
    """Returns some objects. An erased file and the first content of `note` leave only their lines."""
    put(node, {ERASED: b"private", "note": b"first"})
    node.run("rm", f"box/{ERASED}")
    objects = put(node, mixed(large=0) | {"note": b"second"})
    node.run("gc", "--free-now")
    return objects


def drop(node):
    return node.json("log", "archive", "--drop", *EVERYTHING)


def main_log(node):
    return next(log for log in node.json("log", "archive")["logs"] if log["tenant"] == "main")


def checkpoint_file(node):
    (file,) = Path(node.data).glob("log/checkpoint-*.zst")
    return file


def files_with(directory, text):
    def content(path):
        return subprocess.check_output(["zstdcat", path]) if path.suffix == ".zst" else path.read_bytes()

    return [path for path in files(directory) if text.encode() in content(path)]


def rewrite(node, count):
    """Each event takes about 2.7 kB, and compresses to half."""
    client = node.s3()
    with ThreadPoolExecutor(4) as pool:
        notes = ({"note": os.urandom(1000).hex()} for _ in range(count))
        list(pool.map(lambda note: client.put_object(Bucket="box", Key="busy", Metadata=note), notes))


@pytest.mark.essential
def test_a_drop_erases_old_names_and_keeps_the_state(cluster, node, tmp_path):
    key = tenant(node, "acme")
    objects = write_and_forget(node)
    node.run("backup", "create", tmp_path / "backup")
    before = node.head()
    assert node.json("log", "archive", "--drop", *EVERYTHING, "--dry-run")["segments"] == 2
    assert node.head() == before and files_with(node.data, ERASED)

    assert drop(node)["segments"] == 2
    start = main_log(node)["local_start"]
    assert main_log(node)["archived"] == [{"first": 1, "last": start - 1, "to": "drop"}]
    node.run("gc", "--grace", "0s")
    node.run("view", "rebuild")
    assert files_with(node.data, ERASED) == []
    assert f"main: positions {start} to" in node.run("log", "verify", "--archive", "--replay").stdout
    assert "created bucket box" in node.run("history", "box").stdout
    assert node.json("why", "box/note")["local_start"] == start
    history = node.json("history", "box/note", "--full")
    assert (len(history["facts"]), history["complete"], history["local_start"]) == (1, False, start)
    assert f"starts at position {start}" in node.run("log", "--from", "1").stderr
    assert call(node, node.ready, "GET", f"events?from={start - 1}").status == 410

    objects |= put(node, {"later": b"x"})
    node.kill()
    shutil.rmtree(Path(node.data, "state"))
    checkpoint_file(node).unlink()
    verify(node.start(), objects)
    assert node.json("view", "rebuild")["equal"]

    # The backup had the whole log, and continues without its first part.
    node.run("backup", "create", tmp_path / "backup")
    node.run("backup", "verify", tmp_path / "backup")
    node.run("backup", "restore", tmp_path / "backup", "--only", "bucket/box", "--as", "copy")
    verify(node, objects, "copy")
    for options, first in [((), start), (("--snapshot", "1"), 1)]:
        other = restored(cluster, tmp_path / "backup", *options)
        verify(other, {"note": b"second"})
        verify_tenant(other, key, "acme")
        assert main_log(other)["local_start"] == first
        other.run("scrub", "--replay")


def test_a_checkpoint_alone_keeps_the_log_and_shortens_rebuilds(node, tmp_path):
    objects = write_and_forget(node)
    node.run("db", "create", "shop")
    assert node.json("log", "checkpoint", "--state")["checkpoint"]["bytes"] == checkpoint_file(node).stat().st_size
    assert main_log(node)["local_start"] == 1 and node.json("view", "rebuild")["events"] < 3
    assert "created database shop" in node.run("history", "db/shop").stdout
    assert node.json("history", f"box/{ERASED}")["complete"]
    assert "from position 1" in node.json("scrub", "--replay")["replay"]["message"]
    node.run("backup", "create", tmp_path / "backup")
    node.run("backup", "restore", tmp_path / "backup", "--only", "bucket/box", "--as", "copy")
    verify(node, objects, "copy")


def test_scrub_replaces_a_damaged_checkpoint(node):
    write_and_forget(node)
    drop(node)
    flip(checkpoint_file(node))
    assert "fail  state checkpoint" in refused(node, "log", "verify")
    assert "state checkpoint cannot replace them" in refused(node, "view", "rebuild")
    assert node.json("scrub")["restored"] == [str(checkpoint_file(node))]
    node.run("log", "verify", "--replay")


@pytest.mark.parametrize("place", ["local", "store", "dropped"])
def test_a_checkpoint_that_is_lost_with_its_blocks_is_replaced(cluster, node, tmp_path, place):
    (nas := tmp_path / "nas").mkdir()
    node.run("store", "add", "nas", "dir", "--path", nas)
    node.run("bucket", "set", "box", "--store", "nas")
    objects = write_and_forget(node)
    if place == "local":
        node.run("log", "checkpoint", "--state")
    else:
        node.run("log", "archive", *(["--drop"] if place == "dropped" else ["--store", "nas"]), *EVERYTHING)
    settle(node)
    node.stop()
    for file in (checkpoint_file(node), *files(node.data, "blocks/*.pack")):
        file.unlink()
    # The store does not hold the block of an empty object.
    put(node.start(), {"o0": b""})
    assert "lost checkpoint" in refused(node, "backup", "create", tmp_path / "backup")
    if place == "local":
        node.run("log", "checkpoint", "--state")
    else:
        assert "--from-views" in refused(node, "log", "checkpoint", "--state")
        node.run("log", "checkpoint", "--state", "--from-views")
    assert (node.run("why", "box/note", check=False).returncode == 0) == (place != "dropped")
    node.run("log", "verify", "--archive", "--replay")
    node.run("backup", "create", tmp_path / "backup")
    verify(restored(cluster, tmp_path / "backup"), objects)


@pytest.mark.parametrize("kind", ["store", "backup"])
def test_an_archive_is_read_back_and_its_damage_is_reported(node, tmp_path, kind):
    (nas := tmp_path / "nas").mkdir()
    (signed := tmp_path / "signed").write_text(node.run("log", "checkpoint").stdout)
    objects = write_and_forget(node)
    content = node.json("history", f"box/{ERASED}")["facts"][0]["event"]["body"]["cid"]["/"]
    archive = ("log", "archive", f"--{kind}", "nas", *EVERYTHING)
    assert "nas" in refused(node, *archive)
    if kind == "store":
        node.run("store", "add", "nas", "dir", "--path", nas)
    else:
        node.run("backup", "target", "add", "nas", "dir", "--path", nas, "--every", "off")
        node.run("backup", "create", "--target", "nas")
        node.run("bucket", "create", "newer")
        assert node.json(*archive)["waiting"] > 0
        node.run("backup", "create", "--target", "nas")
    assert node.json(*archive)["segments"] > 0
    if kind == "backup":
        # The segments must outlast the snapshots that first had them.
        node.run("backup", "target", "set", "nas", "--keep", "1", "--free-now")
        node.run("gc", "--free-now")
        node.run("backup", "create", "--target", "nas")
        assert "only copy" in refused(node, "backup", "target", "remove", "nas")
        # They must also outlast the kit.
        node.run("key", "rotate")
        node.ready |= json.loads(Path(node.data, "root.json").read_text())
        node.run("backup", "replace-kit")
        (kit := tmp_path / "kit").write_text(node.run("backup", "kit", "nas").stdout)
        node.run("backup", "create", "--target", "nas")
        node.run("backup", "revoke-kit", "nas", "--kit", kit)
    settle(node)
    node.run("gc", "--free-now")
    assert [part["to"] for part in main_log(node)["archived"]] == [f"{kind}:nas"]
    assert ("archived to target nas" in node.run("backup", "create", tmp_path / "other").stderr) == (kind == "backup")

    assert "local log starts" in refused(node, "history", f"box/{ERASED}")
    history = node.json("history", f"box/{ERASED}", "--archive")
    assert [fact["event"]["kind"] for fact in history["facts"]] == ["object.put", "object.deleted"]
    assert history["complete"]
    assert "local log starts" in refused(node, "why", content)
    assert ERASED in node.run("why", content, "--archive").stdout
    report = node.run("log", "verify", "--archive", "--replay", "--against", signed).stdout
    assert "archive of main: positions 1 to" in report and "from position 1" in report
    member = person(node, "ann")
    assert call(node, member, "GET", "history/box/note?archive=1").status == 403
    node.run("scrub")

    for pack in files(nas, "**/packs/**/*"):
        pack.write_bytes(bytes(pack.stat().st_size))
    assert "fail  archive of main: cannot read positions 1 to" in refused(node, "log", "verify", "--archive")
    assert "cannot read positions" in refused(node, "history", "box/note", "--archive")
    verify(node, objects)
    if kind == "backup":
        for pack in files(nas, "**/packs/**/*"):
            pack.unlink()
        node.run("backup", "create", "--target", "nas", check=False)
        assert "lost the only copy" in node.run("doctor", check=False).stdout
    assert [part["to"] for part in drop(node)["logs"][0]["archived"]] == ["drop"]
    node.run("log", "verify", "--archive")


def test_snapshots_streams_and_subscribers_lose_nothing(cluster):
    port = free_port()
    cluster.settings = f'[[webhook]]\nname = "hook"\nurl = "http://127.0.0.1:{port}/"\nallow_private = true\n'
    node = cluster.found()
    client = node.s3()
    client.create_bucket(Bucket="box")
    rule = {"QueueArn": "arn:stead:webhook:::hook", "Events": ["s3:ObjectCreated:*"]}
    client.put_bucket_notification_configuration(Bucket="box", NotificationConfiguration={"QueueConfigurations": [rule]})
    node.run("subscription", "create", "files", "bucket/box")
    put(node, {"note": b"old"})
    node.run("snapshot", "create", "box", "before")
    append(node, "orders/1", "tea")
    for body in (b"one", b"two", b"new"):
        put(node, {"note": body})
    node.run("gc", "--free-now")
    drop(node)
    node.kill()
    shutil.rmtree(Path(node.data, "state"))
    node.start()

    position = node.json("snapshot", "list", "box")["snapshots"][0]["position"]
    assert node.output("cat", "box/note", "--at", str(position)) == b"old"
    assert "tea" in str(ok(node, node.ready, "GET", "streams/orders/1"))
    assert len(node.run("--json", "subscription", "listen", "files", "--count", "4").stdout.splitlines()) == 4
    with webhook(port) as received:
        wait_for(lambda: sum(len(message["Records"]) for message in received) == 4)


def test_a_reader_that_starts_before_the_local_log_is_told(node):
    write_and_forget(node)
    append(node, "orders/1", "tea")
    drop(node)
    node.run("bucket", "create", "newer")

    def is_told(*command):
        return "The local log starts at position" in node.run(*command).stderr

    assert is_told("stream", "read", "bucket/box")
    assert is_told("subscription", "create", "all", "bucket/box")
    assert not is_told("subscription", "create", "recent", "bucket/box", "--from-now")
    assert is_told("subscription", "replay", "recent")
    assert not is_told("stream", "read", "bucket/newer")
    assert not is_told("subscription", "create", "orders", "orders/*")


def test_file_handles_outlast_the_segment_that_created_them(cluster):
    node = export(cluster)
    nfs = Nfs(node)
    file = nfs.create(nfs.mount(), "file")
    for content in (b"old", b"new"):
        nfs.write(file, 0, content, stable=2)
    node.run("gc", "--free-now")
    drop(node)
    node.stop()
    assert Nfs(node.start()).read(file) == b"new"


def test_new_and_returning_members_start_after_the_dropped_segments(cluster):
    first, second, absent = cluster.of(3).nodes
    first.s3().create_bucket(Bucket="box")
    objects = write_and_forget(first)
    absent.stop()
    objects |= put(first, mixed("missed", large=0))
    with load([first, second], objects):
        drop(second)
    # A restart purges the write-ahead log, so the absent member needs a snapshot.
    for node in (first, second):
        node.stop()
    for node in (first, second):
        node.start(wait=False)
    for node in (first, second):
        node.wait_ready()
    absent.start()
    cluster.add()
    cluster.settle()
    start = main_log(second)["local_start"]
    assert "installing a snapshot" in absent.log()
    for node in cluster.nodes:
        wait_for(lambda node=node: min(os.listdir(Path(node.data, "log/main"))).startswith(f"{start:020}"))
        verify(node, objects)
        node.run("log", "verify", "--replay")
        assert check(node, "log archive") == ""


def test_the_settings_keep_the_log_within_its_budget(cluster):
    cluster.settings = "[storage]\nsegment_mib = 1\n"
    node = cluster.found()
    node.s3().create_bucket(Bucket="box")
    assert "store:NAME" in refused(node, "config", "set", "log.archive", "elsewhere")
    node.run("config", "set", "log.keep_mib", "2")
    node.run("config", "set", "log.archive", "backup:absent")
    wait_check(node, "log archive", "backup target absent does not exist")
    node.run("config", "set", "log.archive", "store:missing")
    rewrite(node, 1300)
    wait_check(node, "log archive", "there is no store missing")
    assert main_log(node)["local_start"] == 1
    node.run("config", "set", "log.archive", "drop")
    wait_for(lambda: (log := main_log(node))["local_start"] > 1 and log["local_bytes"] <= 2 << 20)
    wait_for(lambda: check(node, "log archive") == "")
    # The history is within its retention period, so all its lines remain.
    assert len(node.json("history", "box/busy")["facts"]) == 1300


def test_a_kill_at_any_moment_of_archiving_loses_nothing(node):
    objects = write_and_forget(node)
    for round_number in range(12):
        objects |= put(node, {f"round{round_number}": os.urandom(100)})
        with subprocess.Popen([node.binary, "--data", node.data, "log", "archive", "--drop", *EVERYTHING]) as command:
            try:
                command.wait(0.03 + 0.02 * round_number)
            except subprocess.TimeoutExpired:
                pass
            node.kill()
        if round_number % 2:
            shutil.rmtree(Path(node.data, "state"))
        verify(node.start(), objects)
        node.run("log", "verify", "--replay")
    drop(node)
    # A kill can leave an uncommitted copy of the open segment, which stays until that segment is archived.
    assert len({name.removesuffix(".cut") for name in os.listdir(Path(node.data, "log/main"))}) == 1


def test_the_dry_run_of_a_salvage_makes_no_checkpoint(node):
    result = node.run("log", "checkpoint", "--state", "--from-views", "--dry-run")
    assert "gives up the events" in result.stdout + result.stderr
    assert node.json("log", "archive")["checkpoint"] is None


def test_bad_requests_change_nothing(node):
    before = node.head()
    for words in (["--drop"], EVERYTHING, ["--drop", "--store", "nas", *EVERYTHING], ["--drop", "--keep", "much"]):
        assert node.run("log", "archive", *words, check=False).returncode == 2
    for body in ({"to": "drop"}, {"to": "store:", "keep_bytes": 0}, {"keep_bytes": 0}, {"too": "drop"}):
        assert call(node, node.ready, "POST", "log/archive", body).status == 400
    assert node.head() == before


def test_a_checkpoint_keeps_the_history_of_a_deleted_bucket(node):
    put(node, {"note": b"first"})
    node.run("rm", "box/note")
    node.s3().delete_bucket(Bucket="box")
    node.run("gc", "--free-now")
    node.run("log", "checkpoint", "--state")
    assert len(node.json("history", "box/note", "--full")["facts"]) == 2
    assert node.run("history", "never/note", check=False).returncode == 1

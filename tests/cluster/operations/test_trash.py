"""The trash, undelete, rewind, confirmations, the erasure of purged content, and `du`."""

import contextlib
import itertools
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor

import nbd
import pytest
from accounts import call, ok, person, piped
from databases import Refused, now, request, sql
from nodes import start_all, wait_for
from resources import answer, database, holding, names, trash, values
from storage import MIB, put, refused, verify
from test_health import metric
from test_wrong_clocks import DAY, set_offset


@pytest.fixture
def node(cluster):
    return cluster.found("--enable", "nbd")


def test_a_name_is_reused_and_each_entry_keeps_its_history(node):
    database(node, "shop", "first")
    before = now()
    sql(node, "shop", "update t set v = 'changed'")
    for value in ("second", "third"):
        node.run("db", "delete", "shop")
        database(node, "shop", value)
    assert "--as" in refused(node, "trash", "restore", "db/shop")
    # A change of the setting refreshes the metrics.
    node.run("config", "set", "trash.keep_days", "8")
    wait_for(lambda: metric(node, "stead_resources_trash_entries") == 2)
    oldest = node.json("trash", "list")["items"][0]["id"]
    node.run("trash", "restore", "db/shop", "--id", str(oldest), "--as", "one")
    node.run("trash", "restore", "db/shop", "--as", "two")
    assert [values(node, name) for name in ("one", "two", "shop")] == [["changed"], ["second"], ["third"]]
    assert values(node, "one", "--at", before) == ["first"]
    assert "STEAD-0880" in refused(node, "trash", "restore", "db/shop")
    assert "stead undelete" in refused(node, "trash", "restore", "box/notes.txt")


@pytest.mark.essential
def test_a_busy_database_keeps_every_acknowledged_row(three):
    writer, other, third = three.nodes
    database(writer, "shop", "first")
    acknowledged = []

    def write():
        for number in itertools.count():
            try:
                request(writer, "shop", f"insert into t values ({number})")
                acknowledged.append(number)
            except Refused as error:
                if error.sqlstate == "3D000":
                    return

    with ThreadPoolExecutor() as pool:
        writing = pool.submit(write)
        try:
            wait_for(lambda: len(acknowledged) > 20)
            other.run("db", "delete", "shop", limit=120)
            writing.result(60)
        finally:
            writer.kill()
    three.leader()
    third.run("trash", "restore", "db/shop")
    assert set(acknowledged) <= set(values(third, "shop"))


def test_a_volume_keeps_its_snapshots_and_its_journal(node):
    node.run("volume", "create", "disk", "--size", "1M")
    nbd.fill(node, "disk", b"old")
    node.run("volume", "snapshot", "create", "disk@monday")
    with contextlib.suppress(OSError), nbd.connect(node, "disk") as client:
        client.write(0, b"new", nbd.FUA)
        node.kill()
    node.start("--enable", "nbd").run("volume", "delete", "disk", "--snapshots")
    node.run("gc", "--grace", "0s")
    node.run("trash", "restore", "volume/disk", "--as", "back")
    assert [nbd.content(node, name)[:3] for name in ("back", "back@monday")] == [b"new", b"old"]


def test_entries_expire_after_seven_days_but_not_by_a_wrong_clock(node):
    database(node, "shop", "row")
    node.run("bucket", "create", "box")
    piped(node, "value", "secret", "set", "mail")
    for kind, name in [("db", "shop"), ("bucket", "box"), ("secret", "mail")]:
        node.run(kind, "delete", name)
    for days in (6, 8):
        node.stop()
        set_offset(node, days * DAY)
        node.start().run("gc")
        assert len(trash(node)) == 3
        node.run("clock", "confirm")
    wait_for(lambda: not trash(node), 120)


def test_roles_owners_and_tenants(node):
    node.run("tenant", "create", "acme")
    reader, writer = (person(node, role, "--role", role) for role in ("reader", "writer"))
    other, owner = person(node, "acme/ana", "--role", "admin"), node.json("key", "create", "owner")
    for key, name in [(node.ready, "shop"), (owner, "own"), (other, "theirs")]:
        ok(node, key, "POST", f"databases/{name}", {})
        ok(node, key, "DELETE", f"databases/{name}")
    piped(node, "value", "secret", "set", "mail")
    node.run("secret", "delete", "mail")
    for key, visible in [(reader, ["db/shop", "db/own"]), (owner, ["db/own"]), (other, ["db/theirs"])]:
        assert [one["resource"] for one in ok(node, key, "GET", "trash")["items"]] == visible
    for key, resource, status in [(reader, "db/shop", 403), (owner, "db/shop", 404), (other, "db/shop", 404), (writer, "secret/mail", 404)]:
        for action in ("restore", "purge"):
            assert call(node, key, "POST", f"trash/{action}", {"resource": resource}).status == status
    assert call(node, writer, "POST", "trash/purge", {"resource": "db/shop"}).status == 403
    assert call(node, owner, "GET", "resource-history/db/shop").status == 403
    ok(node, person(node, "operator", "--role", "operator"), "GET", "usage")
    assert trash(node, "--tenant", "acme") == ["db/theirs"]
    ok(node, other, "POST", "trash/purge", {"resource": "*"})
    for key, resource in [(owner, "db/own"), (writer, "db/shop")]:
        ok(node, key, "POST", "trash/restore", {"resource": resource})
    assert trash(node) == ["secret/mail"]


@pytest.mark.parametrize("options", [(), ("--versioned",)])
def test_undelete_restores_a_folder_and_replaces_nothing(node, options):
    node.run("bucket", "create", "box", *options)
    put(node, {key: b"old" for key in ("ann/a", "ann/deep/b", "ann/c", "anna/d")})
    node.run("rm", "-r", "--prefix", "box/ann")
    put(node, {"ann/c": b"new"})
    assert [one["key"] for one in node.json("ls", "--deleted", "box/")["deleted"]] == ["ann/", "anna/d"]
    assert node.json("undelete", "box/ann") == {"restored": 2}
    verify(node, {"ann/a": b"old", "ann/deep/b": b"old", "ann/c": b"new"})
    assert "no deleted object" in refused(node, "undelete", "box/anna/d", "--since", now())
    assert node.json("undelete", "box/anna/d") == {"restored": 1}


@pytest.mark.parametrize("options", [(), ("--versioned",)])
def test_undelete_and_copy_keep_encryption_and_fit_the_quota(node, options):
    node.run("bucket", "create", "box", *options)
    node.run("bucket", "create", "other")
    node.run("quota", "set", "box", "--size", "1KiB")
    (s3 := node.s3()).put_object(Bucket="box", Key="key", Body="PRIVATE" * 100, ServerSideEncryption="AES256")
    for _ in range(2):
        s3.delete_object(Bucket="box", Key="key")
    node.run("undelete", "box/key")
    ok(node, node.ready, "POST", "copy", {"source_bucket": "box", "source_key": "key", "bucket": "other", "key": "key"})
    assert {s3.head_object(Bucket=bucket, Key="key")["ServerSideEncryption"] for bucket in ("box", "other")} == {"AES256"}
    assert not holding(node, b"PRIVATE" * 2)


def test_a_database_is_rewound_through_another_node_and_back(three):
    first, second, third = three.nodes
    database(first, "shop", "before")
    moment = now()
    sql(first, "shop", "update t set v = 'after'")
    assert "history" in refused(second, "db", "rewind", "shop", "--at", "1d")
    undo = second.json("db", "rewind", "shop", "--at", moment)["undo_at"]
    sql(first, "shop", "insert into t values ('more')")
    assert values(third, "shop") == ["before", "more"]
    third.run("db", "rewind", "shop", "--at", undo)
    assert values(first, "shop") == ["after"]


def test_a_terminal_is_asked_before_data_is_destroyed(node):
    node.run("bucket", "create", "box")
    objects = put(node, {"ann/a": b"a", "anna/b": b"b"})
    database(node, "shop", "row")
    node.run("db", "create", "kept")
    piped(node, "value", "secret", "set", "mail")
    node.run("user", "create", "ben")
    node.run("tenant", "create", "acme")
    assert "stead trash restore db/shop" in answer(node, "", "db", "delete", "shop")[1]
    for command, named in [
        ("rm -r --prefix box/ann", "anna/"),
        ("trash purge", "db/shop"),
        ("gc --free-now", "db/shop"),
        ("config set trash.keep_days 0", "trash"),
        ("secret set mail", "current value"),
        ("user delete ben", "ben"),
        ("tenant delete acme", "acme"),
    ]:
        code, shown = answer(node, "", *command.split())
        assert code and named in shown and "[y/N]" in shown, shown
    verify(node, objects)
    assert trash(node) == ["db/shop"] and {"user/ben", "tenant/acme"} <= names(node)
    for reply, command in [("n", "rm -r box/ann/"), ("n", "db set kept --history 7d"), ("y", "trash purge"), ("n", "user delete ben --yes")]:
        assert answer(node, reply, *command.split())[0] == 0
    assert not trash(node) and "user/ben" not in names(node)


@pytest.mark.parametrize("size", [1, 3])
def test_purged_content_leaves_every_disk(cluster, size):
    cluster.settings = '[modules]\nenable = ["nbd"]\n'
    node = cluster.of(size).nodes[0]
    for name in ("box", "kept"):
        node.run("bucket", "create", name)
        node.run("volume", "create", name, "--size", "1M")
        content = "PRIVATE" if name == "box" else "PUBLIC"
        put(node, {"small": content, "large": content * 50_000}, name)
        nbd.fill(node, name, content.encode())
        database(node, name, content)
    for command in ("rm -r box/", "bucket delete box", "db delete box", "volume delete box", "trash purge"):
        node.run(*command.split())
    for member in cluster.nodes:
        member.run("gc", "--grace", "0s")
    assert not [path for member in cluster.nodes for path in holding(member, b"PRIVATE")]

    sql(node, "kept", f"insert into t values ('PRIVATE'), ('{'PRIVATE' * 5000}')")
    sql(node, "kept", "delete from t where v != 'PUBLIC'")
    cluster.nodes[-1].run("gc", "--free-now")
    for member in cluster.nodes:
        member.kill()
    assert not [path for member in cluster.nodes for path in holding(member, b"PRIVATE")]
    start_all(cluster.nodes)
    verify(node, {"small": b"PUBLIC"}, "kept")
    assert values(node, "kept") == ["PUBLIC"] and sql(node, "kept", "pragma integrity_check") == [["ok"]]


def test_du_explains_the_disk(node, tmp_path):
    node.run("bucket", "create", "box")
    put(node, {"snapshot": os.urandom(4 * MIB)})
    node.run("snapshot", "create", "box", "monday")
    put(node, dict.fromkeys(["live", "duplicate"], os.urandom(8 * MIB)) | {"history": os.urandom(6 * MIB)})
    node.run("rm", "box/snapshot", "box/history")
    for name, size in [("disk", 3), ("deleted", 5), ("purged", 7)]:
        (tmp_path / name).write_bytes(os.urandom(size * MIB))
        node.run("volume", "import", name, tmp_path / name)
    node.run("config", "set", "gc.every_hours", "0")
    for command in ("volume delete deleted", "volume delete purged", "trash purge volume/purged"):
        node.run(*command.split())
    usage = node.json("du")
    rows = {row["resource"]: [row[f"{part}_bytes"] // MIB for part in ("live", "snapshot", "history", "trash")] for row in usage["resources"]}
    assert rows == {"bucket/box": [8, 4, 6, 0], "volume/disk": [3, 0, 0, 0], "volume/deleted": [0, 0, 0, 5]}
    assert usage["garbage_bytes"] // MIB == 7
    assert usage["total_bytes"] == pytest.approx(int(subprocess.check_output(["du", "-sB1", node.data]).split()[0]), rel=0.05)
    assert {kind: one["bytes"] // MIB for kind, one in node.json("status")["resources"].items()} == {"bucket": 16, "volume": 3, "trash": 5}

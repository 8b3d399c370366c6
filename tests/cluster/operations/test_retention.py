"""A shorter retention waits for the trash period, and names what it discards. A restore keeps what it replaces."""

import json
import time

import nbd
import pytest
from accounts import ok, piped
from databases import now, sql
from nodes import Cluster, Node, wait_for
from resources import answer, apply, database, names, trash, values
from storage import put, refused
from test_offsite import befriend, hosted
from test_schedules import BACKUP, BUCKET, VOLUME, jobs, prepare
from test_wrong_clocks import DAY, restart


def test_successive_shortenings_keep_the_data_on_every_member(three):
    node, other = three.nodes[:2]
    apply(node, "[bucket.box]\n[bucket.later]\n[db.old]\n[db.later]")
    node.s3().put_object(Bucket="box", Key="photo", Body=b"only copy")
    node.s3().delete_object(Bucket="box", Key="photo")
    node.run("db", "delete", "old")
    entries = node.json("trash", "list")["items"]
    node.run("config", "set", "trash.keep_days", "0")
    node.run("config", "set", "gc.retention_days", "0")
    node.run("db", "delete", "later")
    node.run("bucket", "delete", "later")
    other.stop()
    other.start()
    three.leader()
    for member in three.nodes:
        member.run("gc", "--grace", "0s")
    assert other.json("trash", "list")["items"] == entries
    assert "gc.retention_days falls from 30 to 0" in other.run("doctor", "--json", check=False).stdout
    other.run("undelete", "box/photo")
    assert other.run("cat", "box/photo").stdout == "only copy"
    node.run("gc", "--free-now")
    assert not trash(node)


def test_apply_names_a_shorter_history_and_reverting_loses_nothing(cluster):
    node = cluster.found()
    node.run("config", "set", "trash.keep_days", "90")
    database(node, "shop", "first")
    before = now()
    sql(node, "shop", "update t set v = 'second'")
    assert values(node, "shop", "--at", before) == ["first"]
    text = '[db.shop]\nhistory = "0s"'
    shown = piped(node, text, "apply", "-", "--prune", "--dry-run").stdout
    assert "- keep_days = 90" in shown and "permanently discards db/shop" in shown
    [loss] = json.loads(piped(node, text, "apply", "-", "--prune", "--json").stdout)["losses"]
    assert loss["resource"] == "db/shop" and loss["after"]
    node.run("db", "set", "shop", "--history", "1d")
    assert values(node, "shop", "--at", before) == ["first"]


def test_a_dump_prunes_another_tenant_only_if_that_is_named(cluster):
    node = cluster.found()
    node.run("tenant", "create", "acme")
    node.run("db", "create", "ours")
    apply(node, "[db.theirs]", "--tenant", "acme")
    text = node.run("dump", "--tenant", "acme").stdout
    assert "dump of tenant acme" in piped(node, text, "apply", "-", "--prune", check=False).stderr
    assert "db/ours" in names(node)
    assert apply(node, text) == {"db/theirs": "create"}
    assert apply(node, text, "--prune", "--tenant", "main") == {"db/ours": "delete"}


def travel(node: Node, days: float) -> None:
    """Restarts the node with its clock that many days ahead."""
    restart(node, int(days * DAY))
    node.run("clock", "confirm")


def snapshot_times(node: Node) -> list[set[str]]:
    """The creation times of the snapshots of the bucket, the volume and the backup target."""
    lists = [
        node.json("snapshot", "list", "box")["snapshots"],
        node.json("volume", "snapshot", "list", "disk"),
        node.json("backup", "list", "--target", "usb"),
    ]
    return [{snapshot["created"] for snapshot in snapshots} for snapshots in lists]


def wait_for_runs(node: Node, count: int = 1) -> None:
    """Waits until each schedule has finished a run that started after this call, `count` times."""
    for _ in range(count):
        before = [job["last_run"] for job in jobs(node)]
        wait_for(lambda before=before: all(job["last_run"] != last for job, last in zip(jobs(node), before, strict=True)))


def run_on(node: Node, day: float) -> list[set[str]]:
    """Lets each daily schedule run on a later day."""
    travel(node, day)
    today = node.json("clock")["time"][:10]
    wait_for(lambda: all((job["last_run"] or "")[:10] >= today and not job["running"] for job in jobs(node)))
    return snapshot_times(node)


@pytest.fixture
def scheduled(cluster, tmp_path):
    """A node whose three daily schedules keep 5 snapshots, and have taken 3."""
    node = cluster.found()
    prepare(node, tmp_path)
    for command in (BUCKET, VOLUME, BACKUP):
        node.run(*command, "--every", "1d", "--keep", "5", "--keep-monthly", "0")
    wait_for(lambda: all(job["last_run"] and not job["running"] for job in jobs(node)))
    run_on(node, 8)
    assert [len(times) for times in run_on(node, 10)] == [3, 3, 3]
    return node


def test_fewer_snapshots_are_named_and_wait_for_the_trash_period(scheduled):
    node = scheduled
    before = snapshot_times(node)
    oldest = [node.json("snapshot", "list")["snapshots"][0]["name"], node.json("volume", "snapshot", "list", "disk")[0]["name"], "snapshot 1"]

    for command, stop, name in zip((BUCKET, VOLUME, BACKUP), ("--off", "--off", "--every=off"), oldest, strict=True):
        code, shown = answer(node, "n", *command, "--keep", "1")
        assert code and name in shown, shown
        assert node.json(*command, "--keep", "9", "--dry-run")["losses"] == []

        # Neither two steps nor a stopped schedule skip the wait.
        [loss] = node.json(*command, "--keep", "2")["losses"]
        assert loss["after"] and name in loss["detail"]
        node.run(*command, stop)
        node.run(*command, "--every", "1d", "--keep", "1")
    assert all(" from " in job["keeps"] for job in jobs(node))

    run_on(node, 12)
    for old, new in zip(before, run_on(node, 16), strict=True):
        assert old < new and len(new) == 5

    # A run may start before the clock is confirmed, and then still sees the hold.
    run_on(node, 18)
    assert [len(times) for times in run_on(node, 20)] == [1, 1, 1]


def test_a_shorter_interval_that_is_set_back_loses_nothing(scheduled):
    node = scheduled
    before = snapshot_times(node)
    for command in (BUCKET, VOLUME, BACKUP):
        assert node.json(*command, "--every", "1s")["losses"]
    wait_for_runs(node, 7)
    for command in (BUCKET, VOLUME, BACKUP):
        assert not node.json(*command, "--every", "1d")["losses"]

    # The hold has ended, and the frequent snapshots still do not displace the daily ones.
    for old, new in zip(before, run_on(node, 20), strict=True):
        assert old < new


def test_apply_delays_a_shorter_schedule(scheduled):
    node = scheduled
    before = snapshot_times(node)
    text = node.run("dump").stdout.replace("keep = 5", "keep = 2")
    losses = json.loads(piped(node, text, "apply", "-", "--json").stdout)["losses"]
    assert {loss["resource"] for loss in losses if loss["after"]} == {"bucket/box", "volume/disk", "backup-target/usb"}

    # Holds follow a volume through the trash.
    node.run("volume", "delete", "disk", "--snapshots")
    node.run("trash", "restore", "volume/disk")
    for old, new in zip(before, run_on(node, 12), strict=True):
        assert old < new

    node.run(*BACKUP, "--keep", "1", "--free-now")
    node.run("backup", "create", "--target", "usb")
    assert len(snapshot_times(node)[2]) == 1


def test_streams_series_and_the_log_wait_for_the_trash_period(cluster):
    node = cluster.found()
    for _ in range(3):
        node.run("stream", "append", "meter", "Read")
    node.run("db", "create", "shop")
    points = "\n".join(f"{name} value=1 {int(time.time()) - DAY}" for name in ("power", "noise"))
    piped(node, points, "series", "write", "shop", "--precision", "s")

    def remaining() -> tuple[int, int]:
        # Setting a stream's rule also applies it.
        node.run("stream", "retention", "meter", "--max-events", "1")
        node.run("series", "expire", "shop")
        [[points]] = sql(node, "shop", "select count(*) from stead_samples")
        return node.run("stream", "read", "meter").stdout.count("Read"), points

    def is_rotated() -> bool:
        """Whether the leader has closed the open segment, which is the first step of dropping it."""
        return "rotated" in node.run("log", "--json").stdout

    [loss] = node.json("stream", "retention", "meter", "--max-events", "2")["losses"]
    assert loss["resource"] == "stream/meter" and loss["after"]
    assert "applies from" in node.run("series", "retention", "shop", "--keep", "2h").stderr
    node.run("series", "retention", "shop", "--measurement", "power", "--keep", "1h")
    # The waiting default policy must not keep this measurement's point.
    node.run("series", "retention", "shop", "--measurement", "noise", "--keep", "1h", "--free-now")
    node.run("config", "set", "log.keep_days", "1")
    [loss] = node.json("config", "set", "log.archive", "drop")["losses"]
    assert loss["resource"] == "settings/log" and loss["after"]
    assert "the log is dropped" in node.run("doctor", "--json", check=False).stdout

    travel(node, 6)
    assert remaining() == (3, 1)
    assert not is_rotated()

    # The limit of one event is only two days old.
    travel(node, 8)
    assert remaining() == (2, 0)
    wait_for(is_rotated)


def test_a_friends_deleted_backups_outlast_a_shorter_retention(cluster, tmp_path):
    node = cluster.found()
    hosts = Cluster(tmp_path)
    try:
        host = hosts.found()
        befriend(node, host)
        node.run("backup", "target", "set", "anna", "--keep", "1", "--keep-monthly", "0", "--free-now")
        for _ in range(2):
            node.run("backup", "create", "--target", "anna")
        deleted = hosted(host, "*/deleted/*/*")

        [loss] = host.json("friend", "set", "ben", "--retention", "1s")["losses"]
        assert loss["resource"] == "friend/ben" and loss["after"]

        # Listing the friends expires their files.
        travel(host, 6)
        host.run("friend", "list")
        assert deleted and hosted(host, "*/deleted/*/*") == deleted
        travel(host, 8)
        wait_for(lambda: host.run("friend", "list") and not hosted(host, "*/deleted/*/*"))
    finally:
        hosts.end()


def test_a_volume_restore_can_be_undone_for_the_trash_period(cluster):
    cluster.settings += '[modules]\nenable = ["nbd"]\n'
    node = cluster.found()
    node.run("volume", "create", "disk", "--size", "1M")
    node.run("volume", "snapshot", "create", "disk@before-restore-1")
    with nbd.connect(node, "disk") as client:
        client.write(0, b"recent", nbd.FUA)

    def snapshots() -> list[str]:
        return [snapshot["name"] for snapshot in node.json("volume", "snapshot", "list", "disk")]

    node.run("volume", "snapshot", "restore", "disk@before-restore-1", "--dry-run")
    assert b"recent" in nbd.content(node, "disk")
    code, shown = answer(node, "n", "volume", "snapshot", "restore", "disk@before-restore-1")
    assert code == 0 and b"recent" not in nbd.content(node, "disk")

    travel(node, 6)
    undo = shown.split("`")[1].split()[1:]
    previous = node.json(*undo)["previous"]
    assert b"recent" in nbd.content(node, "disk")
    assert "invalid name" in refused(node, "volume", "snapshot", "create", "disk@before-restore~1")

    travel(node, 8)
    wait_for(lambda: snapshots() == ["before-restore-1", previous])
    node.run("volume", "snapshot", "delete", "disk@before-restore-1")
    node.run("volume", "delete", "disk")


@pytest.mark.parametrize("versions", [(), ("--versions",)])
def test_recursive_commands_spare_other_names_with_the_same_start(cluster, versions):
    node = cluster.found()
    node.run("bucket", "create", "box", "--versioned")
    others = ["ann.txt", "anna/c"]
    put(node, {key: b"x" for key in ["ann/a", "ann/deep/b", *others]})

    def keys() -> list[str]:
        items = ok(node, node.ready, "GET", "objects/box")["items"]
        return [item["key"] for item in items if not item["key"].endswith("/")]

    assert node.json("cp", "-r", "box/ann", "stead:box/copy")["objects"] == 2
    node.run("mv", "box/ann", "box/moved")
    assert keys() == [*others, "copy/a", "copy/deep/b", "moved/a", "moved/deep/b"]
    node.run("mv", "box/moved", "box/ann")
    node.run("rm", "-r", "--versions", "box/copy")

    put(node, {"ann": b"x"})
    node.run("rm", "-r", *versions, "box/ann")
    assert keys() == others
    assert "--prefix" in refused(node, "rm", "-r", "box/an")
    node.run("rm", "-r", "--prefix", *versions, "box/an")
    assert keys() == []

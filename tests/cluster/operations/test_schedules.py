"""Cron schedules, retention rules and the list of jobs, for every kind of job."""

import time
from datetime import UTC, datetime, timedelta

import pytest
from accounts import ok
from nodes import wait_for
from storage import refused
from test_wrong_clocks import set_offset

BUCKET = ("snapshot", "schedule", "box")
VOLUME = ("volume", "snapshot", "schedule", "disk")
BACKUP = ("backup", "target", "set", "usb")
KINDS = ("bucket-snapshot", "volume-snapshot", "backup")
# Shorter rules then apply at once.
WITHOUT_TRASH = "[trash]\nkeep_days = 0\n"


def prepare(node, directory):
    node.run("bucket", "create", "box")
    node.run("volume", "create", "disk", "--size", "1M")
    node.run("backup", "target", "add", "usb", "dir", "--path", directory, "--every", "off", "--test-every", "off")


def jobs(node):
    listed = {job["kind"]: job for job in node.json("schedule", "list")["jobs"]}
    return [listed[kind] for kind in KINDS]


def wait_for_runs(node, since):
    wait_for(lambda: all((job["last_run"] or "") >= since and not job["running"] for job in jobs(node)))


@pytest.mark.essential
def test_all_schedules_take_the_same_options(cluster, tmp_path):
    cluster.settings += WITHOUT_TRASH
    node = cluster.found()
    prepare(node, tmp_path)
    for command in (BUCKET, VOLUME, BACKUP):
        node.run(*command, "--cron", "0 3 * * *", "--time-zone", "asia/kolkata", "--keep", "2")
        node.run(*command, "--keep-monthly", "6")
        assert "unknown time zone" in refused(node, *command, "--time-zone", "Mars/Olympus")
        assert "invalid cron" in refused(node, *command, "--cron", "0 25 * * *")
    wait_for_runs(node, "2")
    shown = {(job["schedule"], job["keeps"], job["next_run"][11:19], job["error"]) for job in jobs(node)}
    assert shown == {("at 0 3 * * * (Asia/Kolkata)", "2, 6 monthly", "21:30:00", None)}

    # A program that predates the rules must not remove them.
    ok(node, node.ready, "PUT", "snapshot-schedules/box", {"every_secs": 604_800, "keep": 3})
    for command, stop in [(BUCKET, "--off"), (VOLUME, "--off"), (BACKUP, "--every=off")]:
        for option in ("--keep=3", stop, "--every=1w"):
            node.run(*command, option)
    assert {(job["schedule"][:7], job["keeps"]) for job in jobs(node)} == {("every 7", "3, 6 monthly")}


def test_daily_rules_thin_out_all_kinds_of_snapshots(cluster, tmp_path):
    cluster.settings += WITHOUT_TRASH
    node = cluster.found()
    prepare(node, tmp_path)
    for command in (BUCKET, VOLUME, BACKUP):
        node.run(*command, "--cron", "0 6,18 * * *", "--keep", "1", "--keep-daily", "2")
    wait_for_runs(node, "2")
    first = datetime.now(UTC).replace(hour=6, minute=1) + timedelta(days=1)
    runs = [first + timedelta(hours=12 * number) for number in range(4)]
    for run in runs:
        node.stop()
        set_offset(node, int(run.timestamp() - time.time()))
        node.start()
        node.run("clock", "confirm")
        wait_for_runs(node, f"{run:%FT%H}")
    for snapshots in (
        node.json("snapshot", "list")["snapshots"],
        node.json("volume", "snapshot", "list", "disk"),
        node.json("backup", "list", "--target", "usb"),
    ):
        assert [snapshot["created"][:13] for snapshot in snapshots] == [f"{run:%FT%H}" for run in runs[1::2]]


def test_any_member_lists_failures_and_a_new_leader_continues(cluster, tmp_path):
    leader = cluster.of(3).leader()
    other = next(node for node in cluster.nodes if node is not leader)
    (tmp_path / "usb").mkdir()
    prepare(leader, tmp_path / "usb")
    (tmp_path / "usb").rename(tmp_path / "unplugged")
    for command in (BUCKET, VOLUME, BACKUP):
        leader.run(*command, "--every", "2s", "--keep", "2")
    wait_for(lambda: jobs(other)[2]["error"])
    assert [job["kind"] for job in other.json("schedule", "list")["jobs"]].count("scrub") == 3
    leader.kill()
    (tmp_path / "unplugged").rename(tmp_path / "usb")
    cluster.leader()
    since = f"{datetime.now(UTC):%FT%T}"
    wait_for(lambda: all(job["last_run"] > since and not job["error"] for job in jobs(other)))
    assert len(other.json("schedule", "list")["unknown"]) == 1


def test_commands_share_their_syntax(cluster):
    node = cluster.found()
    node.run("bucket", "create", "box")
    assert node.json("quota", "set", "box", "--size", "10G")["quotas"][0]["limits"]["bytes"] == 10 << 30
    assert "from 1s to 1d" in node.run("lock", "acquire", "nightly", "--ttl", "1d1s", check=False).stderr
    node.run("lock", "acquire", "nightly", "--ttl", "1m")
    node.run("disk", "ls")
    node.run("module", "enable", "webdav,rest")
    assert {"webdav", "rest"} <= {module["name"] for module in node.json("module", "ls")["items"] if module["running"]}

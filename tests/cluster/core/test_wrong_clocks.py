"""One wrong clock must not expire, prune or unlock anything. libfaketime sets the nodes' system clocks."""

import pathlib
import time
import urllib.request
from datetime import UTC, datetime

import pytest
from botocore.exceptions import ClientError
from nodes import start_all, wait_for
from test_clocks import with_clock
from test_partitions import get, put

DAY = 86_400
YEAR = 365 * DAY
IN_1970 = DAY - int(time.time())


def set_offset(node, seconds):
    """Sets the clock for the next start, and immediately if the node was started after an earlier call."""
    staged = pathlib.Path(f"{node.data}.staged")
    staged.write_text(f"{seconds:+}\n")
    path = staged.rename(f"{node.data}.offset")
    node.prefix = with_clock(FAKETIME_TIMESTAMP_FILE=path, FAKETIME_CACHE_DURATION="1")


def restart(node, seconds, keep_state=True):
    assert node.stop() == 0
    if not keep_state:
        for name in ("clock.json", "gc.json"):
            pathlib.Path(node.data, name).unlink(missing_ok=True)
    set_offset(node, seconds)
    node.start()


def days_ahead(node, field):
    return round((datetime.fromisoformat(node.query("clock")[field]).timestamp() - time.time()) / DAY)


def populate(node):
    """Creates an expiring object, a locked version and history. Returns the position of the history."""
    s3 = node.s3()
    s3.create_bucket(Bucket="box")
    s3.create_bucket(Bucket="worm", ObjectLockEnabledForBucket=True)
    default = {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 10}}
    s3.put_object_lock_configuration(
        Bucket="worm", ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": default}
    )
    rule = {"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 10}}
    s3.put_bucket_lifecycle_configuration(Bucket="box", LifecycleConfiguration={"Rules": [rule]})
    return write(node, "old")


def write(node, key):
    """Writes `key` to both buckets. Returns a position at which `box` had an earlier value."""
    assert put(node, key, b"first").returncode == 0
    position = next(position for tenant, position, _ in node.head() if tenant == "main")
    assert put(node, key, b"second").returncode == 0
    assert put(node, key, b"locked", "worm").returncode == 0
    return position


def delete_version(node, key):
    (version,) = node.json("ls", "--versions", f"worm/{key}")["versions"]
    return node.run("rm", f"worm/{key}", "--version", version["version"], check=False)


def assert_intact(node, key, position):
    node.run("gc", "--retention", "10d", "--grace", "0s")
    refused = delete_version(node, key)
    assert refused.returncode == 1 and "lock" in refused.stderr, refused
    assert node.run("cat", f"box/{key}", "--at", str(position)).stdout == "first"
    assert get(node, key).stdout == "second"


def assert_dated_today(node, key):
    head = node.s3().head_object(Bucket="worm", Key=key)
    assert abs(head["LastModified"].timestamp() - time.time()) < 3600
    assert abs(head["ObjectLockRetainUntilDate"].timestamp() - time.time() - 10 * DAY) < 3600


def wait_expired(node, key):
    wait_for(lambda: get(node, key).returncode == 1, otherwise=f"{key} did not expire")


@pytest.mark.essential
@pytest.mark.parametrize("offset", [10 * YEAR, IN_1970], ids=["ahead", "1970"])
@pytest.mark.parametrize("when", ["startup", "restored", "running"])
def test_a_single_node_ignores_a_wrong_clock(cluster, offset, when):
    node = cluster.found()
    old = populate(node)
    restart(node, 0 if when == "running" else offset, keep_state=when != "restored")
    set_offset(node, offset)
    wait_for(lambda: node.json("clock")["source"] == "holdover")
    assert "is ignored" in node.run("doctor", check=False).stdout
    new = write(node, "new")
    assert_intact(node, "old", old)
    restart(node, 0)
    assert_intact(node, "old", old)
    assert_intact(node, "new", new)
    assert_dated_today(node, "new")
    assert node.json("clock")["check"]["verdict"] == "ok"


@pytest.mark.parametrize("offset", [30 * YEAR, IN_1970], ids=["ahead", "1970"])
def test_a_wrong_first_start_recovers(cluster, offset):
    node = cluster.new()
    cluster.nodes.append(node)
    set_offset(node, offset)
    node.start()
    node.run("bucket", "create", "box")
    node.run("bucket", "create", "worm")
    position = write(node, "new")
    restart(node, 0)
    assert days_ahead(node, "time") == days_ahead(node, "retention_time") == 0
    node.run("gc", "--retention", "1d", "--grace", "0s")
    assert node.run("cat", "box/new", "--at", str(position)).stdout == "first"
    assert node.s3().head_object(Bucket="box", Key="new")["LastModified"].timestamp() < time.time()


def test_expiry_after_a_month_offline_waits_for_confirmation(cluster):
    node = cluster.found()
    old = populate(node)
    restart(node, 30 * DAY)
    assert (days_ahead(node, "time"), days_ahead(node, "retention_time")) == (30, 0)
    assert "stead clock confirm" in node.run("clock").stdout
    with urllib.request.urlopen(f"{node.ready['endpoints']['api']}/metrics") as response:
        metrics = dict(line.rpartition(" ")[::2] for line in response.read().decode().splitlines())
    assert round(int(metrics["stead_clock_retention_lag_seconds"]) / DAY) == 30
    new = write(node, "new")
    assert_intact(node, "old", old)
    assert node.json("clock", "confirm")["check"]["verdict"] == "ok"
    wait_expired(node, "old")
    assert delete_version(node, "old").returncode == 0
    assert_intact(node, "new", new)


def test_writes_before_the_clock_is_set_keep_their_lifetime(cluster):
    node = cluster.found()
    populate(node)
    restart(node, IN_1970)
    assert "STEAD-0058" in node.run("clock", "confirm", check=False).stderr
    new = write(node, "new")
    set_offset(node, 30 * DAY)
    wait_for(lambda: days_ahead(node, "time") == 30)
    node.run("clock", "confirm")
    wait_expired(node, "old")
    assert_intact(node, "new", new)
    # The correction enters the log, so it survives a restore.
    log = pathlib.Path(node.data, "log", "system")
    wait_for(lambda: any(b"shift_micros" in path.read_bytes() for path in log.glob("*.jsonl")))
    restart(node, 30 * DAY, keep_state=False)
    node.run("clock", "confirm")
    assert_intact(node, "new", new)
    restart(node, 42 * DAY)
    node.run("clock", "confirm")
    wait_expired(node, "new")
    assert delete_version(node, "new").returncode == 0


@pytest.mark.essential
def test_a_jump_does_not_end_gc_grace_or_hide_later_history(cluster):
    node = cluster.found()
    populate(node)
    restart(node, 60 * DAY)
    collected = node.json("gc", "--retention", "0s", "--grace", "1h")
    assert collected["deleted"] == 0 < collected["protected"]
    head = node.head()
    restart(node, 0)
    wait_for(lambda: node.head() != head, otherwise="the history limit was not reset")
    assert_intact(node, "new", write(node, "new"))
    assert node.json("view", "rebuild")["equal"]


@pytest.mark.essential
def test_a_jump_does_not_allow_removing_retention(cluster):
    node = cluster.found()
    populate(node)
    until = datetime.fromtimestamp(time.time() + 600, UTC)
    node.s3().put_object(Bucket="worm", Key="k", ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=until)
    # Within the 15 minutes that signatures allow.
    restart(node, 800)
    with pytest.raises(ClientError, match="AccessDenied"):
        node.s3().put_object_retention(Bucket="worm", Key="k", Retention={})
    node.run("clock", "confirm")
    node.s3().put_object_retention(Bucket="worm", Key="k", Retention={})


def test_a_quorum_overrides_one_clock_and_confirms_downtime(three):
    def restart_all(offsets):
        for node, offset in zip(three.nodes, offsets, strict=True):
            node.stop()
            set_offset(node, offset)
        start_all(three.nodes)
        three.settle()

    old = populate(three.nodes[0])
    restart_all([0, 0, 0])
    leader = three.leader()
    follower, correct = (node for node in three.nodes if node is not leader)
    for key, node, change in (("leader", leader, set_offset), ("follower", follower, restart)):
        change(node, 60 * DAY)
        wait_for(lambda node=node: node.json("clock")["source"] == "peers")
        assert "STEAD-0058" in node.run("clock", "confirm", check=False).stderr
        write(node, key)
        assert_dated_today(correct, key)
        assert_intact(node, "old", old)
        set_offset(node, 0)
        wait_for(lambda node=node: node.json("clock")["source"] == "quorum")
    restart_all([YEAR, YEAR, IN_1970])
    wait_for(lambda: all(days_ahead(node, "retention_time") == 365 for node in three.nodes))
    wait_expired(correct, "old")

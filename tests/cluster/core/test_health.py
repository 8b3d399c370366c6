"""Scrub, doctor, status, metrics and the overview report missing data and offline nodes, and recover with them."""

import http.client
import json
import os
import pathlib
import shutil
import socket
import urllib.request

import pytest
from nodes import wait_for
from test_copies import MIB, QUICK, check_all, wait_level
from test_disks import name_disks, paths  # noqa: F401
from test_erasure import store, striped
from test_wrong_bytes import change, place

LEVELS = ["healthy", "degraded", "critical"]
# Moves shards to their owners quickly, and does not replace an offline node during a test.
NO_REBALANCE = QUICK.replace("out_after_seconds = 5", "out_after_seconds = 3600")


@pytest.fixture
def node(cluster):
    node = cluster.found()
    node.s3().create_bucket(Bucket="box")
    return node


def report(node, command):
    done = node.run(command, "--json", check=False)
    return done.returncode, json.loads(done.stdout)


def scrub(node):
    """The exit code, and the affected objects as (state, kind, key)."""
    code, result = report(node, "scrub")
    return code, {(one["state"], one["kind"], one["key"]) for one in result["references"]["affected"]}


def overview(node):
    connection = http.client.HTTPConnection("stead")
    with socket.socket(socket.AF_UNIX) as connection.sock:
        connection.sock.connect(f"{node.data}/stead.sock")
        connection.request("GET", "/api/v1/overview")
        return json.load(connection.getresponse())


def metric(node, name):
    with urllib.request.urlopen(f"{node.ready['endpoints']['api']}/metrics", timeout=60) as response:
        lines = response.read().decode().splitlines()
    return next((int(line.split()[-1]) for line in lines if line.startswith(f"{name} ")), None)


def wait_health(node, health):
    """Waits until all four interfaces agree. Metrics go first: the node must notice without being asked."""
    try:
        wait_for(lambda: metric(node, "stead_health") == LEVELS.index(health), 120)
        wait_for(lambda: node.json("status")["health"] == overview(node)["health"] == health)
        wait_for(lambda: report(node, "doctor")[1]["health"] == health)
    except AssertionError:
        pytest.fail(f"expected {health}: {node.status()['warnings']}")


def problems(node):
    return "\n".join(warning["what"] for warning in node.status()["warnings"])


def packs(node):
    return sorted(pathlib.Path(node.data, "blocks").glob("*.pack"))


def delete_packs(node):
    for pack in packs(node):
        pack.unlink()


@pytest.mark.essential
def test_every_kind_of_reference_is_named_when_packs_are_missing(node, tmp_path):
    s3 = node.s3()
    store(node, {"large": os.urandom(2 * MIB), "deleted": b"old", "empty": b"", "esc\x1b[2J": b"name"})
    s3.delete_object(Bucket="box", Key="deleted")
    s3.put_bucket_versioning(Bucket="box", VersioningConfiguration={"Status": "Enabled"})
    store(node, {"versioned": b"one"})
    store(node, {"versioned": b"two", "public/page": b"page"})
    upload = s3.create_multipart_upload(Bucket="box", Key="open")["UploadId"]
    s3.upload_part(Bucket="box", Key="open", UploadId=upload, PartNumber=1, Body=os.urandom(MIB))
    node.run("ipfs", "export", "box/large", str(tmp_path / "large.car"))
    node.run("ipfs", "import", str(tmp_path / "large.car"), "box/pinned")
    node.run("ipfs", "publish", "box/public/")
    wait_for(lambda: node.json("ipfs", "ls")["published"][0].get("cid"))
    assert scrub(node) == (0, set())
    wait_health(node, "healthy")
    node.stop()
    assert scrub(node) == (0, set())

    shutil.copytree(f"{node.data}/blocks", tmp_path / "saved")
    delete_packs(node)
    names = [("object", key) for key in ("large", "versioned", "pinned", "public/page", "esc\x1b[2J")]
    names += [("history", "deleted"), ("version", "versioned"), ("upload", "open"), ("pin", "pinned")]
    lost = {("lost", *name) for name in names}
    assert scrub(node) == (1, lost | {("lost", "publication", "public/")})
    for command in ("scrub", "doctor"):
        done = node.run(command, check=False)
        assert done.returncode == 1 and "box/large" in done.stdout and "\x1b" not in done.stdout
    assert not os.path.exists(f"{node.data}/health.json"), "a stopped directory is not written"

    node.start()
    wait_health(node, "critical")
    assert scrub(node)[1] >= lost
    assert metric(node, 'stead_affected_objects{state="lost"}') >= len(lost)
    node.stop()
    shutil.copytree(tmp_path / "saved", f"{node.data}/blocks", dirs_exist_ok=True)
    shutil.rmtree(f"{node.data}/state")
    wait_health(node.start(), "healthy")


def test_all_losses_are_counted_across_pages(node, tmp_path):
    for number in range(1010):
        (tmp_path / str(number)).write_text(str(number))
    node.run("cp", "-r", str(tmp_path), "box/", limit=300)
    node.stop()
    delete_packs(node)
    references = report(node, "scrub")[1]["references"]
    assert (references["total"], references["lost"], len(references["affected"])) == (1010, 1010, 1000)


@pytest.mark.essential
def test_damage_survives_a_crash_and_clears_when_repaired(node):
    objects = {key: os.urandom(200_000) for key in ("uploaded", "restored", "intact")}
    store(node, objects)
    pack, offset = place(node, objects["restored"])
    change(node, objects["uploaded"], b"\x01")
    change(node, objects["restored"], b"\x01")
    assert scrub(node) == (1, {("lost", "object", "uploaded"), ("lost", "object", "restored")})
    node.kill()
    assert node.start().json("status")["health"] == "critical"

    with open(pack, "r+b") as file:
        file.seek(offset)
        file.write(objects["restored"])
    assert scrub(node) == (1, {("lost", "object", "uploaded")})
    store(node, {"uploaded": objects["uploaded"]})
    wait_health(node, "healthy")
    check_all(node, objects)


def test_a_truncated_pack_is_found_and_lost_history_is_not_critical(node):
    body = os.urandom(200_000)
    store(node, {"key": body})
    pack, offset = place(node, body)
    node.stop()
    os.truncate(pack, offset)
    assert report(node.start(), "doctor")[0] == 1
    node.run("rm", "box/key")
    assert report(node, "doctor")[1]["health"] == "degraded" and "history box/key" in problems(node)
    node.run("gc", "--retention", "0s", "--grace", "0s")
    wait_health(node, "healthy")


def test_scrub_recovers_packs_that_were_deleted_while_open(node):
    objects = {"large": os.urandom(3 * MIB), "small": b"small"}
    store(node, objects)
    deleted = [str(pack) for pack in packs(node)]
    delete_packs(node)
    assert node.status()["health"] == "critical" and report(node, "doctor")[0] == 1
    code, result = report(node, "scrub")
    assert (code, result["unlinked_packs"], result["recovered_packs"]) == (1, deleted, deleted)
    node.kill()
    check_all(node.start(), objects)
    wait_health(node, "healthy")


def test_a_missing_disk_is_critical_until_its_data_is_replaced(cluster, paths):  # noqa: F811
    node = cluster.new()
    # A pool leaves part of the system disk free, which the machine's own disk may not have.
    node.data = f"{paths[1]}/data"
    name_disks(node, paths[0])
    cluster.nodes.append(node.start())
    node.s3().create_bucket(Bucket="box")
    objects = {f"o{number}": os.urandom(100_000) for number in range(30)}
    store(node, objects)
    node.stop()
    shutil.rmtree(f"{paths[0]}/stead-disk")
    lost = {("lost", "object", key) for key, body in objects.items() if not place(node, body)}
    assert scrub(node) == (1, lost) and report(node, "doctor")[0] == 1
    store(node.start(), objects)
    assert report(node, "doctor")[1]["health"] == "degraded" and "disk1 is offline" in problems(node)
    node.run("disk", "remove", paths[0])
    wait_health(node, "healthy")


def test_log_damage_stays_critical_until_the_log_verifies(node):
    store(node, {"first": b"1", "second": b"2"})
    node.stop()
    node.start()
    segment = next(pathlib.Path(node.data, "log", "main").glob("*.jsonl"))
    original = segment.read_bytes()
    segment.write_bytes(original.replace(b"first", b"fir5t"))
    assert node.run("log", "verify", check=False).returncode == 1
    assert node.status()["health"] == "critical"
    node.stop()
    assert node.status()["health"] == "critical"
    segment.write_bytes(original)
    wait_health(node.start(), "healthy")


def test_cluster_health_follows_nodes_replicas_and_quorum(three):
    leader = three.leader()
    first, second = [node for node in three.nodes if node is not leader]
    leader.s3().create_bucket(Bucket="box")
    body = os.urandom(200_000)
    store(leader, {"key": body})
    wait_health(leader, "healthy")

    os.chmod(f"{first.data}/root.json", 0o644)
    wait_for(lambda: "root.json" in problems(leader))
    os.chmod(f"{first.data}/root.json", 0o600)

    # The default repair interval is ten minutes, so only the scrub can have started this repair.
    change(first, body, b"\x01")
    assert scrub(first)[0] == 1
    wait_for(lambda: place(first, body))

    first.stop()
    wait_for(lambda: "2/3 nodes online" in problems(leader))
    wait_health(leader, "degraded")
    assert scrub(leader) == (0, {("degraded", "object", "key")})
    assert scrub(first) == (0, set())
    delete_packs(first)
    assert scrub(first) == (1, {("unverified", "object", "key")})
    assert report(first, "doctor")[0] == 1
    first.start()
    wait_health(leader, "healthy")

    first.kill()
    second.kill()
    wait_for(lambda: leader.status()["health"] == "critical")


def test_erasure_coding_distinguishes_degraded_unverified_and_lost(cluster):
    cluster.settings = NO_REBALANCE
    leader = cluster.of(3).leader()
    other, offline = [node for node in cluster.nodes if node is not leader]
    striped(leader, "2+1")
    objects = {"key": os.urandom(4 * MIB)}
    store(leader, objects)
    wait_level(cluster, 6)
    assert scrub(other) == (0, set())

    offline_id = offline.status()["node"]
    offline.stop()
    code, result = report(offline, "scrub")
    assert (code, result["references"]["skipped"], result["references"]["affected"]) == (0, 1, [])
    wait_for(lambda: "2/3 nodes online" in problems(leader))
    assert scrub(leader) == (0, {("degraded", "object", "key")})

    store(leader, {"later": os.urandom(2 * MIB)})

    def loss_of_offline_node():
        losses = leader.json("cluster", "can-lose")["losses"]
        return next(loss for loss in losses if loss["ids"] == [offline_id])

    check_all(leader, objects)

    other.stop()
    delete_packs(other)
    other.start()
    assert ("unverified", "object", "key") in scrub(leader)[1]
    assert leader.status()["health"] == "critical"
    # The survivors can verify new stripes between them, but a restarted node stays unverified until the third returns.
    wait_for(lambda: loss_of_offline_node()["unverified"])
    assert "unverified" in leader.run("cluster", "can-lose").stdout
    delete_packs(offline)
    offline.start()
    wait_for(lambda: ("lost", "object", "key") in scrub(leader)[1])
    wait_health(other, "critical")


def test_scrub_restores_the_blocks_of_a_sealed_segment_from_its_file(cluster, tmp_path):
    cluster.settings = "[storage]\nsegment_mib = 1\n"
    node = cluster.found()
    node.s3().create_bucket(Bucket="box")
    for number in range(1000):
        (tmp_path / str(number)).touch()
    node.run("cp", "-r", str(tmp_path), f"box/{'x' * 900}/", limit=300)
    node.stop()
    node.start()
    wait_for(lambda: any(pathlib.Path(node.data, "log", "main").glob("*.zst")))
    node.stop()
    delete_packs(node)
    assert {finding[:2] for finding in scrub(node)[1]} == {("lost", "segment")}
    wait_health(node.start(), "degraded")
    assert scrub(node) == (0, set())


def test_a_restored_single_node_rebuilds_shards_while_parity_suffices(three, tmp_path):
    source = three.leader()
    striped(source, "2+1")
    one, two = os.urandom(2 * MIB), os.urandom(2 * MIB)
    store(source, {"one": one, "two": two})
    source.run("backup", "create", str(tmp_path / "backup"))
    three.end()
    node = three.new()
    node.run("backup", "restore", str(tmp_path / "backup"))
    three.nodes.append(node.start())
    assert scrub(node) == (0, set())
    for shard in (one[:MIB], two[:MIB], two[MIB:]):
        change(node, shard, b"\x01")
    assert scrub(node) == (1, {("lost", "object", "two")})
    check_all(node, {"one": one})

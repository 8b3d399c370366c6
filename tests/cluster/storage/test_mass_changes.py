"""A mass change pins its folder and raises an alert, and routine rewriting does not."""

import hashlib
import os
import pickle
import re
import shlex
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import office
import pytest
from accounts import own_key, person, s3, send
from botocore.exceptions import ClientError
from nodes import Cluster, Node, wait_for
from storage import MIB, put, refused, verify
from test_alerts import FAST, Webhook, hook  # noqa: F401
from test_clocks import set_clock
from test_database import small_disk  # noqa: F401

Files = dict[str, bytes]
FILES = 30
DAY_HOURS = 24


def documents(folder: str, count: int = FILES, size: int = 400) -> Files:
    return {f"{folder}{number:03}.txt": f"Page {number} of {folder}. ".encode().ljust(size, b"-") for number in range(count)}


def write(client: Any, bucket: str, files: Files) -> None:
    for key, content in files.items():
        client.put_object(Bucket=bucket, Key=key, Body=content)


def delete(client: Any, bucket: str, keys: Iterable[str]) -> None:
    for key in keys:
        client.delete_object(Bucket=bucket, Key=key)


def rename(client: Any, bucket: str, key: str, to: str) -> None:
    client.copy_object(Bucket=bucket, Key=to, CopySource={"Bucket": bucket, "Key": key})
    client.delete_object(Bucket=bucket, Key=key)


def encrypted(files: Files) -> Files:
    return {key: os.urandom(len(content)) for key, content in files.items()}


def contents(node: Node, bucket: str, folder: str) -> Files:
    client = node.s3()
    keys = [item["Key"] for item in client.list_objects_v2(Bucket=bucket, Prefix=folder).get("Contents", [])]
    return {key: client.get_object(Bucket=bucket, Key=key)["Body"].read() for key in keys if not key.endswith("/")}


def changes(node: Node) -> list[dict]:
    return node.json("snapshot", "list").get("mass_changes", [])


def pins(node: Node) -> list[tuple[str, str]]:
    return [(one["bucket"], one["folder"]) for one in node.json("snapshot", "list")["snapshots"] if "folder" in one]


def warnings(node: Node) -> list[dict]:
    return [check for check in node.health_checks() if check["name"].startswith("mass-change")]


def wait_change(node: Node, folder: str) -> dict:
    return wait_for(lambda: next((one for one in changes(node) if one["folder"] == folder and not one["restored"]), None))


def undo(node: Node, command: str) -> None:
    node.run(*shlex.split(command)[1:])


def scanned(node: Node, bucket: str) -> list[dict]:
    """The mass changes up to now. An erasure waits for the detection."""
    node.run("erase", f"{bucket}/absent/", check=False)
    return changes(node)


def skip_to(node: Node, hours: int) -> None:
    node.stop()
    set_clock(node, f"{hours:+}h")
    node.start()


def start_earlier(cluster: Cluster, hours: int) -> Node:
    node = cluster.new()
    cluster.nodes.append(node)
    set_clock(node, f"-{hours}h")
    node.start()
    node.run("bucket", "create", "box")
    return node


def upload(node: Node, files: Files, bucket: str = "box") -> None:
    """Writes files as the root user while the node's clock is too far off for this process's signatures."""
    script = "import boto3, pickle, sys; options, bucket, files = pickle.load(sys.stdin.buffer); client = boto3.client('s3', **options)\n"
    script += "for key, content in files.items(): client.put_object(Bucket=bucket, Key=key, Body=content)"
    options = {
        "endpoint_url": node.ready["endpoints"]["s3"],
        "aws_access_key_id": node.ready["access_key"],
        "aws_secret_access_key": node.ready["secret_key"],
        "region_name": "us-east-1",
    }
    subprocess.run([*node.prefix, sys.executable, "-c", script], input=pickle.dumps((options, bucket, files)), check=True)


def with_box(cluster: Cluster) -> Node:
    node = cluster.found()
    node.run("bucket", "create", "box")
    return node


def test_the_alert_undoes_an_attack_that_erases_and_exceeds_the_budget(cluster: Cluster, hook: Webhook) -> None:  # noqa: F811
    cluster.settings += FAST
    node = cluster.found()
    node.run("alert", "add", "hook", "--webhook", hook.url)
    session = person(node, "ben", "--role", "member")
    ben = s3(node, own_key(node, session))
    node.run("quota", "set", "home/*", "--size", "2MB")
    folder = "ben/Ben's $tuff/"
    files = documents(folder, size=20_000)
    write(ben, "home", files | documents("ben/other/", 70))

    for key, content in encrypted(files).items():
        ben.put_object(Bucket="home", Key=f"{key}.locked", Body=content)
        ben.delete_object(Bucket="home", Key=key)
    with send(node, session, "POST", "erase", {"bucket": "home", "prefix": "ben/"}) as response:
        assert response.status == 200
    [change] = changes(node)
    with send(node, session, "DELETE", f"snapshots/home/{change['name']}") as response:
        assert response.status == 403
    for _ in range(6):
        write(ben, "home", {f"{key}.locked": content for key, content in encrypted(files).items()})
    node.run("gc", "--free-now")

    alert = wait_for(lambda: next((one for _, _, body in hook.requests for one in body["alerts"] if "mass-change" in one["check"]), None))
    assert "stead_snapshots_pins 1" in node.metrics()
    undo(node, re.findall("`(stead restore [^`]*)`", alert["next"])[0])
    assert contents(node, "home", folder) == files
    wait_for(lambda: not warnings(node))
    assert pins(node) == [("home", folder)]

    # The second attack gets an alert, and leaves the pin as it is.
    write(ben, "home", encrypted(files))
    second = wait_change(node, folder)
    assert second["pin"] == change["name"] != second["name"]
    undo(node, second["undo"])
    assert contents(node, "home", folder) == files
    assert pins(node) == [("home", folder)]


def test_an_erasure_names_the_pin_of_a_renamed_folder(cluster: Cluster) -> None:
    node = with_box(cluster)
    files = documents("docs/")
    put(node, files)
    put(node, {f"{key}.locked": content for key, content in encrypted(files).items()})
    delete(node.s3(), "box", files)
    change = wait_change(node, "docs/")

    with send(node, node.ready, "POST", "move", {"bucket": "box", "from": "docs/", "to": "papers/"}) as response:
        assert response.status < 300
    report = node.json("erase", "box/papers/", "--dry-run")
    assert (report["kept"], report["snapshots"]) == (FILES, [change["name"]])


@pytest.mark.parametrize("hours", [0, 48])
def test_each_pattern_is_undone(cluster: Cluster, hours: int) -> None:
    node = start_earlier(cluster, hours)
    patterns = ["overwrite", "overwrite-rename", "versioned"] + (["rename", "delete"] if hours else [])
    files = documents("docs/")
    for bucket in patterns:
        node.run("bucket", "create", bucket, *(["--versioned"] if bucket == "versioned" else []))
        upload(node, files, bucket)
    skip_to(node, 0)
    client = node.s3()

    for bucket in patterns:
        for number, (key, content) in enumerate(encrypted(files).items()):
            if bucket not in ("rename", "delete"):
                client.put_object(Bucket=bucket, Key=key, Body=content)
            if bucket.endswith("rename"):
                rename(client, bucket, key, f"docs/{number}.enc" if bucket == "rename" else f"{key}.enc")
            if bucket == "delete":
                client.delete_object(Bucket=bucket, Key=key)

    found = scanned(node, "overwrite")
    assert [change["bucket"] for change in found] == patterns
    for change in found:
        undo(node, change["undo"])
        assert contents(node, change["bucket"], "") == files, change


def test_routine_work_raises_no_alarm(cluster: Cluster) -> None:
    node = start_earlier(cluster, 3 * DAY_HOURS)
    hashes = {f"repository/{hashlib.sha256(bytes([number])).hexdigest()}": b"pack" for number in range(FILES)}
    built = documents("project/target/")
    moved = documents("album/")
    frames = {f"stills/{number}.jpg": b"\xff\xd8\xff\xe0" + os.urandom(400) for number in range(FILES)}
    upload(node, hashes | built | moved | frames | documents("clips/2027-01-01/") | documents("large/", 100))
    skip_to(node, -DAY_HOURS)
    upload(node, documents("clips/2027-01-02/"))
    skip_to(node, 0)
    client = node.s3()

    delete(client, "box", [*hashes, *built, *documents("clips/2027-01-01/")])
    write(client, "box", {key: content[:4] + os.urandom(400) for key, content in frames.items()})
    for _ in range(3):
        write(client, "box", encrypted(documents("ring/")))
    delete(client, "box", documents("ring/"))
    for key in moved:
        rename(client, "box", key, f"archive/{key}")
    node.run("mv", "box/archive/", "box/attic/")
    assert scanned(node, "box") == []

    # A fifth of a folder is not a large part, but half of it is.
    delete(client, "box", documents("large/", 20))
    assert scanned(node, "box") == []
    delete(client, "box", documents("large/", 50))
    assert [change["folder"] for change in scanned(node, "box")] == ["large/"]


def test_a_pin_widens_keeps_only_its_folder_and_expires(cluster: Cluster) -> None:
    node = with_box(cluster)
    files = documents("docs/a/") | documents("docs/b/")
    put(node, files | {"outside": b"old"})
    put(node, {"outside": b"older"})
    put(node, encrypted(documents("docs/a/")))
    first = wait_change(node, "docs/a/")
    node.kill()
    node.start()

    put(node, encrypted(documents("docs/b/")))
    assert wait_change(node, "docs/")["name"] == first["name"]
    assert pins(node) == [("box", "docs/")]
    put(node, {"outside": b"new"})
    node.run("gc", "--free-now")
    refused(node, "restore", "box/outside", "--at", str(first["position"]))
    undo(node, changes(node)[0]["undo"])
    assert contents(node, "box", "") == files | {"outside": b"new"}

    skip_to(node, 8 * DAY_HOURS)
    node.run("clock", "confirm")
    wait_for(lambda: not pins(node))


def test_detection_survives_a_failover_and_a_release_lasts(three: Cluster) -> None:
    leader = three.leader()
    leader.run("bucket", "create", "box")
    files = documents("docs/")
    damaged = list(encrypted(files).items())
    put(leader, files)
    put(leader, dict(damaged[:15]))
    leader.kill()

    node = three.leader()
    put(node, dict(damaged[15:]))
    change = wait_change(node, "docs/")
    assert change["files"] >= 20
    node.run("snapshot", "delete", "box", change["name"])
    leader.start()
    three.settle()
    assert scanned(leader, "box") == []
    undo(leader, change["undo"])
    verify(leader, files)


def test_every_protocol_is_watched(cluster: Cluster) -> None:
    node, (ana, ben, _) = office.start(cluster)
    files = documents("docs/", 20)
    write(ana.s3, "office", files)
    for number, key in enumerate(files):
        ben.delete(f"office/{key}", ["console", "s3", "webdav", "smb"][number % 4])

    change = wait_change(node, "docs/")
    assert (change["actor"], change["files"]) == ("ben", 20)
    undo(node, change["undo"])
    assert contents(node, "office", "docs/") == files


def test_a_pin_is_released_for_other_buckets_but_not_for_its_own(small_disk: Cluster) -> None:  # noqa: F811
    [node] = small_disk.nodes
    client = node.s3()
    for bucket in ("box", "other"):
        node.run("bucket", "create", bucket)
    node.run("bucket", "set", "box", "--history-size", "1MB")
    files = {key: content + os.urandom(2 * MIB) for key, content in documents("docs/").items()}
    put(node, files)
    put(node, encrypted(documents("docs/")))
    wait_change(node, "docs/")

    with pytest.raises(ClientError):
        for number in range(2000):
            client.put_object(Bucket="box", Key=f"junk/{number}", Body=os.urandom(2 * MIB))
    assert pins(node) == [("box", "docs/")]

    for number in range(2000):
        client.put_object(Bucket="other", Key=str(number), Body=os.urandom(2 * MIB))
        if not pins(node):
            break
    assert changes(node)[0]["gave_way"]
    wait_for(lambda: any("pin was released" in check["message"] for check in warnings(node)))


def test_the_set_up_schedules_homes_and_later_shares(cluster: Cluster) -> None:
    node = with_box(cluster)
    node.run("setup", "--admin", "ana")
    assert node.json("snapshot", "list")["schedules"] == {"home": {"every_secs": 86400, "keep": 30}}

    node.run("snapshot", "schedule", "home", "--off")
    node.run("bucket", "create", "camera")
    node.run("bucket", "set", "camera", "--history-size", "1MB")
    for bucket in ("camera", "box"):
        node.run("share", "add", bucket, "--user", "ana")
    wait_for(lambda: node.json("snapshot", "list", "box")["snapshots"])
    assert list(node.json("snapshot", "list")["schedules"]) == ["box"]

    assert node.json("setup", "--snapshots", "off")["changes"]
    assert not node.json("setup", "--admin", "ana")["changes"]


def test_monthly_backups_keep_files_that_restore_files_finds(cluster: Cluster, tmp_path: Path) -> None:
    node = with_box(cluster)
    put(node, {"docs/kept": b"kept", "docs/lost": b"lost", "docs/unwanted": b"unwanted"})
    node.run("backup", "target", "add", "nas", "dir", "--path", str(tmp_path), "--every", "off", "--keep", "1")
    node.run("backup", "create", "--target", "nas")
    node.run("rm", "box/docs/lost")
    node.run("rm", "box/docs/unwanted")
    skip_to(node, 40 * DAY_HOURS)
    node.run("backup", "create", "--target", "nas")

    report = node.json("backup", "restore-files", "box/docs/")
    assert (report["missing"], report["restored"]) == (2, 0)
    assert [(older["snapshot"], older["keys"]) for older in report["older"]] == [(1, ["docs/lost", "docs/unwanted"])]
    assert "would restore 2" in node.run("backup", "restore-files", "box/docs/", "--older", "--dry-run").stdout
    assert node.json("backup", "restore-files", "box/docs/", "--snapshot", "2")["missing"] == 0

    assert node.json("backup", "restore-files", "box/docs/lost")["snapshot"] == 1
    assert node.output("cat", "box/docs/lost") == b"lost"
    assert node.json("backup", "restore-files", "box/docs/", "--older")["restored"] == 1
    assert node.output("cat", "box/docs/unwanted") == b"unwanted"

    node.run("backup", "target", "set", "nas", "--keep-monthly", "0", "--free-now")
    node.run("backup", "create", "--target", "nas")
    assert "no snapshot has" in refused(node, "backup", "restore-files", "box/absent")
    assert len(node.json("backup", "list", "--target", "nas")) == 1

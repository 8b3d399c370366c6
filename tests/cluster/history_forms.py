"""Records and checks the stored forms of the trash, history budgets, retention holds, pins and erasure."""

import hashlib
import os
import shlex
import time
from pathlib import Path

from accounts import ok, own_key, person, piped, s3
from databases import sql
from nodes import Node, wait_for

DOCUMENTS = {f"docs/{number:02}.txt": f"Page {number}. ".ljust(400, "-") for number in range(24)}
SCHEDULES = [("snapshot", "schedule", "held"), ("volume", "snapshot", "schedule", "disk"), ("backup", "target", "set", "usb")]


def write(node: Node, bucket: str, key: str, content: str | bytes) -> None:
    node.s3().put_object(Bucket=bucket, Key=key, Body=content)


def read(node: Node, path: str) -> str:
    return node.run("cat", path).stdout


def large(seed: str) -> str:
    """Text that is too large for the log, and that still compresses in the archive."""
    return hashlib.sha256(seed.encode()).hexdigest() * 2000


def position(node: Node, bucket: str) -> int:
    return ok(node, node.ready, "GET", f"timeline/{bucket}")["last"]["position"]


def trash(node: Node, folder: str) -> list[dict]:
    return node.json("ls", "--deleted", folder)["deleted"]


def record_trash(node: Node) -> None:
    node.run("bucket", "create", "box")
    for number in range(4):
        write(node, "box", f"kept{number}", large(f"kept{number}"))
    for key, content in [("cv", "first"), ("twice", "older"), ("twice", large("erased")), ("f/early", "early")]:
        write(node, "box", key, content)
        node.run("rm", f"box/{key}")
    for key in ("cv", "f/a", "f/b"):
        write(node, "box", key, key)
    node.run("rm", "-r", "box/f/")

    ids = {}
    for entry in trash(node, "box"):
        ids.setdefault(entry["key"], entry["id"])
    node.run("undelete", "box", "--id", ids["cv"])
    node.run("erase", "box", "--id", ids["twice"])
    node.run("gc")


def record_budget(node: Node) -> None:
    node.run("bucket", "create", "small")
    write(node, "small", "d/x", "x")
    node.run("quota", "set", "small/d", "--size", "1MB")
    node.run("bucket", "set", "small", "--history-size", "1KiB")
    write(node, "small", "e/gone", "gone")
    node.run("rm", "small/e/gone")
    for number in range(4):
        write(node, "small", "d/f", str(number) * 600)
        if number == 0:
            first = position(node, "small")
    wait_for(lambda: node.run("cat", "small/d/f", "--at", str(first), check=False).returncode)
    write(node, "small", "position", str(first))


def record_holds(node: Node) -> None:
    node.run("bucket", "create", "held")
    node.run("volume", "create", "disk", "--size", "1M")
    target = Path(node.data).with_name("usb")
    target.mkdir()
    node.run("backup", "target", "add", "usb", "dir", "--path", target, "--every", "off", "--test-every", "off")
    for command in SCHEDULES:
        for keep in ("5", "1"):
            node.run(*command, "--every", "30d", "--keep", keep)
    node.run("volume", "snapshot", "create", "disk@first")
    node.run("volume", "snapshot", "restore", "disk@first")

    for number in range(3):
        node.run("stream", "append", "meter", "Read", str(number))
    node.run("stream", "retention", "meter", "--max-events", "1")
    node.run("db", "create", "shop")
    piped(node, f"power watts=1 {int(time.time()) - 86400}", "series", "write", "shop", "--precision", "s")
    node.run("series", "retention", "shop", "--keep", "1h")


def record_pin(node: Node) -> None:
    node.run("bucket", "create", "pinned")
    for key, content in DOCUMENTS.items():
        write(node, "pinned", key, content)
    for key in DOCUMENTS:
        write(node, "pinned", key, os.urandom(400))
    wait_for(lambda: node.json("snapshot", "list").get("mass_changes"))


def record_key_stamp(node: Node) -> None:
    """Two keys of one user have each written a file."""
    session = person(node, "ana", "--role", "member")
    keys = [own_key(node, session) for _ in range(2)]
    write(node, "box", "stamp", f"{keys[0]['access_key']} {position(node, 'home')}")
    for number, key in enumerate(keys):
        s3(node, key).put_object(Bucket="home", Key=f"ana/{number}", Body=b"new")


def populate_history(node: Node) -> None:
    record_trash(node)
    record_budget(node)
    record_holds(node)
    record_pin(node)
    record_key_stamp(node)
    node.run("owners", "map", "box", "--user", "1026=ana")


def check_history(node: Node) -> None:
    """The node's clock must be within the trash period of the recording."""
    node.run("gc", "--grace", "0s")
    node.run("scrub")
    assert [entry["key"] for entry in trash(node, "box")] == ["f/", "f/early", "twice"]
    node.run("undelete", "box/twice")
    assert [read(node, f"box/{key}") for key in ("cv", "cv (restored)", "twice")] == ["cv", "first", "older"]
    assert all(read(node, f"box/kept{number}") == large(f"kept{number}") for number in range(4))

    first = read(node, "small/position")
    assert node.run("ls", "small/d/", "--at", first, check=False).returncode
    node.run("ls", "small/e/", "--at", first)
    node.run("undelete", "small/e/gone")

    holds = [job for job in node.json("schedule", "list")["jobs"] if " from " in (job.get("keeps") or "")]
    assert len(holds) == len(SCHEDULES)
    assert "before-restore" in node.run("volume", "snapshot", "list", "disk").stdout
    node.run("stream", "retention", "meter", "--max-events", "1")
    assert node.run("stream", "read", "meter").stdout.count("Read") == 3
    node.run("series", "expire", "shop")
    assert sql(node, "shop", "select count(*) from stead_samples") == [[1]]

    key, before = read(node, "box/stamp").split()
    preview = node.json("restore", "home/ana/", "--at", before, "--by", key, "--dry-run")
    assert [change["key"] for change in preview["changes"]] == ["ana/0"]

    (change,) = node.json("snapshot", "list")["mass_changes"]
    node.run(*shlex.split(change["undo"])[1:])
    assert {key: read(node, f"pinned/{key}") for key in DOCUMENTS} == DOCUMENTS
    assert node.json("view", "rebuild")["equal"]

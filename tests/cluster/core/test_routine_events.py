"""Steady traffic, and the events that a node writes for it, leave a state checkpoint of constant size."""

import os
import re
import shutil
import subprocess
from collections import Counter
from pathlib import Path

from nbd import connect
from nodes import Cluster, Node, wait_for
from storage import put, settle, verify
from test_log_archive import checkpoint_file, drop


def archive(node: Node) -> tuple[Counter[bytes], int]:
    """Drops the log. Returns the checkpoint's lines by kind, and its uncompressed size."""
    node.run("gc", "--free-now")
    drop(node)
    content = subprocess.check_output(["zstdcat", checkpoint_file(node)])
    lines = [line for line in content.split(b"\n") if b'"correlation":' in line]
    return Counter(b" ".join(re.findall(rb'"(?:kind|owner|type)":"([^"]*)"', line)) for line in lines), len(content)


def test_steady_traffic_leaves_a_checkpoint_of_constant_size(cluster: Cluster, tmp_path: Path) -> None:
    node = cluster.found("--enable", "nbd")
    for bucket in "box", "camera":
        node.run("bucket", "create", bucket)
    node.run("bucket", "set", "camera", "--history-size", "1MiB", "--yes")
    node.run("volume", "create", "disk", "--size", "4M")
    (usb := tmp_path / "usb").mkdir()
    node.run("backup", "target", "add", "usb", "dir", "--path", usb, "--every", "off")
    node.run("snapshot", "schedule", "box", "--every", "1s", "--keep", "1")
    node.run("volume", "snapshot", "schedule", "disk", "--every", "1s", "--keep", "1")

    def traffic(rounds: int) -> None:
        for _ in range(rounds):
            snapshots = node.json("snapshot", "list", "box")
            for _ in range(3):
                put(node, {"still.jpg": os.urandom(600_000)}, "camera")
            with connect(node, "disk") as volume:
                volume.write(0, os.urandom(4096))
            wait_for(lambda: node.json("volume", "show", "disk")["node"] is None)
            node.run("backup", "create", "--target", "usb")
            node.run("gc", "--bucket", "camera", "--free-now")
            wait_for(lambda snapshots=snapshots: node.json("snapshot", "list", "box") != snapshots)
            archive(node)

    traffic(2)
    lines, size = archive(node)
    traffic(6)
    later_lines, later_size = archive(node)

    assert later_lines == lines
    # A schedule may be between creating a snapshot and deleting the previous one.
    assert later_size < size + 2000
    assert node.json("view", "rebuild")["equal"]


def test_a_rebuild_keeps_the_effects_of_discards_and_erasures(cluster: Cluster) -> None:
    node = cluster.found()
    node.run("bucket", "create", "box")
    put(node, {"erased": b"1", "outdated": b"old"})
    node.run("snapshot", "create", "box", "manual")
    put(node, {"outdated": b"new", "gap": b"first"})
    in_gap = main_position(node)
    node.run("rm", "box/erased", "box/outdated", "box/gap")
    node.run("erase", "box/erased", "--yes")
    node.run("gc", "--bucket", "box", "--free-now")

    drop(node)
    assert node.json("view", "rebuild")["equal"]
    node.kill()
    shutil.rmtree(Path(node.data, "state"))
    node.start()

    for key in "erased", "outdated":
        assert node.run("undelete", f"box/{key}", check=False).returncode != 0
    assert "has expired" in node.run("ls", "box", "--at", str(in_gap), check=False).stderr
    assert "created snapshot manual" in node.run("history", "bucket/box").stdout


def main_position(node: Node) -> int:
    return next(log["position"] for log in node.json("log", "archive")["logs"] if log["tenant"] == "main")


def test_a_store_recognizes_its_cluster_after_its_events_are_dropped(cluster: Cluster, tmp_path: Path) -> None:
    node = cluster.found()
    (nas := tmp_path / "nas").mkdir()
    node.run("store", "add", "nas", "dir", "--path", nas)
    node.run("bucket", "create", "box")
    node.run("bucket", "set", "box", "--store", "nas")

    def traffic(rounds: int) -> int:
        for _ in range(rounds):
            put(node, {"file": os.urandom(300_000)})
            settle(node)
            lines, _ = archive(node)
        return lines.total()

    # The events after the store's marker stay until the marker moves.
    assert traffic(2) + 4 >= traffic(6)

    # The marker falls behind, because each start appends an event.
    node.stop()
    nas.rename(tmp_path / "unplugged")
    node.start()
    drop(node)
    node.stop()
    (tmp_path / "unplugged").rename(nas)

    node.start()
    objects = put(node, {"later": os.urandom(300_000)})
    settle(node)
    verify(node, objects)
    assert "another copy" not in node.run("doctor", check=False).stdout

"""Records a crashed node with two directories in `storage.blocks`. See tests/compat/README.md."""

import subprocess
import sys
import time
from pathlib import Path

from compatibility import FIXTURES
from nodes import Node
from pools import Disks

RECORDED = Path("/tmp/stead-fixture")
DISKS = ["disk0", "disk1"]


def content(number):
    """3 MiB that compress well, in blocks that all differ."""
    return b"".join(f"{number:08}{piece:08}".encode() * 4096 for piece in range(48))


INDEXED = {f"indexed{number}": content(number) for number in range(8)} | {"small": b"in the data directory"}
UNINDEXED = {f"unindexed{number}": content(100 + number) for number in range(4)}
OBJECTS = INDEXED | UNINDEXED


def put(node, objects):
    for key, body in objects.items():
        node.s3().put_object(Bucket="box", Key=key, Body=body)


def record(node):
    paths = ", ".join(f'"{RECORDED / name}"' for name in DISKS)
    Path(node.data).mkdir(mode=0o700)
    Path(node.data, "stead.toml").write_text(f"[storage]\nblocks = [{paths}]\n")
    node.start().s3().create_bucket(Bucket="box")
    put(node, INDEXED)

    # Too little garbage for a compaction, so the packs get dead lists.
    deleted = {f"deleted{number}": content(200 + number)[:70_000] for number in range(12)}
    put(node, deleted)
    for key in deleted:
        node.s3().delete_object(Bucket="box", Key=key)
    time.sleep(3)
    node.run("gc", "--grace", "1s", "--retention", "1s")
    assert node.stop() == 0

    put(node.start(), UNINDEXED)
    node.kill()


if __name__ == "__main__":
    with Disks(RECORDED.parent) as parent:
        recorded = Node(parent.new(RECORDED.name) / "1", 1)
        try:
            record(recorded)
        finally:
            recorded.end()
        archive = FIXTURES / f"blocks-{sys.argv[1]}.tar.xz"
        subprocess.run(["tar", "--exclude=*.sock", "-cSJf", archive, "-C", RECORDED, "1", *DISKS], check=True)

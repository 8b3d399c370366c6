"""Limits the memory of a node with a control group."""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

from nodes import Node

ROOT = Path("/sys/fs/cgroup")


def _parent() -> tuple[Path, str]:
    """The group that the nodes' groups go below, and the name of its memory limit."""
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        if "memory" in controllers.split(","):
            return ROOT / "memory" / path.lstrip("/"), "memory.limit_in_bytes"
    # In version 2, a group with processes cannot give its children a controller.
    return ROOT, "memory.max"


@contextlib.contextmanager
def memory_limit(node: Node, size: int) -> Iterator[None]:
    """Applies to every later start of the node. The limit includes the node's page cache."""
    parent, limit = _parent()
    group = parent / f"stead-soak-{os.getpid()}-{node.number}"
    group.mkdir()
    try:
        (group / limit).write_text(str(size))
        node.prefix = ["sh", "-c", 'echo $$ > "$0" && exec "$@"', str(group / "cgroup.procs"), *node.prefix]
        yield
    finally:
        # A group with a process that is still exiting cannot be removed.
        with contextlib.suppress(OSError):
            for child in [*filter(Path.is_dir, group.iterdir()), group]:
                child.rmdir()

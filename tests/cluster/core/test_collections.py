"""Collecting by itself: a node that is off when its collection is due makes up for it after the next start."""

import json
import pathlib

from nodes import PATIENCE, Node, wait_for


def since(node):
    """When the node collected last, or began; nothing where it has not written that down yet."""
    file = pathlib.Path(node.data, "gc.json")
    return json.loads(file.read_text())["since"] if file.exists() else None


def test_a_collection_that_was_missed_is_made_up_for(tmp_path):
    node = Node(tmp_path / "node", 1)
    pathlib.Path(node.data).mkdir(mode=0o700)
    # With an hour between two, the pause after a start is less than a minute.
    pathlib.Path(node.data, "stead.toml").write_text("[gc]\nevery_hours = 1\n")
    try:
        node.start()
        first = wait_for(lambda: since(node))
        assert node.stop() == 0
        node.start()
        assert since(node) == first, "a restart does not begin the hour anew"
        assert node.stop() == 0
        pathlib.Path(node.data, "gc.json").write_text(json.dumps({"since": "2024-01-01T00:00:00Z"}))
        node.start()
        wait_for(lambda: since(node) >= first, limit=2 * PATIENCE, otherwise="it was due long ago")
    finally:
        node.end()

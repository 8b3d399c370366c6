"""Reading blocks back by itself: about once a month, however often the node is restarted meanwhile."""

import json
import os
import pathlib

import pytest

from nodes import Node, wait_for
from test_copies import MIB

# A thousandth of the period after a start a run begins that is due: seconds here.
HOURLY = "[scrub]\nevery_hours = 1\n"


@pytest.fixture
def node(tmp_path):
    node = Node(tmp_path / "node", 1)
    pathlib.Path(node.data).mkdir(mode=0o700)
    pathlib.Path(node.data, "stead.toml").write_text(HOURLY)
    yield node.start()
    node.end()


def kept(node):
    """What the node wrote down of its runs; nothing where it has not yet."""
    file = pathlib.Path(node.data, "scrub.json")
    return json.loads(file.read_text()) if file.exists() else None


def blocks(node):
    """What `stead doctor` says of the blocks."""
    said = json.loads(node.run("doctor", "--json", check=False).stdout)
    return next(check["message"] for check in said["checks"] if check["name"] == "blocks")


def test_a_run_that_is_due_begins_after_a_restart_and_none_before(node):
    first = wait_for(lambda: kept(node))
    node.s3().create_bucket(Bucket="box")
    node.s3().put_object(Bucket="box", Key="k", Body=os.urandom(3 * MIB))
    assert node.stop() == 0
    node.start()
    assert kept(node) == first, "a restart does not begin the month anew, and nothing was due"
    assert node.stop() == 0

    pathlib.Path(node.data, "scrub.json").write_text(json.dumps(first | {"since": "2024-01-01T00:00:00Z"}))
    node.start()
    done = wait_for(lambda: "found" in kept(node) and kept(node), otherwise="it was due long ago")
    assert done["found"]["complete"] and done["found"]["bytes"] >= 3 * MIB and done["found"]["damaged"] == []
    assert done["since"] >= first["since"] and "part" not in done
    assert node.stop() == 0
    node.start()
    assert done["since"][:10] in blocks(node), "the last run is known after a restart"


def test_a_run_that_was_interrupted_goes_on_where_it_was(node):
    first = wait_for(lambda: kept(node))
    node.s3().create_bucket(Bucket="box")
    node.s3().put_object(Bucket="box", Key="k", Body=os.urandom(3 * MIB))
    assert node.stop() == 0
    read = {"blocks": 1000, "bytes": 1 << 30, "damaged": [], "complete": False}
    part = {"next": 0, "found": read}
    pathlib.Path(node.data, "scrub.json").write_text(json.dumps(first | {"part": part}))
    node.start()
    done = wait_for(lambda: "found" in kept(node) and kept(node), otherwise="it did not go on")
    assert done["found"]["blocks"] > 1000 and done["found"]["bytes"] >= (1 << 30) + 3 * MIB

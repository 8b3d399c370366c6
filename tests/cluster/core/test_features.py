"""A build with only the feature `storage` serves files, names what it lacks, and keeps the data of other modules."""

import json
import os
from pathlib import Path

import pytest
from nodes import BINARY, wait_for

FILE_SERVER = os.environ["STEAD_FILE_SERVER_BIN"]


@pytest.fixture
def node(cluster):
    node = cluster.new()
    node.binary = FILE_SERVER
    cluster.nodes.append(node)
    return node


def test_it_serves_files_and_its_maintenance_works(node, tmp_path):
    node.start("--enable", "webdav", "--enable", "nfs")
    assert {"s3", "web", "webdav", "nfs"} <= set(node.ready["endpoints"])
    node.run("bucket", "create", "box")
    node.s3().put_object(Bucket="box", Key="note", Body=b"text")
    for command in ("user create ana", "status", "du", "gc", "scrub", "why box/note", "cluster can-lose", "dump", "--help"):
        node.run(*command.split())
    node.run("backup", "create", tmp_path / "backup")
    for binary in (BINARY, FILE_SERVER):
        assert node.stop() == 0
        node.binary = binary
        assert node.start().output("cat", "box/note") == b"text"


@pytest.mark.parametrize(
    ("command", "feature"),
    [
        ("db create shop", "database"),
        ("app --help", "compute"),
        ("fn list", "functions"),
        ("plan init", "lab"),
        ("node wake attic", "lab"),
        ("up --enable redis", "database"),
    ],
)
def test_a_missing_part_names_its_feature(node, command, feature):
    done = node.run(*command.split(), "--json", check=False)
    assert done.returncode == 1
    error = json.loads(done.stderr)["error"]
    assert "does not include" in error["message"]
    assert f"`{feature}`" in error["next"]
    assert feature in node.json("version")["missing_features"]
    assert not os.path.exists(node.data)


def test_a_database_survives_a_start_without_its_module(cluster):
    node = cluster.found()
    node.run("db", "create", "shop")
    node.run("db", "sql", "shop", "create table notes (body text); insert into notes values ('only in the journal')")
    node.kill()

    node.binary = FILE_SERVER
    refused = node.run("up", "--listen", node.listen, check=False)
    assert refused.returncode == 1
    assert "module databases" in refused.stderr
    assert "`database`" in refused.stderr

    node.binary = BINARY
    assert "only in the journal" in node.start().run("db", "sql", "shop", "select body from notes").stdout
    node.run("scrub")


def test_a_cluster_creates_no_data_that_a_member_cannot_protect(cluster):
    first, second = cluster.of(2).nodes
    assert second.stop() == 0

    def has_report_without_databases():
        wal = b"".join(path.read_bytes() for path in Path(first.data, "raft").glob("*.wal"))
        return wal.count(b"databases/deleted") < wal.count(b"volumes/deleted")

    assert not has_report_without_databases()
    second.binary = FILE_SERVER
    second.start()
    # A member reports its features in the background, and no command shows the reports.
    wait_for(has_report_without_databases)
    cluster.settle()
    refused = first.run("db", "create", "shop", check=False)
    assert refused.returncode == 1
    assert "support" in refused.stderr
    second.run("bucket", "create", "box")

"""Records a crashed node whose pool has manifests, checksums and a takeover. See tests/compat/README.md."""

import shutil
import subprocess
from pathlib import Path

from compatibility import FIXTURES
from databases import sql
from nodes import Node
from pools import Disks

RECORDED = Path("/tmp/stead-fixture")
ARCHIVE = FIXTURES / "replicas-3.tar.xz"
CONTENT = b"encrypted with secret.key"


def record(node, disk):
    node.start().s3().create_bucket(Bucket="box")
    node.run("disk", "add", disk)
    node.kill()
    shutil.rmtree(node.data)

    node.start("--from-disk", disk)
    node.s3().put_object(Bucket="box", Key="private", Body=CONTENT, ServerSideEncryption="AES256")
    node.run("db", "create", "app")
    sql(node, "app", "create table t as select 'only in the journal' as v")
    node.kill()


def verify(node):
    assert node.s3().get_object(Bucket="box", Key="private")["Body"].read() == CONTENT
    assert sql(node, "app", "select v from t") == [["only in the journal"]]


if __name__ == "__main__":
    with Disks(RECORDED.parent) as parent, Disks(parent.new(RECORDED.name)) as disks:
        recorded = Node(RECORDED / "1", 1)
        try:
            record(recorded, disks.new("disk"))
        finally:
            recorded.end()
        excluded = ["--exclude=*.sock", "--exclude=ballast"]
        subprocess.run(["tar", *excluded, "-cSJf", ARCHIVE, "-C", RECORDED, "1", "disk"], check=True)

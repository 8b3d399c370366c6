"""During a rolling upgrade from 1d823f41, open SMB files and names are protected whichever member serves SMB."""

import os

import smb2
from accounts import s3_code
from nodes import BINARY, wait_for
from prerequisites import require_fuse
from shares import Dav
from smb import port_of, user


def test_members_of_both_releases_ask_each_other(cluster, monkeypatch):
    def upgrade(node):
        assert node.stop() == 0
        node.binary = BINARY
        node.start()
        cluster.settle()

    def connect():
        wait_for(lambda: server.run("smb", "add", "box", check=False).returncode == 0)
        # The server may move while its node restarts.
        (holder,) = wait_for(lambda: [node for node in cluster.nodes if node.json("smb", "list")["serving"]])
        return smb2.Connection(port_of(holder), login)

    def refusal(node, key):
        return s3_code(node.s3().put_object, Bucket="box", Key=key, Body=b"refused")

    require_fuse()
    monkeypatch.setattr("nodes.BINARY", os.environ["STEAD_RELEASE_BIN"])
    cluster.settings += '[modules]\nenable = ["smb", "webdav"]\n'
    server = cluster.found()
    server.s3().create_bucket(Bucket="box")
    server.s3().put_object(Bucket="box", Key="folder/file", Body=b"first")
    login = user(server, "ana")
    server.run("smb", "add", "box")
    early = cluster.add()
    late = cluster.add()
    cluster.settle()

    upgrade(early)
    with connect().opened("folder/file", smb2.MAY_WRITE):
        assert refusal(early, "folder/file") == "OperationAborted"
    assert refusal(early, "folder") == "FileFolderConflict"
    early.s3().put_object(Bucket="box", Key="mixed", Body=b"mixed")
    assert late.s3().get_object(Bucket="box", Key="mixed")["Body"].read() == b"mixed"

    upgrade(server)
    dav = Dav(late, server.ready["access_key"], server.ready["secret_key"])
    with connect().opened("folder/file", smb2.MAY_WRITE):
        assert dav("PUT", "/box/folder/file", b"refused").status == 423

    upgrade(late)
    late.s3().put_object(Bucket="box", Key="upgraded", Body=b"upgraded")
    assert refusal(early, "upgraded/below") == "FileFolderConflict"

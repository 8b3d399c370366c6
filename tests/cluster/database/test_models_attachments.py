"""Object columns: protection from GC, access, and release."""

import random

import pytest
from access import User
from models import Database
from nodes import wait_for

CONTENT = random.Random(22).randbytes(2_500_000)


@pytest.fixture
def node(cluster):
    cluster.settings = "[models]\nattachment_grace_secs = 1\n"
    return cluster.found()


def stored_bytes(node):
    # Unlike --free-now, this keeps the history of databases.
    node.run("gc", "--retention", "0s", "--grace", "0s")
    return node.status()["blocks"]["bytes"]


@pytest.mark.essential
def test_content_is_protected_until_no_database_or_history_needs_it(node):
    def sweep():
        return node.json("attachment", "sweep")

    db, s3 = Database(node), node.s3()
    s3.create_bucket(Bucket="photos")
    s3.put_object(Bucket="photos", Key="a/b.jpg", Body=CONTENT)
    db.sql("create table photos(image object)")
    cid = db.command("attachment", "add", "--object", "photos/a/b.jpg").strip()
    db.sql("insert into photos values ($1)", cid)
    node.run("db", "branch", db.name, "copy")
    node.run("db", "delete", db.name)
    s3.delete_object(Bucket="photos", Key="a/b.jpg")
    assert sweep() == {"used": 1, "retained": 0, "released": 0}
    assert stored_bytes(node) > len(CONTENT)
    node.kill()
    node.start()
    assert node.output("attachment", "get", "copy", cid) == CONTENT

    copy = Database(node, "copy")
    [[before]] = copy.sql("select strftime('%FT%R:%fZ', 'now')")
    copy.sql("delete from photos")
    wait_for(lambda: sweep()["retained"])
    assert "must be the CID" in copy.refused(
        {"op": "sql", "sql": "insert into photos values ($1)", "parameters": [cid]}
    )
    assert sweep()["released"] == 0 and stored_bytes(node) > len(CONTENT)
    assert node.output("attachment", "get", "copy", cid, "--at", before) == CONTENT

    # Without a trash period, a shorter history applies at once.
    node.stop()
    with open(f"{node.data}/stead.toml", "a") as settings:
        settings.write("\n[trash]\nkeep_days = 0\n")
    node.start()
    node.run("db", "set", "copy", "--history", "0s")
    wait_for(lambda: sweep()["released"])
    wait_for(lambda: stored_bytes(node) < len(CONTENT) / 2)


@pytest.mark.essential
def test_a_failed_scan_releases_nothing(node, tmp_path):
    (tmp_path / "file").write_bytes(b"content")
    db, wide = Database(node), Database(node)
    db.command("attachment", "add", tmp_path / "file")
    node.run("db", "delete", db.name)
    # More columns than one compound query can read.
    columns = ", ".join(f"c{number} object" for number in range(501))
    node.run("db", "sql", wide.name, f"create table wide({columns})")
    assert f"cannot scan database {wide.name}" in node.run("attachment", "sweep", check=False).stderr
    node.run("db", "delete", wide.name)
    assert node.json("attachment", "sweep") == {"used": 0, "retained": 1, "released": 0}


def test_a_cid_grants_nothing(cluster, tmp_path):
    node = cluster.found()
    owner, stranger = User(node, "owner"), User(node, "stranger")
    db, other = Database(node, user=owner), Database(node, user=stranger)
    cid = owner.json(f"databases/{db.name}/attachments", "secret")["cid"]
    assert owner.json(f"databases/{db.name}/attachments/{cid}") == "secret"
    assert stranger.call(f"databases/{db.name}/attachments/{cid}").status == 403
    shared = Database(node)
    reader = User(node, "reader", "--bucket", shared.name, "--bucket", db.name, "--read-only")
    assert reader.call(f"databases/{db.name}/attachments/{cid}").status == 403
    assert b"does not exist" in reader.call(f"databases/{shared.name}/attachments/{cid}").read()
    (tmp_path / "file").write_text('"shared"')
    added = shared.command("attachment", "add", tmp_path / "file").strip()
    assert reader.json(f"databases/{shared.name}/attachments/{added}") == "shared"
    assert reader.call(f"databases/{shared.name}/attachments", "more").status == 403

    # This table has no checks yet, so its value is reported.
    node.run("db", "sql", other.name, f"create table files(file object); insert into files values ('{cid}')")
    missing = [{"cid": cid, "size": None, "references": 1}]
    assert node.json("attachment", "list", other.name) == missing
    other.sql("create table checked(file OBJECT)")
    assert "files.file must be the CID" in other.refused({"op": "sql", "sql": "update files set file = 'typo'"})
    other.sql("insert into stead_attachments values ($1, 8, 0, 'guess')", cid)
    assert b"does not exist" in stranger.call(f"databases/{other.name}/attachments/{cid}").read()
    assert node.json("attachment", "list", other.name) == missing

    owner.s3.create_bucket(Bucket="private")
    owner.s3.put_object(Bucket="private", Key="plain", Body=b"")
    owner.s3.put_object(Bucket="private", Key="encrypted", Body=b"text", ServerSideEncryption="AES256")
    assert stranger.call(f"databases/{other.name}/attachments", {}, source="private/plain").status == 403
    assert b"is encrypted" in owner.call(f"databases/{db.name}/attachments", {}, source="private/encrypted").read()
    empty = owner.json(f"databases/{db.name}/attachments", {}, source="private/plain")["cid"]
    assert node.output("attachment", "get", db.name, empty) == b""

"""Copies and moves between a home and a shared bucket, and what an undelete returns."""

import os
from concurrent.futures import ThreadPoolExecutor

import pytest
from accounts import call, person
from conftest import made
from shares import keys, mounted


@pytest.fixture(scope="module")
def node():
    for cluster in made():
        yield cluster.found()


def bucket(node, name, files):
    node.run("bucket", "create", name)
    client = node.s3()
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda key: client.put_object(Bucket=name, Key=key, Body=files[key]), files))


def read(node, name, key):
    return node.s3().get_object(Bucket=name, Key=key)["Body"].read()


def test_a_member_transfers_only_within_its_access(node):
    ana = person(node, "ana", "--role", "member")
    person(node, "ben", "--role", "member")
    bucket(node, "family", {})
    bucket(node, "library", {"books/a": b"book"})
    node.run("share", "add", "family", "--user", "ana", "--write")
    node.run("share", "add", "library", "--user", "ana")
    node.s3().put_object(Bucket="home", Key="ana/photo", Body=b"photo", Metadata={"mtime": "7"})

    def transfer(source, target, **options):
        body = dict(zip(["bucket", "from", "to_bucket", "to"], source.split("/", 1) + target.split("/", 1), strict=True))
        return call(node, ana, "POST", "transfer", body | options).status

    assert transfer("home/ana/photo", "family/photo", delete_source=True) == 200
    assert float(node.s3().head_object(Bucket="family", Key="photo")["Metadata"]["mtime"]) == 7
    assert transfer("library/books/", "home/ana/books/", delete_source=True) == 403
    assert transfer("library/books/", "home/ana/books/") == 200
    assert transfer("library/books/a", "family/photo") == 409
    assert transfer("family/photo", "library/photo") == 403
    assert transfer("home/ben/", "family/ben/") == 403
    assert transfer("family/photo", "home/ana/missing/photo") == 404
    assert transfer("home/ana/books/", "home/ana/books/inner/") == 400
    assert keys(node, "home") == ["ana/", "ana/books/", "ana/books/a", "ben/"]


def test_a_large_move_stops_at_the_quota_and_continues(node):
    files = {f"d/{number % 3}/{number}": b"x" * 10 for number in range(450)}
    folders = dict.fromkeys(["d/", "d/0/", "d/1/", "d/2/", "d/empty/"], b"")
    bucket(node, "large", files | folders)
    bucket(node, "small", {})
    node.run("quota", "set", "small", "--size", "3KiB")
    refused = node.run("mv", "large/d/", "small/d/", check=False).stderr
    assert "quota" in refused and "--merge" in refused
    assert set(keys(node, "large") + keys(node, "small")) == set(files | folders)
    node.run("quota", "set", "small", "--size", "1MiB")
    node.run("mv", "--merge", "large/d/", "small/d/")
    assert keys(node, "large") == []
    assert keys(node, "small") == sorted(files | folders)


def test_a_copy_is_encrypted_and_a_merge_compares_content(node):
    data = os.urandom(3_000_000)
    bucket(node, "plain", {"d/big": data, "d/edited": b"old", "d/empty": b""})
    bucket(node, "vault", {})
    rules = {"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]}
    node.s3().put_bucket_encryption(Bucket="vault", ServerSideEncryptionConfiguration=rules)
    assert node.json("mv", "--keep-source", "plain/d/", "vault/d/")["files"] == 3
    node.s3().put_object(Bucket="plain", Key="d/edited", Body=b"new")
    merged = node.run("mv", "--merge", "plain/d/", "vault/d/", check=False)
    assert merged.returncode != 0 and "d/edited" in merged.stderr
    assert keys(node, "plain") == ["d/edited"]
    assert read(node, "vault", "d/edited") == b"old"
    node.run("mv", "vault/d/big", "plain")
    assert node.s3().head_object(Bucket="plain", Key="big")["ServerSideEncryption"] == "AES256"
    assert read(node, "plain", "big") == data


@pytest.mark.parametrize("is_versioned", [False, True])
def test_an_undelete_joins_hard_links_but_not_old_names(node, is_versioned):
    name = "versioned" if is_versioned else "links"
    bucket(node, name, {"a": b"linked", "first": b"renamed"})
    if is_versioned:
        node.s3().put_bucket_versioning(Bucket=name, VersioningConfiguration={"Status": "Enabled"})
    with mounted(node, bucket=name) as box:
        for link in "bc":
            os.link(box / "a", box / link)
        for link in "abc":
            (box / link).unlink()
        (box / "first").rename(box / "second")
        (box / "second").rename(box / "third")
    node.run("undelete", f"{name}/second")
    node.run("undelete", f"{name}/")
    with mounted(node, bucket=name) as box:
        assert [(box / link).stat().st_nlink for link in ["a", "b", "c", "second"]] == [3, 3, 3, 1]


def test_an_undelete_from_a_snapshot_warns(node):
    bucket(node, "pruned", {"file": b"old"})
    node.run("snapshot", "create", "pruned", "before")
    node.s3().put_object(Bucket="pruned", Key="file", Body=b"new")
    node.run("rm", "pruned/file")
    assert "snapshot" not in node.run("undelete", "pruned/file").stderr
    node.run("rm", "pruned/file")
    node.run("gc", "--free-now")
    warning = node.run("undelete", "pruned/file").stderr
    assert read(node, "pruned", "file") == b"old"
    assert "from a snapshot" in warning

"""Deleted data is no longer served, abandoned uploads expire, and `du` reports what is left."""

import hashlib
import json

import pytest
from access import fetch
from accounts import ok, person, send
from conftest import made
from nodes import wait_for
from searching import found, settle
from test_solid import PUBLIC

KEY = "folder/note.txt"


@pytest.fixture(scope="module")
def node():
    for cluster in made():
        cluster.settings = '[modules]\nenable = ["solid", "search"]\n[s3]\nlifecycle_day_seconds = 1\n'
        yield cluster.found()


def import_tree(node, file, target, *contents):
    """Imports one directory for each content, with the files note.txt and other. Their CIDs differ from those of uploads."""
    sections = []

    def field(tag, value):
        return bytes([tag, len(value)]) + value

    def block(data):
        cid = b"\x01\x70\x12\x20" + hashlib.sha256(data).digest()
        sections.append(cid + data)
        return cid

    def link(name, content):
        cid = block(field(0x0A, b"\x08\x02" + field(0x12, content) + bytes([0x18, len(content)])))
        return field(0x12, field(0x0A, cid) + field(0x12, name))

    roots = [block(link(b"note.txt", content) + link(b"other", b"other") + field(0x0A, b"\x08\x01")) for content in contents]
    header = b"\xa2eroots" + bytes([0x80 + len(roots)]) + b"".join(b"\xd8\x2a\x58\x25\0" + root for root in roots) + b"gversion\x01"
    # The varint of a length from 128 to 255 is that byte, followed by 1.
    file.write_bytes(b"".join(bytes([len(part)]) + b"\x01" * (len(part) > 127) + part for part in [header, *sections]))
    return node.json("ipfs", "import", str(file), target)["roots"]


def serves(url, **headers):
    with fetch(url, headers=headers) as response:
        assert response.status < 500
        return response.status == 200


@pytest.mark.parametrize(
    ("bucket", "deletion"),
    [("object", f"rm object/{KEY}"), ("tree", "rm -r tree/folder/"), ("whole", "rm -r whole/; bucket delete whole")],
)
def test_no_way_of_publishing_serves_a_deleted_file(node, tmp_path, bucket, deletion):
    s3 = node.s3()
    s3.create_bucket(Bucket=bucket)
    [root] = import_tree(node, tmp_path / "car", f"{bucket}/folder", f"addresses of {bucket}".encode())
    cid = s3.head_object(Bucket=bucket, Key=KEY)["ResponseMetadata"]["HTTPHeaders"]["x-stead-cid"]
    everyone = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket}/*"}
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [everyone]}))
    s3.put_bucket_website(Bucket=bucket, WebsiteConfiguration={"IndexDocument": {"Suffix": "note.txt"}})
    s3.put_object(Bucket=bucket, Key=".acl", Body=PUBLIC)
    node.run("pod", "create", bucket, "--owner", "https://id.example.org/owner#me")
    node.run("index", "add", bucket)
    settle(node)
    publication = node.json("ipfs", "publish", bucket)
    presigned = s3.generate_presigned_url("get_object", {"Bucket": bucket, "Key": KEY})
    session = person(node, bucket, "--role", "admin")
    file_link = ok(node, session, "POST", "shares/links", {"path": f"{bucket}/{KEY}"})["url"]
    folder_link = ok(node, session, "POST", "shares/links", {"path": f"{bucket}/folder/"})["url"]
    at = node.ready["endpoints"]
    immediate = {
        "public bucket": lambda: serves(f"{at['s3']}/{bucket}/{KEY}"),
        "website": lambda: serves(f"{at['s3']}/folder/", Host=f"{bucket}.s3-website.localhost"),
        "presigned URL": lambda: serves(presigned),
        "file link": lambda: serves(file_link),
        "folder link": lambda: b"note.txt" in fetch(folder_link).read(),
        "Solid": lambda: serves(f"{at['solid']}/{bucket}/{KEY}"),
        "thumbnail": lambda: send(node, session, "GET", f"thumbnails/{bucket}/{KEY}").status == 200,
        "search": lambda: f"{bucket}/{KEY}" in found(node, "addresses"),
    }
    delayed = [
        f"ipns/{publication['ipns']}/{KEY}",
        f"ipfs/{publication['cid']}/{KEY}",
        f"ipfs/{cid}",
        f"ipfs/{root}/note.txt",
        f"ipfs/{root}?format=car",
        f"routing/v1/providers/{root}",
    ]
    assert [way for way, is_served in immediate.items() if not is_served()] == []
    assert [path for path in delayed if not serves(f"{at['ipfs']}/{path}")] == []

    for command in deletion.split(";"):
        node.run(*command.split())
    assert [way for way, is_served in immediate.items() if is_served()] == []
    for path in delayed:
        wait_for(lambda path=path: not serves(f"{at['ipfs']}/{path}"), 10, path)


def test_an_overwritten_import_is_withheld_but_kept(node, tmp_path):
    node.run("bucket", "create", "site")
    changed, untouched = import_tree(node, tmp_path / "car", "site/trees", b"first", b"second")

    def public():
        node.run("ipfs", "publish", "site")  # Waits for the index.
        return [root for root in (changed, untouched) if serves(f"{node.ready['endpoints']['ipfs']}/ipfs/{root}/note.txt")]

    assert public() == [changed, untouched]
    place = {"Bucket": "site", "Key": f"trees/{changed}/note.txt"}
    node.s3().put_object(**place, Body=b"FIRST")
    assert public() == [untouched]
    node.stop()
    node.start()
    assert public() == [untouched]
    assert b"first" in node.output("ipfs", "export", changed, "-")
    node.s3().put_object(**place, Body=b"first")
    assert public() == [changed, untouched]


def test_idle_uploads_expire_unless_a_rule_keeps_them(node):
    s3 = node.s3()
    s3.create_bucket(Bucket="films")
    rule = {"Status": "Enabled", "Filter": {"Prefix": "kept"}, "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 3000}}
    s3.put_bucket_lifecycle_configuration(Bucket="films", LifecycleConfiguration={"Rules": [rule]})
    for key in ("kept", "s3"):
        upload = s3.create_multipart_upload(Bucket="films", Key=key)["UploadId"]
        s3.upload_part(Bucket="films", Key=key, UploadId=upload, PartNumber=1, Body=key.encode())
    ok(node, node.ready, "POST", "uploads", {"bucket": "films", "key": "console"})

    def unfinished():
        [row] = node.json("du", "bucket/films")["resources"]
        return row["uploads"], row["upload_bytes"]

    assert unfinished() == (3, 6)
    wait_for(lambda: unfinished() == (1, 4))
    assert "bucket/films has 1 unfinished upload" in node.run("du").stderr


def test_an_operator_sees_no_names_of_other_tenants(node):
    node.run("tenant", "create", "acme")
    key = node.json("key", "create", "boss", "--tenant", "acme")
    s3 = node.s3(access_key=key["access_key"], secret_key=key["secret_key"])
    s3.create_bucket(Bucket="merger")
    s3.put_object(Bucket="merger", Key="plan", Body=b"plan")
    operator = person(node, "olga", "--role", "operator")
    for path in ("usage", "usage?estimate=true"):
        assert "bucket/merger" in str(ok(node, node.ready, "GET", path))
        rows = ok(node, operator, "GET", path)["resources"]
        assert [(row["tenant"], row["resource"]) for row in rows if row["tenant"] != "main"] == [("*", "tenants/other")]

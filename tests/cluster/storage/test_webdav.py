"""WebDAV with litmus and rclone, its access rules, and requests that must change nothing."""

import hashlib
import json
import os
import re
import socket
import subprocess
from urllib.parse import urlsplit

import pytest
from shares import Dav, export, keys, node  # noqa: F401
from storage import MIB, put, verify

LOCK = b'<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope><locktype><write/></locktype><owner>Ada Lovelace</owner></lockinfo>'


@pytest.mark.essential
def test_litmus(node, tmp_path):  # noqa: F811
    dav = Dav(node)
    done = subprocess.run(["litmus", "-k", f"{dav.url}/box/", dav.user, dav.password], cwd=tmp_path, capture_output=True, check=False)
    output = done.stdout.decode(errors="replace")
    assert sum(int(count) for count in re.findall(r"tests run: (\d+) passed", output)) == 104, output


def test_rclone_copies_a_tree_that_s3_reads(node, tmp_path):  # noqa: F811
    tree = {"a/photo é #1?.jpg": os.urandom(3 * MIB + 1), "a/b/empty": b"", "100%.txt": b"text"}
    for name, body in tree.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_bytes(body)
    dav = Dav(node)
    password = subprocess.check_output(["rclone", "obscure", "-"], input=dav.password, text=True).strip()
    remote = ["--config", "", "--webdav-url", dav.url, "--webdav-user", dav.user, f"--webdav-pass={password}"]
    subprocess.run(["rclone", *remote, "sync", tmp_path, ":webdav:box"], check=True)
    subprocess.run(["rclone", *remote, "check", "--download", tmp_path, ":webdav:box"], check=True)
    verify(node, tree)
    name = "a/photo é #1?.jpg"
    head = node.s3().head_object(Bucket="box", Key=name)
    assert (head["ContentType"], head["ETag"]) == ("image/jpeg", f'"{hashlib.md5(tree[name]).hexdigest()}"')


def test_keys_policies_and_revocation(node):  # noqa: F811
    put(node, {"open": b"1", "private/file": b"2"})
    node.s3().create_bucket(Bucket="other")
    key = node.json("key", "create", "reader", "--bucket", "box", "--read-only")
    reader = Dav(node, key["access_key"], key["secret_key"])
    deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::box/private/*"}
    node.s3().put_bucket_policy(Bucket="box", Policy=json.dumps({"Version": "2012-10-17", "Statement": [deny]}))
    assert reader.list("/") == ["box"] and reader("GET", "/box/open").body == b"1"
    refused = [("GET", "/box/private/file"), ("GET", "/other/x"), ("PUT", "/box/new"), ("DELETE", "/box/open")]
    assert [reader(*request).status for request in [*refused, ("MKCOL", "/box/d"), ("LOCK", "/box/open", LOCK)]] == [403] * 6
    key = node.json("key", "create", "writer", "--bucket", "box")
    writer = Dav(node, key["access_key"], key["secret_key"])
    assert [writer.move("/box/private/file", "/box/leak", method) for method in ["MOVE", "COPY"]] == [403, 403]
    assert writer.move("/box/private/", "/box/leak/") == 403
    assert Dav(node, secret_key="wrong")("GET", "/box/open").status == 401
    node.run("key", "revoke", reader.user)
    assert reader("GET", "/box/open").status == 401
    assert keys(node) == ["open", "private/file"]


@pytest.mark.essential
def test_bad_requests_change_nothing(node):  # noqa: F811
    objects, dav = put(node, {"dir/sub/file": b"kept", "file": b"old"}), Dav(node)
    assert [dav.move("/box/dir/sub/", "/box/dir/"), dav.move("/box/dir/", "/box/dir/sub/x/"), dav("DELETE", "/box/").status] == [403] * 3
    assert dav("PUT", "/box/" + "n" * 256, b"x").status == 414
    assert dav("PUT", "/box/missing/file", b"x").status == 409
    assert dav("PUT", "/box/dir", b"x").status == 405
    assert dav("PUT", "/box/file", b"x", If_Match='"other"').status == 412
    assert dav("PUT", "/box/file", b"x", If_None_Match="*").status == 412
    assert dav("PROPFIND", "/box/", b"<a>" * 20_000, Depth="0").status == 413
    assert dav("PROPFIND", "/box/", b'<!DOCTYPE a [<!ENTITY b "c">]><a/>', Depth="0").status == 400
    address = urlsplit(dav.url)
    with socket.create_connection((address.hostname, address.port)) as cut:
        cut.sendall(f"PUT /box/file HTTP/1.1\r\nHost: x\r\nAuthorization: {dav.authorization}\r\nContent-Length: 9\r\n\r\nnew".encode())
        cut.shutdown(socket.SHUT_WR)
        assert b" 20" not in cut.recv(12)
    assert keys(node) == sorted(objects)
    verify(node, objects)


def test_ranges_and_moves_between_buckets(node):  # noqa: F811
    body, dav = os.urandom(2 * MIB + 5), Dav(node)
    put(node, {"file": body})
    assert dav("PUT", "/box/file", b"patch", Content_Range=f"bytes {MIB - 2}-{MIB + 2}/*").status == 204
    assert dav("GET", "/box/file", Range=f"bytes={MIB - 3}-{MIB + 3}").body == body[MIB - 3 : MIB - 2] + b"patch" + body[MIB + 3 : MIB + 4]
    assert [dav("MKCOL", "/other").status, dav.move("/box/file", "/other/file")] == [201, 201]
    assert (keys(node), keys(node, "other")) == ([], ["file"])


def test_a_lock_holds_on_every_node_and_for_its_key_only(cluster):
    first = export(cluster, 2)
    here, there = Dav(first), Dav(cluster.nodes[1], first.ready["access_key"], first.ready["secret_key"])
    token = here("LOCK", "/box/report", LOCK, Timeout="Second-600").headers["Lock-Token"]
    assert there("PUT", "/box/report", b"x").status == 423 and there("LOCK", "/box/report", LOCK).status == 423
    assert b"Ada Lovelace" in there("PROPFIND", "/box/report", Depth="0").body
    log = first.output("log", "--json")
    assert b"locked" in log and b"Ada Lovelace" not in log
    key = first.json("key", "create", "other", "--bucket", "box")
    assert Dav(first, key["access_key"], key["secret_key"])("PUT", "/box/report", b"x", If=f"({token})").status == 423
    assert there("PUT", "/box/report", b"mine", If=f"({token})").status == 204
    assert there("UNLOCK", "/box/report", Lock_Token=token).status == 204
    assert here("PUT", "/box/report", b"late", If=f"({token})").status == 412
    assert here("GET", "/box/report").body == b"mine"


def test_a_refused_upload_gets_its_status_over_http2(cluster, tmp_path):
    member = cluster.found("--enable", "webdav", "--tls", "auto")
    member.run("bucket", "create", "box")
    member.run("quota", "set", "box", "--size", "1MB")
    (tmp_path / "ca").write_text(member.run("tls", "ca").stdout)
    (tmp_path / "file").write_bytes(bytes(6 * MIB))
    dav = Dav(member)
    curl = ["curl", "-sSo", os.devnull, "-w", "%{http_version} %{http_code}", "--cacert", "ca", "-u", f"{dav.user}:{dav.password}", "-T", "file"]
    statuses = [subprocess.check_output([*curl, f"{dav.url}/box/{path}"], cwd=tmp_path) for path in ["file", "missing/file"]]
    assert statuses == [b"2 507", b"2 409"]

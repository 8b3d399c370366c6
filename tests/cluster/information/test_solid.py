"""A bucket as a Solid pod, with Inrupt's client and a real OpenID provider."""

import select
from concurrent.futures import ThreadPoolExecutor

import pytest
from access import fetch, read_until_closed, stalled_upload
from information import javascript
from servers import free_port

PUBLIC = """@prefix acl: <http://www.w3.org/ns/auth/acl#>.
<#all> a acl:Authorization; acl:agentClass <http://xmlns.com/foaf/0.1/Agent>; acl:default <./>; acl:mode acl:Read."""


def test_a_client_uses_and_shares_a_pod(cluster):
    cluster.settings = "[solid]\nallow_private_issuers = true\n"
    node, port = cluster.found("--enable", "solid"), free_port()
    client = node.s3()
    client.create_bucket(Bucket="pod")
    client.put_object(Bucket="pod", Key="from-s3.txt", Body=b"S3")
    key = node.json("key", "create", "pod", "--bucket", "pod")["access_key"]
    url = node.json("pod", "create", "pod", "--owner", f"http://127.0.0.1:{port}/profiles/owner#me", "--key", key)["url"]
    javascript("solid.mjs", url, port)
    assert b"<#it>" in client.get_object(Bucket="pod", Key="notes/shopping list")["Body"].read()

    for acl, status in [(PUBLIC + " broken", 401), (PUBLIC, 200)]:
        client.put_object(Bucket="pod", Key=".acl", Body=acl)
        assert fetch(f"{url}from-s3.txt").status == status
    assert [fetch(url + path).status for path in ("notes/a.png", "notes%2Fa.png", "notes//a.png", "x/%2E%2E/notes/a.png")] == [401, 400, 400, 400]
    client.put_object(Bucket="pod", Key=".acl", Body=PUBLIC.replace("acl:Read", "acl:Write"))
    upload = stalled_upload("PUT", f"{url}from-s3.txt")
    assert not select.select([upload], [], [], 1)[0]
    node.run("key", "revoke", key)
    assert b" 403 " in read_until_closed(upload)
    assert fetch(f"{url}from-s3.txt").status == 403


def test_append_access_cannot_rewrite_a_notification(cluster):
    node = cluster.found("--enable", "solid")
    client, like = node.s3(), b'{"type": "Like", "undefinedTerm": true}'
    client.create_bucket(Bucket="pod")
    client.put_object(Bucket="pod", Key="like", Body=like, ContentType="application/activity+json")
    url = node.json("pod", "create", "pod", "--owner", "https://id.example.org/ana#me")["url"] + "like"
    for mode, status in [("acl:Append", 401), ("acl:Write", 204)]:
        assert client.get_object(Bucket="pod", Key="like")["Body"].read() == like
        client.put_object(Bucket="pod", Key=".acl", Body=PUBLIC.replace("acl:Read", mode))
        assert fetch(url, "PATCH", b"INSERT DATA {}", {"Content-Type": "application/sparql-update"}).status == status


@pytest.mark.full
def test_a_containers_etag_covers_every_page_and_every_protocol(cluster):
    node = cluster.found("--enable", "solid")
    client = node.s3()
    client.create_bucket(Bucket="pod")
    client.put_object(Bucket="pod", Key=".acl", Body=PUBLIC)
    url = node.json("pod", "create", "pod", "--owner", "https://id.example.org/ana#me")["url"] + "large/"
    with ThreadPoolExecutor(16) as pool:
        list(pool.map(lambda number: client.put_object(Bucket="pod", Key=f"large/{number:04}"), range(1001)))
    response = fetch(url)
    unchanged = {"If-None-Match": response.headers["ETag"]}
    assert response.read().count(b"#contains>") == 1001 and fetch(url, headers=unchanged).status == 304
    client.put_object(Bucket="pod", Key="large/last")
    response = fetch(url, headers=unchanged)
    assert response.status == 200 and response.read().count(b"#contains>") == 1002


def test_a_pod_serves_only_the_files_that_everyone_may_read(cluster):
    node = cluster.found("--enable", "solid")
    client = node.s3()
    client.create_bucket(Bucket="pod")
    for key, mode in [(".acl", 0o600), ("open", 0o644), ("private", 0o600), ("closed/", 0o700), ("closed/file", 0o644)]:
        client.put_object(Bucket="pod", Key=key, Body=PUBLIC, Metadata={"stead-posix": f'- {{"mode":{mode},"uid":1026}}'})

    url = node.json("pod", "create", "pod", "--owner", "https://id.example.org/ana#me")["url"]
    assert [fetch(url + path).status for path in ("open", "private", "closed/", "closed/file")] == [200, 403, 403, 403]

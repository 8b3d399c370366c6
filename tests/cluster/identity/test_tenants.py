"""Tenants: separate names, logs, keys and quotas, and their deletion."""

import random
from pathlib import Path

import pytest
from access import fetch
from accounts import call, command, ok, person, piped, s3, s3_code, sign_in
from databases import request
from nodes import wait_for
from storage import local_bytes, refused

LARGE = random.Random(1).randbytes(3 << 20)


def tenant(node, name, *options):
    """Creates a tenant whose bucket `box` has two objects, and returns a key."""
    node.run("tenant", "create", name, *options)
    key = node.json("key", "create", "app", "--tenant", name)
    client = s3(node, key)
    client.create_bucket(Bucket="box")
    client.put_object(Bucket="box", Key="small", Body=f"content of {name}".encode())
    client.put_object(Bucket="box", Key="large", Body=LARGE)
    return key


def verify(node, key, name):
    client = s3(node, key)
    assert [client.get_object(Bucket="box", Key=own)["Body"].read() for own in ("small", "large")] == [
        f"content of {name}".encode(),
        LARGE,
    ]


@pytest.fixture
def node(cluster):
    return cluster.found()


def test_names_logs_and_content_are_separate(node):
    node.s3().create_bucket(Bucket="box")
    cid = node.s3().put_object(Bucket="box", Key="large", Body=LARGE)["ResponseMetadata"]["HTTPHeaders"]["x-stead-cid"]
    acme, beta = tenant(node, "acme"), tenant(node, "beta")
    node.kill()
    node.start()
    verify(node, acme, "acme")
    verify(node, beta, "beta")
    assert [item["Key"] for item in node.s3().list_objects_v2(Bucket="box")["Contents"]] == ["large"]
    assert {log["tenant"] for log in node.status()["logs"]} == {"acme", "beta", "main", "system"}
    assert not [
        file for file in Path(node.data).rglob("*") if file.is_file() and b"content of acme" in file.read_bytes()
    ]

    admin = person(node, "acme/ana", "--role", "admin")
    assert len(ok(node, admin, "GET", "log")["items"]) == 3
    for path in (
        "log?tenant=main",
        "log?tenant=system",
        "keys?tenant=beta",
        "users?tenant=main",
        "audit?tenant=beta",
        "secrets?tenant=main",
        "status",
    ):
        assert call(node, admin, "GET", path).status in (403, 404), path
    assert (
        call(node, admin, "POST", "ipfs/pin", {"bucket": "box", "key": "stolen", "cid": cid, "from": []}).status == 403
    )
    assert fetch(f"{node.ready['endpoints']['ipfs']}/ipfs/{cid}").status >= 400
    entries = ok(node, admin, "GET", "audit")["entries"]
    assert {entry["tenant"] for entry in entries} == {"acme"}
    assert [entry["actor"].startswith("main/") for entry in entries[:2]] == [False, True]
    assert [own["name"] for own in ok(node, admin, "GET", "tenants")["tenants"]] == ["acme"]
    verify(node, ok(node, admin, "POST", "keys", {"name": "app"}), "acme")


def test_a_public_bucket_is_addressed_with_its_tenant(node):
    client = s3(node, tenant(node, "acme"))
    url = f"{node.ready['endpoints']['s3']}/box/small"
    assert (
        fetch(client.generate_presigned_url("get_object", {"Bucket": "box", "Key": "small"})).read()
        == b"content of acme"
    )
    assert fetch(f"{url}?x-stead-tenant=acme").status == 403
    client.put_bucket_policy(
        Bucket="box",
        Policy='{"Statement": [{"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::box/*"}]}',
    )
    assert fetch(f"{url}?x-stead-tenant=acme").read() == b"content of acme" and fetch(url).status == 404


def test_the_command_line_verifies_encrypted_copies(node, tmp_path):
    key = tenant(node, "acme")
    remote = [
        "--server",
        node.ready["endpoints"]["api"],
        "--access-key",
        key["access_key"],
        "--secret-key",
        key["secret_key"],
    ]
    for name, content in {"small": b"small", "parts": LARGE * 22}.items():
        (tmp_path / name).write_bytes(content)
        command(*remote, "cp", tmp_path / name, f"box/{name}", XDG_STATE_HOME=str(tmp_path))
        command(*remote, "cp", f"box/{name}", tmp_path / "copy")
        assert (tmp_path / "copy").read_bytes() == content
    command(*remote, "cp", "-", "box/piped", stdin="text")
    assert "ciphertext" in command(*remote, "why", "box/small").stdout and "piped" in command(*remote, "log", "--stream", "bucket/box").stdout


def test_quotas_and_usage(node):
    client = s3(node, tenant(node, "acme", "--size", "4MiB", "--buckets", "1"))
    assert s3_code(client.put_object, Bucket="box", Key="more", Body=LARGE) == "QuotaExceeded"
    assert s3_code(client.create_bucket, Bucket="second") == "QuotaExceeded"
    node.run("tenant", "set", "acme", "--size", "8MiB")
    client.put_object(Bucket="box", Key="more", Body=LARGE)
    report = node.json("tenant", "usage")["tenants"][1]
    assert (report["used_bytes"], report["used_objects"], report["limits"]["buckets"]) == (2 * len(LARGE) + 15, 3, 1)


def test_the_log_counts_towards_the_quota(node):
    node.run("tenant", "create", "acme", "--size", "100kB")
    client = s3(node, node.json("key", "create", "app", "--tenant", "acme"))
    client.create_bucket(Bucket="box")
    client.put_bucket_versioning(Bucket="box", VersioningConfiguration={"Status": "Enabled"})

    def rewrite():
        for _ in range(600):
            client.put_object(Bucket="box", Key="state", Metadata={"note": "x" * 2000})

    assert s3_code(rewrite) == "QuotaExceeded"
    assert 100_000 < node.json("tenant", "usage")["tenants"][1]["used_bytes"] < 110_000
    assert s3_code(client.put_object_tagging, Bucket="box", Key="state", Tagging={"TagSet": []}) == "QuotaExceeded"
    client.delete_object(Bucket="box", Key="state")
    assert s3_code(client.delete_object, Bucket="box", Key="state") == "QuotaExceeded"
    node.run("tenant", "set", "acme", "--size", "1MB")
    client.put_object(Bucket="box", Key="state")


def test_a_full_tenant_cannot_repeat_settings_without_end(node):
    node.run("tenant", "create", "acme", "--size", "5MB")
    client = s3(node, node.json("key", "create", "app", "--tenant", "acme"))
    client.create_bucket(Bucket="box")
    admin = person(node, "acme/ann", "--role", "admin")
    ok(node, admin, "POST", "streams/orders", {"events": [{"type": "Seen", "data": 1}]})
    for _ in range(900):
        client.put_object(Bucket="box", Key="state", Metadata={"note": "x" * 2000})

    def shorten_retention(events):
        return call(node, admin, "PUT", "stream-retention/orders", {"max_events": events})

    node.run("tenant", "set", "acme", "--size", "1MB")
    assert shorten_retention(9).status < 300
    node.run("tenant", "set", "acme", "--size", "100kB")
    assert "quota exceeded" in shorten_retention(8).json["detail"]
    client.delete_object(Bucket="box", Key="state")


def test_a_purge_reaches_every_member_and_backups_continue(cluster, tmp_path):
    cluster.settings += "[storage]\nsegment_mib = 1\n"
    first, second, absent = cluster.of(3).nodes
    kept, client = tenant(first, "beta"), s3(first, tenant(first, "acme"))
    for number in range(500):
        client.put_object(Bucket="box", Key=f"private-name-{number}", Metadata={"note": "x" * 2000})
    wait_for(lambda: list(Path(first.data).glob("log/acme/*.zst")))
    first.run("backup", "create", tmp_path / "backup")
    absent.stop()
    first.run("tenant", "delete", "acme", "--with-data")
    first.run("gc", "--free-now", check=False)
    assert not any((Path(node.data) / "log/acme").exists() for node in (first, second))
    assert "purged the log and tables of tenant acme" in first.run("log", "--tenant", "system").stdout

    second.kill()
    second.start()
    absent.start()
    joined = cluster.add()
    first.run("gc", "--free-now")
    for node in (first, second, absent, joined):
        assert not (Path(node.data) / "log/acme").exists()
        assert node.json("log", "verify")["ok"] and node.json("view", "rebuild")["different"] == []
        verify(node, kept, "beta")
    first.run("scrub")

    first.run("backup", "create", tmp_path / "backup")
    first.run("backup", "verify", tmp_path / "backup")
    cluster.end()
    restored = cluster.new()
    cluster.nodes.append(restored)
    restored.run("backup", "restore", tmp_path / "backup")
    verify(restored.start(), kept, "beta")
    assert not (Path(restored.data) / "log/acme").exists()
    assert "was deleted" in refused(restored, "tenant", "create", "acme")


@pytest.mark.essential
def test_deletion_destroys_keys_and_frees_only_that_tenant(node):
    kept, keyring = tenant(node, "beta"), Path(node.data) / "keyring"
    before = set(keyring.read_text().splitlines())
    gone = tenant(node, "acme")
    ok(node, gone, "POST", "databases/shop", {})
    request(node, "shop", "create table t (a)", gone)
    assert "--with-data" in refused(node, "tenant", "delete", "acme")
    node.run("gc", "--free-now")
    verify(node, gone, "acme")
    size = local_bytes(node)
    node.run("tenant", "delete", "acme", "--with-data")
    assert s3_code(s3(node, gone).list_buckets) == "InvalidAccessKeyId"
    assert set(keyring.read_text().splitlines()) == before
    wait_for(lambda: not (Path(node.data) / "tenants/acme").exists())
    wait_for(lambda: node.run("gc", "--free-now") and local_bytes(node) <= size - len(LARGE))
    assert not (Path(node.data) / "log/acme").exists()
    assert "was deleted" in refused(node, "tenant", "create", "acme")
    node.kill()
    verify(node.start(), kept, "beta")
    node.run("log", "verify")
    assert node.json("key", "rotate")["older_keys"] == 1


@pytest.mark.essential
def test_a_backup_restores_tenants_users_and_secrets_after_a_rotation(cluster, node, tmp_path):
    key = tenant(node, "acme")
    person(node, "acme/ana", "--role", "admin")
    ok(node, key, "POST", "databases/shop", {})
    request(node, "shop", "create table t (a); insert into t values (7)", key)
    node.run("key", "rotate")
    piped(node, "value", "secret", "set", "name", "--tenant", "acme")
    s3(node, key).put_object(Bucket="box", Key="large", Body=LARGE)
    node.run("backup", "create", str(tmp_path / "backup"))
    node.kill()

    restored = cluster.new()
    cluster.nodes.append(restored)
    restored.run("backup", "restore", str(tmp_path / "backup"))
    verify(restored.start(), key, "acme")
    assert request(restored, "shop", "select a from t", key)["results"][0]["rows"] == [[7]]
    assert ok(restored, sign_in(restored, "acme/ana"), "GET", "secrets/name") == {"value": "value"}
    restored.s3().list_buckets()


@pytest.mark.essential
def test_a_lost_keyring_is_reported_and_destroys_nothing(node):
    key, keyring = tenant(node, "acme"), Path(node.data) / "keyring"
    node.stop()
    saved = keyring.read_bytes()
    keyring.unlink()
    node.start()
    assert "keyring" in refused(node, "doctor")
    assert "lacks" in refused(node, "key", "rotate") and "unavailable" in node.run("tenant", "list").stdout
    node.run("gc", "--free-now", check=False)
    with keyring.open("ab") as file:
        file.write(saved)
    wait_for(lambda: node.json("tenant", "list")["tenants"][1]["available"])
    verify(node, key, "acme")


def test_lost_keys_can_be_abandoned(node, tmp_path):
    node.s3().create_bucket(Bucket="box")
    node.s3().put_object(Bucket="box", Key="kept", Body=b"kept", ServerSideEncryption="AES256")
    tenant(node, "acme")
    person(node, "ben")
    s3(node, node.json("key", "rotate")).put_object(
        Bucket="box", Key="lost", Body=b"lost", ServerSideEncryption="AES256"
    )
    node.stop()
    (Path(node.data) / "keyring").unlink()
    assert "keyring lacks" in refused(node.start(), "backup", "create", str(tmp_path / "refused"))
    client = s3(node, node.json("key", "rotate", "--abandon-lost-keys"))
    assert client.get_object(Bucket="box", Key="kept")["Body"].read() == b"kept"
    assert s3_code(client.get_object, Bucket="box", Key="lost") != "AccessDenied"
    for words in ("user delete ben", "tenant delete acme --with-data", f"backup create {tmp_path}/backup"):
        node.run(*words.split())

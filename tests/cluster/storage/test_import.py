"""Buckets and access keys are imported from a real MinIO server."""

import base64
import datetime
import json
import os
import random
import signal
import subprocess

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError
from nodes import BINARY, wait_for
from servers import certificate, free_port, running

USER, PASSWORD = "minio-admin", "source/secret+1"
MIB = 1 << 20


class Minio:
    def __init__(self, directory, port):
        self.data, self.url, self.ca = directory / "data", f"https://127.0.0.1:{port}", str(certificate(directory)[0])
        session = boto3.Session(USER, PASSWORD, region_name="us-east-1")
        config = Config(request_checksum_calculation="when_required", retries={"total_max_attempts": 10})
        self.s3 = session.client("s3", endpoint_url=self.url, verify=self.ca, config=config)

    def bucket(self, name, versioned=False):
        self.s3.create_bucket(Bucket=name)
        if versioned:
            self.versioning(name, "Enabled")
        return {"Bucket": name}

    def versioning(self, name, status):
        self.s3.put_bucket_versioning(Bucket=name, VersioningConfiguration={"Status": status})

    def multipart(self, sizes, **target):
        target["UploadId"] = self.s3.create_multipart_upload(**target, Metadata={"a": "b"}, Tagging="c=d")["UploadId"]
        parts = []
        for number, size in enumerate(sizes, 1):
            part = self.s3.upload_part(**target, PartNumber=number, Body=random.Random(number).randbytes(size))
            parts.append({"PartNumber": number, "ETag": part["ETag"]})
        self.s3.complete_multipart_upload(**target, MultipartUpload={"Parts": parts})

    def start_import(self, node, bucket, *flags, password=PASSWORD):
        command = [BINARY, "--data", node.data, "import", "s3", f"{self.url}/{bucket}", "--source-ca", self.ca]
        env = {**os.environ, "AWS_ACCESS_KEY_ID": USER, "AWS_SECRET_ACCESS_KEY": password}
        pipe = subprocess.PIPE
        return subprocess.Popen([*command, "--json", *flags], env=env, stdout=pipe, stderr=pipe, text=True)

    def copy(self, node, bucket, *flags, code=0):
        process = self.start_import(node, bucket, *flags)
        stdout, stderr = process.communicate(timeout=600)
        assert process.returncode == code, stdout + stderr
        return json.loads(stdout)


@pytest.fixture
def minio(tmp_path):
    port = free_port()
    server = Minio(tmp_path, port)
    command = ["minio", "server", "--quiet", "--address", f"127.0.0.1:{port}", "--certs-dir", tmp_path, server.data]
    env = {"MINIO_ROOT_USER": USER, "MINIO_ROOT_PASSWORD": PASSWORD, "MINIO_BROWSER": "off", "MINIO_UPDATE": "off"}
    env["MINIO_KMS_SECRET_KEY"] = "test:" + base64.b64encode(bytes(32)).decode()
    with running(command, port, **env) as server.process:
        yield server


def versions(s3, bucket):
    """All versions and delete markers, by key and age."""
    pages = s3.get_paginator("list_object_versions").paginate(Bucket=bucket)
    found = [entry for page in pages for entry in page.get("Versions", []) + page.get("DeleteMarkers", [])]
    found.reverse()  # The listing order decides between equal times.
    return sorted(found, key=lambda entry: (entry["Key"], entry["IsLatest"], entry["LastModified"]))


def contents(s3, bucket):
    fields = ["ETag", "Metadata", "ContentType", "CacheControl", "ContentDisposition", "ServerSideEncryption"]
    fields += ["ObjectLockMode", "ObjectLockRetainUntilDate", "ObjectLockLegalHoldStatus"]
    found = []
    for entry in versions(s3, bucket):
        found.append({"Key": entry["Key"], "IsLatest": entry["IsLatest"]})
        if "Size" in entry:
            target = {"Bucket": bucket, "Key": entry["Key"], "VersionId": entry["VersionId"]}
            response = s3.get_object(**target)
            found[-1] |= {field: response.get(field) for field in fields}
            found[-1]["Body"] = hash(response["Body"].read())
            found[-1]["Tags"] = {tag["Key"]: tag["Value"] for tag in s3.get_object_tagging(**target)["TagSet"]}
    # boto3 lists markers separately and times can tie, so their position is not compared here.
    return sorted(found, key=lambda entry: "Body" in entry)


def resources(report, kind):
    return sorted(problem["resource"] for problem in report[kind]["items"])


def tags(**pairs):
    return {"TagSet": [{"Key": key, "Value": value} for key, value in pairs.items()]}


def policy(bucket, principal="*"):
    allow = {"Effect": "Allow", "Principal": {"AWS": [principal]}, "Resource": [f"arn:aws:s3:::{bucket}/*"]}
    actions = ["s3:GetObject", "s3:GetObjectTagging", "s3:GetObjectVersion"]
    return json.dumps({"Version": "2012-10-17", "Statement": [{**allow, "Action": actions}]})


def test_everything_is_copied_and_a_rerun_writes_nothing(cluster, minio):
    source, plain = minio.s3, minio.bucket("plain")
    for key in ("a b+c", " padded ", "ü/日本語", "100%25?x=1&y#z", "<&>\"'", "line\nbreak", "tab\t~*"):
        headers = {"ContentType": "text/x-test", "CacheControl": "no-cache", "ContentDisposition": "inline"}
        source.put_object(**plain, Key=key, Body=key, Metadata={"a": "b c"}, Tagging="x=%20y%20&empty=", **headers)
    source.put_object(**plain, Key="folder/")
    source.put_object(**plain, Key="encrypted", Body=b"private", ServerSideEncryption="AES256")
    minio.multipart([5 * MIB + 1, 6 * MIB, 7], **plain, Key="parts")
    source.put_bucket_tagging(**plain, Tagging=tags(team="ops", site="home"))
    source.put_bucket_policy(**plain, Policy=policy("plain"))
    rule = {"ID": "old", "Status": "Enabled", "Filter": {"Prefix": "tmp/"}, "Expiration": {"Days": 7}}
    source.put_bucket_lifecycle_configuration(**plain, LifecycleConfiguration={"Rules": [rule]})

    history = minio.bucket("history")
    source.put_object(**history, Key="a", Body=b"null version")
    minio.versioning("history", "Enabled")
    for key, body in (("a", "same"), ("a", "same"), ("a", None), ("a", "last"), ("gone", "x"), ("gone", None)):
        if body:
            source.put_object(**history, Key=key, Body=body)
        else:
            source.delete_object(**history, Key=key)
    minio.versioning("history", "Suspended")

    locked = {"Bucket": "locked"}
    source.create_bucket(**locked, ObjectLockEnabledForBucket=True)
    for key in ("free", "held", "retained"):
        source.put_object(**locked, Key=key, Body=key)
    source.put_object_legal_hold(**locked, Key="held", LegalHold={"Status": "ON"})
    until = datetime.datetime.now(datetime.UTC).replace(microsecond=0) + datetime.timedelta(days=2)
    source.put_object_retention(**locked, Key="retained", Retention={"Mode": "COMPLIANCE", "RetainUntilDate": until})
    lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}}
    source.put_object_lock_configuration(**locked, ObjectLockConfiguration=lock)

    node = cluster.found()
    s3, report = node.s3(), minio.copy(node, "")
    assert (report["buckets"], report["copied"], report["size_only"], report["warnings"]["items"]) == (3, 20, 0, [])
    for bucket in ("plain", "history", "locked"):
        assert contents(s3, bucket) == contents(source, bucket)
    pages = s3.get_paginator("list_object_versions").paginate(**history, Prefix="a", MaxKeys=1)
    assert ["DeleteMarkers" in page for page in pages] == [False, True, False, False, False]
    assert len(s3.get_bucket_tagging(**plain)["TagSet"]) == 2
    assert s3.get_bucket_policy_status(**plain)["PolicyStatus"]["IsPublic"]
    assert s3.get_bucket_lifecycle_configuration(**plain)["Rules"] == [rule]
    assert s3.get_bucket_versioning(**history)["Status"] == "Suspended"
    assert s3.get_object_lock_configuration(**locked)["ObjectLockConfiguration"] == lock
    head = node.head()
    assert minio.copy(node, "")["skipped"] == 20
    assert node.head() == head
    assert not any(PASSWORD.encode() in file.read_bytes() for file in cluster.directory.rglob("*") if file.is_file())

    source.put_object_legal_hold(**locked, Key="free", LegalHold={"Status": "ON"})
    assert minio.copy(node, "locked")["updated"] == 1
    assert contents(s3, "locked") == contents(source, "locked")


@pytest.mark.essential
@pytest.mark.parametrize("versioned", [False, True])
def test_a_rerun_copies_changes_and_keeps_local_ones(cluster, minio, versioned):
    source, bucket, node = minio.s3, minio.bucket("data", versioned), cluster.found()
    for key in ("same", "changed", "tagged", "removed", "local-write", "local-delete", "local-tags"):
        source.put_object(**bucket, Key=key, Body=b"old")
    source.put_bucket_policy(**bucket, Policy=policy("data"))
    minio.copy(node, "data")
    s3 = node.s3()
    s3.put_object(**bucket, Key="local-write", Body=b"local")
    s3.delete_object(**bucket, Key="local-delete")
    s3.put_object_tagging(**bucket, Key="local-tags", Tagging=tags(by="local"))
    s3.put_bucket_tagging(**bucket, Tagging=tags(by="local"))
    s3.delete_bucket_policy(**bucket)
    for key in ("changed", "added", "local-write"):
        source.put_object(**bucket, Key=key, Body=b"new")
    source.put_object_tagging(**bucket, Key="tagged", Tagging=tags(by="source"))
    source.put_bucket_tagging(**bucket, Tagging=tags(by="source"))
    source.delete_object(**bucket, Key="removed")

    report = minio.copy(node, "data", code=1)
    assert (report["bytes"], report["updated"], report["failures"]["items"]) == (6, 1, [])
    conflicts = ["data/local-delete", "data/local-tags", "data/local-write", "data?tagging"]
    assert resources(report, "conflicts") == conflicts
    assert resources(report, "warnings") == ([] if versioned else ["data/removed"])
    assert s3.get_object(**bucket, Key="local-write")["Body"].read() == b"local"
    with pytest.raises(ClientError, match="NoSuchBucketPolicy"):
        s3.get_bucket_policy(**bucket)
    minio.copy(node, "data", "--overwrite")
    assert s3.get_object(**bucket, Key="local-write")["Body"].read() == b"new"
    assert minio.copy(node, "data")["copied"] == 0


def test_a_rerun_follows_the_versioning_state(cluster, minio):
    bucket, node = minio.bucket("data", versioned=True), cluster.found()
    for status in ("Suspended", "Enabled", "Suspended"):
        minio.versioning("data", status)
        minio.copy(node, "data")
        assert node.s3().get_bucket_versioning(**bucket)["Status"] == status


def test_deletions_are_reported_after_the_source_address_changes(cluster, minio):
    bucket, node = minio.bucket("data"), cluster.found()
    for key in ("kept", "removed"):
        minio.s3.put_object(**bucket, Key=key)
    minio.copy(node, "data")
    minio.s3.delete_object(**bucket, Key="removed")
    node.s3().put_object(**bucket, Key="local")
    minio.url = minio.url.replace("127.0.0.1", "localhost")
    assert resources(minio.copy(node, "data"), "warnings") == ["data/removed"]


def test_importing_a_revoked_key_names_the_cause(cluster):
    node = cluster.found()
    key = node.json("key", "create", "app")["access_key"]
    node.run("key", "revoke", key)
    command = [BINARY, "--data", node.data, "key", "import", "app", key]
    assert "revoked" in subprocess.run(command, input=PASSWORD, capture_output=True, text=True, check=False).stderr


def test_a_key_for_a_misspelled_bucket_is_refused_and_can_be_imported_later(cluster):
    node = cluster.found()
    node.run("bucket", "create", "photos")
    for bucket, code in (("phtos", 1), ("photos", 0)):
        command = [BINARY, "--data", node.data, "key", "import", "app", USER, "--bucket", bucket]
        assert subprocess.run(command, input=PASSWORD, capture_output=True, text=True, check=False).returncode == code


@pytest.mark.full
def test_an_import_ends_if_the_source_stops_responding(cluster, minio):
    bucket, node = minio.bucket("data"), cluster.found()
    for number in range(300):
        minio.s3.put_object(**bucket, Key=str(number), Body=b"data")
    node.run("bucket", "create", "data")
    with minio.start_import(node, "data", "--concurrency", "1") as process:
        wait_for(lambda: node.status()["objects"])
        minio.process.send_signal(signal.SIGSTOP)
        try:
            stdout, _ = process.communicate(timeout=240)
        finally:
            minio.process.send_signal(signal.SIGCONT)
    assert process.returncode == 1 and "has not responded" in stdout
    report = minio.copy(node, "data")
    assert report["copied"] + report["skipped"] == 300


@pytest.mark.parametrize("count", [120, pytest.param(1200, marks=pytest.mark.full)])
def test_resumes_after_the_node_or_the_command_is_killed(cluster, minio, count):
    bucket, node = minio.bucket("data", versioned=True), cluster.found()
    minio.multipart([5 * MIB] * 12, **bucket, Key="big")
    for number in range(count):
        minio.s3.put_object(**bucket, Key=f"key +{number % 7}", Body=str(number))
    s3 = node.s3()
    s3.create_bucket(**bucket)

    def has_parts():
        uploads = s3.list_multipart_uploads(**bucket).get("Uploads", [])
        return any("Parts" in s3.list_parts(**bucket, Key="big", UploadId=one["UploadId"]) for one in uploads)

    with minio.start_import(node, "data", "--concurrency", "1") as process:
        while not has_parts():
            assert process.poll() is None, process.communicate()
        node.kill()
    assert process.returncode == 1
    s3 = node.start().s3()
    with minio.start_import(node, "data", "--concurrency", "1") as process:
        wait_for(lambda: s3.list_objects_v2(**bucket)["KeyCount"] > 1)
        process.kill()
    report = minio.copy(node, "data")
    assert report["skipped"] > 1 and report["copied"] + report["skipped"] == count + 1
    copied, original = ([(one["Key"], one["ETag"]) for one in versions(side, "data")] for side in (s3, minio.s3))
    assert copied == original
    node.stop()
    log = "".join(file.read_text() for file in cluster.directory.glob("1/log/main/*.jsonl"))
    assert log.count('"upload.part"') == 12


def test_problems_are_reported_and_the_rest_is_copied(cluster, minio):
    source, bucket, node = minio.s3, minio.bucket("data"), cluster.found()
    source.put_object(**bucket, Key="good", Body=b"good")
    source.put_object(**bucket, Key="sse-c", Body=b"x", SSECustomerAlgorithm="AES256", SSECustomerKey="k" * 32)
    source.put_bucket_policy(**bucket, Policy=policy("data", "arn:aws:iam:::user/app"))
    for path, password, reason in (
        ("", "wrong-secret", "SignatureDoesNotMatch"),
        ("missing", PASSWORD, "NoSuchBucket"),
        ("data/key", PASSWORD, "the URL must be"),
    ):
        assert reason in minio.start_import(node, path, password=password).communicate()[1]
    s3 = node.s3()
    assert s3.list_buckets()["Buckets"] == []
    s3.create_bucket(**minio.bucket("taken"))
    s3.put_object(Bucket="taken", Key="private")
    report = minio.copy(node, "", code=1)
    assert resources(report, "failures") == ["data/sse-c", "data?policy"]
    assert resources(report, "conflicts") == ["taken"]

    def import_key(secret):
        command = [BINARY, "--data", node.data, "key", "import", "app", USER, "--bucket", "data", "--read-only"]
        return subprocess.run(command, input=secret.encode(), check=False).returncode

    secrets = ("", "short", "two lines\nof text", f"\ufeff{PASSWORD}\r\n", "another-secret")
    assert [import_key(secret) for secret in secrets] == [2, 1, 2, 0, 1]
    app = node.s3(access_key=USER, secret_key=PASSWORD)
    assert app.get_object(**bucket, Key="good")["Body"].read() == b"good"
    with pytest.raises(ClientError, match="AccessDenied"):
        app.put_object(**bucket, Key="new")
    assert resources(minio.copy(node, "data", code=1), "failures") == ["data/sse-c"]


def test_data_that_does_not_match_its_etag_is_not_stored(cluster, minio):
    bucket, node = minio.bucket("data"), cluster.found()
    minio.multipart([5 * MIB, MIB], **bucket, Key="multi")
    minio.s3.put_object(**bucket, Key="single", Body=bytes(MIB))
    # Swapped files keep their own bit rot checksums, so MinIO serves them.
    one, other = next(minio.data.glob("data/multi/*/part.2")), next(minio.data.glob("data/single/*/part.1"))
    saved = one.read_bytes()
    one.write_bytes(other.read_bytes())
    other.write_bytes(saved)
    assert resources(minio.copy(node, "data", code=1), "failures") == ["data/multi", "data/single"]
    assert versions(node.s3(), "data") == []
    assert minio.copy(node, "data", "--size-only")["size_only"] == 2


def test_settings_that_minio_lacks_are_copied_from_stead_through_a_follower(cluster, monkeypatch):
    leader, follower = cluster.of(2).nodes
    other = cluster.new().start()
    cluster.nodes.append(other)
    source, bucket = other.s3(), {"Bucket": "site"}
    source.create_bucket(**bucket, ACL="public-read", ObjectOwnership="BucketOwnerPreferred")
    for key in ("a/../b", "/a//b/./c", "control\x01\r"):
        source.put_object(**bucket, Key=key, Body=key, ServerSideEncryption="AES256")
    cors = {"AllowedMethods": ["GET"], "AllowedOrigins": ["*"]}
    source.put_bucket_cors(**bucket, CORSConfiguration={"CORSRules": [cors]})
    source.put_bucket_website(**bucket, WebsiteConfiguration={"IndexDocument": {"Suffix": "index.html"}})
    source.put_public_access_block(**bucket, PublicAccessBlockConfiguration={"BlockPublicPolicy": True})
    encryption = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}
    source.put_bucket_encryption(**bucket, ServerSideEncryptionConfiguration={"Rules": [encryption]})
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", other.ready["access_key"])
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", other.ready["secret_key"])
    command = ("import", "s3", other.ready["endpoints"]["s3"])

    assert "warning: site?acl" in follower.run(*command).stdout
    s3 = leader.s3()
    assert contents(s3, "site") == contents(source, "site")
    for name in ("bucket_cors", "bucket_website", "bucket_encryption", "bucket_ownership_controls", "public_access_block"):
        copied, original = (getattr(side, f"get_{name}")(**bucket) | {"ResponseMetadata": None} for side in (s3, source))
        assert copied == original
    source.delete_bucket_cors(**bucket)
    assert leader.json(*command)["skipped"] == 3
    with pytest.raises(ClientError, match="NoSuchCORSConfiguration"):
        s3.get_bucket_cors(**bucket)

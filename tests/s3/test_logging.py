"""Server access logs: their configuration, and what is delivered. `[s3] access_log_seconds` is short here."""

import datetime
import re
import time

import pytest
from botocore.exceptions import ClientError

from conftest import ENDPOINT, clear, keys_of, new_bucket, refused
from test_policy_documents import policy, statement
from users import KNOWN, grants
from web import send

OFF = ("AccessControlListNotSupported", 400)
BAD_TARGET = ("InvalidTargetBucketForLogging", 400)
# The fields of "Amazon S3 server access log format", in their order.
LINE = re.compile(
    r'(?P<owner>\S+) (?P<bucket>\S+) \[(?P<time>[^]]+)\] (?P<ip>\S+) (?P<requester>\S+) (?P<request>\S+) '
    r'(?P<operation>\S+) (?P<key>\S+) "(?P<uri>[^"]*)" (?P<status>\d+) (?P<error>\S+) (?P<sent>\S+) (?P<size>\S+) '
    r'(?P<total>\S+) (?P<turn>\S+) "(?P<referer>[^"]*)" "(?P<agent>[^"]*)" (?P<version>\S+) (?P<host_id>\S+) '
    r'(?P<signature>\S+) (?P<cipher>\S+) (?P<auth>\S+) (?P<host>\S+) (?P<tls>\S+) (?P<point>\S+) (?P<acl>\S+) '
    r'(?P<region>\S+)'
)


@pytest.fixture
def logs(ana, s3, home):
    """A bucket of ana's that the logs of `home` go to."""
    name = new_bucket(ana.s3)
    yield name
    s3.put_bucket_logging(Bucket=home, BucketLoggingStatus={})
    # Lines that are already queued can arrive between emptying and deleting the bucket, in at most two batches.
    for _ in range(2):
        try:
            return clear(s3, name)
        except ClientError as error:
            assert error.response["Error"]["Code"] == "BucketNotEmpty"
    clear(s3, name)


def put(client, bucket, target, prefix="", **more):
    enabled = {"TargetBucket": target, "TargetPrefix": prefix, **more}
    client.put_bucket_logging(Bucket=bucket, BucketLoggingStatus={"LoggingEnabled": enabled})
    return enabled


def delivered(s3, target, wanted):
    """Keys and lines, once so many lines were delivered."""
    end = time.monotonic() + 20
    while True:
        keys = [one["Key"] for one in s3.list_objects_v2(Bucket=target).get("Contents", [])]
        texts = [s3.get_object(Bucket=target, Key=key)["Body"].read().decode() for key in keys]
        lines = [LINE.fullmatch(line) for text in texts for line in text.splitlines()]
        if len(lines) >= wanted:
            assert all(lines), texts
            return keys, [line.groupdict() for line in lines]
        assert time.monotonic() < end, texts
        time.sleep(0.2)


def test_the_configuration(ana, ben, home, logs):
    get = lambda: ana.s3.get_bucket_logging(Bucket=home).get("LoggingEnabled")
    assert get() is None
    to_ben = {"Grantee": {"Type": "CanonicalUser", "ID": ben.id, "DisplayName": "ben"}, "Permission": "READ"}
    to_known = {"Grantee": {"Type": "Group", "URI": KNOWN}, "Permission": "FULL_CONTROL"}
    for more in [
        {},
        {"TargetGrants": [to_ben, to_known]},
        {"TargetObjectKeyFormat": {"SimplePrefix": {}}},
        {"TargetObjectKeyFormat": {"PartitionedPrefix": {"PartitionDateSource": "EventTime"}}},
        {"TargetObjectKeyFormat": {"PartitionedPrefix": {"PartitionDateSource": "DeliveryTime"}}},
    ]:
        assert put(ana.s3, home, logs, "a/", **more) == get()
    ana.s3.put_bucket_logging(Bucket=home, BucketLoggingStatus={})
    assert get() is None


def test_targets_that_cannot_be(ana, ben, raw, s3, home, logs):
    before = put(ana.s3, home, logs)
    foreign = new_bucket(ben.s3)
    try:
        for target in [f"{home}-none", foreign]:
            enabled = {"LoggingEnabled": {"TargetBucket": target, "TargetPrefix": ""}}
            assert refused(ana.s3.put_bucket_logging, Bucket=home, BucketLoggingStatus=enabled) == BAD_TARGET
        climbs = {"LoggingEnabled": {"TargetBucket": logs, "TargetPrefix": "../"}}
        assert refused(ana.s3.put_bucket_logging, Bucket=home, BucketLoggingStatus=climbs) == ("InvalidURI", 400)
        enabled = {"LoggingEnabled": {"TargetBucket": logs, "TargetPrefix": ""}}
        assert refused(ben.s3.put_bucket_logging, Bucket=home, BucketLoggingStatus=enabled) == ("AccessDenied", 403)
        assert refused(ana.s3.put_bucket_logging, Bucket=f"{home}-none", BucketLoggingStatus=enabled).code == "NoSuchBucket"
        owned = {"Rules": [{"ObjectOwnership": "BucketOwnerEnforced"}]}
        ana.s3.put_bucket_ownership_controls(Bucket=logs, OwnershipControls=owned)
        grant = {"Grantee": {"Type": "CanonicalUser", "ID": ben.id}, "Permission": "READ"}
        enabled["LoggingEnabled"]["TargetGrants"] = [grant]
        assert refused(ana.s3.put_bucket_logging, Bucket=home, BucketLoggingStatus=enabled) == OFF
    finally:
        clear(s3, foreign)
    for inner in [
        "<TargetPrefix/>",
        f"<TargetBucket>{logs}</TargetBucket>",
        f"<TargetBucket>{logs}</TargetBucket><TargetPrefix/><TargetObjectKeyFormat><SimplePrefix/><PartitionedPrefix/>"
        "</TargetObjectKeyFormat>",
        f"<TargetBucket>{logs}</TargetBucket><TargetPrefix/><TargetObjectKeyFormat><PartitionedPrefix>"
        "<PartitionDateSource>Never</PartitionDateSource></PartitionedPrefix></TargetObjectKeyFormat>",
    ]:
        body = f"<BucketLoggingStatus><LoggingEnabled>{inner}</LoggingEnabled></BucketLoggingStatus>".encode()
        assert raw.call("PUT", f"/{home}", "logging", body=body) == ("MalformedXML", 400), inner
    assert ana.s3.get_bucket_logging(Bucket=home)["LoggingEnabled"] == before


def test_a_target_that_retains_by_default(ana, s3, home):
    """Logs that nobody could remove would pile up."""
    name = f"{home}-locks"
    ana.s3.create_bucket(Bucket=name, ObjectLockEnabledForBucket=True)
    try:
        rule = {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}
        locks = {"ObjectLockEnabled": "Enabled", "Rule": rule}
        ana.s3.put_object_lock_configuration(Bucket=name, ObjectLockConfiguration=locks)
        enabled = {"LoggingEnabled": {"TargetBucket": name, "TargetPrefix": ""}}
        assert refused(ana.s3.put_bucket_logging, Bucket=home, BucketLoggingStatus=enabled) == BAD_TARGET
    finally:
        clear(s3, name)


def test_who_may_name_a_target(ana, ben, home, logs):
    """Whoever may configure one bucket does not write into another by that."""
    may = {"Principal": {"AWS": "arn:aws:iam:::user/ben"}, "Action": "s3:PutBucketLogging", "Resource": f"arn:aws:s3:::{home}"}
    ana.s3.put_bucket_policy(Bucket=home, Policy=policy(statement(home, **may)))
    enabled = {"LoggingEnabled": {"TargetBucket": logs, "TargetPrefix": ""}}
    assert refused(ben.s3.put_bucket_logging, Bucket=home, BucketLoggingStatus=enabled) == ("AccessDenied", 403)
    ben.s3.put_bucket_logging(Bucket=home, BucketLoggingStatus={})


def test_a_target_that_is_somebody_elses_by_now(ana, ben, s3, home, logs):
    put(ana.s3, home, logs)
    ana.s3.delete_bucket(Bucket=logs)
    ben.s3.create_bucket(Bucket=logs)
    ana.s3.head_bucket(Bucket=home)
    time.sleep(2.5)
    assert keys_of(s3, logs) == []


def test_keys_of_clients_are_not_logged(ana, s3, home, logs):
    put(ana.s3, home, logs)
    own = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": b"k" * 32}
    url = ana.s3.generate_presigned_url("put_object", Params={"Bucket": home, "Key": "k", **own})
    assert "a2tra2tr" in url
    send("PUT", url)
    _, (line,) = delivered(s3, logs, 1)
    assert "customer-key=-" in line["uri"] and "a2tra2tr" not in line["uri"]


def test_requests_are_logged(ana, ben, s3, home, logs):
    to_ben = {"Grantee": {"Type": "CanonicalUser", "ID": ben.id}, "Permission": "READ"}
    put(ana.s3, home, logs, "of/home-", TargetGrants=[to_ben])
    ana.s3.put_object(Bucket=home, Key="a b/ü", Body=b"x" * 1000)
    ana.s3.get_object(Bucket=home, Key="a b/ü", Range="bytes=0-9")["Body"].read()
    refused(ben.s3.get_object, Bucket=home, Key="a b/ü")
    refused(ana.s3.head_object, Bucket=home, Key="none")
    ana.s3.get_bucket_versioning(Bucket=home)
    ana.s3.copy_object(Bucket=home, Key="copy", CopySource={"Bucket": home, "Key": "a b/ü"})
    url = ana.s3.generate_presigned_url("get_object", Params={"Bucket": home, "Key": "copy"})
    send("GET", url, headers={"User-Agent": 'a "quoted" agent', "Referer": "http://example.org/"})
    send("GET", f"{ENDPOINT}/{home}")
    keys, lines = delivered(s3, logs, 8)
    day = datetime.datetime.now(datetime.timezone.utc).strftime("%Y-%m-%d")
    assert all(re.fullmatch(rf"of/home-{day}-\d\d-\d\d-\d\d-[0-9A-F]{{16}}", key) for key in keys), keys
    for line in lines:
        assert (line["owner"], line["bucket"], line["ip"], line["region"]) == (ana.id, home, "127.0.0.1", "us-east-1")
        at = datetime.datetime.strptime(line["time"], "%d/%b/%Y:%H:%M:%S %z")
        assert abs((datetime.datetime.now(datetime.timezone.utc) - at).total_seconds()) < 60
    said = [tuple(line[name] for name in ["operation", "key", "requester", "status", "error", "sent", "size"])
            for line in lines]
    key = "a%20b/%C3%BC"
    assert said[:6] == [
        ("REST.PUT.OBJECT", key, ana.id, "200", "-", "-", "1000"),
        ("REST.GET.OBJECT", key, ana.id, "206", "-", "10", "1000"),
        ("REST.GET.OBJECT", key, ben.id, "403", "AccessDenied", said[2][5], "-"),
        ("REST.HEAD.OBJECT", "none", ana.id, "404", "NoSuchKey", "-", "-"),
        ("REST.GET.VERSIONING", "-", ana.id, "200", "-", said[4][5], "-"),
        ("REST.COPY.OBJECT", "copy", ana.id, "200", "-", said[5][5], "-"),
    ]
    presigned, unsigned = lines[6:]
    assert presigned["uri"].startswith(f"GET /{home}/copy?") and presigned["uri"].endswith(" HTTP/1.1")
    assert "Signature=-" in presigned["uri"], "nobody can use it who reads it"
    assert (presigned["auth"], presigned["referer"]) == ("QueryString", "http://example.org/")
    assert presigned["agent"] == "a %22quoted%22 agent"
    assert (unsigned["requester"], unsigned["signature"], unsigned["auth"]) == ("-", "-", "-")
    shown = ana.s3.get_object_acl(Bucket=logs, Key=keys[0])
    assert shown["Owner"]["ID"] == ana.id and grants(shown) == [(ana.id, "FULL_CONTROL"), (ben.id, "READ")]
    ben.s3.get_object(Bucket=logs, Key=keys[0])


@pytest.mark.parametrize("source", ["EventTime", "DeliveryTime"])
def test_logs_in_folders_by_day(ana, s3, home, logs, source):
    put(ana.s3, home, logs, "p/", TargetObjectKeyFormat={"PartitionedPrefix": {"PartitionDateSource": source}})
    ana.s3.head_bucket(Bucket=home)
    (key,), _ = delivered(s3, logs, 1)
    time_of = "00-00-00" if source == "EventTime" else r"\d\d-\d\d-\d\d"
    folders = rf"p/{ana.id}/us-east-1/{home}/(\d{{4}})/(\d\d)/(\d\d)/\1-\2-\3-{time_of}-[0-9A-F]{{16}}"
    assert re.fullmatch(folders, key), key


def test_what_is_not_logged_any_more(ana, s3, home, logs):
    put(ana.s3, home, logs)
    ana.s3.head_bucket(Bucket=home)
    delivered(s3, logs, 1)
    ana.s3.put_bucket_logging(Bucket=home, BucketLoggingStatus={})
    _, lines = delivered(s3, logs, 2)
    assert [line["operation"] for line in lines] == ["REST.HEAD.BUCKET", "REST.PUT.LOGGING_STATUS"]
    ana.s3.head_bucket(Bucket=home)
    time.sleep(2.5)
    assert len(delivered(s3, logs, 2)[1]) == 2

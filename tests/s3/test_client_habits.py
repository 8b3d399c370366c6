"""Harmless deviations of real clients are accepted, without weakening signatures or policies."""

import hashlib
import http.client
import json
import os

import pytest
from raw import STREAMING_UNSIGNED, UNSIGNED, crc32, md5

CHUNKED = {"transfer-encoding": "chunked"}
DENIED = ("AccessDenied", 403)


def chunked(body):
    return b"%x\r\n%s\r\n0\r\n\r\n" % (len(body), body) if body else b"0\r\n\r\n"


def deny(s3, bucket, action, key, **more):
    statement = {"Effect": "Deny", "Principal": "*", "Action": action, "Resource": f"arn:aws:s3:::{bucket}/{key}"}
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement | more]}))


def test_extension_parameters_are_ignored(raw, bucket):
    for method, key, status in [("PUT", "", 200), ("PUT", "/k", 200), ("DELETE", "/k", 204), ("DELETE", "", 204)]:
        assert raw.call(method, f"/{bucket}-x{key}", "x-job=1&X-Trace").status == status


def test_empty_headers_count_as_absent(raw, bucket):
    names = """acl grant-read storage-class tagging server-side-encryption server-side-encryption-customer-key
        object-lock-mode object-lock-legal-hold website-redirect-location expected-bucket-owner security-token
        checksum-crc32 metadata-directive copy-source-if-match request-payer"""
    empty = {f"x-amz-{name}": "" for name in names.split()}
    assert raw.call("PUT", f"/{bucket}/k", "", empty, b"data").status == 200
    assert raw.call("PUT", f"/{bucket}/k", "tagging", empty, b"<Tagging><TagSet/></Tagging>").status == 200
    assert raw.call("PUT", f"/{bucket}/copy", "", empty | {"x-amz-copy-source": f"{bucket}/k"}).status == 200
    assert raw.call("PUT", f"/{bucket}/copy", "", {"if-match": ""}, b"other").status == 412
    assert raw.call("GET", f"/{bucket}/copy", "partNumber=", empty | {"if-match": "", "range": ""}).body == b"data"


@pytest.mark.parametrize(
    "query",
    [
        "max-keys=&marker=&encoding-type=&prefix=&delimiter=",
        "list-type=2&max-keys=&fetch-owner=&start-after=&continuation-token=",
        "versions&key-marker=&version-id-marker=",
        "uploads&max-uploads=&key-marker=&upload-id-marker=",
    ],
)
def test_empty_parameters_count_as_absent(raw, s3, bucket, query):
    s3.put_object(Bucket=bucket, Key="k", Body=b"")
    s3.create_multipart_upload(Bucket=bucket, Key="k")
    path = f"/{bucket}"
    assert b"<Key>k</Key>" in raw.call("GET", path, query).body
    assert b"<Key>k</Key>" in raw.send("GET", path, raw.presign("GET", path, query=query)).body
    assert raw.send("GET", path, query) == DENIED
    assert raw.send("GET", path, query, raw.sign("GET", path)) == ("SignatureDoesNotMatch", 403)


@pytest.mark.parametrize("condition", [{"Null": {"s3:x-amz-acl": "true"}}, {"StringEquals": {"s3:authType": "REST-HEADER"}}])
def test_policies_see_the_normalized_request(raw, s3, bucket, condition):
    deny(s3, bucket, "s3:PutObject", "*", Condition=condition)
    assert raw.call("PUT", f"/{bucket}/k", "", {"x-amz-acl": ""}) == DENIED
    assert raw.call("POST", f"/{bucket}/k", "uploads", {"x-amz-acl": ""}) == DENIED


@pytest.mark.parametrize("size", [0, 5, 2 << 20, 1_300_000])
def test_chunked_bodies_need_no_length(raw, bucket, size):
    path = f"/{bucket}/k"
    for signed in (True, False):
        body = os.urandom(size)
        payload = hashlib.sha256(body).hexdigest() if signed else UNSIGNED
        assert raw.call("PUT", path, "", CHUNKED, chunked(body), payload).status == 200
        assert raw.call("PUT", path, "", CHUNKED, chunked(bytes(size)), "0" * 64) == ("XAmzContentSHA256Mismatch", 400)
        raw.cut_short("PUT", path, raw.sign("PUT", path, "", CHUNKED), chunked(bytes(size))[:-5])
        assert raw.call("GET", path).body == body


@pytest.mark.parametrize("root", ["CompleteMultipartUpload", "CompletedMultipartUpload"])
def test_chunked_parts_and_documents(raw, s3, bucket, root):
    path = f"/{bucket}/k"
    upload = "uploadId=" + s3.create_multipart_upload(Bucket=bucket, Key="k")["UploadId"]
    etag = raw.call("PUT", path, f"{upload}&partNumber=1", CHUNKED, chunked(b"part"), UNSIGNED).headers["etag"]
    parts = chunked(f"<{root}><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part></{root}>".encode())
    assert raw.call("POST", path, upload, CHUNKED, parts, "0" * 64) == ("XAmzContentSHA256Mismatch", 400)
    assert raw.call("POST", path, upload, CHUNKED, parts, UNSIGNED).status == 200
    assert raw.call("GET", path).body == b"part"
    keys = b"<Delete><Object><Key>k</Key></Object></Delete>"
    raw.call("POST", f"/{bucket}", "delete", CHUNKED | {"content-md5": md5(keys)}, chunked(keys), UNSIGNED)
    assert raw.call("GET", path).status == 404


def test_one_large_unsigned_chunk(raw, bucket):
    body = os.urandom(3_000_000)
    raw.put_chunked(f"/{bucket}/k", [body], payload=STREAMING_UNSIGNED, trailer=("x-amz-checksum-crc32", crc32(body)))
    assert raw.call("GET", f"/{bucket}/k").body == body


def test_plus_in_a_copy_source(raw, s3, versioned):
    bucket = versioned

    def copy(source):
        answer = raw.call("PUT", f"/{bucket}/copy", "", {"x-amz-copy-source": f"{bucket}/{source}"})
        return answer.code or raw.call("GET", f"/{bucket}/copy").body

    assert copy("a+b") == "NoSuchKey"
    version = s3.put_object(Bucket=bucket, Key="a+b", Body=b"plus")["VersionId"]
    assert copy("a+b") == b"plus"
    etag = s3.put_object(Bucket=bucket, Key="a b", Body=b"space")["ETag"]
    assert [copy("a+b"), copy("a%2Bb"), copy(f"a+b?versionId={version}")] == [b"space", b"plus", b"plus"]
    upload = s3.create_multipart_upload(Bucket=bucket, Key="m")["UploadId"]
    part = raw.call("PUT", f"/{bucket}/m", f"partNumber=1&uploadId={upload}", {"x-amz-copy-source": f"{bucket}/a+b"})
    assert etag.strip('"').encode() in part.body
    deny(s3, bucket, "s3:PutObject", "*", Condition={"StringEquals": {"s3:x-amz-copy-source": f"{bucket}/a b"}})
    assert copy("a+b") == "AccessDenied"
    deny(s3, bucket, "s3:GetObject", "a b")
    assert copy("a+b") == "AccessDenied"
    s3.delete_object(Bucket=bucket, Key="a b")
    assert copy("a+b") == b"plus"


@pytest.mark.parametrize("headers", [{}, {"content-length": 16 << 20}, {"content-length": 16 << 20, "expect": "100-continue"}])
def test_a_refused_upload_gets_its_status(raw, bucket, headers):
    connection = http.client.HTTPConnection(raw.host, timeout=60)
    connection.request("PUT", f"/{bucket}/k", iter([bytes(1 << 20)] * 16), headers)
    with connection.getresponse() as response:
        assert (response.status, response.headers["connection"]) == (403, "close")


def test_draining_is_bounded(raw, bucket):
    connection = http.client.HTTPConnection(raw.host, timeout=60)
    with pytest.raises(ConnectionError):
        connection.request("PUT", f"/{bucket}/k", iter([bytes(1 << 20)] * 256))
    connection.close()

"""Clients for the access tests: signed API requests, bucket policies and console sessions."""

import contextlib
import functools
import http.client
import json
import random
import socket
import ssl
from urllib.parse import urlencode, urlsplit

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

TIMEOUT = 60
BUCKET = "share"
SECRET_TAG = {"StringEquals": {"s3:ExistingObjectTag/class": "secret"}}


@functools.cache
def large_body():
    """Larger than all socket and read-ahead buffers, so a download cannot finish while the client waits."""
    return random.Random(0).randbytes(24 << 20)


def send(url, method="GET", body=None, headers=None):
    """Sends a request and returns the connection."""
    parts = urlsplit(url)
    connection = http.client.HTTPConnection(parts.netloc, timeout=TIMEOUT)
    if parts.scheme == "https":
        connection = http.client.HTTPSConnection(parts.netloc, timeout=TIMEOUT, context=ssl._create_unverified_context())
    connection.connect()
    connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 256 << 10)
    connection.request(method, url.split(parts.netloc, 1)[1], body, headers or {})
    return connection


def fetch(*request, **options):
    """Returns a response whose body is still unread."""
    return send(*request, **options).getresponse()


def stalled_upload(method, url, authorization=None):
    """Returns a socket that has sent only the start of a request's body."""
    parts = urlsplit(url)
    connection = socket.create_connection((parts.hostname, parts.port))
    lines = [f"{method} {parts.path}?{parts.query} HTTP/1.1", f"Host: {parts.netloc}", "Content-Length: 900000"]
    lines += [f"Authorization: {authorization}"] if authorization else []
    connection.sendall("\r\n".join([*lines, "Content-Type: text/plain", "", "start"]).encode())
    return connection


def read_until_closed(connection):
    # Below the 30 seconds after which a node ends any stalled upload.
    connection.settimeout(20)
    received = b""
    with connection, contextlib.suppress(ConnectionResetError):
        while part := connection.recv(1 << 20):
            received += part
    return received


def is_aborted(response):
    assert response.status == 200
    try:
        response.read()
    except (http.client.IncompleteRead, ConnectionResetError):
        return True
    return False


class User:
    """An access key at a node: a new one from `stead key create` arguments, or else the root key."""

    def __init__(self, node, *create):
        key = node.json("key", "create", *create) if create else node.ready
        self.node, self.key, self.secret = node, key["access_key"], key["secret_key"]
        self.s3 = node.s3(access_key=self.key, secret_key=self.secret)

    def send(self, path, body=None, /, **query):
        url = f"{self.node.ready['endpoints']['api']}/api/v1/{path}?{urlencode(query)}".rstrip("?")
        method, data = ("GET", b"") if body is None else ("POST", json.dumps(body).encode())
        request = AWSRequest(method, url, data=data)
        S3SigV4Auth(Credentials(self.key, self.secret), "stead", "stead").add_auth(request)
        return send(url, method, data, dict(request.headers))

    def call(self, endpoint, body=None, /, **query):
        return self.send(endpoint, body, **query).getresponse()

    def json(self, *request, **query):
        response = self.call(*request, **query)
        assert response.status < 300, response.read()
        return json.load(response)

    def put(self, key, body, **options):
        """Stores an object and returns its log position and CID."""
        response = self.s3.put_object(Bucket=BUCKET, Key=key, Body=body, **options)
        headers = response["ResponseMetadata"]["HTTPHeaders"]
        return headers["x-stead-position"], headers["x-stead-cid"]

    def tag_secret(self, key):
        self.s3.put_object_tagging(Bucket=BUCKET, Key=key, Tagging={"TagSet": [{"Key": "class", "Value": "secret"}]})

    def set_policy(self, resource="/*", **fields):
        """Sets a policy of one statement, which by default denies everyone `s3:GetObject`."""
        statement = {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", **fields}
        statement["Resource"] = f"arn:aws:s3:::{BUCKET}{resource}"
        self.s3.put_bucket_policy(Bucket=BUCKET, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))

    def block_public_access(self, setting="RestrictPublicBuckets"):
        self.s3.put_public_access_block(Bucket=BUCKET, PublicAccessBlockConfiguration={setting: True})

    def revoke(self):
        self.node.run("key", "revoke", self.key)


def owner_of_bucket(node):
    owner = User(node)
    owner.s3.create_bucket(Bucket=BUCKET)
    return owner


def sign_in(link):
    """Redeems a console link and returns a function that sends requests in the session."""
    origin, token = link.split("/signin#")
    headers = {"origin": origin, "content-type": "application/json"}
    response = fetch(f"{origin}/session", "POST", json.dumps({"token": token}), headers)
    headers["cookie"] = response.getheader("set-cookie").split(";")[0]
    headers["x-stead-csrf"] = json.load(fetch(f"{origin}/session", headers=headers))["csrf"]
    return lambda path, method="GET": fetch(origin + path, method, headers=headers)

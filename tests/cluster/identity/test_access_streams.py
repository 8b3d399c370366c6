"""Open connections end when they lose their authorization."""

import json
import subprocess

import pytest
from access import (
    BUCKET,
    SECRET_TAG,
    TIMEOUT,
    User,
    fetch,
    is_aborted,
    large_body,
    owner_of_bucket,
    send,
    sign_in,
)
from nodes import BINARY

STREAM = f"bucket/{BUCKET}"


@pytest.fixture
def owner(cluster):
    return owner_of_bucket(cluster.found())


@pytest.fixture
def guest(owner):
    return User(owner.node, "guest", "--bucket", BUCKET)


def closing_code(stream):
    """The error code that ends an event stream, which must deliver no object event before."""
    assert stream.status == 200
    for _ in range(12):
        line = stream.readline()
        assert b"object.put" not in line
        if line.startswith(b": closed "):
            assert stream.read() == b"\n"
            return json.loads(line.removeprefix(b": closed "))["code"]
    pytest.fail("the stream is still open")


def presign(user, operation):
    return user.s3.generate_presigned_url(operation, {"Bucket": BUCKET, "Key": "large"})


def test_event_stream_ends_on_token_expiry_and_on_deny(owner, guest):
    signed = guest.call("events", stream=STREAM)
    token = guest.json("tokens", {"expires_s": 4})["token"]
    api = owner.node.ready["endpoints"]["api"]
    assert closing_code(fetch(f"{api}/api/v1/events?stream={STREAM}&token={token}")) == "STEAD-0208"
    owner.set_policy("", Action="s3:ListBucket")
    owner.put("later", b"x")
    assert closing_code(signed) == "STEAD-0200"


def test_only_an_unscoped_administrator_token_sets_a_webhook(owner, guest):
    api = owner.node.ready["endpoints"]["api"]
    # The bucket stays empty, so nothing is delivered.
    webhook = f"{api}/unused"

    def subscribe(user, scope, name, **fields):
        token = user.json("tokens", {"scope": scope})["token"]
        headers = {"authorization": f"Bearer {token}", "content-type": "application/json"}
        body = json.dumps({"source": STREAM, **fields})
        return fetch(f"{api}/api/v1/subscriptions/{name}", "PUT", body, headers)

    assert subscribe(guest, {}, "existing").status == 200
    for name in ["new", "existing"]:
        response = subscribe(guest, {}, name, webhook=webhook)
        assert response.status == 403
        assert "outlive" in json.load(response)["detail"]
    assert subscribe(owner, {"buckets": [BUCKET]}, "new", webhook=webhook).status == 403
    assert [subscription["webhook"] for subscription in owner.json("subscriptions")] == [None]
    assert subscribe(owner, {}, "new", webhook=webhook).status == 200


def test_revocation_ends_streams_on_another_node(cluster, owner, guest):
    guest.node = cluster.add()
    owner.put("first", b"x")
    remote = ["--server", guest.node.ready["endpoints"]["api"], "--access-key", guest.key, "--secret-key", guest.secret]
    command = [BINARY, *remote, "log", "--follow", "--from", "1", "--stream", STREAM, "--json"]
    follower = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    assert "first" in follower.stdout.readline()
    stream = guest.call("events", stream=STREAM)
    owner.node.run("key", "revoke", guest.key)
    owner.put("later", b"x")
    assert closing_code(stream) == "STEAD-0200"
    output, error = follower.communicate(timeout=TIMEOUT)
    assert (follower.returncode, output) == (1, "") and "revoked" in error


@pytest.mark.parametrize("change", ["revoke", "deny", "tag", "overwrite"])
def test_downloads_end_only_when_access_is_lost(owner, guest, change):
    at, _ = owner.put("large", large_body())
    owner.set_policy(Condition=SECRET_TAG)
    downloads = {
        "s3": fetch(presign(guest, "get_object")),
        "api": guest.call(f"objects/{BUCKET}/large"),
        "past": guest.call(f"objects/{BUCKET}/large", at=at),
        "zip": guest.call("zip", bucket=BUCKET, key="large"),
        "car": guest.call("ipfs/export", bucket=BUCKET, key="large"),
        "console": sign_in(guest.json("console/link", {})["url"])(f"/api/v1/objects/{BUCKET}/large"),
    }
    {
        "revoke": guest.revoke,
        "deny": owner.set_policy,
        "tag": lambda: owner.tag_secret("large"),
        "overwrite": lambda: owner.put("large", b"new"),
    }[change]()
    aborted = {name: is_aborted(response) for name, response in downloads.items()}
    assert aborted == dict.fromkeys(downloads, change != "overwrite")


def test_revoked_key_completes_neither_lock_wait_nor_upload(owner, guest):
    lock = f"locks/{BUCKET}/job"
    owner.json(lock, {"ttl_s": 600})
    waiter = guest.send(lock, {"wait_s": 50})
    upload = send(presign(guest, "put_object"), "PUT", large_body(), {"content-length": str(len(large_body()) + 1)})
    guest.revoke()
    upload.send(b"x")
    assert upload.getresponse().status == 403
    owner.put("other", b"x")
    assert json.load(waiter.getresponse())["code"] == "STEAD-0200"
    assert owner.call(f"objects/{BUCKET}/large").status == 404


def test_console_session_ends_on_sign_out_and_with_the_root_key(owner):
    owner.put("large", large_body())
    first, second = (sign_in(owner.node.json("console")["url"]) for _ in range(2))
    download = first(f"/api/v1/objects/{BUCKET}/large")
    assert first("/session", "DELETE").status == 200
    owner.put("other", b"x")  # A write triggers the check without waiting for its timer.
    assert is_aborted(download)
    stream = second("/api/v1/events")
    owner.revoke()
    assert closing_code(stream) == "STEAD-0200"
    assert second("/api/v1/buckets").status == 401
    assert sign_in(owner.node.json("console")["url"])("/api/v1/buckets").status == 200

"""Reads of history obey the current policy and the age of the access key."""

import json

import pytest
from access import BUCKET, SECRET_TAG, User, owner_of_bucket

STREAM = f"bucket/{BUCKET}"


@pytest.fixture
def owner(cluster):
    return owner_of_bucket(cluster.found())


def past_reads(user, key, at):
    """The status of every way to read a deleted object. The last one restores it."""
    path = f"{BUCKET}/{key}"
    copy = {"source_bucket": BUCKET, "source_key": key, "source_at": at, "bucket": BUCKET, "key": "copy"}
    return {
        "get": user.call(f"objects/{path}", at=at).status,
        "meta": user.call(f"meta/{path}", at=at).status,
        "why": user.call("why", path=path, at=at).status,
        "history": user.call(f"history/{path}", full=1).status,
        "short history": user.call(f"history/{path}").status,
        "why deleted": user.call("why", path=path).status,
        "meta deleted": user.call(f"meta/{path}").status,
        "event": user.call(f"log/{at}").status,
        "zip key": user.call("zip", bucket=BUCKET, key=key, at=at).status,
        "zip prefix": user.call("zip", bucket=BUCKET, prefix=key, at=at).status,
        "copy": user.call("copy", copy).status,
        "undelete": user.call("undelete", {"bucket": BUCKET, "key": key}).status,
    }


def events_until(stream, key):
    text = ""
    while key not in text:
        line = stream.readline()
        assert line, text
        text += line.decode()
    return text


def test_scoped_key_reads_history_only_from_its_creation(owner):
    kept, _ = owner.put("kept", b"kept")
    early, _ = owner.put("early", b"early")
    owner.s3.delete_object(Bucket=BUCKET, Key="early")
    guest = User(owner.node, "guest", "--bucket", BUCKET)
    readers = [User(owner.node, name, "--read-only") for name in ("auditor", "root")]
    late, _ = owner.put("late", b"late")
    for key in ("late", "kept"):
        owner.s3.delete_object(Bucket=BUCKET, Key=key)
    owner.node.stop()
    owner.node.start()

    statuses = past_reads(guest, "early", early)
    assert set(statuses.values()) <= {403, 404}, statuses
    for query in ({"from": 1}, {"last": 100}):
        assert "early" not in json.dumps(guest.json("log", stream=STREAM, **query))
    for user in (guest, *readers):
        for path in ("", "/early", "/never-existed"):
            assert user.call(f"objects/{BUCKET}{path}", at=early).status == 403
        assert user.call(f"objects/{BUCKET}/kept", at=kept).read() == b"kept"
    first = guest.json(f"timeline/{BUCKET}")["first"]["position"]
    assert [item["key"] for item in guest.json(f"objects/{BUCKET}", at=first)["items"]] == ["kept"]
    assert "early" not in events_until(guest.call("events", stream=STREAM, **{"from": 1}), '"late"')
    assert set(past_reads(guest, "late", late).values()) == {200}
    assert set(past_reads(owner, "early", early).values()) == {200}


@pytest.mark.parametrize("rule", [{"resource": "/payroll*"}, {"Condition": SECRET_TAG}], ids=["name", "tag"])
def test_deny_covers_past_states_metadata_and_cids(owner, rule):
    guest = User(owner.node, "guest", "--bucket", BUCKET)
    at, cid = owner.put("payroll", b"secret", Metadata={"note": "secret"})
    owner.tag_secret("payroll")
    owner.set_policy(**rule)
    assert not guest.json(f"objects/{BUCKET}")["items"][0].get("metadata")
    owner.s3.delete_object(Bucket=BUCKET, Key="payroll")

    statuses = past_reads(guest, "payroll", at)
    assert set(statuses.values()) <= {403, 404}, statuses
    assert cid not in json.dumps(guest.json("log", stream=STREAM))
    assert owner.call(f"objects/{BUCKET}/payroll", at=at).status == 403
    assert owner.call("ipfs/export", cid=cid).status == 403
    assert owner.node.run("cat", f"{BUCKET}/payroll", "--at", at).stdout == "secret"

    stream = guest.call("events", stream=STREAM)
    owner.put("payroll-2", b"secret", Tagging="class=secret")
    _, allowed = owner.put("menu", b"soup")
    assert "payroll" not in events_until(stream, "menu")
    assert b"soup" in owner.call("ipfs/export", cid=allowed).read()


def test_listing_limited_to_a_prefix_stays_limited_in_the_past(owner):
    guest = User(owner.node, "guest", "--bucket", BUCKET)
    at, _ = owner.put("private/a", b"a")
    owner.set_policy("", Action="s3:ListBucket", Condition={"StringNotLike": {"s3:prefix": "open/*"}})
    assert guest.call(f"objects/{BUCKET}", prefix="open/", at=at).status == 200
    assert guest.call(f"objects/{BUCKET}", at=at).status == 403
    assert guest.call("log", stream=STREAM, prefix="open/").status == 403
    assert guest.call("zip", {"bucket": BUCKET, "keys": [], "prefixes": ["open/", "private/"], "at": at}).status == 403


def test_key_descriptions_match_what_keys_can_read(owner):
    owner.put("a", b"a")
    for arguments, description, status in [
        ([], "read and write everything (administrator)", 200),
        (["ana"], "read and write own and shared buckets", 403),
        (["ana", "--read-only"], "read own and shared buckets", 403),
        (["auditor", "--read-only"], "read all buckets", 200),
        (["app", "--bucket", BUCKET], f"read and write bucket/{BUCKET}", 200),
    ]:
        user = User(owner.node, *arguments)
        described = {key["access_key"]: key["permissions"] for key in owner.json("keys")["items"]}
        assert (described[user.key], user.call(f"objects/{BUCKET}/a").status) == (description, status)

"""A grant of a key or token reaches one kind of resource, also if other kinds have the same name."""

import json

import pytest
from access import fetch
from accounts import call, ok, own_key, person
from grants import create, grants_of, reached, recorded_keys
from nodes import wait_for
from test_backup import empty_node
from test_compatibility import unpack

KINDS = ["bucket", "db", "stream"]


@pytest.fixture
def node(cluster):
    return cluster.found()


def refusal(node, *command):
    done = node.run(*command, check=False)
    assert done.returncode != 0, done.stdout
    return done.stdout + done.stderr


def warnings(node):
    return [check for check in node.health_checks() if check["name"] == "keys.grants"]


def test_a_key_reaches_only_the_kind_that_it_names(node):
    earlier = {}
    for kind in KINDS:
        create(node, kind, f"only-{kind}")
        earlier[kind] = node.json("key", "create", kind, "--bucket", f"only-{kind}")
        create(node, kind, "all")

    for kind in KINDS:
        for other in set(KINDS) - {kind}:
            create(node, other, f"only-{kind}")
        assert reached(node, earlier[kind], f"only-{kind}") == {kind}

        key = node.json("key", "create", kind, "--grant", f"{kind}/all")
        assert reached(node, key, "all") == {kind}
        assert grants_of(node, key) == key["grants"] == [f"{kind}/all"]
        assert f"reaches {kind}/all" in node.run("access", "check", key["access_key"], "databases:Read", "all", check=False).stdout

    before = node.json("key", "list")
    assert "bucket/all, db/all, stream/all" in refusal(node, "key", "create", "app", "--bucket", "all")
    for grant, message in [("table/all", "unknown kind"), ("*/all", "unknown kind"), ("all", "KIND/NAME"), ("bucket/all/a", "whole bucket")]:
        assert message in refusal(node, "key", "create", "app", "--grant", grant)
    assert node.json("key", "list") == before


def test_an_unused_name_binds_once_and_never_to_a_database(node):
    key = node.json("key", "create", "app", "--bucket", "orders")
    create(node, "db", "orders")
    assert reached(node, key, "orders") == set()

    ok(node, key, "POST", "streams/orders/1", {"events": [{"type": "Placed", "data": 1}]})
    wait_for(lambda: grants_of(node, key) == ["stream/orders"])
    create(node, "bucket", "orders")
    assert reached(node, key, "orders") == {"stream"}


def test_tokens_and_the_keys_of_members_and_tenants_name_their_kind(node):
    def token_queries(key, grant):
        token = ok(node, key, "POST", "tokens", {"scope": {"buckets": [grant]}})["token"]
        url = f"{node.ready['endpoints']['api']}/api/v1/databases/home/sql"
        return fetch(url, "POST", json.dumps({"sql": "select 1"}), {"authorization": f"Bearer {token}"}).status == 200

    member = person(node, "ana", "--role", "member")
    wait_for(lambda: call(node, node.ready, "GET", "objects/home").status == 200)
    create(node, "db", "home")

    assert call(node, node.ready, "POST", "tokens", {"scope": {"buckets": ["home"]}}).status == 400
    assert [token_queries(node.ready, grant) for grant in ["db/home", "bucket/home"]] == [True, False]
    key = node.json("key", "create", "app", "--grant", "db/home")
    assert token_queries(key, "home")
    assert call(node, key, "POST", "tokens", {"scope": {"buckets": ["bucket/home"]}}).status == 403

    # The member cannot use the database, so it does not make the name ambiguous.
    assert grants_of(node, own_key(node, member, buckets=["home"])) == ["bucket/home"]

    node.run("tenant", "create", "acme")
    admin = node.json("key", "create", "root", "--tenant", "acme")
    ok(node, admin, "POST", "databases/home", {})
    assert node.json("key", "create", "app", "--tenant", "acme", "--bucket", "home")["grants"] == ["db/home"]
    assert call(node, admin, "PUT", f"keys/{key['access_key']}/grants", {"grants": ["db/home"]}).status == 404


def test_the_keys_of_1d823f41_are_bound_to_what_they_reach(cluster):
    node = empty_node(cluster)
    unpack("keys-1d823f41", node.data)
    keys = recorded_keys(node.start())
    expected = {
        "both": ["bucket/both", "db/both"],
        "photos": ["bucket/photos"],
        "shop": ["db/shop", "lock/shop"],
        "orders": ["stream/orders", "lock/orders"],
        "trashed": ["db/trashed", "lock/trashed"],
        "unused": ["*/unused"],
        "member": ["bucket/home", "db/home"],
    }
    wait_for(lambda: {name: grants_of(node, keys[name]) for name in expected} == expected)
    wait_for(lambda: grants_of(node, keys["tenant"], "acme") == ["db/photos", "lock/photos"])

    create(node, "db", "photos")
    create(node, "bucket", "shop")
    assert node.stop() == 0
    node.start()
    assert [reached(node, keys[name], name) for name in ["photos", "shop", "both"]] == [{"bucket"}, {"db"}, {"bucket", "db"}]

    # The grant does not open a database that the member could not use before.
    assert "db" not in reached(node, keys["member"], "home")
    node.run("key", "narrow", keys["member"]["access_key"], "bucket/home")
    wait_for(lambda: keys["member"]["access_key"] not in str(warnings(node)))

    both = keys["both"]["access_key"]
    [warning] = warnings(node)
    assert f"{both} (bucket/both, db/both)" in warning["message"] and f"stead key narrow {both}" in warning["next"]
    assert "does not reach db/shop" in refusal(node, "key", "narrow", both, "db/shop")

    node.run("key", "narrow", both, "db/both")
    assert reached(node, keys["both"], "both") == {"db"}
    wait_for(lambda: not warnings(node))


def test_the_recorded_grants_open(cluster):
    node = empty_node(cluster)
    unpack("grants-3", node.data)
    keys = recorded_keys(node.start())
    node.run("view", "rebuild")
    create(node, "bucket", "later")

    assert reached(node, keys["database"], "both") == {"db"}
    assert reached(node, keys["narrowed"], "both") == {"bucket"}
    assert reached(node, keys["later"], "later") == {"stream"}
    assert grants_of(node, keys["unused"]) == ["*/unused"]

"""A role opens its own routes and nothing else, and shows nothing of other tenants."""

import re

import pytest
from accounts import call, ok, own_key, person, piped, policy, s3, send


@pytest.fixture
def node(cluster):
    return cluster.found()


def read(node, key, path):
    with send(node, key, "GET", path) as response:
        return "" if "event-stream" in response.getheader("content-type", "") else response.read().decode()


def test_no_route_names_another_tenant(node):
    node.run("tenant", "create", "hidden-firm")
    other = own_key(node, person(node, "hidden-firm/hidden-user", "--role", "admin"))
    s3(node, other).create_bucket(Bucket="hidden-bucket")
    s3(node, other).put_object(Bucket="hidden-bucket", Key="hidden-key", Body=bytes(200_000))
    ok(node, other, "POST", "databases/hidden-db", {})
    keys = {role: person(node, role, "--role", role) for role in ("operator", "writer")}
    for path in ("status", "doctor"):
        assert "hidden-firm" in read(node, node.ready, path)
        assert ok(node, keys["operator"], "GET", path)
    routes = [path for path, item in ok(node, None, "GET", "openapi.json")["paths"].items() if "get" in item]
    paths = [re.sub(r"\{\w+\}", "1", route.replace("{guide}", "outage")) for route in routes]
    paths += [f"{path}?tenant=unknown" for path in paths]
    assert [(role, path) for role, key in keys.items() for path in paths if "hidden-" in read(node, key, path)] == []


def test_only_an_administrator_confirms_the_clock_and_purges(node):
    operator = person(node, "olga", "--role", "operator")
    assert call(node, operator, "POST", "clock/confirm", {"time": "2020-01-01T00:00:00.000000Z"}).status == 403
    writer = person(node, "will", "--role", "writer")
    ok(node, writer, "POST", "databases/shop", {})
    ok(node, writer, "DELETE", "databases/shop")
    assert call(node, writer, "POST", "trash/purge", {"resource": "db/shop"}).status == 403
    call(node, writer, "POST", "trash/purge", {"resource": "*"})
    ok(node, writer, "POST", "trash/restore", {"resource": "db/shop"})


def test_a_permit_covers_the_work_of_its_route(node):
    node.s3().create_bucket(Bucket="box")
    node.s3().put_object(Bucket="box", Key="key", Body=b"old")
    piped(node, policy(("Allow", ["snapshots:*", "quotas:Write", "node:Read"], "*")), "role", "create", "keeper", "-")
    keeper = person(node, "kim", "--role", "keeper")
    ok(node, keeper, "GET", "series")
    ok(node, keeper, "PUT", "quotas/box", {"bytes": 1 << 20})
    ok(node, keeper, "POST", "snapshots/box", {"name": "first"})
    node.s3().put_object(Bucket="box", Key="key", Body=b"new")
    ok(node, keeper, "GET", "snapshots/box/first/diff")
    ok(node, keeper, "POST", "snapshots/box/first/restore", {})
    assert node.s3().get_object(Bucket="box", Key="key")["Body"].read() == b"old"
    assert call(node, keeper, "GET", "objects/box/key").status == 403

"""Resources of several kinds that share names, and the keys in the fixtures `keys-1d823f41` and `grants-3`."""

import json
from pathlib import Path

from accounts import call, own_key, person
from nodes import wait_for

KEYS_FILE = "keys.json"


def create(node, kind, name):
    commands = {"bucket": ["bucket", "create", name], "db": ["db", "create", name], "stream": ["stream", "append", f"{name}/1", "Made"]}
    node.run(*commands[kind])


def reached(node, key, name):
    """The kinds of resources named `name` that a key can read."""
    requests = {
        "bucket": ("GET", f"objects/{name}"),
        "db": ("POST", f"databases/{name}/sql", {"sql": "select 1"}),
        "stream": ("GET", f"stream-events?source={name}%2F1"),
    }
    replies = {kind: call(node, key, *request) for kind, request in requests.items()}
    assert all(reply.status < 500 for reply in replies.values()), replies

    # A stream that does not exist is an empty one.
    return {kind for kind, reply in replies.items() if reply.status == 200 and (kind != "stream" or reply.json["events"])}


def grants_of(node, key, tenant="main"):
    [listed] = [own for own in node.json("key", "list", "--tenant", tenant)["keys"] if own["access_key"] == key["access_key"]]
    return listed["grants"]


def populate_keys(node):
    """Keys with bare names. Release 1d823f41 stores them without a kind."""
    member = person(node, "ana", "--role", "member")
    for resource in ["bucket/both", "db/both", "bucket/photos", "db/shop", "stream/orders", "db/trashed"]:
        create(node, *resource.split("/"))
    node.run("db", "create", "home")

    keys = {name: node.json("key", "create", name, "--bucket", name) for name in ["both", "photos", "shop", "orders", "trashed", "unused"]}
    node.run("db", "delete", "trashed")
    keys["member"] = own_key(node, member, buckets=["home"])

    node.run("tenant", "create", "acme")
    admin = node.json("key", "create", "root", "--tenant", "acme")
    assert call(node, admin, "POST", "databases/photos", {}).status < 300
    keys["tenant"] = node.json("key", "create", "app", "--tenant", "acme", "--bucket", "photos")

    Path(node.data, KEYS_FILE).write_text(json.dumps(keys))
    return keys


def populate_grants(node):
    """Keys that were created with kinds, narrowed, bound later, or still wait for their name."""
    create(node, "bucket", "both")
    create(node, "db", "both")

    keys = {name: node.json("key", "create", name, "--bucket", name) for name in ["later", "unused"]}
    keys["database"] = node.json("key", "create", "database", "--grant", "db/both")
    keys["narrowed"] = node.json("key", "create", "narrowed", "--grant", "db/both", "--grant", "bucket/both")
    node.run("key", "narrow", keys["narrowed"]["access_key"], "bucket/both")

    create(node, "stream", "later")
    wait_for(lambda: grants_of(node, keys["later"]) == ["stream/later"])
    Path(node.data, KEYS_FILE).write_text(json.dumps(keys))


def recorded_keys(node):
    return json.loads(Path(node.data, KEYS_FILE).read_text())

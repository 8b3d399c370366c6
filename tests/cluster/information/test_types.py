"""Schemas: agreement with @ipld/schema, typed writes over every protocol, links and migrations."""

import json
import os
import random
import re

import pytest
from accounts import call, ok, piped, s3, s3_code
from botocore.exceptions import ClientError
from conftest import made
from databases import Refused, request
from information import add_schema, events, javascript, put
from shares import Dav, Nfs, NfsError

BILLING = """
type Customer struct { name String }
type Invoice struct { customer &Customer  cents Int }
type Note struct { invoice &Invoice  text String }
type Event union { | Note "Noted" } representation keyed
"""
LINK = {"/": "bafkreifjjcie6lypi6ny7amxnfftagclbuxndqonfipmb64f2km2devei4"}
FEATURES = """
type Record struct {
  id Int (rename "i")
  note optional nullable String
  open Bool (implicit false)
  tags {String:[nullable Float]}
  parent &Any
  blob Bytes
}
type Point struct {
  x Int
  y Int
} representation tuple { fieldOrder ["y", "x"] }
type Pairs struct {
  a String
} representation listpairs
type Color enum {
  | Red ("red")
  | Green
}
type Level enum {
  | Low ("1")
  | High ("2")
} representation int
type Keyed union {
  | Point "point"
  | Color "color"
} representation keyed
type Kinded union {
  | Point list
  | Color string
} representation kinded
type Circle struct {
  radius Int
}
type Inline union {
  | Circle "circle"
} representation inline { discriminantKey "kind" }
type Envelope union {
  | Circle "circle"
  | Level "level"
} representation envelope {
  discriminantKey "kind"
  contentKey "body"
}
type Counts {String:Int} representation listpairs
type Levels [Level]
"""
EXAMPLES = {
    "Record": {"i": 1, "note": None, "open": True, "tags": {"a": [1.5, None]}, "parent": LINK, "blob": {"/": {"bytes": "AAE"}}},
    "Point": [1, 2],
    "Pairs": [["a", "b"]],
    "Keyed": {"point": [1, 2]},
    "Kinded": "red",
    "Inline": {"kind": "circle", "radius": 1},
    "Envelope": {"kind": "level", "body": 2},
    "Counts": [["a", 1], ["b", 2]],
    "Levels": [1, 2],
}


@pytest.fixture(scope="module")
def node():
    for cluster in made():
        node = cluster.found("--enable", "webdav,nfs")
        add_schema(node, "billing", BILLING)
        yield node


def typed_bucket(node, name, binding):
    node.run("bucket", "create", name)
    node.run("bucket", "set", name, "--schema", binding)


def mutate(value, rng):
    if isinstance(value, (dict, list)) and value and "/" not in value and rng.random() < 0.8:
        copy, place = value.copy(), rng.choice(list(value) if isinstance(value, dict) else range(len(value)))
        if rng.random() < 0.2:
            del copy[place]
        elif rng.random() < 0.15 and isinstance(copy, dict):
            copy["extra"] = 1
        else:
            copy[place] = mutate(copy[place], rng)
        return copy
    return rng.choice([None, True, 1, 2, 7, 1.5, "red", "Red", "Green", "circle", [], [3, 4], {}, LINK])


@pytest.mark.essential
def test_the_parser_and_validator_agree_with_the_reference(node):
    rng = random.Random(1)
    cases = [*EXAMPLES.items(), *((name, mutate(value, rng)) for name, value in EXAMPLES.items() for _ in range(60))]
    cases = list({json.dumps(case): case for case in cases}.values())
    reference = json.loads(javascript("oracle.mjs", stdin=json.dumps({"source": FEATURES, "cases": cases})))
    cid = json.loads(add_schema(node, "features", FEATURES).stdout)["cid"]
    assert node.json("schema", "show", "features")["tree"] == reference["tree"]
    reformatted = add_schema(node, "features", "\ufeff# A comment\r\n" + FEATURES.replace("\n", "\r\n"))
    assert json.loads(reformatted.stdout) == {"name": "features", "version": 1, "cid": cid, "changed": False}
    for name in EXAMPLES:
        typed_bucket(node, f"is-{name.lower()}", f"features:{name}")
    accepted = [call(node, node.ready, "PUT", f"objects/is-{name.lower()}/key", json.dumps(value).encode()).status < 300 for name, value in cases]
    # The reference ignores additional keys in an envelope, and Stead refuses them.
    differences = [case for case, own, theirs in zip(cases, accepted, reference["valid"], strict=True) if own != theirs]
    assert differences == [("Envelope", EXAMPLES["Envelope"] | {"extra": 1})]
    assert 20 < sum(accepted) < len(cases) - 100


def test_every_protocol_rejects_an_invalid_object(node):
    client, bad, good = node.s3(), b'{"name": 1}', b'{"name": "' + b"x" * 200_000 + b'"}'
    typed_bucket(node, "box", "billing:Customer")
    node.run("bucket", "create", "plain")
    node.run("export", "add", "box", "--allow", "127.0.0.0/8")
    dav, nfs = Dav(node), Nfs(node)

    def copy(content):
        client.put_object(Bucket="plain", Key="key", Body=content)
        client.copy_object(Bucket="box", Key="key", CopySource="plain/key")

    def multipart(content):
        place = {"Bucket": "box", "Key": "key"}
        place["UploadId"] = client.create_multipart_upload(**place, ServerSideEncryption="AES256")["UploadId"]
        part = {"PartNumber": 1, "ETag": client.upload_part(**place, PartNumber=1, Body=content)["ETag"]}
        client.complete_multipart_upload(**place, MultipartUpload={"Parts": [part]})

    for write in (lambda content: client.put_object(Bucket="box", Key="key", Body=content), copy, multipart):
        write(good)
        with pytest.raises(ClientError, match="field name: expected String, found int"):
            write(bad)
    assert "field name: expected String" in piped(node, bad.decode(), "cp", "-", "box/key", check=False).stderr
    assert dav("PUT", "/box/key", good).status < 300
    refusal = dav("PUT", "/box/key", bad)
    assert refusal.status == 400 and b"field name: expected String" in refusal.body
    assert dav("PUT", "/box/key", b"").status == 400
    for key, content in {"folder/good": good, "folder/bad": bad}.items():
        client.put_object(Bucket="plain", Key=key, Body=content)
    copied = dav("COPY", "/plain/folder/", Destination=f"{dav.url}/box/folder/")
    assert copied.status == 207 and b"bad" in copied.body and b"403 Forbidden" in copied.body, (copied.status, copied.body)
    assert s3_code(client.get_object, Bucket="box", Key="folder/bad") == "NoSuchKey"
    with pytest.raises(NfsError):
        nfs.set(nfs.lookup(nfs.mount(), "key"), size=0)
    for name, content in {"good": b'{"name": ""}', "bad": bad}.items():
        handle = nfs.create(nfs.mount(), name)
        try:
            nfs.write(handle, 0, content)
            nfs.commit(handle)
        except NfsError:
            assert name == "bad"
        else:
            assert name == "good"
    assert s3_code(client.put_object, Bucket="box", Key="key", Body=b" " * (2 << 20)) == "EntityTooLarge"
    stored = {key: client.get_object(Bucket="box", Key=key)["Body"].read() for key in ("key", "good", "bad")}
    assert stored == {"key": good, "good": b'{"name": ""}', "bad": b""}
    node.run("bucket", "set", "box", "--schema", "none")
    assert "box/bad is not a valid billing:Customer" in node.run("bucket", "set", "box", "--schema", "billing:Customer", check=False).stderr
    assert "box" not in [own["name"] for own in node.json("schema", "bindings")]


def test_links_are_checked_and_queried_in_both_directions(node):
    client = node.s3()
    node.run("bucket", "create", "customers")
    shop = put(client, "customers/shop", {"name": "Shop"})
    node.run("bucket", "set", "customers", "--schema", "billing:Customer")
    typed_bucket(node, "invoices", "billing:Invoice")
    node.run("schema", "bind", "billing:Event", "--stream", "invoices/*")
    invoice = put(client, "invoices/1", {"customer": shop, "cents": 1})
    put(client, "invoices/2", {"customer": shop, "cents": 2})
    for target in (LINK, invoice):
        with pytest.raises(ClientError, match="expected a link to a billing:Customer"):
            put(client, "invoices/3", {"customer": target, "cents": 3})
    assert "no event type Ntoed" in node.run("subscription", "create", "typo", "invoices/*", "--type", "Ntoed", check=False).stderr
    note = ["stream", "append", "invoices/events", "Noted", "--cause", "invoices/1"]
    assert "field Noted.text: expected String" in node.run(*note, json.dumps({"invoice": invoice}), check=False).stderr
    node.run(*note, json.dumps({"invoice": invoice, "text": "<b>markup</b>"}))
    client.delete_object(Bucket="invoices", Key="2")
    put(client, "customers/shop", {"name": "Renamed"})
    links = node.json("links", "invoices/1")
    assert [(own["field"], own["path"], own["superseded"]) for own in links["outgoing"] + links["incoming"]] == [("customer", "customers/shop", True), ("Noted.invoice", "invoices/events", False)]
    assert [own["path"] for own in node.json("links", "customers/shop")["incoming"]] == ["invoices/1"]
    assert ok(node, node.json("key", "create", "crm", "--bucket", "customers"), "GET", "links?of=customers%2Fshop")["incoming"] == []
    javascript("console.mjs", re.search(r"http\S+#\S+", node.run("console").stdout)[0], os.environ.get("SCREENSHOTS", ""))


def test_migrations_compose_and_convert_objects_events_and_documents(node, tmp_path):
    def evolve(fields, step):
        source = f"type Item struct {{ {fields} }}"
        assert "incompatible with version" in add_schema(node, "stock", source, check=False).stderr
        (tmp_path / "steps.yaml").write_text(f"- {step}")
        add_schema(node, "stock", source, "--migration", tmp_path / "steps.yaml")

    add_schema(node, "stock", "type Item struct { title String }")
    old, new = {"title": "Nail"}, {"name": "Nail", "count": 0}
    typed_bucket(node, "items", "stock:Item")
    node.run("db", "create", "shop")
    bind = ["schema", "bind", "stock:Item", "--collection", "shop/items"]
    node.run(*bind)
    node.run("schema", "bind", "stock:Item", "--stream", "items")
    put(node.s3(), "items/nail", old)
    node.run("stream", "append", "items", "Added", json.dumps(old))
    insert = "INSERT INTO stead_docs_items VALUES ('{}', '{}')".format
    request(node, "shop", insert("nail", json.dumps(old)))
    evolve("name String", "rename: {type: Item, field: title, to: name}")
    evolve("name String  count Int", "add: {type: Item, field: count, value: 0}")
    node.run(*bind)
    node.run("gc", "--free-now")
    node.s3().copy_object(Bucket="items", Key="copy", CopySource="items/nail")
    assert node.json("schema", "read", "items/copy") == {"schema": "stock:Item@3", "value": new}
    assert [events(node, "items")[0]["data"], events(node, "items", "--raw")[0]["data"], json.loads(node.output("cat", "items/nail"))] == [new, old, old]
    assert node.json("doc", "get", "shop", "items", "nail") == new | {"_id": "nail"}
    for statement in (insert("other", json.dumps(old)), "UPDATE stead_docs_items SET doc = '{}'"):
        with pytest.raises(Refused, match="field name: expected String"):
            request(node, "shop", statement)
    assert s3_code(put, client=node.s3(), path="items/other", value=old) == "InvalidRequest"


def test_a_fill_makes_a_field_required_in_objects_events_and_documents(node, tmp_path):
    def evolve(steps):
        (tmp_path / "steps.yaml").write_text(steps)
        return add_schema(node, "people", "type Person struct { name String  nick String  city String }", "--migration", tmp_path / "steps.yaml", check=False)

    add_schema(node, "people", "type Person struct { name String  nick optional String  city optional nullable String }")
    old = {"a": {"name": "Ann", "city": None}, "b": {"name": "Bob", "nick": "B", "city": "Rome"}}
    new = old | {"a": {"name": "Ann", "nick": "Ann", "city": "unknown"}}
    typed_bucket(node, "people", "people:Person")
    node.run("db", "create", "people")
    bind = ["schema", "bind", "people:Person", "--collection", "people/people"]
    node.run(*bind)
    node.run("schema", "bind", "people:Person", "--stream", "people")
    node.run("subscription", "create", "people", "people")
    for key, value in old.items():
        put(node.s3(), f"people/{key}", value)
        node.run("stream", "append", "people", "Added", json.dumps(value))
        request(node, "people", f"INSERT INTO stead_docs_people VALUES ('{key}', '{json.dumps(value)}')")
    steps = "- fill: {type: Person, field: nick, from: name}\n- fill: {type: Person, field: city, value: unknown}"
    assert "field city: the fill value: expected string, found int" in evolve(steps.replace("unknown", "7")).stderr
    assert "field city: the fill value: expected string, found null" in evolve(steps.replace("unknown", "null")).stderr
    assert "field city: it became required; declare a fill step" in evolve(steps.splitlines()[0]).stderr
    assert [json.loads(evolve(steps).stdout)[key] for key in ("version", "changed")] == [2, False]
    node.run(*bind)
    assert {key: node.json("schema", "read", f"people/{key}")["value"] for key in old} == new
    assert [node.json("doc", "get", "people", "people", key) for key in old] == [value | {"_id": key} for key, value in new.items()]
    assert [event["data"] for event in events(node, "people")] == list(new.values())
    assert node.json("subscription", "listen", "people", "--count", "1")["data"] == new["a"]
    assert s3_code(put, client=node.s3(), path="people/c", value=old["a"]) == "InvalidRequest"
    (tmp_path / "dump.toml").write_text(node.run("dump").stdout.replace("schema.people", "schema.staff"))
    node.run("apply", tmp_path / "dump.toml")
    assert node.json("schema", "show", "staff")["migration"] == node.json("schema", "show", "people")["migration"] != []


def test_objects_from_before_a_binding_keep_their_version(node, tmp_path):
    client, bind = node.s3(), ["bucket", "set", "prices", "--schema", "prices:Price"]
    add_schema(node, "prices", "type Price struct { cents Int }")
    client.create_bucket(Bucket="prices")
    put(client, "prices/old", {"cents": 1})
    node.run(*bind)
    (tmp_path / "steps.yaml").write_text("- add: {type: Price, field: currency, value: EUR}")
    add_schema(node, "prices", "type Price struct { cents Int  currency optional String }", "--migration", tmp_path / "steps.yaml")
    node.run("cp", "prices/old", "stead:prices/copy")
    put(client, "prices/new", {"cents": 1})
    node.run("schema", "unbind", "--bucket", "prices")
    put(client, "prices/unbound", {"cents": 1})
    node.run(*bind)
    for key, currency in {"old": "EUR", "copy": "EUR", "new": None, "unbound": None}.items():
        client.copy_object(Bucket="prices", Key="again", CopySource=f"prices/{key}", MetadataDirective="REPLACE")
        assert [node.json("schema", "read", f"prices/{own}")["value"].get("currency") for own in (key, "again")] == [currency] * 2, key
    node.run("snapshot", "create", "prices", "before")
    put(client, "prices/old", {"cents": 2})
    node.run("snapshot", "restore", "prices", "before")
    assert node.json("schema", "read", "prices/old")["value"] == {"cents": 1, "currency": "EUR"}


def test_a_copy_of_a_noncurrent_object_keeps_its_version(node, tmp_path):
    client = node.s3()
    add_schema(node, "fees", "type Fee struct { cents Int }")
    client.create_bucket(Bucket="fees")
    client.put_bucket_versioning(Bucket="fees", VersioningConfiguration={"Status": "Enabled"})
    node.run("bucket", "set", "fees", "--schema", "fees:Fee")
    put(client, "fees/fee", {"cents": 1})
    (tmp_path / "steps.yaml").write_text("- add: {type: Fee, field: currency, value: EUR}")
    add_schema(node, "fees", "type Fee struct { cents Int  currency optional String }", "--migration", tmp_path / "steps.yaml")
    put(client, "fees/fee", {"cents": 1})
    client.delete_object(Bucket="fees", Key="fee")
    versions = client.list_object_versions(Bucket="fees")["Versions"]
    for version, value in zip(versions, [{"cents": 1}, {"cents": 1, "currency": "EUR"}], strict=True):
        source = {"Bucket": "fees", "Key": "fee", "VersionId": version["VersionId"]}
        client.copy_object(Bucket="fees", Key="copy", CopySource=source, MetadataDirective="REPLACE")
        assert node.json("schema", "read", "fees/copy")["value"] == value


def test_a_tenant_has_its_own_schemas_for_its_encrypted_objects(node):
    node.run("tenant", "create", "acme")
    key = node.json("key", "create", "root", "--tenant", "acme")
    assert ok(node, key, "GET", "schemas") == []
    ok(node, key, "PUT", "schemas/billing", {"source": "type Customer [Int]"})
    client = s3(node, key)
    client.create_bucket(Bucket="customers")
    ok(node, key, "PUT", "bindings", {"kind": "bucket", "name": "customers", "type": "billing:Customer"})
    for size in (1, 30_000):
        put(client, "customers/list", [1] * size)
        assert s3_code(put, client=client, path="customers/list", value=[1] * size + [""]) == "InvalidRequest"
        assert ok(node, key, "GET", "values/customers/list")["value"] == [1] * size

"""A typed link keeps its target among objects with equal content, in objects, events and documents."""

import itertools
import json
import shutil

import pytest
from accounts import call, ok, piped, s3
from conftest import made
from databases import request, sql
from information import put

SCHEMA = """
type Customer struct { name String }
type Supplier struct { name String }
type Party union { | &Customer "customer" | &Supplier "supplier" } representation keyed
type Order struct {
  customer &Customer
  note optional String
  others optional [&Customer]
  roles optional {String:Party}
  extra optional Any
}
"""
NUMBERS = itertools.count()


class Shop:
    """Typed buckets, a stream and a collection with a schema of their own."""

    def __init__(self, node, key=None):
        self.node, self.key, self.name = node, key or node.ready, f"shop{next(NUMBERS)}"
        self.client = s3(node, self.key)
        self.customers, self.suppliers, self.orders = (f"{self.name}-{kind}" for kind in ("customers", "suppliers", "orders"))
        ok(node, self.key, "PUT", f"schemas/{self.name}", {"source": SCHEMA})
        for bucket, kind in {self.customers: "Customer", self.suppliers: "Supplier", self.orders: "Order"}.items():
            self.client.create_bucket(Bucket=bucket)
            self.bind("bucket", bucket, kind)
        ok(node, self.key, "POST", f"databases/{self.name}", {})
        self.bind("stream", self.name, "Order")
        self.bind("collection", f"{self.name}/orders", "Order")

    def bind(self, kind, name, type_name):
        ok(self.node, self.key, "PUT", "bindings", {"kind": kind, "name": name, "type": type_name and f"{self.name}:{type_name}"})

    def sql(self, statement):
        return request(self.node, self.name, statement, self.key)

    def customer(self, key, name="Twin"):
        return put(self.client, f"{self.customers}/{key}", {"name": name})

    def delete(self, key):
        self.client.delete_object(Bucket=self.customers, Key=key)

    def copy(self, source, key):
        self.client.copy_object(Bucket=self.customers, Key=key, CopySource=f"{self.customers}/{source}")

    def rename(self, source, key):
        self.node.run("mv", f"{self.customers}/{source}", f"{self.customers}/{key}")

    def order(self, key, customer, **fields):
        """Stores the same value as an object, an event and a document, and returns their names."""
        value = {"customer": customer, **fields}
        put(self.client, f"{self.orders}/{key}", value)
        event = ok(self.node, self.key, "POST", f"streams/{self.name}", {"events": [{"type": "Placed", "data": value}]})["ids"][0]
        self.sql(f"INSERT OR REPLACE INTO stead_docs_orders VALUES ('{key}', '{json.dumps(value)}')")
        return [f"{self.orders}/{key}", event, f"doc:{self.name}/orders/{key}"]

    def links(self, name, key=None):
        return ok(self.node, key or self.key, "GET", "links?of=" + name.replace("/", "%2F").replace(":", "%3A"))

    def sources(self, customer):
        return [link["event"] or link["path"] for link in self.links(f"{self.customers}/{customer}")["incoming"]]

    def check(self, sources, *targets, earlier=False):
        """Each source links to exactly these customers, and no other customer lists it."""
        expected = [(f"{self.customers}/{key}", earlier, len(targets) > 1) for key in targets] or [(None, False, False)]
        for source in sources:
            assert [(link["path"], link["superseded"], link["ambiguous"]) for link in self.links(source)["outgoing"]] == expected, source
        for own in self.client.list_objects_v2(Bucket=self.customers).get("Contents", []):
            assert set(self.sources(own["Key"])) & set(sources) == (set(sources) if own["Key"] in targets else set()), own["Key"]


@pytest.fixture(scope="module")
def node():
    for cluster in made():
        yield cluster.found()


@pytest.fixture
def shop(node):
    return Shop(node)


@pytest.mark.parametrize("versioned", [False, True])
def test_a_later_twin_never_becomes_the_target(shop, versioned):
    if versioned:
        shop.client.put_bucket_versioning(Bucket=shop.customers, VersioningConfiguration={"Status": "Enabled"})
    order = shop.order("1", shop.customer("north"))
    shop.customer("east")
    shop.check(order, "north")
    shop.rename("east", "centre")
    shop.check(order, "north")
    shop.customer("north", "Changed")
    shop.check(order, "north", earlier=True)
    shop.delete("north")
    shop.check(order)
    shop.customer("north")
    shop.delete("centre")
    shop.check(order, "north")


def test_earlier_twins_are_ambiguous_only_while_they_have_the_content_and_type(shop):
    put(shop.client, f"{shop.suppliers}/other-type", {"name": "Twin"})
    for key in ("changed", "deleted", "renamed", "east"):
        shop.customer(key)
    shop.customer("changed", "Changed")
    shop.delete("deleted")
    shop.rename("renamed", "moved")
    shop.customer("moved", "Moved")
    both = shop.order("1", shop.customer("north"))
    shop.customer("deleted")
    shop.customer("changed")
    shop.check(both, "east", "north")
    assert "current, ambiguous" in shop.node.run("links", both[0]).stdout
    assert shop.links(f"{shop.suppliers}/other-type")["incoming"] == []
    shop.delete("east")
    shop.check(both, "north")
    shop.customer("west", "Pair")
    pair = shop.order("2", shop.customer("south", "Pair"))
    shop.delete("south")
    shop.customer("south", "Pair")
    shop.check(pair, "south", "west")


def test_a_link_follows_renames_but_not_copies(shop):
    order = shop.order("1", shop.customer("north"))
    shop.customer("east")
    shop.rename("north", "second")
    shop.customer("north", "Another")
    shop.check(order, "second")
    shop.copy("second", "backup")
    shop.check(order, "second")
    shop.customer("second", "Changed")
    shop.copy("second", "third")
    shop.delete("second")
    shop.check(order, "third", earlier=True)
    shop.copy("third", "template")
    shop.customer("template", "A new customer")
    shop.delete("third")
    shop.check(order)


def test_a_link_survives_the_ways_in_which_editors_save(shop):
    order = shop.order("1", shop.customer("north"))
    shop.rename("north", "north.bak")
    shop.customer("north", "Edited")
    shop.delete("north.bak")
    shop.check(order, "north", earlier=True)
    shop.customer("north.tmp")
    shop.copy("north.tmp", "north")
    shop.delete("north.tmp")
    shop.check(order, "north")


def test_a_link_keeps_its_target_when_its_source_changes(shop):
    north = shop.customer("north")
    shop.order("1", north)
    shop.customer("east")
    edited, event, document = shop.order("1", north, note="edited")
    shop.check([edited, document], "north")
    shop.check([event], "east", "north")
    shop.node.run("mv", edited, f"{shop.orders}/2")
    shop.sql("UPDATE stead_docs_orders SET id = '2'")
    shop.check([f"{shop.orders}/2", f"doc:{shop.name}/orders/2"], "north")
    shop.delete("north")
    shop.client.delete_object(Bucket=shop.orders, Key="2")
    shop.sql("DELETE FROM stead_docs_orders")
    shop.check(shop.order("2", north), "east")


def test_binding_existing_buckets_uses_the_order_of_their_writes(shop):
    for bucket in (shop.customers, shop.orders):
        shop.bind("bucket", bucket, None)
    put(shop.client, f"{shop.orders}/1", {"customer": shop.customer("north")})
    shop.customer("east")
    shop.bind("bucket", shop.orders, "Order")
    shop.bind("bucket", shop.customers, "Customer")
    shop.check([f"{shop.orders}/1"], "north")


def test_links_in_lists_maps_and_unions_are_indexed(shop):
    a, b, untyped = (shop.customer(key, key) for key in ("a", "b", "untyped"))
    supplier = put(shop.client, f"{shop.suppliers}/s", {"name": "a"})
    order = shop.order("1", a, others=[b, a], roles={"payer": {"customer": b}, "seller": {"supplier": supplier}}, extra=untyped)
    expected = {"customer": "customers/a", "others[0]": "customers/b", "others[1]": "customers/a", "roles.payer.customer": "customers/b", "roles.seller.supplier": "suppliers/s"}
    for source in order:
        assert {link["field"]: link["path"].removeprefix(f"{shop.name}-") for link in shop.links(source)["outgoing"]} == expected
    assert sorted(shop.sources("b")) == sorted(order * 2) and shop.sources("untyped") == []
    assert [link["field"] for link in shop.links(f"{shop.suppliers}/s")["incoming"]] == ["roles.seller.supplier"] * 3


def test_the_index_of_a_collection_follows_its_documents(shop):
    node, collection, first = shop.node, f"{shop.name}/orders", f"doc:{shop.name}/orders/a/1"
    north, south = shop.customer("north"), shop.customer("south", "South")
    shop.bind("collection", collection, None)
    piped(node, json.dumps({"_id": "a/1", "customer": north}), "doc", "put", shop.name, "orders")
    assert shop.sources("north") == [] and "a typed collection" in node.run("links", first, check=False).stderr
    shop.bind("collection", collection, "Order")
    shop.check([first], "north")
    node.run("doc", "patch", shop.name, "orders", json.dumps({"customer": {"/": south["/"].upper()}}), "--id", "a/1")
    shop.check([first], "south")
    node.run("db", "branch", shop.name, f"{shop.name}b")
    shop.sql("DELETE FROM stead_docs_orders")
    assert shop.sources("south") == [f"doc:{shop.name}b/orders/a/1"] and "does not exist" in node.run("links", first, check=False).stderr
    assert sql(node, shop.name, "SELECT cid FROM stead_links") == []

    # An older release binds a collection without an index.
    shop.sql("DROP TRIGGER stead_links_insert_orders")
    piped(node, json.dumps({"_id": "a/1", "customer": north}), "doc", "put", shop.name, "orders")
    shop.check([first], "north")
    shop.bind("collection", collection, "Order")
    shop.customer("east")
    shop.check([first], "north")
    shop.sql("DROP TABLE stead_docs_orders")
    assert shop.sources("north") == []


def test_an_incomplete_list_of_incoming_links_says_so(shop):
    value = json.dumps({"customer": shop.customer("north"), "note": "x" * 2000})
    shop.sql(f"INSERT INTO stead_docs_orders SELECT value, '{value}' FROM generate_series(1, 1001)")
    for truncated in (True, False):
        links = shop.links(f"{shop.customers}/north")
        assert (len({link["path"] for link in links["incoming"]}), links["truncated"]) == (1000, truncated)
        shop.sql("DELETE FROM stead_docs_orders WHERE id = '1'")
    shop.sql("UPDATE stead_types SET type = 'missing:Order'")
    assert f"database {shop.name} could not be searched" in shop.node.run("links", f"{shop.customers}/north").stderr
    shop.bind("collection", f"{shop.name}/orders", None)


def test_a_tenant_has_its_own_links(node):
    node.run("tenant", "create", "acme")
    shop = Shop(node, node.json("key", "create", "root", "--tenant", "acme"))
    order = shop.order("1", shop.customer("north"))
    shop.copy("north", "east")
    shop.check(order, "north")
    assert call(node, node.ready, "GET", f"links?of={shop.orders}%2F1").status == 404


def test_a_link_reveals_nothing_that_the_caller_cannot_read(shop):
    node, public = shop.node, f"{shop.name}-public"
    shop.client.create_bucket(Bucket=public)
    shop.bind("bucket", public, "Customer")
    before = shop.order("1", shop.customer("secret"))
    after = shop.order("2", put(shop.client, f"{public}/twin", {"name": "Twin"}))
    key = node.json("key", "create", shop.name, "--bucket", shop.orders, "--bucket", public)
    seen = [[(link["path"], link["ambiguous"]) for link in shop.links(order[0], key)["outgoing"]] for order in (before, after)]
    assert seen == [[(None, False)], [(f"{public}/twin", False)]]
    backlinks = shop.links(f"{public}/twin", key)
    assert [(link["path"], link["ambiguous"]) for link in backlinks["incoming"]] == [(after[0], False)] and backlinks["unavailable"] == []
    assert call(node, key, "GET", f"links?of=doc%3A{shop.name}%2Forders%2F1").status == 403
    shop.client.copy_object(Bucket=shop.customers, Key="hidden", CopySource=f"{public}/twin")
    shop.client.delete_object(Bucket=public, Key="twin")
    assert [link["path"] for link in shop.links(after[0], key)["outgoing"]] == [None]


def test_targets_survive_gc_rebuilt_views_and_a_restore(cluster, tmp_path):
    shop = Shop(cluster.found())
    order = shop.order("1", shop.customer("north"))
    shop.customer("east")
    shop.rename("north", "south")
    shop.customer("south", "Changed")
    shop.node.run("gc", "--free-now")
    shop.node.stop()
    shutil.rmtree(f"{shop.node.data}/state")
    shop.client = shop.node.start().s3()
    shop.check(order, "south", earlier=True)
    shop.node.run("backup", "create", tmp_path / "backup")
    shop.node.stop()
    shop.node = cluster.new()
    cluster.nodes.append(shop.node)
    shop.node.run("backup", "restore", tmp_path / "backup")
    shop.client = shop.node.start().s3()
    shop.check(order, "south", earlier=True)

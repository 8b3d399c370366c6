"""Volumes, databases and streams."""

import contextlib
import json
from urllib.parse import urlsplit

import nbd
import psycopg
import resp
from access import fetch
from compute import basic
from databases import request
from nodes import PATIENCE

from .base import Kind, blob, contains, equal

PAGE = 4096


class Volumes(Kind):
    """The volume stays attached, so that its latest writes are only in the journal."""

    modules = ("volumes", "nbd")

    def __init__(self, dataset):
        super().__init__(dataset)
        self.process, self.connection = None, dataset.enter_context(contextlib.ExitStack())

    def create(self, node):
        node.run("volume", "create", self.name, "--size", "1M")

    def attach(self, node):
        if self.process is not node.process:
            self.connection.close()
            self.process = None
            self.client = self.connection.enter_context(nbd.connect(node, self.name))
            self.process = node.process
        return self.client

    def write(self, node, tag):
        offset = self.dataset.generation * PAGE
        self.attach(node).write(offset, blob(tag, PAGE), nbd.FUA)
        return offset

    def verify(self, node, tag):
        equal(self.attach(node).read(self.receipts[tag], PAGE), blob(tag, PAGE))


class VolumeSnapshots(Kind):
    modules = ("volumes", "nbd")

    def create(self, node):
        node.run("volume", "create", self.name, "--size", "1M")

    def write(self, node, tag):
        with nbd.connect(node, self.name) as client:
            client.write(0, blob(tag, PAGE), nbd.FUA)
            node.run("volume", "snapshot", "create", f"{self.name}@{tag}")
            client.write(0, bytes(PAGE), nbd.FUA)

    def verify(self, node, tag):
        equal(nbd.content(node, f"{self.name}@{tag}")[:PAGE], blob(tag, PAGE))


class Database(Kind):
    columns = "tag text primary key"

    def create(self, node):
        self.api(node, "POST", f"databases/{self.name}", {})
        self.transaction(node, {"op": "sql", "sql": f"create table t ({self.columns})"})

    def transaction(self, node, *operations):
        return self.api(node, "POST", f"databases/{self.name}/transaction", operations)["results"]

    def sql(self, node, query):
        return request(node, self.name, query, key=self.key(node))["results"][-1]["rows"]

    def post(self, node, endpoint, path, body):
        headers = {"authorization": basic(node.ready), "content-type": "application/json"}
        response = fetch(node.ready["endpoints"][endpoint] + path, "POST", body, headers)
        assert response.status < 300, response.read()

    def write(self, node, tag):
        self.sql(node, f"insert into t values ('{tag}')")

    def verify(self, node, tag):
        contains(self.sql(node, "select tag from t"), [tag])


class Sql(Database):
    modules = ("databases", "postgres")

    def write(self, node, tag):
        address = urlsplit(node.ready["endpoints"]["postgres"])
        credentials = {"user": node.ready["access_key"], "password": node.ready["secret_key"]}
        with psycopg.connect(host=address.hostname, port=address.port, dbname=self.name, **credentials) as connection:
            connection.execute("insert into t values (%s)", [tag])


class TenantSql(Database):
    modules, in_tenant = ("databases", "tenants"), True


class Trash(Kind):
    """Deleted databases. Each write restores those of earlier generations, because the trash cannot be read."""

    modules = ("resources",)

    def restore(self, node):
        for tag in [tag for tag, is_deleted in self.receipts.items() if is_deleted]:
            self.api(node, "POST", "trash/restore", {"resource": f"db/{tag}"})
            self.receipts[tag] = False

    def write(self, node, tag):
        self.restore(node)
        self.api(node, "POST", f"databases/{tag}", {})
        request(node, tag, f"create table t as select '{tag}'")
        self.api(node, "DELETE", f"databases/{tag}")
        return True

    def verify(self, node, tag):
        if self.receipts[tag]:
            contains([one["resource"] for one in self.api(node, "GET", "trash")["items"]], f"db/{tag}")
        else:
            equal(request(node, tag, "select * from t")["results"][0]["rows"], [[tag]])


class RestRows(Database):
    modules = ("rest",)

    def write(self, node, tag):
        self.post(node, "rest", f"/{self.name}/t", json.dumps({"tag": tag}))


class Branches(Database):
    """Rows that only a branch still has."""

    modules = ("databases",)

    def write(self, node, tag):
        super().write(node, tag)
        node.run("db", "branch", self.name, tag)
        self.sql(node, "delete from t")

    def verify(self, node, tag):
        contains(request(node, tag, "select tag from t")["results"][0]["rows"], [tag])


class Models(Database):
    """A search index, documents and a graph."""

    modules = ("models",)

    def create(self, node):
        super().create(node)
        node.run("search", "create", self.name, "t", "tag")

    def write(self, node, tag):
        self.transaction(
            node,
            {"op": "sql", "sql": f"insert into t values ('{tag}')"},
            {"op": "doc.put", "collection": "notes", "documents": [{"_id": tag}]},
            {"op": "graph.node", "id": tag, "label": "note"},
        )

    def verify(self, node, tag):
        for result in self.transaction(
            node,
            {"op": "search.query", "table": "t", "query": tag},
            {"op": "doc.find", "collection": "notes"},
            {"op": "sql", "sql": "select id from stead_nodes"},
        ):
            contains(json.dumps(result), tag)


class TimeSeries(Database):
    modules = ("models", "timeseries")

    def create(self, node):
        super().create(node)
        node.run("series", "retention", self.name, "--keep", "7d")

    def write(self, node, tag):
        self.post(node, "timeseries", f"/write?db={self.name}", f"{tag} watts=1.5")

    def verify(self, node, tag):
        contains(self.sql(node, "select measurement, value from stead_samples"), [tag, 1.5])


class Attachments(Database):
    modules, columns = ("models",), "tag text, file OBJECT"

    def write(self, node, tag):
        cid = node.run("attachment", "add", self.name, self.file(tag, blob(tag))).stdout.strip()
        self.sql(node, f"insert into t values ('{tag}', '{cid}')")

    def verify(self, node, tag):
        [[cid]] = self.sql(node, f"select file from t where tag = '{tag}'")
        equal(self.download(node, f"databases/{self.name}/attachments/{cid}"), blob(tag))


class Redis(Kind):
    modules = ("redis",)

    def write(self, node, tag):
        with resp.library(node, socket_timeout=PATIENCE) as client:
            client.set(tag, blob(tag, PAGE))
            client.set(f"{tag}:expiring", tag, ex=7 * 86_400)

    def verify(self, node, tag):
        with resp.library(node, socket_timeout=PATIENCE) as client:
            equal(client.mget(tag, f"{tag}:expiring"), [blob(tag, PAGE), tag.encode()])


class Streams(Kind):
    modules = ("streams",)

    def write(self, node, tag):
        self.api(node, "POST", f"streams/{self.name}", {"events": [{"type": "Written", "data": tag}]})

    def verify(self, node, tag):
        equal(json.dumps(self.api(node, "GET", f"streams/{self.name}")).count(tag), 1)


class TenantStreams(Streams):
    modules, in_tenant = ("streams", "tenants"), True


class Subscriptions(Kind):
    """Subscriptions that have acknowledged one of two events."""

    modules = ("streams",)

    def write(self, node, tag):
        self.api(node, "PUT", f"subscriptions/{tag}", {"source": tag})
        for number in range(2):
            self.api(node, "POST", f"streams/{tag}", {"events": [{"type": "Written", "data": number}]})
        node.run("subscription", "listen", tag, "--count", "1")

    def verify(self, node, tag):
        subscriptions = self.api(node, "GET", "subscriptions")
        equal([one["pending"] for one in subscriptions if one["name"] == tag], [1])

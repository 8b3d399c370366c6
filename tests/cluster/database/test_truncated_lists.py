"""A list that was cut short says so, in its route and in its command. A complete list does not."""

import gzip
import json
from urllib.parse import urlencode

import pytest
from access import fetch
from accounts import command, ok, own_key, person, piped, send, try_sign_in
from compute import Registry, busybox, compute_cluster, stead
from conftest import made
from models import Database, new_database  # noqa: F401
from nodes import wait_for
from searching import indexed, search
from test_mirrors import local, stack  # noqa: F401
from test_rest import Client

# Each list's command, and its operation.
LISTS = {
    "documents": (["doc", "find", "c"], {"op": "doc.find", "collection": "c"}),
    "filtered": (
        ["doc", "find", "c", '{"n": {"$gte": 0}}', "--sort", "-n"],
        {"op": "doc.find", "collection": "c", "filter": {"n": {"$gte": 0}}, "sort": ["-n"]},
    ),
    "search": (["search", "query", "t", "tea"], {"op": "search.query", "table": "t", "query": "tea"}),
    "series": (["series", "list"], {"op": "series.list"}),
    "neighbors": (
        ["graph", "neighbors", "hub", "--direction", "both"],
        {"op": "graph.neighbors", "id": "hub", "direction": "both"},
    ),
}


@pytest.fixture(scope="module")
def node():
    for cluster in made():
        yield cluster.found("--enable", "timeseries", "--enable", "rest")


def around(limit):
    return [limit - 1, limit, limit + 1]


def notes(done):
    return [line for line in done.stderr.splitlines() if line.startswith("note: ")]


def get(node, path):
    """The body of a response, and its x-stead-truncated header."""
    with send(node, node.ready, "GET", path) as response:
        assert response.status == 200, response.read()
        return json.load(response), json.loads(response.headers["x-stead-truncated"])


def transact(db, *operations):
    return db.user.json(f"databases/{db.name}/transaction", operations)


def filled(node, count):
    """A database in which each of LISTS has `count` entries."""
    db = Database(node)
    numbers = range(count)

    db.transaction(
        {"op": "doc.put", "collection": "c", "documents": [{"n": n} for n in numbers]},
        {"op": "sql", "sql": "create table t(name text)"},
        *[{"op": "sql", "sql": "insert into t values ('tea')"} for _ in numbers],
        {"op": "search.create", "table": "t", "columns": ["name"]},
        {"op": "series.write", "lines": "\n".join(f"cpu,host=h{n} load=1" for n in numbers)},
        {"op": "graph.node", "id": "hub"},
        *[{"op": "graph.node", "id": str(n)} for n in numbers],
        *[{"op": "graph.edge", "source": "hub", "label": "to", "target": str(n)} for n in numbers],
    )
    return db


@pytest.mark.parametrize("count", around(100))
def test_the_default_limit_of_the_data_models(node, count):
    db = filled(node, count)
    expected = ["note: more results follow; raise --limit, or continue with --offset 100"] if count > 100 else []

    for (group, action, *arguments), operation in LISTS.values():
        response = transact(db, operation)
        [entries] = response["results"]
        assert (len(entries), response.get("truncated")) == (min(count, 100), [0] if count > 100 else None), operation

        done = node.run(group, action, db.name, *arguments, "--json")
        assert (json.loads(done.stdout), notes(done)) == (entries, expected)

    done = node.run("doc", "find", db.name, "c")
    assert len([json.loads(line) for line in done.stdout.splitlines()]) == min(count, 100)
    assert notes(done) == expected


def test_a_given_limit_and_offset(node):
    db = filled(node, 5)
    pages = [(limit, offset) for limit in (0, 2, 3, 4, 5, 6, 10_000) for offset in (0, 2, 5, 2**32 - 1)]

    for (group, action, *arguments), operation in LISTS.values():
        response = transact(db, *[operation | {"limit": limit, "offset": offset} for limit, offset in pages])
        assert [len(page) for page in response["results"]] == [len(range(5)[offset:][:limit]) for limit, offset in pages]
        assert response["truncated"] == [index for index, page in enumerate(pages) if sum(page) < 5]

        done = node.run(group, action, db.name, *arguments, "--limit", "2", "--offset", "2")
        assert notes(done) == ["note: more results follow; raise --limit, or continue with --offset 4"]


def test_a_transaction_names_each_truncated_operation(node):
    db = filled(node, 2)
    find = LISTS["documents"][1]
    operations = [find, find | {"limit": 1}, {"op": "doc.count", "collection": "c"}, find | {"limit": 1, "explain": True}]

    done = piped(node, json.dumps(operations), "transaction", db.name)
    assert len([json.loads(line) for line in done.stdout.splitlines()]) == 4
    assert notes(done) == ["note: operation 2 has more results; raise its limit or offset, or aggregate its rollups"]
    assert json.loads(piped(node, json.dumps(operations), "transaction", db.name, "--json").stdout)["truncated"] == [1]


def test_the_entry_after_a_page_does_not_count_towards_its_size(db):
    for name in "ab":
        db.run("doc.put", collection="c", documents=[{"_id": name, "text": "x" * (9 << 20)}])

    response = transact(db, {"op": "doc.find", "collection": "c", "limit": 1})
    assert (response["results"][0][0]["_id"], response["truncated"]) == ("a", [0])


def test_attachments(node, db):
    db.sql("create table t(photo object)")
    numbers = "with recursive n(i) as (select 1 union all select i + 1 from n where i < 49998)"
    db.sql(f"{numbers} insert into stead_attachments select 'a' || i, 0, unixepoch(), '' from n")

    for count in around(50_000):
        db.sql("insert into stead_attachments values ($1, 0, unixepoch(), '')", f"b{count}")
        page, is_truncated = get(node, f"databases/{db.name}/attachments")
        assert (len(page), is_truncated) == (min(count, 50_000), count > 50_000)

    assert len(node.json("attachment", "list", db.name)) == 50_001


def test_prometheus_lists(node):
    db = filled(node, 3)
    headers = {"authorization": f"Token {db.user.key}:{db.user.secret}"}

    for route in ("series", "label/host/values"):
        for limit in around(3):
            query = urlencode({"match[]": "cpu_load", "limit": limit})
            url = f"{node.ready['endpoints']['timeseries']}/prometheus/{db.name}/api/v1/{route}?{query}"
            response = json.load(fetch(url, headers=headers))
            assert (len(response["data"]), bool(response.get("warnings"))) == (min(limit, 3), limit < 3)


def test_change_feeds(node, db):
    api = Client(node, db.name)
    db.sql("create table t(id integer primary key)")
    assert api("PUT", "t/changes").status == 204
    db.sql("insert into t values (1), (2), (3)")

    for limit in around(3):
        page = api("GET", f"t/changes?after=0&limit={limit}").json
        assert (len(page["changes"]), page["truncated"]) == (min(limit, 3), limit < 3)
        assert api.graphql(f"{{t_feed(after: 0, limit: {limit}) {{truncated}}}}") == {"t_feed": {"truncated": limit < 3}}


def test_the_end_of_the_log(node):
    client = node.s3()
    client.create_bucket(Bucket="logged")
    stream = ["--stream", "bucket/logged"]

    def length():
        return len(node.run("log", "--json", "--from", "1", *stream).stdout.splitlines())

    for number in range(18 - length()):
        client.put_object(Bucket="logged", Key=str(number))

    for count in around(20):
        client.put_object(Bucket="logged", Key=f"last{count}")
        page, is_truncated = get(node, "log?stream=bucket%2Flogged&last=20")
        assert (len(page["items"]), is_truncated) == (min(count, 20), count > 20)

        done = node.run("log", "--json", *stream)
        assert [json.loads(line) for line in done.stdout.splitlines()] == [item["line"] for item in page["items"]]
        assert f"last{count}" in done.stdout.splitlines()[-1]
        assert len(notes(done)) == (count > 20)

    assert notes(node.run("log", "--from", "1", *stream)) == []


def test_audit(node):
    person(node, "audited")
    for number in range(3):
        node.run("user", "create", f"listed{number}")
        assert try_sign_in(node, "audited", "wrong password").status == 401

    for query, words in [("search=user.created%20listed", ["user.created", "listed"]), ("failed=true", ["--failed"])]:
        for limit in around(3):
            page = ok(node, node.ready, "GET", f"audit?{query}&limit={limit}")
            assert (len(page["entries"]), page["truncated"]) == (min(limit, 3), limit < 3)

            done = node.run("audit", *words, "--limit", str(limit), "--json")
            assert (json.loads(done.stdout), len(notes(done))) == (page, limit < 3)


def test_document_search(node):
    # Identical files share their passages in the index.
    indexed(node, "papers", {"a.txt": "boiler one", "b.txt": "boiler two", "c.txt": "boiler two"})

    for limit in around(3):
        results = search(node, "boiler", limit=limit)
        assert (len(results["hits"]), results["truncated"]) == (min(limit, 3), limit < 3)

        done = node.run("find", "boiler", "--limit", str(limit), "--json")
        assert (json.loads(done.stdout)["hits"], len(notes(done))) == (results["hits"], limit < 3)


def append(node, stream, count):
    ok(node, node.ready, "POST", f"streams/{stream}", {"events": [{"type": "Seen", "data": n} for n in range(count)]})


def test_streams(node):
    append(node, "read/1", 3)
    append(node, "other", 1)
    node.s3().create_bucket(Bucket="watched")
    for number in range(3):
        node.s3().put_object(Bucket="watched", Key=str(number))

    for source, route in [
        ("read/1", "streams/read/1?"),
        ("read/*", "stream-events?source=read%2F%2A&"),
        ("bucket/watched", "stream-events?source=bucket%2Fwatched&"),
    ]:
        everything = ok(node, node.ready, "GET", f"{route}limit=100")["events"]
        for limit in around(len(everything)):
            page = ok(node, node.ready, "GET", f"{route}limit={limit}")
            rest = ok(node, node.ready, "GET", f"{route}after={page['next']}")["events"]
            assert (page["events"] + rest, page["more"]) == (everything, limit < len(everything))

            done = node.run("stream", "read", source, "--limit", str(limit), "--json")
            assert [json.loads(line) for line in done.stdout.splitlines()] == page["events"]
            assert len(notes(done)) == page["more"]


def test_dead_letters(node):
    node.run("subscription", "create", "picky", "rejected")
    append(node, "rejected", 100)
    append(node, "rejected", 1)

    with send(node, node.ready, "GET", "subscriptions/picky/events") as events:
        receipts = (line[4:].strip().decode() for line in events if line.startswith(b"id: "))
        for count, receipt in zip(range(1, 102), receipts, strict=False):
            ok(node, node.ready, "POST", "subscriptions/picky/ack", {"receipt": receipt, "error": "rejected"})
            if count in around(100):
                page, is_truncated = get(node, "subscriptions/picky/dead-letters")
                assert (len(page), is_truncated) == (min(count, 100), count > 100)

    assert len(node.json("subscription", "dead-letters", "picky")) == 101


def test_the_versions_of_a_members_file(node):
    key = own_key(node, person(node, "ana", "--role", "member"))
    environment = {
        "STEAD_SERVER": node.ready["endpoints"]["api"],
        "STEAD_ACCESS_KEY": key["access_key"],
        "STEAD_SECRET_KEY": key["secret_key"],
    }

    for count in range(1, 1002):
        ok(node, key, "PUT", "objects/home/ana/diary", str(count).encode())
        if count in around(1000):
            versions = ok(node, key, "GET", "file-versions/home/ana/diary")
            assert (len(versions["items"]), versions["truncated"]) == (min(count, 1000), count > 1000)

            done = command("history", "home/ana/diary", "--json", **environment)
            assert (json.loads(done.stdout)["truncated"], len(notes(done))) == (count > 1000, count > 1000)


def test_the_buckets_of_the_overview(cluster):
    node = cluster.found()
    client = node.s3()

    for count in range(len(get(node, "overview")[0]["buckets"]) + 1, 1002):
        client.create_bucket(Bucket=f"bucket{count}")
        if count in around(1000):
            overview, is_truncated = get(node, "overview")
            assert (len(overview["buckets"]), is_truncated) == (min(count, 1000), count > 1000)


def test_mirror_traffic(local):  # noqa: F811
    node = local[0]
    wait_for(lambda: fetch(node.ready["endpoints"]["mirror"] + "/demo/file").read() == b"first")
    wait_for(lambda: node.json("mirror", "traffic", "--by", "network")["traffic"])

    for top in around(1):
        done = node.run("mirror", "traffic", "--by", "network", "--top", str(top), "--json")
        assert (json.loads(done.stdout)["truncated"], len(notes(done))) == (top < 1, top < 1)


@pytest.fixture
def compute_node():
    for cluster in compute_cluster(["apps", "registry"]):
        node = cluster.found()
        Registry(node).push("tools:1", [gzip.compress(busybox(), 1)])
        yield node


def test_the_end_of_a_jobs_log(compute_node):
    node = compute_node
    stead(node, "job", "run", "--name", "short", "tools:1", "seq", "3")
    for tail in around(3):
        done = stead(node, "job", "logs", "short", "--tail", tail)
        assert (len(done.stdout.splitlines()), len(notes(done))) == (min(tail, 3), tail < 3)

    # A request without a cursor reads only the end of a long log.
    stead(node, "job", "run", "--name", "long", "tools:1", "seq", "20000")
    assert [ok(node, node.ready, "GET", f"jobs/{name}/logs")["truncated"] for name in ("short", "long")] == [False, True]
    assert len(notes(stead(node, "job", "logs", "long", "--tail", 20_000))) == 1

    done = stead(node, "job", "logs", "long")
    assert (len(done.stdout.splitlines()), notes(done)) == (20_000, [])

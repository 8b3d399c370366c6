"""REST and GraphQL: real clients, transactions, change feeds, access rules and limits."""

import base64
import contextlib
import http.client
import itertools
import json
from collections import namedtuple
from urllib.parse import quote, urlencode, urlsplit

import databases
import psycopg
import pytest
from conftest import made
from nodes import PATIENCE, wait_for
from storage import refused

LIBRARY = """
create table authors (id integer primary key, name text not null unique, mentor_id integer references authors);
create table books (id integer primary key, title text not null, author_id integer references authors, year integer,
    price real default 9.5, in_print boolean, details json, cover blob);
create table tags (id integer primary key, label text);
create table book_tags (book_id integer references books, tag_id integer references tags, primary key (book_id, tag_id));
create table profiles (author_id integer primary key references authors, city text);
create table reviews (id integer primary key, writer_id integer references authors, subject_id integer references authors);
create view decades as select year / 10 * 10 as decade, count(*) as books from books group by 1;
create virtual table notes using fts5(body);
insert into authors values (1, 'Ada', null), (2, 'Bo', 1), (3, 'Cy', 1);
insert into books values (1, 'Engines', 1, 1843, 12.25, 1, '{"pages": 65, "tags": ["math"], "signed": true}', x'00ff'),
    (2, 'engines, again', 1, 1848, 0.1, 0, '{"pages": 300}', null), (3, 'Rivers', 2, 1999, 20, null, null, null),
    (4, 'Untitled', null, null, null, null, null, null);
insert into tags values (1, 'science'), (2, 'classic');
insert into book_tags values (1, 1), (1, 2), (3, 1);
insert into profiles values (1, 'London');
insert into reviews values (1, 2, 1);
insert into notes values ('the fat cat sat'), ('a fat rat'), ('cat cat cat');
"""
NUMBERS = itertools.count()
Reply = namedtuple("Reply", "status headers json")


class Client:
    def __init__(self, node, database, key=None):
        key = key or node.ready
        self.node, self.database = node, database
        self.url = f"{node.ready['endpoints']['rest']}/{database}"
        self.token = f"{key['access_key']}:{key['secret_key']}"

    @contextlib.contextmanager
    def open(self, method, path, body=None, **headers):
        headers = {
            "Authorization": f"Bearer {self.token}",
            "Content_Type": "application/json",
            **headers,
        }
        headers = {
            name.replace("_", "-"): value for name, value in headers.items() if value
        }
        body = body if body is None or isinstance(body, bytes) else json.dumps(body)
        with contextlib.closing(
            http.client.HTTPConnection(urlsplit(self.url).netloc, timeout=PATIENCE)
        ) as connection:
            connection.request(
                method,
                f"/{self.database}/{quote(path, safe='/?&=%+(),')}",
                body,
                headers,
            )
            yield connection.getresponse()

    def __call__(self, *request, **headers):
        with self.open(*request, **headers) as response:
            return Reply(
                response.status, response.headers, json.loads(response.read() or "null")
            )

    def get(self, path, **headers):
        reply = self("GET", path, **headers)
        assert reply.status == 200, reply
        return reply.json

    def error(self, *request, **headers):
        reply = self(*request, **headers)
        assert reply.status >= 300, reply
        return reply.status, reply.json["code"]

    def graphql(self, query, **variables):
        reply = self("POST", "graphql", {"query": query, "variables": variables})
        assert reply.status == 200 and "errors" not in reply.json, reply
        return reply.json["data"]

    def graphql_error(self, query, **variables):
        reply = self("POST", "graphql", {"query": query, "variables": variables}).json
        assert reply.get("data") is None, reply
        return reply["errors"][0]["message"]

    def sql(self, script):
        return databases.sql(self.node, self.database, script)


def create(node, schema=LIBRARY):
    client = Client(node, f"library{next(NUMBERS)}")
    node.run("db", "create", client.database)
    client.sql(schema)
    return client


def events(response):
    """Yields the server-sent events that have data."""
    assert (response.status, response.headers["Content-Type"]) == (
        200,
        "text/event-stream",
    ), response.read()
    assert response.headers["X-Accel-Buffering"] == "no"
    event = {}
    for line in response:
        name, _, value = line.decode().rstrip("\n").partition(": ")
        event[name] = value
        if line == b"\n":
            if "data" in event:
                yield {**event, "data": json.loads(event["data"])}
            event = {}


@pytest.fixture(scope="module")
def node():
    for cluster in made():
        yield cluster.found("--enable", "rest", "--enable", "postgres")


@pytest.fixture
def api(node):
    return create(node)


@pytest.mark.essential
def test_postgrest_js(api):
    assert "checks passed" in databases.javascript("postgrest.mjs", api.url, api.token)


def test_graphql_http_audit_and_introspection(api):
    assert api("PUT", "books/changes").status == 204
    assert "0 failed" in databases.javascript(
        "graphql_audit.mjs", f"{api.url}/graphql", api.token
    )


def test_ranges_and_exact_values(api):
    reply = api("GET", "books?select=id", Range="1-2", Prefer="count=exact")
    assert (reply.status, reply.headers["Content-Range"], reply.json) == (
        206,
        "1-2/4",
        [{"id": 2}, {"id": 3}],
    )
    assert api.error("GET", "books?offset=5", Prefer="count=exact") == (416, "PGRST103")
    row = {
        "id": 2**63 - 1,
        "title": "'; drop table books; -- \0 é😀",
        "price": 0.1 + 0.2,
        "details": {"z": 10**30, "a": "1"},
    }
    assert (
        api("POST", "books", b"\xef\xbb\xbf" + json.dumps(row).encode()).status == 201
    )
    assert api.get(f"books?select={','.join(row)}&id=eq.{row['id']}") == [row]
    assert {table["name"] for table in api.get("")} == {
        "authors",
        "books",
        "tags",
        "book_tags",
        "profiles",
        "reviews",
        "decades",
        "notes",
    }


TYPED = "create table t (ts timestamptz, local datetime, d date, at time, u uuid, n numeric(8, 2), j json, i integer, b boolean)"


def test_every_protocol_stores_the_same_values(node, tmp_path):
    api, uuid = create(node, TYPED), "0F8FAD5B-D9CB-469F-A165-70867728950E"
    row = {"ts": "2026-01-01T01:00:00.50+02:00", "local": "2026-01-01T12:00", "d": "2026-01-01T00:00:00Z", "at": "09:30", "u": uuid}
    assert api("POST", "t", row).status == 201
    api.graphql("mutation ($row: tInput!) {insert_t(objects: [$row]) {u}}", row=row)
    for name, content in [("t.jsonl", json.dumps(row)), ("t.csv", f"{','.join(row)}\n{','.join(row.values())}")]:
        (tmp_path / name).write_text(content)
        node.run("db", "import", api.database, tmp_path / name)
    login = {"user": node.ready["access_key"], "password": node.ready["secret_key"], "dbname": api.database}
    with psycopg.connect(f"postgresql://{urlsplit(node.ready['endpoints']['postgres']).netloc}", **login) as db:
        db.execute(f"insert into t ({','.join(row)}) values (%s, %s, %s, %s, %s)", list(row.values()))
    stored = ["2025-12-31 23:00:00.5", "2026-01-01 12:00:00", "2026-01-01", "09:30:00", uuid.lower()]
    assert api.sql(f"select {','.join(row)} from t") == [stored] * 5
    found = api.get(f"t?select=ts,local&ts=lt.2026-01-01T00:00:00Z&u=in.({uuid})&d=like.2026*")
    assert found == [{"ts": "2025-12-31T23:00:00.5Z", "local": "2026-01-01T12:00:00"}] * 5
    query = "query ($ts: JSON, $u: String) {t_count(where: {ts: {eq: $ts}, u: {eq: $u}})}"
    assert api.graphql(query, ts=row["ts"], u=uuid) == {"t_count": 5}
    assert api("POST", "t", {"ts": 1767225600, "j": "text"}).status == 201
    assert api.get("t?select=ts,j&ts=eq.1767225600") == [{"ts": 1767225600, "j": "text"}]


def test_a_filter_finds_padded_and_rounded_values(node):
    api = create(node, "create table other (a)")
    login = {"user": node.ready["access_key"], "password": node.ready["secret_key"], "dbname": api.database}
    with psycopg.connect(f"postgresql://{urlsplit(node.ready['endpoints']['postgres']).netloc}", **login) as db:
        db.execute("create table t (code char(4), ratio real)")
    assert api("POST", "t", {"code": "ab  ", "ratio": 3.14159265}).status == 201
    for query in ["code=eq.ab", "code=eq.ab%20%20", "code=neq.abcde", "ratio=eq.3.14159265", "ratio=lte.3.14159265", "ratio=gte.3.1415927"]:
        assert len(api.get(f"t?{query}")) == 1, query


def test_invalid_typed_values_are_rejected(node, tmp_path):
    api, path = create(node, TYPED), tmp_path / "t.csv"
    for column, text in [
        ("ts", "garbage"), ("d", "12/11/2026"), ("d", "2026-02-30"), ("at", "25:00"), ("u", "0f8f"),
        ("n", "12345678901234567890.12"), ("i", "1.5"), ("b", "2"), ("j", "{a}"), ("j", "1e999"),
    ]:  # fmt: skip
        body = f'{{"j": {text}}}'.encode() if column == "j" else {column: text}
        assert api("POST", "t", body).status == api("GET", f"t?{column}=eq.{text}").status == 400, text
        path.write_text(f"{column}\n{text}\n")
        assert f"line 2: column {column}:" in refused(node, "db", "import", api.database, path)
    assert api.error("POST", "t", b'{"n": 12345678901234567890.12}') == (400, "22003")
    assert "type date" in api.graphql_error('mutation {insert_t(objects: {d: "garbage"}) {d}}')
    path.write_text("n;i;b;ts\n2,50;1,0;TRUE;1767225600\n")
    node.run("db", "import", api.database, path)
    assert api.sql("select n, i, b, ts from t") == [[2.5, 1, 1, 1767225600]]


def test_bad_requests_change_nothing(api):
    before = api.get("authors")
    for request, expected in [
        (("POST", "authors", [{"name": "New"}, {"name": "Ada"}]), (409, "23505")),
        (
            ("POST", "authors", [{"name": "New"}, {"name": "X", "mentor_id": "one"}]),
            (400, "22P02"),
        ),
        (("POST", "authors", {"nickname": "New"}), (400, "PGRST204")),
        (("POST", "authors", b'[{"name": "New"}'), (400, "PGRST102")),
        (("POST", "authors", b"[" * 100_000), (400, "PGRST102")),
        (("POST", "authors", [{}] * 10_001), (413, "54000")),
        (("POST", "authors", b" " * (9 << 20)), (413, "54000")),
        (("POST", "authors", [{"name": "New"}, {"mentor_id": 1}]), (400, "23502")),
        (("PATCH", "authors", {"name": "New"}), (400, "21000")),
        (("DELETE", "authors?select=id,books(id)&books.id=eq.1"), (400, "21000")),
        (("DELETE", "authors?id=gt.2&limit=1"), (400, "0A000")),
        (("DELETE", "authors?idd=eq.3"), (400, "42703")),
        (("DELETE", "notes?rank=fts.cat"), (400, "22023")),
        (("DELETE", "authors?id=3"), (400, "PGRST100")),
        (("DELETE", "authors?or=" + "(or" * 5000), (400, "54001")),
        (("GET", "authors?select=" + "authors(" * 3000), (400, "54001")),
        (("GET", "authors?name=eq.%FF"), (400, "PGRST100")),
        (("GET", "missing"), (404, "PGRST205")),
        (("GET", "sqlite_schema"), (404, "PGRST205")),
        (("PUT", "authors"), (405, "PGRST117")),
    ]:
        assert api.error(*request) == expected, request[1][:50]
    long_select = "authors?select=name->" + "a" * 1000
    assert api.error(
        "POST", long_select, [{}, {"id": 9}] * 5000, Prefer="return=representation"
    ) == (400, "54001")
    assert api.error(
        "GET",
        "authors?select=books()&or=("
        + "books.is.null," * 2000
        + "id.eq.1)&books.title=eq."
        + "a" * 2000,
    ) == (400, "54001")
    assert api.error("GET", "authors", Accept="text/csv") == (406, "PGRST107")
    assert api.get("authors") == before


def test_response_limits_and_the_deepest_requests(api):
    api.sql(
        "create view many as select value from generate_series(1, 100001); create view big as select hex(zeroblob(5e6)) as a"
    )
    assert (
        api.error("GET", "many")
        == api.error("GET", "big?select=a,b:a")
        == (413, "54000")
    )
    assert (
        api("HEAD", "many", Prefer="count=exact").headers["Content-Range"]
        == "0-100000/100001"
    )
    api.sql("update authors set mentor_id = 1")
    assert (
        json.dumps(
            api.get("authors?id=eq.1&select=" + "mentor_id(" * 32 + "name" + ")" * 32)
        ).count("{")
        == 33
    )
    assert (
        json.dumps(
            api.graphql("{authors(limit: 1)" + "{mentor" * 30 + "{name}" + "}" * 31)
        ).count("{")
        == 32
    )


def test_access_rules(api):
    key = api.node.json(
        "key",
        "create",
        f"reader-{api.database}",
        "--bucket",
        api.database,
        "--read-only",
    )
    reader, other = (
        Client(api.node, api.database, key),
        create(api.node, "create table t (a)"),
    )
    assert (
        len(
            reader.get(
                "books",
                Authorization="Basic "
                + base64.b64encode(reader.token.encode()).decode(),
            )
        )
        == 4
    )
    assert reader.graphql("{books_count}") == {"books_count": 4}
    for request in [
        ("POST", "tags", {}),
        ("PATCH", "tags?id=eq.1", {"label": ""}),
        ("DELETE", "books?id=eq.4"),
        ("PUT", "tags/changes"),
    ]:
        assert reader.error(*request) == (403, "25006")
    assert "read-only" in reader.graphql_error(
        "mutation {insert_tags(objects: {}) {id}}"
    )
    assert Client(api.node, other.database, key)("GET", "t").status == 403
    assert Client(api.node, "absent").error("GET", "t") == (404, "3D000")
    for authorization in [None, f"Bearer {key['access_key']}:wrong", "Basic !"]:
        assert api.error("GET", "books", Authorization=authorization) == (401, "28000")

    api("PUT", "tags/changes")
    with reader.open("GET", "tags/changes", Accept="text/event-stream") as response:
        stream = events(response)
        next(stream)
        api.node.run("key", "revoke", key["access_key"])
        api("POST", "tags", {"label": "secret"})
        assert [(event["event"], event["data"]["code"]) for event in stream] == [
            ("error", "28000")
        ]
    assert (
        reader("GET", "books").status
        == reader("POST", "graphql", {"query": "{books_count}"}).status
        == 401
    )


def test_a_cross_site_form_cannot_write(api):
    mutation = {"query": "mutation {insert_tags(objects: {}) {id}}"}
    for content_type in [
        None,
        "text/plain",
        "text/plain; application/json",
        "application/x-www-form-urlencoded",
        "multipart/form-data",
    ]:
        assert api("POST", "tags", {}, Content_Type=content_type).status == 415
        assert api("POST", "graphql", mutation, Content_Type=content_type).status == 415
    assert (
        api("GET", f"graphql?{urlencode(mutation)}").status
        == api("POST", "tags/changes", {}).status
        == 405
    )
    preflight = api("OPTIONS", "tags", Authorization=None, Origin="http://localhost")
    assert (
        preflight.headers["Access-Control-Allow-Origin"] == "*"
        and "Access-Control-Allow-Credentials" not in preflight.headers
    )
    assert len(api.get("tags")) == 2


def test_schema_changes_and_past_reads(api):
    assert api.graphql("{tags_by_pk(id: 1) {label}}") == {
        "tags_by_pk": {"label": "science"}
    }
    past = databases.now()
    api.sql(
        "alter table tags rename label to name; update tags set name = 'physics' where id = 1"
    )
    assert api.graphql("{tags_by_pk(id: 1) {name}}") == {
        "tags_by_pk": {"name": "physics"}
    }
    assert api.get("tags?id=eq.1", Stead_At=past) == [{"id": 1, "label": "science"}]
    query = urlencode({"_at": past, "query": "{tags(limit: 1) {label}}"})
    assert api.get(f"graphql?{query}") == {"data": {"tags": [{"label": "science"}]}}
    assert api.error("POST", "tags", {}, Stead_At=past) == (403, "25006")
    assert api.error("GET", "tags?_at=yesterday") == (400, "22007")
    api.sql("alter table tags add color default 'red'")
    assert api.get("tags?id=eq.1") == [{"id": 1, "name": "physics", "color": "red"}]


def test_unusual_names(node):
    api = create(
        node,
        """create table "Query" ("a b" text, "a-b" text, "2""x" int, "__é" text, primary key ("a b", "a-b"));
        create table child (a, b, foreign key (A, B) references QUERY); create table child_count (id);
        create view broken as select a from gone;
        insert into "Query" values ('x', 'y', 1, 'z'); insert into child values ('x', 'y')""",
    )
    assert api.get(r'Query?select=a b,"2\"x",child(a)&a-b=eq.y') == [
        {"a b": "x", '2"x': 1, "child": [{"a": "x"}]}
    ]
    assert api.graphql("{_tables Query_2 {a_b a_b_2 x2_x x___ child_count}}") == {
        "_tables": ["Query_2", "child", "child_count_2"],
        "Query_2": [
            {"a_b": "x", "a_b_2": "y", "x2_x": 1, "x___": "z", "child_count": 1}
        ],
    }
    api("PUT", "Query/changes")
    api("PATCH", "Query?a-b=eq.y", {"__é": "new"})
    [change] = api.get("Query/changes?after=0&select=__é")["changes"]
    assert (change["key"], change["row"]) == ({"a b": "x", "a-b": "y"}, {"__é": "new"})


def test_the_system_database(node):
    assert Client(node, "system").get("nodes?select=count") == [{"count": 1}]


def test_graphql_queries(api):
    query = """query ($year: Int = 1845, $name: String = "Cy", $skip: Boolean = true) {
        authors(where: {name: {neq: $name}, books: {year: {gt: $year}}}, order_by: {name: desc}) {
            name id @skip(if: $skip) ...Books books(limit: 1) {tags {label}} books_count profiles {city} mentor {__typename}
        }
        first: books_by_pk(id: 1) {in_print details cover} none: books_by_pk(id: 9) {id}
        books_count(where: {_or: [{title: {ilike: "ENG%"}}, {year: {is_null: true}}], _not: {id: {in: [2]}}})
        notes(where: {body: {search: "cat -fat"}}) {body}
    } fragment Books on authors {books(limit: 1) {title}}"""
    science, classic = {"label": "science"}, {"label": "classic"}
    assert api.graphql(query) == {
        "authors": [
            {"name": "Bo", "books": [{"title": "Rivers", "tags": [science]}], "books_count": 1, "profiles": None, "mentor": {"__typename": "authors"}},
            {"name": "Ada", "books": [{"title": "Engines", "tags": [science, classic]}], "books_count": 2, "profiles": {"city": "London"}, "mentor": None},
        ],
        "first": {"in_print": True, "details": {"pages": 65, "tags": ["math"], "signed": True}, "cover": "\\x00ff"},
        "none": None,
        "books_count": 2,
        "notes": [{"body": "cat cat cat"}],
    }  # fmt: skip


def test_graphql_mutations_are_one_transaction(api):
    mutation = """mutation ($author: Int!) {
        insert_authors(objects: [{id: 4, name: "Di"}]) {id}
        insert_authors(objects: [{id: 4, name: "Di"}]) {name}
        upsert_tags(objects: {id: 1, label: "physics"}) {label}
        delete_profiles(where: {city: {eq: "London"}}) {author {name}}
        update_books(where: {id: {eq: 3}}, set: {author_id: $author, price: null}) {year price author {name}}
    }"""
    assert "FOREIGN KEY" in api.graphql_error(mutation, author=99)
    assert api.sql(
        "select (select count(*) from authors), (select label from tags), (select count(*) from profiles)"
    ) == [[3, "science", 1]]
    assert api.graphql(mutation, author=4) == {
        "insert_authors": [{"id": 4, "name": "Di"}],
        "upsert_tags": [{"label": "physics"}],
        "delete_profiles": [{"author": {"name": "Ada"}}],
        "update_books": [{"year": 1999, "price": None, "author": {"name": "Di"}}],
    }
    delete = "mutation ($id: Int) {delete_reviews(where: {id: {eq: $id}, writer_id: {gt: 0}}) {id}}"
    assert "has no value" in api.graphql_error(
        delete
    ) and "is_null" in api.graphql_error(delete, id=None)
    assert "requires a filter" in api.graphql_error(
        "mutation {delete_reviews(where: {_not: {_or: []}}) {id}}"
    )
    assert len(api.get("reviews")) == 1


def test_graphql_never_drops_a_condition(api):
    api("PUT", "books/changes")
    for operation, selection in [
        ("query", "books(where: {id: {eq: $n}}) {id}"),
        ("query", "books_count(where: {_or: [{id: {in: [1, $n]}}]})"),
        ("query", "books(limit: $n) {id}"),
        ("query", "authors {... on authors {books(where: {tags: {id: {eq: $n}}}) {id}}}"),
        ("mutation", "delete_profiles(where: {city: {neq: \"\"}}) {author {books(offset: $n) {id}}}"),
        ("mutation", "update_books(where: {id: {eq: 1}}, set: {year: $n, price: 1}) {id}"),
        ("subscription", "books_feed(after: $n) {position}"),
    ]:
        assert "$n has no value" in api.graphql_error(f"{operation} ($n: Int) {{{selection}}}"), selection

    query = "query ($where: booksFilter) {books_count(where: $where)}"
    for where in [None, {"id": None}, {"id": {}}, {"id": {"eq": None}}, {"_or": [{}]}, {"_and": None}, {"tags": None}]:
        assert api.graphql_error(query, where=where)
    for where, count in [({}, 4), ({"_and": []}, 4), ({"_or": []}, 0)]:
        assert api.graphql(query, where=where) == {"books_count": count}
    assert "twice" in api.graphql_error("{books(where: {year: {gt: 1845}, year: {lt: 1900}}) {id}}")

    unused = "query ($n: Int, $all: Int = null) {a: books(limit: $n) @skip(if: true) {id} books(limit: $all) {id}}"
    assert len(api.graphql(unused)["books"]) == 4


def test_numbers_keep_their_digits(node):
    api = create(
        node,
        """create table t (id integer primary key, n numeric, j json, a);
        create view thirds as select n / 3 as third from t where id = 0; insert into t (id, n) values (0, 10)""",
    )
    long = "12345678901234567.89"

    def text(*request):
        with api.open(*request, Prefer="return=representation") as response:
            return response.read().decode()

    def inserts(column, value):
        """The responses to REST, a GraphQL literal and a GraphQL variable."""
        mutation = "mutation ($row: tInput!) {insert_t(objects: [$row]) {" + column + "}}"
        return [
            text("POST", f"t?select={column}", f'{{"{column}":{value}}}'.encode()),
            text("POST", "graphql", {"query": f"mutation {{insert_t(objects: {{{column}: {value}}}) {{{column}}}}}"}),
            text("POST", "graphql", f'{{"query": "{mutation}", "variables": {{"row": {{"{column}": {value}}}}}}}'.encode()),
        ]

    for column in ["n", "j", "a"]:
        assert all("22003" in reply for reply in inserts(column, long)), column
    assert all(f'"j":[{long},1.10]' in reply for reply in inserts("j", f"[{long},1.10]"))
    assert all('"n":9007199254740993}' in reply for reply in inserts("n", "9007199254740993.0"))
    assert api.graphql(f"{{t_count(where: {{j: {{eq: [{long}, 1.1]}}}})}}") == {"t_count": 3}
    assert api.graphql("{t_count(where: {j: {eq: [12345678901234568, 1.1]}})}") == {"t_count": 0}
    assert api.get(f"t?a=eq.{long}") == []
    assert api.error("GET", f"t?a=gt.{long}") == (400, "22003")
    assert "3.3333333333333333}" in text("GET", "thirds")


def test_graphql_limits(api):
    doubling = "".join(
        f"fragment F{n} on Query {{...F{n + 1} ...F{n + 1}}}" for n in range(30)
    )
    for query, expected in [
        ("{a" * 20_000, "nesting"),
        ("{books(where: " + "[" * 50_000, "nesting"),
        ("query ($a: " + "[" * 50_000, "nesting"),
        ("{...F} fragment F on Query {...F}", "nesting"),
        ("{...F0}" + doubling + "fragment F30 on Query {books_count}", "2000 fields"),
        ("{__schema {types" + "{fields {type" * 4 + "{name}" + "}}" * 5, "2000 fields"),
        ("{books_count}" + " " * 70_000, "64 KiB"),
        ("query ($a: [Unknown] = [1]) {books(limit: $a) {id}}", "Unknown type"),
        (
            "query ($text: String) {books(where: {title: {in: ["
            + "$text " * 100
            + "]}}) {id}}",
            "8 MiB",
        ),
        ("{books(limit: -1) {id}}", "non-negative"),
        ("{books {missing}}", "missing"),
    ]:
        assert expected in api.graphql_error(query, text="x" * 100_000), query[:50]
    assert (
        api(
            "POST", "graphql", b'{"query": "{a}", "variables": {"a": ' + b"[" * 100_000
        ).status
        == 400
    )
    assert api("POST", "graphql", b" " * (2 << 20)).status == 413


def test_change_feed_pages(api):
    assert api.error("GET", "tags/changes") == (409, "55000") and api.error(
        "PUT", "decades/changes"
    ) == (400, "0A000")
    assert [
        api("PUT", f"{table}/changes").status for table in ["tags", "tags", "authors"]
    ] == [204] * 3
    start = api.get("tags/changes")["position"]
    assert api.get("tags/changes?after=0") == {"position": start, "truncated": False, "changes": []}
    api.sql(
        "insert into tags values (7, 'a'); update tags set id = 8 where id = 7; alter table tags add color"
    )
    assert api("POST", "tags", [{"id": 20}, {"id": 1}]).status == 409
    api("PATCH", "tags?id=eq.8", {"color": "red"})
    api("POST", "authors", {"name": "Di"})
    first = api.get("tags/changes?after=0&limit=3&select=color")
    second = api.get(f"tags/changes?after={first['position']}&select=color")
    assert (first["position"], second["position"]) == (start + 3, start + 5)
    assert [
        (change["operation"], change["key"], change["row"])
        for change in first["changes"] + second["changes"]
    ] == [
        ("insert", {"id": 7}, None),
        ("delete", {"id": 7}, None),
        ("insert", {"id": 8}, {"color": "red"}),
        ("update", {"id": 8}, {"color": "red"}),
    ]
    api.sql("alter table tags rename to labels")
    assert api.error("GET", f"labels/changes?after={start + 3}") == (410, "72000")
    original, start = start, api.get("labels/changes")["position"] - 5
    assert api.graphql(
        "query ($after: Int) {labels_feed(after: $after) {position changes {operation row {label}}}}",
        after=start + 3,
    ) == {
        "labels_feed": {
            "position": start + 5,
            "changes": [{"operation": "update", "row": {"label": "a"}}],
        }
    }
    # Skipping positions has the effect of 100,000 changes.
    api.sql("update sqlite_sequence set seq = seq + 99997; delete from labels where id = 8")
    assert (
        api.error("GET", f"labels/changes?after={start + 2}")
        == api.error("GET", "labels/changes?after=0")
        == api.error("GET", f"labels/changes?after={start + 100004}")
        == (410, "72000")
    )
    assert [
        change["position"] - start
        for change in api.get(f"labels/changes?after={start + 3}")["changes"]
    ] == [4, 100003]
    assert api("DELETE", "labels/changes").status == 204
    assert (
        api("POST", "labels", {}).status == 201
        and api.get("authors/changes")["position"] == original + 100003
    )


@pytest.mark.parametrize("gap", ["disable", "rebuild", "recreate", "branch"])
def test_a_position_from_before_a_gap_is_gone(node, gap):
    schema = "create table t (id integer primary key); create table other (id integer primary key)"
    api = create(node, schema)
    api("PUT", "t/changes")
    api("PUT", "other/changes")
    api("POST", "t", {})
    old = api.get("t/changes")["position"]
    if gap == "disable":
        api("DELETE", "t/changes")
    elif gap == "rebuild":
        api.sql("create table n (id integer primary key); insert into n select * from t; drop table t; alter table n rename to t")
    elif gap == "recreate":
        node.run("db", "delete", api.database)
        node.run("db", "create", api.database)
        api.sql(schema)
    else:
        node.run("db", "branch", api.database, f"{api.database}-copy")
        api = Client(node, f"{api.database}-copy")
    api("POST", "t", {})
    assert api("PUT", "t/changes").status == 204
    new = api.get("t/changes")["position"]
    api("POST", "t", [{}] * 5)
    assert api.error("GET", f"t/changes?after={old}") == (410, "72000")
    assert api.error("GET", "t/changes", Accept="text/event-stream", Last_Event_ID=str(old)) == (410, "72000")
    assert "not in this change feed" in api.graphql_error(f"{{t_feed(after: {old}) {{position}}}}")
    assert len(api.get(f"t/changes?after={new}")["changes"]) == 5 and new < 2**53
    if gap in ("disable", "rebuild"):
        assert len(api.get("t/changes?after=0")["changes"]) == 5
        assert api.get(f"other/changes?after={old}")["changes"] == []


@pytest.mark.full
def test_a_feed_with_a_composite_key_and_large_rows(node):
    api = create(
        node,
        "create table parts (a blob, b text, body text, primary key (b, a)) without rowid",
    )
    api("PUT", "parts/changes")
    api.sql(
        "insert into parts values (x'00', '1', hex(zeroblob(5e6))), (x'01', '1', hex(zeroblob(5e6)))"
    )
    assert api.error("GET", "parts/changes?after=0") == (413, "54000")
    with api.open(
        "GET", "parts/changes?after=0", Accept="text/event-stream"
    ) as response:
        changes = [
            event["data"]["changes"][0]
            for event in itertools.islice(events(response), 2)
        ]
    assert [(change["key"], len(change["row"]["body"])) for change in changes] == [
        ({"a": f"\\x0{n}", "b": "1"}, 10**7) for n in (0, 1)
    ]


def test_streams_are_limited_and_end_at_shutdown(cluster):
    api = create(cluster.found("--enable", "rest"))
    api("PUT", "tags/changes")
    with contextlib.ExitStack() as stack:
        streams = [
            stack.enter_context(
                api.open("GET", "tags/changes", Accept="text/event-stream")
            )
            for _ in range(128)
        ]
        assert api.error("GET", "tags/changes", Accept="text/event-stream") == (
            503,
            "53300",
        )
        assert len(api.get("tags")) == 2 and api.node.stop() == 0
        # A connection that was cut would raise IncompleteRead.
        assert all(stream.read().startswith(b"id: ") for stream in streams)


def test_event_streams_resume(api):
    api("PUT", "books/changes")
    subscription = {
        "query": "subscription {feed: books_feed {changes {key row {author {name}}}}}"
    }
    with (
        api.open(
            "GET", "books/changes?select=details", Accept="text/event-stream"
        ) as rest,
        api.open(
            "POST", "graphql", subscription, Accept="text/event-stream"
        ) as graphql,
    ):
        rest, graphql = events(rest), events(graphql)
        assert next(rest)["id"] == next(graphql)["id"] == str(api.get("books/changes")["position"])
        api("PATCH", "books?id=eq.3", b'{"details": [\n1\n]}')
        event = next(rest)
        assert event["data"]["changes"][0]["row"] == {"details": [1]}
        assert next(graphql)["data"] == {
            "data": {
                "feed": {
                    "changes": [{"key": {"id": 3}, "row": {"author": {"name": "Bo"}}}]
                }
            }
        }
    api.sql("delete from books where id = 4")
    with api.open(
        "GET",
        "books/changes?after=0",
        Accept="text/event-stream",
        Last_Event_ID=event["id"],
    ) as response:
        assert [
            change["key"] for change in next(events(response))["data"]["changes"]
        ] == [{"id": 4}]


def test_three_nodes_and_a_stream_across_failover(cluster):
    cluster.settings = '[modules]\nenable = ["rest"]\n'
    nodes = {name: cluster.add("--name", name) for name in ("one", "two", "three")}
    first = create(cluster.of(3).nodes[0])
    clients = [Client(node, first.database, first.node.ready) for node in cluster.nodes]
    first("PUT", "tags/changes")
    for index, client in enumerate(clients):
        first.sql(f"alter table tags add c{index}")
        assert (
            client("POST", "tags", {"id": 10 + index, f"c{index}": index}).status == 201
        )
        assert clients[index - 1].graphql(
            f"{{tags_by_pk(id: {10 + index}) {{c{index}}}}}"
        ) == {"tags_by_pk": {f"c{index}": index}}
    primary = nodes[first.node.json("db", "show", first.database)["node"]]
    reader, writer = (client for client in clients if client.node is not primary)
    with reader.open(
        "GET", "tags/changes?after=0", Accept="text/event-stream"
    ) as response:
        stream = events(response)
        assert len(next(stream)["data"]["changes"]) == 3
        primary.kill()
        wait_for(
            lambda: (
                writer(
                    "POST", "tags", {"id": 20}, Prefer="resolution=ignore-duplicates"
                ).status
                == 201
            )
        )
        assert next(stream)["data"]["changes"][0]["key"] == {"id": 20}

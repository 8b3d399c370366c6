"""Mixed transactions, full-text search, documents and graphs."""

import asyncio
import json
import random
from urllib.parse import urlsplit
from urllib.request import Request, urlopen

import asyncpg
import pytest
from access import User
from models import Database, new_database, shared_node  # noqa: F401

WRITES = [
    {"op": "sql", "sql": "create table notes(text)"},
    {"op": "search.create", "table": "notes", "columns": ["text"]},
    {"op": "sql", "sql": "insert into notes values ($1)", "parameters": ["green tea"]},
    {"op": "doc.put", "collection": "people", "documents": [{"_id": "ada", "tags": ["a", None], "age": 36.5}]},
    {"op": "series.write", "lines": "cpu load=1.5 0"},
    {"op": "graph.node", "id": "ada"},
    {"op": "graph.edge", "source": "ada", "label": "knows", "target": "ada"},
]
READS = [
    {"op": "search.query", "table": "notes", "query": "tea"},
    {"op": "doc.find", "collection": "people", "filter": {"age": {"$gt": 30}}},
    {"op": "series.query", "measurement": "cpu", "aggregate": "sum"},
    {"op": "graph.neighbors", "id": "ada", "direction": "both"},
]


def check_reads(results):
    found, documents, series, edges = results
    assert [hit["snippet"] for hit in found] == ["green [tea]"]
    assert documents == WRITES[3]["documents"]
    assert series == [{"field": "load", "tags": {}, "points": [["1970-01-01T00:00:00Z", 1.5]]}]
    assert [edge["node"]["id"] for edge in edges] == ["ada"]


def test_a_transaction_commits_all_models_or_none(db, tmp_path):
    failing = {"op": "graph.edge", "source": "ada", "label": "knows", "target": "nobody"}
    assert db.refused(*WRITES, failing) == 'operation 8: node "nobody" does not exist'
    assert "operation 8: unknown field `colection`" in db.refused(*WRITES, {"op": "doc.count", "colection": "x"})
    assert "not allowed" in db.refused(*WRITES, {"op": "sql", "sql": "commit"})
    assert db.sql("select name from sqlite_schema") == []

    file = tmp_path / "operations.json"
    file.write_text(json.dumps(WRITES + READS), encoding="utf-8-sig")
    check_reads(db.node.json("transaction", db.name, str(file))["results"][len(WRITES) :])


def test_keys_are_limited_to_their_databases_and_rights(node, db):
    db.transaction(*WRITES)
    reader = Database(node, db.name, User(node, "reader", "--bucket", db.name, "--read-only"))
    check_reads(reader.transaction(*READS))
    for write in [*WRITES[2:], {"op": "series.retention", "keep": "1s"}]:
        reader.refused(write, status=403)
    Database(node, db.name, User(node, "stranger")).refused(*READS, status=403)


@pytest.mark.full
def test_operations_are_forwarded_and_survive_the_loss_of_the_primary(three):
    primary, second, third = three.nodes
    name = Database(primary).name
    Database(primary, name).sql("create table first(a)")
    Database(second, name).transaction(*WRITES)
    check_reads(Database(third, name).transaction(*READS))
    primary.kill()
    three.settle(voters=3)
    check_reads(Database(second, name).transaction(*READS))


def test_the_search_index_follows_its_table(db):
    def names(query, **options):
        return [hit["row"]["name"] for hit in db.run("search.query", table="my teas", query=query, **options)]

    db.sql('create table "my teas"(name text unique, "the notes")')
    db.sql("""insert into "my teas" values ('Assam', 'brewed with green leaves and many other words')""")
    db.command("search", "create", "my teas", "name", "the notes", "--tokenizer", "porter")
    db.sql("""insert into "my teas" values ('Sencha', 'green, green'), ('Café', 'c++ "AND" more')""")
    assert names("green") == ["Sencha", "Assam"]
    assert names("green", limit=1, offset=1) == names("brewing gre*") == ["Assam"]
    assert names('c++ "AND') == names("cafe") == ["Café"]
    assert names("green NOT leaves", syntax=True) == ["Sencha"]
    assert "syntax error" in db.refused({"op": "search.query", "table": "my teas", "query": "AND", "syntax": True})

    db.sql("""update "my teas" set "the notes" = 'black' where name = 'Assam'""")
    db.sql("""insert or replace into "my teas" values ('Sencha', 'white')""")
    db.sql("""delete from "my teas" where name = 'Café'""")
    assert [names(word) for word in ["green", "black", "white", "more"]] == [[], ["Assam"], ["Sencha"], []]
    assert 'no column "typo"' in db.refused({"op": "search.create", "table": "my teas", "columns": ["typo"]})
    assert "[white]" in db.command("search", "query", "my teas", "white")
    assert db.sql("pragma integrity_check") == [["ok"]]
    db.command("search", "drop", "my teas")
    assert "does not exist" in db.refused({"op": "search.query", "table": "my teas", "query": "white"})


def test_vacuum_keeps_a_search_index_correct(db):
    db.sql("create table n(x text)")
    db.sql("insert into n values ('one'), ('two'), ('three')")
    db.sql("delete from n where x = 'one'")
    db.run("search.create", table="n", columns=["x"])
    db.command("db", "sql", "vacuum")
    assert [hit["row"] for hit in db.run("search.query", table="n", query="two")] == [{"x": "two"}]
    for query, problem in [('"two', "a closing double quote is missing"), ("y:two", "the index has no column y")]:
        message = db.refused({"op": "search.query", "table": "n", "query": query, "syntax": True})
        assert message.startswith(f"invalid search query: {problem}")
    db.run("search.drop", table="n")
    assert db.sql("select name from sqlite_schema") == [["n"]]


@pytest.mark.parametrize("has_index", [False, True])
def test_numbers_keep_their_digits(db, has_index):
    numbers = ["-9223372036854775809", "0.1", "0.10000000000000001", "1.10", "12345678901234567.88", "12345678901234567.89",
               "12345678901234568", "18446744073709551614", "18446744073709551615", "12345678901234567890123", "1E30"]  # fmt: skip
    lines = [f'{{"_id":"{99 - rank}","n":{number},"s":"\\" {number} "}}\n' for rank, number in enumerate(numbers)]
    db.command("doc", "put", "c", stdin="".join(lines))
    if has_index:
        db.command("doc", "index", "c", "n")
    assert db.command("doc", "find", "c", "--sort", "n") == "".join(lines)
    for rank, number in enumerate(numbers):
        assert db.command("doc", "find", "c", f'{{"n": {number}}}') == lines[rank]
        assert db.command("doc", "count", "c", f'{{"n": {{"$lt": {number}}}}}') == f"{rank}\n"

    value = '{"m":[12345678901234567.89,2.50]}'
    db.command("doc", "patch", "c", value, "--filter", '{"n": 1.1}')
    assert value[1:-1] in db.command("doc", "get", "c", "96", "--json")
    db.command("graph", "node", "a", "--properties", value)
    assert value in db.command("graph", "get", "a")

    output = db.command("transaction", "--json", stdin=f'[{{"op": "doc.find", "collection": "c", "filter": {value}}}]')
    assert value[1:-1] in output
    for operation in ['"graph.node", "id": 1.10', '"doc.put", "collection": "c", "documents": [{"_id": 1.10}]']:
        with pytest.raises(AssertionError, match="a string"):
            db.command("transaction", "--json", stdin=f'[{{"op": {operation}}}]')


def test_text_never_becomes_a_number(db):
    marked = "\ufdd7\ufde91.10"
    assert "reserved" in db.refused({"op": "doc.put", "collection": "c", "documents": [{"s": marked}]})
    assert "reserved" in db.refused({"op": "graph.node", "id": marked})
    assert "reserved" in db.refused({"op": "sql", "sql": f"select '{marked}'"})
    db.run("doc.put", collection="c", documents=[{"_id": "a", "s": f'"{marked}'}])
    assert db.run("doc.get", collection="c", id="a")["s"] == f'"{marked}'


def test_nesting_is_limited(db):
    def nested(levels):
        return '{"a":' * levels + "1" + "}" * levels

    db.command("doc", "put", "c", stdin=nested(100))
    assert db.command("doc", "find", "c").count("{") == 100
    deep = json.loads(nested(101))
    for operation in [
        {"op": "doc.put", "collection": "c", "documents": [deep]},
        {"op": "doc.patch", "collection": "c", "filter": {}, "patch": deep},
        {"op": "graph.node", "id": "a", "properties": deep},
    ]:
        assert "at most 100 levels" in db.refused(operation)
    db.sql("insert into stead_docs_c values ('deep', $1)", nested(200))
    assert db.refused({"op": "doc.find", "collection": "c"}).startswith('document "deep": limit exceeded')


def test_commands_note_unknown_names(db):
    db.transaction(*WRITES)
    for group, action, known, option in [("doc", "find", "people", "--offset=9"), ("series", "query", "cpu", "--from=1h")]:
        assert "note:" not in db.node.run(group, action, db.name, known, option).stderr
        assert '"nosuch"' in db.node.run(group, action, db.name, "nosuch", option).stderr


def test_samples_are_numbers_for_postgres_and_rest_clients(cluster):
    db = Database(node := cluster.found("--enable", "postgres", "--enable", "rest"))
    db.run("series.write", lines='m a=7i,b=60.5,c="on" 0')

    async def read():
        address = urlsplit(node.ready["endpoints"]["postgres"])
        login = {"user": db.user.key, "password": db.user.secret, "database": db.name}
        connection = await asyncpg.connect(host=address.hostname, port=address.port, **login)
        rows = await connection.fetch("select * from stead_samples order by field")
        await connection.close()
        return [(row["value"], row["text"]) for row in rows]

    assert asyncio.run(read()) == [(7, None), (60.5, None), (None, "on")]
    url = f"{node.ready['endpoints']['rest']}/{db.name}/stead_samples?value=gt.50&select=value"
    request = Request(url, headers={"Authorization": f"Bearer {db.user.key}:{db.user.secret}"})
    assert json.load(urlopen(request)) == [{"value": 60.5}]


def test_documents_are_searchable(db):
    db.run("doc.put", collection="posts", documents=[{"_id": "a", "body": {"text": "old"}}])
    db.run("search.create", table="stead_docs_posts", columns=["doc.body.text"])
    db.run("doc.put", collection="posts", documents=[{"_id": "a", "body": {"text": "new"}}])
    hits = [db.run("search.query", table="stead_docs_posts", query=word) for word in ["old", "new"]]
    assert [[hit["row"]["id"] for hit in found] for found in hits] == [[], ["a"]]


DOCUMENTS = [
    {"_id": "a", "n": 1, "tags": ["x", 2], "home": {"city": "Oslo"}, "it's": 1},
    {"_id": "b", "n": 2.5, "tags": "x", "home": {"city": "Rome"}},
    {"_id": "c", "n": "3", "tags": [[7]]},
    {"_id": "d", "n": True},
    {"_id": "e", "n": None},
    {"_id": "f"},
]
FILTERS = [
    ({}, "abcdef"),
    ({"n": 1}, "a"),
    ({"n": True}, "d"),
    ({"n": None}, "ef"),
    ({"n": {"$ne": 1}}, "bcdef"),
    ({"n": {"$gte": 1, "$lt": 9}}, "ab"),
    ({"n": {"$gt": ""}}, "c"),
    ({"n": {"$not": {"$gt": 1}}}, "acdef"),
    ({"n": {"$in": [2.5, "3", None]}}, "bcef"),
    ({"n": {"$nin": [1, None]}}, "bcd"),
    ({"n": {"$in": []}}, ""),
    ({"n": {"$exists": False}}, "f"),
    ({"tags": {"$contains": "x"}}, "a"),
    ({"tags": {"$contains": {"$contains": {"$gt": 6}}}}, "c"),
    ({"tags.1": 2, "it's": 1}, "a"),
    ({"home.city": {"$like": "r%"}}, "b"),
    ({"$or": [{"n": 1}, {"_id": {"$gt": "e"}}]}, "af"),
    ({"$nor": [{"n": 1}, {"$and": [{"tags": "x"}]}]}, "cdef"),
    ({"tags": {"$ne": "x"}}, "cdef"),
    ({"tags": {"$like": "X"}}, "ab"),
    ({"home": {"city": "Oslo"}}, "a"),
]


def test_filters(db):
    assert db.run("doc.find", collection="things") == []
    db.run("doc.put", collection="things", documents=DOCUMENTS)
    results = db.transaction(*[{"op": "doc.find", "collection": "things", "filter": each} for each, _ in FILTERS])
    for (each, expected), documents in zip(FILTERS, results, strict=True):
        assert "".join(document["_id"] for document in documents) == expected, each
    assert results[0] == DOCUMENTS
    page = db.command("doc", "find", "things", "--sort", "-home.city", "--limit", 2, "--offset", 1)
    assert [json.loads(line)["_id"] for line in page.splitlines()] == ["a", "c"]

    nested = {"n": 1}
    for _ in range(17):
        nested = {"$or": [nested]}
    for invalid, message in [
        ({"n": {"$regex": "a"}}, "unknown operator"),
        ({"home": {"$gt": {}}}, "no array or object"),
        ({"home": {"$not": {}}}, "takes operators"),
        ({"$and": []}, "non-empty"),
        (None, "give an id or a filter"),
        ({'a"b': 1}, "invalid path"),
        (nested, "levels of nesting"),
    ]:
        assert message in db.refused({"op": "doc.delete", "collection": "things", "filter": invalid})
    assert "give an id or a filter" in db.refused({"op": "doc.delete", "collection": "things"})
    repeated = db.node.run("doc", "delete", db.name, "things", "--filter", '{"n": 1, "n": 2.5}', check=False)
    assert "two members" in repeated.stderr
    assert "invalid collection name" in db.refused({"op": "doc.count", "collection": "things; --"})
    assert db.run("doc.count", collection="things") == len(DOCUMENTS)


def test_filters_and_sorting_use_indexes(db):
    def plan(**query):
        return " ".join(db.run("doc.find", collection="things", explain=True, **query))

    db.run("doc.put", collection="things", documents=DOCUMENTS)
    assert "SEARCH" not in plan(filter={"home.city": "Oslo"})
    index = db.run("doc.index", collection="things", paths=["home.city"], unique=True)["index"]
    db.run("doc.index", collection="things", paths=["home.City"])
    db.run("doc.index", collection="things", paths=["home.city"])
    for condition in ["Oslo", {"$gt": "P"}, {"$in": ["Oslo", "Rome"]}]:
        assert f"SEARCH stead_docs_things USING INDEX {index}" in plan(filter={"home.city": condition})
    assert index in plan(sort=["home.city"])

    duplicate = {"op": "doc.put", "collection": "things", "documents": [{"_id": "g"}, {"home": {"city": "Oslo"}}]}
    assert db.refused(duplicate, status=409).startswith("document 2: UNIQUE")
    assert db.run("doc.get", collection="things", id="g") is None
    db.command("doc", "index", "things", "home.city", "--drop")
    db.transaction(duplicate)


def test_documents_change_through_commands_and_sql(db):
    lines = '\ufeff{"_id": "ada", "v": 1, "a": {"b": 1, "c": 2}}\r\n\r\n{"v": 1}\r\n'
    named, generated = db.command("doc", "put", "people", stdin=lines).split()
    assert named == "ada" and db.run("doc.get", collection="people", id=generated) == {"_id": generated, "v": 1}
    swap = {"op": "doc.patch", "collection": "people", "id": "ada", "filter": {"v": 1}, "patch": {"v": 2}}
    assert db.transaction(swap) == [{"patched": 1}]
    assert "does not exist" in db.refused(swap)
    db.command("doc", "patch", "people", '{"a": {"b": null}}', "--id", "ada")
    assert json.loads(db.command("doc", "get", "people", "ada")) == {"_id": "ada", "v": 2, "a": {"c": 2}}

    db.sql("""insert into stead_docs_people values ('bob', '{"v": 1}')""")
    assert db.command("doc", "delete", "people", "--filter", '{"v": 1}') == "deleted: 2\n"
    assert db.sql("select id, doc ->> 'a' from stead_docs_people") == [["ada", '{"c":2}']]
    assert db.node.run("doc", "get", db.name, "people", "bob", check=False).returncode == 1


def distances(edges, start):
    """Bellman-Ford."""
    best = {start: 0}
    for _ in edges:
        for (source, target), weight in edges.items():
            if source in best:
                best[target] = min(best.get(target, float("inf")), best[source] + weight)
    return best


def test_graph_searches_agree_with_a_model(db):
    rng, nodes = random.Random(22), [f"n{number}" for number in range(30)]
    edges = {(rng.choice(nodes), rng.choice(nodes)): rng.randrange(9) for _ in range(70)}
    db.transaction(
        *[{"op": "graph.node", "id": node} for node in [*nodes, "island"]],
        *[
            {"op": "graph.edge", "source": source, "label": "road", "target": target, "properties": {"km": km}}
            for (source, target), km in edges.items()
        ],
        {"op": "graph.edge", "source": "n0", "label": "ferry", "target": "island"},
    )
    hops = dict.fromkeys(edges, 1)
    for weights, options in [(edges, {"weight": "km"}), (hops, {})]:
        expected = distances(weights, "n0")
        assert len(expected) > 10
        search = {"op": "graph.path", "source": "n0", "label": "road", **options}
        paths = db.transaction(*[{**search, "target": node} for node in [*nodes, "island"]])
        assert {path["nodes"][-1]: path["cost"] for path in paths if path} == expected
        for path in filter(None, paths):
            assert sum(weights[edge] for edge in zip(path["nodes"], path["nodes"][1:], strict=False)) == path["cost"]

    backward = {(target, source): 1 for source, target in edges}
    for direction, weights in [("out", hops), ("in", backward), ("both", hops | backward)]:
        expected = {node: depth for node, depth in distances(weights, "n0").items() if 0 < depth <= 2}
        found = db.run("graph.traverse", id="n0", depth=2, label="road", direction=direction)
        assert {each["node"]["id"]: each["depth"] for each in found} == expected
        assert (
            dict(db.sql("select key, value from json_each(graph_traverse('n0', 2, 'road', $1))", direction)) == expected
        )
    assert db.sql("select graph_path('n0', 'island'), graph_path('island', 'n0')") == [['["n0","island"]', None]]
    unweighted = {"op": "graph.path", "source": "n0", "target": "island", "weight": "km"}
    assert "no non-negative number" in db.refused(unweighted)
    assert "at most 100 levels" in db.refused({"op": "graph.traverse", "id": "n0", "depth": 101})


def test_graph_edits(db):
    db.command("graph", "node", "a", "--label", "person")
    db.run("graph.node", id="b")
    db.command("graph", "edge", "a", "knows", "b", "--properties", '{"since": 2020}')
    db.run("graph.edge", source="b", label="knows", target="a")
    db.run("graph.node", id="a", properties={"age": 1})
    assert db.run("graph.neighbors", id="b", direction="in") == [
        {
            "node": {"id": "a", "label": "person", "properties": {"age": 1}},
            "edge": {"source": "a", "label": "knows", "target": "b", "properties": {"since": 2020}},
        }
    ]
    assert db.command("graph", "path", "a", "b") == "a -> b (cost 1)\n"
    assert db.command("graph", "delete", "a", "knows", "b") == "deleted: 1\n"
    db.run("graph.delete", id="a")
    assert db.sql("select count(*) from stead_edges") == [[0]]


def test_a_view_cannot_make_graph_functions_recurse(db):
    db.sql("create view stead_nodes as select graph_path('a', 'a') as id")
    assert "unsafe use" in db.refused({"op": "sql", "sql": "select graph_path('a', 'a')"})


def test_a_number_in_a_path_is_an_index_or_a_member(db):
    def find(**options):
        return [document["_id"] for document in db.run("doc.find", collection="c", **options)]

    values = {"a": [["z"]], "b": {"0": ["y"]}, "c": [{"0": "x"}], "d": {"0": {"0": None}}, "e": {}}
    db.run("doc.put", collection="c", documents=[{"_id": name, "p": value} for name, value in values.items()])
    db.run("doc.index", collection="c", paths=["p.0.0"], unique=True)
    assert find(filter={"p.0.0": {"$gte": "x"}}, sort=["p.0.0"]) == ["c", "b", "a"]
    assert find(filter={"p.0": {"$contains": "y"}}) == ["b"]
    assert "(p.0.0) (" in " ".join(db.run("doc.find", collection="c", filter={"p.0.0": "x"}, explain=True))
    duplicate = {"op": "doc.put", "collection": "c", "documents": [{"p": [["x"]]}]}
    assert "UNIQUE" in db.refused(duplicate, status=409)
    db.run("search.create", table="stead_docs_c", columns=["doc.p.0.0"])
    assert len(db.run("search.query", table="stead_docs_c", query="y")) == 1
    assert db.run("doc.patch", collection="c", filter={"p.0.0": "y"}, patch={"q": 1}) == {"patched": 1}
    assert db.run("doc.delete", collection="c", filter={"p.0.0": {"$exists": False}}) == {"deleted": 1}
    assert find(filter={"p" + ".0" * 6: 1}) == []
    assert "numbers in a path" in db.refused({"op": "doc.count", "collection": "c", "filter": {"p" + ".0" * 7: 1}})


def test_a_patch_refuses_update_operators(db):
    db.run("doc.put", collection="c", documents=[{"_id": "a", "n": 1}])
    assert "$inc" in db.refused({"op": "doc.patch", "collection": "c", "id": "a", "patch": {"$inc": {"n": 1}}})
    assert db.run("doc.get", collection="c", id="a") == {"_id": "a", "n": 1}

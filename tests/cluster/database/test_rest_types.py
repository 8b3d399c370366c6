"""REST and GraphQL on typed columns give PostgreSQL's rows, or an error that changes nothing."""

import contextlib
import json
import random
import sqlite3
from datetime import datetime
from urllib.parse import quote

import psycopg
import pytest
from conftest import made
from information import postgres
from test_rest import NUMBERS, Client, create

UUID = "0f8fad5b-d9cb-469f-a165-70867728950e"
# Each type's values, in several spellings.
VALUES = {
    "boolean": ["true", "false", "1", "0"],
    "date": ["2030-01-31", "2030-01-31T00:00:00Z", "2030-01-31 23:00:00", "2030-02-01", "1999-12-31", "0001-01-01", "9999-12-31"],
    "time": ["09:30", "09:30:00", "09:30:00.50", "09:30:00.5", "23:59:59.999999", "00:00:00"],
    "timestamp": ["2030-01-31", "2030-01-31T00:00:00", "2030-01-31T09:00", "2030-01-31 12:00:00", "2030-01-31 12:00:00.000001", "1969-07-20 20:17:40.120"],
    "timestamptz": ["2030-01-31T12:00:00Z", "2030-01-31 12:00:00+00", "2030-02-01T01:00:00+13:00", "2030-01-30 23:00:00-13", "2030-01-31 13:00:00", "2030-01-31T09:00:00.5Z", "2031-01-01"],
    "uuid": [UUID, UUID.upper(), UUID.replace("-", ""), "F" + UUID[1:].upper(), "a" + UUID[1:]],
    "jsonb": ['{"a": 1, "bb": [2]}', '{"bb":[2.0],"a":1}', '{"a": "1"}', '{"a": true}', '{"a": null}', '{"a": 10}', '{"a": 9.5}', "[]", "[1, 2]", "[3]", '"x"', "10", "9", "-1.5", "true"],
    "numeric(6, 2)": ["5", "5.00", "10", "9.99", "-0.1", "1e2"],
    "bigint": ["9", "10", "-1", "9007199254740993", "9007199254740992"],
    "double precision": ["0.1", "1e2", "100", "-2.5"],
}  # fmt: skip
OPERATORS = {
    "eq": "=",
    "neq": "<>",
    "gt": ">",
    "gte": ">=",
    "lt": "<",
    "lte": "<=",
    "isdistinct": "is distinct from",
}


@pytest.fixture(scope="module")
def node():
    for cluster in made():
        yield cluster.found("--enable", "rest")


@pytest.fixture(scope="module")
def server():
    with (
        postgres(),
        psycopg.connect(
            host="127.0.0.1",
            user="postgres",
            autocommit=True,
            cursor_factory=psycopg.ClientCursor,
        ) as db,
    ):
        yield db


@pytest.fixture
def control(server):
    server.execute("set timezone = 'UTC'; drop table if exists t, parent")
    return server


def column(control, query, *parameters):
    return [row[0] for row in control.execute(query, parameters or None)]


def ids(rows):
    return [row["id"] for row in rows]


def as_json(declared, text):
    return json.loads(text) if declared == "jsonb" and text else text


def shown(declared, value):
    return (
        datetime.fromisoformat(value)
        if value and declared.startswith("timestamp")
        else value
    )


def fill(node, control, path, declared, source, index):
    """The same rows in both databases. An imported SQLite file keeps each value as it is spelled."""
    schema = f"create table parent (id integer primary key); insert into parent values (1); create table t (id integer primary key, parent_id integer default 1 references parent, v {declared}); {index}"
    rows = list(enumerate([*VALUES[declared], None]))
    control.execute(schema)
    control.cursor().executemany("insert into t (id, v) values (%s, %s)", rows)
    if source == "rest":
        api = create(node, schema)
        assert (
            api(
                "POST",
                "t",
                [{"id": id, "v": as_json(declared, text)} for id, text in rows],
            ).status
            == 201
        )
        return api
    with contextlib.closing(sqlite3.connect(path, isolation_level=None)) as file:
        file.executescript(schema)
        file.executemany("insert into t (id, v) values (?, ?)", rows)
    api = Client(node, f"imported{next(NUMBERS)}")
    node.run("db", "import", api.database, path)
    return api


def random_filter(rng, declared, depth=0):
    """A condition inside a group, and its SQL."""

    def value():
        text = rng.choice(VALUES[declared])
        return json.dumps(text), f"'{text}'"

    negation = rng.choice(["", "", "not."])
    match rng.randrange(5 if depth < 2 else 4):
        case 0:
            texts, literals = zip(value(), value(), strict=True)
            text, sql = (
                f"v.{negation}in.({','.join(texts)})",
                f"v in ({','.join(literals)})",
            )
        case 1 if declared == "boolean" or rng.random() < 0.3:
            word = (
                rng.choice(["true", "false", "null"])
                if declared == "boolean"
                else "null"
            )
            text, sql = f"v.{negation}is.{word}", f"v is {word}"
        case 4:
            word = rng.choice(["and", "or"])
            texts, parts = zip(
                *(random_filter(rng, declared, depth + 1) for _ in range(2)),
                strict=True,
            )
            text, sql = f"{negation}{word}({','.join(texts)})", f" {word} ".join(parts)
        case _:
            (name, operator), (text, literal) = (
                rng.choice(list(OPERATORS.items())),
                value(),
            )
            text, sql = f"v.{negation}{name}.{text}", f"v {operator} {literal}"
    return text, f"({negation.replace('.', '')} ({sql}))"


@pytest.mark.parametrize(
    "index",
    ["", "create index i on t (v)", "create index i on t (parent_id, v)"],
    ids=["scan", "index", "composite"],
)
@pytest.mark.parametrize("source", ["rest", "file"])
@pytest.mark.parametrize("declared", VALUES)
def test_reads_and_deletes(node, control, tmp_path, declared, source, index):
    api, rng = (
        fill(node, control, tmp_path / "t.sqlite", declared, source, index),
        random.Random(declared + source + index),
    )
    for _ in range(25):
        text, sql = random_filter(rng, declared)
        expected, group = (
            column(control, f"select id from t where {sql} order by id"),
            quote(f"({text})", safe=""),
        )
        assert ids(api.get(f"t?parent_id=eq.1&and={group}&order=id")) == expected, sql
        assert (
            ids(api.get(f"parent?select=t(id)&t.and={group}&t.order=id")[0]["t"])
            == expected
        ), sql
        assert (
            sorted(
                ids(
                    api(
                        "DELETE",
                        f"t?and={group}",
                        Prefer="return=representation, tx=rollback",
                    ).json
                )
            )
            == expected
        ), sql
    for name, operator in OPERATORS.items():
        text = rng.choice(VALUES[declared])
        is_scalar = declared in (
            "boolean",
            "jsonb",
            "bigint",
            "double precision",
            "numeric(6, 2)",
        )
        value = (
            (text in ("true", "1") if declared == "boolean" else json.loads(text))
            if is_scalar
            else text
        )
        reply = api.graphql(
            "query ($where: tFilter) {t(where: $where, order_by: [{v: desc}, {id: asc}], limit: 3) {id}}",
            where={"v": {name: value}},
        )
        assert ids(reply["t"]) == column(
            control,
            f"select id from t where v {operator} '{text}' order by v desc, id limit 3",
        ), (name, text)
    assert ids(api.get("t?order=v,id")) == column(
        control, "select id from t order by v, id"
    )
    counts = [row["count"] for row in api.get("t?select=v,count()")]
    assert sorted(counts) == sorted(
        column(control, "select count(*) from t group by v")
    )
    if declared != "jsonb":
        texts = column(control, "select v::text from t order by id")
        assert [row["v"] for row in api.get("t?select=v::text&order=id")] == texts
        assert ids(api.get(f"t?v=like.{quote(texts[0])}&order=id")) == column(
            control, "select id from t where v::text like %s order by id", texts[0]
        )
    if source == "rest" or declared == "boolean":
        expected = column(control, "select to_jsonb(v) from t order by id")
        assert [shown(declared, row["v"]) for row in api.get("t?order=id")] == [
            shown(declared, value) for value in expected
        ]


def test_json_paths(node, control, tmp_path):
    api = fill(node, control, tmp_path, "jsonb", "rest", "")
    for name, operator in OPERATORS.items():
        for value in ["1", '"1"', "9.5", "true", "null"]:
            assert ids(api.get(f"t?v->a={name}.{value}&order=id")) == column(
                control,
                f"select id from t where v->'a' {operator} '{value}' order by id",
            ), (name, value)
        assert ids(api.get(f"t?v->>a={name}.10&order=id")) == column(
            control, f"select id from t where v->>'a' {operator} '10' order by id"
        )
    for path, sql in [("v->a", "v->'a'"), ("v->>a", "v->>'a'")]:
        assert ids(api.get(f"t?{path}=is.null&order=id")) == column(
            control, f"select id from t where {sql} is null order by id"
        )
        assert ids(api.get(f"t?order={path},id")) == column(
            control, f"select id from t order by {sql}, id"
        )


@pytest.mark.parametrize(
    "declared", ["numeric(6, 2)", "numeric(3)", "numeric(4, 4)", "numeric(20, 2)"]
)
def test_writes_round_to_the_scale_or_overflow(node, control, declared):
    schema, rng = (
        f"create table t (id integer primary key, v {declared})",
        random.Random(declared),
    )
    api = create(node, schema)
    control.execute(schema)
    api("POST", "t", {"id": 0})
    texts = [
        "1.005",
        "-1.005",
        "9999.995",
        "0.99995",
        "-0.001",
        "999.5",
        "0.30000000000000004",
        "5e-3",
        "1e-400",
    ]
    for text in texts + [
        f"{rng.randrange(-(10**6), 10**6)}e{rng.randrange(-9, 0)}" for _ in range(20)
    ]:
        try:
            [expected] = column(
                control, "insert into t values (1, %s) returning to_jsonb(v)", text
            )
            control.execute("delete from t")
        except psycopg.errors.NumericValueOutOfRange:
            expected = "22003"
        for method, path, prefer in [
            ("PATCH", "t?id=eq.0", ""),
            ("POST", "t", ", resolution=merge-duplicates"),
        ]:
            reply = api(
                method,
                path,
                f'{{"id": 0, "v": {text}}}'.encode(),
                Prefer=f"return=representation{prefer}",
            ).json
            assert (reply["code"] if "code" in reply else reply[0]["v"]) == expected, (
                text
            )
        reply = api(
            "POST",
            "graphql",
            {"query": f"mutation {{insert_t(objects: {{v: {text}}}) {{v}}}}"},
        ).json
        assert (
            "22003" if "errors" in reply else reply["data"]["insert_t"][0]["v"]
        ) == expected, text


@pytest.mark.parametrize(
    "declared",
    [
        "boolean",
        "date",
        "time",
        "timestamp",
        "timestamptz",
        "uuid",
        "numeric(6, 2)",
        "bigint",
    ],
)
def test_primary_keys_upserts_and_the_feed(node, control, declared):
    schema = f"create table t (v {declared} primary key, id integer)"
    api = create(node, schema)
    control.execute(schema)
    api("PUT", "t/changes")
    keys = []
    for id, text in enumerate(VALUES[declared]):
        assert (
            api(
                "POST", "t", {"v": text, "id": id}, Prefer="resolution=merge-duplicates"
            ).status
            == 201
        )
        keys += column(
            control,
            "insert into t values (%s, %s) on conflict (v) do update set id = excluded.id returning to_jsonb(v)",
            text,
            id,
        )
    assert ids(api.get("t?order=v")) == column(control, "select id from t order by v")
    changes = api.get("t/changes?after=0")["changes"]
    assert [shown(declared, change["key"]["v"]) for change in changes] == [
        shown(declared, key) for key in keys
    ]
    for change in changes:
        assert api.graphql(
            f"{{t_by_pk(v: {json.dumps(change['key']['v'])}) {{v id}}}}"
        ) == {"t_by_pk": change["row"]}


@pytest.mark.parametrize(
    "index", ["", "create index i on t (v)", "create index i on t (id, v)"]
)
def test_unix_times_and_values_of_another_type(node, tmp_path, index):
    with contextlib.closing(sqlite3.connect(tmp_path / "t.sqlite")) as file:
        file.executescript(
            f"""create table t (id integer primary key, v timestamp, n integer, d date, s text, j json); {index};
            insert into t (id, v, n, d) values (1, 1767225600, 1, '2030-01-01'), (2, '2025-06-01T00:00:00Z', 'N/A', '31/12/1999'), (3, 1893456000000, 9, null)"""
        )
    api = Client(node, f"imported{next(NUMBERS)}")
    node.run("db", "import", api.database, tmp_path / "t.sqlite")
    for query, expected in [
        ("v=lt.2026-01-01", [2]),
        ("v=gte.2026-01-01", [1, 3]),
        ("v=eq.2030-01-01", [3]),
        ("v=lt.1767225601", [1, 2]),
    ]:
        assert ids(api.get(f"t?{query}&order=id")) == expected, query
    for query, name in [("n=gt.5", "n"), ("d=gt.2029-01-01", "d"), ("s=is.false", "s")]:
        reply = api("DELETE", f"t?{query}")
        assert reply.status == 400 and f'Column "{name}"' in reply.json["message"]
    assert api.error("POST", "t", b'{"j": 123456789012345678901}') == (400, "22003")
    assert len(api.get("t")) == 3

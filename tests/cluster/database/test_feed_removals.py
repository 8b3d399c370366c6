"""Change feeds and search indexes notice every removed row, or end with an error."""

import itertools
import json
import random
import sqlite3
import time
from datetime import UTC, datetime

import databases
import psycopg
import pytest
from resp import connect
from test_backup import restored
from test_postgres import address
from test_rest import Client, create, events, node  # noqa: F401

SCHEMA = """
create table t (id integer primary key, email text unique, code text unique on conflict replace, touched integer);
create unique index lowercase on t (lower(email)) where id > 1;
create table log (line);
insert into t values (1, 'a', 'x', 0), (2, 'b', 'y', 0);
"""
TOUCH = "create trigger touch after update on t begin update t set touched = touched + 1 where id = new.id; end;"
AUDIT = "create trigger audit after delete on t begin insert into log values (old.id); end;"


def followed(server, schema=SCHEMA):
    api = create(server, schema)
    assert api("PUT", "t/changes").status == 204
    return api


def changes(api, table="t"):
    return [(each["operation"], each["key"]["id"]) for each in api.get(f"{table}/changes?after=0")["changes"]]


@pytest.mark.parametrize(
    "sql, expected",
    [
        ("insert or replace into t values (3, 'a', 'z', 0)", [("delete", 1), ("insert", 3)]),
        ("replace into t values (3, 'B', 'z', 0)", [("delete", 2), ("insert", 3)]),
        ("replace into t values (1, 'c', 'z', 0)", [("delete", 1), ("insert", 1)]),
        ("insert into t values (3, 'c', 'x', 0)", [("delete", 1), ("insert", 3)]),
        ("update or replace t set email = 'a' where id = 2", [("delete", 1), ("update", 2)]),
        ("insert or ignore into t values (3, 'a', 'z', 0)", []),
        (
            """create trigger copy after insert on log begin replace into t values (3, new.line, 'z', 0); end;
            insert into log values ('a')""",
            [("delete", 1), ("insert", 3)],
        ),
    ],
)
def test_replace_reports_the_rows_that_it_removes(node, sql, expected):  # noqa: F811
    api = followed(node)
    node.run("search", "create", api.database, "t", "email")
    assert api.sql(f"{sql}; pragma recursive_triggers") == [[0]]
    assert changes(api) == expected
    assert api.sql("select rowid from stead_search_t order by 1") == api.sql("select id from t order by 1")


def test_every_interface_reports_replaced_rows(node):  # noqa: F811
    api = followed(node)
    assert api("POST", "t", {"id": 3, "code": "x"}).status == 201
    assert api("PATCH", "t?id=eq.3", {"code": "y"}).status == 204
    with psycopg.connect(address(node, api.database), autocommit=True) as connection:
        for number in (4, 5):
            connection.execute("insert into t (id, code) values (%s, 'y')", [number], prepare=True)
        with connection.cursor().copy("copy t (id, code) from stdin") as copy:
            copy.write_row((6, "y"))
    assert [key for operation, key in changes(api) if operation == "delete"] == [1, 2, 3, 4, 5]


def test_models_and_redis_report_the_rows_that_their_triggers_replace(cluster, tmp_path):
    server = cluster.found("--enable", "rest", "--enable", "redis")
    api = followed(server, "create table t (id integer primary key autoincrement, email text unique)")
    api.sql("insert into t (email) values ('a')")
    redis = connect(server, database=api.database)
    keys = map(str, itertools.count())

    def run(op, **fields):
        (tmp_path / "operations.json").write_text(json.dumps([{"op": op, **fields}]))
        server.run("transaction", api.database, tmp_path / "operations.json")

    writes = [
        ("insert on stead_docs_c", lambda: run("doc.put", collection="c", documents=[{}])),
        ("update on stead_docs_c", lambda: run("doc.patch", collection="c", id="x", patch={"a": 1})),
        ("insert on stead_points", lambda: run("series.write", lines="m v=1")),
        ("insert on stead_nodes", lambda: run("graph.node", id=next(keys))),
        ("insert on stead_redis_keys", lambda: redis("SET", next(keys), 1)),
    ]
    run("doc.put", collection="c", documents=[{"_id": "x"}])
    for number, (event, write) in enumerate(writes, 1):
        # The first write creates the model's tables.
        write()
        api.sql(f"create trigger copy after {event} begin replace into t (email) values ('a'); end")
        write()
        assert changes(api)[-2:] == [("delete", number), ("insert", number + 1)], event
        api.sql("drop trigger copy")

    api.sql("""create table log (line); create trigger copy after insert on stead_redis_keys
        begin replace into t (email) values ('a'); end;""" + AUDIT)  # fmt: skip
    assert "trigger audit" in redis.error("SET", "n", 1)
    assert redis("EXISTS", "n") == 0


def test_triggers_of_the_user_behave_as_in_sqlite(node):  # noqa: F811
    created = "create trigger created after insert on t begin insert into log values (new.id); end;"
    schema = SCHEMA.replace(" on conflict replace", "") + TOUCH + created
    api, control, rng = followed(node, schema), sqlite3.connect(":memory:"), random.Random(112)
    statements = [
        rng.choice(["replace into t values ({}, '{}', '{}', 0)", "update t set touched = 0 where id = {}"]).format(
            rng.randrange(8), rng.choice("abcdABCD"), rng.choice("uvwxyz")
        )
        for _ in range(200)
    ]
    api.sql(";".join(statements))
    control.executescript(schema + ";".join(statements))
    for query in ["select * from t order by id", "select * from log"]:
        assert api.sql(query) == [list(row) for row in control.execute(query)]

    copy = {1, 2}
    for operation, key in changes(api):
        assert (key in copy) == (operation != "insert")
        (copy.remove if operation == "delete" else copy.add)(key)
    assert copy == {key for [key] in api.sql("select id from t")}


@pytest.mark.parametrize("trigger, name", [(TOUCH, "touch"), (AUDIT, "audit")])
def test_replace_is_refused_if_reporting_would_change_a_trigger(node, trigger, name):  # noqa: F811
    api = followed(node, SCHEMA + trigger)
    with pytest.raises(databases.Refused, match=f"trigger {name}") as refusal:
        databases.request(node, api.database, "update or replace t set email = 'a' where id = 2")
    assert refusal.value.sqlstate == "0A000" and changes(api) == []


def test_replace_with_the_pragma_or_with_only_a_rowid_is_not_refused(node):  # noqa: F811
    api = followed(node, SCHEMA + AUDIT)
    api.sql("pragma recursive_triggers = on; replace into t values (3, 'a', 'z', 0)")
    assert changes(api) == [("delete", 1), ("insert", 3)] and api.sql("select * from log") == [[1]]

    api = followed(node, "create table t (id integer primary key); create table log (line);" + AUDIT)
    api.sql("insert into t values (1); replace into t values (1)")
    assert changes(api) == [("insert", 1)] * 2 and api.sql("select * from log") == []


@pytest.mark.parametrize("sql", ["truncate parent cascade", "delete from parent", "replace into parent values (1)"])
def test_cascades_and_truncate_report_their_rows(node, sql):  # noqa: F811
    api = followed(
        node,
        """create table parent (id integer primary key);
        create table t (id integer primary key, parent integer references parent on delete cascade);
        insert into parent values (1); insert into t values (7, 1), (8, 1)""",
    )
    if sql.startswith("replace"):
        api.sql(sql)
    else:
        with psycopg.connect(address(node, api.database), autocommit=True) as connection:
            connection.execute(sql)
    assert changes(api) == [("delete", 7), ("delete", 8)]


@pytest.mark.parametrize("was_enabled", [True, False])
def test_a_rewind_ends_every_position(node, was_enabled):  # noqa: F811
    api = followed(node) if was_enabled else create(node, SCHEMA)
    time.sleep(0.1)
    before = datetime.now(UTC).isoformat()
    time.sleep(0.1)
    api("PUT", "t/changes")
    api("POST", "t", {"id": 3})
    position = api.get("t/changes")["position"]

    node.run("db", "rewind", api.database, "--at", before)
    api("PUT", "t/changes")
    api("POST", "t", [{"id": 4}, {"id": 5}])
    assert api.error("GET", f"t/changes?after={position}") == (410, "72000")
    assert changes(api) == [("insert", 4), ("insert", 5)]


@pytest.mark.parametrize("sql", ["drop table t", "drop table t; alter table next rename to t", None])
def test_a_stream_ends_with_an_error(node, sql):  # noqa: F811
    api = followed(node, SCHEMA + "create table next (id integer primary key)")
    api("PUT", "next/changes")
    with api.open("GET", "t/changes", Accept="text/event-stream") as response:
        stream = events(response)
        next(stream)
        if sql:
            api.sql(sql)
        else:
            node.run("db", "rewind", api.database, "--at", datetime.now(UTC).isoformat())
        assert next(stream)["event"] == "error"


def test_a_restore_ends_every_position(cluster, tmp_path):
    original = cluster.found("--enable", "rest")
    api = followed(original)
    original.run("backup", "create", tmp_path / "backup")
    api("POST", "t", {"id": 3})
    position = api.get("t/changes")["position"]
    assert original.stop() == 0

    copy = restored(cluster, tmp_path / "backup")
    assert copy.stop() == 0
    api = Client(copy.start("--enable", "rest"), api.database, original.ready)
    api("POST", "t", [{"id": 4}, {"id": 5}])
    assert api.error("GET", f"t/changes?after={position}") == (410, "72000")
    assert changes(api) == [("insert", 4), ("insert", 5)]

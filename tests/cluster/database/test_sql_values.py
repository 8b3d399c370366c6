"""Equal values in several spellings, JSON, floats, constants and old time zones, compared with real PostgreSQL."""

# ruff: noqa: F811

import contextlib
import json
import random
import sqlite3
import subprocess
from decimal import Decimal

import psycopg
import pytest
from databases import Refused, call
from nodes import PATIENCE
from sql_control import (  # noqa: F401
    Pair,
    assert_both_fail,
    assert_refused,
    assert_same,
    connect,
    listed,
    pair,
    servers,
)
from test_postgres import address

MERGED_ZONES = "database/engine/src/sql/runtime/temporal/merged_zones.txt"


def same(pair, query, parameters=None, **options):
    assert_same(pair, query, parameters, exact=True, **options)


def elsewhere(servers, pair, *statements):
    """Runs statements in SQLite's dialect, and on the control."""
    for statement in statements:
        servers[0].run("db", "sql", pair.stead.info.dbname, statement)
        pair.postgres.execute(statement)


def test_equal_jsonb_keys_collide(servers, pair):
    pair.execute(
        "create table t (d jsonb primary key)",
        "create table child (d jsonb references t)",
        """insert into t values ('[1]'), ('{"a": 2.5, "b": "1.0"}')""",
    )
    for statement in (
        "insert into t values ('[1.0]') on conflict do nothing",
        "insert into child values ('[1.00]')",
        "update t set d = '[3.0]' where d = '[1]'",
    ):
        assert_refused(pair, statement, tables=["t", "child"])
    assert_both_fail(pair, "insert into t values ('[1e0]')", tables=["t"])
    assert_both_fail(pair, "insert into t values ('[2]'), ($1)", ["[2.0]"], same_code=False, tables=["t"])

    elsewhere(servers, pair, "insert into t values ('[7.0]')")
    assert_both_fail(pair, "insert into t values ('[7]')", tables=["t"])
    same(pair, "insert into child select d from t", tables=["child"])

    pair.execute("create table u (d jsonb)", "insert into u values ('[1]'), ('[1.0]')")
    assert_both_fail(pair, "create unique index u_d on u (d)", same_code=False)


@pytest.mark.parametrize(
    ("kind", "key", "values"),
    [
        ("jsonb", "d -> 0", ["[1]", "[1.0]", "[2]"]),
        ("jsonb", "d ->> 0", ["[1]", '["1"]', "[1.0]"]),
        ("interval", "d * 2", ["1 mon", "30 days", "31 days"]),
    ],
)
def test_unique_expressions(pair, kind, key, values):
    """The first two values have the same key."""
    pair.execute(f"create table t (d {kind})")
    pair.execute(f"create unique index k on t (({key}))", f"insert into t values ('{values[0]}')")

    assert_both_fail(pair, f"insert into t values ('{values[1]}')", tables=["t"])
    for value in values:
        same(pair, f"insert into t values ('{value}') on conflict (({key})) do nothing", tables=["t"])


def test_a_key_inside_a_document_does_not_restrict_the_rest(pair):
    pair.execute(
        "create table p (d text primary key)",
        """create table t (d jsonb, id text generated always as (d ->> 'id') stored unique, p text references p (d),
            foreign key (p) references p (d))""",
        "create unique index k on t ((d ->> 'mail'))",
    )
    same(pair, """insert into t (d) values ('{"id": "a", "mail": "b", "price": 1.50}')""", tables=["t"])


def test_keys_from_another_interface(servers, pair):
    elsewhere(
        servers,
        pair,
        "create table plans (length interval primary key)",
        "insert into plans values ('1 mon')",
        "create table docs (d jsonb)",
        "create unique index docs_a on docs ((d ->> 'a'))",
    )
    assert_both_fail(pair, "insert into plans values ('1 mon')", tables=["plans"])
    for rows in ("('30 days')", "('2 mons'), ('60 days')"):
        assert_both_fail(pair, f"insert into plans values {rows}", same_code=False, tables=["plans"])
    same(pair, "insert into plans values ('7 days 02:00')", tables=["plans"])
    for _ in range(2):
        same(pair, """insert into docs values ('{"a": "x"}') on conflict ((d ->> 'a')) do nothing""")
    assert_refused(pair, "create table padded (c bpchar unique)")


def test_keys_in_an_imported_spelling(servers, pair, tmp_path):
    schema = """create table t (at timestamp primary key); create table child (at timestamp references t);
        insert into t values ('2030-01-31T12:00:00')"""
    with contextlib.closing(sqlite3.connect(tmp_path / "old.db")) as file:
        file.executescript(schema)
    servers[0].run("db", "import", "imported", tmp_path / "old.db")
    pair.postgres.execute(schema)

    with connect(address(servers[0], "imported")) as stead:
        both = Pair(stead, pair.postgres)
        upsert = "insert into t values ('2030-01-31 12:00') on conflict do nothing"
        assert_refused(both, upsert, tables=["t"])
        with pytest.raises(Refused, match="cannot detect duplicates"):
            call(servers[0], "imported/sql", {"sql": upsert.replace("12:00", "12:00:00")}, servers[0].ready)

        stead.execute("update t set at = at::timestamp; reindex t")
        same(both, upsert, tables=["t"])
        same(both, "insert into t values ('2030-01-31 13:00')", tables=["t"])
        same(both, "insert into child values ($1)", ["2030-01-31 12:00"], tables=["child"])


def test_extremes_of_equal_values(pair):
    spellings = ["1 mon", "30 days", "720:00", "1 day", "24:00", "2 mons", "60 days", None]
    rng = random.Random(1)
    pair.execute("create table t (id integer primary key, i interval, x text)")
    for row in range(40):
        values = [row, rng.choice(spellings), rng.choice(["1", "1.0", "2.50", "2.5", None])]
        same(pair, "insert into t values ($1, $2, $3)", values)

    for value in ("i", "x::numeric"):
        for last in (0, 3, 9, 40):
            same(pair, f"select min({value}), max({value}) from t where id < {last}")
        for frame in ("order by id", "order by id rows between 3 preceding and 1 following"):
            same(pair, f"select min({value}) over ({frame}), max({value}) over ({frame}) from t order by id")
    same(pair, "select greatest(i, '30 days', null), least('1 mon', i), greatest(x::numeric, 2.500) from t order by id")
    same(pair, "select greatest(1.0, 1.00), greatest(1.00, 1.0), least(1.0, 1), least(1, 1.0)")


@pytest.mark.parametrize("kind", ["json", "jsonb"])
def test_the_last_of_repeated_keys_wins(servers, pair, kind):
    elsewhere(
        servers,
        pair,
        f"create table t (id integer primary key, d {kind})",
        r"""insert into t values (1, '{"a": "x", "n": 1, "\u0061": "y", "n": 2}'), (2, '{"a": "x"}')""",
    )
    for _ in range(2):
        same(pair, "select d -> 'a', d ->> 'a', (d ->> 'n')::int from t order by id")
        same(pair, "select id from t where d ->> 'a' = 'x'")
        same(pair, "select id from t where d ->> 'a' in ('y', 'z')")
        pair.execute("create index if not exists t_a on t ((d ->> 'a'))")

    for test, parameters in (("= 'y'", None), ("= $1", ["y"])):
        plan = pair.stead.execute(f"explain query plan select id from t where d ->> 'a' {test}", parameters)
        assert "t_a" in plan.fetchone()[-1]


def test_a_json_index_from_another_interface_is_used_while_no_key_can_repeat(servers, pair):
    elsewhere(servers, pair, "create table t (d jsonb)", "create index t_a on t ((d ->> 'a'))")
    pair.execute("""insert into t values ('{"a": "x"}'), ('{"a": "y"}')""")

    query = "select d ->> 'a' from t where t.d ->> 'a' = 'x'"
    same(pair, query)
    assert "t_a" in pair.stead.execute(f"explain query plan {query}").fetchone()[-1]

    elsewhere(servers, pair, "create table u (d jsonb)", """insert into u values ('{"a": "y", "a": "x"}')""")
    same(pair, "select d ->> 'a' from (select d from t union all select d from u) as t where d ->> 'a' = 'x'")

    elsewhere(servers, pair, """insert into t values ('{"a": "y", "a": "x"}')""")
    same(pair, query)


def test_a_member_beside_a_number_compares_as_one(pair):
    pair.execute("create table t (j jsonb)", """insert into t values ('{"p": "9"}'), ('{"p": 500}'), ('{}')""")
    assert pair.stead.execute("select j ->> 'p' from t where j ->> 'p' > 100").fetchall() == [("500",)]

    pair.execute("""insert into t values ('{"p": "many"}')""")
    for statement in ("delete from t where j ->> 'p' > 100", "select sum(j ->> 'p') from t"):
        with pytest.raises(psycopg.errors.InvalidTextRepresentation):
            pair.stead.execute(statement)


def test_json_keys_and_casts(pair):
    pair.execute(
        "create table t (j json, b jsonb, x text)",
        """insert into t values ('{"$.a":  1, "a": [2]}', '{"$[0]": 3,"a": [4]}', '[1,  2]')""",
    )
    for value in ("j -> '$.a'", "b ->> '$[0]'", "j -> '$'", "json(x) ->> '$[0]'"):
        assert_refused(pair, f"select {value} from t")
    same(pair, "select j -> $1, b ->> $2 from t", ["$.a", "$[0]"])
    same(pair, "select json(j), json(b), json(x), json(' [ 1 ]')::text, json(j ->> 'a') from t")
    assert_both_fail(pair, "select json('{a: 1}')")

    embedded = "select json_array(json(x), b -> 'a', json_extract(j, '$.a[0]')) from t"
    assert pair.stead.execute(embedded).fetchone() == ([[1, 2], [4], 2],)


def test_the_last_digit_of_float_functions(pair):
    rng = random.Random(2)
    numbers = [27, 1e300, 1 + 1e-12, *(rng.uniform(0, 10) ** rng.randint(-5, 5) for _ in range(300))]
    rows = ", ".join(f"({row}, '{number!r}')" for row, number in enumerate(numbers))
    pair.execute("create table t (id integer primary key, f float8)", f"insert into t values {rows}")

    same(pair, "select cbrt(f), cbrt(-f), asinh(f), acosh(f + 1), degrees(f), radians(f) from t order by id")
    same(pair, "select atanh(f), atanh(-f) from t where f <= 1 order by id")
    for value in ("acosh(0.5)", "atanh(2)", "degrees(1e308::float8)"):
        assert_both_fail(pair, f"select {value}")


def test_float_overflow_in_definitions(pair):
    pair.execute(
        "create table generated (f float8, g float8 generated always as (f * f) stored)",
        "create table checked (f float8 check (f + f > 0))",
    )
    for table in ("generated", "checked"):
        same(pair, f"insert into {table} (f) values (2)", tables=[table])
        assert_both_fail(pair, f"insert into {table} (f) values (1e308)", tables=[table])

    pair.stead.execute("create table log (f float8)")
    pair.stead.execute("create trigger square after insert on checked begin insert into log values (new.f * new.f); end")
    with pytest.raises(psycopg.errors.NumericValueOutOfRange):
        pair.stead.execute("insert into checked values (1e200)")


def test_bit_strings_in_writes(pair):
    pair.execute("create table t (s text, n integer, b bytea)", "insert into t values ('a', 1, null)")
    for statement in (
        "insert into t (s) values (x'ff')",
        "insert into t (s) values (x'ff' || x'00')",
        "insert into t (s) select v from (values (x'ff')) bits (v)",
        "update t set s = case when n = 1 then x'ff' end",
        "update t set n = length((x'ff'))",
        "update t set n = (select x'ff')::int",
        "update t set n = 2 where (x'ff') = '11111111'",
        "update t set n = 2 returning n, x'ff'",
        "create table u as select x'ff' as v",
        "create table u (s text default x'ff')",
    ):
        assert_refused(pair, statement, tables=["t"])

    pair.stead.execute("update t set b = x'ff'")
    assert pair.stead.execute("select b from t where b = x'ff'").fetchall() == [(b"\xff",)]


def test_constants_fail_without_a_row(pair):
    pair.execute("create table t (id integer primary key, n integer)", "insert into t values (1, 1)")
    for statement in (
        "update t set n = 2 where id = 1 or n = 1 / 0",
        "update t set n = case when id = 1 then 3 else 1 / 0 end",
        "update t set n = coalesce(n + 1, 1 % 0)",
        "insert into t values (2, 2) on conflict (id) do update set n = 1.0 / 0",
        "delete from t where id = 1 or n > ('a' || 'b')::int",
        "select 9223372036854775807 + 1 from t where id = 2",
    ):
        assert_both_fail(pair, statement, tables=["t"])

    for query in (
        "select case when false then 1 / 0 else n end, coalesce(1, 1 / 0) from t",
        "select case when true then n else 1 / 0 end, case 1 when 2 then 1 / 0 end from t",
        "select id from t where 1 = 0 and n = 1 / 0",
        "select id from t where 1 = 0 and 1 = 1 / 0",
        "select id from t where exists (select 1 / 0)",
    ):
        same(pair, query)


def test_zones_have_their_own_history_or_refuse(pair):
    first_years = dict(row.split() for row in listed(MERGED_ZONES))
    assert first_years["Europe/Oslo"] == "1966"
    for zone, year in first_years.items():
        pair.execute(f"set time zone '{zone}'")
        assert_refused(pair, f"select timestamptz '{int(year) - 1}-07-01'")
        moments = (f"timestamptz '{later}-{month}-02'" for later in range(int(year), 2000, 3) for month in ("01", "07"))
        same(pair, f"select {', '.join(moments)}")


def test_old_instants_stay_readable(pair):
    pair.execute(
        "create table t (z timestamptz)",
        "insert into t values ('1960-07-01 12:00Z')",
        "set time zone 'Europe/Oslo'",
    )
    assert pair.stead.execute("select z from t").fetchall() == pair.postgres.execute("select z from t").fetchall()
    for value in ("z::text", "z::date", "extract(hour from z)", "date_trunc('day', z)", "z + interval '1 day'"):
        assert_refused(pair, f"select {value} from t")
    assert_refused(pair, "insert into t values ('1960-07-01 12:00')")
    assert_refused(pair, "insert into t values ($1)", ["1960-07-01 12:00"])

    pair.execute("set time zone 'Europe/Berlin'")
    same(pair, "select z, z::text from t")


def test_discard_all_drops_temporary_tables(pair):
    pair.execute(
        "create table t (n integer)",
        "create temp table t (n integer)",
        "insert into t values (1)",
        "create temp view v as select n from t",
        "discard all",
    )
    same(pair, "select n from t")
    assert_both_fail(pair, "select n from v")
    pair.execute("discard all", "create temp table t (n integer)")


def test_json_results_and_parameters_keep_their_digits(servers, pair, tmp_path):
    node, name = servers[0], pair.stead.info.dbname
    pair.execute(
        "create table t (n numeric(18, 2), x text, f float8)",
        "insert into t values (1234567890123.45, null, null), (10, null, null)",
        "create view v as select n * n as square from t",
    )
    query = "select n * n, n / 3, n + 1, -n / 7 from t order by n"
    expected = [list(row) for row in pair.postgres.execute(query)]
    output = node.run("db", "sql", name, query, "--json").stdout
    assert json.loads(output, parse_float=Decimal)["results"][0]["rows"] == expected
    assert str(expected[1][0]) in node.run("db", "sql", name, query).stdout
    command = [node.binary, "--data", node.data, "transaction", name, "--json"]
    operations = json.dumps([{"op": "sql", "sql": query}])
    output = subprocess.check_output(command, input=operations, text=True, timeout=PATIENCE)
    assert f",[{expected[1][0]}," in output
    for layout in ("csv", "jsonl"):
        node.run("db", "export", name, tmp_path / f"v.{layout}", "--table", "v")
        assert str(expected[1][0]) in (tmp_path / f"v.{layout}").read_text()

    def execute(statement, parameters):
        body = f'{{"sql": {json.dumps(statement)}, "parameters": {parameters}}}'
        return call(node, f"{name}/sql", body.encode(), node.ready)["results"][0]["rows"]

    # The nearest float is 0.125, which would round up.
    wide = "0.12499999999999999999"
    inserted = execute("insert into t values ($1, $1, $1) returning n, x, f", f"[{wide}]")
    assert inserted == [[0.12, wide, 0.125]]
    assert execute("select count(*) from t where n = $1", "[10.00000000000000000001]") == [[0]]
    assert execute("select $1, $2", f'[1.50, {{"a": {wide}}}]') == [[1.5, f'{{"a":{wide}}}']]
    with pytest.raises(Refused, match="cannot be stored exactly"):
        execute("insert into t (n) values ($1)", "[1234567890123456.78]")

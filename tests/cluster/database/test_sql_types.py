"""Compares every entry of the list of types with PostgreSQL."""

# ruff: noqa: F811

from decimal import Decimal
from ipaddress import ip_address

import psycopg
import pytest
from sql_control import (  # noqa: F401
    Result,
    assert_both_fail,
    assert_refused,
    assert_same,
    difference,
    listed,
    pair,
    run,
    servers,
)

# For the first name of each row: its sizes, and inputs.
PROBES = {
    "bool": ([""], ["t", " Yes ", "off"]),
    "int2": ([""], ["0", "-32768", "+7"]),
    "int4": ([""], ["0", "-2147483648", " 12 "]),
    "int8": ([""], ["1", "9007199254740993", "-9223372036854775808"]),
    "numeric": (["", "(9, 2)", "(5)"], ["1.005", "-2.5", "1e3", "1e-20"]),
    "dec": (["(9, 2)"], ["1.005"]),
    "real": ([""], ["0.1", "1.2345678912", "2.5", "1e38", "1e-45", "-inf"]),
    "float8": ([""], ["0.1", "2.5", "1e15", "5e-324", "Infinity"]),
    "text": ([""], ["", "a ", "é", "12", "2030-01-31", '{"b":1, "a":2}']),
    "varchar": (["", "(3)"], ["a", "a ", "abc  "]),
    "nchar varying": (["(3)"], ["a "]),
    "char": (["", "(3)"], ["", "a", "a    ", "é", "7"]),
    "name": ([""], ["007", "é" * 31]),
    "bytea": ([""], ["", "abc", "\\x00ff"]),
    "json": ([""], ['{"b":1,  "a":2,"a":3}', "1.5", '"a"', "null"]),
    "jsonb": ([""], ['{"b":1,  "a":2,"a":3}', '{"aa":1,"c":0}', "{}", "[]", "[1.0,1e2]", "[9]", "-1.5", "1e2", "9", '"\\u00e9"', "true", "null"]),
    "uuid": ([""], ["0F8FAD5B-D9CB-469F-A165-70867728950E", "{7c9e6679742540de944be07fc1f90ae7}"]),
    "date": ([""], ["0001-01-01", "2028-02-29T12:00", "9999-12-31"]),
    "time": (["", "(0)"], ["00:00", "12:00:00.5", "23:59:59.25+02"]),
    "timestamp": (["", "(1)"], ["1999-01-01 00:00:00.25", "2030-01-31T12:00:00.25+02"]),
    "timestamptz": (["", "(0)"], ["2030-01-31", "2030-01-31 02:00:00.5+0530"]),
    "interval": ([""], ["1 day", "24:00", "1.5 months", "-1 day -02:00"]),
}  # fmt: skip


def entries(wanted):
    """The names in each row of a class."""
    rows = listed("database/engine/src/sql/allowed/types.txt")
    rows = [row.split(" = ")[0].split(" ", 1) for row in rows]
    assert {kind for kind, _ in rows} == {"allow", "key", "sqlite", "foreign"}
    return [names.split(", ") for kind, names in rows if kind == wanted]


def names_of(wanted):
    return [name for row in entries(wanted) for name in row]


def same(pair, sql, parameters=None):
    assert_same(pair, sql, parameters, exact=True)


def fill(pair, declared, inputs):
    pair.execute(
        "drop table if exists t",
        f"create table t (id serial primary key, c {declared} default '{inputs[0]}')",
        "insert into t default values",
        "insert into t (c) values (null)",
    )
    for text in inputs:
        same(pair, f"insert into t (c) values ('{text}') returning c")
        same(pair, "insert into t (c) values ($1) returning c", [text])


def copy_out(connection, form):
    query = f"copy (select c from t order by id) to stdout (format {form})"
    with connection.cursor().copy(query) as copy:
        return b"".join(copy)


@pytest.mark.parametrize("names", entries("allow"), ids=lambda names: names[0])
def test_input_output_and_order(pair, names):
    sizes, inputs = PROBES[names[0]]
    for declared in names[1:] + [names[0] + size for size in sizes]:
        fill(pair, declared, inputs)
        same(pair, "select c, c::text as text from t order by id")
        for text in inputs:
            same(pair, f"select cast('{text}' as {declared}) as c")
            if declared != "json":
                tests = f"c = '{text}', c < '{text}', c = $1, c >= $1"
                same(pair, f"select {tests} from t order by id", [text])
        if declared != "json":
            same(pair, "select id from t order by c desc, id")
            same(pair, "select min(id) from t group by c order by 1")
            same(pair, "select count(distinct c) from t")
    for form in ("text", "csv", "binary"):
        data = copy_out(pair.postgres, form)
        for connection in (pair.postgres, pair.stead):
            with connection.cursor().copy(
                f"copy t (c) from stdin (format {form})"
            ) as copy:
                copy.write(data)
    assert copy_out(pair.stead, "text") == copy_out(pair.postgres, "text")


@pytest.mark.parametrize("name", PROBES)
def test_binary_results_and_typed_parameters(pair, name):
    fill(pair, name, PROBES[name][1])
    query = "select c from t order by id"
    # A real is sent as the double with the same digits.
    expected = pair.postgres.execute(query, binary=name != "real").fetchall()
    assert pair.stead.execute(query, binary=True).fetchall() == expected
    for form in (0, 1):
        sent = pair.postgres.execute(query, binary=form).pgresult
        for row in range(sent.ntuples):
            for connection in (pair.postgres, pair.stead):
                result = connection.pgconn.exec_params(
                    b"insert into t (c) values ($1)",
                    [sent.get_value(row, 0)],
                    [sent.ftype(0)],
                    [form],
                )
                assert not result.error_message
    same(pair, query)


@pytest.mark.parametrize("source", PROBES)
def test_casts_and_assignments_between_each_pair(pair, source):
    targets = [name + sizes[-1] for name, (sizes, _) in PROBES.items()]
    columns = ", ".join(f"c{index} {name}" for index, name in enumerate(targets))
    sizes, inputs = PROBES[source]
    pair.execute(
        f"create table u ({columns})",
        f"create table t (c {source}{sizes[0]})",
        "insert into t values (null)",
    )
    for text in [None, *inputs]:
        same(pair, "update t set c = $1", [text])
        for index, target in enumerate(targets):
            for sql in (
                f"select cast(c as {target}) from t",
                f"insert into u (c{index}) select c from t returning c{index}",
            ):
                expected = run(pair.postgres, sql)
                actual = run(pair.stead, sql)
                context = (text, target, sql, expected, actual)
                if (source, target) in (("bool", "name"), ("jsonb", "bool")) and (
                    isinstance(actual, psycopg.errors.FeatureNotSupported)
                    or not isinstance(expected, Result)
                ):
                    continue
                if isinstance(expected, Result):
                    assert isinstance(actual, Result), context
                    assert not difference(expected, actual, exact=target != "real"), (
                        context
                    )
                elif expected.sqlstate.startswith("22"):
                    assert isinstance(actual, psycopg.Error), context


def test_serial_keys(pair):
    for name in names_of("key"):
        pair.execute(f"create table t_{name} (id {name} primary key, c text)")
        same(pair, f"insert into t_{name} (c) values ('a'), (null) returning *")


def test_names_of_sqlite_keep_working(pair):
    for index, name in enumerate([*names_of("sqlite"), "big int", "[nchar](3)", ""]):
        sql = f"create table t{index} (c {name}, r real)"
        assert isinstance(run(pair.postgres, sql), psycopg.Error), name
        pair.stead.execute(sql)
        insert = f"insert into t{index} (r) values (1.2345678912) returning r"
        assert pair.stead.execute(insert).fetchall() == [(1.2345678912,)]


def test_other_types_are_refused(pair):
    pair.execute("create table t (id integer)")
    pair.postgres.execute("create type mood as enum ('ok')")
    others = ["mood", "oid", "text[]", "int[3]", "int array", '"char"', "interval year", "interval(2)", "numeric(3, -1)"]  # fmt: skip
    for name in names_of("foreign") + others:
        assert_refused(pair, f"create table u (c {name})")
        assert_refused(pair, f"alter table t add c {name}", tables=["t"])
        assert_refused(pair, f"select cast(null as {name})")
        assert_refused(pair, f"select null::{name}")
    assert_refused(pair, "select $1", [ip_address("10.0.0.1")])


def test_values_that_stead_cannot_hold_are_refused(pair):
    unsupported = {
        "bool": ["tr"],
        "name": ["é" * 32],
        "float8": ["NaN", "0x10"],
        "numeric": ["NaN", "Infinity", "1e2000", "1.2345678901234567890123"],
        "bytea": ["\\001", "\\x00 ff"],
        "json": ["1.50", " 1", "1e999"],
        "jsonb": ["1.50", "[" * 70 + "]" * 70],
        "date": [
            "Jan 5 2030",
            "infinity",
            "0001-01-01 BC",
            "2030-01-31 23:59:59.9999999",
        ],
        "time(0)": ["24:00", "1:00 PM", "23:59:59.9"],
        "timestamptz": ["epoch", "10000-01-01", "2030-01-31 12:00+1:2"],
    }
    for name, inputs in unsupported.items():
        pair.execute("drop table if exists t", f"create table t (c {name})")
        for text in inputs:
            assert_refused(pair, f"insert into t values ('{text}')")
            assert_refused(pair, "insert into t values ($1)", [text], tables=["t"])
    assert_refused(pair, "select $1", [Decimal("NaN")])
    for value in ("'1e39'::real", "'1e-999'::float8", "40000::int2", "'x'::bool", "'\"\\u0000\"'::jsonb"):  # fmt: skip
        assert_both_fail(pair, f"select {value}")
    assert run(pair.stead, "select '2030-02-30'::date").sqlstate == "22P02"


EXPRESSIONS = """
    r + r; r * '0.1'; r / 3; r * 1.1; -r; abs(r) + r; sqrt(abs(r)); r || ''; r::numeric; 1.23456789::float(24)
    r = 0.1; r > 0.1; r = 2.5; r = 0.1::real; r in (0.1, 7); r in (0.1); r between 0 and 0.1; 1234567::real::text
    coalesce(r, 1.23456789); coalesce(r, 1::float8); nullif(r, 0) * r; (select max(r) from t)::float8
    sum(r) over (order by id rows 1 preceding); (select avg(r) from t); (select sum(r) from t)
    c || '|'; length(c); octet_length(c); upper(c); concat(c, '|'); c like 'a'; c like 'a__'; c ~ 'a$'
    c = s; c = s::varchar(9); c in ('a ', 'x'); c::char; c::char(5); c::bpchar; nullif(c, 'abc'); (select min(c) from t)
    coalesce(c, 'x '); coalesce(c, 'x ') || '|'; coalesce(c, s); coalesce(s, c); case when id = 1 then c else s end
    coalesce(m, 0); coalesce(m, '1.000'); case when id = 1 then 1.5 else m end; greatest(m, 2); coalesce(m, 0) > 1
    j ->> 'a' = '{"a":"9"}'::jsonb ->> 'a'; j; j::json; j -> 'a' > '9'; j = '{"a": 10}'
"""


def test_real_char_scale_and_jsonb_in_queries(pair):
    pair.execute(
        "create table t (id integer, r real check (r > -9), c char(3), s text, m numeric(6, 2), j jsonb)",
        """insert into t values (1, 0.1, 'a', 'a ', 1.5, '{"a":1,"a":10.0}'), (2, 2.5, 'abc', null, 10, '{"a":9}'),
            (3, -1.2345678, '', '', 0, '{"a":"1.0"}'), (4, null, null, 'b ', null, null)""",
        "create view v as select * from t",
        "create table u as select * from t",
    )
    for expression in EXPRESSIONS.strip().replace("\n", ";").split(";"):
        for source in "tvu":
            same(pair, f"select {expression} as x from {source} order by id")
    for query in (
        "values (1), (1.50), (2.5::numeric * 2)",
        "select m from t union select 3 union select 2.500 order by 1",
        "select count(*) from (select m from t union select 1.5) q",
        "select distinct m / 4 as x from t order by 1",
        "select count(distinct coalesce(m, 0)) from t",
        "with recursive q(x) as (select 1.0 union all select x * 1.1 from q where x < 1.3) select * from q",
        "select date '2030-01-31' between '2030-01-31 10:00' and timestamp '2031-01-01'",
        "select distinct j from t order by j",
        "select c from t union select 'b ' order by 1",
        "select count(*) from (select c from t union select 'a ') q",
    ):
        same(pair, query)


def test_numeric_parameters_keep_their_scale(pair):
    query = "select $1::numeric as a, 2.5 * $1 as b, $1::text as c"
    for text in ("1.50", "1.5", "0E-8", "1E+3", "-100.00000"):
        same(pair, query, [Decimal(text)])
        cursor = psycopg.Cursor(pair.stead).execute("select %b::text", [Decimal(text)])
        assert cursor.fetchall() == [(f"{Decimal(text):f}",)]


def test_a_bigint_is_rounded_next_to_a_float(pair):
    pair.execute("create table t (b bigint, f float8)")
    pair.execute(f"insert into t values ({2**53 + 1}, {2**53})")
    same(pair, f"select b = f, b > {2**53}::float8, b > $1 from t", [1.5])
    assert_refused(pair, "select b = $1 from t", [2.0**53])


def test_columns_from_other_interfaces_keep_their_meaning(servers, pair):
    for sql in (
        "create table t (a inet, tags text[], mask bit(4), r real, c char(3), j jsonb)",
        """insert into t values ('10.0.0.9', '{red,blue}', null, 1.2345678912, 'a', '{"b":1,"a":2}')""",
    ):
        servers[0].run("db", "sql", pair.stead.info.dbname, sql)
        pair.postgres.execute(sql)
    same(pair, "select j, tags::text from t where a = '10.0.0.9' and mask is null")
    stored = pair.stead.execute("select a, tags, r, c from t").fetchall()
    assert stored == [("10.0.0.9", "{red,blue}", 1.2345678912, "a")]
    same(
        pair, "insert into t (a, tags, r) values ('10.0.0.100', '{\"a b\"}', 0.1::real)"
    )
    same(pair, "select count(distinct a) from t where r = 0.1::real")
    pair.execute("create view highest as select max(a) from t")
    for sql in (
        "select * from highest",
        "select a from t order by a",
        "select max(a) from t",
        "delete from t where a between '10.0.0.1' and '10.0.0.20'",
        "delete from t where a = '10.0.0.9/32'",
        "update t set tags = tags || '{green}'",
        "update t set tags = '{a, b}'",
        "update t set mask = '0101'",
    ):
        assert_refused(pair, sql)
    same(pair, "select tags::text from t order by 1")


def test_jsonb_keys_match_their_stored_spelling(servers, pair):
    document = """'{"b":1,"a":2}'"""
    for sql in (
        "create table t (d jsonb unique)",
        "create table child (d jsonb references t (d))",
        f"insert into t values ({document})",
    ):
        servers[0].run("db", "sql", pair.stead.info.dbname, sql)
        pair.postgres.execute(sql)
    assert_both_fail(pair, f"insert into t values ({document})")
    same(pair, f"insert into t values ({document}::jsonb) on conflict do nothing")
    same(pair, f"insert into child values ({document}) returning d")
    same(pair, "insert into t values ('[1,2]') returning d")
    pair.execute(
        "create table u (d jsonb primary key)", "insert into u values ('[1,2]')"
    )
    insert = "insert into u values ('[1,2]'), ('[3,4]') on conflict do nothing"
    servers[0].run("db", "sql", pair.stead.info.dbname, insert)
    pair.execute(insert)
    same(pair, "select d from u order by d")

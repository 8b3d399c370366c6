"""Compares integer ranges, serial ids, grouping and quoted names with PostgreSQL."""

# ruff: noqa: F811

import itertools
import random

import psycopg
import pytest
from sql_control import (  # noqa: F401
    Result,
    assert_both_fail,
    assert_refused,
    assert_same,
    connect,
    difference,
    pair,
    run,
    servers,
)

BITS = {"smallint": 16, "int2": 16, "integer": 32, "int": 32, "int4": 32, "bigint": 64}
KEYS = {"smallserial": 16, "serial": 32, "integer": 32, "bigserial": 64}


def agree(pair, sql, parameters=None):
    """Both servers give the same rows or the same error. Returns whether they gave rows."""
    expected = run(pair.postgres, sql, parameters)
    actual = run(pair.stead, sql, parameters)
    context = (sql, parameters, expected, actual)
    if isinstance(expected, Result):
        assert isinstance(actual, Result), context
        assert difference(expected, actual, ordered=False) is None, context
        return True
    assert getattr(actual, "sqlstate", None) == expected.sqlstate, context
    return False


def command_line(servers, pair, sql):
    """Runs a statement in SQLite's dialect."""
    return servers[0].run("db", "sql", pair.stead.info.dbname, sql)


def copy_state(connection, text):
    try:
        with connection.cursor().copy("copy t (id, n) from stdin") as copy:
            copy.write(text)
    except psycopg.Error as error:
        return error.sqlstate
    return None


@pytest.mark.parametrize("name", BITS)
def test_assignments_check_the_range(pair, name):
    limit = 2 ** (BITS[name] - 1)
    pair.execute(f'create table t (id int primary key, "n" {name})')
    ids = itertools.count(1)
    for number in (limit - 1, limit, -limit, -limit - 1):
        pair.execute("delete from t", "insert into t values (0, 0)")
        fits = -limit <= number < limit
        for sql in (
            f"insert into t values ({next(ids)}, {number})",
            f"insert into t values ({next(ids)}, '{number}')",
            f"insert into t select {next(ids)}, {number}",
            f"update t set n = {number}",
            f"update t set n = {number}.4",
            f"insert into t values (0, 0) on conflict (id) do update set n = {number}",
            f"insert into t values (0, {number}) on conflict do nothing",
            f"select cast({number} as {name}), ({number})::{name}",
            f"select '{number}'::{name}",
        ):
            assert agree(pair, sql) == fits, sql
        # The client sends a larger number as a numeric.
        for value in (number, str(number)) if abs(number) < 2**63 else [str(number)]:
            assert agree(pair, "update t set n = $1", [value]) == fits
        line = f"{next(ids)}\t{number}\n"
        assert copy_state(pair.stead, line) == copy_state(pair.postgres, line)
        agree(pair, "select * from t")


def test_defaults_copies_and_new_columns_have_ranges(pair):
    pair.execute(
        "create table t (a smallint default 40000, b int constraint c check (b > 0), check (b < 9))",
        "insert into t values (1, 2)",
        "alter table t add column d smallint",
        "alter table t rename column a to \"the a\"",
        'create table u as select "the a" as a, b, 1 as one, b::bigint as big from t',
        "create table g (a int, b smallint generated always as (a * 2) stored)",
    )
    for sql in (
        "insert into t (b) values (1)",
        "update t set b = 0",
        "update t set b = 9",
        "update t set d = 40000",
        "update u set a = 40000",
        "update u set b = 3000000000",
        "update u set one = 3000000000",
        "insert into g (a) values (20000)",
    ):
        assert_both_fail(pair, sql, tables=["t", "u", "g"])
    assert_same(pair, "update u set big = 3000000000", tables=["u"])
    assert_same(pair, "alter table t drop column d", tables=["t"])


@pytest.mark.parametrize("name", KEYS)
def test_keys_have_ranges_and_reject_null(pair, name):
    highest = 2 ** (KEYS[name] - 1) - 1
    pair.execute(f"create table t (id {name} primary key, n int)")
    assert_same(pair, f"insert into t values ({highest}, 1)")
    for sql, parameters in (
        (f"insert into t values ({highest + 1}, 1)", None),
        ("insert into t values (null, 1)", None),
        ("insert into t values ($1, 1)", [None]),
        ("insert into t select nullif(n, 1), 2 from t", None),
        ("update t set id = null", None),
    ):
        assert_both_fail(pair, sql, parameters, tables=["t"])
    assert copy_state(pair.stead, "\\N\t1\n") == "23502"
    # The key is still the rowid.
    assert pair.stead.execute("select rowid from t").fetchall() == [(highest,)]


def test_arithmetic_has_the_width_of_its_operands(pair):
    pair.execute("create table t (s smallint, i integer, b bigint)")
    operands = ["s", "i", "b", "-1", "2", "32767", "2147483647", "2::smallint"]
    forms = [f"({{}} {operator} {{}})" for operator in "+-*/%|"]
    forms += ["coalesce({}, {})", "greatest({}, {})", "nullif({}, 0)", "abs({})"]
    forms += ["(case when s > 0 then {} else {} end)", "(- ({}))", "(~ ({}))"]
    forms += ["(select {})"]
    generator = random.Random(112)

    def expression(depth):
        if depth == 0:
            return generator.choice(operands)
        parts = (expression(generator.randrange(depth)) for _ in range(2))
        return generator.choice(forms).format(*parts)

    outcomes = set()
    for row in ("32767, 2147483647, 5", "-32768, -2147483648, -1", "200, 50000, 7"):
        pair.execute("delete from t", f"insert into t values ({row})")
        for _ in range(150):
            outcomes.add(agree(pair, f"select {expression(3)} as n from t"))
        for sql in (
            "select -s, abs(s) from t",
            "select -i, abs(i) from t",
            "select max(i) * 2, sum(i) * 2 from t",
            "select n + n from (select i as n from t union all select s from t) u",
            "select n * 2147483647 from generate_series(1, 2) n",
            "select length('ab') * 2147483647",
        ):
            agree(pair, sql)
        for value in (1, 40000, 2**40, "1"):
            agree(pair, "select i + $1 from t", [value])
            agree(pair, "select s * $1 from t", [value])
    assert outcomes == {True, False}
    assert_refused(pair, "select s << 15 from t")

    pair.execute("create view v as select i * i as square from t")
    assert_both_fail(pair, "select * from v")


def test_other_interfaces_keep_64_bits_and_obey_a_range(servers, pair):
    command_line(
        servers,
        pair,
        "create table old (id integer primary key, n integer, name text);"
        "insert into old values (5000000000, 5000000000, 'a');"
        "create view loose as select name, cast(n as integer) as n, count(*) from old",
    )
    pair.postgres.execute(
        "create table old (id bigint primary key, n bigint, name text);"
        "insert into old values (5000000000, 5000000000, 'a')"
    )
    for sql in (
        "update old set n = n + 1 where id = 5000000000 returning n",
        "select -n, abs(n), coalesce(n, 0) * 2, (select max(n) from old) + 1 from old",
        "select g + 1 from old, generate_series(n, n + 1) g",
        "with recursive r(x) as (select 1::int + 0 * n from old union all select x + 1 from r, old where x < 3) select * from r",
        "create table copied as select n from old",
    ):
        assert agree(pair, sql)
    assert agree(pair, "select id from old where n > $1", ["4000000000"])
    assert pair.stead.execute("select n + 1 from loose").fetchall() == [(5000000002,)]

    pair.stead.execute("create table t (id serial primary key, n smallint)")
    trigger = "create trigger c after insert on old begin insert into t (n) values (new.n); end"
    command_line(servers, pair, trigger)
    for sql in ("insert into t (n) values (40000)", "insert into old (n) values (40000)"):
        with pytest.raises(AssertionError, match="column n: smallint out of range"):
            command_line(servers, pair, sql)


def test_a_rollback_does_not_repeat_ids(pair):
    pair.execute("create table t (id serial primary key, n int unique)")
    insert = "insert into t default values returning id"
    for steps in (
        ["begin", insert, insert, "rollback"],
        ["begin", insert, "savepoint s", insert, "rollback to s", insert, "commit"],
        ["begin", "savepoint s", insert, "rollback to s", "commit"],
        ["begin", insert, "select 1 / 0", "rollback"],
        ["begin", "create table u (id serial primary key)", "insert into u default values", "rollback"],
        ["begin", insert, "truncate t restart identity", "commit"],
    ):  # fmt: skip
        for sql in [*steps, insert]:
            agree(pair, sql)

    for first in ([], ["begin"], ["begin", "select count(*) from t"]):
        for url in (pair.stead_url, pair.postgres_url):
            abandoned = connect(url)
            abandoned.execute("begin")
            abandoned.execute(insert)
            abandoned.close()
        for sql in [*first, insert, "commit"]:
            assert agree(pair, sql)


def test_a_plain_integer_key_is_generated_if_it_is_omitted(pair):
    pair.stead.execute("create table t (id integer primary key, n int)")
    sql = "insert into t (n) values (1); insert into t values (default, 2) returning id"
    assert run(pair.stead, sql).rows == [[("int8", "2")]]


def test_explicit_and_restarted_ids_after_a_rollback(pair):
    pair.execute("create table t (id serial primary key)")
    insert = "insert into t default values returning id"
    restart = "truncate t restart identity"
    for steps in (
        ["begin", "insert into t values (2147483647)", "rollback"],
        ["begin", insert, insert, restart, "savepoint s", "rollback to s", insert, "commit"],
        ["begin", insert, insert, restart, "rollback"],
        ["begin", "savepoint s", insert, restart, "rollback to s", insert, "commit"],
        ["begin", insert, "savepoint s", insert, restart, "savepoint t", 'rollback to savepoint "s"', "commit"],
        ["begin", "savepoint s", insert, restart, "savepoint s", "release s", "rollback to s", "commit"],
        ["begin", "savepoint s", insert, restart, "savepoint S", "rollback to s", "rollback to s", "commit"],
    ):  # fmt: skip
        for sql in [*steps, insert]:
            assert agree(pair, sql)

    # An id that follows an explicit one is generated too.
    pair.stead.execute("begin; insert into t values (100)")
    shown = pair.stead.execute(insert).fetchone()
    pair.stead.execute("rollback")
    assert pair.stead.execute(insert).fetchone() > shown


GROUPED = """
select a, b from t group by a
select a, max(b) from t
select * from t group by a
select a from t group by a having b > 0
select a from t group by a order by b
select count(*) from t order by a
select 1 from t having a > 0
select a + b from t group by a, a * b
select a + b * 2 from t group by (a + b) * 2
select a from t group by a + 1
select a is null from t group by a is not null
select a, (select b) from t group by a
select a, (select max(x + t.b) from u) from t group by a
select a, (select max(t.b)) from t
select sum(b) over () from t group by a
select rank() over w from t group by a window w as (order by b)
select u.x from t join u on u.p = t.id group by t.id
select x from u group by p
select a from (select * from t) s group by id
select a from t union select b from t group by a
select id from t full join (select p as id from u) s using (id) group by t.id
create view v as select a, b from t group by a
insert into u select a, b, 1 from t group by a
select * from t group by id
select t.*, count(x) from t left join u on u.p = t.id group by t.id order by b
select x from u group by q, p
select a is null, b notnull from t group by a isnull, b is not null
select date(at), count(*) from (select timestamp '2030-01-31 12:00' as at) s group by at::date
select id, count(*) from t right join (select p as id from u) s using (id) group by s.id
select * from u group by 1, 2, 3
select a + 1, (t.a + 1) * 2 from t group by (a + 1)
select a + b as c, count(*) from t group by c having a + b > 0 order by a + b
select lower(s), upper(lower(t.s)) from t group by 1
select a::text, cast(a as text) || 'x' from t group by a::text
select case when a > 1 then 'x' end as c from t group by case when t.a > 1 then 'x' end
select b as a from t group by b order by a
select a from t where b > 0 group by a order by sum(b)
select a, count(*) filter (where b > 1), string_agg(s, ',' order by b) from t group by a
select a, sum(sum(b)) over (order by a), rank() over (order by max(b)) from t group by a
select a, sum(b) over () from t
select a, (select count(*) from u where p = a) from t group by a
select a, (select max(x + t.b) from u) from t
select (select max(x) from u where p = t.id) as m from t group by m
select id, count(*) from t full join (select p as id from u) s using (id) group by id
select a from t where exists (select p from u where x > b group by p having count(*) > a - 9)
"""


def test_ungrouped_columns(pair):
    pair.execute(
        "create table t (id int primary key, a int, b int, s text)",
        "insert into t values (1, 1, 1, 'A'), (2, 1, 2, 'a'), (3, 2, 3, 'b')",
        "create table u (p int, q int, x int, primary key (p, q))",
        "insert into u values (1, 1, 5), (1, 2, 6), (7, 1, 7), (8, 1, 7)",
    )
    accepted = [agree(pair, sql) for sql in GROUPED.strip().splitlines()]
    assert accepted == sorted(accepted)


def test_names_that_differ_only_in_case(pair):
    pair.execute(
        'create table t ("A" int, b int)',
        "insert into t values (1, 2), (2, 1)",
        "create table u (a int, b int)",
        "insert into u values (1, 2), (5, 1)",
        "create temp table w (z int)",
    )
    for sql in (
        'select "A", a from (select 1 as a, 2 as "A") s',
        'select "A", b as a from t order by a',
        'select b * 0 as a, count(*) from t group by a',
        'with "T" as (select 7 as b) select b from t',
    ):
        assert_same(pair, sql)
    for sql in (
        "select (select a from t limit 1) from u",
        'select (select "X".b from u x limit 1) from t "X"',
        "select * from t natural join u",
        'select sum(b) over w from t window w as (), "W" as (order by b)',
        'create temp table "T" (b int)',
        'with s(a, "A") as (select 1, 2) select "A" from s',
        'create view v as select 1 as a, 2 as "A"',
        'create table v as select 1 as a, 2 as "A"',
        'create index if not exists "U" on t (b)',
        'create table v (n int constraint k check (n > 0) constraint "K" check (n < 9))',
        'alter table w rename to "T"',
        'select * from t cross join (select 1 as a) s join u using (a)',
    ):
        assert_refused(pair, sql)

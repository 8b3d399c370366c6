"""Compares the syntax of the PostgreSQL port with real PostgreSQL."""

# ruff: noqa: F811

import asyncio
import re
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from uuid import UUID

import asyncpg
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

SCHEMA = """create table t (id int primary key, n int, s text, doc jsonb);
insert into t values (1, 5, 'a', '{"a": 1}'), (2, null, 'B b', null), (3, -2, null, '[7]'), (4, 5, 'NULL', '{}')"""

# The statements run in this order.
RIGHT = r"""
select all id, n + 1, n - 1, n * 2, n / 2, n % 2, n & 4, n | 2, n << 1, n >> 1, ~ n from t order by id asc
select n = 5, n < 0, n > 0, n <= 5, n >= 5, n <> 5, n != 5, n<-1, n*-1, n=+5 from t order by id desc
select s || 'x', doc -> 'a', doc ->> 0, s ~ 'b', s ~* 'A', s !~ 'b', s !~* 'A' from t order by id
select s like 'b%', s ilike 'b%', n isnull, n notnull, n is not null, n in (5, null) from t order by id
select case when n > 0 and true then 1 when n < 0 or false then 2 else cast(null as int) end c from t order by id
select distinct n from t group by n having count(*) > 0 order by n
select s from t order by s collate "C"
select current_date is null, current_time is null, current_timestamp is null
select n from t intersect select 5 union select null except select 7 order by 1
select a.id, b.id from t a left outer join t b on a.n = b.id + 1 right join t c on c.id = a.id order by 1
select count(*) from t a inner join t b using (n) cross join t c full join t d on d.n = c.n
select * from t a natural join (select id, n from t) b order by id
with c as (select id, sum(n) over w as total from t window w as (order by id)) select * from c order by id
values (1, null), (2, 'b')
select date '2030-01-31', time '12:00:00.5', timestamp '2030-01-31 12:00', timestamptz '2030-01-31 12:00+02'
select timestamp(0) with  time zone '2030-01-31 12:00:00.6+02', interval '90 minutes', interval '2' day
select bool 'yes', boolean 'f', int '1', integer '-2', int4 '3', bigint '9223372036854775807', int8 ' 5'
select numeric '1.50', decimal(4, 1) '1.25', float8 '1e300', double precision '0.1', text '', varchar(2) 'abc'
select uuid 'A0EEBC999C0B4EF8BB6D6BB9BD380A11', json '[1]', jsonb '{"a": null}', bytea '\x00ff'
select $$it's; $1$$, $a$ $$ $a$, E'it\'s; \x41\101\v''\\', e'', '\', 1 as a$$b
select 1 /* a /* b */ + 1; */ + 2
select ID, N as Total, s "Text", 1 as user, 2 as current_time, left('12', 1)::int + 1 from T order by 1
select id from t order by id offset 1
select id from t order by id limit all
select id from t order by id limit all offset 3 rows
select id from t order by id offset 1 limit 2
select id from t order by n desc, id fetch first row only
select id from t order by id offset (1 + 0) row fetch next 2 rows only
select * from (select id from t order by id fetch first 2 rows only offset 1) p order by id offset 1
select public.t.id, u.n from only public.t, "public"."t" u where t.id = u.id order by 1
select public.id from t public order by 1
with t as (select 1) select count(*) from public.t
select n = any(array[5, id]), n <> all(array[5, null]), n = some(array[]::int[]), n = any(null) from t order by id
select s = any(array['a]', 'a']), n = any(array['5', '6']::int[]), n != all('{}') from t order by id
select s = any('{ B b , "NULL"}'), s = any('{\a,NULL}'::text[]), not n = any('{5}') from t order by id
select 'ab'::char(4) = any(array['ab ']), 'ab'::char(4) = any(array['ab', null])
select n = any(select id + 1 from t), id <> all(select n from t) from t order by id
create table public.U (Id int primary key, V int default 7 unique, constraint positive check (v > 0))
create table w (id int, foreign key (id) references public.u on update no action deferrable initially deferred)
create index w_id on public.w (id)
insert into public.u (id) select id from t on conflict do nothing returning *
update only u x set v = x.v + 1 where x.id = any('{1}') returning v
alter table only u rename column v to Value
begin
savepoint "A"
delete from public.u x where x.id = 1
savepoint a
rollback work to "A"
release "A"
commit
start transaction
delete from u x
abort
end
select * from u
truncate w
drop table public.w
analyze t
vacuum
set application_name = Report
show application_name
reset application_name
deallocate all
close all
unlisten *
discard all
""".strip().splitlines()
COPY = "copy (select id, s from only t order by id offset 1) to stdout"

REFUSED = r"""
select doc['a'] from t
select (doc) [0] from t
update t set doc['a'] = '2' where id = 1
select * from pg_class
select array[1, 2]
select array(select 1)
select 1 < any(array[1, 2])
select 1 = all(select 1)
select 1 = any('{{1}}')
select 1 = any(array[[1]])
select 1 = any(array[2] || 1)
select b'01', 1 from (select 1 as b) p
select n'a ' from t
select current_time
delete from t returning current_time
select true is distinct from null = true
select interval '1.5' year
select x'ff'
select length(x'ff')
select u&'a' from (select 1 as u) p
select E'\u00e9'
select s ~ 'a'::text || 'b' from t
select n is null::int from t
select '1'::interval day
select user from (select 1 as user) p
select 1 as a123456789b123456789c123456789d123456789e123456789f123456789g123456789
select distinct on (n) n from t
select * from t for update
select * from t order by n fetch first 1 row with ties
(select 1) union (select 2)
table t
create table u (like t)
create table u (owner text default current_user)
create sequence q
create function f(int) returns int language sql return $1 + 1
explain delete from t
explain analyze delete from t
analyze verbose
reindex table t
set constraints all deferred
lock t
do $$ begin delete from t; delete from t; end $$
""".strip().splitlines()

# PostgreSQL accepts these, and Stead reports them as mistakes.
OTHER_ERRORS = [
    "select count(*) from current_date t",
    *(f"select 1 {alias}" for alias in ["between", "escape", "ilike", "in", "like"]),
]


@pytest.fixture
def db(pair):
    pair.execute(SCHEMA)
    return pair


def test_every_entry_has_a_probe():
    patterns = {
        "statement": r"^{}\b",
        "operator": " {} ",
        "keyword": r"\b{}\b",
        "literal": r" {}( precision|\([\d, ]+\))? '",
    }
    probes = "\n".join([*RIGHT, COPY])
    for row in listed("database/engine/src/sql/allowed/constructs.txt"):
        category, *entries = row.split()
        for entry in entries:
            pattern = patterns[category].format(re.escape(entry))
            assert re.search(pattern, probes, re.MULTILINE), (category, entry)


def test_listed_constructs_are_right(db):
    def copied(connection):
        with connection.cursor().copy(COPY) as copy:
            return b"".join(copy)

    for sql in [*RIGHT, "select 1 -- comment\r + 1"]:
        assert_same(db, sql)
    assert copied(db.stead) == copied(db.postgres)


def test_other_constructs_are_refused(db):
    for sql in [*REFUSED, "select 'a'\n'b'"]:
        assert_refused(db, sql, tables=["t"])
    assert_refused(db, "select * from t where id = $1 for update", [1])


@pytest.mark.parametrize(
    ("names", "templates"),
    [
        (
            "select word from pg_get_keywords()",
            [
                'select {0} from (select 1 as "{0}") p',
                'select true is {0} from (select 1 as "{0}") p',
                "select 1 {0}",
                "select count(*) from {0} t",
            ],
        ),
        (
            "select distinct oprname from pg_operator",
            [
                "select {0}n from t order by id",
                "select n{0}id from t order by id",
                "select s {0} 'a' from t order by id",
                "select doc {0} '{{}}' from t order by id",
            ],
        ),
        (
            "select typname from pg_type where typtype in ('b', 'r', 'm')",
            [
                """select {0} '1' from (select 2 as "{0}") p""",
                """select {0} '(1,2)' from (select 2 as "{0}") p""",
                """select {0} '{{}}' from (select 2 as "{0}") p""",
            ],
        ),
    ],
    ids=["keywords", "operators", "types"],
)
def test_every_token_of_postgres_is_right_or_refused(db, names, templates):
    compared = 0
    wrong = []
    for (name,) in db.postgres.execute(names).fetchall():
        for template in templates:
            sql = template.format(name)
            expected = run(db.postgres, sql)
            # The two servers read the clock at different times.
            if not isinstance(expected, Result) or name.startswith("current_time"):
                continue
            compared += 1
            actual = run(db.stead, sql)
            if isinstance(actual, psycopg.errors.FeatureNotSupported):
                continue
            if sql in OTHER_ERRORS and isinstance(actual, psycopg.Error):
                continue
            if not isinstance(actual, Result) or difference(expected, actual):
                wrong.append((sql, actual))
    assert compared > 40
    assert not wrong, "\n".join(map(str, wrong))


def test_mistakes_keep_their_codes(db):
    for sql in [
        "selec 1",
        "select * form t",
        "select id, from t",
        "select * from t where",
        "select (1",
        "select $$a",
        "insert into t value (1)",
        "update t n = 1",
        "delete t",
        "create table u (a int,)",
        "select 1 = any('{1,}')",
        "select 1 = any('{a}')",
    ]:
        assert_both_fail(db, sql)


def test_sqlite_syntax_keeps_working(db):
    db.stead.execute("create table [o p] (user, offset, b blob, state default Open)")
    values = ", ".join(["(1, 2, x'00')"] * 2000)
    db.stead.execute(f"insert into [o p] (user, offset, b) values {values}")
    for sql, expected in {
        "select [user] [the user], `offset`, state from [o p]": (1, 2, "Open"),
        "select offset, hex(x'ff') from [o p] where b = x'00'": (2, "FF"),
        "select n 'alias', n == 5, n&~1, n!=-1 from t": (5, True, 4, True),
        "select id from t order by id limit 2, 1": (3,),
        "select 1 /* a /* b */": (1,),
        "select count(*) [total], min(s collate binary) from t": (4, "B b"),
        "pragma user_version": (0,),
        "replace into t (id) values (9) returning id": (9,),
    }.items():
        assert db.stead.execute(sql).fetchone() == expected, sql
    db.stead.execute("reindex t")


def test_array_parameters(pair):
    arrays = {
        "bigint": [1, 2**62],
        "text": ['a "b", {c}\\', "NULL", ""],
        "numeric(6, 2)": [Decimal("1.50"), Decimal("0.1")],
        "float8": [0.1, 1e300],
        "boolean": [True, False],
        "bytea": [b"\0\xff", b""],
        "uuid": [UUID(int=1), UUID(int=2)],
        "date": [date(2030, 1, 31), date(1999, 1, 1)],
        "timestamptz": [datetime(2030, 1, day, tzinfo=UTC) for day in (1, 2)],
        "interval": [timedelta(days=1), timedelta(seconds=1)],
    }
    for name, values in arrays.items():
        pair.execute(f"create table a (id serial primary key, value {name})")
        for value in [*values, None]:
            assert_same(pair, "insert into a (value) values ($1)", [value])
        for array in [values, values[1:], [values[0], None], [], None]:
            for parameter in ["%(a)t", "%(a)b", f"%(a)s::{name}[]"]:
                sql = f"select value = any({parameter}), value <> all({parameter}) from a order by id"
                expected = psycopg.Cursor(pair.postgres).execute(sql, {"a": array})
                actual = psycopg.Cursor(pair.stead).execute(sql, {"a": array})
                assert actual.fetchall() == expected.fetchall(), (sql, array)
        pair.execute("drop table a")


def test_array_parameters_of_other_drivers(db):
    async def fetch():
        connection = await asyncpg.connect(db.stead_url)
        try:
            return await connection.fetchval(
                "select id from t where s = any($1)", ["B b"]
            )
        finally:
            await connection.close()

    assert asyncio.run(fetch()) == 2
    # node-postgres sends quoted elements without a type.
    assert_same(db, "delete from t where id = any($1)", ['{"1","3"}'], tables=["t"])


def test_an_array_parameter_uses_an_index(db):
    sql = "explain query plan select * from t where id = any($1)"
    assert db.stead.execute(sql, [[1, 2]]).fetchone()[-1].startswith("SEARCH t")


def test_a_temporary_table_does_not_take_the_index_of_a_qualified_table(pair):
    assert_same(pair, "create table hidden (name text)")
    assert_same(pair, "create temp table hidden (other int)")
    assert_same(pair, "create unique index if not exists names on public.hidden (lower(name))")
    assert_both_fail(pair, "insert into public.hidden values ('É'), ('é')")

"""Names, joins, common table expressions, table functions and limits, compared with PostgreSQL."""

# ruff: noqa: F811

import databases
import pytest
import sql_corpus
from sql_control import assert_refused, assert_same, pair, servers, shared_pair  # noqa: F401

SCHEMA = """
create table a (id integer primary key, x integer, name text, n numeric(6, 2), doc jsonb, f float8);
insert into a values (1, 10, 'b', 1.5, '{"s": 100}', 1.5), (2, null, 'A', 2, '{"s": 12}', 2),
    (3, 10, null, null, '{"s": 9.0}', null), (4, 5, 'c', 10, null, 10);
create table b (y integer, id integer not null);
insert into b values (7, 1), (8, 1), (null, 5);
create table "Mixed" ("Id" integer);
create table c (z text, id integer not null, y integer);
insert into c values ('p', 5, 7), ('q', 6, 8), ('r', 1, null);
"""

SAME = """
select ID, x as Foo, x "Bar" from a
select * from (select count(*), max(x), 1 + 1, true from a) s
select count, s.max from (select count(*), max(x) from a) s
select * from (select * from a join b on a.id = b.id) s
select * from a left join (b join c on b.id = c.id) on a.id = b.id
select 1::int, cast(1 as bigint), date '2030-01-01', 'a'::varchar(3), 1::double precision, 1::float(3), 1::real, 1::int::text
select (select max(x) from a), (select 1 as k), (select * from (select 1 as i) s), (values (1))
select case when true then 1 else x end, (case when true then 1 end)::text, trim(name), -x, x::text from a
select x, count(*) from a group by x order by count desc, x
select x::text from a order by x
select -id as id from a order by id + 0
select b.id from a join b on a.id = b.id order by id
select lower(name) from a group by lower
select id % 2 as x, count(*) from a group by x, id
select id as "K", -id as k from a order by k
select -id as "ID" from a order by id
with mixed as (select 5 as "Id") select "Id" from "Mixed"
select k, "K" from (select id as "K", -id as k from a) s
select id from a where exists (select 1 as x from b where x = 5)
select id from a where exists (select 1 as x from b join c on x = 5)
select (select count(*) from b join c on x = 1 join a on true) from (select 1 as x) s
select (select oid from b limit 1) from (select 77 as oid) s
select id from a order by +1, id desc
select id from a order by doc -> 's'
select count(*) from a union select 1 order by count
select * from b full join c using (id) full join a using (id)
select * from b natural left join c
select * from a, b join c using (y)
select * from a, (b right join c on b.id = c.id)
select b.id, q.id from b join (select f - 1 as id from a) q using (id)
with a as (select * from a where id > 2) select id from a
with p as (select id from b), b as (select 9 as id) select * from p
with b as (select 1 as id union select id + 1 from b where id < 4) select * from b
with recursive n(n) as (select 1 union all select n + 1 from n where n < 5) select * from n
with p as (select random() as r from a) select r = r from p
select count(distinct r) from (select gen_random_uuid() as r from b) s, a
select * from generate_series(1, '3')
select column1 = column1 from (values (random())) s
select sum(g) / 4 from generate_series(1::bigint, 3) g
select * from generate_series(1, null)
select * from generate_series(10, 0, -3) limit 2
select g, g.g from generate_series(1, 6, 2) g order by g desc
select id, g from a, generate_series(3, 2, id * 2 - 5) g
select id, g from a left join generate_series(9, x) g on true order by g, id
select start, value from (select 7 as start, 8 as value) s, generate_series(1, 2) g
select key from a, jsonb_each(doc)
select id from a order by id limit null offset null
select id from a order by id limit 1.5
select id from a order by id limit (select min(x) from a where id = 2)
"""

REFUSED = """
select count(a) from a
select true from (select 5 as "true") s
delete from a where exists (select 1 from "Mixed" where "Id" = id)
select ctid from a
select j.* from (b join c using (id)) j
select * from a, b right join c on b.id = c.id
select * from a, b join c using (id)
select * from a, b natural join c
select id / 2 from b join (select f as id from a) q using (id)
select * from (select 'a'::char(3) k) p join (select 'a '::varchar k) q using (k)
select * from (select 'a'::char(3) k) p right join (select 'a'::char(5) k) q using (k)
select * from (select 0.1::real k) p join (select 0.1::float8 k) q using (k)
select 1 from a p join a q using (doc)
select * from (select count(*) from a) p natural join (select count(id) from b) q
with p as (select 1 as i) select * from (with p as (select i + 1 as i from p) select * from p) s
with p(i) as (select 1, 2) select * from p
select 1 union select 2 intersect select 2
select round(random()::numeric, 2) as r from a order by r
select * from generate_series(9223372036854775806, 9223372036854775807)
select * from json_each('{"a": "x"}')
select value from a, jsonb_each(doc)
select * from lower('A')
select (select id from b order by 1 limit 1 offset a.id) from a
"""


@pytest.fixture(scope="module")
def tables(shared_pair):
    shared_pair.execute(SCHEMA)
    return shared_pair


@pytest.mark.parametrize("sql", SAME.strip().splitlines())
def test_same(tables, sql):
    assert_same(tables, sql, ordered="order by" in sql)


@pytest.mark.parametrize("sql", REFUSED.strip().splitlines())
def test_refused(tables, sql):
    assert_refused(tables, sql)


def test_parameters(tables):
    assert_same(tables, "select id from a order by id limit $1 offset $2", [None, 1])
    assert_same(tables, "select * from generate_series(7, 1, $1)", [-4])


@pytest.mark.parametrize(
    "sql",
    [
        "select value from generate_series(4, 4) g",
        "select value from json_each('[4]')",
        'select "count(*)" from (select count(*) from a)',
        "select id as k from a where k = 4 limit -1",
        "with n(i) as (select 1 union select i + 1 from n where i < 4) select max(i) from n",
    ],
)
def test_sqlite_forms_still_work(tables, sql):
    assert tables.stead.execute(sql).fetchall() == [(4,)]


def test_only_unchecked_views_keep_sqlite_rules(servers, pair):
    query = """select value from json_each('{"a": "x"}')"""
    # This is how earlier releases store a view that was created on the port.
    databases.sql(
        servers[0],
        pair.stead.info.dbname,
        f"create view earlier as /*postgres*/ {query}",
    )
    assert pair.stead.execute("select * from earlier").fetchall() == [("x",)]
    pair.execute(f"create view later as {query}")
    assert_refused(pair, "select * from later")


def test_corpus_runner_classifies_and_undoes_statements(pair, tmp_path):
    pair.execute("create table t (id serial primary key, x integer)")
    pair.postgres.execute("create view one as select 1 as x")
    pair.stead.execute("create view one as select 2 as x")
    outcomes = {
        "select x from one": "different",
        "select column1 from (values (1), (2)) v, one order by column1 = x": "different",
        "insert into t (x) select x from one": "different",
        "insert into t (x) select count(one) from one": "refused",
        "insert into t (x) values (ifnull(1, 2))": "only PostgreSQL rejects",
        "insert into t (x) values (length(';'))": "right",
        "select random()": "not comparable",
        "select * from missing": "both reject",
    }
    script = tmp_path / "script.sql"
    script.write_text("; -- a comment; with a semicolon\n".join(outcomes))
    entries = sql_corpus.run_file(pair, script)
    assert {entry["sql"]: entry["outcome"] for entry in entries} == outcomes

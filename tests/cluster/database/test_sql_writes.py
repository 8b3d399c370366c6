"""Runs writes and schema changes on Stead and on real PostgreSQL, and compares results and stored rows.

Each line of a script is one case. A statement that starts with `!` works in PostgreSQL, and Stead must refuse it.
"""

import psycopg
import pytest
from sql_control import assert_both_fail, assert_same, connect, pair, servers  # noqa: F401
from test_postgres import POSTGRES, address, create, rows, sqlstate

SCHEMA = """
create table t (id integer primary key, k text, n numeric(10, 2) default 1.005, p integer);
insert into t values (1, 'a', 10, 30), (2, 'a', 20, 10), (3, 'a', 30, 20), (4, null, null, null);
create table parent (id serial primary key, name text default 'it''s');
create table child (id serial primary key, parent integer references parent on delete cascade on update cascade);
insert into parent (name) values ('Ada'), ('Ben');
insert into child (parent) values (1), (1), (2)
"""
TREE = "create table x (id int primary key, up int references x on {}); insert into x values (1, null), (2, 1), (3, 2)"
UPSERT = "on conflict (id) do update set"

SCRIPTS = {
    "own changes": f"""
update t set n = 100 * n / (select sum(n) from t o where o.k = t.k) returning *
update t as a set p = (select count(*) from t where p <= a.p)
update t set p = case when id = 1 then 99 else (select max(p) from t) end
update t set p = case when id = 1 or 99 in (select p from t) then 99 end
update t set (n, p) = (select sum(n), sum(p) from t o where o.id <= t.id)
update t set (n, p) = (select n, p from t o where o.id = t.id - 1)
update t set (n, p) = (select n, p from t)
update t set n = p, p = n
update t set p = 0 where id = 1 or exists (select 1 from t o where o.id = t.id - 1 and o.p > 0)
update t set p = (select sum(p) from t o where o.id <= t.id) from parent where parent.id = t.id
create view v as select id, p from t; update t set p = (select sum(p) from v where v.id <= t.id)
with c as (select * from t) update t set p = (select sum(p) from c where c.id <= t.id)
update parent set id = id + 10, name = (select count(*) from child where parent <= parent.id)
delete from t where id = 1 or exists (select 1 from t o where o.id = t.id - 1)
delete from t where id = 1 or (select count(*) from t) = 4
insert into t (id, p) values (5, (select count(*) from t)), (6, (select count(*) from t))
insert into t (id, p) values (5, 0), (6, 0), (7, (select max(id) from t))
insert into t (id, p) select id + 4, (select count(*) from t where t.id > parent.id) from parent
{TREE.format("delete cascade")}; delete from x where id < 3
{TREE.format("delete cascade")}; delete from x where id = 2 returning *
{TREE.format("delete cascade")}; !delete from x returning id
{TREE.format("delete set null")}; !delete from x returning up; delete from x where id < 3
{TREE.format("delete no action")}; delete from x returning *
{TREE.format("update cascade")}; update x set id = id + 10; update x set id = id + 10, up = up + 10
""",
    "returning": """
!update t set p = 0 returning (select sum(p) from t)
!insert into t (id) values (5) returning (select count(*) from t)
create view v as select id from t; !delete from t returning (select count(*) from v)
!with c as (select * from t) update t set p = 0 returning (select p from c where c.id = t.id)
!delete from parent returning (select count(*) from child where child.parent = parent.id)
update parent set name = 'x' returning (select count(*) from child where child.parent = parent.id)
delete from child returning (select name from parent where parent.id = child.parent)
update t set p = 1 returning t.*
update t as a set p = 1 returning a.id, a.n * 2, a.*
insert into t as a (id) values (5) returning a.n; delete from t as a returning a.n
!update t set p = 1 from parent where parent.id = t.id returning *
!update t set p = 1 from parent where parent.id = t.id returning parent.name
update t set p = 1 from parent where parent.id = t.id returning t.id, p
""",
    "upserts": f"""
insert into t (id, p) values (1, 1), (1, 2) {UPSERT} p = excluded.p
insert into t (id, p) values (5, 1), (5, 2) {UPSERT} p = excluded.p returning p
insert into t (id) select parent from child where true {UPSERT} p = 1
insert into t as a (id, p) values (1, 1), (5, 2) {UPSERT} p = a.p + excluded.p
insert into t (id, p) values (1, 1), (5, 2), (2, 50) {UPSERT} p = excluded.p where t.p < excluded.p returning *
insert into t (id, p) values (5, 1), (5, 2), (1, 3) on conflict do nothing returning *
insert into t (id) values (1) {UPSERT} p = (select sum(p) from t)
insert into t (id) values (1), (2) {UPSERT} k = (select name from parent where id = t.id)
!insert into t (id) values (1), (2) {UPSERT} p = (select sum(p) from t o where o.k = t.k)
""",
    "defaults": f"""
insert into parent values (default, default), (default, 'x') returning *
insert into t (id, n, k) values (5, default, default), (6, 2, 'b')
insert into parent default values
insert into t values (5); insert into t select 6, 'b'
update t set n = default, k = default where id = 1; update t set (n, p) = (default, 1)
insert into t (id) values (1) {UPSERT} n = default
!update child set id = default
create table x (a text primary key); insert into x values (default)
create table x (a date default '2030-01-31', b bool default 'yes', c int default -1); insert into x values (default, default, default)
create table y (a timestamptz default current_timestamp); insert into y values (default); select a = now() from y
create table x (a int, b int generated always as (a * 2) stored, c int); insert into x values (1, default); insert into x values (2, default, 3), (3, default, 4); insert into x values (4); update x set a = 5, b = default
!create table x (a integer primary key default 5)
!create table x (a text default current_user)
""",
    "drop": """
drop table parent; drop table parent restrict; !drop table parent cascade
drop table parent, child
drop table child cascade; drop table parent
drop table t, missing; drop table if exists missing, t, t
drop table public.t
create table x (a int primary key, b int references x on delete restrict); insert into x values (1, 1), (2, 1); drop table x
create view v as select 1 as a from t; create view x as select * from v; drop table t; drop view v; drop table t cascade
create view v as select 1 as a; create view x as select * from v; drop table v; drop view t; drop view v, x
create temp view v as select id from t; drop table t
create view v as with t as (select 1 as a) select * from t; drop table t
create temp table parent (a int); drop table parent
create unique index i on t (p); create table x (p int references t (p)); drop index i; !drop index i cascade
create index i on t (p); create index j on t (k); drop index i, j; drop index if exists i
create view v as select k from t; alter table t drop column k; alter table t drop column p
create view v as select * from t; alter table t drop column k
create view v as select "k" from t; alter table t drop column k
create index i on t (p); !alter table t drop column p; !alter table t drop column id
alter table child drop column parent; drop table parent
""",
    "truncate": """
truncate t
truncate parent; truncate parent restrict; truncate t, missing
truncate table only parent, child continue identity; insert into parent default values
truncate parent restart identity cascade; insert into parent default values; insert into child default values
create table x (a int references child); insert into x values (null); truncate "parent" * cascade
truncate child; insert into child (parent) values (9)
create view v as select id from t; truncate v; truncate public.t restart identity
create temp table t (a int); insert into t values (1); truncate t restart identity; drop table t
savepoint s; truncate parent restart identity cascade; rollback to s; insert into parent default values
""",
    "tables": """
!create table x (like t)
!create table x (a int, like t including defaults)
!create table x (a text compression pglz)
!create table x (a int array)
!create table x (a int generated always as identity)
!create table x (a int generated by default as identity primary key)
!create table x (a int unique deferrable initially deferred)
!create table x (a int primary key deferrable)
!create table x (a int, b int, unique (a, b), foreign key (a, b) references x (a, b) match full)
create table x (a int references t match full, b int references t match simple); insert into x values (1, null)
create table x (a int references t deferrable initially deferred); insert into x values (9); insert into t (id) values (9)
create table x (a int references t deferrable); insert into x values (9)
create table x (a int primary key, b int references x); insert into x values (1, 2), (2, 1)
create table x (a int references missing); create table x (a int references t (p))
alter table t add a int references missing; alter table t add a int references parent
create table if not exists t (a int references missing)
create table x (a int default 2 references t on delete set default); insert into x values (1); delete from t where id = 1
create table x as select k, count(*), max(p) > 1 as big, 'a' as c from t group by k; insert into x (big) values ('yes')
create table x as select id from t where false
create table x as select a from x
!create table if not exists "T" (a int); !drop table if exists "T"
create table x (a int references t deferrable initially deferred, b int unique not deferrable); insert into x values (9, 1)
create table if not exists t as select 1
!create table x (a int, primary key (p, a)) inherits (t)
!create table x (a interval unique); !create table x (a interval, b int, primary key (b, "a"))
create table x (a interval); !create unique index i on x (a); create index i on x (a)
create table x as values (1, 'a')
!create temp table t as select id from t
alter table t add a numeric(5, 1) not null default 1.25; alter table t add b timestamp default '2030-01-31'
alter table t add a int not null; alter table t add a int default 0 check (a > 0)
!alter table t add a int unique; !alter table t add a timestamptz default now()
!alter table t add a int generated always as (p + 1) stored
alter table t alter k set not null; alter table t add check (p > 10)
alter table t add constraint c check (p > 1); update t set p = 0; alter table t drop constraint c; update t set p = 0
create table x (a text primary key); alter table x alter a drop not null
create table x (a int check (a > 0), constraint u unique (a)); !alter table x drop constraint x_a_check; !alter table x drop constraint u
alter table parent rename to x; delete from x where id = 1; drop table x
!create index i on t (p nulls first)
create unique index i on t (k); create unique index i on t (k) where p > 20; update t set p = 40
""",
    "views": """
create view v as select * from t; alter table t add a int
create view v as select t.*, name from t join parent using (id); alter table t add a int
create view v as select * from t full join parent using (id); alter table t add a int
create view v as select * from t union select * from t; alter table t add a int
create view v as select * from (select * from t) s; alter table t add a int
create view v as with c as (select * from t) select * from c; alter table t add a int
create view v as select name from t, parent; !alter table t add name text
create view v as select * from (select k, count(*) from t group by k) s
create view v as select k from t; alter table t rename k to c; alter table t rename to x
create view v as select k, count(*), sum(n) from t group by k; select count from v
!create view v as select count from (select count(*) from t) s
create view v as select id from t natural join parent; !alter table t add name text; alter table t add a int
create view v as select id from parent where exists (select 1 from t where name = 'Ada'); !alter table t add name text
create view v (a) as select id, k from t
create view v as select * from missing; create view v as select missing from t
create temp table x (a int); !create view v as select * from x
create view v as select id from t; !insert into v values (5); !delete from v; !alter table v rename to x
create view v as select id from t; !insert into v values (5) returning id; !update v set id = id + 9 returning id
""",
}


def outcome(connection, sql, keep=True):
    """The command tag, column names and sorted rows as text, or the SQLSTATE."""
    connection.execute("savepoint statement")
    try:
        cursor = connection.execute(sql)
    except psycopg.Error as error:
        print(f"{sql}: {error}")
        connection.execute("rollback to statement")
        return error.sqlstate
    if not keep:
        connection.execute("rollback to statement")
    names = [column.name for column in cursor.description or []]
    texts = [list(map(str, row)) for row in cursor] if names else []
    return cursor.statusmessage, names, sorted(texts)


def differences(ours, control, case):
    checks = [f"select * from {name}" for name in ("t", "parent", "child", "v", "x")]
    for sql in case.split("; ") + checks:
        refused = sql.startswith("!")
        expected = outcome(control, sql.lstrip("!"), keep=not refused)
        if refused:
            assert isinstance(expected, tuple), sql
            expected = "0A000"
        actual = outcome(ours, sql.lstrip("!"))
        if actual != expected:
            yield f"{case}\n  {sql}: expected {expected}, got {actual}"
            return


@pytest.mark.parametrize("topic", SCRIPTS)
def test_same_result_or_refused(pair, topic):  # noqa: F811
    stead, postgres = pair.stead, pair.postgres
    found = []
    for case in SCRIPTS[topic].strip().splitlines():
        with (
            stead.transaction(force_rollback=True),
            postgres.transaction(force_rollback=True),
        ):
            stead.execute(SCHEMA)
            postgres.execute(SCHEMA)
            found += differences(stead, postgres, case)
    if found:
        pytest.fail("\n".join(found), pytrace=False)


def test_parameters_and_errors_outside_a_transaction(pair):  # noqa: F811
    pair.execute(
        SCHEMA, TREE.format("delete cascade"), "create view v as select k from t"
    )
    pair.execute(
        "create table d (id int primary key, p int references parent deferrable initially deferred)"
    )
    tables = ("t", "parent", "child", "v", "x", "d")
    upsert = f"values ($1, 9), ($2, 9) {UPSERT} p = 0"
    assert_both_fail(pair, f"insert into t (id, p) {upsert}", (7, 7), tables=tables)
    assert_both_fail(pair, f"insert into d {upsert}", (1, 2), tables=tables)
    for sql in (
        "drop table t",
        "drop table parent",
        "truncate t, parent",
        "insert into child values (9, 9)",
    ):
        assert_both_fail(pair, sql, tables=tables)
    aggregate = "update t set p = sum(p) / (select max(p) from t)"
    assert_both_fail(pair, aggregate, same_code=False, tables=tables)
    assert_same(pair, f"insert into t (id, p) {upsert}", (1, 7), tables=tables)
    assert_same(
        pair, "insert into t values ($1, default, $2)", ("8", "2.5"), tables=tables
    )
    assert_same(pair, "delete from x where id between $2 and $1", (2, 1), tables=tables)
    for sql in ("truncate t", "drop table t, x", f"insert into d {upsert}"):
        pair.stead.pgconn.prepare(b"", sql.encode())
        described = pair.stead.pgconn.describe_prepared(b"")
        assert (described.error_message, described.nfields) == (b"", 0)


def test_sqlite_procedure_for_changing_a_table(pair):  # noqa: F811
    db = pair.stead
    db.execute(SCHEMA)
    db.execute("pragma foreign_keys = off")
    db.execute("""create table new (id integer primary key, later references missing);
        insert into new (id) select id from parent; drop table parent; alter table new rename to parent""")
    assert rows(db, "select count(*) from child") == [(3,)]
    assert rows(db, "pragma foreign_keys") == [(0,)]


def test_truncate_on_every_node(cluster):
    nodes = [cluster.add(*POSTGRES) for _ in range(2)]
    cluster.settle()
    name = create(nodes[0])
    with connect(address(nodes[0], name)) as db:
        db.execute(
            "create table t (id serial primary key); create table log (source text)"
        )
        for trigger in ("audit", "stead_feed"):
            db.execute(
                f"create trigger {trigger} after delete on t begin insert into log values ('{trigger}'); end"
            )
    for node in nodes:
        key = node.json(
            "key",
            "create",
            f"reader{nodes.index(node)}",
            "--bucket",
            name,
            "--read-only",
        )
        with (
            connect(address(node, name)) as db,
            connect(address(node, name, key)) as reader,
        ):
            db.execute("insert into t values (default)")
            assert sqlstate(reader, "truncate t") == "25006"
            db.execute("truncate log, t restart identity")
            assert rows(db, "select * from log") == [("stead_feed",)]
            assert rows(db, "insert into t values (default) returning id") == [(1,)]
            db.execute("delete from t")
            assert ("audit",) in rows(db, "select * from log")

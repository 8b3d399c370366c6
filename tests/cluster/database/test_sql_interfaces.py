"""Compares `drop table`, subqueries in writes, upserts and UTC offsets on every interface with real PostgreSQL.

Each line of a script is one case. A statement that starts with `!` works in PostgreSQL, and Stead must refuse it. One
that starts with `?` works on the port, and the other interfaces must refuse it.
"""

import contextlib
import json
import sqlite3
from datetime import datetime

import psycopg
import pytest
import test_rest
from conftest import made
from databases import Refused, Transaction, request, sql
from sql_control import connect, control_server
from test_postgres import POSTGRES, address, create
from test_sql import UUID, Api, imported

SCHEMA = """
create table t (id integer primary key, k text, p integer, at timestamp);
insert into t values (1, 'a', 30, '2030-01-31 10:00:00'), (2, 'a', 10, '2030-01-31 12:00:00'), (3, 'b', 20, null);
create table parent (id integer primary key, name text);
create table child (id integer primary key, parent integer references parent on delete cascade on update cascade);
insert into parent values (1, 'Ada'), (2, 'Ben');
insert into child values (1, 1), (2, 1), (3, 2)
"""
TABLES = ("t", "parent", "child", "x", "v")
UPSERT = "on conflict (id) do update set"
SHIFTED = "2030-01-31T12:00:00+02:00"

SCRIPTS = {
    "drop": """
drop table parent; drop table if exists parent; !drop table parent cascade
drop table child; drop table parent; drop table if exists parent; drop table parent
drop table parent, child
create table x (a int references t on delete set null); insert into x values (1); drop table t
create table x (a int references t); drop table t
create view v as select id from t; drop table t; drop table t cascade
alter table parent rename to x; create table parent (id integer primary key); drop table x
""",
    "subqueries": """
update t set p = (select sum(p) from t o where o.id <= t.id)
update t set p = p - coalesce((select p from t o where o.id = t.id - 1), 0)
update t set (k, p) = (select k, p from t o where o.id = t.id - 1)
update t set p = (select p from t); update t set (k, p) = (select k, p from t)
update t set p = 0 where id = (select id from t)
update t set p = 0 where id = 1 or exists (select 1 from t o where o.id = t.id - 1 and o.p > 0)
update t set p = (select sum(p) from t o where o.id <= t.id) from parent where parent.id = t.id
create view v as select id, p from t; update t set p = (select sum(p) from v where v.id <= t.id)
with c as (select * from t) update t set p = (select sum(p) from c where c.id <= t.id)
update parent set id = id + 10, name = (select count(*) from child where parent <= parent.id)
update t set p = sum(p) / (select max(p) from t)
delete from t where id = 1 or exists (select 1 from t o where o.id = t.id - 1)
insert into t (id, p) values (5, 0), (6, 0), (7, (select max(id) from t))
insert into t (id, p) select id + 4, (select count(*) from t where t.id > parent.id) from parent
!update t set p = 0 returning (select sum(p) from t)
!delete from parent returning (select count(*) from child where child.parent = parent.id)
""",
    "upserts": f"""
insert into t (id, p) values (1, 1), (1, 2) {UPSERT} p = excluded.p
insert into t (id, p) values (5, 1), (5, 2) {UPSERT} p = excluded.p returning p
insert into t (id) select parent from child where true {UPSERT} p = 1
insert into t (id, p) values (1, 1), (5, 2) {UPSERT} p = t.p + excluded.p
insert into t (id, p) values (5, 1), (5, 2), (1, 3) on conflict do nothing
insert into t (id) values (1) {UPSERT} p = (select sum(p) from t)
insert into t (id) values (1) {UPSERT} p = (select p from t)
!insert into t (id) values (1), (2) {UPSERT} p = (select sum(p) from t o where o.k = t.k)
""",
    "offsets": f"""
?insert into t (id, at) values (5, '{SHIFTED}'); ?update t set at = '2030-01-31 12:00-05'
update t set at = '2030-01-31T12:00:00+00:00' where id = 1; update t set at = '2030-01-31T13:00:00Z' where id = 3
update t set at = '{SHIFTED}'::timestamp where id = 1; update t set at = '{SHIFTED}'::timestamptz where id = 3
update t set at = cast('{SHIFTED}' as timestamp) where id = 1; update t set at = timestamp '{SHIFTED}' where id = 3
update t set k = '{SHIFTED}'; update t set at = k::timestamp
?delete from t where at = '{SHIFTED}'; ?delete from t where at in ('2030-01-31 10:00+01')
?update t set at = coalesce(at, '{SHIFTED}'); ?update t set at = greatest(at, '{SHIFTED}')
?create table x (id int, at timestamp(0) default '{SHIFTED}'); insert into x (id) values (1)
""",
}
INTERFACES = ("port", "api", "shell", "cli", "transaction")


@pytest.fixture(scope="module")
def node():
    for cluster in made():
        yield cluster.found(*POSTGRES, "--enable", "rest")


@pytest.fixture
def api(node):
    return Api(node, create(node))


@pytest.fixture(scope="module")
def control():
    with control_server() as url, connect(url) as connection:
        yield connection


def attempt(run, statement):
    """The rows of a statement as sorted text, or None if it fails."""
    try:
        rows = run(statement)
    except (psycopg.Error, Refused) as error:
        print(f"{statement}: {error}")
        return None
    return sorted([str(value) for value in row] for row in rows)


def on_connection(connection):
    def run(statement):
        cursor = connection.execute(statement)
        return cursor.fetchall() if cursor.description else []

    return run


def on_interface(interface, node, name, port, file):
    def command(*arguments):
        result = node.run("--json", *arguments, check=False)
        if result.returncode != 0:
            raise Refused(result.stderr)
        return json.loads(result.stdout)["results"][-1]["rows"]

    def transaction(statement):
        file.write_text(json.dumps([{"op": "sql", "sql": statement}]))
        return command("transaction", name, file)

    return {
        "port": on_connection(port),
        "api": Api(node, name),
        "shell": Transaction(node, name),
        "cli": lambda statement: command("db", "sql", name, statement),
        "transaction": transaction,
    }[interface]


@pytest.mark.parametrize("topic", SCRIPTS)
@pytest.mark.parametrize("interface", INTERFACES)
def test_same_result_or_refused(node, control, tmp_path, interface, topic):
    name = create(node)
    reset = f"drop view if exists v; drop table if exists t, parent, child, x; {SCHEMA}"
    with connect(address(node, name)) as port:
        ours = on_interface(interface, node, name, port, tmp_path / "operations.json")
        theirs = on_connection(control)
        for case in SCRIPTS[topic].strip().splitlines():
            control.execute(reset)
            sql(node, name, reset)

            for line in case.split("; "):
                statement = line.lstrip("!?")
                is_refused = line[0] == "!" or (line[0] == "?" and interface != "port")
                if is_refused:
                    with control.transaction(force_rollback=True):
                        assert attempt(theirs, statement) is not None, statement
                expected = None if is_refused else attempt(theirs, statement)
                assert attempt(ours, statement) == expected, statement

            for table in TABLES:
                query = f"select * from {table}"
                assert attempt(on_connection(port), query) == attempt(theirs, query), case


def test_a_rebuild_keeps_the_rows_of_other_tables(api):
    api(f"{SCHEMA}; create view names as select name from parent")
    rebuild = """create table next (id integer primary key, name text not null);
        insert into next select * from parent; drop table parent; alter table next rename to parent"""
    with pytest.raises(Refused, match="table child depends on.*foreign_keys = off.*legacy_alter_table = on") as raised:
        api(rebuild)
    assert raised.value.sqlstate == "2BP01"

    api(f"pragma foreign_keys = off; pragma legacy_alter_table = on; begin; {rebuild}; commit")
    assert api("select * from names order by 1") == [["Ada"], ["Ben"]]
    assert api("select count(*) from child join parent on parent.id = parent") == [[3]]

    api('create table "Quoted" (a); drop table if exists Quoted')
    assert api.error("select * from quoted") == "42P01"


def test_upserts_in_sqlite_syntax(api):
    api("create table w (a text, b int, n int, primary key (a, b)) without rowid")
    upsert = "insert into w values {} on conflict do update set n = n + excluded.n"
    assert api.error(upsert.format("('a', 1, 1), ('a', 1, 2)")) == "21000"
    api(upsert.format("('a', 1, 1), ('a', 2, 2)"))
    assert api(upsert.format("('a', 1, 1), ('b', 1, 5)") + " returning n") == [[2], [5]]
    assert api("insert or replace into w values ('c', 1, 1), ('c', 1, 2); select n from w where a = 'c'") == [[2]]


def test_a_subquery_in_an_update_keeps_its_affinity(api):
    api("create table s (id integer primary key, code text, n); insert into s values (1, '5', 0)")
    api("update s set n = (select 1 from s where id = 2) where (select code from s where id = 1) = 5 and rowid = 1")
    assert api("select n from s") == [[None]]


def test_new_triggers_follow_the_same_rules(api):
    api(SCHEMA)
    api("""create table posts (tags text);
        create table tags (name text collate nocase primary key, uses int);
        create trigger count_tags after insert on posts begin
            update t set p = (select sum(p) from t o where o.id <= t.id);
            insert into tags select value, 1 from json_each(new.tags) where true
                on conflict (name) do update set uses = uses + 1;
        end""")
    api("insert into posts values (?)", '["a", "b"]')
    assert api("select p from t order by id") == [[30], [40], [60]]

    with pytest.raises(Refused, match="cannot change a row twice"):
        api("insert into posts values (?)", '["c", "C"]')
    api("alter table tags rename name to label; insert into posts values ('[\"b\"]')")
    assert api("select * from tags order by 1") == [["a", 1], ["b", 2]]

    unchecked = "insert into tags values ('a', 1), (new.tags, 1) on conflict do update set uses = 0"
    assert api.error(f"create trigger other after insert on posts begin {unchecked}; end") == "0A000"


def test_parameters_with_an_offset(api):
    api("create table e (at datetime); insert into e values ('2030-01-31 10:00')")
    for statement in (
        "insert into e values ($1)",
        "update e set at = coalesce($1, at)",
        "delete from e where at = $1",
    ):
        assert api.error(statement, SHIFTED) == "22009", statement

    api("insert into e values ($1::timestamptz), ($2)", SHIFTED, "2030-01-31T10:00:00+00:00")
    assert api("select * from e") == [["2030-01-31 10:00:00"]] * 3


def test_rest_graphql_and_imports(node, control, tmp_path):
    client = test_rest.create(node, SCHEMA)
    merge = {"Prefer": "resolution=merge-duplicates"}
    for repeated in ([{"id": 1, "p": 1}, {"id": 1, "p": 2}], [{"id": 7, "p": 1}, {"id": 8}, {"id": 7, "k": "x"}]):
        assert client.error("POST", "t", repeated, **merge)[1] == "21000"
    twice = "mutation {upsert_t(objects: [{id: 1, p: 1}, {id: 1, p: 2}]) {id}}"
    assert "cannot change a row twice" in client.graphql_error(twice)
    assert client.sql("select sum(p), count(*) from t") == [[60, 3]]

    rows = [{"id": 1, "at": SHIFTED}, {"id": 4, "at": SHIFTED}]
    reply = client("POST", "t?select=id", rows, Prefer="resolution=merge-duplicates,return=representation")
    assert reply.json == [{"id": 1}, {"id": 4}]
    assert client("POST", "t", rows, **merge).status < 300
    assert client("POST", "t", rows * 2, Prefer="resolution=ignore-duplicates").status < 300
    client.graphql(f'mutation {{insert_t(objects: {{id: 5, at: "{SHIFTED}"}}) {{id}}}}')
    (tmp_path / "t.csv").write_text(f"id,at\n6,{SHIFTED}\n")
    node.run("db", "import", client.database, tmp_path / "t.csv", "--table", "t")

    (expected,) = control.execute(f"select '{SHIFTED}'::timestamp").fetchone()
    stored = client.sql("select at from t where id in (1, 4, 5, 6)")
    assert [datetime.fromisoformat(at) for (at,) in stored] == [expected] * 4


def test_stored_definitions_and_spellings(node, tmp_path):
    old = imported(node, tmp_path / "old.sqlite", f"""
        create table a (at datetime, x); insert into a values ('2030-01-31T10:00:00Z', 1), ('2030-02-01', 2);
        create table b (y, at datetime); insert into b values (3, '2030-01-31 10:00:00');
        create view early as select x from a where at <= '{SHIFTED}' and at > '2030-01-31T11:00:00+02:00';
        create trigger copy after delete on b begin
            insert into a values ('2030-03-01', 4), ('2030-03-01', 5) on conflict do update set x = 0;
        end;""")  # fmt: skip
    assert old("select * from early") == [[1]]

    joined = request(node, old.name, "select * from a left join b using (at) where at > '2030-01-01' order by at")
    assert joined["results"][0]["columns"] == ["at", "x", "y"]
    assert joined["results"][0]["rows"] == [["2030-01-31T10:00:00Z", 1, 3], ["2030-02-01", 2, None]]
    assert old("select x, y from b natural join a") == [[1, 3]]
    assert old.error("select * from a full join b using (at)") == "0A000"
    with connect(old.url) as port:
        assert port.execute("select x, y from a join b using (at) where at is not null").fetchall() == [(1, 3)]

    assert old("delete from b; select count(*) from a") == [[4]]


def test_keys_in_other_spellings(node, tmp_path):
    old = imported(node, tmp_path / "old.sqlite", f"""
        create table k (at datetime primary key, u uuid unique, n int);
        insert into k values ('2030-01-31T01:00:00+02:00', '{UUID.upper()}', 1), ('9999-12-31T00:00', null, 1);
        create table f (at datetime references k);""")  # fmt: skip
    assert old.error("insert into k (at) values ('9999-12-31T00:00')") == "23505"
    assert old.error("insert into k (at, u) values ('2031-01-01', ?)", UUID.upper()) == "23505"
    old("insert into k (at) values (?) on conflict (at) do update set n = 2", "9999-12-31T00:00")
    old("insert into f select at from k; delete from f")

    old("update k set at = at::timestamp, u = u::uuid; reindex k")
    assert old("select * from k order by at") == [["2030-01-30 23:00:00", UUID, 1], ["9999-12-31 00:00:00", None, 2]]


def test_definitions_detect_integer_overflow(node, api, tmp_path):
    api("""create table n (a bigint, twice bigint as (a * 2) stored);
        create table total (a bigint); insert into total values (0);
        create trigger sums after insert on n begin update total set a = a + new.a; end""")
    assert api.error("insert into n values (?)", 2**62) == "22003"
    api("insert into n values ($1), ($1)", 2**62 - 1)
    assert api.error("insert into n values (2)") == "22003"

    node.run("db", "export", api.name, tmp_path / "copy.sqlite")
    with contextlib.closing(sqlite3.connect(tmp_path / "copy.sqlite")) as other:
        other.execute("insert into n values (1)")
        assert other.execute("select a from total").fetchall() == [(2**63 - 1,)]


def test_a_trigger_checks_the_results_of_a_query_for_overflow(api):
    api("""create table n (a bigint); create table squares (a bigint);
        create trigger copy after insert on n begin insert into squares select a * a from n; end""")
    assert api.error("insert into n values (?)", 2**32) == "22003"
    assert api("insert into n values (3); select * from squares") == [[9]]


@pytest.mark.parametrize(
    "action",
    [
        "when new.a * 2 > 0 begin select 1",
        "when (select max(a) * 2 from n) > 0 begin select 1",
        "begin delete from log where new.a + new.a between 1 and a",
        "begin insert into log select 1 from n group by a having max(a) * 2 > 0",
        "begin insert into log values (case new.a * 2 when 0 then 0 else 1 end)",
    ],
)
def test_a_condition_in_a_trigger_detects_overflow(api, action):
    api("create table n (a bigint); create table log (a bigint); insert into log values (0)")
    api(f"create trigger checks after insert on n {action}; end")
    assert api.error("insert into n values (?)", 2**62) == "22003"
    assert api("insert into n values (3); select * from n") == [[3]]


def test_a_table_that_is_rebuilt_keeps_one_check_for_overflow(api):
    api("create table n (a bigint, b bigint as (iif(typeof(a) = 'integer', a, 0) * 2))")
    [[definition]] = api("select sql from sqlite_schema where name = 'n'")
    api(f"drop table n; {definition}")
    assert api("select sql from sqlite_schema where name = 'n'")[0][0].count("abs") == 1
    assert api.error("insert into n values (?)", 2**62) == "22003"


@pytest.mark.parametrize(
    "on_port, action",
    [
        (True, "when (select p from t where k = new.k) > 0 begin update log set p = 20"),
        (True, "begin delete from log; insert into log (p) values ((select p from t where k = new.k))"),
        (False, "begin update log set p = (select p from t where k = new.k)"),
        (False, "begin update log set (k, p) = (select k, p from t where k = new.k)"),
        (False, "begin insert into log (id) values (1) on conflict do update set p = (select p from t where k = new.k)"),
    ],
)
def test_a_subquery_in_a_trigger_has_at_most_one_row(node, api, tmp_path, on_port, action):
    api(f"""{SCHEMA}; create table inbox (k text);
        create table log (id integer primary key, k text, p integer); insert into log values (1, 'x', 0)""")
    with connect(address(node, api.name)) as port:
        (port.execute if on_port else api)(f"create trigger copy after insert on inbox {action}; end")

    assert api.error("insert into inbox values ('a')") == "21000"
    assert api("insert into inbox values ('none'), ('b'); select p from log") == [[20]]

    node.run("db", "export", api.name, tmp_path / "copy.sqlite")
    with contextlib.closing(sqlite3.connect(tmp_path / "copy.sqlite")) as other:
        other.execute("insert into inbox values ('b')")
        with pytest.raises(sqlite3.IntegrityError, match="more than one row"):
            other.execute("insert into inbox values ('a')")


def test_other_subqueries_in_a_trigger_follow_sqlite(api):
    api(f"""{SCHEMA}; create table inbox (k text); create table log (p integer);
        create trigger copy after insert on inbox begin
            update log set p = 0;
            insert into log values ((select p from t where k = new.k order by p));
        end""")
    assert api("insert into inbox values ('a'); select p from log") == [[10]]


def test_text_in_a_sum_must_be_a_number(api):
    api("create table amounts (x text); insert into amounts values ('900'), (' 1.5'), (null)")
    assert api("select sum(x), max(abs(x)) from amounts") == [[901.5, 900]]

    api("insert into amounts values ('12,426')")
    for function in ("sum", "avg", "total", "abs", "round"):
        assert api.error(f"select {function}(x) from amounts") == "22P02"

"""Typed SQL through the HTTP API, the CLI and the PostgreSQL port, on new tables and on imported ones."""

import contextlib
import math
import sqlite3
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal

import psycopg
import pytest
import test_rest
from conftest import made
from databases import Refused, request, sql
from test_postgres import (
    NAMES,
    POSTGRES,
    address,
    connect,
    create,
    rows,
    sqlstate,
    with_asyncpg,
)

UUID = "0f8fad5b-d9cb-469f-a165-70867728950e"


@pytest.fixture(scope="module")
def node():
    for cluster in made():
        yield cluster.found(*POSTGRES)


class Api:
    """Runs a script, and returns the rows of its last statement."""

    def __init__(self, node, name):
        self.node, self.name, self.url = node, name, address(node, name)

    def __call__(self, query, *parameters):
        return request(self.node, self.name, query, parameters=parameters)["results"][
            -1
        ]["rows"]

    def error(self, query, *parameters):
        with pytest.raises(Refused) as raised:
            self(query, *parameters)
        return raised.value.sqlstate

    def plan(self, query, *parameters):
        return " ".join(
            row[-1] for row in self(f"explain query plan {query}", *parameters)
        )


@pytest.fixture
def api(node):
    return Api(node, create(node))


@pytest.fixture
def db(api):
    with connect(api.url) as connection:
        yield connection


def imported(node, path, script):
    with contextlib.closing(sqlite3.connect(path)) as source:
        source.executescript(script)
    name = next(NAMES)
    node.run("db", "import", name, path)
    return Api(node, name)


@pytest.mark.parametrize(
    ("declared", "value", "change", "expected"),
    [
        ("numeric(10, 2)", "5.00", "v / 2", 2.5),
        ("numeric(10, 2)", "99.00", "v * 15 / 100", 14.85),
        ("numeric(10, 2)", "0.10", "v + 0.20", 0.3),
        ("numeric(10, 2)", "19.99", "v * 1.19", 23.79),
        ("numeric(10, 2)", "1.005", "v", 1.01),
        ("numeric", "0.1", "v * 3", 0.3),
        ("integer", "1999", "v * 1.19", 2379),
        ("date", "'2001-01-01'", "v + 30", "2001-01-31"),
        ("date", "'2028-01-31T10:00'", "v + interval '1 month'", "2028-02-29"),
        (
            "timestamptz",
            "'2030-01-31T14:00+02:00'",
            "v - interval '90 minutes'",
            "2030-01-31 10:30:00",
        ),
        ("interval", "'36 hours'", "v / 2 + '1 day'", "1 day 18:00:00"),
        ("boolean", "'yes'", "not v", 0),
        ("uuid", f"'{UUID.upper()}'", "v", UUID),
    ],
)
def test_the_cli_computes_by_type(node, api, declared, value, change, expected):
    script = f"create table t (v {declared}); insert into t values ({value}); update t set v = {change}; select v from t"
    assert sql(node, api.name, script) == [[expected]]


def test_errors_change_nothing(api, db):
    api("""create table t (i integer, m numeric(4, 2), n numeric, v varchar(2), d date, b boolean, j json, z timestamptz);
        insert into t (i, m, n, d, z) values (1, 1, 1, '2030-01-01', now()), (9223372036854775807, 99, 0, '9999-12-31', null)""")
    before = api("select * from t")
    expected = {
        "update t set i = i + 1": "22003",
        "update t set m = m * 2": "22003",
        "update t set n = m / 7": "22003",
        "update t set m = 1 / n": "22012",
        "update t set v = 'abc'": "22001",
        "update t set d = d + 1": "22008",
        "update t set d = '2030-02-30'": "22P02",
        "update t set d = 2030-01-31": "42804",
        "update t set b = 2": "22P02",
        "update t set j = '{a}'": "22P02",
        "update t set j = '12345678901234567890123'": "22003",
        "update t set i = 'n/a'": "22P02",
        "delete from t where d > 2020": "42883",
        "delete from t where z - 7 < d": "42883",
        "delete from t where d * 2 > 0": "42883",
        "delete from t where v regexp '(' or 'a' regexp '('": "2201B",
        "update t set m = sqrt(- m)": "22003",
    }
    assert {query: api.error(query) for query in expected} == expected
    # The port refuses values that PostgreSQL can store, and has PostgreSQL's code for a negative root.
    expected |= {
        "update t set n = m / 7": "0A000",
        "update t set d = d + 1": "0A000",
        "update t set j = '12345678901234567890123'": "0A000",
        "update t set m = sqrt(- m)": "2201F",
    }
    assert {query: sqlstate(db, query) for query in expected} == expected
    # A failed statement does not end this transaction, so it must undo its own rows.
    opened = request(
        api.node, api.name, "begin; update t set m = m * 2", interactive=True
    )
    assert opened["sqlstate"] == "22003"
    assert "error" not in request(
        api.node,
        api.name,
        "commit",
        interactive=True,
        transaction=opened["transaction"],
    )
    assert api("select * from t") == before


def test_parameters_take_the_type_of_their_column(api, db):
    api(
        "create table t (id integer, m numeric(8, 2), d date, z timestamptz, b boolean)"
    )
    api(
        "insert into t values (?, ?, ?, ?, ?)",
        "1",
        1.005,
        "2030-01-01T00:00:00",
        "2030-01-01T12:00+02:00",
        "true",
    )
    assert api("select * from t") == [[1, 1.01, "2030-01-01", "2030-01-01 10:00:00", 1]]
    for test, parameters in {
        "(z, id) > (?, ?)": ["2030-01-01T09:00:00Z", 1],
        "z = $2 and d = $1": ["2030-01-01T00:00", "2030-01-01T10:00:00Z"],
        "b = :flag and :flag = b and m * @factor = 3.03": ["yes", 3],
        "d + ? = '2030-01-31' and id * ? = 1.19": [30, 1.19],
        "z between ? and ?": [1893492000, 1893492001],
    }.items():
        assert api(f"select count(*) from t where {test}", *parameters) == [[1]], test
    assert (
        api.error("insert into t (d) values (?)", "soon")
        == api.error("delete from t where id > ?", "abc")
        == "22P02"
    )
    assert rows(
        db, "select id / %s from t where d >= %s", Decimal(2), datetime(2030, 1, 1)
    ) == [(Decimal("0.5"),)]

    async def scenario(pg):
        row = await pg.fetchrow(
            "select z + $1, d + $2, (select avg(m) / 3 from t), z - d from t where b = $3",
            timedelta(hours=1),
            1,
            True,
        )
        assert tuple(row) == (
            datetime(2030, 1, 1, 11, tzinfo=UTC),
            date(2030, 1, 2),
            Decimal("0.33666666666666666667"),
            timedelta(hours=10),
        )

    with_asyncpg(api.url, scenario)


def test_copy_applies_sizes(db):
    db.execute("create table t (m numeric(4, 2), v varchar(2), l interval)")
    with db.cursor().copy("copy t from stdin csv") as copy:
        copy.write("1.005,ab,90 minutes\n")
    with (
        pytest.raises(
            psycopg.errors.StringDataRightTruncation, match="line 1: column t.v"
        ),
        db.cursor().copy("copy t from stdin csv") as copy,
    ):
        copy.write("1,abc,\n")
    assert rows(db, "select m, v, l::text from t") == [
        (Decimal("1.01"), "ab", "01:30:00")
    ]


@pytest.mark.parametrize(
    "key",
    [
        "id serial primary key, v text",
        "id bigserial not null, v text, constraint key primary key (id)",
    ],
)
def test_serial_ids_never_repeat(api, db, key):
    api(f"create table a ({key})")
    db.execute(f"create table b ({key})")
    for table in "ab":
        api(f"insert into {table} (v) values ('a'), ('b'); delete from {table}")
        assert api(f"insert into {table} (v) values ('c') returning id") == [[3]]


def test_keys_are_never_null(api):
    api(
        "create table a (id bigint primary key /* kept */, v); create table b (x, y text, primary key (x, y))"
    )
    assert (
        api.error("insert into a (v) values (1)")
        == api.error("insert into b values (1, null)")
        == "23502"
    )
    assert api("select sql from sqlite_schema where name = 'a'") == [
        ["CREATE TABLE a (id bigint primary key NOT NULL /* kept */, v)"]
    ]
    assert (
        api.error("create table c (id integer primary key, n serial)")
        == api.error("alter table a add n serial")
        == "0A000"
    )


def test_definitions_are_typed(api):
    api("""create table t (id integer primary key, m numeric(8, 2) check (m + 0.2 <> 0.3), made date default current_timestamp,
            due date, tax numeric(8, 2) as (m * 19 / 100), token uuid default gen_random_uuid(), at timestamptz default now());
        create table log (half numeric(8, 2), due date);
        create trigger audit after insert on t when new.due > '2030-01-01T00:00' begin
            insert into log values (new.m / 2, new.due + 30); update log set half = half / 2;
        end;
        create view totals as select sum(m) / 2 as half, max(due) - min(due) as days from t;
        create unique index late on t (due + 1) where due > '2030-01-01T00:00';
        insert into t (m, due) values (5, '2030-01-02'), (2, '2030-01-01');
        alter table t add flag boolean default 'yes'::boolean;
        create table copy as select due, m, m * 2 as double from t""")
    assert api("select * from log") + api("select * from totals") == [
        [1.25, "2030-02-01"],
        [3.5, 1],
    ]
    assert api("with t as (select 0) select half from totals") == [[3.5]]
    assert api(
        "select tax, length(made), length(token), at <= now(), flag from t where id = 1"
    ) == [[0.95, 10, 36, 1, 1]]
    assert api("select due + 1, m / 2, double / 4 from copy limit 1") == [
        ["2030-01-03", 2.5, 2.5]
    ]
    assert api.error("insert into t (m) values (0.1)") == "23514"
    assert api(
        "insert into t (due) values ('2030-01-02') on conflict (due + 1) where due > '2030-01-01' do update set m = m / 2 returning m"
    ) == [[2.5]]
    assert api.error("create table failed as select m / 0 as m from t") == "22012"
    assert api.error("select * from failed") == "42P01"


def test_indexes_are_used(api, db):
    api("""create table t (id integer primary key, m numeric(8, 2), d date, z timestamptz, u uuid, s text, j jsonb);
        create index m on t (m); create index d on t (d); create index z on t (z); create index u on t (u);
        create index s on t (s); create index j on t (j ->> 'name'); create index twice on t (m * 2)""")
    for test in [
        "id = 2 * 3",
        "m > 10::numeric / 3",
        "m * 2 = 3",
        "d > current_date - 7",
        "d >= now() - interval '1 week'",
        "z between '2030-01-31T09:00:00Z' and '2030-01-31'::date + 1",
        f"u in ('{UUID.upper()}')",
        "j ->> 'name' = 'Ada'",
    ]:
        assert api.plan(f"select * from t where {test}").startswith("SEARCH"), test
        assert rows(db, f"explain query plan select * from t where {test}")[0][
            -1
        ].startswith("SEARCH"), test
    assert (
        api.plan("select * from t where z > ? and m <> ? order by z", "2030-01-01", 1)
        == "SEARCH t USING INDEX z (z>?)"
    )
    for query in ["order by z desc limit 1", "where s like 'a%'"]:
        [step] = rows(db, f"explain query plan select * from t {query}")
        assert "USING INDEX" in step[-1], query


def test_the_dialects(api, db):
    api("create table t (s text); insert into t values ('a'), ('A'), (null)")
    query = "select s, s like 'a', cast(2.5 as integer), substr('abc', -1), 0.1 + 0.2 from t order by s"
    assert api(query) == [
        [s, like, 2, "c", 0.1 + 0.2] for s, like in [(None, None), ("A", 1), ("a", 1)]
    ]
    assert rows(db, query) == [
        (s, like, 3, "abc", Decimal("0.3"))
        for s, like in [("A", False), ("a", True), (None, None)]
    ]
    assert api("select (select s from t), 1 / 0") == [["a", None]]
    assert api("select s::text from t order by 1 limit ?, ?", 1, 2) == [["A"], ["a"]]
    refused = {
        "select (select s from t)": "21000",
        "select s > 9 from t": "42883",
        "select '1' || 2 * 3": "0A000",
        "select false = 1 in (2)": "0A000",
        "select 1 union select 2 intersect select 2": "0A000",
    }
    assert {query: sqlstate(db, query) for query in refused} == refused
    api("create view either as select s from t where s like 'a'")
    db.execute("create view exact as select s from t where s like 'a'")
    counts = "select (select count(*) from either), (select count(*) from exact)"
    assert api(counts) == [list(row) for row in rows(db, counts)] == [[2, 1]]


def test_functions(api, db):
    [row] = api(
        "select tan(1), log(2, 8), log(100), atan2(1, 1), degrees(pi()), trunc(-1.5), mod(7, 4), sqrt(-1), greatest(1, null, 2)"
    )
    assert row == pytest.approx([math.tan(1), 3, 2, math.pi / 4, 180, -1, 3, None, 2])
    assert api(
        "select 'tea' regexp '^t.a$', 'Tea' ~ 'tea', 'Tea' ~* 'tea', null regexp 'a', 12 regexp '\\d{2}'"
    ) == [[1, 0, 1, None, 1]]
    with db.transaction():
        [(first,)], [(second, stamp)] = (
            rows(db, "select now()"),
            rows(db, "select now(), current_timestamp"),
        )
    assert first == second == stamp < rows(db, "select now()")[0][0]
    assert abs(first - datetime.now(UTC)) < timedelta(minutes=1)


def test_missing_features_point_to_real_postgres(db):
    for query in [
        "select * from pg_class",
        "select * from pg_catalog.pg_proc",
        "select * from information_schema.tables",
        "select array[1, 2]::int[]",
        "select to_tsvector('a')",
        "create extension vector",
        "listen channel",
    ]:
        with pytest.raises(
            psycopg.Error, match="stead db create NAME --engine postgres"
        ):
            db.execute(query)
    with pytest.raises(psycopg.Error, match="no such table: missing$"):
        db.execute("select * from missing")


def test_imported_values_compare_by_their_meaning(node, tmp_path):
    api = imported(node, tmp_path / "old.sqlite", f"""
        create table t (id integer primary key, z timestamptz, b boolean, u uuid, d date); create index z on t (z);
        insert into t values (1, '2030-01-31T12:00:00Z', 'true', '{UUID.upper()}', '2030-01-31 10:00:00'),
            (2, '2030-01-31 13:00:00', 0, '{UUID}', '2030-01-31'), (3, '2030-01-31T13:00:00+02:00', 1, null, null);
        create view late as select id, d + 1 as next from t where z > '2030-01-31T11:30:00Z';
        create table broken (d date); insert into broken values ('soon'), ('2001-01-01');
        create table keyless (id serial primary key, v);""")  # fmt: skip
    expected = {
        "select id from t order by z": [[3], [1], [2]],
        "select id from t where z = '2030-01-31 12:00:00+00'": [[1]],
        "select id from t where not b": [[2]],
        "select count(distinct u), max(z), sum(b) from t where d = '2030-01-31'": [
            [1, "2030-01-31 13:00:00", 1]
        ],
        "select * from late order by id": [[1, "2030-02-01"], [2, "2030-02-01"]],
    }
    assert {query: api(query) for query in expected} == expected
    assert api("select z from t where id = 1") + api(
        "select d::text from broken limit 1"
    ) == [["2030-01-31T12:00:00Z"], ["soon"]]
    assert api.error("delete from broken where d < '2020-01-01'") == "22P02"
    assert api("select id from t where z >= '2030-01' and d <> '' order by id") == [
        [1],
        [2],
    ]
    assert api.error("insert into keyless (v) values (1)") == "23502"
    lookup = "select * from t where z = '2030-01-31'"
    assert api.plan(lookup).startswith("SCAN")
    api("update t set z = z::timestamptz, b = b, u = u::uuid, d = d::date; reindex t")
    assert api.plan(lookup).startswith("SEARCH")
    assert {query: api(query) for query in expected} == expected


def test_an_application_keeps_its_own_spellings(node, tmp_path):
    moment, shifted = "2024-01-15T10:00:00.000Z", "2024-01-15T12:00:00+02:00"
    api = imported(node, tmp_path / "own.sqlite", f"""
        create table k (d datetime primary key, n int); insert into k values ('{moment}', 1);
        create table f (d datetime references k (d));
        create table e (t datetime, day date); insert into e values ('{shifted}', '2024-01-15 10:30:00');
        create table blank (t datetime); insert into blank values ('');""")  # fmt: skip
    api(f"insert into k values ('{moment}', 1) on conflict (d) do update set n = n + 1")
    assert api("select * from k") == [[moment, 2]]
    assert api.error("insert into k values ('soon', 1)") == "22P02"
    api("insert into f select d from k")
    assert api("select count(*) from f where d = '2024-01-15 10:00'") == [[1]]
    assert api(f"select count(*) from e where t = '{moment}' and t = $1::timestamptz", shifted) == [[1]]
    api("create table rebuilt (t datetime, day date); insert into rebuilt select * from e")
    assert api("select * from rebuilt") == [[shifted, "2024-01-15 10:30:00"]]
    assert api("create table copied as select * from blank; select * from copied") == [[""]]
    assert api.error(f"insert into e (t) values ('{shifted}')") == "22009"


def test_sqlite_idioms_keep_working(api):
    api("create table s (n int, at timestamp default (strftime('%s', 'now'))); insert into s (n) values (22)")
    assert api("select typeof(at) from s where at > strftime('%s', 'now', '-1 hour')") == [["integer"]]
    assert api("create table ratios as select n / 7.0 as x from s; select round(x, 9) from ratios") == [[3.142857143]]


def test_unix_times_keep_working(api):
    api("create table t (z timestamp); insert into t values ('2030-01-01')")
    later = "select count(*) from t where z > '2029-01-01'"
    assert api(later) == [[1]]
    api("insert into t values (?)", 1900000000)
    assert api(later) + api("select count(*) from t where z < 1899999999") == [[2], [1]]
    api("delete from t where typeof(z) = 'text'")
    assert api("select max(z), z / 100, z - z, date(z, 'unixepoch') from t") == [
        [1900000000, 19000000, 0, "2030-03-17"]
    ]


def test_other_programs_can_use_an_export(node, api, tmp_path):
    api("""create table t (id serial primary key, m numeric(8, 2) not null default 0 check (m >= 0), n integer default (unixepoch()),
            z timestamptz default current_timestamp, b boolean default false, j json, name text as (j ->> 'name'));
        create table log (m numeric(8, 2), count integer);
        create trigger audit after insert on t begin insert into log values (new.m, 0); update log set count = count + 1; end;
        create view doubled as select m * 2 from t;
        insert into t (m) values (10::numeric / 3)""")
    node.run("db", "export", api.name, tmp_path / "copy.sqlite")
    with contextlib.closing(sqlite3.connect(tmp_path / "copy.sqlite")) as other:
        other.execute("insert into t (m) values (1)")
        assert other.execute("select * from doubled").fetchall() == [(6.66,), (2,)]
        assert other.execute("pragma integrity_check").fetchall() == [("ok",)]


def test_rest_reads_views_and_stores_values_by_type(cluster):
    schema = """create table t (id integer primary key, m numeric(8, 2), v varchar(2), z timestamp);
        insert into t values (1, 5, 'a', '2030-01-01'); create view h as select id, m / 2 as half from t"""
    rest = test_rest.create(cluster.found("--enable", "rest"), schema)
    later = "select count(*) from t where z > '2029-01-01'"
    assert rest.sql(later) == [[1]]
    assert rest.get("h?half=gt.2.2") == [{"id": 1, "half": 2.5}]
    assert rest("POST", "t", {"v": "abc"}).status == 400
    assert rest("PATCH", "t?id=eq.1", {"v": "abc"}).status == 400
    assert rest("PATCH", "t?id=eq.1", {"z": 1900000000}).status == 204
    assert rest.sql(later) == [[1]]

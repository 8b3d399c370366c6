"""The PostgreSQL protocol with psql, psycopg, asyncpg, node-postgres and pgbench."""

import asyncio
import contextlib
import io
import itertools
import os
import socket
import sqlite3
import struct
import subprocess
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from urllib.parse import quote, urlsplit
from uuid import UUID

import asyncpg
import databases
import psycopg
import pytest
from conftest import made
from nodes import PATIENCE, wait_for
from psycopg.types.json import Json, Jsonb

POSTGRES = ("--enable", "postgres")
ENDLESS = "with recursive n(i) as (select 1 union all select i + 1 from n) select count(*) from n"
NAMES = (f"db{number}" for number in itertools.count())
SAMPLES = {
    "bigint": -(2**63),
    "real": 1.5e-7,
    "text": "tab\t, \"quote\" 'é' \\ \r\n",
    "bytea": b"\x00\xff\\",
    "boolean": True,
    "numeric(12, 2)": Decimal("-10000.05"),
    "uuid": UUID("0f8fad5b-d9cb-469f-a165-70867728950e"),
    "date": date(1999, 12, 31),
    "time": time(23, 59, 1, 500),
    "timestamp": datetime(1969, 7, 20, 20, 17, 40, 120000),
    "timestamp with time zone": datetime(
        2030, 1, 1, 1, 0, tzinfo=timezone(timedelta(hours=5, minutes=30))
    ),
}
COLUMNS = ", ".join(f"c{number} {name}" for number, name in enumerate(SAMPLES))
ROWS = [tuple(SAMPLES.values()), (None,) * len(SAMPLES)]


@pytest.fixture(scope="module")
def node():
    for cluster in made():
        yield cluster.found(*POSTGRES)


def address(node, database, key=None):
    key, endpoint = key or node.ready, urlsplit(node.ready["endpoints"]["postgres"])
    return f"postgresql://{key['access_key']}:{quote(key['secret_key'], safe='')}@{endpoint.netloc}/{quote(database)}"


def create(node):
    name = next(NAMES)
    node.run("db", "create", name)
    return name


@pytest.fixture
def url(node):
    return address(node, create(node))


@pytest.fixture
def db(url):
    """A connection to a new database with a table `t`."""
    with connect(url) as connection:
        connection.execute("create table t (id integer primary key, name text)")
        yield connection


def connect(url, **options):
    return psycopg.connect(url, autocommit=True, **options)


def rows(db, sql, *parameters):
    return db.execute(sql, parameters or None).fetchall()


def ids(db):
    return [row[0] for row in rows(db, "select id from t order by id")]


def sqlstate(db, sql, *parameters):
    with pytest.raises(psycopg.Error) as raised:
        db.execute(sql, parameters or None)
    return raised.value.sqlstate


def refusal(url, **options):
    with pytest.raises(psycopg.OperationalError) as raised:
        connect(url, **options)
    return str(raised.value)


def psql(url, *commands):
    """The output without its alignment."""
    line = [
        "psql",
        "-X",
        "-v",
        "ON_ERROR_STOP=1",
        url,
        *(f"--command={command}" for command in commands),
    ]
    done = subprocess.run(
        line, capture_output=True, text=True, timeout=PATIENCE, check=False
    )
    assert (done.returncode, done.stderr) == (0, ""), commands
    return " ".join(done.stdout.split())


def with_asyncpg(url, scenario):
    async def run():
        async with (
            asyncpg.create_pool(url, min_size=1, max_size=1) as pool,
            pool.acquire() as connection,
        ):
            await scenario(connection)

    asyncio.run(run())


def cancel_endless_query(db):
    with ThreadPoolExecutor() as pool:
        running = pool.submit(sqlstate, db, ENDLESS)
        # A cancel request that arrives before the query has no effect.
        wait_for(lambda: db.cancel_safe() or running.done())
        assert running.result() == "57014"
    db.cancel_safe()
    assert rows(db, "select 1") == [(1,)]


@pytest.mark.parametrize("placeholder", ["%t", "%b"])
def test_types_round_trip(db, placeholder):
    db.execute(f"create table v ({COLUMNS}); create table j (a json, b jsonb)")
    db.cursor().executemany(
        f"insert into v values ({', '.join([placeholder] * len(SAMPLES))})", ROWS
    )
    db.execute(
        f"insert into j values ({placeholder}, {placeholder})",
        (Json({"a": [None]}), Jsonb(7)),
    )
    for binary in (False, True):
        assert db.execute("select * from v", binary=binary).fetchall() == ROWS
        assert db.execute("select * from j", binary=binary).fetchall() == [
            ({"a": [None]}, 7)
        ]
    assert rows(db, "select datetime(c10), c10::text from v limit 1") == [
        (datetime(2029, 12, 31, 19, 30), "2029-12-31 19:30:00+00")
    ]
    assert rows(db, "select max(c7), count(*) > 1, 1.0, zeroblob(1), null from v") == [
        (SAMPLES["date"], True, 1.0, b"\0", None)
    ]


def test_casts(db):
    sql = r"select '12'::int + 1, 2.6::bigint::text, cast('2030-01-02' as date), E'a\\b\n', '::', (1 + 1)::bool"
    assert rows(db, sql) == [(13, "3", date(2030, 1, 2), "a\\b\n", "::", True)]
    result = db.execute("select count(*), 1 + 1, t.id::text, 2 as two from t group by 3")
    assert [column.name for column in result.description] == [
        "count",
        "?column?",
        "id",
        "two",
    ]
    db.execute("create table d (id serial primary key, doc jsonb default '{}'::jsonb)")
    assert rows(db, "insert into d default values returning *") == [(1, {})]
    assert [
        sqlstate(db, f"select {cast}")
        for cast in ("'x'::int", "3000000000::int", "1::money")
    ] == ["22P02", "22003", "0A000"]


def test_a_quotient_is_an_exact_decimal(db):
    db.execute("create table m (p numeric(8, 2)); insert into m values (5.00)")
    [row] = rows(db, "select p * 2, p / 2, (p / 2) + p, p / 2.0 from m")
    assert [repr(value) for value in row] == [
        f"Decimal('{text}')"
        for text in ("10.00", f"{2.5:.16f}", f"{7.5:.16f}", f"{2.5:.16f}")
    ]


def test_a_value_that_does_not_fit_is_an_error(node, tmp_path):
    with contextlib.closing(sqlite3.connect(tmp_path / "v.sqlite")) as source:
        source.executescript(
            "create table v (n integer, b boolean, d date, f real); insert into v values ('n/a', 2, '2030-02-30', 'x')"
        )
    name = next(NAMES)
    node.run("db", "import", name, tmp_path / "v.sqlite")
    with connect(address(node, name)) as db:
        check_values_that_do_not_fit(db)


def check_values_that_do_not_fit(db):
    for column, binary in itertools.product("nbdf", (False, True)):
        with pytest.raises(
            psycopg.errors.DatatypeMismatch, match=f'column "{column}" has type'
        ):
            db.execute(f"select {column} from v", binary=binary)
    assert sqlstate(db, "update v set f = 1 returning n") == "42804"
    assert sqlstate(db, "insert into v (n) values (%s)", "abc") == "22P02"
    assert sqlstate(db, "insert into v (f) values (%s)", float("nan")) == "0A000"
    assert sqlstate(db, "insert into v (f) values (%s)", Decimal(1) / 3) == "0A000"
    assert sqlstate(db, b"insert into v (n) values ('\xff')") == "22021"
    assert rows(db, "select n::text, f::text from v") == [("n/a", "x")]


def test_sqlstates(db):
    db.execute(
        "create table c (id integer not null references t check (id > 0)); insert into t values (1, 'a')"
    )
    expected = {
        "insert into t values (1, 'b')": "23505",
        "insert into c values (2)": "23503",
        "insert into c values (null)": "23502",
        "insert into c values (0)": "23514",
        "select * from missing": "42P01",
        "select missing from t": "42703",
        "selec 1": "42601",
        "select 'open": "42601",
        "listen channel": "0A000",
        "select * from pg_catalog.pg_proc": "0A000",
        "copy t to 'file'": "0A000",
        "savepoint s": "25P01",
        "deallocate missing": "26000",
        "show missing": "0A000",
        "set server_version = '1'": "55P02",
    }
    assert {sql: sqlstate(db, sql) for sql in expected} == expected


def test_scripts_and_pipelines_are_atomic(db):
    assert (
        sqlstate(db, "insert into t values (1, 'a'); insert into t values (1, 'b')")
        == "23505"
    )
    with pytest.raises(psycopg.errors.UniqueViolation):
        db.cursor().executemany(
            "insert into t (id) values (%s)", [(1,), (2,), (1,), (3,)]
        )
    assert ids(db) == []
    assert (
        sqlstate(
            db,
            "begin; insert into t (id) values (1); commit; insert into t (id) values (2); selec",
        )
        == "42601"
    )
    assert ids(db) == [1]
    tags = [
        db.execute(sql).statusmessage
        for sql in (
            "update t set name = 'x'",
            "with n as (select 1) delete from t",
            "-- none",
        )
    ]
    assert tags == ["UPDATE 1", "DELETE 1", None]


def test_transactions(db, url):
    status = psycopg.pq.TransactionStatus
    db.execute(
        "start transaction isolation level repeatable read, read write; insert into t (id) values (1); savepoint s"
    )
    assert db.info.transaction_status == status.INTRANS
    assert [
        sqlstate(db, "insert into t (id) values (2), (1)"),
        sqlstate(db, "select 1"),
    ] == ["23505", "25P02"]
    assert db.info.transaction_status == status.INERROR
    db.execute("rollback to savepoint s; insert into t (id) values (3); commit")
    db.execute("begin; insert into t (id) values (4)")
    assert sqlstate(db, "select missing") == "42703"
    with connect(url) as other:
        other.execute("insert into t (id) values (5)")
        assert db.execute("commit").statusmessage == "ROLLBACK"
        db.execute("begin; select * from t")
        other.execute("insert into t (id) values (6)")
    assert sqlstate(db, "delete from t") == "40001"
    db.execute("rollback; begin read only")
    assert sqlstate(db, "delete from t") == "25006"
    db.execute(
        "rollback; create table c (id integer references t deferrable initially deferred)"
    )
    db.execute("begin immediate; insert into c values (9)")
    assert sqlstate(db, "commit") == "23503"
    assert (db.info.transaction_status, ids(db), rows(db, "select * from c")) == (
        status.IDLE,
        [1, 3, 5, 6],
        [],
    )


def test_variables_timeouts_and_cancellation(url):
    with connect(
        url, application_name="first", options="-c statement_timeout=1h"
    ) as db:
        db.execute(
            "begin; set application_name to 'undone'; rollback; begin; set local statement_timeout = 5000; commit"
        )
        assert rows(db, "show application_name") + rows(
            db, "show statement_timeout"
        ) == [("first",), ("1h",)]
        db.execute("set application_name = second; set statement_timeout = '50ms'")
        assert db.info.parameter_status("application_name") == "second"
        assert sqlstate(db, ENDLESS) == "57014"
        db.execute("discard all")
        assert db.info.parameter_status("application_name") == "first"
        cancel_endless_query(db)
        assert rows(db, "select current_database()") == [(db.info.dbname,)]


@pytest.mark.parametrize(
    "options",
    ["", "(format csv, header)", "csv delimiter ';' null 'nil' escape '\\'", "binary"],
)
def test_copy_round_trip(db, options):
    db.execute(f"create table source ({COLUMNS}); create table target ({COLUMNS})")
    expected = [*ROWS, (*ROWS[1][:2], "", *ROWS[1][3:])]
    with db.cursor().copy("copy source from stdin") as copy:
        for row in expected:
            copy.write_row(row)
    with db.cursor().copy(f"copy (select * from source) to stdout {options}") as copy:
        data = b"".join(copy)
    with db.cursor().copy(f"copy public.target from stdin {options}") as copy:
        for start in range(0, len(data), 7):
            copy.write(data[start : start + 7])
    assert rows(db, "select * from target") == expected


def test_copy_is_atomic_and_names_the_line(db):
    def load(data):
        with db.cursor() as cursor:
            with cursor.copy("copy t (id, name) from stdin csv") as copy:
                copy.write(data)
            return cursor.rowcount

    # Three batches.
    good = "".join(f"{number},{'x' * 3000}\r\n" for number in range(800))
    for last, message in {
        "0,a": "UNIQUE",
        "x,a": "column id",
        "900": "expected 2 columns",
        '900,"a': "unterminated",
    }.items():
        with pytest.raises(psycopg.Error, match=f"COPY t, line 801: {message}"):
            load(good + last)
    with (
        pytest.raises(ZeroDivisionError),
        db.cursor().copy("copy t from stdin csv") as copy,
    ):
        copy.write(good)
        raise ZeroDivisionError
    assert ids(db) == []
    assert load("\ufeff" + good) == 800
    assert rows(db, "select * from t") == [
        (number, "x" * 3000) for number in range(800)
    ]


def test_asyncpg_infers_types(db, url):
    async def scenario(pg):
        await pg.execute(f"create table v ({COLUMNS})")
        await pg.execute(
            f"insert into v values ({', '.join(f'${n + 1}' for n in range(len(SAMPLES)))})",
            *ROWS[0],
        )
        await pg.copy_records_to_table("v", records=ROWS)
        assert [tuple(row) for row in await pg.fetch("select * from v")] == [
            ROWS[0],
            *ROWS,
        ]
        for number, value in enumerate(ROWS[0]):
            assert (
                await pg.fetchval(
                    f"select count(*) from v as x where x.c{number} = $1", value
                )
                == 2
            )
        await pg.executemany(
            "insert into t (name, id) values ($1, $2)", [("a", 1), ("b", 2), ("c", 3)]
        )
        for sql, parameters, expected in [
            ("select name from t order by id limit $1 offset $2", (1, 2), "c"),
            ("select $2::text || ($1::int + 1)", (41, "n"), "n42"),
            (
                "select sum(id) * 1.5 from t where id between $1 and $2 and name like $3",
                (2, 3, "%"),
                Decimal("7.5"),
            ),
            (
                "select n from (select count(*) n from t where id not in ($1, $2)) where n > $3",
                (1, 9, 0),
                2,
            ),
            ("select exists (select 1 from t where $1 < id)", (2,), True),
            ("select case when id = $1 then id else $2 end from t", (5, 7), 7),
            (
                "select coalesce(max(c9), $1) from v",
                (datetime.min.replace(year=2),),
                SAMPLES["timestamp"],
            ),
            ("select value from json_each('[4]')", (), 4),
            (
                "with n(i) as (select value from generate_series(1, 9)) select max(i) from n where i < $1",
                (5,),
                4,
            ),
            (
                "update t set id = id + $1, name = $2 where id = $3 returning id * 2",
                (10, "z", 3),
                26,
            ),
            (
                "insert into t values ($1, $2) on conflict do update set name = $3 returning name",
                (1, "x", "y"),
                "y",
            ),
        ]:
            value = await pg.fetchval(sql, *parameters)
            assert (value, type(value)) == (expected, type(expected)), sql

    with_asyncpg(url, scenario)


def test_asyncpg_portals_and_schema_changes(db, url):
    async def scenario(pg):
        with pytest.raises(asyncpg.UniqueViolationError):
            await pg.executemany(
                "insert into t values ($1, $2)",
                [(number % 50, "x" * 2000) for number in range(51)],
            )
        await pg.execute(
            "insert into t select value, hex(zeroblob(2000)) from generate_series(1, 600)"
        )
        async with pg.transaction(isolation="serializable"):
            up, down = (
                await pg.cursor("select * from t"),
                await pg.cursor("select * from t order by id desc"),
            )
            pages = [await cursor.fetch(400) for cursor in (up, down, up, down)]
            assert [(page[0]["id"], len(page)) for page in pages] == [
                (1, 400),
                (600, 400),
                (401, 200),
                (200, 200),
            ]
        select = "select * from t where id = $1"
        assert len(await pg.fetchrow(select, 1)) == 2
        db.execute("alter table t add column flag boolean default true")
        assert (await pg.fetchrow(select, 1))["flag"] is True
        db.execute("alter table t drop column name")
        async with pg.transaction():
            assert tuple(await pg.fetchrow("select * from t")) == (1, True)
        output = io.BytesIO()
        await pg.copy_from_query(
            "select id, flag from t where id < 3",
            output=output,
            format="csv",
            header=True,
        )
        assert output.getvalue() == b"id,flag\n1,t\n2,t\n"

    with_asyncpg(url, scenario)


def test_node_postgres(url):
    assert databases.javascript("node_postgres.mjs", url).strip() == "passed"


@pytest.mark.essential
def test_psql_describes_the_schema(db, url):
    db.execute("""
        create table "Order items" (id integer references t on delete cascade, code text not null default 'x' unique);
        create index by_name on t (name desc) where name <> '';
        create view names as select name from t;
        create trigger audit after delete on t begin select 1; end""")
    expected = {
        r"\dt": ["public | Order items | table | public | t | table | (2 rows)"],
        r"\dt+ public.o*": ["Order items | table | | permanent", "(1 row)"],
        r"\d": ["names | view", "(3 rows)"],
        r"\dv": ["names | view", "(1 row)"],
        r"\di": ["by_name | index | | t"],
        r"\d t": [
            'Table "public.t"',
            "id | integer | | not null | name | text | | |",
            '"t_pkey" PRIMARY KEY, btree (id) "by_name" btree (name desc) where name <>',
            'Referenced by: TABLE "Order items"',
            "Triggers: audit after delete on t",
        ],
        r'\d+ "Order items"': [
            "code | text | | not null | 'x'",
            "UNIQUE, btree (code)",
            "FOREIGN KEY (id) REFERENCES t ON DELETE CASCADE",
        ],
        r"\d+ names": ['View "public.names"', "as select name from t"],
        r"\d by_name": ["name | text | yes | name", 'btree, for table "public.t"'],
        r"\l": [f"{db.info.dbname} | | UTF8"],
        r"\dn": ["public"],
    }
    for command, parts in expected.items():
        output = psql(url, command)
        assert all(part in output for part in parts), output


@pytest.mark.parametrize("mode", ["simple", "extended", "prepared"])
def test_pgbench(db, url, tmp_path, mode):
    script = tmp_path / "script"
    script.write_text(
        "\\set n random(1, 9)\ninsert into t (name) values (:n);\nselect name from t where id = :n;\n"
    )
    subprocess.run(
        ["pgbench", "-n", "-f", script, "-M", mode, "-c", "2", "-t", "10", url],
        check=True,
        timeout=PATIENCE,
    )
    assert len(ids(db)) == 20


def test_a_prepared_statement_is_one_database_request(node, db):
    def requests():
        with urllib.request.urlopen(
            f"{node.ready['endpoints']['api']}/metrics", timeout=PATIENCE
        ) as response:
            return next(
                int(line.split()[1])
                for line in response
                if line.startswith(b"stead_databases_requests_total")
            )

    def cost():
        before = requests()
        for sql in (
            "insert into t (name) values (%s)",
            "update t set name = %s returning id",
            "select max(id) from t where name = %s",
        ):
            db.execute(sql, ("a",), prepare=True)
        return requests() - before

    # The first round prepares, and background work can add requests to any round.
    assert min(cost() for _ in range(10)) == 3


def test_keys(node, db):
    name = db.info.dbname
    key = node.json("key", "create", "reader", "--bucket", name, "--read-only")
    wrong, unknown = (
        refusal(address(node, name, key | {field: "wrong"}))
        for field in ("secret_key", "access_key")
    )
    assert wrong == unknown and "password authentication failed" in wrong
    assert "missing" in refusal(address(node, "missing"))
    other = create(node)
    assert "FATAL" in refusal(address(node, other, key))
    assert other not in psql(address(node, name, key), r"\l", r"\d t").split()
    with connect(address(node, name, key)) as reader:
        writes = (
            "insert into t (id) values (1)",
            "delete from t returning id",
            "drop table t",
            "copy t from stdin",
        )
        assert [sqlstate(reader, sql) for sql in writes] == ["25006"] * 4
        assert ids(reader) == []
        node.run("key", "revoke", key["access_key"])
        assert sqlstate(reader, "select 1") == "28000"
    assert refusal(address(node, name, key)) == wrong
    assert key["secret_key"] not in node.log()


def test_reading_at_a_past_time(node, db):
    db.execute("insert into t (id) values (1)")
    moment = datetime.now(UTC).isoformat()
    db.execute("insert into t (id) values (2)")
    with connect(address(node, f"{db.info.dbname}@{moment}")) as past:
        assert (ids(past), sqlstate(past, "delete from t")) == ([1], "25006")
    assert "expected a time" in refusal(address(node, f"{db.info.dbname}@yesterday"))


def test_limits(db, url):
    results = [db.pgconn.prepare(b"s%d" % number, b"commit") for number in range(1001)]
    assert [result.error_field(ord("C")) for result in results[-2:]] == [None, b"54000"]
    db.execute("deallocate all")
    assert db.pgconn.prepare(b"s0", b"select 1").error_message == b""
    # Only the header of an oversized message is sent, before the login and after it.
    with socket.create_connection((db.info.host, db.info.port), PATIENCE) as early:
        early.sendall(struct.pack("!II", 10_001, 3 << 16))
        assert b"the limit is 10000 bytes" in early.makefile("rb").read()
    with connect(url) as other, socket.socket(fileno=os.dup(other.fileno())) as late:
        late.settimeout(PATIENCE)
        late.sendall(struct.pack("!cI", b"Q", 21 << 20))
        assert b"the limit is 20971520 bytes" in late.makefile("rb").read()


def test_tls_and_the_connection_limit(cluster, tmp_path):
    cluster.settings = "[postgres]\nmax_connections = 1\n"
    node = cluster.found(*POSTGRES, "--tls", "auto")
    url, ca = address(node, create(node)), tmp_path / "ca.pem"
    ca.write_text(node.run("tls", "ca").stdout)
    assert "TLS is required" in refusal(url, sslmode="disable")
    with connect(url, sslmode="verify-full", sslrootcert=ca) as db:
        assert db.pgconn.ssl_in_use
        assert "too many connections" in refusal(url, sslmode="require")
        cancel_endless_query(db)
        assert node.stop() == 0
        assert sqlstate(db, "select 1") in ("57P01", None)


def test_a_node_that_is_not_the_primary(cluster):
    nodes = [cluster.add(*POSTGRES) for _ in range(3)]
    cluster.settle()
    name = create(nodes[0])
    psql(address(nodes[0], name), "create table t (id integer primary key, name text)")
    # At least one of these two forwards its requests.
    for number, node in enumerate(nodes[1:]):
        with connect(address(node, name)) as db:
            with db.transaction():
                db.execute("delete from t")
                with db.cursor().copy("copy t from stdin") as copy:
                    copy.write_row((number, "copied"))
            assert (
                sqlstate(db, "insert into t values (%s, %s)", number, "again")
                == "23505"
            )
            assert rows(db, "update t set name = %s returning *", "updated") == [
                (number, "updated")
            ]
            cancel_endless_query(db)
        assert f"{number} | updated (1 row)" in psql(
            address(nodes[0], name), "select * from t"
        )

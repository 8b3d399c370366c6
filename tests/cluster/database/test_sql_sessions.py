"""Session variables and time zones on the PostgreSQL port, compared with real PostgreSQL."""

# ruff: noqa: F811

import contextlib
from datetime import UTC, date, datetime

import psycopg
import pytest
from nodes import wait_for
from sql_control import (  # noqa: F401
    Pair,
    assert_both_fail,
    assert_refused,
    assert_same,
    connect,
    listed,
    pair,
    run,
    servers,
)
from test_postgres import POSTGRES, address, create

# Lord Howe shifts by half an hour, Sao Paulo shifted at midnight, and Apia skipped a day.
ZONES = "UTC Europe/Berlin America/Sao_Paulo Australia/Lord_Howe Pacific/Apia GMT+03:30"
MOMENTS = """2024-03-30T02:30 2024-03-31T02:30 2024-10-27T00:30 2024-10-27T01:30 2024-10-27T02:30 2024-09-27T02:30
    2018-11-04 2018-11-04T12:00 2018-02-17T23:30 2024-04-06T15:10 2024-10-06T02:15 2011-12-30T12:00 2011-12-29T12:00
    2000-12-31T23:59:59.999999 1850-01-31T00:00:00.25 2400-07-01"""
UNITS = "millennium century decade year quarter month week day hour minute second milliseconds us"
FIELDS = f"{UNITS} epoch dow isodow doy isoyear timezone timezone_hour timezone_minute"
EXPRESSIONS = """z; z::text; z::date; z::time; z::timestamp; z::timestamp(0); cast(z as varchar(22)); date(z)
    s::timestamptz; d::timestamptz; x::timestamptz; 'at ' || z; concat(z, s); z = s; z < d; s >= z; z in (s, d)
    z between d and s; z > '2024-10-27 02:30'; z = '2018-11-04'; z in (select s from t); (z, 1) > (s, 0)
    coalesce(s, z); coalesce(z, '2024-06-01'); greatest(z, s, d); nullif(z, s); case when id > 9 then z else d end
    z - s; d - z; z - '2024-06-01'; z + '1 day'; z - interval '1 day'; z + interval '24 hours'; interval '1 mon' + z
    z + interval '1 mon -1 day 1 hour'; z + (s - d); s + interval '1 day'; date_trunc('month', d); date_trunc('day', s)
    extract(epoch from s); extract(epoch from d); date_part('hour', z); to_timestamp(id * 1e7)
    timestamptz '2024-06-01 09:00'; timestamp '2024-06-01 09:00'::timestamptz; '2024-06-01 23:30Z'::timestamptz::date
    z at time zone 'utc'; s at time zone 'America/New_York'; d at time zone 'Asia/Tokyo'; z at time zone '+02:00'
    s at time zone 'UTC' at time zone 'Europe/Berlin'; x::timestamp at time zone ('C' || 'ET') + interval '1 day'
    timezone(null, z); current_date = now()::date"""
RULES = {
    "<text>": ["report", ""],
    "<flag>": ["on", "false", "1"],
    "<duration>": ["0", "60000", "100.5s", "2 h"],
    "<zone>": [
        "europe/berlin",
        "utc",
        "Etc/UTC",
        "CET",
        "-7",
        "5.5",
        "0",
        "+02:00",
        "utc+3",
    ],
}
# Its text shows the effect of every setting that changes a format.
FORMATS = """select timestamptz '2024-02-03 04:05', date '2024-02-03', interval '1 mon -2 days 3 s',
    0.1::float8 + 0.2::float8, '\\x00ff'::bytea, 'é\\n', count(*) from t"""


@contextlib.contextmanager
def reconnected(pair, **options):
    with (
        connect(pair.stead_url, **options) as stead,
        connect(pair.postgres_url, **options) as postgres,
    ):
        yield Pair(stead, postgres)


def assert_same_setting(pair, name):
    assert_same(pair, f"show {name}")
    assert pair.stead.info.parameter_status(
        name
    ) == pair.postgres.info.parameter_status(name)


def test_every_listed_variable(pair):
    pair.execute("create table t (id integer)")
    for row in listed("database/postgres/src/options.txt"):
        name, _, _, accepted = map(str.strip, row.split("|"))
        if name == "transaction_read_only":
            assert_refused(pair, f"set {name} = on")
        elif not accepted:
            assert_both_fail(pair, f"set {name} = '1'")
        choices = accepted.replace("; ", "=").split("=") if accepted else []
        for value in RULES[accepted] if accepted.startswith("<") else choices:
            written = value if name == "search_path" else f"'{value}'"
            pair.execute("begin", f"set {name} = {written}")
            # PostgreSQL keeps the spelling UNICODE for old JDBC drivers.
            if not name.endswith("isolation") and value != "unicode":
                assert_same_setting(pair, name)
            assert_same(pair, FORMATS.encode(), exact=True)
            pair.execute("rollback")


def test_other_settings_are_refused(pair):
    settings = """DateStyle=German IntervalStyle=iso_8601 search_path=other client_encoding=LATIN1 extra_float_digits=0
        extra_float_digits=-1 bytea_output=escape standard_conforming_strings=off transform_null_equals=on
        session_replication_role=replica app.tenant=1 timezone=AAA3BBB"""
    for setting in settings.split():
        assert_refused(pair, f"set {setting}")
        with pytest.raises(psycopg.OperationalError, match="--engine postgres"):
            connect(pair.stead_url, options=f"-c {setting}")


def test_the_zone_follows_the_session(pair, monkeypatch):
    with reconnected(pair, options="-c timezone=Asia/Tokyo") as session:
        assert_same_setting(session, "TimeZone")
    monkeypatch.setenv("PGTZ", "Europe/Berlin")
    script = """select 1; set time zone -7; reset timezone; set time zone interval '+05:30' hour to minute
        set time zone local; set local time zone 1; begin; set time zone 2; rollback; begin; set time zone 3
        set local time zone 4; savepoint a; set time zone 5; savepoint a; reset all; rollback to a; release a
        rollback to A; commit; set time zone default; set time zone 'UTC'; discard all"""
    with reconnected(pair, options="-c timezone=Asia/Tokyo") as session:
        for sql in script.replace("\n", ";").split(";"):
            session.execute(sql)
            assert_same_setting(session, "TimeZone")
            assert_same(
                session, "select timestamptz '2024-06-01 09:00', to_timestamp(0)::text"
            )


def test_the_access_mode_follows_savepoints(pair):
    script = """begin; savepoint a; set transaction read only; rollback to a; set transaction read only; release a;
        set default_transaction_read_only = on; commit; begin read write; rollback"""
    for sql in script.split(";"):
        pair.execute(sql)
        assert_same(pair, "show transaction_read_only")


@pytest.mark.parametrize("zone", ZONES.split())
def test_expressions(pair, zone):
    texts = [
        f"'{moment}{offset}'" for moment in MOMENTS.split() for offset in ("", "+00")
    ]
    rows = [
        f"({number}, {text}, {text}, {text}, {text})"
        for number, text in enumerate([*texts, "null"])
    ]
    pair.execute(
        f"set time zone '{zone}'",
        "create table t (id integer primary key, z timestamptz, s timestamp, d date, x text)",
        f"insert into t values {', '.join(rows)}",
    )
    expressions = EXPRESSIONS.replace("\n", ";").split(";")
    expressions += [f"date_trunc('{unit}', z)" for unit in UNITS.split()]
    expressions += [f"extract({field} from z)" for field in FIELDS.split()]
    for expression in expressions:
        assert_same(pair, f"select id, {expression} from t order by 1")
    assert_same(pair, "select z from t union select s from t order by 1")
    assert_same(
        pair, "select timestamptz '9999-12-31 23:59Z', timestamptz '0001-01-01 00:00Z'"
    )
    assert_same(
        pair, "update t set z = s, s = z, d = z, x = z returning *", ordered=False
    )


def test_current_time_never_shows_a_missing_offset(pair):
    pair.execute("create table t (a time default current_time, b time, x text)")
    assert_same(
        pair, "insert into t (b) values (current_time) returning a = b, b = now()::time"
    )
    for sql in (
        "select current_time::text",
        "update t set x = current_time",
        "delete from t returning current_time",
        "create view v as select current_time",
        "create table u (x text default current_time)",
    ):
        assert_refused(pair, sql)


def test_abbreviations(pair):
    for name in [
        "UTC",
        "GMT",
        "Z",
        "CET",
        "BST",
        "CEST",
        "EET",
        "JST",
        "EDT",
        "EST",
        "CDT",
        "CST",
        "MDT",
        "MST",
        "PDT",
        "PST",
    ]:
        assert_same(pair, "select timestamp '2024-07-01' at time zone $1", [name])
    assert_refused(pair, "select now() at time zone 'WET'")


def test_parameters_and_copy(pair):
    pair.execute(
        "set time zone 'Europe/Berlin'", "create table t (z timestamptz, s timestamp)"
    )
    instant = datetime(2024, 6, 1, 23, tzinfo=UTC)
    for value in (
        "2024-06-01 09:00",
        "2024-06-01 09:00-03",
        instant,
        instant.replace(tzinfo=None),
        date(2024, 6, 1),
    ):
        assert_same(pair, "insert into t values ($1, $2) returning *", [value, value])
        assert_same(pair, "select * from t where z = $1 and s = $2", [value, value])
        assert_same(pair, "select * from t where z = any($1)", [[value]])

    def copied(connection):
        with connection.cursor().copy("copy t from stdin") as copy:
            copy.write("2024-10-27 02:30\t2024-10-27 02:30\n2024-01-01 00:00Z\t\\N\n")
        with connection.cursor().copy("copy t to stdout") as copy:
            text = b"".join(copy)
        return text, connection.execute("select * from t", binary=True).fetchall()

    assert copied(pair.stead) == copied(pair.postgres)


def test_a_prepared_statement_keeps_only_its_literals(pair):
    def results(connection):
        connection.execute("set time zone 'Europe/Berlin'")
        connection.pgconn.prepare(
            b"s",
            b"select timestamptz '2024-06-01', $1::timestamptz, to_timestamp(0)::time",
        )
        for zone in ("Europe/Berlin", "Asia/Tokyo", "UTC"):
            connection.execute(f"set time zone '{zone}'")
            result = connection.pgconn.exec_prepared(b"s", [b"2024-06-01"])
            yield [result.get_value(0, column) for column in range(3)]

    assert list(results(pair.stead)) == list(results(pair.postgres))


def test_defaults_use_the_zone_of_the_writer(pair):
    pair.execute(
        "set time zone 'Asia/Tokyo'",
        """create table t (id integer, z timestamptz default now(), s timestamp default now(),
            rounded timestamp(3) default current_timestamp, d date default current_date, e date default now(),
            today date default now() check (today = current_date), midnight timestamptz default current_date,
            due date default (current_date + 30), later timestamptz default (now() + interval '6 months'),
            utc timestamp default (now() at time zone 'utc'), x text default now(),
            hour integer default (extract(hour from now())), fixed timestamptz default '2024-06-01 09:00')""",
    )
    query = """select id, s = z, abs(extract(epoch from rounded - s)) < 600, d = z::date, e = d, due - d, midnight = d,
        later = z + interval '6 months', s - utc, x = z::text, hour = extract(hour from z), fixed from t order by id"""
    # At any time, one of the first two has another date than UTC.
    for zone in ("Pacific/Kiritimati", "Etc/GMT+12", "Europe/Berlin"):
        pair.execute(
            f"set time zone '{zone}'",
            "delete from t",
            "insert into t default values",
            "insert into t values (1), (2)",
            "insert into t (id) select 3",
            "insert into t (id, s, fixed) values (4, default, default)",
        )
        for connection in (pair.stead, pair.postgres):
            with connection.cursor().copy("copy t (id) from stdin") as copy:
                copy.write("5\n")
        assert_same(pair, query)


def test_views_checks_and_indexes(pair):
    pair.execute(
        "create table t (z timestamptz check (z > '2000-01-01' and z <= now()))",
        "create table c (s timestamp check (s <= now()))",
        "create view v as select z::date, z > '2024-06-01 23:30' as late, z at time zone 'EST' as east from t",
        "create index utc_day on t (((z at time zone 'UTC')::date))",
        "set time zone 'Europe/Berlin'",
    )
    # PostgreSQL rejects this index. Here it holds the date in UTC.
    pair.stead.execute("create index day on t ((z::date))")
    pair.execute("insert into t values ('2024-06-02 01:00')")
    assert_refused(pair, "insert into c values (now())", tables=["c"])
    assert_refused(pair, "create table d (z timestamptz default date '2024-06-01')")
    assert_refused(pair, "create view w as select * from t where z > '2024-06-01'")
    assert_refused(pair, "create index local on t ((z at time zone 'Europe/Berlin'))")
    for zone in ("Europe/Berlin", "UTC"):
        pair.execute(f"set time zone '{zone}'")
        assert_same(pair, "select * from v")
        assert_same(pair, "select * from t where z::date = '2024-06-02'")
        assert pair.stead.execute("pragma integrity_check").fetchall() == [("ok",)]


def test_the_zone_survives_a_failover(cluster):
    nodes = [cluster.add(*POSTGRES) for _ in range(3)]
    cluster.settle()
    name = create(nodes[0])
    with connect(address(nodes[0], name)) as primary:
        primary.execute("create table t (z timestamptz)")
    with connect(address(nodes[1], name), options="-c timezone=Europe/Berlin") as db:
        db.execute("insert into t values ('2024-06-01 09:00') returning z")
        nodes[0].kill()
        wait_for(lambda: not isinstance(run(db, "select * from t"), psycopg.Error))
        db.execute("insert into t values ('2024-06-01 09:00')")
        assert (
            db.execute("select z::text from t").fetchall()
            == [("2024-06-01 09:00:00+02",)] * 2
        )


def test_lock_timeout_ends_the_wait_for_another_transaction(pair):
    for holder, url in [(pair.postgres, pair.postgres_url), (pair.stead, pair.stead_url)]:
        with connect(url) as waiter:
            holder.execute("create table counter (n int)")
            holder.execute("insert into counter values (0)")
            waiter.execute("set lock_timeout = '50ms'")
            with holder.transaction():
                holder.execute("update counter set n = n + 1")
                with pytest.raises(psycopg.errors.LockNotAvailable):
                    waiter.execute("update counter set n = n + 10")
            assert waiter.execute("select n from counter").fetchall() == [(1,)]

"""Concurrent transactions wait for each other, and stay serializable."""

import random
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
from conftest import made
from databases import Refused, Transaction, request, sql
from test_postgres import address

ENDLESS = "with recursive n(i) as (select 1 union all select i + 1 from n) select count(*) from n, t"


@pytest.fixture(scope="module")
def nodes():
    for cluster in made():
        first = cluster.found("--enable", "postgres")
        yield first, cluster.add("--enable", "postgres")


@pytest.fixture
def db(nodes):
    name = uuid.uuid4().hex
    nodes[0].run("db", "create", name)
    sql(
        nodes[0],
        name,
        "create table t (k integer primary key, v integer); insert into t select value, 0 from generate_series(0, 3)",
    )
    return name


@pytest.fixture(params=[0, 1], ids=["primary", "forwarded"])
def session(request, nodes, db):
    return Transaction(nodes[request.param], db, nodes[0].ready)


def run_clients(nodes, db, begin, work, rounds=25):
    """Runs `work` in transactions of four clients on both nodes, and returns the number of conflicts."""

    def client(number):
        conflicts, rng = 0, random.Random(number)
        with psycopg.connect(
            address(nodes[number % 2], db, nodes[0].ready), autocommit=True
        ) as connection:
            for _ in range(rounds):
                try:
                    connection.execute(begin)
                    work(connection, number, rng)
                    connection.execute("commit")
                except psycopg.errors.SerializationFailure:
                    conflicts += 1
                    connection.execute("rollback")
        return conflicts

    with ThreadPoolExecutor(4) as pool:
        return sum(pool.map(client, range(4)))


def increment(connection, key):
    [value] = connection.execute("select v from t where k = %s", [key]).fetchone()
    time.sleep(0.002)
    connection.execute("update t set v = %s where k = %s", [value + 1, key])


def test_clients_of_different_rows_never_conflict(nodes, db):
    assert (
        run_clients(
            nodes,
            db,
            "begin",
            lambda connection, number, _: increment(connection, number),
        )
        == 0
    )
    assert sql(nodes[0], db, "select v from t") == [[25]] * 4


def test_clients_of_one_row_take_turns(nodes, db):
    conflicts = run_clients(
        nodes, db, "begin", lambda connection, *_: increment(connection, 0)
    )
    # A client that stalls loses its reservation.
    assert conflicts <= 5
    assert sql(nodes[0], db, "select v from t where k = 0") == [[100 - conflicts]]


def test_no_update_is_lost_without_reservations(nodes, db):
    def client(number):
        committed, rng = 0, random.Random(number)
        for _ in range(40):
            session, key = (
                Transaction(nodes[number % 2], db, nodes[0].ready),
                rng.randrange(4),
            )
            [[value]] = session(f"begin deferred; select v from t where k = {key}")
            try:
                session(f"update t set v = {value + 1} where k = {key}; commit")
                committed += 1
            except Refused as error:
                assert "retry it" in str(error)
                session("rollback")
        return committed

    with ThreadPoolExecutor(4) as pool:
        committed = sum(pool.map(client, range(4)))
    assert committed >= 40
    assert sql(nodes[0], db, "select sum(v) from t") == [[committed]]


@pytest.mark.parametrize(
    "read, other",
    [
        ("select v from t where k = 0", "update t set v = 1 where k = 0"),
        ("select sum(v) from t", "update t set v = -1 where k = 1"),
        ("select k from t where k > 5", "insert into t values (9, 0)"),
        ("select * from t where k = 0", "alter table t add column w"),
        ("select k from t where k = 2", "delete from t where k = 2"),
        (
            "savepoint s; select v from t where k = 1; rollback to s",
            "update t set v = 1 where k = 1",
        ),
        (
            "create temp table c as select * from t; select sum(v) from c",
            "update t set v = 1 where k = 1",
        ),
        ("select v, zeroblob(600000) from t", "update t set v = 1 where k = 3"),
        (
            "select v from t where k = 0; pragma case_sensitive_like = 1",
            "update t set v = 1 where k = 3",
        ),
    ],
    ids=[
        "lost update",
        "write skew",
        "phantom",
        "schema",
        "delete",
        "savepoint",
        "temporary",
        "last chunk",
        "pragma",
    ],
)
def test_a_changed_read_fails_the_write(nodes, db, session, read, other):
    session(f"begin deferred; {read}")
    request(nodes[0], db, other)
    with pytest.raises(Refused, match="retry it"):
        session("update t set v = 77 where k = 0")
    with pytest.raises(Refused, match="rolled back"):
        session("commit")
    assert sql(nodes[0], db, "select k from t where v = 77") == []


def test_a_failed_read_counts_as_a_read(nodes, db, session):
    session("begin deferred")
    with pytest.raises(Refused, match="malformed JSON"):
        session("select json(iif(v = 0, 'x', '1')) from t where k = 1")
    request(nodes[0], db, "update t set v = 1 where k = 1")
    with pytest.raises(Refused, match="retry it"):
        session("delete from t")


def test_a_moved_transaction_keeps_its_state_and_sees_the_latest_rows(
    nodes, db, session
):
    session(
        "savepoint a; select random(); create temp table c as select v from t where k = 0; savepoint b; select * from c"
    )
    with pytest.raises(Refused, match="no such table"):
        session("select * from missing")
    request(
        nodes[0],
        db,
        "update t set v = 5 where k = 1; create table u (x); create index i on t (v)",
    )
    assert session("delete from c; select v from t where k = 2") == [[0]]
    session(
        "create table undone (x); rollback to b; update t set v = v + 1; insert into u select count(*) from c; release a"
    )
    assert sql(nodes[0], db, "select v from t union all select x from u") == [
        [1],
        [6],
        [1],
        [1],
        [1],
    ]
    assert (
        sql(nodes[0], db, "select name from sqlite_schema where name = 'undone'") == []
    )


def test_a_long_reader_neither_blocks_writers_nor_fails(nodes, db, session):
    assert session("begin; select sum(v) from t") == [[0]]
    request(nodes[0], db, "update t set v = 1", timeout_secs=4)
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(
            request, nodes[0], db, f"begin; {ENDLESS}; commit", timeout_secs=6
        )
        while not running.done():
            request(nodes[0], db, "update t set v = v + 1", timeout_secs=4)
            time.sleep(0.2)
    assert running.exception().sqlstate == "57014"
    assert session("select sum(v) from t") == [[0]]
    session("commit")


def test_readers_pass_an_open_writer(nodes, db, session):
    session("begin; update t set v = 1")
    for begin in ["begin", "begin read only"]:
        with psycopg.connect(address(nodes[0], db), autocommit=True) as reader:
            reader.execute(begin)
            assert reader.execute("select sum(v) from t").fetchone() == (0,)
    session("commit")
    assert sql(nodes[0], db, "select sum(v) from t") == [[4]]

"""Pipelined writes on the PostgreSQL port give the responses and the rows that PostgreSQL gives."""

import random

import psycopg
import pytest
from psycopg import pq
from test_postgres import connect, db, ids, node, url  # noqa: F401

INSERT = "insert into t (id) values ($1)"


def pipeline(connection, steps):
    """Sends (sql, value) steps, where None is a Sync. Returns the command tag, rows or SQLSTATE of each statement."""
    wire = connection.pgconn
    wire.nonblocking = 0
    wire.enter_pipeline_mode()
    for step in [*steps, None]:
        if step is None:
            wire.pipeline_sync()
        else:
            wire.send_query_params(step[0].encode(), [str(value).encode() for value in step[1:]], [23] * len(step[1:]))
    responses, syncs = [], steps.count(None) + 1
    while syncs:
        result = wire.get_result()
        if result is None:
            continue
        if result.status == pq.ExecStatus.PIPELINE_SYNC:
            syncs -= 1
        elif result.status == pq.ExecStatus.FATAL_ERROR:
            responses.append(result.error_field(pq.DiagnosticField.SQLSTATE).decode())
        elif result.status == pq.ExecStatus.PIPELINE_ABORTED:
            responses.append("skipped")
        elif result.status == pq.ExecStatus.TUPLES_OK:
            responses.append([int(result.get_value(row, 0)) for row in range(result.ntuples)])
        else:
            responses.append(result.command_status.decode())
    wire.exit_pipeline_mode()
    wire.nonblocking = 1
    return responses


def inserts(*values):
    return [(INSERT, value) for value in values]


def test_each_statement_gets_its_own_response(db):  # noqa: F811
    steps = [*inserts(1, 2, 3), ("update t set name = 'x' where id < $1", 3), ("select count(*) from t",), ("delete from t where id = $1", 9), *inserts(4)]
    assert pipeline(db, steps) == [*["INSERT 0 1"] * 3, "UPDATE 2", [3], "DELETE 0", "INSERT 0 1"]
    # An error undoes its own transaction, and no other.
    assert pipeline(db, [*inserts(5, 6), None, *inserts(7, 1, 8), None, *inserts(9, 10)]) == [*["INSERT 0 1"] * 3, "23505", "skipped", *["INSERT 0 1"] * 2]
    # The error of an earlier statement precedes that of a later one's Bind.
    assert pipeline(db, inserts(11, 1, "x")) == ["INSERT 0 1", "23505", "skipped"]
    assert pipeline(db, inserts(11, 12, "x")) == ["INSERT 0 1", "INSERT 0 1", "22P02"]
    assert ids(db) == [1, 2, 3, 4, 5, 6, 9, 10]


def test_a_long_pipeline_is_one_transaction(db):  # noqa: F811
    assert pipeline(db, inserts(*range(700), 0))[-2:] == ["INSERT 0 1", "23505"]
    assert ids(db) == []
    db.cursor().executemany("insert into t values (%s, %s)", [(number, "x" * 5000) for number in range(700)])
    assert ids(db) == list(range(700))


def test_a_deferred_constraint_fails_at_the_sync(db):  # noqa: F811
    db.execute("create table child (parent integer references t (id) deferrable initially deferred)")
    child = "insert into child values ($1)"
    assert pipeline(db, [(child, 1), *inserts(1)]) == ["INSERT 0 1"] * 2
    assert pipeline(db, [(child, 2), *inserts(3)]) == ["INSERT 0 1", "INSERT 0 1", "23503"]
    assert ids(db) == [1]


def test_nothing_commits_without_a_sync(db, url):  # noqa: F811
    with connect(url) as other:
        other.pgconn.enter_pipeline_mode()
        for value in (b"1", b"2"):
            other.pgconn.send_query_params(INSERT.encode(), [value], [23])
        other.pgconn.send_flush_request()
        other.pgconn.flush()
        assert other.pgconn.get_result().command_status == b"INSERT 0 1"
        other.close()
    db.execute("insert into t (id) values (1)")
    assert ids(db) == [1]


def test_read_only_transactions_refuse_them(db):  # noqa: F811
    assert pipeline(db, [("begin read only",), *inserts(1, 2)]) == ["BEGIN", "25006", "skipped"]
    with pytest.raises(psycopg.errors.InFailedSqlTransaction):
        ids(db)


def test_random_pipelines_match_single_statements(db, url):  # noqa: F811
    """RETURNING prevents batching, so the second table shows what the statements do one by one."""
    db.execute("create table u (id integer primary key, name text)")
    choices = ["insert into @ (id) values ($1)#"] * 8 + ["delete from @ where id % 5 = $1 % 7#", "update @ set id = id + 1 where id = $1#"]
    choices += ["begin", "commit", "rollback", "savepoint s", "rollback to s", "select count(*) from @", None, None]
    generator = random.Random(72)
    for _ in range(40):
        steps = [(generator.choice(choices), generator.randrange(60)) for _ in range(25)] + [(None, 0), ("commit", 0)]
        results = []
        for table, suffix in (("t", ""), ("u", " returning 0")):
            sent = [sql and (sql.replace("@", table).replace("#", suffix), *[value] * ("$1" in sql)) for sql, value in steps]
            counts = [[0] * int(own.split()[-1]) if own[:6] in ("INSERT", "UPDATE", "DELETE") else own for own in pipeline(db, sent)]
            results.append((counts, db.execute(f"select id from {table} order by id").fetchall()))
        assert results[0] == results[1], steps

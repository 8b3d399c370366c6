"""Databases on one node: SQL, transactions, history, limits, access, backups and a full disk."""

import os
import pty
import random
import select
import sqlite3
import subprocess
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from conftest import made
from databases import Refused, Transaction, call, now, request, sql
from nodes import BINARY, PATIENCE, wait_for
from storage import local_bytes, refused
from test_backup import restored
from test_clocks import set_clock
from test_full import fill, on_disks

MIB = 1 << 20
RUNAWAY = "with recursive n(i) as (select 1 union all select i + 1 from n) select count(*) from n"


@pytest.fixture(scope="module")
def node():
    for cluster in made():
        yield cluster.found()


@pytest.fixture
def db(node):
    name = uuid.uuid4().hex
    node.run("db", "create", name)
    sql(node, name, "create table t (k integer primary key, v)")
    return name


def state(node, db, query, **more):
    with pytest.raises(Refused) as error:
        request(node, db, query, **more)
    return error.value.sqlstate


def test_a_script_is_one_transaction_and_values_keep_their_types(node, db):
    assert "statement 2: UNIQUE" in refused(node, "db", "sql", db, "insert into t values (1, 1); insert into t values (1, 2)")
    assert "no COMMIT" in refused(node, "db", "sql", db, "begin; insert into t values (1, 1)")
    assert "require a BEGIN" in refused(node, "db", "sql", db, "insert into t values (1, 1); commit")
    assert "has no effect" in refused(node, "db", "sql", db, "pragma foreign_keys = off; drop table t")
    assert sql(node, db, "select * from t") == []
    values = sql(node, db, "select $2, $1, x'00ff', null, 1.5, floor(2.5)", "--param", "7", "--param", "007")
    assert values == [["007", 7, "\\x00ff", None, 1.5, 2.0]]
    assert node.run("db", "sql", db, "select char(27) || '[2J' as a").stdout.count("\x1b") == 0
    for query, expected in [("selec", "42601"), ("select * from u", "42P01"), ('select "w" from t', "42703")]:
        assert state(node, db, query) == expected
    assert state(node, "missing", "select 1") == "3D000"
    for name in [db, "system", "a/b", "x" * 64]:
        refused(node, "db", "create", name)


def test_transactions_are_serializable(node, db):
    first, second = Transaction(node, db), Transaction(node, db)
    assert first("begin; select count(*) from t") == second("begin; select count(*) from t") == [[0]]
    first("insert into t values (1, 1)")
    assert sql(node, db, "select count(*) from t") == [[0]]
    first("commit")
    assert second("select count(*) from t") == [[0]]
    with pytest.raises(Refused, match="retry it"):
        second("insert into t values (2, 2)")
    with pytest.raises(Refused, match="rolled back"):
        second("insert into t values (2, 2)")
    second("rollback")
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda _: request(node, db, "select v from t; update t set v = v + 1"), range(80)))
    assert sql(node, db, "select * from t") == [[1, 81]]


def test_queued_writes_never_join_an_open_transaction(node, db):
    def write(number):
        if number % 3 == 0:
            return request(node, db, f"insert into t values ({number}, 0)")
        transaction = Transaction(node, db)
        before = transaction(f"begin immediate; insert into t values ({number}, 0); select count(*) from t")
        assert transaction("select count(*) from t") == before
        return transaction("commit" if number % 3 == 1 else "rollback")

    with ThreadPoolExecutor(12) as pool:
        list(pool.map(write, range(120)))
    assert sql(node, db, "select k from t") == [[number] for number in range(120) if number % 3 != 2]


def test_a_write_that_times_out_in_the_queue_never_runs(node, db):
    holder = Transaction(node, db)
    holder("begin immediate")
    with ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(state, node, db, "insert into t values (1, 'late')", timeout_secs=1)
        wait_for(lambda: holder("select 1") and waiting.done())
    assert waiting.result() == "55P03"
    holder("commit")
    request(node, db, "insert into t values (2, 'next')")
    assert sql(node, db, "select v from t") == [["next"]]


def test_an_idle_transaction_loses_its_lock_and_commits_nothing(node, db):
    idle = Transaction(node, db)
    idle("begin; insert into t values (1, 'idle')")
    request(node, db, "insert into t values (2, 'waiting')")
    for query, message in [("insert into t values (3, 'late')", "idle for too long"), ("commit", "rolled back")]:
        with pytest.raises(Refused, match=message):
            idle(query)
    assert sql(node, db, "select v from t") == [["waiting"]]


def test_sql_reaches_no_file_and_stays_within_limits(node, db, tmp_path):
    target = tmp_path / "out"
    for query in [
        f"attach '{target}' as other",
        f"attach 'file:{target}' || '?vfs=unix' as other",
        f"vacuum into 'file:{target}?vfs=unix'",
        "pragma journal_mode = off",
        "pragma writable_schema = on",
        f"pragma temp_store_directory = '{tmp_path}'",
    ]:
        assert state(node, db, query) == "0A000", query
    assert "not authorized" in refused(node, "db", "sql", db, "select load_extension('x')")
    assert not target.exists()
    assert state(node, db, RUNAWAY, timeout_secs=1) == "57014"
    assert state(node, db, "insert into t values (1, zeroblob(20000000))") == "54000"
    assert state(node, db, "insert into t select value, zeroblob(1000000) from generate_series(1, 18) returning v") == "54000"
    assert state(node, db, "select zeroblob(9000000), zeroblob(9000000)") == "54000"
    assert state(node, db, "select " + "(" * 100_000) == "54001"
    assert sql(node, db, "select count(*) from t") == [[0]]


def test_every_commit_can_be_read_and_branched(node, db):
    times = []
    for value in range(4):
        request(node, db, f"replace into t values (1, {value})")
        times.append(now())
        if value == 1:
            node.run("db", "recover", db)
    for value, time in enumerate(times):
        assert sql(node, db, "select v from t", "--at", time) == [[value]]
    assert state(node, db, "delete from t", at=times[0]) == "25006"
    assert "history of database" in refused(node, "db", "sql", db, "select 1", "--at", "2d")
    node.run("db", "branch", db, f"{db}-past", "--at", times[2])
    sql(node, f"{db}-past", "update t set v = v * 10")
    assert sql(node, db, "select v from t") == [[3]]
    node.run("db", "set", db, "--history", "0s")
    assert sql(node, db, "select v from t", "--at", times[0]) == [[0]]
    node.run("db", "set", db, "--history-size", "1KiB")
    refused(node, "db", "sql", db, "select 1", "--at", times[0])
    node.run("db", "delete", db)
    node.run("trash", "purge", f"db/{db}")
    node.run("gc", "--grace", "0s")
    assert sql(node, f"{db}-past", "select v from t") == [[20]]


def test_keys_reach_only_their_databases(node, db):
    def key(*options):
        return node.json("key", "create", uuid.uuid4().hex[:20], *options)

    writer, reader, other, user = key("--bucket", db), key("--bucket", db, "--read-only"), key("--bucket", "other"), key()
    request(node, db, "insert into t values (1, 1)", key=writer)
    assert request(node, db, "select v from t", key=reader)["results"][0]["rows"] == [[1]]
    for query in ["delete from t", "with a as (select 1) delete from t", "pragma user_version = 1", "vacuum"]:
        assert state(node, db, query, key=reader) == "25006"
    assert state(node, db, "select 1", key=other) == state(node, db, "select 1", key=user) == "42501"
    call(node, f"{db}-own", {}, user)
    assert state(node, f"{db}-own", "select 1", key=key("--bucket", f"{db}-own")) == "42501"
    assert request(node, f"{db}-own", "create table t (v)", key=user) and sql(node, f"{db}-own", "select * from t") == []
    with pytest.raises(Refused, match="only the administrator"):
        call(node, "redis", {}, user)
    transaction = Transaction(node, db, key=writer)
    transaction("begin; delete from t")
    node.run("key", "revoke", writer["access_key"])
    with pytest.raises(Refused):
        transaction("commit")
    assert sql(node, db, "select v from t") == [[1]]


def test_the_shell_keeps_a_transaction_across_lines(node, db):
    terminal, other = pty.openpty()
    environment = os.environ | {"TERM": "dumb"}
    with subprocess.Popen([BINARY, "--data", node.data, "db", "shell", db], stdin=other, stdout=other, stderr=other, env=environment) as shell:
        lines = ["begin;", "insert into t", "values (1, 'a;b');", "oops;", "commit;", "begin; delete from t;", ".quit"]
        os.write(terminal, "".join(f"{line}\n" for line in lines).encode())
        assert shell.wait(PATIENCE) == 0
    output = b""
    while select.select([terminal], [], [], 0)[0]:
        output += os.read(terminal, 4096)
    assert b"syntax error" in output and b"rolled back" in output
    assert sql(node, db, "select v from t") == [["a;b"]]


@pytest.mark.essential
def test_the_shell_keeps_its_session_between_transactions(node, db):
    sql(node, db, "create table p (id primary key); create table c (p references p on delete cascade); insert into p values (1); insert into c values (1)")
    terminal, other = pty.openpty()
    with subprocess.Popen([BINARY, "--data", node.data, "db", "shell", db], stdin=other, stdout=other, env=os.environ | {"TERM": "dumb"}) as shell:
        os.write(terminal, b"pragma foreign_keys = off;\ncreate temp table x as select 2;\nbegin;\ndrop table p;\ncommit;\ninsert into c select * from x;\n.quit\n")
        assert shell.wait(PATIENCE) == 0
    assert sql(node, db, "select * from c") == [[1], [2]]


@pytest.mark.essential
def test_random_transactions_match_sqlite_across_kills_and_gc(cluster, tmp_path):
    node, model, rng = cluster.found(), sqlite3.connect(":memory:", isolation_level=None), random.Random(22)
    node.run("db", "create", "db")
    content = "select k, length(v), substr(v, -12) from t order by k"
    steps = ["create table t (k integer primary key, v text)"]
    for step in range(48):
        low = rng.randrange(400)
        # The large inserts exceed a journal record, and the memory for one transaction's pages.
        size = {7: 60_000, 20: 220_000, 33: 220_000}.get(step, rng.choice([10, 3000, 9000]))
        insert = f"replace into t with recursive n(i) as (select {low} union all select i + 1 from n limit 50) "
        insert += f"select i, printf('%.{size}c', 'x') || i || '-{step}' from n"
        rollback = f"begin; {insert}; rollback"
        savepoint = f"begin; savepoint a; {insert}; rollback to a; update t set v = 'u{step}' where k = {low}; commit"
        others = [insert, insert, rollback, savepoint, f"delete from t where k between {low} and {low + 90}", "vacuum"]
        steps.append({7: insert, 20: insert, 33: rollback}.get(step) or rng.choice(others))
    for number, step in enumerate(steps):
        model.executescript(step)
        request(node, "db", step, timeout_secs=600)
        if number % 12 == 11:
            node.kill()
            node.start().run("gc", "--grace", "0s")
        assert request(node, "db", content)["results"][0]["rows"] == [list(row) for row in model.execute(content)], step
    node.run("db", "export", "db", tmp_path / "out.sqlite")
    with closing(sqlite3.connect(tmp_path / "out.sqlite")) as exported:
        assert exported.execute("pragma integrity_check").fetchall() == [("ok",)]
        assert exported.execute("select * from t").fetchall() == model.execute("select * from t").fetchall()
    node.run("db", "delete", "db")
    node.run("trash", "purge", "db/db")
    wait_for(lambda: node.run("gc", "--grace", "0s") and local_bytes(node) < MIB, otherwise="GC freed too little")


@pytest.mark.essential
def test_commits_stay_out_of_the_log_and_are_in_backups(cluster, tmp_path):
    node = cluster.found()
    node.run("db", "create", "db")
    sql(node, "db", "create table t (v)")
    head, time = node.head(), now()
    for value in range(20):
        request(node, "db", f"insert into t values ({value})")
    assert node.head() == head
    node.run("backup", "create", tmp_path / "backup")
    copy = restored(cluster, tmp_path / "backup")
    assert sql(copy, "db", "insert into t values (20); select count(*) from t") == [[21]]
    assert sql(copy, "db", "select count(*) from t", "--at", time) == [[0]]


def test_a_commit_under_a_fast_clock_hides_no_later_one(cluster):
    node = cluster.found()
    node.run("db", "create", "db")
    sql(node, "db", "create table t (v); insert into t values (1)")
    before = now()
    node.stop()
    set_clock(node, "+30d")
    sql(node.start(), "db", "insert into t values (2)")
    node.run("stop")
    node.process.wait(PATIENCE)
    node.prefix = []
    sql(node.start(), "db", "insert into t values (3)")
    after = now()
    sql(node, "db", "delete from t")
    assert [sql(node, "db", "select v from t", "--at", time) for time in [before, after]] == [[[1]], [[1], [2], [3]]]


@pytest.fixture
def small_disk(cluster):
    yield from on_disks(cluster, 1)


@pytest.mark.essential
def test_a_full_disk_refuses_writes_and_loses_nothing(small_disk):
    [node] = small_disk.nodes
    node.run("db", "create", "db")
    sql(node, "db", "create table t (v); insert into t values (1)")
    filler = fill(node)
    assert "is full" in refused(node, "db", "sql", "db", "insert into t values (2)")
    assert sql(node, "db", "select v from t") == [[1]]
    filler.unlink()
    wait_for(lambda: node.run("db", "sql", "db", "insert into t values (3)", check=False).returncode == 0)
    node.kill()
    assert sql(node.start(), "db", "select v from t") == [[1], [3]]
    node.stop()
    fill(node.start())
    assert sql(node, "db", "select v from t") == [[1], [3]]
    assert "is full" in refused(node, "db", "sql", "db", "delete from t")

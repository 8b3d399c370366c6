"""Real PostgreSQL as the control for Stead's SQL: fixtures, and a strict comparison of results.

Values must have the same type and the same text on the wire, with these tolerances:

- Integer types are one type. So are float types, text types, and json and jsonb.
- Floats may differ by one part in 10^12, because SQLite's sums compensate for rounding errors.
- A numeric may have other trailing zeros, and JSON may have other spacing and key order.

`exact=True` turns the last two off.
"""

import contextlib
import json
import math
import os
import shutil
import signal
import subprocess
import tempfile
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path

import psycopg
import pytest
from conftest import made
from nodes import PATIENCE, wait_for
from prerequisites import require_root
from test_postgres import POSTGRES, address, create

REPOSITORY = Path(__file__).parents[2]
TYPE_FAMILIES = {
    "int2": "int8",
    "int4": "int8",
    "float4": "float8",
    "varchar": "text",
    "bpchar": "text",
    "name": "text",
    "jsonb": "json",
}


def connect(*arguments, **options):
    """Statements on this connection take parameters as $1, $2."""
    return psycopg.connect(
        *arguments,
        autocommit=True,
        prepare_threshold=None,
        cursor_factory=psycopg.RawCursor,
        **options,
    )


@contextlib.contextmanager
def control_server():
    """Starts Debian's server on a Unix socket, and yields its connection string."""
    tools = max(Path("/usr/lib/postgresql").glob("*/bin"))
    # It refuses to run as root.
    user = "nobody" if os.geteuid() == 0 else None
    with tempfile.TemporaryDirectory() as data:
        if user:
            shutil.chown(data, user)
        quiet = {"user": user, "cwd": "/", "stdout": subprocess.DEVNULL}
        initdb = [tools / "initdb", "--no-sync", "--username=test", "--auth=trust"]
        locale = ["--encoding=UTF8", "--locale=C", "--lc-ctype=C.UTF-8"]
        subprocess.run([*initdb, *locale, data], check=True, timeout=PATIENCE, **quiet)
        command = [tools / "postgres", "-D", data, "-h", "", "-k", data, "-F"]
        settings = [
            "--timezone=UTC",
            "--jit=off",
            "--autovacuum=off",
            "--log_min_messages=panic",
        ]
        url = f"host={data} user=test dbname=postgres"
        with subprocess.Popen([*command, *settings], **quiet) as server:
            try:
                wait_for(
                    lambda: psycopg.pq.PGconn.ping(url.encode()) == psycopg.pq.Ping.OK
                )
                yield url
            finally:
                server.send_signal(signal.SIGQUIT)


@contextlib.contextmanager
def running_node():
    clusters = made()
    try:
        yield next(clusters).found(*POSTGRES)
    finally:
        # Resuming the generator stops the node.
        next(clusters, None)


@contextlib.contextmanager
def new_pair(node, control):
    """Yields connections to a new, empty database on each server."""
    name = create(node)
    urls = address(node, name), f"{control} dbname={name}"
    with connect(control) as admin:
        admin.execute(f"create database {name}")
        with connect(urls[0]) as stead, connect(urls[1]) as postgres:
            yield Pair(stead, postgres, *urls)
        admin.execute(f"drop database {name} with (force)")


@pytest.fixture(scope="module")
def servers():
    """A node, and the control's connection string."""
    # In a user namespace, PostgreSQL would see root and have no other user to switch to.
    require_root()
    with control_server() as control, running_node() as node:
        yield node, control


@pytest.fixture
def pair(servers):
    with new_pair(*servers) as connections:
        yield connections


@pytest.fixture(scope="module")
def shared_pair(servers):
    with new_pair(*servers) as connections:
        yield connections


@dataclass
class Pair:
    stead: psycopg.Connection
    postgres: psycopg.Connection
    stead_url: str = ""
    postgres_url: str = ""

    def execute(self, *statements):
        """Runs statements that must succeed on both servers."""
        for sql in statements:
            self.postgres.execute(sql)
            self.stead.execute(sql)


@dataclass
class Result:
    names: list
    # A value is None, or its type and its text.
    rows: list
    count: int | None


def run(connection, sql, parameters=None):
    """The result of the last statement in `sql`, or the server's error."""
    try:
        cursor = connection.execute(sql, parameters)
    except psycopg.Error as error:
        if not error.sqlstate:
            raise
        return error
    while cursor.nextset():
        pass
    raw = cursor.pgresult
    columns = range(raw.nfields)
    types = [type_family(raw.ftype(column)) for column in columns]

    def value(row, column):
        text = raw.get_value(row, column)
        return None if text is None else (types[column], text.decode(errors="replace"))

    names = [raw.fname(column).decode() for column in columns]
    rows = [[value(row, column) for column in columns] for row in range(raw.ntuples)]
    return Result(names, rows, raw.command_tuples)


def type_family(oid):
    known = psycopg.postgres.types.get(oid)
    if known is None or known.oid != oid:
        return f"oid {oid}"
    return TYPE_FAMILIES.get(known.name, known.name)


def same_value(left, right):
    if left == right:
        return True
    if left is None or right is None or left[0] != right[0]:
        return False
    match left[0]:
        case "float8":
            return math.isclose(float(left[1]), float(right[1]), rel_tol=1e-12)
        case "numeric":
            return Decimal(left[1]) == Decimal(right[1])
        case "json":
            return parse_json(left[1]) == parse_json(right[1])
    return False


def parse_json(text):
    # The tuple keeps 1 apart from true, which Python considers equal.
    def number(digits):
        return (Decimal(digits),)

    try:
        return json.loads(text, parse_int=number, parse_float=number)
    except ValueError:
        return ("invalid", text)


def difference(expected, actual, ordered=True, exact=False):
    """Describes how Stead's result differs from PostgreSQL's, or returns None."""

    def same(left, right):
        return left == right or (not exact and all(map(same_value, left, right)))

    if expected.names != actual.names:
        return f"column names: PostgreSQL {expected.names}, Stead {actual.names}"
    if (expected.count, len(expected.rows)) != (actual.count, len(actual.rows)):
        return f"row count: PostgreSQL {expected!r:.400}, Stead {actual!r:.400}"
    # Sorting puts a row's match near the front, so that the search is rarely quadratic.
    wanted = expected.rows if ordered else sorted(expected.rows, key=repr)
    rest = list(actual.rows) if ordered else sorted(actual.rows, key=repr)
    for number, row in enumerate(wanted, 1):
        candidates = rest[:1] if ordered else rest
        match = next((other for other in candidates if same(row, other)), None)
        if match is None:
            return f"row {number}: PostgreSQL {row!r:.600}, Stead {rest[0]!r:.600}"
        rest.remove(match)
    return None


def assert_same(pair, sql, parameters=None, *, ordered=True, exact=False, tables=()):
    """Both servers accept the statement with the same result, and `tables` then have the same rows."""
    expected = run(pair.postgres, sql, parameters)
    actual = run(pair.stead, sql, parameters)
    assert isinstance(expected, Result), f"{sql}: PostgreSQL failed: {expected!r}"
    assert isinstance(actual, Result), f"{sql}: Stead failed: {actual!r}"
    found = difference(expected, actual, ordered, exact)
    assert found is None, f"{sql}: {found}"
    assert_same_tables(pair, tables)


def assert_refused(pair, sql, parameters=None, *, tables=()):
    """PostgreSQL accepts the statement, which is rolled back. Stead refuses it and leaves `tables` unchanged."""
    with pair.postgres.transaction(force_rollback=True):
        expected = run(pair.postgres, sql, parameters)
    actual = run(pair.stead, sql, parameters)
    assert isinstance(expected, Result), f"{sql}: PostgreSQL failed: {expected!r}"
    assert isinstance(actual, psycopg.errors.FeatureNotSupported), f"{sql}: {actual!r}"
    assert "--engine postgres" in str(actual), f"{sql}: {actual}"
    assert_same_tables(pair, tables)


def assert_both_fail(pair, sql, parameters=None, *, same_code=True, tables=()):
    """Both servers reject the statement, and `tables` still have the same rows."""
    expected = run(pair.postgres, sql, parameters)
    actual = run(pair.stead, sql, parameters)
    assert isinstance(expected, psycopg.Error), f"{sql}: PostgreSQL gave {expected}"
    assert isinstance(actual, psycopg.Error), f"{sql}: Stead gave {actual}"
    if same_code:
        assert actual.sqlstate == expected.sqlstate, (
            f"{sql}: {actual!r}, not {expected!r}"
        )
    assert_same_tables(pair, tables)


def assert_same_tables(pair, tables):
    for table in tables:
        assert_same(pair, f"select * from {table}", ordered=False)


def listed(path):
    """The entries of an allow list: its lines, without empty lines and comments."""
    lines = map(str.strip, (REPOSITORY / path).read_text().splitlines())
    return [line for line in lines if line and line.split()[0] != "#"]

"""Runs directories of .sql files on Stead and on PostgreSQL, and counts the outcomes for each directory.

Each file gets new databases. A directory's setup.sql runs before each of its files, and is not counted.
STEAD_BIN selects the binary. The exit status is 1 if a result differs silently.
"""

import argparse
import json
import re
import sys
from collections import Counter
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path

import psycopg
from sql_control import (
    Pair,
    Result,
    connect,
    control_server,
    difference,
    new_pair,
    run,
    running_node,
)

OUTCOMES = [
    "right",
    "refused",
    "other error",
    "not comparable",
    "different",
    "both reject",
    "only PostgreSQL rejects",
]
TOKEN = re.compile(
    r"""--[^\n]* | /\*.*?\*/ | [eE]'(?:\\.|''|[^'\\])*' | '[^']*' | "[^"]*" | (\$\w*\$).*?\1 | \w+ | \S""",
    re.DOTALL | re.VERBOSE,
)
# The comment marks a statement whose result depends on the order in which the server reads rows.
VOLATILE = re.compile(
    r"^explain\b|/\* unspecified order \*/|\b(random|gen_random_uuid|now|version|current_(time|timestamp|user))\b",
    re.IGNORECASE,
)
TRANSACTION_CONTROL = {
    "begin",
    "start",
    "commit",
    "end",
    "rollback",
    "abort",
    "savepoint",
    "release",
}
WRITES = {
    "insert",
    "update",
    "delete",
    "merge",
    "truncate",
    "create",
    "alter",
    "drop",
    "into",
}
TABLES = """select oid::regclass::text, lower(relname), relhastriggers from pg_class
    where oid >= 16384 and relkind = 'r' and pg_table_is_visible(oid)"""
COUNTERS = "select name::text, seq::bigint from sqlite_sequence"
SEQUENCES = (
    "select seqrelid, seqstart, pg_sequence_last_value(seqrelid) from pg_sequence"
)
STARTED = datetime.now(UTC)

Outcome = tuple[str, str]


def tokens(sql: str) -> Iterator[tuple[re.Match, int]]:
    """Each token that is not a comment, with its depth in parentheses."""
    depth = 0
    for token in TOKEN.finditer(sql):
        depth += (token[0] == "(") - (token[0] == ")")
        if not token[0].startswith(("--", "/*")):
            yield token, depth


def statements(script: str) -> Iterator[str]:
    start = None
    for token, _ in tokens(script + "\n;"):
        if token[0] != ";" and start is None:
            start = token.start()
        elif token[0] == ";" and start is not None:
            yield script[start : token.start()].strip()
            start = None


def clause_start(sql: str, *keywords: str) -> int | None:
    starts = (
        token.start()
        for token, depth in tokens(sql)
        if depth == 0 and token[0].lower() in keywords
    )
    return next(starts, None)


def without_ties(sql: str, width: int) -> str:
    """The query with all of its columns as further sort keys."""
    end = clause_start(sql, "limit", "offset", "fetch", "for") or len(sql)
    keyword = "," if clause_start(sql, "order") else "order by"
    positions = ", ".join(str(index + 1) for index in range(width))
    return f"{sql[:end]}\n{keyword} {positions} {sql[end:]}"


def without_clock(result: Result) -> Result:
    """Makes all timestamps of this run equal, so that tables with `default now()` can be compared."""
    first = f"{STARTED:%F %T}"
    last = f"{datetime.now(UTC):%F %T}"

    def mask(value: tuple | None) -> tuple | None:
        if value and first <= value[1][: len(last)] <= last:
            return value[0], "now"
        return value

    return Result(
        result.names, [list(map(mask, row)) for row in result.rows], result.count
    )


def compare(
    expected: Result | psycopg.Error, actual: Result | psycopg.Error, ordered: bool
) -> str | None:
    if expected == actual:
        return None
    if isinstance(expected, Result) and isinstance(actual, Result):
        return difference(without_clock(expected), without_clock(actual), ordered)
    return f"PostgreSQL {expected!r:.200}, Stead {actual!r:.200}"


def compare_query(pair: Pair, sql: str, ordered: bool) -> str | None:
    return compare(run(pair.postgres, sql), run(pair.stead, sql), ordered)


def compare_tables(pair: Pair, sql: str) -> str | None:
    """Compares the tables that a statement names, and those that a foreign key could change."""
    tables = pair.postgres.execute(TABLES).fetchall()
    words = {token[0].lower().strip('"') for token, _ in tokens(sql)}
    may_cascade = any(
        name in words and has_foreign_keys for _, name, has_foreign_keys in tables
    )
    for table, name, has_foreign_keys in tables:
        is_affected = name in words or (may_cascade and has_foreign_keys)
        if is_affected and (
            found := compare_query(pair, f"select * from {table}", False)
        ):
            return f"table {table}: {found}"
    return None


def classify(pair: Pair, sql: str, writes: bool) -> Outcome:
    actual = run(pair.stead, sql)
    if isinstance(
        actual, psycopg.errors.FeatureNotSupported
    ) and sql.lower().startswith(("commit", "end")):
        # A commit cannot be undone, so PostgreSQL gets an empty transaction.
        pair.postgres.execute("rollback; begin")
    expected = run(pair.postgres, sql)
    if isinstance(expected, psycopg.Error):
        outcome = (
            "only PostgreSQL rejects" if isinstance(actual, Result) else "both reject"
        )
        return outcome, f"{expected.sqlstate} {expected.diag.message_primary}"
    if isinstance(actual, psycopg.Error):
        outcome = "refused" if actual.sqlstate == "0A000" else "other error"
        return outcome, f"{actual.sqlstate} {actual.diag.message_primary}"

    ordered = not writes and clause_start(sql, "order") is not None
    found = compare(expected, actual, ordered)
    if writes:
        found = found or compare_tables(pair, sql)
    if not found:
        return "right", ""
    if VOLATILE.search(sql):
        return "not comparable", found
    may_have_ties = not writes and clause_start(
        sql, "order", "limit", "offset", "fetch"
    )
    if may_have_ties and not compare_query(
        pair, without_ties(sql, len(expected.names)), True
    ):
        return "right", "ties"
    return "different", found


def step(pair: Pair, sql: str) -> Outcome:
    """Runs a statement, and undoes it on both servers unless it was right."""
    connections = pair.postgres, pair.stead
    words = [token[0].lower() for token, _ in tokens(sql)]
    if words[0] in TRANSACTION_CONTROL or words[:2] == ["prepare", "transaction"]:
        outcome = classify(pair, sql, False)
        if outcome[0] != "right":
            pair.execute("rollback")
        return outcome

    writes = not WRITES.isdisjoint(words)
    sequences = pair.postgres.execute(SEQUENCES).fetchall() if writes else []
    counters = pair.stead.execute(COUNTERS).fetchall() if sequences else []
    nested = pair.postgres.info.transaction_status != psycopg.pq.TransactionStatus.IDLE
    pair.execute("savepoint corpus" if nested else "begin")
    outcome = classify(pair, sql, writes)
    if outcome[0] == "right":
        # A deferred constraint can still fail.
        ends = [
            run(connection, "release corpus" if nested else "commit")
            for connection in connections
        ]
        if type(ends[0]) is not type(ends[1]):
            return "different", f"commit: {ends}"
        return outcome

    pair.execute("rollback to corpus; release corpus" if nested else "rollback")
    # A rollback resets neither PostgreSQL's prepared statements nor either server's sequences.
    if words[0] == "prepare":
        pair.postgres.execute("deallocate all")
    for oid, start, last in sequences:
        value = start if last is None else last
        pair.postgres.execute(f"select setval({oid}, {value}, {last is not None})")
    if sequences:
        pair.stead.execute("delete from sqlite_sequence")
    for counter in counters:
        pair.stead.execute("insert into sqlite_sequence values ($1, $2)", counter)
    return outcome


def run_file(pair: Pair, path: Path) -> Iterator[dict]:
    setup = path.with_name("setup.sql")
    if setup.exists():
        pair.execute(setup.read_text())
    pair.execute("set statement_timeout = 5000")
    for number, sql in enumerate(statements(path.read_text()), 1):
        outcome, detail = step(pair, sql)
        yield {
            "file": str(path),
            "number": number,
            "sql": sql,
            "outcome": outcome,
            "detail": detail,
        }


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "sources", nargs="+", type=Path, help="directories of .sql files"
    )
    parser.add_argument(
        "--log",
        required=True,
        type=Path,
        help="a file for each statement's outcome, as JSON lines",
    )
    arguments = parser.parse_args()
    files = {
        source: sorted(set(source.glob("*.sql")) - {source / "setup.sql"})
        for source in arguments.sources
    }
    for source, paths in files.items():
        if not paths:
            parser.error(f"{source} has no .sql files")

    counts = {source: Counter() for source in files}
    with (
        control_server() as control,
        running_node() as node,
        arguments.log.open("w") as log,
    ):
        # A superuser's statements could write files and start programs.
        with connect(control) as connection:
            connection.execute("create role corpus login createdb")
        for source, paths in files.items():
            for path in paths:
                with new_pair(node, f"{control} user=corpus") as pair:
                    for entry in run_file(pair, path):
                        counts[source][entry["outcome"]] += 1
                        print(json.dumps(entry), file=log)

    total = sum(counts.values(), Counter())
    print("source", *OUTCOMES, sep=" | ")
    for source, count in [*counts.items(), ("total", total)]:
        print(source, *(count[outcome] for outcome in OUTCOMES), sep=" | ")
    return int(total["different"] > 0)


if __name__ == "__main__":
    sys.exit(main())

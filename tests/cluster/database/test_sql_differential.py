"""Runs generated statements on Stead and on real PostgreSQL. Stead must give the same result, or an error.

STEAD_TEST_SEED selects other statements.
"""

import math
import os
from collections import Counter

import psycopg
import pytest
from sql_control import pair, servers  # noqa: F401
from sql_generator import SCHEMA, Generator

SEED = int(os.environ.get("STEAD_TEST_SEED", "1"))
# The tables are created again after this many statements.
ROUND = 100
MAX_REFUSED = 0.01


def run(connection, sql, parameters, table, binary):
    """The rows and the changed table, or the error. A write leaves its transaction open."""
    if table:
        connection.execute("begin")
    try:
        cursor = connection.execute(sql, parameters, binary=binary)
        rows = cursor.fetchall() if cursor.description else []
        return rows, connection.execute(
            f"select * from {table} order by id"
        ).fetchall() if table else []
    except psycopg.Error as error:
        assert error.sqlstate and not error.sqlstate.startswith("XX"), (sql, error)
        return error


def same_value(left, right):
    # SQLite's sums of floats compensate for rounding errors, and PostgreSQL's do not.
    if isinstance(left, float) and isinstance(right, float):
        return math.isclose(left, right, rel_tol=1e-12, abs_tol=1e-12)
    return type(left) is type(right) and left == right


def same_rows(expected, actual, ordered):
    def same(left, right):
        return len(left) == len(right) and all(map(same_value, left, right))

    if ordered or len(expected) != len(actual):
        return len(expected) == len(actual) and all(map(same, expected, actual))
    rest = list(actual)
    for row in expected:
        match = next(
            (index for index, other in enumerate(rest) if same(row, other)), None
        )
        if match is None:
            return False
        del rest[match]
    return True


def without_common_rows(expected, actual):
    if isinstance(expected, Exception) or isinstance(actual, Exception):
        return expected, actual
    common = expected[0] + expected[1]
    missing = [
        row
        for row in common
        if not any(same_rows([row], [other], True) for other in actual[0] + actual[1])
    ]
    extra = [
        row
        for row in actual[0] + actual[1]
        if not any(same_rows([row], [other], True) for other in common)
    ]
    return (missing, extra) if missing or extra else (expected, actual)


def classify(expected, actual, ordered):
    if isinstance(actual, Exception):
        return "both fail" if isinstance(expected, Exception) else "refused"
    if isinstance(expected, Exception):
        # Every integer has 64 bits in Stead.
        return (
            "wider integer"
            if str(expected).startswith(
                ("integer out of range", "smallint out of range")
            )
            else "different"
        )
    return (
        "same"
        if same_rows(expected[0], actual[0], ordered)
        and same_rows(expected[1], actual[1], True)
        else "different"
    )


def fails_in_planning(postgres, sql, parameters, error):
    """PostgreSQL computes constants such as 1 / 0 in advance, and Stead only if a row needs them."""
    is_undefined = getattr(error, "sqlstate", None) in ("22012", "2201F")
    return is_undefined and isinstance(
        run(postgres, f"explain {sql}", parameters, None, False), Exception
    )


@pytest.mark.parametrize("count", [500, pytest.param(10_000, marks=pytest.mark.full)])
def test_generated_statements(pair, count):  # noqa: F811
    stead, postgres = pair.stead, pair.postgres
    outcomes, differences = Counter(), []
    for number in range(count):
        if number % ROUND == 0:
            generator = Generator(f"{SEED}-{number}")
            for sql in [*SCHEMA, generator.rows("t"), generator.rows("r")]:
                postgres.execute(sql)
                stead.execute(sql)
        sql, parameters, ordered, table = generator.statement()
        expected, actual = (
            run(connection, sql, parameters, table, number % 2 == 1)
            for connection in (postgres, stead)
        )
        outcome = classify(expected, actual, ordered)
        for connection in (postgres, stead) if table else ():
            connection.execute("commit" if outcome == "same" else "rollback")
        if outcome == "different" and fails_in_planning(
            postgres, sql, parameters, expected
        ):
            outcome = "unused constant"
        outcomes[outcome] += 1
        if outcome in ("different", "refused", "unused constant", "wider integer"):
            differences.append(
                (
                    outcome,
                    number,
                    sql,
                    parameters,
                    *without_common_rows(expected, actual),
                )
            )
    for outcome, number, sql, parameters, expected, actual in sorted(
        differences, key=lambda entry: len(entry[2])
    ):
        print(
            f"{outcome} {number}: {sql} {parameters}\n  PostgreSQL: {expected!r:.600}\n  Stead:      {actual!r:.600}"
        )
    print(dict(outcomes))
    assert outcomes["different"] == 0
    assert outcomes["refused"] <= MAX_REFUSED * count
    assert (
        outcomes["wider integer"] + outcomes["unused constant"] <= MAX_REFUSED * count
    )
    assert outcomes["same"] >= 0.9 * count

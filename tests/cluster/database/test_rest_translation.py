"""REST filters on views, intervals and patterns select the rows that PostgreSQL does."""

# ruff: noqa: F811

from urllib.parse import quote

import pytest
from sql_control import servers, shared_pair  # noqa: F401
from test_rest import create
from test_rest_types import OPERATORS, ids, node  # noqa: F401

SCHEMA = """
create table t (id integer primary key, at timestamptz, price numeric(8, 2), span interval, name text, doc jsonb);
insert into t values
    (1, '2030-01-31 10:00Z', 9.5, '36 hours', 'Émile', '{"a": 10}'),
    (2, '2031-02-01 00:00Z', 100, '2 days', '10', '{"a": 9}'),
    (3, '1999-12-31 23:59Z', 0.1, '90 minutes', '9_a%', '{"a": "x"}'),
    (4, null, null, null, null, null);
create view v as select id, span, name, at + interval '1 hour' as later, at::date as due, price * 3 as total,
    id * 5 as fifth, name || '' as label, price > 5 as costly, doc -> 'a' as member from t
"""
VALUES = {
    "span": ["1 day 12 hours", "10 days"],
    "later": ["2030-01-31T11:00:00Z", "2030-01-31T12:00:00+02:00"],
    "due": ["2030-01-31", "2031-02-01T00:00:00Z"],
    "total": ["0.3", "28.50", "1e2"],
    "fifth": ["10", "9"],
    "label": ["10", "9", "true"],
    "costly": ["true", "f"],
    "member": ["9", '"x"'],
}


@pytest.fixture(scope="module")
def check(node, shared_pair):
    api = create(node, SCHEMA)
    shared_pair.postgres.execute(SCHEMA)

    def compare(query, clauses):
        expected = shared_pair.postgres.execute(f"select id from v {clauses}")
        assert ids(api.get(f"v?{query}")) == [row[0] for row in expected], query

    return compare


@pytest.mark.parametrize("column", VALUES)
def test_expressions_of_a_view(check, column):
    for text in VALUES[column]:
        for name, operator in [*OPERATORS.items(), ("like", "::text like")]:
            check(
                f"{column}={name}.{quote(text)}&order=id",
                f"where {column} {operator} '{text}' order by id",
            )
    check(f"order={column}.desc,id", f"order by {column} desc, id")


@pytest.mark.parametrize("operator", ["like", "ilike"])
def test_patterns(check, operator):
    for pattern in ["%émile%", "É%", "_MILE", "9\\_A\\%", "1\\_", "[1]0", ""]:
        check(
            f"name=not.{operator}.{quote(pattern)}&order=id",
            f"where name not {operator} '{pattern}' order by id",
        )


def test_unix_times_in_any_unit(node):
    api = create(node, "create table t (id integer primary key, at timestamptz)")
    times = [1893456000, 1893456001000, "2030-01-01T00:00:02Z", 1893456003000000001]
    api("POST", "t", [{"at": time} for time in times])
    for count, time in enumerate(times):
        assert ids(api.get(f"t?at=lt.{time}&order=id")) == [1, 2, 3][:count]
    assert api.get("t?at=eq.1893456003000000002") == []
    for text in ["2031", "20310101"]:
        assert api.error("DELETE", f"t?at=gt.{text}") == (400, "22P02")

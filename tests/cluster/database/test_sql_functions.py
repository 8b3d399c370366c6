"""Compares every row of the allow lists of functions and operators with real PostgreSQL."""

import itertools
import random
import re
from collections import Counter, namedtuple

import psycopg
import pytest
from databases import request
from sql_control import (  # noqa: F401
    Result,
    assert_both_fail,
    assert_refused,
    assert_same,
    difference,
    listed,
    run,
    servers,
    shared_pair,
)

# The first value of each type is an ordinary one. Each type also has NULL.
VALUES = {
    "int4": ["1", "0", "-2", "3", "31", "40", "-1", "2147483647"],
    "int8": ["1", "0", "-7", "2", "4294967296", "-9223372036854775807"],
    "numeric": ["1.5", "0", "-2.5", "1", "0.001", "1.05", "100", "123456789.12345"],
    "float8": ["1.5", "0", "-2.5", "1", "0.1", "1e308", "-1e-300", "Infinity"],
    "text": ["a", "", " aÉß İ ", "%é_%", "2", "$ref", "%s|%3s", "2030-01-31 23:00-05"],
    "bool": ["true", "false"],
    "bytea": [r"\x61", r"\x", r"\x00ff25", r"\x5f5f25"],
    "json": ['[1, "x", {"a":  1.50}]', '{"a": 1, "a": [1,  2], "": null, "$ref": "é"}', '"a"', "5"],
    "jsonb": ['[1, "x", {"a":  1.50}]', '{"a": 1, "a": [1,  2], "2": true}', '"a"', "null"],
    "uuid": ["0f8fad5b-d9cb-469f-a165-70867728950e", "F" * 32],
    "date": ["2030-01-31", "2028-02-29", "1969-12-31"],
    "time": ["12:00:00.5", "00:00", "23:59:59.999999"],
    "timestamp": ["2030-01-31", "1969-12-31 23:59:59.999999"],
    "timestamptz": ["2030-01-31 00:00+00", "2028-02-29 23:30:00.25-05"],
    "interval": ["1 mon", "29 days", "-1 day 02:00:00.5", "0"],
}  # fmt: skip
FIRST_ARGUMENTS = {
    "extract": "'epoch'",
    "date_part": "'epoch'",
    "date_trunc": "'month'",
    "timezone": "'Europe/Oslo'",
}
AGGREGATES = [
    "count",
    "sum",
    "avg",
    "min",
    "max",
    "bool_and",
    "bool_or",
    "every",
    "string_agg",
]
WINDOWS = [
    "row_number",
    "rank",
    "dense_rank",
    "percent_rank",
    "cume_dist",
    "ntile",
    "lag",
    "lead",
    "first_value",
    "last_value",
    "nth_value",
]
FRAMES = [
    "order by id",
    "order by id / 2 desc, id rows between 1 preceding and 1 following",
]
VOLATILE = {
    "random": "random() between 0 and 1",
    "now": "now() = current_timestamp",
    "gen_random_uuid": "substr(gen_random_uuid()::text, 15, 1)",
}

Signature = namedtuple("Signature", "verdict name types is_operator")


def signatures():
    for file in ("functions", "operators"):
        for row in listed(f"database/engine/src/sql/allowed/{file}.txt"):
            parts = re.fullmatch(r"(?:(refuse|sqlite) )?(.+)\((.*)\)", row)
            types = [slot.split("|") for slot in parts[3].split(", ") if slot]
            for name in parts[2].split():
                yield Signature(parts[1], name, types, file == "operators")


SIGNATURES = list(signatures())


def first_match(name, types, is_operator):
    for row in SIGNATURES:
        if (row.name, row.is_operator) != (name, is_operator):
            continue
        slots = row.types
        if ["..."] in slots:
            slots = slots[:-1] + [["any"]] * (len(types) - len(slots) + 1)
        fits = (kind in slot or slot == ["any"] for kind, slot in zip(types, slots))
        if len(slots) == len(types) and all(fits):
            return row
    return None


def instances(row):
    """Each list of types that a row stands for. All its open arguments get the same type."""
    found = set()
    for kind in VALUES:
        slots = [[kind] if slot[0] in ("any", "...") else slot for slot in row.types]
        found.update(itertools.product(*slots))
    return sorted(found)


def expression(row, arguments):
    if row.is_operator:
        symbol = "is not distinct from" if row.name == "is" else row.name
        return " ".join([*arguments[:-1], symbol, arguments[-1]])
    if row.name == "extract" and "text" in arguments[0]:
        return f"extract(epoch from {arguments[1]})"
    if row.name in FIRST_ARGUMENTS and "text" in arguments[0]:
        arguments = [FIRST_ARGUMENTS[row.name], *arguments[1:]]
    return VOLATILE.get(row.name, f"{row.name}({', '.join(arguments)})")


def literal(kind, index):
    if kind == "array":
        return "'{a,b}'"
    values = VALUES[kind]
    return f"'{values[index]}'::{kind}" if index < len(values) else f"null::{kind}"


def probes(row, types, limit):
    choices = list(itertools.product(*(range(len(VALUES[kind]) + 1) for kind in types)))
    chosen = random.Random(row.name).sample(choices, min(limit, len(choices)))
    for indexes in dict.fromkeys([choices[0], choices[-1], *chosen]):
        literals = list(map(literal, types, indexes))
        if row.name in AGGREGATES + WINDOWS:
            columns = [f"c_{kind}" for kind in types]
            rows = f"from edges where id <= {indexes[0] if types else 8}"
            for arguments in (columns, columns[:1] + literals[1:]):
                call = expression(row, arguments)
                for frame in FRAMES:
                    yield f"select {call} over ({frame}) {rows} order by id"
                if row.name in AGGREGATES:
                    yield f"select {call}, {call} filter (where id > 1) {rows}"
                    yield f"select {call.replace('(', '(distinct ', 1)} {rows}"
            continue
        yield f"select {expression(row, literals)}"
        columns = [f"t{at}.c_{kind}" for at, kind in enumerate(types)]
        joins = [
            f"join edges t{at} on t{at}.id = {index}"
            for at, index in enumerate(indexes)
        ]
        yield f"select {expression(row, columns)} from (select 1) one {' '.join(joins)}"


@pytest.fixture(scope="module")
def edges(shared_pair):  # noqa: F811
    columns = ", ".join(f"c_{kind} {kind}" for kind in VALUES)
    shared_pair.execute(f"create table edges (id integer primary key, {columns})")
    for index in range(9):
        values = ", ".join(literal(kind, index) for kind in VALUES)
        shared_pair.execute(f"insert into edges values ({index}, {values})")
    return shared_pair


def outcome(pair, sql, parameters=None, exact=True):
    """Prints a difference, so that one run shows all of them."""
    expected = run(pair.postgres, sql, parameters)
    actual = run(pair.stead, sql, parameters)
    if isinstance(actual, psycopg.errors.FeatureNotSupported):
        return "refused"
    if isinstance(expected, Result) and isinstance(actual, Result):
        found = difference(expected, actual, exact=exact)
    elif isinstance(expected, psycopg.Error) and isinstance(actual, psycopg.Error):
        return "both fail"
    elif str(expected) == "integer out of range":
        return "wider integer"
    elif sql.startswith("select avg(") and str(expected).endswith("overflow"):
        # PostgreSQL also sums the squares.
        return "wider average"
    else:
        found = f"PostgreSQL {expected!r:.200}, Stead {actual!r:.200}"
    if found:
        print(f"{sql} {parameters or ''}: {found}")
    return "different" if found else "same"


@pytest.mark.parametrize("limit", [1, pytest.param(30, marks=pytest.mark.full)])
def test_listed_signatures(edges, limit):
    total = Counter()
    unproven = []
    for row in (row for row in SIGNATURES if row.verdict is None):
        outcomes = Counter()
        for types in instances(row):
            # PostgreSQL cannot compare json values.
            if "json" in types and row.name in ("greatest", "least", "nullif", "count"):
                continue
            for sql in dict.fromkeys(probes(row, types, limit)):
                outcomes[outcome(edges, sql)] += 1
        total += outcomes
        if outcomes["same"] < max(1, outcomes["refused"]):
            unproven.append((row, outcomes))
    print(total)
    assert (total["different"], unproven) == (0, [])


def test_refused_signatures(edges):
    for row in (row for row in SIGNATURES if row.verdict == "refuse"):
        required = row._replace(types=[slot for slot in row.types if slot != ["..."]])
        for types in instances(required):
            arguments = [
                "'{a,b}'" if kind == "array" else f"null::{kind}" for kind in types
            ]
            assert_refused(edges, f"select {expression(row, arguments)}")


def test_postgres_rejects_the_signatures_of_sqlite(edges):
    declared = "select array(select typname::text from unnest(proargtypes) t join pg_type on oid = t) from pg_proc where proname = $1"
    accepted = []
    for row in (row for row in SIGNATURES if row.verdict == "sqlite"):
        overloads = [types for (types,) in edges.postgres.execute(declared, [row.name])]
        counts = {len(row.types)} if row.is_operator else set(map(len, overloads))
        candidates = [types for types in overloads if set(types) <= set(VALUES)]
        # Implicit casts lead to further signatures.
        for count in counts & {1, 2}:
            candidates += itertools.product(VALUES, repeat=count)
        for types in candidates:
            if first_match(row.name, types, row.is_operator) == row:
                call = expression(row, [f"null::{kind}" for kind in types])
                window = "over ()" if row.name in WINDOWS else ""
                if isinstance(run(edges.postgres, f"select {call} {window}"), Result):
                    accepted.append(call)
    assert not accepted, "; ".join(accepted)


def test_every_function_of_sqlite_is_listed(edges):
    rows = edges.stead.execute("select name from pragma_function_list")
    names = {
        name
        for (name,) in rows
        if not name.startswith(("stead_", "pg_cast", "current_"))
    }
    assert len(names) > 100
    assert names - {row.name for row in SIGNATURES} == set()


def test_sqlite_forms_keep_their_meaning(edges):
    sql = r"""select format('%05d', 7), length(123), max(1, 2), 'a b' regexp 'a\b', 'a' = 'A' collate nocase,
        json_object('a', 1), json_extract(c_jsonb, '$[1]'), date('2030-01-31', '+1 day')::text from edges where id = 0"""
    expected = ("00007", 3, 2, True, True, {"a": 1}, "x", "2030-02-01")
    assert edges.stead.execute(sql).fetchone() == expected


@pytest.mark.parametrize(
    "value",
    [
        "round('2.5'), round('2.55', 1), left('abc', '1'), power(2.0, '3'), power(2, '3')",
        "power(0.5, 17), power(1.05, -10), power(-1.5, 7), log(2, 8), exp(100.0), ln(1.000001)",
        "c_text not ilike '%éß%', '%' ilike 'X%' escape 'X', c_text ilike 'A' escape ''",
        """lower(c_text collate "C"), c_text collate "POSIX" < 'B', upper(c_text collate "default")""",
        "c_jsonb -> 2 ->> 'a', c_json -> 2 ->> 'a', c_json ->> 'a', c_jsonb ->> -1",
        "(c_int4, c_text) < (1, 'b'), (c_int4, c_bool) <> (3, true), (id, null) is distinct from (1, null)",
        "case c_numeric when 1.50 then 'a' when null then 'b' end, case when c_bool then 1 else 2.5 end",
        "count(*) over (order by c_numeric desc range between 0.05 preceding and 1.049 following)",
        "count(*) over (order by c_int4 range 2 preceding exclude current row)",
        "sum(id) over (order by c_bool groups between current row and 1 following exclude ties)",
        "c_interval = '30 days', coalesce(id), format('%*s', -id, 'é'), sqrt(8015491789940783531003294973900306)",
        "(select sum(count(*)) over () / 2 from edges) as half",
        "sum(cast(id as integer)) over () / 7, sum(~c_int8) over () / 7",
        "(select string_agg(distinct c_text, ',') from edges) as list",
    ],
)
def test_expressions(edges, value):
    assert_same(edges, f"select {value} from edges order by id", exact=True)


@pytest.mark.parametrize(
    "value",
    [
        "md5('a')",
        "format('%I', 'a')",
        "current_time::text",
        """lower(case when 'a' collate "C" > '' then 'É' end)""",
        "1 << 31",
        "~1 + 2",
        "1 & 3 || 'a'",
        "'[1, 2]'::jsonb -> 0 + 1",
        "true is distinct from null::bool = false",
        "1 is null < true",
        "'a' like 'b' < true",
        "(1, null) is null",
        r"'aa' ~ '(a)\1'",
        "'Infinity'::float8 * 0",
        """'a' collate "C.utf8" """,
    ],
)
def test_refused_expressions(edges, value):
    assert_refused(edges, f"select {value}")


def test_case_of_every_character(edges):
    codes = [*range(1, 0xD800), *range(0xE000, 0x20000)]
    text = "".join(map(chr, codes))
    assert_same(edges, "select lower($1), upper($1)", [text])


def test_upsert_finds_an_index_with_either_case_rule(edges, servers):  # noqa: F811
    def api(sql):
        return request(servers[0], edges.stead.info.dbname, sql)["results"][-1]["rows"]

    index = "create unique index folded on people (lower(name))"
    upsert = "insert into people values ('ÉVA'), ('éva'), ('éVA') on conflict (LOWER(name)) do nothing"
    edges.execute("create table people (name text)", index)
    assert_same(edges, upsert, tables=["people"])
    assert_both_fail(edges, "insert into people values ('éva')")
    assert api(f"{upsert} returning name") == []

    # Earlier releases created this index on the port too.
    api(f"drop index folded; {index}")
    assert edges.stead.execute(upsert).rowcount == 1
    assert api("pragma integrity_check") == [["ok"]]
    both = "select lower(name) from people where name ilike 'é_a' and name ~* '^É' order by 1"
    assert api(both) == [["Éva"], ["éva"]]


@pytest.mark.parametrize("count", [500, pytest.param(5_000, marks=pytest.mark.full)])
def test_generated_regular_expressions(edges, count):
    parts = [
        r"a",
        r"b",
        r"A",
        r"é",
        r"É",
        r"ς",
        r"1",
        r"-",
        r",",
        r".",
        r"^",
        r"$",
        r"|",
        r"*",
        r"+",
        r"?",
        r"(",
        r")",
        r"(a|é)",
        r"(?:",
        r"[",
        r"[^",
        r"]",
        r"[a-c]",
        r"[À-Ö]",
        r"[^\W1]",
        r"{",
        r"}",
        r"{2}",
        r"{0,1}",
        r"&&",
        r"\.",
        r"\b",
        r"\d",
        r"\D",
        r"\s",
        r"\S",
        r"\w",
        r"\W",
        r"\y",
        r"\Y",
        r"\m",
        r"\M",
        r"\A",
        r"\Z",
        r"\x61",
        r"\u00e9",
        r"[[:upper:]]",
        r"[[:alpha:]]",
        r"[[:punct:]]",
    ]
    rng = random.Random(68)
    outcomes = Counter()
    for _ in range(count):
        pattern = "".join(rng.choices(parts, k=rng.randrange(6)))
        subjects = [
            "".join(rng.choices("aabA1 -\n{éÉΣ€\xa0", k=size)) for size in (0, 2, 6)
        ]
        sql = "select $2 ~ $1, $3 ~ $1, $3 ~* $1, $4 !~ $1, $4 !~* $1"
        outcomes[outcome(edges, sql, [pattern, *subjects])] += 1
    assert outcomes["different"] == 0
    assert outcomes["same"] > count / 2

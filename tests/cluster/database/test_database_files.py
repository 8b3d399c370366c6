"""Imports and exports of SQLite, CSV and JSON Lines files."""

import csv
import io
import json
import random
import sqlite3
import uuid
from contextlib import closing

import pytest
from conftest import made
from databases import sql
from storage import refused

ROWS = [["id", "name", "price", "zip"], ["1", 'Café "A", B;\r\nC', "1.5", "01234"], ["2", "", "-20", "99999"]]


@pytest.fixture(scope="module")
def node():
    for cluster in made():
        node = cluster.found()
        node.run("db", "create", "db")
        yield node


def load(node, path, content, *more):
    table = f"t{uuid.uuid4().hex}"
    path.write_bytes(content)
    node.run("db", "import", "db", path, "--table", table, *more)
    return table


def as_csv(rows, delimiter=",", end="\r\n"):
    text = io.StringIO()
    csv.writer(text, delimiter=delimiter, lineterminator=end).writerows(rows)
    return text.getvalue()


@pytest.mark.parametrize(
    "content",
    [
        as_csv(ROWS, end="\n").encode(),
        as_csv(ROWS).removesuffix("\r\n").encode("utf-8-sig"),
        as_csv(ROWS, ";").replace("1.5", "1,5").encode(),
        as_csv(ROWS, "\t").encode("utf-16"),
        ("sep=|\r\n" + as_csv(ROWS, "|")).encode(),
        as_csv([[*row, ""] for row in [*ROWS, [""] * 4]]).encode(),
    ],
    ids=["unix", "bom", "european", "utf-16", "sep", "empty-cells"],
)
def test_csv_as_spreadsheets_save_it(node, tmp_path, content):
    table = load(node, tmp_path / "a.csv", content)
    assert sql(node, "db", f"select * from {table}") == [[1, ROWS[1][1], 1.5, "01234"], [2, None, -20.0, "99999"]]


@pytest.mark.parametrize(
    ("name", "content", "message"),
    [
        ("a.csv", 'k,v\n1,"a\nb"\n\n1,c\n', "line 5: UNIQUE"),
        ("a.csv", "k,v\r\n1,a\r\nx,b\r\n3,c", 'line 3: column k: "x" is not a number'),
        ("a.csv", "k,v\n1,a\n2", "line 3: expected 2 fields, found 1"),
        ("a.csv", 'k,v\n1,a\n2,"b\n3,c\n', "line 3: a quote is not closed"),
        ("a.csv", "k,K\n1,2\n", "two columns"),
        ("a.csv", "k,w\n1,2\n", 'no column "w"'),
        ("a.csv", "PK\3\4\0\0", "not text"),
        ("a.csv", "k;v\n12.500;a\n", 'line 2: column k: "12.500" is ambiguous'),
        ("a.jsonl", '{"k": 1, "K": 2}', "line 1: two members"),
        ("a.jsonl", '{"k": 1}\n\n[2]\n', "line 3: expected one JSON object"),
    ],
)
def test_a_failed_import_names_the_line_and_changes_nothing(node, tmp_path, name, content, message):
    sql(node, "db", "create table if not exists strict (k integer primary key, v text)")
    (tmp_path / name).write_bytes(content.encode())
    assert message in refused(node, "db", "import", "db", tmp_path / name, "--table", "strict")
    assert sql(node, "db", "select * from strict") == []


@pytest.mark.parametrize(
    ("table", "content", "columns", "generated"),
    [
        ("indexed", ",a\n0,x\n", "column_1 a", "column_1"),
        ("repeated", "a,A,a_2,a\n1,2,3,4\n", "a A_3 a_2 a_4", "A_3 a_4"),
        ("remarks", "a,b,,\n1,2,,\n3,4,x,\n5,6\n", "a b column_3", "column_3"),
    ],
)
def test_unnamed_and_repeated_columns_get_names(node, tmp_path, table, content, columns, generated):
    path = tmp_path / f"{table}.csv"
    path.write_text(content)
    # The second import adds rows to the table that the first has created.
    for _ in range(2):
        notes = node.json("db", "import", "db", str(path))["notes"]
        assert [note.split('"')[1] for note in notes] == generated.split()
    assert sql(node, "db", f"select group_concat(name, ' ') from pragma_table_info('{table}')") == [[columns]]
    assert sql(node, "db", f"select count({generated.split()[-1]}) from {table}") == [[2]]


def test_random_text_survives_a_round_trip_in_both_formats(node, tmp_path):
    rng, letters = random.Random(22), ['"', ",", ";", "\n", "\r\n", "\t", "é", "=", " ", "\\", "x" * 300]
    rows = [{"k": k, 'a "b"': "x" + "".join(rng.choices(letters, k=20)), "c": rng.choice([None, k / 4])} for k in range(2500)]
    table = load(node, tmp_path / "in.jsonl", "\r\n".join(map(json.dumps, rows)).encode("utf-8-sig"))
    node.run("db", "export", "db", tmp_path / "out.csv", "--table", table)
    table = load(node, tmp_path / "in.csv", (tmp_path / "out.csv").read_bytes())
    node.run("db", "export", "db", tmp_path / "out.jsonl", "--table", table)
    assert [json.loads(line) for line in (tmp_path / "out.jsonl").read_bytes().splitlines()] == rows


def test_empty_text_formulas_large_numbers_and_generated_columns_survive(node, tmp_path):
    columns = "(t text not null, n integer, g as (n - 1))"
    sql(node, "db", f"create table a {columns}; create table b {columns}")
    sql(node, "db", "insert into a values ('', -1), ('+47', 9007199254740993), (char(39) || '=x', null)")
    node.run("db", "export", "db", tmp_path / "b.csv", "--table", "a")
    node.run("db", "import", "db", tmp_path / "b.csv")
    assert sql(node, "db", "select * from b") == sql(node, "db", "select * from a")
    table = load(node, tmp_path / "a.jsonl", b'{"z": 12345678901234567890, "a": 9007199254740993}\n{"a": 1.5}')
    assert sql(node, "db", f"select * from {table}") == [["12345678901234567890", 9007199254740993], [None, 1.5]]


def test_exported_text_is_no_formula(node, tmp_path):
    sql(node, "db", "create view cells as select '=1+1' as a, -1 as b")
    node.run("db", "export", "db", tmp_path / "cells.csv")
    node.run("db", "export", "db", tmp_path / "raw.csv", "--table", "cells", "--raw")
    assert [(tmp_path / name).read_text() for name in ["cells.csv", "raw.csv"]] == ["a,b\n'=1+1,-1\n", "a,b\n=1+1,-1\n"]
    assert "already exists" in refused(node, "db", "export", "db", tmp_path / "cells.csv")


@pytest.mark.parametrize("page_size", [512, 65536])
def test_sqlite_files(node, tmp_path, page_size):
    path, name = tmp_path / "in.sqlite", f"pages{page_size}"
    with closing(sqlite3.connect(path, isolation_level=None)) as source:
        source.executescript(f"pragma page_size = {page_size}; pragma journal_mode = wal; create table t (v)")
        source.executemany("insert into t values (?)", [["x" * 100]] * 99)
        assert "-wal file" in refused(node, "db", "import", name, path)
    for content in [b"text" * 1024, path.read_bytes()[:-page_size]]:
        (tmp_path / "bad.sqlite").write_bytes(content)
        assert "SQLite" in refused(node, "db", "import", name, tmp_path / "bad.sqlite")
    node.run("db", "import", name, path)
    sql(node, name, "insert into t select * from t")
    node.run("db", "export", name, tmp_path / "out.sqlite")
    with closing(sqlite3.connect(tmp_path / "out.sqlite")) as exported:
        assert exported.execute("select count(*), (select * from pragma_integrity_check) from t").fetchall() == [(198, "ok")]

"""An import stores what the file says: its encoding, header, prices and dates, and the objects of a JSON array."""

import datetime
import json
import random
import uuid

import pytest
from conftest import made
from databases import sql
from storage import refused


@pytest.fixture(scope="module")
def node():
    for cluster in made():
        node = cluster.found()
        node.run("db", "create", "db")
        yield node


class Importer:
    def __init__(self, node, directory):
        self.node = node
        self.directory = directory

    def arguments(self, content, options, columns, extension):
        self.table = f"t{uuid.uuid4().hex}"
        if columns:
            sql(self.node, "db", f"create table {self.table} ({columns})")
        path = self.directory / f"{self.table}.{extension}"
        path.write_bytes(content if isinstance(content, bytes) else content.encode())
        return ["db", "import", "db", str(path), *options]

    def rows(self, content, *options, columns=None, extension="csv"):
        reply = self.node.json(*self.arguments(content, options, columns, extension))
        self.notes = " ".join(reply.get("notes", []))
        return self.query("select * from {}")

    def error(self, content, *options, columns=None, extension="csv"):
        message = refused(self.node, *self.arguments(content, options, columns, extension))
        assert self.query("select * from {}" if columns else "select 1 from sqlite_schema where name = '{}'") == []
        return message

    def query(self, text):
        return sql(self.node, "db", text.format(self.table))

    def columns(self):
        return self.query("select group_concat(name || ' ' || type, ', ') from pragma_table_info('{}')")[0][0]


@pytest.fixture
def load(node, tmp_path):
    return Importer(node, tmp_path)


@pytest.mark.parametrize(
    ("text", "encoding"),
    [("Malmö", "windows-1252"), ("Москва", "cp1251"), ("Łódź", "iso-8859-2"), ("東京", "shift_jis")],
)
def test_another_encoding_needs_its_name(load, text, encoding):
    content = f"city,n\r\nOslo,1\r\n{text},2\r\n".encode(encoding)
    message = load.error(content)
    assert "line 3: the text is not valid UTF-8" in message and "--encoding" in message
    assert load.rows(content, "--encoding", encoding) == [["Oslo", 1], [text, 2]]


def test_no_byte_is_replaced(load):
    long = "city\n" + "Zürich\n" * 30_000
    assert "line 30002: " in load.error(long.encode("utf-8-sig") + b"Andr\xe9\n")
    assert "line 30002: " in load.error(long.encode() + b"\xc3")
    assert "line 2: the text is not valid UTF-16LE" in load.error("a\nb".encode("utf-16") + b"\x00\xd8\n\x00")
    assert "line 2: the text is not valid Shift_JIS" in load.error(b"a\n\x81\n", "--encoding", "shift_jis")
    assert "line 2: " in load.error(b'[{"a": 1},\n{"a": "\xe9"}]', extension="json")
    assert "unknown encoding" in load.error("a\nb\n", "--encoding", "klingon")
    assert "--encoding utf-16le" in load.error("a\nb\n".encode("utf-16le"))

    assert load.rows("a\nb\n".encode("utf-16le"), "--encoding", "utf-16le") == [["b"]]
    assert load.rows("a\né\ufffd\n".encode("utf-8-sig"), "--encoding", "cp1251") == [["é\ufffd"]]


def test_prices_are_exact_and_later_values_are_not_rounded(load):
    load.rows("price,ratio,n\n0.10,1e-05,1\n0.20,0.30000000000000004,2\n$3.5,2,3\n$3.50,2,4\n")
    assert load.columns() == "price NUMERIC, ratio REAL, n INTEGER"
    assert load.query("select sum(price) = 0.3 from {} where n < 3") == [[1]]
    assert load.query("insert into {} (price) values (0.125) returning price") == [[0.125]]


def test_whole_prices_may_have_cents_or_not(load):
    assert load.rows("price\n0\n12.50\n0.00\n5\n5.00\n") == [[0], [12.5], [0], [5], [5]]


def test_versions_keep_their_zeros(load):
    content = "Python version,conversion,runtime\n3.11,3.11,3.9\n3.10,3.10,3.10\n"
    assert load.rows(content) == [["3.11", 3.11, "3.9"], ["3.10", 3.1, "3.10"]]
    assert 'column "Python version": stored as text' in load.notes and 'column "runtime": stored as text' in load.notes


def test_a_grade_in_an_existing_numeric_column_is_named(load):
    assert load.rows("grade\n1-\n", columns="grade integer") == [[-1]]
    assert 'column "grade": read "1-" in line 2 as a negative number' in load.notes


@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
def test_errors_name_the_line_with_any_line_end(load, end):
    for rows, message in [("x,y", "column n"), ("x,1,2", "expected 2 fields"), ('"x\ny",z', "column n")]:
        for header in ("item,n", "item, n"):
            content = f'{header}\n"a\nb",1\n\n  \nc,2\n{rows}\nd,3'.replace("\n", end)
            assert f"line 7: {message}" in load.error(content, columns="item text, n integer")


def test_only_whole_blocks_of_rows_may_be_short(load):
    """Excel omits the last columns in each block of 16 rows in which they are empty."""

    def sheet(*runs):
        return 'item,n,remark\n"a\nb",1,x\n' + "".join(f"{row}\n" * count for row, count in runs)

    content = sheet(("a,1,x", 14), ("b,2", 16), ("c,3,y", 16), ("d", 2))
    expected = [["b", 2, None]] * 16 + [["c", 3, "y"]] * 16 + [["d", None, None]] * 2
    assert load.rows(content)[15:] == expected
    assert load.rows(content, columns="item text, n integer default 7, remark text")[15:] == expected

    for runs, line in [
        ([("b,2", 14)], 4),
        ([("a,1,x", 14), ("b,2", 1)], 18),
        ([("a,1,x", 14), ("b,2", 2), ("c,3,y", 1)], 18),
        ([("a,1,x", 15), ("b,2", 15)], 19),
    ]:
        assert f"line {line}: expected 3 fields, found 2" in load.error(sheet(*runs))


def test_a_code_in_an_existing_numeric_column_is_named(load):
    assert load.rows("zip\n01234\n", columns="zip integer") == [[1234]]
    assert 'column "zip": "01234" in line 2 looks like a code' in load.notes


@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize(
    ("title", "delimiter"),
    [
        ("Stock\n", ","),
        ("Stock,\n,\n", ","),
        ('"Stock, January"\nExported 2030-01-31\n\n', ","),
        ("Stock, January\n", ";"),
        ("sep=;\nStock\n", ";"),
        ("Stock\t\t\n", "\t"),
    ],
)
def test_a_title_is_skipped(load, title, delimiter, end):
    content = (title + "item,n\ntea,3\njam,4\n".replace(",", delimiter)).replace("\n", end)
    assert load.rows(content) == [["tea", 3], ["jam", 4]]
    assert load.columns() == "item TEXT, n INTEGER" and 'skipped the title "Stock' in load.notes

    line = content.count(end)
    assert f"line {line}: column n" in load.error(content.replace("4", "x"), columns="item text, n integer")


def test_no_row_is_mistaken_for_a_title_or_a_header(load):
    assert load.rows("Account,123\n\nday,item,n\nx,tea,3\n") == [["x", "tea", 3]]
    assert load.rows("page title\nHome|Shop\nCart|Shop\n") == [["Home|Shop"], ["Cart|Shop"]]
    assert load.rows("full name\na;b\nc;d\n") == [["a;b"], ["c;d"]]
    assert load.rows("Staff list\nname,city\nAda,Oslo\n") == [["Ada", "Oslo"]]
    assert "--header-line" in load.error("name,,\nAda,,\nBob,x,y\nCy,z,w\n")
    assert "--header-line" in load.error("address\nMain Street 1,Berlin\nSide Street 2,Bonn\n")
    assert load.rows("country,2029,2030\nNO,1,2\n") == [["NO", 1, 2]]
    for content in ("name\nSmith, Ada\nJones, Ben\n", "a,b\nx,y,z\nu,v,w\n", "amount\n1,5\n2,5\n"):
        assert "line 2: expected" in load.error(content)

    headless = "Ada,36\nBen,41\n"
    assert "--header-line 0" in load.error(headless)
    assert load.rows(headless, "--header-line", "0") == [["Ada", 36], ["Ben", 41]]
    assert load.rows(headless, "--header-line", "0", columns="name text, age integer") == [["Ada", 36], ["Ben", 41]]
    assert "has 1 columns" in load.error(headless, "--header-line", "0", columns="name text")
    assert load.rows(headless, "--header-line", "1") == [["Ben", 41]]
    assert load.rows("a,b\nc,d\nitem,n\ntea,3\n", "--header-line", "3") == [["tea", 3]]
    assert "beyond the file" in load.error(headless, "--header-line", "9")


@pytest.mark.parametrize(
    ("values", "expected", "declared"),
    [
        (["31/01/2030", "1/2/2030", "N/A"], ["2030-01-31", "2030-02-01", None], "DATE"),
        (["1/2/2030", "01/31/2030", "2030-03-04"], ["2030-01-02", "2030-01-31", "2030-03-04"], "DATE"),
        (["31 Jan 2030", "February 1, 2030", "2030/03/04"], ["2030-01-31", "2030-02-01", "2030-03-04"], "DATE"),
        (["31.01.2030 14:05", "1.2.2030"], ["2030-01-31 14:05:00", "2030-02-01 00:00:00"], "TIMESTAMP"),
        (["1/31/2030 2:05:06 PM"], ["2030-01-31 14:05:06"], "TIMESTAMP"),
    ],
)
def test_dates(load, values, expected, declared):
    content = "day\n" + "".join(f'"{value}"\n' for value in values)
    for columns in (None, f"day {declared}"):
        assert load.rows(content, columns=columns) == [[value] for value in expected]
        assert load.columns() == f"day {declared}"


@pytest.mark.parametrize(
    ("values", "reason"),
    [
        (["01/02/2030", "03/04/2030"], "--dates dmy"),
        (["31/01/2030", "01/31/2030"], "--dates dmy"),
        (["31/01/30"], "four digits"),
        (["31/01/2030", "soon"], "not a date"),
    ],
)
def test_doubtful_dates_stay_text_or_fail(load, values, reason):
    content = "day\n" + "\n".join(values)
    assert load.rows(content) == [[value] for value in values]
    assert 'column "day": stored as text' in load.notes and reason in load.notes

    message = load.error(content, columns="day date")
    assert "column day: " in message and ("--dates" in message or "2030-01-31" in message)


def test_the_option_settles_a_date(load):
    assert load.rows("day\n01/02/2030\n", "--dates", "dmy") == [["2030-02-01"]]
    assert load.rows("day\n01/02/2030\n", "--dates", "mdy", columns="day date") == [["2030-01-02"]]
    assert "month first" in load.error("day\n31/01/2030\n", "--dates", "mdy", columns="day date")
    assert "time of day" in load.error("day\n2030-01-31 12:00\n", columns="day date")
    assert load.rows("version\n2030.1.5\n") == [["2030.1.5"]]


def test_random_dates_are_right_or_text(load):
    rng = random.Random(7)
    converted = 0
    for _ in range(8):
        formats = rng.choices(["%d/%m/%Y", "%m/%d/%Y", "%-d.%-m.%Y", "%-m-%-d-%Y", "%d-%b-%Y"], k=40)
        days = [[datetime.date(2030, 1, 1) + datetime.timedelta(rng.randrange(730)) for _ in formats] for _ in range(2)]
        texts = [[day.strftime(form) for day, form in zip(row, formats, strict=True)] for row in days]
        rows = load.rows("\n".join(map(",".join, [[f"c{index}" for index in range(40)], *texts])))
        for index in range(40):
            stored = [row[index] for row in rows]
            is_text = f'"c{index}": stored as text' in load.notes
            assert stored == [row[index] if is_text else str(row[index]) for row in (texts if is_text else days)]
            converted += not is_text
    assert converted > 240


@pytest.mark.parametrize("indent", [None, 2])
def test_a_json_array_survives_a_round_trip(load, node, tmp_path, indent):
    rng = random.Random(7)
    objects = [{"k": k, "text": "x" + "".join(rng.choices('[]{},"\\\né', k=900)), "price": k / 4} for k in range(2000)]
    load.rows(json.dumps(objects, indent=indent), extension="json")
    node.run("db", "export", "db", tmp_path / "out.json", "--table", load.table)
    assert json.loads((tmp_path / "out.json").read_text()) == objects


def test_an_empty_table_exports_an_empty_array(load, node, tmp_path):
    assert load.rows(" [ ] ", columns="a text", extension="json") == []
    node.run("db", "export", "db", tmp_path / "out.json", "--table", load.table)
    assert json.loads((tmp_path / "out.json").read_text()) == []


@pytest.mark.parametrize(
    ("content", "message"),
    [
        ('[{"a": 1},\n 2]', "line 2: expected one JSON object"),
        ('[{"a": 1},\n{\n"a": }]', "line 3: expected one JSON object"),
        ('[{"a": 1}\n{"a": 2}]', "line 2: expected a comma"),
        ('[{"a": 1},]', "line 1: expected one JSON object"),
        ('[{"a": 1}', "expected a comma or the end"),
        ('[{"a": 1}]\n[{"a": 2}]', "line 2: text follows the end"),
    ],
)
def test_a_malformed_array_names_its_line(load, content, message):
    assert message in load.error(content, extension="json")

"""An import reads numbers correctly, or its message names the column. Malformed quoting is an error."""

import csv
import io
import json
import random
import uuid
from decimal import ROUND_HALF_UP, Decimal

import pytest
from conftest import made
from databases import Refused, call, request


@pytest.fixture(scope="module")
def node():
    for cluster in made():
        node = cluster.found()
        node.run("db", "create", "db")
        yield node


def load(node, content, columns=None, options="format=csv"):
    """Imports into a new table, or into one with these columns. Returns the rows and the notes."""
    table = f"t{uuid.uuid4().hex}"
    if columns:
        request(node, "db", f"create table {table} ({columns})")
    try:
        reply = call(node, f"db/tables/{table}?{options}", content.encode(), node.ready)
    except Refused:
        if columns:
            assert (
                request(node, "db", f"select * from {table}")["results"][0]["rows"]
                == []
            )
        raise
    return request(node, "db", f"select * from {table}")["results"][0][
        "rows"
    ], " ".join(reply.get("notes", []))


def as_csv(rows, delimiter=","):
    text = io.StringIO()
    csv.writer(text, delimiter=delimiter).writerows(rows)
    return text.getvalue()


def load_column(node, values, delimiter=",", declared=None, options=""):
    content = as_csv([["k", "amount"], *enumerate(values)], delimiter)
    rows, notes = load(
        node, content, declared and f"k, amount {declared}", f"format=csv{options}"
    )
    return [row[1] for row in rows], notes


@pytest.mark.parametrize("declared", [None, "real", "numeric(14, 5)", " "])
@pytest.mark.parametrize(
    ("delimiter", "values", "expected", "note"),
    [
        (",", ["1,234.50", "2,000", "20.5"], [1234.5, 2000, 20.5], ""),
        (",", ["1,234,567", "1,234", "12,34,567"], [1234567, 1234, 1234567], ""),
        (";", ["1.234,50", "2.000", "20,5"], [1234.5, 2000, 20.5], ""),
        (";", ["12.505", "1.5"], [12.505, 1.5], ""),
        (",", ["3.10", "3.25", "4", "0.0"], [3.1, 3.25, 4, 0], ""),
        (",", ["3.9", "3.10", "3.05"], [3.9, 3.1, 3.05], ""),
        (",", ["2.0", "2.25"], [2, 2.25], ""),
        (",", ["12.50-", "3-"], [-12.5, -3], ""),
        (";", ["1\u00a0234,5", "2\u202f000", "1'000"], [1234.5, 2000, 1000], ""),
        (",", ["1.234", "2"], [1.234, 2], ""),
        (
            ",",
            ["1e-05", "1.5E+3", ".5", "+2.5", "\u22123"],
            [1e-5, 1500, 0.5, 2.5, -3],
            "",
        ),
        (",", [" 100", "9  ", " ", "(7)", "8-"], [100, 9, None, -7, -8], ""),
        (";", ["2,500", "1"], [2.5, 1], "with a comma as the decimal mark"),
        (",", ["2,5", "1.000"], [2.5, 1000], "with a comma as the decimal mark"),
        (",", [" 40 430", " 830"], [40430, 830], '"40 430" in line 2 as one number'),
        (
            ",",
            ["$1,200.00", "-$3", "($4.50)", "$-1", "2"],
            [1200, -3, -4.5, -1, 2],
            "dropped the unit $",
        ),
        (";", ["1,50 €", "-2 €"], [1.5, -2], "dropped the unit €"),
        (
            ",",
            ["100", "N/A", "#NULL!", "-", "NaN"],
            [100, None, None, None, None],
            '4 values such as "N/A" in line 3',
        ),
    ],
)
def test_notations(node, declared, delimiter, values, expected, note):
    got, notes = load_column(node, values, delimiter, declared)
    assert got == expected
    assert note in notes and 'column "amount"' in notes if note else notes == ""


@pytest.mark.parametrize(
    ("delimiter", "values", "reason"),
    [
        (",", ["1,234", "5"], "ambiguous"),
        (";", ["1.234", "5"], "ambiguous"),
        (",", ["1.5", "2,5", "1.234"], "ambiguous"),
        (",", ["007", "12"], "code"),
        (",", ["192.168.100.200"], "code"),
        (",", ["+4712345678"], "telephone"),
        (",", ["12345678901234567890", "1"], "exactly"),
        (",", ["1e+999", "1"], "exactly"),
        (",", ["9007199254740993", "1e-5"], "float"),
        (",", ["1234567890123456.78"], "exactly"),
        (",", ["1.1", "1.9", "1.10"], '"1.10" in line 4 would become the same number'),
        (";", ["2", "2,0"], "the same number"),
        (";", ["1,5", "1,500"], "the same number"),
        (",", ["3.9", "3.10"], '"3.10" in line 3 looks like a version'),
        (",", ["1.100", "1.99"], '"1.100" in line 2 looks like a version'),
        (",", ["2", "1-"], '"1-" in line 3 may be a grade'),
        (",", ["12E3", "45"], "code"),
        (",", ["$1", "€2"], "another unit"),
        (",", ["15%", "0.2"], "percentage"),
        (",", ["1", "2", "many"], '"many" in line 4 is not a number'),
        (",", ["12 kg", "9 kg"], "not a number"),
        (",", ["1,23,4", "5"], "not a number"),
    ],
)
def test_a_new_column_keeps_doubtful_numbers_as_text_and_says_so(
    node, delimiter, values, reason
):
    got, notes = load_column(node, values, delimiter)
    assert got == values
    assert 'column "amount": stored as text' in notes and reason in notes


def test_text_gets_no_note_and_keeps_its_markers(node):
    values = ["NA", "DE", "-", "2030-01-31"]
    assert load_column(node, values) == (values, "")
    assert load_column(node, ["1,5", "N/A"], declared="text") == (["1,5", "N/A"], "")


def test_other_columns_and_the_option_decide_ambiguous_numbers(node):
    rows, notes = load(node, 'people,rate\n"25,649  ",5.3\n718,8.6\n')
    assert (
        rows == [[25649, 5.3], [718, 8.6]]
        and 'column "people": read "25,649" in line 2 with a point' in notes
    )
    assert load_column(node, ["1,234", "15"], options="&decimal=point") == (
        [1234, 15],
        "",
    )
    assert load_column(node, ["1,234", "1.000"], options="&decimal=comma") == (
        [1.234, 1000],
        "",
    )
    assert load_column(node, ["15%", "2.5 %"]) == (
        [15, 2.5],
        'column "amount": dropped the unit %',
    )
    with pytest.raises(Refused, match="line 2: column amount: .* with a decimal comma"):
        load_column(node, ["1.5"], declared="real", options="&decimal=comma")


@pytest.mark.parametrize(
    ("declared", "text", "expected"),
    [
        ("numeric(10, 2)", "1.005", 1.01),
        ("numeric(10, 2)", "-0.004", 0),
        ("numeric(10, 2)", "0.30000000000000004", 0.3),
        ("numeric(3)", "99.5", 100),
        ("integer", "1e3", 1000),
        ("integer", "007", 7),
        ("integer", "9,007,199,254,740,993", 2**53 + 1),
        ("boolean", " Yes", 1),
        ("boolean", "n/a", None),
        ("date", "2030-01-31 ", "2030-01-31"),
        ("timestamptz", "2030-01-31T14:00+02:00", "2030-01-31 12:00:00"),
    ],
)
def test_typed_columns_get_their_types_value(node, declared, text, expected):
    assert load_column(node, [text], declared=declared)[0] == [expected]


@pytest.mark.parametrize(
    ("declared", "text"),
    [
        ("numeric(4, 2)", "99.995"),
        ("numeric", "0.12345678901234567891"),
        ("numeric(6, 2)", "15%"),
        ("integer", "1.5"),
        ("integer", "1,234"),
        ("integer", "9223372036854775808"),
        ("integer not null", "N/A"),
        ("integer primary key", "N/A"),
        ("real", "9007199254740993"),
        ("real", "1e999"),
        ("real", "1e-999"),
        ("boolean", "2"),
        ("date", "01/02/2030"),
        ("timestamp", "20300131"),
    ],
)
def test_other_values_name_their_line_and_column(node, declared, text):
    with pytest.raises(Refused, match="line 3: column amount: "):
        load_column(
            node,
            ["1970-01-01" if declared in ("date", "timestamp") else "1", text],
            declared=declared,
        )


def test_json_lines(node):
    def load_json(values, declared=None):
        content = "".join(f'{{"amount": {value}}}\n' for value in values)
        rows, notes = load(
            node, content, declared and f"amount {declared}", "format=jsonl"
        )
        return [row[0] for row in rows], notes

    assert load_json(["1e2", '"N/A"', "9"]) == (
        [100, None, 9],
        'column "amount": stored "N/A" in line 2 as NULL',
    )
    values, notes = load_json(['"100"', "1.10"])
    assert values == ["100", "1.10"] and "is a JSON string" in notes
    assert load_json(["1.005", '"1,234.5"'], "numeric(8, 2)") == ([1.01, 1234.5], "")
    assert load_json(["true", "[1]"], "json") == (["true", "[1]"], "")
    assert load_json(["true", '"7"', "1.5"], " ") == ([1, "7", 1.5], "")
    for declared, value in [
        ("integer", "1.5"),
        ("boolean", "2"),
        ("date", "20300131"),
        ("uuid", "true"),
        ("numeric(2)", "100"),
    ]:
        with pytest.raises(Refused, match="line 1: column amount: "):
            load_json([value], declared)


@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
def test_quotes(node, end):
    for content, message in [
        (
            'a,b\n"5 inch,2\n"nail",3\n',
            "line 2: a stray quote runs on to the quote in line 3",
        ),
        ('a,b\nx,1\n"5" nail,2\n', "line 3: text follows a closing quote"),
        ('a,b\nx,"say "hi""\n', "line 2: text follows a closing quote"),
        ('a,b\nx,1\n\ny,"', "line 4: a quote is not closed"),
    ]:
        with pytest.raises(Refused, match=message):
            load(node, content.replace("\n", end))
    assert load(
        node,
        '"a" ,"b"\n5" nail, "1,234.5" \n  \n  x,2\n'.replace("\n", end),
        "a text, b real",
    ) == ([['5" nail', 1234.5], ["  x", 2]], "")
    rows, notes = load(node, 'a,b\n"5 inch,2\nnail 3",3\n'.replace("\n", end))
    assert len(rows) == 1 and 'column "a"' in notes and "stray quotes" in notes


def test_random_numbers_are_exact_or_named(node):
    """Each column has one notation. A column that is stored as numbers has its true values, unless a note says how it was read."""
    rng, exact = random.Random(39), 0
    for _ in range(60):
        mark, delimiter = rng.choice(
            [(".", ","), (".", "\t"), (",", ";"), (",", "\t"), (".", ";")]
        )
        columns, texts = [], []
        for _ in range(10):
            group, scale = (
                rng.choice(["", ",."[mark == ","], " ", "\u00a0", "'"]),
                rng.randrange(5),
            )
            template = rng.choice(["{}", "{}", " {} ", "{} €"])
            columns.append(
                [
                    Decimal(
                        rng.randrange(
                            -(10 ** rng.randrange(12)), 10 ** rng.randrange(12)
                        )
                    ).scaleb(-scale)
                    for _ in range(3)
                ]
            )
            texts.append(
                [
                    template.format(
                        f"{value:,f}".translate({ord(","): group, ord("."): mark})
                    )
                    for value in columns[-1]
                ]
            )
        content = as_csv(
            [[f"c{index}" for index in range(10)], *zip(*texts, strict=True)], delimiter
        )
        rows, notes = load(node, content)
        for index, got in enumerate(zip(*rows, strict=True)):
            if list(got) == [float(value) for value in columns[index]]:
                exact += 1
            else:
                assert (
                    f'"c{index}": stored as text' in notes
                    or f'"c{index}": read' in notes
                ), (texts[index], got, delimiter)
        chosen = f"format=csv&decimal={'point' if mark == '.' else 'comma'}"
        rows, _ = load(
            node,
            content,
            ", ".join(f"c{index} numeric(14, 2)" for index in range(10)),
            chosen,
        )
        cents = [
            [float(value.quantize(Decimal("0.01"), ROUND_HALF_UP)) for value in row]
            for row in zip(*columns, strict=True)
        ]
        assert rows == cents
    assert exact > 570


def test_random_quoting_agrees_with_pythons_strict_reader(node):
    rng, accepted = random.Random(39), 0
    for _ in range(250):
        fields = rng.choices(
            ["x", "y", '"x"', '"a,""b""\nc"', '"', '"x', 'x"', '"x"y', '""x'],
            [9, 9, 9, 9, 1, 1, 1, 1, 1],
            k=8,
        )
        content = "a,b\n" + "".join(
            f"{a},{b}\n" for a, b in zip(fields[::2], fields[1::2], strict=True)
        )
        try:
            expected = list(csv.reader(io.StringIO(content), strict=True))[1:]
        except csv.Error:
            expected = None
        if expected is None or any(len(row) != 2 for row in expected):
            with pytest.raises(Refused, match="line "):
                load(node, content, "a text, b text")
        else:
            assert load(node, content, "a text, b text")[0] == expected, json.dumps(
                content
            )
            accepted += 1
    assert 50 < accepted < 200


def test_the_command_prints_notes(node, tmp_path):
    (tmp_path / "notes.csv").write_text("item, amount\na, 100\nb, N/A\n")
    output = node.run("db", "import", "db", tmp_path / "notes.csv").stdout
    assert (
        output.splitlines()[1]
        == 'note: column "amount": stored "N/A" in line 3 as NULL'
    )


def test_padding_that_the_header_shares_is_dropped_and_a_row_of_totals_is_noted(node):
    rows, notes = load(node, 'n, day, name\n1, 2030-01-31, " a"\n1, , Total\n')
    assert rows == [[1, "2030-01-31", " a"], [1, None, "Total"]]
    assert 'column "name": "Total" in line 3 may label a row of totals' in notes


def test_the_command_sets_the_decimal_mark(node, tmp_path):
    (tmp_path / "marks.csv").write_text('amount\n"1,234"\n')
    node.run("db", "import", "db", tmp_path / "marks.csv", "--decimal", "point")
    assert request(node, "db", "select * from marks")["results"][0]["rows"] == [[1234]]

"""Generates SQL that is valid in PostgreSQL, from a seed."""

import random
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from uuid import UUID

# Each column's declared type, and the type of expression that it gives.
COLUMNS = {
    "i": ("integer", "int"),
    "b": ("bigint", "int"),
    "m": ("numeric(10, 2)", "numeric"),
    "k": ("numeric(12, 4)", "numeric"),
    "n": ("numeric", "numeric"),
    "f": ("double precision", "float"),
    "s": ("text", "text"),
    "v": ("varchar(6)", "text"),
    "o": ("boolean", "bool"),
    "d": ("date", "date"),
    "c": ("time", "time"),
    "p": ("timestamp", "timestamp"),
    "q": ("timestamp(0)", "timestamp"),
    "z": ("timestamptz", "timestamptz"),
    "l": ("interval", "interval"),
    "u": ("uuid", "uuid"),
    "j": ("jsonb", "jsonb"),
    "y": ("bytea", "bytea"),
}
DEFINITIONS = ", ".join(f"{name} {declared}" for name, (declared, _) in COLUMNS.items())
VIEW = {
    "m": "m * 1.19",
    "n": "k / 3",
    "d": "d + 30",
    "z": "z + interval '1 month'",
    "o": "not o",
    "l": "p - q",
}
SCHEMA = [
    "drop view if exists w",
    "drop table if exists t",
    "drop table if exists r",
    "drop table if exists g",
    f"create table t (id integer primary key, {DEFINITIONS})",
    f"create table r (id integer primary key, {DEFINITIONS})",
    *(f"create index t_{name} on t ({name})" for name in "mdzuo"),
    f"create view w as select id, {', '.join(f'{VIEW.get(name, name)} as {name}' for name in COLUMNS)} from t",
    """create table g (id integer primary key, m numeric(10, 2) default 1.005 check (m * 3 <> 0.30), i integer,
        d date default '2030-01-31T10:00:00' check (d + 1 > '2000-01-01T00:00:00'), o boolean default 'yes',
        z timestamptz default '2030-01-31T12:00:00+02:00', k numeric(12, 4) generated always as (m / 3) stored)""",
]

UUIDS = ["0f8fad5b-d9cb-469f-a165-70867728950e", "7c9e6679-7425-40de-944b-e07fc1f90ae7"]
# Several spellings of few values, so that comparisons often find equal ones.
LITERALS = {
    "int": ["0", "1", "2", "3", "7", "(-1)", "(-5)", "15", "30", "100", "1999"],
    "numeric": ["0.1", "0.10", "0.2", "0.3", "1.19", "2.5", "(-2.5)", "5.00", "19.99", "99.00", "0.005", "1.005", "1e2", "12345.678"],
    "float": ["0.1", "0.5", "2.5", "3.5", "-1.25", "1e-7", "100", "0"],
    "text": ["", "a", "A", "abc", "Abc", "a%c", "a_c", "é", "x y ", "12", "it''s", "a*[b]"],
    "bool": ["true", "t", "yes", "on", "1", "false", "F", "no", "0"],
    "date": ["2030-01-31", "2030-01-31T00:00:00", "2030-02-28", "2028-02-29", "2001-01-01", "2029-12-31 23:59"],
    "time": ["12:00", "12:00:00", "00:00:00", "23:59:59.5", "09:30:00.250"],
    "timestamp": ["2030-01-31", "2030-01-31T12:00", "2030-01-31 12:00:00", "2030-01-31 12:00:00.50", "2028-02-29T23:59:59.9999996", "1999-12-31 23:59:58.5"],
    "timestamptz": ["2030-01-31T12:00:00Z", "2030-01-31 12:00:00+00", "2030-01-31T14:00+02:00", "2030-01-31T09:00:00Z", "2030-01-31", "2030-01-30 19:00:00-05", "2001-01-01T00:00:00.000Z"],
    "interval": ["1 day", "24 hours", "1 month", "30 days", "-7 days", "90 minutes", "01:30:00", "1.5 weeks", "1 year 2 mons -3 days 04:05:06.5"],
    "uuid": [UUIDS[0], UUIDS[0].upper(), UUIDS[0].replace("-", ""), UUIDS[1], f"{{{UUIDS[1]}}}"],
    "jsonb": ['{"a": 1, "b": "abc"}', '{"b":"abc","a":1}', '{"a": "12", "bb": [1, 2], "b": true}', '{"a": {"y": null, "x": 2}}', '{"a": null}', "[1, 2]"],
    "bytea": ["abc", "\\x616263", "\\x00ff", ""],
}  # fmt: skip
PARAMETERS = {
    "int": [0, 2, 30, -3],
    "numeric": [Decimal(2), Decimal("0.10"), Decimal("1.19"), Decimal("-0.005")],
    "float": [0.1, 2.5, 2.0],
    "bool": [True, False],
    "date": [date(2030, 1, 31), date(2001, 1, 1)],
    "time": [time(12), time(23, 59, 59, 500000)],
    "timestamp": [datetime(2030, 1, 31), datetime(2030, 1, 31, 12)],
    "timestamptz": [datetime(2030, 1, 31, 12, tzinfo=UTC), datetime(2030, 1, 31, 2, tzinfo=timezone(timedelta(hours=2)))],
    "interval": [timedelta(days=1), timedelta(minutes=90)],
    "uuid": [UUID(UUIDS[0])],
    "bytea": [b"abc"],
}  # fmt: skip
# Values at the edge of a column's type, or beyond it.
EDGES = {
    "b": [
        "9223372036854775807",
        "9223372036854775808",
        "'1.5'",
        "'abc'",
        "2.5",
        "b * 4611686018427387904",
    ],
    "m": ["99999999.99", "99999999.995", "'12.345'", "'abc'", "m / 0"],
    "v": ["'abcdefg'", "'abcdef  '", "s || 'abcd'"],
    "o": ["'maybe'"],
    "d": ["'2030-02-30'", "'soon'", "20300131"],
    "z": ["'2030-01-31 25:00'", "1767225600"],
    "u": ["'0f8f'"],
    "j": ["'{a}'"],
}
# The forms of an expression of each type. A name in braces is an operand of that type.
FORMS = {
    "int": "{int} + {int}|{int} - {int}|{int} * {int}|{int} / {int}|{int} % {int}|- {int}|abs({int})|{date} - {date}"
    "|{numeric}::bigint|cast({numeric} as bigint)|{float}::bigint|{bool}::int|length({text})|strpos({text}, 'b')|mod({int} + {int}, 7)",
    "numeric": "{numeric} + {numeric}|{numeric} - {int}|{numeric} * {numeric}|{int} * {numeric}|{numeric} / {int}"
    "|{numeric} / {numeric}|{numeric} * 15 / 100|{numeric} % {numeric}|- {numeric}|abs({numeric})|round({numeric})"
    "|round({numeric}, 1)|round({numeric}, -1)|trunc({numeric}, 2)|floor({numeric})|ceil({numeric})|sign({numeric})|{int}::numeric"
    "|{numeric}::numeric(12, 1)|{float}::numeric|extract(year from {date})|extract(dow from {timestamp})|extract(week from {date})"
    "|extract(epoch from {timestamptz})|extract(second from {time})|extract(epoch from {interval})|extract(hour from {interval})",
    "float": "{float} + {numeric}|{float} * {int}|{float} / {float}|{int} / {float}|{numeric}::float8|round({float})|floor({float})"
    "|sqrt(abs({float}))|sqrt({float})|power({float}, 2)|abs({float})|date_part('doy', {date})|trunc({float})|cast({float} + {float} as float8) * 2",
    "text": "{text} || {text}|{text} || {int}|{int}::text|{date}::text|{timestamp}::text|{timestamptz}::text|{bool}::text|{uuid}::text"
    "|{interval}::text|{time}::text|{jsonb}::text|{bytea}::text|{numeric}::numeric(14, 3)::text|{jsonb} ->> 'a'|{jsonb} ->> 'b'"
    "|upper(replace({text}, 'é', 'e'))|trim({text})|substr({text}, 2)|substr({text}, 0, 2)|substr({text}, -1, 3)|left({text}, 2)|right({text}, -1)"
    "|replace({text}, 'a', 'b')|{text}::varchar(2)|concat({text}, {bool}, {date})|{float}::text",
    "bool": "not {bool}|{bool} and {bool}|{bool} or {bool}|{bool} is true|{bool} is not false|{text} like 'a%'|{text} like {text}"
    "|{text} not like 'a\\_c'|{text} ilike 'A_c'|{text} ~ '^[a-c]+$'|{text} !~* 'AB'|({jsonb} ->> 'a') = '1'|({jsonb} ->> 'b') = 'abc'",
    "date": "{date} + 30|{date} - 7|3 + {date}|{timestamp}::date|{timestamptz}::date|cast({timestamptz} as date)|{date}::text::date",
    "time": "{time} + {interval}|{timestamp}::time|{time} - interval '13 hours'",
    "timestamp": "{timestamp} + {interval}|{timestamp} - {interval}|{date} + {interval}|{date} + {time}|{date}::timestamp"
    "|date_trunc('month', {timestamp})|date_trunc('week', {timestamp})|{timestamptz}::timestamp|{timestamp}::timestamp(0)",
    "timestamptz": "{timestamptz} + {interval}|{interval} + {timestamptz}|{timestamptz} - interval '1' day"
    "|date_trunc('hour', {timestamptz})|date_trunc('quarter', {date})|{timestamp}::timestamptz|to_timestamp({int})",
    "interval": "{timestamp} - {timestamp}|{timestamptz} - {date}|{time} - {time}|{interval} + {interval}|{interval} * 2.5|{interval} / 7|- {interval}",
    "uuid": "{uuid}::text::uuid",
    "jsonb": "{jsonb} -> 'a'|{jsonb}::text::jsonb",
    "bytea": "{bytea} || {bytea}",
}  # fmt: skip
# Types that convert to each other implicitly.
FAMILIES = [("int", "numeric", "float"), ("date", "timestamp", "timestamptz")]
TYPES = [*FORMS, "numeric", "numeric", "int", "date", "timestamptz", "bool"]
ORDERED = [kind for kind in TYPES if kind != "jsonb"]


class Generator:
    def __init__(self, seed):
        self.random, self.parameters, self.next_id = random.Random(seed), [], 100

    def pick(self, *choices):
        return self.random.choice(choices)

    def chance(self, probability):
        return self.random.random() < probability

    def relative(self, kind):
        return self.pick(
            kind, kind, *next((family for family in FAMILIES if kind in family), ())
        )

    def untyped(self, kind):
        """A literal or a parameter that gets its type from the context."""
        text = self.pick(*LITERALS[kind]).strip("()")
        return (
            self.parameter(text.replace("''", "'"))
            if self.chance(0.25)
            else f"'{text}'"
        )

    def parameter(self, value):
        self.parameters.append(value)
        return f"${len(self.parameters)}"

    def constant(self, kind):
        text = self.pick(*LITERALS[kind])
        if kind in PARAMETERS and self.chance(0.2):
            return self.parameter(self.pick(*PARAMETERS[kind]))
        if kind in ("int", "numeric"):
            return text
        if kind in ("date", "timestamp", "timestamptz", "interval") and self.chance(
            0.5
        ):
            return f"({kind} '{text}')"
        return f"'{text}'::{'float8' if kind == 'float' else kind}"

    def expression(self, kind, tables, depth=2):
        def sub(of=kind):
            return self.expression(of, tables, depth - 1)

        if depth <= 0 or self.chance(0.25):
            if not tables or self.chance(0.25):
                return self.constant(kind)
            return f"{self.pick(*tables)}.{self.pick(*(name for name, (_, of) in COLUMNS.items() if of == kind))}"
        if kind == "bool" and self.chance(0.6):
            return self.predicate(tables, depth)
        if self.chance(0.75):
            parts = (
                self.pick(*FORMS[kind].replace("||", "\0").split("|"))
                .replace("\0", "||")
                .replace("}", "{")
                .split("{")
            )
            return (
                "("
                + "".join(
                    sub(part) if number % 2 else part
                    for number, part in enumerate(parts)
                )
                + ")"
            )
        forms = [
            lambda: f"coalesce({sub()}, {self.untyped(kind)})",
            lambda: (
                f"coalesce({sub()}, {sub({'numeric': 'int', 'float': 'numeric', 'timestamp': 'date'}.get(kind, kind))})"
            ),
            lambda: f"(case when {sub('bool')} then {sub()} else {sub()} end)",
            lambda: (
                f"(case {sub('date')} when {self.untyped('date')} then {sub()} end)"
            ),
            lambda: f"nullif({sub()}, {sub()})",
            lambda: (
                f"(select {self.expression(kind, ['x'], depth - 1)} from r x where x.id = {self.pick(1, 2, 99, *(f'{table}.id' for table in tables))})"
            ),
        ]
        if kind != "jsonb":
            forms.append(lambda: f"{self.pick('greatest', 'least')}({sub()}, {sub()})")
        return self.pick(*forms)()

    def predicate(self, tables, depth=2):
        kind = self.pick(*ORDERED)
        left = self.expression(kind, tables, depth - 1)

        def other():
            return (
                self.untyped(kind)
                if self.chance(0.5)
                else self.expression(self.relative(kind), tables, depth - 1)
            )

        operator, negation = (
            self.pick("=", "<>", "<", "<=", ">", ">="),
            self.pick("", "not "),
        )
        forms = [
            *[lambda: f"{left} {operator} {other()}"] * 4,
            lambda: f"{other()} {operator} {left}",
            lambda: f"{left} {negation}between {other()} and {other()}",
            lambda: f"{left} {negation}in ({other()}, {other()})",
            lambda: f"{left} is {negation}distinct from {other()}",
            lambda: f"{left} is {negation}null",
            lambda: f"({left}, 1) {operator} ({other()}, 2)",
            lambda: (
                f"{left} {negation}in (select {self.expression(self.relative(kind), ['x'], 1)} from r x)"
            ),
            lambda: (
                f"exists (select 1 from r e where {self.expression(kind, ['e'], 0)} {operator} {left})"
            ),
            lambda: (
                f"{left} is null or {self.expression('jsonb', tables, 1)} = {self.untyped('jsonb')}"
            ),
        ]
        return f"({self.pick(*forms)()})"

    def value(self, column, tables):
        """A value to assign to a column."""
        kind = COLUMNS[column][1]
        if column in EDGES and tables == ["t"] and self.chance(0.1):
            return self.pick(*EDGES[column])
        if self.chance(0.3):
            return self.untyped(kind)
        value = self.expression(self.relative(kind), tables)
        # A numeric column without a scale holds 15 digits.
        return (
            f"round({value}::numeric, 4)"
            if column == "n" and self.chance(0.9)
            else value
        )

    def rows(self, table):
        def cell(kind):
            return (
                "null"
                if self.chance(0.12)
                else "'" + self.pick(*LITERALS[kind]).strip("()") + "'"
            )

        rows = (
            f"({number}, {', '.join(cell(kind) for _, kind in COLUMNS.values())})"
            for number in range(1, 9)
        )
        return f"insert into {table} values {', '.join(rows)}"

    def aggregate(self, tables):
        function, kind = self.pick(
            *((name, kind) for name in ("sum", "avg") for kind in ("int", "numeric", "numeric", "float", "interval")),
            *((name, kind) for name in ("min", "max") for kind in ("numeric", "date", "timestamptz", "interval", "text", "time")),
            ("bool_and", "bool"),
            ("count", self.pick(*TYPES)),
        )  # fmt: skip
        return f"{function}({self.expression(kind, tables, 1)})"

    def query(self):
        """A query, and whether the order of its rows is defined."""
        kind, source, direction = (
            self.pick(*ORDERED),
            self.pick("t", "t", "w t"),
            self.pick("", " desc", " nulls first"),
        )

        def of(kind, tables=("t",), depth=2):
            return self.expression(kind, list(tables), depth)

        def where():
            return f"where {self.predicate(['t'])}"

        forms = [
            *[lambda: (f"select t.id, {of(self.pick(*TYPES), depth=3)}, {of(kind)} from {source}", False)] * 4,
            *[lambda: (f"select t.id from {source} {where()}", False)] * 4,
            lambda: (f"select {of(self.pick(*TYPES), (), 3)}", False),
            lambda: (f"select * from {source} {where()}", False),
            lambda: (f"select t.id, {of(kind)} as e from {source} order by {self.pick('e', '2')}{direction}, t.id limit 5", True),
            lambda: (f"select {self.aggregate(['t'])}, {self.aggregate(['t'])} from {source} {where()}", False),
            lambda: (f"select {of(kind, depth=1)}, {self.aggregate(['t'])} from {source} group by 1 order by 1{direction}", True),
            lambda: (f"select count(distinct {of('numeric')}), sum(distinct {of('numeric')}), sum(t.b) / 3, sum(t.i) / 3 from {source}", False),
            lambda: (f"select t.o from {source} group by t.o having avg({of('numeric')}) > {of('numeric', ())}", False),
            lambda: (f"select distinct {of(self.pick(*TYPES))} from {source}", False),
            lambda: (f"select t.id, r.id, {of(kind, 'tr')} from {source} {self.pick('', 'left')} join r on {self.predicate(['t', 'r'], 1)}", False),
            lambda: (f"select * from t join r using ({self.pick(*'mdzuo')})", False),
            lambda: (f"select t.id, {self.aggregate(['t'])} over (order by {of(kind, depth=1)}{direction}, t.id rows 2 preceding) from {source}", False),
            lambda: (f"select t.id, rank() over (order by {of(kind)}), lag({of(kind)}) over (partition by t.o order by t.id) from {source}", False),
            lambda: (f"select {of(kind)} as e from t {self.pick('union', 'union all', 'except', 'intersect')} select {of(self.relative(kind), 'r')} from r order by e{direction}", True),
            lambda: (f"with a(id, e) as (select t.id, {of(kind)} from {source}) select a.* from a where e >= {of(self.relative(kind), ())} order by e, id", True),
            lambda: (f"select e + 1, e / 4 from (select {of('numeric')} as e from {source}) a", False),
            lambda: (f"with recursive a(n, d, m) as (select 1, {of('date', (), 0)}, {of('numeric', (), 0)}::numeric union all select n + 1, d + 7, m * 1.05 from a where n < 9) select * from a", False),
        ]  # fmt: skip
        return self.pick(*forms)()

    def write(self):
        """A statement that changes rows, and the table that it changes."""
        columns, self.next_id = self.random.sample(list(COLUMNS), 2), self.next_id + 1
        names, first = ", ".join(columns), columns[0]

        def values(*tables):
            return ", ".join(self.value(column, list(tables)) for column in columns)

        checked = self.pick(*"mdzoi")
        forms = [
            *[lambda: (f"update t set {first} = {self.value(first, ['t'])} where {self.predicate(['t'])} returning id, {first}", "t")] * 2,
            lambda: (f"update t set ({names}) = ({values('t')})", "t"),
            lambda: (f"update t set {first} = {self.value(first, ['t', 'r'])} from r where r.id = t.id", "t"),
            lambda: (f"delete from t where {self.predicate(['t'])} and id > 4 returning {self.expression('numeric', ['t'])}", "t"),
            lambda: (f"insert into t (id, {names}) values ({self.next_id}, {values()}) returning *", "t"),
            lambda: (f"insert into t (id, {names}) select {self.next_id}, {values('r')} from r where r.id = 3", "t"),
            lambda: (f"insert into t (id, {names}) values (2, {values()}) on conflict (id) do update set {first} = {self.value(first, ['t', 'excluded'])}", "t"),
            lambda: (f"insert into g (id, {checked}) values ({self.next_id}, {self.value(checked, [])})", "g"),
        ]  # fmt: skip
        return self.pick(*forms)()

    def statement(self):
        """The text, its parameters, whether its rows are ordered, and the table that it changes."""
        self.parameters = []
        if self.chance(0.7):
            sql, ordered = self.query()
            return sql, self.parameters, ordered, None
        sql, table = self.write()
        return sql, self.parameters, False, table

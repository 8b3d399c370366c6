//! Property tests of the analysis and its parsers. `tests/cluster/database/test_sql*.py` test the results.

use super::runtime::decimal::Decimal;
use super::*;
use rusqlite::Connection;
use stead_runtime::Rng;

fn connect() -> (Connection, Translator) {
    let (mut connection, translator) =
        (Connection::open_in_memory().unwrap(), Translator::new(Arc::default()));
    crate::sandbox::configure(&connection).unwrap();
    let observe = translator.attach(&connection, Rng::seeded(1)).unwrap();
    let authorize = move |context: rusqlite::hooks::AuthContext<'_>| {
        observe(&context.action);
        crate::sandbox::authorize(&context, false)
    };
    connection.authorizer(Some(authorize)).unwrap();
    (connection, translator)
}

/// The column names and the rows.
fn run(connection: &Connection, sql: &str) -> (Vec<String>, Vec<Vec<Value>>) {
    let mut statement = connection.prepare(sql).unwrap_or_else(|error| panic!("{sql}: {error}"));
    let names: Vec<String> = statement.column_names().map(String::from).collect();
    let rows = statement.query_map([], |row| (0..names.len()).map(|index| row.get(index)).collect());
    let rows = rows.unwrap().collect::<Result<_, _>>().unwrap();
    (names, rows)
}

fn pick<'a>(rng: &Rng, choices: &[&'a str]) -> &'a str {
    choices[rng.below(choices.len() as u64) as usize]
}

const SCHEMA: &str = "create table a (x, y, z); create table b (x, w); create index b_x on b (x);
    insert into a values (1, 'one', 1.5), (2, 'Two', null), (2, '{\"k\": [3]}', x'00'), (null, '', -7);
    insert into b values (2, 20), (3, 30); create view v as select x + 1, y from a;
    create virtual table f using fts5 (body); insert into f values ('green tea'), ('black tea')";

/// `@` marks a place for a constant that does or does not need a translation.
const QUERIES: [&str; 16] = [
    "select *, @ as n, x+1, - -x, ~x, not y, x / 0, x'0a', 0x10, 1_000, 1e3, -9223372036854775808 from a",
    "select distinct a.x, [y], `z`, \"w\" from a left outer join b indexed by b_x on b.x \
        = a.x where @ order by 1, 2",
    "select * from a natural full join b cross join (select @ as n) limit 1, 3",
    "select * from (a join b using (x)) right join v on v.y = a.y where @",
    "select x, count(*) filter (where @), group_concat(distinct y order by y desc) from a \
        group by 1 having @",
    "select sum(x) over w, lag(x, 1, 0) over (w) from a where @ window w as (partition by \
        z order by x nulls last)",
    "select total(x) over (order by x groups between 1 preceding and current row exclude \
        ties) from a where @",
    "with recursive n(i) as (values (@) union all select i + 1 from n limit 5) select * from n",
    "with p as materialized (select * from q), q as not materialized (select @ as n) select * from p",
    "select x from a except values (@) union select x from b order by x desc",
    "select case x when 1 then y else z end, iif(x, 1, 'no'), cast(z as integer), cast(y \
        as varchar) from a where @",
    "select y like 't%' escape '!', y not glob 'o*', x is not distinct from z, x notnull, \
        y collate nocase = 'two' from a where @",
    "select (x, y) in (select x, y from a), x in (), x not between 1 and 2, (x, 1) < (2, @) as n from a",
    "select (select w from b where b.x = a.x), exists (select 1 from b), x in (select @) as n from a",
    "select j.key, j.value -> 0, y ->> '$.k' from a, json_each(y) j where json_valid(y) and @",
    "select highlight(f, 0, '[', ']'), rowid from f where f match 'tea' and @ order by rank, rowid",
];

#[test]
fn untyped_statements_keep_their_text_and_printing_keeps_their_meaning() {
    let (connection, mut translator) = connect();
    connection.execute_batch(SCHEMA).unwrap();
    for query in QUERIES {
        let (plain, cast) = (query.replace('@', "(1)"), query.replace('@', "('1'::int8)"));
        assert_eq!(translator.translate(&connection, &plain, &plain).unwrap().sql, None, "{plain}");
        let printed = translator.translate(&connection, &cast, &cast).unwrap().sql.clone().unwrap();
        let (expected, actual) = (run(&connection, &plain), run(&connection, &printed));
        assert_eq!(expected.1, actual.1, "{printed}");
        let names: Vec<_> = actual.0.iter().map(|name| name.replace("('1'::int8)", "(1)")).collect();
        assert_eq!(expected.0, names, "{printed}");
    }
}

#[test]
fn a_rollback_of_the_schema_clears_the_cache() {
    let (connection, mut translator) = connect();
    let mut is_translated = |change: &str| {
        connection.execute_batch(change).unwrap();
        let sql = "select c + 1 from t";
        translator.translate(&connection, sql, sql).unwrap().sql.is_some()
    };
    assert!(!is_translated("create table t (c)"));
    assert!(is_translated("begin; savepoint s; drop table t; create table t (c date)"));
    assert!(!is_translated("rollback to s"));
    assert!(is_translated("create temp table t (c date)"));
    assert!(!is_translated("rollback"));
}

#[test]
fn no_statement_panics() {
    let words = "select insert into values update set delete returning with recursive as \
        from join using t t a b e k o \
        . , , ( ) ( ) case when then end :: int date numeric cast $1 ? :x = < + - * / || \
        ->> ~ ilike in not between and \
        over 'x' '1' 1 2.5 1e999 null order by group union default check primary key \
        serial interval sum round é";
    let starts = [
        "select",
        "select a,",
        "insert into t",
        "update t set e =",
        "create table n ( x",
        "create view v as select",
        "",
    ];
    let (rng, words) = (Rng::seeded(39), words.split(' ').collect::<Vec<_>>());
    for _ in 0..5000 {
        let middle: Vec<_> = (0..rng.below(7)).map(|_| pick(&rng, &words)).collect();
        let end = pick(&rng, &["", "from t", ")"]);
        fuzz_sql(format!("{} {} {end}", pick(&rng, &starts), middle.join(" ")).as_bytes());
    }
    let parts = [
        "1",
        "9",
        "0",
        "-",
        ".",
        "e",
        ":",
        " ",
        "day",
        "2030-01-31",
        "T",
        "23:59:59",
        "+",
        "99999999999",
        "é",
    ];
    for _ in 0..2000 {
        fuzz_sql((0..rng.below(6)).map(|_| pick(&rng, &parts)).collect::<String>().as_bytes());
    }
}

#[test]
fn large_statements_are_refused_or_translated() {
    let (connection, mut translator) = connect();
    connection
        .execute_batch("create table t (m numeric); create view v0 as select m * 2 as m from t")
        .unwrap();
    for level in 0..40 {
        let sql = format!("create view v{} as select a.m from v{level} a, v{level} b", level + 1);
        connection.execute_batch(&sql).unwrap();
    }
    let mut state =
        |sql: String| translator.translate(&connection, &sql, &sql).err().map(|error| error.sqlstate);
    for sql in [
        format!("select {}1{}", "(".repeat(100_000), ")".repeat(100_000)),
        format!("select m{} from t", " + m".repeat(100_000)),
        format!("select {}m from t", "not ".repeat(100_000)),
        // Each level needs its first argument twice.
        format!("select {}interval '1 day'{}", "nullif(".repeat(100), ", '2 days')".repeat(100)),
    ] {
        assert_eq!(state(sql).as_deref(), Some("54001"));
    }
    assert!(state("select * from v40".into()).is_some());
    assert_eq!(state(format!("select m{} from t", " + m".repeat(400))), None);
    assert_eq!(state(format!("select 1 from t where m in (0{})", ", '1.5'".repeat(30_000))), None);
}

#[test]
fn decimals_agree_with_integers_and_keep_their_order() {
    let rng = Rng::seeded(7);
    let random = || {
        let units = i128::from(i64::from_le_bytes(rng.bytes()) >> rng.below(64));
        (units, rng.below(18) as u32)
    };
    for _ in 0..5000 {
        let ((a, a_scale), (b, b_scale)) = (random(), random());
        let (left, right) = (Decimal::new(a, a_scale), Decimal::new(b, b_scale));
        let (a_units, b_units) = (a * 10_i128.pow(18 - a_scale), b * 10_i128.pow(18 - b_scale));
        let equals = |result: Decimal, units, scale| result.compare(&Decimal::new(units, scale)).is_eq();
        assert!(equals(left.apply("-", &right).unwrap(), a_units - b_units, 18));
        assert!(equals(left.apply("*", &right).unwrap(), a * b, a_scale + b_scale));
        assert!(equals(Decimal::of(&left.to_value()).unwrap(), a, a_scale));
        assert_eq!(left.sort_key().cmp(&right.sort_key()), a_units.cmp(&b_units));
        assert!(Decimal::of(&left.bound(false)).unwrap().compare(&left).is_le());
        assert!(Decimal::of(&left.bound(true)).unwrap().compare(&left).is_ge());
    }
}

#[test]
fn intervals_survive_printing() {
    let rng = Rng::seeded(8);
    let field = |bits: u64| i128::from(i64::from_le_bytes(rng.bytes()) >> (63 - rng.below(bits)));
    for _ in 0..5000 {
        let interval = Interval::new(field(32), field(32), field(64)).unwrap();
        assert_eq!(Interval::of(&interval.into()), Ok(interval));
    }
}

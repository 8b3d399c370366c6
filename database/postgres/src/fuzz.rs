//! The fuzzing entry point, and property tests of the parsers.

use crate::copy::format::{BINARY_HEADER, Reader, Record};
use crate::copy::options::{Format, Options};
use crate::sql::lexer::Tokens;
use crate::sql::{array, catalog, command, fold_case, quoting, rewrite};
use crate::types::{Type, decode, decode_interval, encode};
use crate::variables::Variables;
use stead_database::Error;
use stead_database::sql::Zone;

const TYPES: &str =
    "bool int int8 real numeric(9,2) text bytea json jsonb uuid date time timestamp timestamptz";

/// Feeds the input to the parsers of SQL, startup options, values and `COPY` data.
pub fn fuzz_input(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let _ = quoting::standardize(&text).and_then(|sql| analyze(&sql));
    for binary in [false, true] {
        let _ = array::decode(input, binary, |bytes| decode(bytes, Type::Bytea, true));
    }
    let _ = (decode_interval(input, false), decode_interval(input, true));
    if let Ok(zone) = crate::zone::of_setting(&text) {
        // The name travels in a comment, and the primary must find the same zone.
        assert!(!zone.name().contains([' ', '*']));
        assert!(Zone::named(zone.name()).is_ok_and(|found| found.name() == zone.name()));
    }
    let _ = Variables::new([("options".into(), text.into())].into());
    for of in TYPES.split(' ').filter_map(Type::of_cast) {
        for (binary_input, binary_output) in [(false, false), (false, true), (true, false), (true, true)] {
            if let Ok(value) = decode(input, of, binary_input) {
                assert!(encode(&value, of, binary_output, &mut Vec::new()).is_some() || of == Type::Int4);
            }
        }
    }
    for format in [Format::Text, Format::Csv] {
        assert_eq!(read(format, input, 1).ok(), read(format, input, usize::MAX).ok());
    }
    let _ = read(Format::Binary, &[BINARY_HEADER, input].concat(), 3);
}

fn analyze(sql: &str) -> Result<(), Error> {
    let tokens = Tokens::new(sql)?;
    let _ = (catalog::translate(&tokens), command::parse(&tokens), rewrite(&tokens), fold_case(&tokens));
    stead_database::sql::fuzz_sql(sql.as_bytes());
    Ok(())
}

fn options(format: Format) -> Options {
    let null = if format == Format::Csv { "" } else { "\\N" }.into();
    Options { format, delimiter: b',', quote: b'"', escape: b'"', null, header: false }
}

/// Reads rows of two columns from messages of the given size.
fn read(format: Format, input: &[u8], size: usize) -> Result<Vec<Record>, Error> {
    let (mut reader, mut records) = (Reader::new(options(format), 2), Vec::new());
    for chunk in input.chunks(size).chain([&[][..]]) {
        reader.push(chunk);
        while let Some(record) = reader.next(chunk.is_empty())? {
            records.push(record);
        }
    }
    Ok(records)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::copy::format::write_line;
    use proptest::prelude::*;
    use stead_database::Value;

    const WORDS: &str = "select insert into values returning with as from t a . , ( ) ( ) case when end :: int date \
        cast pg_cast $1 $2 = + in not between and over filter e'x' 'y' \"z\" * copy stdin to set create table serial max";

    fn round_trip(value: Value, of: Type) {
        for binary in [false, true] {
            let mut bytes = Vec::new();
            encode(&value, of, binary, &mut bytes).unwrap();
            assert_eq!(decode(&bytes, of, binary).ok().as_ref(), Some(&value));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), cases: 1000, ..Default::default() })]

        #[test]
        fn no_bytes_panic(input in prop::collection::vec(prop_oneof![0..3_u8, any::<u8>()], 0..20), text in "[-0-9:.\\\\xe'\",\r\né]{0,16}") {
            fuzz_input(&input);
            fuzz_input(text.as_bytes());
        }

        #[test]
        fn zone_names_round_trip(name in "(utc|interval|<[-+0-9a *]{0,3}>)?[-+]?[0-9]{0,2}([:.e][0-9]{1,2})?") {
            fuzz_input(name.as_bytes());
        }

        #[test]
        fn no_statement_panics(
            first in prop::sample::select(vec!["select", "insert into t", "copy", "set", "create table", ""]),
            words in prop::collection::vec(prop::sample::select(WORDS.split(' ').collect::<Vec<_>>()), 0..14),
        ) {
            let sql = format!("{first} {}", words.join(" "));
            prop_assert!(analyze(&sql).is_ok());
        }

        #[test]
        fn copy_rows_round_trip(rows in prop::collection::vec(prop::collection::vec(prop::option::of("[a\\\\N.\",\t\r\n]{0,4}"), 2), 0..4), size in 1..9_usize) {
            let rows: Vec<Record> = rows.into_iter().map(|row| row.into_iter().map(|field| field.map(Vec::from)).collect()).collect();
            for format in [Format::Text, Format::Csv] {
                let mut data = Vec::new();
                rows.iter().for_each(|row| write_line(&options(format), row, &mut data));
                prop_assert_eq!(read(format, &data, size).ok(), Some(rows.clone()));
            }
        }

        #[test]
        fn values_round_trip(integer: i64, real in prop::num::f64::NORMAL, digits in 0..1_000_000_000_i64, scale in 1..20, micros in -6e16 as i64..2e17 as i64) {
            round_trip(Value::Integer(integer), Type::Int8);
            round_trip(Value::Integer(integer), Type::Numeric(2));
            round_trip(Value::Real(real), Type::Float8);
            round_trip(Value::Real(format!("-{digits}1e-{scale}").parse().unwrap()), Type::Numeric(0));
            round_trip(decode(&micros.to_be_bytes(), Type::Timestamptz, true).unwrap(), Type::Timestamptz);
        }
    }

    #[test]
    fn deep_and_wide_statements_are_bounded() {
        let deep = format!("select {}$1{}", "(select max(".repeat(20_000), "))".repeat(20_000));
        for sql in [deep, format!("select a + a as b, b + b as a where a in ($1{})", ", $2".repeat(20_000))] {
            assert!(analyze(&sql).is_ok());
        }
        assert!(analyze(&"(".repeat(1_000_001)).is_err_and(|error| error.is("54001")));
    }
}

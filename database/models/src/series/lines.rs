//! Parses InfluxDB line protocol: `measurement,tag=value field=value,field=value timestamp`.

use super::{Batch, Tags, times};
use crate::store::{at, require_at_most};
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::rc::Rc;
use stead_database::{Error, Value};
use stead_event::Timestamp;

const MAX_STRING_BYTES: usize = 64 << 10;
/// The length of input that an error message quotes.
const QUOTED_CHARS: usize = 40;

/// A measurement and its tags.
type Key = (String, Tags);

/// Parses a batch. An error names its line. Points without a timestamp get `now`.
pub fn parse_lines(input: &[u8], precision: Option<&str>, now: Timestamp) -> Result<Batch, Error> {
    let unit = match precision.unwrap_or_default() {
        "" | "n" | "ns" => 1,
        "u" | "us" | "µ" => 1_000,
        "ms" => 1_000_000,
        "s" => 1_000_000_000,
        "m" => 60_000_000_000,
        "h" => 3_600_000_000_000,
        other => return Err(invalid("precision", other, "use ns, us, ms, s, m or h")),
    };
    let locate = |offset: usize, error| {
        let line = 1 + input[..offset].iter().filter(|byte| **byte == b'\n').count();
        at(format_args!("line {line}"), error)
    };
    let text = std::str::from_utf8(input)
        .map_err(|error| locate(error.valid_up_to(), Error::invalid("invalid UTF-8")))?;
    let mut parser = Parser {
        rest: stead_text::strip_bom(text),
        unit,
        now: times::bucket(unit, times::nanos(now)),
        ..Parser::default()
    };
    loop {
        parser.rest = parser.rest.trim_ascii_start();
        if parser.rest.is_empty() {
            return Ok(parser.batch);
        }
        let offset = text.len() - parser.rest.len();
        parser.line().map_err(|error| locate(offset, error))?;
    }
}

fn invalid(what: &str, text: &str, advice: &str) -> Error {
    let text: String = text.chars().take(QUOTED_CHARS).collect();
    Error::invalid(format!("invalid {what} {text:?}: {advice}"))
}

/// Removes and returns the text before the first unescaped byte that `ends` accepts.
fn take<'a>(rest: &mut &'a str, ends: impl Fn(u8) -> bool) -> &'a str {
    let (bytes, mut length) = (rest.as_bytes(), 0);
    while length < bytes.len() && !ends(bytes[length]) {
        let escapes = bytes[length] == b'\\' && bytes.get(length + 1).is_some_and(|next| *next != b'\n');
        length += 1 + usize::from(escapes);
    }
    let taken;
    (taken, *rest) = rest.split_at(length);
    taken
}

fn skip(rest: &mut &str, prefix: char) -> bool {
    rest.strip_prefix(prefix).map(|after| *rest = after).is_some()
}

/// Removes the backslash before each of `special`. Other backslashes are literal.
fn unescape(text: &str, special: &str) -> String {
    let (mut chars, mut plain) = (text.chars().peekable(), String::with_capacity(text.len()));
    while let Some(c) = chars.next() {
        plain.push(chars.next_if(|next| c == '\\' && special.contains(*next)).unwrap_or(c));
    }
    plain
}

fn name(text: &str) -> String {
    unescape(text, ", =\\")
}

fn parse_key(mut rest: &str) -> Result<Key, Error> {
    require_at_most(rest.len(), super::MAX_KEY_BYTES, "bytes in a measurement and its tags")?;
    let (measurement, mut tags) = (name(take(&mut rest, |byte| byte == b',')), Tags::new());
    if measurement.is_empty() {
        return Err(Error::invalid("the measurement is missing"));
    }
    while skip(&mut rest, ',') {
        let tag = take(&mut rest, |byte| byte == b',');
        let mut value = tag;
        let key = take(&mut value, |byte| byte == b'=');
        if key.is_empty() || !skip(&mut value, '=') || value.is_empty() {
            return Err(invalid("tag", tag, "expected NAME=VALUE"));
        }
        if tags.insert(name(key), name(value)).is_some() {
            return Err(invalid("tag", tag, "its name occurs twice"));
        }
    }
    Ok((measurement, tags))
}

fn parse_value(rest: &mut &str) -> Result<Value, Error> {
    if skip(rest, '"') {
        let text = take(rest, |byte| byte == b'"');
        if !skip(rest, '"') {
            return Err(invalid("string", text, "the closing quote is missing"));
        }
        require_at_most(text.len(), MAX_STRING_BYTES, "bytes in a string")?;
        return Ok(Value::Text(unescape(text, "\"\\")));
    }
    let text = take(rest, |byte| matches!(byte, b',' | b' ' | b'\r' | b'\n'));
    let value = match (text, text.strip_suffix(['i', 'u'])) {
        ("t" | "T" | "true" | "True" | "TRUE", _) => Some(Value::Integer(1)),
        ("f" | "F" | "false" | "False" | "FALSE", _) => Some(Value::Integer(0)),
        (_, Some(digits)) => {
            digits.parse().ok().filter(|n| *n >= 0 || text.ends_with('i')).map(Value::Integer)
        }
        (_, None) => text.parse().ok().filter(|n: &f64| n.is_finite()).map(Value::Real),
    };
    value.ok_or_else(|| {
        invalid(
            "field value",
            text,
            "expected a finite number, a 64-bit signed integer, a boolean or a quoted string",
        )
    })
}

#[derive(Default)]
struct Parser<'a> {
    rest: &'a str,
    unit: i64,
    now: i64,
    batch: Batch,
    /// The distinct combinations of measurement and tags.
    keys: Vec<Rc<Key>>,
    /// Indexes into `keys`. Texts that order their tags differently share one.
    by_text: HashMap<&'a str, usize>,
    by_key: HashMap<Rc<Key>, usize>,
    /// Indexes into the batch, by key index and field.
    series: HashMap<(usize, &'a str), usize>,
    /// The values of the current line, whose timestamp follows them.
    values: Vec<(usize, Value)>,
}

impl<'a> Parser<'a> {
    fn key_index(&mut self, text: &'a str) -> Result<usize, Error> {
        Ok(match self.by_text.entry(text) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(new) => {
                let index = self.by_key.entry(Rc::new(parse_key(text)?)).or_insert_with_key(|key| {
                    self.keys.push(key.clone());
                    self.keys.len() - 1
                });
                *new.insert(*index)
            }
        })
    }

    fn line(&mut self) -> Result<(), Error> {
        if self.rest.starts_with('#') {
            take(&mut self.rest, |byte| byte == b'\n');
            return Ok(());
        }
        let key = take(&mut self.rest, |byte| matches!(byte, b' ' | b'\n'));
        let key = self.key_index(key)?;
        self.rest = self.rest.trim_start_matches(' ');
        loop {
            let field = take(&mut self.rest, |byte| matches!(byte, b'=' | b',' | b' ' | b'\n'));
            if field.is_empty() || !skip(&mut self.rest, '=') {
                return Err(invalid("field", field, "expected NAME=VALUE"));
            }
            let series = match self.series.entry((key, field)) {
                Entry::Occupied(known) => *known.get(),
                Entry::Vacant(new) => {
                    let (measurement, tags) = &*self.keys[key];
                    *new.insert(self.batch.add_series(measurement, &name(field), tags)?)
                }
            };
            self.values.push((series, parse_value(&mut self.rest)?));
            require_at_most(self.values.len(), super::MAX_SERIES, "fields in a line")?;
            if !skip(&mut self.rest, ',') {
                break;
            }
        }
        let tail = take(&mut self.rest, |byte| byte == b'\n');
        let time = match tail.trim_ascii() {
            "" => Some(self.now),
            digits => digits
                .parse::<i64>()
                .ok()
                .filter(|_| tail.starts_with(' '))
                .and_then(|time| time.checked_mul(self.unit)),
        };
        let time = time.ok_or_else(|| {
            invalid("timestamp", tail.trim_ascii(), "expected an integer in range for the precision")
        })?;
        self.values.drain(..).try_for_each(|(series, value)| self.batch.push(series, time, value))
    }
}

/// Panics if an error does not name its line.
pub fn fuzz_lines(data: &[u8]) {
    if let Err(error) = parse_lines(data, Some("ms"), Timestamp::default()) {
        assert!(error.message.starts_with("line "), "{}", error.message);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    fn escape(text: &str, special: &str) -> String {
        text.chars().flat_map(|c| special.contains(c).then_some('\\').into_iter().chain([c])).collect()
    }

    fn values() -> impl Strategy<Value = (String, Value)> {
        prop_oneof![
            any::<i64>().prop_map(|n| (format!("{n}i"), Value::Integer(n))),
            prop::num::f64::NORMAL.prop_map(|n| (format!("{n:e}"), Value::Real(n))),
            "[a\"\\\\\n, =é]{0,8}"
                .prop_map(|text| (format!("\"{}\"", escape(&text, "\"\\")), Value::Text(text))),
        ]
    }

    const NAME: &str = "[ab, =\\\\\"é]{1,6}";

    proptest! {
        #![proptest_config(ProptestConfig { cases: 1000, rng_seed: RngSeed::Fixed(22), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn escaped_points_round_trip(
            measurement in NAME, field in NAME, tags in prop::collection::btree_map(NAME, NAME, 0..3),
            (text, value) in values(), time: i64, end in "|\n|\r\n",
        ) {
            let name = |text| escape(text, ", =\\");
            let written: String = tags.iter().rev().map(|(key, value)| format!(",{}={}", name(key), name(value))).collect();
            let line = format!("# comment\n\n{}{written} {}={text} {time}{end}", name(&measurement), name(&field));
            let mut expected = Batch::default();
            let series = expected.add_series(&measurement, &field, &tags).unwrap();
            expected.push(series, time, value).unwrap();
            prop_assert_eq!(parse_lines(line.as_bytes(), None, Timestamp::default()).unwrap().series, expected.series);
        }

        #[test]
        fn arbitrary_text_never_panics(text in "(m a=)?[a1iu, =\\\\\"#\r\né.-]{0,24}") {
            fuzz_lines(text.as_bytes());
        }
    }
}

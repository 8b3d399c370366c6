//! The SQL functions that translated statements call, and the public ones that SQLite lacks.
//!
//! Triggers, constraints and indexes store calls to these functions, so their names and arguments must not
//! change.

pub mod column;
pub mod convert;
pub mod decimal;
mod extremes;
mod floats;
mod foreign;
pub mod interval;
mod json;
mod jsonb;
mod keys;
mod libm;
pub mod math;
pub mod offset;
mod powers;
pub mod regex;
pub mod temporal;
pub mod text;
pub mod variants;

use super::catalog::Spellings;
use super::types::{Declared, Kind};
use crate::{Error, Type, Value};
use convert::{Purpose, canonical, comparable, convert};
use decimal::Decimal;
use rusqlite::Connection;
use rusqlite::functions::{Context, FunctionFlags};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use stead_runtime::Rng;

/// SQLite passes on only the message of a function's error, so the message starts with this and the SQLSTATE.
const ERROR_PREFIX: &str = "SQLSTATE ";
/// Separates the sort key of a value from the value. It sorts before every character of a key.
const RANK_SEPARATOR: char = ' ';

const VOLATILE: FunctionFlags = FunctionFlags::SQLITE_UTF8.union(FunctionFlags::SQLITE_INNOCUOUS);
const PURE: FunctionFlags = VOLATILE.union(FunctionFlags::SQLITE_DETERMINISTIC);

type Function = fn(&mut [Value]) -> Result<Value, Error>;

/// Functions that return NULL if any argument is NULL, with the numbers of arguments that they take.
const FUNCTIONS: &[(&str, &[i32], Function)] = &[
    // (value, type, source type)
    ("pg_cast", &[2, 3], |values| {
        let (to, from) = (Declared::of_cast(string(&values[1])?)?, values.get(2).map(kind).transpose()?);
        match convert(take(values), from.unwrap_or_default(), to, Purpose::Cast)? {
            // An untranslated statement needs a float, so that SQLite does not truncate a quotient.
            value if from.is_none() && to.kind.is_numeric() => plain(&value, true),
            value => Ok(value),
        }
    }),
    ("stead_convert", &[3], |values| {
        let (to, from) = (kind(&values[1])?, kind(&values[2])?);
        convert(take(values), from, to.into(), Purpose::Compare)
    }),
    // (value, type)
    ("stead_canonical", &[2], |values| Ok(canonical(take(values), kind(&values[1])?))),
    ("stead_is_canonical", &[2], |values| {
        Ok(Value::Integer(is_canonical(&values[0], kind(&values[1])?).into()))
    }),
    ("stead_key", &[2], |values| comparable(take(values), kind(&values[1])?)),
    ("stead_sort_key", &[2], |values| {
        let (value, kind) = (take(values), kind(&values[1])?);
        Ok(match value {
            Value::Text(_) if kind.has_date() => canonical(value, kind),
            _ => comparable(value.clone(), kind).unwrap_or(value),
        })
    }),
    ("stead_rank", &[2], |values| {
        let kind = kind(&values[1])?;
        let (key, text) = (comparable(values[0].clone(), kind)?, convert::value_text(take(values), kind)?);
        Ok(Value::Text(format!("{}{RANK_SEPARATOR}{text}", string(&key)?)))
    }),
    ("stead_unrank", &[1], |values| {
        let (_, text) = string(&values[0])?.split_once(RANK_SEPARATOR).unwrap_or_default();
        Ok(Value::Text(text.into()))
    }),
    // A timestamp that compares correctly with dates.
    ("stead_date_key", &[1], |values| Ok(canonical(take(values), Kind::Date))),
    ("stead_unix_time", &[1], |values| match take(values) {
        Value::Text(_) => {
            Err(Error::new("42883", "a timestamp is not a number: use an interval, or unixepoch()"))
        }
        value => Ok(value),
    }),
    ("stead_digits", &[2], |values| {
        Ok(Value::Blob(convert::value_text(take(values), kind(&values[1])?)?.into()))
    }),
    ("stead_number", &[1], |values| Ok(Decimal::of(&values[0])?.to_value())),
    // (decimal, whether a whole number becomes a float too)
    ("stead_plain", &[2], |values| match take(values) {
        text @ Value::Text(_) => Ok(text),
        value => plain(&value, integer(&values[1])? != 0),
    }),
    // (decimal, whether to round up)
    ("stead_bound", &[2], |values| Ok(Decimal::of(&values[0])?.bound(integer(&values[1])? != 0))),
    // (operator, left, right)
    ("stead_float", &[3], |values| {
        math::float_arithmetic(string(&values[0])?, math::float(&values[1])?, math::float(&values[2])?)
    }),
    // (operator, left, right, left scale, right scale)
    ("stead_decimal", &[5], |values| {
        let scales = [integer(&values[3])? as u8, integer(&values[4])? as u8];
        Ok(Value::Text(math::decimal(string(&values[0])?, &values[1], &values[2], scales)?.to_string()))
    }),
    // (operator, left, right, left type, right type)
    ("stead_time", &[5], |values| {
        let (left, right) = ((&values[1], kind(&values[3])?), (&values[2], kind(&values[4])?));
        temporal::apply(string(&values[0])?, left, right)
    }),
    ("stead_math", &[2, 3], |values| math::checked(string(&values[0])?, &values[1..])),
    // (unit, value, type)
    ("stead_extract", &[3], |values| {
        let number = temporal::extract(string(&values[0])?, &values[1], kind(&values[2])?)?;
        Ok(Value::Text(number.to_string()))
    }),
    ("stead_element", &[1], super::elements::unpack),
    ("stead_refuse", &[1], |values| Err(Error::new("0A000", string(&values[0])?))),
    ("stead_glob", &[2], |values| text::glob(string(&values[0])?, string(&values[1])?).map(Value::Text)),
    ("stead_unquote", &[1], |values| json::unquote(string(&values[0])?)),
    ("stead_substr", &[2, 3], |values| {
        let count = values.get(2).map(integer).transpose()?;
        let start = integer(&values[1])?;
        match take(values) {
            Value::Blob(bytes) => text::substring(bytes.into_iter(), start, count).map(Value::Blob),
            value => text::substring(string(&value)?.chars(), start, count).map(Value::Text),
        }
    }),
    // It keeps ASCII letters, whose case matters in the escapes of a regular expression.
    ("stead_fold", &[1], |values| {
        map_characters(values, |letter| if letter.is_ascii() { letter } else { text::lower(letter) })
    }),
    // One character for each byte. SQLite's patterns would end at a zero.
    ("stead_characters", &[1], |values| {
        let character = |byte: u8| if byte == 0 { '\u{100}' } else { char::from(byte) };
        Ok(match take(values) {
            Value::Blob(bytes) => Value::Text(bytes.into_iter().map(character).collect()),
            value => value,
        })
    }),
    // (template, number of values)
    ("stead_template", &[2], |values| {
        text::template(&sqlite_text(take(values))?, integer(&values[1])?).map(Value::Text)
    }),
    // (document, key, type)
    ("stead_member", &[3], |values| {
        let document = convert::value_text(take(values), Kind::Any)?;
        json::member(&document, &values[1], kind(&values[2])? == Kind::Jsonb)
    }),
    ("stead_json_source", &[1], |values| Ok(Value::Text(json::verbatim(string(&values[0])?)))),
    ("stead_array_length", &[1], |values| json::array_length(string(&values[0])?)),
    // (function, left, right, left scale, right scale)
    ("stead_power", &[5], |values| {
        let left = Decimal::of(&values[1])?.padded(u32::from(integer(&values[3])? as u8));
        let right = Decimal::of(&values[2])?.padded(u32::from(integer(&values[4])? as u8));
        Ok(Value::Text(powers::apply(string(&values[0])?, &left, &right)?.to_string()))
    }),
    ("stead_float_function", &[2, 3], |values| floats::function(string(&values[0])?, &values[1..])),
    // (operator, number, count, bits)
    ("stead_shift", &[4], |values| {
        let number = integer(&values[1])?;
        let count = integer(&values[2])?;
        math::shift(string(&values[0])?, number, count, integer(&values[3])?).map(Value::Integer)
    }),
    ("stead_places", &[1], |values| match take(values) {
        Value::Integer(places) if places > i64::from(decimal::MAX_DIGITS) => {
            Err(refusal(&format!("rounding to {places} places")))
        }
        places => Ok(places),
    }),
    ("stead_millionths", &[1], |values| math::millionths(&values[0]).map(Value::Integer)),
    ("stead_libm", &[2], |values| libm::apply(string(&values[0])?, math::float(&values[1])?)),
    ("stead_text_number", &[1], |values| match take(values) {
        Value::Text(text) => Type::Int8.parse(&text).or_else(|_| Type::Float8.parse(&text)),
        value => Ok(value),
    }),
    ("stead_other_spelling", &[3], |values| match is_canonical(&values[0], kind(&values[1])?) {
        true => Err(Error::new("0A000", string(&values[2])?)),
        false => Ok(take(values)),
    }),
    ("stead_new_key", &[2], |values| keys::new_key(take(values), kind(&values[1])?)),
    // Like `stead_plain`, but it keeps the digits that no number holds.
    ("stead_exact", &[2], |values| match take(values) {
        text @ Value::Text(_) => Ok(text),
        wide @ Value::Blob(_) => Ok(Value::Text(crate::numbers::marked(&Decimal::of(&wide)?.to_string()))),
        value => plain(&value, integer(&values[1])? != 0),
    }),
    ("left", &[2], |values| side(values, true)),
    ("right", &[2], |values| side(values, false)),
    ("extract", &[2], date_part),
    ("date_part", &[2], date_part),
    ("date_trunc", &[2], |values| temporal::truncate(string(&values[0])?, &values[1])),
    ("to_timestamp", &[1], |values| {
        let moment = temporal::from_unix_micros((math::float(&values[0])? * 1e6).round_ties_even() as i64)?;
        Ok(temporal::store(moment, Kind::Timestamptz))
    }),
    ("stead_to_timestamp", &[1], |values| temporal::from_unix_seconds(math::float(&values[0])?)),
    ("pi", &[0], |_| Ok(Value::Real(std::f64::consts::PI))),
];

fn division_by_zero() -> Error {
    Error::new("22012", "division by zero")
}

fn out_of_range(name: &str) -> Error {
    Error::new("22003", format!("{name} out of range"))
}

/// The error for a value that PostgreSQL handles and Stead does not.
fn refusal(subject: &str) -> Error {
    Error::new("0A000", format!("{subject} is not supported"))
}

fn is_canonical(value: &Value, kind: Kind) -> bool {
    comparable(value.clone(), kind).is_ok_and(|key| key == *value)
}

fn failure(error: Error) -> rusqlite::Error {
    rusqlite::Error::UserFunctionError(format!("{ERROR_PREFIX}{}: {}", error.sqlstate, error.message).into())
}

/// The error of a function, from the message that SQLite reports.
pub fn restore(message: &str) -> Option<Error> {
    let (sqlstate, message) = message.strip_prefix(ERROR_PREFIX)?.split_once(": ")?;
    let is_data_error =
        sqlstate.len() == 5 && ["0A", "21", "22", "23", "42"].iter().any(|class| sqlstate.starts_with(class));
    is_data_error.then(|| Error::new(sqlstate, message))
}

fn arguments(call: &Context<'_>) -> Vec<Value> {
    (0..call.len()).map(|index| call.get_raw(index).into()).collect()
}

fn take(values: &mut [Value]) -> Value {
    std::mem::replace(&mut values[0], Value::Null)
}

fn string(value: &Value) -> Result<&str, Error> {
    match value {
        Value::Text(text) => Ok(text),
        other => Err(Type::Text.invalid(&other.to_json().to_string())),
    }
}

fn integer(value: &Value) -> Result<i64, Error> {
    match value {
        Value::Integer(number) => Ok(*number),
        other => Err(Type::Int8.invalid(&other.to_json().to_string())),
    }
}

fn kind(value: &Value) -> Result<Kind, Error> {
    Ok(Declared::of_cast(string(value)?)?.kind)
}

/// The nearest number that SQLite can compute with.
fn plain(value: &Value, prefer_float: bool) -> Result<Value, Error> {
    if let Value::Real(_) = value {
        return Ok(value.clone());
    }
    let number = Decimal::of(value)?;
    Ok(match number.to_stored() {
        Some(Value::Integer(whole)) if !prefer_float || whole.unsigned_abs() > 1 << 53 => {
            Value::Integer(whole)
        }
        _ => Value::Real(number.to_float()),
    })
}

/// The text that SQLite's own functions see in a value.
fn sqlite_text(value: Value) -> Result<String, Error> {
    match value {
        Value::Blob(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
        Value::Real(number) => Ok(format!("{number:?}")),
        value => convert::value_text(value, Kind::Any),
    }
}

fn map_characters(values: &mut [Value], map: impl Fn(char) -> char) -> Result<Value, Error> {
    Ok(Value::Text(sqlite_text(take(values))?.chars().map(map).collect()))
}

/// Adds a function that changes case. Scans call it for every row, so ASCII text has a fast path.
fn case_function(
    connection: &Connection,
    name: &str,
    ascii: fn(&str) -> String,
    unicode: fn(char) -> char,
) -> rusqlite::Result<()> {
    connection.create_scalar_function(name, 1, PURE, move |call| {
        if let Ok(text) = call.get_raw(0).as_str()
            && text.is_ascii()
        {
            return Ok(Value::Text(ascii(text)));
        }
        match Value::from(call.get_raw(0)) {
            Value::Null => Ok(Value::Null),
            value => map_characters(&mut [value], unicode).map_err(failure),
        }
    })
}

/// Matches the second argument against the first, a pattern that is compiled once if it is constant.
fn matches<P: Send + Sync + 'static>(
    call: &Context<'_>,
    compile: fn(&str) -> Result<P, Error>,
    test: fn(&P, &str) -> Result<bool, Error>,
) -> rusqlite::Result<Option<bool>> {
    let mut values = arguments(call);
    if values.contains(&Value::Null) {
        return Ok(None);
    }
    let mut next = || convert::value_text(values.remove(0), Kind::Any).map_err(failure);
    let source = next()?;
    let pattern = match call.get_aux::<P>(0)? {
        Some(pattern) => pattern,
        None => call.set_aux(0, compile(&source).map_err(failure)?)?,
    };
    test(&pattern, &next()?).map(Some).map_err(failure)
}

/// Adds a function of an operator and two numbers. These calls are the most frequent, so they copy no text.
fn operator(
    connection: &Connection,
    name: &str,
    apply: fn(&str, &Value, &Value) -> Result<Value, Error>,
) -> rusqlite::Result<()> {
    connection.create_scalar_function(name, 3, PURE, move |call| {
        match (call.get_raw(1).into(), call.get_raw(2).into()) {
            (Value::Null, _) | (_, Value::Null) => Ok(Value::Null),
            (left, right) => {
                apply(call.get_raw(0).as_str().unwrap_or_default(), &left, &right).map_err(failure)
            }
        }
    })
}

fn side(values: &mut [Value], left: bool) -> Result<Value, Error> {
    text::side(&convert::value_text(take(values), Kind::Any)?, integer(&values[1])?, left).map(Value::Text)
}

fn date_part(values: &mut [Value]) -> Result<Value, Error> {
    Ok(Value::Real(temporal::extract(string(&values[0])?, &values[1], Kind::Any)?.to_float()))
}

/// Converts a value for a column. The arguments are the value, the column's type, the value's type and the
/// column.
fn assign(values: &mut [Value], spellings: &Spellings) -> Result<Value, Error> {
    let (to, from) = (Declared::of_cast(string(&values[1])?)?, kind(&values[2])?);
    let (result, column) = (convert(take(values), from, to, Purpose::Assign), string(&values[3])?);
    let value = result.map_err(|error| in_column(error, column))?;
    if (to.kind.has_date() || to.kind == Kind::Uuid) && !matches!(value, Value::Text(_)) {
        spellings.mark_irregular(column);
    }
    Ok(value)
}

/// Like [`assign`], but returns the value as it is. Only a new value must have the column's type.
fn keep(values: &mut [Value], spellings: &Spellings) -> Result<Value, Error> {
    let (value, is_new) =
        (values[0].clone(), !kind(&values[2])?.has_date() && kind(&values[2])? != Kind::Uuid);
    match assign(values, spellings) {
        Err(error) if is_new => return Err(error),
        Ok(converted) if converted == value && !(is_new && keys::has_trailing_zeros(&value)) => {}
        _ => spellings.mark_irregular(string(&values[3])?),
    }
    Ok(value)
}

pub fn in_column(error: Error, column: &str) -> Error {
    Error::new(&error.sqlstate, format!("column {column}: {}", error.message))
}

fn strict(
    connection: &Connection,
    (name, count): (&str, i32),
    function: impl Fn(&mut [Value]) -> Result<Value, Error> + Send + 'static,
) -> rusqlite::Result<()> {
    connection.create_scalar_function(name, count, PURE, move |call| match arguments(call) {
        values if values.contains(&Value::Null) => Ok(Value::Null),
        mut values => function(&mut values).map_err(failure),
    })
}

/// Adds all functions. `now` holds the start of the transaction, in microseconds since 1970.
pub fn register(
    connection: &Connection,
    now: &Arc<AtomicI64>,
    spellings: Arc<Spellings>,
    rng: Rng,
) -> rusqlite::Result<()> {
    for (name, counts, function) in
        [FUNCTIONS, column::FUNCTIONS, offset::FUNCTIONS, temporal::zone::FUNCTIONS].into_iter().flatten()
    {
        counts.iter().try_for_each(|count| strict(connection, (name, *count), function))?;
    }
    variants::register(connection)?;
    extremes::register(connection)?;
    case_function(connection, "stead_lower", str::to_ascii_lowercase, text::lower)?;
    case_function(connection, "stead_upper", str::to_ascii_uppercase, text::upper)?;
    operator(connection, "stead_integer", math::arithmetic)?;
    operator(connection, "stead_double", |symbol, left, right| {
        floats::arithmetic(symbol, math::float(left)?, math::float(right)?).map(Value::Real)
    })?;
    connection.create_scalar_function("stead_window_count", 1, PURE, |call| {
        match Value::from(call.get_raw(0)) {
            Value::Null => Err(failure(refusal("NULL as the count of this window function"))),
            count => Ok(count),
        }
    })?;
    let marked = spellings.clone();
    strict(connection, ("stead_keep", 4), move |values| keep(values, &marked))?;
    strict(connection, ("stead_assign", 4), move |values| assign(values, &spellings))?;
    // On untyped values these return NULL for anything that is not in their domain, as SQLite's do.
    let real = |result: Result<f64, Error>| Ok(result.map_or(Value::Null, Value::Real));
    for (name, function) in math::UNARY {
        strict(connection, (name, 1), move |values| real(math::float(&values[0]).map(function)))?;
    }
    for (name, function) in math::BINARY {
        let call = move |values: &[Value]| Ok(function(math::float(&values[0])?, math::float(&values[1])?));
        strict(connection, (name, 2), move |values| real(call(values)))?;
    }
    for (name, average) in [("stead_sum", false), ("stead_avg", true)] {
        (1..=2).try_for_each(|count| {
            connection.create_window_function(name, count, PURE, math::Sum { average })
        })?;
    }
    for (name, average) in [("stead_float_sum", false), ("stead_float_avg", true)] {
        connection.create_aggregate_function(name, 1, PURE, floats::Sum { average })?;
        connection.create_window_function(name, 2, PURE, floats::Sum { average })?;
    }
    connection.create_collation("stead_interval", |left, right| {
        let key = |text: &str| {
            interval::Interval::of(&Value::Text(text.into()))
                .map(|interval| interval.length())
                .map_err(|_| text.to_owned())
        };
        key(left).cmp(&key(right))
    })?;
    connection.create_aggregate_function("stead_single", 1, PURE, math::Single)?;
    // SQLite evaluates a deterministic function once for a statement, but would also accept it in an index.
    let once =
        FunctionFlags::SQLITE_DETERMINISTIC | FunctionFlags::SQLITE_DIRECTONLY | FunctionFlags::SQLITE_UTF8;
    for (name, flags) in [("now", VOLATILE), ("stead_now", once)] {
        let now = now.clone();
        connection.create_scalar_function(name, 0, flags, move |_| {
            let moment = temporal::from_unix_micros(now.load(Ordering::Relaxed)).map_err(failure)?;
            Ok(temporal::store(moment, Kind::Timestamptz))
        })?;
    }
    connection.create_scalar_function("gen_random_uuid", 0, VOLATILE, move |_| {
        let mut bytes = rng.bytes::<16>();
        // The version and the variant.
        (bytes[6], bytes[8]) = (bytes[6] & 0x0f | 0x40, bytes[8] & 0x3f | 0x80);
        Type::Uuid.parse(&hex::encode(bytes)).map_err(failure)
    })?;
    for (name, wanted) in [("greatest", std::cmp::Ordering::Greater), ("least", std::cmp::Ordering::Less)] {
        connection.create_scalar_function(name, -1, PURE, move |call| {
            let values = arguments(call).into_iter().filter(|value| *value != Value::Null);
            let best = values.reduce(|best, next| if order(&next, &best) == wanted { next } else { best });
            Ok(best.unwrap_or(Value::Null))
        })?;
    }
    connection.create_scalar_function("stead_regexp", 2, PURE, |call| {
        matches(call, regex::Pattern::new, regex::Pattern::is_match)
    })?;
    connection.create_scalar_function("regexp", 2, PURE, |call| {
        matches(call, text::regex, |regex, subject| Ok(regex.is_match(subject)))
    })
}

/// SQLite's order of values: numbers, then text, then blobs.
fn order(left: &Value, right: &Value) -> std::cmp::Ordering {
    let rank = |value: &Value| match value {
        Value::Text(_) => (1, 0.0),
        Value::Blob(_) => (2, 0.0),
        number => (0, math::float(number).unwrap_or(0.0)),
    };
    match (left, right) {
        (Value::Integer(left), Value::Integer(right)) => left.cmp(right),
        (Value::Text(left), Value::Text(right)) => left.cmp(right),
        (Value::Blob(left), Value::Blob(right)) => left.cmp(right),
        _ => rank(left).partial_cmp(&rank(right)).unwrap_or(std::cmp::Ordering::Equal),
    }
}

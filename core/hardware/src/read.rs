//! Parses an inventory, and reports errors with their positions.
//!
//! It reads at most [`MAX_BYTES`]. It refuses unknown fields, control characters, and numbers that are negative, not
//! finite or above [`MAX_FIGURE`]. [`super::resolve`] checks the inventory's consistency.

use super::error::{LabError, LabErrorKind as Kind, Place};
use super::fields::{self, Field, Table, ValueType};
use super::model::Lab;
use super::nearest::did_you_mean;
use super::units::in_unit;
use std::ops::Range;
use stead_placement::policy::Policy;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// The largest file that is read.
pub const MAX_BYTES: usize = 1 << 20;

/// The largest accepted number, in any unit.
pub const MAX_FIGURE: f64 = 1e9;

/// The longest name, in characters.
pub const MAX_NAME: usize = 100;

/// The maximum number of reported errors.
const MAX_ERRORS: usize = 50;

/// Whether a character controls the terminal or the direction of text.
pub fn steers(letter: char) -> bool {
    letter.is_control() || matches!(letter, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

impl Lab {
    /// Parses a file's text.
    ///
    /// # Errors
    ///
    /// The first error, with its line and column.
    pub fn read(text: &str) -> Result<Self, LabError> {
        Self::read_or_all(text).map_err(|errors| {
            let first = errors.into_iter().next();
            first.unwrap_or_else(|| LabError::new(Kind::Syntax, "the file cannot be read", ""))
        })
    }

    /// Parses a file's text.
    ///
    /// # Errors
    ///
    /// Up to 50 errors, in file order. A TOML syntax error ends the parse.
    pub fn read_or_all(text: &str) -> Result<Self, Vec<LabError>> {
        if text.len() > MAX_BYTES {
            let message = format!("the file is {} bytes long; the limit is {MAX_BYTES}", text.len());
            return Err(vec![LabError::new(Kind::TooLarge, message, "Use one file per lab.")]);
        }
        let tables = DeTable::parse(text).map_err(|error| vec![syntax(text, &error)])?;
        let mut walk = Walk { text, errors: Vec::new() };
        walk.table(tables.get_ref(), fields::LAB, "the file", 0..text.len());
        if !walk.errors.is_empty() {
            walk.errors.sort_by_key(|error| error.place);
            return Err(walk.errors);
        }
        toml::from_str(text).map_err(|error| vec![syntax(text, &error)])
    }
}

fn syntax(text: &str, error: &toml::de::Error) -> LabError {
    let message = error.message().lines().collect::<Vec<_>>().join(": ");
    let wrong = LabError::new(
        Kind::Syntax,
        seen(&message),
        crate::toml_error::hint(text, error)
            .unwrap_or_else(|| "Fix the line; the format is TOML 1.0 (toml.io).".to_owned()),
    );
    match error.span() {
        Some(span) => wrong.at(text, span.start),
        None => wrong,
    }
}

/// Gives each error the position of its item's `name`, and sorts the errors by position. Those without one come last.
pub fn locate(text: &str, errors: &mut [LabError]) {
    let Ok(tables) = DeTable::parse(text) else { return };
    let mut places = std::collections::BTreeMap::new();
    for value in tables.get_ref().values() {
        let DeValue::Array(tables) = value.get_ref() else {
            continue;
        };
        for table in tables.iter() {
            let DeValue::Table(table) = table.get_ref() else {
                continue;
            };
            if let Some(name) = table.get("name")
                && let DeValue::String(text) = name.get_ref()
            {
                // Keep the last position, because the second of two equal names is the one to change.
                places.insert(text.to_string(), name.span().start);
            }
        }
    }
    for error in errors.iter_mut().filter(|error| error.place.is_none()) {
        let about = error.about.as_deref().map(|name| name.split('/').next().unwrap_or(name));
        let byte = about.and_then(|name| places.get(name));
        error.place = byte.map(|byte| Place::of(text, *byte));
    }
    errors.sort_by_key(|error| (error.place.is_none(), error.place));
}

struct Walk<'t> {
    text: &'t str,
    errors: Vec<LabError>,
}

type Checked = Result<(), LabError>;

impl Walk<'_> {
    fn wrong(&self, kind: Kind, span: &Range<usize>, message: String, next: impl Into<String>) -> LabError {
        LabError::new(kind, message, next).at(self.text, span.start)
    }

    /// Records the errors in a table and its descendants.
    fn table(&mut self, table: &DeTable<'_>, fields: Table, what: &str, span: Range<usize>) {
        let before = self.errors.len();
        let all = || fields.iter().flat_map(|part| part.iter());
        let mut entries: Vec<_> = table.iter().collect();
        // In the order of the file, so that the first errors are the first ones that a reader meets.
        entries.sort_by_key(|(key, _)| key.span().start);
        for (key, value) in entries {
            if self.errors.len() >= MAX_ERRORS {
                return;
            }
            let name = key.get_ref().as_ref();
            let checked = match all().find(|field| field.name == name) {
                Some(field) => self.value(field, value),
                None => {
                    let names = || all().map(|field| field.name);
                    let next = did_you_mean(name, names()).unwrap_or_else(|| {
                        format!("Valid fields: {}.", names().collect::<Vec<_>>().join(", "))
                    });
                    let message = format!("{what} has no field `{}`", short(name));
                    Err(self.wrong(Kind::UnknownField, &key.span(), message, next))
                }
            };
            self.errors.extend(checked.err());
        }
        // A missing field may be the misspelt one.
        let missing = all().find(|field| field.required && !table.contains_key(field.name));
        if let Some(field) = missing.filter(|_| self.errors.len() == before && before < MAX_ERRORS) {
            let message = format!("{what} is missing the required field `{}`", field.name);
            let next = format!("Add `{} = …`.", field.name);
            let error = self.wrong(Kind::MissingField, &span, message, next);
            self.errors.push(error);
        }
    }

    fn value(&mut self, field: &Field, value: &Spanned<DeValue<'_>>) -> Checked {
        let span = value.span();
        match (field.holds, value.get_ref()) {
            (ValueType::Flag, DeValue::Boolean(_)) => Ok(()),
            (ValueType::Text, DeValue::String(text)) if text.chars().any(steers) => {
                let message = format!("`{}` has control characters", field.name);
                Err(self.wrong(Kind::BadText, &span, message, "Remove them."))
            }
            (ValueType::Text, DeValue::String(_)) => Ok(()),
            (ValueType::Name, DeValue::String(name)) => self.name(name, &span),
            (ValueType::Names, DeValue::Array(names)) => {
                names.iter().try_for_each(|name| match name.get_ref() {
                    DeValue::String(text) => self.name(text, &name.span()),
                    _ => Err(self.type_error(field, &name.span())),
                })
            }
            (ValueType::Word(words), DeValue::String(word)) => self.word(field, words, word, &span),
            (ValueType::Policy, DeValue::String(policy)) => match policy.parse::<Policy>() {
                Ok(_) => Ok(()),
                Err(error) => Err(self.wrong(Kind::WrongWord, &span, error.to_string(), "Example: \"3\".")),
            },
            (ValueType::Count, DeValue::Integer(number)) => {
                match u32::from_str_radix(number.as_str(), number.radix()) {
                    Ok(_) => Ok(()),
                    Err(_) => Err(self.figure_error(field, &number.to_string(), &span)),
                }
            }
            (ValueType::Figure(_) | ValueType::Range(_), DeValue::Integer(_) | DeValue::Float(_)) => {
                self.figure(field, value).map(|_| ())
            }
            (ValueType::Range(_), DeValue::Array(ends)) if ends.len() == 2 => {
                self.range(field, &ends[0], &ends[1], &span)
            }
            (ValueType::Range(_), DeValue::Table(ends)) => {
                match (ends.get("low"), ends.get("high"), ends.len()) {
                    (Some(low), Some(high), 2) => self.range(field, low, high, &span),
                    _ => Err(self.type_error(field, &span)),
                }
            }
            (ValueType::Figure(unit) | ValueType::Range(unit), DeValue::String(text)) => {
                Err(self.unit_error(field, unit, text, &span))
            }
            (ValueType::Tables(fields), DeValue::Array(tables)) => {
                tables.iter().try_for_each(|table| match table.get_ref() {
                    DeValue::Table(inner) => {
                        let what = format!("a [[{}]]", field.name);
                        self.table(inner, fields, &what, table.span());
                        Ok(())
                    }
                    _ => Err(self.type_error(field, &table.span())),
                })
            }
            _ => Err(self.type_error(field, &span)),
        }
    }

    fn name(&self, name: &str, span: &Range<usize>) -> Checked {
        let problem = if name.trim().is_empty() {
            "a name is empty"
        } else if name.trim() != name {
            "a name begins or ends with a space"
        } else if name.chars().count() > MAX_NAME {
            "a name is longer than 100 characters"
        } else if name.chars().any(steers) {
            "a name contains control or bidirectional formatting characters"
        } else {
            return Ok(());
        };
        Err(self.wrong(Kind::BadName, span, problem.to_owned(), "Choose another name."))
    }

    fn word(&self, field: &Field, words: &[&'static str], word: &str, span: &Range<usize>) -> Checked {
        if words.contains(&word) {
            return Ok(());
        }
        let next = did_you_mean(word, words.iter().copied())
            .unwrap_or_else(|| format!("Use one of: {}.", words.join(", ")));
        let message = format!("`{}` cannot be \"{}\"", field.name, short(word));
        Err(self.wrong(Kind::WrongWord, span, message, next))
    }

    fn figure(&self, field: &Field, value: &Spanned<DeValue<'_>>) -> Result<f64, LabError> {
        let (number, written) = match value.get_ref() {
            DeValue::Integer(number) => {
                let read = i64::from_str_radix(number.as_str(), number.radix());
                (read.ok().map(|read| read as f64), number.to_string())
            }
            DeValue::Float(number) => (number.as_str().parse::<f64>().ok(), number.to_string()),
            DeValue::String(text) => {
                let (ValueType::Figure(unit) | ValueType::Range(unit)) = field.holds else {
                    return Err(self.type_error(field, &value.span()));
                };
                return Err(self.unit_error(field, unit, text, &value.span()));
            }
            _ => return Err(self.type_error(field, &value.span())),
        };
        number
            .filter(|number| (0.0..=MAX_FIGURE).contains(number))
            .ok_or_else(|| self.figure_error(field, &written, &value.span()))
    }

    fn range(
        &self,
        field: &Field,
        low: &Spanned<DeValue<'_>>,
        high: &Spanned<DeValue<'_>>,
        span: &Range<usize>,
    ) -> Checked {
        let (low, high) = (self.figure(field, low)?, self.figure(field, high)?);
        if low <= high {
            return Ok(());
        }
        let message = format!("`{}` has a reversed range: {low} to {high}", field.name);
        Err(self.wrong(Kind::WrongFigure, span, message, "Put the smaller value first."))
    }

    fn figure_error(&self, field: &Field, written: &str, span: &Range<usize>) -> LabError {
        let message = format!("`{}` cannot be {}", field.name, short(written));
        let next = match field.holds {
            ValueType::Count => "Use a non-negative integer.".to_owned(),
            ValueType::Figure(unit) | ValueType::Range(unit) => {
                format!("Use a number from 0 to {MAX_FIGURE:e}, in {unit}, or omit the field if unknown.")
            }
            _ => "Choose another name.".to_owned(),
        };
        self.wrong(Kind::WrongFigure, span, message, next)
    }

    fn unit_error(&self, field: &Field, unit: &str, text: &str, span: &Range<usize>) -> LabError {
        let message =
            format!("`{}` must be a number in {unit}, not the string \"{}\"", field.name, short(text));
        let next = match in_unit(text, unit) {
            Some(number) => format!("Write `{} = {number}` if that is {number} {unit}.", field.name),
            None => format!("Use a number in {unit}, without quotes or a unit."),
        };
        self.wrong(Kind::WrongUnit, span, message, next)
    }

    fn type_error(&self, field: &Field, span: &Range<usize>) -> LabError {
        let takes = match field.holds {
            ValueType::Text | ValueType::Name => "a quoted string".to_owned(),
            ValueType::Word(words) => format!("one of \"{}\"", words.join("\", \"")),
            ValueType::Policy => "a string such as \"3\" or \"4+2 strict\"".to_owned(),
            ValueType::Flag => "true or false".to_owned(),
            ValueType::Count => "an integer".to_owned(),
            ValueType::Figure(unit) => format!("a number in {unit}"),
            ValueType::Range(unit) => format!("a number in {unit}, or [low, high]"),
            ValueType::Names => "a list of names: [\"one\", \"two\"]".to_owned(),
            ValueType::Tables(_) => format!("an array of [[{}]] tables", field.name),
        };
        let message = format!("`{}` must be {takes}", field.name);
        self.wrong(Kind::WrongType, span, message, "Correct the value.")
    }
}

/// Makes untrusted text safe for a terminal.
fn seen(text: &str) -> String {
    text.replace(steers, "\u{fffd}")
}

/// Makes untrusted text safe for a terminal, and shortens it to fit a line.
pub fn short(text: &str) -> String {
    match text.char_indices().nth(60) {
        None => seen(text),
        Some((end, _)) => format!("{}…", seen(&text[..end])),
    }
}

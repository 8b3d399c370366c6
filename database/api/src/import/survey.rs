//! The first pass over a file. It finds out which columns hold numbers or dates, and how they are written.
//!
//! Every guess that could change a value produces a note that names the column. A value that stays ambiguous
//! is never converted.

mod dates;
mod scales;

use super::date::{Moment, Order, is_iso, is_year};
use super::number::{Mark, Number, Storage, is_missing};
use crate::table_file::{Cell, TableFile};
use dates::Dates;
use scales::Scales;
use std::collections::BTreeMap;
use stead_database::Error;

pub const CHOOSE_MARK: &str = "pass --decimal point or --decimal comma";
/// The distinct numbers that the columns of a file remember together.
const MAX_COMPARED_NUMBERS: usize = 1 << 20;
/// A column stays text without a note if fewer than one in this many values look like numbers.
const NUMBER_SHARE: u64 = 5;
/// The labels of a last row that sums up the others.
const TOTALS: [&str; 6] = ["total", "totals", "grand total", "sum", "summe", "gesamt"];

/// Only the name of their column tells the versions `3.10` and `3.11` from prices.
const VERSIONS: [&str; 2] = ["version", "release"];

/// The first value of some kind.
#[derive(Clone, Default)]
struct Example(Option<(u64, String)>);

impl Example {
    fn offer(&mut self, applies: bool, line: u64, text: &str) {
        if applies && self.0.is_none() {
            self.0 = Some((line, format!("{:.40}", text.trim())));
        }
    }

    fn describe(&self) -> Option<String> {
        self.0.as_ref().map(|(line, text)| format!("{text:?} in line {line}"))
    }

    fn because(&self, reason: &str) -> Option<String> {
        self.describe().map(|example| format!("{example} {reason}"))
    }
}

#[derive(Default)]
struct Profile {
    numbers: u64,
    /// Values such as `12 kg`. They are also counted in `others`.
    quantities: u64,
    others: u64,
    missing: u64,
    other: Example,
    missing_marker: Example,
    /// By [`Mark`]: a number that requires it, and an ambiguous number that contains it.
    evidence: [Example; 2],
    ambiguous: [Example; 2],
    identifier: Example,
    trailing_zero: Example,
    plus: Example,
    doubtful_minus: Example,
    spaces: Example,
    inexact: Example,
    large_integer: Example,
    json_string: Example,
    swallowed_row: Example,
    /// Set only if the last value is a label such as `Total`.
    total: Example,
    unit: Option<&'static str>,
    other_unit: Example,
    without_unit: Example,
    /// Excludes the values with a doubtful minus.
    has_negative: bool,
    has_fraction: bool,
    has_float: bool,
    booleans: u64,
    boolean: Example,
    scales: Scales,
    dates: Dates,
}

/// The only mark for which `is_present` holds.
fn only(is_present: impl Fn(Mark) -> bool) -> Option<Mark> {
    [Mark::Point, Mark::Comma].into_iter().find(|mark| is_present(*mark) && !is_present(mark.other()))
}

fn is_quantity(text: &str) -> bool {
    let number = text.trim().trim_end_matches(|last: char| last.is_alphabetic() || "°*²³/".contains(last));
    text.trim().len() - number.len() <= 4
        && Number::parse(number.trim_start_matches(['<', '>', '~'])).is_some()
}

impl Profile {
    fn observe_text(&mut self, line: u64, text: &str, forced: Option<Mark>, limit: usize) -> bool {
        if text.trim().is_empty() {
            return false;
        }
        if is_missing(text) {
            self.missing += 1;
            self.missing_marker.offer(true, line, text);
            return false;
        }
        self.dates.observe(line, text);

        let number = Number::parse(text);
        let Some(number) = number.filter(|number| forced.is_none_or(|mark| number.reading(mark).is_some()))
        else {
            self.others += 1;
            self.quantities += u64::from(is_quantity(text));
            self.other.offer(true, line, text);
            return false;
        };
        for mark in [Mark::Point, Mark::Comma] {
            self.evidence[mark as usize].offer(number.evidence() == Some(mark), line, text);
            self.ambiguous[mark as usize].offer(number.ambiguous_separator() == Some(mark), line, text);
        }
        self.scales.observe(line, &number, text, limit);
        self.doubtful_minus.offer(number.has_doubtful_minus, line, text);
        self.identifier.offer(number.is_identifier(), line, text);
        self.trailing_zero.offer(text.contains('.') && text.trim_end().ends_with('0'), line, text);
        self.plus.offer(number.has_plus && number.unit.is_none(), line, text);
        self.spaces.offer(number.has_spaces(), line, text);
        self.unit = self.unit.or(number.unit);
        self.other_unit.offer(number.unit.is_some() && number.unit != self.unit, line, text);
        self.without_unit.offer(number.unit.is_none(), line, text);
        self.has_negative |= number.is_negative && !number.has_doubtful_minus;
        // An ambiguous number is small, and its fraction depends on the whole column.
        self.observe_number(line, number.plain(None).unwrap_or("0"), text);
        true
    }

    fn observe_number(&mut self, line: u64, plain: &str, text: &str) {
        let storage = Storage::of(plain);
        self.numbers += 1;
        self.has_fraction |= matches!(storage, Storage::Decimal | Storage::Float);
        self.has_float |= storage == Storage::Float;
        self.inexact.offer(storage == Storage::Inexact, line, text);
        self.large_integer.offer(storage == Storage::LargeInteger, line, text);
    }

    /// A value such as `1-`, unless a unit or another negative number shows that the column holds amounts.
    fn possible_grade(&self) -> Option<String> {
        self.doubtful_minus.describe().filter(|_| !self.has_negative && self.unit.is_none())
    }

    fn shows(&self, mark: Mark) -> bool {
        self.evidence[mark as usize].0.is_some()
    }

    fn is_ambiguous_with(&self, mark: Mark) -> bool {
        self.ambiguous[mark as usize].0.is_some()
    }

    fn first_ambiguous(&self) -> Option<String> {
        self.ambiguous.iter().find_map(Example::describe)
    }
}

/// The way in which a column writes numbers and dates.
#[derive(Clone, Copy)]
pub struct Notation {
    /// Decides ambiguous numbers. Without it, they are errors.
    pub mark: Option<Mark>,
    /// The caller has chosen `mark`, so it applies to every number.
    pub is_forced: bool,
    pub unit: Option<&'static str>,
    /// Decides ambiguous dates. Without it, they are errors.
    pub order: Option<Order>,
}

pub struct Survey {
    pub columns: Vec<String>,
    /// See [`TableFile::renamed`].
    pub renamed: BTreeMap<usize, String>,
    /// See [`TableFile::title`].
    pub title: Option<String>,
    pub is_json: bool,
    profiles: Vec<Profile>,
    delimiter: u8,
    forced: Option<Mark>,
    forced_order: Option<Order>,
    /// The mark on which all numeric columns agree.
    file_mark: Option<Mark>,
}

/// Whether a field would leave only complete rows if its quotes were ordinary characters.
fn swallows_rows(text: &str, delimiter: u8, column: usize, columns: usize) -> bool {
    if columns < 2 || !text.contains(['\r', '\n']) {
        return false;
    }

    let line_end = if text.contains('\n') { '\n' } else { '\r' };
    let count = |line: &str| line.bytes().filter(|byte| *byte == delimiter).count();
    let counts: Vec<_> = text.split(line_end).map(count).collect();
    matches!(&counts[..], [first, middle @ .., last]
        if first + column + 1 == columns && *last == column
            && middle.iter().all(|count| count + 1 == columns))
}

impl Survey {
    /// Reads the whole file. The caller may have chosen the decimal mark and the order of dates.
    pub fn read(
        mut file: TableFile,
        forced: Option<Mark>,
        forced_order: Option<Order>,
    ) -> Result<Self, Error> {
        let mut profiles = Vec::new();
        let is_json = file.is_json;
        while let Some((line, cells)) = file.next_row()? {
            profiles.resize_with(file.columns.len(), Profile::default);
            let limit = MAX_COMPARED_NUMBERS / file.columns.len().max(1);
            for (column, cell) in cells {
                let profile: &mut Profile = &mut profiles[column];
                profile.total = Example::default();
                match cell {
                    Cell::Null => {}
                    Cell::Boolean(value) => {
                        profile.numbers += 1;
                        profile.booleans += 1;
                        profile.boolean.offer(true, line, if value { "true" } else { "false" });
                    }
                    Cell::Number(text) => profile.observe_number(line, &text, &text),
                    Cell::Text(text) => {
                        let label = text.trim().trim_end_matches(':');
                        let is_total = TOTALS.iter().any(|total| total.eq_ignore_ascii_case(label));
                        profile.total.offer(is_total && !is_json, line, &text);
                        let is_number = profile.observe_text(line, &text, forced, limit);
                        profile.json_string.offer(is_json && is_number, line, &text);
                        profile.json_string.offer(is_json && text.trim().is_empty(), line, &text);
                        let swallows =
                            !is_json && swallows_rows(&text, file.delimiter, column, file.columns.len());
                        profile.swallowed_row.offer(swallows, line, &text);
                    }
                }
            }
        }
        profiles.resize_with(file.columns.len(), Profile::default);
        let is_numeric = |profile: &&Profile| profile.others == 0 && profile.identifier.0.is_none();
        let file_mark = only(|mark| profiles.iter().filter(is_numeric).any(|profile| profile.shows(mark)));
        Ok(Self {
            columns: file.columns,
            renamed: file.renamed,
            profiles,
            title: file.title,
            is_json,
            delimiter: file.delimiter,
            forced,
            forced_order,
            file_mark,
        })
    }

    /// Spreadsheets that separate fields with semicolons write `1,5`.
    fn usual_mark(&self) -> Mark {
        match self.delimiter {
            b';' => Mark::Comma,
            _ => Mark::Point,
        }
    }

    /// The column's other numbers decide first, then the delimiter, then the other columns.
    pub fn notation(&self, column: usize) -> Notation {
        let profile = &self.profiles[column];
        let detect = || {
            if profile.shows(Mark::Point) || profile.shows(Mark::Comma) {
                return only(|mark| profile.shows(mark));
            }
            match only(|mark| profile.is_ambiguous_with(mark))? {
                separator if separator == self.usual_mark() => Some(separator),
                _ => self.file_mark,
            }
        };
        Notation {
            mark: self.forced.or_else(detect),
            is_forced: self.forced.is_some(),
            unit: profile.unit,
            order: self.forced_order.or(profile.dates.order()),
        }
    }

    /// The reason why a column that has numbers cannot be stored as numbers.
    fn obstacle(&self, column: usize) -> Option<String> {
        let (profile, notation) = (&self.profiles[column], self.notation(column));
        let because =
            |applies: bool, example: &Example, reason: &str| example.because(reason).filter(|_| applies);
        let name = self.columns[column].to_ascii_lowercase();
        let is_version =
            name.split(|letter: char| !letter.is_ascii_alphabetic()).any(|word| VERSIONS.contains(&word));
        let is_signed = profile.has_negative || profile.has_fraction;
        let ambiguous = profile.first_ambiguous().filter(|_| notation.mark.is_none());
        because(true, &profile.other, "is not a number")
            .or_else(|| because(true, &profile.identifier, "looks like a code"))
            .or_else(|| because(is_version, &profile.trailing_zero, "looks like a version"))
            .or_else(|| because(!is_signed, &profile.plus, "looks like a telephone number"))
            .or_else(|| {
                profile.possible_grade().map(|example| format!("{example} may be a grade or a range"))
            })
            .or_else(|| because(true, &profile.json_string, "is a JSON string"))
            .or_else(|| because(true, &profile.inexact, "cannot be stored exactly"))
            .or_else(|| because(profile.has_float, &profile.large_integer, "does not fit a float"))
            .or_else(|| because(profile.booleans < profile.numbers, &profile.boolean, "is not a number"))
            .or_else(|| because(true, &profile.other_unit, "has another unit than the values before it"))
            .or_else(|| because(profile.unit == Some("%"), &profile.without_unit, "is not a percentage"))
            .or_else(|| ambiguous.map(|example| format!("{example} is ambiguous; {CHOOSE_MARK}")))
            .or_else(|| profile.scales.obstacle(notation.mark))
    }

    fn has_fraction(&self, column: usize) -> bool {
        let profile = &self.profiles[column];
        profile.has_fraction || self.notation(column).mark.is_some_and(|mark| profile.is_ambiguous_with(mark))
    }

    /// The narrowest type that fits all values. `NUMERIC` has no scale, so that no later value is rounded.
    pub fn infer(&self, column: usize) -> &'static str {
        let profile = &self.profiles[column];
        match self.obstacle(column) {
            _ if profile.numbers == 0 => {
                profile.dates.column_type(self.notation(column).order).unwrap_or("TEXT")
            }
            Some(_) => "TEXT",
            None if profile.has_float => "REAL",
            None if self.has_fraction(column) => "NUMERIC",
            None => "INTEGER",
        }
    }

    /// A name in the header that looks like the values below it, unless another name proves the header.
    pub fn value_in_header(&self) -> Option<&str> {
        let mut value = None;
        for (column, (name, profile)) in self.columns.iter().zip(&self.profiles).enumerate() {
            let is_value = if self.renamed.contains_key(&column) {
                continue;
            } else if profile.numbers > 0 && profile.others == 0 {
                // Tables often have a column for each year.
                Number::parse(name).is_some() && !is_year(name)
            } else if profile.others > 0 && profile.dates.has_only_dates() {
                is_iso(name) || Moment::parse(name).is_some()
            } else {
                continue;
            };

            if is_value {
                value = value.or(Some(name.as_str()));
            } else if !is_year(name) && !is_missing(name) {
                return None;
            }
        }
        value
    }

    /// The note for a column that looks like numbers or dates, but is stored as text.
    pub fn text_note(&self, column: usize) -> Option<String> {
        let profile = &self.profiles[column];
        let numeric = profile.numbers + profile.quantities;
        let all = profile.numbers + profile.others;
        let obstacle = self.obstacle(column).filter(|_| numeric * NUMBER_SHARE >= all);
        let obstacle = obstacle.or_else(|| profile.dates.obstacle(self.notation(column).order))?;
        Some(format!("stored as text, because {obstacle}"))
    }

    /// The note for a column that is stored as dates.
    pub fn date_note(&self, column: usize) -> Option<String> {
        self.profiles[column].dates.note().filter(|_| self.forced_order.is_none())
    }

    /// The notes for a column that is stored as numbers.
    pub fn number_notes(&self, column: usize) -> Vec<String> {
        let (profile, notation, usual) = (&self.profiles[column], self.notation(column), self.usual_mark());
        let mut notes = Vec::from_iter(profile.unit.map(|unit| format!("dropped the unit {unit}")));
        notes.extend(profile.spaces.describe().map(|example| format!("read {example} as one number")));
        notes.extend(profile.possible_grade().map(|example| format!("read {example} as a negative number")));
        notes.extend(profile.identifier.because("looks like a code, but the table's column holds numbers"));
        if notation.is_forced {
            return notes;
        }
        let is_proven = notation.mark.is_some_and(|mark| profile.shows(mark));
        let is_usual = notation.mark == Some(usual)
            && !profile.is_ambiguous_with(usual.other())
            && self.file_mark.map_or(self.delimiter == b',' || self.is_json, |mark| mark == usual);
        let guess = match (profile.first_ambiguous(), notation.mark) {
            (Some(example), Some(mark)) if !is_proven && !is_usual => Some((example, mark)),
            _ if usual == Mark::Point => {
                profile.evidence[Mark::Comma as usize].describe().zip(Some(Mark::Comma))
            }
            _ => None,
        };
        notes.extend(guess.map(|(example, mark)| {
            let (name, other) = (mark.name(), mark.other().name());
            format!(
                "read {example} with a {name} as the decimal mark; \
                 if that is wrong, pass --decimal {other}"
            )
        }));
        notes
    }

    /// The note for a column whose markers of missing values become NULL.
    pub fn missing_note(&self, column: usize) -> Option<String> {
        let profile = &self.profiles[column];
        let (count, example) = (profile.missing, profile.missing_marker.describe()?);
        Some(match count {
            1 => format!("stored {example} as NULL"),
            _ => format!("stored {count} values such as {example} as NULL"),
        })
    }

    /// The notes for a text column which suggests that rows are missing, or that the last one is not data.
    pub fn row_notes(&self, column: usize) -> Vec<String> {
        let profile = &self.profiles[column];
        let doubts = [
            (&profile.swallowed_row, "spans lines that look like rows; check for stray quotes"),
            (&profile.total, "may label a row of totals, which was imported like the others"),
        ];
        doubts.into_iter().filter_map(|(example, doubt)| example.because(doubt)).collect()
    }
}

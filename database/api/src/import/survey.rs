//! The first pass over a file. It finds out which columns hold numbers, and how they are written.
//!
//! Every guess that could change a value produces a note that names the column. A value that stays ambiguous
//! is never read as a number.

use super::number::{Mark, Number, Storage, is_missing};
use crate::table_file::{Cell, Format, TableFile};
use std::collections::BTreeMap;
use stead_database::Error;

pub const CHOOSE_MARK: &str = "set the decimal option to point or comma";
/// A column stays text without a note if fewer than one in this many values look like numbers.
const NUMBER_SHARE: u64 = 5;
/// The labels of a last row that sums up the others.
const TOTALS: [&str; 6] = ["total", "totals", "grand total", "sum", "summe", "gesamt"];

/// The first value of some kind.
#[derive(Default)]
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
    plus: Example,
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
    has_negative: bool,
    has_fraction: bool,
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
    fn observe_text(&mut self, line: u64, text: &str, forced: Option<Mark>) -> bool {
        if text.trim().is_empty() {
            return false;
        }
        if is_missing(text) {
            self.missing += 1;
            self.missing_marker.offer(true, line, text);
            return false;
        }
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
        self.identifier.offer(number.is_identifier(), line, text);
        self.plus.offer(number.has_plus && number.unit.is_none(), line, text);
        self.spaces.offer(number.has_spaces(), line, text);
        self.unit = self.unit.or(number.unit);
        self.other_unit.offer(number.unit.is_some() && number.unit != self.unit, line, text);
        self.without_unit.offer(number.unit.is_none(), line, text);
        self.has_negative |= number.is_negative;
        // An ambiguous number is small, and its fraction depends on the whole column.
        self.observe_number(line, number.plain(None).unwrap_or("0"), text);
        true
    }

    fn observe_number(&mut self, line: u64, plain: &str, text: &str) {
        let storage = Storage::of(plain);
        self.numbers += 1;
        self.has_fraction |= storage == Storage::Real;
        self.inexact.offer(storage == Storage::Inexact, line, text);
        self.large_integer.offer(storage == Storage::LargeInteger, line, text);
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

/// The way in which a column writes numbers.
#[derive(Clone, Copy)]
pub struct Notation {
    /// Decides ambiguous numbers. Without it, they are errors.
    pub mark: Option<Mark>,
    /// The caller has chosen `mark`, so it applies to every number.
    pub is_forced: bool,
    pub unit: Option<&'static str>,
}

pub struct Survey {
    pub columns: Vec<String>,
    /// See [`TableFile::renamed`].
    pub renamed: BTreeMap<usize, String>,
    profiles: Vec<Profile>,
    format: Format,
    delimiter: u8,
    forced: Option<Mark>,
    /// The mark on which all numeric columns agree.
    file_mark: Option<Mark>,
}

/// Whether a field would leave only complete rows if its quotes were ordinary characters.
fn swallows_rows(text: &str, delimiter: u8, column: usize, columns: usize) -> bool {
    if columns < 2 || !text.contains('\n') {
        return false;
    }
    let count = |line: &str| line.bytes().filter(|byte| *byte == delimiter).count();
    let counts: Vec<_> = text.split('\n').map(count).collect();
    matches!(&counts[..], [first, middle @ .., last]
        if first + column + 1 == columns && *last == column
            && middle.iter().all(|count| count + 1 == columns))
}

impl Survey {
    /// Reads the whole file. `forced` is the decimal mark that the caller has chosen.
    pub fn read(mut file: TableFile, forced: Option<Mark>) -> Result<Self, Error> {
        let (mut profiles, is_json) = (Vec::new(), file.format == Format::Jsonl);
        while let Some((line, cells)) = file.next_row()? {
            profiles.resize_with(file.columns.len(), Profile::default);
            for (column, cell) in cells {
                let profile: &mut Profile = &mut profiles[column];
                profile.total = Example::default();
                match cell {
                    Cell::Null => {}
                    Cell::Boolean(_) => profile.numbers += 1,
                    Cell::Number(text) => profile.observe_number(line, &text, &text),
                    Cell::Text(text) => {
                        let label = text.trim().trim_end_matches(':');
                        let is_total = TOTALS.iter().any(|total| total.eq_ignore_ascii_case(label));
                        profile.total.offer(is_total && !is_json, line, &text);
                        let is_number = profile.observe_text(line, &text, forced);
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
            format: file.format,
            delimiter: file.delimiter,
            forced,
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
        Notation { mark: self.forced.or_else(detect), is_forced: self.forced.is_some(), unit: profile.unit }
    }

    /// The reason why a column that has numbers cannot be stored as numbers.
    fn obstacle(&self, column: usize) -> Option<String> {
        let (profile, notation) = (&self.profiles[column], self.notation(column));
        let because = |applies: bool, example: &Example, reason: &str| {
            example.describe().filter(|_| applies).map(|example| format!("{example} {reason}"))
        };
        let is_signed = profile.has_negative || profile.has_fraction;
        let ambiguous = profile.first_ambiguous().filter(|_| notation.mark.is_none());
        because(true, &profile.other, "is not a number")
            .or_else(|| because(true, &profile.identifier, "looks like a code"))
            .or_else(|| because(!is_signed, &profile.plus, "looks like a telephone number"))
            .or_else(|| because(true, &profile.json_string, "is a JSON string"))
            .or_else(|| because(true, &profile.inexact, "cannot be stored exactly"))
            .or_else(|| because(self.has_fraction(column), &profile.large_integer, "does not fit a float"))
            .or_else(|| because(true, &profile.other_unit, "has another unit than the values before it"))
            .or_else(|| because(profile.unit == Some("%"), &profile.without_unit, "is not a percentage"))
            .or_else(|| ambiguous.map(|example| format!("{example} is ambiguous; {CHOOSE_MARK}")))
    }

    fn has_fraction(&self, column: usize) -> bool {
        let profile = &self.profiles[column];
        profile.has_fraction || self.notation(column).mark.is_some_and(|mark| profile.is_ambiguous_with(mark))
    }

    /// The narrowest type that fits all values.
    pub fn infer(&self, column: usize) -> &'static str {
        match self.profiles[column].numbers == 0 || self.obstacle(column).is_some() {
            true => "TEXT",
            false if self.has_fraction(column) => "REAL",
            false => "INTEGER",
        }
    }

    /// The note for a column that looks numeric, but is stored as text.
    pub fn text_note(&self, column: usize) -> Option<String> {
        let profile = &self.profiles[column];
        let (numeric, all) = (profile.numbers + profile.quantities, profile.numbers + profile.others);
        let obstacle = self.obstacle(column).filter(|_| numeric * NUMBER_SHARE >= all)?;
        Some(format!("stored as text, because {obstacle}"))
    }

    /// The notes for a column that is stored as numbers.
    pub fn number_notes(&self, column: usize) -> Vec<String> {
        let (profile, notation, usual) = (&self.profiles[column], self.notation(column), self.usual_mark());
        let mut notes = Vec::from_iter(profile.unit.map(|unit| format!("dropped the unit {unit}")));
        notes.extend(profile.spaces.describe().map(|example| format!("read {example} as one number")));
        if notation.is_forced {
            return notes;
        }
        let is_proven = notation.mark.is_some_and(|mark| profile.shows(mark));
        let is_usual = notation.mark == Some(usual)
            && !profile.is_ambiguous_with(usual.other())
            && self
                .file_mark
                .map_or(self.delimiter == b',' || self.format == Format::Jsonl, |mark| mark == usual);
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
                 if that is wrong, set the decimal option to {other}"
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
        let note = |(example, doubt): (&Example, &str)| Some(format!("{} {doubt}", example.describe()?));
        doubts.into_iter().filter_map(note).collect()
    }
}

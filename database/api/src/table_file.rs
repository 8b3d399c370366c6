//! Reads rows from CSV, as spreadsheets save it, and from JSON. All functions block.

mod decode;
mod json;
mod layout;
mod quotes;
mod short_rows;

use decode::Decoded;
use json::Objects;
use layout::Layout;
use quotes::{Position, StrictQuotes};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use short_rows::ShortRows;
use std::collections::{BTreeMap, HashSet};
use std::io::{BufReader, Cursor, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use stead_cli::output::count;
use stead_database::{Error, MAX_VALUE_BYTES};

const MAX_COLUMNS: usize = 2000;
/// Detection looks at this much of the file.
const SAMPLE_BYTES: usize = 64 << 10;

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
pub enum Format {
    Csv,
    Jsonl,
    Json,
}

/// The caller's statements about a file.
#[derive(Clone, Copy)]
pub struct Options<'a> {
    pub format: Format,
    /// Keeps the apostrophe before a formula.
    pub raw: bool,
    pub encoding: Option<&'a str>,
    /// The line of a CSV header, or 0 for none.
    pub header_line: Option<usize>,
}

/// A value as the file has it. CSV has only text and nulls.
pub enum Cell {
    Null,
    Text(String),
    /// A JSON number, with all its digits.
    Number(String),
    Boolean(bool),
}

/// The line on which a row starts, and its values by column. A JSON row may omit columns.
pub type Row<T> = (u64, Vec<(usize, T)>);

/// Fails when more than one row's limit is read without a reset, so that an unclosed quote cannot exhaust memory.
struct Limited(Box<dyn Read + Send>, Arc<AtomicUsize>);

impl Read for Limited {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        let length = self.0.read(buffer)?;
        match self.1.fetch_add(length, Ordering::Relaxed) <= MAX_VALUE_BYTES {
            true => Ok(length),
            false => Err(std::io::Error::other("the row exceeds 16 MiB")),
        }
    }
}

enum Source {
    Csv(Box<csv::Reader<StrictQuotes<BufReader<Limited>>>>),
    Json(Objects<BufReader<Limited>>),
}

pub struct TableFile {
    source: Source,
    row_bytes: Arc<AtomicUsize>,
    raw: bool,
    /// The fields of a CSV header up to its last name.
    named_fields: usize,
    short_rows: ShortRows,
    /// All fields of a CSV header. An unnamed one at its end becomes a column once a row has a value for it.
    header_fields: usize,
    /// The header's names and the generated ones, in lowercase.
    taken: HashSet<String>,

    /// Grows as the file is read.
    pub columns: Vec<String>,
    /// The reason for each generated name, by column.
    pub renamed: BTreeMap<usize, String>,
    /// The separator of CSV fields. A JSON file has a comma.
    pub delimiter: u8,
    pub is_json: bool,
    /// A description of the text above a detected header.
    pub title: Option<String>,
    /// The first record of a CSV file without a header.
    first_row: Option<(Position, Vec<String>)>,
}

/// Whether a spreadsheet would run the text as a formula, after dropping its leading apostrophes. An export adds one
/// apostrophe to such text, and an import removes one.
pub fn is_formula(text: &str) -> bool {
    text.trim_start_matches('\'').starts_with(['=', '+', '-', '@', '\t', '\r'])
}

/// A problem that a reader has found, with its line.
#[derive(Debug)]
struct LineError(u64, String);

impl std::fmt::Display for LineError {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(&self.1)
    }
}

impl std::error::Error for LineError {}

impl From<LineError> for std::io::Error {
    fn from(error: LineError) -> Self {
        Self::other(error)
    }
}

/// `line` applies if the error has none of its own.
fn read_error(line: u64, error: &std::io::Error) -> Error {
    let known = error.get_ref().and_then(|cause| cause.downcast_ref::<LineError>());
    at_line(known.map_or(line, |known| known.0), error)
}

fn csv_error(line: u64, error: &csv::Error) -> Error {
    match error.kind() {
        csv::ErrorKind::Io(error) => read_error(line, error),
        _ => at_line(line, error),
    }
}

pub fn at_line(line: u64, message: impl std::fmt::Display) -> Error {
    Error::new("22P04", format!("line {line}: {message}"))
}

/// The number of fields up to the last one that is not blank.
fn used_fields(fields: &[String]) -> usize {
    let last = fields.iter().rposition(|field| !field.trim().is_empty());
    last.map_or(0, |index| index + 1)
}

/// Describes the text above a header, apart from a declaration of the separator.
fn title(skipped: &[u8], delimiter: u8) -> Option<String> {
    let text = String::from_utf8_lossy(skipped);
    let lines = text.split(['\r', '\n']).map(|line| line.trim_matches([char::from(delimiter), '"', ' ']));
    let mut lines = lines.filter(|line| !line.is_empty() && !line.starts_with("sep="));

    let first = lines.next()?;
    let start = format!("{first:.40}");
    let ellipsis = if start.len() < first.len() { "..." } else { "" };
    Some(match lines.count() {
        0 => format!("{start:?}{ellipsis}"),
        more => format!("{start:?}{ellipsis} and {} below it", count(more as u64, "line")),
    })
}

/// Reads the start of the text, for detection.
fn read_sample(text: &mut impl Read, is_json: bool) -> Result<Vec<u8>, Error> {
    let mut sample = Vec::new();
    let result = text.take(SAMPLE_BYTES as u64).read_to_end(&mut sample);

    // A binary file is also invalid text, but no encoding would help it.
    if sample.contains(&0) {
        return Err(Error::invalid(
            "the file is not text; save it as CSV or JSON, or pass --encoding utf-16le if that is its encoding",
        ));
    }
    result.map_err(|error| read_error(1, &error))?;
    if !is_json && (sample.starts_with(b"{\"") || sample.starts_with(b"[{")) {
        return Err(Error::invalid("the file looks like JSON, not CSV; pass --format json"));
    }
    Ok(sample)
}

impl TableFile {
    pub fn open(file: impl Read + Send + 'static, options: Options<'_>) -> Result<Self, Error> {
        let is_json = options.format != Format::Csv;
        let mut text = Decoded::new(BufReader::with_capacity(SAMPLE_BYTES, file), options.encoding)?;
        let mut sample = read_sample(&mut text, is_json)?;
        let Layout { start, delimiter, is_padded } = match is_json {
            true => Layout { start: 0, delimiter: b',', is_padded: false },
            false => Layout::of(&sample, options.header_line)?,
        };

        let rest = sample.split_off(start);
        let title = options.header_line.is_none().then(|| title(&sample, delimiter)).flatten();
        // The line breaks of the skipped text keep the line numbers right.
        sample.retain(|byte| b"\r\n".contains(byte));
        sample.extend(rest);

        // The scanner of quotes needs a line break after the last record too.
        let text = Cursor::new(sample).chain(text).chain(&b"\n"[..]);
        let row_bytes = Arc::<AtomicUsize>::default();
        let text = BufReader::new(Limited(Box::new(text), row_bytes.clone()));
        let source = match is_json {
            true => Source::Json(Objects::new(text)),
            false => Source::Csv(Box::new(
                csv::ReaderBuilder::new()
                    .delimiter(delimiter)
                    .has_headers(false)
                    .flexible(true)
                    .from_reader(StrictQuotes::new(text, delimiter, is_padded)),
            )),
        };

        let mut file = Self {
            source,
            row_bytes,
            raw: options.raw,
            named_fields: 0,
            short_rows: ShortRows::default(),
            header_fields: 0,
            taken: HashSet::new(),
            columns: Vec::new(),
            renamed: BTreeMap::new(),
            delimiter,
            is_json,
            title,
            first_row: None,
        };
        if !is_json {
            file.read_header(options.header_line != Some(0))?;
        }
        Ok(file)
    }

    fn read_header(&mut self, has_header: bool) -> Result<(), Error> {
        let (start, header) = self.next_record()?.ok_or_else(|| Error::invalid("the file is empty"))?;
        let line = start.line;
        self.named_fields = if has_header { used_fields(&header) } else { header.len() };
        self.short_rows = ShortRows::new(start, self.named_fields);

        if !has_header {
            for position in 1..=header.len() {
                self.column(line, &format!("column_{position}"))?;
            }
            self.first_row = Some((start, header));
            return Ok(());
        }

        // One name followed by several empty fields is a title, so rows must not add columns to it.
        let is_title = self.named_fields <= 1 && header.len() > 2;
        self.header_fields = if is_title { self.named_fields } else { header.len() };
        let names = header[..self.named_fields].iter().map(|name| name.trim());
        self.taken = names.clone().map(str::to_ascii_lowercase).collect();
        for name in names {
            self.add_csv_column(line, name)?;
        }
        Ok(())
    }

    /// Adds the next column. It gets a new name if its own is empty or repeated.
    fn add_csv_column(&mut self, line: u64, name: &str) -> Result<(), Error> {
        let index = self.columns.len();
        if !name.is_empty() && self.column(line, name)? == index {
            return Ok(());
        }
        let position = index + 1;
        let (stem, mut number, reason) = match name {
            "" => ("column", position, format!("field {position} of the header has no name")),
            _ => (name, 2, format!("two columns are named {name:?}, and this is field {position}")),
        };
        while !self.taken.insert(format!("{stem}_{number}").to_ascii_lowercase()) {
            number += 1;
        }
        self.column(line, &format!("{stem}_{number}"))?;
        self.renamed.insert(index, reason);
        Ok(())
    }

    fn column(&mut self, line: u64, name: &str) -> Result<usize, Error> {
        match self.columns.iter().position(|known| known.eq_ignore_ascii_case(name)) {
            Some(index) => Ok(index),
            None if name.is_empty() => Err(at_line(line, "a column has no name")),
            None if self.columns.len() == MAX_COLUMNS => {
                Err(at_line(line, format_args!("more than {MAX_COLUMNS} columns")))
            }
            None => {
                self.columns.push(name.to_owned());
                Ok(self.columns.len() - 1)
            }
        }
    }

    /// Skips records without content, which spreadsheets write for formatted cells.
    fn next_record(&mut self) -> Result<Option<(Position, Vec<String>)>, Error> {
        let (Source::Csv(reader), mut record) = (&mut self.source, csv::StringRecord::new()) else {
            return Ok(None);
        };
        loop {
            self.row_bytes.store(0, Ordering::Relaxed);
            let result = reader.read_record(&mut record);
            let start = reader.get_mut().take_start();
            let found = result.map_err(|error| csv_error(start.line, &error))?;

            match record.as_slice() {
                _ if !found => return Ok(None),
                "" if record.len() > 1 => {}
                // A line of spaces is a value only in a file with one column.
                text if self.columns.len() != 1 && record.len() == 1 && text.trim().is_empty() => {}
                _ => return Ok(Some((start, record.iter().map(str::to_owned).collect()))),
            }
        }
    }

    pub fn next_row(&mut self) -> Result<Option<Row<Cell>>, Error> {
        let Source::Json(objects) = &mut self.source else {
            return self.next_csv_row();
        };
        self.row_bytes.store(0, Ordering::Relaxed);
        let Some((line, members)) = objects.next_object()? else {
            return Ok(None);
        };

        let mut values = Vec::new();
        for (name, cell) in members {
            let column = self.column(line, &name)?;
            if values.iter().any(|(known, _)| *known == column) {
                return Err(at_line(line, format_args!("two members are named {name:?}")));
            }
            values.push((column, cell));
        }
        Ok(Some((line, values)))
    }

    /// An empty field is NULL.
    fn next_csv_row(&mut self) -> Result<Option<Row<Cell>>, Error> {
        let record = self.first_row.take().map(Ok).or_else(|| self.next_record().transpose());
        let Some((start, mut fields)) = record.transpose()? else {
            return self.short_rows.end_run().map(|()| None);
        };

        let line = start.line;
        let used = used_fields(&fields);
        while fields.len() == self.header_fields && self.columns.len() < used {
            self.add_csv_column(line, "")?;
        }
        let wanted = self.columns.len();
        if used > wanted {
            let advice = "if a title is above the header, pass --header-line";
            return Err(at_line(
                line,
                format_args!("expected {wanted} fields, found {}; {advice}", fields.len()),
            ));
        }
        self.short_rows.check(start, fields.len())?;

        fields.resize(fields.len().max(self.named_fields).min(wanted), String::new());
        let value = |field: String| match field.strip_prefix('\'') {
            Some(text) if !self.raw && is_formula(text) => Cell::Text(text.to_owned()),
            _ if field.is_empty() => Cell::Null,
            _ => Cell::Text(field),
        };
        Ok(Some((line, fields.into_iter().map(value).enumerate().collect())))
    }
}

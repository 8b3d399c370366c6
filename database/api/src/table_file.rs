//! Reads rows from CSV, as spreadsheets save it, and from JSON Lines. All functions block.

mod quotes;

use quotes::{QuoteError, StrictQuotes};
use schemars::JsonSchema;
use serde::de::{Deserializer, MapAccess, Visitor};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::collections::{BTreeMap, HashSet};
use std::fs::File;
use std::io::{BufRead, BufReader, Read, Seek};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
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
    Csv(csv::Reader<StrictQuotes<BufReader<Limited>>>),
    Jsonl(BufReader<Limited>),
}

pub struct TableFile {
    source: Source,
    row_bytes: Arc<AtomicUsize>,
    /// The JSON lines that were read.
    line: u64,
    crlf: bool,
    raw: bool,
    /// The fields of a CSV header up to its last name. Every row must have as many.
    named_fields: usize,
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
    pub format: Format,
}

/// Whether a spreadsheet would run the text as a formula, after dropping its leading apostrophes. An export adds one
/// apostrophe to such text, and an import removes one.
pub fn is_formula(text: &str) -> bool {
    text.trim_start_matches('\'').starts_with(['=', '+', '-', '@', '\t', '\r'])
}

/// The members of a JSON object, in order.
struct Members(Vec<(String, Box<RawValue>)>);

impl<'de> Visitor<'de> for Members {
    type Value = Self;

    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(member) = map.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}

/// Arrays and objects become text.
fn json_cell(json: &str) -> serde_json::Result<Cell> {
    if json.starts_with(['[', '{']) {
        return Ok(Cell::Text(json.to_owned()));
    }
    Ok(match serde_json::from_str(json)? {
        serde_json::Value::Null => Cell::Null,
        serde_json::Value::Bool(value) => Cell::Boolean(value),
        serde_json::Value::String(text) => Cell::Text(text),
        _ => Cell::Number(json.to_owned()),
    })
}

fn csv_error(line: u64, error: &csv::Error) -> Error {
    match error.kind() {
        csv::ErrorKind::Io(error) if error.get_ref().is_some_and(|cause| cause.is::<QuoteError>()) => {
            Error::new("22P04", error.to_string())
        }
        _ => at_line(line, error),
    }
}

pub fn at_line(line: u64, message: impl std::fmt::Display) -> Error {
    Error::new("22P04", format!("line {line}: {message}"))
}

/// A CSV file may be in UTF-8, in UTF-16 with a byte order mark, or in Windows-1252.
fn decode(mut file: File, format: Format) -> std::io::Result<Box<dyn Read + Send>> {
    file.rewind()?;
    let (mut buffer, mut valid, mut decoder) =
        (vec![0; SAMPLE_BYTES], format == Format::Jsonl, encoding_rs::UTF_8.new_decoder());
    let mut text = vec![0; 4 * SAMPLE_BYTES];
    while !valid {
        let length = file.read(&mut buffer)?;
        let (result, ..) =
            decoder.decode_to_utf8_without_replacement(&buffer[..length], &mut text, length == 0);
        if result != encoding_rs::DecoderResult::InputEmpty {
            break;
        }
        valid = length == 0;
    }
    file.rewind()?;
    let encoding = Some(encoding_rs::WINDOWS_1252).filter(|_| !valid);
    let mut builder = encoding_rs_io::DecodeReaderBytesBuilder::new();
    Ok(Box::new(
        builder.encoding(encoding).bom_override(true).utf8_passthru(true).strip_bom(true).build(file),
    ))
}

/// The separator that occurs most often outside quotes in the first line.
fn separator(sample: &[u8]) -> u8 {
    let (mut quoted, mut counts) = (false, [(0, b'|'), (0, b'\t'), (0, b';'), (0, b',')]);
    for byte in sample.trim_ascii_start() {
        quoted ^= *byte == b'"';
        match counts.iter_mut().find(|(_, separator)| separator == byte) {
            _ if quoted => {}
            Some((count, _)) => *count += 1,
            None if b"\r\n".contains(byte) => break,
            None => {}
        }
    }
    counts.into_iter().max_by_key(|(count, _)| *count).map_or(b',', |(_, separator)| separator)
}

/// Whether a space follows each separator of the first line, as in `item, amount`.
fn has_padded_header(sample: &[u8], delimiter: u8) -> bool {
    let header = sample.trim_ascii_start().split(|byte| b"\r\n".contains(byte)).next();
    let mut names = header.unwrap_or_default().split(|byte| *byte == delimiter).skip(1).peekable();
    names.peek().is_some() && names.all(|name| name.starts_with(b" "))
}

/// The number of fields up to the last one that is not blank.
fn used_fields(fields: &[String]) -> usize {
    let last = fields.iter().rposition(|field| !field.trim().is_empty());
    last.map_or(0, |index| index + 1)
}

impl TableFile {
    /// `raw` keeps the apostrophe before a formula.
    pub fn open(file: File, format: Format, raw: bool) -> Result<Self, Error> {
        let (row_bytes, mut text, mut sample) =
            (Arc::<AtomicUsize>::default(), decode(file, format)?, Vec::new());
        text.by_ref().take(SAMPLE_BYTES as u64).read_to_end(&mut sample)?;
        if sample.contains(&0) {
            return Err(Error::invalid("the file is not text; save it as CSV or JSON Lines in UTF-8"));
        }
        if format == Format::Csv && sample.starts_with(b"{\"") {
            return Err(Error::invalid("the file looks like JSON Lines, not CSV; use the format jsonl"));
        }
        let (delimiter, skipped) = match sample[..] {
            _ if format == Format::Jsonl => (b',', 0),
            [b's', b'e', b'p', b'=', delimiter, b'\r' | b'\n', ..] => (delimiter, 5),
            _ => (separator(&sample), 0),
        };
        let is_padded = has_padded_header(&sample[skipped..], delimiter);
        let crlf = sample.iter().find(|byte| b"\r\n".contains(byte)) == Some(&b'\r');
        let text = std::io::Cursor::new(sample.split_off(skipped)).chain(text);
        // With a line break after the last record too, all line numbers are counted alike.
        let text = text.chain(&b"\r\n"[usize::from(!crlf)..]);
        let text = BufReader::new(Limited(Box::new(text), row_bytes.clone()));
        let source = match format {
            Format::Csv => Source::Csv(
                csv::ReaderBuilder::new()
                    .delimiter(delimiter)
                    .has_headers(false)
                    .flexible(true)
                    .from_reader(StrictQuotes::new(text, delimiter, is_padded)),
            ),
            Format::Jsonl => Source::Jsonl(text),
        };
        let mut file = Self {
            source,
            row_bytes,
            line: 0,
            crlf,
            raw,
            named_fields: 0,
            header_fields: 0,
            taken: HashSet::new(),
            columns: Vec::new(),
            renamed: BTreeMap::new(),
            delimiter,
            format,
        };
        if format == Format::Csv {
            file.read_header()?;
        }
        Ok(file)
    }

    fn read_header(&mut self) -> Result<(), Error> {
        let (line, header) = self.next_record()?.ok_or_else(|| Error::invalid("the file is empty"))?;
        self.named_fields = used_fields(&header);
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
    fn next_record(&mut self) -> Result<Option<(u64, Vec<String>)>, Error> {
        let (Source::Csv(reader), mut record) = (&mut self.source, csv::StringRecord::new()) else {
            return Ok(None);
        };
        loop {
            self.row_bytes.store(0, Ordering::Relaxed);
            let after = reader.position().line();
            let found = reader.read_record(&mut record).map_err(|error| csv_error(after, &error))?;
            // The reader stops after the LF that ends a record, but before the LF of a CRLF.
            let newlines = record.as_slice().matches('\n').count() as u64 + u64::from(!self.crlf);
            let line = reader.position().line().saturating_sub(newlines).max(after);

            match record.as_slice() {
                _ if !found => return Ok(None),
                "" if record.len() > 1 => {}
                // A line of spaces is a value only in a file with one column.
                text if self.columns.len() != 1 && record.len() == 1 && text.trim().is_empty() => {}
                _ => return Ok(Some((line, record.iter().map(str::to_owned).collect()))),
            }
        }
    }

    /// An empty CSV field is NULL.
    pub fn next_row(&mut self) -> Result<Option<Row<Cell>>, Error> {
        let Source::Jsonl(reader) = &mut self.source else {
            let Some((line, mut fields)) = self.next_record()? else {
                return Ok(None);
            };
            let used = used_fields(&fields);
            while fields.len() == self.header_fields && self.columns.len() < used {
                self.add_csv_column(line, "")?;
            }
            let wanted = self.columns.len();
            if fields.len() < self.named_fields || used > wanted {
                return Err(at_line(line, format_args!("expected {wanted} fields, found {}", fields.len())));
            }
            fields.truncate(wanted);
            let value = |field: String| match field.strip_prefix('\'') {
                Some(text) if !self.raw && is_formula(text) => Cell::Text(text.to_owned()),
                _ if field.is_empty() => Cell::Null,
                _ => Cell::Text(field),
            };
            return Ok(Some((line, fields.into_iter().map(value).enumerate().collect())));
        };
        let mut text = String::new();
        while text.trim().is_empty() {
            self.row_bytes.store(0, Ordering::Relaxed);
            self.line += 1;
            text.clear();
            if reader.read_line(&mut text).map_err(|error| at_line(self.line, error))? == 0 {
                return Ok(None);
            }
        }
        let line = self.line;
        let invalid = |error: serde_json::Error| {
            let cause = error.to_string();
            at_line(
                line,
                format_args!(
                    "expected one JSON object per line: {}",
                    cause.split(" at line").next().unwrap_or_default()
                ),
            )
        };
        let mut parser = serde_json::Deserializer::from_str(&text);
        let members =
            parser.deserialize_map(Members(Vec::new())).and_then(|members| parser.end().map(|()| members));
        let mut values = Vec::new();
        for (name, json) in members.map_err(invalid)?.0 {
            let column = self.column(line, &name)?;
            if values.iter().any(|(known, _)| *known == column) {
                return Err(at_line(line, format_args!("two members are named {name:?}")));
            }
            values.push((column, json_cell(json.get()).map_err(invalid)?));
        }
        Ok(Some((line, values)))
    }
}

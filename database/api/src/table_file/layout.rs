//! Finds the header and the separator in the start of a CSV file.

use super::used_fields;
use stead_database::Error;

/// Detection looks for the header in this many lines.
const MAX_TITLE_LINES: usize = 20;
/// This many rows must fit a header that is below a title.
const CHECKED_ROWS: usize = 20;

#[derive(Clone, Copy)]
pub struct Layout {
    /// The offset of the header, or of the first row if there is none.
    pub start: usize,
    pub delimiter: u8,
    /// Whether a space follows each separator of the header, as in `item, amount`.
    pub is_padded: bool,
}

/// The separator that occurs most often outside quotes in the first line.
fn separator(sample: &[u8]) -> u8 {
    let mut quoted = false;
    let mut counts = [(0, b'|'), (0, b'\t'), (0, b';'), (0, b',')];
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

fn has_padded_header(sample: &[u8], delimiter: u8) -> bool {
    let header = sample.trim_ascii_start().split(|byte| b"\r\n".contains(byte)).next();
    let mut names = header.unwrap_or_default().split(|byte| *byte == delimiter).skip(1).peekable();
    names.peek().is_some() && names.all(|name| name.starts_with(b" "))
}

/// The offset of each line.
fn line_starts(sample: &[u8]) -> impl Iterator<Item = usize> {
    let is_start = |offset: &usize| match offset.checked_sub(1).map(|before| sample[before]) {
        Some(b'\r') => sample[*offset] != b'\n',
        before => before.is_none_or(|byte| byte == b'\n'),
    };
    (0..sample.len()).filter(is_start)
}

/// The records that are not blank. The reader accepts any bytes, and a slice has no read errors.
fn records(text: &[u8], delimiter: u8) -> impl Iterator<Item = Vec<String>> {
    let reader =
        csv::ReaderBuilder::new().delimiter(delimiter).has_headers(false).flexible(true).from_reader(text);
    let fields = |record: csv::ByteRecord| {
        Vec::from_iter(record.iter().map(String::from_utf8_lossy).map(String::from))
    };
    reader.into_byte_records().flatten().map(fields).filter(|fields| used_fields(fields) > 0)
}

/// Whether it is a number or a date, which few column names are.
fn is_figure(field: &str) -> bool {
    field.contains(|character: char| character.is_ascii_digit()) && !field.contains(char::is_alphabetic)
}

impl Layout {
    /// `header_line` is the caller's choice, and 0 stands for no header.
    pub fn of(sample: &[u8], header_line: Option<usize>) -> Result<Self, Error> {
        let (first, declared) = match sample {
            [b's', b'e', b'p', b'=', delimiter, b'\r' | b'\n', ..] => (5, Some(*delimiter)),
            _ => (0, None),
        };
        let at = |start: usize| {
            let start = start.max(first);
            let delimiter = declared.unwrap_or_else(|| separator(&sample[start..]));
            Self { start, delimiter, is_padded: has_padded_header(&sample[start..], delimiter) }
        };

        match header_line {
            Some(0 | 1) => Ok(at(0)),
            Some(line) => line_starts(sample).nth(line - 1).map(at).ok_or_else(|| {
                Error::invalid(format!("--header-line {line} is beyond the file, or its first 64 KiB"))
            }),
            None => {
                let mut candidates = line_starts(sample).take(MAX_TITLE_LINES).map(at);
                let below_title = candidates.find(|layout| layout.follows_title(sample, first));
                Ok(below_title.unwrap_or_else(|| at(0)))
            }
        }
    }

    /// Whether the text from `first` to this line is a title: it is too narrow to be the header of the rows below.
    fn follows_title(self, sample: &[u8], first: usize) -> bool {
        let above = &sample[first..self.start];
        let titles = Vec::from_iter(records(above, self.delimiter));
        let mut below = records(&sample[self.start..], self.delimiter);
        let (Some(title), Some(header)) = (titles.first(), below.next()) else {
            return false;
        };

        // The end of the sample may cut its last row.
        let mut rows = Vec::from_iter(below.take(CHECKED_ROWS + 1));
        rows.truncate(rows.len().saturating_sub(1).max(1));
        let width = used_fields(&header);
        let has_figures = rows.iter().flatten().any(|field| is_figure(field));
        let is_table = width > 1
            && !is_figure(&header[0])
            && !rows.is_empty()
            && rows.iter().all(|row| row.len() >= width && used_fields(row) <= header.len());

        if !is_table {
            return false;
        }

        let has_gap = line_starts(above).count() > titles.len();
        let is_title = |fields: &Vec<String>| used_fields(fields) == 1 || has_gap && fields.len() < width;

        // Without a gap or empty cells, it may be the header of values such as `Smith, Ada` or `red|blue`.
        let has_digit = header.iter().any(|name| name.contains(|character: char| character.is_ascii_digit()));
        let has_plain_separator = self.delimiter == b',' || width > 2 && self.delimiter != b'|';
        let is_distinct = has_gap
            || has_figures && (width > 2 || !is_figure(&header[1]))
            || titles.len() == 1 && title.len() > 1
            || titles.len() == 1 && has_plain_separator && !self.is_padded && !has_digit;

        titles.iter().all(is_title) && is_distinct
    }
}

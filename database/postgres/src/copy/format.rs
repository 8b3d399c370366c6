//! Reads and writes the `COPY` formats. General CSV libraries cannot tell NULL from a quoted empty string.

use super::options::{Format, Options};
use bytes::{Buf, BytesMut};
use stead_database::{Error, MAX_VALUE_BYTES};

/// The signature, the flags and the length of the header extension.
pub const BINARY_HEADER: &[u8] = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";
pub const BINARY_TRAILER: &[u8] = &[0xff; 2];
/// The length of a byte order mark.
const BOM_BYTES: usize = 3;
const MAX_ROW_BYTES: usize = MAX_VALUE_BYTES;

/// The fields of a row. `None` is NULL.
pub type Record = Vec<Option<Vec<u8>>>;

fn malformed(message: impl Into<String>) -> Error {
    Error::new("22P04", message.into())
}

/// An incremental parser. A row may span any number of messages.
pub struct Reader {
    options: Options,
    columns: usize,
    input: BytesMut,
    /// The number of complete rows, including a header.
    pub rows: u64,
    started: bool,
    /// Set after an end-of-data marker.
    finished: bool,
    record: Record,
    field: Vec<u8>,
    row_bytes: usize,
    previous: Previous,
    in_quotes: bool,
    was_quoted: bool,
}

/// Parser state after the previous byte.
#[derive(Clone, Copy, PartialEq)]
enum Previous {
    Other,
    Escape,
    ClosingQuote,
    CarriageReturn,
}

impl Reader {
    pub fn new(options: Options, columns: usize) -> Self {
        Self {
            options,
            columns,
            input: BytesMut::new(),
            rows: 0,
            started: false,
            finished: false,
            record: Vec::new(),
            field: Vec::new(),
            row_bytes: 0,
            previous: Previous::Other,
            in_quotes: false,
            was_quoted: false,
        }
    }

    pub fn push(&mut self, data: &[u8]) {
        if !self.finished {
            self.input.extend_from_slice(data);
        }
    }

    /// Returns the next complete row. `end` says that no more data follows.
    pub fn next(&mut self, end: bool) -> Result<Option<Record>, Error> {
        while !self.finished {
            let record = match self.options.format {
                Format::Binary => self.next_binary(end)?,
                Format::Text | Format::Csv => self.next_line(end)?,
            };
            let Some(record) = record else { break };
            let is_header = self.rows == 0 && self.options.header;
            if record.len() != self.columns && !is_header {
                return Err(malformed(format!(
                    "expected {} columns, but found {}",
                    self.columns,
                    record.len()
                )));
            }
            self.rows += 1;
            if !is_header {
                return Ok(Some(record));
            }
        }
        Ok(None)
    }

    fn next_line(&mut self, end: bool) -> Result<Option<Record>, Error> {
        if !self.started && self.input.len() < BOM_BYTES && !end {
            return Ok(None);
        }
        if !std::mem::replace(&mut self.started, true) {
            let skipped = self.input.len() - stead_text::strip_bom_bytes(&self.input).len();
            self.input.advance(skipped);
        }
        let (mut input, mut complete) = (std::mem::take(&mut self.input), false);
        let mut bytes = input.iter();
        while !complete && let Some(&byte) = bytes.next() {
            complete = self.consume(byte)?;
        }
        let used = input.len() - bytes.len();
        input.advance(used);
        self.input = input;
        if self.row_bytes > MAX_ROW_BYTES {
            return Err(too_long());
        }
        if !complete && (!end || self.row_bytes == 0) {
            return Ok(None);
        }
        if self.in_quotes {
            return Err(malformed("unterminated CSV quoted field"));
        }
        self.row_bytes = 0;
        self.finished = self.record.is_empty() && !self.was_quoted && self.field == b"\\.";
        if self.finished {
            return Ok(None);
        }
        self.end_field()?;
        Ok(Some(std::mem::take(&mut self.record)))
    }

    /// Returns whether the byte ends a row.
    fn consume(&mut self, byte: u8) -> Result<bool, Error> {
        let Options { delimiter, quote, escape, format, .. } = self.options;
        let (csv, previous) = (format == Format::Csv, std::mem::replace(&mut self.previous, Previous::Other));
        if previous == Previous::CarriageReturn && byte == b'\n' {
            return Ok(false);
        }
        self.row_bytes += 1;
        if previous == Previous::Escape {
            if csv && (byte == quote || byte == escape) {
                self.field.pop();
            }
            self.field.push(byte);
        } else if csv && byte == quote {
            if previous == Previous::ClosingQuote && escape == quote {
                self.field.push(quote);
            }
            self.previous = if self.in_quotes { Previous::ClosingQuote } else { Previous::Other };
            (self.in_quotes, self.was_quoted) = (!self.in_quotes, true);
        } else if if csv { self.in_quotes && byte == escape } else { byte == b'\\' } {
            self.previous = Previous::Escape;
            self.field.push(byte);
        } else if self.in_quotes || ![delimiter, b'\r', b'\n'].contains(&byte) {
            self.field.push(byte);
        } else if byte == delimiter {
            self.end_field()?;
            if self.record.len() >= self.columns && (self.rows > 0 || !self.options.header) {
                return Err(malformed(format!("expected {} columns, but found more", self.columns)));
            }
            // A header is skipped, whatever its width.
            self.record.truncate(self.columns);
        } else {
            self.previous = if byte == b'\r' { Previous::CarriageReturn } else { Previous::Other };
            return Ok(true);
        }
        Ok(false)
    }

    fn end_field(&mut self) -> Result<(), Error> {
        let (field, quoted) = (std::mem::take(&mut self.field), std::mem::take(&mut self.was_quoted));
        self.record.push(match self.options.format {
            _ if !quoted && field == self.options.null.as_bytes() => None,
            Format::Text if field.contains(&b'\\') => Some(unescape(&field)?),
            _ => Some(field),
        });
        Ok(())
    }

    fn next_binary(&mut self, end: bool) -> Result<Option<Record>, Error> {
        if !self.started && self.input.starts_with(BINARY_HEADER) {
            self.input.advance(BINARY_HEADER.len());
            self.started = true;
        }
        if !self.started && (end || self.input.len() >= BINARY_HEADER.len()) {
            return Err(malformed("invalid header of binary COPY data"));
        }
        self.finished = self.started && self.input.starts_with(BINARY_TRAILER);
        if self.finished || !self.started {
            return Ok(None);
        }
        let mut rest = self.input.get(2..).unwrap_or_default();
        let mut field = |_| match usize::try_from(rest.try_get_i32().ok()?) {
            Ok(length) => rest.split_off(..length).map(Some),
            Err(_) => Some(None),
        };
        let count = self.input.first_chunk().map(|count| u16::from_be_bytes(*count));
        let fields: Option<Vec<_>> = count.and_then(|count| (0..count).map(&mut field).collect());
        match fields {
            Some(fields) => {
                let record = fields.into_iter().map(|field| field.map(<[u8]>::to_vec)).collect();
                self.input.advance(self.input.len() - rest.len());
                Ok(Some(record))
            }
            None if self.input.len() > MAX_ROW_BYTES => Err(too_long()),
            None if end && !self.input.is_empty() => Err(malformed("unexpected end of binary COPY data")),
            None => Ok(None),
        }
    }
}

fn too_long() -> Error {
    Error::new("54000", format!("a row may have at most {} MiB", MAX_ROW_BYTES >> 20))
}

/// Resolves the backslash sequences of the text format and of `E'...'` strings.
pub fn unescape(mut text: &[u8]) -> Result<Vec<u8>, Error> {
    let mut output = Vec::with_capacity(text.len());
    while let Some(&byte) = text.split_off_first() {
        if byte != b'\\' {
            output.push(byte);
            continue;
        }
        let (radix, skip, most) = if text.starts_with(b"x") { (16, 1, 2) } else { (8, 0, 3) };
        let digits = text[skip..].iter().take(most).map_while(|&digit| char::from(digit).to_digit(radix));
        let (count, number) =
            digits.fold((0, 0), |(count, number), digit| (count + 1, number * radix + digit));
        output.push(match text.first() {
            _ if count > 0 => number as u8,
            Some(b'b') => 8,
            Some(b'f') => 12,
            Some(b'n') => b'\n',
            Some(b'r') => b'\r',
            Some(b't') => b'\t',
            Some(b'v') => 11,
            Some(b'u' | b'U') | None => return Err(Error::new("22025", "unsupported backslash sequence")),
            Some(other) => *other,
        });
        text = &text[if count > 0 { skip + count } else { 1 }..];
    }
    Ok(output)
}

/// Appends a row in the text or CSV format.
pub fn write_line(options: &Options, record: &Record, out: &mut Vec<u8>) {
    let &Options { delimiter, quote, escape, .. } = options;
    for (index, field) in record.iter().enumerate() {
        out.extend((index > 0).then_some(delimiter));
        match field {
            None => out.extend(options.null.bytes()),
            Some(field) if options.format == Format::Text => field.iter().for_each(|&byte| match byte {
                b'\n' => out.extend(b"\\n"),
                b'\r' => out.extend(b"\\r"),
                b'\t' => out.extend(b"\\t"),
                _ if byte == b'\\' || byte == delimiter => out.extend([b'\\', byte]),
                _ => out.push(byte),
            }),
            Some(field) => {
                let special = field.iter().any(|byte| [delimiter, quote, b'\r', b'\n'].contains(byte));
                let quoted = special || field == options.null.as_bytes() || field == b"\\.";
                out.extend(quoted.then_some(quote));
                for &byte in field {
                    out.extend((quoted && (byte == quote || byte == escape)).then_some(escape));
                    out.push(byte);
                }
                out.extend(quoted.then_some(quote));
            }
        }
    }
    out.push(b'\n');
}

//! Rejects malformed quoting, which the `csv` crate would read as text that runs on to the next quote.
//!
//! It also drops the spaces around a quoted field, and those before any field if the header has them too. A
//! quote inside an unquoted field, as in `5" nail`, is text.
//!
//! The position of each record comes from here too, because that crate does not count a CR as a line end.

use std::collections::VecDeque;
use std::io::{BufRead, Read};
use stead_database::MAX_VALUE_BYTES;

#[derive(Clone, Copy)]
enum State {
    /// At the start of a field, after this many spaces.
    Start(usize),
    Unquoted,
    Quoted,
    /// After a quote in a quoted field, which ends the field unless another quote follows.
    Quote,
    /// After a quoted field and a space.
    Closed,
}

#[derive(Clone, Copy)]
pub struct Position {
    pub line: u64,
    /// The row in a spreadsheet, which does not count the line breaks in quoted fields.
    pub row: u64,
}

struct Scanner {
    delimiter: u8,
    is_padded: bool,
    state: State,
    previous: u8,
    position: Position,
    in_record: bool,
    /// The starts of the records that the reader has not yet returned.
    starts: VecDeque<Position>,
    /// The line on which the last quoted field began.
    opened: u64,
    output: VecDeque<u8>,
}

impl Scanner {
    fn error(&self, problem: impl std::fmt::Display) -> std::io::Error {
        let advice = "put the whole field in quotes, and double each quote inside it";
        super::LineError(self.opened, format!("{problem}; {advice}")).into()
    }

    fn push(&mut self, byte: u8) -> std::io::Result<()> {
        let ends_line = byte == b'\r' || byte == b'\n' && self.previous != b'\r';
        let ends_record = matches!(byte, b'\r' | b'\n') && !matches!(self.state, State::Quoted);
        let length = self.output.len();
        self.scan(byte)?;

        // The reader skips a line of which only the line break is passed on.
        if !self.in_record && self.output.len() > length + usize::from(ends_record) {
            self.starts.push_back(self.position);
            self.in_record = true;
        }
        self.in_record &= !ends_record;

        self.position.line += u64::from(ends_line);
        self.position.row += u64::from(ends_line && ends_record);
        self.previous = byte;
        Ok(())
    }

    fn scan(&mut self, byte: u8) -> std::io::Result<()> {
        let line = self.position.line;
        let ends_field = byte == self.delimiter || byte == b'\r' || byte == b'\n';
        self.state = match (self.state, byte) {
            (State::Quoted, b'"') => State::Quote,
            (State::Quoted, _) | (State::Quote, b'"') => State::Quoted,
            (State::Start(_), b'"') => {
                self.opened = line;
                State::Quoted
            }
            (State::Start(spaces), b' ') if !ends_field && spaces < MAX_VALUE_BYTES => {
                State::Start(spaces + 1)
            }
            (State::Start(spaces), _) => {
                self.output.extend(std::iter::repeat_n(b' ', if self.is_padded { 0 } else { spaces }));
                if ends_field { State::Start(0) } else { State::Unquoted }
            }
            _ if ends_field => State::Start(0),
            (State::Unquoted, _) => State::Unquoted,
            (_, b' ') => State::Closed,
            _ if line == self.opened => return Err(self.error("text follows a closing quote")),
            _ => {
                let problem = format_args!("a stray quote runs on to the quote in line {line}");
                return Err(self.error(problem));
            }
        };
        if !matches!(self.state, State::Start(1..) | State::Closed) {
            self.output.push_back(byte);
        }
        Ok(())
    }
}

/// Reads CSV that ends with a line break.
pub struct StrictQuotes<R>(R, Scanner);

impl<R> StrictQuotes<R> {
    pub fn new(input: R, delimiter: u8, is_padded: bool) -> Self {
        let scanner = Scanner {
            delimiter,
            is_padded,
            state: State::Start(0),
            previous: 0,
            position: Position { line: 1, row: 1 },
            in_record: false,
            starts: VecDeque::new(),
            opened: 1,
            output: VecDeque::new(),
        };
        Self(input, scanner)
    }

    /// The start of the record that was last read, or has failed. Call it once for each record.
    pub fn take_start(&mut self) -> Position {
        self.1.starts.pop_front().unwrap_or(self.1.position)
    }
}

impl<R: BufRead> Read for StrictQuotes<R> {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        let Self(input, scanner) = self;
        while scanner.output.is_empty() {
            let chunk = input.fill_buf()?;
            match (chunk.len(), scanner.state) {
                (0, State::Quoted) => return Err(scanner.error("a quote is not closed")),
                (0, _) => break,
                (length, _) => {
                    chunk.iter().try_for_each(|byte| scanner.push(*byte))?;
                    input.consume(length);
                }
            }
        }
        scanner.output.read(buffer)
    }
}

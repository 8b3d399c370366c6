//! Tells the short rows that Excel saves from those of a damaged file.
//!
//! Excel saves a sheet in blocks of 16 rows, and omits the last columns where they are empty in a whole block. Any
//! other short row may have lost fields to a stray line break or quote, or to a cut at the end of the file.

use super::at_line;
use super::quotes::Position;
use stead_database::Error;

const BLOCK_ROWS: u64 = 16;

/// The latest run of rows with the same number of fields.
#[derive(Default)]
pub struct ShortRows {
    /// The fields of a complete row.
    expected: usize,
    fields: usize,
    first_line: u64,
    last_block: u64,
    rows: u64,
}

fn block(position: Position) -> u64 {
    position.row.saturating_sub(1) / BLOCK_ROWS
}

impl ShortRows {
    pub fn new(header: Position, expected: usize) -> Self {
        Self { expected, fields: expected, first_line: header.line, last_block: block(header), rows: 1 }
    }

    /// Fails if this row shows that a short row is not part of a whole block.
    pub fn check(&mut self, position: Position, fields: usize) -> Result<(), Error> {
        let fields = fields.min(self.expected);
        if fields != self.fields {
            if block(position) == self.last_block {
                return Err(match self.is_short() {
                    true => self.error(self.first_line, self.fields),
                    false => self.error(position.line, fields),
                });
            }

            self.end_run()?;
            self.fields = fields;
            self.first_line = position.line;
            self.rows = 0;
        }

        self.rows += 1;
        self.last_block = block(position);
        Ok(())
    }

    /// Fails after a single short row, which may start a block by chance.
    pub fn end_run(&self) -> Result<(), Error> {
        match self.is_short() && self.rows == 1 {
            true => Err(self.error(self.first_line, self.fields)),
            false => Ok(()),
        }
    }

    fn is_short(&self) -> bool {
        self.fields < self.expected
    }

    fn error(&self, line: u64, fields: usize) -> Error {
        let advice = "if the others are empty, add their separators";
        at_line(line, format_args!("expected {} fields, found {fields}; {advice}", self.expected))
    }
}

//! The ranges of `smallint` and `integer` columns.
//!
//! SQLite gives every integer column 64 bits, and a rowid alias must have the type name `integer`. A narrower
//! column is therefore stored with a check, which also binds triggers, earlier releases and exported files.
//! Its limits are hexadecimal, which PostgreSQL 15 cannot parse, so it differs from a user's own check.

use super::lexer::Tokens;
use super::{Kind, Table};
use crate::Error;

/// An integer type with fewer than 64 bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Width {
    Int2 = 16,
    Int4 = 32,
}

impl Width {
    pub const ALL: [Self; 2] = [Self::Int2, Self::Int4];

    /// The width that a type name has in PostgreSQL.
    pub fn of_name(name: &str) -> Option<Self> {
        match name.to_ascii_lowercase().as_str() {
            "smallint" | "int2" | "smallserial" | "serial2" => Some(Self::Int2),
            "integer" | "int" | "int4" | "serial" | "serial4" => Some(Self::Int4),
            _ => None,
        }
    }

    /// The width of the stored check whose parenthesis opens at an index.
    pub fn of_check(tokens: &Tokens<'_>, open: usize) -> Option<Self> {
        let has_operand = tokens.at(open + 1).is("+") && tokens.at(open + 3).is("between");
        Self::ALL.into_iter().find(|width| {
            let (low, high) = width.limits();
            has_operand && tokens.matches(open + 4, &format!("- {low} and {high} )"))
        })
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Int2 => "smallint",
            Self::Int4 => "integer",
        }
    }

    /// The SQL function that returns its argument if that is in range.
    pub fn function(self) -> &'static str {
        match self {
            Self::Int2 => "stead_int2",
            Self::Int4 => "stead_int4",
        }
    }

    pub fn holds(self, number: i64) -> bool {
        match self {
            Self::Int2 => i16::try_from(number).is_ok(),
            Self::Int4 => i32::try_from(number).is_ok(),
        }
    }

    /// The lowest value without its sign, and the highest.
    fn limits(self) -> (&'static str, &'static str) {
        match self {
            Self::Int2 => ("0x8000", "0x7fff"),
            Self::Int4 => ("0x80000000", "0x7fffffff"),
        }
    }

    /// The constraint for a column. Without the plus, SQLite's message would end after a quoted name.
    pub fn check(self, column: &str) -> String {
        let (low, high) = self.limits();
        format!("CHECK (+{column} BETWEEN -{low} AND {high})")
    }
}

/// The error for a violated [`Width::check`]. SQLite identifies a check only by its text.
pub fn violation(message: &str) -> Option<Error> {
    // The port's gateway folds the check of a serial column to lower case.
    let test = message.strip_prefix("CHECK constraint failed: +")?.to_ascii_lowercase();
    Width::ALL.into_iter().find_map(|width| {
        let (low, high) = width.limits();
        let column = test.strip_suffix(&format!(" between -{low} and {high}"))?;
        Some(Error::new("22003", format!("column {column}: {} out of range", width.name())))
    })
}

impl Table {
    /// Reads the widths of the columns from the definition. Only the primary needs them.
    pub(super) fn with_widths(mut self) -> Result<Self, Error> {
        if !self.is_stored() || !self.sql.contains("0x7fff") {
            return Ok(self);
        }

        let tokens = Tokens::new(&self.sql)?;
        let open = (0..tokens.len()).find(|&at| tokens.at(at).is("("));
        let items = open.into_iter().flat_map(|at| tokens.items(tokens.inside(at)));
        for (column, item) in self.columns.iter_mut().zip(items) {
            // The check directly follows the name and the type.
            if column.declared.kind == Kind::Int4 && tokens.at(item.start + 2).is("check") {
                column.width = Width::of_check(&tokens, item.start + 3);
            }
        }
        Ok(self)
    }
}

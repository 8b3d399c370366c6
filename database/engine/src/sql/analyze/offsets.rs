//! Text with a UTC offset as a value of type `timestamp`.
//!
//! PostgreSQL drops the offset, and SQLite converts the value to UTC. A program that relies on the conversion
//! would mix two meanings in one column if the offset were dropped, so SQLite's dialect refuses the value.

use super::typed::Typed;
use super::zones::is_sqlite_time;
use super::{Analyzer, Result};
use crate::sql::Kind;
use crate::sql::runtime::convert::Purpose;
use crate::sql::runtime::offset;

impl Analyzer<'_> {
    /// Call this before an implicit conversion. An explicit cast drops the offset in every dialect.
    pub fn refuse_offset(&mut self, value: Typed, to: Kind) -> Result<Typed> {
        let may_be_text = value.kind.is_open() || value.kind == Kind::Text;
        if self.postgres || to != Kind::Timestamp || !may_be_text || is_sqlite_time(&value) {
            return Ok(value);
        }
        let Some(constant) = &value.constant else {
            return Ok(value.derived(self.edit(format!("stead_no_offset({})", value.sql))));
        };

        match offset::check(constant) {
            Ok(()) => Ok(value),
            // Only an earlier release or another program can have stored this view, and it keeps its meaning.
            Err(error) if self.schema.is_some() => {
                self.fold(&value, Kind::Timestamptz.into(), Purpose::Compare).unwrap_or(Err(error))
            }
            Err(error) => Err(error),
        }
    }
}

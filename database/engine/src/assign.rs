//! Converts text for a column whose declaration limits its values, such as `numeric(10, 2)`.

use crate::sql::{Declared, Kind};
use crate::{Error, Type, Value};

impl Type {
    /// Like [`Self::parse_allowing_unix_time`], but rounds a numeric to the scale in `declared` and checks
    /// its precision. Fails if the column would store another number.
    #[doc(hidden)]
    pub fn parse_for_column(self, text: &str, declared: &str) -> Result<Value, Error> {
        match self {
            Self::Numeric(_) if !declared.is_empty() => Declared::of_column(declared).parse(text),
            Self::Json | Self::Jsonb => Declared::from(Kind::from(self)).parse(text),
            _ => self.parse_allowing_unix_time(text),
        }
    }
}

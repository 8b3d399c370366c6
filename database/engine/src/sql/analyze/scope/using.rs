//! The pairs of types for which SQLite's `USING` differs from PostgreSQL's.

use crate::sql::Kind;
use crate::sql::analyze::typed::{Form, Typed};

impl Typed {
    /// Whether it must be converted before it is tested for equality with the other side.
    pub(super) fn needs_key(&self, other: &Self) -> bool {
        // Next to a `char`, trailing spaces count in `text`, but not in `varchar`.
        let is_text = other.is_column && other.size.is_none() && matches!(other.form, Form::Canonical);
        match self.form {
            Form::Single => !other.is_real(),
            Form::Padded(_) => !other.is_char() && !is_text,
            Form::Spaced => true,
            _ => matches!(self.kind, Kind::Jsonb | Kind::Interval),
        }
    }

    /// Whether the merged column has another type than this left side. With `keeps_right`, it also has
    /// values of the right side.
    pub(super) fn is_converted(&self, right: &Self, keeps_right: bool) -> bool {
        let differs = match (&self.form, &right.form) {
            (Form::Padded(length), Form::Padded(other)) => length != other,
            _ => self.kind != right.kind || self.is_char() != right.is_char(),
        };
        let common = self.kind.common(right.kind).filter(|kind| !kind.is_integer());
        common.is_some_and(|common| !common.same(self.kind) || keeps_right && differs)
    }
}

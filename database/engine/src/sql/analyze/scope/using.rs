//! The pairs of types for which SQLite's `USING` differs from PostgreSQL's.

use super::{Access, Field, Source, unconvertible};
use crate::quote;
use crate::sql::Kind;
use crate::sql::analyze::compare::Comparison;
use crate::sql::analyze::typed::{Form, Typed};
use crate::sql::analyze::{Analyzer, Result};
use sqlite3_parser::ast::JoinType;

/// The source and the index of a column on each side of a join.
pub type Pair = [(usize, usize); 2];

impl Source {
    /// The qualified name of one of its columns.
    pub(super) fn reference(&self, field: &Field) -> String {
        format!("{}.{}", quote(&self.name), quote(&field.name))
    }
}

impl Analyzer<'_> {
    /// The same join with `ON`, if equal values of its columns may differ in the spelling that `USING`
    /// compares. `table` is the text of the right side.
    pub(super) fn join_by_meaning(
        &mut self,
        table: &str,
        pairs: &[Pair],
        kind: JoinType,
    ) -> Result<Option<String>> {
        let mut has_spellings = false;
        for &(source, index) in pairs.iter().flatten() {
            let value = self.scope().sources[source].fields[index].value.clone();
            has_spellings |= self.is_irregular(&value)?;
        }
        if !has_spellings {
            return Ok(None);
        }

        let mut tests = Vec::new();
        for pair in pairs {
            let scope = self.scope();
            let mut values = pair.map(|(source, index)| {
                let source = &scope.sources[source];
                let field = &source.fields[index];
                Typed { sql: source.reference(field), ..field.value.clone() }
            });
            let (source, index) = pair[0];
            let left = &mut scope.sources[source].fields[index];
            // After a right or full join, the merged column is not a column of either side.
            if !left.value.sql.is_empty() {
                return Err(unconvertible(&left.name));
            }
            if left.access == Access::Direct {
                left.access = Access::Merged;
            }

            self.comparable(&mut values, Comparison::Equality)?;
            tests.push(format!("{} = {}", values[0].sql, values[1].sql));
        }

        // SQLite's `*` would select both columns of each pair.
        self.scope().reordered = true;
        let operator = if kind.contains(JoinType::LEFT) { "LEFT JOIN" } else { "JOIN" };
        Ok(Some(self.edit(format!(" {operator} {table} ON {}", tests.join(" AND ")))))
    }
}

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

//! Common table expressions, whose column types can depend on themselves.

use super::{Cte, Field, as_table, opaque};
use crate::sql::analyze::typed::{Form, Typed};
use crate::sql::analyze::{Analyzer, Result, show, unquote, unsupported};
use sqlite3_parser::ast::{Materialized, With};

/// The types of a recursive or forward reference are computed again at most this often.
const MAX_ROUNDS: usize = 4;

impl Analyzer<'_> {
    /// Adds common table expressions. The caller removes them.
    pub fn with(&mut self, with: Option<&With<'_>>) -> Result<String> {
        let Some(with) = with else {
            return Ok(String::new());
        };
        let first = self.ctes.len();
        self.spend(8 * with.ctes.len() * (first + with.ctes.len()))?;
        self.ctes.extend(with.ctes.iter().map(|cte| Cte {
            name: unquote(cte.tbl_name.0),
            fields: opaque(),
            used: false,
            is_pending: false,
        }));
        for columns in with.ctes.iter().filter_map(|cte| cte.columns) {
            self.check_case("columns", columns.iter().map(|column| unquote(column.col_name.0)))?;
        }
        let same = |(old, new): (&Field, &Field)| {
            let key = |value: &Typed| {
                (value.declared, value.is_wide(), value.has_scale(), matches!(value.form, Form::Loose))
            };
            old.value.kind.same(new.value.kind)
                && key(&old.value) == key(&new.value)
                && old.value.width() == new.value.width()
                && old.opaque == new.opaque
        };
        let is_sequential = self.is_checked() && !with.recursive;
        for round in 1..=MAX_ROUNDS + with.ctes.len().min(MAX_ROUNDS) {
            let (mut parts, mut stable) = (Vec::new(), true);
            for cte in &mut self.ctes[first..] {
                cte.used = false;
                cte.is_pending = is_sequential;
            }
            for (index, cte) in (first..).zip(with.ctes) {
                let query = self.select(cte.select, cte.columns.is_none())?;
                if self.is_checked() && cte.columns.is_some_and(|names| names.len() < query.fields.len()) {
                    return Err(unsupported("the column list of a WITH query must name every column"));
                }
                let known = &mut self.ctes[index];
                known.is_pending = false;
                // The first round knows only the types of the part that is not recursive.
                let fields = if round == 1 && known.used && !query.anchor.is_empty() {
                    &query.anchor
                } else {
                    &query.fields
                };
                let names = cte.columns.unwrap_or_default().iter().map(|column| unquote(column.col_name.0));
                let mut fields = as_table(fields, names);
                if known.used {
                    // A NULL can reach any column in a later step.
                    fields.iter_mut().for_each(|field| field.value.not_null = false);
                    // A product gains digits in every step.
                    for (new, old) in
                        fields.iter_mut().zip(&known.fields).filter(|(new, old)| same((old, new)))
                    {
                        new.value.kind = old.value.kind;
                    }
                    stable &=
                        fields.len() == known.fields.len() && known.fields.iter().zip(&fields).all(same);
                }
                known.fields = fields;
                let columns =
                    cte.columns.map(|columns| columns.iter().map(show).collect::<Vec<_>>().join(", "));
                let hint = match cte.materialized {
                    Materialized::Any => "",
                    Materialized::Yes => "MATERIALIZED ",
                    Materialized::No => "NOT MATERIALIZED ",
                };
                let columns = columns.map_or_else(String::new, |columns| format!("({columns})"));
                parts.push(format!("{}{columns} AS {hint}({})", cte.tbl_name.0, query.sql));
            }
            if stable {
                return Ok(format!(
                    "WITH {}{} ",
                    if with.recursive { "RECURSIVE " } else { "" },
                    parts.join(", ")
                ));
            }
        }
        Err(unsupported("the column types of a recursive query keep changing; add casts"))
    }
}

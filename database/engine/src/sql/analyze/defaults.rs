//! `DEFAULT` as a value, and rows that omit their last columns.

use super::select::without_parentheses;
use super::typed::Typed;
use super::{Analyzer, Result, unquote};
use crate::Error;
use crate::sql::lexer::Tokens;
use crate::sql::syntax::DEFAULT_VALUE;
use crate::sql::{Kind, Table, TableColumn, literal};
use sqlite3_parser::ast::Expr;

pub fn is_default(expr: &Expr<'_>) -> bool {
    matches!(without_parentheses(expr), Expr::FunctionCall { name, .. } if name.0 == DEFAULT_VALUE)
}

/// Whether an expression such as `day::date` converts a column to its canonical spelling.
fn is_cast_of(expr: &Expr<'_>, column: &TableColumn) -> bool {
    let Expr::FunctionCall { name, args: Some([Expr::Id(operand), ..]), .. } = expr else {
        return false;
    };
    let has_spellings = column.declared.kind.is_temporal() || column.declared.kind == Kind::Uuid;
    has_spellings && name.0 == "pg_cast" && unquote(operand.0).eq_ignore_ascii_case(&column.name)
}

/// The columns that PostgreSQL fills from a row without a column list. Unlike SQLite, it accepts a short row
/// and counts generated columns. `takes_default` tells whether every row has `DEFAULT` at an index.
pub fn leading_columns(
    table: &Table,
    width: usize,
    takes_default: impl Fn(usize) -> bool,
) -> Option<Vec<Option<&TableColumn>>> {
    let columns = table.columns.get(..width)?;
    let fits = |(index, column): (usize, &TableColumn)| column.insertable || takes_default(index);
    columns.iter().enumerate().all(fits).then(|| columns.iter().map(Some).collect())
}

/// SQLite would store NULL in the primary key of a table that an earlier release or another program created.
pub fn check_omitted(table: &Table, column: &TableColumn) -> Result<()> {
    let is_null =
        column.primary_key && !column.not_null && column.default.is_none() && !table.is_rowid(column);
    if is_null && table.is_stored() {
        return Err(Error::new("23502", format!("NOT NULL constraint failed: {}", table.label(column))));
    }
    Ok(())
}

fn default_of(table: &Table, column: &TableColumn) -> Result<String> {
    check_omitted(table, column)?;
    // NULL makes SQLite generate a rowid.
    let Some(default) = column.default.as_ref().filter(|_| !table.is_rowid(column)) else {
        return Ok("NULL".into());
    };
    let tokens = Tokens::new(default)?;
    let first = tokens.at(0);
    let is_keyword = first.is_any("null true false current_date current_time current_timestamp");
    // In a definition, a name stands for its own text.
    if tokens.len() == 1 && first.is_name() && !is_keyword {
        return Ok(literal(&first.value()));
    }
    Ok(format!("({})", tokens.text(0..tokens.len())))
}

impl Analyzer<'_> {
    /// The value to store for an expression or for `DEFAULT`. SQLite reports an unknown column.
    pub fn stored_value(
        &mut self,
        expr: &Expr<'_>,
        table: &Table,
        column: Option<&TableColumn>,
    ) -> Result<Typed> {
        if is_default(expr) {
            if let Some(column) = column
                && let Some(value) = self.zoned_default(table, column)?
            {
                return Ok(value);
            }
            let sql = match column {
                Some(column) => default_of(table, column)?,
                None => "NULL".into(),
            };
            return Ok(Typed::new(self.edit(sql), Kind::Any, false));
        }
        let value = self.operand(expr)?;
        match column {
            // The conversion must work on a key that refuses other writes.
            Some(column) if is_cast_of(expr, column) => self.convert_for_column(value, table, column),
            Some(column) => self.assign(value, table, column),
            None => Ok(self.plain(value)),
        }
    }
}

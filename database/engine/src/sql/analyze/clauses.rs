//! Refuses the clauses of a table that SQLite parses, but ignores or reads differently from PostgreSQL.

use super::write::find;
use super::{Analyzer, Result, lowercase, unsupported};
use crate::Error;
use crate::sql::types::Variant;
use crate::sql::{Kind, Table, TableColumn};
use sqlite3_parser::ast::{
    ColumnConstraint, ColumnDefinition, Expr, Name, QualifiedName, RefArg, SortedColumn, TableConstraint,
};
use std::collections::HashSet;

/// SQLite compares the stored text of a key, so it would accept both `1 day` and `24:00:00`.
fn check_key_column(column: &TableColumn) -> Result<()> {
    match column.declared.kind {
        Kind::Interval => {
            Err(unsupported(format!("a unique key cannot contain the interval column {}", column.name)))
        }
        Kind::Text if column.declared.variant == Variant::Char && column.declared.size.is_none() => {
            Err(unsupported(format!("a unique key needs a length for the char column {}", column.name)))
        }
        _ => Ok(()),
    }
}

pub fn check_key(table: &Table, terms: &[SortedColumn<'_>]) -> Result<()> {
    let names: HashSet<_> = terms
        .iter()
        .filter_map(|term| match &term.expr {
            Expr::Id(name) => Some(lowercase(name.0)),
            _ => None,
        })
        .collect();
    table
        .columns
        .iter()
        .filter(|column| names.contains(&column.name.to_ascii_lowercase()))
        .try_for_each(check_key_column)
}

pub fn check_column(definition: &ColumnDefinition<'_>, table: &Table, column: &TableColumn) -> Result<()> {
    // SQLite takes any sequence of words as the name of a type.
    for word in column.type_name.split_ascii_whitespace().skip(1) {
        if ["array", "compression", "storage"].contains(&lowercase(word).as_str()) {
            return Err(unsupported(format!("{word} is not supported in column {}", column.name)));
        }
    }
    let mut follows_reference = false;
    for named in definition.constraints {
        match &named.constraint {
            // SQLite would apply it to the table's latest foreign key.
            ColumnConstraint::Defer(timing) if timing.deferrable && !follows_reference => {
                return Err(unsupported("only a foreign key can be DEFERRABLE"));
            }
            ColumnConstraint::Default(_) if table.is_rowid(column) => {
                return Err(unsupported(
                    "an integer primary key cannot have a default; declare it as bigint",
                ));
            }
            ColumnConstraint::PrimaryKey { .. } | ColumnConstraint::Unique(_) => check_key_column(column)?,
            ColumnConstraint::NotNull { .. }
            | ColumnConstraint::Check(_)
            | ColumnConstraint::Default(_)
            | ColumnConstraint::Defer(_)
            | ColumnConstraint::Collate { .. }
            | ColumnConstraint::ForeignKey { .. }
            | ColumnConstraint::Generated { .. } => {}
        }
        follows_reference = matches!(named.constraint, ColumnConstraint::ForeignKey { .. });
    }
    Ok(())
}

pub fn check_constraint(table: &Table, constraint: &TableConstraint<'_>) -> Result<()> {
    // SQLite always applies MATCH SIMPLE. With one column, MATCH FULL means the same.
    let is_ignored =
        |argument: &RefArg<'_>| matches!(argument, RefArg::Match(name) if lowercase(name.0) != "simple");
    match constraint {
        TableConstraint::ForeignKey { columns, clause, .. }
            if columns.len() > 1 && clause.args.iter().any(is_ignored) =>
        {
            Err(unsupported("a foreign key with several columns supports only MATCH SIMPLE"))
        }
        TableConstraint::PrimaryKey { columns, .. } | TableConstraint::Unique { columns, .. } => {
            check_key(table, columns)
        }
        TableConstraint::ForeignKey { .. } | TableConstraint::Check(..) => Ok(()),
    }
}

impl Analyzer<'_> {
    pub fn check_drop_not_null(&mut self, table: &QualifiedName<'_>, name: &Name<'_>) -> Result<()> {
        let table = self.table(table)?.unwrap_or_default();
        if find(&table, name).is_some_and(|column| column.primary_key) {
            return Err(Error::new("42P16", format!("column {} is in the primary key", name.0)));
        }
        Ok(())
    }
}

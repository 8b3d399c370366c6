//! In PostgreSQL, a statement sees the tables as they were before it. In SQLite, it sees its own changes.

use super::write::find;
use super::{Analyzer, Place, Result, lowercase, unsupported};
use crate::sql::Table;
use crate::sql::lexer::Tokens;
use sqlite3_parser::ast::{Name, Set};
use std::sync::Arc;

/// A check that a write needs while it runs.
#[derive(Debug)]
pub enum Guard {
    /// An upsert must not change a row twice. The last column of its result is the rowid, which the client
    /// does not see.
    DistinctRows,
    /// This query counts the rows of a `DELETE`. SQLite's count omits those that a cascade deleted first.
    Count(String),
    /// This `UPDATE` must be valid. It lacks the added `FROM` clause, with which SQLite accepts aggregates.
    Valid(String),
}

/// The kind of change to a table's rows.
#[derive(Clone, Copy)]
pub enum Change<'a> {
    Insert,
    Update(&'a [Set<'a>]),
    Delete,
}

impl Change<'_> {
    /// The parents of a table whose foreign key actions a change of `target` may cause.
    fn acting_parents(self, table: &Table, target: &Table) -> Result<Vec<String>> {
        let mut parents = Vec::new();
        // Most tables have no foreign key, and this test is cheaper than tokenizing.
        if !table.sql.to_ascii_lowercase().contains("references") {
            return Ok(parents);
        }
        let tokens = Tokens::new(&table.sql)?;
        let mut parent = 0;
        for (at, token) in tokens.iter().enumerate() {
            if token.is("references") {
                parent = at + 1;
            }
            let is_key = |name: &Name<'_>| match tokens.at(parent + 1).is("(") {
                true => tokens.inside(parent + 1).any(|at| tokens.at(at).lowercase() == lowercase(name.0)),
                false => find(target, name).is_some_and(|column| column.primary_key),
            };
            let is_caused = match self {
                Self::Delete => token.is("delete"),
                Self::Update(sets) if token.is("update") => {
                    tokens.at(parent).lowercase() != target.name
                        || sets.iter().any(|set| set.col_names.iter().any(is_key))
                }
                _ => false,
            };
            if is_caused && tokens.at(at + 1).is_any("cascade set") {
                parents.push(tokens.at(parent).lowercase());
            }
        }
        Ok(parents)
    }

    /// Whether a foreign key carries the change of one row to other rows of the same table.
    pub fn cascades_within(self, table: &Table) -> Result<bool> {
        Ok(self.acting_parents(table, table)?.contains(&table.name))
    }
}

impl Analyzer<'_> {
    /// Triggers have SQLite's syntax, and keep its rules for visibility.
    pub fn needs_snapshot(&self) -> bool {
        self.postgres && self.place == Place::Statement && !self.catalog.is_partial()
    }

    /// Refuses a clause that reads what the statement changes. `first` is the clause's first index in
    /// `reads`.
    pub fn refuse_own_reads(
        &mut self,
        clause: &str,
        first: usize,
        target: &Table,
        change: Change<'_>,
    ) -> Result<()> {
        if !self.needs_snapshot() {
            return Ok(());
        }
        // A common table expression of the statement may read any of the earlier tables.
        let reads_cte = self.reads[first..].iter().any(Option::is_none);
        let first = if reads_cte { 0 } else { first };
        let mut pending: Vec<Arc<Table>> = self.reads[first..].iter().flatten().cloned().collect();
        let mut seen = std::collections::HashSet::new();
        while let Some(table) = pending.pop() {
            if table.name == target.name {
                return Err(unsupported(format!(
                    "a subquery in {clause} cannot read a table that the statement changes"
                )));
            }
            if seen.insert(table.name.clone()) {
                for parent in change.acting_parents(&table, target)? {
                    pending.extend(self.catalog.table(None, &parent)?);
                }
            }
        }
        Ok(())
    }
}

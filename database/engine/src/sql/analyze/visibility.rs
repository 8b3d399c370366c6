//! In PostgreSQL, a statement sees the tables as they were before it. In SQLite, it sees its own changes.

use super::select::Query;
use super::write::find;
use super::{Analyzer, Place, Result, lowercase, show, unsupported};
use crate::error::SEVERAL_ROWS;
use crate::sql::changed_rows::CHANGED_TWICE;
use crate::sql::lexer::Tokens;
use crate::sql::{Table, literal};
use sqlite3_parser::ast::{Expr, Name, QualifiedName, Set, UpsertIndex};
use std::sync::Arc;

/// A check that a write needs while it runs.
#[derive(Debug)]
pub enum Guard {
    /// An upsert must not change a row twice. The last column of its result identifies the row, and the
    /// client does not see it.
    DistinctRows,
    /// This query counts the rows of a `DELETE`. SQLite's count omits those that a cascade deleted first.
    Count(String),
    /// This `UPDATE` must be valid. It lacks the added `FROM` clause, with which SQLite accepts aggregates.
    Valid(String),
    /// In a trigger, these statements must precede the write.
    Trigger(String),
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
    /// A gateway analyzes a statement only for its types, and leaves these rules to the primary.
    pub fn needs_snapshot(&self) -> bool {
        !self.catalog.is_partial()
    }

    /// Whether the write is a statement of its own, which can have checks outside its text.
    pub fn can_guard(&self) -> bool {
        self.needs_snapshot() && self.place == Place::Statement
    }

    /// The text of a scalar subquery in SQLite's dialect, or in a definition. An update must not take the first of several rows.
    pub fn sqlite_scalar(&mut self, query: &Query) -> String {
        if let Some(checked) = self.single_row_in_trigger(query) {
            return format!("({checked})");
        }

        let sql = &query.sql;
        let is_in_view = self.schema.is_some();
        if !self.is_update || !self.can_guard() || query.is_single || is_in_view {
            return format!("({sql})");
        }

        // The value does not pass through the aggregate, where it would lose its affinity.
        let name = self.new_name();
        let counted = format!("SELECT c0, stead_single(1) AS found FROM {name}");
        self.edit(format!("(WITH {name}(c0) AS ({sql}) SELECT c0 FROM ({counted}) WHERE found)"))
    }

    /// In a trigger, the text of a subquery that must fail if it has several rows. It needs none of Stead's
    /// functions, so that other programs can run the trigger.
    pub fn single_row_in_trigger(&mut self, query: &Query) -> Option<String> {
        let is_strict = self.in_trigger && (self.postgres || self.is_update) && self.schema.is_none();
        if !is_strict || query.is_single || query.fields.iter().any(|field| field.opaque) {
            return None;
        }

        let name = self.new_name();
        let columns: Vec<_> = (0..query.fields.len()).map(|index| format!("c{index}")).collect();
        let columns = columns.join(", ");
        let counted = format!("SELECT {columns}, count(*) AS found FROM {name}");
        let check = format!("iif(found > 1, raise(ABORT, {}), found)", literal(SEVERAL_ROWS));

        // The limit prevents a second check if the trigger is created again from its stored text.
        let rows = &query.sql;
        Some(self.edit(format!(
            "WITH {name}({columns}) AS ({rows}) SELECT {columns} FROM ({counted}) WHERE {check} LIMIT 1"
        )))
    }

    /// Makes a trigger fail if the rows of an upsert repeat a key. A trigger cannot return the rows that it
    /// changes, so it groups them first. `columns` has the lowercase name of each column of `rows`.
    pub fn guard_trigger_upsert(
        &mut self,
        table: &QualifiedName<'_>,
        target: Option<&UpsertIndex<'_>>,
        rows: &str,
        columns: &[String],
    ) -> Result<()> {
        let refusal = || {
            unsupported(
                "in a trigger, an upsert of several rows needs ON CONFLICT (...) with inserted columns",
            )
        };
        let target = target.filter(|target| target.where_clause.is_none()).ok_or_else(refusal)?;
        let mut stored = Vec::new();
        let mut keys = Vec::new();
        for term in target.targets {
            let Expr::Id(name) = &term.expr else {
                return Err(refusal());
            };
            let index = columns.iter().position(|column| *column == lowercase(name.0)).ok_or_else(refusal)?;
            stored.push(format!("{} AS c{index}", name.0));
            keys.push(format!("c{index}"));
        }

        let names: Vec<_> = (0..columns.len()).map(|index| format!("c{index}")).collect();
        let names = names.join(", ");
        let stored = stored.join(", ");
        let complete = keys.join(" NOTNULL AND ");
        let keys = keys.join(", ");
        // The empty query gives the keys the collations of their columns.
        let check = format!(
            "SELECT raise(ABORT, {}) FROM (WITH stead_rows({names}) AS ({rows}) \
             SELECT {stored} FROM {} WHERE 0 UNION ALL SELECT {keys} FROM stead_rows) \
             WHERE {complete} NOTNULL GROUP BY {keys} HAVING count(*) > 1; ",
            literal(CHANGED_TWICE),
            show(&table.name),
        );
        let check = self.edit(check);
        match &mut self.guard {
            Some(Guard::Trigger(earlier)) => earlier.push_str(&check),
            guard => *guard = Some(Guard::Trigger(check)),
        }
        Ok(())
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
                    "a subquery in {clause} cannot read a table that the statement changes; use a separate query"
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

//! The rows of an `INSERT`, and its `ON CONFLICT` clauses.

use super::defaults::{check_omitted, is_default, leading_columns};
use super::overrides::with_indexed_case;
use super::scope::fields_of;
use super::typed::{Typed, list};
use super::visibility::{Change, Guard};
use super::write::find;
use super::{Analyzer, Result, lowercase, show};
use crate::quote;
use crate::sql::{Table, TableColumn};
use sqlite3_parser::ast::{Expr, Name, OneSelect, QualifiedName, Select, Upsert, UpsertDo};
use std::sync::Arc;

/// The columns that an `INSERT` fills.
struct Targets<'a> {
    table: &'a Table,
    /// `None` is a name that the table lacks.
    columns: Vec<Option<&'a TableColumn>>,
    /// The column list, which is empty if the statement needs none.
    names: Vec<String>,
}

impl Targets<'_> {
    fn lowercase_names(&self) -> Vec<String> {
        if self.names.is_empty() {
            return self.columns.iter().flatten().map(|column| column.name.to_ascii_lowercase()).collect();
        }
        self.names.iter().map(|name| lowercase(name)).collect()
    }
}

impl Analyzer<'_> {
    /// The part of an `INSERT` from `INTO` on.
    pub fn insert(
        &mut self,
        name: &QualifiedName<'_>,
        listed: Option<&[Name<'_>]>,
        source: Option<(&Select<'_>, Option<&Upsert<'_>>)>,
    ) -> Result<String> {
        let table = self.table(name)?.unwrap_or_default();
        self.spend(8 * table.columns.len() * listed.map_or(0, <[_]>::len))?;
        let columns = match listed {
            Some(listed) => listed.iter().map(|name| find(&table, name)).collect(),
            None => table
                .columns
                .iter()
                .filter(|column| column.insertable && source.is_some())
                .map(Some)
                .collect(),
        };
        let mut targets = Targets {
            table: &table,
            columns,
            names: listed.unwrap_or_default().iter().map(|name| name.0.into()).collect(),
        };
        let body = match source {
            Some((select, upsert)) => {
                let (rows, is_single) = self.inserted_rows(select, &mut targets)?;
                let several = (!is_single || self.dialect.repeated).then_some((rows.as_str(), &targets));
                let clauses = self.upsert(name, &table, upsert, several)?;
                rows + &clauses
            }
            None => match self.zoned_defaults(&mut targets)? {
                values if values.is_empty() => "DEFAULT VALUES".into(),
                values => format!("VALUES ({})", list(&values)),
            },
        };
        for key in table.columns.iter().filter(|column| column.primary_key) {
            if targets.columns.iter().all(|given| given.is_some_and(|given| given.name != key.name)) {
                check_omitted(&table, key)?;
            }
        }
        Ok(match targets.names.is_empty() {
            true => format!("INTO {} {body}", show(name)),
            false => format!("INTO {} ({}) {body}", show(name), targets.names.join(", ")),
        })
    }

    /// The `VALUES` clause or query, and whether it has at most one row.
    fn inserted_rows(&mut self, select: &Select<'_>, targets: &mut Targets<'_>) -> Result<(String, bool)> {
        let is_plain = select.with.is_none() && select.body.compounds.is_none() && select.limit.is_none();
        if is_plain && let OneSelect::Values(rows) = &select.body.select {
            let rows: Vec<_> = rows.iter().map(|row| &row[..]).collect();
            return Ok((self.inserted_values(&rows, targets)?, rows.len() == 1));
        }
        let query = self.select(select, false)?;
        let mut values = query.references();
        if !query.fields.iter().any(|field| field.opaque) {
            self.fit_targets(targets, values.len(), |_| false);
        }
        self.assign_row(&mut values, targets.table, &targets.columns)?;
        let defaults = self.zoned_defaults(targets)?;
        let mut sql = self.project(&query, &values);
        if !defaults.is_empty() {
            // Without a WHERE clause, a following ON CONFLICT would be read as a join condition.
            sql = format!("SELECT *, {} FROM ({sql}) WHERE 1", list(&defaults));
        }
        Ok((sql, query.is_single))
    }

    fn inserted_values(&mut self, rows: &[&[Expr<'_>]], targets: &mut Targets<'_>) -> Result<String> {
        let takes_default = |index: usize| rows.iter().all(|row| row.get(index).is_some_and(is_default));
        self.fit_targets(targets, rows.first().map_or(0, |row| row.len()), takes_default);
        // SQLite accepts no value for a generated column.
        let is_generated = |index: usize| targets.columns[index].is_some_and(|column| !column.insertable);
        let skipped: Vec<_> =
            (0..targets.names.len()).filter(|&index| is_generated(index) && takes_default(index)).collect();
        for &index in skipped.iter().rev() {
            targets.names.remove(index);
            self.edits += 1;
        }
        let defaults = self.zoned_defaults(targets)?;
        let mut sql = String::new();
        for row in rows {
            // SQLite reports a row of the wrong length.
            let fits = row.len() == targets.columns.len();
            let mut values = Vec::with_capacity(row.len());
            for (index, expr) in row.iter().enumerate().filter(|(index, _)| !skipped.contains(index)) {
                let column = if fits { targets.columns[index] } else { None };
                values.push(self.stored_value(expr, targets.table, column)?);
            }
            let start = if sql.is_empty() { "VALUES " } else { ", " };
            sql += &format!("{start}({})", list(values.iter().chain(&defaults)));
        }
        Ok(sql)
    }

    /// Adds a column list if PostgreSQL matches the values to other columns than SQLite does.
    fn fit_targets(
        &mut self,
        targets: &mut Targets<'_>,
        width: usize,
        takes_default: impl Fn(usize) -> bool,
    ) {
        let is_complete = width == targets.columns.len() && width == targets.table.columns.len();
        if !self.postgres || !targets.names.is_empty() || is_complete {
            return;
        }
        if let Some(columns) = leading_columns(targets.table, width, takes_default) {
            targets.names = columns.iter().flatten().map(|column| quote(&column.name)).collect();
            targets.columns = columns;
            self.edits += 1;
        }
    }

    /// Lists the omitted columns whose defaults depend on the session's time zone, and returns their values.
    fn zoned_defaults(&mut self, targets: &mut Targets<'_>) -> Result<Vec<Typed>> {
        let mut values = Vec::new();
        if !self.has_zone() {
            return Ok(values);
        }
        for column in &targets.table.columns {
            let is_given = targets.columns.iter().flatten().any(|given| given.name == column.name);
            if !is_given && let Some(value) = self.zoned_default(targets.table, column)? {
                targets.names.push(quote(&column.name));
                values.push(value);
            }
        }
        Ok(values)
    }

    /// `several` has the inserted rows and their columns, if there can be more than one row.
    fn upsert(
        &mut self,
        name: &QualifiedName<'_>,
        table: &Arc<Table>,
        mut upsert: Option<&Upsert<'_>>,
        several: Option<(&str, &Targets<'_>)>,
    ) -> Result<String> {
        if upsert.is_some() {
            self.enter(name)?;
            self.add_source("excluded", fields_of(table), true)?;
        }
        let mut sql = String::new();
        while let Some(current) = upsert {
            upsert = current.next;
            sql += " ON CONFLICT";
            if let Some(index) = &current.index {
                let target = self.conflict_target(table, index.targets, index.where_clause.as_ref())?;
                let indexed = with_indexed_case(target.clone(), &table.unique_indexes);
                self.edits += usize::from(indexed != target);
                sql += &indexed;
            }
            let UpsertDo::Set { sets, where_clause } = &current.do_clause else {
                sql += " DO NOTHING";
                continue;
            };
            let first = self.reads.len();
            self.is_update = true;
            sql += " DO UPDATE";
            sql += &self.sets(table, sets)?;
            sql += &self.filter("WHERE ", where_clause.as_ref())?;
            let Some((rows, targets)) = several.filter(|_| self.needs_snapshot()) else {
                continue;
            };

            self.refuse_own_reads("an upsert of several rows", first, table, Change::Update(sets))?;
            if !self.can_guard() {
                self.guard_trigger_upsert(name, current.index.as_ref(), rows, &targets.lowercase_names())?;
            } else if table.is_stored() {
                self.guard = Some(Guard::DistinctRows);
            }
        }
        Ok(sql)
    }
}

//! `INSERT`, `UPDATE` and `DELETE`, as statements and in triggers.

use super::defaults::is_default;
use super::scope::{Field, Scope, fields_of};
use super::typed::Typed;
use super::visibility::{Change, Guard};
use super::{Analyzer, Place, Result, clause, show, unquote, unsupported};
use crate::sql::{ChangedRows, Table, TableColumn};
use crate::{Error, quote};
use sqlite3_parser::ast::{
    Expr, FromClause, InsertBody, Name, QualifiedName, ResolveType, Set, SortedColumn, Stmt, TriggerCmd,
};
use std::sync::Arc;

fn names(names: &[Name<'_>]) -> String {
    names.iter().map(|name| name.0).collect::<Vec<_>>().join(", ")
}

pub fn find<'a>(table: &'a Table, name: &Name<'_>) -> Option<&'a TableColumn> {
    let name = unquote(name.0);
    table.columns.iter().find(|column| column.name.eq_ignore_ascii_case(&name))
}

fn resolution(conflict: Option<ResolveType>) -> String {
    clause("OR ", conflict.as_ref().map(show))
}

impl Analyzer<'_> {
    /// The translated statement and its result columns.
    pub fn query_or_write(&mut self, statement: &Stmt<'_>) -> Result<(String, Vec<Field>)> {
        let (with, name, returning) = match statement {
            Stmt::Insert { with, tbl_name, returning, .. }
            | Stmt::Update { with, tbl_name, returning, .. }
            | Stmt::Delete { with, tbl_name, returning, .. } => (with, tbl_name, returning),
            Stmt::Select(select) => {
                let query = self.select(select, true)?;
                let mut values = query.references();
                self.each(&mut values, |this, value| Ok(this.result(value)))?;
                return Ok((self.project(&query, &values), query.fields));
            }
            _ => return Err(Error::internal("expected a query or a write")),
        };
        self.is_update = matches!(statement, Stmt::Update { .. });
        let texts = std::mem::take(&mut self.item_texts);
        let (mut sql, table) = (self.with(with.as_ref())?, self.table(name)?.unwrap_or_default());
        let with_length = sql.len();
        let (filter, order, limit) = match statement {
            Stmt::Insert { or_conflict, columns, body, .. } => {
                let source = match body {
                    InsertBody::Select(select, upsert) => Some((*select, *upsert)),
                    InsertBody::DefaultValues => None,
                };
                let columns = columns.as_ref().map(|columns| &columns[..]);
                sql += &format!("INSERT{} {}", resolution(*or_conflict), self.insert(name, columns, source)?);
                (None, None, None)
            }
            Stmt::Update { or_conflict, indexed, sets, from, where_clause, order_by, limit, .. } => {
                let target = show(name) + &clause("", indexed.as_ref().map(show));
                sql += &format!(
                    "UPDATE{} {target}{}",
                    resolution(*or_conflict),
                    self.update(name, sets, from.as_ref())?
                );
                (where_clause.as_ref(), *order_by, *limit)
            }
            Stmt::Delete { indexed, where_clause, order_by, limit, .. } => {
                self.enter(name)?;
                sql += &format!("DELETE FROM {}{}", show(name), clause("", indexed.as_ref().map(show)));
                (where_clause.as_ref(), *order_by, *limit)
            }
            _ => (None, None, None),
        };
        let filter = self.filter("WHERE ", filter)?;
        let is_delete = matches!(statement, Stmt::Delete { .. });
        if is_delete && self.needs_snapshot() && Change::Delete.cascades_within(&table)? {
            let count = format!("SELECT count(*) FROM {}{filter}", show(name));
            self.guard = Some(Guard::Count(count));
        }
        if let Some(Guard::Count(check) | Guard::Valid(check)) = &mut self.guard {
            check.insert_str(0, &sql[..with_length]);
        }
        sql += &filter;
        let last = self.order_by(order, &[])? + &self.limit(limit)?;
        let (mut items, fields) = match returning {
            Some(columns) => self.returning(statement, name, &table, columns, &texts)?,
            None => Default::default(),
        };
        if matches!(self.guard, Some(Guard::DistinctRows)) {
            if !items.is_empty() {
                items += ", ";
            }
            items += &self.edit(ChangedRows::key(&table));
        }
        sql += &clause("RETURNING ", (!items.is_empty()).then_some(items));
        Ok((sql + &last, fields))
    }

    /// A value for the client. Only some clients read a decimal that no number holds.
    pub fn result(&mut self, value: Typed) -> Typed {
        match self.postgres {
            true if value.has_scale() => self.apply("stead_digits", &value),
            true => self.padded(value),
            false if self.dialect.digits && value.is_wide() => self.exact_number(value),
            false => self.plain(value),
        }
    }

    /// Starts a scope with the table that a statement changes.
    pub fn enter(&mut self, name: &QualifiedName<'_>) -> Result<Arc<Table>> {
        let table = self.table(name)?.unwrap_or_default();
        self.scopes.push(Scope::default());
        self.add_source(name.alias.as_ref().unwrap_or(&name.name).0, fields_of(&table), false)?;
        Ok(table)
    }

    /// Converts a row for its columns. SQLite reports unknown columns and rows of the wrong length.
    pub fn assign_row(
        &mut self,
        values: &mut [Typed],
        table: &Table,
        columns: &[Option<&TableColumn>],
    ) -> Result<()> {
        let (mut columns, fits) = (columns.iter(), columns.len() == values.len());
        self.each(values, |this, value| match columns.next() {
            Some(Some(column)) if fits => this.assign(value, table, column),
            _ => Ok(this.plain(value)),
        })
    }

    /// The columns and the condition of an index, or of an upsert that names one.
    pub fn index_key(&mut self, terms: &[SortedColumn<'_>], filter: Option<&Expr<'_>>) -> Result<String> {
        let (place, mut parts) = (std::mem::replace(&mut self.place, Place::Index), Vec::new());
        for term in terms {
            let rest = clause("", term.order.as_ref().map(show)) + &clause("", term.nulls.as_ref().map(show));
            parts.push(self.index_term(&term.expr)? + &rest);
        }
        let sql = format!(" ({}){}", parts.join(", "), self.filter("WHERE ", filter)?);
        self.place = place;
        Ok(sql)
    }

    /// The `SET` and `FROM` clauses of an `UPDATE`.
    fn update(
        &mut self,
        name: &QualifiedName<'_>,
        sets: &[Set<'_>],
        from: Option<&FromClause<'_>>,
    ) -> Result<String> {
        let table = self.enter(name)?;
        let mut from = from.map(|from| self.from(from)).transpose()?;
        let reads = self.reads.len();
        let assignments = self.sets(&table, sets)?;
        // With a FROM clause, SQLite computes all new values before it changes the first row.
        if from.is_none()
            && self.needs_snapshot()
            && (self.reads.len() > reads || Change::Update(sets).cascades_within(&table)?)
        {
            if self.can_guard() {
                self.guard = Some(Guard::Valid(format!("UPDATE {}{assignments}", show(name))));
            }
            from = Some(self.edit("(SELECT 1 AS stead_snapshot)".into()));
        }
        Ok(assignments + &clause("FROM ", from))
    }

    pub fn sets(&mut self, table: &Table, sets: &[Set<'_>]) -> Result<String> {
        let mut parts = Vec::new();
        for set in sets {
            self.spend(8 * table.columns.len() * set.col_names.len())?;
            let exprs = match &set.expr {
                Expr::Parenthesized(row) => &row[..],
                expr => std::slice::from_ref(expr),
            };
            if exprs.len() != set.col_names.len() {
                parts.push(self.set_row(table, set)?);
                continue;
            }
            for (name, expr) in set.col_names.iter().zip(exprs) {
                let column = find(table, name);
                if let Some(column) = column.filter(|_| is_default(expr)) {
                    if table.is_rowid(column) {
                        return Err(unsupported(format!(
                            "UPDATE cannot generate a new {}",
                            table.label(column)
                        )));
                    }
                    // SQLite computes a generated column in every update.
                    if !column.insertable {
                        self.edits += 1;
                        continue;
                    }
                }
                parts.push(format!("{} = {}", name.0, self.stored_value(expr, table, column)?.sql));
            }
        }
        // The clause must not be empty.
        if parts.is_empty()
            && let Some(column) = table.columns.iter().find(|column| column.insertable)
        {
            parts.push(format!("{0} = {0}", quote(&column.name)));
        }
        Ok(format!(" SET {}", parts.join(", ")))
    }

    /// Assigns the row of a subquery to several columns.
    fn set_row(&mut self, table: &Table, set: &Set<'_>) -> Result<String> {
        let columns: Vec<_> = set.col_names.iter().map(|name| find(table, name)).collect();
        let mut side = self.side(&set.expr)?;
        self.assign_row(&mut side.values, table, &columns)?;
        // SQLite would take the first of several rows.
        if self.can_guard() && side.query.as_ref().is_some_and(|query| !query.is_single) {
            for value in &mut side.values {
                value.sql = self.edit(format!("stead_single({})", value.sql));
            }
        } else if let Some(query) = &mut side.query
            && let Some(checked) = self.single_row_in_trigger(query)
        {
            query.sql = checked;
        }
        Ok(format!("({}) = {}", names(&set.col_names), self.print_side(side)))
    }

    pub fn trigger_command(&mut self, command: &TriggerCmd<'_>) -> Result<String> {
        let scopes = self.scopes.len();
        self.is_update = matches!(command, TriggerCmd::Update { .. });
        self.reads.clear();
        let mut sql = match command {
            TriggerCmd::Select(select) => self.select(select, false)?.sql,
            TriggerCmd::Insert { or_conflict, tbl_name, col_names, select, upsert } => {
                let columns = col_names.as_ref().map(|columns| &columns[..]);
                format!(
                    "INSERT{} {}",
                    resolution(*or_conflict),
                    self.insert(tbl_name, columns, Some((select, *upsert)))?
                )
            }
            TriggerCmd::Update { or_conflict, tbl_name, sets, from, where_clause } => {
                let sets = self.update(tbl_name, sets, from.as_ref())?;
                let filter = self.filter("WHERE ", where_clause.as_ref())?;
                format!("UPDATE{} {}{sets}{filter}", resolution(*or_conflict), show(tbl_name))
            }
            TriggerCmd::Delete { tbl_name, where_clause } => {
                self.enter(tbl_name)?;
                format!("DELETE FROM {}{}", show(tbl_name), self.filter("WHERE ", where_clause.as_ref())?)
            }
        };
        self.scopes.truncate(scopes);

        if let Some(Guard::Trigger(checks)) = self.guard.take() {
            sql.insert_str(0, &checks);
        }
        Ok(sql)
    }
}

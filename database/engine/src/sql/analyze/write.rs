//! `INSERT`, `UPDATE` and `DELETE`, as statements and in triggers.

use super::scope::{Field, Scope, fields_of};
use super::typed::{Typed, list};
use super::{Analyzer, Place, Result, clause, show, unquote};
use crate::Error;
use crate::sql::{Table, TableColumn};
use sqlite3_parser::ast::{
    Expr, FromClause, InsertBody, Name, OneSelect, QualifiedName, ResolveType, ResultColumn, Select, Set,
    SortedColumn, Stmt, TriggerCmd, Upsert, UpsertDo,
};
use std::sync::Arc;

fn names(names: &[Name<'_>]) -> String {
    names.iter().map(|name| name.0).collect::<Vec<_>>().join(", ")
}

fn find<'a>(table: &'a Table, name: &Name<'_>) -> Option<&'a TableColumn> {
    let name = unquote(name.0);
    table
        .columns
        .iter()
        .find(|column| column.name.eq_ignore_ascii_case(&name))
}

fn resolution(conflict: Option<ResolveType>) -> String {
    clause("OR ", conflict.as_ref().map(show))
}

impl Analyzer<'_> {
    /// The translated statement and its result columns.
    pub fn query_or_write(&mut self, statement: &Stmt<'_>) -> Result<(String, Vec<Field>)> {
        let (with, name, returning) = match statement {
            Stmt::Insert {
                with,
                tbl_name,
                returning,
                ..
            }
            | Stmt::Update {
                with,
                tbl_name,
                returning,
                ..
            }
            | Stmt::Delete {
                with,
                tbl_name,
                returning,
                ..
            } => (with, tbl_name, returning),
            Stmt::Select(select) => {
                let query = self.select(select, true)?;
                let mut values = query.references();
                self.each(&mut values, |this, value| Ok(this.result(value)))?;
                return Ok((self.project(&query, &values), query.fields));
            }
            _ => return Err(Error::internal("expected a query or a write")),
        };
        let texts = std::mem::take(&mut self.item_texts);
        let (mut sql, table) = (self.with(with.as_ref())?, self.table(name)?.unwrap_or_default());
        let (filter, order, limit) = match statement {
            Stmt::Insert {
                or_conflict,
                columns,
                body,
                ..
            } => {
                let source = match body {
                    InsertBody::Select(select, upsert) => Some((*select, *upsert)),
                    InsertBody::DefaultValues => None,
                };
                let columns = columns.as_ref().map(|columns| &columns[..]);
                sql += &format!(
                    "INSERT{} {}",
                    resolution(*or_conflict),
                    self.insert(name, columns, source)?
                );
                (None, None, None)
            }
            Stmt::Update {
                or_conflict,
                indexed,
                sets,
                from,
                where_clause,
                order_by,
                limit,
                ..
            } => {
                let target = show(name) + &clause("", indexed.as_ref().map(show));
                sql += &format!(
                    "UPDATE{} {target}{}",
                    resolution(*or_conflict),
                    self.update(name, sets, from.as_ref())?
                );
                (where_clause.as_ref(), *order_by, *limit)
            }
            Stmt::Delete {
                indexed,
                where_clause,
                order_by,
                limit,
                ..
            } => {
                self.enter(name)?;
                sql += &format!(
                    "DELETE FROM {}{}",
                    show(name),
                    clause("", indexed.as_ref().map(show))
                );
                (where_clause.as_ref(), *order_by, *limit)
            }
            _ => (None, None, None),
        };
        sql += &self.filter("WHERE ", filter)?;
        let last = self.order_by(order, &[])? + &self.limit(limit)?;
        let (returning, fields) = self.returning(name, &table, *returning, &texts)?;
        Ok((sql + &returning + &last, fields))
    }

    /// A value for the client. Only the PostgreSQL gateway reads a decimal that no number holds.
    fn result(&mut self, value: Typed) -> Typed {
        match self.postgres {
            true if value.has_scale() => self.apply("stead_digits", &value),
            true => value,
            false => self.plain(value),
        }
    }

    fn returning(
        &mut self,
        name: &QualifiedName<'_>,
        table: &Arc<Table>,
        columns: Option<&[ResultColumn<'_>]>,
        texts: &[&str],
    ) -> Result<(String, Vec<Field>)> {
        let Some(columns) = columns else {
            return Ok(Default::default());
        };
        self.scopes = vec![Scope::default()];
        let unknown = table.columns.is_empty().then(|| Field {
            opaque: true,
            ..Field::default()
        });
        self.add_source(
            name.name.0,
            fields_of(table).into_iter().chain(unknown).collect(),
            false,
        )?;
        let mut items = self.items(columns, texts, true)?;
        for field in &mut items.fields {
            field.value = self.result(std::mem::take(&mut field.value));
        }
        Ok((format!(" RETURNING {}", items.print()), items.fields))
    }

    /// Starts a scope with the table that a statement changes.
    fn enter(&mut self, name: &QualifiedName<'_>) -> Result<Arc<Table>> {
        let table = self.table(name)?.unwrap_or_default();
        self.scopes.push(Scope::default());
        self.add_source(
            name.alias.as_ref().unwrap_or(&name.name).0,
            fields_of(&table),
            false,
        )?;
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

    /// The part of an `INSERT` from `INTO` on.
    fn insert(
        &mut self,
        name: &QualifiedName<'_>,
        listed: Option<&[Name<'_>]>,
        source: Option<(&Select<'_>, Option<&Upsert<'_>>)>,
    ) -> Result<String> {
        let table = self.table(name)?.unwrap_or_default();
        self.spend(8 * table.columns.len() * listed.map_or(0, <[_]>::len))?;
        let columns: Vec<_> = match listed {
            Some(listed) => listed.iter().map(|name| find(&table, name)).collect(),
            None => table
                .columns
                .iter()
                .filter(|column| column.insertable && source.is_some())
                .map(Some)
                .collect(),
        };
        // SQLite would store NULL in the primary key of a table that an earlier release or another program
        // created.
        let is_missing = |column: &&TableColumn| {
            let is_given = columns.iter().flatten().any(|given| given.name == column.name);
            column.primary_key
                && !column.not_null
                && column.default.is_none()
                && !is_given
                && !table.is_rowid(column)
        };
        if let Some(column) = table
            .columns
            .iter()
            .find(is_missing)
            .filter(|_| table.is_stored() && !columns.iter().any(Option::is_none))
        {
            return Err(Error::new(
                "23502",
                format!("NOT NULL constraint failed: {}", table.label(column)),
            ));
        }
        let mut sql = format!(
            "INTO {}{} ",
            show(name),
            clause("", listed.map(|listed| format!("({})", names(listed))))
        );
        let Some((select, mut upsert)) = source else {
            return Ok(sql + "DEFAULT VALUES");
        };
        match &select.body.select {
            OneSelect::Values(rows)
                if select.with.is_none() && select.body.compounds.is_none() && select.limit.is_none() =>
            {
                for (index, row) in rows.iter().enumerate() {
                    let mut values = self.operands(row)?;
                    self.assign_row(&mut values, &table, &columns)?;
                    sql += &format!("{}({})", if index == 0 { "VALUES " } else { ", " }, list(&values));
                }
            }
            _ => {
                let query = self.select(select, false)?;
                let mut values = query.references();
                self.assign_row(&mut values, &table, &columns)?;
                sql += &self.project(&query, &values);
            }
        }
        if upsert.is_some() {
            self.enter(name)?;
            self.add_source("excluded", fields_of(&table), true)?;
        }
        while let Some(current) = upsert {
            sql += " ON CONFLICT";
            if let Some(index) = &current.index {
                sql += &self.index_key(index.targets, index.where_clause.as_ref())?;
            }
            sql += &match &current.do_clause {
                UpsertDo::Nothing => " DO NOTHING".into(),
                UpsertDo::Set { sets, where_clause } => {
                    format!(
                        " DO UPDATE{}{}",
                        self.sets(&table, sets)?,
                        self.filter("WHERE ", where_clause.as_ref())?
                    )
                }
            };
            upsert = current.next;
        }
        Ok(sql)
    }

    /// The columns and the condition of an index, or of an upsert that names one.
    pub fn index_key(&mut self, terms: &[SortedColumn<'_>], filter: Option<&Expr<'_>>) -> Result<String> {
        let (place, mut parts) = (std::mem::replace(&mut self.place, Place::Index), Vec::new());
        for term in terms {
            let rest = clause("", term.order.as_ref().map(show)) + &clause("", term.nulls.as_ref().map(show));
            parts.push(self.expression(&term.expr)?.sql + &rest);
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
        let from = clause("FROM ", from.map(|from| self.from(from)).transpose()?);
        Ok(self.sets(&table, sets)? + &from)
    }

    fn sets(&mut self, table: &Table, sets: &[Set<'_>]) -> Result<String> {
        let mut parts = Vec::new();
        for set in sets {
            self.spend(8 * table.columns.len() * set.col_names.len())?;
            let columns: Vec<_> = set.col_names.iter().map(|name| find(table, name)).collect();
            let mut side = self.side(&set.expr)?;
            self.assign_row(&mut side.values, table, &columns)?;
            let (names, value) = (names(&set.col_names), self.print_side(side));
            parts.push(if columns.len() == 1 {
                format!("{names} = {value}")
            } else {
                format!("({names}) = {value}")
            });
        }
        Ok(format!(" SET {}", parts.join(", ")))
    }

    pub fn trigger_command(&mut self, command: &TriggerCmd<'_>) -> Result<String> {
        let scopes = self.scopes.len();
        let sql = match command {
            TriggerCmd::Select(select) => self.select(select, false)?.sql,
            TriggerCmd::Insert {
                or_conflict,
                tbl_name,
                col_names,
                select,
                upsert,
            } => {
                let columns = col_names.as_ref().map(|columns| &columns[..]);
                format!(
                    "INSERT{} {}",
                    resolution(*or_conflict),
                    self.insert(tbl_name, columns, Some((select, *upsert)))?
                )
            }
            TriggerCmd::Update {
                or_conflict,
                tbl_name,
                sets,
                from,
                where_clause,
            } => {
                let sets = self.update(tbl_name, sets, from.as_ref())?;
                let filter = self.filter("WHERE ", where_clause.as_ref())?;
                format!(
                    "UPDATE{} {}{sets}{filter}",
                    resolution(*or_conflict),
                    show(tbl_name)
                )
            }
            TriggerCmd::Delete {
                tbl_name,
                where_clause,
            } => {
                self.enter(tbl_name)?;
                format!(
                    "DELETE FROM {}{}",
                    show(tbl_name),
                    self.filter("WHERE ", where_clause.as_ref())?
                )
            }
        };
        self.scopes.truncate(scopes);
        Ok(sql)
    }
}

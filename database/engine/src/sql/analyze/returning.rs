//! The `RETURNING` clause.

use super::scope::{Field, Scope, Source, fields_of};
use super::visibility::Change;
use super::{Analyzer, Result, lowercase, show, unsupported};
use crate::quote;
use crate::sql::lexer::Tokens;
use crate::sql::{Edits, Table};
use sqlite3_parser::ast::{InsertBody, QualifiedName, ResultColumn, Stmt, UpsertDo};
use std::sync::Arc;

/// A list of result columns without stars.
pub fn aliased(fields: &[Field]) -> String {
    let item = |field: &Field| format!("{} AS {}", field.value.sql, quote(&field.name));
    fields.iter().map(item).collect::<Vec<_>>().join(", ")
}

fn change<'a>(statement: &Stmt<'a>) -> Change<'a> {
    match statement {
        Stmt::Delete { .. } => Change::Delete,
        Stmt::Update { sets, .. } => Change::Update(sets),
        Stmt::Insert { body: InsertBody::Select(_, Some(upsert)), .. } => match &upsert.do_clause {
            UpsertDo::Set { sets, .. } => Change::Update(sets),
            UpsertDo::Nothing => Change::Insert,
        },
        _ => Change::Insert,
    }
}

/// SQLite's `RETURNING` knows the changed table only by its name.
fn replace_alias(sql: String, alias: &str, table: &str) -> Result<String> {
    let tokens = Tokens::new(&sql)?;
    let names = [lowercase(alias), lowercase(table)];
    let mut edits = Edits::default();
    let mut is_shadowed = false;
    let mut depth = 0;
    for (at, token) in tokens.iter().enumerate() {
        depth += i32::from(token.is("(")) - i32::from(token.is(")"));
        if tokens.at(at + 1).is(".") && token.lowercase() == names[0] {
            edits.replace(&tokens, at..at + 1, table);
        }
        is_shadowed |=
            depth > 0 && token.is_any("as from join") && names.contains(&tokens.at(at + 1).lowercase());
    }
    match edits.apply(&sql) {
        Some(_) if is_shadowed => {
            Err(unsupported(format!("a subquery in RETURNING cannot reuse the name {alias} or {table}")))
        }
        replaced => Ok(replaced.unwrap_or(sql)),
    }
}

impl Analyzer<'_> {
    /// The list of result columns, and their fields.
    pub fn returning(
        &mut self,
        statement: &Stmt<'_>,
        name: &QualifiedName<'_>,
        table: &Arc<Table>,
        columns: &[ResultColumn<'_>],
        texts: &[&str],
    ) -> Result<(String, Vec<Field>)> {
        if self.postgres && self.needs_snapshot() && matches!(statement, Stmt::Update { from: Some(_), .. }) {
            self.refuse_joined_columns(columns)?;
        }
        self.scopes = vec![Scope::default()];
        let mut fields = fields_of(table);
        if fields.is_empty() {
            fields.push(Field { opaque: true, ..Field::default() });
        }
        let alias = name.alias.as_ref().filter(|_| self.postgres);
        let own = alias.unwrap_or(&name.name);
        self.add_source(own.0, fields, false)?;
        if alias.is_some() {
            self.add_source(name.name.0, fields_of(table), true)?;
        }
        let first = self.reads.len();
        let mut items = self.items(columns, texts, true)?;
        self.refuse_own_reads("RETURNING", first, table, change(statement))?;
        for field in &mut items.fields {
            field.value = self.result(std::mem::take(&mut field.value));
        }
        let mut sql = items.print();
        // SQLite accepts no `table.*` here.
        let is_own_star = |column: &ResultColumn<'_>| match column {
            ResultColumn::TableStar(star) => lowercase(star.0) == lowercase(own.0),
            _ => false,
        };
        if self.postgres && columns.iter().any(is_own_star) {
            sql = self.edit(aliased(&items.fields));
        }
        if let Some(alias) = alias {
            sql = self.edit(replace_alias(sql, alias.0, name.name.0)?);
        }
        Ok((sql, items.fields))
    }

    /// PostgreSQL can also return the tables in the `FROM` clause of an `UPDATE`, and SQLite cannot.
    fn refuse_joined_columns(&mut self, columns: &[ResultColumn<'_>]) -> Result<()> {
        let Some((own, joined)) = self.scope().sources.split_first() else {
            return Ok(());
        };
        let has = |source: &Source, name: &str| {
            source.fields.iter().any(|field| field.name.eq_ignore_ascii_case(name))
        };
        for column in columns {
            let sql = show(column);
            let tokens = Tokens::new(&sql)?;
            let is_joined = |at: usize| {
                let name = tokens.at(at).lowercase();
                match tokens.at(at + 1).text {
                    _ if !tokens.at(at).is_name() || tokens.before(at, 1).is_any("as .") => false,
                    "(" => false,
                    "." => joined.iter().any(|source| source.name == name),
                    _ => !has(own, &name) && joined.iter().any(|source| has(source, &name)),
                }
            };
            // A subquery has names of its own. SQLite reports those that it cannot resolve.
            let mut outer = (0..tokens.len()).take_while(|&at| !tokens.at(at).is("select"));
            if matches!(column, ResultColumn::Star) || outer.any(is_joined) {
                return Err(unsupported(format!("RETURNING supports only the columns of {}", own.name)));
            }
        }
        Ok(())
    }
}

//! `CREATE VIEW`. PostgreSQL fixes the columns of a view when it is created, and SQLite when it is read.

use super::definitions::find;
use super::returning::aliased;
use super::scope::{Access, CHECKED_VIEW, CURRENT_VIEW, Field, Scope};
use super::{Analyzer, Place, Result, unsupported};
use crate::quote;
use crate::sql::Edits;
use crate::sql::case::check_distinct;
use crate::sql::lexer::Tokens;
use sqlite3_parser::ast::{OneSelect, ResultColumn, Select};
use std::collections::HashSet;

/// Whether the untranslated text of a view can name a column. SQLite has its own names for expressions, and
/// none for a subquery without an alias.
fn can_be_listed(field: &Field) -> bool {
    let has_name = field.postgres_name().eq_ignore_ascii_case(&field.name);
    has_name
        && matches!(field.access, Access::Direct | Access::Merged)
        && !field.value.sql.starts_with("\"stead_")
}

/// Adds or completes the column list, which ends before the `AS` at an index.
fn name_columns(fields: &[Field], tokens: &Tokens<'_>, at: usize, edits: &mut Edits) -> Result<()> {
    let open = find(tokens, 0, "(").min(at);
    let given = (open..at).filter(|&at| !tokens.at(at).is_any("( , )"));
    let mut names: Vec<_> = given.map(|at| quote(&tokens.at(at).value())).collect();
    for field in fields.iter().skip(names.len()) {
        names.push(quote(field.postgres_name()));
    }
    // Only SQLite accepts repeated names.
    let distinct: HashSet<_> = names.iter().map(|name| name.to_ascii_lowercase()).collect();
    if distinct.len() == names.len() {
        edits.replace(tokens, open..at, &format!("({}) ", names.join(", ")));
    }
    check_distinct("columns", names)
}

impl Analyzer<'_> {
    /// A view must give the same rows in every interface, so it records its dialect if that makes a
    /// difference.
    pub fn create_view(&mut self, select: &Select<'_>, tokens: &Tokens<'_>) -> Result<Option<String>> {
        self.place = Place::Statement;
        self.item_texts.clear();
        let query = self.select(select, false)?;
        if !self.postgres {
            return Ok(None);
        }
        let is_temporary = tokens.at(1).is_any("temp temporary") || tokens.matches(2, "temp .");
        if !is_temporary && self.reads.iter().flatten().any(|table| table.temporary) {
            return Err(unsupported("a view of a temporary table needs CREATE TEMPORARY VIEW"));
        }
        let at = find(tokens, 0, "as");
        let mut edits = Edits::default();
        if !query.fields.iter().any(|field| field.opaque) {
            self.expand_stars(select, tokens, &mut edits)?;
            name_columns(&query.fields, tokens, at, &mut edits)?;
        }
        self.postgres = false;
        self.names = 0;
        if self.select(select, false).map(|native| native.sql) != Ok(query.sql) {
            edits.replace(tokens, at..at, &format!("{CHECKED_VIEW} {CURRENT_VIEW} "));
        }
        Ok(edits.apply(tokens.sql))
    }

    /// Replaces each outermost `*` with the columns that it selects now.
    fn expand_stars(&mut self, select: &Select<'_>, tokens: &Tokens<'_>, edits: &mut Edits) -> Result<()> {
        self.with(select.with.as_ref())?;
        let compounds = select.body.compounds.iter().flatten().map(|compound| &compound.select);
        let keywords = tokens.top_level(0..tokens.len()).filter(|&at| tokens.at(at).is_any("select values"));
        for (core, keyword) in std::iter::once(&select.body.select).chain(compounds).zip(keywords) {
            let OneSelect::Select { columns, from: Some(from), .. } = core else {
                continue;
            };
            self.scopes.push(Scope::default());
            self.from(from)?;
            for (column, range) in columns.iter().zip(tokens.select_list(keyword, tokens.len())) {
                if matches!(column, ResultColumn::Expr(..)) {
                    continue;
                }
                let fields = self.items(std::slice::from_ref(column), &[], false)?.fields;
                if !fields.is_empty() && fields.iter().all(can_be_listed) {
                    edits.replace(tokens, range, &aliased(&fields));
                }
            }
            self.scopes.pop();
        }
        self.ctes.clear();
        Ok(())
    }
}

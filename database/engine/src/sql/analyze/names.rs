//! PostgreSQL's names for columns, and its rules for finding the column that a name refers to.

use super::grouping::Reference;
use super::scope::{Field, Source, alias_text};
use super::select::without_parentheses;
use super::typed::Typed;
use super::{Analyzer, Result, lowercase, show, unquote, unsupported};
use crate::quote;
use crate::sql::allowed::types::resolve;
use crate::sql::case::check_distinct;
use crate::sql::{Declared, Kind};
use sqlite3_parser::ast::{Expr, Literal, OneSelect, ResultColumn, Select};

const SYSTEM_COLUMNS: [&str; 6] = ["ctid", "tableoid", "xmin", "xmax", "cmin", "cmax"];

pub fn is_rowid(name: &str) -> bool {
    ["rowid", "oid", "_rowid_"].iter().any(|rowid| name.eq_ignore_ascii_case(rowid))
}

/// Whether SQLite takes two of PostgreSQL's names for one.
pub fn differ_in_case(one: &str, other: &str) -> bool {
    one != other && one.eq_ignore_ascii_case(other)
}

/// The operand and the type name of a cast in either syntax.
pub fn as_cast<'a, 'b>(expr: &'a Expr<'b>) -> Option<(&'a Expr<'b>, String)> {
    match expr {
        Expr::FunctionCall { name, args: Some([value, Expr::Literal(Literal::String(to)), ..]), .. }
            if name.0 == "pg_cast" =>
        {
            Some((value, lowercase(to)))
        }
        Expr::Cast { expr, type_name: Some(to) } => Some((*expr, lowercase(&show(to)))),
        _ => None,
    }
}

/// The name of a type in PostgreSQL's catalog.
fn catalog_name(written: &str) -> &'static str {
    match written.split(['(', ' ']).next().unwrap_or_default() {
        _ if written.contains("var") => "varchar",
        "char" | "character" | "bpchar" => "bpchar",
        "smallint" | "int2" => "int2",
        _ if resolve(written) == Ok(Some(Declared::REAL)) => "float4",
        _ => match Declared::of_column(written).kind {
            Kind::Any => "?column?",
            kind => kind.name(),
        },
    }
}

impl Field {
    pub fn postgres_name(&self) -> &str {
        self.label.as_deref().unwrap_or(&self.name)
    }

    /// Whether a name refers to it in PostgreSQL. A stored column matches in any case, because another
    /// interface may have created it.
    pub fn is_named(&self, name: &str) -> bool {
        match &self.label {
            Some(label) => label == name,
            None => !self.hidden && self.name.eq_ignore_ascii_case(name),
        }
    }
}

impl Analyzer<'_> {
    /// Refuses a list of names that only PostgreSQL can tell apart.
    pub fn check_case(&self, plural: &str, names: impl IntoIterator<Item = String>) -> Result<()> {
        if self.has_current_rules() { check_distinct(plural, names) } else { Ok(()) }
    }

    /// PostgreSQL's name for a result column without an alias.
    pub fn label(&mut self, expr: &Expr<'_>) -> Result<String> {
        if let Some(name) = self.inherited_label(expr)? {
            return Ok(name);
        }
        let mut expr = without_parentheses(expr);
        while let Expr::Collate(inner, _) = expr {
            expr = without_parentheses(inner);
        }
        let name = match (expr, as_cast(expr)) {
            (_, Some((_, to))) => catalog_name(&to),
            (Expr::Case { .. }, _) => "case",
            _ => "?column?",
        };
        Ok(name.into())
    }

    /// The name of a column, call or subquery, which also names a cast or a `CASE` around it.
    fn inherited_label(&mut self, mut expr: &Expr<'_>) -> Result<Option<String>> {
        loop {
            expr = match (expr, as_cast(expr)) {
                (_, Some((inner, _))) => inner,
                (Expr::Collate(inner, _) | Expr::Case { else_expr: Some(inner), .. }, _) => inner,
                (Expr::Parenthesized(row), _) if row.len() == 1 => &row[0],
                _ => break,
            };
        }
        let name = match expr {
            Expr::Id(name) if matches!(lowercase(name.0).as_str(), "true" | "false") => return Ok(None),
            Expr::Id(name) => unquote(name.0),
            Expr::Qualified(_, name) | Expr::DoublyQualified(_, _, name) => unquote(name.0),
            Expr::FunctionCall { name, .. } | Expr::FunctionCallStar { name, .. } => {
                match lowercase(name.0) {
                    name if name == "trim" => "btrim".into(),
                    // Such a call stands for an operator.
                    name if name.starts_with("stead_") => return Ok(None),
                    name => name,
                }
            }
            Expr::Exists(_) => "exists".into(),
            Expr::Subquery(select) if self.postgres => self.nested(|this| this.first_label(select))?,
            Expr::Literal(
                time @ (Literal::CurrentDate | Literal::CurrentTime | Literal::CurrentTimestamp),
            ) => show(time).to_ascii_lowercase(),
            _ => return Ok(None),
        };
        Ok(Some(name))
    }

    fn first_label(&mut self, select: &Select<'_>) -> Result<String> {
        let OneSelect::Select { columns, .. } = &select.body.select else {
            return Ok("column1".into());
        };
        match columns.first() {
            Some(ResultColumn::Expr(_, Some(alias))) => Ok(unquote(alias_text(alias))),
            Some(ResultColumn::Expr(expr, None)) => self.label(expr),
            _ => {
                let fields = self.select(select, false)?.fields;
                Ok(fields.first().map_or("", Field::postgres_name).into())
            }
        }
    }

    /// PostgreSQL's name for a selected column, if SQLite could report another one.
    pub fn column_label(&self, table: Option<&str>, name: &str) -> Option<String> {
        if !self.postgres {
            return None;
        }
        let table = table.map(lowercase);
        let (_, _, field) = self.resolve(table.as_deref(), name)?;
        let differs = field.label.is_some() || field.name != name;
        differs.then(|| field.postgres_name().into())
    }

    /// The column that PostgreSQL would choose, with the index of its scope.
    pub fn resolve(&self, table: Option<&str>, name: &str) -> Option<(usize, &Source, &Field)> {
        self.scopes.iter().enumerate().rev().find_map(|(depth, scope)| {
            let (source, field) =
                scope.columns(table).find(|(source, field)| !source.is_outside && field.is_named(name))?;
            Some((depth, source, field))
        })
    }

    /// Whether SQLite could take a name for something other than PostgreSQL's column in the scope at `depth`.
    fn is_contested(&self, depth: usize, table: Option<&str>, name: &str) -> bool {
        let is_rival = |other: &String| other.eq_ignore_ascii_case(name);
        let mut columns = self.scopes[depth..].iter().flat_map(|scope| scope.columns(table));
        let mut inner = self.scopes[depth + 1..].iter();
        columns.any(|(source, field)| is_rival(&field.name) && (source.is_outside || !field.is_named(name)))
            || table.is_none() && inner.any(|scope| is_rowid(name) || scope.alias_names.iter().any(is_rival))
    }

    /// Resolves a column by PostgreSQL's rules. The text of the result is empty if SQLite finds the same one.
    pub fn postgres_column(&mut self, table: Option<&str>, name: &str) -> Result<Option<Typed>> {
        let sources = self.scopes.iter().flat_map(|scope| &scope.sources);
        let width: usize = sources.map(|source| source.fields.len()).sum();
        self.spend(8 * width)?;
        let Some((depth, source, field)) = self.resolve(table, name) else {
            return Ok(None);
        };
        if self.scopes[depth..].iter().any(|scope| scope.is_limit) {
            return Err(unsupported("LIMIT and OFFSET cannot refer to a column"));
        }
        // The choice would depend on whether the inner column was declared with quotes.
        let outer = || self.scopes[..depth].iter().flat_map(|scope| scope.columns(table));
        if field.postgres_name() != name && outer().any(|(_, other)| other.postgres_name() == name) {
            return Err(unsupported(format!(
                "two columns named {name:.63} differ only in case; add the table's name"
            )));
        }

        let sql = if let Some(sql) = field.replacement(source, table.is_some())? {
            sql
        } else if field.name.eq_ignore_ascii_case(name) && !self.is_contested(depth, table, name) {
            String::new()
        } else {
            // The qualified name must not mean an inner table, or only one side of an outer join's USING.
            let mut inner = self.scopes[depth + 1..].iter().flat_map(|scope| &scope.sources);
            if inner.any(|other| other.name == source.name) || !field.value.sql.is_empty() {
                return Err(unsupported(format!("column {name:.63} needs a unique name")));
            }
            format!("{}.{}", quote(&source.name), quote(&field.name))
        };
        let value = Typed { sql, kind: field.value.visible_kind(), ..field.value.clone() };
        let reference = Reference {
            depth,
            source: self.scopes[depth]
                .sources
                .iter()
                .take_while(|other| !std::ptr::eq(*other, source))
                .count(),
            field: source.fields.iter().take_while(|other| !std::ptr::eq(*other, field)).count(),
            is_merged: table.is_none() && !field.value.sql.is_empty(),
        };
        self.note_reference(reference);
        self.edits += usize::from(!value.sql.is_empty());
        Ok(Some(value))
    }

    /// Refuses a name that is not a column, but has a meaning in PostgreSQL.
    pub fn check_unresolved(&self, name: &str) -> Result<()> {
        let sources = || self.scopes.iter().flat_map(|scope| &scope.sources);
        if !self.is_checked() || sources().flat_map(|source| &source.fields).any(|field| field.opaque) {
            return Ok(());
        }
        if SYSTEM_COLUMNS.contains(&name) {
            return Err(unsupported(format!("system column {name} is not supported")));
        }
        if sources().any(|source| source.name == name) {
            return Err(unsupported(format!("the whole row of {name:.63} cannot be used as a value")));
        }
        Ok(())
    }
}

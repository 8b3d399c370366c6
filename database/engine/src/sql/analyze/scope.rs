//! Name resolution: tables, views, common table expressions and joins.

mod ctes;
mod using;

use super::grouping::Groups;
use super::names::{differ_in_case, is_rowid};
use super::select::Query;
use super::typed::{Form, Typed};
use super::{Analyzer, NODE_COST, Place, Result, clause, lowercase, parse, show, unquote, unsupported};
use crate::sql::lexer::Tokens;
use crate::sql::{Kind, MARKER, Table, TableColumn, syntax};
use crate::{Error, Value, quote};
use sqlite3_parser::Bump;
use sqlite3_parser::ast::{
    As, Cmd, Expr, FromClause, JoinConstraint, JoinOperator, JoinType, QualifiedName, SelectTable, Stmt,
};
use std::collections::HashSet;
use std::sync::Arc;

/// The form of [`MARKER`] in a view that was checked against PostgreSQL's rules when it was created.
pub const CHECKED_VIEW: &str = "/*postgres checked*/";
/// Follows [`CHECKED_VIEW`] in a view that has the [current rules](Analyzer::has_current_rules).
pub const CURRENT_VIEW: &str = "/*ranges*/";

/// A column of a table or of a result.
#[derive(Clone, Default)]
pub struct Field {
    pub name: String,
    pub value: Typed,
    /// PostgreSQL's name for it, if that can differ from `name`.
    pub label: Option<String>,
    pub is_cast: bool,
    /// Whether `*` omits it.
    pub hidden: bool,
    /// Whether it stands for all columns of an unknown table.
    pub opaque: bool,
    pub access: Access,
    /// Whether it is in the primary key of a stored table.
    pub is_key: bool,
    /// For a column of a `RIGHT JOIN`'s `USING`, the source and the index of the column that it equals.
    pub right_side: Option<(usize, usize)>,
    /// Identifies the expression of a result column in a query with `GROUP BY`.
    pub shape: u64,
}

/// Limits the use of a column whose value can differ from PostgreSQL's.
#[derive(Clone, Copy, Default, PartialEq)]
pub enum Access {
    #[default]
    Direct,
    /// A column of `USING` whose sides have different types. PostgreSQL converts it, and SQLite does not.
    Qualified,
    /// The value of `json_each`. PostgreSQL returns an object's members as JSON, and rejects arrays.
    JsonValue,
    /// A column of a `USING` that became `ON`. SQLite would find its name on both sides.
    Merged,
}

impl Field {
    /// The text that reads it, if its name is not enough.
    pub fn replacement(&self, source: &Source, is_qualified: bool) -> Result<Option<String>> {
        match self.access {
            Access::Qualified if !is_qualified => Err(unconvertible(&self.name)),
            Access::Merged if !is_qualified => Ok(Some(source.reference(self))),
            Access::JsonValue => {
                let table = quote(&source.name);
                let refusal = "stead_refuse('json_each cannot return the values of an object')";
                Ok(Some(format!("iif(typeof({table}.key) = 'text', {refusal}, {table}.value)")))
            }
            _ => Ok(None),
        }
    }
}

pub struct Source {
    /// The lowercase name or alias.
    pub name: String,
    /// The same in its original case.
    written: String,
    pub fields: Vec<Field>,
    /// Whether its columns need the name, as those of `excluded` do.
    pub qualified: bool,
    /// Whether it is outside the join whose condition is being analyzed. Only SQLite sees it there.
    pub is_outside: bool,
}

/// The names that one query can use.
#[derive(Default)]
pub struct Scope {
    pub sources: Vec<Source>,
    /// The source and index of each field that `*` selects.
    pub star: Vec<(usize, usize)>,
    /// Whether `star` has PostgreSQL's order for `USING`, which differs from SQLite's.
    pub reordered: bool,
    /// The result columns with an alias.
    pub aliases: Vec<Field>,
    /// Whether it belongs to `LIMIT` or `OFFSET`, in which SQLite sees no outer column.
    pub is_limit: bool,
    /// The aliases of the result columns. SQLite sees them even in a join condition.
    pub alias_names: Vec<String>,
    pub groups: Groups,
}

impl Scope {
    /// The columns that a name can refer to, with or without a lowercase table name.
    pub fn columns(&self, table: Option<&str>) -> impl Iterator<Item = (&Source, &Field)> {
        self.sources
            .iter()
            .filter(move |source| table.map_or(!source.qualified, |table| table == source.name))
            .flat_map(|source| source.fields.iter().map(move |field| (source, field)))
    }
}

pub struct Cte {
    name: String,
    fields: Vec<Field>,
    /// Whether its own definition, or an earlier one, has used it.
    used: bool,
    /// Without `RECURSIVE`, PostgreSQL sees it only after its definition. SQLite always sees it.
    is_pending: bool,
}

fn unconvertible(name: &str) -> Error {
    unsupported(format!("USING cannot convert column {name}; join with ON"))
}

pub fn opaque() -> Vec<Field> {
    vec![Field { opaque: true, value: Typed::new("*".into(), Kind::Any, false), ..Field::default() }]
}

pub fn alias_text<'a>(alias: &As<'a>) -> &'a str {
    let (As::As(name) | As::Elided(name)) = alias;
    name.0
}

pub fn fields_of(table: &Arc<Table>) -> Vec<Field> {
    let field = |(index, column): (usize, &TableColumn)| {
        let kind = column.declared.kind;
        let has_spellings =
            kind.has_date() || matches!(kind, Kind::Time | Kind::Bool | Kind::Uuid | Kind::Bytea);
        let value = Typed {
            form: if has_spellings && table.is_stored() {
                Form::Stored(table.clone(), index)
            } else {
                Form::of_column(column)
            },
            document: (kind == Kind::Jsonb && table.is_stored()).then(|| (table.clone(), index)),
            size: column.declared.size,
            not_null: column.not_null || column.primary_key,
            is_column: true,
            ..Typed::new(String::new(), kind, column.is_typed())
        };
        let is_key = column.primary_key;
        Field { name: column.name.clone(), value, hidden: column.hidden, is_key, ..Field::default() }
    };
    table.columns.iter().enumerate().map(field).collect()
}

/// The result of a query as the columns of a table. SQLite numbers repeated names.
fn as_table(fields: &[Field], names: impl IntoIterator<Item = String>) -> Vec<Field> {
    let (mut names, mut seen) = (names.into_iter(), HashSet::new());
    let column = |(index, field): (usize, &Field)| {
        let (mut base, label) = match names.next() {
            Some(name) => (name, None),
            None => (field.name.clone(), field.label.clone()),
        };
        let written = base.clone();
        if base.eq_ignore_ascii_case("true") || base.eq_ignore_ascii_case("false") {
            base = format!("column{}", index + 1);
        }
        let mut candidates =
            std::iter::once(base.clone()).chain((1..5).map(|number| format!("{base}:{number}")));
        let name = candidates.find(|name| seen.insert(name.to_ascii_lowercase())).unwrap_or_default();
        let (kind, sql) = (field.value.visible_kind(), String::new());
        let value = Typed { kind, sql, constant: None, parameter: None, ..field.value.clone() };
        Field {
            label: label.or_else(|| (name != written).then_some(written)),
            name,
            value,
            access: Access::Direct,
            is_key: false,
            ..field.clone()
        }
    };
    fields.iter().enumerate().map(column).collect()
}

impl Analyzer<'_> {
    /// Whether names, joins and table functions must have PostgreSQL's meaning.
    pub fn is_checked(&self) -> bool {
        self.postgres && !self.in_unchecked_view
    }

    /// Whether ranges, groups and case are checked too. A view that was stored without that stays readable.
    pub fn has_current_rules(&self) -> bool {
        self.postgres && !self.in_older_view
    }

    pub fn column(&mut self, table: Option<&str>, name: &str, sql: String) -> Result<Typed> {
        let (table, name, mut visited) = (table.map(lowercase), unquote(name), 0);
        if self.is_checked()
            && let Some(mut value) = self.postgres_column(table.as_deref(), &name)?
        {
            if sql == "true" || sql == "false" {
                return Err(unsupported(format!("{sql} is also the name of a column; rename the column")));
            }
            if value.sql.is_empty() {
                value.sql = sql;
            }
            return Ok(value);
        }
        let found = self.scopes.iter().rev().find_map(|scope| {
            let fields = scope.columns(table.as_deref()).map(|(source, field)| (Some(source), field));
            let aliases = scope.aliases.iter().filter(|_| table.is_none()).map(|field| (None, field));
            let mut fields = fields.chain(aliases).inspect(|_| visited += 1);
            fields.find(|(_, field)| field.name.eq_ignore_ascii_case(&name))
        });
        let sql = match found {
            Some((Some(source), field)) if field.access == Access::Merged => source.reference(field),
            _ => sql,
        };
        let value = match (found, sql.to_ascii_lowercase().as_str()) {
            (Some((_, field)), _) => Typed { kind: field.value.visible_kind(), ..field.value.clone() },
            (_, truth @ ("true" | "false")) => Typed {
                declared: false,
                ..Typed::of_value(Value::Integer((truth == "true").into()), Kind::Bool)
            },
            _ if is_rowid(&name) => Typed { is_column: true, ..Typed::new(String::new(), Kind::Int8, false) },
            _ => {
                self.check_unresolved(&name)?;
                Typed::default()
            }
        };
        self.spend(8 * visited).map(|()| Typed { sql, ..value })
    }

    pub fn scope(&mut self) -> &mut Scope {
        if self.scopes.is_empty() {
            self.scopes.push(Scope::default());
        }
        let last = self.scopes.len() - 1;
        &mut self.scopes[last]
    }

    pub fn add_source(&mut self, name: &str, fields: Vec<Field>, qualified: bool) -> Result<()> {
        self.spend(NODE_COST * fields.len())?;
        let written = unquote(name);
        let mut others = self.scopes.iter().flat_map(|scope| &scope.sources).map(|source| &source.written);
        if self.has_current_rules() && others.any(|other| differ_in_case(other, &written)) {
            return Err(unsupported(format!(
                "two tables named {written:.63} differ only in case; rename one"
            )));
        }

        let (scope, name) = (self.scope(), lowercase(name));
        let visible = (0..fields.len()).filter(|&index| !fields[index].hidden && !qualified);
        let source = scope.sources.len();
        scope.star.extend(visible.map(|index| (source, index)));
        scope.sources.push(Source { name, written, fields, qualified, is_outside: false });
        Ok(())
    }

    pub fn table(&mut self, name: &QualifiedName<'_>) -> Result<Option<Arc<Table>>> {
        let schema = name.db_name.as_ref().map(|schema| lowercase(schema.0));
        self.catalog.table(schema.as_deref().or(self.schema), &lowercase(name.name.0))
    }

    /// The text and the columns of a table, view or common table expression.
    fn relation(&mut self, name: &QualifiedName<'_>) -> Result<(String, Vec<Field>)> {
        let wanted = lowercase(name.name.0);
        let mut ctes =
            self.ctes.iter().filter(|cte| cte.name.eq_ignore_ascii_case(&wanted) && name.db_name.is_none());
        // PostgreSQL does not see a name in another case either.
        let is_hidden = |cte: &Cte| cte.is_pending || self.is_checked() && cte.name != unquote(name.name.0);
        let skips_cte = ctes.next_back().is_some_and(is_hidden);
        if skips_cte && ctes.any(|cte| !is_hidden(cte)) {
            return Err(unsupported(format!("nested WITH clauses both define {wanted:.63}; rename one")));
        }
        // The text of a view moves into the statement, whose own names must not capture those of the view.
        let mut schema = self.schema.filter(|_| name.db_name.is_none() && self.place == Place::Statement);
        if skips_cte && let Some(table) = self.table(name)? {
            schema = Some(if table.temporary { "temp" } else { "main" });
            self.edits += 1;
        } else if let Some(cte) =
            self.ctes.iter_mut().rfind(|cte| cte.name.eq_ignore_ascii_case(&wanted) && name.db_name.is_none())
        {
            cte.used = true;
            self.reads.push(None);
            return Ok((show(name), cte.fields.clone()));
        }
        let sql = schema.map_or_else(|| show(name), |schema| format!("{schema}.{}", name.name.0));
        let table = self.table(name)?;
        self.reads.push(table.clone());
        Ok(match table {
            Some(view) if view.is_view => {
                let (definition, fields) = self.nested(|this| this.view(&view))?;
                (definition.unwrap_or(sql), fields)
            }
            table => (sql, table.as_ref().map_or_else(opaque, fields_of)),
        })
    }

    /// A view is stored as it was written. If its query needs a translation, that replaces the view's name.
    fn view(&mut self, view: &Arc<Table>) -> Result<(Option<String>, Vec<Field>)> {
        self.spend(NODE_COST * view.sql.len().min(1 << 16))?;
        let (arena, sql) = (Bump::new(), syntax::for_parser(&Tokens::new(&view.sql)?));
        let command = parse(&arena, &sql)?;
        let Cmd::Stmt(Stmt::CreateView { select, .. }) = &command else {
            return Ok((None, fields_of(view)));
        };
        let outer =
            (std::mem::take(&mut self.scopes), std::mem::take(&mut self.ctes), self.schema, self.postgres);
        (self.schema, self.postgres) = ((!view.temporary).then_some("main"), view.sql.contains(MARKER));
        let was_unchecked = std::mem::replace(&mut self.in_unchecked_view, !view.sql.contains(CHECKED_VIEW));
        let literal_zone = std::mem::take(&mut self.zone.literals);
        let was_older = std::mem::replace(&mut self.in_older_view, !view.sql.contains(CURRENT_VIEW));
        let (edits, query) = (self.edits, self.select(select, false));
        self.in_older_view = was_older;
        self.zone.literals = literal_zone;
        self.in_unchecked_view = was_unchecked;
        (self.scopes, self.ctes, self.schema, self.postgres) = outer;
        let query = query?;
        let mut fields = as_table(&query.fields, view.columns.iter().map(|column| column.name.clone()));
        if self.edits == edits {
            return Ok((None, fields));
        } else if self.place != Place::Statement {
            // A trigger must see later versions of the view, so it reads what SQLite computes.
            self.edits = edits;
            fields
                .iter_mut()
                .filter(|field| !field.value.is_column)
                .for_each(|field| field.value = Typed::default());
            return Ok((None, fields));
        }
        let names: Vec<_> = fields.iter().map(|field| field.name.clone()).collect();
        Ok((Some(format!("({})", self.reselect(&query, &query.references(), &names))), fields))
    }

    /// The operand of `IN table`.
    pub fn whole_table(&mut self, name: &QualifiedName<'_>, arguments: Option<&[Expr<'_>]>) -> Result<Query> {
        let (sql, mut fields) = match arguments {
            Some(_) => self.table_function(name, arguments, None)?,
            None => self.relation(name)?,
        };
        fields.retain(|field| !field.hidden);
        Ok(Query { sql: format!("SELECT * FROM {sql}"), fields, ..Query::default() })
    }

    fn source(&mut self, table: &SelectTable<'_>) -> Result<String> {
        let ((sql, fields), name, alias, hint) = match table {
            SelectTable::Table(name, alias, hint) => {
                (self.relation(name)?, Some(name.name.0), alias, hint.as_ref())
            }
            SelectTable::TableCall(name, arguments, alias) => (
                self.table_function(name, *arguments, alias.as_ref().map(alias_text))?,
                Some(name.name.0),
                alias,
                None,
            ),
            SelectTable::Select(select, alias) => {
                // It cannot see the other tables of the same FROM clause.
                let (own, query) = (self.scopes.pop(), self.select(select, true));
                self.scopes.extend(own);
                let query = query?;
                ((format!("({})", query.sql), as_table(&query.fields, [])), None, alias, None)
            }
            SelectTable::Sub(from, alias) => {
                let (first, sql) = (self.scope().star.len(), self.nested(|this| this.from(from))?);
                // SQLite reports repeated names in a nested join with numbers.
                let scope = self.scope();
                for &(source, index) in &scope.star[first..] {
                    let field = &mut scope.sources[source].fields[index];
                    field.label.get_or_insert_with(|| field.name.clone());
                }
                if let Some(alias) = alias {
                    let fields = scope.star[first..]
                        .iter()
                        .map(|&(source, index)| scope.sources[source].fields[index].clone());
                    let fields = fields.collect();
                    self.add_source(alias_text(alias), fields, true)?;
                }
                return Ok(format!("({sql}){}", clause("AS ", alias.as_ref().map(alias_text))));
            }
        };
        let needs_alias = alias.is_some() || sql.starts_with('(');
        let name = alias.as_ref().map(alias_text).or(name).map_or_else(|| self.new_name(), String::from);
        self.add_source(&name, fields, false)?;
        Ok(sql + &clause("AS ", needs_alias.then_some(name)) + &clause("", hint.map(show)))
    }

    /// Adds the tables to the current scope.
    pub fn from(&mut self, from: &FromClause<'_>) -> Result<String> {
        let (first_source, first) = (self.scope().sources.len(), self.scope().star.len());
        let mut sql = from.select.map(|table| self.source(table)).transpose()?.unwrap_or_default();
        let mut tests = Vec::new();
        // Where PostgreSQL's left side of a join starts, in `*` and among the sources.
        let mut group = first;
        let mut group_source = first_source;
        for join in from.joins.iter().flatten() {
            let (right_source, right) = (self.scope().sources.len(), self.scope().star.len());
            let table = self.source(&join.table)?;
            let mut part = format!(" {} {table}", show(&join.operator));
            let kind = match join.operator {
                JoinOperator::TypedJoin(Some(kind)) => kind,
                _ => JoinType::empty(),
            };
            if self.is_checked() && matches!(join.operator, JoinOperator::Comma) && join.constraint.is_none()
            {
                group = right;
                group_source = right_source;
            }
            // SQLite joins from left to right, and PostgreSQL applies a comma last.
            if group != first && kind.contains(JoinType::RIGHT) {
                return Err(unsupported("put parentheses around a RIGHT or FULL JOIN that follows a comma"));
            }
            let sources = &mut self.scope().sources;
            for (side, range) in
                [(JoinType::RIGHT, first_source..right_source), (JoinType::LEFT, right_source..sources.len())]
            {
                let fields = sources[range].iter_mut().flat_map(|source| &mut source.fields);
                fields.filter(|_| kind.contains(side)).for_each(|field| field.value.not_null = false);
            }
            let mut test = None;
            let mut merged = Vec::new();
            match &join.constraint {
                Some(JoinConstraint::On(expr)) => test = Some(expr),
                Some(constraint @ JoinConstraint::Using(names)) => {
                    part += &format!(" {}", show(constraint));
                    merged = self.merge(
                        [first, group, right],
                        Some(names.iter().map(|name| unquote(name.0)).collect()),
                        kind,
                    )?;
                }
                None if kind.contains(JoinType::NATURAL) => {
                    merged = self.merge([first, group, right], None, kind)?
                }
                None => {}
            }
            if let Some(join) = self.join_by_meaning(&table, &merged, kind)? {
                part = join;
            }
            tests.push((part, test, group_source..self.scope().sources.len()));
        }
        // In SQLite, a join condition may refer to later tables.
        for (part, test, joined) in tests {
            let count = self.scope().sources.len();
            self.spend(8 * count)?;
            for (index, source) in self.scope().sources.iter_mut().enumerate() {
                source.is_outside = !joined.contains(&index);
            }
            sql += &(part + &self.filter("ON ", test)?);
        }
        for source in &mut self.scope().sources {
            source.is_outside = false;
        }
        Ok(sql)
    }

    /// Lists each column of `USING` once in `*`. `left` and `right` are where the two sides start in it,
    /// and `group` is where PostgreSQL's left side starts. Returns the pairs of columns.
    fn merge(
        &mut self,
        [left, group, right]: [usize; 3],
        names: Option<Vec<String>>,
        kind: JoinType,
    ) -> Result<Vec<using::Pair>> {
        let (postgres, width) = (self.postgres, self.scope().star.len());
        let is_checked = self.is_checked();
        let checks_case = self.has_current_rules() && kind.contains(JoinType::NATURAL);
        let has_zone = self.has_zone();
        self.spend(8 * width * (right - left))?;
        let scope = self.scope();
        let field = |&(source, index): &(usize, usize)| &scope.sources[source].fields[index];
        let names = names.unwrap_or_else(|| {
            let mut names = Vec::new();
            for field in scope.star[left..right].iter().map(field) {
                names.push(field.name.clone());
                names.extend(field.label.clone().filter(|label| is_checked && *label != field.name));
            }
            names
        });
        let find = |side: &[(usize, usize)], name: &str| {
            side.iter().copied().find(|at| !field(at).opaque && field(at).name.eq_ignore_ascii_case(name))
        };
        let find_in_postgres = |side: &[(usize, usize)], name: &str| {
            let named = side.iter().copied().filter(|at| !field(at).opaque && field(at).is_named(name));
            // A stored column matches in any case, but the exact name comes first.
            named.min_by_key(|at| field(at).postgres_name() != name)
        };
        let (mut kept, mut dropped) = (Vec::new(), Vec::new());
        let mut mixed = Vec::new();
        for name in names.iter().take(2 * width) {
            let found = find(&scope.star[left..right], name).zip(find(&scope.star[right..], name));
            let expected = find_in_postgres(&scope.star[group..right], name)
                .zip(find_in_postgres(&scope.star[right..], name));
            let has_two_names = checks_case
                && found
                    .is_some_and(|(one, other)| field(&one).postgres_name() != field(&other).postgres_name());
            if has_two_names
                || is_checked && found != expected && (expected.is_some() || kind.contains(JoinType::NATURAL))
            {
                return Err(unsupported(format!("cannot match column {name:.63} by its name; join with ON")));
            }
            if let Some((one, other)) = found {
                let kinds = [field(&one).value.kind, field(&other).value.kind];
                let has_scale = field(&one).value.has_scale() || field(&other).value.has_scale();
                let (one_value, other_value) = (&field(&one).value, &field(&other).value);
                let needs_key =
                    is_checked && (one_value.needs_key(other_value) || other_value.needs_key(one_value));
                let needs_zone =
                    has_zone && kinds.contains(&Kind::Timestamp) && kinds.contains(&Kind::Timestamptz);
                if has_scale
                    || needs_zone
                    || needs_key
                    || kinds.contains(&Kind::Date) && kinds.iter().any(|kind| kind.is_timestamp())
                {
                    return Err(unconvertible(name));
                }
                if is_checked && one_value.is_converted(other_value, kind.contains(JoinType::RIGHT)) {
                    mixed.push(one);
                }
                kept.push(one);
                dropped.push(other);
            }
        }
        for (source, index) in mixed {
            scope.sources[source].fields[index].access = Access::Qualified;
        }
        scope.star.retain(|at| !dropped.contains(at));
        if postgres && !scope.star[group..].starts_with(&kept) {
            scope.star[group..].sort_by_key(|at| kept.iter().position(|one| one == at).unwrap_or(usize::MAX));
            scope.reordered = true;
        }
        // Without its table's name, such a column has the value of the side that has a row.
        for (&(source, index), &other) in kept.iter().zip(&dropped).filter(|_| kind.contains(JoinType::RIGHT))
        {
            let field = &mut scope.sources[source].fields[index];
            field.right_side = (!kind.contains(JoinType::LEFT)).then_some(other);
            field.value.sql = quote(&field.name);
        }
        Ok(kept.into_iter().zip(dropped).map(|(left, right)| [left, right]).collect())
    }
}

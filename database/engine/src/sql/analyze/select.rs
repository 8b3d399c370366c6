//! Queries: result columns and compound operators.

use super::grouping::{Groups, Reference, is_aggregate};
use super::scope::{Access, Field, Scope, alias_text};
use super::typed::{Typed, list};
use super::{Analyzer, Result, clause, lowercase, show, unquote, unsupported};
use crate::quote;
use crate::sql::Kind;
use sqlite3_parser::ast::{CompoundOperator, Distinctness, Expr, OneSelect, ResultColumn, Select};

/// SQLite copies the expressions of a subquery to each of their uses, unless the subquery has an offset.
const EVALUATE_ONCE: &str = " LIMIT -1 OFFSET 0";

#[derive(Default)]
pub struct Query {
    pub sql: String,
    pub fields: Vec<Field>,
    /// The fields of the first part of a compound query, before they were converted.
    pub anchor: Vec<Field>,
    /// Whether it returns at most one row.
    pub is_single: bool,
}

impl Query {
    /// The columns, under the names that [`Analyzer::reselect`] gives them.
    pub fn references(&self) -> Vec<Typed> {
        let reference =
            |(index, field): (usize, &Field)| Typed { sql: format!("c{index}"), ..field.value.clone() };
        self.fields.iter().enumerate().map(reference).collect()
    }
}

/// A list of result columns.
#[derive(Default)]
pub struct Items {
    pub fields: Vec<Field>,
    /// The list with its stars, and the text of each field in it. It is valid until a field changes.
    written: (String, Vec<String>),
}

impl Items {
    pub fn print(&self) -> String {
        let unchanged = self.fields.iter().map(|field| &field.value.sql).eq(&self.written.1);
        if unchanged || self.fields.iter().any(|field| field.opaque) {
            return self.written.0.clone();
        }
        let item = |field: &Field| format!("{} AS {}", field.value.sql, quote(&field.name));
        self.fields.iter().map(item).collect::<Vec<_>>().join(", ")
    }
}

/// One part of a compound query, around its result columns.
#[derive(Default)]
struct Core {
    head: &'static str,
    items: Items,
    tail: String,
    /// The whole text, if it is a `VALUES` clause.
    values: Option<Query>,
    is_single: bool,
}

/// Whether each evaluation of a translated expression can give another value.
pub fn is_volatile(value: &Typed) -> bool {
    !value.is_column
        && value.constant.is_none()
        && ["random()", "gen_random_uuid()"].iter().any(|call| value.sql.contains(call))
}

pub fn without_parentheses<'a, 'b>(mut expr: &'a Expr<'b>) -> &'a Expr<'b> {
    while let Expr::Parenthesized(row) = expr
        && let [inner] = &row[..]
    {
        expr = inner;
    }
    expr
}

impl Analyzer<'_> {
    /// With `named`, columns without an alias keep the names that SQLite gives them.
    pub fn select(&mut self, select: &Select<'_>, named: bool) -> Result<Query> {
        let (ctes, scopes) = (self.ctes.len(), self.scopes.len());
        let query = self.nested(|this| this.query(select, named));
        self.ctes.truncate(ctes);
        self.scopes.truncate(scopes);
        self.spend(query.as_ref().map_or(0, |query| query.sql.len())).and(query)
    }

    fn query(&mut self, select: &Select<'_>, named: bool) -> Result<Query> {
        let texts = std::mem::take(&mut self.item_texts);
        let with = self.with(select.with.as_ref())?;
        self.item_texts = texts;
        let mut cores = vec![self.core(&select.body.select, named)?];
        let is_limited = select.limit.is_some_and(|limit| limit.expr.is_integer() == Some(1));
        let compounds = select.body.compounds.as_deref().unwrap_or_default();
        if compounds.is_empty() {
            let (order, core) = (self.order_by(select.order_by, &cores[0].items.fields)?, cores.remove(0));
            self.check_groups()?;
            let limit = self.query_limit(select, &core.items.fields)?;
            let sql = format!("{with}{}{order}{limit}", self.print_core(&core));
            return Ok(Query {
                sql,
                fields: core.items.fields,
                anchor: Vec::new(),
                is_single: is_limited || core.is_single,
            });
        }
        // SQLite applies the operators from left to right, and PostgreSQL applies INTERSECT first.
        let mut intersects =
            compounds.iter().map(|compound| compound.operator == CompoundOperator::Intersect);
        if self.postgres && intersects.any(|is| !is) && intersects.any(|is| is) {
            return Err(unsupported("put an INTERSECT that follows UNION or EXCEPT into a subquery"));
        }
        self.check_groups()?;
        self.scopes.pop();
        for compound in compounds {
            cores.push(self.core(&compound.select, false)?);
            self.check_groups()?;
            self.scopes.pop();
        }
        let anchor = cores[0].items.fields.clone();
        let is_distinct = compounds.iter().any(|compound| compound.operator != CompoundOperator::UnionAll);
        let mut rows: Vec<Vec<_>> = cores
            .iter()
            .map(|core| core.items.fields.iter().map(|field| field.value.clone()).collect())
            .collect();
        let unified = self.unify_rows(&mut rows, is_distinct)?;
        let (mut sql, operators) = (with, std::iter::once(None).chain(compounds.iter().map(Some)));
        for ((core, row), compound) in cores.iter_mut().zip(rows).zip(operators) {
            core.items.fields.iter_mut().zip(row).for_each(|(field, value)| field.value = value);
            sql += &compound.map_or_else(String::new, |compound| format!(" {} ", show(&compound.operator)));
            sql += &self.print_core(core);
        }
        let fields =
            anchor.iter().zip(unified).map(|(field, value)| Field { value, ..field.clone() }).collect();
        let mut query = Query { sql, fields, anchor, is_single: is_limited };
        self.order_compound(&mut query, select.order_by.unwrap_or_default(), &select.body.select)?;
        let parts = cores.iter().flat_map(|core| &core.items.fields);
        query.sql += &self.query_limit(select, parts)?;
        Ok(query)
    }

    /// The `LIMIT` clause. A query with volatile columns always gets an offset: see [`EVALUATE_ONCE`].
    fn query_limit<'f>(
        &mut self,
        select: &Select<'_>,
        fields: impl IntoIterator<Item = &'f Field>,
    ) -> Result<String> {
        let limit = self.limit(select.limit)?;
        if !self.postgres || !fields.into_iter().any(|field| is_volatile(&field.value)) {
            return Ok(limit);
        }
        Ok(match select.limit {
            None => self.edit(EVALUATE_ONCE.into()),
            Some(written) if written.offset.is_none() => self.edit(limit + " OFFSET 0"),
            Some(_) => limit,
        })
    }

    /// Gives each column one type. It leaves rows of different lengths to SQLite's error.
    fn unify_rows(&mut self, rows: &mut [Vec<Typed>], is_distinct: bool) -> Result<Vec<Typed>> {
        let width = rows.first().map_or(0, Vec::len);
        if rows.iter().any(|row| row.len() != width) {
            return Ok(vec![Typed::default(); width]);
        }
        let column = |index: usize| {
            let mut values: Vec<_> = rows.iter_mut().map(|row| std::mem::take(&mut row[index])).collect();
            if is_distinct && !self.postgres {
                self.each(&mut values, |this, value| Ok(this.settle(value)))?;
            }
            let mut unified = self.unify(&mut values)?;
            unified.not_null = values.iter().all(|value| value.not_null);
            let has_padding = unified.has_scale() || unified.is_char();
            if is_distinct && (has_padding || matches!(unified.kind, Kind::Jsonb | Kind::Interval)) {
                self.each(&mut values, Self::distinct)?;
            }
            rows.iter_mut().zip(values).for_each(|(row, value)| row[index] = value);
            Ok(unified)
        };
        (0..width).map(column).collect()
    }

    /// Leaves the scope of the core on the stack, for `ORDER BY`.
    fn core(&mut self, core: &OneSelect<'_>, named: bool) -> Result<Core> {
        let texts = std::mem::take(&mut self.item_texts);
        let start = self.grouping.mark();
        self.scopes.push(Scope { groups: Groups { start, ..Groups::default() }, ..Scope::default() });
        let OneSelect::Select { distinctness, columns, from, where_clause, group_by, having, window_clause } =
            core
        else {
            return self.values(core);
        };
        let alias_name = |column: &ResultColumn<'_>| match column {
            ResultColumn::Expr(_, Some(alias)) => Some(unquote(alias_text(alias))),
            _ => None,
        };
        self.scope().alias_names = columns.iter().filter_map(alias_name).collect();
        let mut tail = clause("FROM ", from.as_ref().map(|from| self.from(from)).transpose()?);
        self.accept_references(start);

        self.scope().groups.has_group_by = group_by.is_some();
        self.scope().groups.is_aggregated = having.is_some();
        let mut items = self.items(columns, &texts, named)?;
        let is_distinct = *distinctness == Some(Distinctness::Distinct);
        for field in items.fields.iter_mut().filter(|_| is_distinct) {
            field.value = self.distinct(std::mem::take(&mut field.value))?;
        }

        let after_items = self.grouping.mark();
        tail += &self.filter("WHERE ", *where_clause)?;
        tail += &self.group_by("GROUP BY ", *group_by, &items.fields)?;
        self.note_keys(group_by.unwrap_or_default(), &items.fields)?;
        self.accept_references(after_items);

        tail += &self.filter("HAVING ", *having)?;
        let windows = window_clause.unwrap_or_default();
        self.check_case("windows", windows.iter().map(|window| unquote(window.name.0)))?;
        for (index, definition) in windows.iter().enumerate() {
            let keyword = if index == 0 { " WINDOW" } else { "," };
            tail += &format!("{keyword} {} AS {}", definition.name.0, self.window(&definition.window)?);
        }
        let aggregates =
            |column: &ResultColumn<'_>| matches!(column, ResultColumn::Expr(expr, _) if is_aggregate(expr));
        let is_single = from.is_none() || group_by.is_none() && columns.iter().any(aggregates);
        Ok(Core {
            head: if is_distinct { "SELECT DISTINCT " } else { "SELECT " },
            items,
            tail,
            values: None,
            is_single,
        })
    }

    fn values(&mut self, core: &OneSelect<'_>) -> Result<Core> {
        let OneSelect::Values(rows) = core else {
            return Ok(Core::default());
        };
        let mut rows = rows
            .iter()
            .map(|row| if self.postgres { self.operands(row) } else { self.expressions(row) })
            .collect::<Result<Vec<_>>>()?;
        let field = |(index, value): (usize, Typed)| Field {
            name: format!("column{}", index + 1),
            value: Typed { sql: format!("c{index}"), ..value },
            ..Field::default()
        };
        let fields: Vec<_> = self.unify_rows(&mut rows, false)?.into_iter().enumerate().map(field).collect();
        let sql = rows.iter().map(|row| format!("({})", list(row))).collect::<Vec<_>>().join(", ");
        let mut sql = format!("VALUES {sql}");
        if self.postgres && rows.iter().flatten().any(is_volatile) {
            sql = self.edit(format!("SELECT * FROM ({sql}){EVALUATE_ONCE}"));
        }
        let query = Query { sql, fields: fields.clone(), ..Query::default() };
        let items = Items { fields, ..Items::default() };
        Ok(Core { items, values: Some(query), is_single: rows.len() == 1, ..Core::default() })
    }

    fn print_core(&mut self, core: &Core) -> String {
        let Some(query) = &core.values else {
            return format!("{}{}{}", core.head, core.items.print(), core.tail);
        };
        let values: Vec<_> = core.items.fields.iter().map(|field| field.value.clone()).collect();
        match self.project(query, &values) {
            sql if sql.starts_with("VALUES") => sql,
            sql => format!("SELECT * FROM ({sql})"),
        }
    }

    /// `texts` has the source text of each column, if it is known.
    pub fn items(&mut self, columns: &[ResultColumn<'_>], texts: &[&str], named: bool) -> Result<Items> {
        let (mut fields, mut parts, mut aliases, mut expands) = (Vec::new(), Vec::new(), Vec::new(), false);
        for (index, column) in columns.iter().enumerate() {
            let ResultColumn::Expr(expr, alias) = column else {
                expands |= matches!(column, ResultColumn::Star) && self.scope().reordered;
                let selected = self.star(column)?;
                expands |= selected.iter().any(|field| field.access == Access::JsonValue);
                fields.extend(selected);
                parts.push(show(column));
                continue;
            };
            let edits = self.edits;
            let value = self.operand(expr)?;
            let shape = self.grouping.last_shape();
            let value = self.json_text(value);
            let reference = match without_parentheses(expr) {
                Expr::Id(name) if value.constant.is_none() => Some((None, name.0)),
                Expr::Qualified(table, name) | Expr::DoublyQualified(_, table, name) => {
                    Some((Some(table.0), name.0))
                }
                _ => None,
            };
            let (name, label) = match (alias, reference) {
                (Some(alias), _) => {
                    let name = unquote(alias_text(alias));
                    let label = self.postgres.then(|| name.clone());
                    (name, label)
                }
                (_, Some((table, name))) => {
                    let name = unquote(name);
                    let label = self.column_label(table, &name);
                    (name, label)
                }
                _ => {
                    let text =
                        texts.get(index).filter(|_| texts.len() == columns.len()).map(|text| (*text).into());
                    let text = text.or_else(|| named.then(|| show(expr).replace(" (", "(")));
                    (text.unwrap_or_default(), Some(self.label(expr)?))
                }
            };
            let keeps_name = reference.is_some() && self.edits == edits;
            let has_alias = alias.is_some() || named && !keeps_name;
            parts.push(value.sql.clone() + &clause("AS ", has_alias.then(|| quote(&name))));
            let is_cast = matches!(expr, Expr::FunctionCall { name, .. } if name.0 == "pg_cast");
            let field = Field { name, value, label, is_cast, shape, ..Field::default() };
            if alias.is_some() {
                let value = Typed { constant: None, parameter: None, ..field.value.derived(String::new()) };
                aliases.push(Field { value, name: field.name.clone(), ..Field::default() });
            }
            fields.push(field);
        }
        self.scope().aliases = aliases;
        self.edits += usize::from(expands);
        let sql = fields.iter().filter(|_| !expands).map(|field| field.value.sql.clone()).collect();
        Ok(Items { fields, written: (parts.join(", "), sql) })
    }

    fn star(&mut self, column: &ResultColumn<'_>) -> Result<Vec<Field>> {
        let is_checked = self.is_checked();
        let is_qualified = matches!(column, ResultColumn::TableStar(_));
        let scope = self.scope();
        let chosen: Vec<_> = match column {
            ResultColumn::TableStar(name) => {
                let source = scope.sources.iter().position(|source| source.name == lowercase(name.0));
                if is_checked && source.is_some_and(|source| scope.sources[source].qualified) {
                    return Err(unsupported(format!("list the columns of {:.63} instead of *", name.0)));
                }
                let indexes =
                    |source: usize| (0..scope.sources[source].fields.len()).map(move |index| (source, index));
                source.into_iter().flat_map(indexes).collect()
            }
            _ => scope.star.clone(),
        };
        let field = |(source, index): (usize, usize)| {
            let (source, mut field) = (&scope.sources[source], scope.sources[source].fields[index].clone());
            if let Some(sql) = field.replacement(source, is_qualified)? {
                field.value.sql = sql;
            } else if field.value.sql.is_empty() || is_qualified {
                field.value.sql = format!("{}.{}", quote(&source.name), quote(&field.name));
            }
            Ok(field)
        };
        let mut fields = chosen.iter().copied().map(field).collect::<Result<Vec<_>>>()?;

        let depth = self.scopes.len() - 1;
        for (selected, (source, field)) in fields.iter_mut().zip(chosen).filter(|pair| !pair.0.hidden) {
            let is_merged =
                !is_qualified && !self.scopes[depth].sources[source].fields[field].value.sql.is_empty();
            selected.shape = self.note_reference(Reference { depth, source, field, is_merged });
        }
        fields.retain(|field| !field.hidden);
        self.spend(super::NODE_COST * fields.len()).map(|()| fields)
    }

    /// Selects expressions of a query's [references](Query::references), in the order of its rows.
    pub fn reselect(&mut self, query: &Query, values: &[Typed], names: &[String]) -> String {
        let (name, columns) = (self.new_name(), list(&query.references()));
        let item = |(value, name): (&Typed, &String)| format!("{} AS {}", value.sql, quote(name));
        let items = values.iter().zip(names).map(item).collect::<Vec<_>>().join(", ");
        // Without a WHERE clause, a following ON CONFLICT would be read as a join condition.
        self.edit(format!("WITH {name}({columns}) AS ({}) SELECT {items} FROM {name} WHERE 1", query.sql))
    }

    /// Like [`Self::reselect`], but a query whose columns need no change stays as it is.
    pub fn project(&mut self, query: &Query, values: &[Typed]) -> String {
        let unchanged = values.iter().enumerate().all(|(index, value)| value.sql == format!("c{index}"));
        if unchanged || query.fields.iter().any(|field| field.opaque) {
            return query.sql.clone();
        }
        let names: Vec<_> = query.fields.iter().map(|field| field.name.clone()).collect();
        self.reselect(query, values, &names)
    }
}

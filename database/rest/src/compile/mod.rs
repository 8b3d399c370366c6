//! Compiles queries to SQL. Values are bound, and identifiers come from the catalog.

mod index;
mod operand;
mod write;

pub use write::{check_insert_size, write};

use crate::Result;
use crate::catalog::{Relation, Table};
use crate::execute::{Fields, Node, Output, Shape, Sql};
use crate::json::{Kind, json_string};
use crate::query::{Field, Filter, Operand, Query, Test, too_complex};
use stead_database::sql::glob;
use stead_database::{Error, Type, Value, quote};

/// A filter can refer to an embedded query repeatedly, so the SQL can be much larger than the request.
const MAX_STATEMENT_BYTES: usize = 2 << 20;

/// Builds one statement. The table at nesting level N has the alias `tN`.
#[derive(Default)]
struct Builder {
    /// The leading parameters, which the parent row supplies.
    keys: usize,
    parameters: Vec<Value>,
    bytes: usize,
}

/// Reads a query's rows. With a relation, the statement takes the parent row's key as its first parameters.
pub fn select(query: &Query, parent: Option<&Relation>, shape: Shape) -> Result<Node> {
    let mut builder = Builder::default();
    let (columns, fields) = outputs(query)?;
    let mut text = format!("SELECT {} {}", columns.join(", "), builder.source(query, parent)?);
    let is_grouped = query.fields.iter().any(|(_, field)| matches!(field, Field::Count));
    if is_grouped && columns.len() > 1 {
        let groups: Vec<_> =
            columns.iter().filter(|column| *column != COUNT).map(|column| group_key(query, column)).collect();
        text += &format!(" GROUP BY {}", groups.join(", "));
    }
    let mut order = builder.order(query)?;
    let is_paged = query.limit.is_some() || query.offset > 0;
    if is_paged && !is_grouped {
        // Without a total order, pages could overlap.
        let key = query.table.primary_key.iter();
        order.extend(key.map(|name| stored(&format!("t0.{}", quote(name)))));
    }
    if !order.is_empty() {
        text += &format!(" ORDER BY {}", order.join(", "));
    }
    if is_paged {
        let limit = builder.bind(&Value::Integer(query.limit.unwrap_or(-1)));
        text += &format!(" LIMIT {limit} OFFSET {}", builder.bind(&Value::Integer(query.offset)));
    }
    Ok(Node { statements: vec![Sql::typed(text, builder.parameters)], fields, shape })
}

/// Counts the rows that match a query's filters.
pub fn count(query: &Query, parent: Option<&Relation>) -> Result<Sql> {
    let mut builder = Builder::default();
    let text = format!("SELECT {COUNT} {}", builder.source(query, parent)?);
    Ok(Sql::typed(text, builder.parameters))
}

const COUNT: &str = "count(*)";

/// The select list and the JSON layout of its row. Columns are unqualified, because RETURNING has no table alias.
fn outputs(query: &Query) -> Result<(Vec<String>, Fields)> {
    let (mut columns, mut fields) = (Vec::new(), Vec::new());
    let mut add = |expression: String| {
        columns.iter().position(|column| *column == expression).unwrap_or_else(|| {
            columns.push(expression);
            columns.len() - 1
        })
    };
    for (key, field) in &query.fields {
        let mut nested = |relation: &Relation, node| {
            Output::Nested(relation.columns.iter().map(|name| add(quote(name))).collect(), node)
        };
        let output = match field {
            Field::Rows(_, inner) if inner.fields.is_empty() => continue,
            Field::Rows(relation, inner) => {
                let shape = if relation.is_to_one { Shape::Object } else { Shape::List };
                nested(relation, select(inner, Some(relation), shape)?)
            }
            Field::RowCount(relation, inner) => nested(relation, Node::scalar(count(inner, Some(relation))?)),
            Field::Value(operand) => Output::Column(add(operand.output("")), operand.output_kind()),
            Field::Count => Output::Column(add(COUNT.into()), Kind::Integer),
            Field::Constant(text) => Output::Json(json_string(text)),
        };
        fields.push((json_string(key), output));
    }
    if columns.is_empty() {
        columns.push("1".into());
    }
    Ok((columns, fields))
}

/// The GROUP BY term for an expression of the select list.
fn group_key(query: &Query, output: &str) -> String {
    let key = query.fields.iter().find_map(|(_, field)| match field {
        Field::Value(operand) if operand.output("") == output => Some(operand.sorted("")),
        _ => None,
    });
    key.unwrap_or_else(|| stored(output))
}

/// Makes the translator compare a value in its stored spelling, as keys and indexes do.
fn stored(sql: &str) -> String {
    format!("stead_stored({sql})")
}

fn stored_list(prefix: &str, names: &[String]) -> String {
    let columns = names.iter().map(|name| stored(&format!("{prefix}{}", quote(name))));
    columns.collect::<Vec<_>>().join(", ")
}

pub fn list(prefix: &str, names: &[impl AsRef<str>]) -> String {
    let names: Vec<_> = names.iter().map(|name| format!("{prefix}{}", quote(name.as_ref()))).collect();
    names.join(", ")
}

/// The condition that relates a row at nesting level `level` to the parent's key.
fn join(relation: &Relation, key: &str, level: usize) -> String {
    let target = stored_list(&format!("t{level}."), &relation.target_columns);
    match &relation.junction {
        None => format!("({target}) = ({key})"),
        Some(junction) => format!(
            "({target}) IN (SELECT {} FROM {} j WHERE ({}) = ({key}))",
            stored_list("j.", &junction.target_columns),
            quote(&relation.hint),
            stored_list("j.", &junction.columns),
        ),
    }
}

fn embedded<'a>(query: &'a Query, index: usize) -> Result<(&'a Relation, &'a Query<'a>)> {
    match query.fields.get(index) {
        Some((_, Field::Rows(relation, inner))) => Ok((relation, inner)),
        _ => Err(Error::invalid("The field is not an embedded relation")),
    }
}

impl Builder {
    fn bind(&mut self, value: &Value) -> String {
        self.bytes += match value {
            Value::Text(text) => text.len() + 8,
            Value::Blob(bytes) => bytes.len() + 8,
            _ => 8,
        };
        self.parameters.push(value.clone());
        format!("?{}", self.keys + self.parameters.len())
    }

    fn bind_all(&mut self, values: &[Value]) -> Vec<String> {
        values.iter().map(|value| self.bind(value)).collect()
    }

    fn source(&mut self, query: &Query, parent: Option<&Relation>) -> Result<String> {
        self.keys = parent.map_or(0, |relation| relation.columns.len());
        let key: Vec<_> = (1..=self.keys).map(|number| format!("?{number}")).collect();
        let conditions =
            self.conditions(query, parent.map(|relation| join(relation, &key.join(", "), 0)), 0)?;
        Ok(format!("FROM {} t0 WHERE {conditions}", quote(&query.table.name)))
    }

    /// The FROM and WHERE clauses of a subquery for the rows related to the row at `level`.
    fn related(&mut self, relation: &Relation, query: &Query, level: usize) -> Result<String> {
        let key = stored_list(&format!("t{level}."), &relation.columns);
        let join = join(relation, &key, level + 1);
        let conditions = self.conditions(query, Some(join), level + 1)?;
        Ok(format!("FROM {} t{} WHERE {conditions}", quote(&query.table.name), level + 1))
    }

    fn conditions(&mut self, query: &Query, join: Option<String>, level: usize) -> Result<String> {
        let mut conditions = Vec::from_iter(join);
        for filter in &query.filters {
            conditions.push(self.filter(query, filter, level, true)?);
        }
        Ok(conditions.into_iter().reduce(|all, next| all + " AND " + &next).unwrap_or_else(|| "1".into()))
    }

    /// `is_required` means that no OR or NOT encloses the filter.
    fn filter(&mut self, query: &Query, filter: &Filter, level: usize, is_required: bool) -> Result<String> {
        self.bytes += 64;
        if self.bytes > MAX_STATEMENT_BYTES {
            return Err(too_complex("its filters exceed 2 MiB of SQL"));
        }
        let mut combine = |filters: &[Filter], operator: &str, empty: &str, is_required| -> Result<String> {
            let parts = filters.iter().map(|filter| self.filter(query, filter, level, is_required));
            let parts = parts.collect::<Result<Vec<_>>>()?;
            Ok(if parts.is_empty() { empty.into() } else { format!("({})", parts.join(operator)) })
        };
        Ok(match filter {
            Filter::All(filters) => combine(filters, " AND ", "1", is_required)?,
            Filter::Any(filters) => combine(filters, " OR ", "0", false)?,
            Filter::Not(inner) => format!("NOT ({})", self.filter(query, inner, level, false)?),
            Filter::Exists(relation, inner) => {
                format!("EXISTS (SELECT 1 {})", self.related(relation, inner, level)?)
            }
            Filter::Embedded(index) => {
                let (relation, inner) = embedded(query, *index)?;
                format!("EXISTS (SELECT 1 {})", self.related(relation, inner, level)?)
            }
            Filter::Test(operand, test) => {
                let condition = self.test(query.table, operand, test, level, is_required)?;
                self.bytes += condition.len();
                condition
            }
        })
    }

    fn test(
        &mut self,
        table: &Table,
        operand: &Operand,
        test: &Test,
        level: usize,
        is_required: bool,
    ) -> Result<String> {
        let prefix = format!("t{level}.");
        let left = operand.value(&prefix);
        let mut compare = |operator: &str, values: &[Value]| {
            let parameters = self.bind_all(values);
            let condition = operand.comparison(&prefix, operator, &parameters);
            let lookup = index::Lookup {
                table,
                operand,
                stored: stored(&left),
                operator,
                values,
                parameters,
                is_required,
            };
            lookup.restrict(self, condition)
        };
        Ok(match test {
            Test::Compare(operator, value) => compare(operator, std::slice::from_ref(value)),
            Test::In(values) => compare("IN", values),
            Test::NotIn(values) => compare("NOT IN", values),
            Test::Is(keyword) => operand.is(&prefix, keyword)?,
            Test::Like { pattern, ignore_case } => {
                let subject = operand.typed_text(&prefix).unwrap_or(left);
                // Unlike LIKE, GLOB is case-sensitive, and an ordinary index serves its prefix.
                let glob = glob(pattern, "\\")?;
                if *ignore_case {
                    format!("{subject} ILIKE {} ESCAPE '\\'", self.bind(&Value::Text(pattern.clone())))
                } else {
                    format!("{subject} GLOB {}", self.bind(&Value::Text(glob)))
                }
            }
            Test::Match(_) if !table.is_full_text => {
                let message =
                    format!("Full-text search needs an FTS5 table, and \"{}\" is not one", table.name);
                return Err(Error::new("0A000", message));
            }
            // To FTS5, `rank MATCH` chooses a ranking function and accepts every row.
            Test::Match(_) if operand.column.name == "rank" => {
                return Err(Error::invalid("The rank column cannot be searched"));
            }
            Test::Match(search) => {
                let (search, name) = (self.bind(&Value::Text(search.clone())), quote(&table.name));
                // FTS5 cannot evaluate MATCH under OR or NOT, and a subquery loses the rank.
                match is_required {
                    true => format!("{left} MATCH {search}"),
                    false => format!(
                        "t{level}.rowid IN (SELECT rowid FROM {name} t{level} WHERE {left} MATCH {search})"
                    ),
                }
            }
        })
    }

    fn order(&mut self, query: &Query) -> Result<Vec<String>> {
        let mut terms = Vec::new();
        for order in &query.order {
            let operand = &order.operand;
            let cast_hides_index = matches!(operand.kind(), Kind::Boolean | Kind::Canonical(Type::Uuid));
            let mut term = if let Some(index) = order.embedded {
                let (relation, inner) = embedded(query, index)?;
                format!("(SELECT {} {})", operand.sorted("t1."), self.related(relation, inner, 0)?)
            } else if cast_hides_index && operand.column.index_position.is_some() {
                // Without a cast, the translator uses the index if the column has only canonical spellings.
                operand.value("t0.")
            } else {
                operand.sorted("t0.")
            };
            term += if order.descending { " DESC" } else { "" };
            if !order.operand.column.not_null || order.operand.path.is_some() || order.embedded.is_some() {
                term += if order.nulls_first { " NULLS FIRST" } else { " NULLS LAST" };
            }
            terms.push(term);
        }
        Ok(terms)
    }
}

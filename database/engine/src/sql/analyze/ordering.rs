//! Grouping, ordering and limits.

use super::scope::{Field, Scope};
use super::select::{Query, is_volatile, without_parentheses};
use super::typed::{Typed, list};
use super::{Analyzer, Place, Result, clause, show, unquote, unsupported};
use crate::Value;
use crate::sql::Kind;
use crate::sql::syntax::OFFSET_FIRST;
use sqlite3_parser::ast::{Expr, Limit, Literal, OneSelect, ResultColumn, SortOrder, SortedColumn};

/// The result column that a term names by its position or, if `by_name` is set, by its name.
pub fn referenced(expr: &Expr<'_>, fields: &[Field], by_name: bool) -> Option<usize> {
    match without_parentheses(expr) {
        Expr::Literal(Literal::Numeric(text)) => {
            text.parse::<usize>().ok()?.checked_sub(1).filter(|at| *at < fields.len())
        }
        Expr::Id(name) if by_name => {
            let name = unquote(name.0);
            fields.iter().position(|field| field.name.eq_ignore_ascii_case(&name))
        }
        _ => None,
    }
}

impl Analyzer<'_> {
    /// The result column that a term names in PostgreSQL, where every result column has a name.
    pub fn labelled(&self, expr: &Expr<'_>, fields: &[Field], is_order: bool) -> Option<usize> {
        let name = match without_parentheses(expr) {
            Expr::Id(name) if self.is_checked() => unquote(name.0),
            _ => return None,
        };
        // A stored column matches in any case, but only if no result column has the exact name.
        let exact = fields.iter().position(|field| field.postgres_name() == name);
        // GROUP BY prefers the query's input columns.
        let is_input = || {
            self.resolve(None, &name).is_some_and(|(depth, _, field)| {
                depth + 1 == self.scopes.len() && (exact.is_none() || field.postgres_name() == name)
            })
        };
        if fields.iter().any(|field| field.opaque) || !is_order && is_input() {
            return None;
        }
        exact.or_else(|| fields.iter().position(|field| field.is_named(&name)))
    }

    /// A term of `ORDER BY` or `GROUP BY`. A reference to a result column stays, unless the column needs a
    /// key.
    fn term(
        &mut self,
        (expr, fields): (&Expr<'_>, &[Field]),
        by_name: bool,
        key: fn(&mut Self, Typed) -> Result<Typed>,
    ) -> Result<Typed> {
        let labelled = self.labelled(expr, fields, by_name);
        // SQLite finds a column of the query's only table by the same name.
        let needs_position = |index: &usize| fields[*index].label.is_some() || self.scope().sources.len() > 1;
        let value = match labelled.filter(needs_position) {
            Some(index) => Typed::new(self.edit((index + 1).to_string()), Kind::Int4, false),
            None => self.expression(expr)?,
        };
        let index = labelled.or_else(|| referenced(expr, fields, by_name));
        // An alias in another case does not hide an input column. SQLite prefers that column in an expression.
        if self.is_checked()
            && index != labelled
            && let Expr::Id(name) = without_parentheses(expr)
            && self.resolve(None, &unquote(name.0)).is_some()
        {
            let sql = self.edit(format!("+{}", value.sql));
            return key(self, Typed { sql, ..value });
        }
        if let Some(index) = index {
            let field = &fields[index];
            let key = key(self, field.value.clone())?;
            self.spend(key.sql.len())?;
            // The key would be computed from another random value than the one in the result.
            if self.is_checked() && key.sql != field.value.sql && is_volatile(&field.value) {
                return Err(unsupported("compute this random value in a subquery to sort or group by it"));
            }
            return Ok(if key.sql == field.value.sql { Typed { sql: value.sql, ..key } } else { key });
        }
        // A constant that was computed here must not turn into a position. PostgreSQL also computes `+1`.
        let is_computed = match expr.is_integer() {
            Some(_) => self.is_checked() && matches!(expr, Expr::Unary(..)),
            None => matches!(value.constant, Some(Value::Integer(_))),
        };
        if is_computed {
            self.edits += usize::from(self.postgres);
            return Ok(Typed { sql: format!("{} + 0", value.sql), ..value });
        }
        key(self, value)
    }

    pub fn group_by(
        &mut self,
        keyword: &str,
        terms: Option<&[Expr<'_>]>,
        fields: &[Field],
    ) -> Result<String> {
        let keys =
            terms.unwrap_or_default().iter().map(|expr| self.term((expr, fields), false, Self::distinct));
        let keys = keys.collect::<Result<Vec<_>>>()?;
        Ok(clause(keyword, terms.map(|_| list(&keys))))
    }

    pub fn order_by(&mut self, terms: Option<&[SortedColumn<'_>]>, fields: &[Field]) -> Result<String> {
        let mut parts = Vec::new();
        for term in terms.unwrap_or_default() {
            let key = self.term((&term.expr, fields), true, Self::sort_key)?;
            parts.push(self.sorted(term, &key));
        }
        Ok(clause("ORDER BY ", terms.map(|_| parts.join(", "))))
    }

    /// SQLite sorts NULL below every value, and PostgreSQL above.
    fn sorted(&mut self, term: &SortedColumn<'_>, key: &Typed) -> String {
        let nulls =
            match &term.nulls {
                None if self.postgres && !key.not_null && self.place != Place::Index => Some(self.edit(
                    if term.order == Some(SortOrder::Desc) { "NULLS FIRST" } else { "NULLS LAST" }.into(),
                )),
                nulls => nulls.as_ref().map(show),
            };
        format!("{}{}{}", key.sql, clause("", term.order.as_ref().map(show)), clause("", nulls))
    }

    /// A number of rows.
    pub fn count(&mut self, expr: &Expr<'_>) -> Result<String> {
        let value = self.expression(expr)?;
        self.infer(&value, Kind::Int8);
        Ok(self.plain(value).sql)
    }

    /// The operand of `LIMIT` or `OFFSET`. PostgreSQL rounds it and ignores NULL, as SQLite ignores -1.
    fn bound(&mut self, expr: &Expr<'_>) -> Result<String> {
        if !self.postgres || expr.is_integer().is_some() {
            return self.count(expr);
        }
        self.scopes.push(Scope { is_limit: true, ..Scope::default() });
        let value = self.expression(expr);
        self.scopes.pop();
        let mut value = value?;
        self.infer(&value, Kind::Int8);
        if value.kind.is_number() && !value.kind.is_integer() {
            value = self.cast(value, Kind::Int8.into(), "int8")?;
        }
        Ok(self.edit(format!("coalesce({}, -1)", value.sql)))
    }

    pub fn limit(&mut self, limit: Option<&Limit<'_>>) -> Result<String> {
        let Some(limit) = limit else {
            return Ok(String::new());
        };
        let (count, offset) = match (&limit.expr, &limit.offset) {
            (Expr::FunctionCall { name, args: Some([offset]), .. }, Some(count))
                if name.0 == OFFSET_FIRST =>
            {
                (count, Some(offset))
            }
            (count, offset) => (count, offset.as_ref()),
        };
        let offset = offset.map(|offset| self.bound(offset)).transpose()?;
        Ok(format!(" LIMIT {}{}", self.bound(count)?, clause("OFFSET ", offset)))
    }

    /// SQLite orders a compound query only by its columns, so any other key needs an outer query.
    pub fn order_compound(
        &mut self,
        query: &mut Query,
        terms: &[SortedColumn<'_>],
        first: &OneSelect<'_>,
    ) -> Result<()> {
        let written = match first {
            OneSelect::Select { columns, .. } if columns.len() == query.fields.len() => *columns,
            _ => &[],
        };
        let (references, mut inner, mut outer, mut needs_outer) =
            (query.references(), Vec::new(), Vec::new(), false);
        for term in terms {
            let same = |column: &ResultColumn<'_>| match column {
                ResultColumn::Expr(expr, _) => *expr == term.expr,
                _ => false,
            };
            let labelled = self.labelled(&term.expr, &query.fields, true);
            let index = referenced(&term.expr, &query.fields, true).or_else(|| written.iter().position(same));
            self.edits += usize::from(labelled.is_some() && labelled != index);
            let Some(index) = labelled.or(index) else {
                let analyzed = self.expression(&term.expr)?;
                inner.push(self.sorted(term, &analyzed));
                continue;
            };
            let key = self.sort_key(references[index].clone())?;
            needs_outer |= key.sql != references[index].sql;
            outer.push(self.sorted(term, &key));
            inner.push(self.sorted(term, &Typed { sql: (index + 1).to_string(), ..key }));
        }
        if needs_outer && outer.len() == inner.len() {
            let names: Vec<_> = query.fields.iter().map(|field| field.name.clone()).collect();
            query.sql =
                format!("{} ORDER BY {}", self.reselect(query, &references, &names), outer.join(", "));
        } else if needs_outer {
            return Err(unsupported("order this compound query by the names or positions of its columns"));
        } else if !inner.is_empty() {
            query.sql += &format!(" ORDER BY {}", inner.join(", "));
        }
        Ok(())
    }
}

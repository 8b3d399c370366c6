//! A grouped query may use a column only in an aggregate, in a grouping expression, or with the primary key of
//! its table. SQLite would take any other column from an arbitrary row of the group.
//!
//! The analysis notes each reference to a column, and a hash of each expression around it, which is its *shape*.
//! The end of a query checks the references that no aggregate has taken.

use super::names::as_cast;
use super::ordering::referenced;
use super::scope::Field;
use super::{Analyzer, Place, Result, lowercase, show};
use crate::Error;
use crate::sql::Declared;
use sqlite3_parser::ast::{Expr, Literal, Operator};
use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;

const AGGREGATES: &str = "count sum avg total min max bool_and bool_or every string_agg group_concat \
    json_group_array json_group_object jsonb_group_array jsonb_group_object";

/// A column, by the indexes of its scope, its source and its field.
#[derive(Clone, Copy, Hash)]
pub struct Reference {
    pub depth: usize,
    pub source: usize,
    pub field: usize,
    /// Whether it is the column of a `RIGHT` or `FULL JOIN`'s `USING`, which differs from that of the left side.
    pub is_merged: bool,
}

/// The state for a whole statement.
#[derive(Default)]
pub struct Grouping {
    /// In the order of the analysis. A reference becomes `None` once it is known to be valid.
    references: Vec<Option<Reference>>,
    /// The shape of each expression that has references, and their indexes.
    expressions: Vec<(u64, Range<usize>)>,
    /// The shapes of the operands that are complete, while their expression is not.
    shapes: Vec<u64>,
}

/// The lengths of the lists in [`Grouping`] at the start of an expression or a query.
#[derive(Clone, Copy, Default)]
pub struct Mark {
    references: usize,
    expressions: usize,
    shapes: usize,
}

/// The state for one query.
#[derive(Default)]
pub struct Groups {
    pub start: Mark,
    pub has_group_by: bool,
    /// Whether it has `HAVING` or an aggregate.
    pub is_aggregated: bool,
    /// The shapes of its grouping expressions.
    pub keys: Vec<u64>,
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

pub fn is_aggregate(expr: &Expr<'_>) -> bool {
    let (name, count, tail) = match expr {
        Expr::FunctionCall { name, args, filter_over, .. } => (name, args.map_or(0, <[_]>::len), filter_over),
        Expr::FunctionCallStar { name, filter_over } => (name, 0, filter_over),
        _ => return false,
    };
    let name = lowercase(name.0);
    let is_scalar = count > 1 && matches!(name.as_str(), "min" | "max");
    let is_window = tail.as_ref().is_some_and(|tail| tail.over_clause.is_some());
    !is_scalar && !is_window && AGGREGATES.split(' ').any(|known| known == name)
}

/// Equal expressions have equal shapes, whatever their parentheses and the spelling of their columns and casts.
fn shape(expr: &Expr<'_>, operands: &[u64]) -> u64 {
    // These operations have several spellings.
    let operation = match expr {
        Expr::FunctionCall { name, args: Some([_]), .. } if name.0 == "date" => Some("date".into()),
        Expr::IsNull(_) | Expr::Binary(_, Operator::Is, Expr::Literal(Literal::Null)) => {
            Some("isnull".into())
        }
        Expr::NotNull(_) | Expr::Binary(_, Operator::IsNot, Expr::Literal(Literal::Null)) => {
            Some("notnull".into())
        }
        _ => as_cast(expr).map(|(_, name)| Declared::of_column(&name).to_string()),
    };
    if let Some(operation) = operation {
        return hash((operation, operands.first()));
    }

    // The analysis reads some constant operands directly, so they are part of the label.
    let keyword = |operand: &Expr<'_>| match operand {
        Expr::Literal(Literal::Null | Literal::Numeric(_)) => show(operand),
        Expr::Id(name) if matches!(name.0, "true" | "false") => name.0.into(),
        _ => String::new(),
    };
    let label = match (expr, operands) {
        (Expr::Id(_) | Expr::Qualified(..) | Expr::DoublyQualified(..) | Expr::Parenthesized(_), [only]) => {
            return *only;
        }
        (Expr::Unary(operator, operand), []) => show(operator) + &keyword(operand),
        (Expr::Unary(operator, _), _) => show(operator),
        (Expr::Binary(_, operator, right), [_]) => show(operator) + &keyword(right),
        (Expr::Binary(_, operator, _), _) => show(operator),
        (Expr::FunctionCall { name, .. }, _) => lowercase(name.0),
        (Expr::Between { not, .. } | Expr::InList { not, .. }, _) => not.to_string(),
        (Expr::Like { not, op, .. }, _) => format!("{not} {op:?}"),
        (Expr::Case { base, .. }, _) => base.is_some().to_string(),
        (Expr::Collate(_, name), _) => lowercase(name),
        (Expr::Parenthesized(_), _) => String::new(),
        _ => show(expr),
    };
    hash((std::mem::discriminant(expr), label, operands))
}

impl Grouping {
    pub fn mark(&self) -> Mark {
        Mark {
            references: self.references.len(),
            expressions: self.expressions.len(),
            shapes: self.shapes.len(),
        }
    }

    /// The shape of the latest expression, if a query with `GROUP BY` contains it.
    pub fn last_shape(&self) -> u64 {
        self.shapes.last().copied().unwrap_or_default()
    }

    /// Accepts the references to one scope in a range.
    fn accept(&mut self, range: Range<usize>, depth: usize) {
        for slot in &mut self.references[range] {
            slot.take_if(|reference| reference.depth == depth);
        }
    }
}

impl Analyzer<'_> {
    fn checks_groups(&self) -> bool {
        self.has_current_rules() && self.place == Place::Statement && !self.catalog.is_partial()
    }

    /// Notes a reference, and returns its shape.
    pub fn note_reference(&mut self, reference: Reference) -> u64 {
        if !self.checks_groups() {
            return 0;
        }

        let column = &self.scopes[reference.depth].sources[reference.source].fields[reference.field];
        let reference = match column.right_side.filter(|_| reference.is_merged) {
            Some((source, field)) => Reference { source, field, is_merged: false, ..reference },
            None => reference,
        };

        let index = self.grouping.references.len();
        self.grouping.references.push(Some(reference));
        if !self.scopes.iter().any(|scope| scope.groups.has_group_by) {
            return 0;
        }

        let shape = hash(reference);
        self.grouping.expressions.push((shape, index..index + 1));
        self.grouping.shapes.push(shape);
        shape
    }

    /// Call this after the analysis of each expression.
    pub fn note_expression(&mut self, expr: &Expr<'_>, start: Mark) {
        if !self.checks_groups() {
            return;
        }
        let inside = start.references..self.grouping.references.len();

        // An aggregate belongs to the innermost query whose columns it reads.
        if is_aggregate(expr) {
            let open = self.grouping.references[inside.clone()].iter().flatten();
            let innermost = open.map(|reference| reference.depth).max();
            let depth = innermost.unwrap_or(self.scopes.len().saturating_sub(1));
            self.grouping.accept(inside.clone(), depth);
            if let Some(scope) = self.scopes.get_mut(depth) {
                scope.groups.is_aggregated = true;
            }
        }

        if self.scopes.iter().any(|scope| scope.groups.has_group_by) {
            let shape = shape(expr, &self.grouping.shapes[start.shapes..]);
            self.grouping.shapes.truncate(start.shapes);
            self.grouping.shapes.push(shape);
            if !inside.is_empty() {
                self.grouping.expressions.push((shape, inside));
            }
        }
    }

    /// Accepts the current query's references since a mark, because their clause precedes the grouping.
    pub fn accept_references(&mut self, start: Mark) {
        let range = start.references..self.grouping.references.len();
        self.grouping.accept(range, self.scopes.len().saturating_sub(1));
    }

    /// Notes the terms of `GROUP BY`, which may name result columns.
    pub fn note_keys(&mut self, terms: &[Expr<'_>], fields: &[Field]) -> Result<()> {
        if !self.checks_groups() {
            return Ok(());
        }

        for term in terms {
            let key = match self.labelled(term, fields, false).or_else(|| referenced(term, fields, false)) {
                Some(index) => fields[index].shape,
                None => {
                    self.operand(term)?;
                    self.grouping.last_shape()
                }
            };
            self.scope().groups.keys.push(key);
        }
        Ok(())
    }

    /// Call this at the end of each query, before its scope ends.
    pub fn check_groups(&mut self) -> Result<()> {
        let groups = std::mem::take(&mut self.scope().groups);
        let depth = self.scopes.len() - 1;
        if groups.has_group_by || groups.is_aggregated {
            let keys: HashSet<_> = groups.keys.into_iter().collect();
            for index in groups.start.expressions..self.grouping.expressions.len() {
                let (shape, inside) = self.grouping.expressions[index].clone();
                if keys.contains(&shape) {
                    self.grouping.accept(inside, depth);
                }
            }

            let open = self.grouping.references[groups.start.references..].iter().flatten();
            for reference in open.filter(|reference| reference.depth == depth) {
                self.check_dependence(*reference, &keys)?;
            }
        }
        self.accept_references(groups.start);
        Ok(())
    }

    /// Fails unless the query groups by the whole primary key of a column's table.
    fn check_dependence(&self, reference: Reference, keys: &HashSet<u64>) -> Result<()> {
        let source = &self.scopes[reference.depth].sources[reference.source];
        let is_grouped = |field| keys.contains(&hash(Reference { field, is_merged: false, ..reference }));
        let mut primary_key = (0..source.fields.len()).filter(|&at| source.fields[at].is_key).peekable();
        let is_base_column = !source.qualified && !reference.is_merged;
        if is_base_column && primary_key.peek().is_some() && primary_key.all(is_grouped) {
            return Ok(());
        }

        let name = source.fields[reference.field].postgres_name();
        let message =
            format!("column {name:.63} must appear in GROUP BY or be used in an aggregate function");
        Err(Error::new("42803", message))
    }
}

//! Translates the fields of a validated GraphQL operation into queries.

use super::document::{Document, Selected};
use super::names::{Member, Names, Root};
use crate::catalog::{Catalog, Column, Table};
use crate::execute::{Node, Shape, Step};
use crate::feed::{self, ChangeField, Cursor, PageField};
use crate::message::non_negative;
use crate::query::{Conflict, Field, Filter, OPERATORS, Operand, Order, Query, Row, Test, Write};
use crate::{Result, compile, search};
use async_graphql::{Name, Value};
use stead_database::{Error, numbers};

pub struct Planner<'a> {
    pub catalog: &'a Catalog,
    pub names: &'a [Names],
    pub document: &'a Document,
}

impl<'a> Planner<'a> {
    /// The table and the operation of a root field.
    pub fn root(&self, selected: &Selected) -> Result<(usize, Root)> {
        let name = selected.field.name.node.as_str();
        let find = |(table, names): (usize, &Names)| {
            Some((table, names.roots.iter().find(|(root, _)| root == name)?.1))
        };
        self.names.iter().enumerate().find_map(find).ok_or_else(|| unknown(name))
    }

    pub fn step(&self, selected: &Selected<'a>) -> Result<Step> {
        let (table, root) = self.root(selected)?;
        let argument = |name| self.option(selected, name);
        let objects = || {
            items(&argument("objects").unwrap_or_default())
                .iter()
                .map(|object| self.row(table, object))
                .collect::<Result<_>>()
        };
        let write = match root {
            Root::Rows => {
                return compile::select(&self.query(table, selected)?, None, Shape::List).map(Step::read);
            }
            Root::ByKey => {
                return compile::select(&self.by_key(table, selected)?, None, Shape::Object).map(Step::read);
            }
            Root::Count => {
                return Ok(Step::read(Node::scalar(compile::count(&self.query(table, selected)?, None)?)));
            }
            Root::Changes => return self.page(table, selected, self.cursor(selected)?),
            Root::Insert => Write::Insert(objects()?, None),
            Root::Upsert => {
                let columns = argument("on_conflict").unwrap_or(Value::List(Vec::new()));
                let columns =
                    items(&columns).iter().map(|name| Ok(self.column(table, text(name)?)?.name.clone()));
                let merge = argument("ignore_duplicates") != Some(Value::Boolean(true));
                Write::Insert(objects()?, Some(Conflict { columns: columns.collect::<Result<_>>()?, merge }))
            }
            Root::Update => Write::Update(self.row(table, &argument("set").unwrap_or_default())?),
            Root::Delete => Write::Delete,
        };
        compile::write(&self.query(table, selected)?, write, Some(Shape::List)).map(Step::write)
    }

    pub fn cursor(&self, selected: &Selected) -> Result<Cursor> {
        Ok(Cursor { after: self.number(selected, "after")?, limit: self.number(selected, "limit")? })
    }

    pub fn page(&self, table: usize, selected: &Selected<'a>, cursor: Cursor) -> Result<Step> {
        let type_name = &self.names[table].type_name;
        let change_field = |name: &str, selected: &Selected<'a>| {
            Ok(match name {
                "position" => ChangeField::Position,
                "time" => ChangeField::Time,
                "operation" => ChangeField::Operation,
                "key" => ChangeField::Key,
                "row" => ChangeField::Row(self.selection(table, selected)?),
                _ => ChangeField::Constant(format!("{type_name}Change")),
            })
        };
        let fields = self.children(selected, |name, selected| {
            Ok(match name {
                "position" => PageField::Position,
                "truncated" => PageField::Truncated,
                "changes" => PageField::Changes(self.children(selected, change_field)?),
                _ => PageField::Constant(format!("{type_name}ChangePage")),
            })
        })?;
        feed::page(self.catalog, self.table(table), cursor, &fields)
    }

    fn table(&self, table: usize) -> &'a Table {
        &self.catalog.tables[table]
    }

    fn column(&self, table: usize, name: &str) -> Result<&'a Column> {
        match self.names[table].member(name) {
            Some(Member::Column(index)) => Ok(&self.table(table).columns[index]),
            _ => Err(unknown(name)),
        }
    }

    /// An argument for which null means the same as its absence.
    fn option(&self, selected: &Selected, name: &str) -> Option<Value> {
        self.document.argument(selected.field, name).filter(|value| *value != Value::Null)
    }

    fn number(&self, selected: &Selected, name: &str) -> Result<Option<i64>> {
        self.option(selected, name).map(|value| non_negative(&json(&value)?, name)).transpose()
    }

    fn children<T>(
        &self,
        selected: &Selected<'a>,
        plan: impl Fn(&str, &Selected<'a>) -> Result<T>,
    ) -> Result<Vec<(String, T)>> {
        let child = |child: &Selected<'a>| {
            Ok((child.field.response_key().to_string(), plan(&child.field.name.node, child)?))
        };
        self.document.fields(&selected.children)?.iter().map(child).collect()
    }

    /// A query with the selected fields.
    fn selection(&self, table: usize, selected: &Selected<'a>) -> Result<Query<'a>> {
        let (Table { columns, relations, .. }, names) = (self.table(table), &self.names[table]);
        let fields = self.children(selected, |name, child| {
            let related = |index: usize| self.query(relations[index].target, child);
            Ok(match names.member(name) {
                Some(Member::Column(index)) => Field::Value(Operand::new(&columns[index])),
                Some(Member::Relation(index)) => Field::Rows(&relations[index], related(index)?),
                Some(Member::RelationCount(index)) => Field::RowCount(&relations[index], related(index)?),
                None if name == "__typename" => Field::Constant(names.type_name.clone()),
                None => return Err(unknown(name)),
            })
        })?;
        Ok(Query { fields, ..Query::new(self.table(table)) })
    }

    /// A query with the selected fields, filter, order and page.
    fn query(&self, table: usize, selected: &Selected<'a>) -> Result<Query<'a>> {
        let mut query = self.selection(table, selected)?;
        if let Some(filter) = self.document.argument(selected.field, "where") {
            query.filters.push(self.filter(table, &filter)?);
        }
        for item in self.option(selected, "order_by").iter().flat_map(items) {
            for (name, direction) in members(item)?.filter(|(_, direction)| **direction != Value::Null) {
                let direction = text(direction)?;
                let found = super::types::DIRECTIONS.into_iter().find(|(name, ..)| *name == direction);
                let (_, descending, nulls_first) = found.ok_or_else(|| unknown(direction))?;
                let operand = Operand::new(self.column(table, name)?);
                query.order.push(Order { embedded: None, operand, descending, nulls_first });
            }
        }
        (query.limit, query.offset) =
            (self.number(selected, "limit")?, self.number(selected, "offset")?.unwrap_or(0));
        Ok(query)
    }

    fn by_key(&self, table: usize, selected: &Selected<'a>) -> Result<Query<'a>> {
        let mut query = self.selection(table, selected)?;
        for (name, _) in &selected.field.arguments {
            let column = self.column(table, &name.node)?;
            let value = self.document.argument(selected.field, &name.node).unwrap_or_default();
            query.filters.push(condition(column, "eq", &value)?);
        }
        Ok(query)
    }

    fn filter(&self, table: usize, filter: &Value) -> Result<Filter<'a>> {
        let Table { columns, relations, .. } = self.table(table);
        if *filter == Value::Null {
            return Err(Error::invalid("A filter cannot be null; {} matches all rows"));
        }

        // Clients leave an empty object where they drop an undefined value from their variables.
        let require_condition = |name: &str, value: &Value| match value {
            Value::Object(members) if members.is_empty() => {
                Err(Error::invalid(format!("\"{name}\" has an empty condition; complete it or leave it out")))
            }
            _ => Ok(()),
        };
        let operand = |name: &str, value: &Value| {
            require_condition(name, value).and_then(|()| self.filter(table, value))
        };
        let each = |name: &str, list: &Value| {
            items(list).iter().map(|item| operand(name, item)).collect::<Result<Vec<_>>>()
        };

        let filters = members(filter)?.map(|(name, value)| {
            Ok(match (name.as_str(), self.names[table].member(name)) {
                ("_and", _) => Filter::All(each("_and", value)?),
                ("_or", _) => Filter::Any(each("_or", value)?),
                ("_not", _) => operand("_not", value)?.negate_if(true),
                (_, Some(Member::Column(index))) => {
                    require_condition(name.as_str(), value)?;
                    let conditions =
                        members(value)?.map(|(operator, value)| condition(&columns[index], operator, value));
                    Filter::All(conditions.collect::<Result<_>>()?)
                }
                (_, Some(Member::Relation(index))) => {
                    let relation = &relations[index];
                    let filters = vec![self.filter(relation.target, value)?];
                    Filter::Exists(relation, Query { filters, ..Query::new(self.table(relation.target)) })
                }
                _ => return Err(unknown(name)),
            })
        });
        filters.collect::<Result<_>>().map(Filter::All)
    }

    fn row(&self, table: usize, object: &Value) -> Result<Row<'a>> {
        let cell = |(name, value): (&Name, &Value)| {
            let column = self.column(table, name)?;
            Ok((column, column.assign(&json(value)?)?))
        };
        members(object)?.map(cell).collect()
    }
}

fn condition<'a>(column: &'a Column, operator: &str, value: &Value) -> Result<Filter<'a>> {
    let test = match (operator, value) {
        (_, Value::Null) => {
            return Err(Error::invalid(format!("\"{operator}\" cannot compare with null; use is_null")));
        }
        ("is_null", Value::Boolean(is_null)) => Test::Is(if *is_null { "NULL" } else { "NOT NULL" }),
        ("in", _) => {
            Test::In(items(value).iter().map(|item| sql_value(column, item)).collect::<Result<_>>()?)
        }
        ("like" | "ilike", _) => {
            Test::Like { pattern: text(value)?.into(), ignore_case: operator == "ilike" }
        }
        ("search", _) => Test::Match(search::web_search(text(value)?)?),
        _ => {
            let (_, sql) =
                OPERATORS.iter().find(|(name, _)| *name == operator).ok_or_else(|| unknown(operator))?;
            Test::Compare(sql, sql_value(column, value)?)
        }
    };
    Ok(Filter::Test(Operand::new(column), test))
}

fn sql_value(column: &Column, value: &Value) -> Result<stead_database::Value> {
    column.filter_json(&json(value)?)
}

fn json(value: &Value) -> Result<String> {
    let text = serde_json::to_string(value).map_err(|error| Error::invalid(error.to_string()))?;
    Ok(numbers::restore(&text).into_owned())
}

/// GraphQL accepts a single value in place of a list.
fn items(value: &Value) -> &[Value] {
    match value {
        Value::List(items) => items,
        single => std::slice::from_ref(single),
    }
}

fn members(value: &Value) -> Result<impl Iterator<Item = (&Name, &Value)>> {
    match value {
        Value::Object(members) => Ok(members.iter()),
        _ => Err(Error::invalid(format!("Expected an input object, found {:.60}", value.to_string()))),
    }
}

fn text(value: &Value) -> Result<&str> {
    match value {
        Value::String(text) => Ok(text),
        Value::Enum(name) => Ok(name),
        _ => Err(Error::invalid(format!("Expected a string, found {:.60}", value.to_string()))),
    }
}

fn unknown(name: &str) -> Error {
    Error::new("42703", format!("Unknown name \"{name}\""))
}

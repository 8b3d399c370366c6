//! Parses PostgREST's `select`, `order`, paging and filter parameters into a query.

use super::filter;
use super::scanner::Scanner;
use crate::Result;
use crate::catalog::{Catalog, Relation, Table};
use crate::json::json_string;
use crate::message::non_negative;
use crate::query::{Field, Filter, Operand, Order, Query, check_depth, too_complex};
use std::sync::Arc;
use stead_database::Error;

const MAX_FIELDS: usize = 2000;

pub fn parse<'a>(
    catalog: &'a Catalog,
    table: &'a Table,
    parameters: &[(String, String)],
) -> Result<Query<'a>> {
    let select = parameters.iter().rfind(|(key, value)| key == "select" && !value.is_empty());
    let mut scanner = Scanner::new(select.map_or("*", |(_, value)| value));
    let mut query = Query::new(table);
    let mut parser = SelectParser { catalog, fields: 0 };
    scanner.separated(|scanner| parser.item(scanner, &mut query, 0))?;
    scanner.finish()?;
    for (key, value) in parameters.iter().filter(|(key, _)| key != "select") {
        let (mut key, mut value) = (Scanner::new(key), Scanner::new(value));
        apply(&mut query, &mut key, &mut value)?;
        key.finish()?;
        value.finish()?;
    }
    Ok(query)
}

struct SelectParser<'a> {
    catalog: &'a Catalog,
    fields: usize,
}

impl<'a> SelectParser<'a> {
    fn item(&mut self, scanner: &mut Scanner, query: &mut Query<'a>, depth: usize) -> Result<()> {
        check_depth(depth)?;
        let table = query.table;
        self.fields += if scanner.rest.starts_with('*') { table.columns.len() } else { 1 };
        if self.fields > MAX_FIELDS {
            return Err(too_complex(format_args!("it selects more than {MAX_FIELDS} fields")));
        }
        if scanner.eat("*") {
            let columns = table.visible_columns();
            query
                .fields
                .extend(columns.map(|column| (column.name.clone(), Field::Value(Operand::new(column)))));
            return Ok(());
        }
        let (mut alias, mut name) = (None, scanner.name()?);
        if !scanner.rest.starts_with("::") && scanner.eat(":") {
            alias = Some(std::mem::replace(&mut name, scanner.name()?));
        }
        let field = if name == "count" && (scanner.eat("()") || table.column("count").is_err()) {
            Field::Count
        } else if scanner.rest.starts_with(['!', '(']) {
            self.embed(scanner, query, &name, depth)?
        } else {
            let mut operand = operand(scanner, table, &mut name)?;
            if scanner.eat("::") {
                scanner.expect("text")?;
                operand.as_text = true;
            }
            Field::Value(operand)
        };
        query.fields.push((alias.unwrap_or(name), field));
        Ok(())
    }

    fn embed(
        &mut self,
        scanner: &mut Scanner,
        query: &mut Query<'a>,
        name: &str,
        depth: usize,
    ) -> Result<Field<'a>> {
        let mut hint = None;
        while scanner.eat("!") {
            match scanner.name()? {
                word if word == "inner" => query.filters.push(Filter::Embedded(query.fields.len())),
                word if word == "left" => {}
                word => hint = Some(word),
            }
        }
        let relation = self.relation(query.table, name, hint.as_deref())?;
        let mut inner = Query::new(&self.catalog.tables[relation.target]);
        scanner.expect("(")?;
        if !scanner.eat(")") {
            scanner.separated(|scanner| self.item(scanner, &mut inner, depth + 1))?;
            scanner.expect(")")?;
        }
        Ok(Field::Rows(relation, inner))
    }

    /// Finds a relation by its target table or by its foreign key column.
    fn relation(&self, table: &'a Table, name: &str, hint: Option<&str>) -> Result<&'a Relation> {
        let matches = |relation: &&Relation| {
            let target = &self.catalog.tables[relation.target].name;
            // In a table that references itself, the table's name means the referencing rows.
            let by_table = target == name && !(relation.is_outgoing && *target == table.name);
            let owner = if relation.is_outgoing { &table.name } else { target };
            (by_table || (relation.is_outgoing && relation.hint == name))
                && hint.is_none_or(|hint| {
                    hint == relation.hint || hint == format!("{owner}_{}_fkey", relation.hint)
                })
        };
        match table.relations.iter().filter(matches).collect::<Vec<_>>().as_slice() {
            [relation] => Ok(relation),
            [] => Err(Error::new(
                "PGRST200",
                format!("No foreign key relates \"{}\" to \"{name}\"", table.name),
            )),
            several => {
                let choices: Vec<_> =
                    several.iter().map(|relation| format!("{name}!{}", relation.hint)).collect();
                Err(Error::new(
                    "PGRST201",
                    format!("The relation \"{name}\" is ambiguous; use {}", choices.join(" or ")),
                ))
            }
        }
    }
}

/// Parses the JSON path that may follow a column's name, and replaces the name with the path's last key.
pub fn operand<'a>(scanner: &mut Scanner, table: &'a Table, name: &mut String) -> Result<Operand<'a>> {
    let mut operand = Operand::new(table.column(name)?);
    while !operand.as_text && scanner.eat("->") {
        operand.as_text = scanner.eat(">");
        let (is_quoted, key) = (scanner.rest.starts_with('"'), scanner.name()?);
        let path = Arc::make_mut(operand.path.get_or_insert_with(|| Arc::new("$".into())));
        match key.parse::<i32>() {
            Ok(index) if !is_quoted => *path += &format!("[{}{index}]", if index < 0 { "#" } else { "" }),
            _ => {
                let is_plain = !key.is_empty() && key.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
                *path += &format!(".{}", if is_plain { key.clone() } else { json_string(&key) });
                *name = key;
            }
        }
    }
    Ok(operand)
}

/// The index of an embedded relation, by its alias or else by its table.
pub fn find_embedded(query: &Query, name: &str) -> Result<usize> {
    let find = |by_table: bool| {
        query.fields.iter().position(|(key, field)| {
            matches!(field, Field::Rows(_, inner) if name == if by_table { &inner.table.name } else { key })
        })
    };
    let index = find(false).or_else(|| find(true));
    index.ok_or_else(|| {
        Error::new("PGRST108", format!("\"{name}\" is not an embedded relation in the select parameter"))
    })
}

/// Applies one parameter to the query, or to the embedded query that its key names.
fn apply(query: &mut Query, key: &mut Scanner, value: &mut Scanner) -> Result<()> {
    match key.rest {
        "limit" => query.limit = Some(non_negative(value.take(value.rest.len()), "limit")?),
        "offset" => query.offset = non_negative(value.take(value.rest.len()), "offset")?,
        "order" => query.order = value.separated(|scanner| order(scanner, query))?,
        "and" | "or" | "not.and" | "not.or" => {
            let group = filter::group(value, query, key.rest.ends_with("or"), 0)?;
            query.filters.push(group.negate_if(key.rest.starts_with("not.")));
        }
        _ => {
            let name = key.name()?;
            if key.eat(".") {
                let index = find_embedded(query, &name)?;
                if let Field::Rows(_, inner) = &mut query.fields[index].1 {
                    return apply(inner, key, value);
                }
            }
            let subject = filter::subject(key, query, name)?;
            query.filters.push(filter::condition(value, subject, false)?);
            return Ok(());
        }
    }
    key.take(key.rest.len());
    Ok(())
}

fn order<'a>(scanner: &mut Scanner, query: &Query<'a>) -> Result<Order<'a>> {
    let (mut name, mut table, mut embedded) = (scanner.name()?, query.table, None);
    if scanner.eat("(") {
        let index = find_embedded(query, &name)?;
        match &query.fields[index].1 {
            Field::Rows(relation, inner) if relation.is_to_one => {
                (table, embedded) = (inner.table, Some(index))
            }
            _ => {
                return Err(Error::new(
                    "PGRST118",
                    format!("Cannot order by \"{name}\", which is a to-many relation"),
                ));
            }
        }
        name = scanner.name()?;
    }
    let operand = operand(scanner, table, &mut name)?;
    if embedded.is_some() {
        scanner.expect(")")?;
    }
    let descending = !scanner.eat(".asc") && scanner.eat(".desc");
    let nulls_first = scanner.eat(".nullsfirst") || (!scanner.eat(".nullslast") && descending);
    Ok(Order { embedded, operand, descending, nulls_first })
}

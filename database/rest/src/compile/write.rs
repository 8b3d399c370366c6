//! Compiles inserts, updates and deletes.

use super::{Builder, MAX_STATEMENT_BYTES, list, outputs};
use crate::Result;
use crate::catalog::Table;
use crate::execute::{Node, Shape, Sql};
use crate::query::{Conflict, Filter, Query, Row, Write, too_complex};
use stead_database::{Error, quote};

const MAX_INSERT_ROWS: usize = 10_000;

/// Changes rows. With a shape, the result contains the query's fields for each affected row.
pub fn write(query: &Query, write: Write, shape: Option<Shape>) -> Result<Node> {
    if !query.order.is_empty() || query.limit.is_some() || query.offset > 0 {
        return Err(Error::new("0A000", "A write does not support order, limit or offset"));
    }
    let (columns, fields) = outputs(query)?;
    let returning = shape.map(|_| format!(" RETURNING {}", columns.join(", "))).unwrap_or_default();
    let table = quote(&query.table.name);
    let statements = match write {
        Write::Insert(..) if !query.filters.is_empty() => {
            Err(Error::new("0A000", "An insert does not support filters"))
        }
        Write::Insert(rows, conflict) => insert(query.table, rows, conflict, &returning),
        Write::Update(row) if row.is_empty() => Err(Error::invalid("An update must set at least one column")),
        Write::Update(row) => filtered(query, &format!("UPDATE {table} AS t0 SET"), row, &returning),
        Write::Delete => filtered(query, &format!("DELETE FROM {table} AS t0"), Vec::new(), &returning),
    }?;
    Ok(Node { statements, fields, shape: shape.unwrap_or(Shape::List) })
}

fn filtered(query: &Query, head: &str, row: Row, returning: &str) -> Result<Vec<Sql>> {
    if query.filters.iter().all(Filter::is_empty) {
        return Err(Error::new("21000", "An update or delete requires a filter"));
    }
    let assignments = row.into_iter().map(|(column, value)| (format!("{} = ?", quote(&column.name)), value));
    let (assignments, parameters): (Vec<_>, Vec<_>) = assignments.unzip();
    let mut builder = Builder { parameters, ..Builder::default() };
    let conditions = builder.conditions(query, None, 0)?;
    let text = format!("{head} {} WHERE {conditions}{returning}", assignments.join(", "));
    Ok(vec![Sql::typed(text, builder.parameters)])
}

/// Consecutive rows with the same columns share a statement.
fn insert(
    table: &Table,
    rows: Vec<Row>,
    mut conflict: Option<Conflict>,
    returning: &str,
) -> Result<Vec<Sql>> {
    check_insert_size(rows.len())?;
    if let Some(Conflict { columns, .. }) = &mut conflict {
        if columns.is_empty() {
            columns.clone_from(&table.primary_key);
        }
        columns.iter().try_for_each(|name| table.column(name).map(drop))?;
    }
    let (mut statements, mut previous, mut bytes) = (Vec::<Sql>::new(), Vec::new(), 0);
    for row in rows {
        let (names, values): (Vec<_>, Vec<_>) =
            row.into_iter().map(|(column, value)| (&column.name, value)).unzip();
        if let Some(statement) = statements.last_mut().filter(|_| names == previous) {
            statement.bindings.push(values);
            continue;
        }
        let mut text = format!("INSERT INTO {} ", quote(&table.name));
        if names.is_empty() {
            text += "DEFAULT VALUES";
        } else {
            text += &format!("({}) VALUES ({})", list("", &names), vec!["?"; names.len()].join(", "));
            text += &conflict.as_ref().map(|conflict| upsert(conflict, &names)).unwrap_or_default();
        }
        text += returning;
        bytes += text.len();
        if bytes > MAX_STATEMENT_BYTES {
            return Err(too_complex("too many rows differ in their columns; insert fewer at once"));
        }
        statements.push(Sql::typed(text, values));
        previous = names;
    }
    Ok(statements)
}

pub fn check_insert_size(rows: usize) -> Result<()> {
    match rows > MAX_INSERT_ROWS {
        true => Err(Error::new("54000", format!("An insert is limited to {MAX_INSERT_ROWS} rows"))),
        false => Ok(()),
    }
}

fn upsert(conflict: &Conflict, names: &[&String]) -> String {
    let target = match conflict.columns.as_slice() {
        [] => String::new(),
        columns => format!("({})", list("", columns)),
    };
    match conflict.merge {
        true => format!(
            " ON CONFLICT {target} DO UPDATE SET ({}) = ({})",
            list("", names),
            list("excluded.", names)
        ),
        false => format!(" ON CONFLICT {target} DO NOTHING"),
    }
}

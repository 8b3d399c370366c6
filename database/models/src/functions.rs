//! SQL functions: `time_bucket`, `graph_traverse` and `graph_path`.

use crate::graph::{Direction, Walk};
use crate::series::times;
use clap::ValueEnum;
use serde_json::{Value as Json, json};
use stead_database::rusqlite::functions::{Context, FunctionFlags};
use stead_database::rusqlite::types::ValueRef;
use stead_database::rusqlite::{self, Connection};
use stead_database::{Error, Value};

pub fn register(db: &Connection) -> rusqlite::Result<()> {
    let failed = |error: Error| rusqlite::Error::UserFunctionError(error.message.into());
    let pure =
        FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_DETERMINISTIC | FunctionFlags::SQLITE_INNOCUOUS;
    db.create_scalar_function("time_bucket", 2, pure, move |call| time_bucket(call).map_err(failed))?;
    // A view cannot call a direct-only function, so a view named like a graph table cannot make these recurse.
    let direct = FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_DIRECTONLY;
    for arguments in 2..=4 {
        db.create_scalar_function("graph_traverse", arguments, direct, move |call| {
            walk(call, traverse).map_err(failed)
        })?;
    }
    for arguments in 2..=5 {
        db.create_scalar_function("graph_path", arguments, direct, move |call| {
            walk(call, path).map_err(failed)
        })?;
    }
    Ok(())
}

/// Rounds a time down. The result has the type of the time: nanoseconds, or text.
fn time_bucket(call: &Context<'_>) -> Result<Value, Error> {
    let width = match call.get_raw(0) {
        ValueRef::Integer(width) if width > 0 => width,
        ValueRef::Text(text) => times::duration(&String::from_utf8_lossy(text))?,
        _ => {
            return Err(Error::invalid(
                "the width of time_bucket must be a duration such as '5m', or a positive integer",
            ));
        }
    };
    match call.get_raw(1) {
        ValueRef::Null => Ok(Value::Null),
        ValueRef::Integer(time) => Ok(Value::Integer(times::bucket(width, time))),
        ValueRef::Text(text) => {
            let time = times::parse(&String::from_utf8_lossy(text))?;
            Ok(Value::Text(times::format(times::bucket(width, time))))
        }
        _ => Err(Error::invalid("the time of time_bucket must be an integer or text")),
    }
}

type Search = fn(Walk<'_>, &Context<'_>) -> Result<Option<Json>, Error>;

/// Runs a search whose third to fifth arguments are the optional label, direction and weight.
fn walk(call: &Context<'_>, search: Search) -> Result<Option<String>, Error> {
    let optional = |index| match index < call.len() {
        true => call.get::<Option<String>>(index),
        false => Ok(None),
    };
    let (label, direction, weight) = (optional(2)?, optional(3)?, optional(4)?);
    let direction = Direction::from_str(direction.as_deref().unwrap_or("out"), true)
        .map_err(|_| Error::invalid("the direction must be 'out', 'in' or 'both'"))?;
    #[allow(unsafe_code)]
    // SAFETY: The reference does not leave this call, which runs on the thread that is using the connection.
    let db = unsafe { call.get_connection() }?;
    let result = search(Walk::new(&db, label.as_deref(), direction, weight.as_deref()), call)?;
    Ok(result.map(|json| json.to_string()))
}

fn traverse(walk: Walk<'_>, call: &Context<'_>) -> Result<Option<Json>, Error> {
    let nodes = walk.traverse(&call.get::<String>(0)?, call.get(1)?)?.into_iter();
    Ok(Some(nodes.collect()))
}

fn path(walk: Walk<'_>, call: &Context<'_>) -> Result<Option<Json>, Error> {
    let path = walk.shortest_path(&call.get::<String>(0)?, &call.get::<String>(1)?)?;
    Ok(path.map(|path| json!(path.nodes)))
}

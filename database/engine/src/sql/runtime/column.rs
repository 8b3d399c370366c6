//! Comparison keys whose errors name the column that holds the value.

use super::convert::comparable;
use super::{Function, kind, string, take};
use crate::sql::Kind;
use crate::{Error, Value};

/// The arguments are the value, its type and the column's name.
pub(super) const FUNCTIONS: &[(&str, &[i32], Function)] =
    &[("stead_column_key", &[3], |values| column_key(take(values), kind(&values[1])?, string(&values[2])?))];

/// A stored value in the form that comparisons use. It fails if the value does not have the type.
fn column_key(value: Value, kind: Kind, column: &str) -> Result<Value, Error> {
    comparable(value, kind).map_err(|error| {
        let cause = error.message;
        let message = format!("Column \"{column}\" holds a value of another type: {cause}");
        Error::new(&error.sqlstate, message)
    })
}

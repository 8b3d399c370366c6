//! The value of an array parameter: a JSON array, which `json_each` turns into rows.
//!
//! Each element is a serialized value in hexadecimal, because JSON has no blobs and no exact floats.

use crate::{Error, Value, rpc};

/// `x IN (stead_elements($1))` tests the elements of an array parameter. The parameter may have a cast.
pub const ELEMENTS: &str = "stead_elements";

/// The value for the parameter of [`ELEMENTS`].
pub fn pack_elements(elements: &[Value]) -> Result<Value, Error> {
    let encode = |element| Ok(format!("\"{}\"", hex::encode(rpc::encode(element)?)));
    let encoded = elements.iter().map(encode).collect::<Result<Vec<_>, Error>>()?;
    Ok(Value::Text(format!("[{}]", encoded.join(","))))
}

/// The function `stead_element`, which restores one element.
pub fn unpack(values: &mut [Value]) -> Result<Value, Error> {
    let bytes = match &values[0] {
        Value::Text(digits) => hex::decode(digits).ok(),
        _ => None,
    };
    let element = bytes.and_then(|bytes| rpc::decode(&bytes).ok());
    element.ok_or_else(|| Error::invalid("the value is not an element of an array parameter"))
}

//! Protobuf messages of numbers and bytes, for the other small formats of IPFS (IPNS records).

use super::pb::{self, Fields, Value};

/// A field of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Field<'a> {
    /// A field number and its varint.
    Number(u64, u64),
    /// A field number and its bytes.
    Bytes(u64, &'a [u8]),
}

/// The maximum number of fields in a message.
const FIELDS_MAX: usize = 64;

/// Writes a number.
pub fn put_number(out: &mut Vec<u8>, field: u64, value: u64) {
    pb::put_number(out, field, value);
}

/// Writes bytes.
pub fn put_bytes(out: &mut Vec<u8>, field: u64, value: &[u8]) {
    pb::put_bytes(out, field, value);
}

/// Writes an unsigned varint, as CAR and protobuf use it.
pub fn put_varint(out: &mut Vec<u8>, value: u64) {
    pb::put_varint(out, value);
}

/// The fields of a message, in order. `None` if it is malformed.
pub fn fields(bytes: &[u8]) -> Option<Vec<Field<'_>>> {
    fields_up_to(bytes, FIELDS_MAX)
}

/// Like [`fields`], with a limit of `max` fields.
pub fn fields_up_to(bytes: &[u8], max: usize) -> Option<Vec<Field<'_>>> {
    let mut rest = Fields(bytes);
    let mut all = Vec::new();
    while let Some((number, value)) = rest.next()? {
        match value {
            Value::Number(value) => all.push(Field::Number(number, value)),
            Value::Bytes(bytes) => all.push(Field::Bytes(number, bytes)),
            Value::Other => {}
        }
        if all.len() > max {
            return None;
        }
    }
    Some(all)
}

impl<'a> Field<'a> {
    /// The bytes, if this is the wanted field.
    pub fn bytes(&self, wanted: u64) -> Option<&'a [u8]> {
        match self {
            Field::Bytes(number, bytes) if *number == wanted => Some(bytes),
            _ => None,
        }
    }

    /// The number, if this is the wanted field.
    pub fn number(&self, wanted: u64) -> Option<u64> {
        match self {
            Field::Number(number, value) if *number == wanted => Some(*value),
            _ => None,
        }
    }
}

//! The parts of the translator that the gateways share. They are not public API.

pub use super::allowed::constructs::{check_constructs, is_literal_type};
pub use super::allowed::grammar::classify_syntax_error;
pub use super::elements::{ELEMENTS, pack_elements};
pub use super::runtime::column::column_key;
pub use super::runtime::convert::text as value_text;
pub use super::runtime::temporal::zone::{Zone, Zones};
pub use super::runtime::text::glob;
pub use super::runtime::variants::check_input;
pub use super::types::REAL;

use super::lexer::{Kind, Token};
use super::{Declared, Dialect, Translation};
use crate::{Error, Value};

/// Converts text to the value that a column of the type stores.
pub fn parse_value(text: &str, to: Declared) -> Result<Value, Error> {
    to.parse(text)
}

/// [`Dialect::postgres`] with parameters that may be [`REAL`].
pub fn postgres_dialect(parameters: Vec<Declared>) -> Dialect {
    Dialect {
        postgres: true,
        parameters,
        ..Dialect::default()
    }
}

/// [`Translation::parameters`] with parameters that may be [`REAL`].
pub fn parameter_types(translation: &Translation) -> &[Declared] {
    &translation.parameter_types
}

/// Whether the token names a field of an interval.
pub fn is_interval_unit(token: &Token<'_>) -> bool {
    token.is_any("year month day hour minute second")
}

/// Whether the token can be the last one of an operand.
pub fn ends_operand(token: &Token<'_>) -> bool {
    match token.kind {
        Kind::Word => token.is_name(),
        Kind::Symbol => token.is(")"),
        _ => true,
    }
}

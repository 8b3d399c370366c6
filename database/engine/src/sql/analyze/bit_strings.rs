//! Refuses `x'ff'` where PostgreSQL would use it as a bit string. Everywhere else, it is SQLite's blob.

use super::typed::Typed;
use super::{Analyzer, Result, unsupported};
use crate::sql::Kind;

/// The functions and operators that PostgreSQL defines for a bit string, with another result than for bytes.
const OPERATIONS: &str = "length substring concat concat_ws format || & | ~ << >>";
const COMPARISONS: &str = "= is < <= > >=";

impl Analyzer<'_> {
    /// Whether a value may come from such a literal, possibly through a subquery or a conditional.
    fn may_be_bits(&self, value: &Typed) -> bool {
        self.has_blob_literal
            && self.is_new_postgres_text()
            && value.kind == Kind::Bytea
            && !value.declared
            && !value.is_column
            && value.parameter.is_none()
    }

    /// Checks a value that is converted to text or to a number.
    pub fn refuse_bits(&self, value: &Typed) -> Result<()> {
        if self.may_be_bits(value) {
            return Err(unsupported(r"bit strings are not supported; write bytes as '\xff'::bytea"));
        }
        Ok(())
    }

    /// Checks the operands of a function or an operator.
    pub fn refuse_bit_operation(&self, name: &str, operands: &[&Typed]) -> Result<()> {
        if !self.has_blob_literal {
            return Ok(());
        }

        let is_in = |names: &str| names.split(' ').any(|known| known == name);
        // PostgreSQL has no operation on both a bit string and `bytea`.
        let has_bytes = operands.iter().any(|value| value.kind == Kind::Bytea && !self.may_be_bits(value));
        // It reads a string next to a bit string as binary digits.
        let has_digits = operands.iter().any(|value| value.visible_kind() == Kind::Text);
        if is_in(OPERATIONS) && !(has_bytes && name == "||") || is_in(COMPARISONS) && has_digits {
            operands.iter().try_for_each(|value| self.refuse_bits(value))?;
        }
        Ok(())
    }
}

//! Compares a value with the elements of an array parameter.

use super::compare::Comparison;
use super::typed::Typed;
use super::{Analyzer, Result, unsupported};
use crate::sql::lexer::Tokens;
use crate::sql::{ELEMENTS, Edits, Kind};
use sqlite3_parser::ast::Expr;

impl Analyzer<'_> {
    /// Translates `x IN (stead_elements($1))`. Returns `None` for any other list.
    pub fn in_elements(&mut self, value: &Expr<'_>, not: bool, list: &[Expr<'_>]) -> Result<Option<Typed>> {
        let element = match list {
            [Expr::FunctionCall { name, args: Some([element]), .. }] if name.0 == ELEMENTS => element,
            _ => return Ok(None),
        };
        // The parameter has the type of one element, so it is inferred and converted as in `x = $1`.
        let sides = vec![self.side(value)?, self.side(element)?];
        let sql = self.align(sides, Comparison::Equality)?;
        let tokens = Tokens::new(&sql[1])?;
        let mut edits = Edits::default();
        let mut parameter = "";
        for at in (0..tokens.len()).filter(|&at| tokens.at(at).parameter().is_some()) {
            parameter = tokens.at(at).text;
            edits.replace(&tokens, at..at + 1, "stead_element(value)");
        }
        let Some(element) = edits.apply(tokens.sql) else {
            return Err(unsupported(format!("{ELEMENTS} takes a parameter")));
        };
        // A NULL array has the same result as an array of one NULL.
        let rows = format!("SELECT {element} FROM json_each(coalesce({parameter}, '[null]'))");
        let operator = if not { "NOT IN" } else { "IN" };
        let test = self.edit(format!("{} {operator} ({rows})", sql[0]));
        Ok(Some(Typed::new(test, Kind::Bool, false)))
    }
}

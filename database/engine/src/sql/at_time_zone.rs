//! Replaces `value AT TIME ZONE zone` with `timezone(zone, value)`.

use super::Edits;
use super::lexer::Tokens;
use crate::Error;

fn is_operator(tokens: &Tokens<'_>, at: usize) -> bool {
    tokens.at(at).is("at") && tokens.matches(at + 1, "time zone")
}

/// Casts bind more tightly, so they must already be calls.
pub fn desugar(tokens: &Tokens<'_>, edits: &mut Edits) -> Result<(), Error> {
    // The last operator of a chain is the outermost call, so its text is inserted first.
    for at in (1..tokens.len()).rev().filter(|&at| is_operator(tokens, at)) {
        let end = tokens.operand_end(at + 3).min(tokens.len());
        // Moving a `?` would change its number.
        if (at + 3..end).any(|inner| tokens.at(inner).is("?") || is_operator(tokens, inner)) {
            let message = "the zone of AT TIME ZONE cannot contain ? or another AT TIME ZONE";
            return Err(Error::new("0A000", message));
        }
        let start = chain_start(tokens, at)?;
        edits.replace(tokens, start..start, &format!(" timezone({}, ", tokens.text(at + 3..end)));
        edits.replace(tokens, at..end, ")");
    }
    Ok(())
}

/// The first token of an operator's left operand, which may contain earlier operators.
fn chain_start(tokens: &Tokens<'_>, mut at: usize) -> Result<usize, Error> {
    const MAX_CHAIN: usize = 8;
    for _ in 0..MAX_CHAIN {
        let start = tokens.operand_start(at - 1);
        // `zone (name)` looks like a call.
        let candidates = [start.saturating_sub(3), start.saturating_sub(2)];
        match candidates.into_iter().find(|&earlier| earlier > 0 && is_operator(tokens, earlier)) {
            Some(earlier) => at = earlier,
            None => return Ok(start),
        }
    }
    Err(Error::new("0A000", "too many AT TIME ZONE operators in a row"))
}

//! Asks whether a text is valid in PostgreSQL's grammar. Only ambiguous and failed statements pay for this.

use crate::Error;
use squawk_parser::{EntryPoint, LexedStr, StrStep};

/// The parser reads only the start of a longer statement.
const MAX_BYTES: usize = 16 << 10;
/// The parser's lookahead takes quadratic time in these two.
const MAX_NESTING: usize = 50;
const MAX_OPERATOR_LENGTH: usize = 8;
/// The parser has no limit on its recursion, and each byte can start a level.
const STACK_PER_BYTE: usize = 4 << 10;
const BASE_STACK: usize = 256 << 10;

pub const OPERATOR_CHARACTERS: &str = "=*<>+-/~!@#%^&|?`";

/// Messages of the lexer and the parsers. The analysis uses their SQLSTATE for other errors too.
const SYNTAX_ERRORS: [&str; 6] = [
    "unknown table option",
    "syntax error",
    "cannot parse",
    "incomplete input",
    "unrecognized token",
    "unterminated",
];

/// Turns a syntax error into a refusal if PostgreSQL would parse the statement.
pub fn classify_syntax_error(error: Error, sql: &str) -> Error {
    let is_syntax = (error.is("42601") || error.is("42000"))
        && SYNTAX_ERRORS.iter().any(|part| error.message.contains(part));
    if !is_syntax || accepts(sql) != Some(true) {
        return error;
    }
    Error::new("0A000", format!("this PostgreSQL syntax is not supported ({error})"))
}

/// `None` means that the statement is too large to decide, or that the parser failed.
pub fn accepts(sql: &str) -> Option<bool> {
    let stack = BASE_STACK + STACK_PER_BYTE * sql.len().min(MAX_BYTES);
    // The parser asserts its invariants, and a client's text must not end the connection.
    let result = stacker::maybe_grow(stack, stack, || std::panic::catch_unwind(|| parse(sql)));
    result.unwrap_or_else(|_| {
        tracing::warn!("the parser of PostgreSQL's grammar panicked");
        None
    })
}

fn parse(sql: &str) -> Option<bool> {
    let start = bounded(sql);
    let is_complete = start.len() == sql.len();
    let lexed = LexedStr::new(start);
    let output = EntryPoint::SourceFile.parse(&lexed.to_input());
    let mut has_error = is_complete && lexed.errors().next().is_some();
    lexed.intersperse_trivia(&output, &mut |step| {
        if let StrStep::Error { pos, .. } = step {
            // Cutting a statement causes errors near the cut.
            has_error |= is_complete || pos < start.len() / 2;
        }
    });
    if has_error {
        return Some(false);
    }
    is_complete.then_some(true)
}

/// The longest start of a text that is within the limits.
fn bounded(sql: &str) -> &str {
    let sql = &sql[..sql.floor_char_boundary(MAX_BYTES)];
    let lexed = LexedStr::new(sql);
    let mut depth = 0_usize;
    let mut operator_length = 0;
    for index in (0..).take_while(|&index| lexed.text_start(index) < sql.len()) {
        let token = &sql[lexed.text_range(index)];
        match token {
            "(" | "[" => depth += 1,
            ")" | "]" => depth = depth.saturating_sub(1),
            _ => {}
        }
        let is_operator = token.len() == 1 && OPERATOR_CHARACTERS.contains(token);
        operator_length = if is_operator { operator_length + 1 } else { 0 };
        if depth > MAX_NESTING || operator_length > MAX_OPERATOR_LENGTH {
            return &sql[..lexed.text_start(index)];
        }
    }
    sql
}

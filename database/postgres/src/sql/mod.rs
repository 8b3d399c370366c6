//! SQL text analysis. SQLite parses the statements; this code only looks at their tokens.

pub mod catalog;
pub mod command;
pub mod infer;
pub mod lexer;
pub mod rewrite;

/// Quotes a string literal.
fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

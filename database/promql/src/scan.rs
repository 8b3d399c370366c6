//! Prepares a query for `promql-parser`, which is not written for untrusted input.
//!
//! The parser recurses without a limit, panics on a duration out of range, and compiles every pattern as a
//! Rust regular expression of up to 10 MiB. So its tokens are checked first, and each matcher is replaced by
//! `="INDEX"`.

use crate::{Error, MAX_QUERY_BYTES, MatchOp, parse_duration, require_at_most, unsupported};
use lrpar::{Lexeme, Lexer};
use promql_parser::parser::token::{self, TokenType};
use promql_parser::util::{escape_string, unquote_string};
use std::ops::Range;

const MAX_NESTING: usize = 64;
/// Bounds the recursion of the parser and the evaluator.
const MAX_DEPTH: usize = 200;

/// The text inside one pair of parentheses.
#[derive(Default)]
struct Level {
    operators: usize,
    deepest_child: usize,
}

impl Level {
    /// An upper bound on the depth of its syntax tree, since its operators may form one chain.
    fn depth(&self) -> usize {
        self.operators + self.deepest_child
    }
}

/// A query without the values of its matchers, and their comparisons and values by index.
pub struct Scanned {
    pub text: String,
    pub matchers: Vec<(MatchOp, String)>,
}

pub fn syntax_error(message: String) -> Error {
    Error::Invalid(format!("parse error: {message:.200}"))
}

pub fn scan(query: &str) -> Result<Scanned, Error> {
    require_at_most(query.len(), MAX_QUERY_BYTES, "bytes in a query")?;
    let query = quote_raw_strings(query);
    let lexer = promql_parser::parser::lexer(&query).map_err(syntax_error)?;
    let lexemes = lexer.iter().flatten();
    let tokens: Vec<(token::TokenId, Range<usize>)> =
        lexemes.map(|lexeme| (lexeme.tok_id(), lexeme.span().start()..lexeme.span().end())).collect();
    let (mut text, mut matchers) = (String::new(), Vec::new());
    let (mut level, mut outer_levels, mut in_braces) = (Level::default(), Vec::new(), false);
    for (index, (id, span)) in tokens.iter().enumerate() {
        let neighbor = |offset| Some(tokens.get(index.checked_add_signed(offset)?)?.0);
        let mut word = query[span.clone()].to_owned();
        match *id {
            token::T_LEFT_PAREN => outer_levels.push(std::mem::take(&mut level)),
            token::T_RIGHT_PAREN => {
                let depth = level.depth() + 1;
                level = outer_levels.pop().unwrap_or_default();
                level.deepest_child = level.deepest_child.max(depth);
            }
            token::T_LEFT_BRACE | token::T_RIGHT_BRACE => in_braces = *id == token::T_LEFT_BRACE,
            token::T_STRING if in_braces => {
                let op = neighbor(-1).and_then(match_op);
                let op = op.ok_or_else(|| unsupported("a quoted metric or label name"))?;
                matchers.push((op, unquote_string(&word).map_err(syntax_error)?));
                word = format!("\"{}\"", matchers.len() - 1);
            }
            token::T_LOR if in_braces => return Err(unsupported("`or` between matchers")),
            id if in_braces && match_op(id).is_some() => word = "=".into(),
            token::T_DURATION => _ = parse_duration(&word)?,
            token::T_NUMBER => {
                let is_signed = matches!(neighbor(-1), Some(token::T_ADD | token::T_SUB));
                let before = neighbor(if is_signed { -2 } else { -1 });
                if matches!(before, Some(token::T_OFFSET | token::T_LEFT_BRACKET | token::T_COLON)) {
                    parse_duration(&word)?;
                }
            }
            // The parser knows this function by its name in Prometheus 3.
            token::T_IDENTIFIER if word == "holt_winters" && neighbor(1) == Some(token::T_LEFT_PAREN) => {
                word = "double_exponential_smoothing".into();
            }
            id => level.operators += usize::from(TokenType::new(id).is_operator()),
        }
        require_at_most(outer_levels.len(), MAX_NESTING, "levels of parentheses in a query")?;
        require_at_most(level.depth(), MAX_DEPTH, "chained or nested operations in a query")?;
        text.push_str(&word);
        text.push(' ');
    }
    Ok(Scanned { text, matchers })
}

fn match_op(id: token::TokenId) -> Option<MatchOp> {
    match id {
        token::T_EQL => Some(MatchOp::Equal),
        token::T_NEQ => Some(MatchOp::NotEqual),
        token::T_EQL_REGEX => Some(MatchOp::Regex),
        token::T_NEQ_REGEX => Some(MatchOp::NotRegex),
        _ => None,
    }
}

/// Rewrites strings in backticks with double quotes, because the lexer takes their backslashes for escapes.
fn quote_raw_strings(query: &str) -> String {
    let (mut output, mut rest) = (String::new(), query);
    while let Some(start) = rest.find(['`', '"', '\'', '#']) {
        let (opening, body) = (rest.as_bytes()[start], &rest[start + 1..]);
        let mut escaped = false;
        let end = body.bytes().position(|byte| match opening {
            b'#' => matches!(byte, b'\n' | b'\r'),
            b'`' => byte == opening,
            _ => {
                let closes = byte == opening && !escaped;
                escaped = byte == b'\\' && !escaped;
                closes
            }
        });
        let Some(end) = end else { break };
        match opening {
            b'`' => output.extend([&rest[..start], "\"", &escape_string(&body[..end]), "\""]),
            _ => output.push_str(&rest[..start + end + 2]),
        }
        rest = &body[end + 1..];
    }
    output + rest
}

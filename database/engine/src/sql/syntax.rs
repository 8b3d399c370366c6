//! Replaces the PostgreSQL syntax that SQLite's grammar lacks with function calls and operators that it has.
//!
//! This step needs no types and no schema. Its output is a valid statement by itself, which is what views
//! store.

use super::lexer::{Kind, Range, Tokens};
use super::literal;
use super::types::{self, Declared};
use crate::Error;
use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};

/// Replacements for ranges of a statement's text.
#[derive(Default)]
pub struct Edits(BTreeMap<usize, (usize, String)>);

impl Edits {
    /// Replaces a range of tokens. An empty range inserts the text before its token.
    pub fn replace(&mut self, tokens: &Tokens<'_>, range: Range, text: &str) {
        let start = tokens.at(range.start).start;
        self.add(start, start + tokens.text(range).len(), text);
    }

    /// Inserts text after a token.
    pub fn append(&mut self, tokens: &Tokens<'_>, at: usize, text: &str) {
        self.add(tokens.at(at).end(), 0, text);
    }

    fn add(&mut self, start: usize, end: usize, text: &str) {
        let edit = self.0.entry(start).or_default();
        edit.0 = end.max(edit.0);
        edit.1 += text;
    }

    /// The new text, or `None` if there are no edits.
    pub fn apply(self, sql: &str) -> Option<String> {
        if self.0.is_empty() {
            return None;
        }
        let (mut output, mut copied) = (String::new(), 0);
        for (start, (end, text)) in self.0 {
            output += &sql[copied..start.max(copied)];
            output += &text;
            copied = end.max(start).max(copied);
        }
        Some(output + &sql[copied..])
    }
}

type Pass = fn(&Tokens<'_>, &mut Edits) -> Result<(), Error>;

/// Returns the statement in SQLite's grammar, or `None` if it needs no change.
pub fn desugar(tokens: &Tokens<'_>) -> Result<Option<String>, Error> {
    apply(tokens, &[keywords, casts, super::at_time_zone::desugar, defaults])
}

fn apply(tokens: &Tokens<'_>, passes: &[Pass]) -> Result<Option<String>, Error> {
    let Some((pass, later)) = passes.split_first() else {
        return Ok(None);
    };
    let mut edits = Edits::default();
    pass(tokens, &mut edits)?;
    match edits.apply(tokens.sql) {
        Some(sql) => Ok(apply(&Tokens::new(&sql)?, later)?.or(Some(sql))),
        None => apply(tokens, later),
    }
}

/// The index after the type name that starts at `start`.
pub fn type_end(tokens: &Tokens<'_>, start: usize) -> usize {
    let mut end = start + 1 + usize::from(tokens.at(start + 1).is_any("precision varying"));
    if tokens.at(end).is("(") {
        end = tokens.at(end).partner.max(end) + 1;
    }
    let zone = tokens.at(end).is_any("with without") && tokens.matches(end + 1, "time zone");
    end + if zone { 3 } else { 0 }
}

/// The name of a type. `WITH TIME ZONE` gets single spaces, by which it is recognized.
fn type_name<'a>(tokens: &Tokens<'a>, range: Range) -> Cow<'a, str> {
    if range.len() > 3 && tokens.matches(range.end - 3, "with time zone") {
        return format!("{} with time zone", tokens.text(range.start..range.end - 3)).into();
    }
    tokens.text(range).into()
}

/// The function that stands for `DEFAULT` in `VALUES` and `SET`.
pub const DEFAULT_VALUE: &str = "stead_default";

/// Typed literals, `DEFAULT`, `EXTRACT`, `ILIKE` and the operators of regular expressions.
fn keywords(tokens: &Tokens<'_>, edits: &mut Edits) -> Result<(), Error> {
    for (at, token) in tokens.iter().enumerate() {
        // Whether an operand ends just before an index.
        let follows_operand = |at: usize| tokens.before(at, 1).ends_operand();
        match token.kind {
            Kind::Word
                if token.text.len() > 3 && token.is_any("date time timestamp timestamptz interval") =>
            {
                typed_literal(tokens, at, edits);
            }
            Kind::Word
                if token.is("extract") && tokens.at(at + 1).is("(") && tokens.at(at + 3).is("from") =>
            {
                edits.replace(tokens, at + 2..at + 4, &(literal(&tokens.at(at + 2).value()) + ","));
            }
            Kind::Word
                if token.is("default")
                    && tokens.before(at, 1).is_any("( , =")
                    && tokens.at(0).is_any("insert replace update with explain") =>
            {
                edits.replace(tokens, at..at + 1, &format!("{DEFAULT_VALUE}()"));
            }
            // The unary plus changes nothing in SQLite, and tells the analysis to ignore case.
            Kind::Word
                if token.is("ilike") && follows_operand(at - usize::from(tokens.before(at, 1).is("not"))) =>
            {
                edits.replace(tokens, at..at + 1, "LIKE +");
            }
            Kind::Symbol if token.is("~") => {
                let (start, fold) =
                    (at - usize::from(tokens.before(at, 1).is("!")), tokens.at(at + 1).is("*"));
                if follows_operand(start) {
                    let (not, flags) =
                        (if start < at { " NOT" } else { "" }, if fold { "'(?i)' || " } else { "" });
                    edits.replace(
                        tokens,
                        start..at + 1 + usize::from(fold),
                        &format!("{not} REGEXP + {flags}"),
                    );
                }
            }
            _ => {}
        }
    }
    Ok(())
}

/// In SQLite, `date 'day'` is a column with an alias, so the text must start like a value.
fn typed_literal(tokens: &Tokens<'_>, at: usize, edits: &mut Edits) {
    let end = type_end(tokens, at);
    let (mut value, unit) = (tokens.at(end).value(), tokens.at(end + 1));
    if tokens.at(end).kind == Kind::String
        && value.trim_start_matches([' ', '+', '-', '.']).starts_with(|first: char| first.is_ascii_digit())
        && !tokens.before(at, 1).is(".")
    {
        let has_unit = tokens.at(at).is("interval") && unit.is_interval_unit();
        value.extend(has_unit.then(|| format!(" {}", unit.text)));
        let call = format!("pg_cast({}, {})", literal(&value), literal(tokens.text(at..end)));
        edits.replace(tokens, at..end + 1 + usize::from(has_unit), &call);
    }
}

fn casts(tokens: &Tokens<'_>, edits: &mut Edits) -> Result<(), Error> {
    // The first token and the end of the last `::` cast, which can be the operand of the next.
    let mut previous = (0, 0);
    for (at, token) in tokens.iter().enumerate() {
        if token.is("::") && at > 0 {
            let end = type_end(tokens, at + 1);
            let name: &str = &type_name(tokens, at + 1..end + usize::from(tokens.at(end).is("[]")));
            Declared::of_cast(name)?;
            let first = if previous.1 == at { previous.0 } else { tokens.operand_start(at - 1) };
            previous = (first, end);
            edits.replace(tokens, first..first, " pg_cast(");
            edits.replace(tokens, at..end, &format!(", {})", literal(name)));
        } else if token.is("cast") && tokens.at(at + 1).is("(") {
            let inside = tokens.inside(at + 1);
            let keyword = tokens.top_level(inside.clone()).find(|&at| tokens.at(at).is("as"));
            let name: &str = &type_name(tokens, keyword.map_or(inside.end, |at| at + 1)..inside.end);
            // SQLite would convert these to a number: CAST('2030-01-01' AS date) is 2030.
            let is_foreign = |to: Declared| !to.kind.is_number() && to.kind != types::Kind::Text;
            if let Some(keyword) = keyword
                && Declared::of_cast(name).is_ok_and(is_foreign)
                && !name.eq_ignore_ascii_case("blob")
            {
                edits.replace(tokens, at..at + 1, "pg_cast");
                edits.replace(tokens, keyword..inside.end, &format!(", {}", literal(name)));
            }
        }
    }
    Ok(())
}

/// SQLite requires parentheses around a default that calls a function.
fn defaults(tokens: &Tokens<'_>, edits: &mut Edits) -> Result<(), Error> {
    if tokens.at(0).is("create") || tokens.at(0).is("alter") {
        for at in (0..tokens.len()).filter(|&at| tokens.at(at).is("default")) {
            if tokens.at(at + 1).is_name() && !tokens.at(at + 1).is("check") && tokens.at(at + 2).is("(") {
                edits.append(tokens, at, " (");
                edits.append(tokens, tokens.at(at + 2).partner, ")");
            }
        }
    }
    Ok(())
}

/// The function that stands for the first operand of `LIMIT offset, count`.
pub const OFFSET_FIRST: &str = "stead_offset_first";

/// The text to parse. It is never run, because the parser's tree is printed again.
pub fn for_parser<'a>(tokens: &Tokens<'a>) -> Cow<'a, str> {
    let mut edits = Edits::default();
    // The parser reads `LIMIT a, b` as `LIMIT a OFFSET b`, but it means `LIMIT b OFFSET a`.
    for at in (0..tokens.len()).filter(|&at| tokens.at(at).is("limit")) {
        let end = tokens
            .top_level(at + 1..tokens.len())
            .find(|&at| tokens.at(at).is_any(", ) ; offset limit returning on"));
        if let Some(comma) = end.filter(|&at| tokens.at(at).is(",")) {
            edits.replace(tokens, at..at + 1, &format!("LIMIT {OFFSET_FIRST}("));
            edits.replace(tokens, comma..comma + 1, ") OFFSET ");
        }
    }
    number_parameters(tokens, &mut edits);
    edits.apply(tokens.sql).map_or(tokens.sql.into(), Cow::Owned)
}

/// Gives each parameter the number of the value that it takes, so that a translation may move or repeat it.
fn number_parameters(tokens: &Tokens<'_>, edits: &mut Edits) {
    let width = |at: usize| match tokens.at(at) {
        token if token.kind == Kind::Parameter || token.is("?") || token.text.starts_with('$') => 1,
        token if token.is(":") || token.is("@") => 2,
        _ => 0,
    };
    let (mut names, mut count) = (HashMap::new(), 0);
    if (0..tokens.len()).all(|at| width(at) == 0 || tokens.at(at).kind == Kind::Parameter) {
        return;
    }
    for at in (0..tokens.len()).filter(|&at| width(at) > 0) {
        let (text, explicit) = (tokens.text(at..at + width(at)), tokens.at(at).parameter());
        // The index that SQLite assigns.
        let index = match explicit {
            Some(index) if text.starts_with('?') => index,
            _ if text == "?" => count,
            _ => *names.entry(text).or_insert(count),
        };
        count = count.max(index + 1);
        edits.replace(tokens, at..at + width(at), &format!("?{} ", explicit.unwrap_or(index) + 1));
    }
}

//! Rewrites the PostgreSQL clauses that SQLite spells differently.

use super::array;
use super::lexer::{Kind, Range, Token, Tokens};
use super::quoting::ARRAY;
use stead_database::sql::Edits;
use stead_database::sql::is_literal_type;
use stead_database::{Error, quote};

/// Returns the new text, or `None` if the statement has no such clause.
pub fn rewrite(tokens: &Tokens<'_>) -> Result<Option<String>, Error> {
    let mut edits = Edits::default();
    let mut limits_end = 0;
    let mut rewritten_array = None;
    let mut public_is_schema = None;
    for (at, token) in tokens.iter().enumerate() {
        if token.kind == Kind::String {
            typed_literal(tokens, at, &mut edits);
        } else if is_public(token) && tokens.at(at + 1).is(".") {
            if *public_is_schema.get_or_insert_with(|| !has_table_named_public(tokens)) {
                schema(tokens, at, &mut edits);
            }
        } else if token.kind != Kind::Word {
            continue;
        } else if token.is("limit") || token.is("offset") || token.is("fetch") {
            if at >= limits_end {
                limits_end = limits(tokens, at, &mut edits);
            }
        } else if token.is("any") || token.is("some") || token.is("all") {
            rewritten_array = array::rewrite_comparison(tokens, at, &mut edits)?;
        } else if token.is(ARRAY) && rewritten_array != Some(at) {
            return Err(array::unsupported());
        } else if token.is("update") {
            target_alias(tokens, at + 1, &mut edits);
        } else if token.is("delete") && tokens.at(at + 1).is("from") {
            target_alias(tokens, at + 2, &mut edits);
        } else if token.is("only") && is_only(tokens, at) {
            // No table inherits from another.
            edits.replace(tokens, at..at + 1, "");
        }
    }
    if tokens.at(0).is_any("savepoint release rollback") {
        savepoint(tokens, &mut edits);
    }
    if tokens.at(0).is_any("insert with") {
        upsert_after_from(tokens, &mut edits);
    }
    Ok(edits.apply(tokens.sql))
}

/// SQLite reads an `ON CONFLICT` that directly follows a `FROM` clause as a join condition.
fn upsert_after_from(tokens: &Tokens<'_>, edits: &mut Edits) {
    let mut is_in_from = false;
    for at in tokens.top_level(0..tokens.len()) {
        let token = tokens.at(at);
        if !is_in_from {
            is_in_from = token.is("from") && !tokens.before(at, 1).is("distinct");
        } else if token.is_any("where group having window order limit offset fetch select values") {
            is_in_from = false;
        } else if tokens.matches(at, "on conflict") && tokens.at(at + 2).is_any("( do") {
            edits.replace(tokens, at..at, " where true ");
            return;
        }
    }
}

fn savepoint(tokens: &Tokens<'_>, edits: &mut Edits) {
    if tokens.matches(0, "rollback work to") {
        edits.replace(tokens, 1..2, "");
    }
    let last = tokens.len() - 1;
    let name = tokens.at(last).value();
    // SQLite ignores the case of a quoted name too, so a suffix keeps "A" apart from "a".
    if tokens.at(last).text.starts_with('"') && name.bytes().any(|byte| byte.is_ascii_uppercase()) {
        let distinct = format!("{name} {}", hex::encode(&name));
        edits.replace(tokens, last..last + 1, &quote(&distinct));
    }
}

/// Turns the typed literal whose string is at an index into a cast. SQLite would read a column and its alias.
fn typed_literal(tokens: &Tokens<'_>, at: usize, edits: &mut Edits) {
    let mut start = at;
    let ends_with = |words| at >= 3 && tokens.matches(at - 3, words);
    if ends_with("with time zone") || ends_with("without time zone") {
        start -= 3;
    }
    if tokens.before(start, 1).is(")") {
        start = tokens.before(start, 1).partner;
    }
    if tokens.before(start, 1).is("precision") {
        start -= 1;
    }
    let name = tokens.before(start, 1);
    // The engine reads `interval '1' day` in every dialect.
    let has_unit = || name.is("interval") && tokens.at(at + 1).is_interval_unit();
    if name.kind == Kind::Word
        && is_literal_type(&name)
        && !has_unit()
        && !tokens.before(start, 2).is_any(". ::")
    {
        let cast = format!(" {}::{} ", tokens.at(at).text, tokens.text(start - 1..at));
        edits.replace(tokens, start - 1..at + 1, &cast);
    }
}

fn is_only(tokens: &Tokens<'_>, at: usize) -> bool {
    tokens.at(at).is("only")
        && tokens.before(at, 1).is_any("from join update table truncate")
        && tokens.at(at + 1).is_name()
}

/// SQLite requires `AS` before the alias of the table that a statement changes.
fn target_alias(tokens: &Tokens<'_>, start: usize, edits: &mut Edits) {
    let table = start + usize::from(is_only(tokens, start));
    let alias = table + if tokens.at(table + 1).is(".") { 3 } else { 1 };
    let is_last = alias + 1 == tokens.len() || tokens.at(alias + 1).is_any("set where using returning");
    // A definition has these words in `ON UPDATE NO ACTION`.
    let is_statement = tokens.at(0).is_any("update delete with explain");
    if is_statement && is_last && tokens.at(table).is_name() && tokens.at(alias).is_name() {
        edits.append(tokens, alias - 1, " as ");
    }
}

fn is_table_of_named_index(tokens: &Tokens<'_>, at: usize) -> bool {
    (tokens.matches(0, "create index") || tokens.matches(0, "create unique index"))
        && tokens.before(at, 1).is("on")
        && !tokens.before(at, 2).is("concurrently")
        && tokens.before(at, 3).is_any("index exists")
}

fn is_public(token: &Token<'_>) -> bool {
    token.is("public") || token.text == "\"public\""
}

/// Whether `public` may be the name or alias of a table, so that `public.name` is a column.
fn has_table_named_public(tokens: &Tokens<'_>) -> bool {
    let mut follows_from = false;
    tokens.iter().enumerate().any(|(at, token)| {
        follows_from |= token.is("from");
        let before = tokens.before(at, 1);
        is_public(token)
            && !tokens.at(at + 1).is(".")
            && (before.ends_operand()
                || before.is_any("from join as")
                || follows_from && before.is_any(", ( ."))
    })
}

/// SQLite's name for the schema is `main`, but it allows no schema in some places.
fn schema(tokens: &Tokens<'_>, at: usize, edits: &mut Edits) {
    // The schema of an index selects its table, which a temporary table would otherwise hide.
    if is_table_of_named_index(tokens, at) {
        edits.append(tokens, at - 3, " main.");
    }
    if tokens.before(at, 1).is_any("references on") || tokens.at(at + 3).is(".") {
        edits.replace(tokens, at..at + 2, " ");
    } else {
        edits.replace(tokens, at..at + 1, " main");
    }
}

/// A `LIMIT`, `OFFSET` or `FETCH` clause.
struct Bound {
    is_offset: bool,
    start: usize,
    value: Range,
    end: usize,
}

impl Bound {
    fn parse(tokens: &Tokens<'_>, start: usize) -> Option<Self> {
        let keyword = tokens.at(start);
        let is_fetch = keyword.is("fetch") && tokens.at(start + 1).is_any("first next");
        let first = start + 1 + usize::from(is_fetch);
        // In SQLite, a column may be named `offset`.
        let starts_value = matches!(tokens.at(first).kind, Kind::Number | Kind::Parameter | Kind::String)
            || tokens.at(first).is_any("( null cast coalesce greatest least");
        let before = tokens.before(start, 1);
        let is_offset = keyword.is("offset")
            && starts_value
            && (before.ends_operand() || before.is("all"))
            && !before.is_any("table into exists references");
        if !is_fetch && !is_offset && !keyword.is("limit") {
            return None;
        }
        let ends_value =
            |&at: &usize| tokens.at(at).is_any(") ; limit offset fetch row rows for on returning");
        let value_end = tokens.top_level(first..tokens.len()).find(ends_value).unwrap_or(tokens.len());
        let has_unit = !keyword.is("limit") && tokens.at(value_end).is_any("row rows");
        let is_complete =
            if is_fetch { has_unit && tokens.at(value_end + 1).is("only") } else { first < value_end };
        is_complete.then_some(Self {
            is_offset,
            start,
            value: first..value_end,
            end: value_end + usize::from(has_unit) + usize::from(is_fetch),
        })
    }

    /// Leaves only the value, after `prefix`.
    fn rewrite(&self, tokens: &Tokens<'_>, prefix: &str, edits: &mut Edits) {
        if !tokens.at(self.start).is(prefix) {
            edits.replace(tokens, self.start..self.value.start, prefix);
        }
        if tokens.text(self.value.clone()).eq_ignore_ascii_case("all") {
            edits.replace(tokens, self.value.clone(), &i64::MAX.to_string());
        }
        if self.value.end < self.end {
            let default = if self.value.is_empty() { "1" } else { "" };
            edits.replace(tokens, self.value.end..self.end, default);
        }
    }
}

/// Rewrites the clauses that limit a query, and returns the index after them.
fn limits(tokens: &Tokens<'_>, at: usize, edits: &mut Edits) -> usize {
    let Some(first) = Bound::parse(tokens, at) else {
        return at;
    };
    let second = Bound::parse(tokens, first.end).filter(|second| second.is_offset != first.is_offset);
    match second {
        Some(second) => {
            first.rewrite(tokens, "limit", edits);
            // SQLite's `LIMIT a, b` has the offset first.
            second.rewrite(tokens, if first.is_offset { "," } else { "offset" }, edits);
        }
        None if first.is_offset => first.rewrite(tokens, &format!("limit {} offset", i64::MAX), edits),
        None => first.rewrite(tokens, "limit", edits),
    }
    first.end + 1
}

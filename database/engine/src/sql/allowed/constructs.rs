//! Refuses the PostgreSQL syntax that SQLite's grammar would read with another meaning.
//!
//! A statement is ambiguous if it has a token that `constructs.txt` lacks, or tokens that the two grammars
//! combine differently. It then runs only if PostgreSQL's grammar rejects it, which makes it SQLite's own.

use super::types::{Class, class};
use super::{entries, grammar};
use crate::Error;
use crate::sql::lexer::{Kind, Token, Tokens};
use crate::sql::syntax::type_end;
use std::cell::LazyCell;
use std::sync::LazyLock;

/// PostgreSQL's reserved words. It omits those that the parser of its grammar accepts as names, such as
/// `binary`, because that parser could not tell SQLite's use of them from PostgreSQL's.
const RESERVED: &str = "all analyze and any array as asc asymmetric both case cast check collate \
    column constraint create cross current_catalog current_date current_role current_schema current_time \
    current_timestamp current_user default deferrable desc distinct do else end except false fetch for \
    foreign from full grant group having ilike in initially inner intersect into is isnull join lateral \
    leading left like limit localtime localtimestamp natural not notnull null offset on only or order \
    outer placing primary references returning right select session_user some symmetric table then to \
    trailing true union unique user using variadic when where window with";

/// The types of PostgreSQL's catalogs, which `types.txt` omits.
const SYSTEM_TYPES: &str = "aclitem cid int2vector oid oidvector pg_snapshot refcursor regclass regcollation \
    regconfig regdictionary regnamespace regoper regoperator regproc regprocedure regrole regtype tid \
    txid_snapshot xid xid8";

const COMPARISONS: &str = "= == <> != < <= > >= between and";

/// PostgreSQL shortens a longer name.
const MAX_NAME_BYTES: usize = 63;

type Words = LazyLock<Vec<&'static str>>;

static STATEMENTS: Words = LazyLock::new(|| listed("statement"));
static OPERATORS: Words = LazyLock::new(|| listed("operator"));
static LITERALS: Words = LazyLock::new(|| listed("literal"));
static UNLISTED_KEYWORDS: Words = LazyLock::new(|| {
    let keywords = listed("keyword");
    RESERVED.split(' ').filter(|word| !keywords.contains(word)).collect()
});

fn listed(category: &str) -> Vec<&'static str> {
    let rows = entries(include_str!("constructs.txt")).filter_map(|row| row.strip_prefix(category));
    rows.flat_map(str::split_ascii_whitespace).collect()
}

fn contains(words: &[&str], token: &Token<'_>) -> bool {
    words.iter().any(|word| token.is(word))
}

/// Whether a token starts a supported typed literal.
pub fn is_literal_type(token: &Token<'_>) -> bool {
    contains(&LITERALS, token)
}

/// Checks the tokens that SQLite will read. `source` is the statement in PostgreSQL's grammar.
pub fn check_constructs(tokens: &Tokens<'_>, source: &str) -> Result<(), Error> {
    match ambiguity(tokens) {
        Some(construct) if grammar::accepts(source) != Some(false) => {
            Err(Error::new("0A000", format!("{construct} is not supported")))
        }
        _ => Ok(()),
    }
}

/// Describes the first ambiguous construct.
fn ambiguity(tokens: &Tokens<'_>) -> Option<String> {
    let first = tokens.iter().next()?;
    if first.is("explain") {
        return Some("EXPLAIN without QUERY PLAN".into());
    }
    if !contains(&STATEMENTS, first) {
        return Some(format!("a statement that starts with \"{:.40}\"", first.text));
    }
    if first.is("vacuum") && tokens.len() > 1 && !tokens.at(1).is_any("main temp") {
        return Some("VACUUM with a table or an option".into());
    }
    // The `$1` in such a body is not a parameter of the statement.
    if first.is("create") {
        let object = if tokens.matches(1, "or replace") { 3 } else { 1 };
        if tokens.at(object).is_any("function procedure") {
            return Some("a user-defined function or procedure".into());
        }
    }
    // The gateway parses these itself.
    if first.is_any("begin start reset show copy") {
        return None;
    }
    let mut last_open = 0;
    let result = LazyCell::new(|| result_start(tokens));
    tokens.iter().enumerate().find_map(|(at, token)| match token.kind {
        Kind::Symbol if token.is("(") => {
            last_open = at;
            None
        }
        Kind::Symbol if token.is("::") => cast(tokens, at),
        Kind::Symbol => operator(tokens, at),
        Kind::QuotedName if token.text.starts_with('[') => subscript(tokens, at),
        Kind::Word | Kind::QuotedName if token.text.len() > MAX_NAME_BYTES => long_name(tokens, at),
        Kind::Word if token.is("current_time") && at > *result => current_time(tokens, at),
        Kind::Word => word(tokens, at),
        Kind::String => string(tokens, at),
        Kind::Blob => blob(tokens, at, last_open, *result),
        _ => None,
    })
}

fn word(tokens: &Tokens<'_>, at: usize) -> Option<String> {
    let token = tokens.at(at);
    let before = tokens.before(at, 1);
    let is_option =
        token.is("verbose") && before.is("analyze") || token.is("concurrently") && before.is("index");
    if is_option || contains(&UNLISTED_KEYWORDS, &token) && !before.is_any("as .") {
        return Some(format!("the keyword {}", token.text.to_ascii_uppercase()));
    }
    if follows_is(tokens, at) && token.is_any("unknown document normalized nfc nfd nfkc nfkd") {
        return Some(format!("IS {}", token.text.to_ascii_uppercase()));
    }
    // SQLite's syntax tree does not tell this from `a IS NOT true = b`, which PostgreSQL groups the other way.
    if token.is("distinct")
        && follows_is(tokens, at)
        && tokens.at(at + 2).is_any("true false null")
        && tokens.at(at + 3).is_any("= <> != < <= > >= not in like ilike between")
    {
        return Some("IS DISTINCT FROM before a comparison without parentheses".into());
    }
    if token.is("like") && before.is_any("( ,") && !tokens.at(at + 1).is("(") {
        return Some("LIKE in a table definition".into());
    }
    let rest = &tokens.sql[token.end()..];
    let has_escapes = token.is("u") && (rest.starts_with("&'") || rest.starts_with("&\""));
    has_escapes.then(|| "the prefix U&".into())
}

/// The index of the keyword after which a value can become a result column.
fn result_start(tokens: &Tokens<'_>) -> usize {
    let first = tokens.at(0);
    if first.is_any("select values with") {
        return 0;
    }
    let keyword = if first.is("create") { "as" } else { "returning" };
    let found = tokens.top_level(0..tokens.len()).find(|&at| tokens.at(at).is(keyword));
    found.unwrap_or(tokens.len())
}

/// Its type has a time zone in PostgreSQL, which a result would show.
fn current_time(tokens: &Tokens<'_>, at: usize) -> Option<String> {
    let before = tokens.before(at, 1);
    let after = tokens.at(at + 1);
    let is_name = before.is_any("as .");
    let is_tested = before.is_any(COMPARISONS) || after.is_any(COMPARISONS) || after.is("is");
    let is_cast = tokens.matches(at + 1, ":: time")
        || tokens.before(at, 2).is("cast") && tokens.matches(at + 1, "as time");
    (!is_name && !is_tested && !is_cast).then(|| "CURRENT_TIME without a cast to time".into())
}

fn follows_is(tokens: &Tokens<'_>, at: usize) -> bool {
    let distance = 1 + usize::from(tokens.before(at, 1).is("not"));
    tokens.before(at, distance).is("is")
}

/// SQLite reads `tags[1]` as a column with an alias. The list of types decides about `text[]`.
fn subscript(tokens: &Tokens<'_>, at: usize) -> Option<String> {
    let before = tokens.before(at, 1);
    let text = tokens.at(at).text;
    let is_subscript = match before.kind {
        Kind::Word => before.is_name() && !before.is_any("into update table"),
        Kind::QuotedName => before.text.starts_with('"') || before.is("[]"),
        Kind::Parameter => true,
        // A call cannot have a subscript, but a type can, as in `varchar(9)[2]`.
        Kind::Symbol if before.is(")") => {
            let name = tokens.before(before.partner, 1);
            !name.is_name() || is_type(&name) || name.is_any("ilike zone")
        }
        _ => false,
    };
    (is_subscript && text != "[]").then(|| "a subscript".into())
}

/// A long name makes a difference only where it names a column.
fn long_name(tokens: &Tokens<'_>, at: usize) -> Option<String> {
    let before = tokens.before(at, 1);
    let names_column = if tokens.at(0).is_any("create alter") {
        before.is_any("( , as add column to")
    } else {
        before.is("as") || before.ends_operand() && !before.is_any("into update table index view exists")
    };
    let is_long = tokens.at(at).value().len() > MAX_NAME_BYTES;
    (names_column && is_long).then(|| format!("a name of more than {MAX_NAME_BYTES} bytes"))
}

/// SQLite reads a string after an operand as an alias.
fn string(tokens: &Tokens<'_>, at: usize) -> Option<String> {
    let before = tokens.before(at, 1);
    let unit = tokens.at(at + 1);
    if before.is("interval") && unit.is_interval_unit() {
        // PostgreSQL drops the part of the value that is smaller than the unit.
        let is_kept =
            |byte: u8| byte.is_ascii_digit() || b"+-".contains(&byte) || byte == b'.' && unit.is("second");
        let is_exact = tokens.at(at).value().trim().bytes().all(is_kept);
        return (!is_exact).then(|| "an interval type with fields".into());
    }
    let name = match before.kind {
        Kind::String | Kind::Blob if tokens.sql[before.end()..tokens.at(at).start].contains(['\n', '\r']) => {
            return Some("a string that continues on another line".into());
        }
        Kind::Word if before.end() == tokens.at(at).start && before.is_any("b n") => before,
        Kind::Symbol if before.is(")") => Some(tokens.before(before.partner, 1)).filter(is_type)?,
        Kind::Word | Kind::QuotedName if is_type(&before) => before,
        _ => return None,
    };
    (!is_literal_type(&name)).then(|| format!("the literal {:.40} '...'", name.text))
}

/// Whether a token ends the name of one of PostgreSQL's types.
fn is_type(token: &Token<'_>) -> bool {
    if !token.is_name() {
        return false;
    }
    let name = token.lowercase();
    // An underscore starts the name of an array type.
    name.starts_with('_')
        || token.is("varying")
        || token.is_any(SYSTEM_TYPES)
        || matches!(class(&name), Class::Allowed(_) | Class::Foreign)
}

/// `x'ff'` is a bit string in PostgreSQL, which cannot be stored in a `bytea` column or compared with one.
/// In those places, and in SQLite's own functions, it is therefore SQLite's blob.
fn blob(tokens: &Tokens<'_>, at: usize, last_open: usize, result: usize) -> Option<String> {
    let before = tokens.before(at, 1);
    let after = tokens.at(at + 1);
    let is_argument = tokens.at(last_open).partner > at;
    let function = tokens.before(last_open, 1);
    let is_blob = if is_argument && function.is_name() {
        !function.is_any("cast length bit_length substring concat format coalesce nullif greatest least")
    } else {
        tokens.at(0).is_any("insert update create alter") && at < result
            || is_argument && function.is("in")
            || before.is_any(COMPARISONS) && tokens.before(at, 2).kind != Kind::String
            || after.is_any(COMPARISONS) && tokens.at(at + 2).kind != Kind::String
    };
    (!is_blob || after.is_any(":: & | << >>")).then(|| "a bit string such as x'ff'".into())
}

fn cast(tokens: &Tokens<'_>, at: usize) -> Option<String> {
    if tokens.at(at + 1).is("interval") && tokens.at(at + 2).is_interval_unit() {
        return Some("an interval type with fields".into());
    }
    // PostgreSQL casts the whole predicate.
    let operand = tokens.before(at, 1).partner;
    let ends_predicate = follows_is(tokens, operand) || tokens.before(operand, 1).is("in");
    ends_predicate.then(|| "a cast of IS or IN without parentheses".into())
}

/// PostgreSQL reads adjacent symbols as one operator, and SQLite as several.
fn operator(tokens: &Tokens<'_>, at: usize) -> Option<String> {
    let is_symbol = |at: usize| {
        let first = tokens.at(at).text.as_bytes().first();
        first.is_some_and(|byte| grammar::OPERATOR_CHARACTERS.as_bytes().contains(byte))
            && tokens.at(at).kind == Kind::Symbol
    };
    let continues = |at: usize| is_symbol(at) && tokens.before(at, 1).end() == tokens.at(at).start;
    if !is_symbol(at) || continues(at) && is_symbol(at - 1) {
        return None;
    }
    let mut end = at + 1;
    while continues(end) {
        end += 1;
    }
    let written = tokens.text(at..end);
    // The signs of the next operand, as in `a<-1` or `a&~b`, are not part of the operator.
    let mut name = written.trim_end_matches(['+', '-']);
    let is_match = name.starts_with('~') || name.starts_with("!~");
    if !is_match {
        name = name.trim_end_matches('~');
    }
    // PostgreSQL parses `==`, but does not define it.
    if !OPERATORS.contains(&name) && !matches!(name, "" | "==") {
        return Some(format!("the operator {written:.40}"));
    }
    if !is_match || !tokens.before(at, 1).ends_operand() {
        return None;
    }
    let mut next = tokens.operand_end(end);
    while tokens.at(next).is("::") {
        next = type_end(tokens, next + 1);
    }
    // PostgreSQL applies the match first, and SQLite's REGEXP last.
    let is_regrouped = tokens.at(next).is_any("|| -> ->> < <= > >=");
    is_regrouped.then(|| format!("{name} before another operator without parentheses"))
}

//! Resolves the types in a statement, and prints it with the operations that those types require.
//!
//! The parser keeps parentheses, and every replacement is a call or has its own, so printing needs no
//! precedence rules.

mod assign;
mod bit_strings;
mod calls;
mod clauses;
mod compare;
mod constants;
mod defaults;
mod definitions;
mod elements;
mod expression;
mod grouping;
mod insert;
mod json;
mod keys;
mod names;
mod numbers;
mod offsets;
mod operators;
mod ordering;
mod overflow;
mod overrides;
mod patterns;
mod precedence;
mod returning;
mod scope;
mod select;
mod signatures;
mod table_functions;
mod typed;
mod variants;
mod views;
mod visibility;
mod windows;
mod write;
mod zones;

pub use visibility::Guard;

use super::lexer::Tokens;
use super::{Catalog, Declared, Dialect, Kind, Output, Partial, Translation, syntax};
use crate::{Error, MAX_VALUE_BYTES};
use scope::{Cte, Field, Scope};
use sqlite3_parser::ast::fmt::ToTokens;
use sqlite3_parser::ast::{Cmd, Stmt};
use sqlite3_parser::lexer::sql::Parser;
use sqlite3_parser::{Bump, FallibleIterator};
use std::fmt;

/// SQLite has the same limit on the depth of an expression.
const MAX_DEPTH: usize = 500;
/// The work that one statement may cause, in bytes copied or their equivalent.
const BUDGET: usize = 1 << 30;
const NODE_COST: usize = 200;
/// The stack that one level of nesting may need, and the size of each further stack.
const STACK_RESERVE: usize = 256 << 10;
const STACK_SEGMENT: usize = 4 << 20;

type Result<T> = std::result::Result<T, Error>;

/// Where an expression is evaluated.
#[derive(Clone, Copy, PartialEq)]
enum Place {
    Statement,
    /// An index, whose expressions must equal those of the statements that use it.
    Index,
    /// A trigger, constraint or default. Other SQLite programs can use it only if it calls none of Stead's
    /// functions.
    Definition,
}

struct Analyzer<'a> {
    catalog: &'a mut dyn Catalog,
    dialect: &'a Dialect,
    /// Differs from the statement's dialect inside a view.
    postgres: bool,
    place: Place,
    zone: zones::ZoneState,
    constants: constants::Constants,
    /// Whether the statement has a literal such as `x'ff'`.
    has_blob_literal: bool,
    /// Whether `->` and `->>` must match an index that has SQLite's own operators.
    native_members: bool,
    /// The schema of the view that is being analyzed.
    schema: Option<&'static str>,
    /// Whether that view was stored without the checks against PostgreSQL, and keeps its meaning.
    in_unchecked_view: bool,
    /// Whether that view was stored without the checks of ranges, groups and case.
    in_older_view: bool,
    grouping: grouping::Grouping,
    scopes: Vec<Scope>,
    ctes: Vec<Cte>,
    /// The tables that the statement has read so far. `None` is a common table expression or a missing table.
    reads: Vec<Option<std::sync::Arc<super::Table>>>,
    guard: Option<Guard>,
    /// Whether the analysis has reached an `UPDATE`, or the `DO UPDATE` of an upsert.
    is_update: bool,
    in_trigger: bool,
    /// Counts the expressions that [may overflow](typed::Typed::may_overflow).
    overflows: usize,
    /// The source text of the outermost result columns, which is SQLite's name for them.
    item_texts: Vec<&'a str>,
    parameters: Vec<Declared>,
    /// Counts the changes to the statement's meaning in SQLite.
    edits: usize,
    /// Numbers the names that the translation introduces.
    names: usize,
    depth: usize,
    budget: usize,
}

fn too_complex() -> Error {
    Error::new("54001", "the statement is too complex or nested too deeply")
}

fn unsupported(message: impl Into<String>) -> Error {
    Error::new("0A000", message)
}

/// Prints a part of the syntax tree as it was written.
fn show(node: &impl ToTokens) -> String {
    struct Shown<'a, T>(&'a T);
    impl<T: ToTokens> fmt::Display for Shown<'_, T> {
        fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            self.0.to_fmt(formatter)
        }
    }
    stacker::maybe_grow(STACK_SEGMENT / 4, STACK_SEGMENT, || Shown(node).to_string())
}

/// An optional part of a statement, with a leading space and its keyword.
fn clause(keyword: &str, part: Option<impl fmt::Display>) -> String {
    part.map_or_else(String::new, |part| format!(" {keyword}{part}"))
}

fn unquote(name: &str) -> String {
    match name.as_bytes() {
        [b'[', .., b']'] => name[1..name.len() - 1].into(),
        [b'"' | b'\'' | b'`', .., _] => name[1..name.len() - 1].replace(&name[..1].repeat(2), &name[..1]),
        _ => name.into(),
    }
}

fn lowercase(name: &str) -> String {
    unquote(name).to_ascii_lowercase()
}

fn parse<'a>(arena: &'a Bump, sql: &'a str) -> Result<Cmd<'a>> {
    // The parser would log each syntax error, with the client's text.
    let silent = tracing::Dispatch::none();
    let parsed = tracing::dispatcher::with_default(&silent, || Parser::new(arena, sql.as_bytes()).next());
    let error = |cause: String| Error::new("42601", format!("cannot parse the statement: {cause:.200}"));
    parsed.map_err(|cause| error(cause.to_string()))?.ok_or_else(|| error("it is empty".into()))
}

/// Dropping a syntax tree recurses into parentheses, so their depth is checked before parsing.
fn check_nesting(tokens: &Tokens<'_>) -> Result<()> {
    let mut depth = 0_usize;
    for token in tokens.iter() {
        depth = (depth + usize::from(token.is("("))).saturating_sub(token.is(")").into());
        if depth > MAX_DEPTH {
            return Err(too_complex());
        }
    }
    Ok(())
}

fn item_texts<'a>(tokens: &Tokens<'a>) -> Vec<&'a str> {
    let find = |keyword| tokens.top_level(0..tokens.len()).find(|&at| tokens.at(at).is(keyword));
    let items = find("returning").or_else(|| find("select")).map(|at| tokens.select_list(at, tokens.len()));
    items.into_iter().flatten().map(|item| tokens.text(item)).collect()
}

pub fn statement(tokens: &Tokens<'_>, dialect: &Dialect, catalog: &mut dyn Catalog) -> Result<Translation> {
    let mut translation = Translation { postgres: dialect.postgres, ..Translation::default() };
    let analyzed = "select insert update delete with values replace create alter explain";
    if !tokens.at(0).is_any(analyzed) || tokens.matches(0, "create virtual") {
        return Ok(translation);
    }
    let desugared = syntax::desugar(tokens)?;
    let retokenized = desugared.as_deref().map(Tokens::new).transpose()?;
    let current = retokenized.as_ref().unwrap_or(tokens);
    check_nesting(current)?;
    let (arena, numbered) = (Bump::new(), syntax::for_parser(current));
    let command = match parse(&arena, &numbered) {
        Ok(command) => command,
        Err(error) => {
            return Ok(Translation { sql: desugared.clone(), unparsed: Some(error), ..translation });
        }
    };
    let (prefix, statement) = match &command {
        Cmd::Stmt(statement) => ("", statement),
        Cmd::Explain(statement) => ("EXPLAIN ", statement),
        Cmd::ExplainQueryPlan(statement) => ("EXPLAIN QUERY PLAN ", statement),
    };
    let mut analyzer = Analyzer::new(catalog, dialect);
    analyzer.has_blob_literal = tokens.iter().any(|token| token.kind == super::lexer::Kind::Blob);
    analyzer.enter_zone(statement)?;
    (analyzer.item_texts, analyzer.edits) = (item_texts(tokens), desugared.is_some().into());
    match statement {
        Stmt::Select(_) | Stmt::Insert { .. } | Stmt::Update { .. } | Stmt::Delete { .. } => {
            let (sql, fields) = analyzer.query_or_write(statement)?;
            translation.sql = (analyzer.edits > 0).then(|| format!("{prefix}{sql}"));
            translation.columns = fields.into_iter().filter(|_| prefix.is_empty()).map(output).collect();
        }
        _ if prefix.is_empty() => {
            let (sql, setup) = analyzer.definition(statement, current)?;
            (translation.sql, translation.setup) = (sql.or(desugared.clone()), setup);
        }
        _ => translation.sql = desugared.clone(),
    }
    translation.guard = analyzer.guard.filter(|_| prefix.is_empty());
    translation.digits = dialect.digits;
    translation.constants = analyzer.constants.found;
    translation.parameters = analyzer.parameters;
    Ok(translation)
}

/// Translates only the serial and primary key columns of a `CREATE TABLE`.
pub fn keys(tokens: &Tokens<'_>) -> Result<Option<String>> {
    check_nesting(tokens)?;
    let (arena, dialect, mut catalog) = (Bump::new(), Dialect::default(), Partial::default());
    match &parse(&arena, tokens.sql) {
        Ok(Cmd::Stmt(Stmt::CreateTable { tbl_name, body, .. })) => {
            Analyzer::new(&mut catalog, &dialect).create_table(tbl_name, body, tokens, false)
        }
        _ => Ok(None),
    }
}

fn output(field: Field) -> Option<Output> {
    let kind = match field.value.kind {
        Kind::Int4 if !field.is_cast => Kind::Int8,
        _ => field.value.visible_kind(),
    };
    let is_column = field.value.is_column;
    (!field.opaque).then_some(Output { name: field.name, label: field.label, kind, is_column })
}

impl<'a> Analyzer<'a> {
    fn new(catalog: &'a mut dyn Catalog, dialect: &'a Dialect) -> Self {
        Self {
            catalog,
            dialect,
            postgres: dialect.postgres,
            place: Place::Statement,
            zone: zones::ZoneState::default(),
            constants: constants::Constants::default(),
            has_blob_literal: false,
            native_members: false,
            schema: None,
            in_unchecked_view: false,
            in_older_view: false,
            grouping: grouping::Grouping::default(),
            scopes: Vec::new(),
            ctes: Vec::new(),
            reads: Vec::new(),
            guard: None,
            is_update: false,
            in_trigger: false,
            overflows: 0,
            item_texts: Vec::new(),
            parameters: dialect.parameters.clone(),
            edits: 0,
            names: 0,
            depth: 0,
            budget: BUDGET,
        }
    }

    fn spend(&mut self, cost: usize) -> Result<()> {
        let rest = self.budget.checked_sub(cost).filter(|_| cost <= 4 * MAX_VALUE_BYTES);
        self.budget = rest.ok_or_else(too_complex)?;
        Ok(())
    }

    /// Analyzes one level of nesting.
    fn nested<T>(&mut self, analyze: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.spend(NODE_COST)?;
        if self.depth > 2 * MAX_DEPTH {
            return Err(too_complex());
        }
        self.depth += 1;
        let result = stacker::maybe_grow(STACK_RESERVE, STACK_SEGMENT, || analyze(self));
        self.depth -= 1;
        result
    }

    fn new_name(&mut self) -> String {
        self.names += 1;
        format!("stead_{}", self.names)
    }
}

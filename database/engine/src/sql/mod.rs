//! Typed SQL on top of SQLite.
//!
//! SQLite computes with the storage class of each value, and ignores declared types. This module parses a
//! statement, resolves the type of each expression from the schema, and rewrites the operations that SQLite
//! would get wrong. A statement that needs no change runs as it was written. Tables store nothing that other
//! SQLite programs cannot read.

mod allowed;
mod analyze;
mod at_time_zone;
mod case;
mod catalog;
mod changed_rows;
mod elements;
pub mod json_digits;
pub mod lexer;
pub(crate) mod ranges;
pub(crate) mod runtime;
pub(crate) mod schema;
mod syntax;
#[cfg(test)]
mod tests;
mod translator;
mod types;
mod upkeep;

pub use allowed::constructs::{check_constructs, is_literal_type};
pub use allowed::grammar::classify_syntax_error;
pub use catalog::{Catalog, Table, TableColumn};
pub use changed_rows::ChangedRows;
pub use elements::{ELEMENTS, pack_elements};
pub use runtime::convert::{float_text, value_text};
pub use runtime::interval::Interval;
pub use runtime::temporal::zone::{Zone, Zones};
pub use runtime::text::glob;
pub use runtime::variants::check_input;
pub use syntax::Edits;
pub use types::{Declared, Kind};

pub use upkeep::TableGuard;

pub(crate) use analyze::Guard;
pub(crate) use catalog::Spellings;
pub(crate) use translator::Translator;

use crate::{Error, Value};
use lexer::Tokens;
use std::collections::HashMap;
use std::sync::Arc;

/// Starts the comment that selects PostgreSQL's rules.
const MARKER: &str = "/*postgres";
/// Starts the comment of [`json_digits`].
const DIGITS_MARKER: &str = "/*digits";
/// The name of a `real` parameter in that comment.
const REAL_PARAMETER: &str = "real(parameter)";
/// In [`Column::declared_type`](crate::Column::declared_type), this precedes the type of an expression.
pub const INFERRED: &str = "::";

/// The rules for the cases in which SQLite and PostgreSQL define the same SQL differently.
#[derive(Clone, Debug, Default)]
pub struct Dialect {
    postgres: bool,
    /// The types that the values of the parameters already have.
    parameters: Vec<Declared>,
    /// Whether each parameter has the type of the column that it is assigned to.
    converted: bool,
    /// Whether the statement inserts one of several rows that count as a single `INSERT`.
    repeated: bool,
    /// Whether decimals in parameters and results have the forms of [`json_digits`].
    digits: bool,
    /// The names of the [`Zones`], or nothing for UTC.
    zones: String,
}

impl Dialect {
    /// PostgreSQL's rules. A parameter without a type is [`Kind::Unknown`].
    pub fn postgres(parameters: Vec<Declared>) -> Self {
        Self { postgres: true, parameters, ..Self::default() }
    }

    /// The comment for an `INSERT` whose parameters were converted with their columns' [`Type`](crate::Type).
    pub const CONVERTED: &str = "/*postgres converted*/";

    /// The comment for a statement that runs once for each row of a request.
    pub(crate) const REPEATED: &str = "/*repeated*/";

    /// The comment that selects this dialect, at the start of a statement.
    pub fn comment(&self) -> String {
        let name = |of: &Declared| match *of {
            Declared::REAL => REAL_PARAMETER,
            Declared::SMALLINT => "smallint",
            Declared::INTEGER => "integer",
            _ => of.kind.name(),
        };
        let names: Vec<_> = self.parameters.iter().map(name).collect();
        format!("{MARKER} {}*/", names.join(" "))
    }

    fn of(request: &str) -> Self {
        if let Some((zones, rest)) = Zones::split(request) {
            return Self { zones: zones.into(), ..Self::of(rest) };
        }
        if request.starts_with(Self::REPEATED) {
            return Self { repeated: true, ..Self::default() };
        }
        if request.starts_with(Self::CONVERTED) {
            return Self { converted: true, ..Self::postgres(Vec::new()) };
        }
        let declared = |name: &str| match Declared::of_cast(name).unwrap_or_default().kind {
            _ if name == REAL_PARAMETER => Declared::REAL,
            _ if name == "smallint" => Declared::SMALLINT,
            _ if name == "integer" => Declared::INTEGER,
            Kind::Any => Kind::Unknown.into(),
            kind => kind.into(),
        };
        if let Some((names, _)) = request.strip_prefix(DIGITS_MARKER).and_then(|rest| rest.split_once("*/")) {
            let parameters = names.split_ascii_whitespace().map(declared).collect();
            return Self { digits: true, parameters, ..Self::default() };
        }
        let names = request.strip_prefix(MARKER).and_then(|rest| rest.split_once("*/"));
        names.map_or_else(Self::default, |(names, _)| {
            Self::postgres(names.split_ascii_whitespace().map(declared).collect())
        })
    }
}

/// The result of analyzing a statement.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Translation {
    /// The type of each parameter, as far as it is known.
    pub parameters: Vec<Declared>,
    /// The columns of the result. `None` stands for all columns of a table that the catalog lacks.
    pub columns: Vec<Option<Output>>,
    /// The statement to run, if it differs from the original.
    pub(crate) sql: Option<String>,
    /// A statement that must run first, in the same transaction.
    pub(crate) setup: Option<String>,
    pub(crate) guard: Option<Guard>,
    pub(crate) postgres: bool,
    pub(crate) digits: bool,
    /// Constant expressions whose errors fail the statement, even if no row needs them.
    pub(crate) constants: Vec<String>,
    /// The parser's error. The statement must not run, but SQLite's message is the better one.
    pub(crate) unparsed: Option<Error>,
    pub(crate) inline: crate::inline::Eligibility,
    /// Set when the statement first runs.
    upkeep: std::sync::OnceLock<Option<upkeep::Upkeep>>,
}

/// A column of a result.
#[derive(Debug)]
#[non_exhaustive]
pub struct Output {
    /// Its name in SQLite.
    pub name: String,
    /// PostgreSQL's name for it, if that can differ from `name`.
    pub label: Option<String>,
    /// Its type. Only a cast gives [`Kind::Int4`].
    pub kind: Kind,
    /// Whether it is a table's column, whose declared type SQLite reports.
    pub(crate) is_column: bool,
}

/// Analyzes one statement.
pub fn translate(sql: &str, dialect: &Dialect, catalog: &mut dyn Catalog) -> Result<Translation, Error> {
    analyze::statement(&Tokens::new(sql)?, dialect, catalog)
}

/// The statement in SQLite's grammar, or `None` if it needs no change. It does not read the schema.
pub fn portable(tokens: &Tokens<'_>) -> Result<Option<String>, Error> {
    let desugared = syntax::desugar(tokens)?;
    if !tokens.at(0).is("create") {
        return Ok(desugared);
    }
    Ok(analyze::keys(&Tokens::new(desugared.as_deref().unwrap_or(tokens.sql))?)?.or(desugared))
}

/// A catalog that holds some tables, and notes the names of the others that the analysis asks for.
#[derive(Default)]
#[non_exhaustive]
pub struct Partial {
    /// By lowercase name. `None` is a table that does not exist.
    pub tables: HashMap<String, Option<Arc<Table>>>,
    /// The names that were not in `tables`.
    pub missing: Vec<String>,
}

impl Catalog for Partial {
    fn is_partial(&self) -> bool {
        true
    }

    fn table(&mut self, _: Option<&str>, name: &str) -> Result<Option<Arc<Table>>, Error> {
        if !self.tables.contains_key(name) {
            self.missing.push(name.into());
        }
        Ok(self.tables.entry(name.into()).or_default().clone())
    }
}

/// Quotes a string literal.
pub fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// Analyzes the input as a statement, and converts it to every type. It must not panic.
pub fn fuzz_sql(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let types = "bool int int8 real numeric(9,2) numeric varchar(3) bytea json jsonb uuid \
        date time(2) timestamp \
        timestamptz interval";
    let column = |(name, of): (char, &str)| vec![Value::Text(name.into()), Value::Text(of.into())];
    let rows: Vec<_> = ('a'..).zip(types.split(' ')).map(column).collect();
    let mut catalog = Partial::default();
    catalog.tables.insert("t".into(), Table::from_rows("t", &rows).map(Arc::new));
    for dialect in [Dialect::default(), Dialect::postgres(Vec::new()), Dialect::of(&text)] {
        let _ = translate(&text, &dialect, &mut catalog);
    }
    let _ = schema::Removal::parse(&text, true);
    let _ = Tokens::new(&text).and_then(|tokens| portable(&tokens));
    let _ = runtime::regex::Pattern::new(&text).and_then(|pattern| pattern.is_match("é"));
    let _ = runtime::text::template(&text, 1);
    let _ = allowed::types::resolve(&text);
    let variants = ["real pg_real", "char pg_char(3)", "text pg_name", "jsonb pg_strict"];
    for to in types.split(' ').chain(variants).map(Declared::of_column) {
        use runtime::convert::{Purpose, comparable, convert};
        if let Ok(value) = convert(Value::Text(text.to_string()), Kind::Text, to, Purpose::Assign) {
            let _ = comparable(value.clone(), to.kind);
            assert_eq!(convert(value.clone(), to.kind, to, Purpose::Assign), Ok(value));
        }
    }
}

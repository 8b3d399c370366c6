//! Prepares and describes statements.

use crate::connection::Connection;
use crate::results::{Fields, Hints, fields_of, reported};
use crate::sql::command::{self, Command, Verb};
use crate::sql::lexer::Tokens;
use crate::sql::{array, catalog, fold_case, rewrite};
use crate::types::{INTERVAL_OID, PostgresType, Type};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use stead_database::sql::{
    Declared, Dialect, Kind, Partial, Table, Translation, Zone, classify_syntax_error, translate,
};
use stead_database::{Column, Error, Status, Value};

/// Each round reads the tables that the last one found in views.
const MAX_SCHEMA_ROUNDS: usize = 16;
const MAX_TABLES_PER_ROUND: usize = 64;
const SMALLINT_OID: u32 = 21;
const INTEGER_OID: u32 = 23;
const REAL_OID: u32 = 700;
/// The OIDs with which a client leaves the type of a parameter to the server.
const UNSPECIFIED: [u32; 2] = [0, 705];

pub struct Parameter {
    /// The OID that the client declared.
    pub declared: Option<u32>,
    /// Unknown if the declared type is not supported, or the analysis found none.
    pub resolved: Declared,
    /// If so, the other fields describe its elements.
    pub is_array: bool,
}

impl Parameter {
    /// The type to decode it with. An `integer` column may hold 64 bits, so the column checks the range.
    pub fn of(&self) -> Option<Type> {
        match self.resolved.kind {
            Kind::Int4 if self.declared.is_none() => Some(Type::Int8),
            kind => kind.stored(),
        }
    }
}

pub struct Statement {
    /// The text in SQLite's grammar, after a comment that selects PostgreSQL's rules.
    pub sql: String,
    /// The text in PostgreSQL's grammar, if it was rewritten.
    pub source: Option<String>,
    pub command: Command,
    pub parameters: Vec<Parameter>,
    /// A client may declare more parameters than the text uses.
    pub used_parameters: usize,
    pub is_catalog: bool,
    pub has_returning: bool,
    pub hints: Hints,
    /// The time zone that it was prepared in.
    pub zone: Zone,
    /// The last description that the client received. It decodes later results with it.
    pub announced: Mutex<Option<Fields>>,
}

impl Statement {
    /// Turns the database's syntax error into a refusal if the statement is valid in PostgreSQL.
    pub fn classify(&self, error: Error) -> Error {
        classify_syntax_error(error, self.source.as_deref().unwrap_or(&self.sql))
    }
}

/// Whether a result has only columns and stars, whose names and types the primary reports.
fn has_plain_result(tokens: &Tokens<'_>) -> bool {
    let mut keywords =
        tokens.top_level(0..tokens.len()).filter(|&at| tokens.at(at).is_any("select returning"));
    keywords.all(|keyword| {
        let mut items = tokens.select_list(keyword, tokens.len()).into_iter().flatten();
        items.all(|at| {
            tokens.at(at).is_name()
                && !tokens.at(at).is_any("true false null")
                && !tokens.at(at).lowercase().starts_with("current_")
                || tokens.at(at).is(".")
                || tokens.at(at).is("*") && !tokens.before(at, 1).is_name()
        })
    })
}

impl Connection {
    /// Makes a request to the database only if a type depends on a table's columns.
    pub async fn prepare(&mut self, sql: &str, oids: &[u32]) -> Result<Statement, Error> {
        let classify = |error| classify_syntax_error(error, sql);
        let mut tokens = Tokens::new(sql).map_err(classify)?;
        let catalog = catalog::translate(&tokens)?;
        let is_catalog = catalog.is_some();
        let rewritten = if is_catalog { catalog } else { rewrite(&tokens)? };
        let source = rewritten.as_ref().map(|_| sql.to_owned());
        let mut arrays = BTreeSet::new();
        if let Some(sql) = &rewritten {
            tokens = Tokens::new(sql)?;
            arrays = array::parameters(&tokens)?;
        }
        let command = command::parse(&tokens).map_err(classify)?;
        self.transaction.admit(&command)?;
        let numbers = tokens.iter().filter_map(|token| token.parameter()).filter(|_| !is_catalog);
        let used_parameters = numbers.max().map_or(0, |index| index + 1);
        let mut oids = oids.to_vec();
        for (index, oid) in oids.iter_mut().enumerate() {
            if arrays.contains(&index) && !UNSPECIFIED.contains(oid) {
                *oid = array::element_oid(*oid)?;
            }
        }
        let declared = |index: usize| oids.get(index).copied().filter(|oid| !UNSPECIFIED.contains(oid));
        let kind = |index| match declared(index) {
            Some(INTERVAL_OID) => Declared::from(Kind::Interval),
            Some(REAL_OID) => Declared::REAL,
            Some(SMALLINT_OID) => Declared::SMALLINT,
            Some(INTEGER_OID) => Declared::INTEGER,
            oid => oid.and_then(Type::of_oid).map_or(Kind::Unknown, Kind::from).into(),
        };
        let mut kinds: Vec<Declared> = (0..used_parameters.max(oids.len())).map(kind).collect();
        // Such a parameter is passed as text, which is right only for storing it.
        let mut untyped = (0..used_parameters).filter(|&index| kinds[index].kind == Kind::Unknown);
        if !matches!(command, Command::Sql(Verb::Insert))
            && let Some(oid) = untyped.find_map(declared)
        {
            return Err(Error::new("0A000", format!("the type with OID {oid} is not supported")));
        }
        let (mut sql, mut hints, mut has_returning) = (fold_case(&tokens), Hints::default(), false);
        if let Command::Sql(Verb::Select | Verb::Insert | Verb::Update | Verb::Delete) = command
            && !is_catalog
        {
            has_returning = tokens.top_level(0..tokens.len()).any(|at| tokens.at(at).is("returning"));
            let needs_schema = (0..used_parameters).any(|index| declared(index).is_none());
            if needs_schema || !has_plain_result(&tokens) {
                let translation = self.analyze(&sql, kinds.clone(), needs_schema).await?;
                for (index, (kind, inferred)) in kinds.iter_mut().zip(&translation.parameters).enumerate() {
                    if declared(index).is_none() {
                        *kind = *inferred;
                    }
                }
                hints = Hints::new(translation.columns);
            }
        }
        if matches!(command, Command::Sql(_)) && !is_catalog {
            sql.insert_str(0, &Dialect::postgres(kinds.clone()).comment());
        }
        let parameter = |(index, resolved): (usize, Declared)| Parameter {
            declared: declared(index),
            resolved,
            is_array: arrays.contains(&index),
        };
        Ok(Statement {
            sql,
            source,
            command,
            parameters: kinds.into_iter().enumerate().map(parameter).collect(),
            used_parameters,
            is_catalog,
            has_returning,
            hints,
            zone: self.variables.zone().clone(),
            announced: Mutex::default(),
        })
    }

    /// Finds the types of parameters and results. The primary analyzes the statement again, and reports any
    /// error.
    async fn analyze(
        &mut self,
        sql: &str,
        kinds: Vec<Declared>,
        with_schema: bool,
    ) -> Result<Translation, Error> {
        let dialect = Dialect::postgres(kinds);
        let mut catalog = Partial::default();
        let mut translation = translate(sql, &dialect, &mut catalog);
        for _ in 0..MAX_SCHEMA_ROUNDS {
            if !with_schema || catalog.missing.is_empty() {
                break;
            }
            let count = catalog.missing.len().min(MAX_TABLES_PER_ROUND);
            let names: Vec<_> = catalog.missing.drain(..count).collect();
            let tables = self.tables(&names).await?;
            catalog.tables.extend(names.into_iter().zip(tables.into_iter().map(|table| table.map(Arc::new))));
            translation = translate(sql, &dialect, &mut catalog);
        }
        Ok(translation.unwrap_or_default())
    }

    /// Reads the definitions of some tables in one request.
    pub async fn tables(&mut self, names: &[String]) -> Result<Vec<Option<Table>>, Error> {
        let query = |index: usize| {
            let query = Table::QUERY.replace("?2", "NULL").replace("?1", &format!("?{}", index + 1));
            format!("SELECT *, {index} FROM ({query})")
        };
        let sql = (0..names.len()).map(query).collect::<Vec<_>>().join(" UNION ALL ");
        let mut result = self.session.execute(&sql, names.iter().cloned().map(Value::Text).collect()).await?;
        let mut rows = vec![Vec::new(); names.len()];
        loop {
            for mut row in std::mem::take(&mut result.rows) {
                if let Some(Value::Integer(index)) = row.pop()
                    && let Some(rows) = rows.get_mut(index as usize)
                {
                    rows.push(row);
                }
            }
            if !result.more {
                return Ok(names
                    .iter()
                    .zip(rows)
                    .map(|(name, rows)| Table::from_rows(name, &rows))
                    .collect());
            }
            self.session.fetch(&mut result).await?;
        }
    }

    /// Describes the result of a statement that has not run, and commits the statement to those types.
    pub async fn announce(&mut self, statement: &Statement) -> Result<Fields, Error> {
        self.transaction.admit(&statement.command)?;
        let verb = match &statement.command {
            Command::Sql(verb) => verb,
            Command::Show(name) => return Ok(self.show(name.as_deref())?.fields),
            _ => return Ok(Fields::default()),
        };
        let description = self.session.describe(&statement.sql).await;
        let mut columns = description.map_err(|error| statement.classify(error))?.columns;
        let is_declared = |column: &Column| reported(column).0 != Kind::Any;
        let mut hints = statement.hints.clone();
        if !columns.iter().all(is_declared) {
            let kinds = statement.parameters.iter().map(|parameter| parameter.resolved).collect();
            hints = Hints::new(self.analyze(&statement.sql, kinds, true).await?.columns);
            let inferred =
                |index| hints.get(index, columns.len()).is_some_and(|hint| hint.inferred.is_some());
            let known =
                columns.iter().enumerate().all(|(index, column)| is_declared(column) || inferred(index));
            if !known && matches!(verb, Verb::Select) && !statement.is_catalog {
                self.sample(statement, &mut columns).await?;
            }
        }
        let fields = fields_of(&columns, &hints, None)?;
        *statement.announced.lock() = Some(fields.clone());
        Ok(fields)
    }

    /// Learns the storage classes of a query's columns from its first rows, with placeholder parameters.
    async fn sample(&mut self, statement: &Statement, columns: &mut [Column]) -> Result<(), Error> {
        let placeholder = |parameter: &Parameter| match parameter.resolved.kind {
            Kind::Int4 | Kind::Int8 if !parameter.is_array => Value::Integer(1),
            _ => Value::Null,
        };
        let parameters = statement.parameters[..statement.used_parameters].iter().map(placeholder).collect();
        let dialect =
            Dialect::postgres(statement.parameters.iter().map(|parameter| parameter.resolved).collect());
        self.variables.apply_timeouts(&mut self.session);
        match self
            .session
            .execute(&format!("{}select * from ({}) limit 100", dialect.comment(), statement.sql), parameters)
            .await
        {
            Ok(rows) => {
                columns.iter_mut().zip(rows.columns).for_each(|(column, seen)| column.kinds = seen.kinds)
            }
            Err(error) if error.is("57014") || self.session.status() == Status::Failed => return Err(error),
            // The placeholders may have caused the error.
            Err(_) => {}
        }
        Ok(())
    }
}

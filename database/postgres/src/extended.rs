//! The extended query protocol: prepared statements and portals.
//!
//! A client expects no response before it sends Flush or Sync. So a handler may wait for the next message, which
//! lets Describe, Execute and Sync share one request to the database.

use crate::connection::Connection;
use crate::results::{Outcome, check_formats, is_binary};
use crate::sql::array;
use crate::sql::command::Command;
use crate::sql::quoting::standardize;
use crate::statement::{Parameter, Statement};
use crate::types::{INTERVAL_OID, PostgresType, Type, decode, decode_digits, decode_interval};
use crate::wire::protocol_error;
use crate::zone::decode_in;
use pgwire::messages::data::ParameterDescription;
use pgwire::messages::extendedquery::{
    Bind, BindComplete, Close, CloseComplete, Describe, Execute, Parse, ParseComplete,
};
use std::collections::HashMap;
use std::sync::Arc;
use stead_database::sql::Kind;
use stead_database::{Error, Value};

const MAX_STATEMENTS: usize = 1000;
const MAX_STATEMENT_BYTES: usize = 32 << 20;
/// A session keeps this many results open.
const MAX_PORTALS: usize = 16;

struct Portal {
    statement: Arc<Statement>,
    parameters: Vec<Value>,
    formats: Vec<i16>,
    /// Whether the next Execute must answer a Describe first.
    describes: bool,
    outcome: Option<Outcome>,
}

/// The unnamed statement and the unnamed portal have an empty name.
#[derive(Default)]
pub struct Prepared {
    statements: HashMap<String, Arc<Statement>>,
    statement_bytes: usize,
    portals: HashMap<String, Portal>,
}

fn size(name: &str, statement: &Statement) -> usize {
    name.len()
        + statement.sql.len()
        + statement.source.as_ref().map_or(0, String::len)
        + statement.hints.bytes()
        + statement.parameters.len() * size_of::<Parameter>()
}

impl Prepared {
    fn statement(&self, name: &str) -> Result<Arc<Statement>, Error> {
        let missing = || Error::new("26000", format!("prepared statement \"{name:.64}\" does not exist"));
        self.statements.get(name).cloned().ok_or_else(missing)
    }

    fn add_statement(&mut self, name: String, statement: Statement) -> Result<(), Error> {
        if self.statements.contains_key(&name) {
            return Err(Error::new("42P05", format!("prepared statement \"{name:.64}\" already exists")));
        }
        let bytes = self.statement_bytes + size(&name, &statement);
        if !name.is_empty() && (self.statements.len() >= MAX_STATEMENTS || bytes > MAX_STATEMENT_BYTES) {
            let limit = format!("{MAX_STATEMENTS} statements or {} MiB", MAX_STATEMENT_BYTES >> 20);
            return Err(Error::new(
                "54000",
                format!("a connection may prepare at most {limit}: deallocate some"),
            ));
        }
        self.statement_bytes = bytes;
        self.statements.insert(name, Arc::new(statement));
        Ok(())
    }

    pub fn remove_statement(&mut self, name: &str) {
        self.statement_bytes -= self.statements.remove(name).map_or(0, |statement| size(name, &statement));
    }

    fn take_portal(&mut self, name: &str) -> Result<Portal, Error> {
        self.portals
            .remove(name)
            .ok_or_else(|| Error::new("34000", format!("portal \"{name:.64}\" does not exist")))
    }

    pub fn close_portals(&mut self) {
        self.portals.clear();
    }

    pub fn deallocate(&mut self, name: Option<&str>) -> Result<&'static str, Error> {
        let Some(name) = name else {
            (self.statements, self.statement_bytes) = Default::default();
            return Ok("DEALLOCATE ALL");
        };
        self.statement(name)?;
        self.remove_statement(name);
        Ok("DEALLOCATE")
    }

    pub fn close_cursor(&mut self, name: Option<&str>) -> Result<&'static str, Error> {
        let Some(name) = name else {
            self.close_portals();
            return Ok("CLOSE CURSOR ALL");
        };
        self.take_portal(name).map(|_| "CLOSE CURSOR")
    }
}

impl Connection {
    pub async fn parse(&mut self, message: Parse) -> Result<(), Error> {
        let name = message.name.unwrap_or_default();
        if name.is_empty() {
            self.prepared.remove_statement("");
            self.pipeline.note_parse(self.wire.output().len());
        }
        let query = standardize(&message.query)?;
        if stead_database::split(&query).len() > 1 {
            return Err(Error::new("42601", "cannot insert multiple commands into a prepared statement"));
        }
        let statement = self.prepare(&query, &message.type_oids).await?;
        // An unnamed statement runs at once, and reports its errors then.
        if !name.is_empty() && matches!(statement.command, Command::Sql(_)) {
            let description = self.session.describe(&statement.sql).await;
            description.map_err(|error| statement.classify(error))?;
        }
        self.prepared.add_statement(name, statement)?;
        self.wire.send(ParseComplete::new());
        Ok(())
    }

    pub fn bind(&mut self, message: Bind) -> Result<(), Error> {
        let statement = self.prepared.statement(message.statement_name.as_deref().unwrap_or(""))?;
        self.transaction.admit(&statement.command)?;
        let (given, expected) = (message.parameters.len(), statement.parameters.len());
        if given != expected {
            return Err(protocol_error(format!(
                "the statement requires {expected} parameters, but got {given}"
            )));
        }
        check_formats(&message.parameter_format_codes, given)?;
        let described = statement.announced.lock().is_some();
        let mut parameters = Vec::with_capacity(given);
        for (index, (bytes, parameter)) in message.parameters.iter().zip(&statement.parameters).enumerate() {
            let binary = is_binary(&message.parameter_format_codes, index);
            let scalar = |bytes: &[u8]| {
                match (parameter.of(), parameter.declared) {
                    _ if parameter.resolved.kind == Kind::Interval => decode_interval(bytes, binary),
                    (Some(Type::Numeric(_)), _) if !parameter.is_array => decode_digits(bytes, binary),
                    (Some(of), _) => decode_in(self.variables.zone(), bytes, of, binary),
                    (None, Some(oid)) if binary => {
                        Err(Error::new("0A000", format!("the type with OID {oid} is not supported")))
                    }
                    // node-postgres sends a Buffer in this way.
                    (None, None) if binary && !described => decode(bytes, Type::Bytea, true),
                    (None, _) => decode(bytes, Type::Text, false),
                }
            };
            let value = match bytes {
                None => Ok(Value::Null),
                Some(bytes) if parameter.is_array => array::decode(bytes, binary, scalar),
                Some(bytes) => scalar(bytes),
            };
            let named = |error: Error| {
                Error::new(&error.sqlstate, format!("parameter ${}: {}", index + 1, error.message))
            };
            parameters.push(value.map_err(named)?);
        }
        let (name, portals) = (message.portal_name.unwrap_or_default(), &mut self.prepared.portals);
        if !name.is_empty() && portals.contains_key(&name) {
            return Err(Error::new("42P03", format!("portal \"{name:.64}\" already exists")));
        }
        if !name.is_empty() && portals.len() >= MAX_PORTALS {
            return Err(Error::new(
                "54000",
                format!("a transaction may have at most {MAX_PORTALS} open portals"),
            ));
        }
        let formats = message.result_column_format_codes;
        portals.insert(name, Portal { statement, parameters, formats, describes: false, outcome: None });
        self.wire.send(BindComplete::new());
        Ok(())
    }

    pub async fn describe(&mut self, message: Describe) -> Result<(), Error> {
        let name = message.name.unwrap_or_default();
        if message.target_type == b'S' {
            let statement = self.prepared.statement(&name)?;
            let fields = Box::pin(self.announce(&statement)).await?;
            let oid = |parameter: &Parameter| {
                let scalar = parameter.declared.unwrap_or_else(|| match parameter.resolved.kind {
                    Kind::Interval => INTERVAL_OID,
                    _ => parameter.of().unwrap_or(Type::Text).postgres().oid(),
                });
                if parameter.is_array { array::array_oid(scalar) } else { scalar }
            };
            self.wire.send(ParameterDescription::new(statement.parameters.iter().map(oid).collect()));
            return self.send_description(&fields, &[]);
        }
        let mut portal = self.prepared.take_portal(&name)?;
        let executes = match self.wire.peek().await? {
            [b'E', _, _, _, _, next @ .., 0, _, _, _, _] => next == name.as_bytes(),
            _ => false,
        };
        match &portal.outcome {
            Some(outcome) => self.send_description(outcome.fields(), &portal.formats)?,
            // A COPY sends its own messages while it runs, so its description cannot wait.
            None if executes && !matches!(portal.statement.command, Command::Copy(_)) => {
                portal.describes = true
            }
            None => {
                self.run_deferred(false).await?;
                let fields = Box::pin(self.announce(&portal.statement)).await?;
                self.send_description(&fields, &portal.formats)?;
            }
        }
        self.prepared.portals.insert(name, portal);
        Ok(())
    }

    pub async fn execute(&mut self, message: Execute) -> Result<(), Error> {
        let name = message.name.unwrap_or_default();
        let mut portal = self.prepared.take_portal(&name)?;
        let (statement, describes) = (&portal.statement, std::mem::take(&mut portal.describes));
        self.transaction.admit(&statement.command)?;
        let is_last = portal.outcome.is_none() && self.wire.peek().await?[0] == b'S';
        let alone = is_last && self.pipeline.is_empty();
        if portal.outcome.is_none() && !alone && self.may_defer(statement, &portal.parameters) {
            portal.outcome = Some(self.defer(statement, std::mem::take(&mut portal.parameters), describes));
            self.prepared.portals.insert(name, portal);
            return Ok(());
        }
        self.run_deferred(false).await?;
        let outcome = match &mut portal.outcome {
            Some(outcome) => outcome,
            empty => {
                let parameters = std::mem::take(&mut portal.parameters);
                empty.insert(self.run(statement, parameters, alone, describes).await?)
            }
        };
        if describes {
            self.send_description(outcome.fields(), &portal.formats)?;
        }
        let limit = u64::try_from(message.max_rows).ok().filter(|&rows| rows > 0).unwrap_or(u64::MAX);
        self.send_outcome(statement, outcome, &portal.formats, limit).await?;
        self.prepared.portals.insert(name, portal);
        Ok(())
    }

    pub fn close(&mut self, message: Close) -> Result<(), Error> {
        let name = message.name.unwrap_or_default();
        match message.target_type {
            b'S' => self.prepared.remove_statement(&name),
            b'P' => drop(self.prepared.portals.remove(&name)),
            _ => return Err(protocol_error("invalid Close message")),
        }
        self.wire.send(CloseComplete::new());
        Ok(())
    }
}

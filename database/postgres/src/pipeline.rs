//! Runs the consecutive writes of a pipeline in one request to the database.
//!
//! A client expects no response before Flush or Sync. So a write without a result is deferred, and its command tag is
//! inserted into the buffered output later. If such a batch fails, it has changed nothing, and its statements run
//! one by one to find the error's place.

use crate::connection::Connection;
use crate::results::{Cursor, Outcome};
use crate::sql::command::{Command, Verb};
use crate::statement::Statement;
use pgwire::messages::data::NoData;
use pgwire::messages::response::CommandComplete;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use stead_database::{Context, Error, Procedure, Value};
use tokio::time::Instant;

/// A batch runs once it has this many statements, or this size.
const MAX_STATEMENTS: usize = 256;
const MAX_BYTES: usize = 1 << 20;
/// It also runs at the next message after this long, so that a slow client's transaction does not seem idle.
const MAX_AGE: Duration = Duration::from_millis(500);
/// A longer batch gives up, before another node's wait for it ends.
const MAX_DURATION: Duration = Duration::from_secs(60);
/// The classes of errors that a single statement causes.
const STATEMENT_ERRORS: [&str; 8] = ["08P01", "0A", "21", "22", "23", "42", "54", "P0"];

struct Deferred {
    statement: Arc<Statement>,
    parameters: Vec<Value>,
    /// The place of its command tag in the output.
    offset: usize,
}

/// The writes that have not run yet.
#[derive(Default)]
pub struct Pipeline {
    deferred: Vec<Deferred>,
    bytes: usize,
    since: Option<Instant>,
    /// The place in the output of the last Parse that followed one of them.
    parsed_at: Option<usize>,
}

impl Pipeline {
    pub fn is_empty(&self) -> bool {
        self.deferred.is_empty()
    }

    pub fn is_full(&self) -> bool {
        let is_old = self.since.is_some_and(|since| since.elapsed() >= MAX_AGE);
        is_old || self.deferred.len() >= MAX_STATEMENTS || self.bytes >= MAX_BYTES
    }

    /// Records that the unnamed statement is being replaced, with the output at `offset`.
    pub fn note_parse(&mut self, offset: usize) {
        self.parsed_at = (!self.is_empty()).then_some(offset);
    }
}

/// Whether a message may be handled before the deferred writes run. After their failure it must seem to have been
/// skipped, so it may concern only the unnamed statement and portal.
pub fn may_overtake(message: &[u8]) -> bool {
    matches!(message, [b'P' | b'B' | b'E', _, _, _, _, 0, ..] | [b'D', _, _, _, _, b'P', 0])
}

fn size(statement: &Statement, parameters: &[Value]) -> usize {
    statement.sql.len() + parameters.iter().map(Value::size).sum::<usize>()
}

/// Statements and their parameters. The output is the number of rows that each has changed.
#[derive(Serialize, Deserialize)]
pub struct Writes(Vec<(String, Vec<Value>)>);

impl Procedure for Writes {
    const NAME: &'static str = "postgres.writes";
    type Output = Vec<u64>;

    fn writes(&self) -> bool {
        true
    }

    fn run(&self, db: &Context<'_>) -> Result<Vec<u64>, Error> {
        let started = Instant::now();
        let run = |(sql, parameters): &(String, Vec<Value>)| {
            db.check()?;
            if started.elapsed() > MAX_DURATION {
                return Err(Error::new("54000", "the pipeline is too slow for one request"));
            }
            db.restart_timeout();
            Ok(db.query(sql, parameters)?.changes)
        };
        self.0.iter().map(run).collect()
    }
}

impl Connection {
    pub fn may_defer(&self, statement: &Statement, parameters: &[Value]) -> bool {
        matches!(statement.command, Command::Sql(Verb::Insert | Verb::Update | Verb::Delete))
            && !statement.has_returning
            && !statement.is_catalog
            && !self.is_read_only()
            && size(statement, parameters) < MAX_BYTES
    }

    /// Adds a write to the batch, and returns the state of its finished portal.
    pub fn defer(&mut self, statement: &Arc<Statement>, parameters: Vec<Value>, describes: bool) -> Outcome {
        self.transaction.begin_implicit();
        if describes {
            *statement.announced.lock() = Some(Vec::new());
            self.wire.send(NoData::new());
        }
        self.pipeline.since.get_or_insert_with(Instant::now);
        self.pipeline.bytes += size(statement, &parameters);
        self.pipeline.deferred.push(Deferred {
            statement: statement.clone(),
            parameters,
            offset: self.wire.output().len(),
        });
        Outcome::Rows(Cursor::of_values(Vec::new(), Vec::new(), 0))
    }

    /// Removes the responses that follow a write that will never run.
    pub fn drop_deferred(&mut self) {
        if let Some(first) = std::mem::take(&mut self.pipeline).deferred.first() {
            self.wire.output().truncate(first.offset);
        }
    }

    /// Runs the deferred writes. After an error, the output ends where that error belongs.
    pub async fn run_deferred(&mut self, at_sync: bool) -> Result<(), Error> {
        if self.pipeline.is_empty() {
            return Ok(());
        }
        let pipeline = std::mem::take(&mut self.pipeline);
        let started = self.now();
        let mut offset = pipeline.deferred[0].offset;
        let result = Box::pin(self.complete_all(pipeline.deferred, at_sync, &mut offset)).await;
        if let Err(error) = &result {
            self.count("Execute", Some(error), started);
            if pipeline.parsed_at >= Some(offset) {
                // The client must not run a statement that it believes was skipped.
                self.prepared.remove_statement("");
            }
        }
        result
    }

    /// `offset` follows the write that is running.
    async fn complete_all(
        &mut self,
        deferred: Vec<Deferred>,
        at_sync: bool,
        offset: &mut usize,
    ) -> Result<(), Error> {
        let started = self.now();
        let mut later = self.wire.output().split_off(*offset);
        let mut changes = self.run_batch(&deferred, at_sync).await?.into_iter();
        for write in deferred {
            let before = later.split_to(write.offset - *offset);
            self.wire.output().extend_from_slice(&before);
            *offset = write.offset;
            match (changes.next(), &write.statement.command) {
                (Some(changes), Command::Sql(verb)) => {
                    self.wire.send(CommandComplete::new(verb.tag(0, changes)))
                }
                _ => {
                    let mut outcome = self.run(&write.statement, write.parameters, false, false).await?;
                    self.send_outcome(&write.statement, &mut outcome, &[], u64::MAX).await?;
                }
            }
            self.count("Execute", None, started);
        }
        self.wire.output().extend_from_slice(&later);
        Ok(())
    }

    /// Returns the changed rows of each write, or nothing if they must run one by one.
    async fn run_batch(&mut self, deferred: &[Deferred], at_sync: bool) -> Result<Vec<u64>, Error> {
        let encode = |write: &Deferred| {
            let mut parameters = write.parameters.clone();
            parameters.truncate(write.statement.used_parameters);
            let sql = crate::types::declare_scales(&write.statement, &mut parameters).ok()?;
            Some((self.in_zone(&sql, &write.statement.zone).into_owned(), parameters))
        };
        let writes: Option<Vec<_>> = deferred.iter().map(encode).collect();
        let Some(writes) = writes.filter(|writes| writes.len() > 1) else {
            return Ok(Vec::new());
        };
        self.check_cancelled()?;
        self.variables.apply_timeouts(&mut self.session);
        // A batch that is a whole transaction commits by itself, in the primary's group of writes.
        if !(at_sync && self.transaction.is_empty_implicit()) {
            self.enter(true).await?;
        }
        let status = self.session.status();
        let is_local = |error: &Error| STATEMENT_ERRORS.iter().any(|class| error.sqlstate.starts_with(class));
        match self.session.call(Writes(writes)).await {
            Err(error) if is_local(&error) && self.session.status() == status => Ok(Vec::new()),
            result => result,
        }
    }
}

//! The message loop of an authenticated connection, the simple query protocol, and the execution of a statement.

use crate::NAME;
use crate::extended::Prepared;
use crate::pipeline::{Pipeline, may_overtake};
use crate::results::{Cursor, Outcome, Returning, fields_of};
use crate::sql::command::{self, Command};
use crate::sql::explain;
use crate::sql::lexer::Tokens;
use crate::sql::quoting::standardize;
use crate::startup::{Backend, Login};
use crate::statement::Statement;
use crate::transaction::Transaction;
use crate::variables::Variables;
use crate::wire::{Wire, protocol_error};
use pgwire::messages::PgWireFrontendMessage as Frontend;
use pgwire::messages::response::ReadyForQuery;
use pgwire::messages::startup::ParameterStatus;
use std::sync::atomic::Ordering;
use std::time::Instant;
use stead_database::{Error, Session, Value};
use stead_metrics::CompletedRequest;
use stead_module::auth::Caller;

pub struct Connection {
    pub wire: Wire,
    pub session: Session,
    pub variables: Variables,
    pub transaction: Transaction,
    pub prepared: Prepared,
    pub pipeline: Pipeline,
    caller: Caller,
    backend: Backend,
}

impl Connection {
    pub fn new(wire: Wire, Login { caller, session, variables, backend }: Login) -> Self {
        let (transaction, prepared) = Default::default();
        Self {
            wire,
            session,
            variables,
            transaction,
            prepared,
            pipeline: Pipeline::default(),
            caller,
            backend,
        }
    }

    pub async fn serve(mut self) -> Result<(), Error> {
        let (context, who) = (self.backend.server.host.context().clone(), self.caller.identity.clone());
        let result = context.until_revoked(&who, self.messages()).await;
        let result = result.unwrap_or_else(|error| Err(Error::new("28000", error.to_string())));
        self.drop_deferred();
        // Dropping the session releases its locks before the client can see the connection close.
        drop((self.session, self.backend));
        self.wire.close(result).await
    }

    async fn messages(&mut self) -> Result<(), Error> {
        let mut shutdown = self.backend.server.host.tasks().shutdown_signal();
        let mut shutdown = std::pin::pin!(shutdown.wait());
        // After an error in the extended protocol, messages are discarded until the next Sync.
        let mut discarding = false;
        let mut idle = true;
        self.ready().await?;
        loop {
            let (kind, may_overtake) = tokio::select! {
                biased;
                () = &mut shutdown => return Err(Error::new("57P01", "the server is shutting down")),
                message = self.wire.peek() => message.map(|message| (message[0], may_overtake(message)))?,
            };
            // A cancel request has no effect on an idle connection.
            if std::mem::take(&mut idle) {
                self.backend.cancelled.store(false, Ordering::Relaxed);
            }
            if (!may_overtake || self.pipeline.is_full() || self.wire.is_full())
                && let Err(error) = self.run_deferred(kind == b'S').await
            {
                self.fail().await;
                self.wire.send_error("ERROR", &explain(error));
                self.wire.flush().await?;
                discarding = true;
            }
            let started = self.now();
            let mut result = match self.wire.receive().await {
                Ok(Frontend::Terminate(_)) => return Ok(()),
                _ if discarding && kind != b'S' && !self.wire.broken => continue,
                Ok(message) => self.handle(message).await.map_err(explain),
                Err(error) => Err(error),
            };
            // A deferred statement is counted when it runs.
            if kind == b'Q' || kind == b'E' && (self.pipeline.is_empty() || result.is_err()) {
                let operation = if kind == b'Q' { "Query" } else { "Execute" };
                self.count(operation, result.as_ref().err(), started);
            }
            if result.is_err() && !self.wire.broken {
                // An error of an earlier statement comes first.
                result = self.run_deferred(false).await.map_err(explain).and(result);
            }
            if self.wire.broken {
                return result;
            }
            if let Err(error) = &result {
                self.fail().await;
                self.wire.send_error("ERROR", error);
            }
            idle = matches!(kind, b'Q' | b'S');
            discarding = result.is_err() && !idle;
            match idle {
                true => self.ready().await?,
                false if discarding => self.wire.flush().await?,
                false if self.pipeline.is_empty() => self.wire.flush_if_full().await?,
                false => {}
            }
        }
    }

    pub fn now(&self) -> Instant {
        self.backend.server.host.context().clock.instant()
    }

    /// Adds a request to the metrics.
    pub fn count(&self, operation: &'static str, error: Option<&Error>, started: Instant) {
        self.backend.server.host.context().metrics.record_request(CompletedRequest {
            gateway: NAME,
            operation,
            status: error.map_or(200, |error| error.http_status().as_u16()),
            took: self.now() - started,
        });
    }

    async fn handle(&mut self, message: Frontend) -> Result<(), Error> {
        match message {
            Frontend::Query(query) => self.query(&standardize(&query.query)?).await,
            Frontend::Parse(parse) => self.parse(parse).await,
            Frontend::Bind(bind) => self.bind(bind),
            Frontend::Describe(describe) => self.describe(describe).await,
            Frontend::Execute(execute) => self.execute(execute).await,
            Frontend::Close(close) => self.close(close),
            Frontend::Flush(_) => self.wire.flush().await,
            Frontend::Sync(_) => self.commit_implicit().await,
            // The rest of a COPY that failed.
            Frontend::CopyData(_) | Frontend::CopyDone(_) | Frontend::CopyFail(_) => Ok(()),
            _ => {
                self.wire.broken = true;
                Err(protocol_error("unexpected message"))
            }
        }
    }

    async fn ready(&mut self) -> Result<(), Error> {
        for (name, value) in self.variables.take_changes() {
            self.wire.send(ParameterStatus::new(name.into(), value));
        }
        self.wire.send(ReadyForQuery::new(self.transaction.status()));
        self.wire.flush().await
    }

    pub fn check_cancelled(&self) -> Result<(), Error> {
        match self.backend.cancelled.load(Ordering::Relaxed) {
            true => Err(Error::new("57014", "canceling statement due to user request")),
            false => Ok(()),
        }
    }

    async fn query(&mut self, script: &str) -> Result<(), Error> {
        let statements = stead_database::split(script);
        let alone = statements.len() <= 1;
        let writes = |sql: &&str| {
            Tokens::new(sql).and_then(|tokens| command::parse(&tokens)).is_ok_and(|command| command.writes())
        };
        let mut will_write = !alone && statements.iter().any(writes);
        for sql in if statements.is_empty() { vec![""] } else { statements } {
            let statement = self.prepare(sql, &[]).await?;
            if !statement.parameters.is_empty() {
                return Err(Error::new("42P02", "a simple query cannot have parameters"));
            }
            // Only the script's first transaction takes the write lock in advance.
            will_write &= !matches!(statement.command, Command::Commit | Command::Rollback);
            self.transaction.will_write = will_write;
            let mut outcome = self.run(&statement, Vec::new(), alone, true).await?;
            if !outcome.fields().is_empty() {
                self.send_description(outcome.fields(), &[])?;
            }
            self.send_outcome(&statement, &mut outcome, &[], u64::MAX).await?;
            self.wire.flush_if_full().await?;
        }
        self.transaction.will_write = false;
        self.commit_implicit().await
    }

    /// Runs a statement. It needs no transaction if it is `alone`, with no other statement before the next Sync. If
    /// the caller `describes` the result, its types can follow the values. Otherwise the client knows them already.
    pub async fn run(
        &mut self,
        statement: &Statement,
        parameters: Vec<Value>,
        alone: bool,
        describes: bool,
    ) -> Result<Outcome, Error> {
        self.transaction.admit(&statement.command)?;
        self.check_cancelled()?;
        if !alone {
            self.transaction.begin_implicit();
        }
        self.variables.apply_timeouts(&mut self.session);
        let tag = match &statement.command {
            Command::Sql(_) => {
                return self.run_sql(statement, parameters, describes).await.map(Outcome::Rows);
            }
            Command::Empty => return Ok(Outcome::Empty),
            Command::Copy(copy) => return Box::pin(self.copy(copy)).await.map(Outcome::Done),
            Command::Show(name) => return self.show(name.as_deref()).map(Outcome::Rows),
            Command::Set { name, value, local } => {
                self.variables.set(name, value.as_deref(), *local).map(|()| "SET")
            }
            Command::Reset(name) => self.variables.reset(name.as_deref()).map(|()| "RESET"),
            Command::Deallocate(name) => self.prepared.deallocate(name.as_deref()),
            Command::Close(name) => self.prepared.close_cursor(name.as_deref()),
            Command::DiscardAll => Box::pin(self.discard_all()).await,
            Command::Ignored(tag) => Ok(*tag),
            _ => self.control_transaction(statement).await,
        };
        Ok(Outcome::Done(tag?.into()))
    }

    pub async fn run_sql(
        &mut self,
        statement: &Statement,
        mut parameters: Vec<Value>,
        describes: bool,
    ) -> Result<Cursor, Error> {
        self.enter(statement.command.writes()).await?;
        parameters.truncate(statement.used_parameters);
        if statement.is_catalog && statement.sql.contains("?1") {
            parameters = vec![Box::pin(self.session_info()).await?];
        }
        let announced = if describes { None } else { statement.announced.lock().clone() };
        let sql = crate::types::declare_scales(statement, &mut parameters)?;
        let sql = self.in_zone(&sql, &statement.zone);
        let mut cursor = if statement.has_returning && !self.transaction.is_open() {
            let (fields, rows, changes) = self
                .session
                .call(Returning {
                    sql: sql.into_owned(),
                    parameters,
                    hints: statement.hints.clone(),
                    announced,
                })
                .await
                .map_err(|error| statement.classify(error))?;
            Cursor::of_values(fields, rows, changes)
        } else {
            let rows = self.session.execute(&sql, parameters).await;
            let rows = rows.map_err(|error| statement.classify(error))?;
            Cursor::new(fields_of(&rows.columns, &statement.hints, announced)?, rows)
        };
        if describes {
            *statement.announced.lock() = Some(cursor.fields.clone());
        }
        self.apply_zone(&mut cursor.fields);
        Ok(cursor)
    }

    /// The parameter of catalog queries.
    async fn session_info(&mut self) -> Result<Value, Error> {
        let databases = self.session.databases().names(&self.caller).await?;
        let info = serde_json::json!({
            "database": self.session.database(),
            "databases": databases,
            "user": self.caller.identity.access_key,
            "pid": self.backend.key.0,
        });
        Ok(Value::Text(info.to_string()))
    }

    pub fn show(&self, name: Option<&str>) -> Result<Cursor, Error> {
        let read_only = self.is_read_only() || self.session.authorize(true).is_err();
        self.variables.show(name, read_only)
    }

    async fn discard_all(&mut self) -> Result<&'static str, Error> {
        if self.transaction.is_open() {
            return Err(Error::new("25001", "DISCARD ALL cannot run inside a transaction block"));
        }
        self.session.discard_temporary().await?;
        self.prepared = Prepared::default();
        self.variables.reset(None)?;
        Ok("DISCARD ALL")
    }
}

//! PostgreSQL's transaction states, on top of a session.
//!
//! The engine's transaction starts with the first statement, not with `BEGIN`. So preparing a statement takes no
//! snapshot, and a transaction that starts with a write waits for the write lock instead of failing on a conflict.

use crate::connection::Connection;
use crate::sql::command::{Command, Mode};
use crate::sql::lexer::Tokens;
use crate::statement::Statement;
use pgwire::messages::response::TransactionStatus;
use stead_database::{Error, Status};

#[derive(Clone, Copy, Default, PartialEq)]
enum Block {
    #[default]
    None,
    /// Several statements in one query or pipeline.
    Implicit,
    Explicit,
    /// An explicit transaction after an error.
    Failed,
}

#[derive(Default)]
pub struct Transaction {
    block: Block,
    /// Whether the engine has a transaction.
    started: bool,
    has_savepoint: bool,
    /// Whether a later statement is known to write.
    pub will_write: bool,
}

impl Transaction {
    pub fn status(&self) -> TransactionStatus {
        match self.block {
            Block::None | Block::Implicit => TransactionStatus::Idle,
            Block::Explicit => TransactionStatus::Transaction,
            Block::Failed => TransactionStatus::Error,
        }
    }

    pub fn is_open(&self) -> bool {
        self.block != Block::None
    }

    /// Whether the next Sync ends a transaction in which no statement has run.
    pub fn is_empty_implicit(&self) -> bool {
        self.block == Block::Implicit && !self.started
    }

    pub fn begin_implicit(&mut self) {
        if self.block == Block::None {
            self.block = Block::Implicit;
        }
    }

    /// In a failed transaction, refuses every command that does not end it or recover it.
    pub fn admit(&self, command: &Command) -> Result<(), Error> {
        let recovers =
            matches!(command, Command::Commit | Command::Rollback | Command::RollbackTo | Command::Empty);
        if self.block == Block::Failed && !recovers {
            let message = "current transaction is aborted, commands ignored until end of transaction block";
            return Err(Error::new("25P02", message));
        }
        Ok(())
    }
}

impl Connection {
    pub fn is_read_only(&self) -> bool {
        self.variables.read_only.unwrap_or_else(|| self.variables.default_read_only())
    }

    /// Starts the engine's transaction before a statement, if the statement is part of one.
    pub async fn enter(&mut self, writes: bool) -> Result<(), Error> {
        if writes && self.is_read_only() {
            return Err(Error::new("25006", "cannot write in a read-only transaction"));
        }
        if self.transaction.is_open() && !self.transaction.started {
            // Unlike a plain BEGIN, a deferred one never reserves the write lock.
            let begin = match (self.is_read_only(), writes || self.transaction.will_write) {
                (true, _) => "BEGIN DEFERRED",
                (false, true) => "BEGIN IMMEDIATE",
                (false, false) => "BEGIN",
            };
            self.session.execute(begin, Vec::new()).await?;
            self.transaction.started = true;
        }
        Ok(())
    }

    pub async fn control_transaction(&mut self, statement: &Statement) -> Result<&'static str, Error> {
        let block = self.transaction.block;
        let explicit = matches!(block, Block::Explicit | Block::Failed);
        match &statement.command {
            Command::Begin(mode) => {
                if explicit {
                    self.wire.send_warning("25001", "there is already a transaction in progress");
                }
                self.set_mode(*mode, Block::Explicit).await.map(|()| "BEGIN")
            }
            Command::SetTransaction(mode) => self.set_mode(*mode, block).await.map(|()| "SET"),
            command @ (Command::Commit | Command::Rollback) => {
                if !explicit {
                    self.wire.send_warning("25P01", "there is no transaction in progress");
                }
                let commit = matches!(command, Command::Commit) && block != Block::Failed;
                self.end(commit).await.map(|()| if commit { "COMMIT" } else { "ROLLBACK" })
            }
            _ if !explicit => Err(Error::new("25P01", "savepoints can only be used in transaction blocks")),
            command => {
                if matches!(command, Command::Savepoint) {
                    self.enter(false).await?;
                    self.transaction.has_savepoint = true;
                }
                if !self.transaction.has_savepoint {
                    return Err(Error::new("3B001", "the savepoint does not exist"));
                }
                self.session.execute(&statement.sql, Vec::new()).await?;
                self.transaction.block = Block::Explicit;
                let tokens = Tokens::new(&statement.sql)?;
                let name = tokens.before(tokens.len(), 1).lowercase();
                Ok(match command {
                    Command::Savepoint => {
                        self.variables.add_savepoint(name);
                        "SAVEPOINT"
                    }
                    Command::Release => {
                        self.variables.release_savepoint(&name);
                        "RELEASE"
                    }
                    _ => {
                        self.variables.roll_back_to(&name);
                        "ROLLBACK"
                    }
                })
            }
        }
    }

    async fn set_mode(&mut self, mode: Mode, block: Block) -> Result<(), Error> {
        self.variables.read_only = mode.read_only.or(self.variables.read_only);
        if mode.immediate {
            // If the lock is not granted, this block is rolled back and no transaction is left.
            self.transaction.begin_implicit();
            self.enter(true).await?;
        }
        self.transaction.block = block;
        Ok(())
    }

    /// Ends a query or a pipeline.
    pub async fn commit_implicit(&mut self) -> Result<(), Error> {
        match self.transaction.block {
            Block::None | Block::Implicit => self.end(true).await,
            Block::Explicit | Block::Failed => Ok(()),
        }
    }

    /// Applies the effect of an error.
    pub async fn fail(&mut self) {
        self.transaction.will_write = false;
        if self.transaction.status() == TransactionStatus::Idle {
            return self.discard(false).await;
        }
        self.transaction.block = Block::Failed;
        // Nothing can recover this transaction, so its lock is released at once.
        if !self.transaction.has_savepoint {
            self.roll_back_engine().await;
        }
    }

    async fn end(&mut self, commit: bool) -> Result<(), Error> {
        let result = match self.session.status() {
            _ if !commit || !self.transaction.started => Ok(()),
            Status::Open => self.session.execute("COMMIT", Vec::new()).await.map(drop),
            _ => Err(Error::new("40001", "the transaction was rolled back before it could commit")),
        };
        self.discard(commit && result.is_ok()).await;
        result
    }

    /// Drops all state that belongs to the transaction.
    async fn discard(&mut self, committed: bool) {
        self.roll_back_engine().await;
        self.transaction = Transaction::default();
        self.variables.end_transaction(committed);
        self.prepared.close_portals();
    }

    async fn roll_back_engine(&mut self) {
        self.transaction.started = false;
        if self.session.status() != Status::Idle {
            // A failed request can end the transaction too. If it does not, only closing the session is safe.
            let _ = self.session.execute("ROLLBACK", Vec::new()).await;
            self.wire.broken |= self.session.status() != Status::Idle;
        }
    }
}

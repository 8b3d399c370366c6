//! Stores [`Row`]s in the system log. Each event holds a whole row, and says for the audit view what happened.

use crate::Result;
use crate::errors::conflict;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use std::marker::PhantomData;
use stead_event::Tenant;
use stead_module::Host;
use stead_module::auth::Caller;
use stead_module::auth::directory::{Directory, INDEX, Row};
use stead_module::state::{EventKind, Schema, StateError, Transaction, Writer};
use tokio::sync::Mutex;

/// The attempts of a change that other nodes keep overtaking.
const MAX_ATTEMPTS: usize = 50;

/// The part of every event that the audit view shows.
#[derive(Serialize, Deserialize)]
pub struct Audit {
    /// Such as `user.created`. Empty for bookkeeping.
    pub action: String,
    /// The tenant that it concerns.
    pub tenant: Tenant,
    /// The item that it concerns, and how.
    pub target: String,
    /// Whether an administrator of the cluster acted in another tenant.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub by_main: bool,
}

#[derive(Serialize, Deserialize)]
struct Stored<R> {
    audit: Audit,
    row: R,
}

impl<R: Row> EventKind for Stored<R> {
    const KIND: &'static str = R::NAME;
}

#[derive(Serialize, Deserialize)]
struct Removed<R> {
    audit: Audit,
    key: String,
    #[serde(skip)]
    row: PhantomData<R>,
}

impl<R: Row> EventKind for Removed<R> {
    const KIND: &'static str = R::REMOVED;
    const DELETES: bool = !R::SERIALIZED;
}

/// Declares rows in a module's schema.
pub trait Rows {
    /// Adds the two events of a kind of row.
    #[must_use]
    fn rows<R: Row>(self) -> Self;
}

impl Rows for Schema {
    fn rows<R: Row>(self) -> Self {
        self.on::<Stored<R>>(|tables, event| replace(tables, &event.data.row.key(), Some(&event.data.row)))
            .on::<Removed<R>>(|tables, event| replace::<R>(tables, &event.data.key, None))
    }
}

fn replace<R: Row>(tables: &mut Writer<'_, '_>, key: &str, row: Option<&R>) -> Result<(), StateError> {
    let index_keys = |row: Option<&R>| {
        row.map(R::index_keys).unwrap_or_default().into_iter().map(|own| format!("{}/{own}", R::NAME))
    };
    for index_key in index_keys(tables.get(&R::TABLE, key)?.as_ref()) {
        tables.remove(&INDEX, index_key)?;
    }
    for index_key in index_keys(row) {
        tables.put(&INDEX, index_key, &key.to_owned())?;
    }
    match row {
        Some(row) => tables.put(&R::TABLE, key, row),
        None => tables.remove(&R::TABLE, key),
    }
}

/// Reads and changes the rows of one module.
pub struct Store {
    host: Host,
    /// Keeps this node's changes from conflicting with each other.
    turn: Mutex<()>,
}

/// An atomic change. It commits only if the rows that it writes or depends on are still as in `rows`.
pub struct Change {
    /// The state before the change.
    pub rows: Directory,
    transaction: Transaction,
    is_empty: bool,
    caller_is_main: bool,
}

impl Store {
    /// The store of the host's module.
    pub fn new(host: &Host) -> Self {
        Self { host: host.clone(), turn: Mutex::default() }
    }

    /// The rows as this node has applied them.
    pub fn rows(&self) -> Result<Directory> {
        Ok(Directory::of_module(&self.host.context().views, self.host.name())?)
    }

    /// Builds a change from the current state and commits it. After a conflict, `build` runs again.
    pub async fn change<T>(
        &self,
        caller: &Caller,
        mut build: impl FnMut(&mut Change) -> Result<T>,
    ) -> Result<T> {
        for _ in 0..MAX_ATTEMPTS {
            let _turn = self.wait_for_turn().await?;
            let (commit, output) = {
                let mut change = self.begin(caller)?;
                let output = build(&mut change)?;
                (change.commit(), output)
            };
            if commit.await? {
                return Ok(output);
            }
        }
        Err(conflict("too many concurrent changes").next("try again"))
    }

    fn wait_for_turn(&self) -> BoxFuture<'_, Result<tokio::sync::MutexGuard<'_, ()>>> {
        Box::pin(async move {
            self.host.context().caught_up().await?;
            Ok(self.turn.lock().await)
        })
    }

    fn begin(&self, caller: &Caller) -> Result<Change> {
        Ok(Change {
            rows: self.rows()?,
            transaction: self.host.system_state().transaction(caller),
            is_empty: true,
            // The socket has neither a tenant nor an address.
            caller_is_main: caller
                .identity
                .tenant()
                .map_or(caller.via.remote.is_none(), |tenant| *tenant == Tenant::main()),
        })
    }
}

impl Change {
    /// Returns `false` after a conflict.
    fn commit(self) -> BoxFuture<'static, Result<bool>> {
        let transaction = (!self.is_empty).then_some(self.transaction);
        Box::pin(async move {
            let Some(transaction) = transaction else {
                return Ok(true);
            };
            match transaction.commit().await {
                Err(StateError::Conflict) => Ok(false),
                result => Ok(result.map(|_| true)?),
            }
        })
    }

    /// Inserts or replaces a row.
    pub fn put<R: Row>(&mut self, action: &str, target: &str, row: &R) -> Result<()> {
        let (subject, audit) = self.prepare(action, target, row)?;
        Ok(self.transaction.append(&subject, &Stored { audit, row: row.clone() })?)
    }

    /// Removes a row.
    pub fn remove<R: Row>(&mut self, action: &str, target: &str, row: &R) -> Result<()> {
        let (subject, audit) = self.prepare(action, target, row)?;
        Ok(self.transaction.append(&subject, &Removed::<R> { audit, key: row.key(), row: PhantomData })?)
    }

    /// Requires a row to stay as it is, and returns the revision of its subject.
    pub fn depend_on<R: Row>(&mut self, row: &R) -> Result<u64> {
        let subject = subject(row);
        let revision = self.rows.revision(&subject)?;
        self.transaction.expect(&subject, revision);
        Ok(revision)
    }

    fn prepare<R: Row>(&mut self, action: &str, target: &str, row: &R) -> Result<(String, Audit)> {
        self.depend_on(row)?;
        self.is_empty = false;
        Ok((
            subject(row),
            Audit {
                action: action.into(),
                tenant: row.tenant().clone(),
                target: target.into(),
                by_main: self.caller_is_main && *row.tenant() != Tenant::main(),
            },
        ))
    }
}

pub(crate) fn subject<R: Row>(row: &R) -> String {
    match R::SERIALIZED {
        true => format!("directory/{}", row.tenant()),
        false => format!("{}/{}", R::NAME, row.key()),
    }
}

/// Implements [`Row`] for a struct with a `tenant` field.
#[macro_export]
macro_rules! row {
    ($type:ty, $name:literal, |$row:ident| $key:expr $(, $index_keys:expr)?) => {
        impl $crate::Row for $type {
            const NAME: &'static str = $name;
            const REMOVED: &'static str = concat!($name, "-removed");

            fn key(&self) -> String {
                let $row = self;
                $key
            }

            fn tenant(&self) -> &stead_event::Tenant {
                &self.tenant
            }

            $(fn index_keys(&self) -> Vec<String> {
                let $row = self;
                $index_keys
            })?
        }
    };
}

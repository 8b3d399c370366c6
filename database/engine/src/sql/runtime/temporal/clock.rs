//! Makes `CURRENT_DATE` and `CURRENT_TIME` follow the session's zone in stored checks, defaults and triggers.
//!
//! SQLite evaluates these keywords by calling functions of the same names, and allows neither in an index.

use super::zone::{Zone, Zones};
use super::{from_unix_micros, store};
use crate::Error;
use crate::sql::runtime::{VOLATILE, failure};
use crate::sql::{Kind, MARKER};
use parking_lot::Mutex;
use rusqlite::Connection;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

/// The zone of a connection's running request. It is `None` while the connection has SQLite's own functions.
#[derive(Default)]
pub struct LocalClock(Arc<Mutex<Option<Zone>>>);

impl LocalClock {
    /// Call this for a new connection.
    pub fn reset(&self) {
        *self.0.lock() = None;
    }

    /// Call this before each request. `now` holds the start of the transaction.
    pub fn follow(&self, connection: &Connection, request: &str, now: &Arc<AtomicI64>) -> Result<(), Error> {
        let names = Zones::split(request).and_then(|(names, _)| names.split_once(' '));
        let name = names.map_or("UTC", |(session, _)| session);
        let mut current = self.0.lock();
        let is_ready = match &*current {
            Some(zone) => zone.name() == name,
            // Even in UTC, PostgreSQL's dialect needs the start of the transaction, with its fraction.
            None => names.is_none() && !request.starts_with(MARKER),
        };
        if is_ready {
            return Ok(());
        }
        if current.is_none() {
            self.register(connection, now)?;
        }
        *current = Some(Zone::named(name)?);
        Ok(())
    }

    fn register(&self, connection: &Connection, now: &Arc<AtomicI64>) -> rusqlite::Result<()> {
        for (name, kind) in [("current_date", Kind::Date), ("current_time", Kind::Time)] {
            let current = self.0.clone();
            let now = now.clone();
            connection.create_scalar_function(name, 0, VOLATILE, move |_| {
                let zone = current.lock().clone().unwrap_or_default();
                let utc = from_unix_micros(now.load(Ordering::Relaxed)).map_err(failure)?;
                Ok(store(zone.local(utc).map_err(failure)?, kind))
            })?;
        }
        Ok(())
    }
}

//! The holders of named locks. The leader tracks their expiry in memory, so it is not in this view.

use crate::DATA_TENANT;
use crate::error::ViewError;
use crate::projection::Projection;
use crate::tables::{Read, Snapshot, TableId, Tables};
use serde::{Deserialize, Serialize};
use stead_event::body::{LockAcquired, LockReleased};
use stead_event::{Body, Event, Position, Principal, Tenant, Timestamp};

/// A lock that is held.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockRecord {
    /// The lock's name.
    pub name: String,
    /// The fencing token: the position of the acquisition, plus an offset after a restore.
    pub token: Position,
    /// The holder in words for people.
    pub owner: String,
    /// The principal that acquired it.
    pub actor: Principal,
    /// The canonical id of that user; empty for the owner of the data directory.
    pub user: String,
    /// The random id of the request that acquired it.
    pub request: String,
    /// The lease in seconds, which each renewal restarts.
    pub ttl_s: u64,
    /// Since when.
    pub since: Timestamp,
}

#[derive(Serialize, Deserialize)]
struct StoredLock {
    #[serde(rename = "p")]
    token: u64,
    #[serde(rename = "o")]
    owner: String,
    #[serde(rename = "a")]
    actor: Principal,
    #[serde(rename = "u")]
    user: String,
    #[serde(rename = "r")]
    request: String,
    #[serde(rename = "t")]
    ttl_s: u64,
    #[serde(rename = "s")]
    since: i64,
}

first_version!(StoredLock, "lock");

impl StoredLock {
    fn new(event: &Event, acquired: &LockAcquired, offset: u64) -> Self {
        Self {
            token: event.seq + offset,
            owner: acquired.owner.clone(),
            actor: event.actor.clone(),
            user: acquired.user.clone(),
            request: acquired.request.clone(),
            ttl_s: acquired.ttl_s,
            since: event.at.as_micros(),
        }
    }

    fn record(self, name: &str) -> LockRecord {
        LockRecord {
            name: name.to_owned(),
            token: self.token,
            owner: self.owner,
            actor: self.actor,
            user: self.user,
            request: self.request,
            ttl_s: self.ttl_s,
            since: Timestamp::from_micros(self.since),
        }
    }
}

/// The row of the [`TokenOffset`]. It sorts after every lock name, because those are UTF-8.
const OFFSET_KEY: &[u8] = &[0xff];

/// Added to the position of an acquisition to form its fencing token.
#[derive(Serialize, Deserialize)]
struct TokenOffset(u64);

first_version!(TokenOffset, "token offset");

fn token_offset(read: &impl Read) -> Result<u64, ViewError> {
    Ok(read.value(TableId::Locks, OFFSET_KEY)?.map_or(0, |TokenOffset(offset)| offset))
}

/// The log grows by less than one event per microsecond, so the time exceeds every token that lost events had.
/// It also fits in a JavaScript number. If the clock is behind, a large step takes its place.
fn raise_tokens(tables: &mut Tables<'_>, event: &Event) -> Result<(), ViewError> {
    const STEP: u64 = 1 << 40;
    let (offset, now) = (token_offset(tables)?, event.at.as_micros().max(0) as u64);
    let raised = if now > offset.max(STEP) { now } else { offset + STEP };
    tables.set(TableId::Locks, OFFSET_KEY, &TokenOffset(raised))
}

/// Folds the lock events.
#[derive(Default)]
pub(crate) struct LocksFold;

impl LocksFold {
    fn acquired(tables: &mut Tables<'_>, event: &Event, acquired: &LockAcquired) -> Result<(), ViewError> {
        let key = acquired.name.as_bytes();
        match tables.get(TableId::Locks, key, |_| Ok(()))? {
            None => {
                let lock = StoredLock::new(event, acquired, token_offset(tables)?);
                tables.set(TableId::Locks, key, &lock)
            }
            Some(()) => Ok(()),
        }
    }

    fn released(tables: &mut Tables<'_>, released: &LockReleased) -> Result<(), ViewError> {
        if holds(tables, &released.name, released.token)? {
            tables.remove(TableId::Locks, released.name.as_bytes())?;
        }
        Ok(())
    }
}

impl Projection for LocksFold {
    const NAME: &'static str = "locks";
    const TABLES: &'static [TableId] = &[TableId::Locks];

    fn fold(&mut self, tables: &mut Tables<'_>, tenant: &Tenant, event: &Event) -> Result<(), ViewError> {
        match &event.body {
            Body::LockAcquired(body) if *tenant == *DATA_TENANT => Self::acquired(tables, event, body),
            Body::LockReleased(body) if *tenant == *DATA_TENANT => Self::released(tables, body),
            Body::Ext(ext) if ext.owner == "locks" && *tenant == *DATA_TENANT => match ext.envelope() {
                Some(envelope) if envelope.kind == Locks::TOKENS_RAISED => raise_tokens(tables, event),
                _ => Ok(()),
            },
            _ => Ok(()),
        }
    }
}

/// The record of a lock, if it is held.
pub(crate) fn find(read: &impl Read, name: &str) -> Result<Option<LockRecord>, ViewError> {
    let stored = read.value::<StoredLock>(TableId::Locks, name.as_bytes())?;
    Ok(stored.map(|stored| stored.record(name)))
}

/// Whether a lock is held by the acquisition with this token.
pub(crate) fn holds(read: &impl Read, name: &str, token: Position) -> Result<bool, ViewError> {
    Ok(find(read, name)?.is_some_and(|held| held.token == token))
}

/// The locks at one moment.
pub struct Locks {
    pub(crate) snapshot: Snapshot,
}

impl Locks {
    /// The event of the `locks` module that raises all later fencing tokens.
    pub const TOKENS_RAISED: &str = "raised";

    /// The record of a lock, if it is held.
    pub fn lock(&self, name: &str) -> Result<Option<LockRecord>, ViewError> {
        find(&self.snapshot, name)
    }

    /// Every lock that is held, by name.
    pub fn held(&self) -> Result<Vec<LockRecord>, ViewError> {
        let mut held = Vec::new();
        for row in self.snapshot.rows(TableId::Locks, &[], Some(OFFSET_KEY))? {
            let row = row?;
            let name = std::str::from_utf8(row.key())
                .map_err(|_| ViewError::Damaged("a lock name is not UTF-8".into()))?;
            held.push(row.value::<StoredLock>()?.record(name));
        }
        Ok(held)
    }

    /// How many locks are held, counted up to `most`.
    pub fn count(&self, most: usize) -> Result<usize, ViewError> {
        Ok(self.snapshot.rows(TableId::Locks, &[], Some(OFFSET_KEY))?.take(most).count())
    }
}

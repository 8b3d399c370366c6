//! Keeps the rows of deleted resources in their module's tables, where their links remain GC roots.
//!
//! A module adds these events to its schema with [`with_trash`], and calls [`keep`] just before its own deletion event.

use super::{Kind, Result, Scope, not_found};
use crate::state::{EventKind, Position, Reader, Recorded, Schema, StateError, Table, Transaction, Writer};
use crate::{Failure, Host};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use stead_event::Timestamp;

/// The subject of the events that add and remove entries. `core/cluster/src/reserve.rs` admits it on a full disk.
pub const SUBJECT: &str = "/trash";
/// Replaces [`SUBJECT`] for an erasure of files that are in an external store, whose packs GC must then rewrite.
pub const STORES_SUBJECT: &str = "/trash/stores";
/// The name of the table of [`Contents`], whose keys are `KIND/NAME@ID`.
pub const CONTENTS: &str = "trash-contents";
const ENTRIES: Table<Entry> = Table::new("trash");

type Folded<T = ()> = std::result::Result<T, StateError>;

/// The service that expires entries. Without it, a program has no trash. It is an `Arc<dyn Trash>`.
#[crate::async_trait]
pub trait Trash: Send + Sync {
    /// Whether the trash is enabled.
    async fn is_available(&self) -> bool;
    /// Purges the entries of all tenants that were deleted by this time. Bucket history is left to GC.
    async fn expire(&self, before: Timestamp) -> std::result::Result<(), Failure>;
}

/// Whether a deletion should [`keep`] the resource.
pub async fn is_available(host: &Host) -> bool {
    match host.registry().of_main().service::<Arc<dyn Trash>>() {
        Some(trash) => trash.is_available().await,
        None => false,
    }
}

/// A deleted resource.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Entry {
    /// Its kind.
    pub kind: String,
    /// Its last name.
    pub name: String,
    /// A log position, which tells entries of one name apart.
    pub id: Position,
    /// The time of the deletion.
    pub deleted: Timestamp,
    /// The user who deleted it.
    pub actor: String,
    /// The size of its data.
    pub bytes: u64,
    /// The canonical id of its owner.
    pub owner: Option<String>,
    /// Whether only an administrator may restore or purge it.
    pub privileged: bool,
    /// Whether it lacks its last writes, because their journal could not be stored.
    pub incomplete: bool,
    /// Whether a purge has begun, so that it cannot be restored.
    pub purging: bool,
    /// The `KIND/NAME` of the resources that must be restored with it.
    pub needs: Vec<String>,
}

impl Entry {
    /// An entry whose id, time and actor [`keep`] fills in.
    pub fn new(kind: &str, name: &str, bytes: u64) -> Self {
        Self { kind: kind.to_owned(), name: name.to_owned(), bytes, ..Self::default() }
    }

    /// `KIND/NAME`.
    pub fn resource(&self) -> String {
        format!("{}/{}", self.kind, self.name)
    }

    fn key(&self) -> String {
        format!("{}@{}", self.resource(), self.id)
    }

    /// The error for an entry that was restored or purged in the meantime.
    pub fn gone(&self) -> crate::api::ApiError {
        not_found(format!("{} is no longer in the trash", self.resource()))
    }
}

/// The rows of one resource.
pub trait Contents: Serialize + DeserializeOwned + 'static {
    /// Copies the rows.
    fn capture(tables: &Writer<'_, '_>, entry: &Entry) -> Folded<Self>;
    /// Puts them back under a name. The resource gets a new id, so that its earlier sessions stay closed.
    fn restore(self, tables: &mut Writer<'_, '_>, name: &str, id: Position) -> Folded;
}

fn table<C>() -> Table<C> {
    Table::new(CONTENTS).rewritten()
}

impl EventKind for Entry {
    const KIND: &'static str = "trashed";
}

mod events {
    crate::events! {
        "untrashed" Untrashed { key: String, kind: String, name: String }
        "trash-purging" Purging { key: String, kind: String, name: String }
        "trash-removed" Removed { key: String, kind: String, name: String, purged: bool }
    }
}
use events::{Purging, Removed, Untrashed};

fn missing() -> StateError {
    StateError::invalid("the trash has no such entry")
}

/// Adds the trash to a module's schema.
pub fn with_trash<C: Contents>(schema: Schema) -> Schema {
    schema
        .on(|tables, event: Recorded<Entry>| {
            let entry = Entry { id: event.position, deleted: event.at, actor: event.actor.0, ..event.data };
            let contents = C::capture(tables, &entry)?;
            tables.put(&table(), entry.key(), &contents)?;
            tables.put(&ENTRIES, entry.key(), &entry)
        })
        .on::<Untrashed>(|tables, event| {
            let contents: C = tables.get(&table(), event.data.key)?.ok_or_else(missing)?;
            contents.restore(tables, &event.data.name, event.position)
        })
        .on::<Purging>(|tables, event| {
            let entry = tables.get(&ENTRIES, &event.data.key)?.ok_or_else(missing)?;
            tables.put(&ENTRIES, event.data.key, &Entry { purging: true, ..entry })
        })
        .on::<Removed>(|tables, event| {
            tables.remove(&table::<C>(), &event.data.key)?;
            tables.remove(&ENTRIES, event.data.key)
        })
}

/// Keeps a resource as it is at this point of the transaction.
pub fn keep(transaction: &mut Transaction, entry: &Entry) -> Folded {
    transaction.append(SUBJECT, entry)
}

/// The entries of a module.
pub fn entries(tables: &Reader) -> Folded<Vec<Entry>> {
    Ok(tables.scan(&ENTRIES, b"", None, usize::MAX)?.into_iter().map(|(_, entry)| entry).collect())
}

/// The rows of an entry.
pub fn contents<C: Contents>(tables: &Reader, entry: &Entry) -> Result<C> {
    tables.get(&table(), entry.key())?.ok_or_else(|| entry.gone())
}

/// The entries of all kinds in a tenant, oldest first.
pub fn list(scope: &Scope) -> Result<Vec<(Kind, Entry)>> {
    let mut all = Vec::new();
    for kind in scope.kinds().into_iter().filter(|kind| kind.reversible) {
        let entries = kind.resource.trashed(&scope.of(&kind).view())?.into_iter();
        all.extend(entries.filter(|entry| entry.kind == kind.name).map(|entry| (kind.clone(), entry)));
    }
    all.sort_by_key(|(_, entry)| (entry.deleted, entry.id));
    Ok(all)
}

/// Commits events that depend on an entry. Returns false after a conflict.
async fn change(
    scope: &Scope,
    entry: &Entry,
    append: impl FnOnce(&mut Transaction, Entry) -> Result,
) -> Result<bool> {
    let (tables, mut transaction) = (scope.host.state().read(&scope.caller).await?, scope.transaction());
    transaction.expect(SUBJECT, tables.revision(SUBJECT)?);
    append(&mut transaction, tables.get(&ENTRIES, entry.key())?.ok_or_else(|| entry.gone())?)?;
    drop(tables);
    match transaction.commit().await {
        Err(StateError::Conflict) => Ok(false),
        result => Ok(result.map(|_| true)?),
    }
}

/// Restores an entry as `name`, if the resource's subject has this revision. Returns false after a conflict.
pub async fn restore(
    scope: &Scope,
    entry: &Entry,
    name: &str,
    (subject, revision): (&str, Position),
) -> Result<bool> {
    change(scope, entry, |transaction, entry| {
        if entry.purging {
            return Err(entry.gone());
        }
        transaction.expect(subject, revision);
        transaction.append(
            subject,
            &Untrashed { key: entry.key(), kind: entry.kind.clone(), name: name.to_owned() },
        )?;
        Ok(transaction.append(
            SUBJECT,
            &Removed { key: entry.key(), kind: entry.kind, name: entry.name, purged: false },
        )?)
    })
    .await
}

/// Removes an entry. Without `finish`, it only rules out a restore, so that external data can be deleted first.
pub async fn purge(scope: &Scope, entry: &Entry, finish: bool) -> Result {
    let append = |transaction: &mut Transaction, entry: Entry| {
        let (key, Entry { kind, name, .. }) = (entry.key(), entry);
        Ok(match finish {
            true => transaction.append(SUBJECT, &Removed { key, kind, name, purged: true }),
            false => transaction.append(SUBJECT, &Purging { key, kind, name }),
        }?)
    };
    while !change(scope, entry, append).await? {}
    Ok(())
}

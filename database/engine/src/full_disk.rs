//! Reads a database whose journal cannot be stored as a checkpoint, because the disk is full.
//!
//! A recovery seals the journal and replays it in memory. If its checkpoint then lacks space, the node keeps the result.
//! A sealed journal accepts no commit, and a new primary must first change the attachment. The result therefore has
//! every acknowledged commit for as long as a linearizable read returns the same attachment and image.

use crate::primary::Head;
use crate::routing::{ROUTE_TIMEOUT, Route};
use crate::rpc::Request;
use crate::service::{Current, LEASE};
use crate::snapshot::Snapshot;
use crate::state::Database;
use crate::{Databases, Error, history};
use bytes::Bytes;
use futures::future::BoxFuture;
use std::sync::Arc;
use stead_event::Timestamp;
use stead_journal::Attachment;
use stead_module::state::Position;

/// The latest state of a database, with the records that lead to it from the last checkpoint.
pub struct Unstored {
    pub snapshot: Snapshot,
    pub records: Vec<Bytes>,
}

/// A sealed journal that was replayed in memory.
pub struct Replayed {
    pub attachment: Attachment,
    pub state: Arc<Unstored>,
}

impl Replayed {
    fn matches(&self, database: &Database) -> bool {
        database.attachment.as_ref() == Some(&self.attachment) && database.image == self.state.snapshot.base
    }
}

impl Databases {
    /// Whether a checkpoint has failed for lack of space. Peers with full disks appear as missing replicas.
    pub(crate) fn lacked_space(&self, error: &Error) -> bool {
        error.is("53100") || (error.is("57P03") && self.storage.require_space(0).is_err())
    }

    /// Whether a recovery has failed for lack of space, and the disk is still full.
    pub(crate) fn is_waiting_for_space(&self, name: &str, id: Position) -> bool {
        let attachment = self.replayed.lock().get(&id).map(|journal| journal.attachment.clone());
        let Some(attachment) = attachment else {
            return false;
        };
        // Another node may have finished the recovery since.
        self.is_writer(name, id, &attachment.journal.writer) && self.storage.require_space(0).is_err()
    }

    /// Frees the replayed journals of databases that have since been recovered or deleted.
    pub(crate) fn prune_replayed(&self, all: &[(String, Database)]) {
        let mut journals = self.replayed.lock();
        journals.retain(|_, journal| all.iter().any(|(_, database)| journal.matches(database)));
    }

    /// The latest state, if the database is detached or this node has replayed its sealed journal.
    fn without_primary(&self, database: &Database) -> Option<Arc<Unstored>> {
        if database.attachment.is_none() {
            return Some(Arc::new(Unstored {
                snapshot: self.storage.snapshot(database.image, 0),
                records: Vec::new(),
            }));
        }
        let journals = self.replayed.lock();
        let journal = journals.get(&database.id)?;
        journal.matches(database).then(|| journal.state.clone())
    }

    /// The state for a read-only session, with the database's revision as its version. `None` if there may be a primary.
    pub(crate) async fn read_only_head(&self, name: &str, id: Position) -> Result<Option<Head>, Error> {
        let current = self.current(name).await?.with_id(id)?;
        let state = self.without_primary(&current.database);
        Ok(state.map(|state| Head::new(state.snapshot.clone(), current.revision)))
    }

    /// The latest state, after a checkpoint has failed for lack of space.
    async fn unstored(self: &Arc<Self>, name: &str, id: Position) -> Result<Arc<Unstored>, Error> {
        loop {
            let database = self.current(name).await?.with_id(id)?.database;
            if let Some(state) = self.without_primary(&database) {
                return Ok(state);
            }
            match self.find_primary(name, id, &mut None).await {
                Ok(Some(Route::Local(primary))) => {
                    let (snapshot, records) = primary.merged_state().await?;
                    let state = Unstored { snapshot, records };
                    // After a failure the primary has stopped, and the next pass replays its journal.
                    if primary.confirm(state.snapshot.end, false).await.is_ok() {
                        return Ok(Arc::new(state));
                    }
                }
                // Only a sealed journal can be read from another node. The primary cannot commit anyway.
                Ok(Some(Route::Remote(node))) => {
                    self.request(&node, &Request::Release(id), LEASE).await?;
                }
                Ok(None) => {}
                // The recovery has kept the state for the next pass.
                Err(error) if error.is("53100") => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Like [`Self::snapshot`], but also works on a full disk.
    pub(crate) fn readable_snapshot(
        self: &Arc<Self>,
        before: Current,
        at: Option<Timestamp>,
    ) -> BoxFuture<'_, Result<Snapshot, Error>> {
        Box::pin(async move {
            let name = before.name.clone();
            let id = before.database.id;
            let full = match self.snapshot(before, at).await {
                Err(error) if self.lacked_space(&error) => error,
                result => return result.map(|(snapshot, _)| snapshot),
            };
            let state = tokio::time::timeout(ROUTE_TIMEOUT, self.unstored(&name, id)).await;
            let state = state.map_err(|_| full)??;
            let Some(at) = at else {
                return Ok(state.snapshot.clone());
            };
            let times = history::times(&state.records)?;
            let Some(last) = times.iter().rposition(|time| *time <= at) else {
                let (snapshot, _) = self.stored_snapshot(&name, id, Some(at)).await?;
                return Ok(snapshot);
            };
            let records = state.records[..=last].to_vec();
            self.replay((state.snapshot.base, 0), records).await
        })
    }
}

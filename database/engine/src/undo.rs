//! Moves a database to the trash, or back to an earlier state. Both first stop its primary, so that the last checkpoint
//! has every acknowledged transaction.

mod feeds;

use crate::admin::committed;
use crate::history::checkpoints;
use crate::routing::{ROUTE_TIMEOUT, Route};
use crate::rpc::Request;
use crate::service::LEASE;
use crate::state::{Checkpointed, Database, Deleted, Image, Rewound, Trashed};
use crate::{Databases, Error};
use futures::future::BoxFuture;
use std::sync::Arc;
use stead_event::Timestamp;
use stead_module::Failure;
use stead_module::auth::Caller;
use stead_module::resources::trash;
use tokio::time::{Instant, timeout};

fn check_deadline(name: &str, started: Instant) -> Result<(), Error> {
    match started.elapsed() < 2 * ROUTE_TIMEOUT {
        true => Ok(()),
        false => Err(Error::unavailable(format!(
            "clients keep reopening database {name}; stop them and try again"
        ))),
    }
}

impl Databases {
    /// Tells the primary to detach, and waits briefly for that. A client may attach the database again at any time.
    async fn release(self: &Arc<Self>, name: &str) -> Result<(), Error> {
        let (id, revision) =
            self.current(name).await.map(|current| (current.database.id, current.revision))?;
        let route = timeout(ROUTE_TIMEOUT, self.find_primary(name, id, &mut None)).await;
        match route.map_err(Error::unavailable)?? {
            None => return Ok(()),
            Some(Route::Local(primary)) => drop(primary.stop()),
            // After a failure, the next attempt finds the primary again or recovers its journal.
            Some(Route::Remote(node)) => drop(self.request(&node, &Request::Release(id), LEASE).await),
        }
        let _ = timeout(LEASE, self.host.state().changed(&self.system, name, revision)).await;
        Ok(())
    }

    /// Returns the deleted row. It has an attachment if there is no trash, or if the journal could not be stored.
    pub(crate) fn commit_deletion<'a>(
        self: &'a Arc<Self>,
        caller: &'a Caller,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Database, Error>> {
        Box::pin(async move {
            let (has_trash, started) = (trash::is_available(&self.host).await, Instant::now());
            let mut needs_checkpoint = has_trash;
            loop {
                let (database, mut transaction) = self
                    .manage(caller, name)
                    .await
                    .map(|(current, transaction)| (current.database, transaction))?;
                if needs_checkpoint && database.attachment.is_some() {
                    check_deadline(name, started)?;
                    // A database must stay deletable on a full disk, and after its journal is lost.
                    if let Err(error) = self.release(name).await {
                        tracing::warn!(database = name, %error, "the trash gets only the previous checkpoint");
                        needs_checkpoint = false;
                    }
                    continue;
                }
                if has_trash {
                    let mut entry = trash::Entry::new("db", name, database.image.size);
                    entry.owner = Some(database.owner.clone()).filter(|owner| !owner.is_empty());
                    entry.incomplete = database.attachment.is_some();
                    trash::keep(&mut transaction, &entry)?;
                }
                transaction.append(name, &Deleted {})?;
                if committed(transaction).await? {
                    return Ok(database);
                }
            }
        })
    }

    /// The earliest time that the history of a database in the trash may reach back to.
    pub fn oldest_in_trash(&self) -> Result<Option<Timestamp>, Failure> {
        let (tables, mut times) = (self.host.state().read_local(&self.system)?, Vec::new());
        for entry in trash::entries(&tables)? {
            let trashed: Trashed = trash::contents(&tables, &entry)?;
            times.push(entry.deleted.plus_secs(-(self.history_secs_in_force(&trashed.database) as i64)));
        }
        Ok(times.into_iter().min())
    }

    /// Returns a database to its state at a time. Open transactions fail. Rewinding to the returned time undoes it.
    pub fn rewind<'a>(
        self: &'a Arc<Self>,
        caller: &'a Caller,
        name: &'a str,
        to: Timestamp,
    ) -> BoxFuture<'a, Result<Timestamp, Error>> {
        Box::pin(async move {
            let before = self.manage(caller, name).await?.0;
            if to > self.host.context().now() {
                return Err(Error::invalid(format!("{to} is in the future")));
            }
            let (snapshot, latest) = self
                .snapshot(before, Some(to))
                .await
                .map(|(snapshot, current)| (snapshot, current.database))?;
            self.check_quota(snapshot.size.saturating_sub(latest.image.size))?;
            let tree = self.storage.tree.clone();
            let (root, pins) = tree.clone().store(snapshot.base.root, snapshot.overlay()).await?;
            let history_bytes =
                stead_runtime::blocking(move || tree.superseded_bytes(latest.image.root, root)).await?;
            let (image, pins, started) =
                (Image { size: snapshot.size, root }, Arc::new(pins), Instant::now());
            loop {
                let (current, mut transaction) = self.manage(caller, name).await?;
                let current = current.with_id(latest.id)?;
                if current.database.attachment.is_some() {
                    drop(current);
                    check_deadline(name, started)?;
                    self.release(name).await?;
                    continue;
                }
                let history = checkpoints(&current.tables, name, usize::MAX)?;
                if !history.iter().any(|checkpoint| checkpoint.image == snapshot.base) {
                    return Err(Error::invalid(format!(
                        "the history of database {name} no longer reaches {to}"
                    )));
                }
                let undo = history.last().map_or(to, |last| last.time);
                let time = self.host.context().now().max(Timestamp::from_micros(undo.as_micros() + 1));
                transaction.keep_pinned(&pins);
                transaction.reuse(name, current.revision, root.map(|root| root.cid));
                transaction.append(
                    name,
                    &Checkpointed {
                        image,
                        sequence: 0,
                        time,
                        earliest: time,
                        records: None,
                        history_bytes,
                        keep_from: 0,
                    },
                )?;
                transaction.append(name, &Rewound { to })?;
                if committed(transaction).await? {
                    self.restart_feeds(name, latest.id).await?;
                    return Ok(undo);
                }
            }
        })
    }
}

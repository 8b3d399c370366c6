//! Finds a database's primary, or makes this node the primary after fencing the previous one.

use crate::primary::Primary;
use crate::rpc::{Request, Response, Role};
use crate::service::{Current, LEASE};
use crate::state::Attached;
use crate::takeover::Recovery;
use crate::{Databases, Error};
use futures::FutureExt;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;
use stead_event::NodeId;
use stead_journal::Ownership;
use stead_module::state::{Position, StateError};
use stead_runtime::TaskKind;

const POLL: Duration = Duration::from_millis(50);
pub const PING_TIMEOUT: Duration = Duration::from_millis(LEASE.as_millis() as u64 / 3);
/// Time to find or become the primary.
pub const ROUTE_TIMEOUT: Duration = Duration::from_secs(30);
/// The space that the changes between two checkpoints can need.
const HEADROOM_BYTES: usize = 64 << 20;
pub const SYNC_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone)]
pub enum Route {
    Local(Arc<Primary>),
    Remote(NodeId),
}

/// The exclusive right of a task on this node to recover, attach or serve a database.
pub struct Claim(Arc<Databases>, Position);

impl Drop for Claim {
    fn drop(&mut self) {
        let primary = self.0.claims.lock().remove(&self.1);
        drop(primary);
    }
}

impl Databases {
    pub(crate) fn try_claim(self: &Arc<Self>, id: Position) -> Option<Claim> {
        let mut claims = self.claims.lock();
        (!claims.contains_key(&id)).then(|| {
            claims.insert(id, None);
            Claim(self.clone(), id)
        })
    }

    pub(crate) fn primary(&self, id: Position) -> Option<Arc<Primary>> {
        self.claims.lock().get(&id).cloned().flatten().filter(|primary| !primary.stopped.is_cancelled())
    }

    pub(crate) fn role(&self, id: Position) -> Role {
        match self.claims.lock().get(&id) {
            None => Role::None,
            Some(Some(primary)) if !primary.stopped.is_cancelled() => Role::Primary,
            Some(_) => Role::Changing,
        }
    }

    /// A witness, a node that is leaving and a node without disk space should not be a primary.
    pub(crate) async fn is_suitable(&self) -> bool {
        let (nodes, own) = (self.host.cluster().nodes().await, &self.host.context().node);
        let leaving =
            nodes.iter().any(|node| node.node == *own && (node.witness || node.draining || node.out));
        !leaving && self.storage.require_space(HEADROOM_BYTES).is_ok()
    }

    /// Another node that should be the primary instead of this one.
    pub(crate) async fn successor(&self) -> Option<NodeId> {
        if self.is_suitable().await {
            return None;
        }
        for node in self.host.cluster().nodes().await {
            let is_online = node.node != self.host.context().node && node.up != Some(false) && !node.asleep;
            if is_online
                && matches!(
                    self.request(&node.node, &Request::Suitable, PING_TIMEOUT).await,
                    Ok(Response::Done)
                )
            {
                return Some(node.node);
            }
        }
        None
    }

    /// Asks the successor, if there is one, to become the primary.
    async fn delegate(&self, name: &str, id: Position) -> Option<NodeId> {
        let (node, request) = (self.successor().await?, Request::Attach(id, name.to_owned()));
        let response = self.request(&node, &request, ROUTE_TIMEOUT / 2).await;
        matches!(response, Ok(Response::Role(Role::Primary))).then_some(node)
    }

    /// Makes this node the primary, unless another node is. `unreachable` has just failed to respond.
    ///
    /// The future is boxed, because it is large and would be part of every request's.
    pub(crate) fn route<'a>(
        self: &'a Arc<Self>,
        name: &'a str,
        id: Position,
        mut unreachable: Option<NodeId>,
    ) -> BoxFuture<'a, Result<Route, Error>> {
        let attempts = async move {
            loop {
                if let Some(route) = self.find_primary(name, id, &mut unreachable).await? {
                    return Ok(route);
                }
                if let Some(node) = self.delegate(name, id).await {
                    return Ok(Route::Remote(node));
                }
                if let Some(claim) = self.try_claim(id) {
                    self.attach(claim, name, unreachable.as_ref()).await?;
                }
                if self.primary(id).is_none() {
                    tokio::time::sleep(POLL).await;
                }
            }
        };
        let timed_out = move |_| Err(Error::unavailable(format!("database {name} has no reachable primary")));
        tokio::time::timeout(ROUTE_TIMEOUT, attempts)
            .map(move |result| result.unwrap_or_else(timed_out))
            .boxed()
    }

    /// Returns `None` if the database has no primary, after recovering the journal of the last one.
    pub(crate) async fn find_primary(
        self: &Arc<Self>,
        name: &str,
        id: Position,
        unreachable: &mut Option<NodeId>,
    ) -> Result<Option<Route>, Error> {
        let mut recovery = Recovery::new(self, name, id, unreachable);
        loop {
            if let Some(primary) = self.primary(id) {
                return Ok(Some(Route::Local(primary)));
            }
            match recovery.attempt(false).await {
                Ok(Ownership::Detached) => return Ok(None),
                Ok(Ownership::Active(writer)) => return Ok(Some(Route::Remote(writer))),
                Ok(_) => {}
                // A large transaction of the previous primary has changed the image, but not the attachment.
                Err(error) if error.is("40001") => {}
                // Another node may have the space.
                Err(error) if error.is("53100") && self.delegate(name, id).await.is_some() => {}
                Err(error) => return Err(error),
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Becomes the primary, unless another node is faster.
    async fn attach(
        self: &Arc<Self>,
        claim: Claim,
        name: &str,
        unreachable: Option<&NodeId>,
    ) -> Result<(), Error> {
        let Current { database, revision, .. } = self.current(name).await?.with_id(claim.1)?;
        if self.host.tasks().shutdown_signal().is_set() {
            return Err(Error::unavailable("the node is stopping"));
        }
        if database.attachment.is_some() {
            return Ok(());
        }
        let journal = self.journals.create(&self.host, name, unreachable).await?;
        let mut transaction = self.host.state().transaction(&self.system);
        transaction.expect(name, revision);
        transaction.append(name, &Attached { journal: journal.clone(), sequence: 0 })?;
        match transaction.commit().await {
            Err(StateError::Conflict) => {
                self.journals.remove(journal);
                return Ok(());
            }
            result => result?,
        };
        let primary = Primary::new(self.clone(), name, database.id, database.image, journal);
        self.claims.lock().insert(database.id, Some(primary.clone()));
        self.host.tasks().spawn(TaskKind::Background, "database", async move {
            primary.run().await;
            drop(claim);
        });
        Ok(())
    }

    /// Moves all transactions that were acknowledged so far into the database's checkpoint.
    pub(crate) fn sync<'a>(self: &'a Arc<Self>, name: &'a str) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let sync = async {
                let id = self.current(name).await?.database.id;
                loop {
                    let result = match self.find_primary(name, id, &mut None).await? {
                        None => Ok(()),
                        Some(Route::Local(primary)) => primary.sync().await,
                        Some(Route::Remote(node)) => {
                            match self.request(&node, &Request::Sync(id), SYNC_TIMEOUT).await? {
                                Response::Synced(result) => result,
                                _ => {
                                    tokio::time::sleep(POLL).await;
                                    continue;
                                }
                            }
                        }
                    };
                    if !result.as_ref().is_err_and(|error| error.is("40001")) {
                        return result;
                    }
                }
            };
            let timed_out =
                |_| Err(Error::unavailable(format!("the checkpoint of database {name} timed out")));
            tokio::time::timeout(SYNC_TIMEOUT, sync).await.unwrap_or_else(timed_out)
        })
    }
}

impl Primary {
    /// Writes a checkpoint, and makes sure that no other node has accepted transactions that it lacks.
    pub async fn sync(&self) -> Result<(), Error> {
        self.confirm(0, false).await?;
        self.checkpoint().await
    }
}

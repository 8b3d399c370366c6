//! Grants one client at a time access to a volume.

use crate::disk::Disk;
use crate::service::{Current, Volumes};
use crate::state::Attached;
use crate::{DETACHED, IN_USE, checkpoint};
use futures::future::BoxFuture;
use futures::future::join_all;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use stead_event::NodeId;
use stead_journal::{Attachment, Writer};
use stead_module::auth::Caller;
use stead_module::{Failure, codes};
use stead_module::{MemberError, Rpc};
use stead_runtime::TaskKind;

const POLL: Duration = Duration::from_millis(50);
/// A client that reconnects may arrive before its previous connection has ended.
const RECONNECT_GRACE: Duration = Duration::from_secs(2);
/// Time limit for a checkpoint or recovery that another request is waiting for.
const TRANSITION_TIMEOUT: Duration = Duration::from_secs(60);
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);

/// The volumes that this node is working on. Those that are attached have a disk.
#[derive(Clone, Default)]
pub struct Claims(Arc<Mutex<HashMap<String, Option<Arc<Disk>>>>>);

/// The exclusive right to attach or recover a volume on this node.
pub struct Claim(Claims, pub String);

impl Drop for Claim {
    fn drop(&mut self) {
        self.0.0.lock().remove(&self.1);
    }
}

impl Claims {
    pub fn try_claim(&self, name: &str) -> Option<Claim> {
        let mut claims = self.0.lock();
        if claims.contains_key(name) {
            return None;
        }
        claims.insert(name.to_owned(), None);
        Some(Claim(self.clone(), name.to_owned()))
    }

    pub fn disks(&self) -> Vec<Arc<Disk>> {
        self.0.lock().values().flatten().cloned().collect()
    }

    fn disk(&self, name: &str) -> Option<Arc<Disk>> {
        self.0.lock().get(name).cloned().flatten()
    }

    fn status(&self, name: &str) -> Status {
        match self.0.lock().get(name) {
            None => Status::Idle,
            Some(Some(disk)) if !disk.is_stopped() => Status::Attached,
            Some(_) => Status::Busy,
        }
    }
}

stead_module::requests! {
    pub VolumeStatus(String) -> Status;
    /// Writes a checkpoint, and returns the status afterwards.
    VolumeSync(String) -> Status;
    VolumeDisconnect(String) -> Status;
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum Status {
    Idle,
    Attached,
    /// Attaching, detaching or recovering.
    Busy,
}

pub fn in_use(name: &str) -> Failure {
    Failure::new(IN_USE, format!("volume {name} is attached to another client"))
}

fn unavailable(error: MemberError) -> Failure {
    Failure::new(codes::UNAVAILABLE, error.to_string())
}

impl Volumes {
    pub(crate) fn serve_peers(self: &Arc<Self>) {
        self.host.handle(self, |this, VolumeStatus(name)| async move { Ok(this.claims.status(&name)) });
        self.host.handle(self, |this, VolumeSync(name)| async move {
            this.sync_locally(&name).await.map_err(|failure| failure.message)
        });
        self.host.handle(self, |this, VolumeDisconnect(name)| async move {
            if let Some(disk) = this.claims.disk(&name) {
                disk.stop("requested by an administrator");
            }
            Ok(this.claims.status(&name))
        });
    }

    async fn sync_locally(self: &Arc<Self>, name: &str) -> Result<Status, Failure> {
        match self.claims.disk(name) {
            Some(disk) => match self.sync_frozen(&disk).await {
                Err(failure) if !failure.is(DETACHED) => Err(failure),
                _ => Ok(self.claims.status(name)),
            },
            None if self.claims.status(name) == Status::Idle => Ok(Status::Idle),
            None => Ok(Status::Busy),
        }
    }

    /// A local failure keeps its code.
    async fn sync_on(self: &Arc<Self>, node: &NodeId, name: &str) -> Result<Status, Failure> {
        if *node == self.host.context().node {
            return self.sync_locally(name).await;
        }
        self.host.request(node, &VolumeSync(name.to_owned()), TRANSITION_TIMEOUT).await.map_err(unavailable)
    }

    pub(crate) async fn request(
        &self,
        node: &NodeId,
        request: impl Rpc<Response = Status>,
    ) -> Result<Status, Failure> {
        self.host.request(node, &request, STATUS_TIMEOUT).await.map_err(unavailable)
    }

    /// Sleeps briefly, or fails if a volume has had `status` for too long.
    pub(crate) async fn wait(&self, name: &str, status: Status, since: Instant) -> Result<(), Failure> {
        let waited = self.host.context().clock.instant() - since;
        match status {
            Status::Attached if waited > RECONNECT_GRACE => Err(in_use(name)),
            _ if waited > TRANSITION_TIMEOUT => {
                Err(Failure::new(codes::UNAVAILABLE, format!("volume {name} is busy")))
            }
            _ => {
                tokio::time::sleep(POLL).await;
                Ok(())
            }
        }
    }

    pub(crate) async fn claim(&self, name: &str) -> Result<Claim, Failure> {
        let since = self.host.context().clock.instant();
        loop {
            match self.claims.try_claim(name) {
                Some(claim) => return Ok(claim),
                None => self.wait(name, self.claims.status(name), since).await?,
            }
        }
    }

    /// Attaches a volume to this node. It stays attached until the disk is stopped.
    pub(crate) fn attach<'a>(
        self: &'a Arc<Self>,
        caller: &'a Caller,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Arc<Disk>, Failure>> {
        Box::pin(async move {
            let claim = self.claim(name).await?;
            self.recover(&claim, false).await?;

            // The log names the journal before it has a record, so that another node can always recover the writes.
            let journal = self.journals.create(&self.host, name, None).await?;
            let commit = self.change(caller, name, |current, transaction| {
                require_detached(current)?;
                transaction.append(name, &Attached { journal: journal.clone(), sequence: 0 })?;
                Ok(current.volume.clone())
            });
            let volume = commit.await?;

            let journal = Writer::start(self.journals.clone(), journal);
            let disk = Arc::new(Disk::new(name, &volume, self.host.clone(), journal));
            self.claims.0.lock().insert(name.to_owned(), Some(disk.clone()));
            let opened = match volume.rbd {
                Some(rbd) => self.open_rbd(&disk, rbd).await,
                None => Ok(()),
            };

            // The task also runs after a failure, because it ends the attachment and releases the claim.
            self.host.tasks().spawn(
                TaskKind::Background,
                "volume",
                checkpoint::run(self.clone(), disk.clone(), claim),
            );
            opened.inspect_err(|failure| drop(disk.stop(&failure.message)))?;
            Ok(disk)
        })
    }

    /// Disconnects the client, if there is one, and moves all writes into the image.
    pub(crate) async fn detach(self: &Arc<Self>, name: &str, force: bool) -> Result<(), Failure> {
        let attachment = self.current(name).await?.volume.attachment;
        if let Some(attachment) = attachment {
            // An unreachable node is fenced below.
            let _ = self.request(&attachment.journal.writer, VolumeDisconnect(name.to_owned())).await;
        }
        self.recover(&self.claim(name).await?, force).await
    }

    /// Moves all writes that were acknowledged so far into the volume's image.
    pub(crate) async fn sync(self: &Arc<Self>, name: &str) -> Result<(), Failure> {
        let since = self.host.context().clock.instant();
        loop {
            let attachment = self.current(name).await?.volume.attachment;
            let Some(Attachment { journal, .. }) = attachment else {
                return Ok(());
            };
            let reachable = self.request(&journal.writer, VolumeStatus(name.to_owned())).await.is_ok();
            let status = match reachable {
                true => self.sync_on(&journal.writer, name).await?,
                false => Status::Idle,
            };
            // Only the node that is still the writer can vouch for the image.
            let writer =
                self.current(name).await?.volume.attachment.map(|attachment| attachment.journal.writer);
            if status == Status::Attached && writer.is_none_or(|writer| writer == journal.writer) {
                return Ok(());
            }
            if status == Status::Idle
                && let Some(claim) = self.claims.try_claim(name)
            {
                match self.recover(&claim, false).await {
                    Err(failure) if failure.is(IN_USE) => {}
                    result => return result,
                }
            }
            self.wait(name, Status::Busy, since).await?;
        }
    }

    /// Prepares for a backup, and names the writes that it will lack.
    pub(crate) async fn sync_all(self: Arc<Self>) -> Vec<String> {
        let (Ok(volumes), this) = (self.list(), &self) else {
            return vec!["recent writes of volumes".to_owned()];
        };
        let attached = volumes.into_iter().filter(|(_, volume)| volume.attachment.is_some());
        let syncs = attached.map(|(name, _)| async move {
            let failure = this.sync(&name).await.err()?;
            tracing::warn!(
                volume = name,
                error = failure.message,
                "backing up the volume's previous checkpoint"
            );
            Some(format!("recent writes of volume {name}"))
        });
        join_all(syncs).await.into_iter().flatten().collect()
    }
}

pub fn require_detached(current: &Current) -> Result<(), Failure> {
    match current.volume.attachment {
        Some(_) => Err(in_use(&current.name)),
        None => Ok(()),
    }
}

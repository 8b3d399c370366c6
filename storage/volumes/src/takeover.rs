//! The volume's part in [`Journals::take_over`](stead_journal::Journals::take_over).

use crate::attach::{Claim, Status, VolumeStatus, in_use};
use crate::overlay::{Extent, Overlay};
use crate::service::Volumes;
use crate::state::{Checkpointed, Detached};
use crate::tree::Link;
use bytes::Bytes;
use std::sync::Arc;
use stead_event::NodeId;
use stead_journal::{Attachment, JournalError, LEASE, Ownership, Resource, WriterStatus};
use stead_module::{Failure, codes};

struct Recovery<'a> {
    volumes: &'a Arc<Volumes>,
    name: &'a str,
    root: Option<Link>,
    /// Set instead of a replay, which a volume that is being deleted does not need, and may have no space for.
    fenced: Option<Attachment>,
    fence_only: bool,
}

impl Volumes {
    /// Replays the journal of a stale attachment, if there is one. Fails if the volume has a client.
    pub(crate) async fn recover(self: &Arc<Self>, claim: &Claim, force: bool) -> Result<(), Failure> {
        Recovery::new(self, claim).run(force).await
    }

    /// Makes sure that no node can write the volume. Returns the attachment whose journal was sealed, if there is one.
    pub(crate) async fn fence(self: &Arc<Self>, claim: &Claim) -> Result<Option<Attachment>, Failure> {
        let mut recovery = Recovery { fence_only: true, ..Recovery::new(self, claim) };
        let result = recovery.run(true).await;
        recovery.fenced.map_or(result.map(|()| None), |fenced| Ok(Some(fenced)))
    }
}

impl<'a> Recovery<'a> {
    fn new(volumes: &'a Arc<Volumes>, claim: &'a Claim) -> Self {
        Self { volumes, name: &claim.1, root: None, fenced: None, fence_only: false }
    }

    async fn run(&mut self, force: bool) -> Result<(), Failure> {
        let volumes = self.volumes;
        let name = self.name;
        let since = volumes.host.context().clock.instant();
        loop {
            match volumes.journals.take_over(self, force).await? {
                Ownership::Detached => return Ok(()),
                Ownership::Active(_) => volumes.wait(name, Status::Attached, since).await?,
                Ownership::Leased if since.elapsed() > 3 * LEASE => return Err(in_use(name)),
                _ => volumes.wait(name, Status::Busy, since).await?,
            }
        }
    }

    async fn commit(&self, attachment: &Attachment, records: &[Bytes]) -> Result<(), Failure> {
        let volumes = self.volumes;
        let name = self.name;
        let mut overlay = Overlay::default();
        for record in records {
            let unknown = || Failure::new(codes::MODULE_STATE, "its journal has an unknown record");
            overlay.insert(Extent::decode(0, record).ok_or_else(unknown)?);
        }
        let (root, pins) = volumes.store(volumes.tree(), self.root, overlay).await?;
        let sequence = attachment.sequence + records.len() as u64;
        let commit = volumes.change(&volumes.system, name, |current, transaction| {
            if current.volume.attachment.as_ref() != Some(attachment) {
                return Err(in_use(name));
            }
            transaction.keep_pinned(&pins);
            current.reuse(transaction, root);
            transaction.append(name, &Checkpointed { root, sequence })?;
            Ok(transaction.append(name, &Detached {})?)
        });
        commit.await
    }

    fn explain(&self, failure: Failure) -> Failure {
        let message = format!("cannot recover volume {}: {}", self.name, failure.message);
        Failure { message, ..failure }
    }
}

#[stead_module::async_trait]
impl Resource for Recovery<'_> {
    type Error = Failure;

    async fn attachment(&mut self) -> Result<Option<Attachment>, Failure> {
        let volume = self.volumes.current(self.name).await?.volume;
        self.root = volume.image.root;
        self.fenced.take_if(|fenced| Some(&*fenced) != volume.attachment.as_ref());
        Ok(volume.attachment)
    }

    async fn probe(&mut self, writer: &NodeId) -> WriterStatus {
        match self.volumes.request(writer, VolumeStatus(self.name.to_owned())).await {
            Ok(Status::Attached) => WriterStatus::Active,
            Ok(Status::Busy) => WriterStatus::Busy,
            Ok(Status::Idle) => WriterStatus::Stopped,
            Err(_) => WriterStatus::Unknown,
        }
    }

    fn claim(&mut self) -> bool {
        // The caller holds it.
        true
    }

    async fn replay(&mut self, attachment: &Attachment, records: Vec<Bytes>) -> Result<(), Failure> {
        if self.fence_only {
            self.fenced = Some(attachment.clone());
            // The error keeps the journal, in case the deletion fails.
            return Err(in_use(self.name));
        }
        self.commit(attachment, &records).await.map_err(|failure| self.explain(failure))?;
        tracing::info!(volume = self.name, records = records.len(), "replayed a volume's journal");
        Ok(())
    }

    fn unrecoverable(&self, error: JournalError) -> Failure {
        self.explain(error.into()).next(format!(
            "bring offline nodes back; if their journals are lost or damaged, `stead volume detach {} --force` discards the missing writes",
            self.name
        ))
    }
}

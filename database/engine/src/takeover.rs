//! The database's part in [`Journals::take_over`](stead_journal::Journals::take_over).

use crate::checkpoint::Then;
use crate::full_disk::{Replayed, Unstored};
use crate::routing::Claim;
use crate::rpc::Role;
use crate::snapshot::Content;
use crate::state::Image;
use crate::{Databases, Error};
use bytes::Bytes;
use std::sync::Arc;
use stead_event::NodeId;
use stead_journal::{Attachment, JournalError, Ownership, Resource, WriterStatus};
use stead_module::state::Position;

pub struct Recovery<'a> {
    databases: &'a Arc<Databases>,
    name: &'a str,
    id: Position,
    image: Image,
    claim: Option<Claim>,
    probed: bool,
    forced: bool,
    /// The writer, if it has just failed to respond.
    unreachable: &'a mut Option<NodeId>,
}

impl<'a> Recovery<'a> {
    pub fn new(
        databases: &'a Arc<Databases>,
        name: &'a str,
        id: Position,
        unreachable: &'a mut Option<NodeId>,
    ) -> Self {
        Self {
            databases,
            name,
            id,
            image: Image::default(),
            claim: None,
            probed: false,
            forced: false,
            unreachable,
        }
    }

    pub async fn attempt(&mut self, force: bool) -> Result<Ownership, Error> {
        self.forced = force;
        let result = self.databases.journals.take_over(self, force).await;
        self.claim = None;
        result
    }
}

#[stead_module::async_trait]
impl Resource for Recovery<'_> {
    type Error = Error;

    async fn attachment(&mut self) -> Result<Option<Attachment>, Error> {
        let database = self.databases.current(self.name).await?.with_id(self.id)?.database;
        self.image = database.image;
        Ok(database.attachment)
    }

    async fn probe(&mut self, writer: &NodeId) -> WriterStatus {
        // A writer that is alive keeps its lease, so it need not be asked again at first.
        let first = !std::mem::replace(&mut self.probed, true);
        if self.unreachable.as_ref() == Some(writer)
            && (first || self.databases.role(self.id) == Role::Changing)
        {
            return WriterStatus::Unknown;
        }
        let role = self.databases.ping(writer, self.id).await;
        *self.unreachable = role.is_none().then(|| writer.clone());
        match role {
            Some(Role::Primary) => WriterStatus::Active,
            Some(Role::Changing) => WriterStatus::Busy,
            Some(Role::None) => WriterStatus::Stopped,
            None => WriterStatus::Unknown,
        }
    }

    fn claim(&mut self) -> bool {
        self.claim = self.claim.take().or_else(|| self.databases.try_claim(self.id));
        self.claim.is_some()
    }

    async fn replay(&mut self, attachment: &Attachment, mut records: Vec<Bytes>) -> Result<(), Error> {
        let (databases, name) = (self.databases, self.name);
        let start = (self.image, attachment.sequence);
        let snapshot = match databases.replay(start, records.clone()).await {
            // Strings cannot be merged into a damaged SQLite file.
            Err(error) if error.is("XX001") && self.forced => {
                records.retain(|record| record.first() != Some(&(Content::Strings as u8)));
                tracing::warn!(database = name, %error, "discarding the Redis strings that are not merged");
                databases.replay(start, records.clone()).await?
            }
            snapshot => snapshot?,
        };
        let stored = databases.checkpoint(name, &attachment.journal, &snapshot, &records, Then::Detach).await;
        let image = match stored {
            // A forced recovery may lack acknowledged commits, so its state is valid only once it is stored.
            Err(error) if databases.lacked_space(&error) && !self.forced => {
                let replayed = Replayed {
                    attachment: attachment.clone(),
                    state: Arc::new(Unstored { snapshot, records }),
                };
                databases.replayed.lock().insert(self.id, replayed);
                return Err(Error::new("53100", format!("database {name} is read-only: {error}")));
            }
            stored => stored?,
        };
        databases.replayed.lock().remove(&self.id);
        image.ok_or_else(|| Error::new("40001", format!("database {name} changed during its recovery")))?;
        tracing::info!(database = name, records = records.len(), "replayed a database's journal");
        Ok(())
    }

    fn unrecoverable(&self, error: JournalError) -> Error {
        let (context, name) = (self.databases.host.context(), self.name);
        let option = match context.is_main() {
            true => String::new(),
            false => format!(" --tenant {}", context.tenant),
        };
        Error::unavailable(format!(
            "cannot recover database {name}: {error}; bring offline nodes back, or if their journals are lost or \
             damaged, discard the missing transactions with `stead db recover {name} --force{option}`"
        ))
    }
}

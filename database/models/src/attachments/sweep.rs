//! Releases content that no database needs.
//!
//! A database holds a CID from the time it is added until a sweep removes it from `stead_attachments`, so a reference
//! that comes and goes between two sweeps is not missed. Content that no database holds is marked. It is released when
//! the mark is older than the longest history, because reads and branches can go back that far. That includes the trash.

use super::catalog::{Catalog, PAGE};
use crate::state::{CONTENTS, ContentMarked, ContentReleased};
use crate::{MAINTENANCE, Models};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use stead_database::Error;
use stead_event::{Position, Timestamp};
use stead_module::Failure;
use stead_module::state::StateError;

/// Events per transaction, which keeps it below the size limit.
const BATCH: usize = 500;

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct AttachmentSweep {
    /// Contents that a database holds.
    pub used: u64,
    /// Unused contents that are kept until they leave the databases' history.
    pub retained: u64,
    /// Contents that garbage collection may now delete.
    pub released: u64,
}

struct Candidate {
    revision: Position,
    unused_since: Option<Timestamp>,
    used: bool,
}

/// By CID.
type Candidates = HashMap<String, Candidate>;

impl Models {
    /// Marks and releases nothing unless it could scan every database.
    pub(crate) async fn sweep(&self) -> Result<AttachmentSweep, Failure> {
        let (context, mut report) = (self.host.context(), AttachmentSweep::default());
        let (now, grace_secs) = (context.retention_now(), self.settings()?.attachment_grace_secs as i64);
        let mut candidates = self.candidates().await?;
        if candidates.is_empty() {
            return Ok(report);
        }
        // Read before and after the scan, because a database may enter or leave the trash meanwhile.
        let trashed = self.databases.oldest_in_trash()?;
        for name in self.databases.names(&self.system).await? {
            self.scan(&name, &mut candidates, now.as_secs() - grace_secs).await.map_err(|error| {
                let message = format!("cannot scan database {name} for attachments: {}", error.message);
                Failure::new(MAINTENANCE, message)
            })?;
        }
        let history_secs = self.databases.longest_history_secs()? as i64;
        let trashed = trashed.into_iter().chain(self.databases.oldest_in_trash()?).min();
        let mut changes = Vec::new();
        for (cid, candidate) in &candidates {
            let expired = |since| {
                context.corrected(since).plus_secs(history_secs + grace_secs) <= now
                    && trashed.is_none_or(|oldest| since < oldest)
            };
            let release = !candidate.used && candidate.unused_since.is_some_and(expired);
            if release || candidate.used == candidate.unused_since.is_some() {
                changes.push((cid, candidate, release));
            }
            report.used += u64::from(candidate.used);
        }
        for batch in changes.chunks(BATCH) {
            let mut transaction = self.host.state().transaction(&self.system);
            for (cid, candidate, release) in batch {
                transaction.expect(cid, candidate.revision);
                match release {
                    true => transaction.append(cid, &ContentReleased {})?,
                    false => transaction.append(cid, &ContentMarked { unused: !candidate.used })?,
                }
            }
            match transaction.commit().await {
                Ok(_) => report.released += batch.iter().filter(|(_, _, release)| *release).count() as u64,
                // Content was added again during the scan. The next sweep repeats this batch.
                Err(StateError::Conflict) => {}
                Err(error) => return Err(error.into()),
            }
        }
        self.released_attachments.inc_by(report.released);
        report.retained = candidates.len() as u64 - report.used - report.released;
        Ok(report)
    }

    async fn candidates(&self) -> Result<Candidates, StateError> {
        let tables = self.host.state().read(&self.system).await?;
        let candidate = |(_, content): (_, crate::state::Content)| {
            let cid = content.blob.cid.to_string();
            let revision = tables.revision(&cid)?;
            Ok((cid, Candidate { revision, unused_since: content.unused_since, used: false }))
        };
        tables.scan(&CONTENTS, b"", None, usize::MAX)?.into_iter().map(candidate).collect()
    }

    async fn scan(
        &self,
        database: &str,
        candidates: &mut Candidates,
        added_before: i64,
    ) -> Result<(), Error> {
        let (mut session, mut after) = (self.connect(&self.system, database, None).await?, String::new());
        loop {
            let page = session.call(Catalog::List { after: after.clone() }).await?;
            for entry in &page {
                if let Some(candidate) = candidates.get_mut(&entry.cid) {
                    candidate.used = true;
                }
            }
            match page.get(PAGE - 1) {
                Some(last) if last.cid > after && !last.cid.contains(char::REPLACEMENT_CHARACTER) => {
                    after.clone_from(&last.cid)
                }
                Some(_) => return Err(Error::invalid("its OBJECT columns contain too much invalid text")),
                // Pruned after the listing, so that a mark is always later than the removal.
                None => return session.call(Catalog::Prune { added_before }).await.map(drop),
            }
        }
    }
}

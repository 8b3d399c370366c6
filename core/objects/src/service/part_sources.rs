//! Remembers the sources of an upload's copied parts, so that the object keeps their restrictions, and its completion can
//! be the first half of a move.
//!
//! The record is an empty part with the number 0, which clients can neither list nor complete. It ends with the upload,
//! and every release can fold it.

use super::{ObjectError, Objects, PartRequest, copy};
use crate::moves::read_events;
use serde::{Deserialize, Serialize};
use stead_auth::Identity;
use stead_event::body::{ObjectPut, UploadPart};
use stead_event::{Body, EventId, Position, TextMap};
use stead_log::Precondition;
use stead_view::{ObjectRecord, PartRecord};

const NUMBER: u32 = 0;

/// Stored as JSON in the ETag of the part.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Sources {
    /// The name and size of the source, if all parts have the same one.
    only: Option<(String, u64)>,
    /// The permission metadata of each source that restricts access.
    restrictions: Vec<TextMap>,
    /// The position at which the upload had no record. No precondition says that a part is absent, so this record may
    /// have replaced others that were written since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    absent_at: Option<Position>,
}

impl Sources {
    fn parse(etag: &str) -> Result<Self, ObjectError> {
        serde_json::from_str(etag)
            .map_err(|error| ObjectError::State(format!("the sources of an upload's parts: {error}")))
    }

    fn merged(mut self, other: &Self) -> Self {
        if self.only != other.only {
            self.only = None;
        }
        for restriction in &other.restrictions {
            if !self.restrictions.contains(restriction) {
                self.restrictions.push(restriction.clone());
            }
        }
        self
    }
}

impl Objects {
    /// The sources in a stored record, and in those that it has replaced.
    fn part_sources(&self, upload: &EventId, stored: &PartRecord) -> Result<Sources, ObjectError> {
        let mut sources = Sources::parse(&stored.etag)?;
        let Some(absent_at) = sources.absent_at.take() else {
            return Ok(sources);
        };

        let upload = upload.to_string();
        let between = stored.seq.saturating_sub(absent_at + 1);
        for event in read_events(self.context().read_only(), absent_at + 1, between)? {
            if let Body::UploadPart(other) = &event.body
                && other.number == NUMBER
                && other.upload == upload
            {
                sources = sources.merged(&Sources::parse(&other.etag)?);
            }
        }
        Ok(sources)
    }

    /// Records the source of a part. Call it before the part is stored.
    pub(super) async fn add_part_source(
        &self,
        part: &PartRequest,
        upload: &EventId,
        (bucket, key): (&str, &str),
        record: &ObjectRecord,
    ) -> Result<(), ObjectError> {
        let mut restriction = TextMap::new();
        self.context().access().keep_restrictions(bucket, key, record, &mut restriction)?;
        let wanted = Sources {
            only: Some((copy::source_name(bucket, key, record.version.as_deref()), record.size)),
            restrictions: if restriction.is_empty() { Vec::new() } else { vec![restriction] },
            absent_at: None,
        };

        // Clients copy parts in parallel, also through several nodes.
        loop {
            let (stored, read_at) = {
                let names = self.context().views.names()?;
                (names.part(upload, NUMBER)?, names.position()?)
            };
            let known = stored.as_ref().map(|stored| self.part_sources(upload, stored)).transpose()?;
            let sources = match known.clone() {
                Some(known) => known.merged(&wanted),
                None => Sources { absent_at: Some(read_at), ..wanted.clone() },
            };
            if known.as_ref() == Some(&sources) {
                return Ok(());
            }

            match self.store_part_sources(part, &sources, stored.map(|stored| stored.etag)).await {
                Err(ObjectError::Precondition(_)) => self.context().caught_up().await?,
                result => return result,
            }
        }
    }

    /// Fails if the record `replaced` has changed.
    async fn store_part_sources(
        &self,
        part: &PartRequest,
        sources: &Sources,
        replaced: Option<String>,
    ) -> Result<(), ObjectError> {
        let mut editor = self.editor(&part.bucket, None).await?;
        let empty = editor.finish().await?;
        let event = UploadPart {
            bucket: part.bucket.clone(),
            checksum: None,
            cid: empty.cid,
            etag: super::buckets::json(sources)?,
            key: part.key.clone(),
            number: NUMBER,
            salt: None,
            size: 0,
            stripes: None,
            upload: part.upload.clone(),
            via: part.caller.via.clone(),
        };

        let open = Precondition::UploadOpen {
            bucket: part.bucket.clone(),
            key: part.key.clone(),
            upload: part.upload.clone(),
        };
        let mut require = vec![open];
        require.extend(replaced.map(|etag| Precondition::UploadParts {
            upload: part.upload.clone(),
            parts: vec![(NUMBER, etag)],
        }));

        let draft = self.draft(&part.caller.identity, event);
        self.append(require, vec![draft], empty.inline).await.map(drop)
    }

    /// Gives the object of an upload the restrictions of its parts' sources, and names the source of a whole copy.
    pub(super) fn apply_part_sources(
        &self,
        who: &Identity,
        upload: &EventId,
        put: &mut ObjectPut,
    ) -> Result<(), ObjectError> {
        let Some(stored) = self.context().views.names()?.part(upload, NUMBER)? else {
            return Ok(());
        };
        let sources = self.part_sources(upload, &stored)?;
        put.source = sources.only.filter(|(_, size)| *size == put.size).map(|(name, _)| name);

        let Some(rules) = self.context().access().file_rules(&put.bucket)? else {
            return Ok(());
        };
        let limits: Vec<_> =
            sources.restrictions.iter().map(|metadata| rules.of_metadata(&put.key, metadata)).collect();
        if let Some(first) = limits.first() {
            first.write_to(&mut put.metadata);
            rules.withhold(who, &put.key, &mut put.metadata, &limits, false);
        }
        Ok(())
    }
}

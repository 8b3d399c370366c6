//! Remembers the sources of an upload's copied parts, so that the object keeps their restrictions, and its completion can
//! be the first half of a move.
//!
//! The record is an empty part with the number 0, which clients can neither list nor complete. It ends with the upload,
//! and every release can fold it.

use super::{ObjectError, Objects, PartRequest, copy};
use serde::{Deserialize, Serialize};
use stead_auth::Identity;
use stead_event::body::{ObjectPut, UploadPart};
use stead_event::{EventId, TextMap};
use stead_log::Precondition;
use stead_view::ObjectRecord;

const NUMBER: u32 = 0;

/// Stored as JSON in the ETag of the part.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Sources {
    /// The name and size of the source, if all parts have the same one.
    only: Option<(String, u64)>,
    /// The permission metadata of each source that restricts access.
    restrictions: Vec<TextMap>,
}

impl Objects {
    fn part_sources(&self, upload: &EventId) -> Result<Option<Sources>, ObjectError> {
        let part = self.context().views.names()?.part(upload, NUMBER)?;
        let sources = part.map(|part| serde_json::from_str(&part.etag)).transpose();
        sources.map_err(|error| ObjectError::State(format!("the sources of upload {upload}: {error}")))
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
        let source = Some((copy::source_name(bucket, key, record.version.as_deref()), record.size));

        // Clients copy parts in parallel, so another request may replace the record.
        loop {
            let known = self.part_sources(upload)?;
            let mut sources =
                known.clone().unwrap_or_else(|| Sources { only: source.clone(), restrictions: Vec::new() });
            if sources.only != source {
                sources.only = None;
            }
            if !restriction.is_empty() && !sources.restrictions.contains(&restriction) {
                sources.restrictions.push(restriction.clone());
            }
            if known.as_ref() == Some(&sources) {
                return Ok(());
            }

            self.store_part_sources(part, &sources).await?;
        }
    }

    async fn store_part_sources(&self, part: &PartRequest, sources: &Sources) -> Result<(), ObjectError> {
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
        let draft = self.draft(&part.caller.identity, event);
        self.append(vec![open], vec![draft], empty.inline).await.map(drop)
    }

    /// Gives the object of an upload the restrictions of its parts' sources, and names the source of a whole copy.
    pub(super) fn apply_part_sources(
        &self,
        who: &Identity,
        upload: &EventId,
        put: &mut ObjectPut,
    ) -> Result<(), ObjectError> {
        let Some(sources) = self.part_sources(upload)? else {
            return Ok(());
        };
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

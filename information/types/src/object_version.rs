//! Finds the schema version of an object. One that is older than its bucket's binding has none in its metadata.

use crate::state::{UNBOUND, binding_key};
use crate::{Tag, Types};
use stead_event::TextMap;
use stead_event::body::ObjectPut;
use stead_module::api::ApiError;
use stead_module::state::Reader;
use stead_view::ObjectRecord;

/// The user metadata that records the type and version that accepted an object.
pub const METADATA: &str = "stead-schema";

fn declared(metadata: &TextMap, tag: &Tag) -> Option<u32> {
    let own = metadata.get(METADATA)?.parse::<Tag>().ok()?;
    own.version.filter(|_| own.is_same_type(tag))
}

/// The version in an object's metadata, or else that of the first binding that covered it, if that has ended.
pub fn stored_version(
    tables: &Reader,
    bucket: &str,
    record: &ObjectRecord,
    tag: &Tag,
) -> Result<Option<u32>, ApiError> {
    if let Some(version) = declared(&record.metadata, tag) {
        return Ok(Some(version));
    }
    let prefix = binding_key(bucket, tag);
    let written = format!("{prefix}{:020}", record.seq);
    let mut ended = tables.scan(&UNBOUND, prefix.as_bytes(), Some(written.as_bytes()), 1)?;
    Ok(ended.pop().and_then(|(_, version)| version))
}

impl Types {
    /// The version in a write's metadata, or else that of the object that it copies or renames.
    pub(crate) fn written_version(
        &self,
        tables: &Reader,
        put: &ObjectPut,
        tag: &Tag,
    ) -> Result<Option<u32>, ApiError> {
        let source = put.source.as_deref().and_then(|path| path.split_once('/'));
        let (bucket, key) = match (declared(&put.metadata, tag), source) {
            (None, Some(source)) => source,
            (version, _) => return Ok(version),
        };
        // The copy may be of a noncurrent version.
        let is_source = |record: &ObjectRecord| record.cid == Some(put.cid) || record.etag == put.etag;
        if let Some(record) = self
            .host
            .context()
            .views
            .names()?
            .object(bucket, key)?
            .filter(is_source)
            && let Some(version) = stored_version(tables, bucket, &record, tag)?
        {
            return Ok(Some(version));
        }
        let binding = self.of_bucket(bucket)?.filter(|own| own.is_same_type(tag));
        Ok(binding.and_then(|binding| binding.version))
    }
}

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
    /// The object that `put` copies. `name` is its key, with its version id if it has one.
    fn source_record(
        &self,
        bucket: &str,
        name: &str,
        put: &ObjectPut,
    ) -> Result<Option<ObjectRecord>, ApiError> {
        let is_source = |record: &ObjectRecord| record.cid == Some(put.cid) || record.etag == put.etag;
        let names = self.host.context().views.names()?;
        if let Some((key, id)) = name.rsplit_once("?versionId=") {
            let mut versions = names.versions(bucket, key)?.into_iter();
            if let Some(record) = versions.find(|record| record.version_id() == id && is_source(record)) {
                return Ok(Some(record));
            }
        }
        Ok(match names.object(bucket, name)?.filter(is_source) {
            // The source is in the history or in a snapshot.
            None => names.versions(bucket, name)?.into_iter().find(is_source),
            current => current,
        })
    }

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
        if let Some(record) = self.source_record(bucket, key, put)?
            && let Some(version) = stored_version(tables, bucket, &record, tag)?
        {
            return Ok(Some(version));
        }
        let binding = self.of_bucket(bucket)?.filter(|own| own.is_same_type(tag));
        Ok(binding.and_then(|binding| binding.version))
    }
}

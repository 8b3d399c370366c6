//! Validates writes to buckets that are bound to a type. A module supplies the validator.

use super::cipher::Runs;
use super::{ObjectError, Objects};
use crate::SizeLimit;
use async_trait::async_trait;
use bytes::Bytes;
use stead_event::Cid;
use stead_event::body::{KeyHolder, ObjectPut};
use stead_log::Draft;

/// The bucket configuration document that names the type of its objects.
pub const TYPE_DOCUMENT: &str = "schema";
/// The largest object in a typed bucket.
pub const MAX_TYPED_BYTES: u64 = 1 << 20;

/// The validator of typed buckets.
#[async_trait]
pub trait ContentTypes: Send + Sync {
    /// Validates an object against the bucket's `binding`, and may add metadata. Returns events for the same append.
    async fn check(
        &self,
        binding: &str,
        put: &mut ObjectPut,
        content: Bytes,
    ) -> Result<Vec<Draft>, ObjectError>;
}

impl Objects {
    /// The bucket's [`TYPE_DOCUMENT`].
    pub(super) fn binding(&self, bucket: &str) -> Result<Option<String>, ObjectError> {
        Ok(self.context().views.names()?.config(bucket, TYPE_DOCUMENT)?)
    }

    /// Validates a put whose blocks are stored or in `inline`. Folder markers have no type.
    pub(super) async fn check_type(
        &self,
        binding: &str,
        put: &mut ObjectPut,
        inline: &[(Cid, Bytes)],
    ) -> Result<Vec<Draft>, ObjectError> {
        if put.size == 0 && put.key.ends_with('/') {
            return Ok(Vec::new());
        }
        check_size(put.size)?;
        if put.encryption.as_ref().is_some_and(|own| own.holder == KeyHolder::Customer) {
            return Err(ObjectError::Invalid("a typed bucket does not accept customer-provided keys".into()));
        }
        let types = self.context().content_types().ok_or_else(|| {
            ObjectError::Behind(format!(
                "bucket {} has a type, but this node does not run the types module",
                put.bucket
            ))
        })?;
        let runs = Runs::new(put.encryption.as_ref(), &put.parts, put.size, &self.context().secrets, None)?;
        let is_whole = |(cid, _): &&(Cid, Bytes)| *cid == put.cid && cid.codec() == stead_event::cids::RAW;
        let content = match (inline.iter().find(is_whole), runs) {
            (Some((_, bytes)), Some(mut runs)) => runs.next(bytes.clone()),
            (Some((_, bytes)), None) => bytes.clone(),
            (None, runs) => self.read_uncommitted(put.cid, put.size, runs).await?,
        };
        types.check(binding, put, content).await
    }
}

pub(super) fn check_size(size: u64) -> Result<(), ObjectError> {
    match size <= MAX_TYPED_BYTES {
        true => Ok(()),
        false => Err(ObjectError::TooLarge { what: SizeLimit::TypedObject, size, max: MAX_TYPED_BYTES }),
    }
}

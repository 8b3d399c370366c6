//! A bucket's replication policy. Its document `copies` holds a replica count (`3`) or an erasure code (`4+2`), and
//! `writes` holds the write quorum.

use super::cipher::Cipher;
use super::ingest::StorageOptions;
use super::{ObjectError, Objects};
use stead_auth::Caller;
use stead_block::{Durability, Quorum, Redundancy};
use stead_log::command::INLINE_MAX;
use stead_view::{Names, ViewError};

/// The documents' names.
pub(super) const DOCUMENT: &str = "copies";
pub(super) const WRITES: &str = "writes";

/// A bucket's redundancy, or `None` if it uses the cluster's default.
pub fn bucket_redundancy(names: &Names, bucket: &str) -> Result<Option<Redundancy>, ViewError> {
    let document = names.config(bucket, DOCUMENT)?;
    Ok(document.and_then(|text| text.parse().ok()))
}

/// A bucket's write quorum.
pub fn bucket_write_quorum(names: &Names, bucket: &str) -> Result<Quorum, ViewError> {
    let document = names.config(bucket, WRITES)?;
    Ok(document.and_then(|text| text.parse().ok()).unwrap_or_default())
}

impl Objects {
    /// Sets a bucket's write quorum.
    pub async fn set_quorum(&self, bucket: &str, quorum: Quorum, caller: Caller) -> Result<(), ObjectError> {
        let document = (quorum != Quorum::default()).then(|| quorum.to_string());
        self.configure_bucket(bucket, WRITES, document, caller).await
    }

    /// Sets a bucket's redundancy, or with `None` restores the cluster's default. Existing data is converted in the
    /// background.
    pub async fn set_redundancy(
        &self,
        bucket: &str,
        keep: Option<Redundancy>,
        caller: Caller,
    ) -> Result<(), ObjectError> {
        let document = keep.map(|keep| keep.to_string());
        self.configure_bucket(bucket, DOCUMENT, document, caller).await
    }

    /// The storage options for a new body in a bucket.
    pub(super) fn storage_options(
        &self,
        bucket: &str,
        length: Option<u64>,
        cipher: Option<Cipher>,
    ) -> Result<StorageOptions, ObjectError> {
        let stores = self.context().stores();
        let external = stores.map(|stores| stores.upload(bucket)).transpose()?.flatten();
        let durability = self.durability_for(bucket, length)?;
        let keep = durability.redundancy.filter(|_| external.is_none());
        Ok(StorageOptions { cipher, durability: Durability { redundancy: keep, ..durability }, external })
    }

    /// The durability of a new body. A small one is stored in the log, so it uses the default.
    pub(super) fn durability_for(
        &self,
        bucket: &str,
        length: Option<u64>,
    ) -> Result<Durability, ObjectError> {
        if length.is_some_and(|length| length <= INLINE_MAX as u64) {
            return Ok(Durability::default());
        }
        let names = self.context().views.names()?;
        Ok(Durability {
            redundancy: bucket_redundancy(&names, bucket)?,
            quorum: bucket_write_quorum(&names, bucket)?,
        })
    }
}

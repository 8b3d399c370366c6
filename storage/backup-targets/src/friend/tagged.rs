//! Keeps the backups of several keys apart in a friend's single directory.
//!
//! A host allows only hexadecimal names of up to 32 digits, and may run an older release. So the objects of a
//! replacement key start with a tag that is derived from the key. Those of a target's first key have no tag.

use bytes::Bytes;
use sha2::{Digest, Sha256};
use std::ops::Range;
use stead_module::async_trait;
use stead_remote::{NameTag, Storage, StorageError};

/// The tag of a key. It starts with a letter, so the first kit never mistakes a tagged manifest for its own.
pub fn tag(key: &[u8; 32]) -> NameTag {
    let digest = Sha256::new().chain_update("tag").chain_update(key).finalize();
    let mut tag: NameTag = std::array::from_fn(|index| digest[index]);
    tag[0] |= 0xf0;
    tag
}

/// The objects with one tag. `owners/` is shared.
pub struct Tagged<S> {
    storage: S,
    tag: String,
}

impl<S> Tagged<S> {
    pub fn new(storage: S, tag: NameTag) -> Self {
        let tag = hex::encode(tag);
        Self { storage, tag }
    }

    /// The backend tags the names of packs and index objects itself, because they have no spare digits.
    fn stored_name(&self, name: &str) -> String {
        match name.strip_prefix("snapshots/") {
            Some(number) => format!("snapshots/{}{number}", self.tag),
            None => name.to_owned(),
        }
    }
}

#[async_trait]
impl<S: Storage> Storage for Tagged<S> {
    async fn put(&self, name: &str, bytes: Bytes) -> Result<(), StorageError> {
        self.storage.put(&self.stored_name(name), bytes).await
    }

    async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, StorageError> {
        self.storage.get(&self.stored_name(name), range).await
    }

    async fn delete(&self, name: &str) -> Result<(), StorageError> {
        self.storage.delete(&self.stored_name(name)).await
    }

    async fn list(&self, directory: &str) -> Result<Vec<String>, StorageError> {
        let names = self.storage.list(directory).await?.into_iter();
        Ok(match directory {
            "owners" => names.collect(),
            "snapshots" => names.filter_map(|name| name.strip_prefix(&self.tag).map(str::to_owned)).collect(),
            _ => names.filter(|name| name.starts_with(&self.tag)).collect(),
        })
    }
}

//! Keys that are kept outside the log, so that they can be destroyed: those of users, tenants and secrets.

use crate::SecretBox;
use parking_lot::RwLock;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The name of the file in the data directory. It has one hexadecimal key per line.
pub const FILE: &str = "keyring";

/// A node's keys, by id. Cheap to clone.
#[derive(Clone, Default)]
pub struct Keyring(Arc<RwLock<Keys>>);

#[derive(Default)]
struct Keys {
    by_id: BTreeMap<String, [u8; 32]>,
    version: u64,
}

impl Keyring {
    /// A key's id is its hash, so a damaged key counts as a missing one.
    pub fn id(key: &[u8; 32]) -> String {
        hex::encode(&Sha256::new_with_prefix("stead key id").chain_update(key).finalize()[..16])
    }

    /// The keys in the text of a file. Other lines are ignored.
    pub fn parse(text: &str) -> impl Iterator<Item = [u8; 32]> {
        text.lines().filter_map(|line| hex::decode(line.trim()).ok()?.try_into().ok())
    }

    /// The text of the file after a change.
    pub fn text_after(&self, add: &[[u8; 32]], remove: &[String]) -> String {
        let keys = self.0.read();
        let kept = keys.by_id.iter().filter(|(id, key)| !remove.contains(id) && !add.contains(key));
        kept.map(|(_, key)| key).chain(add).map(|key| hex::encode(key) + "\n").collect()
    }

    /// Changes the keys in memory.
    pub fn apply(&self, add: impl IntoIterator<Item = [u8; 32]>, remove: &[String]) {
        let mut keys = self.0.write();
        keys.by_id.retain(|id, _| !remove.contains(id));
        keys.by_id.extend(add.into_iter().map(|key| (Self::id(&key), key)));
        keys.version += 1;
    }

    /// A key, if this node has it.
    pub fn key(&self, id: &str) -> Option<[u8; 32]> {
        self.0.read().by_id.get(id).copied()
    }

    /// Seals and opens secrets under one key, if this node has it.
    pub fn secrets(&self, id: &str) -> Option<SecretBox> {
        self.key(id).map(SecretBox::new)
    }

    /// Increases with every change.
    pub(crate) fn version(&self) -> u64 {
        self.0.read().version
    }
}

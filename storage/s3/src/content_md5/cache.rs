//! A bounded cache of MD5s on the node's disk. It can be deleted at any time.
//!
//! Entries are spread over 4,096 files, newest first. Each is a key, an MD5 and a checksum of both, so an entry that a
//! crash has damaged is only a miss.

use super::Sum;
use sha2::{Digest, Sha256};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::{fs, io};
use stead_runtime::blocking;
use stead_view::ObjectRecord;

const ENTRY_BYTES: usize = 56;
const ENTRIES_PER_FILE: usize = 128;

/// All tenants share the files.
static FILES: Mutex<()> = Mutex::new(());

pub type Key = [u8; 32];

/// Identifies a file's content, so that an entry survives renames and attribute changes.
pub fn key(tenant: &str, record: &ObjectRecord) -> Option<Key> {
    let identity = format!("{tenant} {} {}", record.cid?, record.encryption.is_some());
    Some(Sha256::digest(identity).into())
}

pub struct Cache {
    directory: PathBuf,
}

impl Cache {
    pub fn new(directory: PathBuf) -> Self {
        Self { directory }
    }

    fn path(&self, key: Key) -> PathBuf {
        self.directory.join(&hex::encode(key)[..3])
    }

    pub async fn get(&self, key: Key) -> Option<Sum> {
        let path = self.path(key);
        let entries = blocking(move || {
            let _files = FILES.lock().unwrap_or_else(PoisonError::into_inner);
            read(&path)
        });
        match entries.await {
            Ok(entries) => find(&entries, key),
            Err(error) => {
                tracing::warn!(%error, "cannot read the MD5 cache");
                None
            }
        }
    }

    pub async fn put(&self, key: Key, sum: Sum) {
        let directory = self.directory.clone();
        let path = self.path(key);
        let written = blocking(move || -> io::Result<()> {
            let _files = FILES.lock().unwrap_or_else(PoisonError::into_inner);
            let mut entries = encode(key, sum);
            entries.extend(read(&path)?);
            entries.truncate(ENTRIES_PER_FILE * ENTRY_BYTES);
            fs::create_dir_all(directory)?;
            fs::write(path, entries)
        });
        if let Err(error) = written.await {
            tracing::warn!(%error, "cannot write the MD5 cache");
        }
    }
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        result => result,
    }
}

fn encode(key: Key, sum: Sum) -> Vec<u8> {
    let mut entry = [&key[..], &sum[..]].concat();
    let checksum = Sha256::digest(&entry);
    entry.extend_from_slice(&checksum);
    entry.truncate(ENTRY_BYTES);
    entry
}

fn find(entries: &[u8], key: Key) -> Option<Sum> {
    entries.chunks(ENTRY_BYTES).find_map(|entry| {
        let sum = *entry.strip_prefix(&key[..])?.first_chunk::<16>()?;
        (encode(key, sum) == entry).then_some(sum)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_entry_is_a_miss() {
        let mut entries = [encode([1; 32], [2; 16]), encode([3; 32], [4; 16])].concat();
        entries[40] ^= 1;
        assert_eq!(find(&entries, [1; 32]), None);
        assert_eq!(find(&entries, [3; 32]), Some([4; 16]));
        entries.pop();
        assert_eq!(find(&entries, [3; 32]), None);
    }
}

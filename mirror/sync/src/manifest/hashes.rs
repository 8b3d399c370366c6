//! Computes the hash of each inode once.

use super::{Listing, Record};
use sha2::digest::Output;
use sha2::{Digest, Sha256};
use std::collections::{HashMap, HashSet};
use std::fs::File;
use std::io::{BufRead, BufReader, Error, Result};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

pub fn sha256(path: &Path) -> Result<[u8; 32]> {
    Ok(digest::<Sha256>(path)?.into())
}

pub fn digest<D: Digest>(path: &Path) -> Result<Output<D>> {
    let mut file = BufReader::with_capacity(1 << 16, File::open(path)?);
    let mut hasher = D::new();
    while !file.fill_buf()?.is_empty() {
        hasher.update(file.buffer());
        file.consume(file.buffer().len());
    }
    Ok(hasher.finalize())
}

/// Known hashes by [`Record::version`].
#[derive(Default)]
pub struct Hashes {
    known: HashMap<(u64, u64, (i64, i64)), [u8; 32]>,
    pub cancel: CancellationToken,
}

impl Hashes {
    pub fn remember(&mut self, record: &Record) {
        self.known.extend(record.sha256.map(|digest| (record.version(), digest)));
    }

    /// The hash of a regular file.
    pub fn of(&mut self, file: &Path, record: &Record) -> Result<[u8; 32]> {
        if let Some(digest) = self.known.get(&record.version()) {
            return Ok(*digest);
        }
        let digest = self.compute(file)?;
        self.known.insert(record.version(), digest);
        Ok(digest)
    }

    /// Reads a file even if its hash is known.
    pub fn compute(&self, file: &Path) -> Result<[u8; 32]> {
        match self.cancel.is_cancelled() {
            true => Err(Error::other("the sync was cancelled")),
            false => sha256(file),
        }
    }

    /// Adds the missing hashes to a listing of `root`.
    pub fn fill(&mut self, listing: &mut Listing, root: &Path) -> Result<()> {
        let lacks_hash = |record: &Record| record.is_file() && record.sha256.is_none();
        // A new name for a known file needs no reading.
        let mut linked = HashSet::new();
        for (path, record) in &listing.changes {
            if let Some(record) = record.as_deref().filter(|record| lacks_hash(record))
                && !self.known.contains_key(&record.version())
                && root.join(path).symlink_metadata()?.nlink() > 1
            {
                linked.insert(record.inode);
            }
        }
        for row in listing.base.iter(Path::new("")).take_while(|_| !linked.is_empty()) {
            let (_, record) = row?;
            if linked.contains(&record.inode) {
                self.remember(&record);
            }
        }
        for (path, record) in &mut listing.changes {
            if let Some(record) = record.as_mut().filter(|record| lacks_hash(record)) {
                Arc::make_mut(record).sha256 = Some(self.of(&root.join(path), record)?);
            }
        }
        Ok(())
    }
}

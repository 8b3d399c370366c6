//! SHA-256 digests of files, for `Repr-Digest` (RFC 9530) and Metalink documents.

use crate::Server;
use crate::trees::{DISK, TreePath};
use sha2::{Digest, Sha256};
use std::fs::{File, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use stead_mirror_fleet::Recorded;
use stead_mirror_fleet::route::file_url;
use stead_runtime::Threads;

/// Larger files have a digest only if the lookup knows it.
const MAX_HASHED_BYTES: u64 = 8 << 20;
const CHUNK_BYTES: u64 = 64 << 10;

/// Files of one chunk, such as `repomd.xml`, do not queue here.
static HASHING: Threads = Threads::new(2);

/// Looks up a file by project, requested path inside it, and metadata of the opened file. It may block.
pub type Lookup = Arc<dyn Fn(&str, &Path, &Metadata) -> Recorded + Send + Sync>;

impl Server {
    /// Sets the source of digests. Without one, files of up to 8 MiB are hashed on request.
    pub fn set_lookup(&self, lookup: Lookup) {
        *self.lookup.lock() = Some(lookup);
    }

    /// The metadata and SHA-256 digest of a file in an assigned project. `path` is not percent-encoded.
    pub async fn describe(&self, project: &str, path: &str) -> io::Result<(Metadata, Option<[u8; 32]>)> {
        let path = TreePath::parse(&file_url("", project, path))
            .filter(|path| self.assignment().projects.contains_key(path.project()))
            .ok_or(ErrorKind::NotFound)?;
        let (file, metadata) = self.trees.open(&path).await?;
        if !metadata.is_file() {
            return Err(ErrorKind::NotFound.into());
        }
        let digest = self.digest(&path, Arc::new(file), &metadata).await?;
        Ok((metadata, digest))
    }

    /// Fails with `NotFound` for a stray file.
    pub(crate) async fn digest(
        &self,
        path: &TreePath,
        file: Arc<File>,
        metadata: &Metadata,
    ) -> io::Result<Option<[u8; 32]>> {
        let size = metadata.len();
        let lookup = self.lookup.lock().clone();
        let path = path.clone();
        let metadata = metadata.clone();
        let recorded = DISK.run(move || Some(lookup?(path.project(), path.relative(), &metadata)));
        let expected = match recorded.await {
            Some(Recorded::Current(digest)) => return Ok(Some(digest)),
            Some(Recorded::Stray) => return Err(ErrorKind::NotFound.into()),
            Some(Recorded::Unknown) => return Ok(None),
            Some(Recorded::Unverified(digest)) => Some(digest),
            None => None,
        };
        if size > MAX_HASHED_BYTES {
            return Ok(None);
        }
        let threads = if size <= CHUNK_BYTES { &DISK } else { &HASHING };
        let actual = threads.run(move || hash(&file, size)).await?;
        Ok(expected.is_none_or(|expected| expected == actual).then_some(actual))
    }
}

fn hash(file: &File, size: u64) -> io::Result<[u8; 32]> {
    let (mut hasher, mut buffer) = (Sha256::new(), vec![0; CHUNK_BYTES as usize]);
    for offset in (0..size).step_by(buffer.len()) {
        let chunk = &mut buffer[..CHUNK_BYTES.min(size - offset) as usize];
        file.read_exact_at(chunk, offset)?;
        hasher.update(chunk);
    }
    Ok(hasher.finalize().into())
}

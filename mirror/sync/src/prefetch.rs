//! Fetches the files that two independent siblings agree on, before a sync from the upstream.
//!
//! A [fill](crate::fill) needs a recorded manifest, and one file that changes between all syncs prevents that.
//! Prefetched files never enter the source tree by themselves. They wait in a directory from which rsync links those
//! that the upstream has with the same size and time, so the upstream still decides the content of the tree.

use crate::attempt::Attempt;
use crate::download::Downloader;
use crate::error::{Error, INCONSISTENT, NO_SPACE, Result, TIMEOUT, bail};
use crate::fill::{MAX_DOCUMENT_BYTES, document_path};
use crate::manifest::pages::{Entry, Page, Root, parse_page};
use crate::manifest::{Hashes, resolve};
use crate::rsync::Rsync;
use crate::store::{Store, create_public_dir, link, remove};
use crate::trees::Trees;
use std::collections::HashSet;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;
use stead_mirror_fleet::Sibling;
use tokio::time::{Instant, timeout};

/// Limits the delay that a faulty sibling can cause. The upstream sends the remaining files.
const MAX_DURATION: Duration = Duration::from_hours(1);
const DOCUMENT_TIMEOUT: Duration = Duration::from_secs(30);
const BATCH_FILES: usize = 4000;

/// The directory with the verified files.
pub fn prefetched(store: &Store) -> PathBuf {
    store.scratch.join("prefetched")
}

/// Fills [`prefetched`]. The failure of a sibling is only logged, because the upstream has every file.
pub fn prefetch(attempt: &Attempt, store: &Store, trees: &mut Trees) -> Result {
    if attempt.verdict.witnesses.is_empty() || attempt.compares_content(store) {
        return Ok(());
    }

    let deadline = attempt.deadline.min(Instant::now() + MAX_DURATION);
    let attempt = &Attempt { deadline, ..attempt.clone() };
    let mut prefetch = Prefetch {
        attempt,
        store,
        downloader: Downloader::new(attempt, &store.scratch),
        known: HashSet::new(),
        hashes: &mut trees.hashes,
    };
    for row in trees.source.iter() {
        prefetch.known.extend(row?.1.sha256.as_ref().map(short_hash));
    }

    let mut witnesses = Vec::new();
    for (sibling, manifest) in &attempt.verdict.witnesses {
        match prefetch.document(sibling, &manifest.hash, Root::parse) {
            Ok(root) => witnesses.push(Witness { sibling, root, page: None }),
            Err(error) => {
                tracing::warn!(sibling = sibling.name, %error, "cannot read the sibling's manifest")
            }
        }
    }

    create_public_dir(&prefetched(store))?;
    for _ in 0..witnesses.len() {
        let source = witnesses.remove(0);
        if let Err(error) = prefetch.copy_from(&source, &mut witnesses) {
            tracing::warn!(sibling = source.sibling.name, %error, "cannot prefetch from the sibling");
            if error.is(&NO_SPACE) {
                remove(&prefetched(store))?;
                break;
            }
        }
        witnesses.push(source);
    }

    attempt.shared.reset_progress(&attempt.name);
    Ok(())
}

/// A sibling and its manifest.
struct Witness<'a> {
    sibling: &'a Sibling,
    root: Root,
    /// The last page that was read, and its hash. Lookups come in the order of the pages.
    page: Option<(String, Page)>,
}

struct Prefetch<'a> {
    attempt: &'a Attempt,
    store: &'a Store,
    downloader: Downloader<'a>,
    /// The content that this node has under any name. rsync reuses it for hard links and renamed files.
    known: HashSet<u64>,
    hashes: &'a mut Hashes,
}

impl Prefetch<'_> {
    /// Copies the new files of `source` that one of the `others` lists alike.
    fn copy_from(&mut self, source: &Witness, others: &mut [Witness]) -> Result {
        let Some(url) = &source.sibling.rsync else {
            return Ok(());
        };
        let job = &self.attempt.job;
        let own_root = self.store.manifest().map(|own| &own.root);

        let mut batch = Page::new();
        let mut batched = HashSet::new();
        for (start, page_hash) in &source.root.0 {
            if own_root.is_some_and(|own| own.0.get(start) == Some(page_hash)) {
                continue;
            }

            for (path, entry) in self.document(source.sibling, page_hash, parse_page)? {
                if let Entry::File { sha256, .. } = &entry
                    && !self.known.contains(&short_hash(sha256))
                    && path.to_str().is_some_and(|path| job.selection.covers(&job.project, path))
                    && others.iter_mut().any(|other| self.confirms(other, page_hash, &path, &entry))
                    && batched.insert(short_hash(sha256))
                {
                    batch.insert(path, entry);
                }
            }

            if batch.len() >= BATCH_FILES {
                self.copy_batch(url, &std::mem::take(&mut batch))?;
                batched.clear();
            }
        }
        self.copy_batch(url, &batch)
    }

    /// Whether a witness lists an entry of the page with `source_hash`. After a failure, it confirms nothing more.
    fn confirms(&self, witness: &mut Witness, source_hash: &str, path: &Path, entry: &Entry) -> bool {
        let Some(hash) = witness.root.page_of(path).map(str::to_owned) else {
            return false;
        };
        if hash == source_hash {
            return true;
        }

        if witness.page.as_ref().is_none_or(|(loaded, _)| *loaded != hash) {
            match self.document(witness.sibling, &hash, parse_page) {
                Ok(page) => witness.page = Some((hash, page)),
                Err(error) => {
                    tracing::warn!(sibling = witness.sibling.name, %error, "cannot read the sibling's manifest");
                    witness.root = Root::default();
                    return false;
                }
            }
        }
        witness.page.as_ref().is_some_and(|(_, page)| page.get(path) == Some(entry))
    }

    /// Downloads files, and keeps those that match their entries, even after a failed transfer.
    fn copy_batch(&mut self, url: &str, batch: &Page) -> Result {
        if batch.is_empty() {
            return Ok(());
        }

        // An unfinished download stays in this directory too, so that nothing unverified remains on the disk.
        let incoming = tempfile::tempdir_in(&self.store.scratch)?;
        let files = incoming.path().join("files");
        let options = [OsString::from("--partial-dir"), incoming.path().join("partial").into()];
        create_public_dir(&files)?;
        let transferred =
            Rsync::new(self.attempt, url, false).copy_listed(self.store, batch.keys(), &files, &options);

        for (path, entry) in batch {
            let found = resolve(&files, path)?;
            let Some(record) = found.file().filter(|_| found.links.is_empty()) else {
                continue;
            };

            // The time matters too: with a wrong one, rsync could take the file for a later version of equal size.
            let file = files.join(path);
            let sha256 = self.hashes.compute(&file)?;
            if *entry != (Entry::File { size: record.size, modified: record.modified.0, sha256 }) {
                tracing::warn!(url, ?path, "a prefetched file differs from the sibling's manifest");
                continue;
            }

            link(&file, &prefetched(self.store), &path.to_string_lossy())?;
            let mut record = record.clone();
            record.sha256 = Some(sha256);
            self.hashes.remember(&record);
            self.known.insert(short_hash(&sha256));
        }
        transferred
    }

    /// Downloads the root or a page. `parse` verifies its hash.
    fn document<T>(
        &self,
        sibling: &Sibling,
        hash: &str,
        parse: fn(&[u8], &str) -> std::io::Result<T>,
    ) -> Result<T> {
        let base = sibling.http.rsplit_once('/').map_or("", |(base, _)| base);
        let path = document_path(&self.attempt.name, hash);
        let download = async {
            let result =
                timeout(DOCUMENT_TIMEOUT, self.downloader.get(base, &path[1..], MAX_DOCUMENT_BYTES)).await;
            result.map_err(|_| Error::new(&TIMEOUT, "the download of the manifest timed out"))?
        };

        let Some(file) = self.attempt.wait(download)? else {
            bail!(INCONSISTENT, "{} has published another manifest", sibling.name);
        };
        parse(&std::fs::read(file)?, hash).map_err(|error| Error::new(&INCONSISTENT, error.to_string()))
    }
}

/// Saves memory. After a collision, a file merely comes from the upstream.
fn short_hash(sha256: &[u8; 32]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(sha256)
}

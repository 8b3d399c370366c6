//! Restores damaged or missing sealed segments from the block store, which has them under the CID in `log.sealed`.
//!
//! A file is replaced atomically, and only with the exact sealed content. If the blocks are damaged too, the file is
//! left unchanged and reported.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use stead_block::BlockStore;
use stead_event::Cid;
use stead_event::body::LogSealed;
use stead_log::sealed_file;
use stead_objects::ReadContext;
use stead_runtime::durable;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The result of checking the sealed segments.
#[derive(Debug, Default)]
pub(super) struct Healed {
    /// Segments read.
    pub segments: u64,
    /// The restored files.
    pub restored: Vec<PathBuf>,
    /// The damaged files that could not be restored, each with the reason.
    pub lost: Vec<(PathBuf, String)>,
}

/// Reads every sealed segment and puts those that are damaged in order. Blocks for as long as it takes.
/// With `restore_blocks`, an intact file also replaces its missing blocks.
pub(super) fn heal(data: &Path, read: &ReadContext, restore_blocks: bool) -> Result<Healed, BoxError> {
    let mut healed = Healed::default();
    let stop = read.tasks.shutdown_signal();
    for tenant in read.tail.tenants() {
        let parts = stead_view::log_parts(&read.views, &tenant)?;
        for (sealed, _) in parts.sealed.into_iter().filter(|(_, archive)| archive.is_none()) {
            if stop.is_set() {
                return Ok(healed);
            }
            let path = sealed_file(&data.join("log"), &tenant, sealed.first);
            // Said to be sealed, but the file is not in place yet: sealing comes to it.
            if path.with_extension("").exists() {
                continue;
            }
            healed.segments += 1;
            if is_intact(&path, &sealed.cid)? {
                if restore_blocks {
                    self::restore_blocks(&read.store, &path, sealed.cid, sealed.size)?;
                }
                continue;
            }
            // It may have been archived since the listing.
            if sealed.last <= stead_log::archive::archived(&read.tail, &tenant) {
                continue;
            }
            match restore(read, &sealed, &path) {
                Ok(()) => {
                    read.tail.reopen(&tenant);
                    tracing::warn!(file = %path.display(), "restored a damaged segment of the log from its blocks");
                    healed.restored.push(path);
                }
                Err(_) if read.views.is_purged(&tenant)? => break,
                Err(error) => {
                    tracing::error!(file = %path.display(), %error, "a damaged segment of the log cannot be restored");
                    healed.lost.push((path, error.to_string()));
                }
            }
        }
    }
    Ok(healed)
}

/// Stores an intact file again if one of its blocks is missing.
pub(super) fn restore_blocks(store: &BlockStore, path: &Path, root: Cid, size: u64) -> Result<(), BoxError> {
    if !store.has_file(root, size, None)? {
        super::seal::keep(store, path)?;
        store.sync()?;
    }
    Ok(())
}

/// Whether the file's bytes have that CID.
pub(super) fn is_intact(path: &Path, cid: &Cid) -> Result<bool, BoxError> {
    match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        file => Ok(super::seal::file_tree(file?, |_| Ok(()))?.0 == *cid),
    }
}

fn restore(read: &ReadContext, sealed: &LogSealed, path: &Path) -> Result<(), BoxError> {
    let part = path.with_extension("zst.tmp");
    let written = write_blocks(&read.store, sealed, &part).and_then(|file| {
        // The blocks' own checks are of their storing; this one is that they are what was sealed.
        if !is_intact(&part, &sealed.cid)? {
            return Err("its blocks do not match the sealed segment".into());
        }
        durable::rename(&read.mirror, &file, &part, path)?;
        Ok(())
    });
    if written.is_err() {
        // Nothing may be left behind; where it cannot be removed, the next attempt writes over it.
        drop(fs::remove_file(&part));
    }
    written
}

fn write_blocks(store: &BlockStore, sealed: &LogSealed, part: &Path) -> Result<File, BoxError> {
    let mut file = File::create(part)?;
    for block in store.file_blocks(sealed.cid, sealed.size) {
        file.write_all(&block?)?;
    }
    Ok(file)
}

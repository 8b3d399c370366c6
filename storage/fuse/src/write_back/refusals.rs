//! Keeps a file that the node refuses after its `close` from costing the original.
//!
//! Programs such as `gzip` and `mv` delete their input once they have closed their output. The mount therefore stops
//! buffering when a refusal is likely. If one still happens, it blocks the next deletions and saves the content locally.

use crate::buffer::{MAX_BYTES, MAX_ENTRIES};
use crate::mount::{Mount, Result, TTL};
use fuser::{Errno, INodeNo};
use std::ffi::OsString;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::time::{Duration, Instant};
use stead_files::decode_name;
use stead_runtime::{Rng, blocking};

/// Covers a program that deletes many originals, but lets the user make room soon afterwards.
const BLOCK_TIME: Duration = Duration::from_secs(5);
/// Unlike `/tmp`, it survives a reboot.
const RESCUE_PARENT: &str = "/var/tmp";

/// Blocks the operations that destroy data, after a loss.
pub struct Block {
    pub errno: Errno,
    /// Set by the first blocked operation, which may come long after the loss.
    pub until: Option<Instant>,
}

impl Mount {
    /// Whether the node is likely to accept new files. Otherwise they bypass the buffer, so that `close` can fail.
    pub async fn expects_acceptance(&self, mut directory: INodeNo) -> bool {
        if self.writer.refusals.lock().loss.is_some() {
            return false;
        }
        // A buffered directory is under the quotas of its committed ancestor.
        while let Some(entry) = self.buffer.lock().get(directory) {
            directory = entry.parent;
        }
        let now = self.clock.instant();
        let known = self.writer.has_room.lock().get(&directory).copied();
        if let Some((has_room, expiry)) = known
            && now < expiry
        {
            return has_room;
        }
        let has_room = match self.usage_at(self.node(directory)).await {
            // The margin is for a full buffer, and as much again for what is committed before the next check.
            Ok(usage) => usage.free_bytes > 2 * MAX_BYTES as u64 && usage.free_files > 2 * MAX_ENTRIES as u64,
            // A policy can hide the usage from a client that may write.
            Err(Errno::EACCES) => true,
            Err(_) => false,
        };
        let mut known = self.writer.has_room.lock();
        known.retain(|_, (_, expiry)| now < *expiry);
        known.insert(directory, (has_room, self.clock.instant() + TTL));
        has_room
    }

    /// Fails if the file that is about to be destroyed may be the original of a lost one. Call it after a barrier.
    pub fn check_removal(&self) -> Result<()> {
        let now = self.clock.instant();
        let mut refusals = self.writer.refusals.lock();
        let Some(block) = &mut refusals.block else {
            return Ok(());
        };
        if now >= *block.until.get_or_insert(now + BLOCK_TIME) {
            refusals.block = None;
            return Ok(());
        }
        self.warn(format!(
            "a new file was refused, so deleting, replacing and truncating files fails for {} s to protect its original",
            BLOCK_TIME.as_secs()
        ));
        Err(block.errno)
    }

    /// Like [`Self::check_removal`], for the destination of a rename.
    pub async fn check_replacement(&self, parent: INodeNo, name: &str) -> Result<()> {
        if self.writer.refusals.lock().block.is_none() {
            return Ok(());
        }
        match self.lookup(parent, name).await {
            Ok(_) => self.check_removal(),
            Err(Errno::ENOENT) => Ok(()),
            Err(errno) => Err(errno),
        }
    }

    /// Commits the buffer before a committed file shrinks, because it may hold the file's copy.
    pub async fn check_truncation(&self, number: INodeNo, size: Option<u64>) -> Result<()> {
        if self.is_write_back
            && let Some(size) = size
            && size < self.stat(number).await?.size
        {
            self.barrier().await?;
            self.check_removal()?;
        }
        Ok(())
    }
}

/// Saves refused files, given by path and content, on the local disk. Returns the end of the error message.
pub async fn rescue(files: Vec<(String, Vec<u8>)>) -> String {
    if files.is_empty() {
        return String::new();
    }
    let name = format!("stead-refused-{}", hex::encode(Rng::system().bytes::<8>()));
    let directory = Path::new(RESCUE_PARENT).join(name);
    blocking(move || match save(&directory, files) {
        Ok(()) => format!("; the content is in {}", directory.display()),
        Err(error) => format!("; cannot keep the content in {}: {error}", directory.display()),
    })
    .await
}

fn save(directory: &Path, files: Vec<(String, Vec<u8>)>) -> io::Result<()> {
    // This fails if the name exists, so another user cannot prepare the directory.
    DirBuilder::new().mode(0o700).create(directory)?;
    for (relative, content) in files {
        let path = directory.join(OsString::from_vec(decode_name(&relative)));
        fs::create_dir_all(path.parent().unwrap_or(directory))?;
        let mut file = File::create_new(path)?;
        file.write_all(&content)?;
        file.sync_all()?;
    }
    Ok(())
}

//! Temporary files for blocks that do not fit in the budget. They have no name, so a crash leaves nothing behind.

use super::Budget;
use crate::ObjectError;
use bytes::Bytes;
use crc_fast::{CrcAlgorithm, Digest};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use stead_block::BlockError;
use stead_runtime::Threads;

/// Separate threads keep these short calls from queueing behind hashing and fsync.
static THREADS: Threads = Threads::new(8);

/// A FIFO of bytes in a temporary file.
pub(super) struct Spool {
    budget: Budget,
    file: Arc<File>,
    written: usize,
    read: usize,
    /// Checksums of the bytes written and read. They must match once everything is read.
    written_crc: Box<Digest>,
    read_crc: Box<Digest>,
}

fn failed(error: io::Error) -> ObjectError {
    BlockError::io("cannot use a temporary transfer file", error).into()
}

impl Spool {
    /// Creates a file for `bytes`, unless they would use the disk's reserve.
    pub(super) async fn create(budget: &Budget, bytes: usize) -> Result<Self, ObjectError> {
        let budget = budget.clone();
        let create = move || {
            if !budget.0.space.admits(bytes as u64) {
                return Err(ObjectError::Full);
            }
            let file = Arc::new(tempfile::tempfile_in(&budget.0.directory).map_err(failed)?);
            Ok(Self {
                budget,
                file,
                written: 0,
                read: 0,
                written_crc: Box::new(Digest::new(CrcAlgorithm::Crc32Iscsi)),
                read_crc: Box::new(Digest::new(CrcAlgorithm::Crc32Iscsi)),
            })
        };
        THREADS.run(create).await
    }

    /// Bytes written and not yet read.
    pub(super) fn remaining(&self) -> usize {
        self.written - self.read
    }

    pub(super) async fn write(&mut self, pieces: Vec<Bytes>) -> Result<(), ObjectError> {
        for piece in &pieces {
            self.written_crc.update(piece);
        }
        let (file, start) = (self.file.clone(), self.written);
        let write = move || {
            pieces.iter().try_fold(start, |offset, piece| {
                file.write_all_at(piece, offset as u64).map(|()| offset + piece.len())
            })
        };
        self.written = THREADS.run(write).await.map_err(failed)?;
        self.budget.0.metrics.spooled.inc_by((self.written - start) as u64);
        Ok(())
    }

    /// Reads the next `max` bytes, or all that remain.
    pub(super) async fn read(&mut self, max: usize) -> Result<Vec<u8>, ObjectError> {
        let (file, offset, length) = (self.file.clone(), self.read, self.remaining().min(max));
        self.read += length;
        let read = move || {
            let mut bytes = vec![0; length];
            file.read_exact_at(&mut bytes, offset as u64).map(|()| bytes)
        };
        let bytes = THREADS.run(read).await.map_err(failed)?;
        self.read_crc.update(&bytes);
        if self.remaining() == 0 && self.read_crc.finalize() != self.written_crc.finalize() {
            return Err(failed(io::Error::other("checksum mismatch")));
        }
        Ok(bytes)
    }
}

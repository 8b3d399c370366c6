//! The log of a node that does not run, as its next start will find it. Changes no file.

use super::record::{self, Parsed};
use super::state::State;
use super::{WalOptions, missing, read_from, recover};
use crate::error::ClusterError;
use crate::types::{Entry, LogId, Vote};
use std::io;

/// A log that is only read.
pub(crate) struct ReadOnlyWal(State);

impl ReadOnlyWal {
    /// Looks through the files in `options.dir`. Blocking, for as long as at a start.
    pub fn open(options: &WalOptions) -> Result<Self, ClusterError> {
        recover::look(options).map(Self)
    }

    /// The vote that was saved last.
    pub fn vote(&self) -> Option<Vote> {
        self.0.vote
    }

    /// The last entry, or what was purged last.
    pub fn last(&self) -> Option<LogId> {
        self.0.last()
    }

    /// The last purged entry.
    pub fn purged(&self) -> Option<LogId> {
        self.0.purged
    }

    /// The last entry known committed.
    pub fn committed(&self) -> Option<LogId> {
        self.0.committed
    }

    /// The entries from index `from` on, of which one at a time is in memory. Blocking.
    pub fn entries(&self, from: u64) -> impl DoubleEndedIterator<Item = io::Result<Entry>> {
        (from.max(self.0.first())..self.0.end()).map(move |index| self.entry(index))
    }

    fn entry(&self, index: u64) -> io::Result<Entry> {
        let at = self.0.location(index).ok_or_else(|| missing(index))?;
        let mut segments = self.0.segments.iter();
        let segment = segments.find(|segment| segment.number == at.segment);
        let segment = segment.ok_or_else(|| missing(index))?;
        read_from(&segment.file, &segment.path, at, index)
    }
}

/// The number of bytes before the first damaged or incomplete record of the segment `number`.
pub fn intact_wal_bytes(number: u64, segment: &[u8]) -> usize {
    let mut offset = 0;
    while let Parsed::Record(header) = record::read(&segment[offset..], number) {
        offset += record::span(header.length as usize);
    }
    offset
}

//! Results whose later chunks wait in temporary files until the client fetches them.

use crate::files::{Spool, Storage};
use crate::vfs::File;
use crate::{Error, Value, rpc};
use std::collections::VecDeque;
use std::sync::Arc;

/// Beyond this many unfinished results, the least recently used is dropped.
const MAX_CURSORS: usize = 16;

/// The rows, and whether there are more.
pub type Chunk = (Vec<Vec<Value>>, bool);

struct Cursor {
    id: u64,
    spool: Spool,
    /// The offset and length of each remaining chunk.
    chunks: VecDeque<(u64, usize)>,
}

/// Unfinished results, least recently used first. They do not depend on the connection that made them.
#[derive(Default)]
pub struct Unfetched(VecDeque<Cursor>);

impl Unfetched {
    fn push(&mut self, cursor: Cursor) {
        self.0.push_back(cursor);
        if self.0.len() > MAX_CURSORS {
            self.0.pop_front();
        }
    }

    pub fn append(&mut self, newer: Self) {
        newer.0.into_iter().for_each(|cursor| self.push(cursor));
    }

    pub fn contains(&self, id: u64) -> bool {
        self.0.iter().any(|cursor| cursor.id == id)
    }

    /// Reads the next chunk of a result. It blocks.
    pub fn fetch(&mut self, id: u64) -> Result<Chunk, Error> {
        let gone = || Error::new("34000", "the rest of the result is no longer available; repeat the query");
        let index = self.0.iter().position(|cursor| cursor.id == id);
        let mut cursor = index.and_then(|index| self.0.remove(index)).ok_or_else(gone)?;
        let (offset, length) = cursor.chunks.pop_front().ok_or_else(gone)?;
        let mut chunk = vec![0; length];
        cursor.spool.read(offset, &mut chunk)?;
        let more = !cursor.chunks.is_empty();
        if more {
            self.push(cursor);
        }
        Ok((rpc::decode(&chunk)?, more))
    }
}

/// The results of one connection.
pub struct Cursors {
    pub storage: Arc<Storage>,
    pub unfetched: Unfetched,
    last_id: u64,
}

impl Cursors {
    /// `first` must be random, so that the cursor of a lost connection does not match one of the next.
    pub fn new(storage: Arc<Storage>, first: u64) -> Self {
        Self { storage, unfetched: Unfetched::default(), last_id: first >> 1 }
    }

    /// Returns the id of the new cursor.
    pub fn add(&mut self, spool: Spool, chunks: VecDeque<(u64, usize)>) -> u64 {
        self.last_id += 1;
        let id = self.last_id;
        self.unfetched.push(Cursor { id, spool, chunks });
        id
    }
}

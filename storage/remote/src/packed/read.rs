//! Reads blocks. Sequential reads download whole packs, ahead of time.

use super::index::Entry;
use super::{PackedBackend, State, unavailable};
use crate::StorageError;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use std::collections::VecDeque;
use stead_block::BlockError;
use stead_block::backend::Key;
use stead_event::cids;
use stead_runtime::TaskKind;

const CACHED_PACKS: usize = 6;
/// Consecutive reads after which the rest of a pack is likely to be read too.
const SEQUENTIAL_AFTER: u32 = 3;

type Download = Shared<BoxFuture<'static, Result<Option<Bytes>, StorageError>>>;

#[derive(Default)]
pub(super) struct Cache {
    /// The most recently used last.
    packs: VecDeque<(u32, Download)>,
    /// For data blocks and tree nodes: the last pack and offset, and the length of the run that led there.
    runs: [(u32, u32, u32); 2],
}

/// The part of a range that exists.
pub(super) fn slice(bytes: &[u8], offset: usize, length: usize) -> Bytes {
    let rest = bytes.get(offset..).unwrap_or_default();
    Bytes::copy_from_slice(&rest[..length.min(rest.len())])
}

impl PackedBackend {
    /// Tries every copy of a block, and makes the intact one the first.
    pub(super) fn read(&self, key: &Key, use_cache: bool) -> Result<Bytes, BlockError> {
        let mut copies = {
            let index = &self.state.lock().index;
            let first = index.blocks.get(key).ok_or_else(|| BlockError::NotFound(key.cid()))?;
            [&[*first][..], index.duplicates.get(key).map_or(&[][..], Vec::as_slice)].concat()
        };
        for attempt in 0..copies.len() {
            let bytes = self.read_copy(key, copies[attempt], use_cache)?;
            // A holder of the key could have added a second, false copy.
            let Some(bytes) = bytes.filter(|bytes| copies.len() == 1 || cids::verify(&key.cid(), bytes))
            else {
                continue;
            };
            if attempt > 0 {
                let index = &mut self.state.lock().index;
                index.set(*key, Some(Entry { damaged: false, ..copies.remove(attempt) }));
                index.duplicates.insert(*key, copies);
            }
            return Ok(bytes);
        }
        if let Some(entry) = self.state.lock().index.blocks.get_mut(key) {
            entry.damaged |= *entry == copies[0];
        }
        Err(BlockError::damaged(key.cid(), "its pack is missing or fails the integrity check"))
    }

    fn read_copy(&self, key: &Key, entry: Entry, use_cache: bool) -> Result<Option<Bytes>, BlockError> {
        let length = entry.length + self.remote.codec.overhead();
        let cut = |pack: &[u8]| slice(pack, entry.offset as usize, length as usize);
        let mut state = self.state.lock();
        let id = state.index.packs[entry.pack as usize].id;
        let record = match state.writer.pending(entry.pack) {
            Some(pack) => Some(cut(pack)),
            None => {
                let download = use_cache.then(|| self.cached(&mut state, key, entry)).flatten();
                drop(state);
                let record = match download {
                    Some(download) => self.runtime.block_on(download).map(|pack| Some(cut(&pack?))),
                    None => self.runtime.block_on(self.remote.get(&id.name(), Some((entry.offset, length)))),
                };
                record.map_err(unavailable)?
            }
        };
        Ok(record.and_then(|record| self.remote.codec.decode(&id, entry.offset, &key.0, record)))
    }

    /// The download of the entry's pack, if it is cached or being read in sequence.
    fn cached(&self, state: &mut State, key: &Key, entry: Entry) -> Option<Download> {
        let is_data = key.cid().codec() == cids::RAW;
        let (pack, offset, run) = &mut state.cache.runs[usize::from(is_data)];
        let follows =
            *pack == entry.pack && *offset < entry.offset || (*pack + 1..*pack + 3).contains(&entry.pack);
        (*pack, *offset, *run) = (entry.pack, entry.offset, if follows { *run + 1 } else { 0 });
        let sequential = *run >= SEQUENTIAL_AFTER;
        let download = self.download(state, entry.pack, sequential);
        if sequential && is_data {
            self.download(state, entry.pack + 1, true);
        }
        download
    }

    fn download(&self, state: &mut State, number: u32, start: bool) -> Option<Download> {
        let cached = state.cache.packs.iter().position(|(cached, _)| *cached == number);
        let download = match cached.and_then(|position| state.cache.packs.remove(position)) {
            Some((_, download)) => download,
            None if start && state.writer.pending(number).is_none() => {
                let (name, remote) = (state.index.packs.get(number as usize)?.id.name(), self.remote.clone());
                let download = async move { remote.get(&name, None).await }.boxed().shared();
                let _runtime = self.runtime.enter();
                self.tasks.spawn(TaskKind::Background, "pack-download", download.clone().map(drop));
                download
            }
            None => return None,
        };
        if state.cache.packs.len() == CACHED_PACKS {
            state.cache.packs.pop_front();
        }
        state.cache.packs.push_back((number, download.clone()));
        Some(download)
    }
}

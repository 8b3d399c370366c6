//! Fills packs, uploads them in the background, and saves the index.

use super::index::{Entry, HEADER_BYTES, LISTING_LABEL, Listing, Pack};
use super::{PackedBackend, State, unavailable};
use crate::{PackBuilder, PackId, StorageError};
use bytes::Bytes;
use std::collections::{BTreeSet, VecDeque};
use stead_block::BlockError;
use stead_block::backend::Key;
use stead_event::cids;
use stead_runtime::TaskKind;
use tokio::task::JoinHandle;

const PACK_BYTES: usize = 8 << 20;
const PACK_BLOCKS: usize = 16_384;
const CONCURRENT_UPLOADS: usize = 3;
const INDEX_OBJECT_BYTES: usize = 4 << 20;

#[derive(Default)]
pub(super) struct Writer {
    /// Data blocks and tree nodes go to separate packs, so that walking trees downloads no data.
    open: [Option<OpenPack>; 2],
    uploads: VecDeque<Upload>,
    /// The index has entries that were never stored, so nothing more may be saved.
    failure: Option<StorageError>,
}

struct OpenPack {
    number: u32,
    builder: PackBuilder,
    entries: Vec<(Key, Entry)>,
}

struct Upload {
    number: u32,
    bytes: Bytes,
    task: JoinHandle<Result<(), StorageError>>,
}

impl Writer {
    pub fn check(&self) -> Result<(), BlockError> {
        self.failure.clone().map_or(Ok(()), |error| Err(unavailable(error)))
    }

    /// The content of a pack that is not stored yet.
    pub fn pending(&self, number: u32) -> Option<&[u8]> {
        let open = self.open.iter().flatten().find(|pack| pack.number == number);
        let upload = || self.uploads.iter().find(|upload| upload.number == number);
        open.map(|pack| &pack.builder.bytes[..]).or_else(|| Some(&upload()?.bytes[..]))
    }
}

impl PackedBackend {
    /// Writes a new copy of a block, which replaces all others.
    pub(super) fn append(
        &self,
        state: &mut State,
        key: Key,
        bytes: &[u8],
        stored_at: u32,
    ) -> Result<(), BlockError> {
        state.writer.check()?;
        let (lane, index) = (usize::from(key.cid().codec() != cids::RAW), &mut state.index);
        let pack = state.writer.open[lane].get_or_insert_with(|| {
            let mut builder =
                PackBuilder::new(&self.remote.codec, PackId(self.new_name()), self.buffers.take());
            builder.bytes.extend([0; HEADER_BYTES]);
            index.packs.push(Pack { id: builder.id, size: 0 });
            OpenPack { number: index.packs.len() as u32 - 1, builder, entries: Vec::new() }
        });
        let offset = pack.builder.push(&key.0, bytes);
        let entry =
            Entry { pack: pack.number, offset, length: bytes.len() as u32, stored_at, damaged: false };
        pack.entries.push((key, entry));
        let replaced = index.set(key, Some(entry)).into_iter();
        let replaced = replaced.chain(index.duplicates.remove(&key).unwrap_or_default());
        index.dirty.extend(replaced.chain([entry]).map(|entry| entry.pack));
        if pack.builder.size() >= PACK_BYTES || pack.entries.len() >= PACK_BLOCKS {
            self.upload(state, lane);
            return self.wait_for_uploads(&mut state.writer, CONCURRENT_UPLOADS);
        }
        Ok(())
    }

    fn upload(&self, state: &mut State, lane: usize) {
        let Some(OpenPack { number, mut builder, entries }) = state.writer.open[lane].take() else {
            return;
        };
        let (id, size, mut listing) = (builder.id, builder.size() as u32, Vec::new());
        Listing { id, size, entries }.encode(&mut listing);
        builder.push(LISTING_LABEL, &listing);
        let header = [size, builder.size() as u32 - size].map(u32::to_be_bytes);
        builder.bytes[..HEADER_BYTES].copy_from_slice(header.as_flattened());
        state.index.packs[number as usize].size = size;
        let (bytes, storage, _runtime) =
            (builder.finish(), self.remote.storage.clone(), self.runtime.enter());
        let object = bytes.clone();
        let put = async move { storage.put(&id.name(), object).await };
        let task = self.tasks.spawn(TaskKind::Background, "pack-upload", put);
        state.writer.uploads.push_back(Upload { number, bytes, task });
    }

    fn wait_for_uploads(&self, writer: &mut Writer, limit: usize) -> Result<(), BlockError> {
        while writer.uploads.len() > limit
            && let Some(upload) = writer.uploads.pop_front()
        {
            let result = self.runtime.block_on(upload.task);
            if let Err(error) = result.unwrap_or_else(|error| Err(StorageError::failed(error))) {
                writer.failure.get_or_insert(error);
            }
        }
        writer.check()
    }

    /// Makes all blocks durable, and rewrites the index objects that have changed, without the `dropped` packs.
    pub(super) fn save(&self, state: &mut State, dropped: &BTreeSet<u32>) -> Result<(), BlockError> {
        self.upload(state, 0);
        self.upload(state, 1);
        self.wait_for_uploads(&mut state.writer, 0)?;
        let index = &mut state.index;
        let is_changed = |pack: &u32| index.dirty.contains(pack) || dropped.contains(pack);
        let stale = index.objects.iter().filter(|(_, packs)| packs.iter().any(is_changed));
        let (stale, covered): (Vec<String>, Vec<&Vec<u32>>) =
            stale.map(|(name, packs)| (name.clone(), packs)).unzip();
        let packs = covered.into_iter().flatten().chain(&index.dirty);
        let packs: BTreeSet<u32> = packs.copied().filter(|pack| !dropped.contains(pack)).collect();
        let (mut bytes, mut numbers) = (Vec::new(), Vec::new());
        for (number, listing) in index.listings(&packs) {
            listing.encode(&mut bytes);
            numbers.push(number);
            if bytes.len() >= INDEX_OBJECT_BYTES || packs.last() == Some(&number) {
                let name = format!("index/{}", hex::encode(self.new_name()));
                let object = self.remote.codec.seal(&name, &std::mem::take(&mut bytes), &self.rng);
                self.runtime.block_on(self.remote.storage.put(&name, object)).map_err(unavailable)?;
                index.objects.insert(name, std::mem::take(&mut numbers));
            }
        }
        for name in stale {
            self.remove(&name)?;
            index.objects.remove(&name);
        }
        index.dirty.clear();
        Ok(())
    }

    pub(super) fn remove(&self, name: &str) -> Result<(), BlockError> {
        self.runtime.block_on(self.remote.storage.delete(name)).map_err(unavailable)
    }
}

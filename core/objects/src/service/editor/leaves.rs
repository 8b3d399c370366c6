//! Edits a UnixFS file by replacing whole leaves.
//!
//! An encrypted object consists of runs, each with its own key stream. Rewritten bytes must not reuse a key stream, and
//! a run cannot resume after a gap, so a change also re-encrypts the rest of its run.

use super::storage::Storage;
use super::{check_size, etag_prefix};
use crate::service::cipher::{Cipher, Secret};
use crate::service::{Content, ObjectError};
use bytes::Bytes;
use md5::{Digest, Md5};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use stead_block::Block;
use stead_block::unixfs::{DagBuilder, LEAF_BYTES, Leaves};
use stead_event::body::Part;
use stead_event::{Cid, cids};
use stead_log::command::INLINE_MAX;
use stead_runtime::blocking;
use stead_view::ObjectRecord;

/// Limits the bytes that one change re-encrypts.
const MAX_RUN_BYTES: u64 = 64 << 20;

pub struct Run {
    pub start: u64,
    pub salt: String,
    cipher: Cipher,
}

enum Data {
    /// A raw block, by its SHA-256.
    Stored([u8; 32], Option<Arc<Run>>),
    Zero,
    Dirty(Vec<u8>),
}

struct Leaf {
    start: u64,
    len: usize,
    data: Data,
}

impl Leaf {
    fn end(&self) -> u64 {
        self.start + self.len as u64
    }

    fn run(&self) -> Option<&Arc<Run>> {
        match &self.data {
            Data::Stored(_, run) => run.as_ref(),
            _ => None,
        }
    }
}

pub struct LeafEditor {
    pub storage: Storage,
    leaves: Vec<Leaf>,
    /// The indexes of the leaves in memory, with the number of their last change.
    dirty: BTreeMap<usize, u64>,
    changes: u64,
    secret: Option<Secret>,
    /// The newest run, and the offset at which its key stream is unused.
    open_run: Option<(Arc<Run>, u64)>,
}

impl LeafEditor {
    pub async fn open(
        storage: Storage,
        secret: Option<Secret>,
        base: Option<(&ObjectRecord, Cid)>,
    ) -> Result<Self, ObjectError> {
        let mut editor =
            Self { storage, leaves: Vec::new(), dirty: BTreeMap::new(), changes: 0, secret, open_run: None };
        let Some((base, root)) = base else {
            return Ok(editor);
        };
        let (runs, size) = (runs(base, editor.secret.as_ref())?, base.size);
        let store = editor.storage.store().clone();
        blocking(move || {
            let read = |cid: &Cid| {
                editor.storage.known.insert(*cid);
                store.read(cid)
            };
            for leaf in Leaves::new(read, root, size, None) {
                let leaf = leaf?;
                let unsupported =
                    || ObjectError::Invalid("the object's blocks cannot be changed in place".into());
                let index = runs.partition_point(|run| run.start <= leaf.offset);
                let data = Data::Stored(
                    cids::digest(&leaf.cid).ok_or_else(unsupported)?,
                    runs[..index].last().cloned(),
                );
                editor.leaves.push(Leaf { start: leaf.offset, len: leaf.size as usize, data });
            }
            Ok(editor)
        })
        .await
    }
}

pub fn runs(record: &ObjectRecord, secret: Option<&Secret>) -> Result<Vec<Arc<Run>>, ObjectError> {
    let Some((encryption, secret)) = record.encryption.as_ref().zip(secret) else {
        return Ok(Vec::new());
    };
    let mut salts: Vec<_> =
        record.parts.iter().filter_map(|part| Some((part.salt.as_ref()?, part.size))).collect();
    if salts.is_empty() {
        salts.push((&encryption.salt, record.size));
    }
    let mut end = 0;
    let run = |(salt, size): (&String, u64)| {
        let bytes = hex::decode(salt).map_err(|_| ObjectError::Damaged("an object's salt".into()))?;
        end += size;
        Ok(Arc::new(Run { start: end - size, salt: salt.clone(), cipher: secret.cipher(&bytes) }))
    };
    salts.into_iter().map(run).collect()
}

impl LeafEditor {
    pub fn size(&self) -> u64 {
        self.leaves.last().map_or(0, Leaf::end)
    }

    pub fn memory(&self) -> usize {
        let dirty: usize = self.dirty.keys().map(|index| self.leaves[*index].len).sum();
        dirty + self.leaves.len() * size_of::<Leaf>()
    }

    pub async fn read(&self, offset: u64, len: usize) -> Result<Vec<u8>, ObjectError> {
        let mut bytes = Vec::new();
        for (index, range) in self.overlap(offset, len) {
            match &self.leaves[index].data {
                Data::Dirty(data) => bytes.extend_from_slice(&data[range]),
                _ => bytes.extend_from_slice(&self.load(index).await?[range]),
            }
        }
        Ok(bytes)
    }

    pub async fn write(&mut self, offset: u64, mut bytes: &[u8]) -> Result<(), ObjectError> {
        if bytes.is_empty() {
            return Ok(());
        }
        self.resize(self.size().max(offset.saturating_add(bytes.len() as u64))).await?;
        for (index, range) in self.overlap(offset, bytes.len()) {
            let part;
            (part, bytes) = bytes.split_at(range.len());
            if part.len() == self.leaves[index].len {
                self.leaves[index].data = Data::Dirty(part.to_vec());
                self.mark_dirty(index);
            } else {
                self.change(index, |data| data[range].copy_from_slice(part)).await?;
            }
        }
        Ok(())
    }

    pub async fn punch(&mut self, range: Range<u64>) -> Result<(), ObjectError> {
        for (index, part) in self.overlap(range.start, (range.end - range.start) as usize) {
            if part.len() == self.leaves[index].len {
                self.leaves[index].data = Data::Zero;
                self.dirty.remove(&index);
            } else {
                self.change(index, |data| data[part].fill(0)).await?;
            }
        }
        Ok(())
    }

    pub async fn resize(&mut self, size: u64) -> Result<(), ObjectError> {
        check_size(size)?;
        let count = self.leaves.partition_point(|leaf| leaf.start < size);
        self.leaves.truncate(count);
        self.dirty.split_off(&count);
        if let Some(last) = self.leaves.last_mut() {
            let len = (size - last.start).min(last.len.max(LEAF_BYTES) as u64) as usize;
            match last.data {
                Data::Zero => last.len = len,
                _ if len != last.len => self.change(count - 1, |data| data.resize(len, 0)).await?,
                _ => {}
            }
        }
        while self.size() < size {
            let start = self.size();
            let len = (size - start).min(LEAF_BYTES as u64) as usize;
            self.leaves.push(Leaf { start, len, data: Data::Zero });
        }
        Ok(())
    }

    pub async fn spill(&mut self, keep: usize) -> Result<(), ObjectError> {
        while self.dirty.len() > keep
            && let Some((&index, _)) = self.dirty.iter().min_by_key(|(_, change)| **change)
        {
            self.store(index).await?;
        }
        Ok(())
    }

    fn mark_dirty(&mut self, index: usize) {
        self.changes += 1;
        self.dirty.insert(index, self.changes);
    }

    pub async fn finish(&mut self) -> Result<Content, ObjectError> {
        let size = self.size();
        let whole = match self.leaves.len() {
            0 | 1 => Some(self.read(0, size as usize).await?),
            _ => None,
        };
        let md5 = whole.as_ref().map(|bytes| hex::encode(Md5::digest(bytes)));
        let content = |cid, etag| Content {
            etag,
            cid,
            size,
            checksum: None,
            parts: Vec::new(),
            encryption: None,
            stripes: None,
            inline: Vec::new(),
        };
        if let Some(mut bytes) = whole.filter(|bytes| bytes.len() <= INLINE_MAX) {
            let (cipher, encryption) = self.storage.objects.begin(self.secret.clone()).unzip();
            cipher.inspect(|cipher| cipher.apply(0, &mut bytes));
            let block = Block::raw(bytes.into());
            return Ok(Content {
                encryption,
                inline: vec![(block.cid, block.bytes)],
                ..content(block.cid, md5.unwrap_or_default())
            });
        }
        let root = self.store_tree().await?;
        let stored = self.leaves.iter().filter_map(|leaf| match leaf.data {
            Data::Stored(digest, _) => Some(digest),
            _ => None,
        });
        let stored = stored.collect();
        let stripes = self.storage.stripe_list(stored).await?;
        self.storage.sync().await?;
        let mut parts = self.parts();
        // The MD5 would require reading everything. The suffix tells S3 clients that this ETag is not one.
        let etag = md5.unwrap_or_else(|| format!("{}{}", etag_prefix(&root), parts.len().max(1)));
        let salt = parts.first().and_then(|part| part.salt.clone());
        let encryption = self.secret.as_ref().zip(salt).map(|(secret, salt)| secret.describe(salt));
        if parts.len() == 1 {
            parts.clear();
        }
        Ok(Content { parts, encryption, stripes, ..content(root, etag) })
    }

    async fn store_tree(&mut self) -> Result<Cid, ObjectError> {
        // Every run is listed in the event, so too many short ones are merged.
        let merge = self.parts().len() > 256 + self.leaves.len() / 16;
        let (mut tree, mut zeros) = (DagBuilder::new(), None);
        for index in 0..self.leaves.len() {
            let leaf = &self.leaves[index];
            let is_hole = matches!(leaf.data, Data::Zero) && leaf.len == LEAF_BYTES && self.secret.is_none();
            let continues = |run: &Arc<Run>| run.start == leaf.start || self.follows(index, run);
            let usable = self.secret.is_none() || !merge && leaf.run().is_some_and(continues);
            let cid = match (&leaf.data, zeros) {
                (Data::Stored(digest, _), _) if usable => cids::from_digest(cids::RAW, *digest),
                (_, Some(zeros)) if is_hole => zeros,
                _ => self.store(index).await?,
            };
            zeros = zeros.or(is_hole.then_some(cid));
            let nodes = tree.push(cid, self.leaves[index].len as u64);
            self.storage.put_nodes(nodes).await?;
        }
        let finished = tree.finish();
        self.storage.put_nodes(finished.blocks).await?;
        Ok(finished.root)
    }

    /// One part for each sequence of leaves in the same run.
    fn parts(&self) -> Vec<Part> {
        let mut parts: Vec<Part> = Vec::new();
        for (index, leaf) in self.leaves.iter().enumerate() {
            let Some(run) = leaf.run() else { continue };
            match parts.last_mut() {
                Some(part) if self.follows(index, run) => part.size += leaf.len as u64,
                _ => parts.push(Part {
                    number: parts.len() as u32 + 1,
                    salt: Some(run.salt.clone()),
                    size: leaf.len as u64,
                    checksum: None,
                }),
            }
        }
        parts
    }

    /// Whether the leaf before `index` is in `run`.
    fn follows(&self, index: usize, run: &Arc<Run>) -> bool {
        let previous = self.leaves[..index].last().and_then(Leaf::run);
        previous.is_some_and(|previous| Arc::ptr_eq(previous, run))
    }

    /// The leaves that a range touches, each with its part of the range.
    fn overlap(&self, offset: u64, len: usize) -> Vec<(usize, Range<usize>)> {
        let end = offset.saturating_add(len as u64);
        let first = self.leaves.partition_point(|leaf| leaf.end() <= offset);
        let leaves = self.leaves[first..].iter().take_while(|leaf| leaf.start < end);
        let part = |leaf: &Leaf| {
            offset.saturating_sub(leaf.start) as usize..(end.min(leaf.end()) - leaf.start) as usize
        };
        (first..).zip(leaves.map(part)).collect()
    }

    async fn load(&self, index: usize) -> Result<Vec<u8>, ObjectError> {
        let leaf = &self.leaves[index];
        let (cid, run) = match &leaf.data {
            Data::Stored(digest, run) => (cids::from_digest(cids::RAW, *digest), run),
            Data::Zero => return Ok(vec![0; leaf.len]),
            Data::Dirty(data) => return Ok(data.clone()),
        };
        let store = self.storage.store();
        let local = store.clone();
        let local = blocking(move || local.read_local(&cid)).await;
        let mut bytes = Vec::from(store.or_fetch(&cid, local).await?);
        if bytes.len() != leaf.len {
            return Err(ObjectError::Damaged(format!("block {cid} has the wrong size")));
        }
        if let Some(run) = run {
            run.cipher.apply(leaf.start - run.start, &mut bytes);
        }
        Ok(bytes)
    }

    /// Takes a leaf's plaintext. The caller must replace the leaf's data.
    async fn take(&mut self, index: usize) -> Result<Vec<u8>, ObjectError> {
        match &mut self.leaves[index].data {
            Data::Dirty(data) => Ok(std::mem::take(data)),
            _ => self.load(index).await,
        }
    }

    async fn change(&mut self, index: usize, change: impl FnOnce(&mut Vec<u8>)) -> Result<(), ObjectError> {
        let mut data = self.take(index).await?;
        change(&mut data);
        self.leaves[index].len = data.len();
        self.leaves[index].data = Data::Dirty(data);
        self.mark_dirty(index);
        Ok(())
    }

    async fn store(&mut self, index: usize) -> Result<Cid, ObjectError> {
        let (mut bytes, run, start) =
            (self.take(index).await?, self.run_for(index), self.leaves[index].start);
        let (block, run) = blocking(move || {
            if let Some(run) = &run {
                run.cipher.apply(start - run.start, &mut bytes);
            }
            (Block::raw(Bytes::from(bytes)), run)
        })
        .await;
        let cid = block.cid;
        let digest =
            cids::digest(&cid).ok_or_else(|| ObjectError::Internal("a new block has no SHA-256".into()))?;
        self.storage.put(block).await?;
        self.leaves[index].data = Data::Stored(digest, run);
        self.dirty.remove(&index);
        Ok(cid)
    }

    /// Continues the open run if the leaf is its next one, or starts a run.
    fn run_for(&mut self, index: usize) -> Option<Arc<Run>> {
        let (start, end) = (self.leaves[index].start, self.leaves[index].end());
        let run = match self.open_run.take() {
            Some((run, next))
                if next == start && end - run.start <= MAX_RUN_BYTES && self.follows(index, &run) =>
            {
                run
            }
            _ => {
                let (cipher, salt) = self.secret.as_ref()?.begin(&self.storage.objects.context().rng);
                Arc::new(Run { start, salt, cipher })
            }
        };
        self.open_run = Some((run.clone(), end));
        Some(run)
    }
}

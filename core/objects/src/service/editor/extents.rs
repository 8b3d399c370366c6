//! Edits a file in pages of 4 KiB. Only the paths of its extent tree that lead to a change are read.
//!
//! Every new block of an encrypted file has a fresh salt, so no key stream is used twice.

mod commit;

use super::storage::Storage;
use super::window::{PAGE, WINDOW, Window, pages, relative};
use super::{check_size, leaves};
use crate::service::ObjectError;
use crate::service::cipher::Secret;
use crate::service::read::Loaded;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use stead_block::extents::{self, Extent, Extents};
use stead_event::{Cid, cids};
use stead_runtime::blocking;
use stead_view::ObjectRecord;

pub struct ExtentEditor {
    pub storage: Storage,
    secret: Option<Secret>,
    /// The stored content, by offset and without gaps. Subtrees stay closed until a change touches them.
    extents: BTreeMap<u64, Extent>,
    /// By index. Their dirty pages hide the extents.
    windows: BTreeMap<u64, Window>,
    /// The windows of which this edit has stored only some pages.
    patched: BTreeSet<u64>,
    /// The bytes that this edit has changed.
    written: u64,
    /// The bucket is encrypted, but the original is not.
    has_plaintext: bool,
}

impl ExtentEditor {
    pub async fn open(
        mut storage: Storage,
        secret: Option<Secret>,
        base: Option<(&ObjectRecord, Cid)>,
    ) -> Result<Self, ObjectError> {
        storage.allow_inline()?;
        let base = base.filter(|(base, _)| base.size > 0);
        let mut editor = Self {
            storage,
            has_plaintext: secret.is_some() && base.is_some_and(|(base, _)| base.encryption.is_none()),
            secret,
            extents: BTreeMap::new(),
            windows: BTreeMap::new(),
            patched: BTreeSet::new(),
            written: 0,
        };
        let Some((base, root)) = base else {
            return Ok(editor);
        };
        let size = base.size;
        if extents::is_tree(&root) {
            editor.extents.insert(0, Extent::tree(&root, size)?);
            editor.expand(size - 1..size).await?;
            return Ok(editor);
        }
        let mut salts = Vec::new();
        for run in leaves::runs(base, editor.secret.as_ref())? {
            let mut salt = [0; 16];
            hex::decode_to_slice(&run.salt, &mut salt)
                .map_err(|_| ObjectError::Damaged("an object's salt".into()))?;
            salts.push((run.start, salt));
        }
        let list = move || {
            let store = editor.storage.store().clone();
            let read = |cid: &Cid| {
                editor.storage.known.insert(*cid);
                store.read(cid)
            };
            for extent in Extents::new(read, root, size, 0..size) {
                let extent = extent?;
                let run = salts[..salts.partition_point(|(start, _)| *start <= extent.start)].last();
                let key = run.map(|(start, salt)| (*salt, extent.start - start));
                editor.extents.insert(extent.start, extent.with_key(key));
            }
            Ok(editor)
        };
        match root.codec() {
            cids::RAW => list(),
            _ => blocking(list).await,
        }
    }

    pub fn size(&self) -> u64 {
        self.extents.values().next_back().map_or(0, Extent::end)
    }

    pub fn memory(&self) -> usize {
        let buffers: usize = self.windows.values().map(|window| window.buffer.capacity()).sum();
        buffers + self.storage.inline_bytes() + self.extents.len() * size_of::<(u64, Extent)>()
    }

    pub async fn read(&self, offset: u64, len: usize) -> Result<Vec<u8>, ObjectError> {
        let (range, mut bytes) = (offset..offset.saturating_add(len as u64).min(self.size()), Vec::new());
        for index in indexes(&range) {
            let (span, window) = (self.span(index), self.windows.get(&index));
            let (part, filled) = (relative(range.clone(), &span), bytes.len());
            if window.is_some_and(|window| !window.dirty[pages(&part)].contains(&false)) {
                bytes.resize(filled + part.len(), 0);
            } else {
                let start = span.start + part.start as u64;
                bytes.extend_from_slice(&self.read_stored(start..start + part.len() as u64).await?);
            }
            if let Some(window) = window {
                window.overlay(part.start, &mut bytes[filled..]);
            }
        }
        Ok(bytes)
    }

    pub async fn write(&mut self, offset: u64, mut bytes: &[u8]) -> Result<(), ObjectError> {
        let range = offset..offset.saturating_add(bytes.len() as u64);
        if !range.is_empty() && range.end > self.size() {
            self.resize(range.end).await?;
        }
        for index in indexes(&range) {
            let span = self.span(index);
            let part = relative(range.clone(), &span);
            for page in [part.start / PAGE, (part.end - 1) / PAGE] {
                let start = span.start + (page * PAGE) as u64;
                let whole = start..span.end.min(start + PAGE as u64);
                if (whole.start < range.start || range.end < whole.end) && !self.is_dirty(start) {
                    let old = self.read_stored(whole).await?;
                    self.window(index).write(page * PAGE, &old);
                }
            }
            let inside;
            (inside, bytes) = bytes.split_at(part.len());
            self.written += inside.len() as u64;
            self.window(index).write(part.start, inside);
        }
        Ok(())
    }

    /// The range is inside the file. Whole pages become a hole, and the rest is overwritten with zeros.
    pub async fn punch(&mut self, range: Range<u64>) -> Result<(), ObjectError> {
        let start = range.start.next_multiple_of(PAGE as u64).min(range.end);
        let end = match range.end == self.size() {
            true => range.end,
            false => start.max(range.end - range.end % PAGE as u64),
        };
        for edge in [range.start..start, end..range.end] {
            self.expand(edge.clone()).await?;
            if !edge.is_empty() && (self.is_dirty(edge.start) || !self.within(&edge).all(Extent::is_hole)) {
                self.write(edge.start, &[0; PAGE][..(edge.end - edge.start) as usize]).await?;
            }
        }
        if start == end {
            return Ok(());
        }
        let (first, last) = (start / WINDOW, (end - 1) / WINDOW);
        self.windows.retain(|index, _| *index <= first || *index >= last);
        for index in [first, last] {
            let span = self.span(index);
            self.expand(span.clone()).await?;
            // Storing the window frees its blocks if the hole has left little of them.
            self.window(index).dirty[pages(&relative(start..end, &span))].fill(false);
        }
        self.replace(Extent::hole(start..end));
        Ok(())
    }

    pub async fn resize(&mut self, size: u64) -> Result<(), ObjectError> {
        check_size(size)?;
        let old = self.size();
        let kept = old.min(size);
        self.expand(kept.saturating_sub(1)..kept).await?;
        if size > old {
            let hole = Extent::hole(old..size);
            if !self.extents.values_mut().next_back().is_some_and(|last| last.merge(&hole)) {
                self.extents.insert(old, hole);
            }
        } else if size < old {
            self.split(size);
            self.extents.split_off(&size);
            self.windows.split_off(&size.div_ceil(WINDOW));
            self.patched.split_off(&size.div_ceil(WINDOW));
            if !size.is_multiple_of(WINDOW) {
                let (window, len) = (self.window(size / WINDOW), (size % WINDOW) as usize);
                window.buffer.truncate(len);
                window.dirty[len.div_ceil(PAGE)..].fill(false);
                window.must_rewrite = true;
            }
        }
        Ok(())
    }

    /// Stores full windows first, because later writes cannot make them cheaper.
    pub async fn spill(&mut self, keep: usize) -> Result<(), ObjectError> {
        while self.windows.len() > keep
            && let Some((&index, _)) =
                self.windows.iter().min_by_key(|(_, window)| (!window.is_full(), window.used))
        {
            self.store_window(index).await?;
        }
        Ok(())
    }

    /// The bytes of the file in a window.
    fn span(&self, index: u64) -> Range<u64> {
        index * WINDOW..self.size().min((index + 1) * WINDOW)
    }

    /// A window, for changing.
    fn window(&mut self, index: u64) -> &mut Window {
        let window = self.windows.entry(index).or_insert_with(Window::new);
        window.used = self.written;
        window
    }

    fn is_dirty(&self, offset: u64) -> bool {
        let window = self.windows.get(&(offset / WINDOW));
        window.is_some_and(|window| window.dirty[(offset % WINDOW) as usize / PAGE])
    }

    /// The extents that overlap a range.
    fn within(&self, range: &Range<u64>) -> impl Iterator<Item = &Extent> {
        let first = self.extents.range(..=range.start).next_back();
        let candidates = self.extents.range(first.map_or(0, |(start, _)| *start)..range.end);
        candidates.map(|(_, extent)| extent).filter(|extent| extent.overlaps(range))
    }

    /// Opens the subtrees that overlap a range.
    async fn expand(&mut self, range: Range<u64>) -> Result<(), ObjectError> {
        let closed: Vec<_> = self.within(&range).filter(|extent| extent.node().is_some()).copied().collect();
        if closed.is_empty() {
            return Ok(());
        }
        let store = self.storage.store().clone();
        let (opened, nodes) = blocking(move || {
            let mut nodes = Vec::new();
            let read = |cid: &Cid| {
                nodes.push(*cid);
                store.read(cid)
            };
            (extents::expand(read, closed, range), nodes)
        })
        .await;
        // The first entry of a subtree replaces it, because both have the same offset.
        self.extents.extend(opened?.into_iter().map(|extent| (extent.start, extent)));
        self.storage.known.extend(nodes);
        Ok(())
    }

    /// Makes an extent start at `offset`, which must not be inside a closed subtree.
    fn split(&mut self, offset: u64) {
        if let Some((_, &extent)) = self.extents.range(..offset).next_back()
            && extent.end() > offset
        {
            self.extents.insert(extent.start, extent.clip(&(0..offset)));
            self.extents.insert(offset, extent.clip(&(offset..extent.end())));
        }
    }

    fn replace(&mut self, extent: Extent) {
        self.split(extent.start);
        self.split(extent.end());
        while let Some((&start, _)) = self.extents.range(extent.start..extent.end()).next() {
            self.extents.remove(&start);
        }
        self.extents.insert(extent.start, extent);
    }

    /// Reads a range of one window, without its dirty pages.
    async fn read_stored(&self, range: Range<u64>) -> Result<Bytes, ObjectError> {
        let extents: Vec<_> = self.within(&range).copied().collect();
        let (store, inline) = (self.storage.store().clone(), self.storage.inline.clone());
        let find = move |cid: &Cid| inline.iter().find(|(own, _)| own == cid).map(|(_, bytes)| bytes.clone());
        let is_inline = |extent: &Extent| extent.slice().is_some_and(|slice| find(&slice.cid()).is_some());
        let is_in_memory = extents.iter().all(|extent| extent.is_hole() || is_inline(extent));
        let load = move || {
            let extents = Extents::below(|cid: &Cid| store.read(cid), extents, range);
            Loaded::new(extents, |cid| find(cid).map_or_else(|| store.read_local(cid), Ok))
        };
        let mut loaded = if is_in_memory { load() } else { blocking(load).await }?;
        loaded.fetch(self.storage.store()).await?;
        loaded.assemble(self.secret.as_ref())
    }
}

/// The indexes of the windows that a range touches.
fn indexes(range: &Range<u64>) -> Range<u64> {
    match range.is_empty() {
        true => 0..0,
        false => range.start / WINDOW..range.end.div_ceil(WINDOW),
    }
}

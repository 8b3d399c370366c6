//! Turns dirty pages into blocks, and extents into a root: UnixFS where they are whole leaves, and otherwise a tree.

use super::{ExtentEditor, indexes};
use crate::service::editor::etag_prefix;
use crate::service::editor::window::{WINDOW, runs};
use crate::service::{Content, ObjectError};
use bytes::Bytes;
use md5::{Digest, Md5};
use std::collections::BTreeSet;
use stead_block::Block;
use stead_block::extents::{self, Extent, Slice};
use stead_block::unixfs::{DagBuilder, NODE_LINKS};
use stead_event::{Cid, cids};
use stead_log::command::INLINE_MAX;
use stead_runtime::blocking;

/// The size of a link in a UnixFS node.
const LINK_BYTES: u64 = 50;
/// A UnixFS node with this many links costs no more than a path of extent nodes.
const CHEAP_LINKS: u64 = 64;

impl ExtentEditor {
    pub async fn finish(&mut self) -> Result<Content, ObjectError> {
        self.encrypt_plaintext().await?;
        self.store_windows().await?;
        let (size, only) = (self.size(), self.only_block());
        let (root, md5) = match only {
            None if size > 0 => (self.store_tree().await?, None),
            None => {
                let empty = Block::raw(Bytes::new());
                let cid = empty.cid;
                self.storage.put(empty).await?;
                (cid, Some(Md5::digest([])))
            }
            Some(slice) => (slice.cid(), Some(Md5::digest(self.read_stored(0..size).await?))),
        };
        // Unused stripes below closed subtrees are left to the hourly pass.
        let stripes = match self.extents.values().any(|extent| extent.node().is_some()) {
            true => self.storage.stripes,
            false => {
                let slices = self.extents.values().filter_map(Extent::slice);
                let used = slices.filter_map(|slice| cids::digest(&slice.cid())).collect();
                self.storage.stripe_list(used).await?
            }
        };
        self.storage.sync().await?;
        // The salt in the event of an extent tree only identifies the key.
        let salt = only.and_then(|slice| slice.key).map(|(salt, _)| salt);
        let salt = || salt.unwrap_or_else(|| self.storage.objects.context().rng.bytes());
        Ok(Content {
            // The MD5 would require reading everything. The suffix tells S3 clients that this ETag is not one.
            etag: md5.map_or_else(|| etag_prefix(&root) + "1", hex::encode),
            cid: root,
            size,
            checksum: None,
            parts: Vec::new(),
            encryption: self.secret.as_ref().map(|secret| secret.describe(hex::encode(salt()))),
            stripes,
            inline: self.storage.inline.clone(),
        })
    }

    /// The block that can be the root, because it is the whole file.
    fn only_block(&self) -> Option<Slice> {
        let slice = *self.extents.get(&0).filter(|_| self.extents.len() == 1)?.slice()?;
        let starts_stream = slice.key.is_none_or(|(_, offset)| offset == 0);
        (u64::from(slice.size) == self.size() && starts_stream).then_some(slice)
    }

    async fn encrypt_plaintext(&mut self) -> Result<(), ObjectError> {
        if !std::mem::take(&mut self.has_plaintext) {
            return Ok(());
        }
        self.expand(0..self.size()).await?;
        let plaintext =
            self.extents.values().filter(|extent| extent.slice().is_some_and(|slice| slice.key.is_none()));
        let windows = plaintext.flat_map(|extent| indexes(&(extent.start..extent.end())));
        self.rewrite(windows.collect()).await
    }

    /// Also rewrites the partly changed windows, if that at most doubles the cost of this edit.
    async fn store_windows(&mut self) -> Result<(), ObjectError> {
        let mut partial = self.patched.clone();
        partial.extend(self.windows.iter().filter(|(_, window)| !window.is_full()).map(|(index, _)| index));
        let spans = partial.iter().map(|index| self.span(*index));
        if spans.map(|span| span.end - span.start).sum::<u64>() <= self.written {
            self.rewrite(partial).await?;
        }
        self.spill(0).await
    }

    async fn rewrite(&mut self, windows: BTreeSet<u64>) -> Result<(), ObjectError> {
        for index in windows {
            self.window(index).must_rewrite = true;
            self.store_window(index).await?;
        }
        Ok(())
    }

    /// Stores each run of dirty pages as a block, or each run of data if the window is due for a rewrite.
    pub(super) async fn store_window(&mut self, index: u64) -> Result<(), ObjectError> {
        let span = self.span(index);
        self.expand(span.clone()).await?;
        let stored: Vec<_> = self.within(&span).copied().collect();
        let (window, len) = (self.window(index), (span.end - span.start) as usize);
        let rewritten = window.pages_to_rewrite(&span, &stored);
        let selected = rewritten.unwrap_or(window.dirty);
        let mut bytes = match selected == window.dirty {
            true => std::mem::take(&mut window.buffer),
            false => self.read(span.start, len).await?,
        };
        self.windows.remove(&index);
        match rewritten {
            Some(_) => self.patched.remove(&index),
            None => self.patched.insert(index),
        };
        for run in runs(&selected, len) {
            bytes.resize(bytes.len().max(run.end), 0);
            let data = match run.len() == len {
                true => std::mem::take(&mut bytes),
                false => bytes[run.clone()].to_vec(),
            };
            self.store_block(span.start + run.start as u64, data).await?;
        }
        Ok(())
    }

    async fn store_block(&mut self, start: u64, mut bytes: Vec<u8>) -> Result<(), ObjectError> {
        let (rng, len) = (&self.storage.objects.context().rng, bytes.len());
        let key = self.secret.as_ref().map(|secret| {
            let salt: [u8; 16] = rng.bytes();
            (secret.cipher(&salt), (salt, 0))
        });
        let (cipher, key) = key.unzip();
        let seal = move || {
            if let Some(cipher) = cipher {
                cipher.apply(0, &mut bytes);
            }
            Block::raw(bytes.into())
        };
        let block = if len <= INLINE_MAX { seal() } else { blocking(seal).await };
        self.replace(Extent::block(start, &block.cid, len as u64)?.with_key(key));
        self.storage.put(block).await
    }

    async fn store_tree(&mut self) -> Result<Cid, ObjectError> {
        let (size, leaves) = (self.size(), self.size().div_ceil(WINDOW));
        // A small append that happens to leave whole leaves must not write a large UnixFS node.
        let is_small_change = (1..leaves.min(NODE_LINKS as u64) * LINK_BYTES).contains(&self.written);
        let is_unixfs = (leaves <= CHEAP_LINKS || !is_small_change)
            && self.extents.values().all(|extent| extent.is_plain(size));
        if is_unixfs {
            self.expand(0..size).await?;
        }
        let all: Vec<_> = self.extents.values().copied().collect();
        let is_short = all.len() <= NODE_LINKS;
        let build = move || match is_unixfs {
            true => Ok(build_unixfs(&all)),
            false => extents::build(all),
        };
        let (root, nodes) = if is_short { build() } else { blocking(build).await }?;
        self.storage.put_nodes(nodes).await?;
        Ok(root)
    }
}

fn build_unixfs(leaves: &[Extent]) -> (Cid, Vec<Block>) {
    let (mut tree, mut nodes) = (DagBuilder::new(), Vec::new());
    for slice in leaves.iter().filter_map(Extent::slice) {
        nodes.extend(tree.push(slice.cid(), slice.size.into()));
    }
    let finished = tree.finish();
    nodes.extend(finished.blocks);
    (finished.root, nodes)
}

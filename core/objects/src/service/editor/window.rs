//! The uncommitted pages of one aligned MiB of a file, and the decision which pages to store.

use std::collections::HashSet;
use std::ops::Range;
use stead_block::extents::Extent;
use stead_block::unixfs::LEAF_BYTES;

/// The unit of small writes and holes. It limits a window to 256 blocks.
pub const PAGE: usize = 4096;
pub const WINDOW: u64 = LEAF_BYTES as u64;

pub type Pages = [bool; LEAF_BYTES / PAGE];

pub struct Window {
    /// Valid only in dirty pages, which continue with zeros where it ends. It never extends past the end of the file.
    pub buffer: Vec<u8>,
    pub dirty: Pages,
    /// Store all data of the window, not only the dirty pages.
    pub must_rewrite: bool,
    /// Orders the windows by their last write.
    pub used: u64,
}

/// The pages that a range of bytes touches.
pub fn pages(bytes: &Range<usize>) -> Range<usize> {
    bytes.start / PAGE..bytes.end.div_ceil(PAGE)
}

/// The byte ranges of consecutive selected pages, in a window of `len` bytes.
pub fn runs(selected: &Pages, len: usize) -> Vec<Range<usize>> {
    let mut runs: Vec<Range<usize>> = Vec::new();
    for start in (0..len).step_by(PAGE).filter(|start| selected[start / PAGE]) {
        let end = len.min(start + PAGE);
        match runs.last_mut() {
            Some(run) if run.end == start => run.end = end,
            _ => runs.push(start..end),
        }
    }
    runs
}

/// The offsets of `range` within `window`.
pub fn relative(range: Range<u64>, window: &Range<u64>) -> Range<usize> {
    let offset = |at: u64| (at.clamp(window.start, window.end) - window.start) as usize;
    offset(range.start)..offset(range.end)
}

impl Window {
    pub fn new() -> Self {
        Self { buffer: Vec::new(), dirty: [false; _], must_rewrite: false, used: 0 }
    }

    pub fn is_full(&self) -> bool {
        !self.dirty.contains(&false)
    }

    /// The caller must first load the pages that this covers only in part.
    pub fn write(&mut self, offset: usize, bytes: &[u8]) {
        let end = offset + bytes.len();
        self.buffer.reserve_exact(end.next_power_of_two().saturating_sub(self.buffer.len()));
        self.buffer.resize(self.buffer.len().max(offset), 0);
        let (inside, beyond) = bytes.split_at(bytes.len().min(self.buffer.len() - offset));
        self.buffer[offset..offset + inside.len()].copy_from_slice(inside);
        self.buffer.extend_from_slice(beyond);
        self.dirty[pages(&(offset..end))].fill(true);
    }

    /// Copies the dirty pages over `bytes`, which start at `offset` in the window.
    pub fn overlay(&self, offset: usize, bytes: &mut [u8]) {
        for run in runs(&self.dirty, offset + bytes.len()) {
            let start = run.start.max(offset);
            if start < run.end {
                let source = self.buffer.get(start..run.end.min(self.buffer.len())).unwrap_or_default();
                let (filled, zeros) = bytes[start - offset..run.end - offset].split_at_mut(source.len());
                filled.copy_from_slice(source);
                zeros.fill(0);
            }
        }
    }

    /// Returns the pages that have data if the window should be rewritten, given the `stored` extents below the dirty
    /// pages. Each reason implies enough earlier writes to pay for the rewrite.
    pub fn pages_to_rewrite(&self, window: &Range<u64>, stored: &[Extent]) -> Option<Pages> {
        let len = (window.end - window.start) as usize;
        let (mut data, mut blocks) = (self.dirty, HashSet::new());
        for extent in stored {
            let Some(slice) = extent.slice() else { continue };
            let pages = pages(&relative(extent.start..extent.end(), window));
            if self.dirty[pages.clone()].contains(&false) {
                let origin = extent.start.saturating_sub(slice.skip.into());
                blocks.insert((slice.cid(), relative(origin..origin + u64::from(slice.size), window)));
            }
            data[pages].fill(true);
        }
        let bytes = |pages: &Pages| runs(pages, len).iter().map(Range::len).sum::<usize>();
        let (changed, live) = (bytes(&self.dirty), bytes(&data));
        let held = changed + blocks.iter().map(|(_, range)| range.len()).sum::<usize>();
        let is_mostly_new = 2 * changed >= live;
        let has_much_garbage = 4 * held > 7 * live;
        // Appends, or writes into holes, have completed a window that was never one block.
        let is_completed = live == LEAF_BYTES
            && stored.iter().any(Extent::is_hole)
            && blocks.iter().all(|(_, range)| range.len() < LEAF_BYTES);
        (self.must_rewrite || is_mostly_new || has_much_garbage || is_completed).then_some(data)
    }
}

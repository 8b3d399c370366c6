//! Decides who pays for past content, and in which order it is kept.

use super::shares::Worth;
use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use stead_block::extents::is_tree;
use stead_event::{Cid, Position, Principal};
use stead_view::names::PastFile;

/// A deleted file counts as [`Worth::Replaced`] with this many later versions. One may be another file of the same name.
const REPLACED_AFTER: usize = 2;

/// A shorter stand-in for a root, because a large history has millions.
pub(super) fn content_id(root: &Cid) -> u128 {
    root.hash().digest().iter().take(16).fold(0, |id, byte| (id << 8) | u128::from(*byte))
}

/// All past states with one root under one budget. Only evicting all of them frees space.
pub(super) struct Content {
    /// The index of the user whose change ended the last of them.
    pub payer: usize,
    pub size: u64,
    /// One of the states, if the content is an extent tree.
    pub tree: Option<Box<PastFile>>,
    ended: Position,
    /// The lowest of the states, because a save through a temporary file leaves a deleted copy of each version.
    worth: Worth,
    is_displaced: bool,
    /// The size of the file's later versions.
    depth: u64,
}

impl Content {
    pub fn worth(&self) -> Worth {
        if self.is_displaced { Worth::Displaced } else { self.worth }
    }

    /// Sorts the content to keep first. The file with the most surplus loses it first, and otherwise the oldest goes.
    pub fn order(&self) -> impl Ord + use<> {
        let worth = self.worth();
        let depth = if worth < Worth::Previous { self.depth } else { 0 };
        (Reverse(worth), depth, Reverse(self.ended))
    }
}

/// The versions of one file that one user has written.
#[derive(Default)]
struct Versions {
    ids: HashSet<u128>,
    bytes: u64,
}

/// The content under one budget.
#[derive(Default)]
pub(super) struct Ranking {
    pub contents: HashMap<u128, Content>,
    payers: HashMap<Principal, usize>,
    /// The file that is being read, and its versions so far.
    location: String,
    later: HashMap<Principal, Versions>,
}

impl Ranking {
    /// Adds a state whose content is no longer in use. The states of a file must be adjacent, newest first.
    pub fn add(&mut self, file: PastFile) {
        if self.location != file.location {
            self.location.clone_from(&file.location);
            self.later.clear();
        }

        // A change of attributes, or a restore, repeats the content. The newest state decides.
        let id = content_id(&file.root);
        let later = self.later.entry(file.writer.clone()).or_default();
        if !later.ids.insert(id) {
            return;
        }
        let worth = match (file.is_deleted, later.ids.len() - 1) {
            (false, 0) => Worth::Previous,
            (false, _) => Worth::Surplus,
            (true, REPLACED_AFTER..) => Worth::Replaced,
            (true, _) => Worth::Deleted,
        };
        let depth = later.bytes;
        later.bytes = depth.saturating_add(file.state.size);

        let known_payers = self.payers.len();
        let payer = *self.payers.entry(file.ended_by.clone()).or_insert(known_payers);
        let ended = file.state.ended;
        let is_displaced = worth >= Worth::Previous && file.writer != file.ended_by;
        let content = self.contents.entry(id).or_insert_with(|| Content {
            payer,
            size: file.state.size,
            tree: is_tree(&file.root).then(|| Box::new(file)),
            ended,
            worth,
            is_displaced,
            depth,
        });

        content.worth = content.worth.min(worth);
        content.is_displaced |= is_displaced;
        content.depth = content.depth.max(depth);
        if ended > content.ended {
            content.ended = ended;
            content.payer = payer;
        }
    }
}

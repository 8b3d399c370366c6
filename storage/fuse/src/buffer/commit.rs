//! Chooses the buffered changes to send, and applies the node's results.

use super::{Buffer, Entry, Now, xattr_bytes};
use bytes::Bytes;
use fuser::INodeNo;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use stead_files::{Change, Kind, NewFile, Time};

/// The age at which a change is committed even if its file is busy.
const MAX_AGE: Duration = Duration::from_secs(1);
/// An entry that has not changed for this long is probably final.
const QUIET: Duration = Duration::from_millis(250);
/// This many entries are worth a request before any is old.
const BACKLOG: usize = 512;
/// An upper bound on the encoded size of an entry, other than its name, content and extended attributes.
const ENCODED_BYTES: usize = 320;

/// The changes that a flush must commit.
#[derive(Clone, Copy)]
pub enum Selection {
    All,
    /// Those that are old, or probably final, at this time.
    Due(Instant),
}

impl Selection {
    fn includes(self, created: Instant, changed: Instant) -> bool {
        match self {
            Self::All => true,
            Self::Due(now) => created + MAX_AGE <= now || changed + QUIET <= now,
        }
    }
}

impl Entry {
    /// The entry as the node creates it, and an upper bound on its encoded size.
    pub fn to_request(&self, token: u64) -> (NewFile, usize) {
        let xattrs = self.xattrs.iter().map(|(name, value)| (name.clone(), Some(value.clone())));
        let new = NewFile {
            kind: self.stat.kind,
            attributes: Change {
                mode: self.stat.mode,
                uid: self.stat.uid,
                gid: self.stat.gid,
                size: None,
                atime: Some(Time::At(self.stat.atime)),
                mtime: Some(Time::At(self.stat.mtime)),
                xattrs: xattrs.collect(),
            },
            device: self.stat.device,
            target: Bytes::copy_from_slice(&self.data),
            token: Some(token),
        };
        let bytes = ENCODED_BYTES + self.name.len() + self.data.len() + xattr_bytes(&self.xattrs);
        (new, bytes)
    }
}

impl Buffer {
    /// Whether a flush should start.
    pub fn is_due(&self, now: Instant) -> bool {
        let entries = self.entries.values().map(|entry| entry.created);
        let mut ages = entries.chain(self.deferred.values().map(|(_, since)| *since));
        self.len() >= BACKLOG || ages.any(|since| since + MAX_AGE <= now)
    }

    pub fn select(&self, selection: Selection) -> Vec<INodeNo> {
        let selected =
            self.entries.iter().filter(|(_, entry)| selection.includes(entry.created, entry.changed));
        selected.map(|(number, _)| *number).collect()
    }

    /// Freezes the next entries on the way to the selected ones: those whose directories are committed.
    pub fn next_level(&mut self, selected: &[INodeNo]) -> BTreeSet<INodeNo> {
        let top = |number: &INodeNo| {
            let ancestors = std::iter::successors(Some(*number), |number| Some(self.get(*number)?.parent));
            ancestors.take_while(|number| self.get(*number).is_some()).last()
        };
        let level: BTreeSet<_> = selected.iter().filter_map(top).collect();
        for number in &level {
            self.entries.entry(*number).and_modify(|entry| entry.is_sent = true);
        }
        level
    }

    /// Removes a committed entry. A directory's mtime must be set again after its entries are committed.
    pub fn committed(&mut self, number: INodeNo) -> Option<Entry> {
        let entry = self.detach(number)?;
        if entry.has_set_mtime && self.has_children(number) {
            let change = Change { mtime: Some(Time::At(entry.stat.mtime)), ..Change::default() };
            self.deferred.insert(number, (change, entry.created));
        }
        Some(entry)
    }

    /// Gives a sent entry another name, after the node has reported that its own is taken.
    pub fn divert(&mut self, number: INodeNo, name: String, now: Now) {
        if let Some(entry) = self.detach(number) {
            self.attach(number, Entry { name, ..entry }, now);
        }
    }

    /// Freezes an entry and everything below it. Returns the relative paths and contents of the non-empty files.
    pub fn freeze_contents(&mut self, number: INodeNo) -> Vec<(String, Vec<u8>)> {
        let mut files = Vec::new();
        let mut rest = vec![(number, String::new())];
        while let Some((number, prefix)) = rest.pop() {
            let Some(entry) = self.entries.get_mut(&number) else {
                continue;
            };
            entry.is_sent = true;
            let path = prefix + &entry.name;
            if let Some(children) = self.children.get(&number) {
                rest.extend(children.names.values().map(|child| (*child, format!("{path}/"))));
            } else if entry.stat.kind == Kind::File && !entry.data.is_empty() {
                files.push((path, entry.data.clone()));
            }
        }
        files
    }

    /// Drops a refused entry with everything below it, and returns their numbers.
    pub fn discard(&mut self, number: INodeNo) -> Vec<INodeNo> {
        let (mut dropped, mut rest) = (Vec::new(), vec![number]);
        while let Some(number) = rest.pop() {
            rest.extend(self.children.get(&number).into_iter().flat_map(|children| children.names.values()));
            dropped.extend(self.detach(number).map(|_| number));
        }
        dropped
    }

    /// The changes to directories that should be sent. A directory that is still being filled waits until it is old.
    pub fn select_deferred(&self, selection: Selection) -> Vec<(INodeNo, Change)> {
        let is_selected = |number: INodeNo, since: Instant| match selection {
            Selection::Due(now) if self.has_children(number) => since + MAX_AGE <= now,
            _ => selection.includes(since, since),
        };
        let selected = self.deferred.iter().filter(|(number, (_, since))| is_selected(**number, *since));
        selected.map(|(number, (change, _))| (*number, change.clone())).collect()
    }

    /// Removes a change that the node has decided, unless it has changed since or later entries will undo its mtime.
    pub fn deferred_sent(&mut self, directory: INodeNo, sent: &Change, now: Instant) {
        match self.deferred.remove(&directory) {
            Some((change, _))
                if change != *sent || change.mtime.is_some() && self.has_children(directory) =>
            {
                self.deferred.insert(directory, (change, now));
            }
            _ => {}
        }
    }
}

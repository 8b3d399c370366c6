//! The changes that a write-back mount has not committed: new entries with their contents, and attributes of directories.
//!
//! It does no I/O, and names everything by the kernel's inode numbers. A method that returns `None` has changed nothing,
//! and the operation must go to the node. An entry that was sent is frozen until the node has given a definite result.

mod commit;

pub use commit::Selection;

use fuser::{Errno, INodeNo};
use std::collections::{BTreeMap, HashMap};
use std::time::Instant;
use stead_files::{Change, NewFile, Node, Stat, Time, Xattrs};

/// Marks provisional inode numbers. The node uses this bit only in the hashed numbers of snapshots.
const PROVISIONAL: u64 = 1 << 63;
/// A file that grows beyond this is committed, and then written like any other.
const MAX_FILE_BYTES: u64 = 512 << 10;
/// Larger attributes go to the node, so that they fail at once if they exceed its limits.
const MAX_XATTR_BYTES: usize = 2 << 10;
pub const MAX_BYTES: usize = 64 << 20;
pub const MAX_ENTRIES: usize = 8192;

/// The time of an operation.
#[derive(Clone, Copy)]
pub struct Now {
    pub instant: Instant,
    pub nanos: i64,
}

pub struct Entry {
    pub parent: INodeNo,
    pub name: String,
    pub stat: Stat,
    pub data: Vec<u8>,
    pub xattrs: Xattrs,
    is_sent: bool,
    /// Whether a program has set the mtime of this directory since its entries last changed.
    has_set_mtime: bool,
    created: Instant,
    changed: Instant,
}

#[derive(Default)]
struct Children {
    names: HashMap<String, INodeNo>,
    modified: i64,
}

#[derive(Default)]
pub struct Buffer {
    entries: BTreeMap<INodeNo, Entry>,
    /// The buffered entries of each directory that has any.
    children: HashMap<INodeNo, Children>,
    /// Changes to committed directories, and when each began.
    deferred: HashMap<INodeNo, (Change, Instant)>,
    bytes: usize,
    created: u64,
    /// Whether changes are accepted.
    pub is_enabled: bool,
}

impl Buffer {
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.deferred.is_empty()
    }

    pub fn len(&self) -> usize {
        self.entries.len() + self.deferred.len()
    }

    pub fn is_full(&self) -> bool {
        self.bytes > MAX_BYTES || self.len() > MAX_ENTRIES
    }

    pub fn get(&self, number: INodeNo) -> Option<&Entry> {
        self.entries.get(&number)
    }

    pub fn child(&self, parent: INodeNo, name: &str) -> Option<&Entry> {
        self.get(*self.children.get(&parent)?.names.get(name)?)
    }

    pub fn has_children(&self, directory: INodeNo) -> bool {
        self.children.contains_key(&directory)
    }

    /// Adds buffered changes to the attributes of a committed directory.
    pub fn overlay(&self, number: INodeNo, stat: &mut Stat) {
        if let Some(children) = self.children.get(&number).filter(|_| self.get(number).is_none()) {
            stat.mtime = stat.mtime.max(children.modified);
            stat.ctime = stat.ctime.max(children.modified);
        }
        if let Some((change, _)) = self.deferred.get(&number) {
            change.apply(stat, stat.ctime);
        }
    }

    /// Adds an entry under a name that is free.
    pub fn create(&mut self, parent: INodeNo, name: &str, new: &NewFile, now: Now) -> Option<Stat> {
        if !self.is_enabled {
            return None;
        }
        self.created += 1;
        let inode = PROVISIONAL | self.created;
        let stat = new.stat(Node { at: 0, inode }, now.nanos);
        let entry = Entry {
            parent,
            name: name.to_owned(),
            stat: stat.clone(),
            data: new.target.to_vec(),
            xattrs: Xattrs::new(),
            is_sent: false,
            has_set_mtime: false,
            created: now.instant,
            changed: now.instant,
        };
        self.attach(INodeNo(inode), entry, now);
        Some(stat)
    }

    pub fn is_mutable(&self, number: INodeNo) -> bool {
        self.is_enabled && self.get(number).is_some_and(|entry| !entry.is_sent)
    }

    /// Starts a change that gives an entry a size.
    fn modify(&mut self, number: INodeNo, size: u64, now: Now) -> Option<&mut Entry> {
        if !self.is_mutable(number) || size > MAX_FILE_BYTES {
            return None;
        }
        let entry = self.entries.get_mut(&number)?;
        self.bytes = self.bytes - entry.data.len() + size as usize;
        entry.data.resize(size as usize, 0);
        entry.data.shrink_to(2 * size as usize);
        (entry.stat.size, entry.stat.ctime, entry.changed) = (size, now.nanos, now.instant);
        Some(entry)
    }

    /// Writes at an offset, or without one at the end.
    pub fn write(&mut self, number: INodeNo, offset: Option<u64>, data: &[u8], now: Now) -> Option<()> {
        let size = self.get(number)?.stat.size;
        let start = offset.unwrap_or(size);
        let end = start.checked_add(data.len() as u64)?;
        let entry = self.modify(number, size.max(end), now)?;
        entry.data[start as usize..end as usize].copy_from_slice(data);
        entry.stat.mtime = now.nanos;
        Some(())
    }

    /// Changes the attributes of a buffered entry. The change must not contain an ACL.
    pub fn set(&mut self, number: INodeNo, change: &Change, now: Now) -> Option<Stat> {
        let entry = self.get(number)?;
        let mut xattrs = entry.xattrs.clone();
        for (name, value) in &change.xattrs {
            match value {
                Some(value) => xattrs.insert(name.clone(), value.clone()),
                None => xattrs.remove(name),
            };
        }
        if xattr_bytes(&xattrs) > MAX_XATTR_BYTES {
            return None;
        }
        let size = change.size.unwrap_or(entry.stat.size);
        let entry = self.modify(number, size, now)?;
        if change.size.is_some() {
            entry.stat.mtime = now.nanos;
        }
        change.apply(&mut entry.stat, now.nanos);
        entry.xattrs = xattrs;
        entry.has_set_mtime |= change.mtime.is_some();
        Some(entry.stat.clone())
    }

    /// Changes the mode, owner or times of a committed directory.
    pub fn defer(&mut self, directory: INodeNo, change: &Change, now: Now) -> Option<()> {
        self.is_enabled.then(|| {
            let (merged, _) = self.deferred.entry(directory).or_insert((Change::default(), now.instant));
            merged.merge(change, now.nanos);
        })
    }

    pub fn remove(&mut self, number: INodeNo, now: Now) -> Option<Result<(), Errno>> {
        if !self.is_mutable(number) {
            return None;
        }
        if self.has_children(number) {
            return Some(Err(Errno::ENOTEMPTY));
        }
        let entry = self.detach(number)?;
        self.touch(entry.parent, now);
        Some(Ok(()))
    }

    /// Moves an entry to a name that is free.
    pub fn rename(&mut self, number: INodeNo, parent: INodeNo, name: &str, now: Now) -> Option<()> {
        let mut entry = self.is_mutable(number).then(|| self.detach(number))??;
        self.touch(entry.parent, now);
        (entry.parent, entry.name) = (parent, name.to_owned());
        (entry.stat.ctime, entry.changed) = (now.nanos, now.instant);
        self.attach(number, entry, now);
        Some(())
    }

    fn attach(&mut self, number: INodeNo, entry: Entry, now: Now) {
        let parent = entry.parent;
        self.bytes += entry.data.len();
        self.children.entry(parent).or_default().names.insert(entry.name.clone(), number);
        self.entries.insert(number, entry);
        self.touch(parent, now);
    }

    fn detach(&mut self, number: INodeNo) -> Option<Entry> {
        let entry = self.entries.remove(&number)?;
        self.bytes -= entry.data.len();
        let children = self.children.get_mut(&entry.parent)?;
        children.names.remove(&entry.name);
        if children.names.is_empty() {
            self.children.remove(&entry.parent);
        }
        Some(entry)
    }

    /// Records that a directory's entries have changed.
    fn touch(&mut self, directory: INodeNo, now: Now) {
        if let Some(children) = self.children.get_mut(&directory) {
            children.modified = now.nanos;
        }
        if let Some(entry) = self.entries.get_mut(&directory) {
            (entry.stat.mtime, entry.stat.ctime, entry.has_set_mtime) = (now.nanos, now.nanos, false);
        }
        if let Some((change, _)) = self.deferred.get_mut(&directory) {
            change.mtime = change.mtime.map(|_| Time::At(now.nanos));
        }
    }
}

fn xattr_bytes(xattrs: &Xattrs) -> usize {
    xattrs.iter().map(|(name, value)| name.len() + value.len() + 8).sum()
}

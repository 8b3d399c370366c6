//! Builds IPFS directories from keys, fully ([`build`]) or incrementally ([`update`]).
//!
//! The index identifies a directory by its *key prefix* below the publication (`""`, `"a/"`, `"a//"`). An update reads
//! each key's current state, so the number and order of its changes do not matter.

use super::names;
use crate::error::ViewError;
use crate::names::{ListQuery, Names, ObjectRecord};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use stead_block::unixfs::DirectoryBuilder;
use stead_block::unixfs::directory::{Change, DirError, Directory, Entry};
use stead_block::unixfs::node::PbNode;
use stead_block::{Block, BlockStore, extents};
use stead_event::{Cid, cids};

/// Keys that a listing gives at a time.
const PAGE: usize = 1000;

/// The changed directories by key prefix. `None` marks a removed one.
pub type Directories = BTreeMap<String, Option<Directory>>;

/// The sink for new blocks.
pub type Out<'a> = &'a mut dyn FnMut(Block) -> Result<(), DirError>;

/// Why a tree could not be built.
#[derive(Debug, thiserror::Error)]
pub enum TreeError {
    /// The names cannot be read.
    #[error("{0}")]
    View(#[from] ViewError),
    /// A directory cannot be read or written.
    #[error("{0}")]
    Directory(#[from] DirError),
}

/// A bucket's or prefix's keys at one moment.
pub struct Keys<'a> {
    /// The moment.
    pub names: &'a Names,
    /// The block store.
    pub store: &'a BlockStore,
    /// The bucket.
    pub bucket: &'a str,
    /// Empty, or ending with a slash.
    pub prefix: &'a str,
}

/// Selects the objects to publish, by their full key.
pub type Include<'a> = &'a dyn Fn(&str, &ObjectRecord) -> bool;

impl Keys<'_> {
    /// The directory entry of an object, or `None` if it is missing or not public.
    fn file(
        &self,
        key: &str,
        name: String,
        include: Include<'_>,
        out: Out<'_>,
    ) -> Result<Option<Entry>, TreeError> {
        if key.is_empty() {
            return Ok(None);
        }
        let full_key = [self.prefix, key].concat();
        let record = self
            .names
            .object(self.bucket, &full_key)?
            .filter(|record| !record.marker && is_public(key, record) && include(&full_key, record));
        match record.and_then(|record| Some((record.cid?, record.size))) {
            Some((cid, size)) => Ok(self.entry(name, cid, size, out)),
            None => Ok(None),
        }
    }

    /// A file with extents is converted to UnixFS. If that fails, it is omitted, so that its directory still changes.
    fn entry(&self, name: String, cid: Cid, size: u64, out: Out<'_>) -> Option<Entry> {
        let (cid, total_size) = match cid.codec() {
            _ if extents::is_tree(&cid) => {
                let file = extents::flatten(|cid: &Cid| self.store.read(cid), cid, size, out);
                let warn = |error: &DirError| tracing::warn!(%error, name, "cannot publish a file");
                file.inspect_err(warn).map(|file| (file.cid, file.total_size)).ok()?
            }
            cids::DAG_PB => (cid, self.total_size(&cid, size)),
            _ => (cid, size),
        };
        Some(Entry { name, cid, total_size })
    }

    /// The total size of a file's blocks. If its root is unreadable, it uses the file's size, so that one damaged file
    /// does not block its directory.
    fn total_size(&self, cid: &Cid, size: u64) -> u64 {
        let node = self.store.read(cid).ok().map(|bytes| {
            let below: u64 = PbNode::decode(&bytes)
                .map(|node| node.links.iter().map(|link| link.total_size).sum())
                .unwrap_or_default();
            below.saturating_add(bytes.len() as u64)
        });
        node.unwrap_or(size)
    }
}

/// Whether an object has an entry. Encrypted objects have none, because peers could not read their blocks.
fn is_public(key: &str, record: &ObjectRecord) -> bool {
    record.encryption.is_none() && names::is_entry(key, record.size)
}

/// A directory that is being listed.
struct Open<'a> {
    prefix: String,
    entries: DirectoryBuilder<'a>,
}

/// Builds all directories from the objects that `include` selects. Large directories spill to files in `temporary`.
pub fn build(
    temporary: &Path,
    keys: &Keys<'_>,
    include: Include<'_>,
    out: Out<'_>,
) -> Result<Directories, TreeError> {
    let mut done = Directories::new();
    let mut stack = vec![Open { prefix: String::new(), entries: DirectoryBuilder::new(temporary) }];
    let mut query = ListQuery { prefix: keys.prefix.to_owned(), max: PAGE, ..ListQuery::default() };
    loop {
        let page = keys.names.list(keys.bucket, &query)?;
        for (key, record) in page.objects {
            if !include(&key, &record) {
                continue;
            }
            let Some(key) = key.strip_prefix(keys.prefix).filter(|key| !key.is_empty()) else {
                continue;
            };
            let Some(cid) = record.cid.filter(|_| is_public(key, &record)) else {
                continue;
            };
            let (directory, segment) = names::split(key);
            close_until(keys, include, &mut stack, directory, &mut done, out)?;
            open_until(&mut stack, directory, temporary);
            let entry = keys.entry(names::name_of(segment), cid, record.size, out);
            if let Some((open, entry)) = stack.last_mut().zip(entry) {
                open.entries.insert(entry)?;
            }
        }
        match page.next {
            Some(next) => query.after = Some(next),
            None => break,
        }
    }
    close_until(keys, include, &mut stack, "", &mut done, out)?;
    if let Some(root) = stack.pop() {
        done.insert(root.prefix, Some(root.entries.finish(out)?));
    }
    Ok(done)
}

/// Opens the directories down to `directory`.
fn open_until<'a>(stack: &mut Vec<Open<'a>>, directory: &str, temporary: &'a Path) {
    let mut at = stack.last().map_or(0, |open| open.prefix.len());
    while let Some(slash) = directory[at..].find('/') {
        at += slash + 1;
        stack.push(Open { prefix: directory[..at].to_owned(), entries: DirectoryBuilder::new(temporary) });
    }
}

/// Closes directories until the one on top is above `directory` (or is it).
fn close_until(
    keys: &Keys<'_>,
    include: Include<'_>,
    stack: &mut Vec<Open<'_>>,
    directory: &str,
    done: &mut Directories,
    out: Out<'_>,
) -> Result<(), TreeError> {
    while let Some(top) = stack.pop_if(|top| !directory.starts_with(&top.prefix)) {
        let closed = top.entries.finish(out)?;
        if let (Some(above), Some((_, segment))) = (stack.last_mut(), names::parent(&top.prefix)) {
            let name = names::name_of(segment);
            // The directory takes the name, and a file with the same one is renamed.
            let key = top.prefix.strip_suffix('/').unwrap_or_default();
            if let Some(file) = keys.file(key, [&name, names::FILE_SUFFIX].concat(), include, out)? {
                above.entries.insert(file)?;
            }
            above.entries.insert(Entry { name, cid: closed.cid, total_size: closed.total_size })?;
        }
        done.insert(top.prefix, Some(closed));
    }
    Ok(())
}

/// The changed segments of a directory, and whether a subdirectory of that name was added or removed.
type Touched = BTreeMap<String, bool>;

/// Rebuilds the directories that contain the `dirty` keys, which are relative to the prefix. `known` looks up a
/// directory in the index.
pub fn update(
    keys: &Keys<'_>,
    include: Include<'_>,
    known: &dyn Fn(&str) -> Result<Option<Directory>, ViewError>,
    dirty: &BTreeSet<String>,
    out: Out<'_>,
) -> Result<Directories, TreeError> {
    let read = |cid: &Cid| keys.store.read(cid).map_err(DirError::from);
    // Deepest first: by the number of slashes, then by prefix.
    let mut open: BTreeMap<(usize, String), Touched> = BTreeMap::new();
    for key in dirty.iter().filter(|key| !key.is_empty()) {
        let (directory, segment) = names::split(key);
        let place = (depth(directory), directory.to_owned());
        open.entry(place).or_default().entry(segment.to_owned()).or_default();
    }
    let mut done = Directories::new();
    while let Some(((_, directory), touched)) = open.pop_last() {
        let before = known(&directory)?;
        let mut changes = Vec::with_capacity(touched.len());
        for (segment, turned) in touched {
            refresh(keys, include, known, &done, (&directory, &segment, turned), &mut changes, out)?;
        }
        let after = match before {
            Some(before) => before.change(&read, changes, out)?,
            None => Directory::build(of_nothing(changes), out)?,
        };
        let above = names::parent(&directory);
        let (Some((parent, segment)), changed) = (above, before != Some(after)) else {
            done.insert(directory, Some(after));
            continue;
        };
        let gone = after.entries == 0;
        let turned = gone != before.is_none();
        if turned || changed {
            let place = (depth(parent), parent.to_owned());
            let entry = open.entry(place).or_default().entry(segment.to_owned());
            *entry.or_default() |= turned;
        }
        done.insert(directory.clone(), (!gone).then_some(after));
    }
    Ok(done)
}

fn depth(directory: &str) -> usize {
    directory.bytes().filter(|byte| *byte == b'/').count()
}

/// Computes the changes for one segment of a directory.
fn refresh(
    keys: &Keys<'_>,
    include: Include<'_>,
    known: &dyn Fn(&str) -> Result<Option<Directory>, ViewError>,
    done: &Directories,
    (directory, segment, turned): (&str, &str, bool),
    changes: &mut Vec<Change>,
    out: Out<'_>,
) -> Result<(), TreeError> {
    let key = [directory, segment].concat();
    let below = [&key, "/"].concat();
    let child = match done.get(&below) {
        Some(child) => *child,
        None => known(&below)?,
    };
    let name = names::name_of(segment);
    let beside = [&name, names::FILE_SUFFIX].concat();
    let set = |entry: Option<Entry>, name: String| match entry {
        Some(entry) => Change::Set(entry),
        None => Change::Remove(name),
    };
    if let Some(child) = child {
        let entry = Entry { name, cid: child.cid, total_size: child.total_size };
        changes.push(Change::Set(entry));
        changes.push(set(keys.file(&key, beside.clone(), include, out)?, beside));
    } else {
        changes.push(set(keys.file(&key, name.clone(), include, out)?, name));
        if turned {
            changes.push(Change::Remove(beside));
        }
    }
    Ok(())
}

fn of_nothing(changes: Vec<Change>) -> BTreeMap<String, Entry> {
    let set = changes.into_iter().filter_map(|change| match change {
        Change::Set(entry) => Some((entry.name.clone(), entry)),
        Change::Remove(_) => None,
    });
    set.collect()
}

//! A mount's cache of attributes, names and small files. It does no I/O.
//!
//! A response counts from the time at which its request was sent, and this mount's changes from the time at which they
//! ended. A slow response therefore never replaces newer knowledge.

use crate::mount::TTL;
use crate::shared::{NO_CLIENT, client};
use bytes::Bytes;
use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;
use std::ops::Bound;
use std::time::{Duration, Instant};
use stead_files::wire::{Description, Listed};
use stead_files::{Node, Stat, Xattrs};

/// How long names and contents are kept as hints for bulk reads, and the longest that a listing rules out other names.
const RETENTION: Duration = Duration::from_secs(30);
/// Above this number, names are kept only for the TTL.
const MAX_NAMES: usize = 200_000;
const MAX_CONTENT_BYTES: usize = 32 << 20;
/// The estimated memory of a cached file, other than its content.
const FILE_BYTES: usize = 256;

/// Changes whenever a file's content does.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Version {
    pub size: u64,
    mtime: i64,
    ctime: i64,
}

impl From<&Stat> for Version {
    fn from(stat: &Stat) -> Self {
        Self { size: stat.size, mtime: stat.mtime, ctime: stat.ctime }
    }
}

/// Values that expire after the TTL. A client sees only the values that it has fetched, and a change outdates those of all.
pub struct Expiring<T, K = Node> {
    values: HashMap<(u32, K), (T, Instant)>,
    changed: HashMap<K, Instant>,
    cleared: Option<Instant>,
}

impl<T, K> Default for Expiring<T, K> {
    fn default() -> Self {
        Self { values: HashMap::new(), changed: HashMap::new(), cleared: None }
    }
}

impl<T, K: Clone + Eq + Hash> Expiring<T, K> {
    fn is_unchanged(&self, key: &K, since: Instant) -> bool {
        self.cleared < Some(since) && self.changed.get(key).is_none_or(|at| *at <= since)
    }

    fn valid(&self, key: K, now: Instant) -> Option<&(T, Instant)> {
        let slot = self.values.get(&(client(), key.clone()));
        slot.filter(|(_, at)| now < *at + TTL && self.is_unchanged(&key, *at))
    }

    pub fn get(&self, key: K, now: Instant) -> Option<&T> {
        self.valid(key, now).map(|(value, _)| value)
    }

    /// The time until a value expires.
    pub fn remaining(&self, key: K, now: Instant) -> Duration {
        self.valid(key, now).map_or(Duration::ZERO, |(_, at)| *at + TTL - now)
    }

    /// Whether nothing newer than a response of this time is known.
    pub fn accepts(&self, key: K, as_of: Instant) -> bool {
        self.is_unchanged(&key, as_of) && self.values.get(&(client(), key)).is_none_or(|(_, at)| *at <= as_of)
    }

    pub fn put(&mut self, key: K, value: T, as_of: Instant) {
        if self.accepts(key.clone(), as_of) {
            self.values.insert((client(), key), (value, as_of));
        }
    }

    pub fn invalidate(&mut self, key: K, now: Instant) {
        self.values.remove(&(client(), key.clone()));
        self.changed.insert(key, now);
    }

    pub fn clear(&mut self, now: Instant) {
        self.cleared = Some(now);
    }

    fn expire(&mut self, now: Instant) {
        self.values.retain(|_, (_, at)| now < *at + TTL);
        self.changed.retain(|_, at| now < *at + TTL);
    }
}

#[derive(Default)]
struct Directory {
    /// A name without a node has changed, so the node must be asked.
    names: BTreeMap<String, (Option<Node>, Instant)>,
    /// When a complete listing began, and until when it rules out other names.
    complete: Option<(Instant, Instant)>,
    /// When the last listing that did not fit one page began.
    partial: Option<Instant>,
}

impl Directory {
    fn is_complete(&self, now: Instant) -> bool {
        self.complete.is_some_and(|(_, until)| now < until)
    }
}

/// A name under which the kernel has received a file.
#[derive(Clone)]
pub struct Origin {
    pub directory: Node,
    pub name: String,
    pub version: Version,
    pub at: Instant,
}

#[derive(Default)]
pub struct Cache {
    pub stats: Expiring<Stat>,
    pub xattrs: Expiring<Xattrs>,
    pub permits: Expiring<(bool, bool)>,
    /// The results of lookups on the mount of an SMB share, where the kernel keeps none.
    pub lookups: Expiring<Option<Node>, (Node, String)>,
    /// The last name of each file, from which bulk reads continue.
    pub origins: HashMap<Node, Origin>,
    /// The names from listings that the kernel may use without a lookup.
    pub unconfirmed: HashMap<Node, Vec<Origin>>,
    directories: HashMap<Node, Directory>,
    contents: HashMap<Node, (Version, Bytes, Instant)>,
    content_bytes: usize,
    /// The number of files that bulk reads may fetch. Hits raise it, so random access wastes little.
    pub bulk_credit: usize,
}

impl Cache {
    /// Drops everything that the mount of an SMB share answers from.
    pub fn clear(&mut self, now: Instant) {
        self.stats.clear(now);
        self.xattrs.clear(now);
        self.permits.clear(now);
        self.lookups.clear(now);
    }

    /// Whether nothing newer than a response of this time is known about a node.
    pub fn accepts(&self, node: Node, as_of: Instant) -> bool {
        self.stats.accepts(node, as_of)
            && self.xattrs.accepts(node, as_of)
            && self.permits.accepts(node, as_of)
    }

    pub fn learn(&mut self, description: &Description, as_of: Instant) {
        let node = description.stat.node;
        self.stats.put(node, description.stat.clone(), as_of);
        if let Some(xattrs) = &description.xattrs {
            self.xattrs.put(node, xattrs.clone(), as_of);
        } else if self.xattrs.accepts(node, as_of) {
            self.xattrs.invalidate(node, as_of);
        }
        if let Some(permits) = description.permits {
            self.permits.put(node, permits, as_of);
        }
    }

    /// Records the node of a name, or with `None` that the name has changed.
    pub fn learn_name(&mut self, directory: Node, name: &str, node: Option<Node>, as_of: Instant) {
        if client() != NO_CLIENT {
            let key = (directory, name.to_owned());
            match node {
                Some(_) => self.lookups.put(key, node, as_of),
                None => self.lookups.invalidate(key, as_of),
            }
            return;
        }
        let names = &mut self.directories.entry(directory).or_default().names;
        if names.get(name).is_none_or(|(_, at)| *at <= as_of) {
            names.insert(name.to_owned(), (node, as_of));
        }
    }

    pub fn learn_page(&mut self, directory: Node, entries: &[Listed], as_of: Instant) {
        for (name, _, description) in entries {
            self.learn(description, as_of);
            self.learn_name(directory, name, Some(description.stat.node), as_of);
        }
    }

    /// Records a listing that began at a time, and whether all of its pages are cached.
    pub fn listed(&mut self, directory: Node, began: Instant, is_complete: bool) {
        let directory = self.directories.entry(directory).or_default();
        directory.partial = (!is_complete).then_some(began);
        if is_complete {
            directory.complete = Some((began, began + TTL));
        }
    }

    /// Keeps a listing valid while the mount adds to the directory. The commit detects names that others have taken.
    pub fn extend_listing(&mut self, directory: Node, now: Instant) {
        if let Some(directory) = self.directories.get_mut(&directory)
            && let Some((began, until)) = &mut directory.complete
            && now < *until
        {
            *until = (now + TTL).min(*began + RETENTION);
        }
    }

    /// Whether one page may list the whole directory, and no valid listing exists.
    pub fn needs_listing(&self, directory: Node, now: Instant) -> bool {
        self.directories
            .get(&directory)
            .is_none_or(|directory| directory.partial.is_none() && !directory.is_complete(now))
    }

    /// The result of a lookup, if it is known.
    pub fn lookup(&self, directory: Node, name: &str, now: Instant) -> Option<Option<Stat>> {
        let directory = self.directories.get(&directory)?;
        match directory.names.get(name) {
            Some((node, at)) if now < *at + TTL => self.stats.get((*node)?, now).cloned().map(Some),
            None if directory.is_complete(now) => Some(None),
            _ => None,
        }
    }

    /// The names after one whose contents are not cached.
    pub fn unread_after(&self, directory: Node, name: &str, max: usize) -> Vec<String> {
        let Some(directory) = self.directories.get(&directory) else {
            return Vec::new();
        };
        let following = directory.names.range::<str, _>((Bound::Excluded(name), Bound::Unbounded));
        let is_unread = |node: &Option<Node>| node.is_some_and(|node| !self.contents.contains_key(&node));
        let unread = following.take(max).filter(|(_, (node, _))| is_unread(node));
        unread.map(|(name, _)| name.clone()).collect()
    }

    /// Records that the kernel no longer uses a listed name without a lookup.
    pub fn confirm(&mut self, node: Node, directory: Node, name: &str) {
        if let Some(names) = self.unconfirmed.get_mut(&node) {
            names.retain(|origin| (origin.directory, origin.name.as_str()) != (directory, name));
        }
    }

    /// Records that this mount has changed a file's content.
    pub fn forget_content(&mut self, node: Node, now: Instant) {
        self.stats.invalidate(node, now);
        self.contents.remove(&node);
    }

    pub fn content(&self, node: Node, version: Version) -> Option<Bytes> {
        let (cached, content, _) = self.contents.get(&node)?;
        (*cached == version).then(|| content.clone())
    }

    pub fn learn_content(&mut self, stat: &Stat, content: Bytes, as_of: Instant) {
        if !self.stats.accepts(stat.node, as_of) {
            return;
        }
        if self.content_bytes > MAX_CONTENT_BYTES {
            (self.contents, self.content_bytes) = (HashMap::new(), 0);
        }
        self.content_bytes += content.len() + FILE_BYTES;
        self.contents.insert(stat.node, (stat.into(), content, as_of));
    }

    pub fn expire(&mut self, now: Instant) {
        self.stats.expire(now);
        self.xattrs.expire(now);
        self.permits.expire(now);
        self.lookups.expire(now);
        let names: usize = self.directories.values().map(|directory| directory.names.len()).sum();
        let keep = if names.max(self.origins.len()) > MAX_NAMES { TTL } else { RETENTION };
        // The kernel counts its TTL from the reply, a little later than this cache.
        self.unconfirmed.retain(|_, names| {
            names.retain(|origin| now < origin.at + 2 * TTL);
            !names.is_empty()
        });
        self.origins.retain(|_, origin| now < origin.at + keep);
        self.directories.retain(|_, directory| {
            directory.partial.take_if(|began| *began + RETENTION <= now);
            if !directory.is_complete(now) {
                directory.names.retain(|_, (_, at)| now < *at + keep);
            }
            directory.is_complete(now) || directory.partial.is_some() || !directory.names.is_empty()
        });
        self.contents.retain(|_, (_, _, at)| now < *at + RETENTION);
        self.content_bytes = self.contents.values().map(|(_, content, _)| content.len() + FILE_BYTES).sum();
    }
}

//! The names of the directory that each client of a `--direct-io` mount last listed without attributes.
//!
//! Samba reads a whole directory for each new file, to find names that differ only in case. The mount adds the files that
//! it creates to this list, so that filling a directory does not fetch it again each time.

use crate::listing::DOTS;
use crate::mount::{Mount, Result, TTL, file_type};
use crate::shared::client;
use fuser::{FileHandle, INodeNo, ReplyDirectory};
use std::collections::{BTreeMap, HashMap};
use std::ffi::OsStr;
use std::ops::Bound;
use std::os::unix::ffi::OsStrExt;
use std::time::{Duration, Instant};
use stead_files::wire::{Request, cookie_of_new_file};
use stead_files::{DirEntry, Kind, Node, Stat, decode_name};

/// Each new file keeps the list valid for this long, up to [`MAX_AGE`].
const EXTENSION: Duration = Duration::from_secs(5);
const MAX_AGE: Duration = Duration::from_secs(30);
/// The rest of a larger directory is fetched for each listing.
const MAX_ENTRIES: usize = 200_000;
/// While its client adds files, a longer list outlasts a change through another protocol by the TTL. Otherwise, uploads
/// to any folder of the bucket would make Samba fetch it again for each new file.
const MAX_EXACT_ENTRIES: usize = 512;
/// More than the kernel takes at once.
const CHUNK: usize = 256;

#[derive(Clone, Copy)]
pub struct Name {
    cookie: u64,
    node: Node,
    kind: Kind,
}

struct Scan {
    directory: Node,
    /// In the node's order, in which the name of a directory ends with a slash.
    entries: BTreeMap<String, Name>,
    keys: HashMap<u64, String>,
    is_complete: bool,
    until: Instant,
    /// New files do not extend the list beyond this time.
    deadline: Instant,
    /// When its client last added a file to the directory.
    last_created: Option<Instant>,
}

#[derive(Default)]
pub struct Scans {
    by_client: HashMap<u32, Scan>,
    /// When the mount last learned of a change through another protocol.
    outdated: Option<Instant>,
}

impl Scans {
    /// Adds a file that this mount has created.
    pub fn created(&mut self, directory: Node, name: &str, stat: &Stat, now: Instant) {
        for (owner, scan) in &mut self.by_client {
            if scan.directory != directory {
                continue;
            }
            let is_own = *owner == client();
            if is_own {
                scan.last_created = Some(now);
            }
            let may_see = is_own || scan.is_unfiltered();
            if may_see && scan.is_complete && now < scan.until {
                scan.insert(entry(name, cookie_of_new_file(stat.node), stat));
                scan.until = (now + EXTENSION).min(scan.deadline);
            } else {
                scan.until = now;
            }
        }
    }

    pub fn forget(&mut self, directory: Node) {
        self.by_client.retain(|_, scan| scan.directory != directory);
    }

    /// Records a change through another protocol, to the bucket or to a user's access.
    pub fn outdate(&mut self, now: Instant) {
        self.outdated = Some(now);
        self.by_client.values_mut().for_each(|scan| scan.outdate(now));
    }

    pub fn expire(&mut self, now: Instant) {
        self.by_client.retain(|_, scan| now < scan.until);
    }

    fn insert(&mut self, mut scan: Scan, began: Instant) {
        if let Some(previous) = self.by_client.get(&client())
            && previous.directory == scan.directory
        {
            scan.last_created = previous.last_created;
        }
        if let Some(outdated) = self.outdated.filter(|outdated| began <= *outdated) {
            scan.outdate(outdated);
        }
        self.by_client.insert(client(), scan);
    }
}

fn entry(name: &str, cookie: u64, stat: &Stat) -> (String, Name) {
    let (node, kind) = (stat.node, stat.kind);
    let suffix = if kind == Kind::Directory { "/" } else { "" };
    (format!("{name}{suffix}"), Name { cookie, node, kind })
}

impl Scan {
    fn insert(&mut self, (key, name): (String, Name)) {
        self.keys.insert(name.cookie, key.clone());
        self.entries.insert(key, name);
    }

    /// A user who may not list a directory sees only the subdirectories that lead to that user's folders.
    fn is_unfiltered(&self) -> bool {
        self.entries.values().any(|name| name.kind != Kind::Directory)
    }

    fn outdate(&mut self, now: Instant) {
        let is_long = self.entries.len() > MAX_EXACT_ENTRIES;
        let is_growing = self.last_created.is_some_and(|at| now < at + TTL);
        let end = if is_long && is_growing { now + TTL } else { now };
        self.deadline = self.deadline.min(end);
        self.until = self.until.min(end);
    }

    /// The next entries after a cookie, if they are known. `key` is the cookie's, if the mount knows it otherwise.
    fn after(&self, cookie: u64, key: Option<&String>) -> Option<Vec<(String, Name)>> {
        let start = match cookie <= DOTS.len() as u64 {
            true => Bound::Unbounded,
            false => Bound::Excluded(self.keys.get(&cookie).or(key)?),
        };
        let rest = self.entries.range::<String, _>((start, Bound::Unbounded)).take(CHUNK);
        let chunk = Vec::from_iter(rest.map(|(key, name)| (key.clone(), *name)));
        (self.is_complete || !chunk.is_empty()).then_some(chunk)
    }
}

impl Mount {
    async fn fetch_names(&self, directory: Node, cookie: u64) -> Result<(Vec<(String, Name)>, bool)> {
        if self.shared.is_some() {
            // This also caches the attributes, which Samba reads next if it lists the directory for a client.
            let page = self.fetch_page(directory, cookie, None).await?;
            let names = page.entries.iter().map(|(name, cookie, found)| entry(name, *cookie, &found.stat));
            return Ok((names.collect(), page.is_last));
        }
        let (page, is_last): (Vec<DirEntry>, bool) = self.call(Request::List(directory, cookie)).await?;
        let names = page.iter().map(|found| entry(&found.name, found.cookie, &found.stat));
        Ok((names.collect(), is_last))
    }

    /// The kernel keeps this mount from changing the directory meanwhile.
    async fn fetch_scan(&self, directory: Node) -> Result<Scan> {
        let (mut names, mut is_complete) = (Vec::<(String, Name)>::new(), false);
        while !is_complete && names.len() < MAX_ENTRIES {
            let cookie = names.last().map_or(0, |(_, name)| name.cookie);
            let page;
            (page, is_complete) = self.fetch_names(directory, cookie).await?;
            names.extend(page);
        }
        // A listing may continue on the node, so the two orders must agree. They differ if some names are not their keys.
        if !names.is_sorted_by(|(earlier, _), (later, _)| earlier < later) {
            names.clear();
            is_complete = false;
        }

        let fetched = self.clock.instant();
        let mut scan = Scan {
            directory,
            entries: BTreeMap::new(),
            keys: HashMap::new(),
            is_complete,
            until: fetched + TTL,
            deadline: fetched + MAX_AGE,
            last_created: None,
        };
        names.into_iter().for_each(|name| scan.insert(name));
        Ok(scan)
    }

    /// The entries that follow a cookie.
    pub async fn names(
        &self,
        number: INodeNo,
        handle: FileHandle,
        cookie: u64,
    ) -> Result<Vec<(String, Name)>> {
        let (directory, key) = (self.node(number), self.listings.entry(handle, cookie));
        let key = key.map(|(name, stat)| entry(&name, cookie, &stat).0);
        let cached = |scan: &Scan| {
            (scan.directory == directory && self.clock.instant() < scan.until)
                .then(|| scan.after(cookie, key.as_ref()))
        };
        let known = self.listings.scans.lock().by_client.get(&client()).and_then(cached);
        let chunk = match known {
            Some(chunk) => chunk,
            // A listing that has outlasted the cache continues page by page.
            None if key.is_none() && cookie > DOTS.len() as u64 => None,
            None => {
                let began = self.clock.instant();
                let scan = self.fetch_scan(directory).await?;
                let chunk = scan.after(cookie, key.as_ref());
                self.listings.scans.lock().insert(scan, began);
                chunk
            }
        };
        match chunk {
            Some(chunk) => Ok(chunk),
            None => Ok(self.fetch_names(directory, cookie).await?.0),
        }
    }

    /// Adds entries to a reply until it is full.
    pub fn fill_names(
        &self,
        reply: &mut ReplyDirectory,
        number: INodeNo,
        cookie: u64,
        names: &[(String, Name)],
    ) {
        let dots = DOTS.into_iter().filter(|(own, _)| *own > cookie);
        let dots = dots.map(|(own, name)| (number, own, Kind::Directory, name));
        let names = names
            .iter()
            .map(|(key, name)| (self.number(name.node), name.cookie, name.kind, key.trim_end_matches('/')));
        let _is_full = dots.chain(names).any(|(number, cookie, kind, name)| {
            reply.add(number, cookie, file_type(kind), OsStr::from_bytes(&decode_name(name)))
        });
    }
}
